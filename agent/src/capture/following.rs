//! Follows one database.

mod unchanged;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use seawall_host::local::{Identity, Stat};
use seawall_host::probe::sometimes;
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_proto::checksum::Checksum;
use seawall_proto::position::PageSize;
use seawall_proto::state::PageVector;
use seawall_proto::v1::WalPosition;

use self::unchanged::BetweenCheckpoints;
use super::database::{DatabaseFile, check_memory};
use super::error::{CaptureError, Discontinuity, OpenError};
use super::file_stamp::FileStamp;
use super::open_wal::{Committed, Guard, Obstacle, OpenWal};
use super::paths::{Paths, resolve};
use super::sink::Sink;
use crate::cluster_clock::ClusterClock;
use crate::wal::Snapshot;

/// What a look found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Look {
    /// Nothing was committed since the last look.
    Nothing,
    /// Something was committed, and [`Capture::advance`] captures it.
    Found,
    /// The same, in a WAL that its last connection has closed. The database may be open again, with commits that the
    /// next look will find.
    FoundInClosed,
}

/// How far capturing what a look found has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// Call again.
    More,
    /// All that the last look found is captured.
    CaughtUp,
}

/// The capture of one database.
pub struct Capture {
    /// The path as given, perhaps a symbolic link.
    pub(super) path: PathBuf,
    /// The directory below which `path` must have no symbolic link, if there is one.
    pub(super) root: Option<Arc<Path>>,
    pub(super) paths: Paths,
    pub(super) database: DatabaseFile,
    identity: Identity,
    /// `None` while no connection has the database open.
    pub(super) open_wal: Option<OpenWal>,
    /// The state of the database file when it held everything captured. While it is the same, all other commits are in
    /// the WAL.
    pub(super) stamp: Option<FileStamp>,
    /// The same while the WAL has commits that are not in the file yet.
    between_checkpoints: Option<BetweenCheckpoints>,
    pub(super) vector: PageVector,
    /// Where commit times come from.
    pub(super) clock: Arc<ClusterClock>,
    /// What the last look found, while it is being captured, and when it was found.
    target: Option<(Snapshot, UnixMillis)>,
    pub(super) last_commit_time: UnixMillis,
    /// Since when the database has been in use, but not through the files next to it.
    unexplained: Option<Instant>,
}

/// Most disks copy this many frames within about a millisecond: it is not worth sleeping for them, nor waiting any
/// longer without sleep.
const QUICKLY_COPIED: u32 = 64;
const QUICKLY: Duration = Duration::from_millis(1);
/// Between two looks at a WAL that is about to restart.
const POLL_PAUSE: Duration = Duration::from_micros(100);
/// A busy writer commits again within this many naps.
const NEXT_COMMIT_POLLS: u32 = 40;

