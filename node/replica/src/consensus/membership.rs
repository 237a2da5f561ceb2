//! Reads the membership, and carries out changes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::{ChangeMembers, Precondition};
use seawall_host::probe::sometimes;
use seawall_host::task::JoinHandle;
use seawall_host::{task, time};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use tonic::Code;

use super::network::Purpose;
use super::propose_error::ProposeError;
use super::read_index::own_read_index;
use super::replica::Replica;
use super::types::{self, RaftLogId, TypeConfig};
use super::{holdings, leader_transfer};
use crate::membership::{Listed, Member, Newcomer, ReportedDatabase, Step};

/// How long a node that is to be added may take to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How much longer an answer may take than the time that the peer may wait.
const ANSWER_MARGIN: Duration = Duration::from_secs(1);
/// How long a change may take to commit before the caller is told that it is still in progress.
const AGREE_TIMEOUT: Duration = Duration::from_secs(10);

/// The membership, as the leader read it.
#[derive(Clone, Debug)]
pub struct KnownMembership {
    /// The read index: the membership is that of this entry or a later one.
    pub log_index: u64,
    /// The Raft id of the leader: this node.
    pub leader: u64,
    /// Every member, by configured id.
    pub members: Vec<Member>,
    /// The Raft ids of those that vote.
    pub voters: BTreeSet<u64>,
    /// The next voters, during a joint change.
    pub incoming: Option<BTreeSet<u64>>,
    /// The entry that set this membership. A step is taken only while it is the newest.
    said_by: Option<RaftLogId>,
}

/// What a member has of the log and of the databases.
#[derive(Clone, Debug, Default)]
pub struct MemberProgress {
    /// The last entry that it has applied.
    pub applied: u64,
    /// What it has of each database, if requested.
    pub databases: BTreeMap<DatabaseName, ReportedDatabase>,
    /// The nodes in its configuration.
    pub listed: Vec<Listed>,
}

/// Why a step failed, or may have failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StepError {
    /// Another node leads.
    #[error("this node is not the leader")]
    NotLeader {
        /// Where the leader is, if known.
        leader_address: Option<String>,
    },
    /// Try again in a moment, for this reason.
    #[error("{0}")]
    Later(String),
}

impl Replica {
    /// Reads the membership linearizably (leader only).
    ///
    /// # Errors
    /// [`ProposeError::NotLeader`]; [`ProposeError::Unknown`] if it takes longer than `limit`.
    pub async fn membership(&self, limit: Duration) -> Result<KnownMembership, ProposeError> {
        let asked = time::timeout(limit, own_read_index(&self.parts.raft)).await;
        let log_index = asked.unwrap_or_else(|elapsed| Err(ProposeError::Unknown(elapsed.to_string())))?;
        if !self.wait_applied(log_index, limit).await {
            return Err(ProposeError::Unknown(format!("log index {log_index} is not applied yet")));
        }
        let known = self.parts.raft.metrics().borrow_watched().membership_config.clone();
        if known.log_id() != self.parts.live.lock().membership.log_id() {
            // With another leader it may never be committed.
            return Err(ProposeError::Unknown("a change of the membership is not committed yet".to_owned()));
        }
        let members = known.nodes().map(|(raft_id, member)| view(*raft_id, member));
        let mut members: Vec<Member> = members.collect();
        members.sort_by_key(|member| member.id);
        let mut configs = known.membership().get_joint_config().iter().cloned();
        Ok(KnownMembership {
            log_index,
            leader: self.parts.identity.raft_id(),
            members,
            voters: configs.next().unwrap_or_default(),
            incoming: configs.next(),
            said_by: *known.log_id(),
        })
    }

    /// The uuid of the cluster that this node belongs to; empty before it belongs to one.
    pub fn cluster_uuid(&self) -> Bytes {
        // A node that starts a cluster has its uuid before the others agree.
        let has_begun = self.parts.live.lock().membership.nodes().next().is_some();
        let cluster = self.parts.identity.cluster().filter(|_| has_begun);
        cluster.map(|cluster| Bytes::copy_from_slice(&cluster)).unwrap_or_default()
    }

    /// The addresses of the members that this node knows, ordered by configured id.
    pub fn member_addresses(&self) -> Vec<String> {
        let inner = self.parts.live.lock();
        let mut members: Vec<_> = inner.membership.nodes().map(|(_, member)| member.clone()).collect();
        members.sort_by_key(|member| member.configured_id);
        members.into_iter().map(|member| member.address).collect()
    }

