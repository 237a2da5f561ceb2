//! What a source can restore: which states, from which times, from which objects, and what is missing between them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use seawall_host::time::UnixMillis;
use seawall_proto::object_name::Level;
use seawall_proto::position::{Lineage, Position, Txid};
use seawall_proto::v1;

use super::chains::Chains;
use super::error::RestoreError;
use super::plan::{Reach, borrowed, is_snapshot, keeps_transactions};
use super::source::{Listing, RestoreSource, SearchScope, SourceObject};
use super::times;

/// States that can be restored, with nothing lost between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The first of them.
    pub first: Txid,
    /// The last of them.
    pub last: Txid,
    /// Their number: one for each transaction from the first to the last, or fewer if transactions were merged.
    pub states: u64,
    /// The indexes of the objects that have the first and the last of them.
    objects: (usize, usize),
}

/// Transactions whose states are lost: no object leads to them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The first of them.
    pub first: Txid,
    /// The last of them.
    pub last: Txid,
}

/// A run and its times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedRun {
    /// The states.
    pub run: Run,
    /// Commit time of the first; `None` if it could not be read.
    pub from: Option<UnixMillis>,
    /// Commit time of the last; `None` if it could not be read.
    pub to: Option<UnixMillis>,
}

/// The objects of one level in one place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LevelTotal {
    /// The destination or node that has them.
    pub origin: Arc<str>,
    /// Their level.
    pub level: Level,
    /// Their number.
    pub objects: u64,
    /// Their size in bytes; an estimate for a node's image.
    pub bytes: u64,
}

/// One lineage of a database, as a source has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineageHistory {
    /// Its id.
    pub lineage: Lineage,
    /// Where it comes from, if that is known.
    pub origin: Option<v1::Origin>,
    /// The lineage whose objects it needs, because it, or a lineage that builds on it, has no snapshot yet.
    pub needs: Option<Lineage>,
    /// What can be restored, ascending.
    pub runs: Vec<TimedRun>,
    /// What is lost between the runs, ascending.
    pub gaps: Vec<Gap>,
    /// Its objects, by place and level.
    pub levels: Vec<LevelTotal>,
}

/// What a source can restore of a database.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Every lineage, each after the one that it continues; empty if the source has nothing.
    pub lineages: Vec<LineageHistory>,
    /// The newest state, where the source knows it.
    pub head: Option<Position>,
    /// What could not be read.
    pub warnings: Vec<String>,
}

/// Lists what `source`, and every place behind it, can restore. It trusts the names of the objects, and reads only what
/// it needs to find the times.
///
/// # Errors
/// [`RestoreError::Source`] if it cannot be listed.
pub fn history(source: &dyn RestoreSource) -> BoxFuture<'_, Result<History, RestoreError>> {
    Box::pin(list(source))
}

async fn list(source: &dyn RestoreSource) -> Result<History, RestoreError> {
    let listing = source.list(SearchScope::Wide).await?;
    Ok(history_of(source, listing).await)
}

/// Like [`history`], but from a `listing` of `source`.
pub(super) async fn history_of(source: &dyn RestoreSource, listing: Listing) -> History {
    let (objects, lineages) = (&listing.objects, listing.lineages());
    let mut history = History { head: listing.head, warnings: listing.warnings, ..History::default() };
    let (chains, borrowed) = (Chains::new(objects, |_| true), borrowed(objects, |_| true));
    for lineage in lineages {
        let (runs, gaps) = runs(objects, chains.reachable(lineage));
        let mut timed = Vec::new();
        for run in runs {
            let mut time = [None, None];
            for (slot, (txid, object)) in time.iter_mut().zip([(run.first, run.objects.0), (run.last, run.objects.1)]) {
                match times::of_state(source, &objects[object], txid).await {
                    Ok(found) => *slot = Some(found),
                    Err(error) => history.warnings.push(error.to_string()),
                }
            }
            timed.push(TimedRun { run, from: time[0], to: time[1] });
        }
        let origin = listing.origins.get(&lineage).cloned();
        let (needs, levels) = (needs(objects, &borrowed, lineage), totals(objects, lineage));
        history.lineages.push(LineageHistory { lineage, origin, needs, runs: timed, gaps, levels });
    }
    history
}

