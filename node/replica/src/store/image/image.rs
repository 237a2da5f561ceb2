//! One image.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use parking_lot::Mutex;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use tokio::sync::{Notify, OnceCell};

use super::common::Common;
use super::files;
use super::frozen::{self, Readers};
use super::meta::Meta;
use super::shared::{Pending, Shared, State, View, status_of};
use super::{ImageError, ImageManifest, ImageStatus};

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

impl Image {
    /// Opens the image in `directory`, which exists.
    pub(super) async fn open(
        database: DatabaseName,
        incarnation: Incarnation,
        directory: PathBuf,
        common: Arc<Common>,
    ) -> io::Result<Self> {
        let mut meta = files::read_meta(&directory).await?;
        frozen::remove_left(&directory).await?;
        if meta.quarantined.is_none() || meta.generation > 0 {
            files::remove_other_generations(&directory, meta.generation).await?;
        } else {
            meta.generation = files::newest_generation(&directory).await?;
        }
        Ok(Self::new(database, incarnation, directory, common, meta))
    }

    /// Creates an empty image. Its `directory` does not exist yet.
    pub(super) fn create(
        database: DatabaseName,
        incarnation: Incarnation,
        directory: PathBuf,
        common: Arc<Common>,
    ) -> Self {
        Self::new(database, incarnation, directory, common, Meta::empty())
    }

    fn new(
        database: DatabaseName,
        incarnation: Incarnation,
        directory: PathBuf,
        common: Arc<Common>,
        meta: Meta,
    ) -> Self {
        let status = status_of(&meta, None);
        let shared = Shared {
            is_named: OnceCell::new(),
            database,
            incarnation,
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

    /// The incarnation of the database.
    pub fn incarnation(&self) -> Incarnation {
        self.shared.incarnation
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
        shared.replace(&mut state, Meta { generation, ..Meta::empty() }, None).await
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
