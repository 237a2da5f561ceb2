//! The cluster that a node's configuration describes, for commands.

use std::path::Path;

use seawall_host::net::Address;
use seawall_server::security::ClientSecurity;

use super::NodeConfig;
use super::document::{ConfigError, Environment};
use super::machines::Machines;
use super::node::{parse_node, read};
use super::run::{Keys, RunConfig};
use super::security::ClientConfig;

/// A cluster, as the configuration of one of its nodes describes it.
pub struct ClusterConfig {
    /// Where its nodes are.
    pub nodes: Vec<Address>,
    /// How programs on the node's machine call them.
    pub client: ClientConfig,
    /// The node itself. With `machines`, [`Machines::join`] makes it one of them.
    pub node: NodeConfig,
    /// The machines that a `seawall.yml` lists.
    pub machines: Option<Machines>,
}

/// Reads a `node.yml`, or a file for `seawall run`.
///
/// # Errors
/// [`ConfigError`] with file, line and advice.
pub async fn load_cluster(file: &Path, environment: Environment<'_>) -> Result<ClusterConfig, ConfigError> {
    let text = read(file).await?;
    if Keys::of(&text).are_for_run() {
        let RunConfig { node, agent, machines, .. } = RunConfig::of_text(file, &text, environment)?;
        return Ok(ClusterConfig { nodes: agent.cluster, client: agent.client, node, machines });
    }
    Ok(ClusterConfig::of_node(parse_node(file, &text, environment)?))
}

impl ClusterConfig {
    /// The cluster of a separate node.
    pub fn of_node(node: NodeConfig) -> Self {
        // Whoever has the node's certificate may read everything that the node holds.
        let security = node.security.tls.clone().map(|tls| ClientSecurity { tls, token: None });
        let client = ClientConfig { cluster: Vec::new(), insecure: node.security.insecure, security };
        let nodes = node.members.iter().map(|member| member.address.clone()).collect();
        Self { nodes, client, node, machines: None }
    }
}
