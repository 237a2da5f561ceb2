//! S3 and compatible stores.

mod body;
mod client;
mod error;
mod options;
mod upload;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use aws_sdk_s3::Client;
use aws_sdk_s3::config::Builder;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_s3::operation::put_object::PutObjectError;
use aws_sdk_s3::types::{Object, ServerSideEncryption, StorageClass};
use bytes::Bytes;
use futures::{StreamExt, stream};
use seawall_host::time::UnixMillis;
use tokio::sync::OnceCell;

use super::kind::Kind;
use super::parts::{self, Content};
use super::remote_store::{Answer, Page, RemoteStore, StoreDestination};
use super::{Creation, DestinationError, ListedObject};
use options::{Encryption, S3Options};

/// Buckets of S3 and compatible stores.
pub(super) const KIND: Kind = Kind {
    schemes: &["s3"],
    form: "s3://BUCKET[/PREFIX]",
    // It would be the id of an access key.
    shows_user: false,
    options: options::OPTIONS,
    open: |settings| Ok(Arc::new(StoreDestination::new(S3Store::new(S3Options::read(settings)?)))),
};

/// Larger objects are created by multipart upload, in bytes.
const SINGLE_PUT_BYTES: u64 = 64 << 20;

/// Stores objects in a bucket, below a prefix.
///
/// The first call connects. The SDK retries little, because callers retry as well. Objects are created with
/// `If-None-Match: *`.
struct S3Store {
    options: S3Options,
    client: OnceCell<Client>,
}

impl S3Store {
    fn new(options: S3Options) -> Self {
        Self { options, client: OnceCell::new() }
    }

    async fn client(&self) -> Result<&Client, DestinationError> {
        let connected = self.client.get_or_try_init(|| client::connect(&self.options)).await;
        connected.map_err(|cause| self.refused("connect", "", cause))
    }

    /// The key with which the store encrypts without keeping it, as requests carry it: algorithm, key, MD5.
    fn customer_key(&self) -> (Option<String>, Option<String>, Option<String>) {
        match &self.options.encryption {
            Some(Encryption::Customer { key, md5 }) => {
                (Some("AES256".to_owned()), Some(key.reveal().to_owned()), Some(md5.clone()))
            }
            _ => (None, None, None),
        }
    }

    /// How the store encrypts with its own keys: algorithm and key id.
    fn store_encryption(&self) -> (Option<ServerSideEncryption>, Option<String>) {
        match &self.options.encryption {
            Some(Encryption::Store { sse, kms_key_id }) => (Some(sse.as_str().into()), kms_key_id.clone()),
            _ => (None, None),
        }
    }

    /// The client's settings for a request that sends this many bytes.
    fn timeout_for(&self, bytes: u64) -> Builder {
        Builder::new().timeout_config(client::timeouts(&self.options, bytes))
    }

    fn storage_class(&self) -> Option<StorageClass> {
        self.options.storage_class.as_deref().map(StorageClass::from)
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.options.prefix)
    }

    fn failed<E>(&self, action: &str, name: &str, error: &SdkError<E>) -> DestinationError
    where
        E: std::error::Error + ProvideErrorMetadata + 'static,
    {
        error::describe(&self.options, action, name, error)
    }

    async fn put_object(
        &self,
        name: &str,
        parts: Vec<Bytes>,
        conditional: bool,
    ) -> Result<Result<(), SdkError<PutObjectError>>, DestinationError> {
        let (algorithm, key, md5) = self.customer_key();
        let (sse, kms_key_id) = self.store_encryption();
        let timeout = self.timeout_for(parts::length(&parts));
        let request = self
            .client()
            .await?
            .put_object()
            .set_storage_class(self.storage_class())
            .set_server_side_encryption(sse)
            .set_ssekms_key_id(kms_key_id)
            .set_sse_customer_algorithm(algorithm)
            .set_sse_customer_key(key)
            .set_sse_customer_key_md5(md5)
            .bucket(&self.options.bucket)
            .key(self.key(name))
            .content_type("application/octet-stream")
            .content_length(body::length(&parts))
            .checksum_crc32_c(body::crc32c(&parts))
            .set_if_none_match(conditional.then(|| "*".to_owned()))
            .body(body::stream(parts));
        Ok(request.customize().config_override(timeout).send().await.map(drop))
    }
}

#[async_trait]
impl RemoteStore for S3Store {
    fn url(&self) -> &str {
        &self.options.url
    }

