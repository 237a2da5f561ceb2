//! Clusters that follow each other at the same destinations. Each is lost as a whole, and the next one starts with the
//! same configuration and databases.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use seawall_agent::DatabaseConfig;
use seawall_host::task::spawn_owned;
use seawall_host::{local, time};
use seawall_proto::FILE_NOTE;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::GENERATIONS;

use super::advice;
use super::conclusion;
use super::finale;
use super::health_watch::HealthWatch;
use super::legacy::Legacy;
use super::lost_majority;
use super::positions::{self, PositionWatch};
use super::retention_watch::RetentionWatch;
use super::set_up::set_up_again;
use super::side_by_side::{self, Offshoot, Outset};
use crate::application::copying::Copying;
use crate::application::directory::TemporaryDirectory;
use crate::application::source::Source;
use crate::fault_family::FaultFamily;
use crate::random::Stream;
use crate::stage::{Host, SimNode, Stage};
use crate::world;

/// The share of runs in which two clusters follow the last one at the same time, instead of a single one.
const SIDE_BY_SIDE: f64 = 0.3;
/// The share of these in which the second continues the first, which goes on too.
const OFFSHOOT: f64 = 0.7;
/// The share of the other runs in which the last cluster loses its majority, and is recovered from one node.
const RECOVERED: f64 = 0.6;
/// How far the clocks of a cluster are from those of the one before it, at most.
const MAX_SKEW: Duration = Duration::from_secs(7_200);
/// The share of losses before or during which a database has moved to another host.
const MOVED: f64 = 0.5;
/// How much earlier than the others the agent of an old copy starts: enough for an election and a claim.
const HEAD_START: Duration = Duration::from_secs(5);
/// How long agents stay away after a claim: longer than the cluster keeps a database for them.
const INTERRUPTION: Duration = Duration::from_secs(20);

/// If the run includes it, loses the cluster and plays some that follow it. The directory holds the databases.
pub async fn succeed(first: Arc<Stage>, directory: Arc<TemporaryDirectory>) {
    if !first.configuration.has(FaultFamily::LostClusters) {
        return;
    }
    let mut stage = first.clone();
    let mut legacy = Legacy::default();
    let (followers, side_by_side) =
        world::current().draw(Stream::Faults, |random| (random.range(1..4), random.chance(SIDE_BY_SIDE)));
    let mut from_last_loss = None;
    for follower in 1..=followers {
        let mut old_copy = from_last_loss.take();
        let (is_before, is_duplicated) =
            world::current().draw(Stream::Faults, |random| (random.chance(0.4), random.chance(0.5)));
        if old_copy.is_none()
            && let Some((host, copy)) = leave_a_copy_behind(&stage, is_duplicated && !is_before)
        {
            if is_before {
                first.fault_counts.note("moved-before-a-loss", || format!("`{}`", copy.name));
                host.start_agent(false);
                finale::takes_a_fresh_write(&stage).await;
                old_copy = Some(copy);
            } else {
                // Only the cluster after the next one can know.
                first
                    .fault_counts
                    .note("moved-during-a-loss", || format!("`{}`, by `cp -a`: {is_duplicated}", copy.name));
                from_last_loss = Some(copy);
            }
        }
        if old_copy.is_none()
            && from_last_loss.is_none()
            && let Some(copy) = snapshot(&stage)
        {
            first.fault_counts.note("snapshot-from-before-a-loss", || format!("`{}`", copy.name));
            old_copy = Some(copy);
        }
        legacy.take(&stage);
        lose(&stage);
        first.fault_counts.note("cluster-lost", || format!("{followers} follow it"));
        if follower == followers && side_by_side {
            first.fault_counts.note("clusters-side-by-side", String::new);
            let offshoot = world::current().draw(Stream::Faults, |random| {
                let is_offshoot = random.chance(OFFSHOOT);
                is_offshoot.then(|| Offshoot {
                    ahead: random.duration(Duration::ZERO..MAX_SKEW),
                    outset: Outset::ALL[random.index(Outset::ALL.len())],
                })
            });
            if let Some(Offshoot { ahead, outset }) = offshoot {
                first.fault_counts.note("offshoot-with-clocks-ahead", || format!("by {ahead:?}, {outset:?}"));
            }
            return side_by_side::live(&stage, &legacy, &directory, offshoot).await;
        }
        stage = match set_up_again(&stage, "node", |host| Ok(host.application.clone())) {
            Ok(next) => next,
            Err(error) => return world::current().violate("the simulator can begin a cluster", error.to_string()),
        };
        let may_lose_majority = follower == followers && stage.configuration.nodes > 1;
        if may_lose_majority && world::current().draw(Stream::Faults, |random| random.chance(RECOVERED)) {
            first.fault_counts.note("majority-lost", String::new);
            return lost_majority::live(stage, legacy, &directory).await;
        }
        live(stage.clone(), &legacy, old_copy).await;
    }
}

/// Sometimes moves a database: another host keeps the file that the cluster has followed so far, and the application
/// goes on with a new one, which `keeps_note` if `cp -a` made it. Returns the application's host, whose agent is
/// stopped, and the old file.
fn leave_a_copy_behind(stage: &Stage, keeps_note: bool) -> Option<(&Host, DatabaseConfig)> {
    let (host, source) = any_source(stage)?;
    host.kill_agent();
    host.kill_second_agent();
    let old = copy_of(stage, host, source, Copying::Snapshot)?;
    let noted = if keeps_note { Ok(()) } else { local::set_attribute(source.path(), FILE_NOTE, &[]) };
    must_work(noted).map(|()| (host, old))
}

