//! How a cluster starts: nodes with empty data directories and the same list of nodes form it once all of them answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use seawall_host::{random, time};
use seawall_proto::node_name::by_address;
use seawall_proto::v1;

use super::identity::Identity;
use super::live_state::LiveState;
use super::network::{Network, Purpose};
use super::types::Member;
use super::{ConfiguredNode, Raft};
use crate::membership::majority;

const POLL_INTERVAL: Duration = Duration::from_millis(400);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// What an empty node does next.
#[derive(Debug, PartialEq, Eq)]
enum Decision {
    /// Start the cluster with these members.
    Begin(BTreeMap<u64, Member>),
    /// Wait, for this reason.
    Wait(String),
    /// The same, but data was lost or the configuration is wrong.
    Warn(String),
}

/// Brings an empty node into its cluster, and returns once it is a member.
pub(super) async fn run(
    raft: Raft,
    identity: Arc<Identity>,
    live: Arc<LiveState>,
    network: Network,
    nodes: Vec<ConfiguredNode>,
    follows_lists: bool,
) {
    while is_empty(&live) {
        let answers = ask_all(&identity, &network, &nodes).await;
        let if_new = |problem: &str| {
            let problem = by_address(problem, nodes.iter().map(|node| node.address.as_str()));
            live.set_problem(Some(&problem)).then_some(problem)
        };
        match decide(&identity, &nodes, &answers, follows_lists) {
            Decision::Wait(problem) => if_new(&problem).into_iter().for_each(|problem| tracing::info!("{problem}")),
            Decision::Warn(problem) => if_new(&problem).into_iter().for_each(|problem| tracing::warn!("{problem}")),
            Decision::Begin(members) => {
                let problem = begin(&raft, &identity, &live, &network, members).await.err();
                if live.set_problem(problem.as_deref())
                    && let Some(problem) = problem
                {
                    tracing::info!("{problem}");
                }
            }
        }
        time::sleep(random::jitter(POLL_INTERVAL)).await;
    }
    live.set_problem(None);
}

/// Whether this node has neither voted nor logged anything.
pub(super) fn is_empty(live: &LiveState) -> bool {
    let state = live.log.state();
    state.vote.is_none() && state.last.is_none()
}

async fn ask_all(
    identity: &Identity,
    network: &Network,
    nodes: &[ConfiguredNode],
) -> BTreeMap<u64, Result<v1::IdentifyResponse, String>> {
    let others = nodes.iter().filter(|node| node.id != identity.configured_id());
    let answers = others.map(|node| async move {
        let mut peer = network.peer(&node.address, Purpose::Control);
        let asking = peer.identify(v1::IdentifyRequest { cluster: identity.name().to_owned() });
        let answer = match time::timeout(RESPONSE_TIMEOUT, asking).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(_elapsed) => Err("no answer".to_owned()),
        };
        (node.id, answer)
    });
    futures::future::join_all(answers).await.into_iter().collect()
}

