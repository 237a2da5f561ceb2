//! Expires old objects at a destination: proposes higher floors, and deletes the objects below them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use seawall_destination::{Deletion, Destination, DestinationError, NamedDestination};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::task;
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1;
use seawall_proto::v1::command::Command;
use seawall_replica::consensus::ProposeError;
use seawall_replica::state::is_below;

use super::records::Records;
use super::recovery_mark::check_recovery_mark;
use super::retention::{FloorChange, ListedHistory, after, judge_all, oldest_time, wanted};
use super::{CommittedLog, earlier};
use crate::failures::Failures;
use crate::restore::{DestinationSource, SourceObject, borrowed, lineages, list_segments, time_of_state};

/// Concurrent deletions.
const DELETIONS_AT_ONCE: usize = 8;
/// How often during the interval between two sweeps to check what is due. The check itself is local.
const CHECKS: u32 = 60;

/// Why a sweep failed.
#[derive(Debug, thiserror::Error)]
enum SweepError {
    #[error(transparent)]
    Destination(#[from] DestinationError),
    #[error("cannot raise the floors: {0}")]
    Decree(#[from] ProposeError),
    #[error(transparent)]
    Stopped(#[from] task::JoinError),
}

/// Commit times of states.
type Times = BTreeMap<(Lineage, Txid), UnixMillis>;

/// One destination's sweeper; it runs on the leader.
pub(super) struct Sweeper {
    log: Arc<dyn CommittedLog>,
    named: NamedDestination,
    interval: Duration,
    looked: BTreeMap<DatabaseName, Instant>,
    times: BTreeMap<DatabaseName, Times>,
    failures: Failures,
}

impl Sweeper {
    pub(super) fn new(log: Arc<dyn CommittedLog>, named: NamedDestination, interval: Duration) -> Self {
        let (looked, times, failures) = Default::default();
        Self { log, named, interval, looked, times, failures }
    }

    /// Sweeps what is due, for as long as it is polled.
    pub(super) async fn run(mut self) {
        if self.named.retention.deletion == Deletion::Never {
            return;
        }
        loop {
            for database in self.log.databases() {
                let Some(now) = self.log.cluster_time() else { break };
                if self.is_due(&database, now) {
                    self.looked.insert(database.clone(), Instant::now());
                    match self.sweep(&database, now).await {
                        Ok(()) => _ = self.failures.succeed(Instant::now()),
                        Err(error) => self.failed(&database, &error),
                    }
                }
            }
            time::sleep(self.interval / CHECKS).await;
        }
    }

    fn is_due(&self, database: &DatabaseName, now: UnixMillis) -> bool {
        let view = self.log.database(database);
        let known = view.as_ref().and_then(|view| view.destinations.get(&self.named.name));
        let due = known.map_or(0, |known| known.retention_due_ms);
        let lately = self.looked.get(database).is_some_and(|looked| looked.elapsed() < self.interval);
        due != 0 && due <= now.0 && !lately
    }

    fn failed(&mut self, database: &DatabaseName, error: &SweepError) {
        metrics::counter!("seawall_destination_retention_errors_total", &self.labels(database)).increment(1);
        // It usually fails for all databases.
        if self.failures.fail(false, Instant::now()) {
            tracing::warn!(
                %database, destination = self.named.name, %error,
                "cannot delete expired objects; will retry. If Seawall must not delete there, set `delete: never`"
            );
        }
    }

    fn labels(&self, database: &DatabaseName) -> [(&'static str, String); 2] {
        [("database", database.to_string()), ("destination", self.named.name.clone())]
    }

    /// Deletes what has been below a floor for the grace period, and proposes higher floors for what has expired since.
    async fn sweep(&mut self, database: &DatabaseName, now: UnixMillis) -> Result<(), SweepError> {
        let Some(view) = self.log.database(database) else { return Ok(()) };
        let Some(known) = view.destinations.get(&self.named.name).cloned() else { return Ok(()) };
        let origin: Arc<str> = Arc::from(self.named.destination.url());
        let mut listed = list_segments(&*self.named.destination, database).await?;
        let all: Vec<_> = listed.iter().map(|(name, size)| SourceObject::listed(&origin, *name, *size)).collect();
        // Another cluster may have continued from here, perhaps after everybody believed this one lost.
        let borrowed = borrowed(&all, |lineage| !view.is_own(lineage));
        let borrowed: Vec<ObjectName> = borrowed.into_iter().map(|index| all[index].name).collect();
        listed.retain(|(name, _)| view.is_own(name.lineage) || mutant("others-history-expires"));
        let grace = self.named.retention.grace;
        let over = |floors: &&v1::Floors| after(UnixMillis(floors.decreed_ms), grace) <= now;
        let deletable: Vec<v1::Floors> = known.floors.iter().filter(over).copied().collect();
        let (gone, left): (Vec<_>, Vec<_>) =
            listed.into_iter().partition(|(name, _)| deletable.iter().any(|floors| is_below(floors, name)));
        let unneeded = gone.into_iter().filter(|(name, _)| !borrowed.contains(name));
        let paths = unneeded.map(|(name, _)| format!("{database}/{name}")).collect();
        let mut deleted = self.delete(database, paths).await;
        let has_earlier = all.iter().any(|object| !view.is_own(object.name.lineage));
        if has_earlier {
            deleted = deleted.and(earlier::delete_expired(&*self.log, &self.named, database).await);
        }

        // Objects below a floor no longer count, whether they wait for their grace period to end or only a stale
        // listing shows them.
        let (waiting, staying): (Vec<_>, Vec<_>) =
            left.into_iter().partition(|(name, _)| known.floors.iter().any(|floors| is_below(floors, name)));
        let objects: Arc<[SourceObject]> =
            staying.into_iter().map(|(name, size)| SourceObject::listed(&origin, name, size)).collect();
        let (mut times, complete) = self.times(database, &objects, now).await;
        for ((_, txid), time) in times.iter_mut().filter(|((lineage, _), _)| view.is_own(*lineage)) {
            // Commit times are the agent's word. The cluster's own times limit them, so that a wrong one expires
            // nothing early.
            time.0 = time.0.max(view.ages.agreed_after(*txid));
        }
        let judged = Arc::clone(&objects);
        let retention = self.named.retention.clone();
        let (newest, floors) = (Lineage(known.lineage), known.floors.clone());
        let (oldest, changes) = task::blocking(move || {
            let listed = ListedHistory { objects: &judged, times: &times, newest, now };
            let changes = judge_all(&listed, &retention, &floors);
            (oldest_time(&listed, &changes), changes)
        })
        .await?;
        if mutant("deleted-before-decreed") {
            let below = |object: &&SourceObject| changes.iter().any(|(_, it)| is_below(&it.floors, &object.name));
            let paths = objects.iter().filter(below).map(|object| format!("{database}/{}", object.name)).collect();
            self.delete(database, paths).await?;
        }
        let done = complete && deleted.is_ok();
        let decree = self.decree(database, &known, changes, &waiting, done, now);
        // Earlier lineages expire even if nothing of this one does.
        let soon = has_earlier.then(|| after(now, self.named.retention.transactions.max(self.interval)).0);
        let retention_due_ms =
            [decree.retention_due_ms].into_iter().filter(|due| *due != 0).chain(soon).min().unwrap_or(0);
        let decree = v1::RetentionDecree { retention_due_ms, oldest_ms: oldest.unwrap_or_default().0, ..decree };
        let command = v1::ProgressCommand { retention: vec![decree], ..v1::ProgressCommand::default() };
        self.log.propose(v1::Command { command: Some(Command::Progress(command)) }).await?;
        Ok(deleted?)
    }

    /// The floors that may rise, and when to look again. A lineage's floors stay while objects below them wait
    /// for their grace period to end (`waiting`), because each rise restarts that period. Unless all times are known
    /// and all deletions succeeded (`done`), the next look comes soon.
    fn decree(
        &self,
        database: &DatabaseName,
        known: &v1::DestinationProgress,
        changes: Vec<(v1::Floors, FloorChange)>,
        waiting: &[(ObjectName, u64)],
        done: bool,
        now: UnixMillis,
    ) -> v1::RetentionDecree {
        let grace = self.named.retention.grace;
        let soonest = after(now, self.interval);
        let mut due: Vec<UnixMillis> = if done { Vec::new() } else { vec![soonest] };
        let mut raised = Vec::new();
        for (present, change) in changes {
            due.extend(change.next);
            if waiting.iter().any(|(name, _)| name.lineage.0 == present.lineage) {
                due.push(after(UnixMillis(present.decreed_ms), grace));
            } else if change.floors != present {
                due.push(after(now, grace));
                raised.push(v1::Floors { decreed_ms: now.0, ..change.floors });
                sometimes("floors of a destination raised");
            }
        }
        let mark = |mark: Option<v1::LevelMark>| mark.unwrap_or_default().txid;
        v1::RetentionDecree {
            database: database.to_string(),
            destination: self.named.name.clone(),
            lineage: known.lineage,
            watermark: known.watermark,
            snapshot: known.snapshot,
            level_one: mark(known.level_one),
            level_two: mark(known.level_two),
            floors: raised,
            retention_due_ms: due.into_iter().min().map_or(0, |due| due.max(soonest).0),
            ..v1::RetentionDecree::default()
        }
    }

    async fn delete(&self, database: &DatabaseName, paths: Vec<String>) -> Result<(), DestinationError> {
        let is_any = !paths.is_empty();
        if is_any {
            // A cluster that was recovered without these nodes may build on an older state.
            check_recovery_mark(&*self.named.destination, &self.log.cluster_uuid()).await?;
            // So may a machine that has taken over.
            let records = Records { destination: &*self.named.destination, database };
            let lineage = Lineage(self.log.database(database).map_or(0, |view| view.head.lineage));
            if !records.is_owner(&self.log.cluster_uuid(), lineage).await? {
                return Err(records.unavailable("another machine has taken over, so nothing is deleted from here"));
            }
        }
        delete_all((&*self.named.destination, &self.named.name), database, paths).await?;
        if is_any {
            sometimes("expired object deleted");
        }
        Ok(())
    }

    /// The commit times of the states that merged objects lead to, and of the newest state of each lineage; and whether
    /// all of them are known. The position log has the recent ones. For older ones, it reads the ends of some objects,
    /// and assumes that a state between two of them is as young as the later one.
    async fn times(&mut self, database: &DatabaseName, objects: &[SourceObject], now: UnixMillis) -> (Times, bool) {
        let wanted = wanted(objects);
        let cached = self.times.remove(database).unwrap_or_default();
        let mut times = Times::new();
        for (lineage, txid) in wanted.keys().copied() {
            let logged = || {
                let records = self.log.segments(database, lineage, Txid(txid.0.saturating_sub(1)), 1);
                let record = records.into_iter().find(|record| record.last == txid);
                record.map(|record| UnixMillis(record.commit_time_ms))
            };
            if let Some(time) = cached.get(&(lineage, txid)).copied().or_else(logged) {
                times.insert((lineage, txid), time);
            }
        }
        let source = DestinationSource::new(Arc::clone(&self.named.destination), database.clone());
        let retention = &self.named.retention;
        let mut complete = true;
        for lineage in lineages(objects) {
            let states: Vec<_> = wanted.range((lineage, Txid(0))..=(lineage, Txid(u64::MAX))).collect();
            for age in [retention.transactions, retention.level_one, retention.age] {
                let cutoff = now.0.saturating_sub(i64::try_from(age.as_millis()).unwrap_or(i64::MAX));
                // Commit times never decrease, so a binary search finds the newest state that is old enough.
                let (mut low, mut high) = (0, states.len());
                while low < high {
                    let middle = low + (high - low) / 2;
                    let (state, object) = states[middle];
                    let time = match times.get(state) {
                        Some(time) => *time,
                        None => match time_of_state(&source, object, state.1).await {
                            Ok(time) => time,
                            Err(error) => {
                                tracing::debug!(%error, "cannot read the commit time of an object");
                                complete = false;
                                break;
                            }
                        },
                    };
                    times.insert(*state, time);
                    if time.0 <= cutoff { low = middle + 1 } else { high = middle }
                }
            }
        }
        self.times.insert(database.clone(), times.clone());
        (bounded(&wanted, times), complete)
    }
}

/// Deletes these objects of a database at the destination with this name. If one cannot be deleted, it continues with the others.
///
/// # Errors
/// The first failure.
pub(super) async fn delete_all(
    (destination, name): (&dyn Destination, &str),
    database: &DatabaseName,
    paths: Vec<String>,
) -> Result<(), DestinationError> {
    let labels = [("database", database.to_string()), ("destination", name.to_owned())];
    let deleted = metrics::counter!("seawall_destination_deleted_objects_total", &labels);
    let mut deletions = stream::iter(paths)
        .map(|path| async move { destination.delete(&path).await })
        .buffer_unordered(DELETIONS_AT_ONCE);
    let mut failure = None;
    while let Some(outcome) = deletions.next().await {
        match outcome {
            Ok(()) => deleted.increment(1),
            Err(error) => _ = failure.get_or_insert(error),
        }
    }
    failure.map_or(Ok(()), Err)
}

/// Every state with its time, or else with that of the next state whose time is known, which is never earlier.
fn bounded(wanted: &BTreeMap<(Lineage, Txid), &SourceObject>, times: Times) -> Times {
    let of = |state: &(Lineage, Txid)| {
        let next = times.range(*state..=(state.0, Txid(u64::MAX))).next();
        next.map(|(_, time)| (*state, *time))
    };
    wanted.keys().filter_map(of).collect()
}
