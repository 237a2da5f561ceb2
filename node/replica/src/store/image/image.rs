//! One image.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use parking_lot::Mutex;
use seawall_host::disk;
use seawall_host::probe::{mutant, sometimes};
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Lineage, PageSize, Position, Txid};
use tokio::sync::{Notify, OnceCell};

use super::common::{Common, Share};
use super::files::{self, Files};
use super::frozen::{self, Readers};
use super::meta::Meta;
use super::working::Working;
use super::{ImageError, ImageManifest};

/// The state of an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageStatus {
    /// The exact state to which it is folded; txid 0 while it is empty.
    pub position: Position,
    /// Page size there; `None` while it is empty.
    pub page_size: Option<PageSize>,
    /// Number of pages there, including the lock page.
    pub page_count: u32,
    /// Commit time of the last transaction folded, milliseconds since 1970.
    pub commit_time_ms: i64,
    /// Everything up to this txid survives a crash. The log must keep everything after it.
    pub durable: Txid,
    /// Why it is quarantined, if it is.
    pub quarantined: Option<String>,
}

/// How long a reader of the whole image may take …
const READING_TIMEOUT: Duration = Duration::from_hours(1);
/// … and how much longer for a large one, in bytes per second, because of slow disks and links.
const SLOWEST_READING: u64 = 64 << 10;

impl ImageStatus {
    /// How long a reader of the whole image may take.
    pub fn reading_limit(&self) -> Duration {
        let bytes = u64::from(self.page_size.map_or(0, PageSize::bytes)) * u64::from(self.page_count);
        READING_TIMEOUT + Duration::from_secs(bytes / SLOWEST_READING)
    }
}

/// A node's materialised copy of one database. Clones share it.
///
/// Folding keeps pages in memory, and writes their last versions in place from time to time. Before any page of a
/// transaction gets into the files, `meta` names that transaction as its *reach*. After a sync, `meta` names it as the
/// position. So after a crash the files have the state of the position, except for pages that the transactions up to
/// the reach contain in full. Folding these transactions again, without verifying checksums before the reach, makes the
/// image exact again. At the reach, the whole vector has to match the checksum.
#[derive(Clone)]
pub struct Image {
    pub(super) shared: Arc<Shared>,
}

pub(super) struct Shared {
    pub(super) database: DatabaseName,
    pub(super) lineage: Lineage,
    pub(super) directory: PathBuf,
    /// Set once the name of the directory is durable. A directory that existed at the start may not have been synced.
    is_named: OnceCell<()>,
    /// Held while folding, and for single reads.
    pub(super) state: tokio::sync::Mutex<State>,
    pub(super) readers: Readers,
    /// Whether the files may be longer than the database, because of readers that have ended.
    owes_cut: AtomicBool,
    view: Mutex<View>,
    /// Notified when the view changes.
    pub(super) changed: Notify,
    importing: tokio::sync::Mutex<()>,
    pub(super) common: Arc<Common>,
}

struct View {
    status: ImageStatus,
    pending: Pending,
    has_open_files: bool,
    used: Instant,
}

impl View {
    fn share(&self) -> Share {
        Share { pending_bytes: self.pending.bytes, has_open_files: self.has_open_files }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.common.takes(self.view.get_mut().share(), Share::default());
    }
}

/// Folded data that is not durable yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pending {
    /// Since when there is any.
    pub(crate) since: Option<Instant>,
    /// Bytes of pages in memory.
    pub(crate) bytes: usize,
    /// Whether the image is new, and only in memory: making it durable also creates its files.
    pub(crate) is_new: bool,
}

pub(super) struct State {
    pub(super) meta: Meta,
    /// Dropped after every error. Then the files and `meta` have the valid state.
    pub(super) loaded: Option<Loaded>,
}

pub(super) struct Loaded {
    /// `None` while the image is new, and nothing had to be written yet.
    pub(super) files: Option<Files>,
    pub(super) working: Working,
}

