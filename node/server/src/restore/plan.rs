//! Decides which objects to restore from: finds the chain of objects that leads to a state. Pure.

use std::ops::RangeInclusive;

use seawall_proto::object_name::Level;
use seawall_proto::position::Txid;

use super::chains::Chains;
use super::source::SourceObject;

/// The state that a restore should reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// The newest state that an object names, even if no chain leads there.
    Newest,
    /// Exactly this txid.
    Exactly(Txid),
}

/// One step of a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The object, as an index into the list that was planned with.
    pub object: usize,
    /// The state it continues; [`Txid::NONE`] if that is the empty database.
    pub from: Txid,
    /// The last transaction to take from it.
    pub until: Txid,
}

impl Step {
    /// Whether it is a merged object that begins before the state it is applied to. It only leads on if that state is
    /// one that it passed. `objects` is the list that was planned with.
    pub(super) fn goes_back(&self, objects: &[SourceObject]) -> bool {
        let object = &objects[self.object];
        !keeps_transactions(object) && !is_snapshot(object) && object.name.first <= self.from
    }
}

/// A chain of objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The txid that it leads to.
    pub target: Txid,
    /// The objects in the order in which to read them; empty if the start is the target already.
    pub steps: Vec<Step>,
}

impl Plan {
    /// How many bytes it reads. `objects` is the list that it was planned with.
    pub(crate) fn bytes(&self, objects: &[SourceObject]) -> u64 {
        self.steps.iter().map(|step| objects[step.object].size).sum()
    }
}

/// Why there is no chain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// No objects at all.
    #[error("there are no objects")]
    Nothing,
    /// Objects, but no chain from the start to the target.
    #[error("txid {target} cannot be restored from these objects{}", nearest(below, above))]
    Unreachable {
        /// The requested txid.
        target: Txid,
        /// The nearest state before it that can be rebuilt.
        below: Option<Txid>,
        /// The nearest state after it that can be rebuilt.
        above: Option<Txid>,
    },
    /// Objects, but no snapshot and no transactions from the first on.
    #[error("there are objects, but no usable snapshot to start from")]
    NoStart,
}

fn nearest(below: &Option<Txid>, above: &Option<Txid>) -> String {
    match (below, above) {
        (Some(below), Some(above)) => format!("; the nearest that can are {below} and {above}"),
        (Some(txid), None) | (None, Some(txid)) => {
            format!("; the nearest that can is {txid}. If that is good enough, restore it with --txid {txid}")
        }
        (None, None) => String::new(),
    }
}

/// Whether an object has its transactions one by one, so that a restore can stop after any of them.
pub(super) fn keeps_transactions(object: &SourceObject) -> bool {
    object.name.level == Level::Log
}

/// Whether an object starts from the empty database.
pub(super) fn is_snapshot(object: &SourceObject) -> bool {
    !keeps_transactions(object) && object.name.first == Txid(1)
}

/// The newest txid that an object names.
pub(super) fn last_of(objects: &[SourceObject]) -> Option<Txid> {
    objects.iter().map(|object| object.name.last).max()
}

/// Plans the chain to `goal`, starting from the state `from` if it exists already, or else from the newest
/// usable snapshot. `usable` leaves out damaged objects.
///
/// # Errors
/// [`PlanError`], with the nearest states that can be rebuilt.
pub fn plan(
    objects: &[SourceObject],
    usable: impl Fn(usize) -> bool,
    from: Option<Txid>,
    goal: Goal,
) -> Result<Plan, PlanError> {
    Chains::new(objects, usable).plan(from, goal)
}

/// Plans from the state `from` to the newest one. Uses a snapshot only if that means less to read, or if nothing else
/// leads there.
///
/// # Errors
/// As [`plan`].
pub(super) fn plan_on(objects: &[SourceObject], usable: impl Fn(usize) -> bool, from: Txid) -> Result<Plan, PlanError> {
    let chains = Chains::new(objects, usable);
    let on = chains.plan(Some(from), Goal::Newest).or_else(|error| chains.plan_over(from).ok_or(error));
    let anew = chains.plan(None, Goal::Newest);
    match (on, anew) {
        (Ok(on), Ok(anew)) if anew.bytes(objects) < on.bytes(objects) => Ok(anew),
        (Ok(on), _) => Ok(on),
        (Err(_), anew) => anew,
    }
}

/// States that can be restored and are all in one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reach {
    /// The object, as an index.
    pub object: usize,
    /// Its transactions that a restore can reach.
    pub txids: RangeInclusive<Txid>,
}

/// Every state that can be rebuilt, ascending by the first state of each object; ranges may overlap.
pub fn reachable(objects: &[SourceObject], usable: &impl Fn(usize) -> bool) -> Vec<Reach> {
    Chains::new(objects, usable).reachable()
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
