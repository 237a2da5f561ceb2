//! `seawall node`.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures::future::{Either, select};
use seawall_host::{process, task};
use seawall_replica::store::sled_kv::SledKv;
use seawall_server::http::Metrics;
use seawall_server::node::{Node, NodeParts, NodeSizes};
use seawall_server::security::check_node;

use super::check::print_checked;
use super::error::CommandError;
use super::set_aside::set_aside;
use super::used_destinations;
use crate::config::{NodeConfig, fixed, load_node, process_environment};
use crate::live_settings::LiveSettings;
use crate::page::pages;
use crate::reconfigure::keep_tokens;
use crate::reload::reload_during;

/// How long a stopping leader may take to transfer leadership.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Run a replicator node.
#[derive(Args)]
pub(super) struct NodeArgs {
    /// The configuration file.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Write the audit log to this file, as one JSON object per line [default: the normal log, with the target
    /// `audit`]. The file can be moved away at any time: the next line starts a new one.
    #[arg(long, value_name = "FILE")]
    audit_log: Option<PathBuf>,
    /// Check the configuration and exit, without starting or contacting anything.
    #[arg(long)]
    check: bool,
}

/// How many descriptors a node needs in addition to its connections: for its log, images and destinations.
const OTHER_FILES: u64 = 512;
/// `listen` and `http` may have that many connections each.
const SERVERS: u64 = 2;

/// Connections need descriptors. Accepts no more connections than there are descriptors for, or there would be none for
/// the log.
fn fit_connections(config: &mut NodeConfig) {
    let limits = &mut config.security.limits;
    let wanted = SERVERS * limits.connections as u64 + OTHER_FILES;
    let Some(allowed) = process::raise_open_files().filter(|allowed| *allowed < wanted) else { return };
    let fits = usize::try_from(allowed.saturating_sub(OTHER_FILES) / SERVERS).unwrap_or(usize::MAX).max(1);
    limits.connections = fits;
    limits.connections_waiting = limits.connections_waiting.min(fits);
    tracing::warn!(
        allowed,
        wanted,
        connections = fits,
        "the limit of open files is too low for limits.connections, so fewer connections are accepted: raise it \
         (LimitNOFILE, ulimit -n)"
    );
}

/// Starts the node of this process. `config` was read from `file`. On a single machine, it sets damaged data aside, and
/// starts with an empty data directory. `socket` is [`NodeParts::socket`].
pub(super) async fn start(
    mut config: NodeConfig,
    file: &Path,
    sizes: NodeSizes,
    is_single_machine: bool,
    socket: Option<PathBuf>,
) -> Result<Node, CommandError> {
    let metrics = Metrics::install().map_err(|error| CommandError::failure(error.to_string()))?;
    fit_connections(&mut config);
    let mut may_begin_anew = is_single_machine;
    loop {
        let parts = NodeParts::new(&config, SledKv::opener());
        let mut parts = parts.map_err(|error| CommandError::failure(error.to_string()))?;
        let marked = used_destinations::mark(&config, &parts.destinations).await;
        marked.map_err(|error| CommandError::failure(format!("cannot use the data directory: {error}")))?;
        (parts.metrics, parts.pages) = (Some(metrics.clone()), Some(pages(&config, file)));
        (parts.sizes, parts.is_single_machine, parts.socket) = (sizes.clone(), is_single_machine, socket.clone());
        let error = match Node::start(config.clone(), parts).await {
            Ok(node) => return Ok(node),
            Err(error) => error,
        };
        let Some(damage) = error.damage().filter(|_| may_begin_anew) else {
            return Err(CommandError::failure(error.to_string()));
        };
        set_aside(&config.data_dir, &damage).await?;
        may_begin_anew = false;
    }
}

impl NodeArgs {
    /// The file for the audit log, if it has one.
    pub(super) fn audit_log(&self) -> Option<&Path> {
        self.audit_log.as_deref().filter(|_| !self.check)
    }

    pub(super) async fn run(self) -> Result<(), CommandError> {
        let config = load_node(&self.config, &process_environment).await;
        if self.check {
            let check = async |config: &NodeConfig| check_node(&config.cluster_name, &config.security).await;
            return print_checked(&self.config, config, check).await;
        }
        let config = config?;
        // Listen from the start: SIGHUP ends a program that does not listen, and SIGTERM does not end the first process
        // of a container unless it does.
        let hang_ups = process::hang_ups();
        let mut termination = pin!(process::termination());
        let node = match select(
            pin!(start(config.clone(), &self.config, NodeSizes::default(), false, None)),
            termination.as_mut(),
        )
        .await
        {
            Either::Left((node, _)) => node?,
            Either::Right(((), _)) => return Ok(()),
        };
        tracing::info!(id = config.id, address = %node.address(), "started");
        let (access, quotas) = (Arc::clone(node.access()), Arc::clone(node.quotas()));
        let _tokens = task::spawn_owned(keep_tokens(self.config.clone(), config.clone(), access, quotas));
        let mut settings = LiveSettings::start(&node, config);
        let reload = async || {
            let new = load_node(&self.config, &process_environment).await?;
            let opened = settings.open(&new).map_err(|error| CommandError::usage(error.to_string()))?;
            settings.apply(&new, opened);
            Ok::<_, CommandError>(fixed::of_node(settings.config(), &new))
        };
        reload_during(termination, &hang_ups, reload).await;
        drop(settings);
        tracing::info!("transferring leadership, then stopping");
        node.shutdown(DRAIN_TIMEOUT).await;
        Ok(())
    }
}
