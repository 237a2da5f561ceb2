//! Committed segments reach every destination independently.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use seawall_history::{Generation, GenerationId, Record, RecordKind, Takeover, Timeline};
use seawall_node::destination::{FileDestination, NamedDestination};
use seawall_node::fanout::{CommittedLog, Fanout, FanoutOptions, UploadState};
use seawall_proto::cluster_uuid;
use seawall_proto::object_name::record_name;
use seawall_proto::position::Txid;
use seawall_server::backup::Backup;

use crate::support::fanout_double::{Behaviour, TestDestination, TestLog, name, rebuild, until};

const SHORT: Duration = Duration::from_millis(20);
const HOUR: Duration = Duration::from_secs(3600);

fn options() -> FanoutOptions {
    FanoutOptions {
        progress_interval: SHORT,
        retry_first: Duration::from_millis(10),
        retry_most: Duration::from_millis(50),
        ..FanoutOptions::default()
    }
}

fn start(options: FanoutOptions, log: &TestLog, destinations: Vec<NamedDestination>) -> Fanout {
    seawall_host::real::install();
    Fanout::start(options, destinations, Arc::new(log.clone()), Arc::new(log.clone()))
}

async fn arrives(log: &TestLog, store: &TestDestination, database: &str, destination: &str, txid: Txid) {
    let database = name(database);
    until("the watermark", || log.watermark(&database, destination) >= txid).await;
    let watermark = log.watermark(&database, destination);
    let (rebuilt, checksum, _) = rebuild(store, &database).await;
    assert!(rebuilt >= watermark);
    assert_eq!(checksum, log.checksum(&database, rebuilt));
}

#[tokio::test]
async fn everything_committed_arrives_everywhere() {
    let (log, a, b) = (TestLog::leader(), TestDestination::new(), TestDestination::new());
    let _fanout = start(options(), &log, vec![a.named("a", SHORT), b.named("b", 3 * SHORT)]);
    let mut heads = (Txid::NONE, Txid::NONE);
    for round in 0..40 {
        heads = (log.commit(&name("app"), 1 + round % 3, 20), log.commit(&name("tenants/acme"), 1, 5));
        tokio::task::yield_now().await;
    }
    for (store, destination) in [(&a, "a"), (&b, "b")] {
        arrives(&log, store, "app", destination, heads.0).await;
        arrives(&log, store, "tenants/acme", destination, heads.1).await;
    }
    until("the end of pins", || log.pinned(&name("app")).is_empty()).await;
}

#[tokio::test]
async fn the_take_of_a_recovered_cluster_stops_uploads_even_if_it_cannot_be_read() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let cluster = cluster_uuid::recovered_by(2, log.cluster_uuid()[..].try_into().unwrap()).unwrap();
    let take = Record {
        kind: RecordKind::Take,
        generation: Generation { id: GenerationId(7), cluster, index: 1, takeover: Takeover::Auto },
        settled: None,
        timeline: Timeline::default(),
        holder: "recovered:/app.db".to_owned(),
        time_ms: 0,
    };
    let path = format!("app/{}", record_name(1));
    store.put(&path, take.encode().into());
    store.behave(Behaviour::Unreadable);
    let fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    let head = log.commit(&name("app"), 1, 5);
    let says = |text: &str| fanout.handle().last_error(&name("app"), "a").is_some_and(|error| error.contains(text));
    until("the failure", || says("access denied")).await;
    store.behave(Behaviour::Works);
    until("the refusal", || says("has given up these nodes")).await;
    assert!(store.objects().is_empty() && !store.has(&record_name(2)));
    store.remove(&path);
    until("the watermark", || log.watermark(&name("app"), "a") == head).await;
}

/// A cluster that has stopped after ten commits, and the destination that has them.
async fn stopped_cluster() -> (TestLog, TestDestination) {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let head = (0..10).fold(Txid::NONE, |_, _| log.commit(&name("app"), 1, 5));
    let _fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    arrives(&log, &store, "app", "a", head).await;
    (log, store)
}

