//! The service behind `seawall status`, `seawall databases` and `seawall cluster`. It shows the cluster as this node
//! and those that it reaches see it, and changes the membership.

mod following;
mod monitor;
mod operations;
mod removal;
mod survey;
mod unshipped;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use prost::Message;
use seawall_destination::NamedDestination;
use seawall_host::net::{Channel, ChannelOptions, Credentials};
use seawall_host::probe::mutant;
use seawall_host::task::{OwnedTask, spawn_owned};
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_proto::database_name::{DatabaseName, InvalidDatabaseName};
use seawall_proto::node_name::NodeName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1::cluster_client::ClusterClient;
use seawall_proto::v1::remove_database_response;
use seawall_proto::{MAX_MESSAGE_BYTES, v1};
use seawall_replica::consensus::Replica;
use seawall_replica::membership::{majority, no_majority};
use seawall_replica::state::{ClusterView, DatabaseView, Role};
use tonic::{Request, Response, Status};

use self::following::follow_lists;
use self::monitor::Monitor;
use self::operations::{Operations, not_now};
use self::removal::audit_removal;
use self::unshipped::{merge_unshipped, unshipped};
use crate::fanout::{FanoutHandle, UploadState, UploadStatus, agreed_progress};
use crate::health::Evidence;
use crate::security::Caller;
use crate::service::admission::Admission;
use crate::service::ingest::Streams;
use crate::service::quota::Quotas;

/// Bytes of databases in one response: well below the size limit of a message.
const PAGE_BYTES: usize = MAX_MESSAGE_BYTES / 4;
/// How long another node may take to report its status.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The nodes of the cluster with their addresses, and the voters among them.
#[derive(Clone, Debug)]
struct Layout {
    members: Vec<(u64, String)>,
    voters: Vec<u64>,
    /// Whether the cluster has been initialized. Until then, all listed nodes count as voters.
    is_formed: bool,
}

impl Layout {
    fn of(cluster: &ClusterView) -> Self {
        let members = cluster.members.iter().map(|member| (member.id, member.address.clone())).collect();
        let mut voters: Vec<u64> =
            cluster.members.iter().filter(|member| member.is_voter).map(|member| member.id).collect();
        let is_formed = !voters.is_empty();
        if !is_formed {
            voters = cluster.members.iter().map(|member| member.id).collect();
        }
        Self { members, voters, is_formed }
    }

    fn name_of(&self, id: u64) -> NodeName<'_> {
        NodeName::new(id, self.members.iter().find(|(member, _)| *member == id).map_or("", |(_, address)| address))
    }

    /// Whether a node answers, but votes no more: a voter only says that it is a learner once it has lost its data.
    fn is_emptied(&self, node: &v1::NodeStatus) -> bool {
        self.is_formed && self.voters.contains(&node.id) && node.reachable && node.role == Role::Learner.as_str()
    }
}

/// The status service of a node.
pub struct ClusterService {
    replica: Replica,
    fanout: FanoutHandle,
    admission: Arc<Admission>,
    quotas: Arc<Quotas>,
    operations: Arc<Operations>,
    /// Set if the membership follows the configurations.
    following: Option<OwnedTask>,
    monitor: Arc<Monitor>,
    _monitoring: OwnedTask,
    streams: Arc<Streams>,
    /// Its credentials for other nodes.
    credentials: Option<Arc<dyn Credentials>>,
    /// Channels to other nodes by address.
    channels: Mutex<BTreeMap<String, Channel>>,
}

impl ClusterService {
    /// The service, ready to be added to a server's routes. With `follows_lists`, the membership follows the
    /// configurations.
    pub fn new(
        replica: Replica,
        fanout: FanoutHandle,
        (admission, quotas): (Arc<Admission>, Arc<Quotas>),
        credentials: Option<Arc<dyn Credentials>>,
        streams: Arc<Streams>,
        follows_lists: bool,
    ) -> Arc<Self> {
        let operations = Arc::new(Operations::new(replica.clone(), fanout.clone()));
        let following = follows_lists.then(|| spawn_owned(follow_lists(Arc::clone(&operations), replica.clone())));
        let monitor = Arc::new(Monitor::new(replica.clone(), fanout.clone(), Arc::clone(&streams)));
        Arc::new(Self {
            replica,
            fanout,
            admission,
            quotas,
            operations,
            following,
            _monitoring: spawn_owned(Arc::clone(&monitor).run()),
            monitor,
            streams,
            credentials,
            channels: Mutex::default(),
        })
    }

