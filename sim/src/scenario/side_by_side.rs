//! Two clusters that follow a lost one at the same time. Both have its databases and use its destinations. In the end,
//! an operator chooses the second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use seawall_history::GenerationId;
use seawall_host::time;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Position, Txid};
use seawall_server::restore::{DestinationSource, MultiSource, RestoreSource, When};

use super::advice;
use super::finale::{self, Origin};
use super::legacy::{self, Legacy};
use super::retention_watch::{RetentionWatch, is_by, segment_of};
use super::set_up::set_up_again;
use super::succession::{is_followed, lose};
use crate::application::copying::Copying;
use crate::application::directory::TemporaryDirectory;
use crate::destination::Change;
use crate::oracles::one_history;
use crate::random::Stream;
use crate::stage::Stage;
use crate::world;

/// How long to wait for a receipt: enough for a destination to be tried again, and to be given back.
const PATIENCE: Duration = Duration::from_secs(15);

const ONE_WRITER: &str = "one cluster gets the receipts of a destination";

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
    /// With old files, while only the first destination is there. That has missed the last commits of the first
    /// cluster, which is gone.
    Apart,
}

impl Outset {
    pub(super) const ALL: [Self; 5] = [
        Self::Alongside,
        Self::DestinationsAway(Copying::Duplicate),
        Self::DestinationsAway(Copying::Restored),
        Self::Apart,
        Self::Apart,
    ];
}

/// Which of the two clusters has had a receipt for commits of its own, by database and index of the destination.
type Holders = BTreeMap<(DatabaseName, usize), usize>;

/// The newest state of each database in a cluster, and the generation that committed it.
type Heads = BTreeMap<DatabaseName, (GenerationId, Position)>;

/// Plays both clusters, from the loss of the previous one to the final comparison.
pub(super) async fn live(lost: &Stage, legacy: &Legacy, directory: &TemporaryDirectory, offshoot: Option<Offshoot>) {
    let (both, mut holders, early) = match begin(lost, directory, offshoot).await {
        Ok(begun) => begun,
        Err(error) => return world::current().violate("the simulator can begin two clusters", error.to_string()),
    };
    let is_alongside = offshoot.is_none_or(|it| it.outset == Outset::Alongside);
    let busy = || both.iter().enumerate().skip(usize::from(!is_alongside));
    for (_, stage) in busy() {
        advice::follow_for_claims(stage).await;
        finale::acknowledges_a_fresh_write(stage).await;
    }
    if !is_alongside {
        ask_for_receipts(&both[1], 1, &mut holders).await;
    }
    lost.cluster.buckets().iter().for_each(|bucket| bucket.heal());
    for host in both.iter().flat_map(|stage| &stage.hosts) {
        host.application.stop().await;
    }
    for _ in 0..2 {
        for (number, stage) in busy() {
            finale::acknowledges_a_fresh_write(stage).await;
            ask_for_receipts(stage, number, &mut holders).await;
        }
    }
    let heads = [if is_alongside { heads(&both[0]) } else { early }, heads(&both[1])];
    holders_have_the_newest(&both, &mut holders, &heads).await;
    for (number, stage) in busy() {
        has_noticed(stage, number, &holders);
    }

    lose(&both[0]);
    advice::follow_for_uploads(&both[1]).await;
    finale::takes_a_fresh_write(&both[1]).await;
    finale::destinations_give_back(&both[1]).await;
    uploads_can_be_restored(&both[0], &heads[0]).await;
    legacy.is_there(lost).await;
    for stage in &both {
        legacy::only_the_owner_deletes(stage);
        RetentionWatch::default().look(stage);
    }
}

fn heads(stage: &Stage) -> Heads {
    let views = legacy::databases(stage).into_iter();
    views.map(|(name, view)| (name, (view.state().generation(), Position::from(&view.head)))).collect()
}

/// Asks each honest destination for a receipt for each database of the cluster with this `number`. Its last commits are
/// in no state of the other cluster, so both cannot have one.
async fn ask_for_receipts(stage: &Stage, number: usize, holders: &mut Holders) {
    let mut asking = Vec::new();
    for (host, source) in stage.sources() {
        asking.extend(stage.honest_buckets().map(|(index, bucket)| async move {
            let (handle, names) = (host.handle(source.name())?, [bucket.name().to_owned()]);
            time::timeout(PATIENCE, handle.sync_to(&names)).await.ok()?.ok().map(|_| (source.name().clone(), index))
        }));
    }
    for (name, index) in futures::future::join_all(asking).await.into_iter().flatten() {
        if *holders.entry((name.clone(), index)).or_insert(number) != number {
            world::current()
                .violate(ONE_WRITER, format!("both have receipts for `{name}` at destination {}", index + 1));
        }
    }
}