impl Image {
    /// Opens the image in `directory`, which exists.
    pub(super) async fn open(
        database: DatabaseName,
        lineage: Lineage,
        directory: PathBuf,
        common: Arc<Common>,
    ) -> io::Result<Self> {
        frozen::remove_left(&directory).await?;
        let mut meta = files::read_meta(&directory, lineage).await?;
        if meta.quarantined.is_none() || meta.generation > 0 {
            files::remove_other_generations(&directory, meta.generation).await?;
        } else {
            meta.generation = files::newest_generation(&directory).await?;
        }
        Ok(Self::new(database, lineage, directory, common, meta))
    }

    /// Creates an empty image. Its `directory` does not exist yet.
    pub(super) fn create(database: DatabaseName, lineage: Lineage, directory: PathBuf, common: Arc<Common>) -> Self {
        Self::new(database, lineage, directory, common, Meta::empty(lineage))
    }

    fn new(database: DatabaseName, lineage: Lineage, directory: PathBuf, common: Arc<Common>, meta: Meta) -> Self {
        let status = status_of(&meta, None);
        let shared = Shared {
            is_named: OnceCell::new(),
            database,
            lineage,
            directory,
            state: tokio::sync::Mutex::new(State { meta, loaded: None }),
            readers: Readers::default(),
            owes_cut: AtomicBool::new(false),
            view: Mutex::new(View { status, pending: Pending::default(), has_open_files: false, used: Instant::now() }),
            changed: Notify::new(),
            importing: tokio::sync::Mutex::new(()),
            common,
        };
        Self { shared: Arc::new(shared) }
    }

    /// The database.
    pub fn database(&self) -> &DatabaseName {
        &self.shared.database
    }

    /// The lineage of the database.
    pub fn lineage(&self) -> Lineage {
        self.shared.lineage
    }

    /// The current state.
    pub fn status(&self) -> ImageStatus {
        self.shared.view.lock().status.clone()
    }

    pub(crate) fn pending(&self) -> Pending {
        self.shared.view.lock().pending
    }

    /// Whether its files are open.
    pub(crate) fn has_open_files(&self) -> bool {
        self.shared.view.lock().has_open_files
    }

    /// When the image needs maintenance even if there is nothing new to fold. What is folded has to be durable after
    /// `checkpoint_interval`, memory is released after `idle`, and while there are readers the image is looked after
    /// every `tick`.
    pub(crate) fn due(&self, checkpoint_interval: Duration, idle: Duration, tick: Duration) -> Option<Instant> {
        let is_read = self.shared.readers.is_known() || self.shared.owes_cut.load(Ordering::Relaxed);
        let view = self.shared.view.lock();
        let checkpoint = view.pending.since.map(|since| since + checkpoint_interval);
        let unload = view.has_open_files.then(|| view.used + idle);
        [is_read.then(|| Instant::now() + tick), checkpoint, unload].into_iter().flatten().min()
    }

    /// Waits until the image is folded to `txid` or beyond.
    ///
    /// # Errors
    /// [`ImageError::Behind`] if `timeout` passed first, [`ImageError::Quarantined`].
    pub async fn wait_folded(&self, txid: Txid, timeout: Duration) -> Result<ImageStatus, ImageError> {
        let deadline = Instant::now() + timeout;
        loop {
            let mut changed = std::pin::pin!(self.shared.changed.notified());
            changed.as_mut().enable();
            let status = self.status();
            if let Some(reason) = status.quarantined {
                return Err(ImageError::Quarantined { image: self.shared.name(), reason });
            }
            if status.position.txid >= txid {
                return Ok(status);
            }
            if time::timeout_at(deadline, changed).await.is_err() {
                return Err(ImageError::Behind {
                    image: self.shared.name(),
                    folded: status.position.txid,
                    wanted: txid,
                });
            }
        }
    }

    /// Folds a whole segment, and skips what is folded already. Readers of the image still see their old state.
    ///
    /// # Errors
    /// [`ImageError::Segment`] if the bytes are damaged or don't continue the image; [`ImageError::Quarantined`] if
    /// they contradict it, which quarantines it; and the errors of `bytes`.
    pub async fn fold(
        &self,
        bytes: impl Stream<Item = Result<Bytes, ImageError>> + Send + Unpin,
    ) -> Result<ImageStatus, ImageError> {
        // The semaphore is never closed.
        let _permit = self.shared.common.folds.acquire().await.ok();
        let mut state = self.shared.state.lock().await;
        let outcome = self.shared.fold(&mut state, bytes).await;
        self.shared.publish(&state);
        outcome.map(|()| self.status())
    }

