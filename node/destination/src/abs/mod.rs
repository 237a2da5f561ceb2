//! Azure Blob Storage.

mod error;
mod options;
mod store;
mod upload;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload};
use seawall_host::time;
use seawall_host::time::UnixMillis;
use tokio::sync::OnceCell;

use super::kind::Kind;
use super::parts::{self, Content};
use super::remote_store::{self, Page, RemoteStore, StoreDestination};
use super::{Creation, DestinationError, ListedObject};
use error::Answer;
use options::AzureOptions;
use store::Store;

/// Containers of Azure Blob Storage.
pub(super) const KIND: Kind = Kind {
    schemes: &["abs"],
    form: "abs://[ACCOUNT@]CONTAINER[/PREFIX]",
    // It is the account.
    shows_user: true,
    options: options::OPTIONS,
    open: |settings| Ok(Arc::new(StoreDestination::new(AzureStore::new(AzureOptions::read(settings)?)))),
};

/// Larger objects are created from blocks of this size, in bytes. Memory holds one at a time.
const BLOCK_BYTES: u64 = 8 << 20;

/// An upload that is slower than this is given up, in bytes a second.
const SLOWEST: u64 = 32 << 10;

/// Stores objects as blobs in a container, below a prefix.
///
/// The first call connects. Objects are created with `If-None-Match: *`, including those made of blocks. The store
/// deletes the blocks of an unfinished upload after a week.
struct AzureStore {
    options: AzureOptions,
    store: OnceCell<Store>,
}

impl AzureStore {
    fn new(options: AzureOptions) -> Self {
        Self { options, store: OnceCell::new() }
    }

    async fn store(&self) -> Result<&Store, DestinationError> {
        self.store
            .get_or_try_init(|| Store::connect(&self.options))
            .await
            .map_err(|cause| self.refused("connect", "", cause))
    }

    fn path(&self, action: &str, name: &str) -> Result<Path, DestinationError> {
        Path::parse(format!("{}{name}", self.options.prefix))
            .map_err(|_| self.refused(action, name, "this is not a valid name for an object"))
    }

    fn failed(&self, action: &str, name: &str, error: &object_store::Error) -> DestinationError {
        Answer::from_library(error).describe(&self.options, action, name)
    }

    /// Waits for an answer, for as long as it may take to send this many bytes.
    async fn in_time<T>(
        &self,
        action: &str,
        name: &str,
        bytes: u64,
        answer: impl Future<Output = T>,
    ) -> Result<T, DestinationError> {
        let timeout = self.options.timeout + Duration::from_secs(bytes / SLOWEST);
        let late = |_| self.unavailable(action, name, format!("{} did not answer in time", self.options.endpoint));
        time::timeout(timeout, answer).await.map_err(late)
    }
}

/// The part of a prefix that all stores interpret the same way.
fn plain(prefix: &str) -> &str {
    let fine = |c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '-' | '_' | '.' | '@' | ':');
    prefix.split_once(|c| !fine(c)).map_or(prefix, |(plain, _)| plain)
}

#[async_trait]
impl RemoteStore for AzureStore {
    fn url(&self) -> &str {
        &self.options.url
    }

    fn endpoint(&self) -> Option<&str> {
        Some(&self.options.endpoint)
    }

    fn timeout(&self) -> Duration {
        self.options.timeout
    }

    fn most_bytes(&self) -> u64 {
        BLOCK_BYTES
    }

    fn part_bytes(&self, size_hint: Option<u64>) -> u64 {
        upload::block_bytes(size_hint)
    }

    async fn put(&self, name: &str, parts: Vec<Bytes>, _conditional: bool) -> Result<Creation, DestinationError> {
        let path = self.path("create", name)?;
        let options = PutOptions { mode: PutMode::Create, ..PutOptions::default() };
        let bytes = parts::length(&parts);
        let payload: PutPayload = parts.into_iter().collect();
        let asked = self.store().await?.library.put_opts(&path, payload, options);
        match self.in_time("create", name, bytes, asked).await? {
            Ok(_) => Ok(Creation::Created),
            Err(object_store::Error::AlreadyExists { .. }) => Ok(Creation::AlreadyExists),
            Err(error) => Err(self.failed("create", name, &error)),
        }
    }

    async fn exists(&self, name: &str) -> Result<bool, DestinationError> {
        let path = self.path("look for", name)?;
        let asked = self.store().await?.library.head(&path);
        match self.in_time("look for", name, 0, asked).await? {
            Ok(_) => Ok(true),
            // Without a body, the answer does not say whether the container is missing. The next request will.
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(self.failed("look for", name, &error)),
        }
    }

    async fn upload(&self, name: &str, content: Content, _conditional: bool) -> Result<Creation, DestinationError> {
        self.upload_blocks(name, content).await
    }

    async fn get(&self, name: &str, range: Range<u64>) -> Result<Option<remote_store::Answer<'_>>, DestinationError> {
        let path = self.path("read", name)?;
        let options = GetOptions { range: Some(GetRange::Bounded(range)), ..GetOptions::default() };
        let asked = self.store().await?.library.get_opts(&path, options);
        let answer = match self.in_time("read", name, 0, asked).await? {
            Ok(answer) => answer,
            Err(error) => {
                let answer = Answer::from_library(&error);
                // The range begins at the object's end, or beyond.
                if answer.range_is_beyond {
                    return Ok(None);
                }
                return Err(answer.describe(&self.options, "read", name));
            }
        };
        let name = name.to_owned();
        let pieces = answer.into_stream();
        Ok(Some(pieces.map(move |piece| piece.map_err(|error| self.failed("read", &name, &error))).boxed()))
    }

    async fn page(&self, prefix: &str, token: Option<&str>) -> Result<Page, DestinationError> {
        let whole = format!("{}{prefix}", self.options.prefix);
        let wanted = Some(plain(&whole)).filter(|plain| !plain.is_empty());
        let mut objects = Vec::new();
        // The library leaves out an object whose name is the prefix itself.
        if token.is_none() && wanted == Some(&whole) && !prefix.is_empty() && !prefix.ends_with('/') {
            let path = self.path("list", prefix)?;
            let asked = self.store().await?.library.head(&path);
            match self.in_time("list", prefix, 0, asked).await? {
                Ok(object) => objects.push(listed(prefix, &object)),
                Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed("list", prefix, &error)),
            }
        }
        let options = PaginatedListOptions { page_token: token.map(str::to_owned), ..PaginatedListOptions::default() };
        let asked = self.store().await?.library.list_paginated(wanted, options);
        let page =
            self.in_time("list", prefix, 0, asked).await?.map_err(|error| self.failed("list", prefix, &error))?;
        objects.extend(page.result.objects.into_iter().filter_map(|object| {
            let name = object.location.as_ref().strip_prefix(&self.options.prefix)?;
            name.starts_with(prefix).then(|| listed(name, &object))
        }));
        Ok(Page { objects, next: page.page_token })
    }

    async fn remove(&self, name: &str) -> Result<(), DestinationError> {
        let path = self.path("delete", name)?;
        let asked = self.store().await?.delete(&path);
        let answered = self.in_time("delete", name, 0, asked).await?;
        answered.map_err(|answer| answer.describe(&self.options, "delete", name))
    }
}

fn listed(name: &str, object: &object_store::ObjectMeta) -> ListedObject {
    let modified = Some(UnixMillis(object.last_modified.timestamp_millis()));
    ListedObject { name: name.to_owned(), size: object.size, modified }
}
