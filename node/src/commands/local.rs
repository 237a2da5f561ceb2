//! Finds the Seawall of this machine, for every command that talks to it.
//!
//! `--socket` and `--config` name it. Otherwise, it is the one of the working directory, and if there is none, the one
//! that systemd runs. See `docs/adr/0037-commands-find-the-local-seawall.md`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use clap::{Args, Parser, Subcommand};
use seawall_host::net::Address;
use seawall_host::real::{check_socket, command_lines_here};
use seawall_host::{disk, local, task};

use super::client_args::{Client, ClientArgs};
use super::error::CommandError;
use super::logging::LoggingArgs;
use super::run::{DEFAULT_CONFIG, RunArgs};
use crate::config::{
    AgentConfig, ClusterConfig, DATA_DIR_SUFFIX, DEFAULT_SOCKET, NODE_SOCKET, Service, directory_beside, load_cluster,
    load_node_for_calls, load_service, process_environment,
};

/// Where the shipped systemd units have their configuration files.
const INSTALLED: &str = "/etc/seawall";

/// Which Seawall of this machine.
#[derive(Args)]
pub(super) struct LocalArgs {
    /// The configuration file of the Seawall to ask [default: the Seawall that was started in this directory, or else
    /// the one in /etc/seawall].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The socket of the Seawall to ask.
    #[arg(long, value_name = "PATH", conflicts_with = "config")]
    socket: Option<PathBuf>,
}

/// The part of Seawall that a command talks to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Agent,
    Node,
}

/// A Seawall on this machine. It may not be running.
#[derive(Clone)]
pub(super) struct Local {
    pub(super) service: Service,
    /// Its configuration; `None` if it has none, or if only its socket is known.
    pub(super) file: Option<PathBuf>,
}

/// The error if no Seawall was found. `otherwise` says what else the command takes.
pub(super) fn not_found(otherwise: &str) -> CommandError {
    CommandError::usage(format!(
        "no Seawall found: run this in the directory where `seawall run` was started, and as the same user, or name its \
         configuration with --config FILE. {otherwise}"
    ))
}

impl LocalArgs {
    /// Whether the command line names one.
    pub(super) fn is_given(&self) -> bool {
        self.config.is_some() || self.socket.is_some()
    }

    /// Whether the command line names a socket.
    pub(super) fn has_socket(&self) -> bool {
        self.socket.is_some()
    }

    /// The Seawall that is meant, and has this `part`; `None` if there is no sign of any.
    ///
    /// # Errors
    /// Several are running, or the configuration file cannot be read.
    pub(super) async fn find(&self, part: Part) -> Result<Option<Local>, CommandError> {
        match (&self.socket, &self.config) {
            (Some(socket), _) => return Ok(Some(Local::at(socket))),
            (None, Some(file)) => return Local::of_file(file).await.map(Some),
            (None, None) => {}
        }
        let mut here = Vec::new();
        if exists(Path::new(DEFAULT_CONFIG)).await {
            let default = Local::of_file(Path::new(DEFAULT_CONFIG)).await?;
            if default.check(part).await.is_ok() {
                return Ok(Some(default));
            }
            here.push(default);
        }
        here.extend(started_here().await);
        here.extend(sockets_here().await);
        // If the Seawall of this directory has stopped, a command must not go to another one.
        choose(if here.is_empty() { installed(part).await } else { here }, part).await
    }
}

/// The one that is running, or else the first.
async fn choose(candidates: Vec<Local>, part: Part) -> Result<Option<Local>, CommandError> {
    let mut running: Vec<(Option<PathBuf>, &Local)> = Vec::new();
    for candidate in &candidates {
        // One Seawall may have been found in several ways.
        let socket = candidate.socket(part).map(|socket| local::place_of(&socket));
        if running.iter().all(|(known, _)| *known != socket) && candidate.check(part).await.is_ok() {
            running.push((socket, candidate));
        }
    }
    if running.len() > 1 {
        let options: Vec<String> = running.iter().map(|(_, local)| local.option()).collect();
        return Err(CommandError::usage(format!("several Seawalls are running: add {}", options.join(", or "))));
    }
    Ok(running.first().map(|(_, local)| *local).or(candidates.first()).cloned())
}

async fn exists(path: &Path) -> bool {
    disk::exists(path).await.unwrap_or(false)
}

/// The command line of a `seawall run`.
#[derive(Parser)]
struct Started {
    #[command(flatten)]
    _logging: LoggingArgs,
    #[command(subcommand)]
    command: StartedCommand,
}

#[derive(Subcommand)]
enum StartedCommand {
    Run(RunArgs),
}

/// Each `seawall run` that was started in the working directory, and still runs.
async fn started_here() -> Vec<Local> {
    let mut found = Vec::new();
    for line in task::blocking(command_lines_here).await.unwrap_or_default() {
        let program = line.first().and_then(|program| Path::new(program).file_name()).unwrap_or_default();
        if !program.to_string_lossy().starts_with("seawall") {
            continue;
        }
        let Ok(Started { command: StartedCommand::Run(run), .. }) = Started::try_parse_from(line) else { continue };
        match (run.database_file(), run.config_file()) {
            (Some(database), _) => found.push(Local::at(&directory_beside(database).join(DEFAULT_SOCKET))),
            (None, Some(file)) => found.extend(Local::of_file(file).await),
            // That is the default file, which comes first anyway.
            (None, None) => {}
        }
    }
    found
}

