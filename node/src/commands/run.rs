//! `seawall run`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use futures::future::{Either, select};
use seawall_agent::{BackupAccess, ClaimOptions, Placement};
use seawall_destination::Identities;
use seawall_host::real::{Application, Inheritance};
use seawall_host::task::spawn_owned;
use seawall_host::{disk, process};
use seawall_server::node::{Node, NodeSizes};
use seawall_server::security::check_node;

use super::agent::RunningAgent;
use super::alert_args::AlertArgs;
use super::check::print_checked;
use super::claim_args::ClaimArgs;
use super::client_args::Client;
use super::destination_args::read_identities;
use super::error::CommandError;
use super::launch::LaunchArgs;
use super::node;
use super::progress::TerminalProgress;
use crate::config::{JoinError, Machines, NODE_SOCKET, NodeConfig, OnTakeover, RunConfig, fixed, process_environment};
use crate::live_settings::LiveSettings;
use crate::location::open_destinations;
use crate::reload::reload_during;
use crate::run::{Files, OWN_DATA, StartUp, explained, refuse_renamed_files, warn_when_outgrown};

/// The default configuration file.
pub(super) const DEFAULT_CONFIG: &str = "seawall.yml";
/// How long the upload of the last commits may take when everything stops.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(20);

/// Back up databases continuously: everything that one machine needs, in one process.
///
/// Every commit, by any program, is uploaded about a second later. `seawall restore` restores a database as it was at
/// any moment.
#[derive(Args)]
pub(super) struct RunArgs {
    /// A SQLite file and the URL to back it up to, which ends with the database's name: app.db s3://bucket/app. More
    /// URLs can follow. Without these arguments, the configuration file says what to back up.
    #[arg(value_name = "FILE URL", num_args = 2.., conflicts_with = "config")]
    database: Vec<String>,
    /// The configuration file, a seawall.yml or a litestream.yml [default: seawall.yml].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Which of `machines` this is, if that is not clear from its addresses.
    #[arg(long, value_name = "HOST", env = "SEAWALL_MACHINE")]
    machine: Option<String>,
    #[command(flatten)]
    claim: ClaimArgs,
    #[command(flatten)]
    alerts: AlertArgs,
    /// A file with the private key that decrypts the backups, to restore missing databases before the application starts.
    #[arg(long, value_name = "FILE", requires = "command")]
    identity: Option<PathBuf>,
    /// Check the configuration and exit.
    #[arg(long, conflicts_with_all = ["database", "take_over", "command"])]
    check: bool,
    /// An application to run. Missing databases are restored before it starts. When it exits, the last commits are
    /// uploaded, and its exit code is returned; 3 instead of 0 if some commits are not backed up.
    #[arg(last = true)]
    command: Vec<OsString>,
}

impl RunArgs {
    /// The SQLite file, if the command line names one.
    pub(super) fn database_file(&self) -> Option<&Path> {
        self.database.first().map(Path::new)
    }

    /// The configuration file, if the command line names one.
    pub(super) fn config_file(&self) -> Option<&Path> {
        self.config.as_deref()
    }

