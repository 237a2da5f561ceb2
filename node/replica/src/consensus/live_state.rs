//! The applied state of this node, in memory, and notifications of its changes.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use openraft::alias::{SnapshotMetaOf, StoredMembershipOf};
use openraft::entry::{EntryPayload, RaftEntry};
use openraft::storage::SnapshotMeta;
use openraft::{ServerState, StoredMembership};
use parking_lot::{Mutex, MutexGuard};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::time;
use seawall_proto::database_name::DatabaseName;

use super::change_counter::ChangeCounter;
use super::types::{Entry, RaftLogId, Response, TypeConfig};
use super::watch_membership::Dismissal;
use crate::state::{ChangeList, ClusterState};
use crate::store::log::{LogFile, LogFilePin};
use crate::store::position_log::PositionLog;

/// Raft's term, leader and role, as last reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RaftStatus {
    pub(super) term: u64,
    pub(super) leader: Option<u64>,
    pub(super) role: ServerState,
}

/// The state after the applied log, and what Raft last reported.
pub(super) struct Inner {
    pub(super) cluster: ClusterState,
    pub(super) last_applied: Option<RaftLogId>,
    pub(super) membership: StoredMembershipOf<TypeConfig>,
    pub(super) raft_status: RaftStatus,
    /// Why this node does not work as a member yet.
    pub(super) problem: Option<String>,
    /// Set once a voter has said that this node was removed, and why.
    pub(super) dismissed: Option<Dismissal>,
    /// Bytes of log applied since the last snapshot.
    pub(super) bytes_since_snapshot: u64,
    /// Whether every component has pinned the old entries that it needs.
    pub(super) released: bool,
    /// This node is about to stop, and so may the others.
    pub(super) stopping: bool,
    /// Grows with every change.
    counter: u64,
    /// The counter at the last change of each database.
    changes: ChangeList,
    /// Pins for the parts of incomplete segments.
    open: BTreeMap<DatabaseName, LogFilePin>,
    /// Pins for the incomplete segments in the newest snapshot. A node that receives the snapshot fetches them from
    /// here.
    in_snapshot: Vec<LogFilePin>,
}

impl Inner {
    /// Records that these databases changed.
    fn note(&mut self, databases: impl IntoIterator<Item = DatabaseName>) {
        for database in databases {
            self.counter += 1;
            self.changes.note(database, self.counter);
        }
    }
}

/// What belongs to a snapshot that is being taken.
#[derive(Default)]
pub(super) struct Captured {
    pins: Vec<LogFilePin>,
    /// Bytes of log applied since the last snapshot.
    bytes: u64,
}

/// The live state. The state machine changes it, and everyone else reads it.
pub(super) struct LiveState {
    inner: Mutex<Inner>,
    changed: tokio::sync::Notify,
    /// Notifies of changes to everything but the databases: leader, members, problems.
    pub(super) status_changes: ChangeCounter,
    pub(super) positions: PositionLog,
    pub(super) log: LogFile,
}

impl LiveState {
    pub(super) fn new(positions: PositionLog, log: LogFile) -> Self {
        let inner = Inner {
            cluster: ClusterState::default(),
            last_applied: None,
            membership: StoredMembership::default(),
            raft_status: RaftStatus { term: 0, leader: None, role: ServerState::Learner },
            problem: None,
            dismissed: None,
            bytes_since_snapshot: 0,
            released: false,
            stopping: false,
            counter: 1,
            changes: ChangeList::default(),
            open: BTreeMap::new(),
            in_snapshot: Vec::new(),
        };
        Self {
            inner: Mutex::new(inner),
            changed: tokio::sync::Notify::new(),
            status_changes: ChangeCounter::new(),
            positions,
            log,
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// Applies a committed entry.
    pub(super) fn apply(&self, entry: &Entry) -> Response {
        let id = entry.log_id();
        let mut inner = self.lock();
        let mut answer = None;
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                let before = inner.membership.nodes().map(|(id, member)| (*id, member.configured_id));
                let gone: Vec<(u64, u64)> = before.filter(|(id, _)| membership.get_node(id).is_none()).collect();
                inner.cluster.retire(gone);
                inner.membership = StoredMembership::new(Some(id), membership.clone());
            }
            EntryPayload::Normal(request) => {
                let len = u32::try_from(request.payload.len()).unwrap_or(u32::MAX);
                let effect = inner.cluster.apply(&request.command, id.index, len);
                if let Some((name, record)) = effect.record {
                    if record.entries.len() > 1 {
                        sometimes("transaction in several parts complete");
                    }
                    self.positions.insert(&name, record, id.index);
                }
                let changed = inner.cluster.changed_by(&request.command);
                for name in &changed {
                    self.keep_open_segment(&mut inner, name);
                }
                inner.note(changed);
                inner.bytes_since_snapshot += u64::from(len) + 128;
                answer = Some(effect.applied);
            }
        }
        let before = inner.last_applied.replace(id);
        // A leader is ready once its first entry is applied.
        let is_first = before.is_none_or(|before| before.committed_leader_id() != id.committed_leader_id());
        if is_first || matches!(entry.payload, EntryPayload::Membership(_)) {
            self.status_changes.notify();
        }
        Response(answer)
    }

