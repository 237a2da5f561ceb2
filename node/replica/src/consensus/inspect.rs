//! The state of Raft for test oracles: plain values without openraft types.

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::ServerState;
use openraft::alias::StoredMembershipOf;
use openraft::async_runtime::WatchReceiver;
use prost::Message;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::PageNumber;
use seawall_proto::v1;

use super::start::Consensus;
use super::types::TypeConfig;
use crate::state::{ClusterState, DatabaseState, RemovedDatabase};
use crate::store::log::{InspectedEntry, LogId, PinView};

/// A candidacy or leadership. As in openraft, the larger node id wins within a term. So a term may have several
/// leaders, one after the other, but a ballot has at most one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot {
    /// The term.
    pub term: u64,
    /// The Raft id of the candidate.
    pub node: u64,
}

impl From<LogId> for Ballot {
    fn from(id: LogId) -> Self {
        Self { term: id.term, node: id.node }
    }
}

/// A membership configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InspectedMembership {
    /// The entry that set it; `None` before the first.
    pub id: Option<LogId>,
    /// The voters by Raft id: one set, or two during a joint change, which needs a majority of each.
    pub voters: Vec<BTreeSet<u64>>,
    /// All members, including learners.
    pub members: BTreeSet<u64>,
}

impl InspectedMembership {
    fn of(stored: &StoredMembershipOf<TypeConfig>) -> Self {
        let membership = stored.membership();
        Self {
            id: stored.log_id().map(LogId::from),
            voters: membership.get_joint_config().clone(),
            members: membership.nodes().map(|(id, _)| *id).collect(),
        }
    }
}

/// The state of a node's Raft at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftInspection {
    /// This node's Raft id: born with its data directory.
    pub raft_id: u64,
    /// Whether another node added it to a cluster.
    pub was_let_in: bool,
    /// Its current term. After a restart it may fall back to that of the durable vote.
    pub term: u64,
    /// The newest vote that it may have acted on: it is durable, or openraft was told so.
    pub vote: Ballot,
    /// The ballot under which it leads, if it believes that it leads.
    pub leads: Option<Ballot>,
    /// The last entry of its log, durable or not.
    pub last: Option<LogId>,
    /// The last entry that is durable here.
    pub synced: Option<LogId>,
    /// The last entry that it knows to be committed.
    pub committed: Option<LogId>,
    /// The last entry that it applied.
    pub applied: Option<LogId>,
    /// The last entry that its newest snapshot covers.
    pub snapshot: Option<LogId>,
    /// The last entry that the snapshot on its disk covers, durably.
    pub snapshot_on_disk: Option<LogId>,
    /// The last entry that it purged.
    pub purged: Option<LogId>,
    /// The applied membership.
    pub membership: InspectedMembership,
    /// The newest membership in the log, which may never be committed.
    pub begun_membership: InspectedMembership,
    /// The entries from the requested index on, ascending, without purged ones.
    pub entries: Vec<InspectedEntry>,
    /// A hash of the replicated state after `applied`, including the membership: the same on all nodes that applied the
    /// same entries.
    pub digest: u64,
    /// Bytes of the log file.
    pub log_bytes: u64,
    /// Bytes that are not written to the log file yet.
    pub queued_bytes: u64,
}

/// The hashes of all databases as of the last inspection, in the order of their names.
#[derive(Default)]
pub(super) struct DatabaseHashes(Vec<(Arc<DatabaseState>, u64)>);

impl DatabaseHashes {
    /// The hashes now. Only what has changed is hashed again, so inspections stay cheap with many databases.
    fn update(&mut self, cluster: &ClusterState) -> Vec<u64> {
        // A state that is held here is never changed in place, but replaced by a changed copy.
        let known = std::mem::take(&mut self.0);
        let hashed = |(at, (name, state)): (usize, (&DatabaseName, &Arc<DatabaseState>))| match known.get(at) {
            Some((seen, hash)) if Arc::ptr_eq(seen, state) => (Arc::clone(seen), *hash),
            _ => (Arc::clone(state), hash_of(&state.to_manifest(name).encode_to_vec())),
        };
        self.0 = cluster.databases().iter().enumerate().map(hashed).collect();
        self.0.iter().map(|(_, hash)| *hash).collect()
    }
}

impl Consensus {
    /// Every pin that keeps the log file from shrinking, oldest first, and the bytes from there on.
    pub fn kept_log(&self) -> Vec<(PinView, u64)> {
        let log = &self.live.log;
        log.pins().into_iter().map(|pin| (pin.clone(), log.bytes_from(pin.from_index))).collect()
    }

