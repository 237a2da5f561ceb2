//! Ways in which commits are unprotected although every program runs. Each begins with a small, new cluster without
//! other faults, and lasts longer than the stated lag. A fenced machine is in `take_over.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use seawall_agent::{AgentConfig, AgentSizes, ClaimOptions, DatabaseConfig, Placement};
use seawall_destination::{Retention, Windows};
use seawall_host::task::{OwnedTask, spawn_owned};
use seawall_host::time::{self, Instant};
use seawall_proto::position::Epoch;
use seawall_server::health::Health;

use super::finale;
use super::health_watch::{self, HealthWatch, SAFE, draw};
use super::set_up::{set_up, set_up_other_hosts};
use super::take_over::leave;
use crate::application::directory::TemporaryDirectory;
use crate::disk::Crash;
use crate::random::Stream;
use crate::stage::{Configuration, ForeignHost, Stage, ample_disk};
use crate::world;

/// How often one of them is played at the end of a run.
const SHARE: f64 = 0.4;
/// The pause between two commits, and between two questions.
const PAUSE: Duration = Duration::from_secs(1);
/// By then, a node leads and every agent has reported.
const SETTLED: Duration = Duration::from_secs(8);
/// How many files each of the other callers reports.
const FILES: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    /// Another host takes the database over with a copy, and the first application goes on.
    TakenOver,
    /// Another application writes to a copy that the cluster refuses.
    Refused,
    /// One of two databases is not in WAL mode.
    NoWal,
    /// The same, while other callers report many files.
    ManyFiles,
    /// A machine lists two others, which never answer.
    AbsentMachines,
    NoDestination,
    /// The agent attends, but a large transaction takes longer than the lag to pass its link.
    SlowAgent,
    /// Commits wait at the agent, and then for a destination.
    WaitsTwice,
}

impl Case {
    const ALL: [Self; 8] = [
        Self::TakenOver,
        Self::Refused,
        Self::NoWal,
        Self::ManyFiles,
        Self::AbsentMachines,
        Self::NoDestination,
        Self::SlowAgent,
        Self::WaitsTwice,
    ];

    fn lacks_wal(self) -> bool {
        matches!(self, Self::NoWal | Self::ManyFiles)
    }
}

/// If the run is one of those, ends its cluster, and plays one case. The directory holds the databases.
pub async fn leave_unprotected(last: &Stage, directory: &TemporaryDirectory) {
    // A seed has the same case however long its faults last.
    let (happens, case, nodes) = world::current().draw(Stream::Unprotected, |random| {
        (random.chance(SHARE), Case::ALL[random.index(Case::ALL.len())], [1, 1, 3][random.index(3)])
    });
    if !happens {
        return;
    }
    leave(last).await;
    last.fault_counts.note("commits-unprotected", || format!("{case:?}"));
    if let Err(error) = play(case, &configuration(&last.configuration, case, nodes), directory).await {
        world::current().violate(SAFE, format!("{case:?}: {error:#}"));
    }
}

fn configuration(last: &Configuration, case: Case, nodes: usize) -> Configuration {
    let mut windows = last.plain_windows();
    windows.truncate(if case == Case::NoDestination { 0 } else { 2 });
    Configuration {
        nodes: if case == Case::AbsentMachines { 1 } else { nodes },
        hosts: 1,
        databases: if case.lacks_wal() { 2 } else { 1 },
        crowd: Vec::new(),
        windows,
        retention: Retention::default(),
        families: BTreeSet::new(),
        agent_sizes: AgentSizes::default(),
        disk: ample_disk(),
        ..last.clone()
    }
}

async fn play(case: Case, configuration: &Configuration, directory: &TemporaryDirectory) -> anyhow::Result<()> {
    let stage = &set_up(configuration, directory)?;
    let host = &stage.hosts[0];
    if case.lacks_wal() {
        host.application.write_without_wal(&host.application.sources()[1])?;
    }
    (0..configuration.nodes).for_each(|index| stage.cluster.launch(index));
    host.start_agent(false);
    if case == Case::NoDestination {
        finale::acknowledges_a_fresh_write(stage).await;
    } else if !case.lacks_wal() {
        health_watch::turns_green(stage).await;
    }
    let watch = HealthWatch::new(stage).with_all_attending();
    match case {
        Case::TakenOver | Case::Refused => with_a_copy(stage, case, directory).await?,
        Case::NoWal => outlast(stage, case, [watch]).await,
        Case::ManyFiles => many_files(stage, watch, directory).await?,
        Case::AbsentMachines => absent_machines(stage, watch).await?,
        Case::NoDestination => no_destination(stage, watch).await?,
        Case::SlowAgent | Case::WaitsTwice => waits(stage, case, watch).await?,
    }
    leave(stage).await;
    Ok(())
}

/// Commits to every database of the stage now and then. That costs much less than a whole application.
fn keep_writing(stage: &Stage, case: Case) -> OwnedTask {
    let application = stage.hosts[0].application.clone();
    spawn_owned(async move {
        loop {
            for (index, source) in application.sources().iter().enumerate() {
                let written = if index == 1 && case.lacks_wal() {
                    application.write_without_wal(source)
                } else {
                    application.write_once(source).await
                };
                if let Err(error) = written {
                    return world::current().violate("the simulator can write", error.to_string());
                }
            }
            time::sleep(PAUSE).await;
        }
    })
}

