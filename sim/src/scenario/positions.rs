//! Checks the position logs of all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall_host::time;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::{Incarnation, Position, Txid};
use seawall_proto::v1::DestinationProgress;
use seawall_replica::state::SegmentRecord;

use super::retention_watch::RetentionWatch;
use super::times_watch::TimesWatch;
use crate::fault_family::FaultFamily;
use crate::oracles::one_checksum::Positions;
use crate::oracles::one_writer::Claims;
use crate::oracles::{chain, history_is_source, watermark};
use crate::stage::{Stage, due_databases};
use crate::world::{self, Machine};

/// The rare path of a leader that lacks part of the log that a destination needs.
const GAP: &str = "history at a destination gone on behind a merged object";
/// The rare path after which a node lacks the log of its own state.
const NO_LOG: &str = "snapshot installed";
/// The rare path after which the log no longer waits for a destination.
const DETACHED: &str = "destination detached";

/// How many records to check at a time for each node and database.
const TURN: usize = 500;

/// How often to read the position logs.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Observations of the databases so far.
#[derive(Default)]
pub(super) struct PositionWatch {
    state: Mutex<Watched>,
    pub(super) times: TimesWatch,
}

#[derive(Default)]
struct Watched {
    positions: Positions,
    /// How far the position log has been read, for each life of each node.
    read: BTreeMap<(usize, u32, DatabaseName), chain::End>,
    claims: Claims,
    /// For each life of each node, the last known watermark of each destination.
    known: BTreeMap<(usize, u32, DatabaseName, String), Txid>,
    /// The newest watermark of each destination that has been checked.
    watermarks: BTreeMap<(DatabaseName, String), Txid>,
    /// The last txid of each database that the cluster has skipped to.
    skipped: BTreeMap<DatabaseName, Txid>,
}

impl PositionWatch {
    /// A watch of a cluster that follows others. If it `has_skew`, one of them has had wrong clocks.
    pub(super) fn following(has_skew: bool) -> Self {
        Self { state: Mutex::default(), times: TimesWatch::following(has_skew) }
    }

    /// All observed positions of a database, in order.
    pub(super) fn of(&self, name: &DatabaseName) -> Vec<Position> {
        self.state.lock().positions.of(name).collect()
    }

    /// The checksums of all observed txids of a database.
    pub(super) fn checksums(&self, name: &DatabaseName) -> BTreeMap<Txid, Checksum> {
        self.of(name).iter().map(|position| (position.txid, position.checksum)).collect()
    }

    /// Records an observed position.
    pub(super) fn observe(&self, name: &DatabaseName, position: &Position, observer: &str) {
        if let Err(error) = self.state.lock().positions.observe(name, position, observer) {
            world::current().violate("one checksum for each database and txid", error);
        }
    }

    /// Reads the new records of every running node. See [`due_databases`].
    pub(super) fn look(&self, stage: &Stage, retention: &RetentionWatch) {
        for (index, it) in stage.cluster.nodes().iter().enumerate() {
            let Some(node) = it.node() else { continue };
            let world = world::current();
            let life = world.life_of(it.machine);
            let Some(names) = world.within(it.machine, || node.replica().databases()) else { continue };
            for name in due_databases(names) {
                let log = (index, life, name.clone());
                let end = self.state.lock().read.get(&log).copied();
                let read = world.within(it.machine, || {
                    let view = node.replica().database(&name)?;
                    let after = end.map_or(Txid::NONE, |end| end.txid);
                    let records = node.replica().segments(&name, Incarnation(view.head.incarnation), after, TURN);
                    Some((view, records))
                });
                let Some(Some((view, records))) = read else { continue };
                let claimed = self.state.lock().claims.observe(&name, view.epoch, view.claimed_at);
                if let Err(error) = claimed.and_then(|()| self.check_writers(&name, &records)) {
                    world.violate("one writer", format!("on node {}: {error}", index + 1));
                }
                if let Some(skip) = records.iter().rfind(|record| record.is_skip) {
                    self.state.lock().skipped.insert(name.clone(), skip.last);
                }
                for progress in view.destinations.values() {
                    self.check_rises((index, life), &name, progress);
                    self.check_watermark(stage, retention, &name, progress);
                }
                self.times.take(stage, (&name, &view), &records, &format!("node {}", index + 1));
                let head = view.head;
                let forgets = stage.configuration.has(FaultFamily::ShortHistory);
                match self.take(&format!("node {}", index + 1), &name, end, &records, forgets) {
                    Err(error) => world.violate("a database's history is one chain", error),
                    Ok(None) => {}
                    Ok(Some(end)) => {
                        self.state.lock().read.insert(log, end);
                    }
                }
                if head.txid > 0 {
                    self.observe(&name, &Position::from(&head), &format!("the head of node {}", index + 1));
                }
            }
        }
    }

    fn check_writers(&self, name: &DatabaseName, records: &[SegmentRecord]) -> Result<(), String> {
        let state = self.state.lock();
        records.iter().try_for_each(|it| state.claims.check(name, it.first, it.epoch, &it.entries))
    }

