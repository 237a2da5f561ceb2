//! A cluster that loses its majority, and is recovered from a node that was behind. The lost nodes return later.

use std::sync::Arc;
use std::time::Duration;

use seawall_host::time;
use seawall_proto::position::Epoch;

use super::advice;
use super::finale;
use super::legacy::Legacy;
use super::retention_watch::segment_of;
use super::set_up::set_up_other_hosts;
use super::succession::is_followed;
use crate::application::directory::TemporaryDirectory;
use crate::destination::{Change, JournalEntry};
use crate::disk::Crash;
use crate::random::Stream;
use crate::stage::Stage;
use crate::world;

/// The node that is left.
const SURVIVOR: usize = 0;
/// By then, the requests of the lost nodes have arrived.
const SETTLED: Duration = Duration::from_secs(1);
/// How long the lost nodes are on their own after their return: enough for uploads, verifications and sweeps.
const UNAWARE: Duration = Duration::from_secs(30);
/// How long the old hosts are alone with the recovered cluster: enough for an election, and for a claim that waits for
/// destinations.
const HEAD_START: Duration = Duration::from_secs(25);
/// How long it may take until a claim is granted, or the lost nodes stop.
const PATIENCE: Duration = Duration::from_secs(60);

/// Plays the whole life of that cluster, which follows those of `legacy`. The directory holds the databases.
pub(super) async fn live(first: Arc<Stage>, mut legacy: Legacy, directory: &TemporaryDirectory) {
    let world = world::current();
    begin(&first).await;
    first.cluster.crash(SURVIVOR, Crash::Power);
    let moves = world.draw(Stream::Faults, |random| random.chance(0.5));
    let stage = if moves { move_databases(&first, directory).await } else { Ok(first.clone()) };
    let stage = match stage {
        Ok(stage) => stage,
        Err(error) => return world.violate("the simulator can copy a database", error.to_string()),
    };
    if moves {
        stop_applications(&stage).await;
    }
    finale::takes_a_fresh_write(&stage).await;
    others(&stage).for_each(|index| stage.cluster.crash(index, Crash::Power));
    time::sleep(SETTLED).await;
    if let Err(error) = stage.cluster.recover(SURVIVOR).await {
        return world.violate("a cluster can be recovered from one node", error.to_string());
    }
    stage.cluster.bring_up(SURVIVOR);
    if moves {
        stage.hosts.iter().for_each(|host| host.kill_agent());
        let were_away = old_hosts_come_first(&first).await;
        finale::destinations_give_back(&stage).await;
        restart_agents(&stage);
        if were_away {
            advice::follow_for_claims(&stage).await;
        }
    }
    // Agents that were running come back by themselves.
    finale::takes_a_fresh_write(&stage).await;
    stop_applications(&stage).await;
    finale::takes_a_fresh_write(&stage).await;
    lost_nodes_return(&stage).await;
    restart_agents(&stage);
    finale::takes_a_fresh_write(&stage).await;
    finale::destinations_give_back(&stage).await;
    legacy.take(&stage);
    legacy.is_there(&stage).await;
}

/// Starts everything, and waits until all nodes have the databases.
async fn begin(stage: &Stage) {
    (0..stage.configuration.nodes).for_each(|index| stage.cluster.launch(index));
    stage.hosts.iter().for_each(|host| host.start_application());
    restart_agents(stage);
    is_followed(stage).await;
    finale::takes_a_fresh_write(stage).await;
    finale::heals(stage).await;
}

/// Moves the applications to other hosts, and returns the stage with these. The old ones keep their files.
async fn move_databases(stage: &Stage, directory: &TemporaryDirectory) -> anyhow::Result<Arc<Stage>> {
    stop_applications(stage).await;
    finale::takes_a_fresh_write(stage).await;
    stage.hosts.iter().for_each(|host| host.kill_agent());
    let moved = set_up_other_hosts(stage, directory)?;
    // The new files have no notes, so they must be claimed before they change.
    restart_agents(&moved);
    finale::within(PATIENCE, || {
        if granted(&moved).all(|is_granted| is_granted) { Ok(()) } else { Err("no claim".into()) }
    })
    .await;
    moved.hosts.iter().for_each(|host| host.start_application());
    Ok(moved)
}

