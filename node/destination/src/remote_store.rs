//! What destinations with an API have in common: probing, existence checks, bounded reads, and listings in pages.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use seawall_host::time;

use super::parts::{self, Content};
use super::{ByteStream, Creation, Destination, DestinationError, ListedObject, probe};

/// How many objects of one database a listing may hold in memory: more than it has after years without retention.
const MAX_LISTED: usize = 4_000_000;
/// How many pages a listing may have.
const MAX_PAGES: usize = 1_000_000;

/// The requests that a store supports. [`StoreDestination`] turns it into a destination.
#[async_trait]
pub(super) trait RemoteStore: Send + Sync + 'static {
    /// Its URL for display, without secrets.
    fn url(&self) -> &str;
    /// As [`Destination::endpoint`].
    fn endpoint(&self) -> Option<&str> {
        None
    }
    /// How long a request may make no progress.
    fn timeout(&self) -> Duration;
    /// The most bytes that [`RemoteStore::put`] takes.
    fn most_bytes(&self) -> u64 {
        u64::MAX
    }
    /// Content that is shorter than this many bytes is sent in one request.
    fn part_bytes(&self, _size_hint: Option<u64>) -> u64 {
        1 << 20
    }
    /// Whether an object exists.
    async fn exists(&self, name: &str) -> Result<bool, DestinationError>;
    /// Creates an object in one request; if `conditional`, only if none of that name exists.
    async fn put(&self, name: &str, parts: Vec<Bytes>, conditional: bool) -> Result<Creation, DestinationError>;
    /// The same for a probe: a store that refuses conditions counts as one that ignores them.
    async fn try_put(&self, name: &str) -> Result<Creation, DestinationError> {
        self.put(name, Vec::new(), true).await
    }
    /// Creates an object that is too large for one request. If that fails, nothing is left behind.
    async fn upload(&self, name: &str, content: Content, conditional: bool) -> Result<Creation, DestinationError>;
    /// Reads a range of an object, which is not empty. `None` if it begins at the object's end, or beyond.
    async fn get(&self, name: &str, range: Range<u64>) -> Result<Option<Answer<'_>>, DestinationError>;
    /// A page of the objects whose names begin with `prefix`: the first, or the one that `token` stands for.
    async fn page(&self, prefix: &str, token: Option<&str>) -> Result<Page, DestinationError>;
    /// Deletes an object.
    async fn remove(&self, name: &str) -> Result<(), DestinationError>;

    /// An error that may go away by itself.
    fn unavailable(&self, action: &str, name: &str, cause: impl Display) -> DestinationError {
        let (destination, action) = (self.url().to_owned(), format!("{action} {name}"));
        DestinationError::Unavailable { destination, action, cause: cause.to_string() }
    }
    /// An error that stays until an operator changes something.
    fn refused(&self, action: &str, name: &str, cause: impl Display) -> DestinationError {
        let (destination, action) = (self.url().to_owned(), format!("{action} {name}"));
        DestinationError::Refused { destination, action, cause: cause.to_string() }
    }
}

/// The body of an answer as it arrives.
pub(super) type Answer<'a> = BoxStream<'a, Result<Bytes, DestinationError>>;

/// A page of a listing.
pub(super) struct Page {
    /// The objects, in any order.
    pub(super) objects: Vec<ListedObject>,
    /// The token of the next page, if there is one.
    pub(super) next: Option<String>,
}

/// A store as a destination.
///
/// It creates objects on the condition that none of that name exists. If a store ignores conditions (see
/// [`Destination::probe`]), it checks first, and another object may be created between check and upload.
pub(super) struct StoreDestination<S> {
    store: S,
    conditional: AtomicBool,
}

impl<S: RemoteStore> StoreDestination<S> {
    pub(super) fn new(store: S) -> Self {
        Self { store, conditional: AtomicBool::new(true) }
    }

    async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<Creation, DestinationError> {
        let conditional = self.creates_conditionally();
        if !conditional && self.store.exists(name).await? {
            return Ok(Creation::AlreadyExists);
        }
        self.store.put(name, parts, conditional).await
    }
}

#[async_trait]
impl<S: RemoteStore> Destination for StoreDestination<S> {
    fn url(&self) -> &str {
        self.store.url()
    }

