//! All parts of a run, set up from its scenario: hosts, nodes, destinations, agents, applications.

mod agent;
mod clock;
mod destination;
mod double;
mod installed;
mod node;
mod security;
mod sources;
mod uninvited;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use serde_json::Value;

use crate::application::{Application, ApplicationLine, LineError, create_database};
use crate::history::{Event, Recorder};
use crate::net::{Host, Network};
use crate::scenario::{Action, Scenario};
use crate::service::Service;
use crate::tool::Tool;
use crate::watch::{HealthWatch, Question, Syncs};

pub use agent::Agent;
use agent::Surroundings;
pub use clock::Clock;
pub use destination::Destination;
pub use double::Double;
pub use installed::Installed;
pub use node::{FAULTY_DISK_BYTES, Node, NodeStorage};
use security::Holder;
pub use security::Security;

/// The host of the operator.
const OPERATOR: &str = "operator";

/// The configuration without certificates and tokens.
const INSECURE: &str = "insecure: true\n";

/// How many hosts there are for machines with `seawall run`.
pub(crate) const MACHINE_HOSTS: usize = 4;

/// How long it may take until everything has started.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// How long `seawall status` may take.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// The hosts of a run and everything on them.
pub struct Stage {
    scenario: Scenario,
    directory: PathBuf,
    scratch: PathBuf,
    recorder: Recorder,
    tool: Tool,
    /// `None` if the scenario is insecure.
    security: Option<Security>,
    operator: Host,
    nodes: Vec<Node>,
    agents: Vec<Agent>,
    /// Competing agents, one for each database.
    second_agents: Vec<Agent>,
    applications: Vec<Service>,
    destinations: Vec<Destination>,
    /// Last, because the hosts must outlive everything on them.
    network: Network,
}

impl Stage {
    /// Sets everything up in `directory` and starts it. Returns once the cluster has a leader and every database is
    /// shipped.
    ///
    /// # Errors
    /// If something cannot be started, or does not start to work.
    pub fn build(
        scenario: Scenario,
        network: Network,
        directory: PathBuf,
        tool: Tool,
        recorder: Recorder,
    ) -> anyhow::Result<Self> {
        let host = |name: &str| network.host(name).cloned().with_context(|| format!("there is no host {name}"));
        let operator = host(OPERATOR)?;
        let scratch = directory.join("restored");
        fs::create_dir_all(&scratch)?;
        let mut destinations = Vec::new();
        for plan in &scenario.destinations {
            let destination = Destination::start(plan, &host(plan.name())?, &directory);
            destinations.push(destination.with_context(|| format!("cannot start the destination {}", plan.name()))?);
        }
        let sections = sections(&scenario, &destinations);

        let mut hosts = Vec::new();
        let all_nodes = scenario.nodes + scenario.spare_nodes;
        for id in 1..=all_nodes {
            hosts.push(host(&format!("node-{id}"))?);
        }
        // Machines with `seawall run` see to agents, applications and certificates themselves.
        let has_machines = scenario.machines.is_some();
        let is_secure = !scenario.insecure && !has_machines;
        let security = is_secure.then(|| secure(&scenario, &hosts, &directory, &tool)).transpose()?;
        let tool = security.iter().fold(tool, |tool, security| tool.known_by(security.client()));
        let mut nodes = Vec::new();
        for id in 1..=all_nodes {
            let directory = directory.join(format!("node-{id}"));
            let node = Node::prepare(id, &directory, &scenario, &hosts, &sections, &tool, &recorder)?;
            node.set_security(&security.as_ref().map_or(INSECURE.to_owned(), |security| security.of_node(id)))?;
            if node.is_member() {
                node.service.start()?;
            }
            nodes.push(node);
        }

        // Agents are not told about nodes that are added later. They must find these by themselves.
        let addresses: Vec<String> = nodes.iter().filter(|node| node.is_member()).map(Node::address).collect();
        let around = Surroundings { cluster: &addresses, tool: &tool, recorder: &recorder };
        let (mut agents, mut second_agents) = (Vec::new(), Vec::new());
        let takes_over = scenario.faults.iter().any(|plan| plan.action == Action::SecondAgent { take_over: true });
        for database in scenario.databases().into_iter().filter(|_| !has_machines) {
            let (host, name) = (host(&host_of(&database))?, format!("agent-{database}"));
            let directory = directory.join(host.name());
            fs::create_dir_all(&directory)?;
            let path = directory.join(format!("{database}.db"));
            create_database(&path).with_context(|| format!("cannot create {}", path.display()))?;
            let of = (database.as_str(), path.as_path());
            let shows = shown(&scenario, &database);
            let agent = Agent::prepare(&name, host.clone(), &directory, of, &shows, &around, false)?;
            agent.service.start()?;
            agents.push(agent);
            let second = format!("second-{name}");
            second_agents.push(Agent::prepare(&second, host, &directory, of, &shows, &around, takes_over)?);
        }
        let mut applications = Vec::new();
        for (number, plan) in (1..).zip(&scenario.applications).filter(|_| !has_machines) {
            let directory = directory.join(host_of(&plan.database));
            let application = Application {
                name: application_name(number),
                language: plan.language,
                database: plan.database.clone(),
                path: directory.join(format!("{}.db", plan.database)),
                rate: plan.rate,
            };
            applications.push(application_service(application, host(&host_of(&plan.database))?, directory, &recorder));
        }
        let stage = Self {
            scenario,
            directory,
            scratch,
            recorder,
            tool,
            security,
            operator,
            nodes,
            agents,
            second_agents,
            applications,
            destinations,
            network,
        };
        stage.get_going()?;
        Ok(stage)
    }

