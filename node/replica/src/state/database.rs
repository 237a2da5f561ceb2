//! The replicated state of one database.

use std::collections::BTreeMap;
use std::sync::Arc;

use seawall_history::Ancestry;
use seawall_host::probe::{mutant, sometimes};
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Epoch, Incarnation, PageSize, Txid};
use seawall_proto::v1;
use seawall_proto::v1::append_response::Reason;

use super::open_segment::OpenSegment;
use crate::state::{Applied, SegmentRecord};

/// The longest label of an agent that is kept, in bytes.
pub const MAX_LABEL_BYTES: usize = 512;

/// The longest text of a verification's result that is kept, in bytes.
const MAX_VERIFICATION_TEXT_BYTES: usize = 300;

/// The state of a database after the applied log.
#[derive(Clone, Debug, PartialEq)]
pub struct DatabaseState {
    /// Newest committed state.
    pub head: v1::Head,
    /// The writer's fencing token.
    pub epoch: Epoch,
    /// The agent that claimed it last; 0 once that agent has stopped cleanly.
    pub agent_id: u64,
    /// The label of that agent, for people.
    pub agent_label: String,
    /// The file that the agent ships, if known.
    pub file: Option<v1::FileId>,
    /// Index of the log entry with the newest claim: no later append has an older epoch.
    pub claimed_at: u64,
    /// The parts of an incomplete segment that have arrived under the current epoch.
    pub open: Option<OpenSegment>,
    /// Progress of each destination that ever reported any, by name.
    pub destinations: BTreeMap<String, v1::DestinationProgress>,
    /// What the last verification of each destination found, by name.
    pub verifications: BTreeMap<String, v1::VerificationResult>,
    /// The generation in which it is shipped.
    pub generation: Arc<v1::Generation>,
    /// When it is to be removed, if at all.
    pub removal: Option<v1::Removal>,
    /// The key that encrypts the checksums in the names of its encrypted objects, once there are any. It never changes.
    pub name_key: Option<[u8; 16]>,
}

/// Why an append is refused.
struct Refusal(Reason, String);

impl DatabaseState {
    /// Creates a database for its first `claim`.
    pub(super) fn begin(claim: &v1::ClaimCommand) -> Self {
        Self {
            head: v1::Head { incarnation: claim.incarnation, ..v1::Head::default() },
            generation: Arc::default(),
            name_key: None,
            epoch: Epoch(0),
            agent_id: 0,
            agent_label: String::new(),
            file: None,
            claimed_at: 0,
            open: None,
            destinations: BTreeMap::new(),
            verifications: BTreeMap::new(),
            removal: None,
        }
    }

    /// Grants the database to an agent. The epoch grows, so that appends of older claims are refused from now on.
    pub(super) fn claim(&mut self, command: &v1::ClaimCommand, index: u64) -> Applied {
        self.epoch = Epoch(self.epoch.0 + 1);
        if let Some(generation) = &command.generation {
            self.generation = Arc::new(v1::Generation { index, ..generation.clone() });
        }
        self.agent_id = command.agent_id;
        self.agent_label = shorten(&command.agent_label, MAX_LABEL_BYTES).to_owned();
        self.file = command.file;
        self.claimed_at = index;
        if self.open.take().is_some() {
            sometimes("transaction in parts cut off by a claim");
        }
        self.removal = None;
        Applied::Claimed { epoch: self.epoch, head: self.head.clone(), generation: Arc::clone(&self.generation) }
    }

    /// Records that the agent has stopped cleanly. Ignores an agent that has lost the database to another, and an
    /// earlier claim of the same agent.
    pub(super) fn release(&mut self, agent_id: u64, epoch: Epoch) {
        if self.agent_id == agent_id && (epoch == Epoch::default() || epoch == self.epoch) {
            self.agent_id = 0;
        }
    }

    /// Accepts a part of a segment if it continues the head under the current epoch; otherwise changes nothing.
    pub(super) fn append(
        &mut self,
        command: &v1::AppendCommand,
        index: u64,
        payload_len: u32,
    ) -> (Applied, Option<SegmentRecord>) {
        match self.try_append(command, index, payload_len) {
            Ok(record) => (Applied::Appended { head: self.head.clone() }, record),
            Err(Refusal(reason, message)) => (Applied::Refused { reason, message, head: self.head.clone() }, None),
        }
    }

