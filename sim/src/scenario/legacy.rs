//! What lost clusters have left at destinations, where later clusters go on with the same history.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_destination::Deletion;
use seawall_history::GenerationId;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Position, Txid};
use seawall_replica::state::DatabaseView;
use seawall_server::restore::When;

use super::finale::{self, Origin};
use super::retention_watch::segment_of;
use crate::application::source::Source;
use crate::destination::{Bucket, Change};
use crate::fault_family::FaultFamily;
use crate::oracles::one_history;
use crate::oracles::retention::{self, Aged};
use crate::random::Stream;
use crate::stage::Stage;
use crate::world::{self, Machine, WALL_ORIGIN_MS};

const KEPT: &str = "the last state of each cluster can be restored until it expires";
/// How long it may take until expired objects are deleted: enough for several sweeps.
const SWEEPING: Duration = Duration::from_secs(60);

/// What earlier clusters have left, most of which are lost.
#[derive(Default)]
pub(super) struct Legacy {
    /// The newest state of each database in each of these clusters, and the generation that committed it.
    heads: BTreeMap<DatabaseName, Vec<(GenerationId, Position)>>,
    /// Whether one of them has had wrong clocks.
    has_skew: bool,
}

/// What the leader knows about each database.
pub(super) fn databases(stage: &Stage) -> BTreeMap<DatabaseName, DatabaseView> {
    let Some(node) = stage.cluster.leader().and_then(|index| stage.cluster.nodes()[index].node()) else {
        return BTreeMap::new();
    };
    let names = node.replica().databases().into_iter();
    names.filter_map(|name| Some((name.clone(), node.replica().database(&name)?))).collect()
}

impl Legacy {
    /// Records the current state of a cluster, which every honest destination has.
    pub(super) fn take(&mut self, stage: &Stage) {
        self.has_skew = self.has_skew(stage);
        for (name, view) in databases(stage) {
            self.heads.entry(name).or_default().push((view.state().generation(), Position::from(&view.head)));
        }
    }

    /// Whether one of these clusters, or that of `stage`, has had wrong clocks.
    pub(super) fn has_skew(&self, stage: &Stage) -> bool {
        let mut moved = stage.cluster.nodes().iter().map(|node| world::current().wall_clock_moved(node.machine));
        self.has_skew || stage.configuration.has(FaultFamily::Clocks) || moved.any(|moved| moved != (0..=0))
    }

    /// Restores the newest states of all clusters so far, each from a random destination, by txid or by generation.
    pub(super) async fn is_there(&self, stage: &Stage) {
        let honest: Vec<usize> = stage.honest_buckets().map(|(index, _)| index).collect();
        for (_, source) in stage.sources() {
            for &(generation, head) in self.heads.get(source.name()).into_iter().flatten() {
                let (bucket, by_txid) = world::current()
                    .draw(Stream::Oracles, |random| (random.pick(&honest).copied(), random.chance(0.5)));
                if let Some(bucket) = bucket {
                    gives_back(stage, source, bucket, (!by_txid).then_some(generation), head).await;
                }
            }
        }
    }

    /// Waits until the cluster of `stage` has deleted what has expired by now, whichever cluster uploaded it. It would
    /// wait for a clock that is behind.
    pub(super) async fn expires(&self, stage: &Stage) {
        let kept = &stage.configuration.retention;
        if kept.deletion == Deletion::Never || self.has_skew(stage) {
            return;
        }
        let now = WALL_ORIGIN_MS + world::current().time().as_millis() as i64;
        for (_, source) in stage.sources() {
            let folder = format!("{}/", source.name());
            for bucket in stage.cluster.buckets().iter().filter(|bucket| !bucket.has_damaged(&folder)) {
                finale::within(SWEEPING, || {
                    let objects = bucket.objects_below(&folder).into_iter().filter_map(|object| {
                        let age = u64::try_from(now - object.modified?.0).unwrap_or(0);
                        Some((segment_of(&object.name)?.1, Duration::from_millis(age)))
                    });
                    let left: Vec<Aged> = objects.collect();
                    retention::check_bounded(&left, kept)
                        .map_err(|error| format!("{}/{folder}: {error}", bucket.name()))
                })
                .await;
            }
        }
    }
}

/// Checks that the cluster of `stage` has deleted nothing while another one owned the history.
pub(super) fn only_the_owner_deletes(stage: &Stage) {
    let nodes: Vec<Machine> = stage.cluster.nodes().iter().map(|node| node.machine).collect();
    for (_, bucket) in stage.honest_buckets() {
        let journal = bucket.journal();
        for (_, source) in stage.sources() {
            if let Err(error) = one_history::check_deletions(&journal, &format!("{}/", source.name()), &nodes) {
                world::current().violate("only the owner of a history deletes", format!("{}: {error}", bucket.name()));
            }
        }
    }
}

/// Whether retention has deleted a segment that ends at `txid` or later. `RetentionWatch` checks that this was not too
/// early.
pub(super) fn has_expired(bucket: &Bucket, name: &DatabaseName, txid: Txid) -> bool {
    let deletions = bucket.journal().into_iter().filter(|entry| matches!(entry.change, Change::Deleted { .. }));
    deletions.filter_map(|entry| segment_of(&entry.name)).any(|(database, it)| database == *name && it.last >= txid)
}

/// Restores a `state` of an earlier cluster from a destination: as the last one of `generation`, or else by its txid.
pub(super) async fn gives_back(
    stage: &Stage,
    source: &Source,
    bucket: usize,
    generation: Option<GenerationId>,
    state: Position,
) {
    let when = if generation.is_some() { When::Newest } else { When::Txid(state.txid) };
    let what = match stage.operator.restore(Origin::Bucket(bucket).source(stage, source), when, generation).await {
        Ok(given) if given.position == state => return,
        Ok(given) => format!("it returned {}", given.position),
        Err(error) => error.to_string(),
    };
    let (name, bucket) = (source.name(), &stage.cluster.buckets()[bucket]);
    if !has_expired(bucket, name, state.txid) {
        let text =
            format!("`{name}` was at {state}, but {} cannot restore that by {generation:?}: {what}", bucket.name());
        world::current().violate(KEPT, text);
    }
}