    /// The names of the hosts that a scenario needs.
    pub fn hosts(scenario: &Scenario) -> Vec<String> {
        let nodes = (1..=scenario.nodes + scenario.spare_nodes).map(|id| format!("node-{id}"));
        let applications = scenario.databases().into_iter().map(|database| host_of(&database));
        let destinations = scenario.destinations.iter().map(|plan| plan.name().to_owned());
        let machines = scenario.machines.map_or(0, |_| MACHINE_HOSTS);
        let machines = (1..=machines).map(machine_host);
        nodes.chain(applications).chain(destinations).chain(machines).chain([OPERATOR.to_owned()]).collect()
    }

    /// Waits for the first promise of each database, and starts the applications.
    fn get_going(&self) -> anyhow::Result<()> {
        for sync in self.syncs() {
            let directory = self.directory.display();
            sync.insist("quorum", START_TIMEOUT)
                .with_context(|| format!("{} is not being shipped (logs in {directory})", sync.database))?;
        }
        self.applications.iter().try_for_each(Service::start).context("cannot start an application")
    }

    /// The scenario.
    pub fn scenario(&self) -> &Scenario {
        &self.scenario
    }

    /// The directory with the run's files.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The directory for temporary files.
    pub fn scratch(&self) -> &Path {
        &self.scratch
    }

    /// The history.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// The program under test.
    pub fn tool(&self) -> &Tool {
        &self.tool
    }

    /// Certificates and tokens; `None` if the scenario is insecure.
    pub fn security(&self) -> Option<&Security> {
        self.security.as_ref()
    }

    /// Writes the accepted tokens to the configuration of every node.
    ///
    /// # Errors
    /// If a `node.yml` cannot be written.
    pub fn hand_out_tokens(&self) -> anyhow::Result<()> {
        let Some(security) = &self.security else { return Ok(()) };
        let mut nodes = self.nodes.iter();
        nodes.try_for_each(|node| node.set_security(&security.of_node(node.id()))).context("node.yml")
    }

    /// The host of the operator.
    pub fn operator(&self) -> &Host {
        &self.operator
    }

