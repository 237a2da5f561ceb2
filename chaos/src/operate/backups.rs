//! A destination, as its operator uses it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, bail};

use super::DATABASE;
use super::model::{Expected, RETENTION_DAYS, Rows};
use super::patience::LIMIT;
use super::plan::Setup;
use super::rows;
use crate::net::Host;
use crate::scenario::DestinationPlan;
use crate::stage::Destination;
use crate::tool::{Tool, ToolError};

/// A store of its own. Its server stops when this is dropped.
pub(super) struct Backups {
    destination: Destination,
    directory: PathBuf,
    host: Host,
    tool: Tool,
}

impl Backups {
    /// Starts an empty store on `host`, with its files in `directory`.
    pub(super) fn start(setup: Setup, host: &Host, directory: PathBuf, tool: &Tool) -> anyhow::Result<Self> {
        let (kind, encrypted) = (setup.store.kind(), setup.is_encrypted);
        let plan = DestinationPlan { kind, size: None, encrypted, options: BTreeMap::new() };
        let destination = Destination::start(&plan, host, &directory).context("cannot start the store")?;
        Ok(Self { destination, directory, host: host.clone(), tool: tool.clone() })
    }

    /// Where its files are.
    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// The `destinations` of a `seawall.yml`.
    pub(super) fn configuration(&self) -> String {
        let retention = format!("{}h", RETENTION_DAYS * 24);
        let options = ["retention", "retention-transactions"].map(|key| (key.to_owned(), retention.clone()));
        format!("destinations:\n{}", self.destination.configuration(&options.into()))
    }

    /// The arguments with which a command can decrypt it.
    pub(super) fn identity(&self) -> Vec<OsString> {
        self.destination.identity().into_iter().flatten().collect()
    }

    /// Restores the state at `time`, or the newest one, over `file`.
    pub(super) fn restore(&self, time: Option<SystemTime>, file: &Path) -> Result<(), ToolError> {
        let source = self.destination.source(DATABASE);
        let mut arguments: Vec<OsString> = ["restore", "--force", "--no-resume", "-o"].map(Into::into).into();
        arguments.push(file.into());
        arguments.extend(time.map(|time| timestamp(time).into()));
        arguments.extend(source.arguments);
        self.tool.clone().with(source.environment).tell(&self.host, &arguments, LIMIT).map(drop)
    }

    /// Fails unless a restore of the state at `time`, or of the newest one, gives what is `expected`.
    pub(super) fn check(&self, time: Option<SystemTime>, expected: &Expected) -> anyhow::Result<()> {
        let file = self.directory.join("restored.db");
        let found: Result<Rows, String> = match self.restore(time, &file) {
            Ok(()) => {
                let rows = rows::read(&file)?;
                fs::remove_file(&file)?;
                Ok(rows)
            }
            Err(ToolError::Failed(said)) => Err(said),
            Err(error) => return Err(error).context("a restore breaks down"),
        };
        if expected.allows(found.as_ref().ok()) {
            return Ok(());
        }
        let restore = time.map_or("a plain restore".to_owned(), |time| format!("a restore with {}", timestamp(time)));
        let found = found.map_or_else(|said| format!("nothing ({said})"), |rows| format!("rows {rows:?}"));
        bail!("{restore} is wrong\nexpected: {expected}\nfound:    {found}")
    }
}

fn timestamp(time: SystemTime) -> String {
    format!("--timestamp={}", humantime::format_rfc3339_millis(time))
}
