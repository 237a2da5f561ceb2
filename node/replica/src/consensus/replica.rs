//! A node's copy of the replicated state: the applied state and the position log, for the image store, the uploads, the
//! services and the commands. It hides openraft.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use seawall_host::time::UnixMillis;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;

use super::blobs::{self, BlobPeer};
use super::clocks::{OwnClocks, PeerClocks};
use super::identity::Identity;
use super::live_state::{Inner, LiveState};
use super::network::Network;
use super::payloads::Payloads;
use super::proposer::{self, Outcome};
use super::space::{ClusterSpace, DiskSpace, voter_ids};
use super::types::Member;
use super::watch_membership::Dismissal;
use super::{ConfiguredNode, Raft, holdings};
use crate::state::{
    ClusterView, DatabaseHead, DatabaseView, Leadership, MemberView, RemovedDatabase, Role, SegmentRecord,
};
use crate::store::image_blobs::{ImageBlobs, RequiredState};

/// A handle; clones share the replica.
#[derive(Clone)]
pub struct Replica {
    pub(super) parts: Arc<Parts>,
}

/// What every clone shares.
pub(super) struct Parts {
    pub(super) raft: Raft,
    pub(super) live: Arc<LiveState>,
    pub(super) identity: Arc<Identity>,
    pub(super) network: Network,
    pub(super) payloads: Payloads,
    pub(super) blobs: Arc<OnceLock<Arc<ImageBlobs>>>,
    pub(super) space: Arc<DiskSpace>,
    pub(super) clocks: Arc<PeerClocks>,
    pub(super) nodes: Vec<ConfiguredNode>,
}

impl Replica {
    /// This node is about to stop: from now on, the log no longer says which of the others do not answer. They may be
    /// stopping, too.
    pub fn prepare_to_stop(&self) {
        self.parts.live.lock().stopping = true;
    }

    /// Every database known here, in the order of names.
    pub fn databases(&self) -> Vec<DatabaseName> {
        self.parts.live.lock().cluster.databases().keys().cloned().collect()
    }

    /// The same, each with its newest state and the agent that ships it. This is cheaper than [`Replica::database`].
    pub fn heads(&self) -> Vec<DatabaseHead> {
        let inner = self.parts.live.lock();
        let databases = inner.cluster.databases().iter();
        let heads = databases.map(|(name, database)| DatabaseHead {
            name: name.clone(),
            incarnation: Incarnation(database.head.incarnation),
            txid: Txid(database.head.txid),
            agent_id: database.agent_id,
        });
        heads.collect()
    }

    /// Whether this node is a witness: it votes and keeps the log, but no databases.
    pub fn is_witness(&self) -> bool {
        self.parts.identity.is_witness()
    }

    /// How many databases are known.
    pub fn database_count(&self) -> u64 {
        self.parts.live.lock().cluster.databases().len() as u64
    }

    /// The number and the sizes of the databases that `is_meant` selects.
    pub fn database_sizes(&self, is_meant: &dyn Fn(&DatabaseName) -> bool) -> DatabaseSizes {
        let inner = self.parts.live.lock();
        let mut sizes = DatabaseSizes::default();
        for (_, database) in inner.cluster.databases().iter().filter(|(name, _)| is_meant(name)) {
            let bytes = u64::from(database.head.page_count) * u64::from(database.head.page_size);
            sizes.count += 1;
            sizes.bytes = sizes.bytes.saturating_add(bytes);
            sizes.largest = sizes.largest.max(bytes);
        }
        sizes
    }

    /// The state of one database.
    pub fn database(&self, name: &DatabaseName) -> Option<DatabaseView> {
        let inner = self.parts.live.lock();
        inner.cluster.databases().get(name).map(|database| DatabaseView {
            head: database.head.clone(),
            is_arriving: database.open.is_some(),
            epoch: database.epoch,
            agent_id: database.agent_id,
            agent_label: database.agent_label.clone(),
            claimed_at: database.claimed_at,
            file: database.file,
            destinations: database.destinations.clone(),
            verifications: database.verifications.clone(),
            generation: Arc::clone(&database.generation),
            removal: database.removal,
            name_key: database.name_key,
        })
    }