/// The hosts that the survivor knows are the first to ask it. They must be refused, unless the destinations are away:
/// then nobody knows better, and only their uploads are refused. Returns whether that was so.
async fn old_hosts_come_first(stage: &Stage) -> bool {
    let (world, buckets) = (world::current(), stage.cluster.buckets());
    let is_away = world.draw(Stream::Faults, |random| random.chance(0.5));
    buckets.iter().for_each(|bucket| bucket.change_faults(|faults| faults.gone = is_away));
    restart_agents(stage);
    time::sleep(HEAD_START).await;
    if !is_away && granted(stage).any(|is_granted| is_granted) {
        let text = "the recovered cluster follows a host that the lost nodes had given up".to_owned();
        world.violate("an old copy from another host does not become the newest state", text);
    }
    buckets.iter().for_each(|bucket| bucket.heal());
    if is_away {
        time::sleep(HEAD_START).await;
    }
    stage.hosts.iter().for_each(|host| host.kill_agent());
    is_away
}

/// For each database, whether the agent of its host was granted it.
fn granted(stage: &Stage) -> impl Iterator<Item = bool> {
    stage.hosts.iter().flat_map(|host| {
        let handles = host.application.sources().iter().map(|source| host.handle(source.name()));
        handles.map(|handle| handle.is_some_and(|handle| handle.status().epoch > Epoch(0)))
    })
}

/// The lost nodes return while the survivor is down, and acknowledge commits. They may only upload what is then
/// left behind, and must stop once it is back.
async fn lost_nodes_return(stage: &Stage) {
    let (world, nodes) = (world::current(), stage.cluster.nodes());
    stage.cluster.crash(SURVIVOR, Crash::Process);
    let journals: Vec<_> = stage.honest_buckets().map(|(_, bucket)| (bucket, bucket.journal())).collect();
    others(stage).for_each(|index| stage.cluster.bring_up(index));
    restart_agents(stage);
    finale::acknowledges_a_fresh_write(stage).await;
    time::sleep(UNAWARE).await;
    for (bucket, before) in journals {
        let is_left_behind = |entry: &JournalEntry| {
            let Some((database, segment)) = segment_of(&entry.name) else { return false };
            let mut earlier = before.iter().filter_map(|earlier| segment_of(&earlier.name));
            matches!(entry.change, Change::Created { .. })
                && earlier.any(|(of, it)| of == database && it.start > segment.start)
        };
        let mut entries = bucket.journal_since(before.len()).into_iter().filter(|entry| !is_left_behind(entry));
        if let Some(entry) = entries.find(|entry| others(stage).any(|index| nodes[index].machine == entry.by)) {
            let text = format!("{} at {}: {:?}", entry.name, bucket.name(), entry.change);
            world.violate("nodes that were given up leave the recovered cluster's history alone", text);
        }
    }
    stage.cluster.bring_up(SURVIVOR);
    finale::within(PATIENCE, || {
        let leads = |index: &usize| nodes[*index].node().is_some_and(|node| node.replica().leadership().is_leader);
        others(stage).find(leads).map_or(Ok(()), |index| Err(format!("node {} was given up, but leads", index + 1)))
    })
    .await;
}

/// The nodes that are lost.
fn others(stage: &Stage) -> impl Iterator<Item = usize> {
    (0..stage.configuration.nodes).filter(|index| *index != SURVIVOR)
}

fn restart_agents(stage: &Stage) {
    stage.hosts.iter().for_each(|host| host.start_agent(false));
}

async fn stop_applications(stage: &Stage) {
    for host in &stage.hosts {
        host.application.stop().await;
    }
}
