//! A node's configuration, wherever it comes from.

use std::path::PathBuf;
use std::time::Duration;

use seawall_destination::{DestinationConfig, Secret};
pub use seawall_history::Takeover;
use seawall_host::net::Address;

use crate::security::NodeSecurity;
use crate::service::quota::Quota;

/// The configuration of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// Its label in the cluster, from 1.
    pub id: u64,
    /// Where it keeps its data.
    pub data_dir: PathBuf,
    /// Where it listens for agents, peers and operators.
    pub listen: Address,
    /// Where it serves metrics and health, if anywhere.
    pub http: Option<Address>,
    /// The name of the cluster.
    pub cluster_name: String,
    /// Every node of the cluster, this one included, in the order of the file.
    pub members: Vec<MemberConfig>,
    /// Whether the membership follows this list: the leader admits the nodes on it, and nobody adds or removes nodes by
    /// hand.
    pub follows_lists: bool,
    /// Whether it is a witness: it votes and keeps the log, but no databases.
    pub witness: bool,
    /// Whether another cluster may take its databases over; `None` for [the default](Takeover::default_for).
    pub takeover: Option<Takeover>,
    /// How much disk space its data may take.
    pub disk: DiskConfig,
    /// Where the cluster uploads to.
    pub destinations: Vec<DestinationConfig>,
    /// Who may call it.
    pub security: NodeSecurity,
    /// Limits on the size, number and rate of databases.
    pub quotas: Vec<Quota>,
    /// Whom the program that runs the node tells what needs attention.
    pub alerts: AlertsConfig,
}

/// Whom to tell what needs attention, and when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertsConfig {
    /// The URLs that each alert is posted to.
    pub webhooks: Vec<Secret>,
    /// The URLs that are called again and again while all is well.
    pub heartbeats: Vec<Secret>,
    /// How long a problem must last before it is told, and for how long it must be gone before that is.
    pub after: Duration,
    /// How often a problem that lasts is told again; `None` for never.
    pub reminder_interval: Option<Duration>,
}

impl Default for AlertsConfig {
    fn default() -> Self {
        Self {
            webhooks: Vec::new(),
            heartbeats: Vec::new(),
            after: Duration::from_mins(2),
            reminder_interval: Some(Duration::from_hours(24)),
        }
    }
}

/// One node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberConfig {
    /// Its label, from 1.
    pub id: u64,
    /// Where agents and peers reach it.
    pub address: Address,
}

/// How much disk space a node's data may take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskConfig {
    /// Limit of the whole data directory, in bytes; `None`: the size of the file system.
    pub budget: Option<u64>,
    /// Bytes kept free, both of the budget and on the file system, for work in progress and the node's own log. With
    /// less free space than this, appends are refused. `None`: a twentieth of the budget, within bounds.
    pub reserve: Option<u64>,
    /// Percentage of the budget that the log may take for lagging destinations.
    pub destination_share: u8,
}

impl Default for DiskConfig {
    fn default() -> Self {
        Self { budget: None, reserve: None, destination_share: 25 }
    }
}
