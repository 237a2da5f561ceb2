//! Checks that failing destinations affect neither healthy ones nor acknowledgements.

use std::sync::Arc;
use std::time::Duration;

use seawall_host::time;

use crate::destination::MAX_TRANSFER;
use crate::fault_family::FaultFamily;
use crate::oracles::independence::{Independence, Upload};
use crate::stage::{Host, Stage, due_databases};
use crate::world;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// After this time, a restarted node or agent has what it needs: images are transferred, pages compared.
const SETTLING: Duration = Duration::from_secs(15);
/// After this time, transfers that started while a destination was slow have ended, and retries are done.
const AFTERMATH: Duration = MAX_TRANSFER.saturating_add(Duration::from_secs(10));
const PROPERTY: &str = "a failing destination delays nothing else";

/// With these families, acknowledgements can take long for reasons that cannot be observed: agents take over databases,
/// and agents and nodes restart.
const AGENTS: [FaultFamily; 4] =
    [FaultFamily::Agents, FaultFamily::Machines, FaultFamily::Applications, FaultFamily::Snapshots];

/// Watches until dropped.
pub(super) async fn watch(stage: Arc<Stage>) {
    let delaying = FaultFamily::DELAYING.iter().chain(&[FaultFamily::RottingPlaces, FaultFamily::Membership]);
    if delaying.copied().any(|family| stage.configuration.has(family)) {
        return;
    }
    let agents_are_calm = !AGENTS.iter().any(|family| stage.configuration.has(*family));
    let mut independence = Independence::default();
    let mut seen = vec![0; stage.hosts.len()];
    let mut quiet_since = None;
    let mut ill = vec![None; stage.cluster.buckets().len()];
    loop {
        time::sleep(CHECK_INTERVAL).await;
        let world = world::current();
        let now = world.time();
        for (host, seen) in stage.hosts.iter().zip(&mut seen) {
            let new = host.acknowledgements.since(*seen);
            *seen += new.len();
            for it in new.iter().filter(|_| agents_are_calm) {
                if let Err(error) = independence.acknowledged(it.asked, it.time) {
                    world.violate(PROPERTY, format!("`{}`: {error}", it.database));
                }
            }
        }
        quiet_since = quiet_since.filter(|_| is_quiet(&stage)).or_else(|| is_quiet(&stage).then_some(now));
        independence.is_calm(quiet_since.is_some_and(|since| now >= since + SETTLING), now);
        for (bucket, ill) in stage.cluster.buckets().iter().zip(&mut ill) {
            let faults = bucket.faults();
            if faults != faults.healed() {
                *ill = Some(now);
            }
        }
        let is_well = |index: usize| ill[index].is_none_or(|at| now > at + AFTERMATH) && !stage.is_liar(index);
        look(&stage, &mut independence, now, is_well);
    }
}

/// Whether every agent runs, and every node that is not lost runs and has free space.
fn is_quiet(stage: &Stage) -> bool {
    let world = world::current();
    let reserve = stage.configuration.disk.reserve.unwrap_or(0);
    let has_agent = |host: &Host| host.application.sources().iter().all(|source| host.handle(source.name()).is_some());
    stage.cluster.newest_leader().is_some()
        && stage.hosts.iter().all(|host| has_agent(host))
        && stage.cluster.nodes().iter().filter(|it| it.lost().is_none()).all(|it| {
            let own = it.node().and_then(|node| world.within(it.machine, || node.replica().space().own.value));
            // As the node itself computes it, since its budget counts as well as the disk.
            own.is_some_and(|own| own.free > 2 * reserve)
        })
}

fn look(stage: &Stage, independence: &mut Independence, now: Duration, is_well: impl Fn(usize) -> bool) {
    let world = world::current();
    let Some(leader) = stage.cluster.newest_leader() else { return };
    let it = &stage.cluster.nodes()[leader];
    let Some(node) = it.node() else { return };
    let views = world.within(it.machine, || {
        let replica = node.replica();
        let term = replica.leadership().term;
        let names = due_databases(replica.databases()).into_iter();
        (term, names.filter_map(|name| Some((replica.database(&name)?, name))).collect::<Vec<_>>())
    });
    let Some((term, views)) = views else { return };
    for (view, name) in views {
        for (index, bucket) in stage.cluster.buckets().iter().enumerate() {
            let known = view.destinations.get(bucket.name());
            let watermark = known.map_or(0, |known| known.watermark);
            let upload = Upload { leader: (leader, term), head: view.head.txid, watermark };
            let key = (name.clone(), bucket.name().to_owned());
            if let Err(error) = independence.observe(key, is_well(index).then_some(upload), now) {
                world.violate(PROPERTY, error);
            }
        }
    }
}
