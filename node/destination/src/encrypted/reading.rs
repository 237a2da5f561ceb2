//! Reading encrypted objects.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future, stream};
use seawall_encryption::{CHUNK_BYTES, HEADER_BYTES, Identities, NotOpened, Opened, Opener, stored_chunk};

use super::names::{History, history_of};
use super::{EncryptedDestination, Unknown};
use crate::DestinationError;

/// How many histories are searched for their keys at a time.
const AT_ONCE: usize = 8;

/// What to do if something is encrypted, but neither an identity nor recipients are given.
const NO_IDENTITY: &str = "the objects here are encrypted: to read them, pass the private key of one of their \
                           recipients with `--identity FILE`; a node that writes here needs the same `encrypt` in its \
                           node.yml as the others";

/// What to do if the identities open nothing.
const OTHER_IDENTITY: &str = "no key in the file of `--identity` opens the objects here, which are encrypted for other \
                              recipients: add the private key of one of them to that file";

impl EncryptedDestination {
    /// Finds the keys for the names of histories: each object contains that of its history. Returns whether it looked
    /// for any.
    ///
    /// A history for other recipients is an error only if no later one of its database can be read. After the loss of a
    /// private key, a new cluster continues next to it. If the listed `prefix` is that of many databases, one that can
    /// be read is enough: the others fail when they are used.
    pub(super) async fn learn(&self, unknown: Unknown, prefix: &str) -> Result<bool, DestinationError> {
        let Some((first, _)) = unknown.first_key_value() else { return Ok(false) };
        let identities = match &self.identities {
            Some(identities) => identities,
            // A node needs no more of another cluster's history than its name.
            None if self.recipients.is_some() => return Ok(false),
            None => return Err(self.locked(format!("read {}", first.0), NO_IDENTITY)),
        };
        let histories: Vec<History> = unknown.keys().cloned().collect();
        let new: Vec<_> = unknown.into_iter().filter(|(history, _)| !self.names.is_locked(history)).collect();
        let has_new = !new.is_empty();
        let finding = new.into_iter().map(|(history, objects)| self.find_key(identities, history, objects));
        stream::iter(finding).buffer_unordered(AT_ONCE).try_collect::<()>().await?;
        if !prefix.contains("/@") && self.names.has_found_any() {
            return Ok(has_new);
        }
        match histories.iter().find(|history| self.names.is_locked(history) && !self.names.has_found_later(history)) {
            Some((database, lineage)) => Err(self.locked(format!("read {database}/@{lineage}"), OTHER_IDENTITY)),
            None => Ok(has_new),
        }
    }

    fn locked(&self, action: String, cause: &'static str) -> DestinationError {
        DestinationError::Locked { destination: self.inner.url().to_owned(), action, cause }
    }

    async fn find_key(
        &self,
        identities: &Identities,
        history: History,
        objects: Vec<String>,
    ) -> Result<(), DestinationError> {
        // One such object may be damaged, so the others are tried too.
        let mut newer = None;
        for stored in objects {
            let beginning = match self.inner.read(&stored, 0, HEADER_BYTES as u64).await {
                Err(DestinationError::NotFound { .. }) => continue,
                read => read?,
            };
            match Opened::new(&beginning, Opener::Identities(identities)) {
                Ok(opened) => {
                    self.names.learn(history, opened.names);
                    return Ok(());
                }
                Err(NotOpened::OtherRecipients) => {
                    self.names.lock_out(history);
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
        if history_of(name).is_some_and(|history| self.names.is_locked(&history)) {
            return Some(Err(self.refused(&format!("read {name}"), NotOpened::OtherRecipients)));
        }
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
