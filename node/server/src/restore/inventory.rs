//! Which databases a destination holds.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt, stream};
use seawall_destination::{Destination, DestinationError, ListedObject};
use seawall_history::{Starter, State};
use seawall_host::time::UnixMillis;
use seawall_proto::cluster_uuid::Uuid;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::ObjectName;

use super::destination_source::DestinationSource;
use super::times::{self, NoSummary};
use crate::backup::Backup;

/// How many databases to read at a time.
const READS_AT_ONCE: usize = 16;

/// How much a destination holds of a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// Number of objects.
    pub objects: u64,
    /// Their total size in bytes.
    pub bytes: u64,
}

/// The newest state of a database at a destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewestState {
    /// The state.
    pub state: State,
    /// Who has started there last.
    pub starter: Starter,
    /// The cluster that has written the highest record. It may have taken over without uploading anything.
    pub last_cluster: Uuid,
    /// What its object says, or why that cannot be read.
    pub commit: Result<Commit, String>,
}

/// The last commit of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    /// When it was made.
    pub time: UnixMillis,
    /// The size of the database then, in bytes.
    pub size: u64,
}

/// Adds the databases that have objects at `destination` to `found`.
///
/// # Errors
/// The destination's.
pub async fn find_databases(
    destination: &dyn Destination,
    found: &mut BTreeMap<DatabaseName, Stored>,
) -> Result<(), DestinationError> {
    let mut see = |object: ListedObject| {
        // No part of a database's name begins with an `@`, and every object's name does.
        let Some((database, name)) = object.name.split_once("/@") else { return };
        if let (Ok(database), Ok(_)) = (database.parse(), format!("@{name}").parse::<ObjectName>()) {
            let stored = found.entry(database).or_default();
            (stored.objects, stored.bytes) = (stored.objects + 1, stored.bytes.saturating_add(object.size));
        }
    };
    destination.visit("", &mut see).await
}

/// Reads the newest state of each of `databases`, several at a time. The results are in their order; `None` for one
/// that has no history, because it was removed.
pub async fn newest_states(
    destination: &Arc<dyn Destination>,
    databases: Vec<DatabaseName>,
) -> Vec<Result<Option<NewestState>, DestinationError>> {
    let reads = databases.into_iter().map(|database| newest_state(Arc::clone(destination), database));
    stream::iter(reads).buffered(READS_AT_ONCE).collect().await
}

async fn newest_state(
    destination: Arc<dyn Destination>,
    database: DatabaseName,
) -> Result<Option<NewestState>, DestinationError> {
    let backup = Backup::read(&*destination, &database).await?;
    let Some((state, last)) = backup.newest().zip(backup.last_segment()) else { return Ok(None) };
    let source = DestinationSource::new(destination, database.clone());
    let commit = match times::summary(&source, &source.object(last)).await {
        Ok(Some(summary)) => Ok(Commit {
            time: UnixMillis(summary.last_commit_time_ms),
            size: u64::from(summary.page_count) * u64::from(summary.header.page_size.bytes()),
        }),
        Ok(None) => Err("it does not support reading parts of objects".to_owned()),
        Err(NoSummary::Source(error)) => Err(error.to_string()),
        Err(NoSummary::Damaged(cause)) => Err(format!("{database}/{}: {cause}", last.name)),
    };
    let starter = backup.timeline.starter().clone();
    let last_cluster = backup.record().map_or(starter.cluster, |record| record.generation.cluster);
    Ok(Some(NewestState { state, starter, last_cluster, commit }))
}
