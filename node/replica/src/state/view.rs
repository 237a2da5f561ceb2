//! The cluster and its databases, as a node sees them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use seawall_history::{Ancestry, State};
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Epoch, Incarnation, Txid};
use seawall_proto::v1;

/// A database as this node has applied it.
#[derive(Clone, Debug)]
pub struct DatabaseView {
    /// Newest committed state.
    pub head: v1::Head,
    /// Whether an incomplete transaction is arriving.
    pub is_arriving: bool,
    /// The current epoch.
    pub epoch: Epoch,
    /// The agent that claimed it last; 0 once that agent has stopped cleanly.
    pub agent_id: u64,
    /// The label of that agent, for people.
    pub agent_label: String,
    /// The file that the agent ships, if known.
    pub file: Option<v1::FileId>,
    /// Index of the log entry with the newest claim: no later append has an older epoch.
    pub claimed_at: u64,
    /// Progress of each destination that ever reported any, by name.
    pub destinations: BTreeMap<String, v1::DestinationProgress>,
    /// What the last verification of each destination found, by name.
    pub verifications: BTreeMap<String, v1::VerificationResult>,
    /// The generation in which it is shipped.
    pub generation: Arc<v1::Generation>,
    /// When it is to be removed, if at all.
    pub removal: Option<v1::Removal>,
    /// The key that encrypts the checksums in the names of its encrypted objects, once there are any.
    pub name_key: Option<[u8; 16]>,
}

/// Names a database's newest state and its epoch in a claim.
pub(super) fn judged(head: &v1::Head, epoch: Epoch) -> v1::JudgedState {
    v1::JudgedState { incarnation: head.incarnation, txid: head.txid, epoch: epoch.0 }
}

impl DatabaseView {
    /// Names this view in a claim that was judged by it.
    pub fn judged(&self) -> v1::JudgedState {
        judged(&self.head, self.epoch)
    }

    /// The newest committed state, with its ancestry.
    pub fn state(&self) -> State {
        let ancestry = Ancestry::of(&self.generation, Txid(self.head.txid));
        State { ancestry, checksum: Some(Checksum(self.head.checksum)) }
    }

    /// Whether a first transaction is still to come: of the database, or the one that continues a state from outside
    /// the cluster. The head is not the newest state until then.
    pub fn awaits_agent(&self) -> bool {
        self.head.txid == 0 || self.generation.skip.is_some()
    }

    /// Whether the head is the newest state, as far as the `cluster` with this uuid can tell by itself. After a
    /// recovery, that takes a new claim.
    pub fn has_newest_state(&self, cluster: &[u8]) -> bool {
        !self.awaits_agent() && self.generation.cluster == cluster
    }
}

/// How far a database is, and who ships it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseHead {
    /// The database.
    pub name: DatabaseName,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// Its newest committed transaction.
    pub txid: Txid,
    /// As [`DatabaseView::agent_id`].
    pub agent_id: u64,
}

/// Who leads, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The current term.
    pub term: u64,
    /// Whether this node leads, and has applied everything older leaders committed.
    pub is_leader: bool,
    /// The leader's address, if one is known.
    pub leader_address: Option<String>,
}

/// The role of a node in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It leads.
    Leader,
    /// It follows a leader and votes.
    Follower,
    /// It has no vote, or is not yet a member.
    Learner,
    /// It stands for election.
    Candidate,
    /// It votes and keeps the log, but no databases.
    Witness,
}

impl Role {
    /// The name in status and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Learner => "learner",
            Self::Candidate => "candidate",
            Self::Witness => "witness",
        }
    }
}

/// A member of the cluster, as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// Its configured id.
    pub id: u64,
    /// Where the others reach it.
    pub address: String,
    /// The random id of its data directory; 0 if it is not known yet.
    pub raft_id: u64,
    /// Whether it votes.
    pub is_voter: bool,
    /// Whether it keeps no databases.
    pub is_witness: bool,
    /// Whether it is this node.
    pub is_self: bool,
    /// Whether it leads.
    pub is_leader: bool,
    /// The last index at which its log is known to match the leader's. Only the leader knows it.
    pub matched: Option<u64>,
    /// How long ago it last answered a heartbeat. Only the leader knows it.
    pub last_answer: Option<Duration>,
}

/// The cluster, as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    /// The cluster's configured name.
    pub name: String,
    /// The configured id of this node.
    pub id: u64,
    /// The role of this node.
    pub role: Role,
    /// The current term.
    pub term: u64,
    /// The last log index that is applied here.
    pub applied: u64,
    /// The configured id of the leader, if one is known.
    pub leader: Option<u64>,
    /// Every member, by configured id; the configured nodes before the cluster has started.
    pub members: Vec<MemberView>,
    /// Why this node does not work as a member.
    pub problem: Option<String>,
}
