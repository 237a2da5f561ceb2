#![allow(clippy::disallowed_methods)]

use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Epoch, PageSize};

use super::*;
use crate::store::sled_kv::SledKv;

fn name(text: &str) -> DatabaseName {
    text.parse().unwrap()
}

fn record(first: u64, last: u64) -> SegmentRecord {
    SegmentRecord {
        incarnation: Incarnation(1),
        epoch: Epoch(1),
        first: Txid(first),
        last: Txid(last),
        checksum_before: Checksum(first),
        checksum_after: Checksum(last),
        commit_time_ms: 7,
        page_size: PageSize::new(4096).unwrap(),
        page_count: 2,
        bytes: 100,
        is_skip: false,
        entries: vec![first + 100],
    }
}

fn firsts(log: &PositionLog, database: &str, after: u64, limit: usize) -> Vec<u64> {
    log.segments(&name(database), Incarnation(1), Txid(after), limit).iter().map(|record| record.first.0).collect()
}

async fn open(path: &Path) -> PositionLog {
    PositionLog::open(path, &SledKv::opener()).await.unwrap()
}

#[tokio::test]
async fn finds_segments_wherever_they_are() {
    seawall_host::real::install();
    let directory = tempfile::tempdir().unwrap();
    let log = open(directory.path()).await;
    for (index, (first, last)) in [(1, 3), (4, 4), (5, 9), (10, 12)].into_iter().enumerate() {
        log.insert(&name("app"), record(first, last), index as u64 + 1);
        log.insert(&name("app/b"), record(first, last), index as u64 + 11);
    }
    for written in [0, 1, 2, 3, 4, 20] {
        log.write_up_to(written).await.unwrap();
        assert_eq!(firsts(&log, "app", 0, 9), [1, 4, 5, 10], "written {written}");
        assert_eq!(firsts(&log, "app", 6, 9), [5, 10]);
        assert_eq!(firsts(&log, "app", 9, 9), [10]);
        assert_eq!(firsts(&log, "app", 2, 2), [1, 4]);
        assert_eq!(firsts(&log, "app", 12, 9), [0u64; 0]);
    }
    assert!(log.tail().records.is_empty());
}

#[tokio::test]
async fn keeps_what_an_orderly_stop_left_and_deletes_what_another_did() {
    seawall_host::real::install();
    let directory = tempfile::tempdir().unwrap();
    let log = open(directory.path()).await;
    log.insert(&name("app"), record(1, 1), 5);
    log.close(8).await.unwrap();
    drop(log);

    let log = open(directory.path()).await;
    assert_eq!((log.written(), firsts(&log, "app", 0, 9)), (8, vec![1]));
    log.insert(&name("app"), record(2, 2), 9);
    log.write_up_to(9).await.unwrap();
    drop(log);

    let log = open(directory.path()).await;
    assert_eq!((log.written(), firsts(&log, "app", 0, 9)), (0, vec![]));
}

#[tokio::test]
async fn builds_a_damaged_map_again() {
    seawall_host::real::install();
    let directory = tempfile::tempdir().unwrap();
    let log = open(directory.path()).await;
    log.insert(&name("app"), record(1, 1), 5);
    log.close(5).await.unwrap();
    drop(log);
    let db = directory.path().join(DIRECTORY).join("conf");
    std::fs::write(&db, b"no sled configuration").unwrap();

    let log = open(directory.path()).await;
    assert_eq!((log.written(), firsts(&log, "app", 0, 9)), (0, vec![]));
    log.load(3, [(&name("app"), record(1, 4))].into_iter()).await.unwrap();
    assert_eq!(firsts(&log, "app", 0, 9), [1]);
}

#[tokio::test]
async fn the_mark_of_an_orderly_stop_is_not_believed_of_another_map() {
    seawall_host::real::install();
    let directory = tempfile::tempdir().unwrap();
    let log = open(directory.path()).await;
    log.insert(&name("app"), record(1, 3), 1);
    log.close(1).await.unwrap();
    drop(log);
    std::fs::remove_dir_all(directory.path().join(DIRECTORY)).unwrap();
    let log = open(directory.path()).await;
    assert_eq!(log.written(), 0, "otherwise records from the log file would be ignored");
}

#[tokio::test]
async fn records_share_keys_however_they_arrive_and_leave() {
    seawall_host::real::install();
    let directory = tempfile::tempdir().unwrap();
    let (log, app) = (open(directory.path()).await, name("app"));
    // The segment with the number n has the txids 2n - 1 and 2n, and is in the entry 2n + 99.
    let numbered = |number: u64| record(2 * number - 1, 2 * number);
    let check = |numbers: std::ops::RangeInclusive<u64>| {
        for (after, limit) in (0..=2 * numbers.end()).step_by(7).zip([1, 3, RUN, 5000].into_iter().cycle()) {
            let expected = numbers.clone().filter(|number| 2 * number > after).map(|number| 2 * number - 1);
            assert_eq!(firsts(&log, "app", after, limit), expected.take(limit).collect::<Vec<_>>(), "after {after}");
        }
    };
    for number in 1..=300 {
        log.insert(&app, numbered(number), 2 * number + 99);
        if [1, 2, 10, 200].contains(&number) {
            log.write_up_to(2 * number + 99).await.unwrap();
        }
    }
    check(1..=300);
    // A snapshot has these again, and more than a batch of others.
    log.load(2499, (1..=1200).map(|number| (&app, numbered(number)))).await.unwrap();
    check(1..=1200);
    let keys = log.kv.scan(Bound::Unbounded, Bound::Unbounded, usize::MAX).unwrap().len();
    assert!(keys < 1200 / RUN + 6, "{keys} keys");

    assert!(!log.prune(&app, Incarnation(1), Txid(101), u64::MAX).await.unwrap());
    check(51..=1200);
    assert!(!log.prune(&app, Incarnation(1), Txid(2000), 2 * 700 + 99).await.unwrap());
    check(700..=1200);
}

#[tokio::test]
async fn a_map_in_the_previous_format_is_rebuilt() {
    seawall_host::real::install();
    let directory = tempfile::tempdir().unwrap();
    let log = open(directory.path()).await;
    log.insert(&name("app"), record(1, 3), 1);
    log.close(1).await.unwrap();
    drop(log);
    std::fs::write(directory.path().join(CLEAN_MARKER), 1_u64.to_le_bytes()).unwrap();
    let log = open(directory.path()).await;
    assert_eq!((log.written(), firsts(&log, "app", 0, 9)), (0, vec![]));
}
