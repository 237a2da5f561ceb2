//! A destination that exceeds its share of the disk is detached. It then catches up with one object that has all
//! changes since.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use seawall_node::destination::NamedDestination;
use seawall_node::fanout::{Fanout, FanoutOptions, UploadState, UploadStatus};
use seawall_proto::position::Txid;

use crate::support::fanout_double::{Behaviour, TestDestination, TestLog, name, rebuild, until};

const SHORT: Duration = Duration::from_millis(20);
const LIMIT: u64 = 100 << 10;

fn start(log: &TestLog, destinations: Vec<NamedDestination>) -> Fanout {
    start_with(log, destinations, FanoutOptions::default().kept_entries)
}

fn start_with(log: &TestLog, destinations: Vec<NamedDestination>, kept_entries: u64) -> Fanout {
    seawall_host::real::install();
    let options = FanoutOptions {
        progress_interval: SHORT,
        retry_first: Duration::from_millis(10),
        retry_most: Duration::from_millis(50),
        kept_entries,
        ..FanoutOptions::default()
    };
    Fanout::start(options, destinations, Arc::new(log.clone()), Arc::new(log.clone()))
}

fn status(fanout: &Fanout, destination: &str) -> UploadStatus {
    fanout.handle().status().into_iter().find(|upload| upload.destination == destination).unwrap()
}

/// Commits more than the destination's share.
fn outgrow(log: &TestLog) -> Txid {
    (0..30).fold(Txid::NONE, |_, _| log.commit(&name("app"), 1, 20))
}

async fn arrives(log: &TestLog, store: &TestDestination, destination: &str, txid: Txid) {
    until("the watermark", || log.watermark(&name("app"), destination) >= txid).await;
    let (rebuilt, checksum, _) = rebuild(store, &name("app")).await;
    assert!(rebuilt >= txid);
    assert_eq!(checksum, log.checksum(&name("app"), rebuilt));
}

#[tokio::test]
async fn one_that_is_away_for_too_long_keeps_no_log_and_gets_what_changed_as_one_step() {
    let (log, good, away) = (TestLog::leader(), TestDestination::new(), TestDestination::new());
    log.limit_destinations(LIMIT);
    let fanout = start(&log, vec![away.named("away", SHORT), good.named("good", SHORT)]);
    let first = log.commit(&name("app"), 3, 20);
    arrives(&log, &away, "away", first).await;
    away.behave(Behaviour::Fails);
    let head = outgrow(&log);
    arrives(&log, &good, "good", head).await;
    until("the decree", || status(&fanout, "away").state == UploadState::Detached).await;
    until("the end of its pin", || log.pinned(&name("app")).is_empty()).await;
    let shown = status(&fanout, "away");
    assert_eq!((shown.watermark, shown.lag_txids, shown.backlog_bytes > 0), (first, 30, true));
    until("no more backlog", || status(&fanout, "away").backlog_bytes == 0).await;
    assert_eq!(status(&fanout, "away").last_error.as_deref(), Some("test://: create: the network is down"));
    assert_eq!(status(&fanout, "good").state, UploadState::Healthy);
    // This part of the log is no longer kept.
    log.drop_records(&name("app"), head);
    away.behave(Behaviour::Works);
    arrives(&log, &away, "away", head).await;
    until("health", || status(&fanout, "away").state == UploadState::Healthy).await;
    assert!(!log.progress(&name("app"), "away").unwrap().detached);
    let next = log.commit(&name("app"), 2, 20);
    arrives(&log, &away, "away", next).await;
    assert_eq!(away.objects().len(), 3, "one from before, one with the changes, one from after");
    until("the end of both pins", || log.pinned(&name("app")).is_empty()).await;
    assert!(status(&fanout, "away").last_success.is_some());
}

#[tokio::test]
async fn one_that_another_cluster_took_over_meanwhile_is_told_and_nothing_is_promised() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    log.limit_destinations(LIMIT);
    let fanout = start(&log, vec![store.named("a", SHORT)]);
    let first = log.commit(&name("app"), 3, 20);
    arrives(&log, &store, "a", first).await;
    store.behave(Behaviour::Fails);
    let head = outgrow(&log);
    until("the decree", || status(&fanout, "a").state == UploadState::Detached).await;
    log.drop_records(&name("app"), head);
    store.put("app/@generations/0000000000000003", Bytes::new());
    store.behave(Behaviour::Works);
    until("the refusal", || status(&fanout, "a").state == UploadState::Fenced).await;
    let error = status(&fanout, "a").last_error.unwrap();
    assert!(error.contains("app/@generations/0000000000000003") && error.contains("--take-over"), "{error}");
    assert_eq!(log.watermark(&name("app"), "a"), first);
}

#[tokio::test]
async fn small_transactions_without_number_outgrow_the_share_too() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let fanout = start_with(&log, vec![store.named("a", SHORT)], 20);
    let first = log.commit(&name("app"), 3, 20);
    arrives(&log, &store, "a", first).await;
    store.behave(Behaviour::Fails);
    (0..20).for_each(|_| _ = log.commit(&name("app"), 1, 20));
    until("a failure", || status(&fanout, "a").last_error.is_some()).await;
    assert_eq!(status(&fanout, "a").state, UploadState::Failing);
    log.commit(&name("app"), 1, 20);
    until("the decree", || status(&fanout, "a").state == UploadState::Detached).await;
}

#[tokio::test]
async fn one_that_never_catches_up_gets_ever_newer_states_without_a_snapshot_of_each() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let fanout = start(&log, vec![store.named("a", SHORT)]);
    let mut newest = log.commit(&name("app"), 3, 20);
    arrives(&log, &store, "a", newest).await;
    for _ in 0..3 {
        // During an upload, the log drops what follows it.
        store.behave(Behaviour::Fails);
        newest = outgrow(&log);
        log.drop_records(&name("app"), newest);
        store.behave(Behaviour::Works);
        arrives(&log, &store, "a", newest).await;
    }
    until("health", || status(&fanout, "a").state == UploadState::Healthy).await;
    let snapshots = store.objects().into_keys().filter(|path| path.contains("snapshot")).count();
    assert_eq!((store.objects().len(), snapshots), (4, 0));
}

#[tokio::test]
async fn one_that_comes_back_empty_gets_a_snapshot() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let _fanout = start(&log, vec![store.named("a", SHORT)]);
    let first = log.commit(&name("app"), 3, 20);
    arrives(&log, &store, "a", first).await;
    store.behave(Behaviour::Fails);
    let head = outgrow(&log);
    log.drop_records(&name("app"), head);
    store.objects().into_keys().for_each(|path| store.remove(&path));
    store.behave(Behaviour::Works);
    arrives(&log, &store, "a", head).await;
}

#[tokio::test]
async fn one_that_is_added_later_is_filled_and_one_that_is_removed_keeps_nothing() {
    let (log, old, new) = (TestLog::leader(), TestDestination::new(), TestDestination::new());
    let fanout = start(&log, vec![old.named("old", SHORT)]);
    let head = outgrow(&log);
    arrives(&log, &old, "old", head).await;
    drop(fanout);
    log.drop_records(&name("app"), head);
    let fanout = start(&log, vec![old.named("old", SHORT), new.named("new", SHORT)]);
    arrives(&log, &new, "new", head).await;
    drop(fanout);
    old.behave(Behaviour::Fails);
    let _fanout = start(&log, vec![new.named("new", SHORT)]);
    let head = outgrow(&log);
    arrives(&log, &new, "new", head).await;
    until("the end of the pins", || log.pinned(&name("app")).is_empty()).await;
}
