//! Encrypts everything that is created at a destination, and decrypts it for those who have an identity.

mod digests;
mod names;
mod reading;
mod sealing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use seawall_encryption::{Access, Identities, NameKey, NotOpened, Opener, Recipients, content_size, stored_size};
use seawall_proto::database_name::DatabaseName;

pub use self::digests::{Pace, Sealed};
pub use self::names::AgreedKeys;
use self::names::{Names, Stored, digest_of, is_public, is_shared, stored_prefix};
use self::sealing::{seal, seal_streaming};
use super::{ByteStream, Creation, Destination, DestinationError, ListedObject};

/// A destination with encryption.
///
/// With recipients, every new object is encrypted for them. Writing needs no identity, so somebody who takes over a
/// node cannot read the history. Nodes verify objects by their digests. With the key of its names, they can read its
/// page hashes.
pub struct EncryptedDestination {
    inner: Arc<dyn Destination>,
    recipients: Option<Recipients>,
    identities: Option<Identities>,
    names: Names,
    /// The digests of uploads that failed, as far as is known, but may have arrived.
    unanswered: Mutex<BTreeMap<String, String>>,
    told_of_plain: AtomicBool,
}

impl EncryptedDestination {
    /// For nodes: encrypts for `recipients`, or writes plain text if there are none.
    pub fn to_write(inner: Arc<dyn Destination>, recipients: Option<Recipients>) -> Self {
        Self {
            inner,
            recipients,
            identities: None,
            names: Names::default(),
            unanswered: Mutex::default(),
            told_of_plain: AtomicBool::new(false),
        }
    }

    /// For readers: decrypts with `identities`, if there are any.
    pub fn to_read(inner: Arc<dyn Destination>, identities: Option<Identities>) -> Self {
        Self { identities, ..Self::to_write(inner, None) }
    }

    /// Sets the source of the keys for names. The cluster must agree on a key for each database before it creates any
    /// objects of it.
    pub fn agree(&self, keys: AgreedKeys) {
        self.names.agree(keys);
    }

    /// The public keys that new objects are encrypted for.
    pub fn recipients(&self) -> Vec<String> {
        self.recipients.as_ref().map(Recipients::keys).unwrap_or_default()
    }

    /// The same place, as a node sees it that has this `key` for all names.
    #[must_use]
    pub fn with_key(&self, key: NameKey) -> Self {
        let told_of_plain = AtomicBool::new(true);
        let keyed = Self { told_of_plain, ..Self::to_write(Arc::clone(&self.inner), self.recipients.clone()) };
        keyed.agree(Box::new(move |_| Some(key)));
        keyed
    }

    /// Who may open the new object `name`.
    fn access_to(&self, name: &str) -> Result<Access, DestinationError> {
        let key = self.names.key_of(name).map_err(|cause| self.unavailable(&format!("create {name}"), cause))?;
        Ok(key.filter(|_| is_shared(name)).map_or(Access::Private(key), Access::Shared))
    }

    /// What this side can open the object `name` with.
    fn opener_of(&self, name: &str) -> Option<Opener<'_>> {
        let key = || self.names.key_of(name).ok()?.filter(|_| is_shared(name)).map(Opener::NameKey);
        self.identities.as_ref().map(Opener::Identities).or_else(key)
    }

    fn refused(&self, action: &str, cause: impl ToString) -> DestinationError {
        let (destination, action) = (self.inner.url().to_owned(), action.to_owned());
        DestinationError::Refused { destination, action, cause: cause.to_string() }
    }

    fn unavailable(&self, action: &str, cause: impl ToString) -> DestinationError {
        let (destination, action) = (self.inner.url().to_owned(), action.to_owned());
        DestinationError::Unavailable { destination, action, cause: cause.to_string() }
    }

    fn stored(&self, name: &str) -> Result<String, DestinationError> {
        self.names.stored(name).map_err(|cause| self.unavailable(&format!("find {name}"), cause))
    }

    /// An object as readers see it, and whether it is encrypted.
    fn shown(&self, object: ListedObject) -> Option<(ListedObject, bool)> {
        match self.names.read(&object.name) {
            Stored::Digest => None,
            Stored::Plain => {
                self.warn_of_plaintext(&object.name);
                Some((object, false))
            }
            Stored::Encrypted(name) | Stored::Foreign(name, _) => {
                Some((ListedObject { name, size: content_size(object.size), ..object }, true))
            }
        }
    }

    fn warn_of_plaintext(&self, name: &str) {
        if self.recipients.is_some() && name.ends_with(".seg") && !self.told_of_plain.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                destination = self.inner.url(),
                object = name,
                "objects from before `encrypt` was configured stay here in plain text until they expire; to get rid \
                 of them now, give the destination another prefix, and delete them"
            );
        }
    }
}

