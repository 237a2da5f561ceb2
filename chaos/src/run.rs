//! Runs a scenario in an empty directory, and records its history.

use std::fs;
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::Context;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};

use crate::finale;
use crate::history::{Event, Limits, Recorder};
use crate::logs::{Said, said, tells_of_disturbance};
use crate::machines;
use crate::net::Network;
use crate::operator::Operator;
use crate::play::{Player, Say};
use crate::restoration::Restore;
use crate::scenario::{Scenario, schedule};
use crate::service::Service;
use crate::stage::{Agent, Stage};
use crate::tool::Tool;
use crate::watch::{HealthWatch, Stopper, sample, supervise};

/// The name of the history file in a run's directory.
pub const HISTORY: &str = "history.jsonl";

/// How often to sample the resources of processes.
const SAMPLE_PERIOD: Duration = Duration::from_secs(2);

/// How often to restore something during the faults.
const RESTORE_PERIOD: Duration = Duration::from_secs(3);

/// How often to ask each agent for a receipt of all destinations.
const ALL_PERIOD: Duration = Duration::from_secs(5);

/// The options of a run.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// Decides which faults strike whom, and when.
    pub seed: u64,
    /// How long faults are injected.
    pub span: Duration,
    /// The run's directory, which must be empty.
    pub directory: PathBuf,
    /// The `seawall` program.
    pub program: PathBuf,
    /// The previous version of the program, for scenarios that start with it.
    pub previous: Option<PathBuf>,
    /// Environment variables for the program.
    pub environment: Vec<(String, String)>,
    /// Whether hosts only get addresses on the loopback interface.
    pub on_loopback: bool,
    /// The maximum number of promised states of each database to restore at the end.
    pub most_restores: usize,
}

/// Runs `scenario`. The result is the history in the run's directory.
///
/// # Errors
/// If the harness fails. The run then proves nothing.
pub fn run(scenario: Scenario, options: &RunOptions, say: &(dyn Fn(&str) + Sync)) -> anyhow::Result<()> {
    let recorder = Recorder::create(&options.directory.join(HISTORY))?;
    let hosts = Stage::hosts(&scenario);
    let network = if options.on_loopback {
        Network::of_loopback(&hosts, (std::process::id() % 100) as u8)
    } else {
        Network::of_namespaces(&hosts, options.seed)
    };
    let network = network.context("cannot create the hosts")?;
    let environment = options.environment.iter().map(|(key, value)| (key.into(), value.into())).collect();
    let previous = options.previous.clone().filter(|_| scenario.needs_previous());
    let tool = Tool::new(options.program.clone(), environment).after(previous);
    recorder.record(Event::Began {
        scenario: scenario.name.clone(),
        seed: options.seed,
        network: if options.on_loopback { "loopback" } else { "namespaces" }.to_owned(),
        nodes: (1..=scenario.nodes).map(|id| format!("node-{id}")).collect(),
        destinations: scenario.destinations.iter().map(|plan| plan.name().to_owned()).collect(),
        databases: scenario.databases(),
        version: tool.version()?,
        limits: Limits {
            recovery_ms: scenario.recovery_limit.as_millis() as u64,
            ends_green: scenario.ends_green(),
            ..Limits::default()
        },
    });
    say("starting");
    let stage = Stage::build(scenario, network, options.directory.clone(), tool, recorder.clone())?;
    let outcome = match stage.scenario().machines {
        Some(machines) => machines::play(&stage, machines, options.seed, options.span, say),
        None => play(&stage, options, say),
    };
    stage.shut_down();
    outcome?;
    read_logs(&stage);
    recorder.record(Event::Ended);
    recorder.close()?;
    Ok(())
}

