//! A disk, and the `seawall run` on it.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use serde_json::Value;

use super::DATABASE;
use super::backups::Backups;
use super::patience::{LIMIT, eventually};
use crate::logs::{Said, error_message, said};
use crate::net::Host;
use crate::process::{Ending, Launch, Process};
use crate::tool::{Tool, ToolError};

/// Stands for the application: it says that it runs, and stays. The harness writes the rows in its place.
const APPLICATION: [&str; 4] = ["--", "sh", "-c", "echo started; exec sleep infinity"];

/// How long one `seawall sync` waits.
const SYNC_TIMEOUT: &str = "--timeout=3s";

/// What came of starting the application.
pub(super) enum Start {
    /// It runs.
    Running,
    /// Seawall has ended instead, and has said this.
    Refused(String),
}

/// A machine. What runs on it is killed when this is dropped; its disk stays.
pub(super) struct Machine {
    name: String,
    host: Host,
    disk: PathBuf,
    tool: Tool,
    /// The arguments that let it decrypt the backups.
    identity: Vec<OsString>,
    running: Option<Running>,
}

/// One life of `seawall run`.
struct Running {
    process: Process,
    /// Gets a message once the application runs.
    started: Receiver<()>,
    /// The size of the log before.
    log_start: usize,
}

impl Machine {
    /// A machine on `host` with an empty disk at this path. Its log is next to that.
    pub(super) fn new(name: String, host: &Host, disk: PathBuf, tool: &Tool) -> io::Result<Self> {
        fs::create_dir(&disk)?;
        let tool = tool.clone().within(disk.clone());
        Ok(Self { name, host: host.clone(), disk, tool, identity: Vec::new(), running: None })
    }

    /// The application's file.
    pub(super) fn database(&self) -> PathBuf {
        self.disk.join(format!("{DATABASE}.db"))
    }

    /// Writes its `seawall.yml`: `database` goes to `backups`, and there are `more` keys.
    pub(super) fn configure(&mut self, database: &str, backups: &Backups, more: &str) -> io::Result<()> {
        self.identity = backups.identity();
        let databases = format!("databases: [ {{ path: {database}.db, name: {database} }} ]");
        fs::write(self.disk.join("seawall.yml"), format!("{databases}\n{}{more}", backups.configuration()))
    }

    /// Takes the disk of `other`, which must be off, in place of its own empty one.
    pub(super) fn take_disk(&self, other: &Self) -> io::Result<()> {
        fs::remove_dir_all(&self.disk)?;
        fs::rename(&other.disk, &self.disk)
    }

    /// Deletes the application's file, and those that SQLite keeps next to it.
    pub(super) fn delete_database(&self) -> io::Result<()> {
        let files = ["db", "db-wal", "db-shm"].map(|extension| self.database().with_extension(extension));
        files.iter().filter(|file| file.exists()).try_for_each(fs::remove_file)
    }

