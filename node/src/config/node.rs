//! `node.yml`.

use std::io::ErrorKind;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use seawall_destination::Windows;
use seawall_host::disk;
use seawall_host::net::Address;
use seawall_server::config::{MemberConfig, NodeConfig};
use serde::Deserialize;
use serde_saphyr::Spanned;

use super::alerts::RawAlerts;
use super::destination::{RawDestination, parse_destinations};
use super::disk::{RawDisk, parse_disk};
use super::document::{ConfigError, Document, Environment, Raw, line};
use super::limits::RawLimits;
use super::quotas::{RawQuota, parse_quotas};
use super::security::{RawNodeSecurity, RawTls, RawToken, flag, present};
use super::written::Written;

/// The largest configuration file, in bytes.
pub(super) const MAX_FILE_BYTES: usize = 1 << 20;
/// With fewer nodes that keep databases, losing one of them loses them all.
pub(super) const WITNESS_HELPS: usize = 2;

/// Reads the `node.yml` at `file`.
///
/// # Errors
/// [`ConfigError`] with file, line and advice.
pub async fn load_node(file: &Path, environment: Environment<'_>) -> Result<NodeConfig, ConfigError> {
    parse_node(file, &read(file).await?, environment)
}

/// Parses the text of the `node.yml` at `file`, whose directory relative paths start from.
///
/// # Errors
/// [`ConfigError`] with file, line and advice.
pub fn parse_node(file: &Path, text: &str, environment: Environment<'_>) -> Result<NodeConfig, ConfigError> {
    let document = Document::new(file, environment);
    let raw = document.parse(text)?;
    of_raw(document, raw)
}

/// Reads what it takes to call the nodes of the `node.yml` at `file`. It leaves out destinations, tokens, quotas and
/// alerts, because a shell seldom has their environment variables.
///
/// # Errors
/// [`ConfigError`] with file, line and advice.
pub async fn load_node_for_calls(file: &Path, environment: Environment<'_>) -> Result<NodeConfig, ConfigError> {
    let document = Document::new(file, environment);
    let raw = document.parse(&read(file).await?)?;
    let alerts = RawAlerts::default();
    of_raw(document, RawNodeFile { destinations: Vec::new(), tokens: None, quotas: Vec::new(), alerts, ..raw })
}

fn of_raw(document: Document<'_>, raw: RawNodeFile) -> Result<NodeConfig, ConfigError> {
    let id = parse_id(&document, "node.id", &raw.node.id)?;
    let members = parse_members(&document, &raw.cluster)?;
    if !members.iter().any(|member| member.id == id) {
        let known: Vec<String> = members.iter().map(|member| member.id.to_string()).collect();
        let problem = format!("node.id: {id} is not in cluster.nodes ({})", known.join(", "));
        return Err(document.at(line(&raw.node.id), problem));
    }
    let listen: Address = document.value("node.listen", &raw.node.listen)?;
    if let Some(other) = members.iter().find(|member| member.id != id && member.address == listen) {
        let problem = format!("node.listen: {listen} is the address of node {}", other.id);
        return Err(document.at(line(&raw.node.listen), problem));
    }
    let http = match &raw.node.http {
        None => None,
        Some(http) => {
            let address: Address = document.value("node.http", http)?;
            if address == listen {
                return Err(document
                    .at(line(http), format!("node.http: {address} is already used by node.listen: use another port")));
            }
            Some(address)
        }
    };
    let cluster_name = document.text(&raw.cluster.name)?;
    if cluster_name.is_empty() || cluster_name.len() > 100 {
        return Err(document.at(line(&raw.cluster.name), "cluster.name: must have 1 to 100 bytes"));
    }
    let raw_members = raw.cluster.nodes.iter().map(|raw| &*raw.address).zip(members.iter().map(|it| &it.address));
    let security = RawNodeSecurity {
        listen: (&raw.node.listen, &listen),
        http: raw.node.http.as_deref().zip(http.as_ref()),
        http_insecure: raw.node.http_insecure.as_deref(),
        members: raw_members.collect(),
        tls: raw.tls.as_ref(),
        tokens: raw.tokens.as_ref(),
        insecure: raw.insecure.as_deref(),
        limits: &raw.limits,
    };
    let security = security.parse(&document)?;
    let data_dir = document.path("node.data-dir", &raw.node.data_dir)?;
    let witness = flag(&document, "node.witness", raw.node.witness.as_deref())?;
    if let Some(raw) = raw.node.witness.as_deref().filter(|_| witness && members.len() <= WITNESS_HELPS) {
        let problem = format!(
            "node.witness: a witness only helps {WITNESS_HELPS} or more other nodes: list them in cluster.nodes"
        );
        return Err(document.at(line(raw), problem));
    }
    let disk = parse_disk(&document, &raw.disk)?;
    let destinations = parse_destinations(&document, &raw.destinations, &Windows::default())?;
    let quotas = parse_quotas(&document, &raw.quotas, &security.tokens)?;
    Ok(NodeConfig {
        id,
        data_dir,
        listen,
        http,
        cluster_name,
        members,
        follows_lists: false,
        witness,
        takeover: raw.takeover.as_deref().map(|raw| document.value("takeover", raw)).transpose()?,
        disk,
        destinations,
        security,
        quotas,
        alerts: raw.alerts.parse(&document)?,
    })
}

