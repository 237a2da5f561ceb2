//! The digests by which nodes verify objects that they cannot read.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{self, BoxFuture};
use seawall_host::time;
use sha2::{Digest, Sha256};

use super::EncryptedDestination;
use super::names::digest_of;
use super::sealing::hex;
use crate::{Creation, DestinationError};

/// An object without a digest may still be on its way. After this long, the digest is looked for again.
const DIGEST_GRACE: std::time::Duration = std::time::Duration::from_secs(2);
/// The size of the pieces in which objects are read to verify their digests, in bytes.
const PIECE_BYTES: u64 = 1 << 20;

/// How an object compares with the digest that was stored with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sealed {
    /// Every byte is as it was stored.
    Whole,
    /// It has changed, or has no digest.
    Damaged(String),
    /// It is stored in plain text, so its content proves itself.
    Plain,
}

/// Waits until this many bytes may be read.
pub type Pace<'a> = &'a (dyn Fn(u64) -> BoxFuture<'static, ()> + Send + Sync);

impl EncryptedDestination {
    /// Compares every byte of an object with its digest. This needs no identity.
    ///
    /// # Errors
    /// The destination's.
    pub async fn verify(&self, name: &str, pace: Pace<'_>) -> Result<Sealed, DestinationError> {
        let stored = self.stored(name)?;
        let Some(expected) = self.digest(&stored).await? else {
            return match self.inner.read(&stored, 0, 1).await {
                Ok(_) => Ok(Sealed::Damaged("it has no digest: its upload was interrupted".to_owned())),
                Err(DestinationError::NotFound { .. }) => self.inner.read(name, 0, 1).await.map(|_| Sealed::Plain),
                Err(error) => Err(error),
            };
        };
        let found = self.sha256(&stored, pace).await?;
        if expected == found {
            return Ok(Sealed::Whole);
        }
        Ok(Sealed::Damaged(format!("its SHA-256 is {found}, not {expected}")))
    }

    /// The SHA-256 of a stored object.
    async fn sha256(&self, stored: &str, pace: Pace<'_>) -> Result<String, DestinationError> {
        let (mut digest, mut offset) = (Sha256::new(), 0);
        loop {
            pace(PIECE_BYTES).await;
            let piece = self.inner.read(stored, offset, PIECE_BYTES).await?;
            digest.update(&piece);
            offset += piece.len() as u64;
            if (piece.len() as u64) < PIECE_BYTES {
                return Ok(hex(&digest.finalize()));
            }
        }
    }

    /// The digest of an object. `None` if it still has none after a while.
    async fn digest(&self, stored: &str) -> Result<Option<String>, DestinationError> {
        for is_last in [false, true] {
            match self.inner.read(&digest_of(stored), 0, 64).await {
                Ok(digest) => return Ok(Some(String::from_utf8_lossy(&digest).into_owned())),
                Err(DestinationError::NotFound { .. }) if is_last => {}
                Err(DestinationError::NotFound { .. }) => match self.inner.read(stored, 0, 1).await {
                    Ok(_) => time::sleep(DIGEST_GRACE).await,
                    Err(DestinationError::NotFound { .. }) => return Ok(None),
                    Err(error) => return Err(error),
                },
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Stores the digest of an object that was `created`, or makes sure that an existing object has one.
    pub(super) async fn finish(
        &self,
        stored: &str,
        created: Result<Creation, DestinationError>,
        digest: Option<String>,
    ) -> Result<Creation, DestinationError> {
        let unanswered = self.unanswered.lock().remove(stored);
        let (creation, digest) = match (created, digest) {
            (Ok(Creation::Created), Some(digest)) => (Creation::Created, digest),
            (Ok(_), _) => match unanswered {
                // The last attempt seemed to fail, but did create the object.
                Some(digest) if self.sha256(stored, &|_| future::ready(()).boxed()).await? == digest => {
                    (Creation::AlreadyExists, digest)
                }
                _ if self.digest(stored).await?.is_some() => return Ok(Creation::AlreadyExists),
                _ => {
                    // Nobody relies on this object: an upload has succeeded only once the digest exists.
                    self.inner.delete(stored).await?;
                    let cause = "an interrupted upload had left an incomplete object there, which is now deleted";
                    return Err(self.unavailable(&format!("create {stored}"), cause));
                }
            },
            (Err(error), digest) => {
                self.unanswered.lock().extend(digest.map(|digest| (stored.to_owned(), digest)));
                return Err(error);
            }
        };
        if let Err(error) = self.leave_digest(stored, &digest).await {
            self.unanswered.lock().insert(stored.to_owned(), digest);
            return Err(error);
        }
        Ok(creation)
    }

    async fn leave_digest(&self, stored: &str, digest: &str) -> Result<(), DestinationError> {
        let name = digest_of(stored);
        let file = stored.rsplit('/').next().unwrap_or(stored);
        // The format of `sha256sum -c`.
        let line = Bytes::from(format!("{digest}  {file}\n"));
        if self.inner.create(&name, vec![line.clone()]).await? == Creation::AlreadyExists
            && self.inner.read(&name, 0, line.len() as u64).await? != line
        {
            // It belongs to an earlier object, which was deleted.
            self.inner.delete(&name).await?;
            self.inner.create(&name, vec![line]).await?;
        }
        Ok(())
    }
}
