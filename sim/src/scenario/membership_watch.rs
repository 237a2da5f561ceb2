//! Checks membership changes, and makes sure that every change finishes in the end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use seawall_host::time;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_replica::consensus::{InspectedMembership, RaftInspection};
use seawall_replica::state::DatabaseView;
use seawall_replica::store::log::LogId;
use seawall_server::node::Node;

use crate::fault_family::FaultFamily;
use crate::faults;
use crate::oracles::membership::{self, Holding};
use crate::stage::{SimNode, Stage};
use crate::world;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A node that was asked before it got its vote may not know a database that is younger than this.
const KNOWN_FOR: Duration = Duration::from_secs(10);

/// How long ago a leader may have asked a node what it holds before it gives that node a vote. The leader waits for the
/// answers of all nodes.
const ASKED: Duration = Duration::from_millis(2500);

/// How long it may take until a change of voters that a dead leader left unfinished is completed.
const SETTLING: Duration = Duration::from_secs(60);

/// How long a change may take after all faults have ended. A new node must receive everything, and destinations must
/// catch up.
const ENDING: Duration = Duration::from_secs(300);

/// The rare path that detaches a destination. Nobody keeps the log that it lacked by then.
const DETACHED: &str = "destination detached";

/// Observations so far.
#[derive(Default)]
struct Watched {
    /// When each node was last seen running, by Raft id.
    lived: BTreeMap<u64, Duration>,
    /// The nodes that ran at the last observation, by Raft id.
    ran: BTreeSet<u64>,
    /// Memberships whose change has started.
    begun: BTreeSet<LogId>,
    /// The index of the newest committed membership.
    agreed: u64,
    /// The voters of that membership.
    voters: BTreeSet<u64>,
    /// For each node (by Raft id) and database, the txid after which the node's log is complete, and since when it has
    /// been this txid.
    held_after: BTreeMap<(u64, DatabaseName), (Option<Txid>, Duration)>,
    /// Since when each database has had transactions.
    databases: BTreeMap<DatabaseName, Duration>,
}

/// A running node.
struct Running<'a> {
    it: &'a SimNode,
    node: Arc<Node>,
    seen: RaftInspection,
}

impl Running<'_> {
    fn held_after(&self, database: &DatabaseName, incarnation: Incarnation) -> Option<Txid> {
        world::current().within(self.it.machine, || self.node.replica().held_after(database, incarnation))
    }
}

/// Watches until dropped.
pub(super) async fn watch(stage: Arc<Stage>) {
    let mut watched = Watched::default();
    loop {
        time::sleep(CHECK_INTERVAL).await;
        watched.look(&stage);
    }
}

impl Watched {
    fn look(&mut self, stage: &Stage) {
        let world = world::current();
        let now = world.time();
        let running = |it| {
            let node = SimNode::node(it)?;
            let seen = world.within(it.machine, || node.inspect(u64::MAX))?;
            Some(Running { it, node, seen })
        };
        let running: Vec<Running> = stage.cluster.nodes().iter().filter_map(running).collect();
        let up = running.iter().filter(|one| !world.is_paused(one.it.machine));
        self.lived.extend(up.map(|one| (one.seen.raft_id, now)));
        for one in &running {
            for (name, view) in databases(one) {
                let held_after = one.held_after(&name, Incarnation(view.head.incarnation));
                let known = self.held_after.entry((one.seen.raft_id, name.clone())).or_insert((None, now));
                if known.0 != held_after {
                    *known = (held_after, now);
                }
                if view.head.txid > 0 {
                    self.databases.entry(name).or_insert(now);
                }
            }
        }
        for one in &running {
            let InspectedMembership { id, voters, .. } = &one.seen.begun_membership;
            let Some(id) = id.filter(|id| self.begun.insert(*id)) else { continue };
            // The nodes of a new cluster have only just started. And a membership that a node had before a restart
            // began when other nodes were alive.
            if self.agreed > 0
                && self.ran.contains(&one.seen.raft_id)
                && let Err(error) = membership::check_begun(voters, &self.lived, now)
            {
                world.violate(membership::MAJORITY, format!("{id} starts to count the voters {voters:x?}: {error}"));
            }
        }
        self.ran = running.iter().map(|one| one.seen.raft_id).collect();
        let newest = running.iter().map(|one| &one.seen.membership).max_by_key(|it| it.id.map(|id| id.index));
        let Some((id, newest)) = newest.and_then(|newest| Some((newest.id?, newest))) else { return };
        if id.index <= self.agreed {
            return;
        }
        let voters: BTreeSet<u64> = newest.voters.iter().flatten().copied().collect();
        if self.agreed > 0 {
            for one in running.iter().filter(|one| voters.contains(&one.seen.raft_id)) {
                if !self.voters.contains(&one.seen.raft_id)
                    && let Some(error) = self.why_not_lead(one, &running, id)
                {
                    let number =
                        stage.cluster.nodes().iter().position(|it| it.machine == one.it.machine).unwrap_or(0) + 1;
                    world.violate(membership::COULD_LEAD, format!("node {number} got a vote: {error}"));
                }
            }
        }
        (self.agreed, self.voters) = (id.index, voters);
    }