    /// Databases whose removal is due by `now_ms`, in milliseconds since 1970.
    pub fn due_for_removal(&self, now_ms: i64) -> Vec<(DatabaseName, Incarnation)> {
        let inner = self.parts.live.lock();
        let databases = inner.cluster.databases().iter();
        let due = databases.filter(|(_, it)| it.removal.is_some_and(|removal| removal.due_ms <= now_ms));
        due.map(|(name, it)| (name.clone(), Incarnation(it.head.incarnation))).collect()
    }

    /// The key that encrypts the checksums in the names of a database's objects; `None` until the cluster has agreed on
    /// one.
    pub fn name_key(&self, name: &DatabaseName) -> Option<[u8; 16]> {
        self.parts.live.lock().cluster.databases().get(name)?.name_key
    }

    /// The last removed database with this name, if its objects at the destinations are still to be deleted.
    pub fn being_deleted(&self, name: &DatabaseName) -> Option<RemovedDatabase> {
        self.parts.live.lock().cluster.being_deleted(name).cloned()
    }

    /// Removed databases, and which of them still have objects at destinations.
    pub fn removed(&self) -> Vec<RemovedDatabase> {
        self.parts.live.lock().cluster.removed().cloned().collect()
    }

    /// The problems that people have been told about, and not yet that they are over.
    pub fn noted_alerts(&self) -> Vec<v1::NotedAlert> {
        self.parts.live.lock().cluster.alerts().to_vec()
    }

    /// The incarnations of removed databases with this name.
    pub fn removed_incarnations(&self, name: &DatabaseName) -> Vec<Incarnation> {
        self.parts.live.lock().cluster.removed_incarnations(name)
    }

    /// Databases that changed since the last call with this counter, including removed ones; with 0, all databases.
    pub fn changed_since(&self, seen: &mut u64) -> Vec<DatabaseName> {
        let (changed, now, _) = self.parts.live.changed_since(*seen);
        *seen = now;
        changed
    }

    /// Databases with an incomplete transaction, and the streams that send it.
    pub fn open_streams(&self) -> Vec<(DatabaseName, u64)> {
        self.parts.live.open_streams()
    }

    /// How many parts of an incomplete transaction of `name` have arrived.
    pub fn open_parts(&self, name: &DatabaseName) -> usize {
        let inner = self.parts.live.lock();
        let database = inner.cluster.databases().get(name);
        database.and_then(|database| database.open.as_ref()).map_or(0, |open| open.entries.len())
    }

    /// Completes after the next change of the applied state or of leadership after `seen`, and returns the new counter.
    /// Start with 0.
    pub async fn changed(&self, seen: u64) -> u64 {
        self.parts.live.changed(seen).await
    }

    /// The same for leadership and membership alone, which rarely change.
    pub async fn raft_status_changed(&self, seen: u64) -> u64 {
        self.parts.live.status_changes.after(seen).await
    }

    /// Position-log records of whole segments with `last > after`, ascending, at most `limit` of them.
    pub fn segments(
        &self,
        name: &DatabaseName,
        incarnation: Incarnation,
        after: Txid,
        limit: usize,
    ) -> Vec<SegmentRecord> {
        self.parts.live.positions.segments(name, incarnation, after, limit)
    }

    /// Makes it durable on this node that the log is committed up to `index`. So a restart applies the log that far
    /// before it hears from any other node.
    ///
    /// # Errors
    /// If the log file is closed.
    pub async fn sync_committed(&self, index: u64) -> io::Result<()> {
        self.parts.live.log.sync_committed(index).await
    }

    /// The encoded bytes of a segment from this node's log file, one `Bytes` a part.
    /// `None` if the log file no longer has them.
    ///
    /// # Errors
    /// If the log file cannot be read, or is damaged there.
    pub fn segment_bytes<'a>(&'a self, record: &'a SegmentRecord) -> BoxFuture<'a, io::Result<Option<Vec<Bytes>>>> {
        Box::pin(async move {
            let mut parts = Vec::with_capacity(record.entries.len());
            for &index in &record.entries {
                match self.parts.payloads.get(index).await? {
                    Some(part) => parts.push(part),
                    None => return Ok(None),
                }
            }
            Ok(Some(parts))
        })
    }