    pub(super) async fn run(self, umask: u32) -> Result<ExitCode, CommandError> {
        let inheritance = Inheritance::new(umask);
        let names_nothing = self.config.is_none() && self.database.is_empty();
        let (file, given) = (self.config.unwrap_or_else(|| DEFAULT_CONFIG.into()), self.database);
        if names_nothing && !disk::exists(&file).await.unwrap_or(true) {
            let problem = "there is no seawall.yml here: write one, name another file with --config, or name a \
                           database and where to back it up: seawall run app.db s3://bucket/app";
            return Err(CommandError::usage(problem));
        }
        let alerts = self.alerts;
        let load = async || {
            let mut config = match &given[..] {
                [] => RunConfig::load(&file, &process_environment).await?,
                [database, urls @ ..] => RunConfig::of_database(Path::new(database), urls, &process_environment)?,
            };
            alerts.apply(&mut config.node.alerts)?;
            Ok::<_, CommandError>(config)
        };
        let config = load().await;
        if self.check {
            let check = async |config: &RunConfig| {
                tell_ignored(config);
                check_node(&config.node.cluster_name, &config.node.security).await
            };
            return print_checked(&file, config, check).await.map(|()| ExitCode::SUCCESS);
        }
        let written = config?;
        let identities = read_identities(self.identity.as_deref()).await?;
        let claims = self.claim.options(access_to(&written, given.is_empty().then_some(&file), self.identity.as_ref()));
        let mut config = written.clone();
        if let Some(machines) = &config.machines {
            join(machines, &mut config.node, self.machine.as_deref(), &file, true).await?;
        }
        if config.node.witness && !self.command.is_empty() {
            let problem = "this machine is a witness, which keeps no databases: run the application on another machine";
            return Err(CommandError::usage(format!("{}: {problem}", file.display())));
        }
        // Listen from the start: SIGHUP ends a program that does not listen, and SIGTERM does not end the first process
        // of a container unless it does.
        let hang_ups = process::hang_ups();
        let mut termination = pin!(process::termination());
        let starting = pin!(start(&config, &file, claims, !self.command.is_empty(), identities));
        let (node, agent) = match select(starting, termination.as_mut()).await {
            Either::Left((started, _)) => started?,
            Either::Right(((), _)) => return Ok(ExitCode::SUCCESS),
        };
        // With other machines, a new disk gets its copy from them.
        let space_watch = config.machines.is_none().then(|| spawn_owned(warn_when_outgrown(node.replica().clone())));
        let mut settings = LiveSettings::start(&node, config.node.clone());
        let reload = async || {
            let new = load().await?;
            tell_ignored(&new);
            let opened = settings.open(&new.node).map_err(|error| CommandError::usage(error.to_string()))?;
            agent.follow(&new.agent).await?;
            settings.apply(&new.node, opened);
            Ok::<_, CommandError>(fixed::of_run(&written, &new))
        };
        let command = self.command;
        let work = async {
            let must_yield = must_yield(&node, config.on_takeover);
            if command.is_empty() {
                select(termination, pin!(must_yield)).await;
                Ok(ExitCode::SUCCESS)
            } else {
                run_application(inheritance, command, must_yield).await
            }
        };
        let outcome = reload_during(work, &hang_ups, reload).await;
        drop((settings, space_watch));
        let stopped = stop(node, agent).await;
        match outcome {
            Ok(code) if code == ExitCode::SUCCESS => stopped.map(|()| code),
            outcome => {
                // The outcome of the application takes precedence.
                if let Err(error) = stopped {
                    tracing::error!("{error}");
                }
                outcome
            }
        }
    }
}

/// Makes `node` the one of this machine. `machines` is the list in `file`, and `named` says which of them this is, if
/// that is not clear from its addresses. With `remember`, later starts need not say so.
pub(super) async fn join(
    machines: &Machines,
    node: &mut NodeConfig,
    named: Option<&str>,
    file: &Path,
    remember: bool,
) -> Result<(), CommandError> {
    machines.join(node, named, remember).await.map_err(|error| {
        let message = format!("{}: {error}", file.display());
        match error {
            JoinError::Unknown(_) => CommandError::usage(message),
            // There may be space again later: service managers only give up after wrong usage.
            JoinError::Unwritable(_) => CommandError::failure(message),
        }
    })
}

/// How `seawall restore` reaches the backups of `config`, which is from `file` or else from the command line.
fn access_to(config: &RunConfig, file: Option<&PathBuf>, identity: Option<&PathBuf>) -> BackupAccess {
    let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
    // File names may contain question marks.
    let remote = config.node.destinations.iter().filter(|it| !it.url.starts_with("file://"));
    let queries = remote.filter_map(|it| Some((it.name.clone(), it.url[it.url.find('?')?..].to_owned()))).collect();
    BackupAccess { config: file.map(absolute), queries, identity: identity.map(absolute) }
}

fn tell_ignored(config: &RunConfig) {
    if !config.ignored.is_empty() {
        tracing::warn!(keys = config.ignored.join(", "), "ignoring settings that Seawall does not have");
    }
}

async fn start(
    config: &RunConfig,
    file: &Path,
    claims: ClaimOptions,
    has_application: bool,
    identities: Option<Identities>,
) -> Result<(Node, RunningAgent), CommandError> {
    let destinations: Vec<&str> = config.node.destinations.iter().map(|it| it.name.as_str()).collect();
    tracing::info!(version = %env!("CARGO_PKG_VERSION"), destinations = %destinations.join(","), "Seawall is starting");
    tell_ignored(config);
    if config.node.destinations.is_empty() {
        tracing::warn!("no destination is configured: commits are only on this machine's disk, and are lost with it");
    }
    if config.machines.as_ref().is_some_and(|machines| machines.addresses.len() == 2) {
        tracing::warn!(
            "with two machines, nothing is acknowledged while one of them is down: add a third, so that any one can \
             fail. A small one is enough: {{ address: HOST, witness: true }}"
        );
    }
    // Nobody else has the data of a single machine, but the database files and the destinations are enough to go on.
    let is_alone = config.machines.is_none();
    // The node of a single machine listens there anyway.
    let socket = (!is_alone).then(|| config.agent.socket.with_file_name(NODE_SOCKET));
    let starting = Box::pin(node::start(config.node.clone(), file, NodeSizes::small(), is_alone, socket));
    let node = if has_application { explained(OWN_DATA, starting).await } else { starting.await }?;
    let members = node.replica().member_addresses();
    if is_alone && members.len() > 1 {
        node.shutdown(node::DRAIN_TIMEOUT).await;
        return Err(CommandError::usage(format!(
            "{}: `machines` is missing, but this machine is one of {}: put the list back. To go on alone, list only this \
             machine on all of them, and restart them. `machines` can go once `seawall status` shows no others",
            file.display(),
            members.join(", ")
        )));
    }
    match start_agent(config, file, &node, claims, has_application, identities).await {
        Ok(agent) => Ok((node, agent)),
        Err(error) => {
            // A refusal advises a restore, which finds only the destinations once this node has stopped.
            if is_alone {
                node.upload_everything(UPLOAD_TIMEOUT).await;
            }
            // This gives back what was taken over so far.
            node.shutdown(node::DRAIN_TIMEOUT).await;
            Err(error)
        }
    }
}

