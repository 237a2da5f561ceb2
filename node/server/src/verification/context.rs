//! What verifications work with.

use std::path::PathBuf;
use std::sync::Arc;

use seawall_destination::NamedDestination;
use seawall_proto::database_name::DatabaseName;
use seawall_replica::consensus::Replica;
use seawall_replica::store::image::ImageStore;

use super::pace::Pace;

/// Requests a new snapshot of a database at a destination.
pub type RequestSnapshot = Arc<dyn Fn(&DatabaseName, &str) + Send + Sync>;

/// A destination, and how fast it may be read.
#[derive(Clone)]
pub(super) struct PacedDestination {
    pub(super) named: NamedDestination,
    pub(super) pace: Arc<Pace>,
}

/// What verifications work with.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) replica: Replica,
    pub(super) images: ImageStore,
    pub(super) destinations: Vec<PacedDestination>,
    pub(super) request_snapshot: RequestSnapshot,
    /// Where databases are restored to for integrity checks.
    pub(super) scratch: PathBuf,
}
