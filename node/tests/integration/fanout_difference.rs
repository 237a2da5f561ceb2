//! After the loss of a cluster, the next one continues a database's history by uploading only what differs. With fake
//! logs and destinations.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use seawall_node::destination::{Destination, NamedDestination, Retention, Windows};
use seawall_node::fanout::{Fanout, FanoutOptions};
use seawall_node::restore::{DestinationSource, Outcome, RestoreOptions, Silent, restore};
use seawall_proto::position::Txid;

use crate::support::fanout_double::{TestDestination, TestLog, name, until};

const SHORT: Duration = Duration::from_millis(10);
/// Enough that the database is not uploaded whole as a matter of course.
const PAGES: u32 = 9_000;
/// More than the differences, and much less than the database.
const LITTLE: usize = 64 << 10;
const MUCH: usize = 4 << 20;

fn start(log: &TestLog, place: NamedDestination) -> Fanout {
    seawall_host::real::install();
    let options = FanoutOptions {
        progress_interval: SHORT,
        sweep_interval: 2 * SHORT,
        retry_first: SHORT,
        retry_most: 5 * SHORT,
        ..FanoutOptions::default()
    };
    Fanout::start(options, vec![place], Arc::new(log.clone()), Arc::new(log.clone()))
}

/// Restores the newest state, which must be one of `log`.
async fn restored(log: &TestLog, place: &TestDestination) -> Result<Txid, String> {
    let directory = tempfile::tempdir().unwrap();
    let source = DestinationSource::new(Arc::new(place.clone()), name("app"));
    let options = RestoreOptions::new(directory.path().join("app.db"));
    match restore(&source, &options, &Silent).await {
        Ok(Outcome::Restored(restored)) => {
            assert_eq!(restored.position.checksum, log.checksum(&name("app"), restored.position.txid));
            Ok(restored.position.txid)
        }
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

/// A cluster that is lost, and a destination with what it had uploaded: a large first transaction, and a small one.
async fn lost() -> (TestLog, TestDestination) {
    let (log, place) = (TestLog::leader(), TestDestination::new());
    log.commit(&name("app"), 1, PAGES);
    let head = log.commit(&name("app"), 1, 30);
    let _fanout = start(&log, place.named("a", SHORT));
    until("its uploads", || log.watermark(&name("app"), "a") == head && place.has("app/@hashes/")).await;
    (log, place)
}

/// Ships a file in which these `pages` have changed, and one more transaction. Returns the bytes of the new segments.
async fn go_on(log: &TestLog, place: &TestDestination, pages: RangeInclusive<u32>) -> usize {
    let before = place.objects();
    log.write(&name("app"), 1, pages);
    let head = log.commit(&name("app"), 1, 30);
    let _fanout = start(log, place.named("a", SHORT));
    until("the watermark", || log.watermark(&name("app"), "a") == head).await;
    place.objects().into_iter().filter(|(path, _)| !before.contains_key(path)).map(|(_, content)| content.len()).sum()
}

#[tokio::test]
async fn only_what_differs_is_uploaded_after_a_loss() {
    // The file has changed, or has grown.
    for pages in [1..=10, PAGES..=PAGES + 10] {
        let (lost, place) = lost().await;
        assert!(place.objects().values().any(|content| content.len() > MUCH));
        let log = lost.successor(&name("app"));
        let bytes = go_on(&log, &place, pages.clone()).await;
        assert!(bytes < LITTLE, "pages {pages:?}: {bytes} bytes");
        assert_eq!(restored(&log, &place).await, Ok(Txid(4)));
    }
}

#[tokio::test]
async fn without_proven_hashes_everything_is_uploaded() {
    let (lost, place) = lost().await;
    let list = place.list("app/@hashes/").await.unwrap().remove(0);
    place.put(&list.name, Bytes::from(vec![7; list.size as usize]));
    let (log, earlier) = (lost.successor(&name("app")), place.objects());
    assert!(go_on(&log, &place, 1..=10).await > MUCH);
    // So the earlier objects are not needed.
    earlier.keys().for_each(|path| place.remove(path));
    assert_eq!(restored(&log, &place).await, Ok(Txid(4)));
}

/// The lost cluster was only out of reach, and goes on deleting what has expired.
#[tokio::test]
async fn a_cluster_that_was_taken_over_deletes_nothing() {
    let theirs = TestLog::leader();
    let place = TestDestination::with_clock_of(&theirs);
    let second = Duration::from_secs(1);
    let small = place.named("a", SHORT);
    let windows = Windows { snapshot_interval: 10 * SHORT, ..small.windows.clone() };
    let (transactions, level_one, age, grace) = (100 * second, 200 * second, 300 * second, 50 * second);
    let retention = Retention { transactions, level_one, age, grace, ..Retention::default() };
    theirs.commit(&name("app"), 1, PAGES);
    let _theirs = start(&theirs, NamedDestination { windows, retention, ..small });
    let progress = || theirs.progress(&name("app"), "a").unwrap_or_default();
    until("their uploads", || progress().watermark == 1).await;
    let head = theirs.commit(&name("app"), 1, 30);
    until("their snapshot", || progress().snapshot == head.0).await;

    let ours = theirs.successor(&name("app"));
    go_on(&ours, &place, 1..=10).await;
    let (before, requests) = (place.objects(), place.requests());
    theirs.set_time(2_000_000);
    until("their next sweeps", || place.requests() > requests + 20).await;
    assert!(before.keys().all(|path| place.has(path)));
    assert_eq!(restored(&ours, &place).await, Ok(Txid(4)));
}

#[tokio::test]
async fn a_database_that_comes_again_does_not_rely_on_what_is_being_deleted() {
    let (before, place) = lost().await;
    let (log, removed) = (before.after_removal(&name("app")), place.objects());
    assert!(go_on(&log, &place, 1..=PAGES).await > MUCH);
    assert!(removed.keys().all(|path| !place.has(path)));
    assert_eq!(restored(&log, &place).await, Ok(Txid(2)));
}

#[tokio::test]
async fn another_leader_does_not_upload_the_hashes_again() {
    let (log, place) = (TestLog::leader(), TestDestination::new());
    let lists = async || {
        let listed = place.list("app/@hashes/").await.unwrap().into_iter();
        listed.map(|list| list.name).collect::<Vec<_>>()
    };
    log.commit(&name("app"), 1, PAGES);
    let before = start(&log, place.named("a", SHORT));
    until("the hashes", || place.has("app/@hashes/")).await;
    drop(before);
    let uploaded = lists().await;
    let _next = start(&log, place.named("a", SHORT));
    for _ in 0..10 {
        let head = log.commit(&name("app"), 1, 30);
        until("the watermark", || log.watermark(&name("app"), "a") == head).await;
    }
    assert_eq!(lists().await, uploaded);
}
