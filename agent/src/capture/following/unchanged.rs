//! Notices changes of a database that did not come through the WAL that is read.

use std::time::Duration;

use seawall_host::local::{self, Stat};
use seawall_host::probe::mutant;
use seawall_host::time::Instant;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::PageNumber;

use super::Capture;
use crate::capture::error::{CaptureError, Discontinuity, OpenError};
use crate::capture::file_stamp::FileStamp;
use crate::capture::open_wal::{Committed, Copied, OpenWal};

/// A file of at most this size is read again if its time proves nothing.
const SMALL_BYTES: u64 = 1 << 20;
/// The same while nobody has it open: that is rarely needed, and there is no other way to tell.
const CLOSED_BYTES: u64 = 64 << 20;
/// A connection locks the database before it opens the WAL, and may be seen in between.
const OPENS_WITHIN: Duration = Duration::from_secs(1);

/// The database file while no checkpoint ran.
#[derive(Clone, Copy, Debug)]
pub(super) struct BetweenCheckpoints {
    copied: Copied,
    stat: Stat,
}

impl BetweenCheckpoints {
    /// Whether the file has changed since `before`, although nothing was copied into it.
    fn is_overwritten(&self, before: &Self) -> bool {
        self.copied == before.copied && (self.stat.len, self.stat.modified) != (before.stat.len, before.stat.modified)
    }
}

impl Capture {
    /// Fails if the file at the path is no longer the one that was opened.
    pub(in crate::capture) fn check_identity(&self) -> Result<(), CaptureError> {
        if mutant("replaced-database-not-noticed") {
            return Ok(());
        }
        let stat = local::stat(&self.path).map_err(|cause| self.unreadable(cause))?;
        if stat.map(|stat| stat.identity) != Some(self.identity) {
            return Err(Discontinuity::DatabaseReplaced.into());
        }
        Ok(())
    }

    /// The last connection has closed the database, and everything is captured.
    pub(super) fn close_wal(&mut self, committed: Committed) -> Result<(), CaptureError> {
        let Some(open_wal) = self.open_wal.take() else { return Ok(()) };
        let wal = open_wal.frames.wal.stat().map_err(|cause| OpenError::io(&self.paths.wal, cause))?;
        let database = self.database_stat()?;
        let expected = u64::from(self.vector.page_count()) * u64::from(self.page_size().bytes());
        // SQLite deletes the WAL after it has copied everything. What changed the file later was not in this WAL.
        let is_complete =
            committed.is_backfilled && wal.links == 0 && database.modified <= wal.changed && database.len == expected;
        if is_complete {
            // Written before the WAL was deleted: later changes leave another time, unless the database was opened,
            // written and closed again within the same tick of the clock.
            let is_fresh = database.modified == wal.changed;
            self.stamp = Some(FileStamp { stat: database, is_fresh });
        } else if !self.is_unchanged()? {
            return Err(Discontinuity::Rewritten.into());
        }
        Ok(())
    }

    /// Lets `change` set attributes of the database file, unless another is at its path by now. That alters its change
    /// time, which must not pass for a sign that somebody has written to it.
    pub(crate) fn change_attributes(&mut self, change: impl FnOnce()) {
        if self.check_identity().is_err() {
            return;
        }
        let intact = self.stamp.filter(|stamp| self.database_stat().is_ok_and(|now| stamp.matches(&now)));
        change();
        if let (Some(stamp), Ok(stat)) = (intact, self.database_stat())
            && stamp.may_match(&stat)
        {
            self.stamp = Some(FileStamp { stat, ..stamp });
        }
    }

    /// Whether the database file certainly holds everything captured, and nothing else.
    pub(super) fn is_unchanged(&self) -> Result<bool, CaptureError> {
        let now = self.database_stat()?;
        let Some(stamp) = self.stamp.filter(|stamp| stamp.matches(&now)) else { return Ok(false) };
        // If its times prove nothing, the content decides.
        Ok(!stamp.is_fresh || (now.len <= CLOSED_BYTES && self.holds_what_is_captured()?))
    }

    /// Fails if the database file has changed although nothing should have changed it.
    pub(super) fn check_unchanged(&mut self) -> Result<(), CaptureError> {
        let Some(stamp) = self.stamp else { return self.check_between_checkpoints() };
        let now = self.database_stat()?;
        let matches = stamp.matches(&now);
        if matches && !stamp.is_fresh {
            return Ok(());
        }
        if !stamp.may_match(&now) {
            return self.explain_change();
        }
        // The times prove nothing, so the content decides.
        let is_closed = self.open_wal.is_none();
        if now.len <= if is_closed { CLOSED_BYTES } else { SMALL_BYTES } {
            if !self.holds_what_is_captured()? {
                return self.explain_change();
            }
        } else if is_closed || !matches {
            // Too much to read at once: it is compared as soon as its times are reliable.
            return if now.is_fresh() { Err(CaptureError::Busy) } else { self.explain_change() };
        }
        self.stamp = Some(FileStamp::new(now));
        Ok(())
    }

