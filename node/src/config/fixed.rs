//! The keys whose changes only take effect at the next start. Pure.
//!
//! All fields are named, so that nobody forgets a new one.

use seawall_server::config::NodeConfig;
use seawall_server::security::NodeSecurity;

use super::{AgentConfig, RunConfig};

/// Those that differ between two versions of a `node.yml`.
pub fn of_node(old: &NodeConfig, new: &NodeConfig) -> Vec<&'static str> {
    let NodeConfig {
        id,
        data_dir,
        listen,
        http,
        cluster_name,
        members,
        follows_lists: _,
        witness,
        takeover,
        disk,
        destinations: _,
        security: NodeSecurity { tls, insecure, tokens: _, http_tls, limits },
        quotas: _,
        alerts: _,
    } = new;
    changed([
        ("node.id", *id != old.id),
        ("node.data-dir", *data_dir != old.data_dir),
        ("node.listen", *listen != old.listen),
        ("node.http", *http != old.http || *http_tls != old.security.http_tls),
        ("node.witness", *witness != old.witness),
        ("cluster.name", *cluster_name != old.cluster_name),
        ("cluster.nodes", *members != old.members),
        ("takeover", *takeover != old.takeover),
        ("disk", *disk != old.disk),
        ("tls", *tls != old.security.tls),
        ("insecure", *insecure != old.security.insecure),
        ("limits", *limits != old.security.limits),
    ])
}

/// Those that differ between two versions of a `seawall.yml`.
pub fn of_run(old: &RunConfig, new: &RunConfig) -> Vec<&'static str> {
    let RunConfig { node, agent, machines: _, on_takeover, ignored: _ } = new;
    let listed = |config: &RunConfig| {
        config.machines.as_ref().map(|machines| (machines.addresses.clone(), machines.witness.clone()))
    };
    let secret = |config: &RunConfig| config.machines.as_ref().and_then(|machines| machines.secret.clone());
    changed([
        ("machines", listed(new) != listed(old)),
        ("secret", secret(new) != secret(old)),
        ("data-dir", node.data_dir != old.node.data_dir),
        ("socket", agent.socket != old.agent.socket),
        ("http", node.http != old.node.http),
        ("takeover", node.takeover != old.node.takeover),
        ("on-takeover", *on_takeover != old.on_takeover),
        ("disk", node.disk != old.node.disk),
        ("wal-limit", agent.wal_limit != old.agent.wal_limit),
        ("turn-on-wal", agent.turn_on_wal != old.agent.turn_on_wal),
        ("keep-open", agent.keep_open != old.agent.keep_open),
    ])
}

/// Those that differ between two versions of an `agent.yml`.
pub fn of_agent(old: &AgentConfig, new: &AgentConfig) -> Vec<&'static str> {
    let AgentConfig { cluster, socket, http, wal_limit, turn_on_wal, keep_open: _, databases: _, searches: _, client } =
        new;
    changed([
        ("cluster", *cluster != old.cluster),
        ("socket", *socket != old.socket),
        ("http", *http != old.http),
        ("wal-limit", *wal_limit != old.wal_limit),
        ("turn-on-wal", *turn_on_wal != old.turn_on_wal),
        ("tls", client.security.is_some() != old.client.security.is_some()),
        ("insecure", client.insecure != old.client.insecure),
    ])
}

fn changed<const COUNT: usize>(keys: [(&'static str, bool); COUNT]) -> Vec<&'static str> {
    keys.into_iter().filter_map(|(key, is_changed)| is_changed.then_some(key)).collect()
}
