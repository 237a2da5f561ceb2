//! Which cluster a command calls, and how its status is printed.

use std::time::Duration;

use super::local::{LocalArgs, Part, not_found};
use clap::Args;
use futures::TryStreamExt;
use schemars::JsonSchema;
use seawall_history::GenerationId;
use seawall_host::net::{Address, Channel, ChannelOptions};
use seawall_host::time::{self, UnixMillis};
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::node_name::NodeName;
use seawall_proto::v1::restore_client::RestoreClient;
use seawall_proto::v1::{DatabaseStatus, DestinationStatus, ListBackupsRequest, NodeStatus, VerificationResult};
use seawall_server::restore::show_time;
use serde::Serialize;

use super::agent_view::AgentView;
use super::client_args::{Client, ClientArgs};
use super::error::CommandError;
use super::holdings_view::HoldingsView;
use crate::config::{machine, process_environment};

/// How long a node may take to list its destinations.
const BACKUPS_TIMEOUT: Duration = Duration::from_secs(30);

/// The variable with nodes, separated by commas, for all commands.
const CLUSTER_VARIABLE: &str = "SEAWALL_CLUSTER";

/// Which cluster.
#[derive(Args)]
pub(super) struct ClusterArgs {
    #[command(flatten)]
    pub(super) local: LocalArgs,
    /// Ask these machines instead, with their ports unless those are 7400; one that answers is enough [default:
    /// $SEAWALL_CLUSTER, or those of the client.yml].
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = node_address, conflicts_with_all = ["config", "socket"])]
    cluster: Vec<Address>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// The address of a node. As in `machines`, the port may be left out.
fn node_address(text: &str) -> Result<Address, String> {
    text.parse::<Address>().or_else(|error| machine(text).map_err(|_| error.to_string()))
}

impl ClusterArgs {
    /// The nodes that the command line, the environment or a client.yml names.
    async fn named(&self) -> Result<Vec<Address>, CommandError> {
        if !self.cluster.is_empty() || self.local.is_given() {
            return Ok(self.cluster.clone());
        }
        let Some(text) = process_environment(CLUSTER_VARIABLE) else { return self.client.cluster().await };
        let nodes: Result<Vec<Address>, _> = text.split(',').map(|node| node_address(node.trim())).collect();
        nodes.map_err(|error| CommandError::usage(format!("{CLUSTER_VARIABLE}: {error}")))
    }

    /// The named nodes, or else those of the Seawall on this machine, and how to call them.
    pub(super) async fn open(&self) -> Result<(Vec<Address>, Client), CommandError> {
        let named = self.named().await?;
        if !named.is_empty() {
            let client = self.client.open(&named, None).await?;
            return Ok((named, client));
        }
        let local = self.local.find(Part::Node).await?;
        let otherwise = "For a cluster on other machines, use --cluster HOST:PORT, or set SEAWALL_CLUSTER";
        local.ok_or_else(|| not_found(otherwise))?.cluster(&self.client).await
    }
}

/// The databases that only the cluster's destinations have, and why there may be more, from the first node that answers.
pub(super) async fn backups_of(nodes: &[Address], options: &ChannelOptions) -> (Vec<DatabaseName>, Vec<String>) {
    let mut failures = Vec::new();
    for address in nodes {
        let ask = async {
            let mut client = RestoreClient::new(Channel::new(address, options.clone()));
            client.list_backups(ListBackupsRequest {}).await?.into_inner().try_collect::<Vec<_>>().await
        };
        match time::timeout(BACKUPS_TIMEOUT, ask).await {
            Ok(Ok(messages)) => {
                let names = messages.iter().flat_map(|message| &message.databases);
                let unreachable = messages.iter().flat_map(|message| &message.unreachable);
                return (
                    names.filter_map(|name| name.parse().ok()).collect(),
                    unreachable.map(|(name, cause)| format!("destination {name}: {cause}")).collect(),
                );
            }
            Ok(Err(status)) => failures.push(format!("{address}: {}", status.message())),
            Err(time::Elapsed) => failures.push(format!("{address}: no answer within {BACKUPS_TIMEOUT:?}")),
        }
    }
    (Vec::new(), failures)
}

/// A node, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct NodeView {
    pub(super) id: u64,
    pub(super) address: String,
    pub(super) role: String,
    pub(super) term: u64,
    pub(super) applied: u64,
    pub(super) reachable: bool,
    pub(super) disk_free_bytes: u64,
    pub(super) disk_reserve_bytes: u64,
    /// The version of its program; `None` if it does not answer.
    pub(super) version: Option<String>,
    /// What it has on its disk; `None` without --details, or if it does not answer the leader.
    pub(super) holdings: Option<HoldingsView>,
}

impl NodeView {
    pub(super) fn name(&self) -> NodeName<'_> {
        NodeName::new(self.id, &self.address)
    }
}