/// Those with a socket in the working directory, or beside a database there.
async fn sockets_here() -> Vec<Local> {
    let entries = disk::list(Path::new(".")).await.unwrap_or_default().into_iter();
    let beside = entries.filter(|entry| entry.is_directory && entry.name.ends_with(DATA_DIR_SUFFIX));
    let mut found = Vec::new();
    for directory in beside.map(|entry| PathBuf::from(entry.name)).chain([PathBuf::new()]) {
        let socket = directory.join(DEFAULT_SOCKET);
        // A directory that this user may not enter has one, too.
        if disk::exists(&socket).await.unwrap_or(true) || exists(&directory.join(NODE_SOCKET)).await {
            found.push(Local::at(&socket));
        }
    }
    found
}

/// Those of the systemd units: each `seawall run`, or else the node, or else each agent.
async fn installed(part: Part) -> Vec<Local> {
    let root = Path::new(INSTALLED);
    let node = if part == Part::Node { vec![root.join("node.yml")] } else { Vec::new() };
    for files in [files_in(&root.join("run")).await, node, files_in(&root.join("agent")).await] {
        let mut found = Vec::new();
        for file in files {
            found.extend(Local::of_file(&file).await);
        }
        if !found.is_empty() {
            return found;
        }
    }
    Vec::new()
}

async fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = disk::list(directory).await.unwrap_or_default().into_iter();
    entries.filter(|entry| entry.name.ends_with(".yml")).map(|entry| directory.join(entry.name)).collect()
}

impl Local {
    fn at(socket: &Path) -> Self {
        let socket = std::path::absolute(socket).unwrap_or_else(|_| socket.to_owned());
        Self { service: Service::Run { socket, has_machines: false }, file: None }
    }

    async fn of_file(file: &Path) -> Result<Self, CommandError> {
        Ok(Self { service: load_service(file, &process_environment).await?, file: Some(file.to_owned()) })
    }

    /// The option that names it.
    fn option(&self) -> String {
        match &self.file {
            Some(file) => format!("--config {}", file.display()),
            None => format!("--socket {}", self.socket(Part::Agent).unwrap_or_default().display()),
        }
    }

    /// Where this part listens. A separate agent only has one socket, and a separate node none.
    pub(super) fn socket(&self, part: Part) -> Option<PathBuf> {
        match &self.service {
            Service::Run { socket, .. } if part == Part::Node => Some(socket.with_file_name(NODE_SOCKET)),
            Service::Run { socket, .. } | Service::Agent { socket } => Some(socket.clone()),
            Service::Node => None,
        }
    }

    /// Checks that this part answers at its socket, if it has one.
    pub(super) async fn check(&self, part: Part) -> Result<(), Absent> {
        let Some(socket) = self.socket(part) else { return Ok(()) };
        let path = socket.clone();
        let checked = task::blocking(move || check_socket(&path)).await;
        checked
            .unwrap_or_else(|error| Err(io::Error::other(error.to_string())))
            .map_err(|cause| Absent { socket, cause })
    }

    /// The nodes of its cluster, and how to call them. A running `seawall run` is called at its socket.
    ///
    /// # Errors
    /// It does not run, and there are no other machines that could be asked instead.
    pub(super) async fn cluster(&self, client: &ClientArgs) -> Result<(Vec<Address>, Client), CommandError> {
        let environment = &process_environment;
        let of = async |nodes: Vec<Address>, config| Ok((nodes.clone(), client.open(&nodes, Some(config)).await?));
        match (&self.service, &self.file) {
            (Service::Node, Some(file)) => {
                let config = ClusterConfig::of_node(load_node_for_calls(file, environment).await?);
                of(config.nodes, config.client).await
            }
            (Service::Agent { .. }, Some(file)) => {
                let config = AgentConfig::load(file, environment).await?;
                of(config.cluster, config.client).await
            }
            (service, file) => match (self.check(Part::Node).await, service, file) {
                (Ok(()), ..) => {
                    let socket = self.socket(Part::Node).unwrap_or_default();
                    Ok((vec![Address::Unix(socket.clone())], Client::through(socket)))
                }
                (Err(absent), Service::Run { has_machines: true, .. }, Some(file)) => {
                    let others = async {
                        let config = load_cluster(file, environment).await?;
                        of(config.nodes, config.client).await
                    };
                    let others: Result<_, CommandError> = others.await;
                    others.map_err(|error| {
                        CommandError::failure(format!("{absent}. The other machines cannot be asked either: {error}"))
                    })
                }
                (Err(absent), ..) => Err(absent.into()),
            },
        }
    }
}

/// Nothing answers at a socket.
#[derive(Debug)]
pub(super) struct Absent {
    socket: PathBuf,
    cause: io::Error,
}

impl Absent {
    /// Whether Seawall is not running, so that it may answer once it has started.
    pub(super) fn is_stopped(&self) -> bool {
        matches!(self.cause.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused)
    }
}

impl std::fmt::Display for Absent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let socket = self.socket.display();
        match self.cause.kind() {
            _ if self.is_stopped() => write!(f, "Seawall is not running here (nothing answers at {socket})"),
            ErrorKind::PermissionDenied => {
                write!(f, "this user may not open {socket}: run this as the user that Seawall runs as, or as root")
            }
            _ => write!(f, "cannot reach Seawall at {socket}: {}", self.cause),
        }
    }
}

impl From<Absent> for CommandError {
    fn from(absent: Absent) -> Self {
        let advice = if absent.is_stopped() { ": start it, or see its log for why it has stopped" } else { "" };
        Self::failure(format!("{absent}{advice}"))
    }
}
