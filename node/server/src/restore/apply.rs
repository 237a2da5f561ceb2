//! Applies segments to the database that is being restored, and proves every transaction by its checksum.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use seawall_host::disk::File;
use seawall_host::probe::mutant;
use seawall_host::time::UnixMillis;
use seawall_proto::checksum::Checksum;
use seawall_proto::object_name::ObjectMismatch;
use seawall_proto::position::{PageNumber, PageSize, Position, Txid};
use seawall_proto::segment::{SegmentError, SegmentEvent, Transaction};
use seawall_proto::state::{PageVector, ProofError, StateProof};

use super::checkpoint::Checkpoint;
use super::database_file::DatabaseFile;
use super::read_ahead::{Broken, ReadAhead};
use super::source::{SourceError, SourceObject};

/// A transaction up to this size, in bytes, stays in memory until its checksum is proven.
const STAGE_BYTES: usize = 32 << 20;

/// Why an object was not applied, or only partly.
#[derive(Debug, thiserror::Error)]
pub(super) enum ApplyError {
    /// The object's content is wrong. Another copy may be intact. If it `continues` another state with the txid that
    /// was reached, the object before it may be the wrong one.
    #[error("{object} from {origin} is damaged: {cause}")]
    Damaged { origin: String, object: String, cause: String, continues: Option<Checksum> },
    /// The object could not be read.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The temporary file.
    #[error(transparent)]
    Disk(#[from] io::Error),
}

/// An [`ApplyError`] that does not name the object yet.
enum ApplyFailure {
    Content(String),
    OtherState(Checksum, String),
    Disk(io::Error),
}

impl From<io::Error> for ApplyFailure {
    fn from(error: io::Error) -> Self {
        Self::Disk(error)
    }
}

impl From<SegmentError> for ApplyFailure {
    fn from(error: SegmentError) -> Self {
        Self::Content(error.to_string())
    }
}

impl From<ObjectMismatch> for ApplyFailure {
    fn from(error: ObjectMismatch) -> Self {
        Self::Content(error.to_string())
    }
}

impl From<ProofError> for ApplyFailure {
    fn from(error: ProofError) -> Self {
        match error {
            ProofError::OtherState { before, .. } => Self::OtherState(before, error.to_string()),
            _ => Self::Content(error.to_string()),
        }
    }
}

/// The file that receives a database's pages. Its content counts after each complete transaction.
pub(super) trait PageFile: Send {
    /// Makes it the empty database of the given page size.
    fn clear(&mut self, page_size: PageSize) -> impl Future<Output = io::Result<()>> + Send;
    /// Sets one page. `bytes` has the page size.
    fn put(&mut self, page: PageNumber, bytes: &[u8]) -> impl Future<Output = io::Result<()>> + Send;
    /// Sets the database's size in pages.
    fn truncate(&mut self, page_count: u32);
}

/// Brings a database from one state to the next.
pub(super) struct Applier<F = DatabaseFile> {
    file: F,
    /// The expected state. It is inconsistent while a transaction is moved into the file.
    state: StateProof,
    /// Pages of the transaction that is being read, with their hashes.
    staged: BTreeMap<PageNumber, (Checksum, Bytes)>,
    staged_bytes: usize,
    /// Part of the current transaction is in the file already, because it was too large to stage.
    torn: bool,
}

impl Applier {
    /// The empty database, in `file`, which is empty.
    pub(super) fn new(file: File) -> Self {
        Self::at(StateProof::empty(), DatabaseFile::new(file))
    }

    /// Goes back to the empty database.
    pub(super) async fn restart(&mut self) -> io::Result<()> {
        // No earlier write may reach the file after this.
        self.file.wait_for_writes().await?;
        *self = Self::new(self.file.file());
        Ok(())
    }

    /// Writes everything to the file, and returns the state reached, from which another restore can continue. `None` if
    /// there is no state yet, or the file is between two states.
    pub(super) async fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>> {
        let (position, Some(pages)) = (self.position(), self.state.pages()) else { return Ok(None) };
        if self.torn || position.txid == Txid::NONE || !self.state.is_consistent() || self.has_stale_pages() {
            return Ok(None);
        }
        self.file.flush().await?;
        let (page_size, hashes) = (pages.page_size(), pages.records().to_vec());
        Ok(Some(Checkpoint { position, time: UnixMillis(self.commit_time_ms()), page_size, hashes }))
    }

    /// Continues with what an interrupted restore left in the file. False if nothing in it is useful.
    pub(super) async fn resume(&mut self, checkpoint: Checkpoint) -> io::Result<bool> {
        let Checkpoint { position, time, page_size, hashes } = checkpoint;
        let pages = PageVector::from_records(page_size, hashes);
        let useful = self.file.adopt(&pages).await?;
        self.state = StateProof::at(position, time.0, pages);
        Ok(useful)
    }

    /// Whether the file still has pages that an interrupted restore left in another state.
    pub(super) fn has_stale_pages(&self) -> bool {
        self.file.has_stale_pages()
    }

    /// Sets the file's exact length, syncs it, and reads all of it back meanwhile.
    ///
    /// False if the disk does not return what was written.
    pub(super) async fn finish(&mut self) -> io::Result<bool> {
        Ok(self.file.finish(self.state.page_count()).await? == self.position().checksum)
    }
}

impl<F: PageFile> Applier<F> {
    /// A database in `state`, which is what `file` holds.
    pub(super) fn at(state: StateProof, file: F) -> Self {
        Self { file, state, staged: BTreeMap::new(), staged_bytes: 0, torn: false }
    }

