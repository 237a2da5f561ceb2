//! Decides what an uploader does next, from plain values.

use std::time::Duration;

use seawall_destination::Windows;
use seawall_host::time::{Instant, UnixMillis};
use seawall_proto::checksum::Checksum;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Incarnation, Position, Txid};
use seawall_proto::v1;
use seawall_replica::state::SegmentRecord;

use super::inheritance::Chain;
use super::levels::{Mark, Marks, until};

/// What a destination has of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct UploadProgress {
    /// The incarnation that this is about.
    pub(super) incarnation: Incarnation,
    /// The state at exactly this txid can be rebuilt from there.
    pub(super) watermark: Txid,
    /// The transactions up to this one were not uploaded from the log: other clusters left them, or nobody did.
    pub(super) inherited: Txid,
    /// The newest snapshot there; 0 if none.
    pub(super) snapshot: Txid,
    /// Bytes of merged objects uploaded since that snapshot, or of level 0 if nothing is merged: roughly what a restore
    /// reads after the snapshot.
    pub(super) bytes_since_snapshot: u64,
    /// When that snapshot was taken. Without one, when the first object was uploaded; 0 before that.
    pub(super) snapshot_time: UnixMillis,
    /// Where its merged objects end.
    pub(super) marks: Marks,
}

impl UploadProgress {
    /// The progress that the cluster agreed on.
    pub(super) fn replicated(incarnation: Incarnation, progress: Option<&v1::DestinationProgress>) -> Self {
        match progress {
            Some(progress) => Self {
                incarnation,
                watermark: Txid(progress.watermark),
                inherited: Txid(progress.inherited),
                snapshot: Txid(progress.snapshot),
                bytes_since_snapshot: progress.bytes_since_snapshot,
                snapshot_time: UnixMillis(progress.snapshot_time_ms),
                marks: Marks {
                    one: progress.level_one.as_ref().map(Mark::from).unwrap_or_default(),
                    two: progress.level_two.as_ref().map(Mark::from).unwrap_or_default(),
                },
            },
            None => Self {
                incarnation,
                watermark: Txid::NONE,
                inherited: Txid::NONE,
                snapshot: Txid::NONE,
                bytes_since_snapshot: 0,
                snapshot_time: UnixMillis(0),
                marks: Marks::default(),
            },
        }
    }

    /// Whether the destination has nothing from this cluster.
    pub(super) fn is_nothing(&self) -> bool {
        self.watermark == Txid::NONE && self.snapshot == Txid::NONE
    }

    /// Whether the cluster has added nothing to what it found there. It then does not start for an object that is
    /// merely due: it could no longer give the database back.
    pub(super) fn is_inherited(&self) -> bool {
        self.inherited == self.watermark
    }

    /// This progress once uploads go on from the end of `chain`, which is there.
    pub(super) fn after_inherited(mut self, chain: &Chain, now: UnixMillis) -> Self {
        (self.watermark, self.inherited) = (chain.end.txid, chain.end.txid);
        self.marks = self.marks.after_merged(Level::Snapshot, chain.end, self.watermark, now);
        (self.snapshot, self.bytes_since_snapshot) = (chain.snapshot, chain.later_bytes);
        self.snapshot_time = chain.copied.map_or(now, |copied| copied.min(now));
        self
    }

    /// This progress after an object of level 0 that leads to `state`; `bytes` of it count towards the next snapshot.
    pub(super) fn after_window(mut self, state: Position, bytes: u64, now: UnixMillis) -> Self {
        self.watermark = self.watermark.max(state.txid);
        self.marks = self.marks.after_window(state, now);
        // A snapshot that overtook level 0 contains this window already.
        if self.watermark > self.snapshot {
            self.bytes_since_snapshot = self.bytes_since_snapshot.saturating_add(bytes);
        }
        if self.snapshot_time.0 == 0 {
            self.snapshot_time = now;
        }
        self
    }

    /// This progress after an object of level 1 or 2 that leads to `state`, with so many bytes, begun at `begun`.
    pub(super) fn after_merged(mut self, level: Level, state: Position, bytes: u64, begun: UnixMillis) -> Self {
        self.bytes_since_snapshot = self.bytes_since_snapshot.saturating_add(bytes);
        self.marks = self.marks.after_merged(level, state, self.watermark, begun);
        self
    }

    /// This progress after a snapshot of `state`, which was begun at `begun` when `bytes_before` bytes had been counted.
    pub(super) fn after_snapshot(mut self, state: Position, begun: UnixMillis, bytes_before: u64) -> Self {
        let txid = state.txid;
        self.snapshot = self.snapshot.max(txid);
        self.snapshot_time = begun;
        self.marks = self.marks.after_merged(Level::Snapshot, state, self.watermark, begun);
        let all = self.snapshot >= self.watermark;
        self.bytes_since_snapshot = if all { 0 } else { self.bytes_since_snapshot.saturating_sub(bytes_before) };
        self
    }

