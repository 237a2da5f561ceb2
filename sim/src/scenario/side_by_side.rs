//! Two clusters that follow a lost one at the same time. Both have its databases and use its destinations.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use seawall_host::time;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Lineage;
use seawall_server::restore::When;

use super::finale::{self, Origin};
use super::legacy::{self, Legacy};
use super::set_up::set_up_again;
use crate::application::copying::Copying;
use crate::application::directory::TemporaryDirectory;
use crate::application::source::Source;
use crate::oracles::own_lineages;
use crate::random::Stream;
use crate::stage::Stage;
use crate::world::{self, Machine};

/// After this time, a cluster has recorded at the destinations that it has started.
const KNOWN: Duration = Duration::from_secs(1);
/// Each cluster reports the other within this time, which is enough for several verifications.
const NOTICED: Duration = Duration::from_secs(120);

const ONE_WRITER: &str = "only one cluster gets receipts for a database";

/// A second cluster that continues the first one instead of the lost one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offshoot {
    /// How far its clocks are ahead.
    pub(super) ahead: Duration,
    pub(super) outset: Outset,
}

/// How an offshoot begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outset {
    /// With current files, while the first cluster keeps committing.
    Alongside,
    /// With such old files, while the destinations are away. The first cluster commits nothing after that.
    DestinationsAway(Copying),
    /// The same with old duplicates, at destinations where the first cluster's objects only appear later.
    ParentLate,
}

impl Outset {
    pub(super) const ALL: [Self; 4] = [
        Self::Alongside,
        Self::DestinationsAway(Copying::Duplicate),
        Self::DestinationsAway(Copying::Restored),
        Self::ParentLate,
    ];
}

/// Plays both clusters, from the loss of the previous one to the final comparison.
pub(super) async fn live(
    lost: Arc<Stage>,
    mut legacy: Legacy,
    directory: Arc<TemporaryDirectory>,
    offshoot: Option<Offshoot>,
) {
    let seen: Vec<usize> = lost.cluster.buckets().iter().map(|bucket| bucket.journal().len()).collect();
    let both = match begin(&lost, &directory, offshoot).await {
        Ok(both) => both,
        Err(error) => return world::current().violate("the simulator can begin two clusters", error.to_string()),
    };
    let outset = offshoot.map_or(Outset::Alongside, |it| it.outset);
    let busy = if outset == Outset::Alongside { &both[..] } else { &both[1..] };
    for stage in busy {
        finale::heals(stage).await;
        finale::acknowledges_a_fresh_write(stage).await;
    }
    if outset == Outset::ParentLate {
        finale::takes_a_fresh_write(&both[1]).await;
    }
    lost.cluster.buckets().iter().for_each(|bucket| bucket.heal());
    time::sleep(KNOWN).await;
    for host in both.iter().flat_map(|stage| &stage.hosts) {
        host.application.stop().await;
    }
    // These now continue after the other has started, even if that one has not uploaded anything yet.
    // Either may still take over in the first round. After that, the records have settled who has each database.
    let mut promised = BTreeSet::new();
    for round in 0..2 {
        promised.clear();
        for stage in busy {
            finale::acknowledges_a_fresh_write(stage).await;
            for name in promised_by(stage).await {
                if !promised.insert(name.clone()) && round > 0 {
                    world::current().violate(ONE_WRITER, format!("both clusters get receipts for `{name}`"));
                }
            }
        }
    }
    for stage in &both {
        legacy.is_left_alone(stage, &seen).await;
        legacy.take(stage);
    }
    legacy.forget_unstarted(&lost);
    legacy.is_there(&lost).await;
    let mut forked = Vec::new();
    for host in &lost.hosts {
        for source in host.application.sources() {
            let lineage = |stage: &Arc<Stage>| Some(Lineage(legacy::databases(stage).get(source.name())?.head.lineage));
            if let [Some(first), Some(second)] = both.each_ref().map(lineage)
                && [first, second].iter().all(|it| legacy.is_whole(&lost, source.name(), *it))
            {
                is_forked(&lost, source, [first, second]).await;
                forked.push(source.name());
            }
        }
    }
    for stage in &both {
        finale::within(NOTICED, || forked.iter().try_for_each(|name| has_noticed(stage, name))).await;
    }
}

/// Has a cluster upload all that it may. Returns the databases for which it then has the receipts of all destinations.
async fn promised_by(stage: &Stage) -> Vec<DatabaseName> {
    let leader = || stage.cluster.leader().map(|index| &stage.cluster.nodes()[index]);
    let Some(leader) = finale::within(NOTICED, || leader().ok_or("no node leads".to_owned())).await else {
        return Vec::new();
    };
    let Some(node) = leader.node() else { return Vec::new() };
    let (answer, answered) = oneshot::channel();
    world::current().spawn_on(leader.machine, async move {
        let behind = node.upload_everything(NOTICED).await;
        let _ = answer.send(node.replica().databases().into_iter().filter(|name| !behind.contains(name)).collect());
    });
    answered.await.unwrap_or_default()
}

