//! Whole nodes in this process, and an artificial history that is shipped to them.

use std::time::Duration;

use futures::StreamExt;
use seawall_host::net::{Address, Channel, ChannelOptions};
use seawall_host::real::free_port;
use seawall_host::time::{self, Instant};
use seawall_node::config::parse_node;
use seawall_node::node::{Node, NodeParts, NodeSizes};
use seawall_node::store::sled_kv::SledKv;
use seawall_proto::v1;
use seawall_proto::v1::cluster_client::ClusterClient;
use seawall_proto::v1::ingest_client::IngestClient;
use testkit::history::History;

/// The limit for anything that a test waits for.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster of three nodes.
pub struct Cluster {
    pub directory: tempfile::TempDir,
    pub addresses: Vec<Address>,
    pub nodes: Vec<Option<Node>>,
    destinations: String,
    sizes: NodeSizes,
    /// Whether the third node is a witness.
    has_witness: bool,
}

impl Cluster {
    /// Starts a cluster with these destinations, in the syntax of `node.yml`.
    pub async fn start(destinations: &str, sizes: NodeSizes) -> Self {
        Self::begin(destinations, sizes, false).await
    }

    /// Starts it without destinations, and with a witness for the third node.
    pub async fn with_witness(sizes: NodeSizes) -> Self {
        Self::begin("", sizes, true).await
    }

    async fn begin(destinations: &str, sizes: NodeSizes, has_witness: bool) -> Self {
        seawall_host::real::install();
        let addresses = (0..3).map(|_| Address::Tcp(format!("127.0.0.1:{}", free_port()))).collect();
        let directory = tempfile::tempdir().unwrap();
        let nodes = vec![None, None, None];
        let destinations = destinations.to_owned();
        let mut cluster = Self { directory, addresses, nodes, destinations, sizes, has_witness };
        for index in 0..3 {
            cluster.start_node(index).await;
        }
        cluster
    }

    /// Starts a node.
    pub async fn start_node(&mut self, index: usize) {
        let members = self.addresses.iter().zip(1..).map(|(address, id)| format!("{{ id: {id}, address: {address} }}"));
        let members: Vec<String> = members.collect();
        let yaml = format!(
            "node: {{ id: {id}, data-dir: n{id}, listen: {listen}, witness: {witness} }}\n\
             cluster: {{ name: test, nodes: [ {members} ] }}\n\
             destinations: [ {destinations} ]\n",
            destinations = self.destinations,
            id = index + 1,
            listen = self.addresses[index],
            witness = self.has_witness && index == 2,
            members = members.join(", "),
        );
        let config = parse_node(&self.directory.path().join("node.yml"), &yaml, &|_| None).unwrap();
        let sizes = self.sizes.clone();
        let parts = NodeParts { sizes, ..NodeParts::new(&config, SledKv::opener()).unwrap() };
        self.nodes[index] = Some(Node::start(config, parts).await.unwrap());
    }

    /// The status that a node reports.
    pub async fn status(&self, index: usize) -> Option<v1::GetStatusResponse> {
        let channel = Channel::new(&self.addresses[index], ChannelOptions::default());
        let answer = ClusterClient::new(channel).get_status(v1::GetStatusRequest { local_only: false, from: 0 }).await;
        answer.ok().map(tonic::Response::into_inner)
    }

    /// Waits until the status of node `index` is as `wanted`.
    pub async fn wait(&self, index: usize, wanted: impl Fn(&v1::GetStatusResponse) -> bool) -> v1::GetStatusResponse {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            let status = self.status(index).await;
            if let Some(status) = status.as_ref().filter(|status| wanted(status)) {
                return status.clone();
            }
            assert!(Instant::now() < deadline, "{status:?}");
            time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Ships `history` from the cluster's head up to `last`. On a busy machine, the leader may change, so it retries as
    /// often as necessary.
    pub async fn ship(&self, history: &History, last: u64) {
        while !self.ship_to_leader(history, last, 1).await {}
    }

    /// The same in one segment, which no upload can cut in two.
    pub async fn ship_at_once(&self, history: &History, last: u64) {
        while !self.ship_to_leader(history, last, usize::MAX).await {}
    }

    /// Ships segments of up to `step` transactions. Returns false if the leader has changed.
    async fn ship_to_leader(&self, history: &History, last: u64, step: usize) -> bool {
        let deadline = Instant::now() + TEST_TIMEOUT;
        let (granted, mut client) = loop {
            let leader = self.wait(0, |status| status.leader != 0).await.leader;
            let channel = Channel::new(&self.addresses[leader as usize - 1], ChannelOptions::default());
            let mut client = IngestClient::new(channel);
            let claim = v1::ClaimRequest {
                database: "app".to_owned(),
                agent_id: last,
                agent_label: "test".to_owned(),
                take_over: true,
                ..v1::ClaimRequest::default()
            };
            let claimed = client.claim(claim).await.unwrap().into_inner();
            match claimed.outcome {
                Some(v1::claim_response::Outcome::Granted(granted)) => break (granted, client),
                // A new leader must first apply all earlier entries.
                Some(v1::claim_response::Outcome::NotLeader(_)) if Instant::now() < deadline => {
                    time::sleep(Duration::from_millis(50)).await;
                }
                other => panic!("{other:?}"),
            }
        };
        let head = granted.head.unwrap();
        if head.txid >= last {
            return true;
        }
        let open = v1::AppendOpen {
            database: "app".to_owned(),
            incarnation: head.incarnation,
            epoch: granted.epoch,
            agent_id: last,
            database_bytes: 0,
        };
        let mut messages = vec![v1::append_request::Message::Open(open)];
        for first in (head.txid + 1..=last).step_by(step) {
            let txid = last.min(first.saturating_add(step as u64 - 1));
            let state = &history.states[txid as usize];
            messages.push(v1::append_request::Message::Part(v1::SegmentPart {
                first,
                last: txid,
                checksum_before: history.states[first as usize - 1].checksum().0,
                checksum_after: state.checksum().0,
                page_count: state.page_count,
                commit_time_ms: state.time,
                wal: None,
                page_size: state.page_size,
                part: 0,
                is_last: true,
                resync: false,
                payload: history.log(first, txid).1,
            }));
        }
        let messages = messages.into_iter().map(|message| v1::AppendRequest { message: Some(message) });
        let messages = futures::stream::iter(messages).chain(futures::stream::pending());
        let mut answers = client.append(messages).await.unwrap().into_inner();
        loop {
            match answers.message().await.unwrap().and_then(|answer| answer.outcome) {
                Some(v1::append_response::Outcome::Committed(txid)) if txid >= last => return true,
                Some(v1::append_response::Outcome::Committed(_)) => {}
                Some(v1::append_response::Outcome::Refused(refused))
                    if refused.reason() == v1::append_response::Reason::NotLeader =>
                {
                    return false;
                }
                other => panic!("{other:?}"),
            }
        }
    }
}