#[tokio::test]
async fn a_new_cluster_continues_the_history_and_leaves_its_objects_alone() {
    let (before, store) = stopped_cluster().await;
    let there = store.objects();
    let log = before.successor(&name("app"));
    (0..3).for_each(|_| _ = log.commit(&name("app"), 1, 7));
    let _ours = start(options(), &log, vec![store.named("a", SHORT)]);
    arrives(&log, &store, "app", "a", Txid(13)).await;
    let now = store.objects();
    assert!(there.iter().all(|(path, content)| now.get(path) == Some(content)));
    let newest = Backup::read(&store, &name("app")).await.unwrap().newest().unwrap();
    let [theirs, ours] = [before, log].map(|log| log.database(&name("app")).unwrap().state().generation());
    assert_eq!(newest.ancestry.generations(), [(theirs, Txid(10)), (ours, Txid(13))]);
}

#[tokio::test]
async fn a_new_cluster_does_not_upload_an_unchanged_file_again() {
    let (before, store) = stopped_cluster().await;
    let there = store.objects();
    let log = before.successor(&name("app"));
    let ours = start(options(), &log, vec![store.named("a", SHORT)]);
    until("the uploader", || !ours.handle().status().is_empty()).await;
    // Uploads could begin long before the agent has shipped a large database.
    for _ in 0..1000 {
        tokio::task::yield_now().await;
    }
    assert_eq!(log.ship_unchanged(&name("app")), Txid(10));
    arrives(&log, &store, "app", "a", Txid(10)).await;
    assert_eq!(store.objects(), there);
    log.commit(&name("app"), 1, 5);
    arrives(&log, &store, "app", "a", Txid(11)).await;
    assert_eq!(store.objects().len(), there.len() + 1);
}

#[tokio::test]
async fn a_cluster_that_lost_its_newest_state_uploads_nothing_until_a_claim_goes_on_behind_it() {
    // Since the loss, its agent has shipped more transactions than were lost, or fewer.
    for since in [3, 12] {
        let (before, store) = stopped_cluster().await;
        let there = store.objects();

        // All nodes were rolled back to an earlier state, and continued from there.
        let log = TestLog::leader();
        (0..since).for_each(|_| _ = log.commit(&name("app"), 1, 7));
        let fanout = start(options(), &log, vec![store.named("a", SHORT)]);
        until("the refusal", || fanout.handle().last_error(&name("app"), "a").is_some()).await;
        let error = fanout.handle().last_error(&name("app"), "a").unwrap();
        let generation = before.database(&name("app")).unwrap().state().generation();
        assert!(error.contains(&format!("--make-newest {generation}")), "{error}");
        assert_eq!((log.watermark(&name("app"), "a"), &store.objects()), (Txid::NONE, &there));

        log.claim_after(&name("app"), &before);
        let head = (0..2).fold(Txid::NONE, |_, _| log.commit(&name("app"), 1, 7));
        arrives(&log, &store, "app", "a", head).await;
        let now = store.objects();
        assert!(there.iter().all(|(path, content)| now.get(path) == Some(content)));
    }
}

#[tokio::test]
async fn what_comes_within_the_interval_is_one_object() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let head = (0..10).fold(Txid::NONE, |_, _| log.commit(&name("app"), 2, 3));
    let _fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    arrives(&log, &store, "app", "a", head).await;
    assert_eq!(store.objects().len(), 1);
    let object = store.objects().into_keys().next().unwrap();
    assert!(object.starts_with("app/@0/0000000000000001-0000000000000014-"), "{object}");
}

#[tokio::test]
async fn a_full_window_does_not_wait_for_its_interval() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let _fanout = start(options(), &log, vec![store.named("a", HOUR)]);
    let last = (0..30).fold(Txid::NONE, |_, _| log.commit(&name("app"), 1, 20));
    until("full windows", || log.watermark(&name("app"), "a") > Txid(10)).await;
    assert!(log.watermark(&name("app"), "a") < last);
    assert!(store.objects().values().all(|object| object.len() < 80 << 10));
}

#[tokio::test]
async fn an_idle_database_makes_no_requests() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let _fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    let head = log.commit(&name("app"), 1, 10);
    arrives(&log, &store, "app", "a", head).await;
    let (requests, proposals) = (store.requests(), log.proposals());
    tokio::time::sleep(15 * SHORT).await;
    assert_eq!((store.requests(), log.proposals()), (requests, proposals));
}

