//! The phases of a run.

use std::sync::Arc;
use std::time::Duration;

use seawall_host::task::{OwnedTask, spawn_owned};
use seawall_host::time;

use super::bucket_watch;
use super::budget_watch;
use super::conclusion;
use super::finale::{self, Expect, Origin};
use super::health_watch::HealthWatch;
use super::image_watch;
use super::independence_watch;
use super::log_watch;
use super::membership_watch;
use super::positions::{self, PositionWatch};
use super::raft_watch;
use super::retention_watch::RetentionWatch;
use super::slow_links;
use crate::fault_family::FaultFamily;
use crate::faults;
use crate::random::{Random, Stream};
use crate::stage::Stage;
use crate::world;

/// Plays a run: faults for `duration`, then recovery and the final comparison. Violations are reported to the world.
pub async fn play(stage: Arc<Stage>, duration: Duration) {
    let watch = Arc::new(PositionWatch::default());
    let supervisor = spawn_owned(stage.cluster.clone().supervise());
    let consensus = spawn_owned(raft_watch::watch(stage.clone()));
    let images = spawn_owned(image_watch::watch(stage.clone()));
    let changes = stage.configuration.has(FaultFamily::Membership);
    let members = changes.then(|| spawn_owned(membership_watch::watch(stage.clone())));
    let retention = Arc::new(RetentionWatch::default());
    let space =
        [spawn_owned(budget_watch::watch(stage.clone())), spawn_owned(independence_watch::watch(stage.clone()))];
    let watching = vec![
        spawn_owned(positions::watch(stage.clone(), watch.clone(), retention.clone())),
        spawn_owned(restore(stage.clone(), watch.clone())),
        spawn_owned(log_watch::watch(stage.clone())),
        spawn_owned(bucket_watch::watch(stage.clone())),
        spawn_owned(HealthWatch::new(&stage).run()),
    ];
    for index in stage.cluster.roster().voters() {
        stage.cluster.launch(*index);
    }
    for host in stage.all_hosts() {
        host.start_application();
        host.start_agent(false);
    }
    let drivers: Vec<OwnedTask> = faults::start(&stage);
    if stage.configuration.is_about_links() {
        slow_links::play(&stage, &watch, duration).await;
    } else {
        time::sleep(duration).await;
    }
    drop(drivers);
    world::current().event("act", 1, || "the faults end".to_owned());
    faults::heal(&stage).await;
    membership_watch::comes_to_rest(&stage).await;
    conclusion::holds(stage, watching, watch, retention).await;
    drop((supervisor, consensus, images, members, space));
}

/// Makes restores now and then during the faults, some of them right after a node has started. These may fail, but must
/// not return wrong data, or old data unless that was allowed.
async fn restore(stage: Arc<Stage>, watch: Arc<PositionWatch>) {
    let nodes = stage.cluster.nodes().len();
    // Slow links are judged by the bytes that must pass, so there must be no other traffic.
    while !stage.configuration.is_about_links() {
        let draw = |random: &mut Random| {
            let pause = random.duration(Duration::from_secs(2)..Duration::from_secs(20));
            let host = random.index(stage.hosts.len());
            let database = random.index(stage.configuration.databases);
            let origin = random.index(nodes + stage.cluster.buckets().len());
            (pause, host, database, origin, random.chance(0.5))
        };
        let (pause, host, database, origin, at_a_start) = world::current().draw(Stream::Oracles, draw);
        let mut origin = if origin < nodes { Origin::Node(origin) } else { Origin::Bucket(origin - nodes) };
        if at_a_start && let Ok(started) = time::timeout(pause, next_start(&stage)).await {
            origin = Origin::Node(started);
        } else {
            time::sleep(pause).await;
        }
        let host = &stage.hosts[host];
        let source = &host.application.sources()[database];
        match (origin, world::current().draw(Stream::Oracles, |random| random.below(4))) {
            (Origin::Node(index), 0 | 1) => {
                finale::newest(&stage, host, source, &watch, Origin::Stale(index), Expect::NoLie).await;
            }
            (_, 2) => {
                // On the leader, a restore is most likely to get in the way of writers.
                let origin = stage.cluster.leader().map_or(origin, Origin::Node);
                finale::plan_restore(&stage, source, origin).await;
            }
            (Origin::Node(_), _) => finale::newest(&stage, host, source, &watch, origin, Expect::Acknowledged).await,
            _ => finale::newest(&stage, host, source, &watch, origin, Expect::NoLie).await,
        }
    }
}

/// Waits until a node starts, and returns its index.
async fn next_start(stage: &Stage) -> usize {
    let lives = || stage.cluster.nodes().iter().map(|node| world::current().life_of(node.machine));
    let before: Vec<u32> = lives().collect();
    loop {
        time::sleep(Duration::from_millis(20)).await;
        let started =
            |(index, life): (usize, u32)| life != before[index] && stage.cluster.nodes()[index].node().is_some();
        if let Some(index) = lives().enumerate().position(started) {
            return index;
        }
    }
}
