//! Capture and encoding, which run together where blocking is allowed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use seawall_host::probe::mutant;
use seawall_host::time::{Instant, UnixMillis};
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, PageSize, Position, Txid};
use seawall_proto::segment::{EncodeError, SegmentEncoder, SegmentHeader, SegmentKind, SegmentSummary};
use seawall_proto::state::PageVector;
use seawall_proto::v1::{Head, WalPosition};

use crate::AgentSizes;
use crate::capture::{
    Base, Capture, CaptureError, Discontinuity, Look, Obstacle, Progress, ReplacedFile, Resumption, Resync, Sink,
    SuspendedCapture, known_defects,
};
use crate::cluster_clock::ClusterClock;

/// Encoded bytes of a segment: all of them, or those since the last piece.
#[derive(Debug)]
pub(super) struct Piece {
    pub(super) header: SegmentHeader,
    pub(super) bytes: Vec<Bytes>,
    /// Set in the last piece.
    pub(super) end: Option<PieceEnd>,
}

/// What is known once a segment is complete.
#[derive(Debug)]
pub(super) struct PieceEnd {
    pub(super) summary: SegmentSummary,
    pub(super) wal: Option<WalPosition>,
}

/// Txids that the history has used outside the cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Skip {
    /// The last of them.
    pub(super) past: Txid,
    /// The checksum there, as long as the file may be unchanged. Its first segment then ends at `past`, not after it.
    /// So a new container that only reads adds nothing to the history.
    pub(super) checksum: Option<Checksum>,
}

impl Skip {
    fn last(self) -> Txid {
        if self.checksum.is_some() { self.past } else { self.past.next() }
    }
}

/// Encodes what is captured, numbering the transactions.
struct Writer {
    page_size: PageSize,
    kind: SegmentKind,
    last: Txid,
    checksum: Checksum,
    /// Set until the first transaction after a claim that has named txids to skip.
    skip: Option<Skip>,
    open: Option<(SegmentHeader, SegmentEncoder)>,
    pieces: Vec<Piece>,
    transactions: u64,
}

impl Writer {
    /// Continues after `head`.
    fn new(kind: SegmentKind, head: Position, page_size: PageSize) -> Self {
        let Position { txid: last, checksum } = head;
        Self { page_size, kind, last, checksum, skip: None, open: None, pieces: Vec::new(), transactions: 0 }
    }
}

impl Sink for Writer {
    fn begin(&mut self, transactions: u32) -> Result<(), EncodeError> {
        let first = self.last.next();
        let last = self.skip.map_or(Txid(self.last.0 + u64::from(transactions)), Skip::last);
        let kind = if self.skip.is_some() && first < last { SegmentKind::Squashed } else { self.kind };
        let header = SegmentHeader { page_size: self.page_size, first, last, checksum_before: self.checksum, kind };
        self.open = Some((header, SegmentEncoder::new(header)));
        Ok(())
    }

    fn page(&mut self, page: PageNumber, bytes: &[u8]) -> Result<(), EncodeError> {
        self.open.as_mut().map_or(Ok(()), |(_, encoder)| encoder.page(page, bytes))
    }

    fn commit(&mut self, page_count: u32, time: UnixMillis, checksum_after: Checksum) -> Result<(), EncodeError> {
        self.last = self.skip.map_or(self.last.next(), Skip::last);
        self.checksum = checksum_after;
        self.transactions += 1;
        self.open.as_mut().map_or(Ok(()), |(_, encoder)| encoder.commit(page_count, time.0, checksum_after))
    }

    fn end(&mut self, wal: Option<WalPosition>) -> Result<(), EncodeError> {
        if let Some((header, encoder)) = self.open.take() {
            let (bytes, summary) = encoder.finish()?;
            self.pieces.push(Piece { header, bytes, end: Some(PieceEnd { summary, wal }) });
        }
        Ok(())
    }
}

