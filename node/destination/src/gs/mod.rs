//! Google Cloud Storage, through its JSON API.

mod client;
mod credentials;
mod error;
mod options;
mod upload;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use http::header::RANGE;
use reqwest::Method;
use seawall_host::time::UnixMillis;
use serde::Deserialize;
use tokio::sync::OnceCell;

use super::http_client::NoAnswer;
use super::kind::Kind;
use super::parts::Content;
use super::remote_store::{Answer, Page, RemoteStore, StoreDestination};
use super::{Creation, DestinationError, ListedObject};
use client::StoreClient;
use error::Failure;
use options::GoogleOptions;

/// Buckets of Google Cloud Storage.
pub(super) const KIND: Kind = Kind {
    schemes: &["gs"],
    form: "gs://BUCKET[/PREFIX]",
    shows_user: false,
    options: options::OPTIONS,
    open: |settings| Ok(Arc::new(StoreDestination::new(GoogleStore::new(GoogleOptions::read(settings)?)))),
};

/// Larger objects are uploaded in chunks of this size, in bytes. The API wants a multiple of 256 KiB. Memory holds two.
const CHUNK_BYTES: u64 = 8 << 20;
/// The longest page of a listing, in bytes.
const MAX_PAGE_BYTES: u64 = 64 << 20;

/// Stores objects in a bucket, below a prefix.
///
/// The first call connects. Objects are created with `ifGenerationMatch=0`, large ones by resumable uploads, which
/// continue after a broken connection.
struct GoogleStore {
    options: GoogleOptions,
    client: OnceCell<Arc<StoreClient>>,
}

/// A page of a listing.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Listing {
    #[serde(default)]
    items: Vec<Item>,
    next_page_token: Option<String>,
}

#[derive(Deserialize)]
struct Item {
    name: String,
    /// A number, which may be written as a string.
    #[serde(default)]
    size: serde_json::Value,
    /// RFC 3339, in UTC.
    updated: Option<String>,
}

impl GoogleStore {
    fn new(options: GoogleOptions) -> Self {
        Self { options, client: OnceCell::new() }
    }

    async fn client(&self, action: &str, name: &str) -> Result<&Arc<StoreClient>, DestinationError> {
        let made = self.client.get_or_try_init(|| async { StoreClient::new(&self.options).await.map(Arc::new) });
        made.await.map_err(|failure| self.failed(action, name, &failure))
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.options.prefix)
    }

    fn failed(&self, action: &str, name: &str, failure: &Failure) -> DestinationError {
        failure.describe(&self.options, action, name)
    }
}

#[async_trait]
impl RemoteStore for GoogleStore {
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
        CHUNK_BYTES
    }

    fn part_bytes(&self, _size_hint: Option<u64>) -> u64 {
        CHUNK_BYTES
    }

    async fn exists(&self, name: &str) -> Result<bool, DestinationError> {
        let client = self.client("look for", name).await?;
        let mut url = client.objects(Some(&self.key(name)));
        url.query_pairs_mut().append_pair("fields", "name");
        match client.ask(Method::GET, url, 0, |request| request).await {
            Ok(_) => Ok(true),
            Err(failure) => match self.failed("look for", name, &failure) {
                DestinationError::NotFound { .. } => Ok(false),
                other => Err(other),
            },
        }
    }
    async fn put(&self, name: &str, parts: Vec<Bytes>, _conditional: bool) -> Result<Creation, DestinationError> {
        self.put_object(name, parts).await
    }

    async fn upload(&self, name: &str, content: Content, _conditional: bool) -> Result<Creation, DestinationError> {
        self.upload_chunks(name, content).await
    }

    async fn get(&self, name: &str, range: Range<u64>) -> Result<Option<Answer<'_>>, DestinationError> {
        let client = self.client("read", name).await?;
        let mut url = client.objects(Some(&self.key(name)));
        url.query_pairs_mut().append_pair("alt", "media");
        let bytes = format!("bytes={}-{}", range.start, range.end - 1);
        let response = match client.ask(Method::GET, url, 0, |request| request.header(RANGE, &bytes)).await {
            Ok(response) => response,
            // The range begins at the object's end, or beyond.
            Err(failure) if failure.status() == Some(416) => return Ok(None),
            Err(failure) => return Err(self.failed("read", name, &failure)),
        };
        if range.start > 0 && response.status().as_u16() != 206 {
            let failure = Failure::Nonsense("the whole object instead of a range".to_owned());
            return Err(self.failed("read", name, &failure));
        }
        let name = name.to_owned();
        let pieces = response.bytes_stream();
        Ok(Some(
            pieces
                .map(move |piece| piece.map_err(|error| self.failed("read", &name, &NoAnswer::from(error).into())))
                .boxed(),
        ))
    }

    async fn page(&self, prefix: &str, token: Option<&str>) -> Result<Page, DestinationError> {
        let client = self.client("list", prefix).await?;
        let mut url = client.objects(None);
        url.query_pairs_mut()
            .append_pair("prefix", &self.key(prefix))
            .append_pair("maxResults", "1000")
            .append_pair("fields", "items(name,size,updated),nextPageToken")
            .extend_pairs(token.map(|token| ("pageToken", token)));
        let listing = async {
            let response = client.ask(Method::GET, url, 0, |request| request).await?;
            let body = client.http.body(response, MAX_PAGE_BYTES).await?;
            serde_json::from_slice::<Listing>(&body)
                .map_err(|error| Failure::Nonsense(format!("with an invalid listing ({error})")))
        };
        let listing = listing.await.map_err(|failure| self.failed("list", prefix, &failure))?;
        let listed = |item: &Item| {
            let name = item.name.strip_prefix(&self.options.prefix)?.to_owned();
            Some(ListedObject {
                name,
                size: item.size.as_u64().or_else(|| item.size.as_str()?.parse().ok()).unwrap_or(0),
                modified: item.updated.as_deref().and_then(|time| UnixMillis::of(humantime::parse_rfc3339(time).ok()?)),
            })
        };
        let next = listing.next_page_token.filter(|token| !token.is_empty());
        Ok(Page { objects: listing.items.iter().filter_map(listed).collect(), next })
    }

    async fn remove(&self, name: &str) -> Result<(), DestinationError> {
        let client = self.client("delete", name).await?;
        let url = client.objects(Some(&self.key(name)));
        let asked = client.ask(Method::DELETE, url, 0, |request| request);
        asked.await.map(drop).map_err(|failure| self.failed("delete", name, &failure))
    }
}
