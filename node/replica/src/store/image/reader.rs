//! Reads an image at exactly one position, while folding continues.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use seawall_host::probe::sometimes;
use seawall_host::task;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, Position, Txid};

use super::frozen::{Frozen, Part};
use super::image::Image;
use super::page_entry::PageEntry;
use super::shared::Shared;
use super::snapshot::{self, SegmentStream};
use super::working::BLOCK_ENTRIES;
use super::{ImageError, ImageManifest};

/// How many bytes of pages are read at once.
const BATCH_BYTES: usize = 1 << 20;
/// How many blocks of the vector are read at once.
const MAX_BLOCKS: usize = 512;

/// An image as it was at one position. It can be read until this is dropped, or its limit has passed.
pub struct ImageReader {
    shared: Arc<Shared>,
    frozen: Arc<Frozen>,
}

/// Pages that were read from an image.
pub(super) struct Batch {
    pub(super) pages: Vec<(PageNumber, Checksum, Bytes)>,
    /// The XOR of the hashes of all pages in this range, changed or not.
    pub(super) sum: Checksum,
    /// The page to continue with; `None` at the end of the database.
    pub(super) next: Option<PageNumber>,
}

impl Image {
    /// Reads the image as it is now, for at most `limit`. What folding overwrites meanwhile is copied first.
    ///
    /// # Errors
    /// [`ImageError::Quarantined`], [`ImageError::Recovering`], [`ImageError::Empty`], [`ImageError::Io`].
    pub async fn reader(&self, limit: Duration) -> Result<ImageReader, ImageError> {
        let image = self.clone();
        // In a task of its own, because a caller can give up at any time. Then the pages in memory would be lost, and a
        // write that is still running could replace newer ones.
        let beginning = task::spawn(async move { image.begin_reading(limit).await });
        beginning.await.map_err(|_| self.shared.cancelled())?
    }

    async fn begin_reading(&self, limit: Duration) -> Result<ImageReader, ImageError> {
        let shared = &self.shared;
        let mut state = shared.state.lock().await;
        let working = &shared.load(&mut state).await?.working;
        let position = working.position();
        if !working.is_exact() && !working.is_consistent() {
            sometimes("image asked for while an interrupted fold is repeated");
            let until = working.until();
            return Err(ImageError::Recovering { image: shared.name(), folded: position.txid, until });
        }
        let was_exact = working.is_exact();
        let manifest = working.manifest().ok_or_else(|| ImageError::Empty { image: shared.name() })?;
        let (files, _) = shared.load_written(&mut state).await?;
        shared.common.is_used(&shared.database);
        let frozen = shared.readers.begin(&shared.directory, &files, manifest, was_exact, limit);
        Ok(ImageReader { shared: Arc::clone(shared), frozen })
    }

    /// Like [`Image::reader`], but at `position` if another reader still keeps that state: for callers that were told
    /// of it.
    ///
    /// # Errors
    /// Those of [`Image::reader`].
    pub async fn reader_at(&self, position: Position, limit: Duration) -> Result<ImageReader, ImageError> {
        match self.shared.readers.find(|manifest| manifest.position == position, limit) {
            Some(frozen) => Ok(ImageReader { shared: Arc::clone(&self.shared), frozen }),
            None => self.reader(limit).await,
        }
    }
}

impl ImageReader {
    /// The state that is read.
    pub fn manifest(&self) -> ImageManifest {
        self.frozen.manifest()
    }

