//! Lineages of one database that continued at the same time. Only its owner knows which one to restore.

use seawall_host::probe::mutant;
use seawall_host::time::UnixMillis;
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::{Lineage, Txid, show_txids};
use seawall_proto::v1;

use super::ancestry::is_circle;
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
    let line = if is_circle(&line, &listing.origins) { vec![newest] } else { line };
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
        // The line ends at a lineage for a private key that is gone. Nothing can be said of those before it.
        let is_unknown = |lineage: &Lineage| !listing.origins.contains_key(lineage);
        if time.is_none()
            && is_unknown(lineage)
            && line.first().is_some_and(|first| is_unknown(first) && lineage < first)
        {
            continue;
        }
        let has_outlived = |next: &Lineage| {
            has_gone_on_beside(listing, *next, last.name) && !mutant("forks-told-by-clocks")
                || time.is_some_and(|time| time.0 > next.began_ms())
        };
        if next.is_none_or(has_outlived) {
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

/// Describes the commits of other lineages that the newest one lacks, because some writer took over without them.
pub(super) fn discarded_commits(listing: &Listing, when: When) -> Vec<String> {
    let lineages = listing.lineages_by(when);
    let Some((newest, others)) = lineages.split_last() else { return Vec::new() };
    let (line, ancestry) = (listing.line_of(*newest), listing.ancestry());
    let parent_of = |lineage: &Lineage| listing.origins.get(lineage).and_then(|origin| origin.parent);
    // If this source missed the lineage in between, that may have continued all of them.
    let has_gap = parent_of(newest)
        .map(|parent| Lineage(parent.lineage))
        .is_some_and(|parent| !listing.origins.contains_key(&parent) && !others.contains(&parent));
    let last_kept = |lineage: Lineage| {
        let mut earlier = line.iter().rev().filter(|later| *later != newest);
        let child = line.iter().skip_while(|it| **it != lineage).nth(1).copied();
        match child.and_then(|child| Some((child, parent_of(&child).filter(|parent| parent.lineage == lineage.0)?))) {
            // What was never acknowledged is only news once.
            Some((child, parent)) if child != *newest && parent.fenced && ancestry.is_settled(lineage, child) => None,
            Some((child, parent)) => Some(continued_at(listing, child, parent)).filter(|txid| *txid > Txid::NONE),
            None if has_gap || !ancestry.is_settled(lineage, *newest) => None,
            None => (!earlier.any(|later| ancestry.is_settled(lineage, *later))).then_some(Txid::NONE),
        }
    };
    let tail = |lineage: &Lineage| {
        let kept = last_kept(*lineage)?;
        let last = listing.last_of(*lineage).filter(|last| *last > kept)?;
        let by =
            listing.origins.get(lineage).map_or_else(String::new, |origin| format!(" by {}", show_beginner(origin)));
        Some(format!("{}{by} (--lineage {lineage} restores it)", show_txids(kept.next(), last)))
    };
    others.iter().filter_map(tail).collect()
}

/// The last transaction of its `parent` that `lineage` has. A file that was shipped before does not say how far it is,
/// so the origin names the newest state at that time. But an old copy begins with the checksum of an earlier one.
fn continued_at(listing: &Listing, lineage: Lineage, parent: v1::State) -> Txid {
    let names = || listing.objects.iter().map(|object| object.name);
    let first = names().find(|name| name.lineage == lineage && name.last == Txid(1)).map(|name| name.checksum_after);
    let same = names().filter(|name| name.lineage.0 == parent.lineage && Some(name.checksum_after) == first);
    let is_exact = first.is_some_and(|first| first.0 == parent.checksum);
    same.map(|name| name.last).max().filter(|_| !is_exact).unwrap_or(Txid(parent.txid))
}

/// Whether `next` continues the lineage that ends with `last` from its very end.
pub(super) fn has_all_of(listing: &Listing, next: Lineage, last: &SourceObject) -> bool {
    let has_it = |origin: &v1::Origin| {
        let Some(parent) = origin.parent else { return false };
        // Uploads of what its file had may have arrived after its origin.
        let noted = if parent.lineage == last.name.lineage.0 { origin.noted_txid } else { 0 };
        last.name.last <= continued_at(listing, next, parent).max(Txid(parent.txid.max(noted)))
    };
    // Numbered lineages do not say when they began.
    listing.origins.get(&next).is_some_and(has_it) || next.began_ms() == 0
}

/// Whether origins show, without any clock, that the file of `next` lacked its parent's `last` object.
fn has_gone_on_beside(listing: &Listing, next: Lineage, last: ObjectName) -> bool {
    let (Some(origin), of_parent) = (listing.origins.get(&next), listing.origins.get(&last.lineage)) else {
        return false;
    };
    // The parent has grown at a destination since `next` began there, or has itself begun there after `next`.
    let is_seen = origin.outlived_by == last.lineage.0
        || of_parent.and_then(|it| it.found).is_some_and(|it| it.lineage == next.0);
    // No destination had that object when the file was checked. If that is another file, only its note speaks for it.
    let is_unchecked = match origin.found.filter(|found| found.lineage == last.lineage.0) {
        Some(found) => found.txid < last.last.0,
        None => origin.parent.is_some_and(|parent| (parent.lineage, parent.txid) == (last.lineage.0, 0)),
    };
    let followed = of_parent.map(|it| if it.handover_epoch == 0 { &it.agent_label } else { &it.handover_label });
    is_seen || is_unchecked && followed != Some(&origin.agent_label) && !mutant("unchecked-copy-trusted")
}

/// The object that leads to the newest state of a lineage.
pub(crate) fn last_object(listing: &Listing, lineage: Lineage) -> Option<&SourceObject> {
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

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use seawall_destination::FileDestination;
    use seawall_proto::checksum::Checksum;
    use seawall_proto::object_name::Level;

    use super::*;
    use crate::restore::DestinationSource;
    use crate::restore::ancestry::{Origins, add_origins};

    pub(in crate::restore) fn object(lineage: u64, txid: u64, checksum: u64) -> SourceObject {
        let (lineage, txid, checksum_after) = (Lineage(lineage), Txid(txid), Checksum(checksum));
        let name = ObjectName { lineage, level: Level::Log, first: txid, last: txid, checksum_after, base: None };
        SourceObject::listed(&Arc::from("here"), name, 100)
    }

    /// Lineage 1 has the txids 1 to 4, whose checksums are ten times that. Lineage 2 begins with `checksum`, and its
    /// origin names `txid`.
    fn left_out(txid: u64, checksum: u64) -> Vec<String> {
        let objects = (1..=4).map(|txid| object(1, txid, 10 * txid)).chain([object(2, 1, checksum)]).collect();
        let parent = Some(v1::State { lineage: 1, txid, checksum: 10 * txid, fenced: false });
        let origins = [(Lineage(2), v1::Origin { parent, ..v1::Origin::default() })].into();
        discarded_commits(&Listing { objects, origins, ..Listing::default() }, When::Newest)
    }

    #[test]
    fn a_late_upload_of_what_the_next_lineages_file_had_is_no_fork() {
        let has_all = |(checksum, noted_txid)| {
            let next = Lineage::new(1_800_000_000_000, 0);
            let objects = vec![object(1, 3, 30), object(1, 4, 40), object(next.0, 1, checksum)];
            let parent = Some(v1::State { lineage: 1, txid: 3, checksum: 30, fenced: false });
            let origins = [(next, v1::Origin { parent, noted_txid, ..v1::Origin::default() })].into();
            has_all_of(&Listing { objects, origins, ..Listing::default() }, next, &object(1, 4, 40))
        };
        assert_eq!([(30, 3), (40, 3), (99, 3), (99, 4)].map(has_all), [false, true, false, true]);
    }

    #[tokio::test]
    async fn a_parent_that_has_found_its_child_has_outlived_it_whatever_clocks_said() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let source = DestinationSource::new(Arc::new(FileDestination::new(directory.path())), "app".parse().unwrap());
        let [parent, child] = [1, 2].map(|number| Lineage::new(1_800_000_000_000 + number, 0));
        let state = |lineage: Lineage| Some(v1::State { lineage: lineage.0, ..v1::State::default() });
        let competing = async |found, back| {
            let origins = [
                (parent, v1::Origin { found, parent: back, ..v1::Origin::default() }),
                (child, v1::Origin { parent: state(parent), noted_txid: 1, ..v1::Origin::default() }),
            ];
            let objects = vec![object(parent.0, 3, 30), object(child.0, 1, 99)];
            let listing = Listing { objects, origins: origins.into(), ..Listing::default() };
            competing_lineages(&source, &listing, When::Newest).await.len()
        };
        assert_eq!(competing(None, None).await, 0);
        assert_eq!(competing(state(child), None).await, 2);
        assert_eq!(competing(None, state(child)).await, 2, "a circle");
    }

    #[test]
    fn a_copy_is_unchecked_unless_some_destination_had_all_of_its_parent() {
        let is_unchecked = |found: &[u64], label: &str| {
            let state = |txid| Some(v1::State { lineage: 1, txid, ..v1::State::default() });
            let mut origins =
                Origins::from([(Lineage(1), v1::Origin { agent_label: "a".into(), ..Default::default() })]);
            for txid in found {
                let (parent, found, agent_label) = (state(1), state(*txid), label.to_owned());
                add_origins(
                    &mut origins,
                    [(Lineage(2), v1::Origin { parent, found, agent_label, ..Default::default() })].into(),
                );
            }
            has_gone_on_beside(&Listing { origins, ..Listing::default() }, Lineage(2), object(1, 3, 30).name)
        };
        assert!(is_unchecked(&[1], "b"));
        assert!(!is_unchecked(&[1], "a"), "the same file went on");
        assert!(!is_unchecked(&[1, 3], "b") && !is_unchecked(&[3, 1], "b"));
    }

    #[test]
    fn names_the_commits_of_the_parent_that_the_newest_lineage_lacks() {
        let tail = ["txid 3 to 4 (--lineage 1 restores it)"];
        assert_eq!(left_out(2, 99), tail, "a file that was restored earlier");
        assert_eq!(left_out(4, 20), tail, "an old copy");
        assert!(left_out(4, 40).is_empty() && left_out(4, 99).is_empty());
        assert_eq!(left_out(0, 20), tail, "an old copy, at a destination that lacks its parent");
        assert!(left_out(0, 99).is_empty());
    }

    #[test]
    fn names_what_an_ancestor_has_left_out_unless_that_was_never_acknowledged() {
        let left_out = |fenced| {
            let objects = vec![object(1, 2, 20), object(1, 4, 40), object(2, 1, 99), object(3, 1, 98)];
            let origin = |lineage, txid, checksum| {
                let parent = Some(v1::State { lineage, txid, checksum, fenced });
                v1::Origin { parent, ..v1::Origin::default() }
            };
            let origins = [(Lineage(2), origin(1, 2, 20)), (Lineage(3), origin(2, 1, 99))].into();
            let records = vec![[1, 2, 3].map(|number| (Lineage(number), number)).into()];
            discarded_commits(&Listing { objects, origins, records, ..Listing::default() }, When::Newest)
        };
        assert_eq!(left_out(false), ["txid 3 to 4 (--lineage 1 restores it)"]);
        assert!(left_out(true).is_empty());
    }
}