/// Each destination restores the state that has its receipts. All of them together do so only if they agree. If they do not,
/// neither cluster gets any more receipts: the one whose state a destination has is added to `holders` then.
async fn holders_have_the_newest(both: &[Arc<Stage>; 2], holders: &mut Holders, heads: &[Heads; 2]) {
    let (world, stage) = (world::current(), &both[0]);
    for (_, source) in stage.sources() {
        let (name, mut has_some) = (source.name().clone(), [false; 2]);
        let has_receipts = holders.keys().any(|(database, _)| *database == name);
        let states = heads.each_ref().map(|heads| heads.get(&name).copied().unwrap_or_default().1);
        for (index, bucket) in stage.honest_buckets() {
            let given = stage.operator.restore(Origin::Bucket(index).source(stage, source), When::Newest, None).await;
            let given = given.map(|given| given.position);
            let found = states.iter().position(|state| given.as_ref().is_ok_and(|given| given == state));
            let holder = *holders.entry((name.clone(), index)).or_insert(found.unwrap_or(0));
            if found != Some(holder) {
                let text = format!(
                    "`{name}` is {given:?} at {}, but cluster {} has {}",
                    bucket.name(),
                    holder + 1,
                    states[holder]
                );
                return world.violate("what has a receipt stays in the newest state", text);
            }
            has_some[holder] = true;
        }
        let are_all_honest = stage.honest_buckets().count() == stage.cluster.buckets().len();
        if !has_receipts && are_all_honest && has_some != [true; 2] {
            world.violate(ONE_WRITER, format!("neither has a receipt for `{name}`"));
        }
        if has_some == [true; 2] {
            stage.fault_counts.note("destinations-diverged", || format!("`{name}`"));
            let generations = heads.each_ref().map(|heads| heads.get(&name).copied().unwrap_or_default().0);
            let buckets: Vec<_> = stage.honest_buckets().map(|(_, bucket)| bucket.clone()).collect();
            let all = move || -> Arc<dyn RestoreSource> {
                let each =
                    buckets.iter().map(|it| Box::new(DestinationSource::new(it.destination(), name.clone())) as _);
                Arc::new(MultiSource::new(each.collect()))
            };
            let given = stage.operator.restore(all, When::Newest, None).await;
            let answer = given.map(|given| given.position).map_err(|error| error.to_string());
            if let Err(error) = one_history::check_diverged(&answer, generations) {
                world.violate("destinations that have diverged are reported", format!("`{}`: {error}", source.name()));
            }
        }
    }
}

/// Checks that the cluster with this `number` reports each database that it cannot upload.
fn has_noticed(stage: &Stage, number: usize, holders: &Holders) {
    let leader = stage.cluster.leader().and_then(|index| stage.cluster.nodes()[index].node());
    for ((name, _), _) in holders.iter().filter(|(_, holder)| **holder != number) {
        if leader.as_ref().is_some_and(|leader| leader.upload_error(name).is_none()) {
            let text = format!("cluster {} says nothing about `{name}`", number + 1);
            world::current().violate("a cluster reports that another one has its database", text);
        }
    }
}

/// The last state that the cluster of `stage` has uploaded to each destination can be restored by its generation, even if
/// it was left behind.
async fn uploads_can_be_restored(stage: &Stage, heads: &Heads) {
    for (_, source) in stage.sources() {
        for (index, bucket) in stage.honest_buckets() {
            // What was left behind builds on single transactions, which may expire before it does.
            if legacy::has_expired(bucket, source.name(), Txid::NONE) {
                continue;
            }
            let journal = bucket.journal().into_iter().filter(|entry| is_by(stage, entry));
            let uploads = journal.filter(|entry| matches!(entry.change, Change::Created { .. }));
            let segments =
                uploads.filter_map(|entry| segment_of(&entry.name)).filter(|(name, _)| name == source.name());
            let last = segments.map(|(_, segment)| segment.position()).max_by_key(|state| state.txid);
            // If a destination lacks some of the generation, the second cluster may have used the same txids there.
            if let Some((last, (generation, _))) =
                last.zip(heads.get(source.name())).filter(|(last, head)| *last == head.1)
            {
                legacy::gives_back(stage, source, index, Some(*generation), last).await;
            }
        }
    }
}

/// Starts both clusters. The second has copies of the databases, from before the loss or from the first cluster's time.
/// Also returns the receipts and the states that the first has while it is alone, if it commits nothing afterwards.
async fn begin(
    lost: &Stage,
    directory: &TemporaryDirectory,
    offshoot: Option<Offshoot>,
) -> anyhow::Result<([Arc<Stage>; 2], Holders, Heads)> {
    let world = world::current();
    let pause = || world.draw(Stream::Faults, |random| random.duration(Duration::ZERO..Duration::from_secs(5)));
    let first = set_up_again(lost, "node", |host| Ok(host.application.clone()))?;
    if offshoot.is_some() {
        start(&first, pause()).await;
        is_followed(&first).await;
        for host in &first.hosts {
            host.application.stop().await;
        }
        finale::takes_a_fresh_write(&first).await;
    }
    let second = set_up_again(lost, "other-node", |host| {
        let copy = host.application.copy(world.add_machine("other-application"), directory)?;
        let copying = match offshoot.map(|it| it.outset) {
            Some(Outset::DestinationsAway(copying)) => copying,
            _ => Copying::AfterStop,
        };
        let mut pairs = host.application.sources().iter().zip(copy.sources());
        pairs.try_for_each(|(from, to)| copying.note(from.path(), to.path()))?;
        Ok(Arc::new(copy))
    })?;
    let (mut holders, mut early) = (Holders::new(), Heads::new());
    if let Some(Offshoot { ahead, outset }) = offshoot {
        second.cluster.nodes().iter().for_each(|node| world.jump_clock(node.machine, true, ahead));
        let set_away = |is_away: &dyn Fn(usize) -> bool| {
            let buckets = lost.cluster.buckets().iter().enumerate();
            buckets.for_each(|(index, bucket)| bucket.change_faults(|faults| faults.gone = is_away(index)));
        };
        if outset == Outset::Alongside {
            first.hosts.iter().for_each(|host| host.start_application());
        } else {
            let is_apart = outset == Outset::Apart;
            set_away(&|index| is_apart && index == 0);
            finale::acknowledges_a_fresh_write(&first).await;
            ask_for_receipts(&first, 0, &mut holders).await;
            early = heads(&first);
            if is_apart {
                lose(&first);
            }
            set_away(&|index| !is_apart || index > 0);
        }
    } else {
        start(&first, pause()).await;
    }
    start(&second, pause()).await;
    Ok(([first, second], holders, early))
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