    pub(super) fn file(&mut self) -> &mut F {
        &mut self.file
    }

    /// Starts over with the empty database, whatever the file contains. Returns the previous state.
    pub(super) fn start_over(&mut self) -> StateProof {
        self.drop_stage();
        self.torn = false;
        std::mem::replace(&mut self.state, StateProof::empty())
    }

    /// The state reached.
    pub(super) fn position(&self) -> Position {
        self.state.position()
    }

    /// Commit time of the last transaction, milliseconds since 1970.
    pub(super) fn commit_time_ms(&self) -> i64 {
        self.state.commit_time_ms()
    }

    /// The size of the database in bytes.
    pub(super) fn size(&self) -> u64 {
        u64::from(self.state.page_size().map_or(0, PageSize::bytes)) * u64::from(self.state.page_count())
    }

    /// Whether the file has part of an unfinished transaction, so that the restore cannot continue from here.
    pub(super) fn is_torn(&self) -> bool {
        self.torn
    }

    /// Applies the transactions of `object` after the state reached, up to `until`. The object has this `number` in
    /// `reading`. Calls `read` with the number of bytes received.
    pub(super) async fn apply(
        &mut self,
        object: &SourceObject,
        number: usize,
        until: Txid,
        reading: &mut ReadAhead,
        mut read: impl FnMut(usize),
    ) -> Result<(), ApplyError> {
        let damaged = |wrong: ApplyFailure| {
            let (continues, cause) = match wrong {
                ApplyFailure::Disk(error) => return ApplyError::Disk(error),
                ApplyFailure::Content(cause) => (None, cause),
                ApplyFailure::OtherState(before, cause) => (Some(before), cause),
            };
            let (origin, object) = (object.origin.to_string(), object.name.to_string());
            ApplyError::Damaged { origin, object, cause, continues }
        };
        self.drop_stage();
        while let Some(batch) = reading.next(number).await {
            read(batch.read);
            for event in batch.events {
                self.take(object, event).await.map_err(damaged)?;
                if self.position().txid == until {
                    return Ok(());
                }
            }
            match batch.end {
                None => {}
                Some(Err(Broken::Source(error))) => return Err(error.into()),
                Some(Err(Broken::Content(_))) if mutant("damaged-object-ends-restore") => return Ok(()),
                Some(Err(Broken::Content(error))) => return Err(damaged(error.into())),
                Some(Ok(())) => {
                    let cause = format!("it ends after txid {}, before {until}", self.position().txid);
                    return Err(damaged(ApplyFailure::Content(cause)));
                }
            }
        }
        Err(damaged(ApplyFailure::Content("reading it stopped without an error".to_owned())))
    }

    async fn take(&mut self, object: &SourceObject, event: SegmentEvent) -> Result<(), ApplyFailure> {
        match event {
            SegmentEvent::Header(header) => {
                object.name.check_header(&header)?;
                Ok(self.state.begin(&header)?)
            }
            SegmentEvent::Page { txid, .. } if self.state.includes(txid) => Ok(()),
            SegmentEvent::Page { page, bytes, .. } => self.page(page, bytes).await,
            SegmentEvent::Commit(transaction) => {
                object.name.check_state(transaction.txid, transaction.checksum_after)?;
                self.commit(&transaction).await
            }
            SegmentEvent::End(_) => Ok(()),
        }
    }

    async fn page(&mut self, page: PageNumber, bytes: Bytes) -> Result<(), ApplyFailure> {
        let hash = Checksum::of_page(page, &bytes);
        if self.torn {
            return self.put(page, hash, &bytes).await;
        }
        self.staged_bytes += bytes.len();
        if let Some((_, replaced)) = self.staged.insert(page, (hash, bytes)) {
            self.staged_bytes -= replaced.len();
        }
        if self.staged_bytes > STAGE_BYTES {
            self.torn = true;
            self.unstage().await?;
        }
        Ok(())
    }

    /// Moves the staged pages into the file.
    async fn unstage(&mut self) -> Result<(), ApplyFailure> {
        self.staged_bytes = 0;
        for (page, (hash, bytes)) in std::mem::take(&mut self.staged) {
            self.put(page, hash, &bytes).await?;
        }
        Ok(())
    }

    async fn put(&mut self, page: PageNumber, hash: Checksum, bytes: &[u8]) -> Result<(), ApplyFailure> {
        let page_size = self.state.page_size();
        self.state.page(page, hash)?;
        if let Some(new) = self.state.page_size().filter(|new| Some(*new) != page_size) {
            self.file.clear(new).await?;
        }
        Ok(self.file.put(page, bytes).await?)
    }

    fn drop_stage(&mut self) {
        self.staged.clear();
        self.staged_bytes = 0;
    }

    async fn commit(&mut self, transaction: &Transaction) -> Result<(), ApplyFailure> {
        if self.state.includes(transaction.txid) {
            return Ok(self.state.commit(transaction)?);
        }
        if !self.torn {
            let staged = self.staged.iter().map(|(page, (hash, _))| (*page, *hash));
            if let Err(error) = self.state.foresee(staged, transaction) {
                self.drop_stage();
                return Err(error.into());
            }
            // The transaction is proven and can go into the file. A disk error on the way ends the restore.
            self.unstage().await?;
        }
        self.torn = true;
        self.state.commit(transaction)?;
        self.file.truncate(transaction.page_count);
        self.torn = false;
        Ok(())
    }
}
