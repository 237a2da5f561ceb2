//! Moves an application to another machine, as `docs/nodes/losses.md` says, and then brings the old machine back; or
//! starts another machine with a snapshot of its disk.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rand::RngExt;

use super::Player;
use super::strike::Undo;
use super::victims::Victim;
use crate::advice::{KEEPING, options_to_keep_file};
use crate::history::{Event, Wanted};
use crate::journal::beside;
use crate::restoration::Restore;
use crate::stage::{Agent, Stage};

/// How long the old machine's agent may try to ship its copy.
const TIMEOUT: Duration = Duration::from_secs(20);

/// How long to ask it at a time, and how long to wait in between.
const SHORT: Duration = Duration::from_secs(1);

/// How a database gets to its new machine.
#[derive(Clone, Copy)]
pub(super) enum Move {
    /// `seawall restore`, from the cluster.
    Restore,
    /// `cp -a`, which also copies its note, after a clean stop.
    Copy,
    /// The same after a power cut, so that its note does not count.
    CopyAfterPowerCut,
}

impl<'a> Player<'a> {
    /// Takes an application's host away. Another machine continues in its place, at the same address.
    ///
    /// # Errors
    /// If the harness or the restore fails.
    pub(super) fn exchange_machine(&mut self, fault: u32, victims: &[Victim<'a>]) -> anyhow::Result<Vec<Undo<'a>>> {
        let stage = self.stage;
        let (agent, old) = move_application(stage, fault, victims, self.any_move())?;
        // Until this sync succeeds, the cluster follows the old copy.
        let is_followed = stage.syncs_of(agent).insist("quorum", stage.scenario().recovery_limit).is_ok();
        let comes_back: Undo<'a> = Box::new(move || {
            if offer(stage, &old, fault)? {
                // It was fenced, and so must be restarted.
                agent.service.terminate(fault);
                agent.service.release(fault)?;
            }
            Ok(())
        });
        Ok(is_followed.then_some(comes_back).into_iter().collect())
    }

    /// Takes a snapshot of the disk of an application's host, and offers it from another machine after the next commit.
    ///
    /// # Errors
    /// If the harness fails.
    pub(super) fn clone_disk(&mut self, fault: u32, victims: &[Victim<'a>]) -> anyhow::Result<Vec<Undo<'a>>> {
        let (stage, agent) = (self.stage, agent_among(victims)?);
        let (snapshot, original) = (beside(&agent.path, ".snapshot"), beside(&agent.path, ".original"));
        shut_off(fault, victims);
        copy(&agent.path, &snapshot)?;
        switch_on(fault, victims)?;
        wait_for_a_new_commit(stage, agent).context("the commits after the snapshot are not shipped")?;
        shut_off(fault, victims);
        copy(&agent.path, &original)?;
        // A snapshot has the inode of its original, so the two take turns in one file.
        let clone = stage.carry_off(agent, fault)?;
        fs::hard_link(&clone.path, &agent.path)?;
        copy(&snapshot, &clone.path)?;
        offer(stage, &clone, fault)?;
        copy(&original, &agent.path)?;
        switch_on(fault, victims)?;
        Ok(Vec::new())
    }

    /// Either way to move a database.
    pub(super) fn any_move(&mut self) -> Move {
        if self.rng.random_bool(0.5) { Move::Restore } else { Move::Copy }
    }
}

/// Starts `victims`, which are everything on an application's host, on a new machine. Returns their agent, and the old
/// machine's, which is off.
pub(super) fn move_application<'a>(
    stage: &Stage,
    fault: u32,
    victims: &[Victim<'a>],
    how: Move,
) -> anyhow::Result<(&'a Agent, Agent)> {
    let agent = agent_among(victims)?;
    if matches!(how, Move::Copy) {
        // The applications come first, so that the agent ships all their commits.
        victims.iter().rev().filter_map(Victim::service).for_each(|service| service.terminate(fault));
    } else {
        shut_off(fault, victims);
    }
    let old = stage.carry_off(agent, fault)?;
    match how {
        Move::Restore => restore(stage, agent)?,
        Move::Copy | Move::CopyAfterPowerCut => copy(&old.path, &agent.path)?,
    }
    let host = agent.service.host();
    stage.network().name_machine(host, format!("{}-{fault}", host.name()))?;
    switch_on(fault, victims)?;
    Ok((agent, old))
}

fn agent_among<'a>(victims: &[Victim<'a>]) -> anyhow::Result<&'a Agent> {
    let agent = victims.iter().find_map(|victim| match *victim {
        Victim::Agent(agent, _) => Some(agent),
        _ => None,
    });
    agent.context("this fault only applies to the machine of an application")
}

