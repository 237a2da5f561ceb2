//! The state behind an image, and how it gets to its files and back.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use seawall_host::disk;
use seawall_host::probe::{mutant, sometimes};
use seawall_host::time::Instant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Incarnation;
use tokio::sync::{Notify, OnceCell};

use super::common::{Common, Share};
use super::files::{self, Files};
use super::frozen::Readers;
use super::meta::Meta;
use super::working::Working;
use super::{ImageError, ImageStatus};

/// What all handles of an image share.
pub(super) struct Shared {
    pub(super) database: DatabaseName,
    pub(super) incarnation: Incarnation,
    pub(super) directory: PathBuf,
    /// Set once the name of the directory is durable. A directory that existed at the start may not have been synced.
    pub(super) is_named: OnceCell<()>,
    /// Held while folding, and for single reads.
    pub(super) state: tokio::sync::Mutex<State>,
    pub(super) readers: Readers,
    /// Whether the files may be longer than the database, because of readers that have ended.
    pub(super) owes_cut: AtomicBool,
    pub(super) view: Mutex<View>,
    /// Notified when the view changes.
    pub(super) changed: Notify,
    pub(super) importing: tokio::sync::Mutex<()>,
    pub(super) common: Arc<Common>,
}

pub(super) struct View {
    pub(super) status: ImageStatus,
    pub(super) pending: Pending,
    pub(super) has_open_files: bool,
    pub(super) used: Instant,
}

impl View {
    pub(super) fn share(&self) -> Share {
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

impl Shared {
    /// The name for messages.
    pub(super) fn name(&self) -> String {
        self.database.to_string()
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

    pub(super) async fn checkpoint(&self, state: &mut State) -> Result<(), ImageError> {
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
    pub(super) async fn cut(&self, state: &State) -> Result<(), ImageError> {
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
        tracing::error!(database = %self.database, incarnation = %self.incarnation, reason, "an image is quarantined");
        metrics::counter!("seawall_image_quarantines_total", "database" => self.database.to_string()).increment(1);
        state.loaded = None;
        state.meta.quarantined = Some(reason.clone());
        if let Err(error) = self.write_meta(&state.meta).await {
            tracing::warn!(%error, "cannot write an image's quarantine to disk; the next start will detect the damage again");
        }
        self.publish(state);
        ImageError::Quarantined { image: self.name(), reason }
    }

    pub(super) async fn next_generation(&self, meta: &Meta) -> Result<u64, ImageError> {
        self.io(disk::create_unsynced_directories(&self.directory).await)?;
        Ok(meta.generation.max(self.io(files::newest_generation(&self.directory).await)?) + 1)
    }

    /// Replaces the current generation of files with another one.
    pub(super) async fn replace(
        &self,
        state: &mut State,
        meta: Meta,
        loaded: Option<Loaded>,
    ) -> Result<(), ImageError> {
        self.write_meta(&meta).await?;
        self.readers.end_all();
        *state = State { meta, loaded };
        self.publish(state);
        self.io(files::remove_other_generations(&self.directory, state.meta.generation).await)
    }

    pub(super) fn publish(&self, state: &State) {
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

pub(super) fn status_of(meta: &Meta, working: Option<&Working>) -> ImageStatus {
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