    /// The txid after which this node's log file has every segment of a database's current history. An image of this
    /// state, or of a newer one, can be folded to the head.
    pub fn held_after(&self, name: &DatabaseName, incarnation: Incarnation) -> Txid {
        holdings::held_after(&self.parts.live, name, incarnation)
    }

    /// Replaces this node's image with another node's, which is folded at least to `need`.
    ///
    /// # Errors
    /// No other node can provide one, with the reason for each; or I/O errors.
    pub fn fetch_image(&self, need: RequiredState) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let blobs = self.parts.blobs.get().ok_or_else(|| io::Error::other("this node is still starting"))?;
            let mut sources = {
                let inner = self.parts.live.lock();
                // The leader has the most to do, so it comes last.
                let members = inner.membership.membership();
                BlobPeer::all(members.nodes(), &self.parts.identity, &self.parts.network, inner.raft_status.leader)
            };
            let accept = |offered: &v1::Head| {
                let own = self.checksum_at(&need.database, need.incarnation, Txid(offered.txid));
                if own.is_none_or(|own| own.0 == offered.checksum) {
                    return Ok(());
                }
                Err(format!("its image at txid {} is not the one that the cluster agreed on", offered.txid))
            };
            blobs::fetch_image(&need, &mut sources, blobs, accept).await
        })
    }

    /// The checksum that the cluster agreed on for a state, if a segment ends there and the position log still has its
    /// record.
    pub fn checksum_at(&self, name: &DatabaseName, incarnation: Incarnation, txid: Txid) -> Option<Checksum> {
        let head = self.database(name)?.head;
        if (head.incarnation, head.txid) == (incarnation.0, txid.0) {
            return Some(Checksum(head.checksum));
        }
        let record = self.parts.live.positions.segments(name, incarnation, Txid(txid.0.saturating_sub(1)), 1);
        record.first().filter(|record| record.last == txid).map(|record| record.checksum_after)
    }

    /// Proposes a command (leader only); resolves once it is applied here.
    pub fn propose(&self, command: v1::Command, payload: Bytes) -> Outcome {
        let parts = Arc::clone(&self.parts);
        Box::pin(async move { proposer::submit(&parts.raft, command, payload).await.await })
    }

    /// The same in two steps, for callers with more to propose: commands are proposed in the order in which this
    /// resolves. The outcome resolves once the command is applied here.
    pub async fn submit(&self, command: v1::Command, payload: Bytes) -> Outcome {
        proposer::submit(&self.parts.raft, command, payload).await
    }

    /// Waits until this node has applied the log up to `index`; returns false if that takes longer than `limit`.
    pub async fn wait_applied(&self, index: u64, limit: Duration) -> bool {
        self.parts.live.wait(limit, |inner| inner.last_applied.map_or(0, |id| id.index) >= index).await
    }

    /// Whether the members have said that this node was removed.
    pub fn was_removed(&self) -> bool {
        self.parts.live.lock().dismissed == Some(Dismissal::Removed)
    }

    /// The nodes in this node's configuration.
    pub fn listed(&self) -> &[ConfiguredNode] {
        &self.parts.nodes
    }

    /// Who leads. A witness is never named: it leads only until another node has what it lacks, and serves nothing.
    pub fn leadership(&self) -> Leadership {
        let inner = self.parts.live.lock();
        let own = self.parts.identity.raft_id();
        // Its own first entry is applied, and so is everything that earlier leaders committed.
        let caught_up = inner.last_applied.is_some_and(|id| {
            let leader = id.committed_leader_id();
            leader.term == inner.raft_status.term && leader.node_id == own
        });
        let is_leader =
            inner.raft_status.role == ServerState::Leader && inner.raft_status.leader == Some(own) && caught_up;
        let is_leader = is_leader && !self.is_witness();
        // It names itself as the leader once it can serve.
        let named = leader(&inner).filter(|(leader, member)| !member.witness && (is_leader || *leader != own));
        Leadership { term: inner.raft_status.term, is_leader, leader_address: named.map(|(_, member)| member.address) }
    }

    /// The cluster, its members, and this node's role.
    pub fn cluster(&self) -> ClusterView {
        let metrics = self.parts.raft.metrics().borrow_watched().clone();
        let inner = self.parts.live.lock();
        let own = self.parts.identity.raft_id();
        let mut members: Vec<MemberView> = inner
            .membership
            .nodes()
            .map(|(raft_id, member)| MemberView {
                id: member.configured_id,
                address: member.address.clone(),
                raft_id: *raft_id,
                is_voter: inner.membership.voter_ids().any(|id| id == *raft_id),
                is_witness: member.witness,
                is_self: *raft_id == own,
                is_leader: inner.raft_status.leader == Some(*raft_id),
                matched: metrics
                    .replication
                    .as_ref()
                    .and_then(|all| all.get(raft_id))
                    .map(|id| id.map_or(0, |id| id.index)),
                last_answer: metrics
                    .heartbeat
                    .as_ref()
                    .and_then(|all| all.get(raft_id))
                    .and_then(|at| at.as_ref().map(|at| openraft::Instant::elapsed(&**at))),
            })
            .collect();
        if members.is_empty() {
            let listed = self.parts.nodes.iter().map(|node| MemberView {
                id: node.id,
                address: node.address.clone(),
                raft_id: if node.id == self.parts.identity.configured_id() { own } else { 0 },
                is_voter: false,
                is_witness: false,
                is_self: node.id == self.parts.identity.configured_id(),
                is_leader: false,
                matched: None,
                last_answer: None,
            });
            members.extend(listed);
        }
        members.sort_by_key(|member| member.id);
        ClusterView {
            name: self.parts.identity.name().to_owned(),
            id: self.parts.identity.configured_id(),
            role: match inner.raft_status.role {
                ServerState::Leader | ServerState::Follower | ServerState::Candidate if self.is_witness() => {
                    Role::Witness
                }
                ServerState::Leader => Role::Leader,
                ServerState::Follower => Role::Follower,
                ServerState::Candidate => Role::Candidate,
                ServerState::Learner | ServerState::Shutdown => Role::Learner,
            },
            term: inner.raft_status.term,
            applied: inner.last_applied.map_or(0, |id| id.index),
            leader: leader(&inner).filter(|(_, member)| !member.witness).map(|(_, member)| member.configured_id),
            members,
            // A problem from before this node became a member no longer matters.
            problem: inner
                .problem
                .clone()
                .filter(|_| inner.dismissed.is_some() || inner.membership.get_node(&own).is_none()),
        }
    }

    /// The free disk space of this node and of the other voters.
    pub fn space(&self) -> ClusterSpace {
        self.parts.space.known()
    }

    /// The time of the cluster: the latest time that the wall clocks of a majority of the voters have reached, so that
    /// a minority of wrong clocks cannot move it ahead. It follows those clocks, so it may step back; a stored copy
    /// must not. `None` while fewer than a majority of the clocks are known, for example just after a start.
    pub fn cluster_time(&self) -> Option<UnixMillis> {
        let own = OwnClocks::of(self.parts.identity.raft_id());
        self.parts.clocks.cluster_time(voter_ids(&self.parts.live).into_iter(), own)
    }
}

/// The number and the sizes of some databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseSizes {
    /// How many databases there are.
    pub count: u64,
    /// Their total size in bytes.
    pub bytes: u64,
    /// The size of the largest in bytes.
    pub largest: u64,
}

/// The leader, if known: its Raft id and its entry in the membership.
pub(super) fn leader(inner: &Inner) -> Option<(u64, Member)> {
    let raft_id = inner.raft_status.leader?;
    inner.membership.membership().get_node(&raft_id).map(|member| (raft_id, member.clone()))
}
