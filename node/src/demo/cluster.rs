//! Nodes embedded in this process, each with its own tokio runtime: shutting down a runtime drops all tasks of its node
//! at once, like a crash.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use seawall_destination::{DestinationConfig, DestinationOptions, Retention, VerificationOptions, Windows};
use seawall_host::net::Address;
use seawall_host::real::free_port;
use seawall_host::time;
use seawall_replica::store::sled_kv::SledKv;
use seawall_server::node::{Node, NodeParts};
use seawall_server::security::NodeSecurity;
use tokio::runtime::{Builder, Runtime};

use crate::config::{AlertsConfig, DiskConfig, MemberConfig, NodeConfig};

use super::run::DemoError;

/// How long a node may take to stop cleanly.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

struct Embedded {
    runtime: Runtime,
    node: Node,
}

/// The machines of the demonstration: one at first, more later.
pub(super) struct EmbeddedCluster {
    directory: PathBuf,
    destinations: Vec<DestinationConfig>,
    addresses: Vec<Address>,
    nodes: Vec<Option<Embedded>>,
}

impl EmbeddedCluster {
    /// Starts a single node below `directory`, with a `file://` destination for each of `destinations`.
    pub(super) async fn start(directory: &Path, destinations: &[PathBuf]) -> Result<Self, DemoError> {
        let destinations = destinations.iter().map(|path| destination(path)).collect();
        let mut cluster =
            Self { directory: directory.to_owned(), destinations, addresses: Vec::new(), nodes: Vec::new() };
        cluster.restart_with(1).await?;
        Ok(cluster)
    }

    /// Adds machines to the list, up to `size`, restarts the running ones with it, starts the others, and waits until
    /// all of them vote.
    pub(super) async fn grow(&mut self, size: usize, limit: Duration) -> Result<(), DemoError> {
        self.restart_with(size).await?;
        let wait = async {
            while self.leader().is_none_or(|leader| self.voters(leader) < size) {
                time::sleep(Duration::from_millis(20)).await;
            }
        };
        time::timeout(limit, wait).await.map_err(|_elapsed| DemoError::NotGrown(limit))
    }

    async fn restart_with(&mut self, size: usize) -> Result<(), DemoError> {
        for Embedded { runtime, node } in self.nodes.drain(..).flatten() {
            node.shutdown(STOP_TIMEOUT).await;
            runtime.shutdown_background();
        }
        self.addresses.resize_with(size, || Address::Tcp(format!("127.0.0.1:{}", free_port())));
        let members = (1..).zip(&self.addresses).map(|(id, address)| MemberConfig { id, address: address.clone() });
        let members: Vec<MemberConfig> = members.collect();
        let mut starting = Vec::new();
        for member in &members {
            let config = NodeConfig {
                id: member.id,
                data_dir: self.directory.join(format!("node-{}", member.id)),
                listen: member.address.clone(),
                http: None,
                cluster_name: "demo".to_owned(),
                members: members.clone(),
                follows_lists: true,
                witness: false,
                takeover: None,
                disk: DiskConfig::default(),
                destinations: self.destinations.clone(),
                security: NodeSecurity::default(),
                quotas: Vec::new(),
                alerts: AlertsConfig::default(),
            };
            let name = format!("node-{}", member.id);
            let runtime = Builder::new_multi_thread().worker_threads(1).thread_name(name).enable_all().build()?;
            let parts = NodeParts::new(&config, SledKv::opener()).map_err(DemoError::Destination)?;
            let started = runtime.spawn(Node::start(config, parts));
            starting.push((runtime, started));
        }
        for (runtime, started) in starting {
            match started.await.map_err(io::Error::other)? {
                Ok(node) => self.nodes.push(Some(Embedded { runtime, node })),
                Err(error) => {
                    runtime.shutdown_background();
                    return Err(DemoError::Node(error));
                }
            }
        }
        Ok(())
    }

    fn voters(&self, of: usize) -> usize {
        let cluster = self.nodes[of].as_ref().map(|it| it.node.replica().cluster());
        cluster.map_or(0, |cluster| cluster.members.iter().filter(|member| member.is_voter).count())
    }

    /// Where the nodes listen.
    pub(super) fn addresses(&self) -> &[Address] {
        &self.addresses
    }

    /// The addresses of the surviving nodes.
    pub(super) fn survivors(&self) -> Vec<Address> {
        let living = self.addresses.iter().zip(&self.nodes).filter(|(_, node)| node.is_some());
        living.map(|(address, _)| address.clone()).collect()
    }

    fn leader(&self) -> Option<usize> {
        let leads = |node: &Option<Embedded>| node.as_ref().is_some_and(|it| it.node.replica().leadership().is_leader);
        self.nodes.iter().position(leads)
    }

    /// Waits until one of the nodes leads.
    pub(super) async fn wait_for_leader(&self, limit: Duration) -> Result<usize, DemoError> {
        let wait = async {
            loop {
                match self.leader() {
                    Some(leader) => return leader,
                    None => time::sleep(Duration::from_millis(20)).await,
                }
            }
        };
        time::timeout(limit, wait).await.map_err(|_elapsed| DemoError::NoLeader(limit))
    }

    /// Kills the leader: all tasks of its node stop immediately. Returns its number, from 1.
    pub(super) async fn kill_leader(&mut self, limit: Duration) -> Result<usize, DemoError> {
        let leader = self.wait_for_leader(limit).await?;
        if let Some(Embedded { runtime, node }) = self.nodes[leader].take() {
            runtime.shutdown_background();
            drop(node);
        }
        Ok(leader + 1)
    }
}

impl Drop for EmbeddedCluster {
    /// Stops the surviving nodes. Merely dropping a runtime would wait, which a task must not do.
    fn drop(&mut self) {
        for Embedded { runtime, node } in self.nodes.drain(..).flatten() {
            runtime.shutdown_background();
            drop(node);
        }
    }
}

fn destination(path: &Path) -> DestinationConfig {
    DestinationConfig {
        name: path.file_name().map_or_else(|| "destination".to_owned(), |name| name.to_string_lossy().into_owned()),
        url: format!("file://{}", path.display()),
        windows: Windows { upload_interval: Duration::from_secs(2), ..Windows::default() },
        retention: Retention::default(),
        verification: VerificationOptions::default(),
        options: DestinationOptions::default(),
        encrypt: None,
    }
}