    /// The same, ready to be added to a server's routes.
    pub fn serve(self: &Arc<Self>) -> v1::cluster_server::ClusterServer<Self> {
        v1::cluster_server::ClusterServer::from_arc(Arc::clone(self)).max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// The connection to another node, with this node's credentials.
    pub(crate) fn channel(&self, address: &str) -> Option<Channel> {
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(address) {
            return Some(channel.clone());
        }
        let options = ChannelOptions::with_credentials(self.credentials.clone());
        let options = ChannelOptions { connect_timeout: PEER_TIMEOUT, ..options };
        let channel = Channel::new(&address.parse().ok()?, options);
        channels.insert(address.to_owned(), channel.clone());
        Some(channel)
    }

    /// The page of the status that has the databases from index `from` on; with `local_only`, as this node alone sees
    /// it.
    async fn status(&self, from: u64, local_only: bool) -> v1::GetStatusResponse {
        if from == 0 {
            self.monitor.refresh().await;
        }
        let cluster = self.replica.cluster();
        let own = self.own_view(&cluster, from);
        if local_only { own } else { self.ask_others(&cluster, own, from).await }
    }

    /// The status of the cluster, merged from `own`, this node's view, and those of the others that answer. It has the
    /// databases from index `from` on.
    async fn ask_others(&self, cluster: &ClusterView, own: v1::GetStatusResponse, from: u64) -> v1::GetStatusResponse {
        let others = cluster.members.iter().filter(|member| !member.is_self);
        let asked = others.map(|member| async move {
            let Some(channel) = self.channel(&member.address) else { return (member.id, None) };
            let mut client = ClusterClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
            let request = v1::GetStatusRequest { local_only: true, from };
            let answer = time::timeout(PEER_TIMEOUT, client.get_status(request)).await;
            (member.id, answer.ok().and_then(Result::ok).map(Response::into_inner))
        });
        let answers = join_all(asked).await;
        let mut status = merge(&Layout::of(cluster), own, answers);
        // A node that is not a member sees the cluster as it was, or as it is configured, and the others may not answer
        // it.
        if let Some(problem) = &cluster.problem {
            status.problem.clone_from(problem);
        }
        if status.leader == 0 {
            status.leaderless_ms = in_ms(self.monitor.leaderless_for());
        }
        for node in status.nodes.iter_mut().filter(|node| !node.reachable) {
            let member = cluster.members.iter().find(|member| member.id == node.id);
            node.silent_ms = member.and_then(|member| member.last_answer).map_or(0, in_ms);
        }
        status
    }

    /// This node's status, and what it knows about the others. It has as many databases as fit into one response, from
    /// index `from` on.
    fn own_view(&self, cluster: &ClusterView, from: u64) -> v1::GetStatusResponse {
        let own = cluster.members.iter().find(|member| member.is_self);
        let space = self.replica.space().own.value;
        let node = v1::NodeStatus {
            id: cluster.id,
            address: own.map(|member| member.address.clone()).unwrap_or_default(),
            role: cluster.role.as_str().to_owned(),
            term: cluster.term,
            applied: cluster.applied,
            reachable: true,
            disk_free: space.free,
            disk_reserve: space.reserve,
            silent_ms: 0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let refused = self.admission.refuses().filter(|_| cluster.role == Role::Leader);
        let refused = refused.map(|refused| format!("appends are refused: {refused}"));
        let (configured, uploads) = (self.fanout.destinations().list(), self.fanout.status());
        let (reports, now) = (self.streams.connected_agents.reports(), Instant::now());
        let describe = |name: &DatabaseName| {
            let view = self.replica.database(name)?;
            let uploads = &uploads[uploads.partition_point(|upload| upload.database < *name)..];
            let uploads = &uploads[..uploads.partition_point(|upload| upload.database == *name)];
            let destinations = configured.iter().map(|named| self.at_destination(name, &view, named, uploads));
            let destinations = destinations.collect();
            let confirmed = self.monitor.with_evidence(name, Incarnation(view.head.incarnation), Evidence::confirmed);
            let waits_for = reports.get(&view.agent_id).into_iter().flatten().find_map(|it| it.waits_for(name));
            let agent_status = self.streams.agent(name, view.agent_id).map(|agent| v1::AgentStatus {
                confirmed_ms_ago: confirmed.map(|moment| moment.ms_ago(now)),
                waits_for: waits_for.unwrap_or_default().to_owned(),
                ..agent
            });
            Some(v1::DatabaseStatus {
                name: name.to_string(),
                generation: view.state().generation().0,
                // Only the next agent needs to know where in the WAL this one was.
                head: Some(v1::Head { wal: None, ..view.head }),
                epoch: view.epoch.0,
                agent: view.agent_label,
                destinations,
                agent_status,
                removal_ms: view.removal.map_or(0, |removal| removal.due_ms),
            })
        };
        let names = self.replica.databases();
        let (mut databases, mut bytes, mut next) = (Vec::new(), 0, usize::try_from(from).unwrap_or(usize::MAX));
        while bytes < PAGE_BYTES
            && let Some(name) = names.get(next)
        {
            next += 1;
            if let Some(database) = describe(name) {
                bytes += database.encoded_len();
                databases.push(database);
            }
        }
        let (unshipped, more_unshipped) = if from == 0 { unshipped(&reports, &self.replica) } else { (Vec::new(), 0) };
        v1::GetStatusResponse {
            cluster: cluster.name.clone(),
            leader: cluster.leader.unwrap_or_default(),
            nodes: vec![node],
            databases,
            problem: cluster.problem.clone().or(refused).unwrap_or_default(),
            next: if next < names.len() { next as u64 } else { 0 },
            quotas: if from == 0 { self.quotas.status() } else { Vec::new() },
            lags: if from == 0 { self.lags() } else { Vec::new() },
            unshipped,
            more_unshipped,
            destinations: configured.iter().map(|named| as_configured(named, cluster.id)).collect(),
            absent: self.absent(cluster),
            time_ms: self.replica.cluster_time().unwrap_or_else(UnixMillis::now).0,
            leaderless_ms: 0,
        }
    }

    /// The status of a database at one destination. `uploads` are the leader's for that database.
    fn at_destination(
        &self,
        database: &DatabaseName,
        view: &DatabaseView,
        destination: &NamedDestination,
        uploads: &[UploadStatus],
    ) -> v1::DestinationStatus {
        let nothing = v1::DestinationProgress { destination: destination.name.clone(), ..Default::default() };
        // Only the agreed watermark is evidence. An uploader's own also counts what it uploads after a takeover.
        let agreed = agreed_progress(view, destination).unwrap_or(&nothing);
        let proven = self
            .monitor
            .with_evidence(database, Incarnation(view.head.incarnation), |it| it.proven(Txid(agreed.watermark)));
        let upload = uploads.iter().find(|upload| upload.destination == destination.name);
        v1::DestinationStatus {
            proven_ms_ago: proven.map(|moment| moment.ms_ago(Instant::now())),
            oldest_ms: agreed.oldest_ms,
            newest_ms: agreed.newest_ms,
            verification: view.verifications.get(&destination.name).cloned(),
            ..upload.map_or_else(|| from_progress(&view.head, agreed), from_upload)
        }
    }

    /// The addresses of the machines on this node's list that do not vote, if the membership follows that list.
    fn absent(&self, cluster: &ClusterView) -> Vec<String> {
        if self.following.is_none() || mutant("absent-machines-are-fine") {
            return Vec::new();
        }
        let votes = |id: u64| cluster.members.iter().any(|member| member.id == id && member.is_voter);
        self.replica.listed().iter().filter(|node| !votes(node.id)).map(|node| node.address.clone()).collect()
    }

    /// How far behind the destinations have been since this node leads.
    fn lags(&self) -> Vec<v1::DestinationLag> {
        let lags = self.fanout.lags().into_iter();
        lags.map(|(destination, seconds)| v1::DestinationLag { destination, seconds }).collect()
    }
}

/// A destination's status, from the leader's uploader.
fn from_upload(upload: &UploadStatus) -> v1::DestinationStatus {
    v1::DestinationStatus {
        name: upload.destination.clone(),
        state: upload.state.as_str().to_owned(),
        watermark: upload.watermark.0,
        lag_txids: upload.lag_txids,
        lag_seconds: upload.lag_seconds,
        last_error: upload.last_error.clone().unwrap_or_default(),
        last_success_ms: upload.last_success.map_or(0, |at| at.0),
        backlog_bytes: upload.backlog_bytes,
        ..v1::DestinationStatus::default()
    }
}

/// A destination in the configuration of `node`.
fn as_configured(named: &NamedDestination, node: u64) -> v1::ConfiguredDestination {
    v1::ConfiguredDestination {
        name: named.name.clone(),
        url: named.destination.url().to_owned(),
        is_encrypted: named.destination.encryption().is_some(),
        max_lag_ms: in_ms(named.windows.max_lag()),
        node,
    }
}

fn in_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A destination's status, from the replicated state alone.
fn from_progress(head: &v1::Head, progress: &v1::DestinationProgress) -> v1::DestinationStatus {
    let state = match () {
        () if progress.detached => UploadState::Detached,
        () if progress.watermark >= head.txid => UploadState::Healthy,
        () => UploadState::Lagging,
    };
    v1::DestinationStatus {
        name: progress.destination.clone(),
        state: state.as_str().to_owned(),
        watermark: progress.watermark,
        lag_txids: head.txid.saturating_sub(progress.watermark),
        ..Default::default()
    }
}

/// Merges the responses of the other nodes (`None` if there was none) with this node's own view.
fn merge(
    layout: &Layout,
    mut own: v1::GetStatusResponse,
    answers: Vec<(u64, Option<v1::GetStatusResponse>)>,
) -> v1::GetStatusResponse {
    let newest = |own: &v1::GetStatusResponse| own.nodes.iter().map(|node| node.term).max().unwrap_or_default();
    for (id, answer) in &answers {
        let found = answer.as_ref().and_then(|answer| answer.nodes.iter().find(|node| node.id == *id));
        let address = layout.members.iter().find(|(member, _)| member == id);
        let address = address.map(|(_, address)| address.clone()).unwrap_or_default();
        own.nodes.push(match found {
            Some(node) => v1::NodeStatus { address, reachable: true, ..node.clone() },
            None => {
                let role = "unreachable".to_owned();
                v1::NodeStatus { id: *id, address, role, reachable: false, ..Default::default() }
            }
        });
    }
    own.nodes.sort_by_key(|node| node.id);
    // The leader of the newest known term. An older one that was isolated may still believe that it leads.
    let term = newest(&own);
    let leader = own.nodes.iter().find(|node| node.role == "leader" && node.term == term).map(|node| node.id);
    // A machine that has lost its data may be listed twice: as itself, and as the member that it was.
    let counts = |id: &u64| own.nodes.iter().any(|node| node.id == *id && node.reachable && !layout.is_emptied(node));
    let lost: Vec<u64> = layout.voters.iter().copied().filter(|id| !counts(id)).collect();
    let reachable = layout.voters.len() - lost.len();
    let needed = majority(layout.voters.len());
    // Without a majority, nobody leads, whatever a node believes.
    let leader = leader.filter(|_| reachable >= needed);
    own.leader = leader.unwrap_or_default();
    for deposed in own.nodes.iter_mut().filter(|node| node.role == "leader" && Some(node.id) != leader) {
        "ex-leader".clone_into(&mut deposed.role);
    }
    // A leader reports a problem of its own: it refuses appends for lack of space.
    let mut refused = std::mem::take(&mut own.problem);
    let unformed = if leader.is_none() { std::mem::take(&mut refused) } else { String::new() };
    let emptied = own.nodes.iter().filter(|node| layout.is_emptied(node));
    own.absent.extend(emptied.map(|node| node.address.clone()));
    for (id, answer) in answers.into_iter().filter_map(|(id, answer)| Some((id, answer?))) {
        merge_unshipped(&mut own, &answer);
        own.absent.extend(answer.absent);
        own.destinations.extend(answer.destinations);
        if Some(id) == leader {
            (own.databases, own.next, own.lags) = (answer.databases, answer.next, answer.lags);
            refused = answer.problem;
        }
    }
    own.absent.sort();
    own.absent.dedup();
    own.destinations.sort_by_key(|destination| (destination.name.clone(), Some(destination.node) != leader));
    own.destinations.dedup_by(|one, other| one.name == other.name);
    let lost: Vec<_> = lost.into_iter().map(|id| layout.name_of(id)).collect();
    own.problem = if reachable < needed && own.nodes.iter().any(|node| layout.is_emptied(node)) {
        no_majority_with_data(layout.voters.len(), &lost)
    } else if reachable < needed {
        no_majority(layout.voters.len(), &lost)
    } else if !unformed.is_empty() {
        unformed
    } else if leader.is_none() {
        "no leader: an election is under way; nothing is acknowledged until it is over. If that takes \
         minutes, start the machines that are down. If they are lost for good, stop one that has the databases, and run \
         `seawall cluster recover` there"
            .to_owned()
    } else {
        refused
    };
    own
}

/// What is wrong, and what to do, if no majority is left because nodes have lost their data.
fn no_majority_with_data(voters: usize, lost: &[NodeName<'_>]) -> String {
    format!(
        "no majority: {} of {voters} {} answer with their data and {} are needed, so nothing is acknowledged; bring \
         back {} with its old data directory, or, if that is lost for good, stop one that has its data, and run \
         `seawall cluster recover` there",
        voters - lost.len(),
        NodeName::kind(lost),
        majority(voters),
        NodeName::any_of(lost),
    )
}

#[tonic::async_trait]
impl v1::cluster_server::Cluster for ClusterService {
    async fn get_status(
        &self,
        request: Request<v1::GetStatusRequest>,
    ) -> Result<Response<v1::GetStatusResponse>, Status> {
        let caller = Caller::of(&request)?;
        let v1::GetStatusRequest { local_only, from } = request.into_inner();
        let mut status = self.status(from, local_only).await;
        caller.retain(&mut status.databases, |database| &database.name);
        if !caller.may_administer() {
            status.quotas.clear();
            caller.retain(&mut status.unshipped, |file| &file.name);
        }
        Ok(Response::new(status))
    }

    async fn get_membership(
        &self,
        _request: Request<v1::GetMembershipRequest>,
    ) -> Result<Response<v1::GetMembershipResponse>, Status> {
        let outcome = self.operations.report().await;
        Ok(Response::new(v1::GetMembershipResponse { outcome: Some(outcome) }))
    }

    async fn change_membership(
        &self,
        request: Request<v1::ChangeMembershipRequest>,
    ) -> Result<Response<v1::ChangeMembershipResponse>, Status> {
        let caller = Caller::of(&request)?;
        self.operations.change(request.into_inner(), &caller).await.map(Response::new)
    }

    async fn remove_database(
        &self,
        request: Request<v1::RemoveDatabaseRequest>,
    ) -> Result<Response<v1::RemoveDatabaseResponse>, Status> {
        let caller = Caller::of(&request)?;
        let request = request.into_inner();
        let database = request.database.parse().map_err(|error: InvalidDatabaseName| {
            caller.names_none();
            Status::invalid_argument(error.to_string())
        })?;
        caller.check(&database)?;
        let removed = self.remove(&database, &request).await;
        let outcome = removed.unwrap_or_else(|error| remove_database_response::Outcome::NotLeader(not_now(error)));
        audit_removal(&caller, &database, &request, &outcome);
        Ok(Response::new(v1::RemoveDatabaseResponse { outcome: Some(outcome) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout() -> Layout {
        let members = (1..=3).map(|id| (id, format!("127.0.0.1:740{id}"))).collect();
        Layout { members, voters: vec![1, 2, 3], is_formed: true }
    }

    fn view(id: u64, role: &str, term: u64, database: &str) -> v1::GetStatusResponse {
        let node =
            v1::NodeStatus { id, role: role.to_owned(), term, applied: 9, reachable: true, ..Default::default() };
        let lags = vec![v1::DestinationLag { destination: format!("{database}'s"), seconds: Vec::new() }];
        let database = v1::DatabaseStatus { name: database.to_owned(), ..Default::default() };
        v1::GetStatusResponse { nodes: vec![node], databases: vec![database], lags, ..Default::default() }
    }

    #[test]
    fn shows_every_node_and_the_leaders_databases() {
        let answers = vec![(3, Some(view(3, "leader", 4, "of leader"))), (2, None)];
        let merged = merge(&layout(), view(1, "follower", 4, "own"), answers);
        assert_eq!((merged.leader, merged.problem.as_str()), (3, ""));
        assert_eq!(merged.databases[0].name, "of leader");
        assert_eq!(merged.lags[0].destination, "of leader's");
        let nodes: Vec<_> = merged.nodes.iter().map(|node| (node.id, node.role.as_str(), node.reachable)).collect();
        assert_eq!(nodes, [(1, "follower", true), (2, "unreachable", false), (3, "leader", true)]);
        assert_eq!(merged.nodes[1].address, "127.0.0.1:7402");
    }

    #[test]
    fn says_why_nothing_is_acknowledged() {
        let alone = merge(&layout(), view(1, "candidate", 7, "own"), vec![(2, None), (3, None)]);
        assert_eq!(alone.leader, 0);
        let left = merge(&layout(), view(1, "leader", 7, "own"), vec![(2, None), (3, None)]);
        assert_eq!(left.nodes[0].role, "ex-leader");
        assert_eq!((left.leader, left.problem), (0, alone.problem.clone()));
        assert!(alone.problem.contains("1 of 3 nodes answer and 2 are needed"), "{}", alone.problem);
        assert!(alone.problem.contains("node 2 or 3"), "{}", alone.problem);
        assert_eq!(alone.databases[0].name, "own");
        let electing = vec![(2, Some(view(2, "candidate", 7, "x"))), (3, None)];
        let electing = merge(&layout(), view(1, "follower", 7, "own"), electing);
        assert!(electing.problem.contains("no leader"), "{}", electing.problem);
    }

    #[test]
    fn voters_that_lost_their_data_do_not_count_for_a_majority() {
        let emptied = |id| (id, Some(view(id, "learner", 0, "x")));
        let one =
            merge(&layout(), view(1, "leader", 7, "own"), vec![emptied(2), (3, Some(view(3, "follower", 7, "x")))]);
        assert_eq!((one.leader, one.problem.as_str()), (1, ""));
        for third in [emptied(3), (3, None)] {
            let most = merge(&layout(), view(1, "leader", 7, "own"), vec![emptied(2), third]);
            assert_eq!(most.leader, 0);
            assert!(most.problem.starts_with("no majority: 1 of 3 nodes answer with their data"), "{}", most.problem);
            assert!(most.problem.contains("node 2 or 3") && most.problem.contains("cluster recover"));
        }
        // Before the cluster forms, no node has any data.
        let forming = Layout { is_formed: false, ..layout() };
        let waiting = v1::GetStatusResponse { problem: "waiting".to_owned(), ..view(1, "learner", 0, "own") };
        assert_eq!(merge(&forming, waiting, vec![emptied(2), emptied(3)]).problem, "waiting");
    }

    #[test]
    fn a_voter_that_is_listed_twice_is_lost_once() {
        let answers = vec![(1, Some(view(1, "learner", 0, "x"))), (2, None), (3, None)];
        let merged = merge(&layout(), view(1, "learner", 0, "own"), answers);
        assert!(merged.problem.starts_with("no majority: 0 of 3 nodes"), "{}", merged.problem);
    }

    #[test]
    fn nodes_without_a_vote_do_not_count_for_a_majority() {
        let mut layout = layout();
        layout.members.extend([(4, "127.0.0.1:7404".to_owned()), (5, "127.0.0.1:7405".to_owned())]);
        let merged = merge(
            &layout,
            view(1, "leader", 4, "own"),
            vec![(2, Some(view(2, "follower", 4, "x"))), (3, None), (4, None), (5, None)],
        );
        assert_eq!((merged.leader, merged.problem.as_str()), (1, ""));
        let learner = vec![(2, None), (3, None), (4, Some(view(4, "learner", 4, "x"))), (5, None)];
        let lost = merge(&layout, view(1, "leader", 4, "own"), learner);
        assert_eq!(lost.leader, 0);
        assert!(
            lost.problem.contains("1 of 3 nodes answer") && lost.problem.contains("node 2 or 3"),
            "{}",
            lost.problem
        );
    }

    #[test]
    fn says_that_the_leader_refuses_appends() {
        let full =
            |id| v1::GetStatusResponse { problem: "appends are refused".to_owned(), ..view(id, "leader", 4, "x") };
        let follower = view(2, "follower", 4, "x");
        let own = merge(&layout(), full(1), vec![(2, Some(follower.clone())), (3, None)]);
        assert_eq!(own.problem, "appends are refused");
        let other = merge(&layout(), view(1, "follower", 4, "x"), vec![(2, Some(follower)), (3, Some(full(3)))]);
        assert_eq!(other.problem, "appends are refused");
    }

    #[test]
    fn a_destination_that_is_detached_is_shown_so_by_every_node() {
        let head = v1::Head { txid: 9, ..Default::default() };
        let known = v1::DestinationProgress { watermark: 4, detached: true, ..Default::default() };
        let shown = from_progress(&head, &known);
        assert_eq!((shown.state.as_str(), shown.watermark, shown.lag_txids), ("detached", 4, 5));
        let healthy = from_progress(&head, &v1::DestinationProgress { watermark: 9, detached: false, ..known });
        assert_eq!(healthy.state, "healthy");
    }

    #[test]
    fn a_leader_of_an_older_term_does_not_count() {
        let answers = vec![(2, Some(view(2, "leader", 5, "new"))), (3, Some(view(3, "follower", 5, "x")))];
        let merged = merge(&layout(), view(1, "leader", 4, "old"), answers);
        assert_eq!((merged.leader, merged.databases[0].name.as_str()), (2, "new"));
    }
}
