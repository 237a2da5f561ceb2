//! The application's database: a real SQLite file with one table of numbers.

use std::path::{Path, PathBuf};

use anyhow::Context;
use parking_lot::Mutex;
use rusqlite::Connection;
use seawall_history::Note;
use seawall_host::local;
use seawall_proto::FILE_NOTE;

use super::model::Rows;
use crate::application::{files, sqlite};
use crate::world;

/// The file and those that SQLite keeps next to it.
const SUFFIXES: [&str; 3] = ["", "-wal", "-shm"];

/// A database, which may be missing.
pub(super) struct File {
    path: PathBuf,
    /// The application's, while it runs.
    connection: Mutex<Option<Connection>>,
}

impl File {
    pub(super) fn at(path: PathBuf) -> Self {
        Self { path, connection: Mutex::default() }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Starts the application, which creates what is missing.
    pub(super) fn open(&self) -> anyhow::Result<()> {
        let connection = sqlite::open(&self.path)?;
        connection.execute_batch(
            "PRAGMA page_size=1024; PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t(number INTEGER PRIMARY KEY)",
        )?;
        *self.connection.lock() = Some(connection);
        world::current().touched(&self.path);
        Ok(())
    }

    /// Ends the application, if it runs. Unless that `is_clean`, its WAL stays.
    pub(super) fn close(&self, is_clean: bool) -> anyhow::Result<()> {
        let Some(connection) = self.connection.lock().take() else { return Ok(()) };
        sqlite::checkpoint_on_close(&connection, is_clean)?;
        drop(connection);
        world::current().touched(&self.path);
        Ok(())
    }

    pub(super) fn write(&self, row: u32) -> anyhow::Result<()> {
        self.connection.lock().as_ref().context("no application runs")?.execute("INSERT INTO t VALUES (?)", [row])?;
        let world = world::current();
        world.event("row", u64::from(row), String::new);
        world.touched(&self.path);
        Ok(())
    }

    pub(super) fn rows(&self) -> anyhow::Result<Rows> {
        let connection = self.connection.lock();
        let mut query = connection.as_ref().context("no application runs")?.prepare("SELECT number FROM t")?;
        Ok(query.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?)
    }

    pub(super) fn delete(&self) -> anyhow::Result<()> {
        Ok(SUFFIXES.iter().try_for_each(|suffix| files::remove(&files::sidecar(&self.path, suffix)))?)
    }

    /// Replaces it with what a restore has written.
    pub(super) fn replace(&self, image: &[u8], note: &Note) -> anyhow::Result<()> {
        self.delete()?;
        files::write_over(&self.path, image)?;
        Ok(local::set_attribute(&self.path, FILE_NOTE, &note.to_attribute())?)
    }

    /// Makes it a copy of `original`, as `cp -a` does.
    pub(super) fn copy(&self, original: &Self) -> anyhow::Result<()> {
        for suffix in &SUFFIXES[..2] {
            if let Some(bytes) = files::read(&files::sidecar(&original.path, suffix))? {
                files::write_over(&files::sidecar(&self.path, suffix), &bytes)?;
            }
        }
        let note = local::attribute(&original.path, FILE_NOTE).unwrap_or_default();
        Ok(local::set_attribute(&self.path, FILE_NOTE, &note)?)
    }
}
