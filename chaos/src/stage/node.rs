//! A node of a run, with its configuration, disk, clock and service.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::disk::{FaultyDisk, SmallDisk};
use crate::history::Recorder;
use crate::net::Host;
use crate::process::Launch;
use crate::scenario::{NodeDisk, Scenario};
use crate::service::Service;
use crate::tool::Tool;

use super::clock::Clock;
use super::installed::Installed;

/// The size of a simulated disk.
pub const FAULTY_DISK_BYTES: u64 = 4 << 30;

/// The ports for the cluster and for metrics.
pub(super) const PORT: u16 = 7400;
const HTTP_PORT: u16 = 7480;

/// Separates the section about access, which can be replaced, from the rest of `node.yml`.
const SECURITY: &str = "# Who may call:\n";

/// The disk of a node's data directory.
pub enum NodeStorage {
    /// A directory on this machine.
    Plain,
    /// A simulated disk.
    Faulty(FaultyDisk),
    /// A small file system.
    Small(SmallDisk),
}

/// A node.
pub struct Node {
    /// Its program.
    pub service: Service,
    /// The disk of its data directory.
    pub storage: NodeStorage,
    /// Its clock, if it can be stepped.
    pub clock: Option<Arc<Clock>>,
    /// The installed version of the program.
    pub installed: Installed,
    is_member: AtomicBool,
    id: u8,
    disk: PathBuf,
    configuration: PathBuf,
}

impl Node {
    /// Prepares node `id` in `directory`. `cluster` has the hosts of all nodes, in order, and `destinations` is that
    /// section of the configuration. The node is not started yet.
    pub(super) fn prepare(
        id: u8,
        directory: &Path,
        scenario: &Scenario,
        cluster: &[Host],
        destinations: &str,
        tool: &Tool,
        recorder: &Recorder,
    ) -> io::Result<Self> {
        let name = format!("node-{id}");
        let host = cluster[usize::from(id) - 1].clone();
        let disk = directory.join("disk");
        fs::create_dir_all(&disk)?;
        let storage = match scenario.node_disk {
            NodeDisk::Plain => NodeStorage::Plain,
            NodeDisk::Faulty => NodeStorage::Faulty(FaultyDisk::mount(&disk, FAULTY_DISK_BYTES)?),
            NodeDisk::Small(mebibytes) => NodeStorage::Small(SmallDisk::mount(&disk, u64::from(mebibytes) << 20)?),
        };
        let configuration = directory.join("node.yml");
        fs::write(&configuration, configure(id, scenario, cluster, destinations))?;
        let clock = scenario.stepped_clocks.then(|| Clock::new(directory.join("clock"))).transpose()?.map(Arc::new);
        let installed = Installed::new(directory.join("program"), tool.previous().unwrap_or(tool.program()))?;
        let (log, program) = (directory.join("node.log"), installed.clone());
        let (environment, stepped, config, label) =
            (tool.environment().to_vec(), clock.clone(), configuration.clone(), name.clone());
        let service = Service::new(name, host, recorder.clone(), move || {
            let mut launch = Launch::new(&label, program.path(), &log).arguments([
                "node".as_ref(),
                "--config".as_ref(),
                config.as_os_str(),
            ]);
            for (key, value) in &environment {
                launch = launch.environment(key, value);
            }
            Ok(stepped.iter().fold(launch, |launch, clock| clock.wear(launch)))
        });
        let is_member = AtomicBool::new(id <= scenario.nodes);
        Ok(Self { service, storage, clock, installed, is_member, id, disk, configuration })
    }

    /// Its id in the cluster.
    pub fn id(&self) -> u8 {
        self.id
    }

    /// Its address in the cluster.
    pub fn address(&self) -> String {
        format!("{}:{PORT}", self.service.host().address())
    }

    /// Whether it should be a member according to the operator's tasks.
    pub fn is_member(&self) -> bool {
        self.is_member.load(Ordering::Relaxed)
    }

    /// Sets whether it should be a member.
    pub fn set_member(&self, is_member: bool) {
        self.is_member.store(is_member, Ordering::Relaxed);
    }

    /// The path of its `node.yml`.
    pub fn configuration(&self) -> &Path {
        &self.configuration
    }

    /// Replaces the section of its `node.yml` that says who may call. A running node reloads it at once.
    ///
    /// # Errors
    /// If the file cannot be read or written.
    pub(super) fn set_security(&self, section: &str) -> io::Result<()> {
        let text = fs::read_to_string(&self.configuration)?;
        let rest = text.split_once(SECURITY).map_or(&text[..], |(rest, _)| rest);
        let new = self.configuration.with_extension("new");
        fs::write(&new, format!("{rest}{SECURITY}{section}"))?;
        fs::rename(new, &self.configuration)
    }

    /// Its data directory.
    pub fn data(&self) -> PathBuf {
        self.disk.join("data")
    }

    /// The size of its data directory in bytes.
    pub fn disk_bytes(&self) -> u64 {
        match &self.storage {
            // Listing the files would wait for stalled syncs.
            NodeStorage::Faulty(disk) => disk.used_bytes(),
            NodeStorage::Plain | NodeStorage::Small(_) => bytes_below(&self.data()),
        }
    }

    /// Destroys all its data. The node must not be running.
    ///
    /// # Errors
    /// If the data cannot be removed.
    pub fn lose_data(&self) -> io::Result<()> {
        let data = self.data();
        if data.exists() { fs::remove_dir_all(data) } else { Ok(()) }
    }

    /// Takes the data directory away, or puts it back. The node must not be running.
    ///
    /// # Errors
    /// If it cannot be renamed.
    pub fn set_data_away(&self, away: bool) -> io::Result<()> {
        let (data, aside) = (self.data(), self.disk.join("data-aside"));
        if away {
            return fs::rename(data, aside);
        }
        if data.exists() {
            fs::remove_dir_all(&data)?;
        }
        fs::rename(aside, data)
    }
}

/// The total size of the files in a directory. Files that disappear meanwhile do not count.
fn bytes_below(directory: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(directory) else { return 0 };
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_below(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    };
    entries.flatten().map(size).sum()
}

fn configure(id: u8, scenario: &Scenario, cluster: &[Host], destinations: &str) -> String {
    let own = cluster[usize::from(id) - 1].address();
    // A node that is added later lists the initial nodes, some of which still exist, and itself.
    let list: String = (1..)
        .zip(cluster)
        .filter(|(listed, _)| *listed <= scenario.nodes || *listed == id)
        .map(|(id, host)| format!("    - {{ id: {id}, address: \"{}:{PORT}\" }}\n", host.address()))
        .collect();
    let disk: String = scenario.disk.iter().map(|(key, value)| format!("  {key}: {value}\n")).collect();
    let disk = if disk.is_empty() { disk } else { format!("disk:\n{disk}") };
    format!(
        "node: {{ id: {id}, data-dir: disk/data, listen: \"{own}:{PORT}\", http: \"{own}:{HTTP_PORT}\" }}\n\
         cluster:\n  name: chaos\n  nodes:\n{list}{disk}takeover: auto\ndestinations:\n{destinations}"
    )
}
