//! What an agent serves over HTTP: its metrics, and whether its commits reach the cluster.

use std::io;

use axum::Router;
use axum::routing::get;
use seawall_agent::Databases;
use seawall_host::net::{Address, Limits, ServeOptions, Server};
use seawall_proto::v1::UnshippedFile;
use seawall_server::http::{self, Endpoints, Metrics};
use seawall_server::security::Access;

/// Only a few programs call it at a time, and databases need the descriptors.
const CONNECTIONS: usize = 64;
/// How many files a message names.
const NAMED: usize = 10;

/// Says that these files are not shipped, and why.
pub(super) fn describe(files: &[UnshippedFile]) -> String {
    let named = files.iter().take(NAMED).map(|file| match file.name.as_str() {
        "" => format!("{} is not shipped: {}", file.file, file.problem),
        name => format!("`{name}` ({}) is not shipped: {}", file.file, file.problem),
    });
    let more = (files.len() > NAMED).then(|| format!("nor are {} more", files.len() - NAMED));
    named.chain(more).collect::<Vec<_>>().join("; ")
}

/// What the agent knows by itself, even if no node answers: the same files that it reports to nodes.
fn shipping(databases: &Databases) -> Result<(), String> {
    let files = databases.exceptions();
    let mut problems = Vec::from_iter((!files.is_empty()).then(|| describe(&files)));
    // Databases that nobody has open do not notice this.
    if databases.are_without_leader() {
        problems.insert(0, "the cluster has no leader, or is unreachable: commits wait in the WAL".to_owned());
    }
    if problems.is_empty() { Ok(()) } else { Err(problems.join("; ")) }
}

/// Serves at `address` until the server is dropped.
pub(super) async fn serve(address: Address, metrics: Metrics, databases: Databases) -> io::Result<Server> {
    let limits = Limits { connections: CONNECTIONS, connections_waiting: CONNECTIONS, ..Limits::default() };
    let options = ServeOptions { limits, ..ServeOptions::default() };
    let fine = "all commits reach the cluster";
    let pages = Router::new().route("/shipping", get(async move || http::answer(shipping(&databases), fine)));
    let endpoints = Endpoints { metrics: Some(metrics), pages, ..Endpoints::default() };
    http::serve(address, endpoints, Access::open(), options).await
}
