//! Makes one listing of what several sources have. Pure.

use std::collections::{BTreeMap, BTreeSet};

use seawall_history::{Diverged, State, newest};
use seawall_host::probe::mutant;
use seawall_proto::position::{Position, Txid};

use super::chains::Chains;
use super::plan::{self, Goal};
use super::source::{Listing, SourceObject};

/// What one source has, and what people call it.
pub(crate) struct Named {
    pub(crate) name: String,
    pub(crate) listing: Listing,
}

/// Merges listings, given in order of preference. The newest state is the one that includes all the others. What a
/// source has beyond that history is left behind.
///
/// # Errors
/// What to do, if no state is the newest.
pub(crate) fn merge(all: Vec<Named>) -> Result<Listing, String> {
    let mut merged = Listing::default();
    if let Some(chosen) = choose(&all, &mut merged.warnings)? {
        let Listing { newest, head, head_is_stale, writer, .. } = &all[chosen].listing;
        (merged.newest, merged.head, merged.head_is_stale) = (newest.clone(), *head, *head_is_stale);
        merged.writer.clone_from(writer);
    }
    let history = merged.newest.clone().unwrap_or_default().ancestry;
    let mut checksums: BTreeMap<Txid, (Position, String)> = BTreeMap::new();
    let mut contradictions = BTreeSet::new();
    for Named { name, listing } in all {
        let own = listing.newest.unwrap_or_default();
        let shared = if history.covers(&own.ancestry) { history.txid() } else { history.shared_with(&own.ancestry) };
        for object in listing.objects {
            let state = object.name.position();
            if state.txid > shared {
                merged.left_behind.push((own.ancestry.cut(state.txid).generation().unwrap_or_default(), object));
                continue;
            }
            let (known, other) = checksums.entry(state.txid).or_insert_with(|| (state, name.clone()));
            if *known != state && contradictions.insert((other.clone(), name.clone())) {
                merged.warnings.push(format!("{other} and {name} name different states for txid {}", state.txid));
            }
            merged.objects.push(object);
        }
        for generation in listing.generations.into_iter().filter(|generation| generation.last <= shared) {
            if merged.generations.iter().all(|known| known.id != generation.id) {
                merged.generations.push(generation);
            }
        }
        merged.left_behind.extend(listing.left_behind);
        merged.warnings.extend(listing.warnings);
        merged.unlisted.extend(listing.unlisted);
        merged.key = merged.key.or(listing.key);
    }
    merged.generations.sort_by_key(|generation| generation.last);
    Ok(merged)
}

/// The index of the listing with the newest state. A cluster that knows its own to be the newest wins over a
/// destination that has diverged from it.
fn choose(all: &[Named], warnings: &mut Vec<String>) -> Result<Option<usize>, String> {
    let mut having: Vec<(usize, &State)> =
        all.iter().enumerate().filter_map(|(index, it)| Some((index, it.listing.newest.as_ref()?))).collect();
    // Among equal states, the cluster's.
    having.sort_by_key(|(index, _)| (all[*index].listing.head.is_none(), all[*index].listing.head_is_stale));
    let cluster = having.first().copied().filter(|(index, _)| all[*index].listing.is_certain());
    let show = |(index, state): (usize, &State)| {
        format!("{} has txid {} of generation {}", all[index].name, state.txid(), state.generation())
    };
    match (newest(&having.iter().map(|(_, state)| *state).collect::<Vec<_>>()), cluster) {
        (Ok(Some(found)), Some(cluster)) if is_unrelated(&all[cluster.0].listing, &all[having[found].0].listing) => {
            Err(format!(
                "{}, but {}, and no commits that lead there. Restore from the one that you trust, without the other. \
             If the cluster's nodes were not reset, find out who has stored that object",
                show(cluster),
                show(having[found])
            ))
        }
        (Ok(found), _) => Ok(found.map(|found| having[found].0)),
        (Err(Diverged(latest)), Some(cluster)) => {
            let others = latest.into_iter().map(|index| having[index]).filter(|(index, _)| *index != cluster.0);
            warnings.extend(others.map(|other| {
                format!(
                    "{}, which the cluster lacks. For that state, add --generation {}",
                    show(other),
                    other.1.generation()
                )
            }));
            Ok(Some(cluster.0))
        }
        (Err(_), None) if mutant("higher-txid-is-newest") => {
            Ok(having.iter().max_by_key(|it| it.1.txid()).map(|it| it.0))
        }
        (Err(Diverged(latest)), None) => Err(format!(
            "no state includes all the others, because several machines have written at the same time: {}. Restore \
             from the one that you want, without the others",
            latest.into_iter().map(|index| show(having[index])).collect::<Vec<_>>().join("; ")
        )),
    }
}

/// Whether `other` has a later state of the very generation that the `cluster` is in, and only a snapshot leads there.
/// Either the cluster's nodes were reset, or somebody else has stored that state.
fn is_unrelated(cluster: &Listing, other: &Listing) -> bool {
    let (Some(own), Some(theirs)) = (&cluster.newest, &other.newest) else { return false };
    let objects: &[SourceObject] = &other.objects;
    let changes = Chains::new(objects, |index| !plan::is_snapshot(&objects[index]));
    let is_continued =
        || changes.plan(Some(own.txid()), Goal::Newest).is_ok() || changes.plan_over(own.txid()).is_some();
    other.head.is_none() && theirs.generation() == own.generation() && theirs.txid() > own.txid() && !is_continued()
}

#[cfg(test)]
#[path = "merge_tests.rs"]
mod tests;