    /// Makes everything folded so far durable.
    ///
    /// # Errors
    /// [`ImageError::Io`]. Then everything since the last checkpoint is folded again.
    pub async fn checkpoint(&self) -> Result<ImageStatus, ImageError> {
        // The semaphore is never closed.
        let _permit = self.shared.common.checkpoints.acquire().await.ok();
        let mut state = self.shared.state.lock().await;
        let outcome = self.shared.checkpoint(&mut state).await;
        self.shared.publish(&state);
        outcome.map(|()| self.status())
    }

    /// Deletes the copies for readers that have ended. If there is `no_space`, it also ends the readers that need
    /// copies.
    pub(crate) async fn tidy(&self, no_space: bool) -> Result<(), ImageError> {
        if no_space {
            self.shared.readers.end_costly();
        }
        let shared = &self.shared;
        if shared.io(shared.readers.tidy().await)? {
            shared.owes_cut.store(true, Ordering::Relaxed);
        }
        // Do not wait for a fold, because the same task may have to poll it.
        if shared.owes_cut.load(Ordering::Relaxed)
            && let Ok(state) = shared.state.try_lock()
        {
            shared.cut(&state).await?;
            shared.owes_cut.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Releases the memory of an image that is durable and was not used for `idle`. It is loaded again when needed.
    pub(crate) fn unload_if_idle(&self, idle: Duration) {
        let Ok(mut state) = self.shared.state.try_lock() else { return };
        if self.shared.view.lock().used.elapsed() < idle {
            return;
        }
        if state
            .loaded
            .as_ref()
            .is_some_and(|it| it.working.position() == state.meta.position && !it.working.is_dirty())
        {
            state.loaded = None;
            self.shared.publish(&state);
        }
    }

    /// Starts over with an empty image, which is folded from the first transaction on. Readers have to start over, too.
    ///
    /// # Errors
    /// [`ImageError::Io`].
    pub async fn reset(&self) -> Result<(), ImageError> {
        let shared = &self.shared;
        let _importing = shared.importing.lock().await;
        let mut state = shared.state.lock().await;
        let generation = shared.next_generation(&state.meta).await?;
        shared.replace(&mut state, Meta { generation, ..Meta::empty(shared.lineage) }, None).await
    }

    /// See [`super::ImageStore::import`].
    pub(super) async fn import(
        &self,
        expected: ImageManifest,
        bytes: impl Stream<Item = io::Result<Bytes>> + Send + Unpin,
    ) -> Result<(), ImageError> {
        let shared = &self.shared;
        let _importing = shared.importing.lock().await;
        let generation = shared.next_generation(&shared.state.lock().await.meta).await?;
        let imported = shared.import(generation, expected, bytes).await;
        let mut state = shared.state.lock().await;
        let is_better = state.meta.quarantined.is_some() || self.status().position.txid <= expected.position.txid;
        match imported {
            Ok(loaded) if is_better => shared.replace(&mut state, loaded.working.meta(generation), Some(loaded)).await,
            unused => {
                let removed = files::remove_other_generations(&shared.directory, state.meta.generation).await;
                unused.and(shared.io(removed))
            }
        }
    }
}

impl Shared {
    /// The name for messages.
    pub(super) fn name(&self) -> String {
        format!("{}@{}", self.database, self.lineage)
    }

    pub(super) fn io<T>(&self, result: io::Result<T>) -> Result<T, ImageError> {
        result.map_err(|source| ImageError::Io { image: self.name(), source })
    }

    pub(super) fn cancelled(&self) -> ImageError {
        ImageError::Io { image: self.name(), source: io::Error::other("the work on it was cancelled") }
    }

    /// Creates the directory if necessary, and makes its name and that of its parent durable.
    async fn name_directory(&self) -> io::Result<()> {
        let naming = self.is_named.get_or_try_init(|| async {
            disk::create_unsynced_directories(&self.directory).await?;
            for directory in self.directory.ancestors().skip(1).take(2) {
                disk::sync_directory(directory).await?;
            }
            Ok::<(), io::Error>(())
        });
        naming.await.copied()
    }

    /// Replaces `meta` durably, including the names of the directories above it.
    async fn write_meta(&self, meta: &Meta) -> Result<(), ImageError> {
        self.io(self.name_directory().await)?;
        self.io(files::write_meta(&self.directory, meta).await)
    }

    async fn checkpoint(&self, state: &mut State) -> Result<(), ImageError> {
        let State { meta, loaded } = state;
        let Some(Loaded { mut files, mut working }) = loaded.take() else { return Ok(()) };
        if meta.position != working.position() || working.is_dirty() {
            let written = self.write(meta, files, &mut working).await?;
            if !mutant("image-not-synced") {
                // File systems make what is synced at the same time durable together.
                let syncing = written.sync(&working, !self.readers.is_any());
                self.io(futures::try_join!(syncing, self.name_directory()))?;
            }
            let durable = working.meta(meta.generation);
            self.write_meta(&durable).await?;
            *meta = durable;
            files = Some(written);
        }
        *loaded = Some(Loaded { files, working });
        Ok(())
    }

    /// Truncates the files to the durable state, if a reader prevented that when the state became durable.
    async fn cut(&self, state: &State) -> Result<(), ImageError> {
        let is_ahead = |working: &Working| working.position() != state.meta.position || working.is_dirty();
        if state.meta.quarantined.is_some() || state.loaded.as_ref().is_some_and(|loaded| is_ahead(&loaded.working)) {
            return Ok(());
        }
        let files = self.io(Files::open(&self.directory, state.meta.generation).await)?;
        self.io(files.fit(state.meta.page_size, state.meta.page_count, !self.readers.is_any()).await)
    }

    /// Loads the vector into memory, unless it is there.
    pub(super) async fn load<'a>(&self, state: &'a mut State) -> Result<&'a mut Loaded, ImageError> {
        if let Some(reason) = &state.meta.quarantined {
            return Err(ImageError::Quarantined { image: self.name(), reason: reason.clone() });
        }
        if state.loaded.is_none() {
            let loaded = if state.meta.page_size.is_none() {
                // There is nothing to read. Thousands of small databases may be new: their files can wait.
                Loaded { files: None, working: Working::new(&state.meta, Vec::new()) }
            } else {
                let files = self.open_files(&state.meta).await?;
                let entries = self.io(files.load_vector(&state.meta).await)?;
                let mut working = Working::new(&state.meta, entries);
                if working.is_exact() && !working.is_consistent() && !self.repair(&files, &mut working).await? {
                    let reason = "the page vector on disk is damaged: its checksum is not the database's".to_owned();
                    return Err(self.quarantine(state, reason).await);
                }
                Loaded { files: Some(files), working }
            };
            state.loaded = Some(loaded);
            self.publish(state);
            self.common.is_used(&self.database);
        }
        self.view.lock().used = Instant::now();
        state.loaded.as_mut().ok_or_else(|| self.cancelled())
    }

