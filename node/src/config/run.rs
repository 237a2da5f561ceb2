//! `seawall.yml`: a node and an agent in one process.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use seawall_agent::AgentSizes;
use seawall_destination::Windows;
use seawall_host::net::{Address, Limits};
use seawall_server::config::{MemberConfig, NodeConfig};
use seawall_server::restore::{LocationUrl, SourceUrl};
use seawall_server::security::NodeSecurity;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use serde_saphyr::Spanned;

use super::agent::{AgentConfig, DEFAULT_SOCKET, MIN_WAL_LIMIT, parse_http, unless_disabled};
use super::alerts::RawAlerts;
use super::databases::{RawDatabases, parse_databases};
use super::destination::{RawDestination, parse_destinations};
use super::disk::{RawDisk, bytes, parse_disk};
use super::document::{ConfigError, Document, Environment, line};
use super::expand::literal;
use super::litestream::LitestreamConfig;
use super::machines::{Machines, RawMachine};
use super::node::read;
use super::security::{ClientConfig, flag, present};
use super::size::show;
use super::written::{Size, Written};

/// The node's default data directory.
const DEFAULT_DATA_DIR: &str = "seawall-data";
/// Without a configuration file, the data is next to the database, in a hidden directory with the database's name and
/// this suffix.
pub const DATA_DIR_SUFFIX: &str = "-seawall";
/// Commits of a single machine are safe only once they are at a destination.
const UPLOAD_INTERVAL: Duration = Duration::from_secs(1);
/// Uploads are held in memory, which the application needs as well.
const UPLOAD_BYTES: u64 = 4 << 20;
/// The node's socket, next to the agent's.
pub const NODE_SOCKET: &str = "node.sock";
/// The name of a single machine's cluster.
const CLUSTER: &str = "seawall";
/// The agent, and commands on this machine.
const CONNECTIONS: usize = 256;
/// Takes the place of the file's name in messages about the command line.
const COMMAND_LINE: &str = "command line";

/// The configuration of `seawall run`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunConfig {
    /// The node of this machine.
    pub node: NodeConfig,
    /// The agent that ships to it.
    pub agent: AgentConfig,
    /// The machines that keep the databases together; `None` for a single one. [`Machines::join`] makes `node` one of
    /// them.
    pub machines: Option<Machines>,
    /// What becomes of the application when another machine takes over.
    pub on_takeover: OnTakeover,
    /// Keys of a `litestream.yml` that Seawall does not have.
    pub ignored: Vec<String>,
}

/// What a single machine does when another one has taken a database over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnTakeover {
    /// Its application goes on, without receipts.
    #[default]
    Continue,
    /// It ends its application, and exits.
    Stop,
}

impl FromStr for OnTakeover {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "continue" => Ok(Self::Continue),
            "stop" => Ok(Self::Stop),
            _ => Err("write `continue` or `stop`"),
        }
    }
}

impl RunConfig {
    /// Reads a `seawall.yml`, or a `litestream.yml`: a file with `dbs` that names no cluster.
    ///
    /// # Errors
    /// [`ConfigError`] with file, line and advice.
    pub async fn load(file: &Path, environment: Environment<'_>) -> Result<Self, ConfigError> {
        Self::of_text(file, &read(file).await?, environment)
    }

    pub(super) fn of_text(file: &Path, text: &str, environment: Environment<'_>) -> Result<Self, ConfigError> {
        if !Keys::of(text).are_of_litestream() {
            return Self::parse(file, text, environment);
        }
        let litestream = LitestreamConfig::parse(file, text, environment)?;
        let same = litestream.as_seawall();
        let same = same.map_err(|problem| ConfigError::Invalid { file: file.to_owned(), line: 1, problem })?;
        let config = Self::parse(file, &same.to_string(), environment)?;
        Ok(Self { ignored: litestream.unsupported, ..config })
    }

