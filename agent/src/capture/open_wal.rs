//! One life of a WAL: from the first connection that opens the database to the last that closes it.

use std::io;

use seawall_host::local::{self, Stat};
use seawall_host::probe::mutant;
use seawall_proto::position::PageSize;

use super::database::check_memory;
use super::error::{CaptureError, OpenError};
use super::frames::Frames;
use super::paths::Paths;
use crate::wal::{IndexHeader, ReadLock, Recovered, Snapshot, WalFile, WalIndex, recover};

/// The read lock that keeps frames from being overwritten before they are captured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Guard {
    /// Nothing.
    None,
    /// The WAL grows, and cannot restart. Checkpoints continue.
    Wal(ReadLock),
    /// Everything is captured and checkpointed. The WAL can restart, but only once: checkpoints copy nothing while this lock is
    /// held.
    Database,
}

/// The WAL and the wal-index of a database.
pub(super) struct OpenWal {
    pub(super) frames: Frames,
    index: Option<WalIndex>,
    /// A connection that uses the index was seen, so the index is up to date.
    is_index_live: bool,
    guard: Guard,
    /// What SQLite would recover from a WAL that no connection has open, while it is this file.
    recovered: Option<(Stat, Recovered)>,
}

/// SQLite's default for `wal_autocheckpoint`, in frames.
const AUTOMATIC_CHECKPOINT: u32 = 1000;

/// A longer file is truncated to what is in use, or to the length that SQLite usually needs.
const LONG_WAL: u64 = 16 << 20;
const SHORT_WAL: u64 = 4 << 20;

/// The committed content of a WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Committed {
    /// The newest state; `None` if nothing was written to this WAL yet.
    pub(super) snapshot: Option<Snapshot>,
    /// All of it is checkpointed.
    pub(super) is_backfilled: bool,
}

/// How much of a WAL is in the database file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Copied {
    salts: Option<[u8; 8]>,
    frames: u32,
}

/// What keeps a long WAL from restarting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Some commits are not captured yet.
    Uncaptured,
    /// A checkpoint still has to copy this many frames.
    Copying(u32),
    /// No checkpoint runs.
    NoCheckpoint,
}