impl From<NodeStatus> for NodeView {
    fn from(node: NodeStatus) -> Self {
        let NodeStatus { id, address, role, term, applied, reachable, disk_free, disk_reserve, version, .. } = node;
        let version = Some(version).filter(|version| !version.is_empty());
        let (disk_free_bytes, disk_reserve_bytes) = (disk_free, disk_reserve);
        Self {
            id,
            address,
            role,
            term,
            applied,
            reachable,
            disk_free_bytes,
            disk_reserve_bytes,
            version,
            holdings: None,
        }
    }
}

/// A database, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct DatabaseView {
    pub(super) name: String,
    /// The generation that committed the newest transaction; `None` if there is none.
    pub(super) generation: Option<String>,
    pub(super) epoch: u64,
    pub(super) txid: u64,
    pub(super) checksum: String,
    /// When the newest transaction was committed; `None` if there is none.
    pub(super) time: Option<String>,
    pub(super) agent: AgentView,
    /// When it will be removed; `None` if it will not be.
    pub(super) removal: Option<String>,
    pub(super) destinations: Vec<DestinationView>,
}

impl From<DatabaseStatus> for DatabaseView {
    fn from(database: DatabaseStatus) -> Self {
        let head = database.head.unwrap_or_default();
        Self {
            agent: AgentView::new(&database.agent, database.agent_status),
            name: database.name,
            generation: (database.generation != 0).then(|| GenerationId(database.generation).to_string()),
            epoch: database.epoch,
            txid: head.txid,
            checksum: Checksum(head.checksum).to_string(),
            time: (head.txid > 0).then(|| show_time(UnixMillis(head.commit_time_ms))),
            removal: (database.removal_ms != 0).then(|| show_time(UnixMillis(database.removal_ms))),
            destinations: database.destinations.into_iter().map(Into::into).collect(),
        }
    }
}

/// A database at a destination, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct DestinationView {
    pub(super) name: String,
    pub(super) state: String,
    pub(super) watermark: u64,
    pub(super) lag_txids: u64,
    pub(super) lag_seconds: f64,
    /// All that the application had committed this long ago is there; `None` without evidence.
    pub(super) proven_seconds_ago: Option<f64>,
    /// The first and the last moment that can be restored from there. `seawall history` shows what lies between.
    pub(super) restorable_from: Option<String>,
    pub(super) restorable_to: Option<String>,
    pub(super) last_error: Option<String>,
    /// When an upload last succeeded under the current leader.
    pub(super) last_success: Option<String>,
    /// How many bytes of the log are kept for it.
    pub(super) backlog_bytes: u64,
    /// The result of the last verification; `None` before the first.
    pub(super) verification: Option<VerificationView>,
}

/// What a verification found, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct VerificationView {
    /// When it ended.
    pub(super) time: String,
    /// The newest state that was rebuilt and verified; `None` if there is none.
    pub(super) txid: Option<u64>,
    /// Whether no problem remains.
    pub(super) ok: bool,
    /// The problem that remains.
    pub(super) problem: Option<String>,
    /// Damaged objects that could not be replaced.
    pub(super) damaged_objects: u64,
    /// Objects that were replaced so far.
    pub(super) healed_objects: u64,
    /// Transactions that can no longer be restored one by one, there or anywhere else.
    pub(super) lost_transactions: u64,
}

impl From<VerificationResult> for VerificationView {
    fn from(found: VerificationResult) -> Self {
        Self {
            time: show_time(UnixMillis(found.time_ms)),
            txid: (found.txid > 0).then_some(found.txid),
            ok: found.problems == 0,
            problem: (found.problems > 0).then_some(found.text),
            damaged_objects: found.damaged,
            healed_objects: found.healed,
            lost_transactions: found.lost_transactions,
        }
    }
}

impl From<DestinationStatus> for DestinationView {
    fn from(destination: DestinationStatus) -> Self {
        let time = |milliseconds: i64| (milliseconds != 0).then(|| show_time(UnixMillis(milliseconds)));
        Self {
            name: destination.name,
            state: destination.state,
            watermark: destination.watermark,
            lag_txids: destination.lag_txids,
            lag_seconds: destination.lag_seconds,
            proven_seconds_ago: destination.proven_ms_ago.map(|ago| ago as f64 / 1000.0),
            restorable_from: time(destination.oldest_ms),
            restorable_to: time(destination.newest_ms),
            last_error: Some(destination.last_error).filter(|error| !error.is_empty()),
            last_success: time(destination.last_success_ms),
            backlog_bytes: destination.backlog_bytes,
            verification: destination.verification.map(Into::into),
        }
    }
}

/// Lays rows out in columns; the first row is the heading.
pub(super) fn table(rows: &[Vec<String>]) -> Vec<String> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or_default();
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max();
    let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or_default()).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_the_port_of_machines_unless_it_names_one() {
        for (text, expected) in [("127.0.0.1", "127.0.0.1:7400"), ("a:1", "a:1"), ("unix:/a.sock", "unix:/a.sock")] {
            assert_eq!(node_address(text).unwrap().to_string(), expected);
        }
    }
}
