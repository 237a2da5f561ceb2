//! Why a restore to a time may give another state than the database had then.

use seawall_host::time::UnixMillis;
use seawall_proto::position::{Lineage, Txid};

use super::fork::{has_all_of, last_object};
use super::plan::Plan;
use super::source::{Listing, RestoreSource};
use super::{When, show_time, times};

/// With how many ancestors a restore to a time compares clocks. Each costs a request.
const ANCESTORS_COMPARED: usize = 8;
/// How far a commit may be ahead of this machine's clock without a warning.
const CLOCK_TOLERANCE_MS: i64 = 60_000;

/// The warnings for a restore that has made this `plan` for `time`.
pub(super) async fn about_time(
    source: &dyn RestoreSource,
    listing: &Listing,
    plan: &Plan,
    time: UnixMillis,
) -> Vec<String> {
    let missed = missed_after(listing, (plan.lineage, plan.target)).filter(|missed| missed.began_ms() <= time.0);
    let missed = missed.map(|missed| {
        format!(
            "the database may have had a newer state at that time: {} has nothing of lineage {missed}, which began at \
             {}. Try another destination",
            source.describe(),
            show_time(UnixMillis(missed.began_ms()))
        )
    });
    let overlap = overlapping_ancestor(source, listing, plan.lineage, time).await.map(|(ancestor, ended)| {
        format!(
            "the database may have had an older state at that time, because clocks disagree: this restores lineage {}, \
             but the earlier {ancestor} went on until {}. If its clocks were right, add --lineage {ancestor}",
            plan.lineage,
            show_time(ended)
        )
    });
    let future = future_commit(source, listing, plan, UnixMillis::now()).await.map(|stamp| {
        format!(
            "the database may have had a newer state at that time: later commits are dated {}, so a clock is or was \
             wrong. Choose the state with --txid, or leave out --timestamp for the newest one",
            show_time(stamp)
        )
    });
    missed.into_iter().chain(overlap).chain(future).collect()
}

/// The time of the newest commit, if `plan` leaves that out and it is well after `now`. Commit times never decrease, so
/// one start with a clock that is ahead dates all later commits.
async fn future_commit(
    source: &dyn RestoreSource,
    listing: &Listing,
    plan: &Plan,
    now: UnixMillis,
) -> Option<UnixMillis> {
    let last = last_object(listing, listing.newest(When::Newest)?)?;
    if (last.name.lineage, last.name.last) == (plan.lineage, plan.target) {
        return None;
    }
    let stamp = times::of_state(source, last, last.name.last).await.ok()?;
    (stamp.0.saturating_sub(now.0) > CLOCK_TOLERANCE_MS).then_some(stamp)
}

/// An ancestor of `lineage` whose last commit is later than `time`, and when that was. If `lineage` has a state for
/// that time too, their clocks disagree, and nobody can tell which was right.
async fn overlapping_ancestor(
    source: &dyn RestoreSource,
    listing: &Listing,
    lineage: Lineage,
    time: UnixMillis,
) -> Option<(Lineage, UnixMillis)> {
    for pair in listing.line_of(lineage).windows(2).rev().take(ANCESTORS_COMPARED) {
        if let Some(last) = last_object(listing, pair[0]).filter(|last| has_all_of(listing, pair[1], last))
            && let Ok(ended) = times::of_state(source, last, last.name.last).await
            && ended > time
        {
            return Some((pair[0], ended));
        }
    }
    None
}

/// A lineage that continued the history after `state`, but of which the source has nothing, perhaps because it was away
/// all that time.
fn missed_after(listing: &Listing, (lineage, txid): (Lineage, Txid)) -> Option<Lineage> {
    let parents = listing.origins.values().filter_map(|origin| Some(Lineage(origin.parent?.lineage)));
    let is_missed = |parent: &Lineage| *parent > lineage && listing.last_of(*parent).is_none();
    let next = listing.lineages().into_iter().filter(|other| *other > lineage).min()?;
    parents.filter(|parent| *parent < next).find(is_missed).filter(|_| listing.last_of(lineage) == Some(txid))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use seawall_destination::FileDestination;
    use seawall_proto::v1;

    use super::*;
    use crate::restore::fork::tests::object;
    use crate::restore::{DestinationSource, SourceObject};

    #[test]
    fn notices_a_missing_lineage_only_right_after_the_state_that_is_restored() {
        let objects = vec![object(1, 1, 1), object(1, 2, 2), object(3, 1, 3), object(5, 1, 4)];
        let origin =
            |lineage| v1::Origin { parent: Some(v1::State { lineage, ..Default::default() }), ..Default::default() };
        let origins = [(Lineage(3), origin(1)), (Lineage(5), origin(4))].into();
        let listing = Listing { objects, origins, ..Listing::default() };
        let missed = |(lineage, txid)| missed_after(&listing, (Lineage(lineage), Txid(txid)));
        assert_eq!([(1, 1), (1, 2), (3, 1), (5, 1)].map(missed), [None, None, Some(Lineage(4)), None]);
    }

    #[tokio::test]
    async fn a_time_is_in_doubt_if_later_commits_are_dated_in_the_future() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let source = DestinationSource::new(Arc::new(FileDestination::new(directory.path())), "app".parse().unwrap());
        let objects = vec![object(1, 1, 1), SourceObject { commit_time_ms: Some(900_000), ..object(1, 2, 2) }];
        let listing = Listing { objects, ..Listing::default() };
        let doubt = async |txid, now| {
            let plan = Plan { lineage: Lineage(1), target: Txid(txid), steps: Vec::new() };
            future_commit(&source, &listing, &plan, UnixMillis(now)).await
        };
        assert_eq!(doubt(1, 1000).await, Some(UnixMillis(900_000)));
        assert_eq!(doubt(2, 1000).await, None, "nothing is left out");
        assert_eq!(doubt(1, 899_000).await, None, "clocks always differ a little");
    }

    #[tokio::test]
    async fn a_time_is_in_doubt_if_an_ancestor_went_on_beyond_it() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let source = DestinationSource::new(Arc::new(FileDestination::new(directory.path())), "app".parse().unwrap());
        // The clocks of the second and the third were behind.
        let [first, second, third] = [1, 2, 3].map(Lineage);
        let ending =
            |(lineage, time): (Lineage, i64)| SourceObject { commit_time_ms: Some(time), ..object(lineage.0, 1, 1) };
        let origin = |parent: Lineage| {
            let parent = Some(v1::State { lineage: parent.0, txid: 1, ..v1::State::default() });
            v1::Origin { parent, ..v1::Origin::default() }
        };
        let objects = [(first, 500), (second, 250), (third, 700)].map(ending).into();
        let origins = [(second, origin(first)), (third, origin(second))].into();
        let listing = Listing { objects, origins, ..Listing::default() };
        let overlap = async |time| overlapping_ancestor(&source, &listing, third, UnixMillis(time)).await;
        assert_eq!(overlap(499).await, Some((first, UnixMillis(500))));
        assert_eq!(overlap(500).await, None);
    }
}