    /// The log index of the entry that set the current membership.
    pub fn membership_index(&self) -> u64 {
        self.parts.live.lock().membership.log_id().map_or(0, |id| id.index)
    }

    /// Asks a member what it has, as soon as it has applied the log up to `applied`, or `limit` has passed. `databases`
    /// says whether to report the databases too.
    ///
    /// # Errors
    /// Why it does not answer.
    pub fn holdings<'a>(
        &'a self,
        member: &'a Member,
        applied: u64,
        databases: bool,
        limit: Duration,
    ) -> BoxFuture<'a, Result<MemberProgress, String>> {
        Box::pin(async move {
            let timeout_ms = u32::try_from(limit.as_millis()).unwrap_or(u32::MAX);
            let envelope = Some(self.parts.identity.envelope(member.raft_id));
            let mut request =
                v1::ReportHoldingsRequest { envelope, applied, timeout_ms, databases, after: String::new() };
            let mut held = MemberProgress::default();
            loop {
                let answer = if member.raft_id == self.parts.identity.raft_id() {
                    holdings::report(&self.parts.live, self.parts.blobs.get(), &self.parts.nodes, &request).await
                } else {
                    let mut peer = self.parts.network.peer(&member.address, Purpose::Control);
                    let answer = time::timeout(limit + ANSWER_MARGIN, peer.report_holdings(request.clone())).await;
                    let answer = answer.map_err(|_elapsed| "no answer".to_owned())?;
                    answer.map_err(|status| status.message().to_owned())?.into_inner()
                };
                held.applied = answer.applied;
                held.listed = answer.listed.into_iter().map(listed).collect();
                let last = answer.databases.last().map(|holding| holding.database.clone());
                for holding in answer.databases {
                    let name = holding.database.parse::<DatabaseName>().map_err(|error| error.to_string())?;
                    let (image, held_after) = (Txid(holding.image), Txid(holding.held_after));
                    held.databases.insert(
                        name,
                        ReportedDatabase { incarnation: Incarnation(holding.incarnation), image, held_after },
                    );
                }
                match last {
                    // Each page must start after the last, or this would never end.
                    Some(last) if answer.more && last > request.after => request.after = last,
                    _ => return Ok(held),
                }
            }
        })
    }

    /// Asks who answers at `address`, where node `id` is to be added.
    pub fn newcomer<'a>(&'a self, id: u64, address: &'a str) -> BoxFuture<'a, Newcomer> {
        Box::pin(async move {
            let answer = match self.identify(address).await {
                Ok(answer) => answer,
                Err(status) if status.code() == Code::FailedPrecondition => {
                    let fit = Err(format!("{address}: {}", status.message()));
                    return Newcomer::Answers { raft_id: 0, id, witness: false, fit };
                }
                Err(status) => return Newcomer::Silent(status.message().to_owned()),
            };
            let node = answer.configured_id;
            let own = self.parts.identity.cluster().unwrap_or_default();
            let retired = self.parts.live.lock().cluster.retired().contains_key(&answer.raft_id);
            let fit = if retired {
                Err(format!(
                    "the data directory of node {node} belonged to a member that was removed, and cannot be added \
                     again: start node {node} with an empty one"
                ))
            } else if !answer.cluster_uuid.is_empty() && answer.cluster_uuid[..] != own {
                Err(format!(
                    "the data directory of node {node} belongs to another cluster. If the node started one by \
                     itself, its node.yml does not list the nodes of this one: correct that, empty the directory, and \
                     start it again"
                ))
            } else {
                Ok(())
            };
            Newcomer::Answers { raft_id: answer.raft_id, id: node, witness: answer.witness, fit }
        })
    }

    async fn identify(&self, address: &str) -> Result<v1::IdentifyResponse, tonic::Status> {
        let mut peer = self.parts.network.peer(address, Purpose::Control);
        let request = v1::IdentifyRequest { cluster: self.parts.identity.name().to_owned() };
        let answer = time::timeout(RESPONSE_TIMEOUT, peer.identify(request)).await;
        let answer = answer.map_err(|_elapsed| tonic::Status::deadline_exceeded("no answer"))?;
        answer.map(tonic::Response::into_inner)
    }

    /// Takes a step (leader only), if the membership is still the `known` one that the step was decided on.
    ///
    /// # Errors
    /// [`StepError`]; the step may have been taken nevertheless.
    pub fn carry_out<'a>(&'a self, step: &'a Step, known: &'a KnownMembership) -> BoxFuture<'a, Result<(), StepError>> {
        Box::pin(async move {
            match step {
                Step::TransferLeader { to } => {
                    let now = *self.parts.raft.metrics().borrow_watched().membership_config.log_id();
                    if now != known.said_by {
                        return Err(StepError::Later("the membership has changed meanwhile".to_owned()));
                    }
                    if leader_transfer::to(&self.parts.raft, &self.parts.live, self.parts.identity.raft_id(), *to).await
                    {
                        sometimes("leadership handed over for an operator");
                        return Ok(());
                    }
                    return Err(StepError::Later("the other node does not lead yet".to_owned()));
                }
                Step::AddLearner(member) => self.adopt(member).await?,
                Step::ChangeVoters { .. } | Step::FinishJointChange | Step::RemoveLearner(_) => {}
            }
            let changes = match step {
                Step::AddLearner(new) => {
                    let (address, witness) = (new.address.clone(), new.witness);
                    let member = types::Member { configured_id: new.id, address, witness };
                    ChangeMembers::AddNodes(BTreeMap::from([(new.raft_id, member)]))
                }
                Step::ChangeVoters { add, remove } => ChangeMembers::Batch(vec![
                    ChangeMembers::AddVoterIds(add.clone()),
                    ChangeMembers::RemoveVoters(remove.clone()),
                ]),
                Step::RemoveLearner(raft_id) => ChangeMembers::RemoveNodes(BTreeSet::from([*raft_id])),
                // Any change completes an open one.
                Step::FinishJointChange | Step::TransferLeader { .. } => ChangeMembers::AddVoterIds(BTreeSet::new()),
            };
            let seen = Precondition::LastMembershipLogId { last_membership_log_id: known.said_by };
            tracing::debug!(?step, "changing the membership");
            let raft = self.parts.raft.clone();
            // In its own task, because it also carries out the second half of a joint change, and the caller may go
            // away in the middle.
            let change = task::spawn(async move { raft.change_membership_if(changes, true, [seen]).await });
            agreed(change).await?;
            match step {
                Step::AddLearner(_) => sometimes("node added without a vote"),
                Step::ChangeVoters { add, remove } if remove.is_empty() && !add.is_empty() => {
                    sometimes("vote given to a node")
                }
                Step::ChangeVoters { add, .. } if !add.is_empty() => sometimes("vote of one node given to another"),
                Step::ChangeVoters { .. } => sometimes("vote taken from a node"),
                Step::RemoveLearner(_) => sometimes("node removed"),
                Step::FinishJointChange | Step::TransferLeader { .. } => {}
            }
            Ok(())
        })
    }

    /// Gives the cluster's uuid to a node that is to be added, so that it accepts requests from the members.
    async fn adopt(&self, new: &Member) -> Result<(), StepError> {
        let later = |status: tonic::Status| StepError::Later(format!("{new}: {}", status.message()));
        let own = self.parts.identity.cluster().unwrap_or_default();
        // An earlier leader may have done this, but not finished the addition.
        let answer = self.identify(&new.address).await.map_err(later)?;
        if answer.raft_id != new.raft_id {
            return Err(StepError::Later(format!("{new} has another data directory than a moment ago")));
        }
        if answer.cluster_uuid[..] == own {
            return Ok(());
        }
        let request = v1::AdoptRequest {
            cluster: self.parts.identity.name().to_owned(),
            cluster_uuid: own.to_vec().into(),
            target: new.raft_id,
        };
        let mut peer = self.parts.network.peer(&new.address, Purpose::Control);
        let adopted = time::timeout(RESPONSE_TIMEOUT, peer.adopt(request)).await;
        let adopted = adopted.map_err(|_elapsed| later(tonic::Status::deadline_exceeded("no answer")))?;
        adopted.map(|_answer| ()).map_err(later)
    }
}

type Changed = Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

async fn agreed(change: JoinHandle<Changed>) -> Result<(), StepError> {
    let Ok(outcome) = time::timeout(AGREE_TIMEOUT, change).await else {
        return Err(StepError::Later("the change is not committed yet".to_owned()));
    };
    match outcome.map_err(|error| StepError::Later(error.to_string()))? {
        Ok(_written) => Ok(()),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(leader))) => match leader.leader_node {
            Some(leader) => Err(StepError::NotLeader { leader_address: Some(leader.address) }),
            None => Err(StepError::Later("the leader is not sure that it still leads".to_owned())),
        },
        Err(error) => Err(StepError::Later(error.to_string())),
    }
}

fn view(raft_id: u64, member: &types::Member) -> Member {
    Member { raft_id, id: member.configured_id, address: member.address.clone(), witness: member.witness }
}

fn listed(member: v1::Member) -> Listed {
    Listed { id: member.configured_id, address: member.address }
}