/// Reads the text of a configuration file.
pub(super) async fn read(file: &Path) -> Result<String, ConfigError> {
    let unreadable = |cause: String| ConfigError::Unreadable { file: file.to_owned(), cause };
    let bytes = disk::read_file(file, MAX_FILE_BYTES).await.map_err(|error| match error.kind() {
        ErrorKind::NotFound => unreadable("there is no such file".to_owned()),
        ErrorKind::PermissionDenied => unreadable("the user that runs this may not read it".to_owned()),
        _ => unreadable(error.to_string()),
    })?;
    String::from_utf8(bytes.into()).map_err(|_| unreadable("it is not UTF-8 text".to_owned()))
}

fn parse_id(document: &Document<'_>, key: &str, raw: &Raw) -> Result<u64, ConfigError> {
    match document.text(raw)?.parse() {
        Ok(id) if id >= 1 => Ok(id),
        _ => Err(document.at(line(raw), format!("{key}: `{}` is not a whole number of at least 1", raw.value))),
    }
}

fn parse_members(document: &Document<'_>, raw: &RawCluster) -> Result<Vec<MemberConfig>, ConfigError> {
    let mut members: Vec<MemberConfig> = Vec::new();
    for raw in &raw.nodes {
        let id = parse_id(document, "cluster.nodes.id", &raw.id)?;
        let address: Address = document.value("cluster.nodes.address", &raw.address)?;
        if members.iter().any(|member| member.id == id) {
            return Err(document.at(line(&raw.id), format!("cluster.nodes: the id {id} is used twice")));
        }
        if let Some(other) = members.iter().find(|member| member.address == address) {
            let problem = format!("cluster.nodes: {address} is already the address of node {}", other.id);
            return Err(document.at(line(&raw.address), problem));
        }
        members.push(MemberConfig { id, address });
    }
    Ok(members)
}

// ---- the format of the file

/// SIGHUP reloads `destinations` and `alerts`; changes to `tokens` and `quotas` apply at once.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawNodeFile {
    /// This node.
    node: RawNode,
    /// The cluster that it belongs to.
    cluster: RawCluster,
    /// How much disk space its data may use. Use the same values on every node: the leader goes by what a majority has
    /// free.
    #[serde(default)]
    disk: RawDisk,
    /// Where backups go; the same on every node. Default: none.
    #[serde(default)]
    destinations: Vec<RawDestination>,
    /// `auto`: another cluster may take the databases over at the destinations, as a new container does. `manual`: it
    /// needs `--take-over`. Default: `auto` for one node, otherwise `manual`.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("enum" = ["auto", "manual"]))]
    takeover: Option<Written<String>>,
    /// Whom to tell what needs attention; the same on every node; see docs/alerts.md.
    #[serde(default)]
    alerts: RawAlerts,
    /// PEM files with this node's certificate, its private key, the CA certificates that it trusts and, optionally,
    /// their revocation list; see docs/nodes/certificates.md. Default: none (loopback addresses only).
    #[serde(default, deserialize_with = "present")]
    tls: Option<RawTls>,
    /// For agents and clients; only with `tls`. Default: none: only nodes may connect.
    #[serde(default, deserialize_with = "present")]
    #[schemars(with = "Vec<RawToken>")]
    tokens: Option<Spanned<Option<Vec<RawToken>>>>,
    /// Limits for databases; the same on every node. Default: none.
    #[serde(default)]
    quotas: Vec<RawQuota>,
    /// `true`: plain text, open to anyone who can reach `node.listen`; only without `tls`.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = false))]
    insecure: Option<Written<bool>>,
    /// What clients may use, most of it before they are authenticated.
    #[serde(default)]
    limits: RawLimits,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct RawNode {
    /// Its id in `cluster.nodes`.
    id: Written<NonZeroU64>,
    /// Its own data directory.
    data_dir: Written<PathBuf>,
    /// `HOST:PORT` for agents, peers and operators, such as `0.0.0.0:7400`.
    listen: Written<Address>,
    /// `HOST:PORT` for the status page and docs/metrics.md; over TLS, except on loopback. Default: not served.
    http: Option<Written<Address>>,
    /// `true`: anyone may read `http` in plain text, on any address.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = false))]
    http_insecure: Option<Written<bool>>,
    /// `true`: it keeps no databases; see docs/machines.md#a-small-third-machine.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = false))]
    witness: Option<Written<bool>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct RawCluster {
    /// Up to 100 bytes, the same on every node.
    name: Written<String>,
    /// All nodes, the same on each; only used at the first start.
    nodes: Vec<RawMember>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct RawMember {
    /// The node's id, a number from 1.
    id: Written<NonZeroU64>,
    /// `HOST:PORT` where agents and peers reach it.
    address: Written<Address>,
}