/// Starts the agent. If it `has_application`, the databases are ready for that afterwards.
async fn start_agent(
    config: &RunConfig,
    file: &Path,
    node: &Node,
    claims: ClaimOptions,
    has_application: bool,
    identities: Option<Identities>,
) -> Result<RunningAgent, CommandError> {
    let files = if has_application {
        // Boxed: the compiler gives up on futures that are nested this deeply.
        Box::pin(prepare_files(config, file, node, claims.is_forced, identities)).await?
    } else {
        Box::pin(refuse_renamed_files(node, &config.agent)).await?;
        Files::default()
    };
    files.check_space(node, &config.node.data_dir).await;
    let placement = if config.machines.is_none() { Placement::SingleMachine } else { Placement::AmongMachines };
    let claims = ClaimOptions { restored: files.restored.clone(), ..claims };
    let mut agent = config.agent.clone();
    // Without an application, nothing says when the files have to be complete again.
    agent.keep_open &= has_application;
    let agent = RunningAgent::start(agent, claims, placement).await?;
    files.wait_for_claims(agent.databases()).await?;
    Ok(agent)
}

async fn prepare_files(
    config: &RunConfig,
    config_file: &Path,
    node: &Node,
    take_over: bool,
    identities: Option<Identities>,
) -> Result<Files, CommandError> {
    let (client, progress) = (Client::open(&config.agent.client).await?, TerminalProgress::logging());
    let destinations = open_destinations(&config.node.destinations, identities);
    let start_up = StartUp {
        node,
        agent: &config.agent,
        channel: client.options(),
        destinations: destinations.map_err(|error| CommandError::failure(error.to_string()))?,
        config_file,
        has_other_machines: config.machines.is_some(),
        take_over,
        progress: &progress,
    };
    let files = start_up.prepare_files().await;
    progress.end();
    Ok(files?)
}

/// Completes when the application has to stop, because another machine has taken over.
async fn must_yield(node: &Node, on_takeover: OnTakeover) {
    if on_takeover == OnTakeover::Continue {
        return std::future::pending().await;
    }
    let cause = node.fenced().await;
    tracing::error!(cause, "stopping, because of `on-takeover: stop`");
}

/// Runs `command` until it ends. It gets a SIGTERM when `stop` completes.
async fn run_application(
    inheritance: Inheritance,
    command: Vec<OsString>,
    stop: impl Future<Output = ()>,
) -> Result<ExitCode, CommandError> {
    let failure = |error: std::io::Error| CommandError::failure(format!("cannot run the application: {error}"));
    let application = Application::start(LaunchArgs::command_line(inheritance, command)).await.map_err(failure)?;
    let code = application.ended(stop).await.map_err(failure)?;
    tracing::info!(code, "the application exited");
    Ok(ExitCode::from(code))
}

/// Ships and uploads the last commits, then stops. Fails if some commits are not at every destination.
async fn stop(node: Node, agent: RunningAgent) -> Result<(), CommandError> {
    tracing::info!("uploading the last commits, then stopping");
    node.replica().prepare_to_stop();
    let shipped = agent.stop().await;
    let uploaded = upload_everything(&node).await;
    node.shutdown(node::DRAIN_TIMEOUT).await;
    shipped.and(uploaded)
}

async fn upload_everything(node: &Node) -> Result<(), CommandError> {
    let replica = node.replica();
    if node.destinations().list().is_empty() && !replica.is_witness() && replica.database_count() > 0 {
        return Err(CommandError::unprotected("there is no destination: add one under `destinations`"));
    }
    let behind = node.upload_everything(UPLOAD_TIMEOUT).await;
    let Some(first) = behind.first() else { return Ok(()) };
    let names: Vec<&str> = behind.iter().map(|name| name.as_str()).collect();
    let cause = node.upload_error(first).unwrap_or_else(|| format!("no upload succeeded within {UPLOAD_TIMEOUT:?}"));
    Err(CommandError::unprotected(format!(
        "the last commits of {} did not reach all destinations, but are on this machine's disk: {cause}",
        names.join(", ")
    )))
}
