//! Attendance: a call to each node, which shows that this agent is alive. The node answers with the current leader,
//! and calls the roll from time to time.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use seawall_host::backoff::Backoff;
use seawall_host::net::{Address, Channel};
use seawall_host::task::{self, OwnedTask};
use seawall_host::time::{self, Instant};
use seawall_proto::v1::ingest_client::IngestClient;
use seawall_proto::v1::{AttendRequest, AttendResponse, RollCall};
use tokio::sync::mpsc;
use tonic::{Code, Streaming};

use super::cluster::Cluster;
use crate::DatabaseState;
use crate::databases::Databases;

/// The pause between attempts to reach a node. It may become the leader soon, and only reserves databases for agents
/// that it knows to be alive.
const PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// The same for a node that refuses the call, or is too old to know it. A machine that has just joined is accepted soon.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);
const MAX_REFUSED_PAUSE: Duration = Duration::from_secs(30);

/// More of them are not reported.
const MAX_UNUSABLE: usize = 50;
/// How long a node may take to accept a report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Attends every node of the cluster, for all databases that this agent can use.
pub(crate) async fn attend(mut cluster: Cluster, agent_id: u64, databases: Databases) {
    let roster = cluster.roster().clone();
    let mut calls: BTreeMap<Address, OwnedTask> = BTreeMap::new();
    loop {
        let nodes = roster.addresses();
        for (node, call) in calls.extract_if(.., |node, _| !nodes.contains(node)) {
            drop(call);
            roster.update(&node, None);
        }
        for node in &nodes {
            calls.entry(node.clone()).or_insert_with(|| {
                let client = IngestClient::new(cluster.channel(node));
                let reporter = Reporter { client, agent_id, databases: databases.clone() };
                task::spawn_owned(attend_node(cluster.clone(), node.clone(), reporter))
            });
        }
        roster.when(|roster| (roster.addresses() != nodes).then_some(())).await;
    }
}

async fn attend_node(cluster: Cluster, node: Address, reporter: Reporter) {
    let mut attempts = Backoff::new(PAUSE, MAX_PAUSE);
    let mut refused = Backoff::new(REFUSED_PAUSE, MAX_REFUSED_PAUSE);
    let mut client = reporter.client.clone();
    loop {
        let asked = Instant::now();
        let pause = match client.attend(reporter.report(None, &Bytes::new())).await {
            Ok(answer) => {
                if listen(&cluster, &node, answer.into_inner(), asked, &reporter).await {
                    attempts.reset();
                    refused.reset();
                }
                cluster.roster().update(&node, None);
                attempts.next_wait()
            }
            Err(status) => match status.code() {
                Code::Unimplemented | Code::Unauthenticated | Code::PermissionDenied => refused.next_wait(),
                _ => attempts.next_wait(),
            },
        };
        time::sleep(pause).await;
    }
}

/// Takes in what a node says in a call that began when it was `asked`, until the call ends. Returns whether the node
/// said anything.
async fn listen(
    cluster: &Cluster,
    node: &Address,
    mut words: Streaming<AttendResponse>,
    asked: Instant,
    reporter: &Reporter,
) -> bool {
    // A slow report must not delay the news of another leader.
    let (roll_calls, called) = mpsc::channel(1);
    let _reporting = task::spawn_owned(reporter.clone().answer(called));
    let mut asked = Some(asked);
    while let Ok(Some(word)) = words.message().await {
        if let Some(roll_call) = word.roll_call {
            // If this fails, a roll call is waiting for its answer already.
            let _ = roll_calls.try_send((roll_call, word.cluster.clone()));
        }
        cluster.update(node, word, asked.take());
    }
    asked.is_none()
}

/// Reports to one node.
#[derive(Clone)]
struct Reporter {
    client: IngestClient<Channel>,
    agent_id: u64,
    databases: Databases,
}

impl Reporter {
    /// Answers roll calls, each of which comes with the uuid of the node's cluster.
    async fn answer(mut self, mut called: mpsc::Receiver<(RollCall, Bytes)>) {
        while let Some((roll_call, cluster)) = called.recv().await {
            let report = self.report(Some(roll_call), &cluster);
            // A node that misses reports counts the databases as not safe, and calls the roll again.
            let _ = time::timeout(REPORT_TIMEOUT, self.client.report(report)).await;
        }
    }

    fn report(&self, roll_call: Option<RollCall>, cluster: &Bytes) -> AttendRequest {
        let states = [DatabaseState::Missing, DatabaseState::Unusable, DatabaseState::Refused];
        let unusable = self.databases.names_in(&states, MAX_UNUSABLE);
        let report = self.databases.inventory(cluster).into_report();
        AttendRequest { agent_id: self.agent_id, unusable, roll_call, ..report }
    }
}
