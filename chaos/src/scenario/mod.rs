//! Scenarios: the parts of a run and its faults, as data. Each is a YAML file in `chaos/scenarios`, named after what it
//! does.

mod duration;
mod library;
mod operation;
mod plan;
mod schedule;
mod target;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

use crate::application::Language;
use crate::destination::Kind;

pub use library::{UnknownScenario, all, named};
pub use operation::{OperationPlan, Task};
pub use plan::{Action, AuthorityStep, FaultPlan, Part};
pub use schedule::{Step, schedule};
pub use target::Target;

/// A scenario.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Scenario {
    /// The name of its file.
    #[serde(skip)]
    pub name: String,
    /// What it does and what it would find, in one or two sentences.
    pub about: String,
    /// Whether every change must pass it.
    #[serde(default)]
    pub ci: bool,
    /// How long faults are injected, unless the command line says otherwise.
    #[serde(with = "duration")]
    pub lasts: Duration,
    /// The number of nodes.
    #[serde(default = "three")]
    pub nodes: u8,
    /// The number of further nodes, which do not run before an operator adds them.
    #[serde(default)]
    pub spare_nodes: u8,
    /// Machines with `seawall run`, in the place of nodes and agents.
    #[serde(default)]
    pub machines: Option<Machines>,
    /// The disks of the nodes' data directories.
    #[serde(default)]
    pub node_disk: NodeDisk,
    /// Further keys of the nodes' `disk` section.
    #[serde(default)]
    pub disk: BTreeMap<String, String>,
    /// Whether the clocks of nodes can be stepped.
    #[serde(default)]
    pub stepped_clocks: bool,
    /// Whether connections are unencrypted, and all callers may do everything.
    #[serde(default)]
    pub insecure: bool,
    /// The destinations.
    pub destinations: Vec<DestinationPlan>,
    /// The applications. Those with the same database write to the same file, on the same host, with one agent.
    pub applications: Vec<ApplicationPlan>,
    /// The faults.
    pub faults: Vec<FaultPlan>,
    /// What an operator does meanwhile, one operation after another, repeatedly while there is time.
    #[serde(default)]
    pub operations: Vec<OperationPlan>,
    /// How long recovery may take after the last fault.
    #[serde(default = "a_minute", with = "duration")]
    pub recovery_limit: Duration,
}

/// How the machines change on which `seawall run` keeps the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Machines {
    /// Each has an empty disk, and takes over from the one before.
    Deployed,
    /// They keep it together, and their list changes.
    Listed,
    /// Mistakes leave their applications without a backup.
    Mistaken,
}

/// The disk of a node's data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeDisk {
    /// A directory on this machine.
    #[default]
    Plain,
    /// A simulated disk that can lose power, stall and fail.
    Faulty,
    /// A separate file system of this many MiB.
    Small(u32),
}

/// A destination of a scenario.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct DestinationPlan {
    /// The kind, which is also the name.
    pub kind: Kind,
    /// The size of a separate file system in MiB. By default, it uses the machine's.
    #[serde(default)]
    pub size: Option<u32>,
    /// Whether nodes encrypt what they store there.
    #[serde(default)]
    pub encrypted: bool,
    /// Further keys of its section in `node.yml`.
    #[serde(default)]
    pub options: BTreeMap<String, String>,
}

impl DestinationPlan {
    /// Its name.
    pub fn name(&self) -> &'static str {
        match self.kind {
            Kind::S3 => "s3",
            Kind::Sftp => "sftp",
            Kind::Directory => "directory",
        }
    }
}

/// An application of a scenario.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct ApplicationPlan {
    /// The programming language.
    pub language: Language,
    /// The database it writes to.
    pub database: String,
    /// Transactions per second; 0 means as many as possible.
    #[serde(default = "twenty")]
    pub rate: u32,
}

impl Scenario {
    /// Parses a scenario.
    ///
    /// # Errors
    /// Describes the error, with line and column.
    pub fn parse(name: &str, text: &str) -> Result<Self, serde_saphyr::Error> {
        let scenario: Self = serde_saphyr::from_str(text)?;
        Ok(Self { name: name.to_owned(), ..scenario })
    }

    /// The databases, ordered by name.
    pub fn databases(&self) -> Vec<String> {
        let mut names: Vec<_> = self.applications.iter().map(|application| application.database.clone()).collect();
        names.sort();
        names.dedup();
        names
    }

    /// Whether it needs file systems of its own.
    pub fn needs_mounts(&self) -> bool {
        self.node_disk != NodeDisk::Plain || self.destinations.iter().any(|plan| plan.size.is_some())
    }

    /// Whether it needs processes with shifted wall clocks.
    pub fn needs_clocks(&self) -> bool {
        // `seawall cert` makes no certificate for less than a day, so short-lived ones are made with the clock a day
        // behind.
        let shortens = |plan: &FaultPlan| matches!(plan.action, Action::ShortenCertificate { .. });
        self.stepped_clocks || self.faults.iter().any(shortens)
    }

    /// Whether nodes and agents start with the previous version of the program.
    pub fn needs_previous(&self) -> bool {
        self.operations.iter().any(|plan| plan.task.needs_previous())
    }

    /// Whether health must be green in the end. It need not if the previous version runs, which may be unable to prove
    /// it.
    pub fn ends_green(&self) -> bool {
        !self.needs_previous()
    }

    /// Whether hosts need separate networks and names.
    pub fn needs_namespaces(&self) -> bool {
        self.faults.iter().any(|plan| plan.action.needs_namespaces())
    }
}

fn three() -> u8 {
    3
}

fn twenty() -> u32 {
    20
}

fn a_minute() -> Duration {
    Duration::from_secs(60)
}
