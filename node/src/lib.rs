//! The `seawall` program: its commands, configuration files and demonstration. The parts of a node are crates of their
//! own, which are re-exported here.

mod alerts;
mod cluster_status;
pub mod commands;
pub mod config;
pub mod demo;
pub mod import;
mod live_settings;
mod location;
mod page;
pub mod reconfigure;
mod reload;
pub mod run;

pub use seawall_destination as destination;
pub use seawall_replica::{consensus, fold_task, membership, space, state, store};
pub use seawall_server::{fanout, health, http, node, restore, security, service, verification};
