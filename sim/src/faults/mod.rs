//! Injects faults during a run. Each family has a driver, which strikes at random times until it is dropped.

mod buckets;
mod clocks;
mod copies;
mod disks;
mod hosts;
mod image_rot;
mod membership;
mod network;
mod nodes;
mod snapshots;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join};
use seawall_host::task::{OwnedTask, spawn_owned};
use seawall_host::time;

use crate::fault_family::FaultFamily;
use crate::random::{Random, Stream};
use crate::stage::Stage;
use crate::world::{self, NetworkFaults};

pub use membership::carry_out;

/// Records that a fault strikes now.
fn strike(stage: &Stage, kind: &'static str, text: impl FnOnce() -> String) {
    stage.fault_counts.note(kind, text);
}

fn draw<T>(choose: impl FnOnce(&mut Random) -> T) -> T {
    world::current().draw(Stream::Faults, choose)
}

async fn wait(range: Range<u64>) {
    let range = Duration::from_millis(range.start)..Duration::from_millis(range.end);
    let duration = draw(|random| random.duration(range));
    time::sleep(duration).await;
}

/// Starts the drivers of all enabled families. Dropping the tasks stops the drivers, but does not undo their faults.
pub fn start(stage: &Arc<Stage>) -> Vec<OwnedTask> {
    let mut drivers = Vec::new();
    for family in &stage.configuration.families {
        if let Some(driver) = driver(*family, stage.clone()) {
            drivers.push(spawn_owned(driver));
        }
    }
    drivers
}

fn driver(family: FaultFamily, stage: Arc<Stage>) -> Option<BoxFuture<'static, ()>> {
    let driver = match family {
        FaultFamily::Loss | FaultFamily::Duplication | FaultFamily::Reordering | FaultFamily::Delays => {
            // These families share one driver, which the first enabled one starts.
            let weather = [FaultFamily::Loss, FaultFamily::Duplication, FaultFamily::Reordering, FaultFamily::Delays];
            if weather.iter().find(|it| stage.configuration.has(**it)) != Some(&family) {
                return None;
            }
            network::weather(stage).boxed()
        }
        FaultFamily::Partitions => network::partitions(stage).boxed(),
        FaultFamily::Crashes => nodes::crashes(stage).boxed(),
        FaultFamily::PowerCuts => nodes::power_cuts(stage).boxed(),
        FaultFamily::Pauses => nodes::pauses(stage).boxed(),
        FaultFamily::Wipes => nodes::wipe(stage).boxed(),
        FaultFamily::LeaderMoves => nodes::leader_moves(stage).boxed(),
        FaultFamily::DiskErrors => disks::errors(stage).boxed(),
        FaultFamily::DiskFull => disks::full(stage).boxed(),
        FaultFamily::DiskStalls => disks::stalls(stage).boxed(),
        FaultFamily::BitRot => join(disks::rot(stage.clone()), image_rot::rot(stage)).map(|_| ()).boxed(),
        FaultFamily::Clocks => clocks::drift_and_jump(stage).boxed(),
        FaultFamily::Destinations => buckets::troubles(stage).boxed(),
        FaultFamily::LyingDestination => buckets::lies(stage).boxed(),
        FaultFamily::RottingPlaces => buckets::rot(stage).boxed(),
        FaultFamily::SmallBudgets => buckets::strain_budgets(stage).boxed(),
        FaultFamily::Agents => hosts::agents(stage).boxed(),
        FaultFamily::Machines => hosts::machines(stage).boxed(),
        FaultFamily::Membership => {
            join(membership::changes(stage.clone()), membership::strangers_refuse(stage)).map(|_| ()).boxed()
        }
        FaultFamily::OldCopies => copies::turn_up(stage).boxed(),
        FaultFamily::Crowd => hosts::crowds_return(stage).boxed(),
        FaultFamily::Snapshots => snapshots::bad_moments(stage).boxed(),
        FaultFamily::SlowLinks if stage.configuration.is_about_links() => return None,
        FaultFamily::SlowLinks => network::slow_links(stage).boxed(),
        // These are decided when the run is configured.
        FaultFamily::Applications | FaultFamily::SmallSizes | FaultFamily::ShortHistory => return None,
        // These happen after all other faults.
        FaultFamily::LostClusters | FaultFamily::Unprotected | FaultFamily::TakeOvers | FaultFamily::Operator => {
            return None;
        }
        // It only makes the others worse.
        FaultFamily::Witness => return None,
    };
    Some(driver)
}

/// Undoes all faults that can be undone. Data that was lost stays lost.
pub async fn heal(stage: &Stage) {
    let world = world::current();
    stage.administrator.stop();
    world.network().set_faults(NetworkFaults::default());
    world.network().refuse_peers(0.0);
    world.network().heal_all();
    for bucket in stage.cluster.buckets() {
        bucket.heal();
    }
    for (index, node) in stage.cluster.nodes().iter().enumerate() {
        world.resume(node.machine);
        world.set_clock_rate(node.machine, 0);
        disks::heal(stage, index);
        stage.cluster.bring_up(index);
    }
    hosts::heal(stage).await;
}

/// Reads images that have rotted, so that the damage is noticed now.
pub async fn read_rotten_images(stage: &Stage) {
    for (index, node) in stage.cluster.nodes().iter().enumerate() {
        if node.has_rotten_images() && node.lost().is_none() {
            image_rot::read(stage, index).await;
        }
    }
}
