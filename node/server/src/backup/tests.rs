//! What a listing and the records say together.

use std::sync::Arc;

use seawall_history::GenerationId;
use seawall_proto::object_name::Level::Log;
use seawall_proto::position::Txid;

use super::testing::{Store, ancestry, generation, name};
use super::*;

/// Generation 20 continues txid 40 of generation 10, which uploads once more after that.
async fn deployed() -> Arc<Store> {
    let store = Store::new();
    let old = store.start(generation(10)).await;
    store.put(name(Log, 1, 40, old)).await;
    let new = store.start(generation(20)).await;
    store.put(name(Log, 41, 45, old)).await;
    store.put(name(Log, 41, 42, new)).await;
    store
}

#[tokio::test]
async fn an_empty_destination_has_no_history() {
    let backup = Store::new().backup().await;
    assert_eq!((backup.newest(), backup.last_number(), backup.holder()), (None, 0, ""));
}

#[tokio::test]
async fn one_listing_shows_the_history_and_nothing_of_other_databases() {
    let store = deployed().await;
    for other in [format!("app/below/{}", name(Log, 1, 99, 9)), "app/@0/readme.txt".to_owned()] {
        store.create(&other, Vec::new()).await.unwrap();
    }
    store.listed.lock().clear();
    let backup = store.backup().await;
    assert_eq!(*store.listed.lock(), ["app/@"]);
    assert_eq!(backup.history().map(|it| it.name).collect::<Vec<_>>(), [name(Log, 1, 40, 2), name(Log, 41, 42, 4)]);
    assert_eq!(backup.timeline.place(&name(Log, 41, 45, 2)), Place::LeftBehind(GenerationId(10)));
    assert_eq!(backup.newest().unwrap().ancestry, ancestry(&[(10, 40), (20, 42)]));
    assert_eq!((backup.holder(), backup.last_number(), backup.segments.len()), ("host20", 4, 3));
}

#[tokio::test]
async fn records_that_a_listing_does_not_show_yet_are_found() {
    let store = deployed().await;
    for number in (1..=4).rev() {
        store.unlisted.lock().push(store.records().path(number));
        assert_eq!(store.backup().await.record().map(|record| record.generation), Some(generation(20)));
    }
}

#[tokio::test]
async fn without_a_readable_record_names_tell_the_history_and_numbers_are_not_used_again() {
    let store = deployed().await;
    store.records().delete_below(5).await.unwrap();
    let backup = store.backup().await;
    assert_eq!((backup.highest.clone(), backup.last_number()), (None, 4));
    assert_eq!(backup.newest().unwrap().txid(), Txid(42));

    store.create(&store.records().path(5), vec!["nonsense".into()]).await.unwrap();
    let backup = store.backup().await;
    assert_eq!(backup.highest, Some(Highest { number: 5, record: None }));
    assert_eq!(backup.newest().unwrap().txid(), Txid(42));
}

#[tokio::test]
async fn a_record_of_a_newer_version_is_refused() {
    let store = deployed().await;
    let mut newer = b"SEAWGEN\x02".to_vec();
    newer.extend(crc32c::crc32c(&newer).to_le_bytes());
    store.create(&store.records().path(5), vec![newer.into()]).await.unwrap();
    let error = Backup::read(&*store, &store.database).await.unwrap_err();
    assert!(matches!(error, DestinationError::Refused { .. }) && error.to_string().contains("upgrade"), "{error}");
}

#[tokio::test]
async fn a_record_is_held_only_while_it_is_there_and_the_highest() {
    let store = deployed().await;
    let is_held = async |number, id| store.records().is_held(number, generation(id)).await.unwrap();
    assert_eq!([is_held(4, 20).await, is_held(4, 10).await, is_held(2, 10).await], [true, false, false]);
    store.records().delete_below(4).await.unwrap();
    assert!(!is_held(2, 10).await, "the next record is absent, but so is its own");
    assert!(is_held(4, 20).await);
}

#[tokio::test]
async fn no_record_follows_a_forged_number() {
    let store = deployed().await;
    store.put(name(Log, 43, 43, u64::MAX)).await;
    let next = store.records().number_after(store.backup().await.last_number());
    assert!(matches!(next, Err(DestinationError::Refused { .. })), "{next:?}");
}
