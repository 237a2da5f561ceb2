//! Where snapshots and merged objects come from.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use seawall_destination::ByteStream;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::hash_list::HASH_BYTES;
use seawall_proto::position::{Incarnation, PageSize, Position, Txid};
use seawall_replica::store::image::ImageStore;

/// How long to wait until an image is folded far enough.
const FOLD_TIMEOUT: Duration = Duration::from_secs(60);
/// How many hashes of pages are read at a time.
const HASHES_AT_ONCE: usize = 64 << 10;

/// A squashed segment to upload.
pub struct Merged {
    /// The exact state it leads to.
    pub position: Position,
    /// For a snapshot, the database's size in bytes: the content is hardly larger.
    pub size_hint: Option<u64>,
    /// The encoded segment.
    pub content: ByteStream,
}

/// The hashes of a database's pages.
pub struct PageHashes {
    /// The state that has these pages.
    pub state: Position,
    /// Their size.
    pub page_size: PageSize,
    /// The length of the list, in bytes.
    pub bytes: u64,
    /// The list, as [`seawall_proto::hash_list`] describes it.
    pub content: ByteStream,
}

/// Makes squashed segments of databases, and lists of their page hashes.
pub trait ImageSource: Send + Sync + 'static {
    /// Waits, with a time limit, until the image has reached `at_least`.
    fn wait_ready(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        at_least: Txid,
    ) -> BoxFuture<'static, io::Result<()>>;

    /// The last version of every page that changed after `after`, as of exactly one txid, `at_least` or later. If
    /// `after` is the empty database, that is every page: a snapshot.
    fn merged(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        after: Position,
        at_least: Txid,
    ) -> BoxFuture<'static, io::Result<Merged>>;

    /// The hashes of all pages as of exactly one txid, `at_least` or later.
    fn hashes(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        at_least: Txid,
    ) -> BoxFuture<'static, io::Result<PageHashes>>;
}

fn none_of(database: &DatabaseName) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("this node has no image of {database}"))
}

impl ImageSource for ImageStore {
    fn wait_ready(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        at_least: Txid,
    ) -> BoxFuture<'static, io::Result<()>> {
        let image = self.get(database, incarnation).ok_or_else(|| none_of(database));
        async move { image?.wait_folded(at_least, FOLD_TIMEOUT).await.map(drop).map_err(io::Error::other) }.boxed()
    }

    fn merged(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        after: Position,
        at_least: Txid,
    ) -> BoxFuture<'static, io::Result<Merged>> {
        let image = self.get(database, incarnation).ok_or_else(|| none_of(database));
        async move {
            let image = image?;
            let status = image.wait_folded(at_least, FOLD_TIMEOUT).await.map_err(io::Error::other)?;
            let reader = image.reader(status.reading_limit()).await.map_err(io::Error::other)?;
            let manifest = reader.manifest();
            let content = reader.changes_since(after).map(|piece| piece.map_err(io::Error::other)).boxed();
            let database_bytes = u64::from(manifest.page_count) * u64::from(manifest.page_size.bytes());
            let size_hint = (after.txid == Txid::NONE).then_some(database_bytes);
            Ok(Merged { position: manifest.position, size_hint, content })
        }
        .boxed()
    }

    fn hashes(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        at_least: Txid,
    ) -> BoxFuture<'static, io::Result<PageHashes>> {
        let image = self.get(database, incarnation).ok_or_else(|| none_of(database));
        async move {
            let image = image?;
            let status = image.wait_folded(at_least, FOLD_TIMEOUT).await.map_err(io::Error::other)?;
            let reader = image.reader(status.reading_limit()).await.map_err(io::Error::other)?;
            let manifest = reader.manifest();
            let encode = |hashes: Vec<u64>| -> Bytes { hashes.into_iter().flat_map(u64::to_le_bytes).collect() };
            let content = reader.hashes(HASHES_AT_ONCE).map(move |read| read.map(encode).map_err(io::Error::other));
            Ok(PageHashes {
                state: manifest.position,
                page_size: manifest.page_size,
                bytes: u64::from(manifest.page_count) * HASH_BYTES,
                content: content.boxed(),
            })
        }
        .boxed()
    }
}