/// The result of one step.
#[derive(Debug, Default)]
pub(super) struct Step {
    pub(super) pieces: Vec<Piece>,
    /// Transactions that ended in it.
    pub(super) transactions: u64,
    /// It started with a look at the database, which found everything committed before it.
    pub(super) looked: bool,
    /// Everything that the last look found is in the pieces up to here.
    pub(super) caught_up: bool,
    /// Something new was found.
    pub(super) found: bool,
    /// A lock was missing: nothing was done.
    pub(super) busy: bool,
    /// The database is being compared.
    pub(super) is_resyncing: bool,
    /// Why it has to be compared, if that was found just now.
    pub(super) discontinuity: Option<Discontinuity>,
    /// Since the last step, a WAL was gone before it could be read.
    pub(super) has_missed_wal: bool,
    /// Files that were replaced under an application.
    pub(super) replaced: Vec<ReplacedFile>,
    /// The last transaction captured.
    pub(super) last: Txid,
    /// The files are changing: a commit or the end of a checkpoint is about to appear.
    pub(super) is_unsettled: bool,
    /// The WAL is long, and the next checkpoint may allow it to restart.
    pub(super) may_soon_restart: bool,
}

impl Step {
    /// The next step has something to do at once.
    pub(super) const fn has_more(&self) -> bool {
        self.is_resyncing || (self.found && !self.caught_up)
    }
}

/// What happened to commits that could not be shipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HoldOutcome {
    /// There are none.
    Nothing,
    /// The WAL keeps them as separate transactions.
    InWal,
    /// They will be shipped as one transaction.
    Gathered,
    /// They are missed: the next step returns the reason, and the database has to be claimed again.
    Detached,
}

/// Turns a database's commits into segments.
pub(super) struct Source {
    capture: Capture,
    resync: Option<Resync>,
    /// Something was missed: the files have to be opened again.
    must_reattach: bool,
    /// See [`Step::has_missed_wal`].
    has_missed_wal: bool,
    /// Files that were replaced under an application, until the session takes them.
    replaced: Vec<ReplacedFile>,
    /// Why this source has detached from the database, for the next step to return.
    end: Option<CaptureError>,
    /// How often in a row a checkpoint seemed to wait for the read lock.
    waited_for: u32,
    writer: Writer,
    step_bytes: usize,
}

/// The head of a database of which nothing was shipped.
pub(super) const NO_HEAD: Head =
    Head { incarnation: 0, txid: 0, checksum: 0, page_size: 0, page_count: 0, commit_time_ms: 0, wal: None };

/// Comparing a database takes at least this many steps: its pages are hashed, then those that differ are shipped, then
/// those that have changed meanwhile.
const RESYNC_STEPS: usize = 3;
/// How long a step watches a long WAL.
const RESTART_WAIT: Duration = Duration::from_millis(10);
/// How many bytes of pages a glance reads.
const QUICK_STEP_BYTES: usize = 64 << 10;
/// After this many looks at the locks, a checkpoint really is waiting for the read lock.
const WAITED_FOR: u32 = 2;

/// A database could not be followed.
#[derive(Debug)]
pub(super) struct StartFailed {
    pub(super) error: CaptureError,
    /// The capture to try again with, if a lock was unavailable.
    pub(super) again: Option<Box<Capture>>,
}