    /// The configuration for one SQLite file at `path`, to be backed up to `urls`: URLs that end with its name, such
    /// as `s3://bucket/app`.
    ///
    /// # Errors
    /// [`ConfigError`] if a URL can't be used.
    pub fn of_database(path: &Path, urls: &[String], environment: Environment<'_>) -> Result<Self, ConfigError> {
        let file = Path::new(COMMAND_LINE);
        let refuse = |problem: String| ConfigError::Invalid { file: file.to_owned(), line: 1, problem };
        let mut name = None;
        let mut destinations = Vec::new();
        for text in urls {
            let SourceUrl { location, database } = text.parse().map_err(|error| refuse(format!("{error}")))?;
            let LocationUrl::Destination(url) = location else {
                return Err(refuse(format!(
                    "{url} is a cluster: use `seawall agent` to ship to it",
                    url = urls.join(" ")
                )));
            };
            let first = name.get_or_insert_with(|| database.clone());
            if *first != database {
                return Err(refuse(format!(
                    "the URLs name two databases, `{first}` and `{database}`: end all URLs with the same name"
                )));
            }
            destinations.push(literal(&url));
        }
        let (Some(name), Some(_)) = (name, path.file_name()) else {
            return Err(refuse(
                "a database and its destinations are needed, such as app.db s3://bucket/app".to_owned(),
            ));
        };
        let directory = directory_beside(path);
        // One for each name: what was backed up under another name does not belong to these destinations.
        let data_dir = directory.join(name.as_str().replace('/', "%2F"));
        let text = json!({
            "databases": [{ "path": literal(&path.to_string_lossy()), "name": name.as_str() }],
            "destinations": destinations,
            "socket": literal(&directory.join(DEFAULT_SOCKET).to_string_lossy()),
            "data-dir": literal(&data_dir.to_string_lossy()),
        });
        Self::parse(file, &text.to_string(), environment)
    }

    /// Parses the text of the configuration file at `file`, whose directory relative paths start from.
    ///
    /// # Errors
    /// [`ConfigError`] with file, line and advice.
    pub fn parse(file: &Path, text: &str, environment: Environment<'_>) -> Result<Self, ConfigError> {
        let document = Document::new(file, environment);
        let raw: RawRunFile = document.parse(text)?;
        let data_dir = document.path_or("data-dir", raw.data_dir.as_deref(), DEFAULT_DATA_DIR)?;
        let (databases, searches) = parse_databases(&document, "databases", &raw.databases)?;
        let destinations = parse_destinations(&document, &raw.destinations, &default_windows())?;
        let wal_limit = bytes(&document, "wal-limit", raw.wal_limit.as_deref(), MIN_WAL_LIMIT)?;
        let socket = document.path_or("socket", raw.socket.as_deref(), DEFAULT_SOCKET)?;
        let address = Address::Unix(socket.with_file_name(NODE_SOCKET));
        let insecure = flag(&document, "insecure", raw.insecure.as_deref())?;
        let machines = raw.machines.as_ref();
        let machines = machines.map(|machines| Machines::parse(&document, machines, raw.secret.as_deref(), insecure));
        let machines = machines.transpose()?;
        let on_takeover = match raw.on_takeover.as_deref() {
            Some(raw) if machines.is_some() => {
                let problem = "on-takeover: is for a single machine. With `machines`, nothing is taken over without \
                               an operator: remove this key";
                return Err(document.at(line(raw), problem));
            }
            Some(raw) => document.value("on-takeover", raw)?,
            None => OnTakeover::default(),
        };
        let agent = AgentConfig {
            cluster: machines.as_ref().map_or_else(|| vec![address.clone()], Machines::in_order),
            socket,
            // The node serves the metrics of both.
            http: None,
            wal_limit: wal_limit.unwrap_or(AgentSizes::default().wal_bytes),
            turn_on_wal: unless_disabled(&document, "turn-on-wal", raw.turn_on_wal.as_deref())?,
            keep_open: unless_disabled(&document, "keep-open", raw.keep_open.as_deref())?,
            databases,
            searches,
            client: machines.as_ref().map_or_else(ClientConfig::default, |machines| machines.client(&data_dir)),
        };
        let node = NodeConfig {
            id: 1,
            data_dir,
            listen: address.clone(),
            http: parse_http(&document, raw.http.as_deref(), raw.http_insecure.as_deref(), false)?,
            cluster_name: CLUSTER.to_owned(),
            members: vec![MemberConfig { id: 1, address }],
            follows_lists: false,
            witness: false,
            takeover: raw.takeover.as_deref().map(|raw| document.value("takeover", raw)).transpose()?,
            disk: parse_disk(&document, &raw.disk)?,
            destinations,
            security: NodeSecurity {
                limits: Limits { connections: CONNECTIONS, connections_waiting: CONNECTIONS, ..Limits::default() },
                ..NodeSecurity::default()
            },
            quotas: Vec::new(),
            alerts: raw.alerts.parse(&document)?,
        };
        Ok(Self { node, agent, machines, on_takeover, ignored: Vec::new() })
    }
}

