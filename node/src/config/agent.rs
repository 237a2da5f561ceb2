//! `agent.yml`.

use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use seawall_agent::{AgentSizes, Search};
use seawall_host::net::Address;
use seawall_proto::database_name::DatabaseName;
use seawall_server::security::ClientSecurity;
use serde::Deserialize;
use serde_saphyr::Spanned;

use super::databases::{DatabaseConfig, RawDatabases, parse_databases};
use super::disk::bytes;
use super::document::{ConfigError, Document, Environment, Raw, line};
use super::node::read;
use super::security::{ClientConfig, RawClientSecurity, RawTls, flag, parse_cluster, present};
use super::size::show;
use super::written::{Size, Written};

/// The default path of the agent's socket for `seawall sync`.
pub const DEFAULT_SOCKET: &str = "agent.sock";
/// Four times the length at which SQLite checkpoints a WAL by default.
pub(super) const MIN_WAL_LIMIT: u64 = 16 << 20;

/// The configuration of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentConfig {
    /// The cluster's nodes. The agent finds the leader through any of them.
    pub cluster: Vec<Address>,
    /// Where it listens for `seawall sync`.
    pub socket: PathBuf,
    /// Where it serves its metrics and its health; `None` if it does not.
    pub http: Option<Address>,
    /// The size up to which a database's WAL grows to keep each transaction, in bytes.
    pub wal_limit: u64,
    /// Whether it turns WAL mode on.
    pub turn_on_wal: bool,
    /// Whether it may keep databases open. Only with an application of `seawall run`.
    pub keep_open: bool,
    /// The databases that it captures.
    pub databases: Vec<DatabaseConfig>,
    /// The directories that it searches for more databases.
    pub searches: Vec<Search>,
    /// Its credentials for nodes, and whether it may call other machines in plain text.
    pub client: ClientConfig,
}

impl AgentConfig {
    /// Whether it lists a database with this name, or has a pattern that may find one.
    pub fn may_have(&self, name: &DatabaseName) -> bool {
        self.databases.iter().any(|database| database.name == *name)
            || self.searches.iter().any(|search| search.may_find(name))
    }

    /// Reads a configuration file.
    ///
    /// # Errors
    /// [`ConfigError`] with file, line and advice.
    pub async fn load(file: &Path, environment: Environment<'_>) -> Result<Self, ConfigError> {
        Self::parse(file, &read(file).await?, environment)
    }

    /// Parses the text of the configuration file at `file`, whose directory relative paths start from.
    ///
    /// # Errors
    /// [`ConfigError`] with file, line and advice.
    pub fn parse(file: &Path, text: &str, environment: Environment<'_>) -> Result<Self, ConfigError> {
        let document = Document::new(file, environment);
        let raw: RawAgentFile = document.parse(text)?;
        let cluster = parse_cluster(&document, &raw.cluster)?;
        if cluster.is_empty() {
            return Err(document.at(1, "cluster: list at least one node, such as [ 127.0.0.1:7400 ]"));
        }
        let (databases, searches) = parse_databases(&document, "dbs", &raw.dbs)?;
        let security = RawClientSecurity {
            cluster: raw.cluster.iter().map(|raw| &**raw).zip(&cluster).collect(),
            tls: raw.tls.as_ref(),
            token: raw.token.as_deref(),
            token_file: raw.token_file.as_deref(),
            insecure: raw.insecure.as_deref(),
        };
        let client = security.parse(&document)?;
        if let (Some(ClientSecurity { token: None, .. }), Some(tls)) = (&client.security, &raw.tls) {
            let problem = "token-file: nodes require a token with `tls`: set `token-file` or `token` (`seawall token` \
                           creates one)";
            return Err(document.at(tls.line(), problem));
        }
        let socket = document.path_or("socket", raw.socket.as_deref(), DEFAULT_SOCKET)?;
        let http = parse_http(&document, raw.http.as_deref(), raw.http_insecure.as_deref(), client.insecure)?;
        let wal_limit = bytes(&document, "wal-limit", raw.wal_limit.as_deref(), MIN_WAL_LIMIT)?;
        let wal_limit = wal_limit.unwrap_or(AgentSizes::default().wal_bytes);
        let turn_on_wal = unless_disabled(&document, "turn-on-wal", raw.turn_on_wal.as_deref())?;
        Ok(Self { cluster, socket, http, wal_limit, turn_on_wal, keep_open: false, databases, searches, client })
    }
}