    fn try_append(
        &mut self,
        command: &v1::AppendCommand,
        index: u64,
        payload_len: u32,
    ) -> Result<Option<SegmentRecord>, Refusal> {
        let part = command.part.as_ref().ok_or_else(|| Refusal(Reason::Invalid, "it carries no part".to_owned()))?;
        if command.epoch != self.epoch.0 && !mutant("stale-epoch-accepted") {
            let message = format!("epoch {} is not the current one, {}", command.epoch, self.epoch);
            return Err(Refusal(Reason::Fenced, message));
        }
        if command.incarnation != self.head.incarnation {
            let message = "the database was removed, and has come again".to_owned();
            return Err(Refusal(Reason::NotAdjacent, message));
        }
        if command.payload_len != payload_len {
            let message = format!("{} bytes were announced, but the entry has {payload_len}", command.payload_len);
            return Err(Refusal(Reason::Invalid, message));
        }
        let page_size = PageSize::new(part.page_size).map_err(|error| Refusal(Reason::Invalid, error.to_string()))?;
        self.check_adjacent(part)?;
        if part.part == 0 {
            self.open = Some(OpenSegment {
                stream: command.stream,
                first: Txid(part.first),
                last: Txid(part.last),
                page_size,
                resync: part.resync,
                bytes: 0,
                entries: Vec::new(),
            });
        }
        let next = self.open.as_ref().is_some_and(|open| open.continues_with(command.stream, part));
        let Some(mut open) = self.open.take_if(|_| next) else {
            let message =
                format!("part {} of {}-{} does not continue what came before", part.part, part.first, part.last);
            return Err(Refusal(Reason::NotAdjacent, message));
        };
        open.bytes += u64::from(payload_len);
        if !mutant("last-part-ignored") || !part.is_last || part.part == 0 {
            open.entries.push(index);
        }
        if !part.is_last {
            self.open = Some(open);
            return Ok(None);
        }
        Ok(Some(self.close(open, command.epoch, part)))
    }

    fn check_adjacent(&self, part: &v1::SegmentPart) -> Result<(), Refusal> {
        if mutant("retry-without-dedupe") && part.first <= self.head.txid {
            return Ok(());
        }
        if self.head.txid.checked_add(1) != Some(part.first) {
            let message = format!("it begins at txid {}, but the head is at {}", part.first, self.head.txid);
            return Err(Refusal(Reason::NotAdjacent, message));
        }
        if part.checksum_before != self.head.checksum {
            let (before, head) = (Checksum(part.checksum_before), Checksum(self.head.checksum));
            let message = format!("it begins at checksum {before}, but the head has {head}");
            return Err(Refusal(Reason::NotAdjacent, message));
        }
        if part.last < part.first || !self.may_end(part) {
            let message = format!("its range of transactions, {}-{}, is invalid", part.first, part.last);
            return Err(Refusal(Reason::Invalid, message));
        }
        Ok(())
    }

    /// Whether a segment may end where `part` says. A resync skips exactly the txids that its claim has named.
    fn may_end(&self, part: &v1::SegmentPart) -> bool {
        let Some(skip) = &self.generation.skip else { return !part.resync || part.last == part.first };
        let is_unchanged = skip.checksum.is_some_and(|checksum| !part.is_last || checksum == part.checksum_after);
        part.resync && (skip.past.checked_add(1) == Some(part.last) || part.last == skip.past && is_unchanged)
    }

    /// Makes a complete segment the new head.
    fn close(&mut self, open: OpenSegment, epoch: u64, part: &v1::SegmentPart) -> SegmentRecord {
        let floor = if has_committed(&self.generation, &self.head) { self.head.commit_time_ms } else { i64::MIN };
        let record = SegmentRecord {
            incarnation: Incarnation(self.head.incarnation),
            epoch: Epoch(epoch),
            first: open.first,
            last: open.last,
            checksum_before: Checksum(self.head.checksum),
            checksum_after: Checksum(part.checksum_after),
            commit_time_ms: part.commit_time_ms.max(floor),
            page_size: open.page_size,
            page_count: part.page_count,
            bytes: open.bytes,
            is_skip: open.resync && open.first < open.last,
            entries: open.entries,
        };
        self.removal = None;
        if let Some(skip) = self.generation.skip.clone() {
            sometimes("history continued from outside the cluster");
            let generation = Arc::make_mut(&mut self.generation);
            (generation.ancestry, generation.skip, generation.is_inherited) = (skip.ancestry, None, true);
        }
        self.head = v1::Head {
            incarnation: self.head.incarnation,
            txid: record.last.0,
            checksum: record.checksum_after.0,
            page_size: record.page_size.bytes(),
            page_count: record.page_count,
            commit_time_ms: record.commit_time_ms,
            wal: part.wal.clone(),
        };
        record
    }

