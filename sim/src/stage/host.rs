//! An application host: its databases, its agent, and sometimes a second agent that competes with the first.

use std::sync::Arc;

use parking_lot::Mutex;
use seawall_agent::{
    Agent, AgentConfig, AgentSizes, ClaimOptions, DatabaseConfig, DatabaseHandle, Databases, Placement,
};
use seawall_proto::database_name::DatabaseName;

use super::acknowledge::{Acknowledgements, acknowledge, acknowledge_in_turns};
use super::cluster::Cluster;
use crate::application::machine::MachineDeath;
use crate::application::source::Source;
use crate::application::sqlite::SourceError;
use crate::application::{Application, ApplicationRemains};
use crate::random::Stream;
use crate::world::{self, Machine};

/// The share of the agents that take over from another one with a new generation.
const FORCED: f64 = 0.3;

/// An application with its agents. Each program has its own machine, so that it can die alone.
pub struct Host {
    /// The application.
    pub application: Arc<Application>,
    /// All receipts from its agents.
    pub acknowledgements: Acknowledgements,
    /// Locked while something works on its machine or files, because two such tasks would interfere.
    pub at_work: tokio::sync::Mutex<()>,
    cluster: Arc<Cluster>,
    sizes: AgentSizes,
    agent: Machine,
    second_agent: Machine,
    /// Those of the newest agent, once it runs.
    databases: Arc<Mutex<Option<Databases>>>,
}

impl Host {
    /// A host without running programs.
    pub fn new(application: Arc<Application>, cluster: Arc<Cluster>, sizes: AgentSizes, number: usize) -> Arc<Self> {
        let world = world::current();
        Arc::new(Self {
            application,
            acknowledgements: Acknowledgements::new(),
            at_work: tokio::sync::Mutex::default(),
            cluster,
            sizes,
            agent: world.add_machine(&format!("agent-{number}")),
            second_agent: world.add_machine(&format!("second-agent-{number}")),
            databases: Arc::default(),
        })
    }

    /// The machine of the main agent.
    pub fn agent_machine(&self) -> Machine {
        self.agent
    }

    /// Starts the agent. With `take_over`, it takes the databases over from any other agent.
    pub fn start_agent(&self, take_over: bool) {
        self.launch(self.agent, take_over, claims(take_over));
    }

    /// Starts the agent with what an operator has chosen, or `seawall run` has restored.
    pub fn start_agent_with(&self, claims: ClaimOptions) {
        self.launch(self.agent, claims.is_forced, claims);
    }

    /// Starts a second agent, which takes the databases over from the first.
    pub fn start_second_agent(&self) {
        self.launch(self.second_agent, true, claims(true));
    }

    /// Kills the agent.
    pub fn kill_agent(&self) {
        world::current().kill(self.agent, false);
    }

    /// Kills the second agent, if there is one.
    pub fn kill_second_agent(&self) {
        world::current().kill(self.second_agent, false);
    }

    /// The configuration of an agent that starts now. It lists the members of this moment.
    pub fn agent_config(&self, take_over: bool, claims: ClaimOptions) -> AgentConfig {
        let databases = self.application.sources().iter().map(|source| DatabaseConfig {
            path: source.path().to_owned(),
            name: source.name().clone(),
            take_over,
        });
        AgentConfig {
            cluster: self.cluster.addresses(),
            socket: None,
            databases: databases.collect(),
            searches: Vec::new(),
            sizes: self.sizes.clone(),
            credentials: None,
            placement: Placement::Apart,
            claims,
            // Every state of a database has to be one that its application has written.
            turn_on_wal: false,
            keep_open: false,
        }
    }

    fn launch(&self, machine: Machine, take_over: bool, claims: ClaimOptions) {
        let world = world::current();
        world.kill(machine, false);
        world.start(machine);
        let (config, sources) = (self.agent_config(take_over, claims), self.application.sources().to_vec());
        // The handles of the previous agent are no longer valid.
        *self.databases.lock() = None;
        world.spawn_on(machine, run(config, sources, self.databases.clone(), self.acknowledgements.clone()));
    }

    /// The databases of the newest agent, once it runs.
    pub fn databases(&self) -> Option<Databases> {
        self.databases.lock().clone()
    }

    /// The newest agent's handle for a database.
    pub fn handle(&self, name: &DatabaseName) -> Option<DatabaseHandle> {
        self.databases()?.get(name)
    }

    /// Kills the application and its agents at once. Its databases change as `death` implies.
    ///
    /// # Errors
    /// [`SourceError`] if the files cannot be copied, or if SQLite reads a state from them that the death does not
    /// explain.
    pub fn die(&self, death: MachineDeath) -> Result<(), SourceError> {
        self.leave(&self.application.remains(death)?)
    }

    /// Kills the whole host, and restores its databases from `remains`.
    ///
    /// # Errors
    /// As [`Host::die`].
    pub fn leave(&self, remains: &ApplicationRemains) -> Result<(), SourceError> {
        let world = world::current();
        for machine in [self.application.machine(), self.agent, self.second_agent] {
            world.kill(machine, true);
        }
        self.application.put_back(remains)
    }

    /// Turns the application's machine on, if it is off, and starts the application.
    pub fn start_application(&self) {
        let world = world::current();
        if !world.is_alive(self.application.machine()) {
            world.start(self.application.machine());
        }
        self.application.start();
    }
}

/// The options of an agent that may `take_over`. Only some of those begin a generation: a destination may miss no more
/// than 32.
fn claims(take_over: bool) -> ClaimOptions {
    let is_forced = take_over && world::current().draw(Stream::Faults, |random| random.chance(FORCED));
    ClaimOptions { is_forced, ..ClaimOptions::default() }
}

/// An agent's program.
async fn run(
    config: AgentConfig,
    sources: Vec<Arc<Source>>,
    databases: Arc<Mutex<Option<Databases>>>,
    acknowledgements: Acknowledgements,
) {
    let agent = match Agent::start(config).await {
        Ok(agent) => agent,
        Err(error) => {
            return world::current().violate("an agent starts with a valid configuration", error.to_string());
        }
    };
    let (idle, used): (Vec<_>, Vec<_>) = sources.into_iter().partition(|source| source.profile().is_idle());
    for source in used {
        if let Some(handle) = agent.databases().get(source.name()) {
            seawall_host::task::spawn(acknowledge(source, handle, acknowledgements.clone()));
        }
    }
    if !idle.is_empty() {
        seawall_host::task::spawn(acknowledge_in_turns(idle, agent.databases().clone(), acknowledgements));
    }
    *databases.lock() = Some(agent.databases().clone());
    std::future::pending::<()>().await;
    drop(agent);
}