    /// The hashes of all pages, from page 1 on, `at_once` at a time; the lock page has 0. At the end, their XOR has
    /// proven to be the state's checksum.
    ///
    /// The stream has the errors of [`ImageReader::snapshot`].
    pub fn hashes(self, at_once: usize) -> BoxStream<'static, Result<Vec<u64>, ImageError>> {
        let chunks = stream::try_unfold((self, 1, Checksum::EMPTY), move |(reader, first, sum)| async move {
            let ImageManifest { position, page_count, .. } = reader.manifest();
            if first <= page_count {
                let hashes = reader.page_hashes(PageNumber(first), at_once).await?;
                let sum = hashes.iter().fold(sum, |sum, hash| sum ^ Checksum(*hash));
                let next = first + hashes.len() as u32;
                return Ok(Some((hashes, (reader, next, sum))));
            }
            reader.check_sum(sum, position.checksum).await.map(|()| None)
        });
        chunks.boxed()
    }

    /// Checks that the XOR of all page hashes is `wanted`. If not, the vector on disk is damaged.
    pub(super) async fn check_sum(&self, sum: Checksum, wanted: Checksum) -> Result<(), ImageError> {
        if sum == wanted {
            return Ok(());
        }
        Err(self.report_damage(format!("its page hashes add up to {sum}, not to {wanted}")).await)
    }

    /// The hashes of `count` pages from `first` on, fewer at the end of the database.
    pub(super) async fn page_hashes(&self, first: PageNumber, count: usize) -> Result<Vec<u64>, ImageError> {
        let skipped = (first.0 as usize).saturating_sub(1);
        let entries = self.entries(skipped / BLOCK_ENTRIES, (skipped % BLOCK_ENTRIES + count).div_ceil(BLOCK_ENTRIES));
        Ok(entries.await?.iter().skip(skipped % BLOCK_ENTRIES).take(count).map(|entry| entry.hash.0).collect())
    }

    /// The whole database as a snapshot segment (squashed, from txid 1, from the empty database). Every page is hashed
    /// again before it is sent.
    ///
    /// Errors of the stream: [`ImageError::Quarantined`] if a page does not match its hash (which quarantines the
    /// image), [`ImageError::ReaderExpired`], [`ImageError::Io`].
    pub fn snapshot(self) -> SegmentStream {
        snapshot::stream(self, Position::default())
    }

    /// The last version of every page changed after `after`, as a squashed segment that continues `after`. Otherwise
    /// like [`ImageReader::snapshot`].
    ///
    /// The stream fails with [`ImageError::Segment`] if `after` is not an earlier position.
    pub fn changes_since(self, after: Position) -> SegmentStream {
        snapshot::stream(self, after)
    }

    /// Reads entries of the vector, from a block on; fewer at the end of the database.
    async fn entries(&self, first_block: usize, blocks: usize) -> Result<Vec<PageEntry>, ImageError> {
        let first = first_block * BLOCK_ENTRIES;
        let count = (self.manifest().page_count as usize).saturating_sub(first).min(blocks * BLOCK_ENTRIES);
        if count == 0 {
            return Ok(Vec::new());
        }
        let read = self.frozen.read(Part::Vector, first_block as u64, count.div_ceil(BLOCK_ENTRIES)).await;
        let read = self.checked(read)?;
        let entries: Vec<PageEntry> = PageEntry::decode_all(&read).take(count).collect();
        if entries.len() < count {
            return Err(self.report_damage("the page vector on disk is truncated".to_owned()).await);
        }
        Ok(entries)
    }

    /// The next pages from `from` on that changed after `after`, with the hashes they must have.
    pub(super) async fn read_batch(&self, from: PageNumber, after: Txid) -> Result<Batch, ImageError> {
        let ImageManifest { page_size, page_count, .. } = self.manifest();
        let bytes = page_size.bytes() as usize;
        let most = BATCH_BYTES.min(self.shared.common.fold_bytes);
        let mut chosen: Vec<(PageNumber, Checksum)> = Vec::new();
        let (mut page, mut blocks, mut sum) = (from.0, 2, Checksum::EMPTY);
        // If few pages changed, larger and larger parts of the vector are read.
        while page <= page_count && chosen.len() * bytes < most && blocks <= MAX_BLOCKS {
            let (block, skipped) = ((page as usize - 1) / BLOCK_ENTRIES, (page as usize - 1) % BLOCK_ENTRIES);
            for entry in self.entries(block, blocks).await?.into_iter().skip(skipped) {
                if chosen.len() * bytes >= most {
                    break;
                }
                let is_wanted = after == Txid::NONE || entry.changed > after;
                if PageNumber(page) != page_size.lock_page() && is_wanted {
                    chosen.push((PageNumber(page), entry.hash));
                }
                sum ^= entry.hash;
                page += 1;
            }
            blocks *= 4;
        }
        let next = (page <= page_count).then_some(PageNumber(page));
        let mut pages = Vec::with_capacity(chosen.len());
        for run in chosen.chunk_by(|a, b| a.0.0 + 1 == b.0.0) {
            let read = self.checked(self.frozen.read(Part::Pages, u64::from(run[0].0.0) - 1, run.len()).await)?;
            for (index, &(page, hash)) in run.iter().enumerate() {
                let piece = read.slice((index * bytes).min(read.len())..((index + 1) * bytes).min(read.len()));
                pages.push((page, hash, piece));
            }
        }
        Ok(Batch { pages, sum, next })
    }

    /// What was read is valid only if the old state is still complete afterwards.
    fn checked(&self, read: io::Result<Bytes>) -> Result<Bytes, ImageError> {
        if self.frozen.lasts() { self.shared.io(read) } else { Err(self.expired()) }
    }

    /// Finds out why something that was read is wrong, and returns the error for it. The image's own pages may be
    /// damaged. If they are not, it was only the vector, which is rebuilt then, or a copy for this reader.
    pub(super) async fn report_damage(&self, reason: String) -> ImageError {
        let mut state = self.shared.state.lock().await;
        let image = self.shared.name();
        if !self.frozen.lasts() {
            return self.expired();
        }
        let (files, working) = match self.shared.load_written(&mut state).await {
            Ok(written) => written,
            Err(error) => return error,
        };
        // An interrupted fold has left a later version of the page. Further folding corrects that.
        if !working.is_exact() {
            let (folded, until) = (working.position().txid, working.until());
            return ImageError::Recovering { image, folded, until };
        }
        if self.frozen.was_exact() {
            sometimes("image found damaged by a reader");
        }
        match self.shared.repair(&files, working).await {
            Err(error) => error,
            Ok(true) => self.expired(),
            Ok(false) => self.shared.quarantine(&mut state, reason).await,
        }
    }

    pub(super) fn segment_error(&self, cause: impl ToString) -> ImageError {
        ImageError::Segment { image: self.shared.name(), cause: cause.to_string() }
    }

    fn expired(&self) -> ImageError {
        ImageError::ReaderExpired { image: self.shared.name() }
    }
}
