//! The permanent loss of nodes with all their data.

use anyhow::{Context, ensure};

use super::Player;
use super::machine::{Move, keep_file, move_application, offer, shut_off, wait_for_a_new_commit};
use super::strike::Undo;
use super::victims::Victim;
use crate::history::Event;
use crate::scenario::Target;
use crate::stage::{Agent, Node, Stage};

impl<'a> Player<'a> {
    /// Destroys the whole cluster. At the end of the fault, another one starts with the same configuration and without
    /// data.
    ///
    /// # Errors
    /// If other faults hold some of the nodes, or the harness fails.
    pub(super) fn lose_cluster(&mut self, fault: u32, nodes: &[Victim<'a>]) -> anyhow::Result<Vec<Undo<'a>>> {
        let stage = self.stage;
        destroy(stage, fault, nodes)?;
        Ok(vec![Box::new(move || start_anew(stage, fault, None))])
    }

    /// Moves an application, waits until the destinations know, and destroys the whole cluster. At the end of the fault,
    /// the agent of the old machine is the first to reach the next one. A move `during_a_loss` begins with another loss.
    ///
    /// # Errors
    /// If other faults hold some of the nodes or all applications, or the harness fails.
    pub(super) fn move_and_lose_cluster(
        &mut self,
        fault: u32,
        nodes: &[Victim<'a>],
        during_a_loss: bool,
    ) -> anyhow::Result<Vec<Undo<'a>>> {
        let (stage, host) = (self.stage, self.choose(&Target::AnyApplicationHost));
        // The destinations must have a history that the new machine continues.
        for syncs in stage.syncs() {
            syncs.insist("all", stage.scenario().recovery_limit).context("the destinations do not catch up")?;
        }
        if during_a_loss {
            destroy(stage, fault, nodes)?;
        }
        let how = if during_a_loss { Move::CopyAfterPowerCut } else { self.any_move() };
        let (agent, old) = move_application(stage, fault, &host, how)?;
        if during_a_loss {
            start_anew(stage, fault, None)?;
            keep_file(stage, agent, fault)?;
        }
        // If no destination has a commit of the new machine, nothing speaks against the old one.
        wait_for_a_new_commit(stage, agent).context("the new machine's commits do not reach the destinations")?;
        destroy(stage, fault, nodes)?;
        Ok(vec![Box::new(move || start_anew(stage, fault, Some(&old)))])
    }
}

fn destroy(stage: &Stage, fault: u32, nodes: &[Victim<'_>]) -> anyhow::Result<()> {
    ensure!(nodes.len() == stage.members().count(), "a cluster is lost as a whole");
    shut_off(fault, nodes);
    Ok(stage.members().try_for_each(Node::lose_data)?)
}

/// Starts a new cluster, and lets the agent of `old_copy` reach it before the others.
fn start_anew(stage: &Stage, fault: u32, old_copy: Option<&Agent>) -> anyhow::Result<()> {
    // Running agents do not ship to another cluster until the operator restarts them.
    let agents = || stage.agents().iter().map(|agent| &agent.service);
    agents().for_each(|agent| agent.kill(fault));
    // The new cluster is responsible for everything promised from here on.
    stage.recorder().record(Event::MajorityLost);
    stage.members().try_for_each(|node| node.service.release(fault))?;
    if let Some(old) = old_copy {
        offer(stage, old, fault)?;
    }
    Ok(agents().try_for_each(|agent| agent.release(fault))?)
}
