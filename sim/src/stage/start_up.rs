//! Runs the product's own start-up of `seawall run`.
//!
//! That looks at the machine's simulated disk, but SQLite's files lie on the real one. So they are copied to and fro.

use std::io::ErrorKind;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};

use anyhow::Context;
use futures::future::LocalBoxFuture;
use seawall_agent::{AgentConfig, Placement};
use seawall_destination::Destination;
use seawall_host::net::ChannelOptions;
use seawall_host::{disk, local};
use seawall_node::config;
use seawall_node::run::{Files, StartUp};
use seawall_proto::FILE_NOTE;
use seawall_server::node::Node;
use seawall_server::restore::Silent;

use crate::application::files;
use crate::world;

/// Restores what is missing of the databases that `agent` is going to ship. Must run on the machine of `node`.
///
/// # Errors
/// Why the application must not start.
pub async fn prepare_files(
    node: &Node,
    agent: &AgentConfig,
    destinations: Vec<Arc<dyn Destination>>,
) -> anyhow::Result<Files> {
    let mut databases = Vec::new();
    for database in &agent.databases {
        mirror(&database.path).await?;
        mirror(&files::sidecar(&database.path, "-wal")).await?;
        databases.push(config::DatabaseConfig { path: database.path.clone(), name: database.name.clone() });
    }
    let configured = config::AgentConfig {
        cluster: agent.cluster.clone(),
        socket: config::DEFAULT_SOCKET.into(),
        http: None,
        wal_limit: agent.sizes.wal_bytes,
        turn_on_wal: agent.turn_on_wal,
        keep_open: agent.keep_open,
        databases,
        searches: Vec::new(),
        client: config::ClientConfig::default(),
    };
    let start_up = StartUp {
        node,
        agent: &configured,
        channel: ChannelOptions::default(),
        destinations,
        config_file: Path::new("seawall.yml"),
        has_other_machines: agent.placement == Placement::AmongMachines,
        take_over: agent.claims.is_forced,
        progress: &Silent,
    };
    let prepared = InOneThread(Box::pin(start_up.prepare_files())).await?;
    let world = world::current();
    for database in &agent.databases {
        let Some(note) = prepared.restored.get(&database.name) else { continue };
        let image = world.disk_of(world.machine()).peek(&database.path);
        files::write_over(&database.path, &image.context("a restore was reported, but there is no file")?)?;
        local::set_attribute(&database.path, FILE_NOTE, &note.to_attribute())?;
    }
    Ok(prepared)
}

/// Makes the simulated disk have at `path` what the real one has there.
async fn mirror(path: &Path) -> anyhow::Result<()> {
    disk::create_directories(path.parent().context("a database is in a directory")?).await?;
    match files::read(path)? {
        Some(bytes) => Ok(disk::replace_file(path, bytes.into()).await?),
        None => match disk::remove_file(path).await {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        },
    }
}

/// A future that the compiler cannot prove to be `Send`, because it calls async closures.
struct InOneThread<'a, T>(LocalBoxFuture<'a, T>);

// SAFETY: a world polls and drops all of its tasks in the one thread that runs it.
#[allow(unsafe_code, reason = "tasks must be `Send`, although none leaves the simulator's thread")]
unsafe impl<T> Send for InOneThread<'_, T> {}

impl<T> Future for InOneThread<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut task::Context<'_>) -> Poll<T> {
        self.0.as_mut().poll(context)
    }
}
