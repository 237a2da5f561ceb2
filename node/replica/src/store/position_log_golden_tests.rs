//! Golden files of the position log: a key of its map, the run of records below it, and the clean marker.

use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Epoch, PageSize};
use testkit::golden::Golden;

use super::*;
use crate::store::sled_kv::SledKv;

const INDEX: u64 = 90;
const GOLDEN: Golden = Golden { home: env!("CARGO_MANIFEST_DIR"), name: "positions-v2" };

fn directory() -> tempfile::TempDir {
    seawall_host::real::install();
    tempfile::tempdir().unwrap()
}

fn name() -> DatabaseName {
    "tenants/app".parse().unwrap()
}

fn records() -> [SegmentRecord; 2] {
    [5, 8].map(|first| SegmentRecord {
        incarnation: Incarnation(3),
        epoch: Epoch(4),
        first: Txid(first),
        last: Txid(first + 2),
        checksum_before: Checksum(0x0123_4567_89ab_cdef),
        checksum_after: Checksum(0xfedc_ba98_7654_3210),
        commit_time_ms: 1_700_000_000_000,
        page_size: PageSize::new(4096).unwrap(),
        page_count: 12,
        bytes: 600_000,
        is_skip: false,
        entries: vec![first * 10, first * 10 + 1],
    })
}

/// A position log with the records, after a clean stop in `data_dir`.
async fn closed(data_dir: &Path) -> PositionLog {
    let log = PositionLog::open(data_dir, &SledKv::opener()).await.unwrap();
    records().into_iter().zip([51, 81]).for_each(|(record, index)| log.insert(&name(), record, index));
    log.close(INDEX).await.unwrap();
    log
}

async fn write(folder: &Path) {
    let data_dir = directory();
    let log = closed(data_dir.path()).await;
    let (key, run) = log.kv.scan(Bound::Excluded(CLEAN_KEY), Bound::Unbounded, 1).unwrap().remove(0);
    let marker = disk::read_file(&data_dir.path().join(CLEAN_MARKER), 64).await.unwrap();
    for (name, content) in [("key", key), ("run", run), (CLEAN_MARKER, marker)] {
        disk::replace_file(&folder.join(name), content).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "writes the golden files that are missing"]
async fn write_missing_files() {
    let directory = directory();
    write(directory.path()).await;
    GOLDEN.keep_if_missing(directory.path());
}

#[tokio::test]
async fn still_writes_the_same_bytes() {
    let directory = directory();
    write(directory.path()).await;
    GOLDEN.assert_same(directory.path());
}

#[tokio::test]
async fn reads_the_records_and_the_marker() {
    let (directory, files) = (directory(), GOLDEN.files());
    GOLDEN.copy_to(directory.path());
    assert_eq!(take_marker(directory.path()).await.unwrap(), Some(INDEX));
    let log = PositionLog::open(directory.path(), &SledKv::opener()).await.unwrap();
    let [key, run] = ["key", "run"].map(|name| Bytes::from(files[Path::new(name)].clone()));
    log.kv.apply(vec![(key, Some(run))]).await.unwrap();
    assert_eq!(log.segments(&name(), Incarnation(3), Txid::NONE, 9), records());
}

// Nothing is skipped by this: the snapshot and the log file have all records, and say their own versions.
#[tokio::test]
async fn a_map_of_a_newer_version_is_rebuilt() {
    let directory = directory();
    drop(closed(directory.path()).await);
    let newer = [&[FORMAT[0] + 1][..], &INDEX.to_le_bytes()].concat();
    disk::replace_file(&directory.path().join(CLEAN_MARKER), newer.into()).await.unwrap();
    let log = PositionLog::open(directory.path(), &SledKv::opener()).await.unwrap();
    assert_eq!((log.written(), log.segments(&name(), Incarnation(3), Txid::NONE, 9)), (0, Vec::new()));
}
