//! An operator who changes the cluster's members during all other faults: adds, removes and replaces nodes. Commands
//! are killed halfway and run again, as docs/nodes/operations.md says.

use std::collections::BTreeSet;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, join, select};
use seawall_host::{task, time};
use seawall_proto::v1::change_membership_request::Goal;
use seawall_proto::v1::{AddNodeGoal, PromoteNodeGoal, RemoveNodeGoal, ReplaceNodeGoal, TransferLeaderGoal};

use super::strike;
use crate::disk::Crash;
use crate::oracles::membership;
use crate::random::{Random, Stream};
use crate::stage::{Change, Ended, Stage};
use crate::world;

/// A command that is to be killed is killed within this time.
const KILLED_WITHIN: Duration = Duration::from_secs(8);
/// The time limit of all other commands.
const TIMEOUT: Duration = Duration::from_secs(600);
/// After this time, no node counts a stopped one as alive any more.
const SILENT: Duration = Duration::from_secs(4);
/// How long to wait for a joint configuration with two sets of voters.
const MIDWAY: Duration = Duration::from_secs(15);
/// How long the operator repeats a request that must be refused.
const INSISTS: Duration = Duration::from_secs(12);

fn draw<T>(choose: impl FnOnce(&mut Random) -> T) -> T {
    world::current().draw(Stream::Membership, choose)
}

async fn wait(milliseconds: Range<u64>) {
    time::sleep(Duration::from_millis(draw(|random| random.range(milliseconds)))).await;
}

/// Makes one change after another.
pub(super) async fn changes(stage: Arc<Stage>) {
    loop {
        wait(500..8_000).await;
        let Some(change) = choose(&stage).await else { continue };
        if stage.cluster.begin(change) {
            strike(&stage, "members-change", || change.to_string());
            carry_out(&stage, true).await;
        }
    }
}

/// For a while, something between the nodes refuses calls with errors of its own. No node may take these for the
/// answers of a member.
pub(super) async fn strangers_refuse(stage: Arc<Stage>) {
    loop {
        wait(5_000..40_000).await;
        let share = draw(|random| *random.pick(&[0.02, 0.2, 1.0]).unwrap_or(&0.2));
        strike(&stage, "stranger-refuses", || format!("a share of {share}"));
        world::current().network().refuse_peers(share);
        wait(100..2_500).await;
        world::current().network().refuse_peers(0.0);
    }
}

/// Chooses the next change. A node may be killed, so that it must be replaced.
async fn choose(stage: &Stage) -> Option<Change> {
    let (cluster, nodes) = (&stage.cluster, stage.cluster.nodes());
    let voters: Vec<usize> = cluster.roster().voters().iter().copied().collect();
    let spare = (0..nodes.len()).find(|index| !voters.contains(index) && !nodes[*index].is_installed());
    let (kind, by_itself, any) =
        draw(|random| (random.below(10), random.chance(0.5), voters[random.index(voters.len())]));
    let lost = voters.iter().copied().find(|index| nodes[*index].lost().is_some());
    if let Some(old) = lost.filter(|_| kind < 7) {
        return Some(replace_lost(stage, old, spare, by_itself));
    }
    match kind {
        0..3 => spare.map(|new| Change::Add { new }),
        3..5 => (voters.len() >= stage.configuration.nodes.max(3)).then_some(Change::Remove { old: any }),
        5 => spare.map(|new| Change::Replace { old: any, new }),
        6..8 => {
            if !cluster.write_off(any, "its machine was destroyed") {
                return None;
            }
            strike(stage, "node-lost", || format!("node {}", any + 1));
            cluster.dismantle(any);
            if draw(|random| random.chance(0.6)) {
                remove_one_too_many(stage, &voters).await;
            }
            Some(replace_lost(stage, any, spare, by_itself))
        }
        _ => cluster.leader().filter(|_| voters.len() > 1).map(|from| Change::HandOver { from }),
    }
}

/// Replaces a lost node, either by another one or by itself with an empty disk.
fn replace_lost(stage: &Stage, old: usize, spare: Option<usize>, by_itself: bool) -> Change {
    match spare.filter(|_| !by_itself) {
        Some(new) => {
            stage.cluster.dismantle(old);
            Change::Replace { old, new }
        }
        None => {
            stage.cluster.install(old);
            Change::Replace { old, new: old }
        }
    }
}

