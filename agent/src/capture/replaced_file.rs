//! A database file that was replaced while an application had it open.

use std::time::Duration;

use seawall_host::local::Stat;
use seawall_host::time::Instant;

use super::database::DatabaseFile;
use super::error::{CaptureError, Discontinuity};
use super::following::Capture;
use crate::wal::WalFile;

/// A file that is no longer at its path. SQLite does not notice that: connections go on committing to it.
#[derive(Debug)]
pub(crate) struct ReplacedFile {
    database: DatabaseFile,
    wal: WalFile,
    /// The WAL when capture ended.
    captured: Stat,
    since: Instant,
}

impl Capture {
    /// The file that this has followed, if it is in use, but no longer at its path.
    pub(crate) fn replaced_file(&self) -> Option<ReplacedFile> {
        let Err(CaptureError::Discontinuity(Discontinuity::DatabaseReplaced)) = self.check_identity() else {
            return None;
        };
        let wal = self.open_wal.as_ref()?.frames.wal.clone();
        let (database, captured) = (self.database.clone(), wal.stat().ok()?);
        Some(ReplacedFile { database, wal, captured, since: Instant::now() }).filter(ReplacedFile::is_in_use)
    }
}

impl ReplacedFile {
    /// Whether any connection still has it open.
    pub(crate) fn is_in_use(&self) -> bool {
        self.database.is_in_use().unwrap_or(false)
    }

    /// How long ago it was replaced, if an application has written to it since.
    pub(crate) fn written_since(&self) -> Option<Duration> {
        let now = self.wal.stat().ok()?;
        ((now.len, now.modified) != (self.captured.len, self.captured.modified)).then(|| self.since.elapsed())
    }
}
