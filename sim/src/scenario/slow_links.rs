//! Cases in which only some links are slow. A large transaction must pass, next to small ones. In between, leaders are
//! lost.

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{Either, select};
use seawall_host::time;
use seawall_proto::position::{Incarnation, Txid};

use super::finale::{self, Expect, Origin};
use super::lost_leader;
use super::positions::PositionWatch;
use crate::application::source::Source;
use crate::faults;
use crate::oracles::slow_links::{TIME_BESIDES, check_carried, time_for};
use crate::random::{Random, Stream};
use crate::stage::acknowledge::sync_once;
use crate::stage::{Change, Host, Stage};
use crate::world::{self, Machine};

/// How long a cluster may take to start and to change its members, in addition to the transfers.
pub(super) const CHANGING: Duration = Duration::from_secs(20);
/// The old member is removed while the new one receives the log. openraft then restarts all replication streams, so the
/// batch in transit is sent again.
const UNDER_WAY: u64 = 600 << 10;
/// The share of cases in which a leader is lost instead.
const LOST_LEADERS: f64 = 0.4;
/// The pause between two checks, and between two small transactions.
const PAUSE: Duration = Duration::from_millis(200);

/// The maximum size of a large transaction in bytes.
pub(super) const LARGEST: u32 = 5 << 20;

pub(super) const ON_TIME: &str = "data passes a slow link in the time that its size requires";
const ONCE: &str = "data that has passed a slow link is not sent again";
const NO_DELAY: &str = "a slow follower does not slow down the majority";
const LEADS_ON: &str = "a slow link does not depose the leader";

/// A violated property, and what was observed instead.
pub(super) type Breach = (&'static str, String);

/// Whose links to the nodes are slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    /// A follower.
    Follower,
    /// The leader.
    Leader,
    /// An agent.
    Agent,
    /// A node that has lost its disk and starts empty.
    Newcomer,
    /// An operator who restores.
    Operator,
}

#[derive(Clone, Copy, Debug)]
struct Plan {
    case: Case,
    /// The rate of each slow link in each direction.
    bytes_per_second: u64,
    /// The size of the large transaction.
    bytes: u32,
}

impl Plan {
    /// With a `short_log`, a follower that falls behind would need more than the log, so only other cases are drawn.
    fn draw(random: &mut Random, short_log: bool) -> Self {
        let cases = [Case::Newcomer, Case::Agent, Case::Operator, Case::Follower, Case::Leader];
        let case = *random.pick(&cases[..if short_log { 3 } else { 5 }]).unwrap_or(&Case::Agent);
        Self {
            case,
            bytes_per_second: *random.pick(&[80_000, 120_000, 200_000, 400_000]).unwrap_or(&80_000),
            bytes: random.range(1 << 20..LARGEST.into()) as u32,
        }
    }

    /// How long it may take until this many bytes have passed.
    fn time_for(&self, bytes: u64) -> Duration {
        time_for(bytes, self.bytes_per_second)
    }
}

/// Plays one case after another, and starts none after `duration`. Applications are paused meanwhile, so that the
/// required traffic is known.
pub(super) async fn play(stage: &Stage, watch: &PositionWatch, duration: Duration) {
    let end = time::Instant::now() + duration;
    let short_log = stage.configuration.sizes.snapshot_bytes < LARGEST.into();
    while time::Instant::now() < end {
        let (plan, rest, loses_leader) = world::current().draw(Stream::Faults, |random| {
            let rest = random.duration(Duration::from_secs(1)..Duration::from_secs(5));
            (Plan::draw(random, short_log), rest, random.chance(LOST_LEADERS))
        });
        time::sleep(rest).await;
        stage.hosts.iter().for_each(|host| host.application.pause());
        let played = async {
            if loses_leader {
                return lost_leader::play(stage).await;
            }
            let played = Play::begin(stage, plan).await?.run(watch).await;
            played.map_err(|(property, text)| (property, format!("{plan:?}: {text}")))
        };
        if let Err((property, text)) = played.await {
            return world::current().violate(property, text);
        }
        world::current().network().heal_all();
        stage.hosts.iter().for_each(|host| host.application.resume());
    }
}

/// A case that is being played.
struct Play<'s> {
    stage: &'s Stage,
    plan: Plan,
    /// The index of the leader, and its term.
    leader: (usize, u64),
    followers: Vec<usize>,
    host: &'s Host,
}

