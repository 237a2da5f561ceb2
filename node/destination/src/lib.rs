//! Destinations: places outside the cluster that hold segments and snapshots. Each kind implements one small trait.

#[cfg(feature = "remote")]
mod abs;
mod config;
mod encrypted;
mod file;
#[cfg(feature = "remote")]
mod gs;
#[cfg(feature = "remote")]
mod http_client;
mod kind;
mod options;
#[cfg(feature = "remote")]
mod parts;
#[cfg(feature = "remote")]
mod probe;
#[cfg(feature = "remote")]
mod remote_store;
mod retention;
#[cfg(feature = "remote")]
mod s3;
mod settings;
#[cfg(feature = "remote")]
mod sftp;
mod temporary;
mod verification;
#[cfg(feature = "remote")]
mod webdav;
mod windows;

use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use seawall_host::time::UnixMillis;
use seawall_proto::database_name::DatabaseName;

pub use config::{
    DestinationConfig, InvalidDestination, open, open_to_read, open_url, process_environment, resolve_file_url,
};
pub use encrypted::{AgreedKeys, EncryptedDestination, Pace, Sealed};
pub use file::{FileDestination, missing_above};
pub use kind::{DestinationOption, KINDS, Kind, OptionValue};
pub use options::{DestinationOptions, Secret};
pub use retention::{Deletion, Retention};
pub use seawall_encryption::{Identities, InvalidIdentities, InvalidRecipients, NameKey, Recipients};
pub use verification::{IntegrityCheck, VerificationOptions};
pub use windows::Windows;

/// The bytes of an object, piece by piece, as its maker produces them.
pub type ByteStream = BoxStream<'static, io::Result<Bytes>>;

/// The outcome of creating an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Creation {
    /// The object was created by this call.
    Created,
    /// An object of that name existed already, and is unchanged.
    AlreadyExists,
}

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedObject {
    /// The name below the destination's root, such as `app/@0/….seg`.
    pub name: String,
    /// Its length in bytes.
    pub size: u64,
    /// When it was stored, by the store's clock; `None` if the store does not say.
    pub modified: Option<UnixMillis>,
}

/// Why a destination failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DestinationError {
    /// No such object.
    #[error("{name} does not exist at {destination}")]
    NotFound {
        /// The destination's URL.
        destination: String,
        /// The object.
        name: String,
    },
    /// It will keep failing until an operator changes something: credentials, bucket, permissions.
    #[error("{destination}: {}: {cause}", .action.trim_end())]
    Refused {
        /// The destination's URL.
        destination: String,
        /// What was tried, and the object or prefix, if it has a name.
        action: String,
        /// What the destination answered, and what to do.
        cause: String,
    },
    /// Its objects are encrypted, and there is no private key that opens them.
    #[error("{destination}: {action}: {cause}")]
    Locked {
        /// The destination's URL.
        destination: String,
        /// What was tried.
        action: String,
        /// Which key is needed.
        cause: &'static str,
    },
    /// The bytes of the new object could not be read. Nothing was created.
    #[error("{destination}: {name} was not created, because its contents could not be read: {cause}")]
    Source {
        /// The destination's URL.
        destination: String,
        /// The object.
        name: String,
        /// The error of the stream that produces them.
        cause: String,
    },
    /// It may succeed later: the destination is unreachable, slow, overloaded or full.
    #[error("{destination}: {}: {cause}", .action.trim_end())]
    Unavailable {
        /// The destination's URL.
        destination: String,
        /// What was tried, and the object or prefix, if it has a name.
        action: String,
        /// What happened.
        cause: String,
    },
}

/// A place outside the cluster that holds objects. Names are `/`-separated paths below its root.
#[async_trait]
pub trait Destination: Send + Sync + 'static {
    /// Its URL for display, without secrets.
    fn url(&self) -> &str;
    /// The server that has it, if the URL does not say that: `s3://bucket` is another place at each endpoint.
    fn endpoint(&self) -> Option<&str> {
        None
    }
    /// Tests what the destination supports, and warns in the log if something is missing.
    /// [`Destination::creates_conditionally`] relies on the result. Leaves nothing behind.
    ///
    /// # Errors
    /// Those of creating an object, so that an operator learns early what is wrong.
    async fn probe(&self) -> Result<(), DestinationError>;
    /// Whether creating an object is atomic even if others create the same name, as far as is known.
    fn creates_conditionally(&self) -> bool;
    /// Creates an object from `parts`, in this order. It is durable when this returns, and never replaces another.
    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<Creation, DestinationError>;
    /// As [`Destination::create`], for objects that are too large for memory. `size_hint` is the approximate length in
    /// bytes, if known; the object ends where `content` ends.
    async fn create_streaming(
        &self,
        name: &str,
        size_hint: Option<u64>,
        content: ByteStream,
    ) -> Result<Creation, DestinationError>;
    /// Reads `length` bytes from `offset`, or up to the end of the object.
    async fn read(&self, name: &str, offset: u64, length: u64) -> Result<Bytes, DestinationError>;
    /// Lists all objects whose names begin with `prefix`, sorted by name.
    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, DestinationError>;
    /// Passes `see` all objects whose names begin with `prefix`, in any order. Where the destination lists in pages,
    /// memory holds one page at most.
    async fn visit(&self, prefix: &str, see: &mut (dyn FnMut(ListedObject) + Send)) -> Result<(), DestinationError> {
        self.list(prefix).await?.into_iter().for_each(see);
        Ok(())
    }
    /// Whether a listing is free: it causes no requests that cost money.
    fn is_listing_free(&self) -> bool {
        false
    }
    /// Says that this cluster has uploaded objects here: if none can be found, the place is missing, not empty.
    fn mark_used(&self) {}
    /// The encryption of new objects, if there is any. Whoever creates them cannot read them back.
    fn encryption(&self) -> Option<&EncryptedDestination> {
        None
    }
    /// The newest key of the names of `database`, if its objects are encrypted and a listing has found that.
    fn name_key(&self, _database: &DatabaseName) -> Option<NameKey> {
        None
    }
    /// The same place with its objects as they are stored, if this one decrypts them or their names.
    fn as_stored(&self) -> Option<&dyn Destination> {
        None
    }

    /// Deletes an object. Succeeds if it does not exist.
    async fn delete(&self, name: &str) -> Result<(), DestinationError>;
}

/// A destination with its name and settings.
#[derive(Clone)]
pub struct NamedDestination {
    /// The configured name.
    pub name: String,
    /// When its objects are created.
    pub windows: Windows,
    /// How long they are kept.
    pub retention: Retention,
    /// How it is verified.
    pub verification: VerificationOptions,
    /// The destination itself.
    pub destination: Arc<dyn Destination>,
}
