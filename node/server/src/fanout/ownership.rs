//! Whether a cluster owns a database's history at a destination. Only the owner verifies, repairs and deletes.

use seawall_destination::DestinationError;
use seawall_history::{Contender, Generation, Mandate, Right, who_may_write};
use seawall_host::probe::mutant;
use seawall_proto::cluster_uuid;

use crate::backup::{Backup, Records};

/// Whether `generation` may write to `backup` without taking over from anybody.
pub(crate) fn is_free_for(backup: &Backup, generation: Generation) -> bool {
    let contender = Contender { generation, ancestry: Default::default(), mandate: Mandate::None, last_held: None };
    let is_recovered = backup.record().is_some_and(|record| generation.is_recovered_from(&record.generation));
    is_recovered || who_may_write(backup.highest.as_ref(), &contender) != Right::Refused
}

/// Whether the cluster of `generation` has also started there last. A console that has only taken over deletes nothing.
pub(super) fn may_delete(backup: &Backup, generation: Generation) -> bool {
    let starter = &backup.timeline.starter().cluster;
    let has_started = *starter == generation.cluster || cluster_uuid::continues(&generation.cluster, starter);
    has_started && (is_free_for(backup, generation) || mutant("fenced-machine-deletes"))
}

/// Checks that nobody has written a record since `backup` was listed. Whoever takes over from now on may build on what
/// that listing shows to be needed, but on nothing else.
///
/// # Errors
/// The destination's, also if somebody has.
pub(super) async fn confirm(records: Records<'_>, backup: &Backup) -> Result<(), DestinationError> {
    if let Some((highest, record)) = backup.highest.as_ref().zip(backup.record())
        && records.is_held(highest.number, record.generation).await?
    {
        return Ok(());
    }
    Err(records.unavailable("another generation has taken over, so nothing is deleted from here"))
}
