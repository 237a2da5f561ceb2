//! Everything in a run: what faults strike and what checks observe.

pub mod acknowledge;
mod administrator;
mod cluster;
mod configuration;
mod crowd;
mod fault_counts;
mod foreign_host;
mod host;
mod inspector;
mod operator;
mod roster;
mod start_up;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use seawall_agent::{AgentConfig, ClaimOptions, DatabaseConfig, Placement};

pub use administrator::{Administrator, Ended};
pub use cluster::{Cluster, SimNode};
pub use configuration::{Configuration, ample_disk};
pub use crowd::{CROWD, due_databases};
pub use fault_counts::FaultCounts;
pub use foreign_host::ForeignHost;
pub use host::Host;
pub use inspector::Inspector;
pub use operator::{Operator, RestoreFailure, RestoredDatabase};
pub use roster::{Change, Roster};
pub use start_up::prepare_files;

use crate::application::source::Source;
use crate::destination::Bucket;
use crate::world::{self, Machine};

/// All parts of a run.
pub struct Stage {
    /// The configuration.
    pub configuration: Configuration,
    /// The nodes and the destinations.
    pub cluster: Arc<Cluster>,
    /// Application hosts with their databases and agents.
    pub hosts: Vec<Arc<Host>>,
    /// The hosts of the crowd, if there is one. Most faults and checks of hosts leave them out, because they would take
    /// too long.
    pub crowd: Vec<Arc<Host>>,
    /// The operator who restores.
    pub operator: Operator,
    /// The operator who asks for the status.
    pub inspector: Inspector,
    /// The operator who changes the members.
    pub administrator: Administrator,
    /// Another host, with old copies of databases.
    pub foreign_host: ForeignHost,
    /// The faults that have struck.
    pub fault_counts: FaultCounts,
    liar: AtomicUsize,
}

impl Stage {
    /// Starts the agent of the foreign host, with an old copy of a database.
    pub fn ship_elsewhere(&self, copy: DatabaseConfig) {
        self.foreign_host.start_agent(AgentConfig {
            cluster: self.cluster.addresses(),
            socket: None,
            databases: vec![copy],
            searches: Vec::new(),
            sizes: self.configuration.agent_sizes.clone(),
            credentials: None,
            placement: Placement::Apart,
            claims: ClaimOptions::default(),
            turn_on_wal: false,
            keep_open: false,
        });
    }

    /// Combines the parts, and adds an inspector.
    pub fn new(
        configuration: Configuration,
        cluster: Arc<Cluster>,
        hosts: Vec<Arc<Host>>,
        crowd: Vec<Arc<Host>>,
        operator: Operator,
        administrator: Administrator,
        foreign_host: ForeignHost,
    ) -> Arc<Self> {
        let liar = AtomicUsize::new(usize::MAX);
        let fault_counts = FaultCounts::default();
        Arc::new(Self {
            configuration,
            cluster,
            hosts,
            crowd,
            operator,
            inspector: Inspector::new(world::current().add_machine("inspector")),
            administrator,
            foreign_host,
            fault_counts,
            liar,
        })
    }

    /// All application hosts, with those of the crowd.
    pub fn all_hosts(&self) -> impl Iterator<Item = &Arc<Host>> {
        self.hosts.iter().chain(&self.crowd)
    }

    /// The machines of nodes and agents, whose links can be cut and whose clocks can be wrong.
    pub fn machines(&self) -> Vec<Machine> {
        let nodes = self.cluster.nodes().iter().map(|node| node.machine);
        nodes.chain(self.all_hosts().map(|host| host.agent_machine())).collect()
    }

    /// Marks a destination as a liar.
    pub fn set_liar(&self, index: usize) {
        self.liar.store(index, Ordering::Relaxed);
    }

    /// The destinations that have never lied, with their indexes.
    pub fn honest_buckets(&self) -> impl Iterator<Item = (usize, &Arc<Bucket>)> {
        self.cluster.buckets().iter().enumerate().filter(|(index, _)| !self.is_liar(*index))
    }

    /// The databases of all hosts but the crowd's, each with its host.
    pub fn sources(&self) -> impl Iterator<Item = (&Arc<Host>, &Arc<Source>)> {
        self.hosts.iter().flat_map(|host| host.application.sources().iter().map(move |source| (host, source)))
    }

    /// Whether a destination has ever lied.
    pub fn is_liar(&self, index: usize) -> bool {
        self.liar.load(Ordering::Relaxed) == index
    }
}