/// The lineage that `lineage` cannot do without. After its first snapshot, that only matters if its first object is among
/// those that others have `borrowed`.
fn needs(objects: &[SourceObject], borrowed: &BTreeSet<usize>, lineage: Lineage) -> Option<Lineage> {
    let own = || objects.iter().enumerate().filter(|(_, object)| object.name.lineage == lineage);
    let has_snapshot = own().any(|(_, object)| is_snapshot(object));
    let mut needed = own().filter(|(index, _)| !has_snapshot || borrowed.contains(index));
    needed.find_map(|(_, object)| object.name.base).map(|(lineage, _)| lineage)
}

/// The objects of `lineage`, summed up.
fn totals(objects: &[SourceObject], lineage: Lineage) -> Vec<LevelTotal> {
    let mut totals: BTreeMap<(Arc<str>, Level), (u64, u64)> = BTreeMap::new();
    for object in objects.iter().filter(|object| object.name.lineage == lineage) {
        let (count, bytes) = totals.entry((Arc::clone(&object.origin), object.name.level)).or_default();
        (*count, *bytes) = (*count + 1, bytes.saturating_add(object.size));
    }
    let total = |((origin, level), (objects, bytes))| LevelTotal { origin, level, objects, bytes };
    totals.into_iter().map(total).collect()
}

/// The states of a lineage that can be restored, which are in `reaches`, and what is lost between them.
fn runs(objects: &[SourceObject], reaches: Vec<Reach>) -> (Vec<Run>, Vec<Gap>) {
    // Where merged objects end, and how far back the longest of each reaches.
    let mut bridges: BTreeMap<Txid, Txid> = BTreeMap::new();
    for reach in &reaches {
        let object = &objects[reach.object];
        if !keeps_transactions(object) && !is_snapshot(object) {
            let first = bridges.entry(*reach.txids.end()).or_insert(object.name.first);
            *first = object.name.first.min(*first);
        }
    }
    let is_bridged = |last: Txid, next: Txid| bridges.range(next..).any(|(_, first)| *first <= last.next());
    let (mut runs, mut gaps): (Vec<Run>, Vec<Gap>) = (Vec::new(), Vec::new());
    for closed in every_transaction(&reaches) {
        let Some(before) = runs.last_mut() else {
            runs.push(closed);
            continue;
        };
        if !is_bridged(before.last, closed.first) {
            gaps.push(Gap { first: before.last.next(), last: Txid(closed.first.0 - 1) });
            runs.push(closed);
        } else if closed.states == 1 && (before.states == 1 || !before.has_every_transaction()) {
            before.last = closed.last;
            before.states += 1;
            before.objects.1 = closed.objects.1;
        } else {
            runs.push(closed);
        }
    }
    (runs, gaps)
}

/// Joins ranges that are adjacent or overlap.
fn every_transaction(reaches: &[Reach]) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    for Reach { object, txids } in reaches {
        let (first, last) = (*txids.start(), *txids.end());
        match runs.last_mut().filter(|run| first <= run.last.next()) {
            Some(run) if last > run.last => {
                run.last = last;
                run.objects.1 = *object;
            }
            Some(_) => {}
            None => runs.push(Run { first, last, states: 0, objects: (*object, *object) }),
        }
    }
    runs.iter_mut().for_each(|run| run.states = run.last.0 - run.first.0 + 1);
    runs
}

impl Run {
    /// Whether every transaction from the first to the last can be restored.
    pub fn has_every_transaction(&self) -> bool {
        self.states == self.last.0 - self.first.0 + 1
    }
}

#[cfg(test)]
#[path = "history_tests.rs"]
mod tests;
