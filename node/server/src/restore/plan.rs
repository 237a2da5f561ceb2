//! Decides which objects to restore from: finds the chain of objects that leads to a state. Pure.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Lineage, Txid};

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
    /// The state it continues; [`Txid::NONE`] if it begins its lineage.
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

/// A chain of objects. If its lineage began with the state of another one, the chain begins there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The lineage that it leads to.
    pub lineage: Lineage,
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

    /// Where it leaves `lineage` for another one: the last txid there, and the steps from then on. `None` if it does
    /// not. `objects` is the list that it was planned with.
    pub(super) fn steps_after(&self, lineage: Lineage, objects: &[SourceObject]) -> Option<(Txid, &[Step])> {
        self.steps.iter().enumerate().find_map(|(number, step)| {
            let (_, txid) = objects[step.object].name.base.filter(|(before, _)| *before == lineage)?;
            Some((txid, &self.steps[number..]))
        })
    }
}

/// Why there is no chain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// No objects at all, or none of that lineage.
    #[error("there are no objects of lineage {lineage}{}", known(lineages))]
    Nothing {
        /// The requested lineage.
        lineage: Lineage,
        /// What there is.
        lineages: Vec<Lineage>,
    },
    /// Objects, but no chain from the start to the target.
    #[error("txid {target} of lineage {lineage} cannot be restored from these objects{}", nearest(below, above))]
    Unreachable {
        /// The requested txid.
        target: Txid,
        /// Its lineage.
        lineage: Lineage,
        /// The nearest state before it that can be rebuilt.
        below: Option<Txid>,
        /// The nearest state after it that can be rebuilt.
        above: Option<Txid>,
    },
    /// Objects, but no snapshot and no transactions from the first on.
    #[error("lineage {0} has objects, but no usable snapshot to start from")]
    NoStart(Lineage),
}

fn known(lineages: &[Lineage]) -> String {
    let names: Vec<String> = lineages.iter().map(ToString::to_string).collect();
    if names.is_empty() { String::new() } else { format!("; lineages with objects: {}", names.join(", ")) }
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

/// The newest txid of `lineage` that an object names.
pub(super) fn last_of(objects: &[SourceObject], lineage: Lineage) -> Option<Txid> {
    objects.iter().filter(|object| object.name.lineage == lineage).map(|object| object.name.last).max()
}

/// Plans the chain in `lineage` to `goal`, starting from the state `from` if it exists already, or else from the newest
/// usable snapshot. `usable` leaves out damaged objects.
///
/// # Errors
/// [`PlanError`], with the nearest states that can be rebuilt.
pub fn plan(
    objects: &[SourceObject],
    usable: impl Fn(usize) -> bool,
    lineage: Lineage,
    from: Option<Txid>,
    goal: Goal,
) -> Result<Plan, PlanError> {
    Chains::new(objects, usable).plan(lineage, from, goal)
}

/// The objects, as indexes, that lead to the states which `lineages` began with, as long as these have no snapshot of
/// their own.
pub(crate) fn borrowed(objects: &[SourceObject], lineages: impl Fn(Lineage) -> bool) -> BTreeSet<usize> {
    let with_snapshot: BTreeSet<Lineage> =
        objects.iter().filter(|object| is_snapshot(object)).map(|object| object.name.lineage).collect();
    let needs_base = |lineage: Lineage| lineages(lineage) && !with_snapshot.contains(&lineage);
    let bases: BTreeSet<(Lineage, Txid)> =
        objects.iter().filter(|object| needs_base(object.name.lineage)).filter_map(|object| object.name.base).collect();
    if bases.is_empty() {
        return BTreeSet::new();
    }
    let chains = Chains::new(objects, |_| true);
    let plans = bases.into_iter().filter_map(|(lineage, txid)| chains.plan(lineage, None, Goal::Exactly(txid)).ok());
    plans.flat_map(|plan| plan.steps).map(|step| step.object).collect()
}

/// Plans from the state `from` to the newest one. Uses a snapshot only if that means less to read, or if nothing else
/// leads there.
///
/// # Errors
/// As [`plan`].
pub(super) fn plan_on(
    objects: &[SourceObject],
    usable: impl Fn(usize) -> bool,
    lineage: Lineage,
    from: Txid,
) -> Result<Plan, PlanError> {
    let chains = Chains::new(objects, usable);
    let on =
        chains.plan(lineage, Some(from), Goal::Newest).or_else(|error| chains.plan_over(lineage, from).ok_or(error));
    let anew = chains.plan(lineage, None, Goal::Newest);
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

/// Every state of `lineage` that can be rebuilt, ascending by the first state of each object; ranges may overlap.
pub fn reachable(objects: &[SourceObject], usable: &impl Fn(usize) -> bool, lineage: Lineage) -> Vec<Reach> {
    Chains::new(objects, usable).reachable(lineage)
}

/// Whether no state of `lineage` can be rebuilt from the objects with these names and sizes.
pub(crate) fn leads_nowhere(listed: &[(ObjectName, u64)], lineage: Lineage) -> bool {
    let here = Arc::from("");
    let objects: Vec<_> = listed.iter().map(|(name, size)| SourceObject::listed(&here, *name, *size)).collect();
    reachable(&objects, &|_| true, lineage).is_empty()
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
