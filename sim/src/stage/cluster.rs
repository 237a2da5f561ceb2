//! The nodes of a run. A supervisor restarts each one that ends itself.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use seawall_destination::VerificationOptions;
use seawall_host::net::Address;
use seawall_host::{process, task, time};
use seawall_replica::consensus::{ConfiguredNode, ConsensusOptions, StartError, Survivor};
use seawall_server::config::{AlertsConfig, MemberConfig, NodeConfig, Takeover};
use seawall_server::node::{Node, NodeParts};
use seawall_server::security::NodeSecurity;
use tokio::sync::{Notify, oneshot};

use super::configuration::Configuration;
use super::roster::{Change, Roster};
use crate::destination::Bucket;
use crate::disk::{Crash, SimKv};
use crate::fault_family::FaultFamily;
use crate::random::Stream;
use crate::world::{self, Machine};

/// The name of every cluster.
const NAME: &str = "sim";

/// The port of every node.
const PORT: u16 = 7400;

/// The data directory of every node.
const DATA_DIR: &str = "/data";

/// How long a supervisor waits before it restarts a program.
const RESTART_WAIT: Range<Duration> = Duration::from_millis(100)..Duration::from_secs(2);

/// The node that is a witness in runs that have one, counted from 0.
const WITNESS: usize = 2;

/// The reason for a node that was not added yet, or was removed.
const NO_MEMBER: &str = "it is not a member";

/// The exit message of a program that was asked to stop.
const IN_ORDER: &str = "stopped in order";

/// The nodes.
pub struct Cluster {
    nodes: Vec<SimNode>,
    roster: Mutex<Roster>,
    configuration: Configuration,
    buckets: Vec<Arc<Bucket>>,
}

/// A node: its machine, and the state of the program on it.
pub struct SimNode {
    /// The machine it runs on.
    pub machine: Machine,
    /// Where it listens.
    pub address: Address,
    program: Arc<Mutex<Program>>,
    stop: Arc<Notify>,
}

#[derive(Default)]
struct Program {
    node: Weak<Node>,
    /// The nodes that its configuration lists; empty while it is not installed.
    listed: BTreeSet<usize>,
    /// How many machines it lists besides, which do not exist.
    absent: usize,
    /// Whether a fault keeps it down.
    held_down: bool,
    /// Whether its disk has ever failed, so that it may end itself.
    disk_failed: bool,
    /// Why it is not a member, or will soon not be one any more.
    lost: Option<String>,
    /// How often its disk was replaced.
    disks: u32,
    /// Whether its images have rotted, so that it needs another node to repair them.
    rotten_images: bool,
    /// Why its last start failed.
    refusal: Option<String>,
}

impl SimNode {
    fn program(&self) -> MutexGuard<'_, Program> {
        self.program.lock()
    }

    /// The running program.
    pub fn node(&self) -> Option<Arc<Node>> {
        self.program().node.upgrade()
    }

    /// Why the node is lost, either for good or until an operator replaces it; `None` if it is not.
    pub fn lost(&self) -> Option<String> {
        self.program().lost.clone()
    }

    /// How often an operator has replaced its disk.
    pub fn disks(&self) -> u32 {
        self.program().disks
    }

    /// Whether it is installed.
    pub fn is_installed(&self) -> bool {
        !self.program().listed.is_empty()
    }

    /// Whether some of its images have rotted.
    pub fn has_rotten_images(&self) -> bool {
        self.program().rotten_images
    }

    /// Records that its disk has failed, or may fail from now on.
    pub fn set_disk_failed(&self) {
        self.program().disk_failed = true;
    }

    /// Why its last start failed.
    pub fn refusal(&self) -> Option<String> {
        self.program().refusal.clone()
    }
}

