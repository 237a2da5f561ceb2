//! An image in memory: its vector, and the folded pages that are not in its files yet. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use seawall_host::probe::mutant;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, PageSize, Position, Txid};
use seawall_proto::segment::{SegmentDecoder, SegmentError, SegmentEvent, Transaction};
use seawall_proto::state::{PageVector, ProofError, StateProof};

use super::ImageManifest;
use super::meta::Meta;
use super::page_entry::PageEntry;

/// Entries of the vector that are written together: 4 KiB of them.
pub(super) const BLOCK_ENTRIES: usize = 256;

/// What folding needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The next bytes of the segment.
    NeedBytes,
    /// Pages written out of memory.
    Full,
    /// Nothing: the segment is folded.
    Done,
}

/// Why a segment can't be folded.
#[derive(Debug, thiserror::Error)]
pub(super) enum FoldError {
    /// The segment is damaged, or belongs elsewhere. The image is unchanged.
    #[error("{0}")]
    Segment(String),
    /// The image and the segment contradict each other.
    #[error("{0}")]
    Mismatch(String),
}

impl From<SegmentError> for FoldError {
    fn from(error: SegmentError) -> Self {
        Self::Segment(error.to_string())
    }
}

impl From<ProofError> for FoldError {
    fn from(error: ProofError) -> Self {
        match error {
            ProofError::Gap { .. } | ProofError::OtherPageSize { .. } | ProofError::NoHeader => {
                Self::Segment(error.to_string())
            }
            ProofError::OtherState { .. } | ProofError::Misfit { .. } | ProofError::Checksum { .. } => {
                Self::Mismatch(error.to_string())
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct Working {
    state: StateProof<PageEntry>,
    /// Before this txid, the files may already have some later pages, so checksums prove nothing yet.
    until: Txid,
    /// The newest transaction with pages in `dirty`; it may still be incomplete.
    newest: Txid,
    dirty: BTreeMap<u32, Bytes>,
    dirty_bytes: usize,
    dirty_blocks: BTreeSet<usize>,
    /// The page size has changed, so nothing in the files is valid any more.
    restarted: bool,
}

/// What has to be written to the files.
pub(super) struct Dirty {
    pub(super) page_size: PageSize,
    /// Empty the files first.
    pub(super) restarted: bool,
    pub(super) pages: BTreeMap<u32, Bytes>,
    /// Index of the first entry, and entries.
    pub(super) entries: Vec<(usize, Bytes)>,
}

impl Working {
    /// Continues from the contents of the files.
    pub(super) fn new(meta: &Meta, entries: Vec<PageEntry>) -> Self {
        let Meta { position, reach: until, commit_time_ms, page_count, .. } = *meta;
        let state = meta.page_size.map(|page_size| {
            let pages = PageVector::from_records(page_size, entries).with_page_count(page_count);
            StateProof::at(position, commit_time_ms, pages).exact_from(until)
        });
        Self {
            state: state.unwrap_or_else(StateProof::empty),
            until,
            newest: position.txid,
            dirty: BTreeMap::new(),
            dirty_bytes: 0,
            dirty_blocks: BTreeSet::new(),
            restarted: false,
        }
    }

    /// Corrects the entries that do not match the pages in the files, if all these pages together are the position's
    /// state: then only the vector was damaged. `hashes` are those of the pages, from page 1 on. It is unknown when
    /// such a page last changed, so it counts as changed by the newest transaction. Returns whether the vector is right
    /// now.
    pub(super) fn repair(&mut self, hashes: &[Checksum]) -> bool {
        let sum = hashes.iter().fold(Checksum::EMPTY, |sum, hash| sum ^ *hash);
        let (position, Some(vector)) = (self.position(), self.state.pages()) else { return false };
        if sum != position.checksum || hashes.len() != vector.records().len() {
            return false;
        }
        let mut entries = vector.records().to_vec();
        for (index, (entry, hash)) in entries.iter_mut().zip(hashes).enumerate() {
            if entry.hash != *hash {
                *entry = PageEntry { hash: *hash, changed: position.txid };
            }
            // Even if the entry is right here, the file's may not be.
            self.dirty_blocks.insert(index / BLOCK_ENTRIES);
        }
        let pages = PageVector::from_records(vector.page_size(), entries);
        self.state = StateProof::at(position, self.state.commit_time_ms(), pages);
        true
    }

    /// The current state.
    pub(super) fn position(&self) -> Position {
        self.state.position()
    }

    /// Page size and number of pages; 0 pages while it is empty.
    pub(super) fn size(&self) -> (Option<PageSize>, u32) {
        (self.state.page_size(), self.state.page_count())
    }

    /// Whether checksums are verified at the position. They are not while an interrupted fold is repeated.
    pub(super) fn is_exact(&self) -> bool {
        self.position().txid >= self.until
    }

    /// Whether the vector matches the position's checksum. That of an exact image does, unless it is damaged.
    pub(super) fn is_consistent(&self) -> bool {
        self.state.is_consistent()
    }

    /// The txid at which the image becomes consistent.
    pub(super) fn until(&self) -> Txid {
        self.until
    }

    /// The newest transaction whose pages may get into the files if they are written now.
    pub(super) fn reach(&self) -> Txid {
        self.newest.max(self.until).max(self.position().txid)
    }

    pub(super) fn dirty_bytes(&self) -> usize {
        self.dirty_bytes
    }

    /// Folds events of `decoder` until it needs more bytes, or until `limit` bytes of pages wait to be written.
    pub(super) fn fold(&mut self, decoder: &mut SegmentDecoder, limit: usize) -> Result<Step, FoldError> {
        while self.dirty_bytes < limit {
            match decoder.next()? {
                None => return Ok(Step::NeedBytes),
                Some(SegmentEvent::Header(header)) => self.state.begin(&header)?,
                Some(SegmentEvent::Page { txid, page, bytes }) => self.page(txid, page, &bytes)?,
                Some(SegmentEvent::Commit(transaction)) => self.commit(&transaction)?,
                Some(SegmentEvent::End(_)) => return Ok(Step::Done),
            }
        }
        Ok(Step::Full)
    }

    fn page(&mut self, txid: Txid, page: PageNumber, bytes: &Bytes) -> Result<(), FoldError> {
        if self.state.includes(txid) {
            return Ok(());
        }
        let entry = PageEntry { hash: Checksum::of_page(page, bytes), changed: txid };
        self.advance(txid, |state| state.page(page, entry))?;
        self.dirty_blocks.insert((page.0 as usize - 1) / BLOCK_ENTRIES);
        if mutant("fold-skips-a-page") && page.0 % 4 == 2 {
            return Ok(());
        }
        // A copy: the decoder's bytes keep a whole frame in memory.
        if self.dirty.insert(page.0, Bytes::copy_from_slice(bytes)).is_none() {
            self.dirty_bytes += bytes.len();
        }
        Ok(())
    }

    fn commit(&mut self, transaction: &Transaction) -> Result<(), FoldError> {
        let Transaction { txid, page_count, .. } = *transaction;
        if self.state.includes(txid) {
            return Ok(self.state.commit(transaction)?);
        }
        self.advance(txid, |state| state.commit(transaction))?;
        for page in self.dirty.split_off(&page_count.saturating_add(1)).into_values() {
            self.dirty_bytes -= page.len();
        }
        Ok(())
    }

    /// Adds a part of a new transaction. If that changes the page size, nothing before it is valid any more.
    fn advance(
        &mut self,
        txid: Txid,
        take: impl FnOnce(&mut StateProof<PageEntry>) -> Result<(), ProofError>,
    ) -> Result<(), FoldError> {
        let page_size = self.state.page_size();
        take(&mut self.state)?;
        self.newest = txid;
        if self.state.page_size() != page_size {
            self.dirty.clear();
            self.dirty_bytes = 0;
            self.dirty_blocks.clear();
            self.restarted = true;
        }
        Ok(())
    }

    /// Whether there is anything to write.
    pub(super) fn is_dirty(&self) -> bool {
        self.restarted || !self.dirty_blocks.is_empty()
    }

    /// Takes what has to be written, if anything. If that is not written, this value must be dropped.
    pub(super) fn take_dirty(&mut self) -> Option<Dirty> {
        let vector = self.state.pages().filter(|_| self.is_dirty())?;
        let records = vector.records();
        let entries = self.dirty_blocks.iter().filter_map(|block| {
            let first = block * BLOCK_ENTRIES;
            let block = records.get(first..records.len().min(first + BLOCK_ENTRIES))?;
            (!block.is_empty()).then(|| (first, PageEntry::encode_all(block)))
        });
        let entries = entries.collect();
        if vector.has_gap() {
            // Entries after the gap have no place in the file yet.
            self.dirty_blocks.retain(|block| (block + 1) * BLOCK_ENTRIES > records.len());
        } else {
            self.dirty_blocks.clear();
        }
        self.dirty_bytes = 0;
        let pages = std::mem::take(&mut self.dirty);
        Some(Dirty { page_size: vector.page_size(), restarted: std::mem::take(&mut self.restarted), pages, entries })
    }

    /// Its state; `None` while it is empty.
    pub(super) fn manifest(&self) -> Option<ImageManifest> {
        let (position, commit_time_ms) = (self.position(), self.state.commit_time_ms());
        let (page_size, page_count) = self.size();
        let page_size = page_size.filter(|_| position.txid > Txid::NONE)?;
        Some(ImageManifest { position, page_size, page_count, commit_time_ms })
    }

    /// What the files have durably once everything that was taken is written and synced.
    pub(super) fn meta(&self, generation: u64) -> Meta {
        let (page_size, page_count) = self.size();
        Meta {
            generation,
            position: self.position(),
            reach: self.until.max(self.position().txid),
            commit_time_ms: self.state.commit_time_ms(),
            page_size,
            page_count,
            quarantined: None,
        }
    }
}
