//! Tells destinations when the cluster follows another copy of a database.

use bytes::Bytes;
use seawall_destination::{Destination, DestinationError};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::handover::Handover;
use seawall_proto::position::{Epoch, Lineage};
use seawall_replica::state::DatabaseView;

/// The copy that the cluster follows, according to a destination.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordedCopy {
    /// Its number.
    pub(super) copy: u64,
    /// That of the handover to it; 0 if the lineage began with it.
    pub(super) epoch: Epoch,
}

impl RecordedCopy {
    /// What a destination says that has these objects of the database.
    pub(super) fn of(names: &[(String, u64)], view: &DatabaseView) -> Self {
        let handovers = names.iter().filter_map(|(name, _)| name.parse::<Handover>().ok());
        let last = handovers.filter(|handover| handover.lineage.0 == view.head.lineage).max();
        last.map_or(Self { copy: view.origin.copy, epoch: Epoch(0) }, Self::from)
    }

    /// The handover that the destination lacks, if the cluster follows another copy by now, and for good.
    pub(super) fn due(self, view: &DatabaseView) -> Option<Handover> {
        let to = view.file.map(|file| file.copy).filter(|copy| *copy != self.copy && view.displaced_copy == 0)?;
        // A cluster that was recovered from a node that was behind uses some epochs again.
        let epoch = view.epoch.max(Epoch(self.epoch.0.saturating_add(1)));
        Some(Handover { lineage: Lineage(view.head.lineage), epoch, from: self.copy, to })
    }
}

impl From<Handover> for RecordedCopy {
    fn from(handover: Handover) -> Self {
        Self { copy: handover.to, epoch: handover.epoch }
    }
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
