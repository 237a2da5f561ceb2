//! Uploads one object to a destination, and proves objects that are already there.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, future, stream};
use parking_lot::Mutex;
use seawall_destination::{ByteStream, Creation, Destination, DestinationError, Sealed};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::task;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::ObjectName;
use seawall_proto::segment::{SegmentDecoder, SegmentSummary, concat};
use seawall_replica::state::SegmentRecord;

use super::CommittedLog;
use super::plan::Window;

/// An existing object is read back in pieces of this size.
const READ_BYTES: u64 = 1 << 20;

/// Why an object is not at its destination, or not known to be.
#[derive(Debug, thiserror::Error)]
pub(super) enum UploadError {
    /// The log file no longer has the bytes: continue from a snapshot.
    #[error("the log no longer has the transactions from {0} on")]
    Gone(seawall_proto::position::Txid),
    /// The destination.
    #[error(transparent)]
    Destination(#[from] DestinationError),
    /// The node's own log could not be read.
    #[error("cannot read this node's log: {0}")]
    Log(io::Error),
    /// The node's own image could not be read.
    #[error("cannot read this node's image: {0}")]
    Image(io::Error),
    /// The log file contradicts the position log, so this must not be uploaded.
    #[error("cannot upload transactions {first} to {last} of {database}: {cause}")]
    Inconsistent {
        database: DatabaseName,
        first: seawall_proto::position::Txid,
        last: seawall_proto::position::Txid,
        cause: String,
    },
    /// An object of that name exists, but its content does not match the name.
    #[error(
        "{name} already exists at {destination}, but is damaged: {cause}. Delete it, and it will be uploaded again"
    )]
    Damaged { destination: String, name: String, cause: String },
    /// The machine is stopping.
    #[error(transparent)]
    Stopped(#[from] task::JoinError),
}

/// Uploads a window as one object, with `start` in its name. Returns its length in bytes.
pub(super) async fn upload_window(
    log: &Arc<dyn CommittedLog>,
    destination: &dyn Destination,
    database: &DatabaseName,
    (window, start): (&Window, u64),
    window_bytes: u64,
) -> Result<u64, UploadError> {
    let Some((name, before)) = window.object(start) else { return Ok(0) };
    let path = format!("{database}/{name}");
    let creation = match window.segments() {
        [large] if large.bytes > window_bytes => {
            // Read the first part before sending anything, so that a gap in the log does not look like a broken stream.
            let first = log.segment_part(large, 0).await.map_err(UploadError::Log)?;
            let first = first.ok_or(UploadError::Gone(large.first))?;
            sometimes("large segment streamed to a destination");
            let is_gone = Arc::new(AtomicBool::new(false));
            let content = stream_segment(Arc::clone(log), large.clone(), first, Arc::clone(&is_gone));
            match destination.create_streaming(&path, Some(large.bytes), content).await {
                // Parts of it were dropped meanwhile, or are damaged, and no other node has them.
                Err(_) if is_gone.load(Ordering::Acquire) => return Err(UploadError::Gone(large.first)),
                created => created?,
            }
        }
        segments => {
            let parts = join(log, database, segments, name, before).await?;
            match destination.create(&path, parts).await {
                Err(DestinationError::Unavailable { .. }) if mutant("success-before-put-completed") => {
                    Creation::Created
                }
                created => created?,
            }
        }
    };
    if creation == Creation::AlreadyExists && !mutant("existing-object-not-read-back") {
        sometimes("object already at its destination");
        prove(destination, &path, name, Some(before)).await?;
    }
    Ok(window.bytes())
}

/// Reads adjacent segments and joins them, proving that they are what the position log says.
async fn join(
    log: &Arc<dyn CommittedLog>,
    database: &DatabaseName,
    segments: &[SegmentRecord],
    name: ObjectName,
    before: Checksum,
) -> Result<Vec<Bytes>, UploadError> {
    let mut contents = Vec::with_capacity(segments.len());
    for record in segments {
        let content = log.segment_bytes(record).await.map_err(UploadError::Log)?;
        contents.push(content.ok_or(UploadError::Gone(record.first))?);
    }
    let inconsistent = |cause: String| UploadError::Inconsistent {
        database: database.clone(),
        first: name.first,
        last: name.last,
        cause,
    };
    let joined = task::blocking(move || concat(contents)).await?;
    let (parts, summary) = joined.map_err(|error| inconsistent(error.to_string()))?;
    contradiction(&summary, name, Some(before)).map_or(Ok(parts), |cause| Err(inconsistent(cause)))
}

