//! `seawall run`: a node and an agent in one process, with the product's own start-up between them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall_agent::{Agent, AgentConfig, Databases};
use seawall_node::run::Files;
use seawall_server::config::NodeConfig;
use seawall_server::node::{Node, NodeParts};
use tokio::sync::Notify;

use crate::stage::prepare_files;

/// How long each part may take to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(20);

/// How far a program has come.
#[derive(Clone, Default)]
pub(super) enum Status {
    #[default]
    Starting,
    /// The application may write to these databases.
    Running(Databases),
    /// It has ended with this message instead.
    Refused(String),
    /// It was asked to stop, and says whether all destinations have everything.
    Stopped { is_backed_up: bool },
}

/// A program, as its operator sees it.
#[derive(Default)]
pub(super) struct Process {
    pub(super) status: Mutex<Status>,
    pub(super) stop: Notify,
}

/// What a program is started with.
pub(super) struct Program {
    pub(super) node: NodeConfig,
    pub(super) parts: NodeParts,
    pub(super) agent: AgentConfig,
    pub(super) has_application: bool,
}

impl Program {
    /// Runs from start to exit.
    pub(super) async fn run(self, process: Arc<Process>) {
        let status = self.live(&process).await.unwrap_or_else(|error| Status::Refused(format!("{error:#}")));
        *process.status.lock() = status;
        // At once: a node that is dropped ends its last tasks in the order of a hash map.
        seawall_host::process::halt("it has ended")
    }

    async fn live(self, process: &Process) -> anyhow::Result<Status> {
        let Self { node, parts, agent: mut config, has_application } = self;
        let destinations = parts.destinations.iter().map(|named| Arc::clone(&named.destination)).collect();
        let is_alone = parts.is_single_machine;
        let node = Node::start(node, parts).await?;
        let starting = async {
            let files =
                if has_application { prepare_files(&node, &config, destinations).await? } else { Files::default() };
            config.claims.restored.clone_from(&files.restored);
            let agent = Agent::start(config).await?;
            files.wait_for_claims(agent.databases()).await?;
            anyhow::Ok(agent)
        };
        let outcome = match Box::pin(starting).await {
            Ok(agent) => {
                *process.status.lock() = Status::Running(agent.databases().clone());
                process.stop.notified().await;
                node.replica().prepare_to_stop();
                let is_shipped = agent.shutdown(DRAIN_TIMEOUT).await.is_empty();
                let is_uploaded = node.upload_everything(UPLOAD_TIMEOUT).await.is_empty();
                Ok(Status::Stopped { is_backed_up: is_shipped && is_uploaded })
            }
            Err(error) => {
                if is_alone {
                    node.upload_everything(UPLOAD_TIMEOUT).await;
                }
                Err(error)
            }
        };
        node.shutdown(DRAIN_TIMEOUT).await;
        outcome
    }
}