/// Where `seawall run FILE URL` keeps its data and its sockets.
pub fn directory_beside(database: &Path) -> PathBuf {
    database.with_file_name(format!(".{}{DATA_DIR_SUFFIX}", database.file_name().unwrap_or_default().to_string_lossy()))
}

/// The windows of a destination that names none.
pub(super) fn default_windows() -> Windows {
    Windows { upload_interval: UPLOAD_INTERVAL, upload_bytes: UPLOAD_BYTES, ..Windows::default() }
}

/// The keys that tell configuration files apart.
#[derive(Default, Deserialize)]
pub(super) struct Keys {
    databases: Option<IgnoredAny>,
    dbs: Option<IgnoredAny>,
    cluster: Option<IgnoredAny>,
}

impl Keys {
    /// Whether `text` is for `seawall run`.
    pub(super) fn are_for_run(&self) -> bool {
        self.databases.is_some() || self.are_of_litestream()
    }

    pub(super) fn of(text: &str) -> Self {
        serde_saphyr::from_str(text).unwrap_or_default()
    }

    /// An `agent.yml` has `dbs`, too.
    pub(super) fn are_of_litestream(&self) -> bool {
        self.dbs.is_some() && self.cluster.is_none()
    }
}

// ---- the format of the file

/// SIGHUP reloads `databases`, `destinations` and `alerts`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawRunFile {
    /// The SQLite files. New matches of a pattern are picked up at once.
    #[schemars(length(min = 1))]
    #[schemars(with = "Vec<RawDatabases>")]
    databases: Vec<Spanned<RawDatabases>>,
    /// Where backups go. Here, `upload-interval` defaults to `1s` and `upload-size` to `4MiB`. Default: none.
    #[serde(default)]
    destinations: Vec<RawDestination>,
    /// `auto`: another cluster may take the databases over at the destinations, as a new container does. `manual`: it
    /// needs `--take-over`. Default: `auto` for one machine, otherwise `manual`.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("enum" = ["auto", "manual"]))]
    takeover: Option<Written<String>>,
    /// `stop`: when a single machine finds that another one has taken over, it ends its application with SIGTERM, and
    /// exits. `continue`: the application goes on, but is not backed up.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("enum" = ["continue", "stop"], "default" = "continue"))]
    on_takeover: Option<Written<String>>,
    /// Whom to tell what needs attention; see docs/alerts.md.
    #[serde(default)]
    alerts: RawAlerts,
    /// All machines, including this one. Default: this machine alone.
    #[schemars(with = "Option<Vec<RawMachine>>", length(min = 1))]
    machines: Option<Spanned<Vec<Spanned<RawMachine>>>>,
    /// Authenticates the machines: at least 32 random characters, the same on each. Default: none.
    #[serde(default, deserialize_with = "present")]
    secret: Option<Written<String>>,
    /// `true`: the machines talk in plain text, without authentication.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = false))]
    insecure: Option<Written<bool>>,
    /// Where Seawall keeps its data. Default: `./seawall-data`.
    data_dir: Option<Written<PathBuf>>,
    /// Unix socket for `seawall sync`; other commands use `node.sock` next to it. Default: `./agent.sock`.
    socket: Option<Written<PathBuf>>,
    /// `HOST:PORT` for the status page and docs/metrics.md, in plain text. Default: not served.
    #[serde(default, deserialize_with = "present")]
    http: Option<Written<Address>>,
    /// `true`: anyone may read `http` in plain text, on any address.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = false))]
    http_insecure: Option<Written<bool>>,
    /// How much disk space Seawall's data may use.
    #[serde(default)]
    disk: RawDisk,
    /// How far a WAL may grow while commits cannot be shipped; beyond that, they are merged. With a unit; at least 16 MiB.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = show(AgentSizes::default().wal_bytes)))]
    wal_limit: Option<Written<Size>>,
    /// `false`: Seawall never turns WAL mode on. A database is not backed up until the application has done so.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = true))]
    turn_on_wal: Option<Written<bool>>,
    /// `false`: Seawall never keeps a database open for an application that connects for each request. Each commit may
    /// then make it read the whole file.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = true))]
    keep_open: Option<Written<bool>>,
}
