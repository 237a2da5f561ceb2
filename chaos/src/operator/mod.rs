//! An operator who works while faults act. It follows `docs/nodes/operations.md`, one task after another, and repeats
//! what fails.

mod commands;
mod tasks;

use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;

use crate::history::Event;
use crate::scenario::{OperationPlan, Target, Task};
use crate::service::Hold;
use crate::stage::{Node, Stage};
use crate::watch::Stopper;

use commands::GivenUp;

/// The hold with which the operator stops nodes, or lets them end by themselves. It is larger than any fault's number.
const HOLD: Hold = Hold::MAX;

/// An operator.
pub(crate) struct Operator<'a> {
    stage: &'a Stage,
    rng: StdRng,
    /// Once this is set, no new task is started.
    over: &'a Stopper,
    /// Once this is set, the current task is no longer repeated.
    late: &'a Stopper,
    /// The number of the current task.
    operation: u32,
}

/// A task with the nodes that it concerns.
struct Order<'a> {
    task: Task,
    /// The member that it concerns.
    member: Option<&'a Node>,
    /// The node that joins.
    spare: Option<&'a Node>,
}

impl<'a> Operator<'a> {
    /// Starts no further task once `over` is set, and abandons the current one once `late` is set.
    pub(crate) fn new(stage: &'a Stage, rng: StdRng, over: &'a Stopper, late: &'a Stopper) -> Self {
        Self { stage, rng, over, late, operation: 0 }
    }

    /// Works through the scenario's operations repeatedly.
    ///
    /// # Errors
    /// If the harness itself fails.
    pub(crate) fn work(mut self) -> anyhow::Result<()> {
        for plan in self.stage.scenario().operations.iter().cycle() {
            let rest = plan.after.mul_f64(self.rng.random_range(0.5..=1.5));
            if self.over.wait(rest) {
                break;
            }
            let Some(order) = self.order(plan) else { continue };
            // Finding the leader took some time.
            if self.over.wait(Duration::ZERO) {
                break;
            }
            match self.carry_out(&order) {
                Err(error) if error.is::<GivenUp>() => break,
                done => done?,
            }
        }
        Ok(())
    }

    /// Chooses the nodes for a task; `None` if there are none.
    fn order(&mut self, plan: &OperationPlan) -> Option<Order<'a>> {
        let stage = self.stage;
        let spare = stage.nodes().iter().find(|node| !node.is_member()).filter(|_| plan.task.needs_spare());
        let member = match (plan.task, &plan.to) {
            (Task::AddNode | Task::Upgrade | Task::Downgrade, _) | (Task::TransferLeader, None) => None,
            (_, to) => Some(self.member(to.as_ref().unwrap_or(&Target::AnyNode))?),
        };
        (spare.is_some() || !plan.task.needs_spare()).then_some(Order { task: plan.task, member, spare })
    }

    fn member(&mut self, target: &Target) -> Option<&'a Node> {
        let leader = self.stage.leader();
        let leads = |node: &&Node| leader == Some(u64::from(node.id()));
        let members = self.stage.members();
        match target {
            Target::Leader => members.clone().find(leads).or_else(|| members.choose(&mut self.rng)),
            Target::Follower => members.filter(|node| !leads(node)).choose(&mut self.rng),
            Target::Named(name) => members.clone().find(|node| node.service.name() == name),
            _ => members.choose(&mut self.rng),
        }
    }

    fn carry_out(&mut self, order: &Order<'a>) -> anyhow::Result<()> {
        self.operation += 1;
        let (operation, what) = (self.operation, order.describe());
        let name = |node: &Node| node.service.name().to_owned();
        let (joins, leaves) = match order.task {
            Task::ReplaceLostDisk => (order.member.map(name), None),
            Task::TransferLeader | Task::RecoverCluster => (None, None),
            _ => (order.spare.map(name), order.member.map(name)),
        };
        self.stage.recorder().record(Event::OperationBegan { operation, what, joins, leaves });
        let said = self.perform(order)?;
        self.stage.recorder().record(Event::OperationDone { operation, said });
        Ok(())
    }
}

impl Order<'_> {
    fn describe(&self) -> String {
        let name = |node: Option<&Node>| node.map_or("", |node| node.service.name()).to_owned();
        let (member, spare) = (name(self.member), name(self.spare));
        match self.task {
            Task::AddNode => format!("add {spare}"),
            Task::RemoveNode => format!("remove {member}"),
            Task::ReplaceNode => format!("replace {member} by {spare}"),
            Task::ReplaceLostNode => format!("replace {member}, whose disk is gone, by {spare}"),
            Task::ReplaceLostDisk => format!("bring {member} back with an empty disk"),
            Task::RecoverCluster => format!("continue with {member} alone"),
            Task::TransferLeader if self.member.is_none() => "transfer leadership".to_owned(),
            Task::TransferLeader => format!("transfer leadership to {member}"),
            Task::Upgrade => "upgrade everything".to_owned(),
            Task::Downgrade => "downgrade everything".to_owned(),
        }
    }
}