    fn endpoint(&self) -> Option<&str> {
        self.store.endpoint()
    }

    async fn probe(&self) -> Result<(), DestinationError> {
        let name = probe::name();
        let conditional =
            probe::creates_once(self, &name, self.store.try_put(&name), self.store.try_put(&name)).await?;
        self.conditional.store(conditional, Ordering::Relaxed);
        if !conditional {
            tracing::warn!(
                destination = self.store.url(),
                "this store does not support conditional creation: each upload takes one more request, a deposed \
                     leader may replace an object with another one of the same state, and two machines that take over \
                     a database at the same moment may not notice each other"
            );
        }
        Ok(())
    }

    fn creates_conditionally(&self) -> bool {
        self.conditional.load(Ordering::Relaxed)
    }

    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<Creation, DestinationError> {
        let length = parts::length(&parts);
        if length > self.store.most_bytes() {
            return self.create_streaming(name, Some(length), stream::iter(parts.into_iter().map(Ok)).boxed()).await;
        }
        self.put(name, parts).await
    }

    async fn create_streaming(
        &self,
        name: &str,
        size_hint: Option<u64>,
        content: ByteStream,
    ) -> Result<Creation, DestinationError> {
        let mut content = Content::new(content, size_hint, self.store.url(), name);
        if let Some(whole) = content.whole(self.store.part_bytes(size_hint)).await? {
            return self.put(name, whole).await;
        }
        // Check first: otherwise a large upload learns only at its end that the object exists.
        if self.store.exists(name).await? {
            return Ok(Creation::AlreadyExists);
        }
        self.store.upload(name, content, self.creates_conditionally()).await
    }

    async fn read(&self, name: &str, offset: u64, length: u64) -> Result<Bytes, DestinationError> {
        // Stores use signed offsets.
        let end = offset.saturating_add(length).min(i64::MAX as u64);
        if offset >= end {
            return Ok(Bytes::new());
        }
        let Some(mut answer) = self.store.get(name, offset..end).await? else { return Ok(Bytes::new()) };
        let mut pieces = Vec::new();
        let mut received = 0_u64;
        loop {
            let late = |_| self.store.unavailable("read", name, "it did not answer in time");
            let Some(piece) = time::timeout(self.store.timeout(), answer.next()).await.map_err(late)? else {
                return Ok(parts::join(pieces));
            };
            let piece = piece?;
            received += piece.len() as u64;
            if received > length {
                return Err(self.store.unavailable("read", name, "it returned more bytes than requested"));
            }
            pieces.push(piece);
        }
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, DestinationError> {
        let mut found = Vec::new();
        self.pages(prefix, MAX_LISTED, &mut |object| found.push(object)).await?;
        found.sort();
        Ok(found)
    }

    async fn visit(&self, prefix: &str, see: &mut (dyn FnMut(ListedObject) + Send)) -> Result<(), DestinationError> {
        self.pages(prefix, usize::MAX, see).await
    }

    async fn delete(&self, name: &str) -> Result<(), DestinationError> {
        match self.store.remove(name).await {
            Err(DestinationError::NotFound { .. }) => Ok(()),
            other => other,
        }
    }
}

impl<S: RemoteStore> StoreDestination<S> {
    /// Passes `see` all objects, page by page. Fails if there are more than `most`.
    async fn pages(
        &self,
        prefix: &str,
        most: usize,
        see: &mut (dyn FnMut(ListedObject) + Send),
    ) -> Result<(), DestinationError> {
        let (mut tokens, mut listed) = (BTreeSet::new(), 0usize);
        let mut token: Option<String> = None;
        loop {
            let page = self.store.page(prefix, token.as_deref()).await?;
            listed = listed.saturating_add(page.objects.len());
            if listed > most {
                return Err(self.store.refused("list", prefix, format!("it has more than {most} objects")));
            }
            page.objects.into_iter().for_each(&mut *see);
            token = page.next;
            let Some(next) = &token else { return Ok(()) };
            if tokens.len() >= MAX_PAGES || !tokens.insert(next.clone()) {
                return Err(self.store.unavailable("list", prefix, "its listing does not end"));
            }
        }
    }
}

/// The innermost cause of an error: the errors around it say little.
pub(super) fn innermost(error: &dyn std::error::Error) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}