    /// The same while the WAL has commits that are not in the file: only checkpoints write to it, and they count what
    /// they copy.
    fn check_between_checkpoints(&mut self) -> Result<(), CaptureError> {
        let Some(open_wal) = &self.open_wal else { return Ok(()) };
        let (copied, stat) = (open_wal.copied(), self.database_stat()?);
        let now = copied.filter(|_| open_wal.copied() == copied).map(|copied| BetweenCheckpoints { copied, stat });
        let before = std::mem::replace(&mut self.between_checkpoints, now);
        match (before, now) {
            (Some(before), Some(now)) if now.is_overwritten(&before) => Err(Discontinuity::Overwritten.into()),
            _ => Ok(()),
        }
    }

    /// The file changed. Either the application has committed since the last look, or something wrote to it without
    /// SQLite.
    fn explain_change(&mut self) -> Result<(), CaptureError> {
        let gone_on = match &mut self.open_wal {
            Some(open_wal) => {
                let is_over = open_wal.is_over(&self.paths)?;
                let now = open_wal.committed(is_over, &self.paths)?.snapshot;
                is_over || now.is_some_and(|now| !open_wal.frames.ends_at(&now))
            }
            None => OpenWal::find(&self.paths, self.page_size())?.is_some(),
        };
        // The next look finds out what is lost, if anything.
        Err(if gone_on { CaptureError::Busy } else { Discontinuity::Rewritten.into() })
    }

    fn holds_what_is_captured(&self) -> Result<bool, CaptureError> {
        let mut buffer = vec![0; self.page_size().bytes() as usize];
        for page in
            (1..=self.vector.page_count()).map(PageNumber).filter(|page| self.vector.hash(*page) != Checksum::EMPTY)
        {
            let read = self.database.read_page(page, &mut buffer).map_err(|cause| self.unreadable(cause))?;
            if !read || Checksum::of_page(page, &buffer) != self.vector.hash(page) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Checks whether the applications that have the database open use the WAL next to it. Before anything else.
    ///
    /// # Errors
    /// [`OpenError::OtherWal`] if not, or another [`CaptureError`]; `Busy` for at most a second, while a connection may
    /// be opening the WAL.
    pub fn check_wal(&mut self) -> Result<(), CaptureError> {
        self.open_wal = OpenWal::find(&self.paths, self.page_size())?;
        let checked = self.check_users();
        self.open_wal = None;
        checked
    }

    /// Fails if a connection uses another WAL than the one that is read here.
    pub(super) fn check_users(&mut self) -> Result<(), CaptureError> {
        let known = self.open_wal.as_ref().map_or(Ok(false), |open_wal| open_wal.is_in_use(&self.paths))?;
        if known || !self.database.is_in_use().map_err(|cause| self.unreadable(cause))? {
            self.unexplained = None;
            return Ok(());
        }
        let since = self.unexplained.get_or_insert_with(Instant::now);
        if since.elapsed() < OPENS_WITHIN {
            return Err(CaptureError::Busy);
        }
        Err(OpenError::OtherWal { path: self.paths.database.clone() }.into())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::capture::Look;

    #[test]
    fn a_wal_that_restarts_in_the_middle_of_a_look_is_no_sign_of_an_overwritten_file() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("app.db");
        let app = rusqlite::Connection::open(&path).unwrap();
        app.execute_batch("PRAGMA journal_mode=WAL; CREATE TABLE t(a)").unwrap();
        let mut capture = Capture::open(&path, Arc::default()).unwrap();
        capture.attach().unwrap();
        assert_eq!(capture.look().unwrap(), Look::Nothing);

        // These are the steps of the next look, with the application in between.
        app.execute_batch("PRAGMA wal_checkpoint").unwrap();
        assert!(capture.open_wal.as_mut().unwrap().allow_restart(&capture.paths).unwrap());
        app.execute_batch("INSERT INTO t VALUES (1)").unwrap();
        capture.allow_restart().unwrap();
        capture.check_unchanged().unwrap();
        assert_eq!(capture.look().unwrap(), Look::Found);
    }
}
