//! The client of an agent for the cluster.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{Either, select};
use seawall_host::backoff::Backoff;
use seawall_host::net::{Address, Channel, ChannelOptions, Credentials};
use seawall_host::task::OwnedTask;
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_proto::MAX_MESSAGE_BYTES;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::PageSize;
use seawall_proto::state::PageVector;
use seawall_proto::v1::append_response::Refused;
use seawall_proto::v1::ingest_client::IngestClient;
use seawall_proto::v1::{
    self, await_receipt_response, claim_response, get_cluster_time_response, get_head_response, release_response,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::answers::Answers;
use super::cluster_error::ClusterError;
use crate::cluster_clock::ClusterClock;
use crate::leader_client::{LeaderClient, Reply};
use crate::roster::Roster;
use crate::which_cluster::Verdict;

/// How long one call may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node may take to send the first hashes, and between two chunks of them.
const HASHES_TIMEOUT: Duration = Duration::from_secs(60);
/// How long nodes may take to elect a leader, and the leader that they name to answer, before each of them is asked
/// whether it leads: the leader may have another address here than there.
const CHOOSING: Duration = Duration::from_secs(5);
/// Parts handed to the network at once.
const PARTS_AHEAD: usize = 16;

/// A stream of parts to the leader, and its answers.
pub(super) struct Link {
    pub(super) parts: mpsc::Sender<v1::AppendRequest>,
    pub(super) answers: Answers,
    /// Reports the agent's state to the leader.
    pub(super) reports: Option<OwnedTask>,
}

/// A client of one cluster.
#[derive(Clone)]
pub(crate) struct Cluster {
    roster: Roster,
    /// Where the last claim was granted; empty before that.
    claimed: Bytes,
    client: LeaderClient,
    clock: Arc<ClusterClock>,
    /// The term whose leader was called last, if nodes had named it.
    term: Option<u64>,
    /// The same at the last pause.
    paused_in: Option<u64>,
    /// Since when the named leader has not answered as the leader.
    in_vain_since: Option<Instant>,
}

impl Cluster {
    /// The cluster whose nodes are on `roster`, called with these credentials; `clock` follows its time.
    pub(crate) fn new(roster: Roster, credentials: Option<Arc<dyn Credentials>>, clock: Arc<ClusterClock>) -> Self {
        let client = LeaderClient::new(ChannelOptions::with_credentials(credentials));
        Self { roster, claimed: Bytes::new(), client, clock, term: None, paused_in: None, in_vain_since: None }
    }

    /// Another client of the same cluster, without a claim.
    pub(crate) fn another(&self) -> Self {
        let (roster, client, clock) = (self.roster.clone(), self.client.another(), Arc::clone(&self.clock));
        Self { roster, claimed: Bytes::new(), client, clock, term: None, paused_in: None, in_vain_since: None }
    }

    /// As [`Cluster::another`], but only the cluster with this uuid may answer, if it has one.
    pub(crate) fn pinned_to(&self, cluster: &Bytes) -> Self {
        Self { claimed: cluster.clone(), ..self.another() }
    }

    /// Closes all connections, until the next call.
    pub(super) fn disconnect(&mut self) {
        self.client.disconnect();
    }

    /// The uuid of the cluster that granted the last claim; empty before that, and where it has none.
    pub(super) fn claimed(&self) -> &Bytes {
        &self.claimed
    }

    /// The cluster's time.
    pub(super) fn clock(&self) -> &Arc<ClusterClock> {
        &self.clock
    }

    /// What is known about the cluster's nodes.
    pub(super) fn roster(&self) -> &Roster {
        &self.roster
    }

    /// The connection to a node.
    pub(super) fn channel(&mut self, node: &Address) -> Channel {
        self.client.channel(node)
    }

    /// A node that the agent attends has named the leader; after `asked`, if that was an answer.
    pub(super) fn update(&self, node: &Address, word: v1::AttendResponse, asked: Option<Instant>) {
        if self.roster.knows_cluster() && self.roster.is_of(&word.cluster) {
            self.observe_time(word.cluster_time_ms, asked);
            self.observe_members(&word.nodes);
        }
        self.roster.update(node, Some(word));
    }

    /// A node has sent the cluster's time, after `asked` if that was an answer; 0 if it does not know.
    pub(super) fn observe_time(&self, cluster_time_ms: i64, asked: Option<Instant>) {
        if cluster_time_ms != 0 {
            self.clock.observe(UnixMillis(cluster_time_ms), asked);
        }
    }

    /// A node has sent the addresses of the members; ignored if empty.
    pub(super) fn observe_members(&self, nodes: &[String]) {
        self.roster.set_members(nodes);
    }

    /// The leader has changed: it may be at the address `hint`, if that is one.
    pub(super) fn set_leader_hint(&mut self, hint: &str) {
        self.client.set_leader(hint.parse().ok());
    }

    /// Calls the leader. `call` also returns which cluster the node belongs to.
    async fn ask_leader<T, F: Future<Output = Result<(Bytes, Reply<T>), Status>>>(
        &mut self,
        limit: Duration,
        call: impl Fn(IngestClient<Channel>) -> F,
    ) -> Result<T, ClusterError> {
        if !self.roster.knows_cluster() {
            self.identify_cluster().await?;
        }
        loop {
            let nodes = self.nodes_to_ask().await;
            let (roster, claimed) = (&self.roster, &self.claimed);
            let asked = self.client.ask(&nodes, limit, |_, channel| {
                let answer = call(ingest(channel));
                async move {
                    let (cluster, reply) = answer.await?;
                    roster.follow(&cluster);
                    if !cluster.is_empty() && !roster.knows_cluster() {
                        // It has just started, or is asked again in a moment.
                        return Err(Status::unavailable("is not known yet to belong to this cluster"));
                    }
                    let is_meant = cluster.is_empty() || claimed.is_empty() || cluster == claimed;
                    Ok(if is_meant && roster.is_of(&cluster) { reply } else { Reply::OtherCluster })
                }
            });
            let Some(answer) = while_it_leads(roster, self.term, asked).await else { continue };
            self.in_vain_since = answer.is_err().then(|| self.in_vain_since.unwrap_or_else(Instant::now));
            return answer.map_err(ClusterError::from);
        }
    }

    /// The nodes to ask for the leader, in addition to the one that others name. Waits while they say that there is
    /// none.
    async fn nodes_to_ask(&mut self) -> Vec<Address> {
        self.term = self.roster.term();
        let Some(term) = self.term else { return self.roster.addresses() };
        if let Ok(leader) = time::timeout(CHOOSING, self.roster.leader_since(term)).await {
            self.term = self.roster.term();
            self.client.set_leader(Some(leader));
            if self.in_vain_since.is_none_or(|since| since.elapsed() < CHOOSING) {
                return Vec::new();
            }
        }
        self.in_vain_since = None;
        self.roster.addresses()
    }

    /// Waits between two attempts to reach the leader, but not once another node leads. That one is called often at
    /// first: it may have been named before it was ready.
    pub(super) async fn pause(&mut self, attempts: &mut Backoff) {
        if self.term != self.paused_in {
            self.paused_in = self.term;
            attempts.reset();
        }
        while_it_leads(&self.roster, self.term, time::sleep(attempts.next_wait())).await;
    }

    /// Whether the database was claimed in a cluster that turned out to be the wrong one.
    pub(crate) fn is_claimed_elsewhere(&self) -> bool {
        !self.roster.is_of(&self.claimed)
    }

    /// The addresses of the nodes, separated by commas.
    pub(super) fn addresses(&self) -> String {
        self.roster.addresses().iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }

    /// Whether another cluster may turn out to be the right one.
    pub(super) fn is_provisional(&self) -> bool {
        self.roster.is_provisional()
    }

    /// Asks all nodes which cluster they belong to, if that is not known yet, or was chosen because some were silent.
    pub(super) async fn confirm_cluster(&mut self) {
        if (self.roster.is_provisional() || self.roster.is_unidentified())
            && let Err(error) = self.identify_cluster().await
        {
            tracing::debug!(%error, "still not clear which cluster the listed nodes belong to");
        }
    }

    /// Asks all nodes which cluster they belong to.
    async fn identify_cluster(&mut self) -> Result<(), ClusterError> {
        let answers = self.client.ask_which_cluster(&self.roster.addresses()).await;
        match self.roster.identify(answers, Instant::now()) {
            Verdict::Unknown | Verdict::One(_) => Ok(()),
            Verdict::Doubtful(_, silent) => Err(ClusterError::Doubtful(silent)),
            Verdict::Divided(groups) => Err(ClusterError::Divided(groups)),
        }
    }

    /// Claims a database.
    pub(super) async fn claim(&mut self, request: &v1::ClaimRequest) -> Result<claim_response::Outcome, ClusterError> {
        use claim_response::Outcome;
        self.claimed = Bytes::new();
        let asking = self.ask_leader(CALL_TIMEOUT, |mut client| async move {
            let asked = Instant::now();
            let answer = client.claim(request.clone()).await?.into_inner();
            let reply = match answer.outcome.ok_or_else(empty)? {
                Outcome::NotLeader(hint) => Reply::NotLeader(hint),
                outcome => Reply::Answer((outcome, answer.cluster.clone(), asked)),
            };
            Ok((answer.cluster, reply))
        });
        let (outcome, cluster, asked) = asking.await?;
        if let Outcome::Granted(granted) = &outcome {
            self.claimed = cluster;
            self.observe_time(granted.cluster_time_ms, Some(asked));
            self.observe_members(&granted.nodes);
        }
        Ok(outcome)
    }

    /// Asks for the cluster's time.
    pub(super) async fn refresh_clock(&mut self) -> Result<(), ClusterError> {
        use get_cluster_time_response::Outcome;
        let asking = self.ask_leader(CALL_TIMEOUT, |mut client| async move {
            let asked = Instant::now();
            let answer = client.get_cluster_time(v1::GetClusterTimeRequest {}).await?.into_inner();
            let reply = match answer.outcome {
                Some(Outcome::NotLeader(hint)) => Reply::NotLeader(hint),
                Some(Outcome::ClusterTimeMs(time)) => Reply::Answer((time, answer.nodes, asked)),
                None => return Err(Status::unavailable("does not know the clocks of a majority yet")),
            };
            Ok((answer.cluster, reply))
        });
        let (time, nodes, asked) = asking.await?;
        self.observe_time(time, Some(asked));
        self.observe_members(&nodes);
        Ok(())
    }

    /// The newest committed state and its epoch, read linearizably; `None` if there is no such database.
    pub(super) async fn head(&mut self, database: &DatabaseName) -> Result<Option<(v1::Head, u64)>, ClusterError> {
        use get_head_response::Outcome;
        let request = &v1::GetHeadRequest { database: database.to_string(), allow_stale: false };
        let asking = self.ask_leader(CALL_TIMEOUT, |mut client| async move {
            let asked = Instant::now();
            let answer = client.get_head(request.clone()).await?.into_inner();
            let reply = match answer.outcome.ok_or_else(empty)? {
                Outcome::NotLeader(hint) => Reply::NotLeader(hint),
                Outcome::Absent(_) => Reply::Answer(None),
                Outcome::Found(found) => {
                    let head = found.head.ok_or_else(empty)?;
                    Reply::Answer(Some((head, found.epoch, found.cluster_time_ms, found.nodes, asked)))
                }
            };
            Ok((answer.cluster, reply))
        });
        let Some((head, epoch, cluster_time_ms, nodes, asked)) = asking.await? else { return Ok(None) };
        self.observe_members(&nodes);
        self.observe_time(cluster_time_ms, Some(asked));
        Ok(Some((head, epoch)))
    }

    /// Waits until destinations have a txid.
    pub(crate) async fn await_receipt(
        &mut self,
        request: &v1::AwaitReceiptRequest,
    ) -> Result<await_receipt_response::Receipt, ClusterError> {
        use await_receipt_response::Outcome;
        let limit = CALL_TIMEOUT + Duration::from_millis(u64::from(request.timeout_ms));
        let asking = self.ask_leader(limit, |mut client| async move {
            let answer = client.await_receipt(request.clone()).await?.into_inner();
            let reply = match answer.outcome.ok_or_else(empty)? {
                Outcome::NotLeader(hint) => Reply::NotLeader(hint),
                Outcome::Receipt(receipt) => Reply::Answer(receipt),
            };
            Ok((answer.cluster, reply))
        });
        asking.await
    }

    /// Tells the cluster that an agent was shut down.
    pub(crate) async fn release(&mut self, request: &v1::ReleaseRequest) -> Result<(), ClusterError> {
        use release_response::Outcome;
        let asking = self.ask_leader(CALL_TIMEOUT, |mut client| async move {
            let answer = client.release(request.clone()).await?.into_inner();
            let reply = match answer.outcome {
                Some(Outcome::NotLeader(hint)) => Reply::NotLeader(hint),
                Some(Outcome::Released(_)) | None => Reply::Answer(()),
            };
            Ok((answer.cluster, reply))
        });
        asking.await
    }

    /// Opens a stream to the node that last answered as the leader.
    pub(super) async fn append(&mut self, open: v1::AppendOpen) -> Result<Link, ClusterError> {
        let Some(address) = self.client.leader().cloned() else {
            return Err(ClusterError::Leaderless("no node has been called yet".to_owned()));
        };
        let mut client = ingest(self.client.channel(&address));
        let (parts, receiver) = mpsc::channel(PARTS_AHEAD);
        let message = v1::append_request::Message::Open(open);
        // The channel is empty and has room.
        let _ = parts.try_send(v1::AppendRequest { message: Some(message) });
        let answered = time::timeout(CALL_TIMEOUT, client.append(ReceiverStream::new(receiver)));
        let failed = match while_it_leads(&self.roster, self.term, answered).await {
            Some(Ok(Ok(response))) => {
                let answers = Answers::new(response.into_inner(), self.roster.clone(), self.term);
                return Ok(Link { parts, answers, reports: None });
            }
            Some(Ok(Err(status))) => status.message().to_owned(),
            Some(Err(time::Elapsed)) => "does not answer".to_owned(),
            None => "is no longer the leader".to_owned(),
        };
        self.client.set_leader(None);
        Err(ClusterError::Leaderless(format!("{address}: {failed}")))
    }

    /// The page hashes of `head`, from any node that has them. Their sum proves that they are right.
    pub(super) async fn page_hashes(
        &mut self,
        database: &DatabaseName,
        head: &v1::Head,
    ) -> Result<PageVector, ClusterError> {
        let mut errors = Vec::new();
        let mut every_copy_lost = true;
        let page_size =
            PageSize::new(head.page_size).map_err(|error| ClusterError::HashesMissing(error.to_string()))?;
        let mut order: Vec<Address> = self.client.leader().cloned().into_iter().collect();
        order.extend(self.roster.addresses().into_iter().filter(|address| Some(address) != self.client.leader()));
        for address in order {
            match self.page_hashes_from(&address, database, head).await {
                Ok(hashes) => {
                    let vector = PageVector::from_records(page_size, hashes.into_iter().map(Checksum).collect());
                    if vector.page_count() == head.page_count && vector.sum().0 == head.checksum {
                        return Ok(vector);
                    }
                    errors.push(format!("{address} sent hashes that do not match the checksum of the head"));
                }
                Err(status) => {
                    every_copy_lost &= status.code() == Code::DataLoss;
                    errors.push(format!("{address}: {}", status.message()));
                }
            }
        }
        let errors = errors.join("; ");
        Err(if every_copy_lost { ClusterError::CopiesLost(errors) } else { ClusterError::HashesMissing(errors) })
    }

    async fn page_hashes_from(
        &mut self,
        address: &Address,
        database: &DatabaseName,
        head: &v1::Head,
    ) -> Result<Vec<u64>, Status> {
        let mut client = ingest(self.client.channel(address));
        let request =
            v1::PageHashesRequest { database: database.to_string(), incarnation: head.incarnation, txid: head.txid };
        let late = |_: time::Elapsed| Status::deadline_exceeded("does not answer");
        let response = time::timeout(HASHES_TIMEOUT, client.page_hashes(request)).await.map_err(late)?;
        let mut chunks = response?.into_inner();
        let mut hashes = Vec::new();
        while let Some(chunk) = time::timeout(HASHES_TIMEOUT, chunks.message()).await.map_err(late)?? {
            if hashes.len() + chunk.hashes.len() > head.page_count as usize {
                let message = format!("more hashes than the head's {} pages", head.page_count);
                return Err(Status::internal(message));
            }
            hashes.extend(chunk.hashes);
        }
        Ok(hashes)
    }
}

/// The result of `call`; `None` if nodes meanwhile name a leader of a newer term. What the call may have done is found
/// out as after any failed call.
async fn while_it_leads<T>(roster: &Roster, term: Option<u64>, call: impl Future<Output = T>) -> Option<T> {
    let Some(term) = term else { return Some(call.await) };
    match select(pin!(call), pin!(roster.leader_since(term + 1))).await {
        Either::Left((outcome, _)) => Some(outcome),
        Either::Right(_) => None,
    }
}

fn ingest(channel: Channel) -> IngestClient<Channel> {
    IngestClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES)
}

fn empty() -> Status {
    Status::internal("an empty answer")
}

/// A refusal, for people.
pub(super) fn describe(refused: &Refused) -> String {
    if refused.message.is_empty() { format!("{:?}", refused.reason()) } else { refused.message.clone() }
}