impl Capture {
    /// Opens the database at `path`. Nothing is guarded yet. Commit times come from `clock`.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open(path: &Path, clock: Arc<ClusterClock>) -> Result<Self, OpenError> {
        Self::open_below(None, path, clock)
    }

    /// As [`Capture::open`], but follows no symbolic link below `root`, now or when the file is replaced.
    pub(crate) fn open_below(
        root: Option<Arc<Path>>,
        path: &Path,
        clock: Arc<ClusterClock>,
    ) -> Result<Self, OpenError> {
        let resolved = resolve(root.as_deref(), path)?;
        let database = DatabaseFile::open(&resolved)?;
        let identity = database.stat().map_err(|cause| OpenError::io(path, cause))?.identity;
        let page_size = database.page_size();
        Ok(Self {
            path: path.to_owned(),
            root,
            paths: Paths::new(&resolved),
            database,
            identity,
            open_wal: None,
            stamp: None,
            between_checkpoints: None,
            vector: PageVector::new(page_size),
            clock,
            target: None,
            last_commit_time: UnixMillis(i64::MIN),
            unexplained: None,
        })
    }

    /// Starts to follow: from here on no commit is missed. The captured state is what is committed now, but none of its
    /// pages is known yet: call [`Capture::resume`], or compare.
    ///
    /// # Errors
    /// [`CaptureError`]; with `Busy` nothing changed.
    pub fn attach(&mut self) -> Result<(), CaptureError> {
        self.check_identity()?;
        // The old guard is released first: there are few places for readers.
        (self.open_wal, self.target) = (None, None);
        let stamp = FileStamp::new(self.database_stat()?);
        // An application that has started since the file was opened may have turned it off.
        self.database.check_wal_mode(&self.paths.database)?;
        let page_size = self.page_size();
        let mut open_wal = OpenWal::find(&self.paths, page_size)?;
        let mut page_count = None;
        if let Some(open_wal) = &mut open_wal
            && let Some(snapshot) = open_wal.committed(false, &self.paths)?.snapshot
        {
            if snapshot.max_frame > 0 {
                open_wal.skip_to(&snapshot, &self.paths)?;
                page_count = Some(snapshot.page_count);
            } else {
                open_wal.frames.restart(snapshot.salts);
            }
        }
        if open_wal.is_none() {
            self.database.check_length(&self.paths.database)?;
        }
        let page_count = match page_count {
            Some(count) => count,
            None => self.database.page_count().map_err(|cause| self.unreadable(cause))?,
        };
        let in_wal = open_wal.as_ref().map_or(Ok(0), |open_wal| open_wal.disk_bytes(&self.paths))?;
        let in_file = self.database.disk_bytes().map_err(|cause| self.unreadable(cause))?;
        check_memory(&self.paths.database, page_count, in_file.saturating_add(in_wal))?;
        self.stamp = open_wal.as_ref().is_none_or(|open_wal| open_wal.frames.is_empty()).then_some(stamp);
        self.open_wal = open_wal;
        self.vector = PageVector::from_records(page_size, vec![Checksum::EMPTY; page_count as usize]);
        Ok(())
    }

    /// Starts over with the file that is at the path now.
    ///
    /// # Errors
    /// [`CaptureError`]; with `Busy` it can be repeated. [`Discontinuity::PageSize`] if the database has another one
    /// now.
    pub fn reattach(&mut self) -> Result<(), CaptureError> {
        let mut now = Self::open_below(self.root.clone(), &self.path, Arc::clone(&self.clock))?;
        let (expected, found) = (self.page_size(), now.page_size());
        if expected != found {
            return Err(Discontinuity::PageSize { expected, found }.into());
        }
        // The old guard is released first: there are few places for readers.
        self.open_wal = None;
        now.attach()?;
        now.last_commit_time = self.last_commit_time;
        *self = now;
        Ok(())
    }

    /// The database's page size.
    pub const fn page_size(&self) -> PageSize {
        self.database.page_size()
    }

    /// The hashes of what is captured.
    pub const fn vector(&self) -> &PageVector {
        &self.vector
    }

    /// Whether what the last look found is still being captured.
    pub const fn is_advancing(&self) -> bool {
        self.target.is_some()
    }

    /// Whether the application could restart the WAL right now, or has closed it.
    pub fn can_restart(&self) -> bool {
        self.open_wal.as_ref().is_none_or(|open_wal| open_wal.guard() == Guard::Database)
    }

    /// Where in the WAL the last captured commit is; `None` if there is no WAL.
    pub fn position(&self) -> Option<WalPosition> {
        self.open_wal.as_ref()?.frames.position()
    }

    /// Commit times never go below this one.
    pub fn floor_commit_time(&mut self, time: UnixMillis) {
        self.last_commit_time = self.last_commit_time.max(time);
    }

    /// Checks whether anything was committed. Only when caught up.
    ///
    /// # Errors
    /// [`CaptureError`]; with `Busy` nothing changed.
    pub fn look(&mut self) -> Result<Look, CaptureError> {
        if self.target.is_some() {
            return Ok(Look::Found);
        }
        self.check_identity()?;
        let is_new = self.open_wal.is_none();
        if is_new {
            self.open_wal = OpenWal::find(&self.paths, self.page_size())?;
        }
        let Some(open_wal) = &mut self.open_wal else {
            self.check_unchanged()?;
            self.check_users()?;
            return Ok(Look::Nothing);
        };
        // In this order: what is committed before the last connection closes is seen after it.
        let is_over = !is_new && open_wal.is_over(&self.paths)?;
        let guard = open_wal.guard();
        let committed = open_wal.committed(is_over, &self.paths)?;
        if let Some(snapshot) = self.uncaptured(&committed, guard)? {
            // Read after the look: an upper bound of when any of it was committed.
            self.target = Some((snapshot, self.clock.now()));
            (self.stamp, self.unexplained) = (None, None);
            if let Some(open_wal) = &mut self.open_wal {
                open_wal.guard_wal(&self.paths)?;
            }
            return Ok(if is_over { Look::FoundInClosed } else { Look::Found });
        }
        if is_over {
            self.unexplained = None;
            self.close_wal(committed)?;
            // The next life may have started.
            return Err(CaptureError::Busy);
        }
        self.allow_restart()?;
        self.check_unchanged()?;
        self.check_users()?;
        Ok(Look::Nothing)
    }

    /// Compares what is committed with what is captured; returns what is new.
    fn uncaptured(&mut self, committed: &Committed, guard: Guard) -> Result<Option<Snapshot>, CaptureError> {
        let (Some(snapshot), Some(open_wal)) = (committed.snapshot, &self.open_wal) else { return Ok(None) };
        let captured = open_wal.frames.chain.as_ref();
        if let Some(chain) = captured.filter(|chain| chain.salts == snapshot.salts) {
            return match snapshot.max_frame.cmp(&chain.frame) {
                std::cmp::Ordering::Less => Err(Discontinuity::LostGuard.into()),
                // A WAL that lost captured frames in a recovery may have grown to the same length again.
                std::cmp::Ordering::Equal if !chain.ends_as(&snapshot) => Err(Discontinuity::LostGuard.into()),
                std::cmp::Ordering::Equal => Ok(None),
                std::cmp::Ordering::Greater => Ok(Some(snapshot)),
            };
        }
        // This is not the WAL that was captured. Nothing is lost if that could only restart once, or had no commit yet
        // (its first writer may choose new salts), or if nothing was copied into the database file since. A connection
        // with `locking_mode=EXCLUSIVE` ignores the guard, so the salts must agree.
        let was_empty = captured.is_some_and(|chain| chain.frame == 0);
        let is_guarded = guard == Guard::Database || (was_empty && guard != Guard::None);
        let is_next = (is_guarded && open_wal.frames.are_followed_by(&snapshot)) || self.is_unchanged()?;
        if !is_next {
            // Without a guard, nobody has ignored one: connections came and went between two looks.
            let was_followed = captured.is_some() && guard != Guard::None;
            return Err(if was_followed { Discontinuity::LostGuard } else { Discontinuity::Rewritten }.into());
        }
        if captured.is_some() {
            sometimes("WAL restarted by the application");
        }
        if let Some(open_wal) = &mut self.open_wal {
            open_wal.frames.restart(snapshot.salts);
        }
        Ok((snapshot.max_frame > 0).then_some(snapshot))
    }

    /// Captures the next frames of what the last look found, about `budget` bytes of them.
    ///
    /// # Errors
    /// [`CaptureError`], never `Busy`.
    pub fn advance(&mut self, sink: &mut dyn Sink, budget: usize) -> Result<Progress, CaptureError> {
        let (Some((snapshot, time)), Some(open_wal)) = (self.target, &mut self.open_wal) else {
            return Ok(Progress::CaughtUp);
        };
        self.last_commit_time = self.last_commit_time.max(time);
        let (path, time) = (&self.paths.wal, self.last_commit_time);
        if !open_wal.frames.capture_to(&snapshot, path, &mut self.vector, time, sink, budget)? {
            return Ok(Progress::More);
        }
        self.target = None;
        Ok(Progress::CaughtUp)
    }

    /// Allows the WAL to restart if everything in it is captured and checkpointed; returns whether it can now.
    ///
    /// # Errors
    /// [`CaptureError`].
    pub fn allow_restart(&mut self) -> Result<bool, CaptureError> {
        let Some(open_wal) = self.open_wal.as_mut().filter(|_| self.target.is_none()) else { return Ok(true) };
        if !open_wal.allow_restart(&self.paths)? {
            return Ok(false);
        }
        if self.stamp.is_none() {
            // Nothing is copied into it from here on, unless a connection ignores the guard. After the last one has
            // closed the database, another file may be at the path.
            let stat = self.database.stat().map_err(|cause| OpenError::io(&self.paths.database, cause))?;
            let stamp = FileStamp::new(stat);
            let is_current = open_wal.is_captured() && !open_wal.is_over(&self.paths)?;
            self.stamp = is_current.then_some(stamp);
        }
        Ok(true)
    }

    /// What keeps a long WAL from restarting; `None` if it is short, or can restart.
    pub fn obstacle(&self) -> Option<Obstacle> {
        self.open_wal.as_ref().filter(|_| self.target.is_none())?.obstacle()
    }

    /// Watches a long WAL until `deadline`, or until nothing writes to it, to allow a restart right after a checkpoint:
    /// a writer that never pauses leaves no other opportunity, and tries a checkpoint at each commit until the WAL
    /// restarts. Returns true early if more is committed meanwhile.
    ///
    /// # Errors
    /// [`CaptureError`].
    pub fn await_restart(&mut self, deadline: Instant) -> Result<bool, CaptureError> {
        let mut polls_left = NEXT_COMMIT_POLLS;
        let mut copying_since = None;
        while polls_left > 0
            && Instant::now() < deadline
            && let Some(obstacle) = self.obstacle()
            && !self.allow_restart()?
        {
            match obstacle {
                Obstacle::Uncaptured => return Ok(true),
                Obstacle::Copying(frames) => {
                    let since = copying_since.get_or_insert_with(Instant::now);
                    if frames <= QUICKLY_COPIED && since.elapsed() < QUICKLY {
                        std::thread::yield_now();
                    } else {
                        time::blocking_sleep(POLL_PAUSE);
                    }
                }
                Obstacle::NoCheckpoint => {
                    copying_since = None;
                    polls_left -= 1;
                    time::blocking_sleep(POLL_PAUSE);
                }
            }
        }
        Ok(false)
    }

    /// Truncates a WAL that grew during a burst, or while the cluster was unreachable: SQLite itself never does so
    /// while the database is open.
    ///
    /// # Errors
    /// [`CaptureError`].
    pub fn shorten_wal(&self) -> Result<(), CaptureError> {
        match &self.open_wal {
            Some(open_wal) => open_wal.shorten(&self.paths),
            None => Ok(()),
        }
    }

    /// Whether a checkpoint of the application is running.
    pub fn is_checkpointing(&self) -> bool {
        self.open_wal.as_ref().is_some_and(OpenWal::is_checkpointing)
    }

    /// Keeps what the last look found in the WAL, because it cannot be shipped now. Returns how many bytes that is, and
    /// whether a checkpoint seems to wait for the read lock.
    ///
    /// # Errors
    /// [`CaptureError`].
    pub fn keep_in_wal(&mut self) -> Result<(u64, bool), CaptureError> {
        let Some(open_wal) = &mut self.open_wal else { return Ok((0, false)) };
        open_wal.keep(&self.paths)?;
        let stat = open_wal.frames.wal.stat().map_err(|cause| OpenError::io(&self.paths.wal, cause))?;
        Ok((stat.len, open_wal.is_waited_for()))
    }

    /// Releases all locks: commits are missed from here on.
    pub fn detach(&mut self) {
        (self.open_wal, self.target) = (None, None);
    }

    /// Whether the WAL continues with frames that are not committed yet: a commit may be about to appear.
    pub fn frames_pending(&self) -> bool {
        self.open_wal.as_ref().is_some_and(|open_wal| open_wal.frames.has_more(open_wal.guard() == Guard::Database))
    }

    fn database_stat(&self) -> Result<Stat, CaptureError> {
        self.database.stat().map_err(|cause| self.unreadable(cause))
    }

    pub(super) fn unreadable(&self, cause: std::io::Error) -> CaptureError {
        OpenError::io(&self.paths.database, cause).into()
    }
}

impl std::fmt::Debug for Capture {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Capture").field("path", &self.paths.database).finish_non_exhaustive()
    }
}
