//! Checks the retention floors that the cluster decrees, and the deletions at destinations.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::Txid;
use seawall_proto::v1::Floors;
use seawall_replica::consensus::Replica;

use crate::destination::{Change, JournalEntry};
use crate::fault_family::FaultFamily;
use crate::oracles::retention::{self, Aged};
use crate::stage::{Stage, due_databases};
use crate::world;

/// How far the time of a cluster with right clocks may be ahead.
const CLOCK_ERROR: Duration = Duration::from_millis(500);

/// The highest floors so far, and deletions that no floor explains yet.
#[derive(Default)]
pub(super) struct RetentionWatch {
    state: Mutex<Watched>,
}

#[derive(Default)]
struct Watched {
    floors: BTreeMap<(DatabaseName, String), Floors>,
    /// How many entries of each destination's journal have been read.
    read: BTreeMap<usize, usize>,
    /// Every segment that each destination has ever had of each database, and when it was stored.
    stored: BTreeMap<(usize, DatabaseName), Vec<(ObjectName, Duration)>>,
    /// Damaged objects at each destination. A repair may replace them.
    damaged: BTreeMap<usize, Vec<String>>,
    unexplained: Vec<(DatabaseName, String, ObjectName)>,
}

impl RetentionWatch {
    /// The highest floors that any node has known.
    pub(super) fn floors(&self, name: &DatabaseName, bucket: &str) -> Floors {
        let key = (name.clone(), bucket.to_owned());
        self.state.lock().floors.get(&key).copied().unwrap_or_default()
    }

    /// Whether retention may have deleted a state at some destination. Nodes may read old states from any destination.
    pub(super) fn has_expired(&self, stage: &Stage, name: &DatabaseName, txid: Txid) -> bool {
        self.look(stage);
        stage.cluster.buckets().iter().any(|bucket| txid.0 + 1 < self.floors(name, bucket.name()).level_zero)
    }

    /// Checks the floors that each running node knows, and the journal of each destination.
    pub(super) fn look(&self, stage: &Stage) {
        let world = world::current();
        for it in stage.cluster.nodes() {
            let Some(node) = it.node() else { continue };
            world.within(it.machine, || self.look_at(node.replica()));
        }
        self.read_journals(stage);
    }

    fn look_at(&self, replica: &Replica) {
        for name in due_databases(replica.databases()) {
            let Some(view) = replica.database(&name) else { continue };
            for progress in view.destinations.into_values() {
                let (floors, mut state) = (progress.floors.unwrap_or_default(), self.state.lock());
                let known = state.floors.entry((name.clone(), progress.destination)).or_default();
                *known = Floors {
                    level_zero: floors.level_zero.max(known.level_zero),
                    level_one: floors.level_one.max(known.level_one),
                    level_two: floors.level_two.max(known.level_two),
                    snapshot: floors.snapshot.max(known.snapshot),
                };
            }
        }
    }

    fn read_journals(&self, stage: &Stage) {
        let mut state = self.state.lock();
        let Watched { floors, read, stored, damaged, unexplained } = &mut *state;
        let (kept, ahead) = (&stage.configuration.retention, clocks_ahead(stage));
        for (index, bucket) in stage.cluster.buckets().iter().enumerate() {
            let read = read.entry(index).or_default();
            let damaged = damaged.entry(index).or_default();
            let entries = bucket.journal_since(*read);
            *read += entries.len();
            for entry in entries {
                let Some((name, object)) = segment_of(&entry.name) else { continue };
                let stored = stored.entry((index, name.clone())).or_default();
                match entry.change {
                    Change::Created { .. } | Change::Replaced { .. } => {
                        damaged.retain(|name| *name != entry.name);
                        stored.push((object, entry.at));
                    }
                    Change::Corrupted { .. } => damaged.push(entry.name),
                    Change::Deleted { .. } if !damaged.contains(&entry.name) && is_by(stage, &entry) => {
                        let all: Vec<Aged> = stored.iter().map(|(name, at)| (*name, entry.at + ahead - *at)).collect();
                        if retention::may_be_left_behind(&object, &all, kept) {
                            continue;
                        }
                        if let Err(error) = retention::check_age(&object, &all, kept) {
                            let text = format!("`{name}` at {}: {error}", bucket.name());
                            world::current().violate("recent history is not deleted at a destination", text);
                        }
                        unexplained.push((name, bucket.name().to_owned(), object));
                    }
                    Change::Deleted { .. } | Change::Forgotten { .. } => {}
                }
            }
        }
        unexplained.retain(|(name, bucket, object)| {
            let floors = floors.get(&(name.clone(), bucket.clone())).copied().unwrap_or_default();
            retention::check_deletion(object, &floors).is_err()
        });
    }

    /// Checks the remaining deletions. At the end of a run, all nodes know all floors, so each deletion must have one.
    pub(super) fn end(&self, stage: &Stage) {
        self.look(stage);
        let unexplained = self.state.lock().unexplained.first().cloned();
        let Some((name, bucket, object)) = unexplained else { return };
        let floors = self.floors(&name, &bucket);
        if let Err(error) = retention::check_deletion(&object, &floors) {
            let text = format!("`{name}` at {bucket}: {error}");
            world::current().violate("only objects below a decreed floor are deleted", text);
        }
    }
}

/// The database and the segment that an object's `name` stands for.
pub(super) fn segment_of(name: &str) -> Option<(DatabaseName, ObjectName)> {
    let at = name.find("/@")?;
    Some((name[..at].parse().ok()?, name[at + 1..].parse().ok()?))
}

/// Whether a node of `stage` has made this change.
pub(super) fn is_by(stage: &Stage, entry: &JournalEntry) -> bool {
    stage.cluster.nodes().iter().any(|node| node.machine == entry.by)
}

/// How far the cluster's time may have been ahead of the destinations' so far. Clocks may also run a tenth fast.
fn clocks_ahead(stage: &Stage) -> Duration {
    let world = world::current();
    let jumped = stage.cluster.nodes().iter().map(|node| *world.wall_clock_moved(node.machine).end()).max();
    let drifted = if stage.configuration.has(FaultFamily::Clocks) { world.time() / 5 } else { Duration::ZERO };
    CLOCK_ERROR + drifted + Duration::from_millis(jumped.unwrap_or(0).unsigned_abs())
}
