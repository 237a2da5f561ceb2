//! Configuration files: YAML with kebab-case keys, `${VAR}` expanded in every value. Unknown keys and contradictions
//! are refused with file, line and advice.

mod agent;
mod alerts;
mod cluster;
mod databases;
mod destination;
mod destination_options;
mod disk;
mod document;
mod expand;
pub mod fixed;
mod history;
mod limits;
mod litestream;
mod machines;
mod node;
mod parts;
mod quotas;
mod run;
pub mod schema;
mod security;
mod size;
mod time;
mod written;

pub use agent::{AgentConfig, DEFAULT_SOCKET};
pub use alerts::alert_url;
pub use cluster::{ClusterConfig, load_cluster};
pub use databases::DatabaseConfig;
pub use document::{ConfigError, Environment};
pub(crate) use machines::machine;
pub use machines::{JoinError, Machines};
pub use node::{load_node, load_node_for_calls, parse_node};
pub use parts::{Service, load_destinations, load_service};
pub use run::{DATA_DIR_SUFFIX, NODE_SOCKET, OnTakeover, RunConfig, directory_beside};
pub use seawall_destination::process_environment;
pub use seawall_server::config::{AlertsConfig, DiskConfig, MemberConfig, NodeConfig};
pub use security::ClientConfig;
pub use time::{InvalidTime, Time};
