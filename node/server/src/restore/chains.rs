//! The chains that the objects of a database form. Pure.

use std::collections::{BTreeMap, BTreeSet};

use seawall_proto::position::Txid;

use super::plan::{Goal, Plan, PlanError, Reach, Step, is_snapshot, keeps_transactions, last_of};
use super::source::SourceObject;

/// The best way to a state: the one with the newest snapshot, then with the fewest objects, then with the fewest bytes.
#[derive(Clone, Copy)]
struct Best {
    start: Txid,
    objects: usize,
    bytes: u64,
    via: Option<(usize, Txid)>,
}

impl Best {
    fn is_better_than(&self, other: &Self) -> bool {
        let rank = |best: &Self| (std::cmp::Reverse(best.start), best.objects, best.bytes);
        rank(self) < rank(other)
    }
}

/// The chains that some objects form. To plan more than once with the same objects, keep this.
pub(crate) struct Chains<'a> {
    objects: &'a [SourceObject],
    /// The usable objects, as indexes.
    usable: Vec<usize>,
}

impl<'a> Chains<'a> {
    /// The chains of `objects`, without those that are not `usable`.
    pub(crate) fn new(objects: &'a [SourceObject], usable: impl Fn(usize) -> bool) -> Self {
        Self { objects, usable: (0..objects.len()).filter(|index| usable(*index)).collect() }
    }

    /// As [`plan::plan`](super::plan::plan).
    ///
    /// # Errors
    /// The same.
    pub(crate) fn plan(&self, from: Option<Txid>, goal: Goal) -> Result<Plan, PlanError> {
        let objects = self.objects;
        if objects.is_empty() {
            return Err(PlanError::Nothing);
        }
        let limit = match goal {
            Goal::Newest => Txid(u64::MAX),
            Goal::Exactly(txid) => txid,
        };
        let best = self.search(from, limit);
        let target = match goal {
            // What is before a gap must not pass for the newest state: whoever goes on from there loses the rest.
            Goal::Newest => last_of(objects).unwrap_or_default(),
            Goal::Exactly(txid) => txid,
        };
        if !best.contains_key(&target) {
            let below = best.last_key_value().map(|(txid, _)| *txid).filter(|txid| *txid != Txid::NONE);
            if goal == Goal::Newest && below.is_none() {
                return Err(PlanError::NoStart);
            }
            let reaches = self.reachable();
            let above = reaches.iter().map(|reach| *reach.txids.start()).filter(|txid| *txid > target).min();
            return Err(PlanError::Unreachable { target, below, above });
        }
        Ok(Plan { target, steps: steps_to(&best, target) })
    }

    /// Plans from the state `from` to the newest one with a merged object that begins before it. That has the last
    /// version of each page that changed since `from`, too. Usually, level 0 has not got that far yet.
    pub(super) fn plan_over(&self, from: Txid) -> Option<Plan> {
        let all = self.usable.iter().copied();
        let plans = all.filter_map(|index| {
            let until = self.objects[index].name.last;
            let first = Step { object: index, from, until };
            if !first.goes_back(self.objects) || until <= from {
                return None;
            }
            let mut plan = self.plan(Some(until), Goal::Newest).ok()?;
            plan.steps.insert(0, first);
            Some(plan)
        });
        plans.min_by_key(|plan| plan.bytes(self.objects))
    }

    /// As [`plan::reachable`](super::plan::reachable).
    pub(crate) fn reachable(&self) -> Vec<Reach> {
        let best = self.search(None, Txid(u64::MAX));
        let mut ranges = Vec::new();
        for index in self.usable.iter().copied() {
            let object = &self.objects[index];
            let name = &object.name;
            let before = Txid(name.first.0 - 1);
            if keeps_transactions(object) {
                if let Some((lowest, _)) = best.range(before..name.last).next() {
                    ranges.push(Reach { object: index, txids: lowest.next()..=name.last });
                }
            } else if best.contains_key(&before) {
                ranges.push(Reach { object: index, txids: name.last..=name.last });
            }
        }
        ranges.sort_by_key(|reach| (*reach.txids.start(), *reach.txids.end(), reach.object));
        ranges
    }

    /// The best way to every state at which a step may end.
    fn search(&self, from: Option<Txid>, limit: Txid) -> BTreeMap<Txid, Best> {
        let candidates: Vec<(usize, &SourceObject)> =
            self.usable.iter().map(|index| (*index, &self.objects[*index])).collect();
        // It can pay to leave a run of transactions early, if a merged object continues from its middle.
        let stops: BTreeSet<Txid> = candidates
            .iter()
            .filter(|(_, object)| !keeps_transactions(object))
            .map(|(_, object)| Txid(object.name.first.0 - 1))
            .collect();
        let mut edges: Vec<(Txid, usize, &SourceObject)> = Vec::new();
        for (index, object) in candidates {
            let name = &object.name;
            if !keeps_transactions(object) {
                if name.last <= limit {
                    edges.push((name.last, index, object));
                }
            } else if name.first <= limit {
                let end = name.last.min(limit);
                edges.extend(stops.range(name.first..end).map(|stop| (*stop, index, object)));
                edges.push((end, index, object));
            }
        }
        edges.sort_by_key(|(end, index, _)| (*end, *index));

        let origin = from.unwrap_or(Txid::NONE);
        let mut best = BTreeMap::from([(origin, Best { start: Txid::NONE, objects: 0, bytes: 0, via: None })]);
        for (end, index, object) in edges {
            let before = Txid(object.name.first.0 - 1);
            let follow = |(at, best): (&Txid, &Best)| {
                let start = if is_snapshot(object) { end } else { best.start };
                let via = Some((index, *at));
                Best { start, objects: best.objects + 1, bytes: best.bytes.saturating_add(object.size), via }
            };
            let candidate = if keeps_transactions(object) {
                best.range(before..end)
                    .map(follow)
                    .reduce(|best, other| if other.is_better_than(&best) { other } else { best })
            } else {
                best.get_key_value(&before).map(follow)
            };
            if let Some(candidate) = candidate
                && best.get(&end).is_none_or(|known| candidate.is_better_than(known))
            {
                best.insert(end, candidate);
            }
        }
        best
    }
}

/// The steps of the best way to `target`.
fn steps_to(best: &BTreeMap<Txid, Best>, target: Txid) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut at = target;
    while let Some(Best { via: Some((object, before)), .. }) = best.get(&at) {
        steps.push(Step { object: *object, from: *before, until: at });
        at = *before;
    }
    steps.reverse();
    steps
}