    /// This progress if the log no longer has what follows the watermark: history continues after the newest merged
    /// object or snapshot, if that is beyond the watermark.
    pub(super) fn over_gap(mut self) -> Self {
        self.watermark = self.watermark.max(self.marks.newest());
        self
    }
}

/// The result of adding a segment to a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// The window has it now.
    Yes,
    /// The window is full: the segment belongs in the next one.
    Full,
    /// Transactions before it are missing.
    Gap,
}

/// The limits of a window.
#[derive(Clone, Copy, Debug)]
pub(super) struct WindowLimits {
    /// Bytes of its segments.
    pub(super) bytes: u64,
    /// Number of segments.
    pub(super) segments: usize,
}

/// Adjacent segments that become one object of level 0.
#[derive(Clone, Debug)]
pub(super) struct Window {
    after: Txid,
    segments: Vec<SegmentRecord>,
    bytes: u64,
    opened: Option<Instant>,
    full: bool,
}

impl Window {
    /// An empty window for what follows `after`.
    pub(super) fn new(after: Txid) -> Self {
        Self { after, segments: Vec::new(), bytes: 0, opened: None, full: false }
    }

    /// Adds the next segment if it fits. A window stays within its limits, unless it is a single larger segment.
    pub(super) fn take(&mut self, record: SegmentRecord, now: Instant, limits: WindowLimits) -> Taken {
        // Only the first segment has all pages. Any other that skips txids continues a state that may not be there.
        let is_skip = record.is_skip && record.first > Txid(1);
        if record.first > self.last().next() || record.last <= self.last() || is_skip {
            return Taken::Gap;
        }
        if let Some(last) = self.segments.last() {
            let fits = self.bytes.saturating_add(record.bytes) <= limits.bytes
                && self.segments.len() < limits.segments
                && last.can_join(&record);
            if !fits {
                self.full = true;
            }
        }
        if self.full {
            return Taken::Full;
        }
        self.bytes = self.bytes.saturating_add(record.bytes);
        self.segments.push(record);
        self.opened.get_or_insert(now);
        self.full = self.bytes >= limits.bytes;
        Taken::Yes
    }

    /// The first copy of the database, if that is what the window has, and it continues a history.
    pub(super) fn first_copy(&self) -> Option<&SegmentRecord> {
        self.segments.first().filter(|first| first.first == Txid(1) && first.is_skip)
    }

    /// Closes the window: once an upload has been tried, it is retried with the same segments.
    pub(super) fn seal(&mut self) {
        self.full = true;
    }

    /// The state that its last transaction leads to. If the window is empty, only the txid is known.
    pub(super) fn state(&self) -> Position {
        let last = self.segments.last();
        Position { txid: self.last(), checksum: last.map_or(Checksum::EMPTY, |record| record.checksum_after) }
    }

    /// The last transaction in the window; if it is empty, the one before it.
    pub(super) fn last(&self) -> Txid {
        self.segments.last().map_or(self.after, |record| record.last)
    }

    /// The segments, in order.
    pub(super) fn segments(&self) -> &[SegmentRecord] {
        &self.segments
    }

    /// Encoded bytes of the segments.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// When the oldest segment inside was first seen.
    pub(super) fn opened(&self) -> Option<Instant> {
        self.opened
    }

    /// Whether the window takes no more segments.
    pub(super) fn is_full(&self) -> bool {
        self.full
    }

    /// The object that this window becomes, and the checksum before it.
    pub(super) fn object(&self, start: u64) -> Option<(ObjectName, Checksum)> {
        let (first, last) = (self.segments.first()?, self.segments.last()?);
        let level = if first.is_skip { Level::Snapshot } else { Level::Log };
        let name =
            ObjectName { level, first: first.first, last: last.last, start, checksum_after: last.checksum_after };
        Some((name, first.checksum_before))
    }
}

/// What an uploader bases its decision on.
#[derive(Debug)]
pub(super) struct Situation<'a> {
    pub(super) now: Instant,
    pub(super) wall_clock: UnixMillis,
    pub(super) windows: &'a Windows,
    pub(super) progress: UploadProgress,
    pub(super) window: &'a Window,
    /// Set if the log no longer has what follows the watermark: the next upload then leads at least to this txid.
    pub(super) gap: Option<Txid>,
    /// Someone is waiting for this txid at the destination.
    pub(super) close_to: Txid,
    /// Upload no window before this time, because the last upload failed.
    pub(super) retry_at: Option<Instant>,
    /// A snapshot or a merged object is being uploaded.
    pub(super) merge_running: bool,
    /// A snapshot at this txid or later was requested.
    pub(super) snapshot_wanted: Option<Txid>,
    /// Begin no snapshot before this time, because the last one failed.
    pub(super) snapshot_retry_at: Option<Instant>,
    /// Begin no merged object before this time, because the last one failed.
    pub(super) merge_retry_at: Option<Instant>,
    /// The database's size.
    pub(super) database_bytes: u64,
}