/// Sometimes gives another host an old snapshot or restore of a database that stays where it is.
fn snapshot(stage: &Stage) -> Option<DatabaseConfig> {
    let (host, source) = any_source(stage)?;
    let ways = [Copying::IdleClone, Copying::OldSnapshot, Copying::Restored];
    copy_of(stage, host, source, world::current().draw(Stream::Faults, |random| ways[random.index(ways.len())]))
}

/// Sometimes a database with a note, if a destination will tell the truth about it.
fn any_source(stage: &Stage) -> Option<(&Host, &Source)> {
    let has_honest = (0..stage.cluster.buckets().len()).any(|index| !stage.is_liar(index));
    let host =
        world::current().draw(Stream::Faults, |random| random.chance(MOVED).then(|| random.pick(&stage.hosts)))??;
    let source = host.application.sources().first().filter(|_| has_honest)?;
    local::attribute(source.path(), FILE_NOTE).map(|_| (&**host, &**source))
}

fn copy_of(stage: &Stage, host: &Host, source: &Source, copying: Copying) -> Option<DatabaseConfig> {
    stage.foreign_host.kill_agent();
    let path = must_work(host.application.copy_elsewhere(source).map_err(io::Error::other))?;
    must_work(copying.note(source.path(), &path))?;
    Some(DatabaseConfig { path, name: source.name().clone(), take_over: false })
}

fn must_work<T>(outcome: io::Result<T>) -> Option<T> {
    outcome.map_err(|error| world::current().violate("the simulator can copy a database", error.to_string())).ok()
}

/// Destroys the whole cluster, and stops everything that ships to it.
pub(super) fn lose(stage: &Stage) {
    (0..stage.cluster.nodes().len()).for_each(|index| stage.cluster.dismantle(index));
    for host in stage.all_hosts() {
        host.kill_agent();
        host.kill_second_agent();
    }
    // No destination knows of a copy that was never followed.
    stage.foreign_host.kill_agent();
}

/// The whole life of a cluster that follows others. The agent of `old_copy` is the first to reach it.
async fn live(stage: Arc<Stage>, legacy: &Legacy, old_copy: Option<DatabaseConfig>) {
    let world = world::current();
    let (alone, life, behind) = world.draw(Stream::Faults, |random| {
        let alone = random.duration(Duration::from_secs(1)..Duration::from_secs(4));
        let behind = if random.chance(0.5) { random.duration(Duration::ZERO..MAX_SKEW) } else { Duration::ZERO };
        (alone, random.duration(Duration::from_secs(1)..Duration::from_secs(8)), behind)
    });
    stage.hosts.iter().for_each(|host| host.start_application());
    time::sleep(alone).await;
    // By now, pending requests have arrived, except for uploads that were abandoned long ago.
    stage.cluster.nodes().iter().for_each(|node| world.jump_clock(node.machine, false, behind));
    let watch = Arc::new(PositionWatch::following(legacy.has_skew(&stage)));
    let retention = Arc::new(RetentionWatch::default());
    let supervisor = spawn_owned(stage.cluster.clone().supervise());
    let watching = vec![
        spawn_owned(positions::watch(stage.clone(), watch.clone(), retention.clone())),
        spawn_owned(HealthWatch::new(&stage).run()),
    ];
    (0..stage.cluster.nodes().len()).for_each(|index| stage.cluster.launch(index));
    if let Some(copy) = old_copy {
        let name = copy.name.clone();
        stage.ship_elsewhere(copy);
        time::sleep(HEAD_START).await;
        if world.draw(Stream::Faults, |random| random.chance(0.5)) {
            interrupt_first_claim(&stage, &name).await;
        }
    }
    stage.hosts.iter().for_each(|host| host.start_agent(false));
    is_followed(&stage).await;
    time::sleep(life).await;
    conclusion::holds(stage.clone(), watching, watch, retention).await;
    legacy.is_there(&stage).await;
    legacy.expires(&stage).await;
    drop(supervisor);
}

/// Waits until a new cluster follows the files that continue the one before it. That needs no operator, unless a
/// destination has lost the records that say whose objects it has.
pub(super) async fn is_followed(stage: &Stage) {
    let has_lost_records = stage.sources().any(|(_, source)| {
        stage.cluster.buckets().iter().any(|bucket| bucket.has_damaged(&format!("{}/{GENERATIONS}", source.name())))
    });
    if advice::follow_for_claims(stage).await && !has_lost_records {
        let text = "a new cluster refused a file that continues the one before it".to_owned();
        world::current().violate("the writer's own file, or a restored one, goes on without an operator", text);
    }
}

/// Starts the agents, kills them as soon as the database `name` is claimed, and leaves the cluster to the old copy.
async fn interrupt_first_claim(stage: &Stage, name: &DatabaseName) {
    stage.hosts.iter().for_each(|host| host.start_agent(false));
    let is_claimed =
        || stage.cluster.nodes().iter().filter_map(SimNode::node).any(|node| node.replica().database(name).is_some());
    let claimed = async {
        while !is_claimed() {
            time::sleep(Duration::from_millis(1)).await;
        }
    };
    let _ = time::timeout(HEAD_START, claimed).await;
    stage.fault_counts.note("first-claim-interrupted", || format!("`{name}`"));
    stage.hosts.iter().for_each(|host| host.kill_agent());
    time::sleep(INTERRUPTION).await;
}
