//! The directory of all images.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use seawall_host::disk;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, PageSize, Position, Txid};
use tokio::sync::Notify;

use super::common::Common;
use super::name;
use super::shared::Pending;
use super::{Image, ImageError, ImageReader, SegmentStream};

/// How many databases have their images opened at once. A node may have thousands, and starts only when all are open.
const OPENED_AT_ONCE: usize = 16;

/// How many times as long as others a new image may stay in memory, if there is plenty of disk space.
const NEW_IMAGE_PATIENCE: u32 = 6;

/// Options of the images.
#[derive(Clone, Debug)]
pub struct ImageOptions {
    /// How long folded pages may wait until they are made durable; those of a new image may wait longer.
    pub checkpoint_interval: Duration,
    /// How many bytes of folded pages may wait until they are made durable, over all images of the node.
    pub checkpoint_bytes: usize,
    /// How many bytes of pages an image may keep in memory while it folds a segment. Above that, they are written.
    pub fold_bytes: usize,
    /// How many images are folded at once.
    pub concurrent_folds: usize,
    /// How many images keep their files open while nobody uses them.
    pub open_images: usize,
}

impl Default for ImageOptions {
    fn default() -> Self {
        Self {
            checkpoint_interval: Duration::from_secs(5),
            checkpoint_bytes: 32 << 20,
            fold_bytes: 8 << 20,
            concurrent_folds: 4,
            open_images: 500,
        }
    }
}

impl ImageOptions {
    /// How long folded pages of an image may wait until they are made durable. The files of a new image take several
    /// syncs, which would delay appends while a node receives thousands of databases. So they are created later, unless
    /// the log, which keeps the pages until then, needs the disk space.
    pub(crate) fn interval(&self, pending: Pending, has_plenty_of_space: bool) -> Duration {
        let may_wait = pending.is_new && has_plenty_of_space;
        self.checkpoint_interval * if may_wait { NEW_IMAGE_PATIENCE } else { 1 }
    }
}

/// The state of an image. A peer gets it before the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageManifest {
    /// The exact state.
    pub position: Position,
    /// Its page size.
    pub page_size: PageSize,
    /// Its number of pages, including the lock page.
    pub page_count: u32,
    /// Commit time of its last transaction, milliseconds since 1970.
    pub commit_time_ms: i64,
}

/// All images of a node. Clones share them.
#[derive(Clone)]
pub struct ImageStore {
    shared: Arc<Shared>,
}

struct Shared {
    root: PathBuf,
    options: ImageOptions,
    common: Arc<Common>,
    images: Mutex<BTreeMap<(DatabaseName, Incarnation), Image>>,
    /// Held while an image is created or removed.
    changing: tokio::sync::Mutex<()>,
    /// Notified when there is a new image.
    created: Notify,
}

impl ImageStore {
    /// Opens the directory `root`, which is created if necessary, and every image in it.
    ///
    /// # Errors
    /// I/O errors.
    pub async fn open(root: PathBuf, options: ImageOptions) -> io::Result<Self> {
        disk::create_directories(&root).await?;
        let common = Arc::new(Common::new(&options));
        let directories = disk::list(&root).await?.into_iter().filter(|entry| entry.is_directory);
        let databases = directories.filter_map(|entry| name::parse_database(&entry.name));
        let opening: Vec<_> = databases.map(|database| open_images(&root, database, &common)).collect();
        let opened: Vec<Vec<Image>> = stream::iter(opening).buffer_unordered(OPENED_AT_ONCE).try_collect().await?;
        let images = opened.into_iter().flatten().map(|image| ((image.database().clone(), image.incarnation()), image));
        let images = images.collect();
        let changing = tokio::sync::Mutex::new(());
        Ok(Self {
            shared: Arc::new(Shared {
                root,
                options,
                common,
                images: Mutex::new(images),
                changing,
                created: Notify::new(),
            }),
        })
    }

    /// The options of the images.
    pub(crate) fn options(&self) -> &ImageOptions {
        &self.shared.options
    }

    /// The image of a database's incarnation, if there is one.
    pub fn get(&self, database: &DatabaseName, incarnation: Incarnation) -> Option<Image> {
        self.shared.images.lock().get(&(database.clone(), incarnation)).cloned()
    }

    /// The image of a database's incarnation, or a new empty one. That has no files until something is folded into it.
    pub async fn get_or_create(&self, database: &DatabaseName, incarnation: Incarnation) -> Image {
        if let Some(image) = self.get(database, incarnation) {
            return image;
        }
        let _changing = self.shared.changing.lock().await;
        if let Some(image) = self.get(database, incarnation) {
            return image;
        }
        let directory = name::image_directory(&self.shared.root, database, incarnation);
        let image = Image::create(database.clone(), incarnation, directory, Arc::clone(&self.shared.common));
        self.shared.images.lock().insert((database.clone(), incarnation), image.clone());
        self.shared.common.is_used(database);
        self.shared.created.notify_waiters();
        image
    }