    /// Records the progress of a destination. Nothing decreases, and nothing passes the head. A
    /// decision to detach the destination counts only while its watermark is the one that was judged, and a higher
    /// watermark ends it.
    pub(super) fn progress(&mut self, news: &v1::DestinationProgress) {
        if news.incarnation != self.head.incarnation || news.watermark > self.head.txid {
            return;
        }
        let known = self.destinations.get(&news.destination);
        if news.detached && !is_as_judged(known, news) {
            return;
        }
        if news.detached {
            sometimes("destination detached");
        }
        let known = self.destinations.entry(news.destination.clone()).or_insert_with(|| v1::DestinationProgress {
            database: news.database.clone(),
            destination: news.destination.clone(),
            incarnation: news.incarnation,
            ..v1::DestinationProgress::default()
        });
        if news.detached && mutant("detached-on-an-old-watermark") {
            *known = news.clone();
        }
        if known.retention_due_ms == 0 {
            known.retention_due_ms = news.retention_due_ms;
        }
        if news.url_checksum != 0 {
            known.url_checksum = news.url_checksum;
        }
        known.detached = (known.detached && news.watermark <= known.watermark) || news.detached;
        known.look = news.look.clone().or(known.look.take());
        known.inherited = known.inherited.max(news.inherited);
        known.watermark = known.watermark.max(news.watermark);
        known.newest_ms = known.newest_ms.max(news.newest_ms);
        if known.oldest_ms == 0 {
            known.oldest_ms = news.oldest_ms;
        }
        known.level_one = newer(known.level_one, news.level_one);
        known.level_two = newer(known.level_two, news.level_two);
        if news.snapshot > known.snapshot {
            known.snapshot = news.snapshot;
            known.snapshot_time_ms = news.snapshot_time_ms;
            known.bytes_since_snapshot = news.bytes_since_snapshot;
        } else if news.snapshot == known.snapshot {
            known.bytes_since_snapshot = known.bytes_since_snapshot.max(news.bytes_since_snapshot);
            known.snapshot_time_ms = known.snapshot_time_ms.max(news.snapshot_time_ms);
        }
    }
}

/// Whether `head` is a commit of `generation`. Commit times never decrease within a generation.
fn has_committed(generation: &v1::Generation, head: &v1::Head) -> bool {
    head.txid > Ancestry::from(&generation.ancestry[..]).txid().0
}

/// The mark that is further. If both are equal, the one that says since when level 0 is beyond it.
fn newer(known: Option<v1::LevelMark>, news: Option<v1::LevelMark>) -> Option<v1::LevelMark> {
    match (known, news) {
        (Some(known), Some(news)) if known.txid > news.txid => Some(known),
        (Some(known), Some(news)) if known.txid == news.txid && known.opened_ms != 0 => Some(known),
        (known, news) => news.or(known),
    }
}

impl DatabaseState {
    /// Records the result of a verification, if it is the newest for its destination.
    pub(super) fn verified(&mut self, news: &v1::VerificationResult) {
        let known = self.verifications.get(&news.destination);
        if news.incarnation != self.head.incarnation || known.is_some_and(|known| known.time_ms >= news.time_ms) {
            return;
        }
        let text = shorten(&news.text, MAX_VERIFICATION_TEXT_BYTES).to_owned();
        let news = v1::VerificationResult { text, ..news.clone() };
        self.verifications.insert(news.destination.clone(), news);
    }
}

/// Whether a destination's watermark is still the one that was judged. A destination without progress has none.
fn is_as_judged(known: Option<&v1::DestinationProgress>, decree: &v1::DestinationProgress) -> bool {
    let known = known.map_or(0, |known| known.watermark);
    known == decree.watermark || mutant("detached-on-an-old-watermark")
}

/// The longest prefix of `text` that fits into `bytes`.
pub fn shorten(text: &str, bytes: usize) -> &str {
    let end = (0..=text.len().min(bytes)).rev().find(|&end| text.is_char_boundary(end));
    &text[..end.unwrap_or(0)]
}