    /// All nodes, whether or not they are members.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The nodes that should be members according to the operator's tasks.
    pub fn members(&self) -> impl Iterator<Item = &Node> + Clone {
        self.nodes.iter().filter(|node| node.is_member())
    }

    /// The agents, one for each database.
    pub fn agents(&self) -> &[Agent] {
        &self.agents
    }

    /// The competing agents, in the same order.
    pub fn second_agents(&self) -> &[Agent] {
        &self.second_agents
    }

    /// The applications.
    pub fn applications(&self) -> &[Service] {
        &self.applications
    }

    /// The destinations.
    pub fn destinations(&self) -> &[Destination] {
        &self.destinations
    }

    /// The network.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// The host with this number, from 1, for machines with `seawall run`.
    pub(crate) fn machine_host(&self, number: usize) -> anyhow::Result<&Host> {
        let name = machine_host(number);
        self.network.host(&name).with_context(|| format!("there is no host {name}"))
    }

    /// What a configuration says of the destinations.
    pub(crate) fn destination_sections(&self) -> String {
        sections(&self.scenario, &self.destinations)
    }

    /// All supervised programs.
    pub fn services(&self) -> Vec<&Service> {
        let nodes = self.nodes.iter().map(|node| &node.service);
        let agents = self.agents.iter().chain(&self.second_agents).map(|agent| &agent.service);
        nodes.chain(agents).chain(&self.applications).collect()
    }

    /// Requests promises from each agent.
    pub fn syncs(&self) -> Vec<Syncs> {
        self.agents.iter().map(|agent| self.syncs_of(agent)).collect()
    }

    /// Requests promises from this agent.
    pub fn syncs_of(&self, agent: &Agent) -> Syncs {
        Syncs {
            tool: self.tool.clone(),
            host: agent.service.host().clone(),
            agent: agent.service.name().to_owned(),
            socket: agent.socket.clone(),
            database: agent.database.clone(),
            recorder: self.recorder.clone(),
        }
    }

    /// Watches the health of the cluster of nodes.
    pub(crate) fn health_watch(&self) -> HealthWatch {
        let mut databases: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (number, plan) in (1..).zip(&self.scenario.applications) {
            databases.entry(plan.database.clone()).or_default().push(application_name(number));
        }
        HealthWatch::new(self, &databases)
    }

    /// How the operator asks this node for its health.
    pub(crate) fn question(&self, node: &Node) -> Question {
        let arguments = [&["--cluster".into(), node.address().into()], self.tool.client()].concat();
        let through = node.service.name().to_owned();
        Question { through, tool: self.tool.clone(), host: self.operator.clone(), arguments }
    }

    /// The id of the leader, as far as the nodes know it.
    pub fn leader(&self) -> Option<u64> {
        self.status().ok()?.get("leader")?.as_u64()
    }

    /// Checks that a leader reaches all nodes. If not, describes the state.
    pub fn whole_cluster(&self) -> Result<(), String> {
        let status = self.status()?;
        let reachable = |node: &Value| node.get("reachable").and_then(Value::as_bool).unwrap_or(false);
        let nodes = status.get("nodes").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        let is_whole = nodes.len() == self.members().count() && nodes.iter().all(reachable);
        if status.get("leader").is_some_and(Value::is_u64) && is_whole { Ok(()) } else { Err(status.to_string()) }
    }

    fn status(&self) -> Result<Value, String> {
        self.tool.status(&self.operator, &self.addresses(), STATUS_TIMEOUT).map_err(|error| error.to_string())
    }

    /// The addresses of the members.
    pub fn addresses(&self) -> String {
        self.members().map(Node::address).collect::<Vec<_>>().join(",")
    }

    /// The logs of nodes and agents, by name.
    pub fn logs(&self) -> Vec<(String, PathBuf)> {
        let nodes = self.nodes.iter().map(|node| (&node.service, node.configuration().with_file_name("node.log")));
        let agents = self.agents.iter().chain(&self.second_agents);
        let agents = agents.map(|agent| (&agent.service, agent.log()));
        nodes.chain(agents).map(|(service, log)| (service.name().to_owned(), log)).collect()
    }