    /// Describes what a new voter lacks to lead, according to the current leader; `None` if it lacks nothing or there
    /// is no leader. `change` is the entry that gave the node its vote.
    fn why_not_lead(&self, new: &Running, all: &[Running], change: LogId) -> Option<String> {
        let world = world::current();
        let leader = all.iter().filter(|one| one.seen.leads.is_some()).max_by_key(|one| one.seen.leads)?;
        // When the leader asked the node, it had the log that destinations need. Since then, it may have received a
        // snapshot, like any voter that fell behind. If another leader asked, this may be long ago.
        let is_fresh = leader.seen.leads == Some(change.into());
        for (name, view) in databases(leader) {
            let is_known = self.databases.get(&name).is_some_and(|since| *since + KNOWN_FOR <= world.time());
            let incarnation = Incarnation(view.head.incarnation);
            let image = new.node.images().get(&name, incarnation).map(|image| image.status());
            // A failing disk may damage the image at any time.
            if !is_known || image.as_ref().is_some_and(|status| status.quarantined.is_some()) {
                continue;
            }
            let after = |one: &Running| one.held_after(&name, incarnation);
            let held_since = self.held_after.get(&(new.seen.raft_id, name.clone())).map_or(Duration::ZERO, |it| it.1);
            let is_fresh = is_fresh && held_since + ASKED <= world.time();
            // A node with the complete log does not need an image yet.
            let image = image.map_or(Txid::NONE, |status| status.position.txid);
            let known = new.node.replica().database(&name).filter(|known| known.head.incarnation == incarnation.0);
            let held_after = after(new);
            if known.is_some() && held_after.is_none() {
                // Its disk failed during this observation, which ended it.
                return None;
            }
            let held = known.and(held_after).map(|held_after| Holding {
                image,
                held_after: with_what_came_beside_the_log(new, &name, incarnation, held_after),
            });
            let others = all
                .iter()
                .filter(|one| one.seen.raft_id != new.seen.raft_id && self.voters.contains(&one.seen.raft_id));
            let others: Vec<Txid> = others.filter_map(after).collect();
            let keeps_everything = is_fresh && !world.paths_reached().contains_key(DETACHED);
            let reached = view.destinations.values().filter(|one| keeps_everything && one.incarnation == incarnation.0);
            let watermarks: Vec<Txid> = reached.map(|one| Txid(one.watermark)).collect();
            let head = Txid(view.head.txid);
            if let Err(error) = membership::check_could_lead(head, held, &watermarks, &others) {
                return Some(format!("`{name}`: {error}"));
            }
        }
        None
    }
}

/// If a segment was being shipped when a node received its snapshot, some of its parts came with the snapshot, and the
/// others through the log. So the node has the whole segment, although its log starts in the middle.
fn with_what_came_beside_the_log(
    one: &Running,
    name: &DatabaseName,
    incarnation: Incarnation,
    held_after: Txid,
) -> Txid {
    let (Some(snapshot), Some(before)) = (one.seen.snapshot, held_after.0.checked_sub(1)) else { return held_after };
    let segments = || one.node.replica().segments(name, incarnation, Txid(before), 1);
    let last = world::current().within(one.it.machine, segments).unwrap_or_default().into_iter().next();
    let is_across = |entries: &[u64]| {
        entries.first().is_some_and(|first| *first <= snapshot.index)
            && entries.last().is_some_and(|last| *last > snapshot.index)
    };
    match last.filter(|last| last.last == held_after && is_across(&last.entries)) {
        Some(across) => Txid(across.first.0 - 1),
        None => held_after,
    }
}

fn databases(one: &Running) -> Vec<(DatabaseName, DatabaseView)> {
    let replica = one.node.replica();
    let views = || replica.databases().into_iter().filter_map(|name| Some((name.clone(), replica.database(&name)?)));
    world::current().within(one.it.machine, || views().collect()).unwrap_or_default()
}

/// Checks membership after all faults have ended. A change that a leader left unfinished must be completed without an
/// operator. The operator's own change must finish, and the members must then be the requested ones.
pub(super) async fn comes_to_rest(stage: &Stage) {
    if !stage.configuration.has(FaultFamily::Membership) {
        return;
    }
    let world = world::current();
    if !is_settled_within(stage, SETTLING).await {
        return world.violate(membership::ENDS, format!("there are still two sets of voters after {SETTLING:?}"));
    }
    if time::timeout(ENDING, faults::carry_out(stage, false)).await.is_err() {
        let change = stage.cluster.roster().change().map(|change| change.to_string()).unwrap_or_default();
        let text = format!("{change}: not done within {ENDING:?}: {}", stage.administrator.waits());
        return world.violate(membership::ENDS, text);
    }
    let asked: BTreeSet<u64> = stage.cluster.roster().voters().iter().map(|index| *index as u64 + 1).collect();
    let deadline = time::Instant::now() + SETTLING;
    loop {
        let leader = stage.cluster.leader().and_then(|index| stage.cluster.nodes()[index].node());
        let members = leader.map(|node| node.replica().cluster().members).unwrap_or_default();
        let members = members.iter().map(|member| (member.id, member.is_voter)).collect();
        match membership::check_members(&members, &asked) {
            Ok(()) => return,
            Err(error) if time::Instant::now() >= deadline => return world.violate(membership::AS_ASKED, error),
            Err(_) => time::sleep(CHECK_INTERVAL).await,
        }
    }
}

/// Waits until there is a leader and only one set of voters.
async fn is_settled_within(stage: &Stage, limit: Duration) -> bool {
    let deadline = time::Instant::now() + limit;
    loop {
        let leader = stage.cluster.leader().and_then(|index| stage.cluster.nodes()[index].node());
        let sets = leader.map(|node| node.inspect(u64::MAX).begun_membership.voters.len());
        if sets == Some(1) || time::Instant::now() >= deadline {
            return sets == Some(1);
        }
        time::sleep(CHECK_INTERVAL).await;
    }
}
