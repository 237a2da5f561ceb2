//! What a source can restore: which states, from which times, from which objects, and what is missing between them.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use seawall_history::{GenerationId, State};
use seawall_host::time::UnixMillis;
use seawall_proto::object_name::Level;
use seawall_proto::position::Txid;

use super::error::RestoreError;
use super::plan::{Reach, is_snapshot, keeps_transactions, reachable};
use super::source::{GenerationSummary, Listing, RestoreSource, SearchScope, SourceObject};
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

/// Transactions that a generation has uploaded after the next one had taken over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeftBehind {
    /// The generation.
    pub generation: GenerationId,
    /// The first of them.
    pub first: Txid,
    /// The last of them.
    pub last: Txid,
}

/// What a source can restore of a database.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The newest state; `None` if the source has nothing.
    pub newest: Option<State>,
    /// What can be restored, ascending.
    pub runs: Vec<TimedRun>,
    /// What is lost between the runs, ascending.
    pub gaps: Vec<Gap>,
    /// Its objects, by place and level.
    pub levels: Vec<LevelTotal>,
    /// The generations that destinations name, oldest first.
    pub generations: Vec<GenerationSummary>,
    /// What is not part of the history, but can be restored by its generation.
    pub left_behind: Vec<LeftBehind>,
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
    let left_behind = left_behind(&listing);
    let Listing { objects, newest, generations, warnings, .. } = listing;
    let (runs, gaps) = runs(&objects, reachable(&objects, &|_| true));
    let mut history =
        History { newest, runs: Vec::new(), gaps, levels: totals(&objects), generations, left_behind, warnings };
    for run in runs {
        let mut time = [None, None];
        for (slot, (txid, object)) in time.iter_mut().zip([(run.first, run.objects.0), (run.last, run.objects.1)]) {
            match times::of_state(source, &objects[object], txid).await {
                Ok(found) => *slot = Some(found),
                Err(error) => history.warnings.push(error.to_string()),
            }
        }
        history.runs.push(TimedRun { run, from: time[0], to: time[1] });
    }
    history
}

/// What each generation has left behind.
fn left_behind(listing: &Listing) -> Vec<LeftBehind> {
    let mut all: BTreeMap<GenerationId, LeftBehind> = BTreeMap::new();
    for (generation, SourceObject { name, .. }) in &listing.left_behind {
        let kept = listing.generations.iter().find(|it| it.id == *generation).map_or(Txid::NONE, |it| it.last);
        let first = if name.level == Level::Log { name.first.max(kept.next()) } else { name.last };
        let known = all.entry(*generation).or_insert(LeftBehind { generation: *generation, first, last: name.last });
        (known.first, known.last) = (known.first.min(first), known.last.max(name.last));
    }
    let mut all: Vec<LeftBehind> = all.into_values().collect();
    all.sort_by_key(|it| it.first);
    all
}

/// The objects, summed up.
fn totals(objects: &[SourceObject]) -> Vec<LevelTotal> {
    let mut totals: BTreeMap<(Arc<str>, Level), (u64, u64)> = BTreeMap::new();
    for object in objects {
        let (count, bytes) = totals.entry((Arc::clone(&object.origin), object.name.level)).or_default();
        (*count, *bytes) = (*count + 1, bytes.saturating_add(object.size));
    }
    let total = |((origin, level), (objects, bytes))| LevelTotal { origin, level, objects, bytes };
    totals.into_iter().map(total).collect()
}

/// The states that can be restored, which are in `reaches`, and what is lost between them.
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
