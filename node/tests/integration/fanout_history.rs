//! Merged levels and retention, with fake logs and destinations.

use std::sync::Arc;
use std::time::Duration;

use seawall_node::destination::{Deletion, NamedDestination, Retention, Windows};
use seawall_node::fanout::{Fanout, FanoutOptions};
use seawall_node::restore::{DestinationSource, Outcome, RestoreOptions, Silent, When, restore};
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::Txid;

use crate::support::fanout_double::{Behaviour, TestDestination, TestLog, name, until};

const SHORT: Duration = Duration::from_millis(10);

fn start(log: &TestLog, destinations: Vec<NamedDestination>) -> Fanout {
    seawall_host::real::install();
    let options = FanoutOptions {
        progress_interval: SHORT,
        sweep_interval: 2 * SHORT,
        retry_first: SHORT,
        retry_most: 5 * SHORT,
        ..FanoutOptions::default()
    };
    Fanout::start(options, destinations, Arc::new(log.clone()), Arc::new(log.clone()))
}

/// A destination where objects of every level are created almost at once. Objects expire only once a test sets the
/// time.
fn store(store: &TestDestination) -> NamedDestination {
    let windows = Windows {
        upload_interval: SHORT,
        level_one_interval: 6 * SHORT,
        level_two_interval: 25 * SHORT,
        snapshot_interval: 100 * SHORT,
        ..Windows::default()
    };
    let second = Duration::from_secs(1);
    let retention = Retention {
        transactions: 100 * second,
        level_one: 200 * second,
        age: 300 * second,
        grace: 50 * second,
        ..Retention::default()
    };
    NamedDestination { windows, retention, ..store.named("a", SHORT) }
}

/// A cluster, and a destination that has the same time.
fn log_and_store() -> (TestLog, TestDestination) {
    let log = TestLog::leader();
    let store = TestDestination::with_clock_of(&log);
    (log, store)
}

fn has_all(store: &TestDestination, names: &[ObjectName]) -> bool {
    let there = objects(store);
    names.iter().all(|name| there.contains(name))
}

fn objects(store: &TestDestination) -> Vec<ObjectName> {
    store.objects().keys().filter_map(|name| name.strip_prefix("app/")).map(|name| name.parse().unwrap()).collect()
}

fn of_level(store: &TestDestination, level: Level) -> Vec<ObjectName> {
    objects(store).into_iter().filter(|name| name.level == level).collect()
}

/// Commits until there are several uploaded objects of each level.
async fn fill(log: &TestLog, store: &TestDestination) -> Txid {
    let enough = || {
        [(Level::One, 3), (Level::Two, 2), (Level::Snapshot, 2)]
            .iter()
            .all(|(level, count)| of_level(store, *level).len() >= *count)
    };
    let mut head = Txid::NONE;
    while !enough() {
        head = log.commit(&name("app"), 1, 12);
        until("the watermark", || log.watermark(&name("app"), "a") >= head).await;
    }
    head
}