    /// Reports the state for test oracles, with the log entries from `from` on. Takes some microseconds, and changes
    /// nothing.
    pub fn inspect(&self, from: u64) -> RaftInspection {
        let log = self.live.log.inspect(from);
        let stored = log.vote.and_then(|vote| v1::Vote::decode(vote).ok()).unwrap_or_default();
        let stored = Ballot { term: stored.term, node: stored.node_id };
        let (term, flushed, leads, snapshot, begun_membership) = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            let leader_id = now.vote.leader_id();
            let flushed = Ballot { term: leader_id.term, node: leader_id.node_id };
            let leads = now.state == ServerState::Leader && now.running_state.is_ok();
            let leads = leads.then_some(Ballot { term: now.current_term, node: self.raft_id });
            let begun = InspectedMembership::of(&now.membership_config);
            (now.current_term, flushed, leads, now.snapshot.map(LogId::from), begun)
        };
        // openraft shows term 0 until its first report.
        let flushed = if flushed.term == 0 { Ballot::default() } else { flushed };
        let inner = self.live.lock();
        let applied = inner.last_applied.map(LogId::from);
        let membership = InspectedMembership::of(&inner.membership);
        let databases = self.database_hashes.lock().update(&inner.cluster);
        let state = v1::StateManifest {
            retired: inner.cluster.retired().keys().copied().collect(),
            removed: inner.cluster.removed().map(RemovedDatabase::to_message).collect(),
            alerts: inner.cluster.alerts().to_vec(),
            ..v1::StateManifest::default()
        };
        drop(inner);
        let digest = digest(&databases, &state, &membership);
        RaftInspection {
            raft_id: self.raft_id,
            was_let_in: self.live.log.state().identity.cluster != [0; 16],
            term,
            vote: stored.max(flushed),
            leads,
            last: log.last,
            synced: log.synced,
            committed: log.committed,
            applied,
            snapshot,
            snapshot_on_disk: self.snapshot_file.covered(),
            purged: log.purged,
            membership,
            begun_membership,
            entries: log.entries,
            digest,
            log_bytes: log.bytes_on_disk,
            queued_bytes: log.bytes_queued,
        }
    }
}

fn hash_of(bytes: &[u8]) -> u64 {
    Checksum::of_page(PageNumber(0), bytes).0
}

/// A hash of the hashes of all `databases`, and of the other parts of the `state`.
fn digest(databases: &[u64], state: &v1::StateManifest, membership: &InspectedMembership) -> u64 {
    let mut bytes = state.encode_to_vec();
    bytes.extend(databases.iter().flat_map(|hash| hash.to_le_bytes()));
    if let Some(LogId { term, node, index }) = membership.id {
        bytes.extend([term, node, index].into_iter().flat_map(u64::to_le_bytes));
    }
    for voters in &membership.voters {
        bytes.extend(voters.iter().copied().chain([0]).flat_map(u64::to_le_bytes));
    }
    hash_of(&bytes)
}

#[cfg(test)]
mod tests {
    use seawall_proto::v1::command::Command;

    use super::*;

    #[test]
    fn the_digest_tells_states_apart() {
        let none = InspectedMembership::default();
        let one = InspectedMembership { voters: vec![BTreeSet::from([1])], ..none.clone() };
        let digest = |database, retired, members| {
            digest(&[database], &v1::StateManifest { retired, ..v1::StateManifest::default() }, members)
        };
        assert_eq!(digest(1, Vec::new(), &none), digest(1, Vec::new(), &none));
        assert_ne!(digest(1, Vec::new(), &none), digest(2, Vec::new(), &none));
        assert_ne!(digest(1, Vec::new(), &none), digest(1, Vec::new(), &one));
        assert_ne!(digest(1, Vec::new(), &none), digest(1, vec![7], &none));
    }

    #[test]
    fn databases_that_change_or_appear_are_hashed_again() {
        let (mut cluster, mut hashes) = (ClusterState::default(), DatabaseHashes::default());
        let mut seen = BTreeSet::new();
        for (index, database) in ["b", "d", "a", "c", "b"].into_iter().enumerate() {
            let judged = cluster.judged(&database.parse().unwrap());
            let claim = v1::ClaimCommand { database: database.to_owned(), judged, ..v1::ClaimCommand::default() };
            cluster.apply(&v1::Command { command: Some(Command::Claim(claim)) }, index as u64, 0);
            let updated = hashes.update(&cluster);
            assert_eq!(updated, DatabaseHashes::default().update(&cluster));
            assert!(seen.insert(updated), "{database} has changed");
        }
    }
}