    fn endpoint(&self) -> Option<&str> {
        self.options.endpoint.as_deref()
    }

    fn timeout(&self) -> Duration {
        self.options.timeout
    }

    fn most_bytes(&self) -> u64 {
        SINGLE_PUT_BYTES
    }

    fn part_bytes(&self, size_hint: Option<u64>) -> u64 {
        upload::part_bytes(size_hint, 0)
    }

    async fn exists(&self, name: &str) -> Result<bool, DestinationError> {
        let (algorithm, key, md5) = self.customer_key();
        let request = self
            .client()
            .await?
            .head_object()
            .bucket(&self.options.bucket)
            .key(self.key(name))
            .set_sse_customer_algorithm(algorithm)
            .set_sse_customer_key(key)
            .set_sse_customer_key_md5(md5);
        match request.send().await {
            Ok(_) => Ok(true),
            Err(error) => match self.failed("look for", name, &error) {
                DestinationError::NotFound { .. } => Ok(false),
                other => Err(other),
            },
        }
    }

    async fn put(&self, name: &str, parts: Vec<Bytes>, conditional: bool) -> Result<Creation, DestinationError> {
        match self.put_object(name, parts, conditional).await? {
            Ok(()) => Ok(Creation::Created),
            Err(error) if conditional && error::already_exists(&error) => Ok(Creation::AlreadyExists),
            Err(error) => Err(self.failed("create", name, &error)),
        }
    }

    async fn try_put(&self, name: &str) -> Result<Creation, DestinationError> {
        match self.put_object(name, Vec::new(), true).await? {
            Ok(()) => Ok(Creation::Created),
            Err(error) if error::already_exists(&error) => Ok(Creation::AlreadyExists),
            Err(error) if error::condition_unknown(&error) => Ok(Creation::Created),
            Err(error) => Err(self.failed("create", name, &error)),
        }
    }

    async fn upload(&self, name: &str, content: Content, conditional: bool) -> Result<Creation, DestinationError> {
        self.upload_parts(name, content, conditional).await
    }

    async fn get(&self, name: &str, range: Range<u64>) -> Result<Option<Answer<'_>>, DestinationError> {
        let (algorithm, key, md5) = self.customer_key();
        let request = self
            .client()
            .await?
            .get_object()
            .set_sse_customer_algorithm(algorithm)
            .set_sse_customer_key(key)
            .set_sse_customer_key_md5(md5)
            .bucket(&self.options.bucket)
            .key(self.key(name))
            .range(format!("bytes={}-{}", range.start, range.end - 1));
        let response = match request.send().await {
            Ok(response) => response,
            // The range begins at the object's end, or beyond.
            Err(error) if error::status(&error) == Some(416) => return Ok(None),
            Err(error) => return Err(self.failed("read", name, &error)),
        };
        if range.start > 0 && response.content_range().is_none() {
            return Err(self.unavailable("read", name, "it returned the whole object instead of a range"));
        }
        let name = name.to_owned();
        let pieces = stream::unfold(response.body, move |mut body| {
            let name = name.clone();
            async move {
                let piece = body.next().await?;
                Some((piece.map_err(|error| self.unavailable("read", &name, error)), body))
            }
        });
        Ok(Some(pieces.boxed()))
    }

    async fn page(&self, prefix: &str, token: Option<&str>) -> Result<Page, DestinationError> {
        let request = self
            .client()
            .await?
            .list_objects_v2()
            .bucket(&self.options.bucket)
            .prefix(self.key(prefix))
            .set_continuation_token(token.map(str::to_owned));
        let page = request.send().await.map_err(|error| self.failed("list", prefix, &error))?;
        let listed = |object: &Object| {
            let name = object.key()?.strip_prefix(&self.options.prefix)?.to_owned();
            let size = object.size().and_then(|size| u64::try_from(size).ok()).unwrap_or(0);
            let modified = object.last_modified().and_then(|time| time.to_millis().ok()).map(UnixMillis);
            Some(ListedObject { name, size, modified })
        };
        let next = page.next_continuation_token().filter(|_| page.is_truncated() == Some(true)).map(str::to_owned);
        Ok(Page { objects: page.contents().iter().filter_map(listed).collect(), next })
    }

    async fn remove(&self, name: &str) -> Result<(), DestinationError> {
        let request = self.client().await?.delete_object().bucket(&self.options.bucket).key(self.key(name));
        request.send().await.map(drop).map_err(|error| self.failed("delete", name, &error))
    }
}