async fn restored(log: &TestLog, store: &TestDestination, when: When) -> Result<Txid, String> {
    let directory = tempfile::tempdir().unwrap();
    let source = DestinationSource::new(Arc::new(store.clone()), name("app"));
    let options = RestoreOptions { when, ..RestoreOptions::new(directory.path().join("app.db")) };
    match restore(&source, &options, &Silent).await {
        Ok(Outcome::Restored(restored)) => {
            assert_eq!(restored.position.checksum, log.checksum(&name("app"), restored.position.txid));
            Ok(restored.position.txid)
        }
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

#[tokio::test]
async fn merged_objects_lead_where_single_transactions_are_gone() {
    let (log, a) = log_and_store();
    let _fanout = start(&log, vec![store(&a)]);
    let head = fill(&log, &a).await;
    let snapshot = of_level(&a, Level::Snapshot).iter().map(|name| name.last).max().unwrap();
    for object in of_level(&a, Level::Log).iter().filter(|name| name.first > Txid(1) && name.last <= snapshot) {
        a.remove(&format!("app/{object}"));
    }
    for merged in objects(&a).iter().filter(|name| name.level != Level::Log) {
        assert_eq!(restored(&log, &a, When::Txid(merged.last)).await, Ok(merged.last), "{merged}");
    }
    assert_eq!(restored(&log, &a, When::Newest).await, Ok(head));
}

#[tokio::test]
async fn a_database_that_is_not_written_to_makes_no_request() {
    let (log, a) = log_and_store();
    let _fanout = start(&log, vec![store(&a)]);
    let head = log.commit(&name("app"), 1, 12);
    until("the watermark", || log.watermark(&name("app"), "a") >= head).await;
    // Once only. Then nothing changes any more.
    until("its snapshot", || of_level(&a, Level::Snapshot).len() == 1).await;
    let commit_to_other = async || {
        let head = log.commit(&name("other"), 1, 12);
        until("the other's watermark", || log.watermark(&name("other"), "a") >= head).await;
    };
    commit_to_other().await;
    let before = a.requests_for("app/");
    // The other database has new commits, so that time passes here too.
    for _ in 0..30 {
        commit_to_other().await;
    }
    assert_eq!(a.requests_for("app/"), before);
}

#[tokio::test]
async fn what_expired_goes_after_the_grace_period_and_the_newest_state_stays() {
    let (log, a) = log_and_store();
    let _fanout = start(&log, vec![store(&a)]);
    let head = fill(&log, &a).await;
    let before = objects(&a);
    let progress = || log.progress(&name("app"), "a").unwrap();
    let floors = || progress().floors.unwrap_or_default();
    // All objects were stored after the second second.
    log.set_time(151_000);
    until("a sweep", || progress().retention_due_ms > 151_000).await;
    assert!(floors() == Default::default() && has_all(&a, &before), "the grace period is not over");
    log.set_time(240_000);
    until("level 0 to go", || of_level(&a, Level::Log).len() < before.len() / 2).await;
    assert_eq!((floors().level_one, floors().snapshot), (0, 0));
    log.set_time(1_000_000);
    until("floors of snapshots", || floors().snapshot > 0).await;
    until("the last snapshot", || progress().snapshot == head.0).await;
    log.set_time(2_000_000);
    until("one snapshot", || of_level(&a, Level::Snapshot).len() == 1).await;
    assert_eq!(restored(&log, &a, When::Newest).await, Ok(head));
    let oldest = of_level(&a, Level::Snapshot)[0].last;
    assert!(restored(&log, &a, When::Txid(Txid(oldest.0 - 1))).await.is_err());
}

#[tokio::test]
async fn commits_that_say_they_are_old_let_no_honest_history_expire() {
    let (log, a) = log_and_store();
    let _fanout = start(&log, vec![store(&a)]);
    // By their commit times, all are from the second second, but the last ones were stored much later.
    let honest = log.commit(&name("app"), 1, 12);
    until("the watermark", || log.watermark(&name("app"), "a") >= honest).await;
    log.jump_to(1_950_000);
    fill(&log, &a).await;
    log.set_time(2_000_000);
    let progress = || log.progress(&name("app"), "a").unwrap_or_default();
    until("it was looked", || progress().retention_due_ms > 2_000_000).await;
    assert!(progress().floors.iter().all(|floors| floors.level_zero <= honest.next().0), "{:?}", progress());
    assert_eq!(restored(&log, &a, When::Txid(honest)).await, Ok(honest));
    log.set_time(4_000_000);
    until("it expires in its time", || progress().floors.iter().any(|floors| floors.level_zero > honest.next().0))
        .await;
}

#[tokio::test]
async fn a_place_that_refuses_deletions_keeps_everything_and_goes_on() {
    let (log, a) = log_and_store();
    let b = TestDestination::with_clock_of(&log);
    let never = store(&b);
    let retention = Retention { deletion: Deletion::Never, ..never.retention.clone() };
    let never = NamedDestination { name: "b".to_owned(), retention, ..never };
    let _fanout = start(&log, vec![store(&a), never]);
    fill(&log, &a).await;
    a.behave(Behaviour::Locked);
    let before = objects(&a);
    let tried = || before.iter().map(|name| a.requests_for(&format!("app/{name}"))).sum::<u32>();
    let requests = tried();
    log.set_time(1_000_000);
    until("floors", || log.progress(&name("app"), "a").unwrap().floors.is_some_and(|it| it.snapshot > 0)).await;
    until("deletions to be tried", || tried() > requests + 1).await;
    assert!(has_all(&a, &before));
    let head = log.commit(&name("app"), 1, 12);
    until("both", || ["a", "b"].iter().all(|store| log.watermark(&name("app"), store) >= head)).await;
    assert!(log.progress(&name("app"), "b").unwrap().floors.is_none());
    a.behave(Behaviour::Works);
    log.set_time(2_100_000);
    until("what was refused to go", || objects(&a).len() < before.len() / 2).await;
    assert_eq!(restored(&log, &a, When::Newest).await, Ok(head));
}