    /// Checks that a node's watermark of a destination never decreases.
    fn check_rises(&self, (node, life): (usize, u32), name: &DatabaseName, progress: &DestinationProgress) {
        let reached = Txid(progress.watermark);
        let key = (node, life, name.clone(), progress.destination.clone());
        let before = self.state.lock().known.insert(key, reached);
        if let Some(before) = before.filter(|before| *before > reached) {
            let text =
                format!("`{name}` at {} on node {}: {before:?}, then {reached:?}", progress.destination, node + 1);
            world::current().violate("a watermark never falls", text);
        }
    }

    /// If the watermark is new, checks that the destination has everything up to it.
    fn check_watermark(
        &self,
        stage: &Stage,
        retention: &RetentionWatch,
        name: &DatabaseName,
        progress: &DestinationProgress,
    ) {
        let mut buckets = stage.cluster.buckets().iter().enumerate();
        let Some((index, bucket)) = buckets.find(|(_, bucket)| bucket.name() == progress.destination) else { return };
        let reached = Txid(progress.watermark);
        if stage.is_liar(index) || reached == Txid::NONE {
            return;
        }
        let key = (name.clone(), progress.destination.clone());
        if self.state.lock().watermarks.get(&key).is_some_and(|known| *known >= reached) {
            return;
        }
        self.state.lock().watermarks.insert(key, reached);
        let floor = Txid(retention.floors(name, bucket.name()).level_zero);
        if reached < floor {
            return;
        }
        let floor = floor.max(self.state.lock().skipped.get(name).copied().unwrap_or_default());
        let prefix = format!("{name}/");
        // If objects can rot, every object that ever existed counts, because later damage is not the node's fault.
        let names: Vec<String> = if stage.configuration.has(FaultFamily::RottingPlaces) {
            bucket.created().into_iter().collect()
        } else {
            bucket.objects_below(&prefix).into_iter().map(|object| object.name).collect()
        };
        let objects = names.iter().filter_map(|name| name.strip_prefix(&prefix)?.parse::<ObjectName>().ok());
        let objects: Vec<ObjectName> = objects.collect();
        let violate = |property, error| {
            world::current().violate(property, format!("`{name}` at {}: {error}", bucket.name()));
        };
        if let Err(error) = watermark::check(objects.iter().copied(), reached) {
            violate("a destination has everything up to its watermark", error);
        } else if let Err(error) = watermark::check_history(objects, floor, reached)
            && !has_excused_gap(stage)
        {
            violate("the log keeps what a destination lacks", error);
        }
    }

    /// Appends records to the chain. If nodes forget records that no destination has any more (`forgets`), some may be
    /// missing, even in the middle: a node that receives the state from another one gets only the records that the
    /// other still has.
    fn take(
        &self,
        observer: &str,
        name: &DatabaseName,
        mut end: Option<chain::End>,
        records: &[SegmentRecord],
        forgets: bool,
    ) -> Result<Option<chain::End>, String> {
        for record in records {
            let link = chain::Link {
                epoch: record.epoch,
                first: record.first,
                last: record.last,
                before: record.checksum_before,
                after: record.checksum_after,
            };
            end = end.filter(|end| !forgets || link.first <= end.txid.next());
            let next = chain::check(end.as_ref(), &link).map_err(|error| format!("`{name}` on {observer}: {error}"))?;
            let position = Position { txid: next.txid, checksum: next.checksum };
            self.observe(name, &position, observer);
            end = Some(next);
        }
        Ok(end)
    }

    /// Compares all observed positions with the true history of the sources.
    pub(super) fn compare_with_sources(&self, stage: &Stage) {
        for host in stage.all_hosts() {
            for source in host.application.sources() {
                let history = self.of(source.name());
                if let Err(error) = source.with_history(|truth| history_is_source::check(&history, truth)) {
                    let text = format!("`{}`: {error}", source.name());
                    world::current().violate("a database's history is its source's, in order", text);
                }
            }
        }
    }
}

/// Watches until dropped.
pub(super) async fn watch(stage: Arc<Stage>, watch: Arc<PositionWatch>, retention: Arc<RetentionWatch>) {
    for turn in 1_u64.. {
        time::sleep(CHECK_INTERVAL).await;
        retention.look(&stage);
        watch.look(&stage, &retention);
        if turn.is_multiple_of(10) {
            watch.compare_with_sources(&stage);
        }
    }
}

/// Whether a destination may have a gap. This is allowed only if a leader received its state from another node, so that
/// it never had the log that the destination lacked, or if the destination was detached, so that no log was kept for
/// it.
pub(super) fn has_excused_gap(stage: &Stage) -> bool {
    let world = world::current();
    let nodes = || stage.cluster.nodes().iter().map(|node| node.machine);
    let has_gone_on = |machine: &Machine| world.has_reached(*machine, GAP);
    let is_detached = nodes().any(|machine| world.has_reached(machine, DETACHED));
    nodes().filter(has_gone_on).any(|machine| is_detached || world.has_reached(machine, NO_LOG))
}