#[tokio::test]
async fn destinations_come_change_and_go_while_others_are_left_alone() {
    let (log, a, b, c) = (TestLog::leader(), TestDestination::new(), TestDestination::new(), TestDestination::new());
    let (same, new) = (a.named("a", SHORT), c.named("c", SHORT));
    let fanout = start(options(), &log, vec![same.clone(), b.named("b", HOUR)]);
    let destinations = fanout.handle().destinations().clone();
    let head = log.commit(&name("app"), 1, 10);
    arrives(&log, &a, "app", "a", head).await;
    let requests = a.requests();
    destinations.replace(vec![same.clone(), b.named("b", SHORT), new.clone()]);
    arrives(&log, &b, "app", "b", head).await;
    arrives(&log, &c, "app", "c", head).await;
    assert_eq!(a.requests(), requests, "nothing was new for this one");

    b.behave(Behaviour::Fails);
    let head = log.commit(&name("app"), 1, 10);
    arrives(&log, &a, "app", "a", head).await;
    arrives(&log, &c, "app", "c", head).await;
    assert!(!log.pinned(&name("app")).is_empty(), "one destination still lacks it");
    destinations.replace(vec![same.clone(), new.clone()]);
    until("the log is released", || log.pinned(&name("app")).is_empty()).await;
    assert!(fanout.handle().status().iter().all(|upload| upload.destination != "b"));

    b.behave(Behaviour::Works);
    destinations.replace(vec![b.named("b", SHORT), same, new]);
    arrives(&log, &b, "app", "b", head).await;
}

#[tokio::test]
async fn nothing_counts_at_another_url_until_it_was_uploaded_there() {
    let (log, old, new) = (TestLog::leader(), TestDestination::new(), TestDestination::at("test://new"));
    let fanout = start(options(), &log, vec![old.named("a", SHORT)]);
    let head = log.commit(&name("app"), 1, 10);
    arrives(&log, &old, "app", "a", head).await;
    new.behave(Behaviour::Fails);
    fanout.handle().destinations().replace(vec![new.named("a", SHORT)]);
    until("the end of the old receipts", || log.watermark(&name("app"), "a") == Txid::NONE).await;
    // Another node leads before the first upload has succeeded.
    drop(fanout);
    new.behave(Behaviour::Works);
    let _next = start(options(), &log, vec![new.named("a", SHORT)]);
    arrives(&log, &new, "app", "a", head).await;
}

#[tokio::test]
async fn an_idle_database_is_uploaded_to_a_url_that_was_changed_before_a_restart() {
    let (log, old, new) = (TestLog::leader(), TestDestination::new(), TestDestination::at("test://new"));
    let fanout = start(options(), &log, vec![old.named("a", SHORT)]);
    let head = log.commit(&name("app"), 1, 10);
    arrives(&log, &old, "app", "a", head).await;
    drop(fanout);
    let _next = start(options(), &log, vec![new.named("a", SHORT)]);
    until("an object", || !new.objects().is_empty()).await;
    arrives(&log, &new, "app", "a", head).await;
}

#[tokio::test]
async fn a_new_directory_is_not_one_that_is_missing() {
    let (log, old) = (TestLog::leader(), TestDestination::at("test://old"));
    let fanout = start(options(), &log, vec![old.named("a", SHORT)]);
    let head = log.commit(&name("app"), 1, 10);
    arrives(&log, &old, "app", "a", head).await;
    drop(fanout);

    // The node restarts with another URL, and leads only later.
    log.lead(false);
    let directory = tempfile::tempdir().unwrap();
    let new = Arc::new(FileDestination::new(&directory.path().join("new")));
    let _next = start(options(), &log, vec![NamedDestination { destination: new, ..old.named("a", SHORT) }]);
    log.lead(true);
    until("the database", || directory.path().join("new/app").exists()).await;
}

