//! Uploads one snapshot or merged object to one destination.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use seawall_destination::{ByteStream, Creation, Destination, DestinationError};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::task;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Incarnation, Position, Txid};

use super::upload::{self, UploadError};
use super::uploader_context::UploaderContext;

/// An object to build from the image.
#[derive(Clone, Copy, Debug)]
pub(super) struct Merge {
    /// 1, 2 or snapshot.
    pub(super) level: Level,
    pub(super) incarnation: Incarnation,
    /// The number for its name.
    pub(super) start: u64,
    /// The state that it continues; a snapshot continues the empty database.
    pub(super) after: Position,
    /// It leads to this txid or a later one.
    pub(super) at_least: Txid,
}

/// The content of an object, read from the image.
enum Content {
    /// All of it.
    Whole(Vec<Bytes>),
    /// Too large to hold in memory.
    Streamed(ByteStream),
}

/// Uploads the object. Returns the state that it leads to, and its length in bytes.
pub(super) async fn upload_merged(context: &UploaderContext, merge: Merge) -> Result<(Position, u64), UploadError> {
    let Merge { level, incarnation, start, after, at_least } = merge;
    let limits = &context.limits;
    let database = &context.target.database;
    // Wait before taking a turn, so that an image that is behind, perhaps for long, does not block other databases.
    context.images.wait_ready(database, incarnation, at_least).await.map_err(UploadError::Image)?;
    let Ok(_turn) = limits.merges.acquire().await else { return Err(task::JoinError::Cancelled.into()) };
    let most = limits.destination.windows.upload_bytes;
    let kib = u32::try_from(most >> 10).unwrap_or(u32::MAX).max(1);
    let Ok(_room) = limits.memory.acquire_many(kib).await else { return Err(task::JoinError::Cancelled.into()) };
    let merged = context.images.merged(database, incarnation, after, at_least).await.map_err(UploadError::Image)?;
    let position = merged.position;
    let name =
        ObjectName { level, first: after.txid.next(), last: position.txid, checksum_after: position.checksum, start };
    if position.txid < at_least {
        return Err(UploadError::Inconsistent {
            database: database.clone(),
            first: at_least,
            last: position.txid,
            cause: format!("the image is at {position}"),
        });
    }
    let path = format!("{database}/{name}");
    let counted = Arc::new(Mutex::new(0));
    let content = upload::count(merged.content, Arc::clone(&counted));
    let destination = &*limits.destination.destination;
    match create(destination, &path, (content, merged.size_hint), most).await.map_err(UploadError::Image)?? {
        Creation::Created => {}
        Creation::AlreadyExists if mutant("existing-object-not-read-back") => {}
        Creation::AlreadyExists => upload::prove(destination, &path, name, Some(after.checksum)).await?,
    }
    let bytes = *counted.lock();
    context.target.metrics.uploaded(level, bytes);
    Ok((position, bytes))
}

/// Creates an object from `content`, whose length may be known roughly. If it has at most `most` bytes, all of it is
/// read before any of it is sent, so that a hanging destination does not hold up the image or log that it comes from.
///
/// # Errors
/// The outer one if the content could not be read, the inner one is the destination's.
pub(super) async fn create(
    destination: &dyn Destination,
    path: &str,
    (content, size_hint): (ByteStream, Option<u64>),
    most: u64,
) -> io::Result<Result<Creation, DestinationError>> {
    Ok(match collect(content, most).await? {
        Content::Whole(parts) => destination.create(path, parts).await,
        Content::Streamed(content) => {
            sometimes("merged object streamed to a destination");
            destination.create_streaming(path, size_hint, content).await
        }
    })
}

/// Reads `content` until it ends or has more than `most` bytes.
async fn collect(mut content: ByteStream, most: u64) -> io::Result<Content> {
    let (mut parts, mut bytes) = (Vec::new(), 0);
    while let Some(piece) = content.next().await {
        let piece = piece?;
        bytes += piece.len() as u64;
        parts.push(piece);
        if bytes > most {
            return Ok(Content::Streamed(stream::iter(parts.into_iter().map(Ok)).chain(content).boxed()));
        }
    }
    Ok(Content::Whole(parts))
}
