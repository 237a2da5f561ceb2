//! Recovers a cluster whose majority is lost for good, from what one node has. The node must not be running.
//!
//! A single write to its log makes the node the only voter of a cluster with a uuid that continues the old one. After a
//! crash, either all of that is there or nothing, so a recovery can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use openraft::entry::RaftEntry;
use prost::Message;
use seawall_history::{Ancestry, State};
use seawall_host::disk::{self, LockGuard};
use seawall_host::time::{self};
use seawall_proto::cluster_uuid::Uuid;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Position;
use seawall_proto::{cluster_uuid, v1};

use super::identity::Identity;
use super::log_adapter::{decode_head, encode};
use super::network::{Network, Purpose};
use super::snapshot::{self, SnapshotFile};
use super::start::{ConsensusOptions, StartError, lock, refuse_dismissed};
use super::types::{self, Entry, EntryPayload};
use super::{wire, witness};
use crate::membership::{Answer, LogEnd, Member};
use crate::state::ClusterState;
use crate::store::log::{LogEntry, LogFile, LogId};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a cluster cannot be recovered from a data directory.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// The directory cannot be used at all.
    #[error(transparent)]
    Unusable(#[from] StartError),
    /// The node was never a member.
    #[error("{} has no data of a cluster", .0.display())]
    Nothing(PathBuf),
    /// The node was a witness.
    #[error(
        "{} is the directory of a witness, which keeps no databases: recover the cluster from another node, or with \
         `--from-destinations` on a new machine",
         .0.display()
    )]
    Witness(PathBuf),
    /// It was recovered too often.
    #[error("the cluster was already recovered 65535 times: start a new one")]
    TooOften,
    /// The data directory failed.
    #[error("cannot use the data directory: {0}")]
    Io(#[from] io::Error),
}

/// The entry that makes `member` the only one, and a voter.
pub(super) fn only_member(raft_id: u64, member: types::Member, id: LogId) -> io::Result<LogEntry> {
    let nodes = BTreeMap::from([(raft_id, member)]);
    let membership = types::Membership::new(vec![BTreeSet::from([raft_id])], nodes);
    let membership = membership.map_err(|error| io::Error::other(error.to_string()))?;
    encode(Entry::new(id.into(), EntryPayload::Membership(membership)))
}

/// What a stopped node has of its cluster.
pub struct Survivor {
    own: types::Member,
    identity: Arc<Identity>,
    network: Network,
    log: LogFile,
    last: LogId,
    state: ClusterState,
    membership: types::Membership,
    _lock: LockGuard,
}