/// Starts both clusters. The second has copies of the databases, from before the loss or from the first cluster's time.
async fn begin(
    lost: &Stage,
    directory: &TemporaryDirectory,
    offshoot: Option<Offshoot>,
) -> anyhow::Result<[Arc<Stage>; 2]> {
    let world = world::current();
    let pause = || world.draw(Stream::Faults, |random| random.duration(Duration::ZERO..Duration::from_secs(5)));
    let first = set_up_again(lost, "node", |host| Ok(host.application.clone()))?;
    if offshoot.is_some() {
        start(&first, pause()).await;
        finale::heals(&first).await;
        for host in &first.hosts {
            host.application.stop().await;
        }
        finale::takes_a_fresh_write(&first).await;
    }
    let second = set_up_again(lost, "other-node", |host| {
        let copy = host.application.copy(world.add_machine("other-application"), directory)?;
        if let Some(offshoot) = offshoot {
            let mut pairs = host.application.sources().iter().zip(copy.sources());
            pairs.try_for_each(|(from, to)| copy_note(from, to, offshoot.outset))?;
        }
        Ok(Arc::new(copy))
    })?;
    match offshoot {
        Some(Offshoot { ahead, outset }) => {
            second.cluster.nodes().iter().for_each(|node| world.jump_clock(node.machine, true, ahead));
            if outset != Outset::Alongside {
                finale::takes_a_fresh_write(&first).await;
            }
            let buckets = lost.cluster.buckets().iter();
            match outset {
                Outset::Alongside => first.hosts.iter().for_each(|host| host.start_application()),
                Outset::DestinationsAway(_) => buckets.for_each(|it| it.change_faults(|faults| faults.gone = true)),
                Outset::ParentLate => {
                    buckets.for_each(|it| it.change_faults(|faults| faults.hidden = hidden_from(&second, &first)));
                }
            }
        }
        None => start(&first, pause()).await,
    }
    start(&second, pause()).await;
    Ok([first, second])
}

/// Starts a cluster with its applications and agents, and lets them run for a `pause`.
async fn start(stage: &Stage, pause: Duration) {
    (0..stage.cluster.nodes().len()).for_each(|index| stage.cluster.launch(index));
    for host in &stage.hosts {
        host.start_application();
        host.start_agent(false);
    }
    time::sleep(pause).await;
}

/// The prefixes of the lineages of `owner`, for each node of `viewer`.
fn hidden_from(viewer: &Stage, owner: &Stage) -> Vec<(Machine, String)> {
    let prefixes =
        legacy::databases(owner).into_iter().map(|(name, view)| format!("{name}/@{}/", Lineage(view.head.lineage)));
    prefixes.flat_map(|prefix| viewer.cluster.nodes().iter().map(move |node| (node.machine, prefix.clone()))).collect()
}

/// Gives a copy the note that it has at this `outset`, if its original has one.
fn copy_note(original: &Source, copy: &Source, outset: Outset) -> io::Result<()> {
    let copying = match outset {
        Outset::Alongside => Copying::Unnumbered,
        Outset::DestinationsAway(copying) => copying,
        Outset::ParentLate => Copying::Duplicate,
    };
    copying.note(original.path(), copy.path())
}

/// Checks that a cluster reports the other one, at every destination.
fn has_noticed(stage: &Stage, name: &DatabaseName) -> Result<(), String> {
    let leader = stage.cluster.leader().and_then(|index| stage.cluster.nodes()[index].node()).ok_or("no node leads")?;
    let view = leader.replica().database(name).ok_or("a database has disappeared")?;
    if leader.upload_error(name).is_some_and(|error| error.contains("took over")) {
        return Ok(());
    }
    for bucket in stage.cluster.buckets() {
        if !view.verifications.get(bucket.name()).is_some_and(|said| said.text.contains("another cluster")) {
            return Err(format!("a cluster has not noticed that another one uploads `{name}` to {}", bucket.name()));
        }
    }
    Ok(())
}

/// Checks that every destination reports two histories for a database.
async fn is_forked(stage: &Stage, source: &Source, both: [Lineage; 2]) {
    for (index, bucket) in stage.cluster.buckets().iter().enumerate() {
        let make = Origin::Bucket(index).source(stage, source);
        let given = stage.operator.restore(make, When::Newest, None).await;
        let answer = given.map(|given| given.position).map_err(|error| error.to_string());
        if let Err(error) = own_lineages::check_fork(&answer, both) {
            let text = format!("`{}` at {}: {error}", source.name(), bucket.name());
            world::current().violate("a fork at a destination is always reported", text);
        }
    }
}
