//! A database is removed after its agent has stopped, while one node is away, and the leader dies during the removal.

use std::time::Duration;

use seawall_agent::{LeaderClient, Reply};
use seawall_destination::Deletion;
use seawall_host::net::{Address, ChannelOptions};
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Incarnation;
use seawall_proto::v1::RemoveDatabaseRequest;
use seawall_proto::v1::cluster_client::ClusterClient;
use seawall_proto::v1::remove_database_response::Outcome;
use tokio::sync::oneshot;

use super::finale;
use crate::disk::Crash;
use crate::fault_family::FaultFamily;
use crate::random::{Random, Stream};
use crate::stage::Stage;
use crate::world::{self, Machine};

/// How often this happens at the end of a run in which nodes crash.
const SHARE: f64 = 0.4;
/// By then, the cluster no longer expects the agent, and the database has been deleted everywhere.
const TIMEOUT: Duration = Duration::from_secs(600);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_secs(1);
const GONE: &str = "a removed database leaves nothing behind, and others stay";

/// Removes a database of the cluster in some of the runs.
pub async fn remove(stage: &Stage) {
    let draw = |random: &mut Random| {
        let (host, database) = (random.index(stage.hosts.len()), random.index(stage.configuration.databases));
        (random.chance(SHARE), host, database, random.index(stage.cluster.nodes().len()), random.chance(0.5))
    };
    let (happens, host, database, away, leader_dies) = world::current().draw(Stream::Faults, draw);
    let usable = stage.cluster.nodes().iter().all(|node| node.lost().is_none() && node.is_installed());
    if !happens || !usable || !stage.configuration.has(FaultFamily::Crashes) {
        return;
    }
    let name = stage.hosts[host].application.sources()[database].name().clone();
    stage.hosts.iter().for_each(|host| host.kill_agent());
    stage.foreign_host.kill_agent();
    finale::heals(stage).await;
    let Some((incarnation, others)) = known(stage, &name) else { return };
    stage.fault_counts.note("database-removed", || format!("`{name}`"));
    // The others are still a majority.
    let is_away = stage.cluster.nodes().len() > 2;
    if is_away {
        stage.cluster.hold_down(away, Crash::Process);
    }
    let deadline = Instant::now() + TIMEOUT;
    while let Err(error) = ask(stage.operator.machine(), stage.cluster.addresses(), &name).await {
        if Instant::now() > deadline {
            return world::current().violate(GONE, format!("`{name}` cannot be removed: {error}"));
        }
        time::sleep(PAUSE).await;
    }
    if leader_dies && let Some(leader) = stage.cluster.leader() {
        stage.cluster.crash(leader, Crash::Process);
        stage.cluster.bring_up(leader);
    }
    stage.cluster.bring_up(away);
    while let Some(left) = left(stage, &name, incarnation) {
        if Instant::now() > deadline {
            return world::current().violate(GONE, format!("`{name}` was removed, but {left}"));
        }
        time::sleep(PAUSE).await;
    }
    if known(stage, &name).is_some() || !others.iter().all(|other| known(stage, other).is_some()) {
        world::current().violate(GONE, format!("`{name}` must be gone, and {others:?} must remain"));
    }
}

/// The incarnation of a database according to the leader, and the other databases.
fn known(stage: &Stage, name: &DatabaseName) -> Option<(Incarnation, Vec<DatabaseName>)> {
    let node = stage.cluster.nodes()[stage.cluster.leader()?].node()?;
    let incarnation = Incarnation(node.replica().database(name)?.head.incarnation);
    let others = node.replica().databases().into_iter().filter(|other| other != name).collect();
    Some((incarnation, others))
}

/// Asks the leader to remove the database at once. If it is already gone, that is fine, because an earlier answer may
/// have been lost.
pub(super) async fn ask(from: Machine, nodes: Vec<Address>, name: &DatabaseName) -> Result<(), String> {
    let mut leader = LeaderClient::new(ChannelOptions::default());
    let request =
        RemoveDatabaseRequest { database: name.to_string(), grace_ms: 0, at_destinations: true, cancel: false };
    let (answer, answered) = oneshot::channel();
    world::current().spawn_on(from, async move {
        let asking = leader.ask(&nodes, CALL_TIMEOUT, |_, channel| async {
            let answer = ClusterClient::new(channel).remove_database(request.clone()).await?.into_inner();
            Ok(match answer.outcome {
                Some(Outcome::NotLeader(hint)) => Reply::NotLeader(hint),
                outcome => Reply::Answer(outcome),
            })
        });
        let _ = answer.send(asking.await.map_err(|leaderless| leaderless.to_string()));
    });
    match answered.await.map_err(|_| "the command died".to_owned())?? {
        Some(Outcome::Refused(why)) if !why.starts_with("there is no database") => Err(why),
        _ => Ok(()),
    }
}

/// Describes what is left of a database, if anything.
fn left(stage: &Stage, name: &DatabaseName, incarnation: Incarnation) -> Option<String> {
    for (index, it) in stage.cluster.nodes().iter().enumerate() {
        let Some(node) = it.node() else { return Some(format!("node {} does not run", index + 1)) };
        if node.replica().database(name).is_some() {
            return Some(format!("node {} still knows it", index + 1));
        }
        if node.images().get(name, incarnation).is_some() {
            return Some(format!("node {} still has its image", index + 1));
        }
    }
    let keeps = stage.configuration.retention.deletion == Deletion::Never;
    let buckets = stage.cluster.buckets().iter().filter(|_| !keeps);
    let mut buckets = buckets.map(|bucket| (bucket, bucket.objects_below(&format!("{name}/@")).len()));
    buckets
        .find(|(_, count)| *count > 0)
        .map(|(bucket, count)| format!("{} still has {count} of its objects", bucket.name()))
}
