//! What verifications work with.

use std::path::PathBuf;
use std::sync::Arc;

use seawall_destination::{DestinationError, NamedDestination};
use seawall_proto::database_name::DatabaseName;
use seawall_replica::consensus::Replica;
use seawall_replica::state::DatabaseView;
use seawall_replica::store::image::ImageStore;

use super::pace::Pace;
use crate::backup::Backup;
use crate::fanout::FanoutOptions;
use crate::fanout::ownership::is_free_for;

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
    pub(super) options: FanoutOptions,
    pub(super) destinations: Vec<PacedDestination>,
    pub(super) request_snapshot: RequestSnapshot,
    /// Where databases are restored to for integrity checks.
    pub(super) scratch: PathBuf,
}

impl Context {
    /// What the destination with this `number` has of `database`, as the cluster sees it.
    ///
    /// # Errors
    /// The destination's.
    pub(super) async fn backup(&self, number: usize, database: &DatabaseName) -> Result<Backup, DestinationError> {
        let backup = Backup::read(&*self.destinations[number].named.destination, database).await?;
        let own = self.replica.database(database).map(|view| view.state().ancestry).unwrap_or_default();
        Ok(backup.seen_by(&self.replica.cluster_uuid(), &own))
    }

    /// Whether `backup` is the cluster's to judge. If another one has taken over, the uploader says so.
    pub(super) fn owns(&self, backup: &Backup, view: &DatabaseView) -> bool {
        let is_free = is_free_for(backup, self.options.generation(&self.replica, &view.generation));
        // An old disk finds the later commits of another machine, and perhaps the end of a console after them.
        let is_ahead = backup.newest().is_some_and(|newest| newest.txid().0 > view.head.txid);
        let is_free = is_free && !(is_ahead && backup.timeline.starter().cluster[..] != self.replica.cluster_uuid());
        // After a recovery, what it has beyond the watermark may be the only copy.
        (is_free || backup.record().is_none()) && view.has_newest_state(&self.replica.cluster_uuid())
    }
}
