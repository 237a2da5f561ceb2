//! Asks a cluster for its status, and its leader to change it, through the nodes that were given and those that they
//! name.

use std::time::Duration;

use bytes::Bytes;
use seawall_agent::{LeaderClient, Leaderless, Refusal, Reply, Verdict, WhichCluster};
use seawall_host::net::{Address, Channel, ChannelOptions};
use seawall_host::time::Instant;
use seawall_host::{random, time};
use seawall_proto::MAX_MESSAGE_BYTES;
use seawall_proto::v1::cluster_client::ClusterClient;
use seawall_proto::v1::{self, change_membership_response, get_membership_response, remove_database_response};
use tonic::{Code, Status};

use crate::cluster_status::status_of;
use crate::commands::client_args::Client;
use crate::commands::cluster_call::ClusterArgs;
use crate::commands::error::CommandError;

/// How long one call may take; the cluster agrees on a step in that time.
const CALL_TIMEOUT: Duration = Duration::from_secs(40);
/// How long a connection may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Between attempts to find the leader.
const PAUSE: Duration = Duration::from_millis(500);

/// Reads the status of a cluster, and changes it.
pub(in crate::commands) struct MembershipClient {
    /// Which cluster is meant, if that is known.
    cluster: Option<Bytes>,
    nodes: Vec<Address>,
    leader: LeaderClient,
    /// Keeps the certificates of `leader` fresh.
    client: Client,
}

impl MembershipClient {
    /// A client of the given cluster.
    ///
    /// # Errors
    /// Its nodes cannot be called, or it is not clear which cluster is meant.
    pub(in crate::commands) async fn connect(cluster: &ClusterArgs) -> Result<Self, CommandError> {
        let (nodes, client) = cluster.open().await?;
        let leader = LeaderClient::new(ChannelOptions { connect_timeout: CONNECT_TIMEOUT, ..client.options() });
        let mut it = Self { cluster: None, nodes, leader, client };
        it.identify_cluster().await?;
        Ok(it)
    }

    /// Leaves out nodes that have started a cluster of their own: they would show and change the wrong one.
    async fn identify_cluster(&mut self) -> Result<(), CommandError> {
        let mut which = WhichCluster::default();
        which.record(self.leader.ask_which_cluster(&self.nodes).await, Instant::now());
        match which.judge(&self.nodes) {
            Verdict::Unknown => {}
            Verdict::One(cluster) => {
                self.nodes.retain(|node| {
                    let is_foreign = which.is_foreign(node, &cluster);
                    if is_foreign {
                        eprintln!(
                            "seawall: ignoring {node}: it has started a cluster of its own, or missed a recovery"
                        );
                    }
                    !is_foreign
                });
                self.cluster = Some(cluster);
            }
            Verdict::Doubtful(_, silent) => {
                eprintln!("seawall: {silent}: no answer, and not a member of the cluster that answers");
            }
            Verdict::Divided(groups) => {
                return Err(CommandError::failure(format!(
                    "these nodes belong to different clusters ({groups}): use --cluster with the nodes of one of them"
                )));
            }
        }
        Ok(())
    }

    /// Takes one step towards a goal. An error is a message that says why no leader answered.
    ///
    /// # Errors
    /// [`CommandError`] if it is useless to ask again.
    pub(super) async fn change(
        &mut self,
        request: &v1::ChangeMembershipRequest,
    ) -> Result<Result<v1::ChangeMembershipResponse, String>, CommandError> {
        let asking = self.ask_leader(|mut client| async move {
            let answer = client.change_membership(request.clone()).await?.into_inner();
            Ok(match answer.outcome {
                Some(change_membership_response::Outcome::NotLeader(hint)) => Reply::NotLeader(hint),
                _ => Reply::Answer(answer),
            })
        });
        let answer = asking.await?;
        if let Ok(answer) = &answer {
            let new = answer.nodes.iter().filter_map(|node| node.parse::<Address>().ok());
            let new: Vec<Address> = new.filter(|node| !self.nodes.contains(node)).collect();
            self.nodes.extend(new);
        }
        Ok(answer)
    }