    /// Starts Seawall without the application.
    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        self.spawn(Vec::new())
    }

    /// Starts Seawall with these options and the application, and waits for what comes of it.
    pub(super) fn try_application(&mut self, options: &[&str]) -> anyhow::Result<Start> {
        self.spawn([self.identity.clone(), words(options), words(&APPLICATION)].concat())?;
        let running = self.running.as_mut().context("it was started")?;
        match running.started.recv_timeout(LIMIT) {
            Ok(()) => Ok(Start::Running),
            Err(RecvTimeoutError::Timeout) => bail!("{} neither starts the application nor ends", self.name),
            Err(RecvTimeoutError::Disconnected) => {
                let ending = running.process.wait(LIMIT);
                let said = self.end()?;
                ensure!(matches!(ending, Some(Ending::Code(1..))), "{} ends with {ending:?}: {said}", self.name);
                Ok(Start::Refused(said))
            }
        }
    }

    /// The same, but a refusal is a failure.
    pub(super) fn start_application(&mut self, options: &[&str]) -> anyhow::Result<()> {
        match self.try_application(options)? {
            Start::Running => Ok(()),
            Start::Refused(said) => bail!("{} does not start the application: {said}", self.name),
        }
    }

    /// Stops it cleanly, if it runs.
    pub(super) fn stop(&mut self) -> anyhow::Result<()> {
        let Some(running) = &mut self.running else { return Ok(()) };
        let has_ended = running.process.ending();
        let ending = running.process.terminate(LIMIT);
        let said = self.end()?;
        ensure!(has_ended.is_none(), "{} has ended by itself, with {ending:?}: {said}", self.name);
        ensure!(ending != Ending::Signal(libc::SIGKILL), "{} does not stop within {LIMIT:?}", self.name);
        Ok(())
    }

    /// Kills it, if it runs.
    pub(super) fn kill(&mut self) -> anyhow::Result<()> {
        self.end().map(drop)
    }

    /// Runs a command of Seawall next to its configuration.
    pub(super) fn tell(&self, arguments: &[&str]) -> Result<(), ToolError> {
        self.tool.tell(&self.host, &words(arguments), LIMIT).map(drop)
    }

    /// Begins a cluster here that continues what the destination has.
    pub(super) fn recover_cluster(&self) -> anyhow::Result<()> {
        let mut arguments = words(&["cluster", "recover", "--from-destinations", "--yes", "--config=seawall.yml"]);
        arguments.extend(self.identity.iter().cloned());
        self.tool.tell(&self.host, &arguments, LIMIT).map(drop).context("the cluster is not recovered")
    }

    /// What `seawall status --details` says here.
    pub(super) fn status(&self) -> Result<Value, ToolError> {
        self.tool.ask_status(&self.host, &words(&["status", "--details", "--json"]), Duration::from_secs(20))
    }

    /// Waits for a receipt of every destination.
    pub(super) fn get_receipt(&self) -> anyhow::Result<()> {
        eventually(|| Ok(self.sync()?)).with_context(|| format!("{} gets no receipt within {LIMIT:?}", self.name))
    }

    /// Fails if it gets a receipt.
    pub(super) fn get_no_receipt(&self) -> anyhow::Result<()> {
        match self.sync() {
            Ok(()) => bail!("{} gets a receipt, although another machine has the database", self.name),
            Err(ToolError::Failed(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn sync(&self) -> Result<(), ToolError> {
        self.tell(&["sync", "--receipt=all", SYNC_TIMEOUT, DATABASE])
    }

    fn log(&self) -> PathBuf {
        self.disk.with_extension("log")
    }

    fn spawn(&mut self, arguments: Vec<OsString>) -> anyhow::Result<()> {
        let log_start = fs::read(self.log()).map_or(0, |log| log.len());
        let (say_started, started) = channel();
        let launch = Launch::new(&self.name, self.tool.program(), self.log())
            .arguments(["run"])
            .arguments(arguments)
            .directory(&self.disk)
            // Nobody listens to a machine that is gone.
            .lines(Box::new(move |_| _ = say_started.send(())));
        let launch = self.tool.environment().iter().fold(launch, |launch, (key, value)| launch.environment(key, value));
        self.running = Some(Running { process: self.host.spawn(launch)?, started, log_start });
        Ok(())
    }

    /// Kills what is left of it, and returns its last words. Fails if it has logged what it never must.
    fn end(&mut self) -> anyhow::Result<String> {
        let Some(mut running) = self.running.take() else { return Ok(String::new()) };
        running.process.kill();
        let log = fs::read(self.log())?;
        let log = String::from_utf8_lossy(&log[running.log_start..]);
        if let Some(line) = log.lines().find(|line| matches!(said(line), Some(Said::Complaint(_)))) {
            bail!("{} has logged: {line}", self.name);
        }
        Ok(error_message(&log).unwrap_or_default().to_owned())
    }
}

fn words(arguments: &[&str]) -> Vec<OsString> {
    arguments.iter().map(Into::into).collect()
}