    /// Reads the image of a database's incarnation once it is folded to `txid` or beyond, for as long as its size
    /// requires. The state that is read may be newer.
    ///
    /// # Errors
    /// [`ImageError::Behind`] or [`ImageError::Recovering`] if `timeout` passed first, or as [`Image::reader`].
    pub async fn reader_from(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        txid: Txid,
        timeout: Duration,
    ) -> Result<ImageReader, ImageError> {
        let deadline = Instant::now() + timeout;
        let image = loop {
            let mut created = std::pin::pin!(self.shared.created.notified());
            created.as_mut().enable();
            if let Some(image) = self.get(database, incarnation) {
                break image;
            }
            if time::timeout_at(deadline, created).await.is_err() {
                let image = database.to_string();
                return Err(ImageError::Behind { image, folded: Txid::NONE, wanted: txid });
            }
        };
        let mut wanted = txid;
        loop {
            let status = image.wait_folded(wanted, deadline - Instant::now()).await?;
            match image.reader(status.reading_limit()).await {
                // After a disk error, the image went back to its durable state.
                Ok(reader) if reader.manifest().position.txid < txid => wanted = txid,
                Err(ImageError::Recovering { until, .. }) if Instant::now() < deadline => {
                    wanted = status.position.txid.next().min(until);
                }
                outcome => return outcome,
            }
        }
    }

    /// Databases whose images were used by others than the folder since the last call, and so need maintenance.
    pub(crate) fn take_used(&self) -> BTreeSet<DatabaseName> {
        self.shared.common.take_used()
    }

    /// Whether too much is folded, but not durable.
    pub(crate) fn has_too_much_pending(&self) -> bool {
        self.shared.common.taken().0 > self.shared.options.checkpoint_bytes
    }

    /// How many images should close their files.
    pub(crate) fn excess_open(&self) -> usize {
        self.shared.common.taken().1.saturating_sub(self.shared.options.open_images)
    }

    /// The incarnations for which a database has images.
    pub(crate) fn incarnations(&self, database: &DatabaseName) -> Vec<Incarnation> {
        let images = self.shared.images.lock();
        let all = (database.clone(), Incarnation(0))..=(database.clone(), Incarnation(u64::MAX));
        images.range(all).map(|((_, incarnation), _)| *incarnation).collect()
    }

    /// Every image, ordered by name and incarnation.
    pub fn images(&self) -> Vec<Image> {
        self.shared.images.lock().values().cloned().collect()
    }

    /// Streams an image as a snapshot segment, for a peer to [`ImageStore::import`].
    ///
    /// # Errors
    /// [`ImageError::Empty`] if there is none; those of [`Image::reader`]. The stream has the errors of
    /// [`ImageReader::snapshot`].
    pub async fn export(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        limit: Duration,
    ) -> Result<(ImageManifest, SegmentStream), ImageError> {
        let image = self.get(database, incarnation);
        let image = image.ok_or_else(|| ImageError::Empty { image: database.to_string() })?;
        let reader = image.reader(limit).await?;
        Ok((reader.manifest(), reader.snapshot()))
    }

    /// Imports a snapshot segment as the image of `database`. It replaces the image of that incarnation, unless that
    /// one is sound and newer. The old image stays untouched until all of the new one is verified and durable. Then its
    /// readers have to start over.
    ///
    /// # Errors
    /// [`ImageError::Segment`] if the bytes are damaged, or do not match `expected`.
    pub async fn import(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        expected: ImageManifest,
        bytes: impl Stream<Item = io::Result<Bytes>> + Send + Unpin,
    ) -> Result<Image, ImageError> {
        let image = self.get_or_create(database, incarnation).await;
        image.import(expected, bytes).await?;
        Ok(image)
    }

    /// Removes an image that nobody uses any more.
    ///
    /// # Errors
    /// [`ImageError::Io`].
    pub async fn remove(&self, database: &DatabaseName, incarnation: Incarnation) -> Result<(), ImageError> {
        let _changing = self.shared.changing.lock().await;
        let is_last = {
            let mut images = self.shared.images.lock();
            if images.remove(&(database.clone(), incarnation)).is_none() {
                return Ok(());
            }
            let all = (database.clone(), Incarnation(0))..=(database.clone(), Incarnation(u64::MAX));
            images.range(all).next().is_none()
        };
        let directory = match is_last {
            true => name::database_directory(&self.shared.root, database),
            false => name::image_directory(&self.shared.root, database, incarnation),
        };
        let removed =
            async { if disk::exists(&directory).await? { disk::remove_directory(&directory).await } else { Ok(()) } };
        removed.await.map_err(|source| ImageError::Io { image: database.to_string(), source })
    }
}

/// Opens every image of a database.
async fn open_images(root: &Path, database: DatabaseName, common: &Arc<Common>) -> io::Result<Vec<Image>> {
    let mut images = Vec::new();
    for entry in disk::list(&name::database_directory(root, &database)).await? {
        let Some(incarnation) = name::parse_incarnation(&entry.name).filter(|_| entry.is_directory) else { continue };
        let directory = name::image_directory(root, &database, incarnation);
        images.push(Image::open(database.clone(), incarnation, directory, Arc::clone(common)).await?);
    }
    Ok(images)
}