impl Cluster {
    /// Creates machines whose addresses start with `name`. No programs run yet.
    pub fn new(configuration: &Configuration, buckets: Vec<Arc<Bucket>>, name: &str) -> Arc<Self> {
        let world = world::current();
        let node = |number: usize| {
            let machine = world.add_machine(&format!("{name}-{number}"));
            let address = Address::Tcp(format!("{name}-{number}:{PORT}"));
            world.network().assign(&address, machine);
            world.disk_of(machine).set_capacity(Some(configuration.disk_bytes));
            SimNode { machine, address, program: Arc::default(), stop: Arc::default() }
        };
        let nodes: Vec<SimNode> = (1..=configuration.nodes + configuration.spare_machines()).map(node).collect();
        let voters: BTreeSet<usize> = (0..configuration.nodes).collect();
        for (index, it) in nodes.iter().enumerate() {
            if voters.contains(&index) {
                it.program().listed.clone_from(&voters);
            } else {
                it.program().lost = Some(NO_MEMBER.to_owned());
                world.kill(it.machine, true);
            }
        }
        let roster = Mutex::new(Roster::new(voters));
        Arc::new(Self { nodes, roster, configuration: configuration.clone(), buckets })
    }

    fn lock_roster(&self) -> MutexGuard<'_, Roster> {
        self.roster.lock()
    }

    /// The current and requested members.
    pub fn roster(&self) -> Roster {
        self.lock_roster().clone()
    }

    /// All nodes, ordered by number.
    pub fn nodes(&self) -> &[SimNode] {
        &self.nodes
    }

    /// The addresses of all current and future members.
    pub fn addresses(&self) -> Vec<Address> {
        self.roster().everyone().into_iter().map(|index| self.nodes[index].address.clone()).collect()
    }

    /// The simulated destinations.
    pub fn buckets(&self) -> &[Arc<Bucket>] {
        &self.buckets
    }

    /// Whether a node is a witness, which keeps no databases.
    pub fn is_witness(&self, index: usize) -> bool {
        index == WITNESS && self.configuration.has(FaultFamily::Witness)
    }

    /// The nodes that are not lost and keep databases, counted from 0.
    pub fn keepers(&self) -> impl Iterator<Item = (usize, &SimNode)> {
        self.nodes.iter().enumerate().filter(|(index, it)| it.lost().is_none() && !self.is_witness(*index))
    }

    /// A member that considers itself the leader.
    pub fn leader(&self) -> Option<usize> {
        let mut members = self.roster().everyone().into_iter();
        members.find(|index| self.nodes[*index].node().is_some_and(|node| node.replica().leadership().is_leader))
    }

    /// Of the nodes that consider themselves the leader, the one with the newest term. A deposed leader whose log waits
    /// for disk space does not learn of its successor.
    pub fn newest_leader(&self) -> Option<usize> {
        let standings = self.nodes.iter().map(|it| it.node().map(|node| node.replica().leadership()));
        let leaders =
            standings.enumerate().filter_map(|(index, it)| it.filter(|it| it.is_leader).map(|it| (it.term, index)));
        leaders.max().map(|(_, index)| index)
    }

    /// Marks a node as lost for good if a majority of the others stays intact. Returns whether it did.
    pub fn write_off(&self, index: usize, why: &str) -> bool {
        let may = self.can_do_without(index) && self.nodes[index].lost().is_none();
        if may {
            let mut program = self.nodes[index].program();
            program.lost = Some(why.to_owned());
            program.disk_failed = true;
        }
        may
    }

    /// Marks a node's images as rotten if a majority of the others stays intact. Returns whether it did.
    pub fn rot_images(&self, index: usize) -> bool {
        let may = self.can_do_without(index) && self.nodes[index].lost().is_none();
        if may {
            self.nodes[index].program().rotten_images = true;
        }
        may
    }

    fn can_do_without(&self, index: usize) -> bool {
        self.roster().bears(|node| node != index && self.is_whole(node))
    }

    fn is_whole(&self, index: usize) -> bool {
        let program = self.nodes[index].program();
        program.lost.is_none() && !program.rotten_images
    }

    /// Starts a membership change if the intact nodes can finish it. Returns whether it did.
    pub fn begin(&self, change: Change) -> bool {
        let mut roster = self.lock_roster();
        match roster.with(change).filter(|after| after.bears(|node| self.is_whole(node))) {
            Some(begun) => {
                *roster = begun;
                true
            }
            None => false,
        }
    }

    /// Records that the current change is done.
    pub fn settle(&self) {
        let Some(change) = self.roster().change() else { return };
        self.lock_roster().settle();
        if let Some(new) = change.comes() {
            self.nodes[new].program().lost = None;
        }
        if let Some(old) = change.goes() {
            self.nodes[old].program().lost = Some(NO_MEMBER.to_owned());
        }
        // The operator leaves other lists out of date. But with this one, an empty disk means a new cluster.
        let everyone = self.roster().everyone();
        for mut program in everyone.iter().map(|index| self.nodes[*index].program()) {
            if program.listed.len() == 1 {
                program.listed.clone_from(&everyone);
            }
        }
    }

    /// Installs a node with an empty disk. Its configuration lists the members and itself.
    pub fn install(&self, index: usize) {
        let it = &self.nodes[index];
        self.crash(index, Crash::Power);
        world::current().disk_of(it.machine).wipe();
        {
            let mut program = it.program();
            program.listed = self.roster().everyone();
            program.listed.insert(index);
            program.disks += 1;
            program.rotten_images = false;
            program.refusal = None;
            program.lost.get_or_insert_with(|| NO_MEMBER.to_owned());
        }
        self.bring_up(index);
    }

    /// Removes a node and its disk. It does not start again until it is reinstalled.
    pub fn dismantle(&self, index: usize) {
        self.nodes[index].program().listed.clear();
        self.crash(index, Crash::Power);
    }

    /// From its next start, a node lists `count` more machines, and the membership follows its list. They never answer.
    pub fn list_absent_machines(&self, index: usize, count: usize) {
        self.nodes[index].program().absent = count;
    }

    /// Starts a node's program. Its machine must be on.
    pub fn launch(&self, index: usize) {
        let it = &self.nodes[index];
        let listed = it.program().listed.clone().into_iter();
        let members =
            listed.map(|index| MemberConfig { id: index as u64 + 1, address: self.nodes[index].address.clone() });
        let absent = it.program().absent;
        let strangers = (self.nodes.len() + 1..)
            .map(|id| MemberConfig { id: id as u64, address: Address::Tcp(format!("absent-{id}:{PORT}")) });
        let config = NodeConfig {
            id: index as u64 + 1,
            data_dir: DATA_DIR.into(),
            listen: it.address.clone(),
            http: None,
            cluster_name: NAME.to_owned(),
            members: members.chain(strangers.take(absent)).collect(),
            follows_lists: absent > 0,
            takeover: Some(Takeover::Auto),
            witness: self.is_witness(index),
            disk: self.configuration.disk.clone(),
            destinations: Vec::new(),
            security: NodeSecurity::default(),
            quotas: Vec::new(),
            alerts: AlertsConfig::default(),
        };
        let world = world::current();
        let Configuration { windows, retention, .. } = &self.configuration;
        let interval = Some(self.configuration.verify_interval);
        let verification = VerificationOptions { interval, ..VerificationOptions::default() };
        let destinations = self.buckets.iter().zip(windows);
        let destinations = destinations.map(|(bucket, windows)| bucket.named(windows, retention, &verification));
        let parts = NodeParts {
            open_kv: SimKv::opener(&world.disk_of(it.machine)),
            destinations: destinations.collect(),
            sizes: self.configuration.sizes.clone(),
            metrics: None,
            pages: None,
            is_single_machine: self.configuration.sizes.fanout.is_single_machine,
            socket: None,
        };
        world.spawn_on(it.machine, run(config, parts, it.program.clone(), it.stop.clone()));
    }

    /// Does what `seawall cluster recover` does on a node that is down, and leaves it down.
    ///
    /// # Errors
    /// Why the node's data could not be used.
    pub async fn recover(&self, index: usize) -> anyhow::Result<()> {
        let (world, it, id) = (world::current(), &self.nodes[index], index as u64 + 1);
        let listed = vec![ConfiguredNode { id, address: it.address.to_string() }];
        let log = self.configuration.sizes.log;
        let options = ConsensusOptions { log, ..ConsensusOptions::new(NAME.to_owned(), id, DATA_DIR.into(), listed) };
        let (done, outcome) = oneshot::channel();
        world.start(it.machine);
        let recovery = async move {
            let survivor = Survivor::open(options).await?;
            let new = survivor.uuid_after(survivor.cluster_uuid())?;
            anyhow::Ok(survivor.recover(new).await?)
        };
        world.spawn_on(it.machine, async move { drop(done.send(recovery.await)) });
        let outcome = outcome.await;
        self.crash(index, Crash::Power);
        outcome?
    }

    /// Kills a node's program, as `kill -9` or a power failure does, with the same effect on its disk.
    pub fn crash(&self, index: usize, crash: Crash) {
        let world = world::current();
        let machine = self.nodes[index].machine;
        if world.is_alive(machine) {
            world.kill(machine, matches!(crash, Crash::Power));
            world.disk_of(machine).crash(crash);
        }
    }

    /// Keeps a node down until [`Cluster::bring_up`], whatever else tries to start it.
    pub fn hold_down(&self, index: usize, crash: Crash) {
        self.nodes[index].program().held_down = true;
        self.crash(index, crash);
    }

    /// Whether a fault keeps the node down.
    pub fn is_held_down(&self, index: usize) -> bool {
        self.nodes[index].program().held_down
    }

    /// Starts a node that is down.
    pub fn bring_up(&self, index: usize) {
        let it = &self.nodes[index];
        it.program().held_down = false;
        let world = world::current();
        if !world.is_alive(it.machine) && it.is_installed() {
            world.start(it.machine);
            self.launch(index);
        }
    }

    /// Stops a node cleanly, so that it hands over leadership first, and starts it again.
    pub fn restart_in_order(&self, index: usize) {
        self.nodes[index].stop.notify_one();
    }

    /// Whether a node that has ended itself for this `reason` may be no member. The cluster can finish a removal long
    /// before the operator, whose command was killed, learns of it.
    fn may_be_removed(&self, index: usize, reason: &str) -> bool {
        let roster = self.roster();
        let refusal = StartError::Removed { directory: DATA_DIR.into(), id: index as u64 + 1 };
        !roster.everyone().contains(&index)
            || roster.change().and_then(Change::goes) == Some(index) && reason == refusal.to_string()
    }

    /// Restarts programs that end themselves, like an init system.
    pub async fn supervise(self: Arc<Self>) {
        loop {
            let death = world::current().next_death().await;
            let Some(index) = self.nodes.iter().position(|node| node.machine == death.machine) else { continue };
            let reason = death.reason;
            if reason != IN_ORDER && !self.may_be_removed(index, &reason) && !self.nodes[index].program().disk_failed {
                let text = format!("node {} ended itself although its disk never failed: {reason}", index + 1);
                world::current().violate("a node ends itself only when its disk fails", text);
            }
            world::current().disk_of(death.machine).crash(Crash::Process);
            let cluster = self.clone();
            let wait = world::current().draw(Stream::Faults, |random| random.duration(RESTART_WAIT));
            task::spawn(async move {
                time::sleep(wait).await;
                if !cluster.is_held_down(index) {
                    cluster.bring_up(index);
                }
            });
        }
    }
}

/// A node's program, from start to exit.
async fn run(config: NodeConfig, parts: NodeParts, program: Arc<Mutex<Program>>, stop: Arc<Notify>) {
    let lock = || program.lock();
    match Node::start(config, parts).await {
        Ok(node) => {
            let node = Arc::new(node);
            {
                let mut program = lock();
                program.node = Arc::downgrade(&node);
                program.refusal = None;
            }
            stop.notified().await;
            lock().node = Weak::new();
            if let Some(node) = Arc::into_inner(node) {
                node.shutdown(Duration::from_secs(5)).await;
            }
            process::halt(IN_ORDER)
        }
        Err(error) => {
            lock().refusal = Some(error.to_string());
            process::halt(&error.to_string())
        }
    }
}