impl Survivor {
    /// Reads the data directory of a node, with everything in its log: nobody can tell any more which entries were
    /// acknowledged.
    ///
    /// # Errors
    /// [`RecoverError`].
    pub fn open(options: ConsensusOptions) -> BoxFuture<'static, Result<Self, RecoverError>> {
        Box::pin(Self::read(options))
    }

    async fn read(options: ConsensusOptions) -> Result<Self, RecoverError> {
        let ConsensusOptions { cluster: name, id, data_dir, nodes, credentials, .. } = options;
        let own = nodes.into_iter().find(|node| node.id == id).ok_or(StartError::NotListed(id))?;
        let own = types::Member { configured_id: id, address: own.address, witness: false };
        // Opening the log would create a missing one.
        if !disk::exists(&data_dir.join("log")).await? {
            return Err(RecoverError::Nothing(data_dir));
        }
        let lock = lock(&data_dir).await?;
        refuse_dismissed(&data_dir, id).await?;
        if witness::is_witness(&data_dir).await? {
            return Err(RecoverError::Witness(data_dir));
        }
        let log = LogFile::open(&data_dir.join("log"), options.log).await.map_err(StartError::from)?;
        let stored = log.state();
        let (mut state, mut membership, mut next) = (ClusterState::default(), types::Membership::default(), 0);
        if let Some(newest) = SnapshotFile::new(&data_dir).load().await? {
            state = snapshot::decode(newest.snapshot).map_err(io::Error::other)?.cluster;
            membership = newest.meta.last_membership.membership().clone();
            next = newest.meta.last_log_id.map_or(0, |id| id.index + 1);
        }
        for head in log.heads(next..u64::MAX) {
            let entry = decode_head(head)?;
            let index = entry.log_id.index;
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(members) => membership = members,
                EntryPayload::Normal(request) => {
                    let len = u32::try_from(request.payload.len()).unwrap_or(u32::MAX);
                    state.apply(&request.command, index, len);
                }
            }
        }
        let identity = Arc::new(Identity::new(name, id, &stored.identity));
        let (Some(last), Some(_)) = (stored.last, membership.nodes().next()) else {
            return Err(RecoverError::Nothing(data_dir));
        };
        let network = Network::new(identity.clone(), log.clone(), credentials);
        Ok(Self { own, identity, network, log, last, state, membership, _lock: lock })
    }

    /// The last entry of its log.
    pub fn last(&self) -> LogId {
        self.last
    }

    /// The node's Raft id.
    pub fn raft_id(&self) -> u64 {
        self.identity.raft_id()
    }

    /// The uuid of its cluster, before the recovery.
    pub fn cluster_uuid(&self) -> Uuid {
        self.identity.cluster().unwrap_or_default()
    }

    /// The uuid under which this node alone continues `cluster`: its own, or one that was recovered from that.
    ///
    /// # Errors
    /// [`RecoverError::TooOften`].
    pub fn uuid_after(&self, cluster: Uuid) -> Result<Uuid, RecoverError> {
        cluster_uuid::recovered_by(self.raft_id(), cluster).ok_or(RecoverError::TooOften)
    }

    /// Whether the cluster has uploaded anything to the destination with this name.
    pub fn has_used(&self, destination: &str) -> bool {
        let mut progress = self.state.databases().values().filter_map(|it| it.destinations.get(destination));
        progress.any(|progress| progress.watermark > 0)
    }

    /// The newest state of each database.
    pub fn heads(&self) -> impl Iterator<Item = (&DatabaseName, &v1::Head)> {
        self.state.databases().iter().map(|(name, database)| (name, &database.head))
    }

    /// The newest state of `database`, with what led to it; `None` before its first transaction.
    pub fn state_of(&self, database: &DatabaseName) -> Option<State> {
        let database = self.state.databases().get(database).filter(|it| it.head.txid > 0)?;
        let Position { txid, checksum } = Position::from(&database.head);
        Some(State { ancestry: Ancestry::of(&database.generation, txid), checksum: Some(checksum) })
    }

    /// The voters, by Raft id: one set, or two during a joint change.
    pub fn voters(&self) -> &[BTreeSet<u64>] {
        self.membership.get_joint_config()
    }

    /// The other members.
    pub fn others(&self) -> Vec<Member> {
        self.others_in(&self.membership)
    }

    fn others_in(&self, membership: &types::Membership) -> Vec<Member> {
        let others = membership.nodes().filter(|(raft_id, _)| **raft_id != self.raft_id());
        let member = |(raft_id, member): (&u64, &types::Member)| Member {
            raft_id: *raft_id,
            id: member.configured_id,
            address: member.address.clone(),
            witness: member.witness,
        };
        let mut others: Vec<Member> = others.map(member).collect();
        others.sort_by_key(|member| member.id);
        others
    }

    /// Asks the other members what they have. That includes those that were added while this node was away, if another
    /// one names them.
    pub fn ask_others(&self) -> BoxFuture<'_, Vec<(Member, Answer)>> {
        Box::pin(async move {
            let (mut answers, mut unasked) = (Vec::<(Member, Answer)>::new(), self.others());
            while !unasked.is_empty() {
                let asked = join_all(unasked.iter().map(|member| self.ask(member))).await;
                let mut named = BTreeMap::new();
                for (member, asked) in unasked.into_iter().zip(asked) {
                    let (answer, others) = asked.unwrap_or_else(|cause| (Answer::Silent(cause), Vec::new()));
                    named.extend(others.into_iter().map(|other| (other.raft_id, other)));
                    answers.push((member, answer));
                }
                named.retain(|raft_id, _| answers.iter().all(|(member, _)| member.raft_id != *raft_id));
                unasked = named.into_values().collect();
            }
            answers
        })
    }

    /// What a member has, and the members that it knows.
    async fn ask(&self, member: &Member) -> Result<(Answer, Vec<Member>), String> {
        let mut peer = self.network.peer(&member.address, Purpose::Control);
        let asking = peer.identify(v1::IdentifyRequest { cluster: self.identity.name().to_owned() });
        let answer = time::timeout(RESPONSE_TIMEOUT, asking).await.map_err(|_elapsed| "no answer".to_owned())?;
        let answer = answer.map_err(|status| status.message().to_owned())?.into_inner();
        let own = self.cluster_uuid();
        if cluster_uuid::continues(&answer.cluster_uuid, &own) {
            return Ok((Answer::Recovered, Vec::new()));
        }
        if answer.cluster_uuid[..] != own || answer.raft_id != member.raft_id {
            return Ok((Answer::Emptied, Vec::new()));
        }
        let membership = wire::read_membership(&answer.newest_membership.unwrap_or_default());
        let membership = membership.map_err(|error| error.to_string())?;
        // A pre-vote changes nothing there, and the answer names the last entry of the node's log.
        let request = v1::VoteRequest {
            envelope: Some(self.identity.envelope(member.raft_id)),
            vote: Some(v1::Vote { term: self.last.term, node_id: self.raft_id(), committed: false }),
            last_log_id: Some(wire::log_id(&self.last.into())),
            leadership_transfer: false,
            pre_vote: true,
        };
        let answer =
            time::timeout(RESPONSE_TIMEOUT, peer.vote(request)).await.map_err(|_elapsed| "no answer".to_owned())?;
        let last = answer.map_err(|status| status.message().to_owned())?.into_inner().last_log_id;
        let last = last.map(|id| wire::read_log_id(&id).into());
        let voters = membership.get_joint_config().clone();
        Ok((Answer::Member(LogEnd { last, voters }), self.others_in(&membership)))
    }

    /// Makes this node the only member of the `cluster` with [that uuid](Self::uuid_after). Durable when
    /// this returns.
    ///
    /// # Errors
    /// [`RecoverError`]. Nothing is changed then, except perhaps after an I/O error.
    pub fn recover(self, cluster: Uuid) -> BoxFuture<'static, Result<(), RecoverError>> {
        Box::pin(self.carry_out(cluster))
    }

    async fn carry_out(self, cluster: Uuid) -> Result<(), RecoverError> {
        let vote = self.log.state().vote.and_then(|vote| v1::Vote::decode(vote).ok()).unwrap_or_default();
        // As if this node had been elected once more: no other entry ever had these ids.
        let term = vote.term.max(self.last.term) + 1;
        let vote = v1::Vote { term, node_id: self.raft_id(), committed: true };
        let next = LogId { term, node: self.raft_id(), index: self.last.index + 1 };
        let entries = vec![only_member(self.raft_id(), self.own.clone(), next)?];
        self.log.save_together(entries, vote.encode_to_vec().into(), cluster).await?;
        self.log.close().await?;
        Ok(())
    }
}
