use std::sync::Arc;

use seawall_history::GenerationId;
use seawall_proto::checksum::Checksum;
use seawall_proto::object_name::Level::{Log, Snapshot, Two};
use seawall_proto::object_name::ObjectName;

use super::*;
use crate::backup::testing::{backup_of, name};

fn destination(names: &[ObjectName]) -> Listing {
    Listing::of(&backup_of(names), |it| SourceObject::listed(&Arc::from("x"), it.name, it.size))
}

/// A cluster at `txid` of generation 2.
fn cluster(txid: u64, head_is_stale: bool) -> Listing {
    let name = name(Log, 1, txid, 2);
    Listing { head: Some(name.position()), head_is_stale, ..destination(&[name]) }
}

/// The generation with this `start` has continued txid 2 of generation 2, with other commits than any other one.
fn continued(start: u64, last: u64) -> Listing {
    destination(&[
        name(Log, 1, 2, 2),
        ObjectName { checksum_after: Checksum(100 * start), ..name(Log, 3, last, start) },
    ])
}

fn merged<const N: usize>(listings: [Listing; N]) -> Result<Listing, String> {
    merge(
        listings
            .into_iter()
            .zip(["a", "b", "c"])
            .map(|(listing, name)| Named { name: name.to_owned(), listing })
            .collect(),
    )
}

/// The newest txid, whether that is a cluster's for certain, and the number of warnings.
fn outcome<const N: usize>(listings: [Listing; N]) -> (u64, bool, usize) {
    let merged = merged(listings).unwrap();
    (merged.newest_txid().0, merged.is_certain(), merged.warnings.len())
}

#[test]
fn the_newest_state_is_taken_from_whoever_has_it() {
    let stored = || destination(&[name(Log, 1, 3, 2)]);
    assert_eq!(outcome([cluster(5, false), stored(), cluster(7, false)]), (7, true, 0));
    assert_eq!(outcome([stored(), cluster(3, false)]), (3, true, 0));
    assert_eq!(outcome([cluster(5, true), stored()]), (5, false, 0));
    assert_eq!(outcome([cluster(2, true), stored()]), (3, false, 0));
    assert_eq!(outcome([stored(), Listing::default(), stored()]), (3, false, 0));
    assert_eq!(outcome([Listing::default()]), (0, false, 0));
}

#[test]
fn a_cluster_that_lost_its_newest_states_does_not_hide_what_was_uploaded() {
    let own = destination(&[name(Log, 2, 3, 2), name(Log, 4, 5, 2)]);
    assert_eq!(outcome([cluster(2, false), own]), (5, false, 0));
    assert_eq!(outcome([cluster(2, false), continued(5, 9)]), (9, false, 0));
}

#[test]
fn a_later_state_of_its_own_generation_counts_against_a_cluster_only_if_commits_lead_there() {
    let is_believed = |names: &[ObjectName]| merged([cluster(3, false), destination(names)]).is_ok();
    assert!(!is_believed(&[name(Log, 1, 3, 2), name(Snapshot, 1, 9, 2)]));
    assert!(!is_believed(&[name(Snapshot, 1, 9, 2), name(Log, 10, 11, 2)]));
    assert!(!is_believed(&[name(Log, 5, 6, 2)]));
    assert!(is_believed(&[name(Log, 3, 9, 2), name(Snapshot, 1, 9, 2)]));
    assert!(is_believed(&[name(Two, 2, 9, 2), name(Snapshot, 1, 9, 2)]));
    assert!(is_believed(&[name(Snapshot, 1, 3, 2)]));
}

#[test]
fn states_that_have_diverged_are_named_and_none_is_chosen() {
    let error = merged([continued(5, 4), destination(&[name(Log, 1, 2, 2)]), continued(7, 9)]).unwrap_err();
    let both =
        format!("a has txid 4 of generation {}; c has txid 9 of generation {}", GenerationId(5), GenerationId(7));
    assert!(error.contains(&both), "{error}");
    assert!(merged([cluster(4, true), continued(5, 9)]).is_err(), "a node without a leader knows no better");
}

#[test]
fn a_cluster_overrules_a_destination_that_has_diverged_and_says_how_to_restore_that() {
    let mut found = merged([continued(5, 9), cluster(4, false)]).unwrap();
    assert!(found.is_certain() && found.objects.iter().all(|object| object.name.start == 2));
    assert!(found.warnings[0].ends_with(&format!("--generation {}", GenerationId(5))), "{:?}", found.warnings);
    assert!(found.end_with(GenerationId(5)));
    let plan = plan::plan(&found.objects, |_| true, None, Goal::Newest).unwrap();
    assert_eq!((found.newest_txid(), plan.target, found.head), (Txid(9), Txid(9), None));
}

#[test]
fn sources_that_contradict_each_other_are_named_once() {
    let other = |level| ObjectName { checksum_after: Checksum(99), ..name(level, 1, 3, 2) };
    let found = merged([destination(&[name(Log, 1, 3, 2)]), destination(&[other(Log), other(Snapshot)])]).unwrap();
    assert_eq!(found.warnings, ["a and b name different states for txid 3"]);
}
