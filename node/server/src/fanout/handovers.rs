//! Tells destinations when the cluster follows another copy of a database, and asks them after the cluster was lost.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use seawall_destination::{Destination, DestinationError};
use seawall_host::time;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::handover::Handover;
use seawall_proto::position::Lineage;
use seawall_replica::state::{DatabaseView, MAX_LABEL_BYTES};

use super::registry::FanoutHandle;

/// How long a claim waits for the destinations. One that is away must not keep commits from the cluster.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The copy that the cluster follows according to a destination. `names` are the database's objects there.
pub(super) fn recorded_copy(names: &[(String, u64)], view: &DatabaseView) -> u64 {
    let handovers = names.iter().filter_map(|(name, _)| name.parse::<Handover>().ok());
    let last = handovers.filter(|handover| handover.lineage.0 == view.head.lineage).max();
    last.map_or(view.origin.copy, |last| last.to)
}

/// The handover that a destination lacks, if the cluster no longer follows the copy that is `recorded` there.
pub(super) fn due(view: &DatabaseView, recorded: u64) -> Option<Handover> {
    let to = view.file.map(|file| file.copy).filter(|copy| *copy != recorded)?;
    Some(Handover { lineage: Lineage(view.head.lineage), epoch: view.epoch, from: recorded, to })
}

/// Stores a handover to the agent with this label.
///
/// # Errors
/// The destination's.
pub(super) async fn record(
    destination: &dyn Destination,
    database: &DatabaseName,
    handover: Handover,
    agent_label: String,
) -> Result<(), DestinationError> {
    destination.create(&format!("{database}/{handover}"), vec![Bytes::from(agent_label)]).await.map(drop)
}

impl FanoutHandle {
    /// The label of the agent that shipped `lineage` last, if the destinations say that it had gone on from `copy` to
    /// another one. The label is empty if it cannot be read, as at an encrypted destination.
    pub(crate) async fn superseded_by(&self, database: &DatabaseName, lineage: Lineage, copy: u64) -> Option<String> {
        let (destinations, prefix) = (self.destinations.list(), &format!("{database}/{}", Handover::prefix(lineage)));
        let lists = destinations.iter().map(|named| async move {
            let listed = time::timeout(ANSWER_TIMEOUT, named.destination.list(prefix)).await.ok()?.ok()?;
            let names = listed.iter().filter_map(|object| object.name.strip_prefix(&format!("{database}/")));
            Some((&named.destination, names.filter_map(|name| name.parse().ok()).collect::<Vec<Handover>>()))
        });
        // One that was behind may lack the handover back to this copy.
        let lists: Vec<_> = lists.collect::<FuturesUnordered<_>>().filter_map(std::future::ready).collect().await;
        let all: Vec<Handover> = lists.iter().flat_map(|(_, handovers)| handovers).copied().collect();
        let last = Handover::superseding(&all, copy)?;
        let (destination, _) = lists.iter().find(|(_, handovers)| handovers.contains(&last))?;
        let name = format!("{database}/{last}");
        let label = time::timeout(ANSWER_TIMEOUT, destination.read(&name, 0, MAX_LABEL_BYTES as u64)).await;
        let label = label.ok().and_then(Result::ok).unwrap_or_default();
        Some(String::from_utf8_lossy(&label).replace(char::is_control, " "))
    }
}
