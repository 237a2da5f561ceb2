//! What `seawall run` does between the start of its node and that of the application. The simulator runs this too.
//!
//! 1. [`StartUp::prepare_files`] restores the databases that are missing, and takes them over.
//! 2. The caller starts the agent, with the notes of those files.
//! 3. [`Files::wait_for_claims`] waits until the cluster has accepted each file.

mod ask;
mod blank;
mod claims;
mod former_file;
mod found_before;
mod held;
mod missing;
mod overlooked;

use std::collections::BTreeMap;
use std::sync::Arc;

use seawall_agent::Databases;
use seawall_destination::Destination;
use seawall_history::Note;
use seawall_host::net::ChannelOptions;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::GetStatusResponse;
use seawall_server::node::Node;
use seawall_server::restore::Progress;

pub(crate) use self::blank::followed;
use crate::config::AgentConfig;

/// Why the application must not start, and what to do.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct StartError(String);

/// A machine whose node runs, and whose application is to start.
pub struct StartUp<'a> {
    /// Its node.
    pub node: &'a Node,
    /// Its databases, and the nodes that its agent will ship to.
    pub agent: &'a AgentConfig,
    /// How to call those nodes.
    pub channel: ChannelOptions,
    /// The node's destinations, opened for reading. A restore prefers the earlier ones.
    pub destinations: Vec<Arc<dyn Destination>>,
    /// Whether the configuration lists `machines`.
    pub has_other_machines: bool,
    /// Whether the operator has given `--take-over`.
    pub take_over: bool,
    /// Hears how far restores have come.
    pub progress: &'a dyn Progress,
}

impl StartUp<'_> {
    /// Restores every missing database that has a backup, to its newest state.
    ///
    /// # Errors
    /// Another machine has a database, or a place that may have its backup does not answer, or the restore fails.
    pub async fn prepare_files(&self) -> Result<Files, StartError> {
        // This machine's data may be newer than what is at the destinations.
        self.wait_for_leader().await;
        let machines = if self.has_other_machines {
            held::refuse_held(self.agent, self.node, self.take_over).await?
        } else {
            GetStatusResponse::default()
        };
        missing::restore_missing(self, &machines).await
    }

    async fn wait_for_leader(&self) {
        let (replica, mut seen) = (self.node.replica(), 0);
        while replica.leadership().leader_address.is_none() {
            seen = replica.raft_status_changed(seen).await;
        }
    }
}

/// The files that the application will find.
#[derive(Debug, Default)]
pub struct Files {
    /// The databases that have one, and are listed or have a history.
    present: Vec<DatabaseName>,
    /// The notes of those that were restored just now, for the agent: the file system may keep none.
    pub restored: BTreeMap<DatabaseName, Note>,
}

impl Files {
    /// Waits until the agent with these `databases` has claimed the files. The application may write to them then.
    ///
    /// # Errors
    /// The cluster refuses a file.
    pub async fn wait_for_claims(&self, databases: &Databases) -> Result<(), StartError> {
        claims::wait_for_claims(databases, &self.present).await
    }
}
