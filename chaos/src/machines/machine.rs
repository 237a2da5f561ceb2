//! A machine with a disk of its own, on which `seawall run` keeps the database and starts the application that writes
//! it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::Context;

use super::DIRECTORY;
use crate::application::{Application, ApplicationLine};
use crate::finale::until;
use crate::net::Host;
use crate::process::Launch;
use crate::service::{Hold, Service};
use crate::stage::{Stage, told};
use crate::watch::{HealthWatch, Question, Stopper, Syncs};

/// What `seawall run` reads where it is started, and where it listens for `seawall sync`.
const CONFIGURATION: &str = "seawall.yml";
const SOCKET: &str = "agent.sock";

/// The database's file.
const DATABASE: &str = "app.db";

/// How long a machine may take until its application runs.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Between two questions for a receipt.
const PAUSE: Duration = Duration::from_millis(400);

/// How long a receipt is waited for.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(15);

/// What a machine that is gone for good is held by; above all numbers of faults.
const GONE: Hold = Hold::MAX;

/// What a machine is for.
#[derive(Clone, Copy)]
pub(super) struct Role<'a> {
    /// The name of its database.
    pub(super) database: &'a str,
    /// The machines whose applications its health speaks for. It has an application if it is among them.
    pub(super) writers: &'a [&'a str],
    /// It is asked for each of these again and again.
    pub(super) receipts: &'static [&'static str],
    /// Its application is started with `--take-over`.
    pub(super) takes_over: bool,
}

/// One machine. When it is dropped, everything on it is killed; its disk stays.
pub(super) struct Machine {
    /// `seawall run`, with the application under it.
    pub(super) service: Service,
    /// Asks it for receipts.
    pub(super) syncs: Syncs,
    disk: PathBuf,
    /// Whether the application has found its database since the last start; nothing if there is none.
    has_begun: Option<Arc<AtomicBool>>,
    health: Arc<HealthWatch>,
    _asking: Asking,
}

