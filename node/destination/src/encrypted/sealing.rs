//! Encrypts objects while they are uploaded.

use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use seawall_encryption::{Access, Recipients, Sealer};
use seawall_host::{random, task};

use super::super::ByteStream;

/// The SHA-256 of an object in hexadecimal, set once the whole object was read.
pub(super) type LateDigest = Arc<Mutex<Option<String>>>;

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(2 * bytes.len()), |mut digits, byte| {
        // Writing to a string cannot fail.
        let _ = write!(digits, "{byte:02x}");
        digits
    })
}

/// Encrypts `parts`. Returns the object and its SHA-256.
pub(super) async fn seal(
    recipients: Recipients,
    access: Access,
    parts: Vec<Bytes>,
) -> Result<(Vec<Bytes>, String), String> {
    let sealed = task::blocking(move || {
        let mut sealer = Sealer::new(&recipients, access, random::fill).map_err(|error| error.to_string())?;
        let mut sealed: Vec<Bytes> = parts.into_iter().map(|part| sealer.push(&part).into()).collect();
        let (rest, digest) = sealer.finish();
        sealed.push(rest.into());
        Ok((sealed, hex(&digest)))
    });
    sealed.await.map_err(|error| error.to_string())?
}

/// Encrypts `content` while it is read.
pub(super) fn seal_streaming(
    recipients: &Recipients,
    access: Access,
    content: ByteStream,
) -> Result<(ByteStream, LateDigest), String> {
    let sealer = Sealer::new(recipients, access, random::fill).map_err(|error| error.to_string())?;
    let digest = LateDigest::default();
    let late = Arc::clone(&digest);
    let sealed = stream::unfold((content, Some(sealer), late), |(mut content, sealer, late)| async move {
        let mut sealer = sealer?;
        match content.next().await {
            Some(Ok(piece)) => {
                let sealed = sealer.push(&piece);
                Some((Ok(Bytes::from(sealed)), (content, Some(sealer), late)))
            }
            Some(Err(error)) => Some((Err(error), (content, None, late))),
            None => {
                let (rest, digest) = sealer.finish();
                *late.lock() = Some(hex(&digest));
                Some((Ok(Bytes::from(rest)), (content, None, late)))
            }
        }
    });
    // An incomplete chunk waits for the next piece, so there may be nothing to send yet.
    let filled = sealed.filter(|piece| futures::future::ready(!matches!(piece, Ok(piece) if piece.is_empty())));
    Ok((filled.boxed(), digest))
}