/// Waits until the destinations have a commit that was made after the agent's start.
pub(super) fn wait_for_a_new_commit(stage: &Stage, agent: &Agent) -> anyhow::Result<()> {
    let (syncs, limit, began) = (stage.syncs_of(agent), stage.scenario().recovery_limit, Instant::now());
    let first = syncs.insist("quorum", limit)?;
    while syncs.insist("all", limit)?.position == first.position {
        ensure!(began.elapsed() < limit, "the application commits nothing");
    }
    Ok(())
}

fn restore(stage: &Stage, agent: &Agent) -> anyhow::Result<()> {
    let database = agent.database.clone();
    stage.recorder().record(Event::SourceMayFallBack { database: database.clone() });
    let (origin, source) = ("any".to_owned(), stage.cluster_source(&database));
    // Shipping has stopped, so everything promised must be there.
    let restore = Restore { database, origin, source, wanted: Wanted::default(), at_rest: true, copy: None };
    ensure!(restore.carry_out_to(stage, &agent.path)?, "{} cannot be restored on another machine", agent.database);
    Ok(())
}

/// Copies a database with its WAL and its attributes. A file at `to` keeps its inode.
fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    let mut old = ["-wal", "-shm"].into_iter().map(|suffix| beside(to, suffix)).filter(|path| path.exists());
    old.try_for_each(fs::remove_file)?;
    for suffix in ["", "-wal"].into_iter().filter(|suffix| beside(from, suffix).exists()) {
        let files = [beside(from, suffix), beside(to, suffix)];
        let status = Command::new("cp").args(["-a", "--no-preserve=links"]).args(files).status()?;
        ensure!(status.success(), "cp cannot copy {}{suffix}", from.display());
    }
    Ok(())
}

/// Kills all of them at once.
pub(super) fn shut_off(fault: u32, victims: &[Victim<'_>]) {
    let services = || victims.iter().filter_map(Victim::service);
    services().for_each(|service| service.shoot(fault));
    services().for_each(|service| service.kill(fault));
}

fn switch_on(fault: u32, victims: &[Victim<'_>]) -> anyhow::Result<()> {
    Ok(victims.iter().filter_map(Victim::service).try_for_each(|service| service.release(fault))?)
}

/// Lets an agent try to ship a copy that is not the newest, and records the result. Returns whether it could.
pub(super) fn offer(stage: &Stage, old: &Agent, fault: u32) -> anyhow::Result<bool> {
    old.service.start()?;
    let is_refused = ask_for_refusal(stage, old);
    old.service.kill(fault);
    fs::remove_dir_all(old.path.parent().context("the database is not in a directory")?)?;
    Ok(!is_refused)
}

/// Records whether a running agent is refused, as it must be, and returns that.
pub(super) fn ask_for_refusal(stage: &Stage, agent: &Agent) -> bool {
    let refusal = refusal_of(stage, agent);
    let (agent, database, is_refused) = (agent.service.name().to_owned(), agent.database.clone(), refusal.is_some());
    stage.recorder().record(Event::OldCopyOffered { agent, database, refusal });
    is_refused
}

/// If the file of a running agent is refused, restarts the agent with the options that are advised to keep the file.
pub(super) fn keep_file(stage: &Stage, agent: &Agent, fault: u32) -> anyhow::Result<()> {
    let Some(refusal) = refusal_of(stage, agent) else { return Ok(()) };
    let options = options_to_keep_file(&refusal).with_context(|| format!("nothing is advised: {refusal}"))?;
    agent.service.terminate(fault);
    agent.start_once_with(options);
    Ok(agent.service.release(fault)?)
}

/// Why an agent does not ship its file; `None` if it does.
fn refusal_of(stage: &Stage, agent: &Agent) -> Option<String> {
    let (syncs, began) = (stage.syncs_of(agent), Instant::now());
    loop {
        let said = syncs.once("quorum", SHORT).err()?.to_string();
        if said.contains(KEEPING) || began.elapsed() > TIMEOUT {
            return Some(said);
        }
        thread::sleep(SHORT);
    }
}
