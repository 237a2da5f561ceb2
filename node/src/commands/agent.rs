//! `seawall agent`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use seawall_agent::BackupAccess;
use seawall_agent::ClaimOptions;
use seawall_agent::{Agent, AgentConfig, AgentSizes, DatabaseConfig, Databases, Placement, Search};
use seawall_host::net::Server;
use seawall_host::process;
use seawall_server::http::Metrics;
use seawall_server::security::check_client;

use super::agent_health;
use super::check::print_checked;
use super::claim_args::ClaimArgs;
use super::client_args::Client;
use super::error::CommandError;
use crate::config::{self, fixed, process_environment};
use crate::reload::reload_during;

/// How long a stopping agent may take to ship the last commits.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Run an agent, which ships the commits to this machine's databases to a cluster.
#[derive(Args)]
pub(super) struct AgentArgs {
    /// The configuration file.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    #[command(flatten)]
    claim: ClaimArgs,
    /// Check the configuration and exit, without starting or contacting anything.
    #[arg(long, conflicts_with = "take_over")]
    check: bool,
}

impl AgentArgs {
    pub(super) async fn run(self) -> Result<(), CommandError> {
        let config = config::AgentConfig::load(&self.config, &process_environment).await;
        if self.check {
            let check = async |config: &config::AgentConfig| check_client(config.client.security.as_ref()).await;
            return print_checked(&self.config, config, check).await;
        }
        let config = config?;
        // Listen from the start, or SIGHUP would end the program.
        let hang_ups = process::hang_ups();
        let claims = self.claim.options(BackupAccess::default());
        let mut agent = RunningAgent::start(config.clone(), claims, Placement::Apart).await?;
        let reload = async || {
            let new = config::AgentConfig::load(&self.config, &process_environment).await?;
            let client = Client::open(&new.client).await?;
            agent.follow(&new).await?;
            agent.client.adopt(client);
            Ok::<_, CommandError>(fixed::of_agent(&config, &new))
        };
        reload_during(process::termination(), &hang_ups, reload).await;
        tracing::info!("shipping the last commits, then stopping");
        agent.stop().await
    }
}

/// A running agent, and everything that it needs.
pub(super) struct RunningAgent {
    agent: Agent,
    take_over: bool,
    client: Client,
    _http: Option<Server>,
}

impl RunningAgent {
    /// Starts the agent of this process.
    pub(super) async fn start(
        config: config::AgentConfig,
        claims: ClaimOptions,
        placement: Placement,
    ) -> Result<Self, CommandError> {
        // Nobody else can ship to a single machine: an agent that it still knows is the previous one, which has died.
        let take_over = claims.is_forced || placement == Placement::SingleMachine;
        let (databases, searches) = databases_of(&config, take_over);
        let client = Client::open(&config.client).await?;
        let failure = |error: &dyn std::fmt::Display| CommandError::failure(error.to_string());
        // Installed before there is anything to count.
        let http = config.http.map(|address| Metrics::install().map(|metrics| (address, metrics)));
        let http = http.transpose().map_err(|error| failure(&error))?;
        let agent = Agent::start(AgentConfig {
            cluster: config.cluster,
            socket: Some(config.socket),
            databases,
            searches,
            sizes: AgentSizes { wal_bytes: config.wal_limit, ..AgentSizes::default() },
            credentials: client.credentials(),
            placement,
            claims,
            turn_on_wal: config.turn_on_wal,
            keep_open: config.keep_open,
        });
        let agent = agent.await.map_err(|error| failure(&error))?;
        let http = match http {
            Some((address, metrics)) => {
                let serving = agent_health::serve(address, metrics, agent.databases().clone()).await;
                Some(serving.map_err(|error| failure(&error))?)
            }
            None => None,
        };
        Ok(Self { agent, take_over, client, _http: http })
    }

    pub(super) fn databases(&self) -> &Databases {
        self.agent.databases()
    }

    /// Ships the databases of another configuration from now on, and no others.
    pub(super) async fn follow(&self, config: &config::AgentConfig) -> Result<(), CommandError> {
        let (databases, searches) = databases_of(config, self.take_over);
        let followed = self.agent.follow(databases, searches, DRAIN_TIMEOUT).await;
        followed.map_err(|error| CommandError::usage(error.to_string()))
    }

    /// Ships the last commits, then stops.
    pub(super) async fn stop(self) -> Result<(), CommandError> {
        match &self.agent.shutdown(DRAIN_TIMEOUT).await[..] {
            [] => Ok(()),
            files => Err(CommandError::unprotected(agent_health::describe(files))),
        }
    }
}

/// The databases that a configuration lists, and the searches for others.
fn databases_of(config: &config::AgentConfig, take_over: bool) -> (Vec<DatabaseConfig>, Vec<Search>) {
    let databases = config.databases.iter().cloned().map(|database| DatabaseConfig {
        take_over,
        path: database.path,
        name: database.name,
    });
    let mut searches = config.searches.clone();
    for search in &mut searches {
        search.take_over = take_over;
    }
    (databases.collect(), searches)
}