    /// The status from the first node that answers.
    ///
    /// # Errors
    /// No node answers.
    pub(in crate::commands) async fn status(&self) -> Result<v1::GetStatusResponse, CommandError> {
        status_of(&self.nodes, &self.client.options()).await.map_err(|error| CommandError::failure(error.to_string()))
    }

    /// What each member has, and what operations would lead to.
    ///
    /// # Errors
    /// No leader answered by `deadline`.
    pub(in crate::commands) async fn membership(
        &mut self,
        deadline: Instant,
    ) -> Result<v1::MembershipReport, CommandError> {
        let asking = self.ask_until(deadline, |mut client| async move {
            match client.get_membership(v1::GetMembershipRequest {}).await?.into_inner().outcome {
                Some(get_membership_response::Outcome::Report(report)) => Ok(Reply::Answer(report)),
                Some(get_membership_response::Outcome::NotLeader(hint)) => Ok(Reply::NotLeader(hint)),
                None => Err(Status::internal("an empty answer")),
            }
        });
        asking.await
    }

    /// Removes a database, or cancels its removal.
    ///
    /// # Errors
    /// No leader answered by `deadline`.
    pub(in crate::commands) async fn remove_database(
        &mut self,
        request: &v1::RemoveDatabaseRequest,
        deadline: Instant,
    ) -> Result<remove_database_response::Outcome, CommandError> {
        let asking = self.ask_until(deadline, |mut client| async move {
            match client.remove_database(request.clone()).await?.into_inner().outcome {
                Some(remove_database_response::Outcome::NotLeader(hint)) => Ok(Reply::NotLeader(hint)),
                Some(outcome) => Ok(Reply::Answer(outcome)),
                None => Err(Status::internal("an empty answer")),
            }
        });
        asking.await
    }

    async fn ask_until<T, F: Future<Output = Result<Reply<T>, Status>>>(
        &mut self,
        deadline: Instant,
        call: impl Fn(ClusterClient<Channel>) -> F,
    ) -> Result<T, CommandError> {
        let mut has_warned = false;
        loop {
            match self.ask_leader(&call).await? {
                Ok(answer) => return Ok(answer),
                Err(cause) if Instant::now() >= deadline => {
                    return Err(CommandError::failure(format!("no leader answers ({cause})")));
                }
                Err(cause) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        eprintln!("seawall: waiting for a leader ({cause})");
                    }
                    time::sleep(random::jitter(PAUSE)).await;
                }
            }
        }
    }

    async fn ask_leader<T, F: Future<Output = Result<Reply<T>, Status>>>(
        &mut self,
        call: impl Fn(ClusterClient<Channel>) -> F,
    ) -> Result<Result<T, String>, CommandError> {
        let cluster = self.cluster.as_ref();
        let asking = self.leader.ask(&self.nodes, CALL_TIMEOUT, |node, channel| {
            let client = ClusterClient::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
            let answer = call(client);
            async move {
                // It may have started a cluster of its own since, while others still take it for their leader.
                if let Some(cluster) = cluster {
                    let mut which = WhichCluster::default();
                    which.record(WhichCluster::ask([(node.clone(), channel)]).await, Instant::now());
                    if which.is_foreign(&node, cluster) {
                        return Ok(Reply::OtherCluster);
                    }
                }
                answer.await
            }
        });
        match asking.await {
            Ok(answer) => Ok(Ok(answer)),
            Err(leaderless) => match lasting(&leaderless) {
                Some(error) => Err(error),
                None => Ok(Err(leaderless.to_string())),
            },
        }
    }
}

/// The reason why no leader answered, if it does not pass by itself.
fn lasting(leaderless: &Leaderless) -> Option<CommandError> {
    for (node, refusal) in &leaderless.0 {
        match refusal {
            Refusal::Failed(status) if status.code() == Code::InvalidArgument => {
                return Some(CommandError::usage(status.message()));
            }
            Refusal::Failed(status) if status.code() == Code::Unimplemented => {
                let message = format!("{node} runs a version that cannot do this: upgrade every node first");
                return Some(CommandError::failure(message));
            }
            _ => {}
        }
    }
    let is_denied = leaderless.0.values().all(Refusal::is_denied);
    is_denied.then(|| CommandError::failure(format!("every node refuses: {leaderless}")))
}