impl Source {
    /// Takes the guard of a database and continues from `head`: from the WAL if that proves that nothing is missing,
    /// otherwise by comparing. `base` is the state at the head, if its pages have the size of this database's. Returns
    /// why a comparison is needed, if it is.
    ///
    /// # Errors
    /// [`StartFailed`].
    pub(super) fn start(
        mut capture: Capture,
        head: &Head,
        base: Option<PageVector>,
        step_bytes: usize,
    ) -> Result<(Self, Option<&'static str>), StartFailed> {
        if let Err(error) = capture.attach() {
            let again = matches!(error, CaptureError::Busy).then(|| Box::new(capture));
            return Err(StartFailed { error, again });
        }
        if head.txid > 0 {
            capture.floor_commit_time(UnixMillis(head.commit_time_ms));
        }
        let compare_because = match (&head.wal, &base) {
            (Some(wal), Some(base)) => {
                match capture.resume(wal, base).map_err(|error| StartFailed { error, again: None })? {
                    Resumption::Continued => None,
                    Resumption::OtherWal => Some("wal-restarted"),
                    Resumption::LostTail => Some("source-lost-its-tail"),
                }
            }
            (None, Some(_)) => Some("no-wal-position"),
            (_, None) if head.txid > 0 && head.page_size != capture.page_size().bytes() => Some("page-size-changed"),
            (_, None) if head.txid > 0 => Some("no-copy"),
            (_, None) => Some("first-time"),
        };
        let base = base.map_or(Base::Nothing, Base::State);
        let resync = compare_because.map(|_| Resync::new(base, &capture));
        let kind = if compare_because.is_none() { SegmentKind::Log } else { SegmentKind::Resync };
        let writer = Writer::new(kind, Position::from(head), capture.page_size());
        Ok((Self::new(capture, resync, writer, step_bytes), compare_because))
    }

    /// Lets the comparison end with a transaction that skips txids, even if nothing differs.
    pub(super) fn skip(&mut self, skip: Skip) {
        self.resync.iter_mut().for_each(Resync::insist);
        self.writer.skip = Some(skip);
    }

    /// The files that were replaced under an application since the last call.
    pub(super) fn take_replaced(&mut self) -> Vec<ReplacedFile> {
        std::mem::take(&mut self.replaced)
    }

    /// What is needed to continue later, if nobody has the database open and everything is captured.
    pub(super) fn suspend(&self) -> Option<SuspendedCapture> {
        let is_done = self.resync.is_none() && self.writer.open.is_none() && self.end.is_none() && !self.must_reattach;
        self.capture.suspend().filter(|_| is_done)
    }

    /// Continues with a database that has rested since `head` was captured. What is committed by now stays in the WAL.
    ///
    /// # Errors
    /// [`CaptureError`].
    pub(super) fn wake(
        suspended: &SuspendedCapture,
        head: Position,
        clock: Arc<ClusterClock>,
        sizes: &AgentSizes,
    ) -> Result<Self, CaptureError> {
        let capture = Capture::wake(suspended, clock)?;
        let writer = Writer::new(SegmentKind::Log, head, capture.page_size());
        let mut source = Self::new(capture, None, writer, sizes.step_bytes);
        source.hold(sizes.wal_bytes);
        Ok(source)
    }

    fn new(capture: Capture, resync: Option<Resync>, writer: Writer, step_bytes: usize) -> Self {
        Self {
            capture,
            resync,
            must_reattach: false,
            has_missed_wal: false,
            replaced: Vec::new(),
            end: None,
            waited_for: 0,
            writer,
            step_bytes,
        }
    }

    /// The checksum of a database that was started from [`NO_HEAD`]. It is read as if all of it had to be shipped.
    ///
    /// # Errors
    /// [`CaptureError`].
    pub(super) fn checksum_of_all(mut self) -> Result<Checksum, CaptureError> {
        while self.resyncing() {
            self.step()?;
        }
        Ok(self.writer.checksum)
    }

    /// See [`Capture::change_attributes`].
    pub(super) fn change_attributes(&mut self, change: impl FnOnce()) {
        self.capture.change_attributes(change);
    }

    /// Whether the comparison is still running.
    pub(super) fn resyncing(&self) -> bool {
        self.resync.is_some()
    }

    /// Does one step where blocking is allowed: at most about `step_bytes` are read.
    ///
    /// # Errors
    /// [`CaptureError`], never `Busy`.
    pub(super) fn step(&mut self) -> Result<Step, CaptureError> {
        self.do_step(self.step_bytes, Instant::now() + RESTART_WAIT)
    }

