//! Reading encrypted objects.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future;
use seawall_encryption::{CHUNK_BYTES, HEADER_BYTES, Identities, NotOpened, Opened, Opener, stored_chunk};

use super::EncryptedDestination;
use super::names::{Batch, Stored};
use crate::{DestinationError, ListedObject};

/// How many keys of a database are looked for. It should have only one.
const MAX_KEYS: usize = 64;
/// How many objects are tried for a key.
const TRIED: usize = 16;
/// What to do if something is encrypted, but neither an identity nor recipients are given.
const NO_IDENTITY: &str = "the objects here are encrypted: to read them, pass the private key of one of their \
                           recipients with `--identity FILE`; a node that writes here needs the same `encrypt` in its \
                           node.yml as the others";

/// What to do if the identities open nothing.
const OTHER_IDENTITY: &str = "no key in the file of `--identity` opens the objects here, which are encrypted for other \
                              recipients: add the private key of one of them to that file";

impl EncryptedDestination {
    /// Finds the keys for the names of the `listed` objects: each object contains its own. The newest are asked first,
    /// and usually one key fits all.
    ///
    /// Objects for other recipients are an error only if no later ones of their database can be read. After the loss of
    /// a private key, a new cluster continues with a snapshot. If the listed `prefix` is that of many databases, one
    /// that can be read is enough: the others fail when they are used.
    pub(super) async fn learn(&self, listed: &[ListedObject], prefix: &str) -> Result<(), DestinationError> {
        // A node needs no more of what it cannot read than its name.
        if self.identities.is_none() && self.recipients.is_some() {
            return Ok(());
        }
        let mut unknown: BTreeMap<Batch, Vec<&str>> = BTreeMap::new();
        for object in listed {
            if let Stored::Foreign(_, batch) = self.names.read(&object.name) {
                unknown.entry(batch).or_default().push(&object.name);
            }
        }
        let mut locked = None;
        for (batch, objects) in unknown.iter().rev() {
            let action = || format!("read {}", batch.0);
            let identities = self.identities.as_ref().ok_or_else(|| self.locked(action(), NO_IDENTITY))?;
            let is_unknown = |stored: &&str| matches!(self.names.read(stored), Stored::Foreign(..));
            if !self.names.is_locked(batch) && self.names.keys(&batch.0).len() < MAX_KEYS {
                let tried = objects.iter().copied().filter(is_unknown).take(TRIED).collect();
                self.find_key(identities, batch.clone(), tried).await?;
            }
            if self.names.is_locked(batch) && !self.names.has_found_from(batch) {
                locked = Some(self.locked(action(), OTHER_IDENTITY));
            }
        }
        locked.filter(|_| prefix.contains("/@") || !self.names.has_found_any()).map_or(Ok(()), Err)
    }

    fn locked(&self, action: String, cause: &'static str) -> DestinationError {
        DestinationError::Locked { destination: self.inner.url().to_owned(), action, cause }
    }

    async fn find_key(
        &self,
        identities: &Identities,
        batch: Batch,
        objects: Vec<&str>,
    ) -> Result<(), DestinationError> {
        // One such object may be damaged, so the others are tried too.
        let mut newer = None;
        for stored in objects {
            let beginning = match self.inner.read(stored, 0, HEADER_BYTES as u64).await {
                Err(DestinationError::NotFound { .. }) => continue,
                read => read?,
            };
            match Opened::new(&beginning, Opener::Identities(identities)) {
                Ok(opened) => {
                    self.names.learn(batch, opened.names);
                    return Ok(());
                }
                Err(NotOpened::OtherRecipients) => {
                    self.names.lock_out(batch);
                    return Ok(());
                }
                Err(cause @ NotOpened::Newer) => newer = Some(self.refused(&format!("read {stored}"), cause)),
                Err(NotOpened::Damaged | NotOpened::OtherKey) => {}
            }
        }
        newer.map_or(Ok(()), Err)
    }

    /// Reads a part of the encrypted object `name`. `None` if it does not exist, or if nothing here could open it.
    pub(super) async fn read_opened(
        &self,
        name: &str,
        offset: u64,
        length: u64,
    ) -> Option<Result<Bytes, DestinationError>> {
        let opener = self.opener_of(name)?;
        for stored in self.names.candidates(name) {
            match self.read_encrypted(opener, &stored, offset, length).await {
                Err(DestinationError::NotFound { .. }) => {}
                read => return Some(read),
            }
        }
        None
    }

    async fn read_encrypted(
        &self,
        opener: Opener<'_>,
        stored: &str,
        offset: u64,
        length: u64,
    ) -> Result<Bytes, DestinationError> {
        let end = offset.saturating_add(length);
        let chunk = CHUNK_BYTES as u64;
        let (first, behind) = (offset / chunk, end.div_ceil(chunk).max(offset / chunk + 1));
        let (from, until) = (stored_chunk(first), stored_chunk(behind));
        let header = HEADER_BYTES as u64;
        let (beginning, sealed) = if first == 0 {
            let mut beginning = self.inner.read(stored, 0, until).await?;
            let sealed = beginning.split_off(beginning.len().min(HEADER_BYTES));
            (beginning, sealed)
        } else {
            let rest = self.inner.read(stored, from, until - from);
            future::try_join(self.inner.read(stored, 0, header), rest).await?
        };
        let refused = |cause: NotOpened| self.refused(&format!("read {stored}"), cause);
        let opened = Opened::new(&beginning, opener).map_err(refused)?;
        let is_end = (sealed.len() as u64) < until - from;
        let content = opened.read(first, &sealed, is_end);
        let content = Bytes::from(content.ok_or_else(|| self.refused(&format!("read {stored}"), "it is damaged"))?);
        let within = |at: u64| usize::try_from(at - first * chunk).unwrap_or(usize::MAX).min(content.len());
        Ok(content.slice(within(offset)..within(end)))
    }
}
