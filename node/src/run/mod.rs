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
mod majority;
mod missing;
mod overlooked;
mod own_files;
mod space;
mod waiting;

use std::collections::BTreeMap;
use std::path::Path;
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
use self::majority::{Authority, wait_for_majority};
pub(crate) use self::overlooked::refuse_renamed_files;
pub(crate) use self::space::warn_when_outgrown;
pub(crate) use self::waiting::explained;
use crate::config::{AgentConfig, DatabaseConfig};

/// What a start waits for while its node starts.
pub(crate) const OWN_DATA: &str =
    "Seawall is loading its own data. If that does not end, check that its disk has space";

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
    /// The configuration file, for the commands that messages name.
    pub config_file: &'a Path,
    /// Whether the configuration lists `machines`.
    pub has_other_machines: bool,
    /// Whether the operator has given `--take-over`.
    pub take_over: bool,
    /// Hears how far restores have come.
    pub progress: &'a dyn Progress,
}

impl StartUp<'_> {
    /// Restores every missing database that has a backup, to its newest state. Among several machines, this waits for
    /// a majority. Only the machine that wrote the databases last goes on without one.
    ///
    /// # Errors
    /// Another machine has a database, or its backups have another name, or a place that may have them does not
    /// answer, or the restore fails.
    pub async fn prepare_files(&self) -> Result<Files, StartError> {
        // This machine's data may be newer than what is at the destinations.
        let machines = if !self.has_other_machines {
            explained(OWN_DATA, self.wait_for_leader()).await;
            GetStatusResponse::default()
        } else if wait_for_majority(self).await == Authority::Majority {
            held::refuse_held(self.agent, self.node, self.take_over).await?
        } else {
            // Nobody can grant a claim, so there is none to wait for.
            return Ok(Files::default());
        };
        refuse_renamed_files(self.node, self.agent).await?;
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
    present: Vec<DatabaseConfig>,
    /// The notes of those that were restored just now, for the agent: the file system may keep none.
    pub restored: BTreeMap<DatabaseName, Note>,
}

impl Files {
    /// Waits until the agent with these `databases` has claimed the files. The application may write to them then.
    ///
    /// # Errors
    /// The cluster refuses a file.
    pub async fn wait_for_claims(&self, databases: &Databases) -> Result<(), StartError> {
        let reason = "its files are being compared with their backups. `seawall status` shows what is in the way";
        explained(reason, claims::wait_for_claims(databases, &self.present)).await
    }

    /// Warns if the `node`, whose data is in `data_dir`, may lack the space for the files that it has no copy of yet.
    pub(crate) async fn check_space(&self, node: &Node, data_dir: &Path) {
        let has_copy = |name| node.replica().database(name).is_some_and(|view| view.head.txid > 0);
        let new = self.present.iter().filter(|file| !has_copy(&file.name)).map(|file| file.path.clone());
        space::warn_before_first_copy(node.replica(), data_dir, new.collect()).await;
    }
}
