use seawall_history::Ancestry;
use seawall_proto::object_name::Level::{Log, Snapshot};

use super::*;
use crate::backup::testing::{ancestry, backup_of, name};

/// The ancestry and the objects of the history that ends with `generation`.
fn ended_with(names: &[ObjectName], generation: u64) -> Option<(Ancestry, Vec<ObjectName>)> {
    let mut listing = Listing::of(&backup_of(names), |it| SourceObject::listed(&Arc::from("here"), it.name, it.size));
    let is_known = listing.end_with(GenerationId(generation));
    is_known.then(|| (listing.newest.unwrap().ancestry, listing.objects.iter().map(|it| it.name).collect()))
}

#[test]
fn a_generation_ends_with_what_it_has_left_behind() {
    let (first, left, next) = (name(Log, 1, 40, 2), name(Log, 41, 45, 2), name(Log, 41, 42, 5));
    let names = [first, left, next, name(Snapshot, 1, 44, 8)];
    assert_eq!(ended_with(&names, 2), Some((ancestry(&[(2, 45)]), vec![first, left])));
}

#[test]
fn a_generation_that_has_left_nothing_behind_ends_where_the_next_one_goes_on() {
    let names = [name(Log, 1, 40, 2), name(Log, 41, 42, 5), name(Log, 43, 50, 8)];
    assert_eq!(ended_with(&names, 5), Some((ancestry(&[(2, 40), (5, 42)]), names[..2].to_vec())));
    assert_eq!(ended_with(&names, 8), Some((ancestry(&[(2, 40), (5, 42), (8, 50)]), names.to_vec())));
    assert_eq!(ended_with(&names, 3), None);
}

#[test]
fn the_last_transactions_of_a_generation_may_be_in_an_object_of_the_next_one() {
    let name = name(Log, 1, 50, 0);
    let newest = Some(State { ancestry: ancestry(&[(10, 40), (20, 50)]), checksum: Some(name.checksum_after) });
    let objects = vec![SourceObject::listed(&Arc::from("node"), name, 1)];
    let mut listing = Listing { objects, newest, head: Some(name.position()), ..Listing::default() };
    assert_eq!(listing.generation_ends(), [Txid(40)].into());
    assert!(listing.end_with(GenerationId(10)));
    assert_eq!((listing.newest_txid(), listing.objects.len(), listing.head), (Txid(40), 1, None));
}
