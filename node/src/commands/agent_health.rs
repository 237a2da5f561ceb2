//! What an agent serves over HTTP: its metrics, and whether all commits reach the cluster.

use std::io;
use std::sync::Arc;

use axum::Router;
use seawall_agent::{DatabaseHandle, Databases};
use seawall_host::net::{Address, Limits, ServeOptions, Server};
use seawall_server::http::{self, Metrics, Readiness};
use seawall_server::security::Access;

/// Only a few programs call it at a time, and databases need the descriptors.
const CONNECTIONS: usize = 64;

/// An agent is healthy while all of its databases are.
struct AgentHealth(Databases);

impl Readiness for AgentHealth {
    fn ready(&self) -> Result<(), String> {
        let problem =
            |database: &DatabaseHandle| Some(format!("`{}` {}", database.name(), database.status().problem()?));
        let mut problems: Vec<String> = self.0.all().iter().filter_map(problem).collect();
        // Databases that nobody has open do not notice this.
        if self.0.are_without_leader() {
            problems.insert(0, "the cluster has no leader, or is unreachable: commits wait in the WAL".to_owned());
        }
        let refused = self.0.refused();
        problems.extend(refused.iter().map(|(path, problem)| format!("{} is not shipped: {problem}", path.display())));
        if problems.is_empty() { Ok(()) } else { Err(problems.join("; ")) }
    }

    fn healthy(&self) -> Result<(), String> {
        self.ready()
    }
}

/// Serves at `address` until the server is dropped.
pub(super) async fn serve(address: Address, metrics: Metrics, databases: Databases) -> io::Result<Server> {
    let limits = Limits { connections: CONNECTIONS, connections_waiting: CONNECTIONS, ..Limits::default() };
    let options = ServeOptions { limits, ..ServeOptions::default() };
    http::serve(address, Some(metrics), Arc::new(AgentHealth(databases)), Router::new(), Access::open(), options).await
}