impl<'s> Play<'s> {
    /// Waits until there is a leader and everything is acknowledged.
    async fn begin(stage: &'s Stage, plan: Plan) -> Result<Self, Breach> {
        let host = &stage.hosts[0];
        for source in host.application.sources() {
            within(CHANGING, acknowledged(host, source)).await.map_err(|error| (ON_TIME, error))?;
        }
        let leader = leadership(stage).ok_or((LEADS_ON, "no node leads".to_owned()))?;
        let followers = (0..stage.cluster.nodes().len()).filter(|index| *index != leader.0).collect();
        stage.fault_counts.note("slow-links", || format!("{plan:?}"));
        Ok(Self { stage, plan, leader, followers, host })
    }

    async fn run(&self, watch: &PositionWatch) -> Result<(), Breach> {
        let (plan, bytes) = (self.plan, u64::from(self.plan.bytes));
        let leader = self.machine(self.leader.0);
        let one = self.followers[world::current().draw(Stream::Faults, |random| random.index(self.followers.len()))];
        match plan.case {
            Case::Follower => {
                self.slow_down(&[self.machine(one)]);
                let before = carried(&[leader], self.machine(one));
                self.ship(TIME_BESIDES).await.map_err(|error| (NO_DELAY, error))?;
                self.has_everything(one).await?;
                once(carried(&[leader], self.machine(one)) - before, bytes)?;
            }
            Case::Leader => {
                self.slow_down(&[leader]);
                let passed = || self.followers.iter().map(|index| carried(&[leader], self.machine(*index)));
                let before: Vec<u64> = passed().collect();
                self.ship(plan.time_for(bytes)).await.map_err(|error| (ON_TIME, error))?;
                for index in &self.followers {
                    self.has_everything(*index).await?;
                }
                passed().zip(before).try_for_each(|(now, before)| once(now - before, bytes))?;
            }
            Case::Agent => {
                let agent = self.host.agent_machine();
                self.slow_down(&[agent]);
                let before = carried(&[agent], leader);
                self.ship(plan.time_for(bytes)).await.map_err(|error| (ON_TIME, error))?;
                once(carried(&[agent], leader) - before, bytes)?;
            }
            Case::Newcomer => {
                self.ship(TIME_BESIDES).await.map_err(|error| (ON_TIME, error))?;
                // What the leader then holds, in its log and its images, is what must pass.
                self.folded(self.leader.0).await.map_err(|error| (ON_TIME, error))?;
                self.begins_anew(one).await?;
            }
            Case::Operator => {
                self.ship(TIME_BESIDES).await.map_err(|error| (ON_TIME, error))?;
                // Otherwise, transactions that the node's image lacks would pass in addition to the old image.
                self.folded(one).await.map_err(|error| (ON_TIME, error))?;
                let operator = self.stage.operator.machines();
                self.slow_down(&operator);
                let passed = || operator.iter().map(|machine| carried(&self.machines(), *machine)).sum::<u64>();
                let before = passed();
                let large = &self.host.application.sources()[0];
                let restored =
                    finale::newest(self.stage, self.host, large, watch, Origin::Node(one), Expect::Acknowledged);
                let size = large.with_history(|history| {
                    history.newest().map_or(0, |(_, state)| {
                        u64::from(state.content.page_count) * u64::from(state.content.page_size.bytes())
                    })
                });
                within(plan.time_for(size), restored.map(Ok)).await.map_err(|error| (ON_TIME, error))?;
                once(passed() - before, size)?;
            }
        }
        let now = leadership(self.stage);
        if now == Some(self.leader) {
            return Ok(());
        }
        Err((LEADS_ON, format!("the leader (counted from 0) and its term were {:?}, but are now {now:?}", self.leader)))
    }

    /// Waits until a node's image of the large database has everything that is committed.
    async fn folded(&self, node: usize) -> Result<(), String> {
        let name = self.host.application.sources()[0].name();
        let nodes = self.stage.cluster.nodes();
        let leader = self.stage.cluster.leader().and_then(|leader| nodes[leader].node()).ok_or("no node leads")?;
        // The other node may learn later what is committed.
        let head = leader.replica().database(name).ok_or("the leader does not know the database")?.head;
        let node = nodes[node].node().ok_or("the node does not run")?;
        let is_folded = || {
            let image = node.images().get(name, Incarnation(head.incarnation));
            image.is_some_and(|image| image.status().position.txid >= Txid(head.txid))
        };
        let folding = async {
            while !is_folded() {
                time::sleep(Duration::from_millis(10)).await;
            }
            Ok(())
        };
        within(TIME_BESIDES, folding).await
    }