    /// The name, database and log of each application.
    pub fn application_logs(&self) -> impl Iterator<Item = (String, &str, PathBuf)> {
        (1..).zip(&self.scenario.applications).map(|(number, plan)| {
            let name = application_name(number);
            let log = application_log(&self.directory.join(host_of(&plan.database)), &name);
            (name, plan.database.as_str(), log)
        })
    }

    /// Stops everything, like a service manager.
    pub fn shut_down(&self) {
        self.services().into_iter().rev().for_each(Service::stop);
    }
}

/// The `destinations` section of every `node.yml`.
fn sections(scenario: &Scenario, destinations: &[Destination]) -> String {
    let plans = scenario.destinations.iter().zip(destinations);
    plans.map(|(plan, destination)| destination.configuration(&plan.options)).collect()
}

/// Creates certificates for all programs of a run, and tokens for the agents.
fn secure(scenario: &Scenario, nodes: &[Host], run: &Path, tool: &Tool) -> anyhow::Result<Security> {
    let nodes = (1..).zip(nodes);
    let nodes = nodes.map(|(id, host)| Holder::node(id, &host.address().to_string(), &run.join(host.name())));
    let databases = scenario.databases();
    let agents = databases.iter().map(|database| Holder::agent(database, &run.join(host_of(database))));
    let intruder = run.join(Stage::INTRUDER);
    let agents = agents.chain([Holder::agent(Stage::INTRUDER, &intruder)]);
    let security = Security::found(tool, run, nodes.chain(agents).collect())?;
    security.admit_agent(Stage::INTRUDER, "elsewhere", &intruder)?;
    databases.iter().try_for_each(|database| security.admit_agent(database, database, &run.join(host_of(database))))?;
    Ok(security)
}

/// The section with certificates and tokens in the configuration of a database's agent.
fn shown(scenario: &Scenario, database: &str) -> String {
    if scenario.insecure { INSECURE.to_owned() } else { security::of_agent(database) }
}

/// The host of a database.
fn host_of(database: &str) -> String {
    format!("host-{database}")
}

/// The name of the host with this number, from 1, for machines with `seawall run`.
fn machine_host(number: usize) -> String {
    format!("host-{number}")
}

/// The name of the application with this number in the scenario, from 1.
fn application_name(number: usize) -> String {
    format!("application-{number}")
}

fn application_log(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("{name}.log"))
}

fn application_service(application: Application, host: Host, directory: PathBuf, recorder: &Recorder) -> Service {
    let (name, recorder) = (application.name.clone(), recorder.clone());
    Service::new(name, host, recorder.clone(), move || {
        let (recorder, label, database) = (recorder.clone(), application.name.clone(), application.database.clone());
        let log = application_log(&directory, &label);
        application.launch(&directory, &log, move |line| {
            recorder.record(told(label.clone(), database.clone(), line));
        })
    })
}

/// What an application says, as history tells it.
pub(crate) fn told(application: String, database: String, line: Result<ApplicationLine, LineError>) -> Event {
    match line {
        Ok(ApplicationLine::Committed { seq, chain, took_us }) => {
            Event::Committed { application, database, seq, chain, took_us }
        }
        Ok(ApplicationLine::Resumed { seq, chain }) => Event::Resumed { application, database, seq, chain },
        Err(error) => Event::Complained { process: application, line: error.to_string() },
    }
}

/// Creates a directory for the files of a run.
///
/// # Errors
/// If it cannot be created.
pub fn run_directory(parent: Option<&Path>) -> io::Result<PathBuf> {
    let parent = parent.map_or_else(std::env::temp_dir, Path::to_owned);
    Ok(tempfile::Builder::new().prefix("chaos-").tempdir_in(parent)?.keep())
}