    /// Does a small step that waits for nothing: what was just committed is still in memory.
    ///
    /// # Errors
    /// [`CaptureError`], never `Busy`.
    pub(super) fn quick_step(&mut self) -> Result<Step, CaptureError> {
        self.do_step(self.step_bytes.min(QUICK_STEP_BYTES), Instant::now())
    }

    fn do_step(&mut self, budget: usize, deadline: Instant) -> Result<Step, CaptureError> {
        let mut step = Step { last: self.writer.last, ..Step::default() };
        match self.work(&mut step, budget, deadline) {
            Err(CaptureError::Busy) => step.busy = true,
            outcome => outcome?,
        }
        if let Some((header, encoder)) = &mut self.writer.open {
            let bytes = encoder.take();
            if !bytes.is_empty() {
                self.writer.pieces.push(Piece { header: *header, bytes, end: None });
            }
        }
        step.pieces = std::mem::take(&mut self.writer.pieces);
        step.transactions = std::mem::take(&mut self.writer.transactions);
        step.last = self.writer.last;
        step.is_resyncing = self.resync.is_some();
        step.has_missed_wal = std::mem::take(&mut self.has_missed_wal);
        step.replaced = self.take_replaced();
        Ok(step)
    }

    fn work(&mut self, step: &mut Step, budget: usize, deadline: Instant) -> Result<(), CaptureError> {
        if let Some(end) = self.end.take() {
            return Err(end);
        }
        self.reattach_if_needed()?;
        match self.capture_some(step, budget, deadline) {
            Err(CaptureError::Discontinuity(discontinuity)) if self.compare_again(discontinuity) => {
                step.discontinuity = Some(discontinuity);
                step.found = true;
                Ok(())
            }
            outcome => outcome,
        }
    }

    fn capture_some(&mut self, step: &mut Step, budget: usize, deadline: Instant) -> Result<(), CaptureError> {
        if let Some(resync) = &mut self.resync {
            step.found = true;
            let bytes = self.capture.vector().page_count() as usize * self.capture.page_size().bytes() as usize;
            // Those for a small database take less time together than it takes to begin each of them.
            let steps = if bytes <= budget { RESYNC_STEPS } else { 1 };
            for _ in 0..steps {
                if let Some(skip) =
                    self.writer.skip.as_mut().filter(|_| self.writer.open.is_none() && resync.is_hashed())
                {
                    skip.checksum = skip.checksum.filter(|checksum| *checksum == self.capture.vector().sum());
                }
                if resync.step(&mut self.capture, &mut self.writer, budget)? == Progress::CaughtUp {
                    let unchanged = self.writer.skip.take().and_then(|skip| skip.checksum);
                    if unchanged.is_some_and(|checksum| checksum != self.writer.checksum) {
                        return Err(CaptureError::Changed);
                    }
                    self.resync = None;
                    self.writer.kind = SegmentKind::Log;
                    break;
                }
            }
            return Ok(());
        }
        loop {
            let is_fresh = !self.capture.is_advancing();
            let look = self.capture.look()?;
            step.looked |= is_fresh && look != Look::FoundInClosed;
            step.caught_up = false;
            if look != Look::Nothing {
                step.found = true;
                if self.capture.advance(&mut self.writer, budget)? == Progress::More {
                    return Ok(());
                }
                self.capture.allow_restart()?;
            }
            step.caught_up = true;
            if !self.capture.await_restart(deadline)? {
                break;
            }
        }
        step.may_soon_restart = match self.capture.obstacle() {
            Some(Obstacle::Copying(_)) => true,
            Some(Obstacle::Uncaptured | Obstacle::NoCheckpoint) => step.found,
            None => false,
        };
        step.is_unsettled = self.capture.frames_pending() || self.capture.is_checkpointing();
        if !step.found && !step.is_unsettled {
            self.capture.shorten_wal()?;
        }
        Ok(())
    }

