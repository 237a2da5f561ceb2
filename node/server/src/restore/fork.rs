//! Lineages of one database that continued at the same time. Only its owner knows which one to restore.

use seawall_host::time::UnixMillis;
use seawall_proto::position::{Lineage, Txid, show_txids};

use super::options::When;
use super::source::{Listing, RestoreSource, SourceObject};
use super::{show_beginner, show_time, times};

/// Describes the lineages among which a restore to `when` would have to choose, the newest last; none if the choice is
/// clear.
///
/// It is clear if each lineage continues the one before it, which had ended by then. Clusters that share a destination,
/// knowingly or not, have separate lineages.
pub(crate) async fn competing_lineages(source: &dyn RestoreSource, listing: &Listing, when: When) -> Vec<String> {
    let lineages = listing.lineages_by(when);
    let Some(newest) = lineages.last().copied() else { return Vec::new() };
    let (line, ancestry) = (listing.line_of(newest), listing.ancestry());
    let mut found = Vec::new();
    for lineage in &lineages[..lineages.len() - 1] {
        if line.iter().rev().any(|later| ancestry.is_settled(*lineage, *later)) {
            continue;
        }
        let Some(last) = last_object(listing, *lineage) else { continue };
        let next = line.iter().position(|it| it == lineage).and_then(|index| line.get(index + 1));
        if next.is_some_and(|next| has_all_of(listing, *next, last)) {
            continue;
        }
        // Ignore an object that cannot be read: if the restore needs it, the restore will report it.
        let time = times::of_state(source, last, last.name.last).await.ok();
        if next.is_none_or(|next| time.is_some_and(|time| time.0 > next.began_ms())) {
            found.push(describe(listing, *lineage, time));
        }
    }
    if !found.is_empty()
        && let Some(last) = last_object(listing, newest)
    {
        let time = times::of_state(source, last, last.name.last).await.ok();
        found.push(describe(listing, newest, time));
    }
    found
}

/// Describes the commits of other lineages that the writer of the newest one did not continue when it took over.
pub(super) fn discarded_commits(listing: &Listing, when: When) -> Vec<String> {
    let lineages = listing.lineages_by(when);
    let Some((newest, others)) = lineages.split_last() else { return Vec::new() };
    let (line, ancestry) = (listing.line_of(*newest), listing.ancestry());
    let parent = listing.origins.get(newest).and_then(|origin| origin.parent).unwrap_or_default();
    let is_news = |lineage: &&Lineage| {
        let mut earlier = line.iter().rev().filter(|later| *later != newest);
        ancestry.is_settled(**lineage, *newest) && !earlier.any(|later| ancestry.is_settled(**lineage, *later))
    };
    let tail = |lineage: &Lineage| {
        let known = if parent.lineage == lineage.0 { Txid(parent.txid) } else { Txid::NONE };
        let last = listing.last_of(*lineage).filter(|last| *last > known)?;
        let by =
            listing.origins.get(lineage).map_or_else(String::new, |origin| format!(" by {}", show_beginner(origin)));
        Some(format!("{}{by} (--lineage {lineage} restores it)", show_txids(known.next(), last)))
    };
    others.iter().filter(is_news).filter_map(tail).collect()
}

/// Whether the lineage that ends with `last` had ended before its successor `next` began. If not, the times decide.
fn has_all_of(listing: &Listing, next: Lineage, last: &SourceObject) -> bool {
    let parent = listing.origins.get(&next).and_then(|origin| origin.parent.as_ref());
    // Numbered lineages do not say when they began.
    parent.is_some_and(|parent| last.name.last <= Txid(parent.txid)) || next.began_ms() == 0
}

/// The object that leads to the newest state of a lineage.
pub(super) fn last_object(listing: &Listing, lineage: Lineage) -> Option<&SourceObject> {
    listing.objects.iter().filter(|object| object.name.lineage == lineage).max_by_key(|object| object.name.last)
}

fn describe(listing: &Listing, lineage: Lineage, last: Option<UnixMillis>) -> String {
    let last = last.map_or_else(|| "at a time that cannot be read".to_owned(), show_time);
    let by = listing
        .origins
        .get(&lineage)
        .map_or_else(String::new, |origin| format!(", begun by {}", show_beginner(origin)));
    format!("{lineage}: last commit {last}{by}")
}
