//! A database that nobody has open: what is kept of it needs no descriptor, and is enough to continue.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use seawall_host::local;
use seawall_host::time::UnixMillis;
use seawall_proto::state::PageVector;

use super::error::{CaptureError, Discontinuity};
use super::file_stamp::FileStamp;
use super::following::Capture;
use super::paths::Paths;
use crate::cluster_clock::ClusterClock;

/// The capture of a database that nobody has open.
#[derive(Debug)]
pub struct SuspendedCapture {
    path: PathBuf,
    root: Option<Arc<Path>>,
    stamp: FileStamp,
    vector: PageVector,
    last_commit_time: UnixMillis,
}

impl Capture {
    /// What is needed to continue later; `None` while the database is in use, or its file may still change unnoticed.
    pub fn suspend(&self) -> Option<SuspendedCapture> {
        let is_over = self.open_wal.is_none() && !self.is_advancing();
        let stamp = self.stamp.filter(|stamp| is_over && !stamp.is_fresh)?;
        let (path, root, vector) = (self.path.clone(), self.root.clone(), self.vector.clone());
        Some(SuspendedCapture { path, root, stamp, vector, last_commit_time: self.last_commit_time })
    }

    /// Continues with a database that has rested. The next look finds out what happened to it meanwhile.
    ///
    /// # Errors
    /// [`CaptureError`]; [`Discontinuity::PageSize`] if the database has another one now.
    pub fn wake(suspended: &SuspendedCapture, clock: Arc<ClusterClock>) -> Result<Self, CaptureError> {
        let mut capture = Self::open_below(suspended.root.clone(), &suspended.path, clock)?;
        let (expected, found) = (suspended.vector.page_size(), capture.page_size());
        if expected != found {
            return Err(Discontinuity::PageSize { expected, found }.into());
        }
        capture.stamp = Some(suspended.stamp);
        capture.vector = suspended.vector.clone();
        capture.last_commit_time = suspended.last_commit_time;
        Ok(capture)
    }
}

impl SuspendedCapture {
    /// Whether the file is unchanged, and nobody has opened the database since. Opens nothing.
    pub fn is_unchanged(&self) -> bool {
        let Ok(resolved) = local::resolve(&self.path) else { return false };
        // In this order: the last connection to close copies the WAL into the file, and deletes it.
        matches!(local::stat(&Paths::new(&resolved).wal), Ok(None))
            && matches!(local::stat(&resolved), Ok(Some(now)) if self.stamp.matches(&now))
    }
}