/// Writes and watches for longer than the lag.
async fn outlast<const N: usize>(stage: &Stage, case: Case, mut watches: [HealthWatch; N]) {
    let _writing = keep_writing(stage, case);
    let lag = stage.configuration.windows.iter().map(Windows::max_lag).max().unwrap_or_default();
    let end = Instant::now() + lag + SETTLED;
    while Instant::now() < end {
        for watch in &mut watches {
            time::sleep(PAUSE).await;
            watch.look().await;
        }
    }
}

async fn with_a_copy(stage: &Arc<Stage>, case: Case, directory: &TemporaryDirectory) -> anyhow::Result<()> {
    finale::takes_a_fresh_write(stage).await;
    let other = set_up_other_hosts(stage, directory)?;
    let (host, copy) = (&other.hosts[0], &other.hosts[0].application.sources()[0]);
    if case == Case::Refused {
        host.application.load_once(copy, 100).await?;
        finale::takes_a_fresh_write(stage).await;
    }
    host.start_agent(true);
    if case == Case::TakenOver {
        let is_granted = || host.handle(copy.name()).is_some_and(|handle| handle.status().epoch > Epoch(0));
        finale::within(SETTLED, || if is_granted() { Ok(()) } else { Err("no claim".to_owned()) }).await;
    }
    let writing = keep_writing(&other, case);
    outlast(stage, case, [HealthWatch::new(stage).with_copies_of(&other), HealthWatch::new(&other)]).await;
    drop(writing);
    // The operator stops the host whose file is not shipped.
    let (gone, left) = if case == Case::TakenOver { (stage, &other) } else { (&other, stage) };
    gone.hosts[0].kill_agent();
    health_watch::turns_green(left).await;
    host.kill_agent();
    Ok(())
}

async fn many_files(stage: &Stage, mut watch: HealthWatch, directory: &TemporaryDirectory) -> anyhow::Result<()> {
    let callers = ["caller-1", "caller-2"].map(|name| (name, ForeignHost::new(world::current().add_machine(name))));
    for (name, caller) in &callers {
        let missing = |number| {
            let (path, name) = (directory.path().join(format!("{name}-{number}.db")), format!("{name}/{number}"));
            anyhow::Ok(DatabaseConfig { path, name: name.parse()?, take_over: false })
        };
        caller.start_agent(AgentConfig {
            cluster: stage.cluster.addresses(),
            socket: None,
            databases: (0..FILES).map(missing).collect::<Result<_, _>>()?,
            searches: Vec::new(),
            sizes: AgentSizes::default(),
            credentials: None,
            placement: Placement::Apart,
            claims: ClaimOptions::default(),
            turn_on_wal: false,
            keep_open: false,
        });
    }
    let _writing = keep_writing(stage, Case::ManyFiles);
    time::sleep(2 * SETTLED).await;
    let status = watch.look().await.context("no status")?;
    let (real, named) = (stage.hosts[0].application.sources()[1].name(), status.unshipped.len());
    ensure!(status.unshipped.iter().any(|file| file.name == real.as_str()), "`{real}` is not among {named} files");
    ensure!(named > 1, "the files of the other callers are not named");
    callers.iter().for_each(|(_, caller)| caller.kill_agent());
    Ok(())
}

/// Restores work here, but the operator counts on three machines.
async fn absent_machines(stage: &Stage, mut watch: HealthWatch) -> anyhow::Result<()> {
    stage.cluster.list_absent_machines(0, 2);
    stage.cluster.crash(0, Crash::Process);
    stage.cluster.bring_up(0);
    finale::takes_a_fresh_write(stage).await;
    let _writing = keep_writing(stage, Case::AbsentMachines);
    for _ in 0..SETTLED.as_secs() {
        time::sleep(PAUSE).await;
        let health = Health::of(&watch.look().await.context("no status")?);
        ensure!(!health.is_green(), "two listed machines never answered, but health says \"{}\"", health.summary());
    }
    Ok(())
}

async fn no_destination(stage: &Stage, mut watch: HealthWatch) -> anyhow::Result<()> {
    let _writing = keep_writing(stage, Case::NoDestination);
    let host = &stage.hosts[0];
    let handle = host.handle(host.application.sources()[0].name()).context("no agent")?;
    let receipt = time::timeout(SETTLED, handle.sync_to(&[])).await;
    ensure!(!matches!(receipt, Ok(Ok(_))), "there is a receipt of all destinations, but no destination");
    watch.look().await.context("no status").map(drop)
}

async fn waits(stage: &Arc<Stage>, case: Case, watch: HealthWatch) -> anyhow::Result<()> {
    let (world, host) = (world::current(), &stage.hosts[0]);
    let (network, agent, nodes) = (world.network(), host.agent_machine(), stage.cluster.nodes());
    let bucket = &stage.cluster.buckets()[0];
    if case == Case::SlowAgent {
        nodes.iter().for_each(|node| network.set_rate(agent, node.machine, Some(20_000)));
        host.application.load_once(&host.application.sources()[0], 700_000).await?;
    } else {
        nodes.iter().for_each(|node| network.cut(agent, node.machine));
    }
    let destination_is_next = async {
        if case == Case::WaitsTwice {
            // Neither wait is as long as the lag, and no request fails.
            time::sleep(draw(|random| random.duration(Duration::from_secs(12)..Duration::from_secs(18)))).await;
            bucket.change_faults(|faults| {
                faults.delay = Duration::from_secs(12)..Duration::from_secs(16);
                faults.time_out = Duration::from_secs(60);
            });
            network.heal_all();
        }
    };
    futures::future::join(outlast(stage, case, [watch]), destination_is_next).await;
    network.heal_all();
    bucket.heal();
    health_watch::turns_green(stage).await;
    Ok(())
}