/// The value of a `key` that is `true` by default.
pub(super) fn unless_disabled(document: &Document<'_>, key: &str, raw: Option<&Raw>) -> Result<bool, ConfigError> {
    raw.map_or(Ok(true), |raw| document.value(key, raw))
}

/// Where metrics and health are served. They need no credentials, so by default only this machine can read them.
pub(super) fn parse_http(
    document: &Document<'_>,
    http: Option<&Raw>,
    may_be_read: Option<&Raw>,
    insecure: bool,
) -> Result<Option<Address>, ConfigError> {
    let http = match (http, may_be_read) {
        (Some(http), _) => http,
        (None, Some(raw)) => {
            return Err(
                document.at(line(raw), "http-insecure: has no effect without `http`: set `http`, or remove this key")
            );
        }
        (None, None) => return Ok(None),
    };
    let address: Address = document.value("http", http)?;
    if !address.is_local() && !flag(document, "http-insecure", may_be_read)? && !insecure {
        let problem = format!(
            "http: {address} is reachable from other machines in plain text: use a loopback address such as \
             127.0.0.1:7490, or set `http-insecure: true` if anyone may read it"
        );
        return Err(document.at(line(http), problem));
    }
    Ok(Some(address))
}

// ---- the format of the file

/// SIGHUP reloads `dbs`, `tls` and the token. Databases that are missing or locked are logged and retried.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawAgentFile {
    /// The nodes, as `HOST:PORT`; one that answers is enough.
    #[schemars(length(min = 1))]
    cluster: Vec<Written<Address>>,
    /// Unix socket for `seawall sync`. Default: `./agent.sock`.
    socket: Option<Written<PathBuf>>,
    /// `HOST:PORT` for docs/metrics.md, in plain text. Default: not served.
    #[serde(default, deserialize_with = "present")]
    http: Option<Written<Address>>,
    /// `true`: anyone may read `http` in plain text, on any address.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = false))]
    http_insecure: Option<Written<bool>>,
    /// The SQLite files. New matches of a pattern are picked up at once.
    #[schemars(length(min = 1))]
    #[schemars(with = "Vec<RawDatabases>")]
    dbs: Vec<Spanned<RawDatabases>>,
    /// How far a WAL may grow while commits cannot be shipped; beyond that, they are merged. With a unit; at least 16 MiB.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = show(AgentSizes::default().wal_bytes)))]
    wal_limit: Option<Written<Size>>,
    /// `false`: Seawall never turns WAL mode on. A database is not backed up until the application has done so.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = true))]
    turn_on_wal: Option<Written<bool>>,
    /// PEM files with the agent's certificate, its private key, the CA certificates that it trusts and, optionally,
    /// their revocation list; see docs/nodes/certificates.md. Default: none (loopback addresses only).
    #[serde(default, deserialize_with = "present")]
    tls: Option<RawTls>,
    /// The token itself, such as `${SEAWALL_TOKEN}`. Default: none; with `tls`, required without `token-file`.
    #[serde(default, deserialize_with = "present")]
    token: Option<Written<String>>,
    /// A file with the token, reloaded when it changes. Default: none; with `tls`, required without `token`.
    #[serde(default, deserialize_with = "present")]
    token_file: Option<Written<PathBuf>>,
    /// `true`: connect in plain text, without verifying the nodes; only without `tls`.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = false))]
    insecure: Option<Written<bool>>,
}