/// When the next upload is due for a database of which the destination has everything committed so far; `None` if none
/// ever is. The times are this machine's and the cluster's.
pub(super) fn due_while_idle(
    progress: UploadProgress,
    windows: &Windows,
    database_bytes: u64,
    (now, wall_clock): (Instant, UnixMillis),
) -> Option<Instant> {
    let step = decide(&Situation {
        now,
        wall_clock,
        windows,
        progress,
        window: &Window::new(progress.watermark),
        gap: None,
        close_to: Txid::NONE,
        retry_at: None,
        merge_running: false,
        snapshot_wanted: None,
        snapshot_retry_at: None,
        merge_retry_at: None,
        database_bytes,
    });
    match step {
        Step::Wait(until) => until,
        Step::Begin(..) | Step::UploadWindow => Some(now),
    }
}

/// What to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Upload the window as it is.
    UploadWindow,
    /// Begin an object of this level, a snapshot or a merged one, at this txid or later.
    Begin(Level, Txid),
    /// Wait until something changes, or until this time.
    Wait(Option<Instant>),
}

/// Decides what an uploader does next.
pub(super) fn decide(situation: &Situation<'_>) -> Step {
    let Situation { now, window, progress, .. } = *situation;
    let snapshot_at = snapshot_at(situation);
    // Objects must continue one another, so none ends before the newest one of its level or of a lower one. If nothing
    // was committed since, it ends at the same txid.
    let newest = progress.marks.newest();
    if snapshot_at.is_some_and(|at| at <= now) {
        let at_least = match situation.gap {
            Some(end) => progress.watermark.next().max(progress.snapshot.next()).max(end),
            None => situation.snapshot_wanted.unwrap_or(progress.snapshot.next()),
        };
        return Step::Begin(Level::Snapshot, at_least.max(newest));
    }
    let merged_at = merged_at(situation);
    if let Some((level, at)) = merged_at
        && at <= now
    {
        let at_least = situation.gap.map_or(progress.watermark, |end| end.max(progress.watermark.next()));
        return Step::Begin(level, at_least.max(newest));
    }
    let upload_at = upload_at(situation);
    if upload_at.is_some_and(|at| at <= now) && !window.segments().is_empty() {
        return Step::UploadWindow;
    }
    Step::Wait(upload_at.into_iter().chain(snapshot_at).chain(merged_at.map(|(_, at)| at)).min())
}

/// When the window is due.
fn upload_at(situation: &Situation<'_>) -> Option<Instant> {
    let window = situation.window;
    if situation.gap.is_some() {
        return None;
    }
    let opened = window.opened()?;
    let first = window.segments().first()?.first;
    let awaited = situation.close_to >= first && situation.close_to > situation.progress.watermark;
    let due = if window.is_full() || awaited { opened } else { opened + situation.windows.upload_interval };
    Some(situation.retry_at.map_or(due, |retry_at| due.max(retry_at)))
}

/// Whether one merged object can bridge the gap in the log. It needs an earlier object to continue; without one, only a
/// snapshot helps.
fn is_bridged(situation: &Situation<'_>) -> bool {
    situation.gap.is_some() && situation.progress.marks.two.txid > Txid::NONE
}

/// When a snapshot is due; `None` during another one, and if the database has not changed since the last.
fn snapshot_at(situation: &Situation<'_>) -> Option<Instant> {
    let Situation { now, wall_clock, windows, progress, .. } = *situation;
    if situation.merge_running {
        return None;
    }
    let due = if situation.snapshot_wanted.is_some() || (situation.gap.is_some() && !is_bridged(situation)) {
        now
    } else if situation.gap.is_some() || progress.watermark <= progress.snapshot {
        return None;
    } else if progress.bytes_since_snapshot > situation.database_bytes.max(windows.snapshot_min_bytes) {
        now
    } else {
        now + until(progress.snapshot_time, windows.snapshot_interval, wall_clock)
    };
    Some(situation.snapshot_retry_at.map_or(due, |retry_at| due.max(retry_at)))
}

/// The merged level that is due next, and when; `None` while another object is being uploaded.
fn merged_at(situation: &Situation<'_>) -> Option<(Level, Instant)> {
    let Situation { now, wall_clock, windows, progress, .. } = *situation;
    if situation.merge_running {
        return None;
    }
    let (level, wait) = match situation.gap.is_some() {
        true if is_bridged(situation) => (Level::Two, Duration::ZERO),
        true => return None,
        false => progress.marks.due(progress.watermark, windows, wall_clock)?,
    };
    let due = now + wait;
    Some((level, situation.merge_retry_at.map_or(due, |retry_at| due.max(retry_at))))
}

/// Whether the log kept for a destination exceeds its share, so that the destination must be detached. `bytes` and
/// `entries` each say what is kept, and then the share. A destination that lacks nothing is not the reason that log is
/// kept: that is a transaction whose parts are still arriving.
pub(super) fn exceeds_log_share(watermark: Txid, head: Txid, bytes: (u64, u64), entries: (u64, u64)) -> bool {
    watermark < head && (bytes.0 > bytes.1 || entries.0 > entries.1)
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
