//! Compares the database with the last state shipped, and ships the differences as one transaction.
//!
//! No snapshot is held meanwhile: the application keeps running, its WAL restarts as usual, and each step starts by
//! capturing what was committed since the last one. So the hashes found at different times add up to one state, and a
//! page that was shipped and has changed since is shipped again (the last version in a transaction counts).

use std::collections::BTreeSet;

use seawall_host::probe::sometimes;
use seawall_host::time::UnixMillis;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::PageNumber;
use seawall_proto::segment::EncodeError;
use seawall_proto::state::PageVector;
use seawall_proto::v1::WalPosition;

use super::error::{CaptureError, Discontinuity, OpenError};
use super::following::{Capture, Look, Progress};
use super::sink::Sink;

/// What the cluster has.
#[derive(Clone, Debug)]
pub enum Base {
    /// Nothing, or pages of another size: every page is shipped.
    Nothing,
    /// A state: the pages that differ from it are shipped.
    State(PageVector),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Hashing the database, page by page.
    Hash {
        next: PageNumber,
    },
    /// Shipping what differs.
    Ship {
        next: PageNumber,
    },
    /// Shipping what has changed since, at most this many pages before they may change again.
    Finish {
        most: usize,
    },
    Done,
}

/// A running resync.
#[derive(Debug)]
pub struct Resync {
    /// What the cluster has, including what the open transaction has shipped so far.
    base: PageVector,
    phase: Phase,
    /// Pages that changed after they were compared.
    changed: BTreeSet<PageNumber>,
    /// Pages that were newer than what was captured: the commit that changed them is found by the next look.
    awaited: BTreeSet<PageNumber>,
    is_shipping: bool,
    /// There is a transaction even if nothing differs.
    insists: bool,
    /// The highest page that the open transaction has shipped.
    highest: u32,
    /// Steps in a row in which the database file ended too early.
    cut_short: u32,
}

/// Captures without shipping: the resync ships what is committed meanwhile.
struct Gather<'a> {
    changed: &'a mut BTreeSet<PageNumber>,
    awaited: &'a mut BTreeSet<PageNumber>,
}

impl Sink for Gather<'_> {
    fn begin(&mut self, _transactions: u32) -> Result<(), EncodeError> {
        Ok(())
    }
    fn page(&mut self, page: PageNumber, _bytes: &[u8]) -> Result<(), EncodeError> {
        self.changed.insert(page);
        self.awaited.remove(&page);
        Ok(())
    }
    fn commit(&mut self, _page_count: u32, _time: UnixMillis, _checksum_after: Checksum) -> Result<(), EncodeError> {
        Ok(())
    }
    fn end(&mut self, _wal: Option<WalPosition>) -> Result<(), EncodeError> {
        Ok(())
    }
}

/// A file that stays shorter than its pages for this many steps is damaged.
const CUT_SHORT_LIMIT: u32 = 1000;

impl Resync {
    /// Starts a resync on top of `base`.
    pub fn new(base: Base, capture: &Capture) -> Self {
        let base = match base {
            Base::Nothing => PageVector::new(capture.page_size()),
            Base::State(vector) => vector,
        };
        Self::in_phase(base, Phase::Hash { next: PageNumber(1) })
    }

    /// Starts a resync that ships what changes from now on. The cluster has what `capture` has so far.
    pub fn gather(capture: &Capture) -> Self {
        Self::in_phase(capture.vector().clone(), Phase::Finish { most: 0 })
    }

    const fn in_phase(base: PageVector, phase: Phase) -> Self {
        Self {
            base,
            phase,
            changed: BTreeSet::new(),
            awaited: BTreeSet::new(),
            is_shipping: false,
            insists: false,
            highest: 0,
            cut_short: 0,
        }
    }

    /// Starts to compare again, because something was missed; what was shipped so far still counts.
    pub fn start_over(&mut self) {
        self.phase = Phase::Hash { next: PageNumber(1) };
        self.changed.clear();
        self.awaited.clear();
    }

    /// Captures what was committed, without shipping anything; returns whether that is all of it.
    ///
    /// # Errors
    /// [`CaptureError`]; with `Busy` the step can be repeated.
    pub fn keep_up(&mut self, capture: &mut Capture, budget: usize) -> Result<Progress, CaptureError> {
        if capture.look()? == Look::Nothing {
            return Ok(Progress::CaughtUp);
        }
        let mut gather = Gather { changed: &mut self.changed, awaited: &mut self.awaited };
        let progress = capture.advance(&mut gather, budget)?;
        if progress == Progress::CaughtUp {
            capture.allow_restart()?;
        }
        Ok(progress)
    }

    /// Makes it end with a transaction even if nothing differs.
    pub const fn insist(&mut self) {
        self.insists = true;
    }

    /// Whether all pages are hashed, so that the capture's vector is that of the database.
    pub const fn is_hashed(&self) -> bool {
        !matches!(self.phase, Phase::Hash { .. })
    }