    /// Opens the files of `meta`'s generation, and creates them if necessary.
    async fn open_files(&self, meta: &Meta) -> Result<Files, ImageError> {
        let (directory, generation, is_named) = (self.directory.clone(), meta.generation, self.is_named.initialized());
        let opening = disk::together(async move {
            if !is_named {
                disk::create_unsynced_directories(&directory).await?;
            }
            Files::open(&directory, generation).await
        });
        self.io(opening.await)
    }

    /// Rebuilds the vector from the pages in the files. Returns false if the pages are damaged, too.
    pub(super) async fn repair(&self, files: &Files, working: &mut Working) -> Result<bool, ImageError> {
        let (Some(page_size), page_count) = working.size() else { return Ok(false) };
        let hashes = self.io(files.hash_pages(page_size, page_count).await)?;
        let repaired = working.repair(&hashes);
        if repaired {
            sometimes("page vector made again from the pages");
            tracing::warn!(image = self.name(), "the page vector on disk is damaged: rebuilding it from the pages");
        }
        Ok(repaired)
    }

    /// Like [`Shared::load`], but also writes all pages to the files, so that they can be read there. Returns the files
    /// as well.
    pub(super) async fn load_written<'a>(&self, state: &'a mut State) -> Result<(Files, &'a mut Working), ImageError> {
        self.load(state).await?;
        let Some(Loaded { files, mut working }) = state.loaded.take() else { return Err(self.cancelled()) };
        let files = self.write(&mut state.meta, files, &mut working).await?;
        state.loaded = Some(Loaded { files: Some(files.clone()), working });
        self.publish(state);
        let loaded = state.loaded.as_mut().ok_or_else(|| self.cancelled())?;
        Ok((files, &mut loaded.working))
    }

    /// Writes the pages in memory to the files, which it creates if necessary, and returns these. Before that, `meta`
    /// records how far the pages reach.
    pub(super) async fn write(
        &self,
        meta: &mut Meta,
        files: Option<Files>,
        working: &mut Working,
    ) -> Result<Files, ImageError> {
        // The files of an empty image have no valid contents.
        let is_empty = meta.page_size.is_none();
        if working.is_dirty() && !is_empty && meta.reach < working.reach() && !mutant("image-reach-not-written") {
            let reaching = Meta { reach: working.reach(), ..meta.clone() };
            self.write_meta(&reaching).await?;
            *meta = reaching;
        }
        let files = match files {
            Some(files) => files,
            None => self.open_files(meta).await?,
        };
        if let Some(dirty) = working.take_dirty() {
            self.readers.keep(&dirty).await;
            self.io(files.write(dirty).await)?;
        }
        Ok(files)
    }

    /// Quarantines the image, and returns the error that says so.
    pub(super) async fn quarantine(&self, state: &mut State, reason: String) -> ImageError {
        sometimes("image quarantined");
        tracing::error!(database = %self.database, lineage = %self.lineage, reason, "an image is quarantined");
        metrics::counter!("seawall_image_quarantines_total", "database" => self.database.to_string()).increment(1);
        state.loaded = None;
        state.meta.quarantined = Some(reason.clone());
        if let Err(error) = self.write_meta(&state.meta).await {
            tracing::warn!(%error, "cannot write an image's quarantine to disk; the next start will detect the damage again");
        }
        self.publish(state);
        ImageError::Quarantined { image: self.name(), reason }
    }

    async fn next_generation(&self, meta: &Meta) -> Result<u64, ImageError> {
        self.io(disk::create_unsynced_directories(&self.directory).await)?;
        Ok(meta.generation.max(self.io(files::newest_generation(&self.directory).await)?) + 1)
    }

    /// Replaces the current generation of files with another one.
    async fn replace(&self, state: &mut State, meta: Meta, loaded: Option<Loaded>) -> Result<(), ImageError> {
        self.write_meta(&meta).await?;
        self.readers.end_all();
        *state = State { meta, loaded };
        self.publish(state);
        self.io(files::remove_other_generations(&self.directory, state.meta.generation).await)
    }

    fn publish(&self, state: &State) {
        let working = state.loaded.as_ref().map(|loaded| &loaded.working);
        let mut view = self.view.lock();
        let before = view.share();
        view.status = status_of(&state.meta, working);
        let is_pending = working.is_some_and(|working| working.position() != state.meta.position || working.is_dirty());
        let has_open_files = state.loaded.as_ref().is_some_and(|loaded| loaded.files.is_some());
        view.pending = Pending {
            since: is_pending.then(|| view.pending.since.unwrap_or_else(Instant::now)),
            bytes: working.map_or(0, Working::dirty_bytes),
            is_new: is_pending && !has_open_files,
        };
        view.has_open_files = has_open_files;
        self.common.takes(before, view.share());
        drop(view);
        self.changed.notify_waiters();
    }
}

fn status_of(meta: &Meta, working: Option<&Working>) -> ImageStatus {
    let durable = meta.position.txid;
    let now = working.map_or_else(|| meta.clone(), |working| working.meta(meta.generation));
    ImageStatus {
        position: now.position,
        page_size: now.page_size,
        page_count: now.page_count,
        commit_time_ms: now.commit_time_ms,
        durable,
        quarantined: meta.quarantined.clone(),
    }
}