fn decide(
    identity: &Identity,
    nodes: &[ConfiguredNode],
    answers: &BTreeMap<u64, Result<v1::IdentifyResponse, String>>,
    follows_lists: bool,
) -> Decision {
    let own = identity.configured_id();
    let listed: BTreeMap<u64, &str> = nodes.iter().map(|node| (node.id, node.address.as_str())).collect();
    let member = |raft_id: u64, id: u64, witness: bool| {
        let address = listed.get(&id).map(|address| (*address).to_owned()).unwrap_or_default();
        (raft_id, Member { configured_id: id, address, witness })
    };
    let mut members = BTreeMap::from([member(identity.raft_id(), own, identity.is_witness())]);
    let mut missing = Vec::new();
    for (&id, answer) in answers {
        let answer = match answer {
            Ok(answer) => answer,
            Err(cause) => {
                let address = listed.get(&id).copied().unwrap_or_default();
                missing.push(format!("node {id} at {address} ({cause})"));
                continue;
            }
        };
        if answer.configured_id != id || answer.raft_id == identity.raft_id() {
            return Decision::Warn(format!(
                "node {} answers at the address of node {id}: correct the list of nodes",
                answer.configured_id
            ));
        }
        if !answer.empty {
            let address = listed.get(&own).copied().unwrap_or("ADDRESS");
            let here = answer.members.iter().find(|member| member.configured_id == own);
            let waits_for = |what: &str| Decision::Wait(format!("waiting for {what}"));
            return match here {
                Some(member) if member.raft_id == identity.raft_id() && follows_lists => {
                    waits_for("the other machines")
                }
                Some(member) if member.raft_id == identity.raft_id() => waits_for("the leader"),
                Some(_) if follows_lists => Decision::Warn(emptied_machine(answer.members.len(), answers)),
                None if follows_lists => waits_for("the cluster to add this machine"),
                Some(_) => Decision::Warn(format!(
                    "this data directory is empty, but node {own} joined the cluster with another one: bring \
                     that directory back, or replace the node with this one (`seawall cluster replace-node {own} \
                     --with {own} {address}`)"
                )),
                // That node is still joining.
                None if answer.members.is_empty() => waits_for("the leader"),
                None => Decision::Wait(format!(
                    "the cluster has started without node {own}: add it (`seawall cluster add-node {own} {address}`)"
                )),
            };
        }
        let theirs: BTreeMap<u64, &str> =
            answer.members.iter().map(|member| (member.configured_id, member.address.as_str())).collect();
        if theirs != listed {
            return Decision::Warn(format!("node {id} has a different list of nodes: make the lists identical"));
        }
        members.extend([member(answer.raft_id, id, answer.witness)]);
    }
    if !missing.is_empty() {
        let all = if follows_lists { "machines" } else { "nodes" };
        return Decision::Wait(format!(
            "the cluster starts once all its {all} answer: waiting for {}. To continue a cluster that was lost, use \
             `seawall cluster recover --from-destinations`",
            missing.join(", ")
        ));
    }
    let witnesses: Vec<String> = members
        .values()
        .filter(|member| member.witness)
        .map(|member| format!("node {}", member.configured_id))
        .collect();
    if witnesses.len() > 1 || witnesses.len() == members.len() {
        return Decision::Warn(format!(
            "`witness: true` is set on {}: a cluster has one witness at most, and needs other nodes that keep the \
             databases",
            witnesses.join(" and ")
        ));
    }
    match listed.keys().next() {
        Some(&lowest) if lowest != own => Decision::Wait(format!("waiting for node {lowest} to start the cluster")),
        // The list is wrong: otherwise this node would wait for the one that added it.
        _ if identity.was_let_in() => Decision::Wait(
            "this node was added to a cluster and waits for its leader: if none appears, correct the list of nodes, \
             empty the data directory, and add the node again"
                .to_owned(),
        ),
        _ => Decision::Begin(members),
    }
}

/// What happens to a machine that has lost its data, as one of so many `members`, or what to do.
fn emptied_machine(members: usize, answers: &BTreeMap<u64, Result<v1::IdentifyResponse, String>>) -> String {
    let with_data = answers.values().flatten().filter(|answer| !answer.empty).count();
    let needed = majority(members);
    if with_data >= needed {
        return "this machine has lost its data directory: waiting for the others to replace it".to_owned();
    }
    format!(
        "this machine has lost its data directory, and the others cannot replace it: {with_data} of {members} machines \
         answer with their data, and {needed} are needed. Bring back more, or, if their data is lost for good, stop \
         one that has its data, and run `seawall cluster recover --config seawall.yml` there"
    )
}

/// Gives every member the cluster's uuid, then initializes Raft. If one of them refuses, nothing starts.
async fn begin(
    raft: &Raft,
    identity: &Identity,
    live: &LiveState,
    network: &Network,
    members: BTreeMap<u64, Member>,
) -> Result<(), String> {
    let cluster = match identity.cluster() {
        Some(cluster) => cluster,
        None => {
            let cluster = identity.new_cluster();
            live.log.save_cluster(cluster).await.map_err(|error| error.to_string())?;
            identity.join(cluster);
            cluster
        }
    };
    for (&raft_id, member) in members.iter().filter(|(raft_id, _)| **raft_id != identity.raft_id()) {
        let request = v1::AdoptRequest {
            cluster: identity.name().to_owned(),
            cluster_uuid: cluster.to_vec().into(),
            target: raft_id,
        };
        let mut peer = network.peer(&member.address, Purpose::Control);
        let adopted = time::timeout(RESPONSE_TIMEOUT, peer.adopt(request)).await;
        adopted
            .map_err(|elapsed| elapsed.to_string())
            .and_then(|answer| answer.map_err(|status| status.message().to_owned()))
            .map_err(|cause| format!("{member} does not join: {cause}"))?;
    }
    tracing::debug!(nodes = members.len(), "starting the cluster");
    raft.initialize(members).await.map_err(|error| format!("cannot start the cluster: {error}"))
}

#[cfg(test)]
#[path = "bootstrap_tests.rs"]
mod tests;