#[tokio::test]
async fn a_place_that_turns_out_to_be_empty_gets_a_snapshot() {
    let (log, old, new) = (TestLog::leader(), TestDestination::new(), TestDestination::new());
    let fanout = start(options(), &log, vec![old.named("a", SHORT)]);
    let head = log.commit(&name("app"), 1, 10);
    arrives(&log, &old, "app", "a", head).await;
    drop(fanout);
    // Somebody has emptied it meanwhile.
    let _next = start(options(), &log, vec![new.named("a", SHORT)]);
    let head = log.commit(&name("app"), 1, 10);
    until("a snapshot", || log.progress(&name("app"), "a").unwrap().snapshot == head.0).await;
    arrives(&log, &new, "app", "a", head).await;
}

#[tokio::test]
async fn a_destination_that_hangs_or_fails_holds_up_no_other() {
    let (log, good, hanging, failing) =
        (TestLog::leader(), TestDestination::new(), TestDestination::new(), TestDestination::new());
    hanging.behave(Behaviour::Hangs);
    failing.behave(Behaviour::Fails);
    let destinations =
        vec![failing.named("failing", SHORT), good.named("good", SHORT), hanging.named("hanging", SHORT)];
    // Each destination has memory for only one window, independently of the others.
    let fanout = start(FanoutOptions { memory_bytes: 1, ..options() }, &log, destinations);
    for round in 0..5 {
        for database in 0..10 {
            let database = format!("db{database}");
            log.commit(&name(&database), 1 + round, 10);
        }
    }
    for database in 0..10 {
        arrives(&log, &good, &format!("db{database}"), "good", Txid(15)).await;
    }
    let status = |destination: &str| {
        fanout.handle().status().into_iter().find(|upload| upload.destination == destination).unwrap()
    };
    until("its failure", || status("failing").state == UploadState::Failing).await;
    assert!(status("failing").last_error.unwrap().contains("the network is down"));
    assert_eq!(
        fanout.handle().last_error(&name("db3"), "failing").as_deref(),
        Some("test://: create: the network is down")
    );
    let hanging_window = status("hanging").window_bytes;
    until("its lag", || status("hanging").state == UploadState::Lagging).await;
    until("good health", || status("good").lag_txids == 0).await;
    let good = status("good");
    assert_eq!((good.state, good.lag_txids, good.last_error), (UploadState::Healthy, 0, None));
    assert_eq!(status("hanging").lag_txids, 15);
    // Commits during a hanging upload also count as waiting.
    let database = status("hanging").database;
    log.commit(&database, 5, 3);
    until("the new head", || status("hanging").lag_txids == 20).await;
    assert_eq!(status("hanging").window_bytes, hanging_window);
    until("the pins of those that lack it", || log.pinned(&name("db0")) == [Txid(1), Txid(1)]).await;
}

#[tokio::test]
async fn a_destination_that_comes_back_gets_everything() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    store.behave(Behaviour::Fails);
    let fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    let head = (0..30).fold(Txid::NONE, |_, _| log.commit(&name("app"), 1, 20));
    until("attempts", || store.requests() > 5).await;
    store.behave(Behaviour::Works);
    arrives(&log, &store, "app", "a", head).await;
    until("health", || fanout.handle().status()[0].state == UploadState::Healthy).await;
    assert_eq!(fanout.handle().status()[0].last_error, None);
}

#[tokio::test]
async fn an_upload_that_succeeded_unheard_is_recognised() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    store.behave(Behaviour::FailsAfterwards);
    let _fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    log.commit(&name("app"), 3, 20);
    arrives(&log, &store, "app", "a", Txid(3)).await;
    // Later commits must not change the range of the retried object.
    assert_eq!(store.objects().len(), 1);
}

#[tokio::test]
async fn a_new_leader_goes_on_although_the_last_progress_was_lost() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    log.commit(&name("app"), 3, 20);
    arrives(&log, &store, "app", "a", Txid(3)).await;
    drop(fanout);
    log.forget_progress();
    let _next = start(options(), &log, vec![store.named("a", SHORT)]);
    arrives(&log, &store, "app", "a", Txid(3)).await;
    // The range may differ. Overlapping objects still lead to the right state.
    log.commit(&name("app"), 2, 20);
    arrives(&log, &store, "app", "a", Txid(5)).await;
}

