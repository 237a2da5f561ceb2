//! Checks the retention floors that the cluster decrees, and the deletions at destinations.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Lineage, Position, Txid};
use seawall_proto::v1::Floors;
use seawall_replica::consensus::Replica;

use crate::destination::Change;
use crate::oracles::retention::{self, Raised, floor_of};
use crate::stage::{Stage, due_databases};
use crate::world;

const LEVELS: [Level; 4] = [Level::Log, Level::One, Level::Two, Level::Snapshot];

/// The highest floors so far, and deletions that no floor explains yet.
#[derive(Default)]
pub(super) struct RetentionWatch {
    state: Mutex<Watched>,
}

#[derive(Default)]
struct Watched {
    floors: BTreeMap<(DatabaseName, String, Lineage), Floors>,
    /// How many entries of each destination's journal have been read.
    read: BTreeMap<usize, usize>,
    /// Damaged objects at each destination. A repair may replace them.
    damaged: BTreeMap<usize, Vec<String>>,
    unexplained: Vec<(DatabaseName, String, ObjectName)>,
}

impl RetentionWatch {
    /// Starts with what happens from now on.
    pub(super) fn from_now(stage: &Stage) -> Self {
        let buckets = stage.cluster.buckets().iter().enumerate();
        let read = buckets.map(|(index, bucket)| (index, bucket.journal().len())).collect();
        Self { state: Mutex::new(Watched { read, ..Watched::default() }) }
    }

    /// The highest floors that any node has known.
    pub(super) fn floors(&self, name: &DatabaseName, bucket: &str, lineage: Lineage) -> Floors {
        let key = (name.clone(), bucket.to_owned(), lineage);
        self.state.lock().floors.get(&key).copied().unwrap_or_default()
    }

    /// Whether retention may have deleted a state at some destination. Nodes may read old states from any destination.
    pub(super) fn has_expired(&self, stage: &Stage, name: &DatabaseName, position: &Position) -> bool {
        self.look(stage);
        stage
            .cluster
            .buckets()
            .iter()
            .any(|bucket| position.txid.0 + 1 < self.floors(name, bucket.name(), position.lineage).level_zero)
    }

    /// Checks the floors that each running node knows, and the journal of each destination.
    pub(super) fn look(&self, stage: &Stage) {
        let world = world::current();
        for it in stage.cluster.nodes() {
            let Some(node) = it.node() else { continue };
            world.within(it.machine, || self.look_at(stage, node.replica()));
        }
        self.read_journals(stage);
    }

    fn look_at(&self, stage: &Stage, replica: &Replica) {
        for name in due_databases(replica.databases()) {
            let Some(view) = replica.database(&name) else { continue };
            for progress in view.destinations.values() {
                for floors in &progress.floors {
                    self.take(stage, replica, &name, &progress.destination, floors);
                }
            }
        }
    }

    fn take(&self, stage: &Stage, replica: &Replica, name: &DatabaseName, bucket: &str, floors: &Floors) {
        let lineage = Lineage(floors.lineage);
        let known = self.floors(name, bucket, lineage);
        for level in LEVELS {
            let floor = floor_of(floors, level);
            // The floor of a snapshot names the state itself. For the other levels, the last state that precedes the
            // remaining objects is just below the floor.
            let state = Txid(if level == Level::Snapshot { floor } else { floor.saturating_sub(1) });
            let record = replica.segments(name, lineage, Txid(state.0.saturating_sub(1)), 1);
            let Some(record) = record.into_iter().find(|record| record.last == state) else { continue };
            let raised = Raised { level, committed_ms: record.commit_time_ms, decreed_ms: floors.decreed_ms };
            if floor > floor_of(&known, level)
                && let Err(error) = retention::check_age(&raised, &stage.configuration.retention)
            {
                let text = format!("`{name}` at {bucket}: {error}");
                world::current().violate("recent history is not deleted at a destination", text);
            }
        }
        let highest = Floors {
            lineage: floors.lineage,
            level_zero: floors.level_zero.max(known.level_zero),
            level_one: floors.level_one.max(known.level_one),
            level_two: floors.level_two.max(known.level_two),
            snapshot: floors.snapshot.max(known.snapshot),
            decreed_ms: floors.decreed_ms.max(known.decreed_ms),
        };
        self.state.lock().floors.insert((name.clone(), bucket.to_owned(), lineage), highest);
    }

    fn read_journals(&self, stage: &Stage) {
        let mut state = self.state.lock();
        let Watched { floors, read, damaged, unexplained } = &mut *state;
        for (index, bucket) in stage.cluster.buckets().iter().enumerate() {
            let read = read.entry(index).or_default();
            let damaged = damaged.entry(index).or_default();
            let entries = bucket.journal_since(*read);
            *read += entries.len();
            for entry in entries {
                match entry.change {
                    Change::Created { .. } | Change::Replaced { .. } => damaged.retain(|name| *name != entry.name),
                    Change::Corrupted { .. } => damaged.push(entry.name),
                    Change::Deleted { .. } if damaged.contains(&entry.name) => {}
                    Change::Deleted { .. } => {
                        let Some((name, object)) = entry.name.split_once("/@") else { continue };
                        if let (Ok(name), Ok(object)) = (name.parse(), format!("@{object}").parse()) {
                            unexplained.push((name, bucket.name().to_owned(), object));
                        }
                    }
                    Change::Forgotten { .. } => {}
                }
            }
        }
        let own = if unexplained.is_empty() { BTreeMap::new() } else { super::legacy::databases(stage) };
        unexplained.retain(|(name, bucket, object)| {
            // Earlier lineages expire as a whole, which `Legacy` checks.
            if own.get(name).is_some_and(|view| !view.is_own(object.lineage)) {
                return false;
            }
            let floors = floors.get(&(name.clone(), bucket.clone(), object.lineage)).copied().unwrap_or_default();
            retention::check_deletion(object, &floors).is_err()
        });
    }

    /// Checks the remaining deletions. At the end of a run, all nodes know all floors, so each deletion must have one.
    pub(super) fn end(&self, stage: &Stage) {
        self.look(stage);
        let unexplained = self.state.lock().unexplained.first().cloned();
        let Some((name, bucket, object)) = unexplained else { return };
        let floors = self.floors(&name, &bucket, object.lineage);
        if let Err(error) = retention::check_deletion(&object, &floors) {
            let text = format!("`{name}` at {bucket}: {error}");
            world::current().violate("only objects below a decreed floor are deleted", text);
        }
    }
}