    /// Keeps the parts of an incomplete segment, even if nothing else needs this piece of the log.
    fn keep_open_segment(&self, inner: &mut Inner, name: &DatabaseName) {
        let open = inner.cluster.databases().get(name).and_then(|database| database.open.as_ref());
        match open.and_then(|open| open.entries.first()) {
            None => _ = inner.open.remove(name),
            Some(_) if mutant("open-transaction-not-pinned") => {}
            Some(&first) => {
                let pin = inner.open.entry(name.clone()).or_insert_with(|| self.log.pin(first, "a segment in parts"));
                pin.advance(first);
            }
        }
    }

    /// Replaces the whole state with a snapshot's.
    pub(super) fn replace(&self, meta: &SnapshotMetaOf<TypeConfig>, cluster: ClusterState) {
        let mut inner = self.lock();
        let open = first_parts(&cluster).map(|(name, first)| (name.clone(), self.log.pin(first, "a segment in parts")));
        inner.open = open.collect();
        inner.in_snapshot = self.pin_for_snapshot(&cluster);
        let before = std::mem::replace(&mut inner.cluster, cluster);
        let removed = inner.cluster.removed().map(|removed| &removed.name);
        let all: BTreeSet<_> =
            before.databases().keys().chain(inner.cluster.databases().keys()).chain(removed).cloned().collect();
        inner.note(all);
        inner.last_applied = meta.last_log_id;
        inner.membership = meta.last_membership.clone();
        inner.bytes_since_snapshot = 0;
        drop(inner);
        self.wake_all();
    }

    /// Copies the state for a snapshot, and pins what belongs to it.
    pub(super) fn capture(&self) -> (SnapshotMetaOf<TypeConfig>, ClusterState, Captured) {
        let inner = self.lock();
        let membership = inner.membership.clone();
        let last_membership = if mutant("snapshot-without-membership") { Default::default() } else { membership };
        let meta = SnapshotMeta { last_log_id: inner.last_applied, last_membership };
        let captured = Captured { pins: self.pin_for_snapshot(&inner.cluster), bytes: inner.bytes_since_snapshot };
        (meta, inner.cluster.clone(), captured)
    }

    /// Records that the captured state is the newest snapshot. Its pins stay until the next one.
    pub(super) fn saved(&self, captured: Captured) {
        let mut inner = self.lock();
        inner.bytes_since_snapshot = inner.bytes_since_snapshot.saturating_sub(captured.bytes);
        let older = std::mem::replace(&mut inner.in_snapshot, captured.pins);
        drop(inner);
        drop(older);
    }

    fn pin_for_snapshot(&self, cluster: &ClusterState) -> Vec<LogFilePin> {
        first_parts(cluster).map(|(_, first)| self.log.pin(first, "the newest snapshot")).collect()
    }

    /// Bytes of log that are kept only for segments that were incomplete in the newest snapshot and are complete by
    /// now. Another snapshot frees them.
    pub(super) fn ended_bytes(&self) -> u64 {
        let inner = self.lock();
        let Some(kept) = inner.in_snapshot.iter().map(LogFilePin::from).min() else { return 0 };
        let open = inner.open.values().map(LogFilePin::from).min();
        let needed = open.unwrap_or_else(|| inner.last_applied.map_or(0, |id| id.index));
        self.log.bytes_from(kept).saturating_sub(self.log.bytes_from(needed))
    }

