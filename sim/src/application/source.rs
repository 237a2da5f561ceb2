//! A database of an application: its file, its usage and its true history.

use std::path::{Path, PathBuf};

use parking_lot::{Mutex, MutexGuard};
use rusqlite::Connection;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;

use super::history::{Content, SourceHistory};
use super::profile::Profile;
use super::sqlite::{self, SourceError};
use crate::world::{self, Machine};

/// A database. Every connection that commits to it records this here, in the same step as the commit.
pub struct Source {
    name: DatabaseName,
    path: PathBuf,
    machine: Machine,
    profile: Profile,
    wal_limit: u64,
    truth: Mutex<Truth>,
}

/// What is known about the database.
#[derive(Debug, Default)]
pub(super) struct Truth {
    pub(super) history: SourceHistory,
    /// An operator's copy of an earlier state.
    pub(super) backup: Option<Vec<u8>>,
    commits: u64,
}

impl Source {
    pub(super) fn new(name: DatabaseName, path: PathBuf, machine: Machine, profile: Profile, wal_limit: u64) -> Self {
        Self { name, path, machine, profile, wal_limit, truth: Mutex::default() }
    }

    /// Another database with the same name and profile, but its own history.
    pub(super) fn copy(&self, machine: Machine, path: PathBuf) -> Self {
        Self::new(self.name.clone(), path, machine, self.profile.clone(), self.wal_limit)
    }

    /// The name under which it is registered in the cluster.
    pub fn name(&self) -> &DatabaseName {
        &self.name
    }

    /// The path of the real file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The machine that it is on.
    pub fn machine(&self) -> Machine {
        self.machine
    }

    /// Its profile.
    pub fn profile(&self) -> &Profile {
        &self.profile
    }

    /// How many bytes an agent may let its WAL grow while it cannot ship.
    pub(super) fn wal_limit(&self) -> u64 {
        self.wal_limit
    }

    /// The number of commits in all lives.
    pub fn commits(&self) -> u64 {
        self.truth().commits
    }

    /// Calls `look` with the true history. Must not be held across an `await`.
    pub fn with_history<T>(&self, look: impl FnOnce(&SourceHistory) -> T) -> T {
        look(&self.truth().history)
    }

    pub(super) fn truth(&self) -> MutexGuard<'_, Truth> {
        self.truth.lock()
    }

    /// Opens the database. If programs open it only for a moment, the last one to close it leaves a single, complete
    /// file.
    ///
    /// # Errors
    /// [`SourceError`].
    pub(super) fn open(&self) -> Result<Connection, SourceError> {
        let connection = sqlite::open(&self.path)?;
        sqlite::checkpoint_on_close(&connection, self.profile.is_idle())?;
        Ok(connection)
    }

    /// Records that `connection` has committed in this step. Returns the number of the new state.
    ///
    /// # Errors
    /// [`SourceError`].
    pub(super) fn committed(&self, connection: &Connection) -> Result<usize, SourceError> {
        let content = Content::read(connection)?;
        let world = world::current();
        let number = {
            let mut truth = self.truth();
            truth.commits += 1;
            truth.history.record(world.time(), content)
        };
        self.announce("commit", number, &content);
        Ok(number)
    }

    /// Records what `connection` sees as the newest state, whatever caused it.
    ///
    /// # Errors
    /// [`SourceError`].
    pub(super) fn found(&self, connection: &Connection) -> Result<usize, SourceError> {
        let content = Content::read(connection)?;
        let world = world::current();
        let number = self.truth().history.record_if_new(world.time(), content);
        self.announce("found", number, &content);
        Ok(number)
    }

    /// Records that the file was restored, and answers its checksum.
    ///
    /// # Errors
    /// [`SourceError`].
    pub fn restored(&self) -> Result<Checksum, SourceError> {
        let number = self.found(&sqlite::open(&self.path)?)?;
        Ok(self.truth().history.states()[number].content.checksum)
    }

    /// Keeps the newest state as an operator's backup.
    ///
    /// # Errors
    /// [`SourceError`].
    pub(super) fn back_up(&self, connection: &Connection) -> Result<(), SourceError> {
        let mut image = Vec::new();
        sqlite::for_each_page(connection, |_, bytes| image.extend_from_slice(bytes))?;
        self.truth().backup = Some(image);
        Ok(())
    }

    fn announce(&self, kind: &'static str, number: usize, content: &Content) {
        let world = world::current();
        let text = || {
            format!(
                "{kind} in `{}` on {}: state {number}, {} pages, {}",
                self.name, self.machine, content.page_count, content.checksum
            )
        };
        world.event(kind, content.checksum.0, text);
        world.touched(&self.path);
    }
}
