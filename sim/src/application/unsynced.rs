//! Tells whether a power cut could take all commits of a database since some moment.

use std::path::{Path, PathBuf};

use seawall_host::local;

use super::files::{self, sidecar};
use crate::world;

/// A WAL, from some moment on.
pub struct Unsynced {
    wal: PathBuf,
    header: Vec<u8>,
}

impl Unsynced {
    /// Watches the WAL of the database at `path`; `None` if nothing was written to one.
    pub fn from_now(path: &Path) -> Option<Self> {
        let wal = sidecar(&local::resolve(path).ok()?, "-wal");
        world::current().was_synced(&wal);
        Some(Self { header: header_of(&wal)?, wal })
    }

    /// Whether it has neither restarted since, nor been synced by an agent.
    pub fn is_still(self) -> bool {
        header_of(&self.wal) == Some(self.header) && !world::current().was_synced(&self.wal)
    }
}

/// The header of a WAL, up to its salts.
fn header_of(wal: &Path) -> Option<Vec<u8>> {
    Some(files::read(wal).ok()??.get(..24)?.to_vec())
}