#[async_trait]
impl Destination for EncryptedDestination {
    fn url(&self) -> &str {
        self.inner.url()
    }

    fn endpoint(&self) -> Option<&str> {
        self.inner.endpoint()
    }

    async fn probe(&self) -> Result<(), DestinationError> {
        self.inner.probe().await
    }

    fn creates_conditionally(&self) -> bool {
        self.inner.creates_conditionally()
    }

    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<Creation, DestinationError> {
        let Some(recipients) = self.recipients.as_ref().filter(|_| !is_public(name)) else {
            return self.inner.create(name, parts).await;
        };
        let (access, stored) = (self.access_to(name)?, self.stored(name)?);
        let (content, digest) = seal(recipients.clone(), access, parts)
            .await
            .map_err(|cause| self.unavailable(&format!("encrypt {name}"), cause))?;
        let created = self.inner.create(&stored, content).await;
        self.finish(&stored, created, Some(digest)).await
    }

    async fn create_streaming(
        &self,
        name: &str,
        size_hint: Option<u64>,
        content: ByteStream,
    ) -> Result<Creation, DestinationError> {
        let Some(recipients) = &self.recipients else {
            return self.inner.create_streaming(name, size_hint, content).await;
        };
        let (access, stored) = (self.access_to(name)?, self.stored(name)?);
        let (content, digest) = seal_streaming(recipients, access, content)
            .map_err(|cause| self.unavailable(&format!("encrypt {name}"), cause))?;
        let created = self.inner.create_streaming(&stored, size_hint.map(stored_size), content).await;
        let digest = digest.lock().take();
        self.finish(&stored, created, digest).await
    }

    async fn read(&self, name: &str, offset: u64, length: u64) -> Result<Bytes, DestinationError> {
        if is_public(name) {
            return self.inner.read(name, offset, length).await;
        }
        if let Some(read) = self.read_opened(name, offset, length).await {
            return read;
        }
        // It may be older than the encryption.
        match self.inner.read(name, offset, length).await {
            Err(error @ DestinationError::NotFound { .. })
                if self.identities.is_some() && self.names.candidates(name).is_empty() =>
            {
                // Listing the object finds the key for its name.
                self.list(name).await?;
                self.read_opened(name, offset, length).await.unwrap_or(Err(error))
            }
            Err(error @ DestinationError::NotFound { .. }) if self.recipients.is_some() => {
                // Nodes cannot read it: does it exist?
                match self.inner.read(&self.stored(name)?, 0, 1).await {
                    Ok(_) => Err(self.refused(&format!("read {name}"), NotOpened::OtherKey)),
                    Err(DestinationError::NotFound { .. }) => Err(error),
                    Err(error) => Err(error),
                }
            }
            read => read,
        }
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, DestinationError> {
        let listed = self.inner.list(stored_prefix(prefix)).await?;
        self.learn(&listed, prefix).await?;
        let mut shown: Vec<_> = listed.into_iter().filter_map(|object| self.shown(object)).collect();
        shown.retain(|(object, _)| object.name.starts_with(prefix));
        // If an object exists both encrypted and in plain text, the encrypted one counts.
        shown.sort_by(|one, other| (&one.0.name, other.1).cmp(&(&other.0.name, one.1)));
        shown.dedup_by(|next, kept| next.0.name == kept.0.name);
        Ok(shown.into_iter().map(|(object, _)| object).collect())
    }

    /// Does not look for the keys of names, so their checksums may be meaningless.
    async fn visit(&self, prefix: &str, see: &mut (dyn FnMut(ListedObject) + Send)) -> Result<(), DestinationError> {
        let mut show = |object: ListedObject| {
            if let Some((object, _)) = self.shown(object).filter(|(object, _)| object.name.starts_with(prefix)) {
                see(object);
            }
        };
        self.inner.visit(stored_prefix(prefix), &mut show).await
    }

    fn name_key(&self, database: &DatabaseName) -> Option<NameKey> {
        self.names.keys(database).first().copied()
    }

    fn is_listing_free(&self) -> bool {
        self.inner.is_listing_free()
    }

    fn mark_used(&self) {
        self.inner.mark_used();
    }

    fn encryption(&self) -> Option<&EncryptedDestination> {
        self.recipients.is_some().then_some(self)
    }

    fn as_stored(&self) -> Option<&dyn Destination> {
        Some(&*self.inner)
    }

    async fn delete(&self, name: &str) -> Result<(), DestinationError> {
        if self.recipients.is_some() {
            let stored = self.stored(name)?;
            // The digest first: if this is interrupted, an object without a digest is left, which the next upload
            // replaces.
            self.inner.delete(&digest_of(&stored)).await?;
            self.inner.delete(&stored).await?;
            self.names.forget(name);
        }
        self.inner.delete(name).await
    }
}