    /// Records what Raft reports.
    pub(super) fn set_raft_status(&self, raft_status: RaftStatus) {
        let mut inner = self.lock();
        if inner.raft_status != raft_status {
            inner.raft_status = raft_status;
            drop(inner);
            self.wake_all();
        }
    }

    /// Records why this node does not work yet. Returns whether that is news.
    pub(super) fn set_problem(&self, problem: Option<&str>) -> bool {
        let mut inner = self.lock();
        let is_news = inner.problem.as_deref() != problem && inner.dismissed.is_none();
        if is_news {
            inner.problem = problem.map(str::to_owned);
            drop(inner);
            self.wake_all();
        }
        is_news
    }

    /// Records that this node, with the id `node`, is no longer a member.
    pub(super) fn set_dismissed(&self, node: u64, why: Dismissal) {
        let mut inner = self.lock();
        if inner.dismissed.is_some() {
            return;
        }
        let problem = format!(
            "{}: stop it, its data directory can no longer be used (to bring the node back, empty the directory, \
             start it, and add it: to `machines`, or with `seawall cluster add-node`)",
            why.of(node)
        );
        match why {
            // Somebody has asked for that.
            Dismissal::Removed => tracing::warn!("{problem}"),
            Dismissal::Recovered => tracing::error!("{problem}"),
        }
        inner.dismissed = Some(why);
        inner.problem = Some(problem);
        drop(inner);
        self.wake_all();
    }

    /// Wakes everyone who waits for a change, including changes of the leader and the members.
    fn wake_all(&self) {
        self.status_changes.notify();
        self.wake();
    }

    /// Wakes everyone who waits for a change of the databases.
    pub(super) fn wake(&self) {
        self.lock().counter += 1;
        self.changed.notify_waiters();
    }

    /// The databases with an incomplete transaction, and the streams that send it.
    pub(super) fn open_streams(&self) -> Vec<(DatabaseName, u64)> {
        let inner = self.lock();
        let stream = |name: &DatabaseName| Some(inner.cluster.databases().get(name)?.open.as_ref()?.stream);
        inner.open.keys().filter_map(|name| Some((name.clone(), stream(name)?))).collect()
    }

    /// The databases that changed after `seen`, the new counter, and the index of the next entry to apply.
    pub(super) fn changed_since(&self, seen: u64) -> (Vec<DatabaseName>, u64, u64) {
        let inner = self.lock();
        (inner.changes.since(seen), inner.counter, inner.last_applied.map_or(0, |id| id.index + 1))
    }

    /// Completes once there was a change after `seen`, and returns the new counter.
    pub(super) async fn changed(&self, seen: u64) -> u64 {
        loop {
            let mut notified = pin!(self.changed.notified());
            notified.as_mut().enable();
            let counter = self.lock().counter;
            if counter > seen {
                return counter;
            }
            notified.await;
        }
    }

    /// Waits until `condition` holds; returns false if that takes longer than `limit`.
    pub(super) async fn wait(&self, limit: Duration, condition: impl Fn(&Inner) -> bool + Send) -> bool {
        let met = async {
            let mut seen = 0;
            loop {
                seen = self.changed(seen).await;
                if condition(&self.lock()) {
                    return;
                }
            }
        };
        time::timeout(limit, met).await.is_ok()
    }

    /// The last index that is applied, and synced on this node.
    pub(super) fn durable_applied(&self) -> u64 {
        let applied = self.lock().last_applied.map_or(0, |id| id.index);
        let purged = self.log.state().purged.map_or(0, |id| id.index);
        applied.min(self.log.synced().map_or(0, |id| id.index).max(purged))
    }
}

/// The entries with the first parts of incomplete segments.
fn first_parts(cluster: &ClusterState) -> impl Iterator<Item = (&DatabaseName, u64)> {
    let first = |(name, database): (_, &Arc<crate::state::DatabaseState>)| {
        Some((name, *database.open.as_ref()?.entries.first()?))
    };
    cluster.databases().iter().filter_map(first)
}