impl OpenWal {
    /// The current life of the files at `paths`; `None` if there is no WAL.
    pub(super) fn find(paths: &Paths, page_size: PageSize) -> Result<Option<Self>, CaptureError> {
        match WalFile::open(&paths.wal) {
            Ok(wal) => {
                let frames = Frames::new(wal, page_size);
                let mut open_wal =
                    Self { frames, index: None, is_index_live: false, guard: Guard::None, recovered: None };
                open_wal.look_for_index(paths)?;
                Ok(Some(open_wal))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(OpenError::io(&paths.wal, error).into()),
        }
    }

    /// Whether another WAL, or none, is at the path, and no connection uses this one any more.
    pub(super) fn is_over(&self, paths: &Paths) -> Result<bool, CaptureError> {
        let there = local::stat(&paths.wal).map_err(|error| OpenError::io(&paths.wal, error))?;
        let ours = self.frames.wal.stat().map_err(|error| OpenError::io(&paths.wal, error))?;
        if there.is_some_and(|there| there.identity == ours.identity) {
            return Ok(false);
        }
        if !self.is_in_use(paths)? {
            return Ok(true);
        }
        // It was deleted while an application used it. It can still be followed, but not two WALs at once.
        match there {
            Some(_) => Err(OpenError::TwoWals { path: paths.wal.clone() }.into()),
            None => Ok(false),
        }
    }

    /// Whether any connection uses it.
    pub(super) fn is_in_use(&self, paths: &Paths) -> Result<bool, CaptureError> {
        let in_use = self.index.as_ref().map_or(Ok(false), WalIndex::is_in_use);
        Ok(in_use.map_err(|error| OpenError::io(&paths.index, error))?)
    }

    /// Opens the index at the path, if that is new.
    fn look_for_index(&mut self, paths: &Paths) -> Result<(), CaptureError> {
        let failed = |error| OpenError::io(&paths.index, error);
        let there = local::stat(&paths.index).map_err(failed)?.map(|there| there.identity);
        if there.is_none() || there == self.index.as_ref().map(WalIndex::identity) {
            return Ok(());
        }
        if self.is_in_use(paths)? {
            return Err(OpenError::TwoWals { path: paths.index.clone() }.into());
        }
        match WalIndex::open(&paths.index) {
            Ok(index) => {
                (self.index, self.is_index_live, self.guard) = (Some(index), false, Guard::None);
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(failed(error).into()),
        }
    }

    /// Returns what is committed now. Takes the read lock first, if a connection could overwrite frames. Once the life
    /// is over, the result is final.
    ///
    /// # Errors
    /// `Busy` while the index is being written.
    pub(super) fn committed(&mut self, is_over: bool, paths: &Paths) -> Result<Committed, CaptureError> {
        let failed = |error| CaptureError::from(OpenError::io(&paths.index, error));
        if !is_over {
            self.look_for_index(paths)?;
        }
        if let Some(index) = &self.index {
            self.is_index_live = self.is_index_live || is_over || index.is_in_use().map_err(failed)?;
            if self.is_index_live {
                if self.guard == Guard::None {
                    self.guard = read_lock(index).map_err(failed)?.map_or(Guard::None, Guard::Wal);
                }
                let header = index.header().map_err(failed)?.ok_or(CaptureError::Busy)?;
                match self.guard {
                    Guard::None if !is_over => return Err(CaptureError::Busy),
                    // It still blocks checkpoints since `keep`, an application has cleared its mark, or readers had all
                    // places.
                    Guard::Wal(lock) if header.holds_checkpoints(lock) => {
                        if !index.hold_checkpoints(lock, None).map_err(failed)?
                            && let Some(free) = index.keep_from_restarting(Some(lock)).map_err(failed)?
                        {
                            index.unlock(lock).map_err(failed)?;
                            self.guard = Guard::Wal(free);
                        }
                    }
                    Guard::None | Guard::Wal(_) | Guard::Database => {}
                }
                return Ok(Committed { snapshot: Some(header.snapshot), is_backfilled: header.is_backfilled() });
            }
        }
        let recovered = self.recovered(paths)?;
        Ok(Committed { snapshot: recovered.snapshot, is_backfilled: recovered.snapshot.is_none() })
    }

    fn recovered(&mut self, paths: &Paths) -> Result<&Recovered, CaptureError> {
        let failed = |error| OpenError::io(&paths.wal, error);
        let stat = self.frames.wal.stat().map_err(failed)?;
        if self.recovered.as_ref().is_none_or(|(read, _)| *read != stat) {
            let recovered = recover(&self.frames.wal, self.frames.page_size()).map_err(failed)?;
            self.recovered = Some((stat, recovered));
        }
        self.recovered.as_ref().map(|(_, recovered)| recovered).ok_or(CaptureError::Busy)
    }

    /// Skips to the end of `snapshot` without reading its frames.
    pub(super) fn skip_to(&mut self, snapshot: &Snapshot, paths: &Paths) -> Result<(), CaptureError> {
        check_memory(&paths.wal, snapshot.max_frame, self.disk_bytes(paths)?)?;
        let (copied, pages) = match &self.index {
            Some(index) if self.is_index_live => {
                let failed = |error| OpenError::io(&paths.index, error);
                // SQLite, too, reads what is copied from the database file.
                let copied = index.header().map_err(failed)?.map_or(0, |header| header.backfilled);
                let copied = copied.min(snapshot.max_frame);
                (copied, index.pages(copied + 1, snapshot.max_frame).map_err(failed)?)
            }
            _ => (0, self.recovered(paths)?.pages.clone()),
        };
        self.frames.skip_to(snapshot, copied, &pages, &paths.wal)
    }

    /// How many bytes the WAL takes on disk.
    pub(super) fn disk_bytes(&self, paths: &Paths) -> Result<u64, OpenError> {
        self.frames.wal.disk_bytes().map_err(|error| OpenError::io(&paths.wal, error))
    }

    pub(super) const fn guard(&self) -> Guard {
        self.guard
    }

    /// Whether a checkpoint is running.
    pub(super) fn is_checkpointing(&self) -> bool {
        self.index.as_ref().is_some_and(|index| index.is_checkpointing().unwrap_or(false))
    }

    /// Whether a checkpoint blocks all writers, and may be waiting for this lock.
    pub(super) fn is_waited_for(&self) -> bool {
        self.index.as_ref().is_some_and(|index| index.is_checkpointing_alone().unwrap_or(false))
    }

    /// There are frames to capture: nothing may restart the WAL now, but checkpoints may continue.
    pub(super) fn guard_wal(&mut self, paths: &Paths) -> Result<(), CaptureError> {
        let Some(index) = self.index.as_ref().filter(|_| self.is_index_live) else { return Ok(()) };
        let failed = |error| OpenError::io(&paths.index, error);
        if !matches!(self.guard, Guard::Wal(_))
            && let Some(lock) = read_lock(index).map_err(failed)?
        {
            if self.guard == Guard::Database {
                index.unlock(ReadLock::DATABASE).map_err(failed)?;
            }
            self.guard = Guard::Wal(lock);
        }
        Ok(())
    }

    /// Allows the WAL to restart if everything in it is captured and checkpointed; returns whether it can.
    pub(super) fn allow_restart(&mut self, paths: &Paths) -> Result<bool, CaptureError> {
        let Some(index) = self.index.as_ref().filter(|_| self.is_index_live) else { return Ok(false) };
        let Guard::Wal(lock) = self.guard else { return Ok(self.guard == Guard::Database) };
        if mutant("wal-never-let-go") {
            return Ok(false);
        }
        let failed = |error| OpenError::io(&paths.index, error);
        let is_done = |header: Option<IndexHeader>| {
            let is_captured =
                |snapshot: &Snapshot| self.frames.ends_at(snapshot) || mutant("wal-released-before-captured");
            header.is_some_and(|header| header.is_backfilled() && is_captured(&header.snapshot))
        };
        if !is_done(index.header().map_err(failed)?) || !index.lock_shared(ReadLock::DATABASE).map_err(failed)? {
            return Ok(false);
        }
        // With both locks nothing can restart and nothing can be copied.
        if is_done(index.header().map_err(failed)?) {
            index.unlock(lock).map_err(failed)?;
            self.guard = Guard::Database;
            self.frames.forget_pages();
            return Ok(true);
        }
        index.unlock(ReadLock::DATABASE).map_err(failed)?;
        Ok(false)
    }

    /// Whether the WAL still ends where it is captured.
    pub(super) fn is_captured(&self) -> bool {
        let header = self.index.as_ref().and_then(|index| index.header().ok()?);
        header.is_some_and(|header| self.frames.ends_at(&header.snapshot))
    }

    /// The size of the database in pages, according to the last commit in the WAL.
    pub(super) fn page_count(&self) -> Option<u32> {
        let snapshot = self.index.as_ref()?.header().ok()??.snapshot;
        (snapshot.max_frame > 0).then_some(snapshot.page_count)
    }

    /// What checkpoints have copied into the database file; `None` if some frames may be copied only in part.
    pub(super) fn copied(&self) -> Option<Copied> {
        let Some(index) = self.index.as_ref().filter(|_| self.is_index_live) else {
            return Some(Copied { salts: self.frames.chain.as_ref().map(|chain| chain.salts), frames: 0 });
        };
        // The salts come from the same header as the count: the WAL may have restarted since the last look.
        let IndexHeader { snapshot, backfilled, attempted, .. } = index.header().ok()??;
        // A restart resets the count last. Old versions of SQLite do not write `attempted`.
        let is_settled = backfilled <= snapshot.max_frame && attempted == backfilled && !self.is_checkpointing();
        is_settled.then_some(Copied { salts: Some(snapshot.salts), frames: backfilled })
    }

    /// What keeps a long WAL from restarting; `None` if it is short, or can restart.
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        let index = self.index.as_ref().filter(|_| matches!(self.guard, Guard::Wal(_)))?;
        let IndexHeader { snapshot, backfilled, .. } = index.header().ok()??;
        if snapshot.max_frame < AUTOMATIC_CHECKPOINT {
            return None;
        }
        Some(match self.frames.ends_at(&snapshot) {
            false => Obstacle::Uncaptured,
            true if self.is_checkpointing() => Obstacle::Copying(snapshot.max_frame.saturating_sub(backfilled)),
            true => Obstacle::NoCheckpoint,
        })
    }

    /// Keeps what is committed in the WAL for later. Checkpoints copy nothing meanwhile: an application tries one at each
    /// commit while its WAL is long, and each that finds something to copy makes it wait for the disk.
    pub(super) fn keep(&mut self, paths: &Paths) -> Result<(), CaptureError> {
        self.guard_wal(paths)?;
        let (Some(index), Guard::Wal(lock)) = (&self.index, self.guard) else { return Ok(()) };
        let failed = |error| OpenError::io(&paths.index, error);
        if let Some(header) = index.header().map_err(failed)?
            && header.snapshot.max_frame >= AUTOMATIC_CHECKPOINT
            && !header.holds_checkpoints(lock)
        {
            index.hold_checkpoints(lock, Some(header.backfilled)).map_err(failed)?;
        }
        Ok(())
    }

    /// Truncates the WAL if its end is long and unused, and nothing writes to it.
    pub(super) fn shorten(&self, paths: &Paths) -> Result<(), CaptureError> {
        let failed = |error| OpenError::io(&paths.wal, error);
        let Some(index) = self.index.as_ref().filter(|_| self.is_index_live) else { return Ok(()) };
        if self.frames.wal.stat().map_err(failed)?.len <= LONG_WAL {
            return Ok(());
        }
        let shortened = index.without_writers(|| {
            let Some(header) = index.header()? else { return Ok(false) };
            self.frames.wal.cut_after(self.frames.page_size(), header.snapshot.max_frame, SHORT_WAL, &paths.wal)
        });
        shortened.map_err(failed)?;
        Ok(())
    }
}

/// Keeps the WAL from restarting. If readers have all places, this shares one with them until another is free.
fn read_lock(index: &WalIndex) -> io::Result<Option<ReadLock>> {
    match index.keep_from_restarting(None)? {
        None => index.join_readers(),
        free => Ok(free),
    }
}

impl Drop for OpenWal {
    fn drop(&mut self) {
        // Closing the index does this too, unless it is kept open for SQLite's sake.
        if let Some(index) = &self.index {
            let _ = match self.guard {
                Guard::None => Ok(()),
                Guard::Wal(lock) => index.unlock(lock),
                Guard::Database => index.unlock(ReadLock::DATABASE),
            };
        }
    }
}