impl Machine {
    /// The machine `name` on `host`, with an empty disk. It does not run yet. The application on it is asked for each
    /// of these `receipts` again and again; without any there is no application.
    pub(super) fn prepare(
        stage: &Stage,
        name: String,
        host: &Host,
        receipts: &'static [&'static str],
    ) -> anyhow::Result<Self> {
        let plan = stage.scenario().applications.first().context("somebody has to write")?;
        let writers: &[&str] = if receipts.is_empty() { &[] } else { &[&name] };
        Self::in_role(stage, &name, host, Role { database: &plan.database, writers, receipts, takes_over: false })
    }

    /// The same in any role. It has the disk of an earlier machine of this name, if there was one.
    pub(super) fn in_role(stage: &Stage, name: &str, host: &Host, role: Role<'_>) -> anyhow::Result<Self> {
        let (has_application, name) = (role.writers.contains(&name), name.to_owned());
        let directory = stage.directory().join(DIRECTORY);
        let disk = directory.join(&name);
        fs::create_dir_all(&disk).with_context(|| format!("{} cannot be made", disk.display()))?;
        let plan = stage.scenario().applications.first().context("somebody has to write")?;
        let application = Application {
            name: name.clone(),
            language: plan.language,
            database: role.database.to_owned(),
            path: disk.join(DATABASE),
            rate: plan.rate,
        };
        let syncs = Syncs {
            tool: stage.tool().clone(),
            host: host.clone(),
            agent: name.clone(),
            socket: disk.join(SOCKET),
            database: role.database.to_owned(),
            recorder: stage.recorder().clone(),
        };
        let has_begun = has_application.then(Arc::<AtomicBool>::default);
        let (tool, recorder, begun) = (stage.tool().clone(), stage.recorder().clone(), has_begun.clone());
        let (log, label, home) = (directory.join(format!("{name}.log")), name.clone(), disk.clone());
        let address = host.address().to_string();
        let run: &[&str] = if role.takes_over { &["run", "--take-over", "--"] } else { &["run", "--"] };
        let service = Service::new(name, host.clone(), stage.recorder().clone(), move || {
            let launch = match &begun {
                None => Launch::new(&label, tool.program(), &log).arguments(["run"]),
                Some(begun) => {
                    begun.store(false, Ordering::Relaxed);
                    let (recorder, begun) = (recorder.clone(), Arc::clone(begun));
                    let (name, database) = (application.name.clone(), application.database.clone());
                    let launch = application.launch(&directory, &log, move |line| {
                        let has_begun = matches!(line, Ok(ApplicationLine::Resumed { .. }));
                        recorder.record(told(name.clone(), database.clone(), line));
                        begun.fetch_or(has_begun, Ordering::Relaxed);
                    })?;
                    launch.under(tool.program(), run.iter().copied())
                }
            };
            let launch = launch.directory(&home).environment("SEAWALL_MACHINE", &address);
            Ok(tool.environment().iter().fold(launch, |launch, (key, value)| launch.environment(key, value)))
        });
        let writers = role.writers.iter().map(|&writer| writer.to_owned()).collect();
        let health = Arc::new(HealthWatch::new(stage, &[(role.database.to_owned(), writers)].into()));
        let mut asking = Asking::begin(&syncs, role.receipts);
        if has_application {
            let (health, syncs, disk, over) = (Arc::clone(&health), syncs.clone(), disk.clone(), asking.over.clone());
            asking.threads.push(thread::spawn(move || health.keep_asking(|| Some(question(&syncs, &disk)), &over)));
        }
        let machine = Self { service, syncs, disk, has_begun, health, _asking: asking };
        machine.configure(stage, "")?;
        Ok(machine)
    }

    /// Writes its `seawall.yml`, with `more` keys beside the database and the destinations.
    pub(super) fn configure(&self, stage: &Stage, more: &str) -> io::Result<()> {
        let (database, destinations) = (self.database_entry(), stage.destination_sections());
        fs::write(self.configuration(), format!("databases: [ {database} ]\ndestinations:\n{destinations}{more}"))
    }

    /// What `seawall.yml` says of its database.
    pub(super) fn database_entry(&self) -> String {
        format!("{{ path: {DATABASE}, name: \"{}\" }}", self.syncs.database)
    }

    /// Its `seawall.yml`.
    pub(super) fn configuration(&self) -> PathBuf {
        self.disk.join(CONFIGURATION)
    }

    /// What it keeps.
    pub(super) fn disk(&self) -> &Path {
        &self.disk
    }

    /// The database's file.
    pub(super) fn database(&self) -> PathBuf {
        self.disk.join(DATABASE)
    }

    /// Waits until the application writes, and writes down how long that took.
    pub(super) fn wait_for_application(&self, stage: &Stage) {
        let Some(has_begun) = &self.has_begun else { return };
        let what = format!("the application on {}", self.service.name());
        until(stage, &what, Instant::now(), START_TIMEOUT, || {
            self.service.supervise().map_err(|error| error.to_string())?;
            if has_begun.load(Ordering::Relaxed) { Ok(()) } else { Err("it does not write".to_owned()) }
        });
    }

    /// Asks for its health, and puts a green answer to the test. The error says why it is not green.
    pub(super) fn ask_and_test(&self) -> Result<(), String> {
        self.health.ask_and_test(&question(&self.syncs, &self.disk))
    }

    /// Waits until its health is green, and writes down how long that took.
    pub(super) fn wait_until_green(&self, stage: &Stage, since: Instant) {
        let what = format!("green health of {}", self.service.name());
        until(stage, &what, since, stage.scenario().recovery_limit, || self.ask_and_test());
    }

    /// Takes in what another view of its health said when it was asked at `asked_ms`.
    pub(super) fn saw(&self, view: &str, asked_ms: u64, is_green: bool, said: String) {
        self.health.saw(self.service.name(), view, asked_ms, is_green, said);
    }

    /// Kills it, and starts it again with its disk.
    pub(super) fn restart(&self, fault: Hold) -> io::Result<()> {
        self.service.kill(fault);
        self.service.release(fault)
    }

    /// It is gone for good, with its disk.
    pub(super) fn lose(self) -> io::Result<()> {
        self.service.kill(GONE);
        let disk = self.disk.clone();
        // Nobody has anything open there any more.
        drop(self);
        fs::remove_dir_all(disk)
    }
}

/// `seawall status`, next to the machine's `seawall.yml`.
fn question(syncs: &Syncs, disk: &Path) -> Question {
    let tool = syncs.tool.clone().within(disk.to_owned());
    Question { through: syncs.agent.clone(), tool, host: syncs.host.clone(), arguments: Vec::new() }
}

/// Asks for receipts and health until it is dropped.
struct Asking {
    over: Stopper,
    threads: Vec<JoinHandle<()>>,
}

impl Asking {
    fn begin(syncs: &Syncs, receipts: &'static [&'static str]) -> Self {
        let over = Stopper::default();
        let threads = receipts.iter().map(|receipt| {
            let (syncs, over) = (syncs.clone(), over.clone());
            thread::spawn(move || {
                while !over.wait(PAUSE) {
                    // What it says is in the history.
                    let _ = syncs.once(receipt, RECEIPT_TIMEOUT);
                }
            })
        });
        let threads = threads.collect();
        Self { over, threads }
    }
}

impl Drop for Asking {
    fn drop(&mut self) {
        self.over.stop();
        for thread in self.threads.drain(..) {
            // One that panicked has asked for nothing more, and the verdict misses its receipts.
            let _ = thread.join();
        }
    }
}