    fn machine(&self, index: usize) -> Machine {
        self.stage.cluster.nodes()[index].machine
    }

    fn machines(&self) -> Vec<Machine> {
        self.stage.cluster.nodes().iter().map(|node| node.machine).collect()
    }

    /// Limits the rate of the links between `these` machines and all nodes.
    fn slow_down(&self, these: &[Machine]) {
        let network = world::current().network().clone();
        let rate = Some(self.plan.bytes_per_second);
        for one in these {
            for node in self.machines().into_iter().filter(|node| node != one) {
                network.set_rate(*one, node, rate);
                network.set_rate(node, *one, rate);
            }
        }
    }

    /// Commits the large transaction, and small ones to another database until the large one is acknowledged. Each must
    /// be acknowledged within `limit`.
    async fn ship(&self, limit: Duration) -> Result<(), String> {
        let application = &self.host.application;
        let (large, small) = (&application.sources()[0], &application.sources()[1]);
        application.load_once(large, self.plan.bytes).await.map_err(|error| error.to_string())?;
        let beside = async {
            loop {
                application.write_once(small).await.map_err(|error| error.to_string())?;
                within(limit, acknowledged(self.host, small)).await?;
                time::sleep(PAUSE).await;
            }
        };
        match select(pin!(within(limit, acknowledged(self.host, large))), pin!(beside)).await {
            Either::Left((outcome, _)) | Either::Right((outcome, _)) => outcome,
        }
    }

    /// Waits until a node has applied everything that the leader has of every database.
    async fn has_everything(&self, index: usize) -> Result<(), Breach> {
        let heads = |index: usize| -> Vec<Txid> {
            let Some(node) = self.stage.cluster.nodes()[index].node() else { return Vec::new() };
            let sources = self.host.application.sources().iter();
            sources.filter_map(|source| Some(Txid(node.replica().database(source.name())?.head.txid))).collect()
        };
        let wanted = heads(self.leader.0);
        let catching_up = async {
            while heads(index) < wanted {
                time::sleep(PAUSE).await;
            }
            Ok(())
        };
        let caught_up = within(self.plan.time_for(self.plan.bytes.into()), catching_up).await;
        caught_up.map_err(|error| (ON_TIME, format!("node {} does not catch up: {error}", index + 1)))
    }

    /// Wipes a node's disk, and gives it everything again over slow links.
    async fn begins_anew(&self, index: usize) -> Result<(), Breach> {
        let cluster = &self.stage.cluster;
        if !cluster.write_off(index, "its disk was replaced") {
            return Ok(());
        }
        cluster.dismantle(index);
        // What the node needs is in the leader's log or images.
        let held = world::current().disk_of(self.machine(self.leader.0)).used_bytes();
        self.slow_down(&[self.machine(index)]);
        let before = carried(&self.machines(), self.machine(index));
        cluster.install(index);
        cluster.begin(Change::Replace { old: index, new: index });
        let limit = CHANGING + self.plan.time_for(held);
        within(limit, faults::carry_out(self.stage, false).map(Ok)).await.map_err(|error| {
            (ON_TIME, format!("node {} does not come back: {error}: {}", index + 1, self.stage.administrator.waits()))
        })?;
        once(carried(&self.machines(), self.machine(index)) - before, held + UNDER_WAY)
    }
}

fn leadership(stage: &Stage) -> Option<(usize, u64)> {
    let leader = stage.cluster.newest_leader()?;
    Some((leader, stage.cluster.nodes()[leader].node()?.replica().leadership().term))
}

/// How many bytes have passed from `these` to a machine.
fn carried(these: &[Machine], to: Machine) -> u64 {
    these.iter().map(|from| world::current().network().carried(*from, to)).sum()
}

fn once(carried: u64, needed: u64) -> Result<(), Breach> {
    check_carried(carried, needed).map_err(|error| (ONCE, error))
}

pub(super) async fn within<T>(limit: Duration, what: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    time::timeout(limit, what).await.unwrap_or_else(|_elapsed| Err(format!("it did not finish within {limit:?}")))
}

/// Waits until everything that is committed now is acknowledged.
pub(super) async fn acknowledged(host: &Host, source: &Source) -> Result<(), String> {
    loop {
        if let Some(handle) = host.handle(source.name())
            && sync_once(source, &handle, &host.acknowledgements).await.is_ok()
        {
            return Ok(());
        }
        time::sleep(PAUSE).await;
    }
}