fn play(stage: &Stage, options: &RunOptions, say: Say<'_>) -> anyhow::Result<()> {
    let (supervision, asking) = (Stopper::default(), Stopper::default());
    let mut rng = StdRng::seed_from_u64(options.seed);
    let steps = schedule(&stage.scenario().faults, options.span, &mut rng);
    let restores = StdRng::seed_from_u64(rng.random());
    let (work_over, work_late) = (Stopper::default(), Stopper::default());
    let operator = Operator::new(stage, StdRng::seed_from_u64(rng.random()), &work_over, &work_late);
    let (health, nodes) = (stage.health_watch(), StdRng::seed_from_u64(options.seed));
    thread::scope(|scope| {
        // These stop the watchers on every way out, because the scope waits for them.
        let _guards = (supervision.guard(), asking.guard(), work_over.guard(), work_late.guard());
        let work = scope.spawn(|| operator.work());
        scope.spawn(|| supervise(|| stage.services(), stage.recorder(), &supervision));
        scope.spawn(|| watch_usage(stage, &supervision));
        for (agent, receipt) in stage.agents().iter().flat_map(|agent| [(agent, "quorum"), (agent, "all")]) {
            let asking = &asking;
            scope.spawn(move || ask(stage, agent, receipt, asking));
        }
        for agent in stage.second_agents() {
            let asking = &asking;
            scope.spawn(move || ask(stage, agent, "quorum", asking));
        }
        scope.spawn(|| restore_meanwhile(stage, restores, &asking));
        scope.spawn(|| watch_health(stage, &health, nodes, &asking));
        Player::new(stage, rng).play(&steps, options.span, say)?;
        work_over.stop();
        let syncs = stage.syncs();
        finale::recover(stage, &syncs, &|| work.is_finished(), say);
        work_late.stop();
        work.join().unwrap_or_else(|panic| resume_unwind(panic))?;
        finale::ask_for_members(stage);
        finale::wait_until_green(stage, &health);
        asking.stop();
        stage.applications().iter().for_each(Service::stop);
        for sync in &syncs {
            // If this fails, restores will be behind, and the verdict reports it.
            let _ = sync.once("all", stage.scenario().recovery_limit);
        }
        finale::restore(stage, options.most_restores, say)
    })
}

/// Restores promised states or the newest one from random origins during the faults. A restore may fail, but must not
/// return wrong data.
fn restore_meanwhile(stage: &Stage, mut rng: StdRng, stopper: &Stopper) {
    while !stopper.wait(RESTORE_PERIOD) {
        let Some(agent) = stage.agents().choose(&mut rng) else { return };
        let database = agent.database.clone();
        let mut sources = stage.sources(&database);
        sources.push(("any".to_owned(), stage.any_source(&database)));
        let Some((origin, source)) = sources.choose(&mut rng).cloned() else { return };
        let promised = stage.recorder().promised(&database);
        let wanted = promised.choose(&mut rng).copied().filter(|_| rng.random_bool(0.5)).unwrap_or_default();
        let restore = Restore { database, origin, source, wanted, at_rest: false, copy: None };
        if let Err(error) = restore.carry_out(stage) {
            let process = "the harness's restore".to_owned();
            stage.recorder().record(Event::Complained { process, line: format!("{error:#}") });
        }
    }
}

/// Asks any member that runs whether the backups are safe.
fn watch_health(stage: &Stage, health: &HealthWatch, mut rng: StdRng, stopper: &Stopper) {
    let running = || stage.members().filter(|node| node.service.is_free());
    health.keep_asking(|| running().choose(&mut rng).map(|node| stage.question(node)), stopper);
}

/// Repeatedly asks an agent for receipts.
fn ask(stage: &Stage, agent: &Agent, receipt: &str, asking: &Stopper) {
    let syncs = stage.syncs_of(agent);
    let pause = if receipt == "all" { ALL_PERIOD } else { Duration::from_millis(400) };
    loop {
        if agent.service.pid().is_some() {
            // The result is in the history.
            let _ = syncs.once(receipt, Duration::from_secs(15));
        }
        if asking.wait(pause) {
            return;
        }
    }
}

fn watch_usage(stage: &Stage, stopper: &Stopper) {
    let take = |service: &Service, disk_bytes: &dyn Fn() -> u64| {
        if let Some(event) = service.pid().and_then(|pid| sample(service.name(), pid, disk_bytes)) {
            stage.recorder().record(event);
        }
    };
    while !stopper.wait(SAMPLE_PERIOD) {
        stage.nodes().iter().for_each(|node| take(&node.service, &|| node.disk_bytes()));
        stage.agents().iter().for_each(|agent| take(&agent.service, &|| 0));
    }
}

/// Records log messages that matter for the verdict.
fn read_logs(stage: &Stage) {
    for (process, log) in stage.logs() {
        // A program that never ran has no log.
        let Ok(text) = fs::read(&log) else { continue };
        for line in String::from_utf8_lossy(&text).lines() {
            let (process, agent) = (process.clone(), process.clone());
            match said(line) {
                Some(Said::Complaint(line)) => stage.recorder().record(Event::Complained { process, line }),
                Some(Said::Claim { database, epoch, time, txid }) => {
                    let ago_ms = time.elapsed().unwrap_or_default().as_millis() as u64;
                    let logged_ms = stage.recorder().elapsed_ms().saturating_sub(ago_ms);
                    stage.recorder().record(Event::Claimed { agent, database, epoch, logged_ms, txid })
                }
                None => continue,
            };
        }
    }
    for (application, database, log) in stage.application_logs() {
        let Ok(text) = fs::read(&log) else { continue };
        for line in String::from_utf8_lossy(&text).lines().filter(|line| tells_of_disturbance(line)) {
            let (application, database, line) = (application.clone(), database.to_owned(), line.to_owned());
            stage.recorder().record(Event::Disturbed { application, database, line });
        }
    }
}