    /// Something was missed. Compares the database with what is captured so far, which the cluster has or is about to
    /// have; false if that is unknown, because a transaction was interrupted in the middle.
    fn compare_again(&mut self, cause: Discontinuity) -> bool {
        self.has_missed_wal |= cause == Discontinuity::Rewritten;
        self.replaced.extend(self.capture.replaced_file());
        match &mut self.resync {
            Some(resync) => resync.start_over(),
            None if self.writer.open.is_some() || self.writer.checksum != self.capture.vector().sum() => {
                return false;
            }
            None => self.begin_resync(Resync::new(Base::State(self.capture.vector().clone()), &self.capture)),
        }
        self.must_reattach = true;
        true
    }

    fn begin_resync(&mut self, resync: Resync) {
        self.resync = Some(resync);
        self.writer.kind = SegmentKind::Resync;
    }

    fn reattach_if_needed(&mut self) -> Result<(), CaptureError> {
        if self.must_reattach {
            self.capture.reattach()?;
            self.must_reattach = false;
        }
        Ok(())
    }

    /// For times when nothing can be shipped: keeps the WAL from growing beyond `limit` bytes, and from blocking
    /// checkpoints. Commits stay in the WAL while that works; then they are merged, to be shipped as one transaction.
    pub(super) fn hold(&mut self, limit: u64) -> HoldOutcome {
        if self.end.is_some() {
            return HoldOutcome::Detached;
        }
        match self.reattach_if_needed().and_then(|()| self.hold_some(limit)) {
            Ok(held) => held,
            Err(CaptureError::Busy) => HoldOutcome::InWal,
            Err(CaptureError::Discontinuity(cause)) if self.compare_again(cause) => HoldOutcome::Gathered,
            Err(end) => {
                // The next step may be far in the future, and the WAL must not wait for it.
                self.capture.detach();
                self.end = Some(end);
                HoldOutcome::Detached
            }
        }
    }

    fn hold_some(&mut self, limit: u64) -> Result<HoldOutcome, CaptureError> {
        if self.resync.is_none() {
            if !self.capture.is_advancing() && self.capture.look()? == Look::Nothing {
                return Ok(HoldOutcome::Nothing);
            }
            let (bytes, is_waited_for) = self.capture.keep_in_wal()?;
            self.waited_for = if is_waited_for { self.waited_for + 1 } else { 0 };
            if (bytes <= limit || mutant("wal-limit-ignored")) && self.waited_for < WAITED_FOR {
                return Ok(HoldOutcome::InWal);
            }
            if self.writer.open.is_some() {
                // Half of a transaction is in flight: the database has to be compared afterwards.
                return Err(Discontinuity::TooLong.into());
            }
            self.waited_for = 0;
            self.begin_resync(Resync::gather(&self.capture));
        }
        if let Some(resync) = &mut self.resync {
            let deadline = Instant::now() + RESTART_WAIT;
            while resync.keep_up(&mut self.capture, self.step_bytes)? == Progress::More
                || self.capture.await_restart(deadline)?
            {}
        }
        Ok(HoldOutcome::Gathered)
    }

    /// The size of the database now, in bytes, whether that is captured or not.
    ///
    /// # Errors
    /// [`CaptureError`].
    pub(super) fn database_bytes(&self) -> Result<u64, CaptureError> {
        self.capture.database_bytes()
    }

    /// The known defects of the SQLite version that wrote the database last; `None` if it is unknown at the moment.
    ///
    /// # Errors
    /// [`CaptureError`].
    pub(super) fn warnings(&self) -> Result<Option<Vec<String>>, CaptureError> {
        Ok(self.capture.last_writer()?.map(known_defects))
    }

    /// Compares the next pages with what was captured; returns where to continue.
    ///
    /// # Errors
    /// [`CaptureError`].
    pub(super) fn scrub(&mut self, first: PageNumber) -> Result<Option<PageNumber>, CaptureError> {
        let pages = u32::try_from(self.step_bytes).unwrap_or(u32::MAX) / self.capture.page_size().bytes();
        self.capture.scrub(first, pages.max(1))
    }
}