#[tokio::test]
async fn a_damaged_object_blocks_uploads_until_it_is_deleted() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    log.commit(&name("app"), 3, 20);
    arrives(&log, &store, "app", "a", Txid(3)).await;
    drop(fanout);
    let (path, content) = store.objects().into_iter().next().unwrap();
    for wrong in [content.slice(..content.len() - 1), Bytes::from_static(b"something else"), Bytes::new()] {
        store.put(&path, wrong.clone());
        log.forget_progress();
        let fanout = start(options(), &log, vec![store.named("a", SHORT)]);
        until("the error", || fanout.handle().last_error(&name("app"), "a").is_some()).await;
        let error = fanout.handle().last_error(&name("app"), "a").unwrap();
        assert!(error.contains(&path) && error.contains("Delete it"), "{error}");
        assert_eq!(log.watermark(&name("app"), "a"), Txid::NONE);
        assert_eq!(store.objects()[&path], wrong, "it is never overwritten");
        store.remove(&path);
        arrives(&log, &store, "app", "a", Txid(3)).await;
        drop(fanout);
    }
}

#[tokio::test]
async fn an_object_of_another_history_is_not_taken_for_ours() {
    let (log, foreign, store) = (TestLog::leader(), TestLog::leader(), TestDestination::new());
    foreign.commit(&name("app"), 3, 7);
    let elsewhere = TestDestination::new();
    let other = start(options(), &foreign, vec![elsewhere.named("a", SHORT)]);
    arrives(&foreign, &elsewhere, "app", "a", Txid(3)).await;
    drop(other);
    log.commit(&name("app"), 3, 20);
    let before = start(options(), &log, vec![store.named("a", SHORT)]);
    arrives(&log, &store, "app", "a", Txid(3)).await;
    drop(before);
    log.forget_progress();
    let path = store.objects().into_keys().next().unwrap();
    store.put(&path, elsewhere.objects().into_values().next().unwrap());
    let fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    until("the error", || fanout.handle().last_error(&name("app"), "a").is_some()).await;
    assert!(fanout.handle().last_error(&name("app"), "a").unwrap().contains("its name says"));
    assert_eq!(log.watermark(&name("app"), "a"), Txid::NONE);
}

#[tokio::test]
async fn a_log_that_lost_what_comes_next_is_bridged_by_a_snapshot() {
    for records_too in [false, true] {
        let (log, store) = (TestLog::leader(), TestDestination::new());
        log.commit(&name("app"), 4, 30);
        log.commit(&name("app"), 4, 30);
        if records_too {
            log.drop_records(&name("app"), Txid(4));
        } else {
            log.drop_bytes(&name("app"), Txid(4));
        }
        let _fanout = start(options(), &log, vec![store.named("a", SHORT)]);
        arrives(&log, &store, "app", "a", Txid(8)).await;
        assert_eq!(log.progress(&name("app"), "a").unwrap().snapshot, 8);
        log.commit(&name("app"), 1, 30);
        arrives(&log, &store, "app", "a", Txid(9)).await;
        assert_eq!(store.objects().len(), 2, "a snapshot, and what came after it");
    }
}

#[tokio::test]
async fn snapshots_are_taken_when_more_was_written_than_there_is() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let mut destination = store.named("a", SHORT);
    destination.windows.snapshot_min_bytes = 40 << 10;
    let _fanout = start(options(), &log, vec![destination]);
    let mut head = Txid::NONE;
    for _ in 0..40 {
        head = log.commit(&name("app"), 1, 20);
        arrives(&log, &store, "app", "a", head).await;
    }
    until("a snapshot", || log.progress(&name("app"), "a").unwrap().snapshot > 0).await;
    let progress = log.progress(&name("app"), "a").unwrap();
    assert!(progress.bytes_since_snapshot < 200 << 10 && progress.snapshot_time_ms > 0, "{progress:?}");
    // The snapshots must not cause a gap in level 0.
    let (_, _, log_objects) = rebuild(&store, &name("app")).await;
    assert_eq!(log_objects as u64, head.0);
}