/// Tries repeatedly to remove a node although no majority of the remaining ones is alive.
async fn remove_one_too_many(stage: &Stage, voters: &[usize]) {
    time::sleep(SILENT).await;
    let is_up = |index: usize| stage.cluster.nodes()[index].is_installed();
    for old in voters.iter().copied().filter(|old| is_up(*old)) {
        let left: BTreeSet<usize> = voters.iter().copied().filter(|index| *index != old).collect();
        let living = left.iter().filter(|index| is_up(**index)).count();
        if membership::check_majority(left.len(), living).is_ok() {
            continue;
        }
        strike(stage, "one-too-many", || format!("remove node {} of {voters:?} (from 0)", old + 1));
        let goal = Goal::Remove(RemoveNodeGoal { id: old as u64 + 1 });
        let force = draw(|random| random.chance(0.5));
        stage.administrator.command(stage.cluster.addresses(), goal, force, INSISTS).await;
        if stage.administrator.has_begun()
            && let Err(error) = membership::check_majority(left.len(), living)
        {
            world::current().violate(membership::MAJORITY, format!("node {} is being removed: {error}", old + 1));
        }
        return;
    }
}

/// Runs the commands of the current change until all are done. If `shaky`, some are killed first.
pub async fn carry_out(stage: &Stage, shaky: bool) {
    let Some(change) = stage.cluster.roster().change() else { return };
    let installed = async {
        let Some(new) = change.comes().filter(|new| !stage.cluster.nodes()[*new].is_installed()) else { return };
        // The command waits for a node that does not answer yet.
        if shaky {
            wait(0..3_000).await;
        }
        stage.cluster.install(new);
    };
    let commands = async {
        for goal in goals(stage, change) {
            run(stage, &goal, shaky).await;
        }
    };
    let is_cut_short = shaky && draw(|random| random.chance(0.3));
    let watched = async {
        if is_cut_short {
            leader_dies_midway(stage).await;
        }
    };
    // Stop waiting for that moment once the commands are done.
    let all = pin!(join(installed, commands));
    match select(all, pin!(watched)).await {
        Either::Left(_) => {}
        Either::Right(((), rest)) => {
            rest.await;
        }
    }
    stage.cluster.settle();
    world::current().event("members", 0, || format!("{change}: done"));
    let Some(old) = change.goes() else { return };
    let runs_on = draw(|random| random.duration(Duration::ZERO..Duration::from_secs(20)));
    let (cluster, disks) = (stage.cluster.clone(), stage.cluster.nodes()[old].disks());
    task::spawn(async move {
        time::sleep(runs_on).await;
        // Unless it is already back with an empty disk.
        if cluster.nodes()[old].disks() == disks {
            cluster.dismantle(old);
        }
    });
}

/// Kills the leader while two sets of voters count, together with the command.
async fn leader_dies_midway(stage: &Stage) {
    let is_midway = |index: usize| {
        let node = stage.cluster.nodes()[index].node();
        node.is_some_and(|node| node.inspect(u64::MAX).begun_membership.voters.len() > 1)
    };
    let deadline = time::Instant::now() + MIDWAY;
    while time::Instant::now() < deadline {
        time::sleep(Duration::from_millis(1)).await;
        let Some(leader) = stage.cluster.leader().filter(|leader| is_midway(*leader)) else { continue };
        wait(0..5).await;
        strike(stage, "leader-dies-midway", || format!("node {}", leader + 1));
        stage.administrator.stop();
        stage.cluster.hold_down(leader, Crash::Process);
        wait(1_000..10_000).await;
        stage.cluster.bring_up(leader);
        return;
    }
}

async fn run(stage: &Stage, goal: &Goal, shaky: bool) {
    loop {
        let dies = shaky && draw(|random| random.chance(0.4));
        let patience = if dies { draw(|random| random.duration(Duration::ZERO..KILLED_WITHIN)) } else { TIMEOUT };
        match stage.administrator.command(stage.cluster.addresses(), goal.clone(), false, patience).await {
            Ended::Done => return,
            Ended::Refused(why) => {
                world::current().event("members", 1, || format!("refused: {why}"));
                wait(500..3_000).await;
            }
            Ended::Died => {
                strike(stage, "command-killed", || format!("{goal:?}"));
                // Sometimes the operator takes a long break.
                let pause = draw(|random| if random.chance(0.3) { 10_000..20_000 } else { 0..4_000 });
                wait(pause).await;
            }
        }
    }
}

/// The commands of a change, in order.
fn goals(stage: &Stage, change: Change) -> Vec<Goal> {
    let id = |index: usize| index as u64 + 1;
    let address = |index: usize| stage.cluster.nodes()[index].address.to_string();
    match change {
        Change::Add { new } => {
            let hydrated = draw(|random| random.chance(0.5));
            let add = AddNodeGoal { id: id(new), address: address(new), hydrated };
            vec![Goal::Add(add), Goal::Promote(PromoteNodeGoal { id: id(new) })]
        }
        Change::Remove { old } => vec![Goal::Remove(RemoveNodeGoal { id: id(old) })],
        Change::Replace { old, new } => {
            vec![Goal::Replace(ReplaceNodeGoal { old: id(old), id: id(new), address: address(new) })]
        }
        Change::HandOver { from } => vec![Goal::Transfer(TransferLeaderGoal { to: 0, from: id(from) })],
    }
}