/// Streams the parts of a large segment, each read when it is needed. Sets `is_gone` if one is missing.
fn stream_segment(
    log: Arc<dyn CommittedLog>,
    record: SegmentRecord,
    first: Bytes,
    is_gone: Arc<AtomicBool>,
) -> ByteStream {
    let rest = stream::unfold((log, record, 1, is_gone), |(log, record, part, is_gone)| async move {
        if part >= record.entries.len() {
            return None;
        }
        let piece = match log.segment_part(&record, part).await {
            Ok(Some(piece)) => Ok(piece),
            Ok(None) => {
                is_gone.store(true, Ordering::Release);
                Err(io::Error::new(io::ErrorKind::NotFound, "the log no longer has it"))
            }
            Err(error) => Err(error),
        };
        let next = if piece.is_ok() { part + 1 } else { usize::MAX };
        Some((piece, (log, record, next, is_gone)))
    });
    stream::once(async move { Ok(first) }).chain(rest).boxed()
}

/// `content`, with its bytes added up in `counted`.
pub(super) fn count(content: ByteStream, counted: Arc<Mutex<u64>>) -> ByteStream {
    let counting = content.inspect(move |piece| {
        if let Ok(piece) = piece {
            *counted.lock() += piece.len() as u64;
        }
    });
    counting.boxed()
}

/// Sets no limit on the reading speed.
pub(super) fn unpaced(_bytes: u64) -> BoxFuture<'static, ()> {
    future::ready(()).boxed()
}

/// Reads the whole object at `path`, and proves that it is complete and matches its name. For an encrypted object, it
/// proves that it is what was stored.
pub(super) async fn prove(
    destination: &dyn Destination,
    path: &str,
    name: ObjectName,
    before: Option<Checksum>,
) -> Result<(), UploadError> {
    let damaged = |cause: String| UploadError::Damaged {
        destination: destination.url().to_owned(),
        name: path.to_owned(),
        cause,
    };
    // It existed a moment ago: somebody else's upload failed, or a response was stale.
    let vanished = |error: DestinationError| match error {
        DestinationError::NotFound { destination, name } => {
            let cause = "the destination said that it exists, and then that it does not".to_owned();
            DestinationError::Unavailable { destination, action: format!("create {name}"), cause }
        }
        error => error,
    };
    if let Some(encryption) = destination.encryption() {
        match encryption.verify(path, &unpaced).await.map_err(vanished)? {
            Sealed::Whole => return Ok(()),
            Sealed::Damaged(cause) => return Err(damaged(cause)),
            Sealed::Plain => {}
        }
    }
    let mut decoder = SegmentDecoder::new();
    let mut offset = 0;
    loop {
        let piece = destination.read(path, offset, READ_BYTES).await.map_err(vanished)?;
        offset += piece.len() as u64;
        let ended = (piece.len() as u64) < READ_BYTES;
        if !piece.is_empty() {
            decoder.push(piece);
        }
        while decoder.next().map_err(|error| damaged(error.to_string()))?.is_some() {}
        if ended {
            break;
        }
    }
    let summary = decoder.finish().map_err(|error| damaged(error.to_string()))?;
    contradiction(&summary, name, before).map_or(Ok(()), |cause| Err(damaged(cause)))
}

/// How `summary` contradicts `name`, or that it does not continue `before`, for people.
fn contradiction(summary: &SegmentSummary, name: ObjectName, before: Option<Checksum>) -> Option<String> {
    if let Err(mismatch) = name.check(summary) {
        return Some(mismatch.to_string());
    }
    let found = summary.header.checksum_before;
    let before = before.filter(|before| *before != found)?;
    Some(format!("it continues checksum {found}, not {before}"))
}