    /// Processes about `budget` bytes. Once caught up, the capture is live, in the state that the sink received (or in
    /// that of the base, if nothing differed).
    ///
    /// # Errors
    /// [`CaptureError`]; with `Busy` the step can be repeated.
    pub fn step(
        &mut self,
        capture: &mut Capture,
        sink: &mut dyn Sink,
        budget: usize,
    ) -> Result<Progress, CaptureError> {
        if self.keep_up(capture, budget)? == Progress::More {
            return Ok(Progress::More);
        }
        let pages = (budget / capture.page_size().bytes() as usize).max(1);
        match self.phase {
            Phase::Hash { next } => self.hash(capture, next, pages)?,
            Phase::Ship { next } => self.ship(capture, next, pages, sink)?,
            Phase::Finish { most } => self.finish(capture, most.max(pages), sink)?,
            Phase::Done => {}
        }
        Ok(if self.phase == Phase::Done { Progress::CaughtUp } else { Progress::More })
    }

    /// Hashes the next `count` pages.
    fn hash(&mut self, capture: &mut Capture, next: PageNumber, count: usize) -> Result<(), CaptureError> {
        let mut buffer = vec![0; capture.page_size().bytes() as usize];
        let mut page = next;
        for _ in 0..count {
            if page.0 > capture.vector.page_count() {
                self.changed.clear();
                self.phase = Phase::Ship { next: PageNumber(1) };
                return Ok(());
            }
            if page != capture.page_size().lock_page() {
                if !capture.read_page(page, &mut buffer)? {
                    return self.note_cut_short(capture, page);
                }
                capture.vector.put(page, Checksum::of_page(page, &buffer)).map_err(Discontinuity::from)?;
            }
            page = PageNumber(page.0 + 1);
        }
        self.cut_short = 0;
        self.phase = Phase::Hash { next: page };
        Ok(())
    }

    /// The database has shrunk since the last look, or the file is damaged.
    fn note_cut_short(&mut self, capture: &Capture, page: PageNumber) -> Result<(), CaptureError> {
        self.cut_short += 1;
        if self.cut_short < CUT_SHORT_LIMIT {
            return Ok(());
        }
        let path = capture.paths.database.clone();
        Err(OpenError::Incomplete { path, found: page.0 - 1, expected: capture.vector.page_count() }.into())
    }

    /// Ships those of the next pages that differ, at most `count` of them.
    fn ship(
        &mut self,
        capture: &mut Capture,
        next: PageNumber,
        count: usize,
        sink: &mut dyn Sink,
    ) -> Result<(), CaptureError> {
        /// Hashes compared at most in one step.
        const COMPARED: usize = 1 << 20;
        let mut looked_at = next.0;
        let end = capture.vector.page_count();
        let differing: Vec<PageNumber> = (next.0..=end)
            .take(COMPARED)
            .map(PageNumber)
            .inspect(|page| looked_at = page.0 + 1)
            .filter(|page| self.base.hash(*page) != capture.vector.hash(*page))
            .take(count)
            .collect();
        self.ship_pages(capture, &differing, sink)?;
        self.phase =
            if looked_at > end { Phase::Finish { most: count } } else { Phase::Ship { next: PageNumber(looked_at) } };
        Ok(())
    }

    /// Ships what changed since it was compared. Nothing is captured between this and the end of the transaction, so what
    /// is left once all of it was read is exactly the captured state. The limit doubles, so that it ends even while the
    /// application keeps writing.
    fn finish(&mut self, capture: &mut Capture, most: usize, sink: &mut dyn Sink) -> Result<(), CaptureError> {
        let some: Vec<PageNumber> = self.changed.iter().copied().take(most).collect();
        some.iter().for_each(|page| {
            self.changed.remove(page);
        });
        self.ship_pages(capture, &some, sink)?;
        if !self.changed.is_empty() {
            self.phase = Phase::Finish { most: most.saturating_mul(2) };
            return Ok(());
        }
        let count = capture.vector.page_count();
        if self.highest > count {
            return Err(CaptureError::Shrank);
        }
        if self.is_shipping || self.insists || self.base.page_count() != count {
            self.begin(capture, sink)?;
            capture.vector.commit(count).map_err(Discontinuity::from)?;
            sink.commit(count, capture.last_commit_time, capture.vector.sum())?;
            sink.end(capture.position())?;
        } else {
            sometimes("resync without a difference");
        }
        self.phase = Phase::Done;
        Ok(())
    }

    fn begin(&mut self, capture: &mut Capture, sink: &mut dyn Sink) -> Result<(), CaptureError> {
        if !self.is_shipping {
            capture.floor_commit_time(capture.clock.now());
            sink.begin(1)?;
            self.is_shipping = true;
        }
        Ok(())
    }

    /// Ships those of `pages` that differ from what the cluster has. A page that differs from what was captured belongs
    /// to a newer commit, and waits for that; if none comes, something bypassed the WAL.
    fn ship_pages(
        &mut self,
        capture: &mut Capture,
        pages: &[PageNumber],
        sink: &mut dyn Sink,
    ) -> Result<(), CaptureError> {
        let mut buffer = vec![0; capture.page_size().bytes() as usize];
        for page in pages.iter().copied() {
            let expected = capture.vector.hash(page);
            // There are no pages beyond the end of the database.
            if expected == Checksum::EMPTY || self.base.hash(page) == expected {
                continue;
            }
            if !capture.read_page(page, &mut buffer)? || Checksum::of_page(page, &buffer) != expected {
                if !self.awaited.insert(page) {
                    return Err(Discontinuity::PageDiffers(page).into());
                }
                self.changed.insert(page);
                continue;
            }
            self.begin(capture, sink)?;
            sink.page(page, &buffer)?;
            self.highest = self.highest.max(page.0);
            self.base.put(page, expected).map_err(Discontinuity::from)?;
        }
        Ok(())
    }
}