#[tokio::test]
async fn someone_who_waits_closes_the_window_at_once() {
    let (log, a, b) = (TestLog::leader(), TestDestination::new(), TestDestination::new());
    let options = FanoutOptions { progress_interval: HOUR, ..options() };
    let fanout = start(options, &log, vec![a.named("a", HOUR), b.named("b", HOUR)]);
    let begun = Instant::now();
    for _ in 0..3 {
        let head = log.commit(&name("app"), 1, 10);
        fanout.handle().close_window(&name("app"), head, &["a".to_owned()]);
        arrives(&log, &a, "app", "a", head).await;
    }
    assert!(begun.elapsed() < Duration::from_secs(10));
    assert_eq!(b.objects().len(), 0, "databases do not wait for each other");
}

#[tokio::test]
async fn someone_may_wait_before_the_leader_has_looked_at_the_database() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let fanout = start(options(), &log, vec![store.named("a", HOUR)]);
    log.commit(&name("other"), 1, 1);
    until("the first lane", || !fanout.handle().status().is_empty()).await;
    let head = log.commit(&name("app"), 1, 10);
    fanout.handle().close_window(&name("app"), head, &["a".to_owned()]);
    arrives(&log, &store, "app", "a", head).await;
}

#[tokio::test]
async fn only_the_leader_uploads_but_everyone_pins() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    log.lead(false);
    let fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    log.commit(&name("app"), 2, 10);
    until("the pin", || log.pinned(&name("app")) == [Txid(1)]).await;
    tokio::time::sleep(5 * SHORT).await;
    assert_eq!((store.requests(), fanout.handle().status().len()), (0, 0));
    log.lead(true);
    arrives(&log, &store, "app", "a", Txid(2)).await;
    log.lead(false);
    until("its end", || fanout.handle().status().is_empty()).await;
    let requests = store.requests();
    log.commit(&name("app"), 2, 10);
    tokio::time::sleep(5 * SHORT).await;
    assert_eq!(store.requests(), requests);
}

#[tokio::test]
async fn progress_that_was_not_taken_in_is_reported_again() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    log.lose_proposals(3);
    let _fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    let head = log.commit(&name("app"), 2, 10);
    arrives(&log, &store, "app", "a", head).await;
    assert_eq!(log.proposals(), 4);
    assert_eq!(store.objects().len(), 1);
}

#[tokio::test]
async fn progress_of_many_is_reported_together() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    let options = FanoutOptions { progress_interval: Duration::from_millis(500), ..options() };
    let databases: Vec<_> = (0..50).map(|number| name(&format!("db{number}"))).collect();
    databases.iter().for_each(|database| _ = log.commit(database, 1, 3));
    let _fanout = start(options, &log, vec![store.named("a", SHORT)]);
    until("all watermarks", || databases.iter().all(|database| log.watermark(database, "a") == Txid(1))).await;
    assert!(log.proposals() <= 5, "{}", log.proposals());
}

#[tokio::test]
async fn a_segment_larger_than_a_window_streams_through_as_it_is() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    log.commit(&name("app"), 1, 5);
    log.commit(&name("app"), 1, 6000);
    let head = log.commit(&name("app"), 1, 5);
    let _fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    arrives(&log, &store, "app", "a", head).await;
    assert_eq!((store.streamed(), store.objects().len()), (1, 3));
    assert!(store.objects().values().any(|object| object.len() > 2 << 20));
    assert!(log.largest_read() <= 64 << 10, "{}", log.largest_read());
}

#[tokio::test]
async fn bytes_that_are_not_what_the_position_log_says_go_nowhere() {
    let (log, store) = (TestLog::leader(), TestDestination::new());
    log.commit(&name("app"), 1, 5);
    log.commit(&name("app"), 1, 6);
    log.confuse(&name("app"), 0, 1);
    let fanout = start(options(), &log, vec![store.named("a", SHORT)]);
    until("the error", || fanout.handle().last_error(&name("app"), "a").is_some()).await;
    assert!(fanout.handle().last_error(&name("app"), "a").unwrap().contains("cannot upload"));
    assert_eq!(store.objects().len(), 0);
}
