//! After the loss of a cluster, the next one continues a database's history by uploading only what differs. With fake
//! logs and destinations.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use seawall_node::destination::{Destination, NamedDestination, Retention, Windows};
use seawall_node::fanout::{Fanout, FanoutOptions};
use seawall_node::restore::{DestinationSource, Outcome, RestoreOptions, Silent, restore};
use seawall_proto::position::{Lineage, Txid};

use crate::support::fanout_double::{TestDestination, TestLog, name, until};

const SHORT: Duration = Duration::from_millis(10);
/// Enough that the database is not uploaded whole as a matter of course.
const PAGES: u32 = 9_000;
/// More than the differences, and much less than the database.
const LITTLE: usize = 64 << 10;
const MUCH: usize = 4 << 20;
const OURS: Lineage = Lineage(77);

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

/// The bytes of a lineage's segments.
fn bytes_of(place: &TestDestination, lineage: Lineage) -> usize {
    let objects = place.objects().into_iter();
    let own = objects.filter(|(path, _)| path.starts_with(&format!("app/@{lineage}/")));
    own.map(|(_, content)| content.len()).sum()
}

/// Restores the newest state of `log`'s lineage, whatever others have uploaded since.
async fn restored(log: &TestLog, place: &TestDestination) -> Result<Txid, String> {
    let directory = tempfile::tempdir().unwrap();
    let source = DestinationSource::new(Arc::new(place.clone()), name("app"));
    let options = RestoreOptions { lineage: Some(OURS), ..RestoreOptions::new(directory.path().join("app.db")) };
    match restore(&source, &options, &Silent).await {
        Ok(Outcome::Restored(restored)) => {
            assert_eq!(restored.position.checksum, log.checksum(&name("app"), restored.position.txid));
            Ok(restored.position.txid)
        }
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

/// A destination with what a lost cluster had uploaded: a large first transaction, and a small one.
async fn left_behind() -> TestDestination {
    let (log, place) = (TestLog::leader(), TestDestination::new());
    log.commit(&name("app"), 1, PAGES);
    let head = log.commit(&name("app"), 1, 30);
    let _fanout = start(&log, place.named("a", SHORT));
    until("its uploads", || log.watermark(&name("app"), "a") == head && place.has("app/@1/hashes/")).await;
    place
}

/// Uploads a database that continues the lost one, whose first copy has this many pages. Returns its log.
async fn go_on(place: &TestDestination, pages: u32) -> TestLog {
    go_on_in(TestLog::leader_in(OURS, Some(Lineage(1))), place, pages).await
}

async fn go_on_in(log: TestLog, place: &TestDestination, pages: u32) -> TestLog {
    log.commit(&name("app"), 1, pages);
    let head = log.commit(&name("app"), 1, 30);
    let _fanout = start(&log, place.named("a", SHORT));
    until("the watermark", || log.watermark(&name("app"), "a") == head).await;
    log
}

#[tokio::test]
async fn only_what_differs_is_uploaded_after_a_loss() {
    // The content is the same as after the first transaction, or no longer that of any known state.
    for pages in [PAGES, PAGES + 10] {
        let place = left_behind().await;
        assert!(bytes_of(&place, Lineage(1)) > MUCH);
        let log = go_on(&place, pages).await;
        assert!(bytes_of(&place, OURS) < LITTLE, "{pages} pages: {} bytes", bytes_of(&place, OURS));
        assert_eq!(restored(&log, &place).await, Ok(Txid(2)));
    }
}

#[tokio::test]
async fn without_proven_hashes_everything_is_uploaded() {
    let place = left_behind().await;
    let list = place.list("app/@1/hashes/").await.unwrap().remove(0);
    place.put(&list.name, Bytes::from(vec![7; list.size as usize]));
    let log = go_on(&place, PAGES + 10).await;
    assert!(bytes_of(&place, OURS) > MUCH);
    // So the earlier objects are not needed.
    for path in place.objects().into_keys().filter(|path| path.starts_with("app/@1/")) {
        place.remove(&path);
    }
    assert_eq!(restored(&log, &place).await, Ok(Txid(2)));
}

/// The lost cluster was only out of reach, and goes on deleting what has expired.
#[tokio::test]
async fn a_cluster_that_was_taken_over_deletes_nothing() {
    let (theirs, place) = (TestLog::leader(), TestDestination::new());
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
    theirs.set_time(1_000_000);
    until("their floors", || progress().floors.iter().any(|floors| floors.snapshot == head.0)).await;

    let ours = go_on(&place, PAGES).await;
    let (before, due) = (place.objects(), progress().retention_due_ms);
    theirs.set_time(2_000_000);
    until("their next sweep", || progress().retention_due_ms > due).await;
    assert!(before.keys().all(|path| place.has(path)));
    assert_eq!(restored(&ours, &place).await, Ok(Txid(2)));
}

#[tokio::test]
async fn a_database_that_comes_again_does_not_rely_on_what_is_being_deleted() {
    let (log, place) = (TestLog::leader_in(OURS, Some(Lineage(1))), left_behind().await);
    log.remove(&name("app"), Lineage(1));
    let log = go_on_in(log, &place, PAGES).await;
    assert!(bytes_of(&place, OURS) > MUCH);
    assert_eq!(restored(&log, &place).await, Ok(Txid(2)));
}

#[tokio::test]
async fn another_leader_does_not_upload_the_hashes_again() {
    let (log, place) = (TestLog::leader(), TestDestination::new());
    let lists = async || {
        let listed = place.list("app/@1/hashes/").await.unwrap().into_iter();
        listed.map(|list| list.name).collect::<Vec<_>>()
    };
    log.commit(&name("app"), 1, PAGES);
    let before = start(&log, place.named("a", SHORT));
    until("the hashes", || place.has("app/@1/hashes/")).await;
    drop(before);
    let uploaded = lists().await;
    let _next = start(&log, place.named("a", SHORT));
    for _ in 0..10 {
        let head = log.commit(&name("app"), 1, 30);
        until("the watermark", || log.watermark(&name("app"), "a") == head).await;
    }
    assert_eq!(lists().await, uploaded);
}
