//! The golden file of a snapshot.

use std::collections::BTreeMap;

use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Epoch, PageSize};
use testkit::golden::{Golden, make_newer};

use super::super::types::Member;
use super::*;
use crate::store::sled_kv::SledKv;

const INDEX: u64 = 90;
const GOLDEN: Golden = Golden { home: env!("CARGO_MANIFEST_DIR"), name: "snapshot-v2" };

fn directory() -> tempfile::TempDir {
    seawall_host::real::install();
    tempfile::tempdir().unwrap()
}

fn name() -> DatabaseName {
    "tenants/app".parse().unwrap()
}

fn record() -> SegmentRecord {
    SegmentRecord {
        incarnation: Incarnation(3),
        epoch: Epoch(4),
        first: Txid(5),
        last: Txid(7),
        checksum_before: Checksum(0x0123_4567_89ab_cdef),
        checksum_after: Checksum(0xfedc_ba98_7654_3210),
        commit_time_ms: 1_700_000_000_000,
        page_size: PageSize::new(4096).unwrap(),
        page_count: 12,
        bytes: 600_000,
        is_skip: true,
        entries: vec![80, 81],
    }
}

fn cluster() -> ClusterState {
    let head = v1::Head {
        incarnation: 3,
        txid: 7,
        checksum: record().checksum_after.0,
        page_size: 4096,
        page_count: 12,
        commit_time_ms: record().commit_time_ms,
        wal: None,
    };
    let progress = v1::DestinationProgress { destination: "s3".to_owned(), watermark: 6, ..Default::default() };
    let ancestry = vec![v1::Ancestor { generation: 0x6e1, txid: 7 }];
    let generation = v1::Generation { id: 0x6e2, index: 70, ancestry, is_inherited: true, ..Default::default() };
    let database = v1::DatabaseManifest {
        generation: Some(generation),
        name: name().to_string(),
        head: Some(head),
        epoch: 4,
        agent_id: 0xa9e7,
        agent_label: "web1:/srv/app.db".to_owned(),
        claimed_at: 70,
        destinations: vec![progress],
        removal: Some(v1::Removal { due_ms: 1_800_000_000_000, at_destinations: true }),
        name_key: vec![7; 16].into(),
        ..Default::default()
    };
    let mut cluster = ClusterState::from_manifest(vec![database]).unwrap();
    cluster.retire([(0xdead, 4)]);
    cluster.note_alerts(vec![v1::NotedAlert { webhook: 5, about: "destination/s3".to_owned(), ..Default::default() }]);
    cluster
}

fn meta() -> SnapshotMetaOf<TypeConfig> {
    let member = |id: u64| (id + 10, Member { configured_id: id, address: format!("node{id}:7400"), witness: id == 3 });
    let members = BTreeMap::from([1, 2, 3, 5].map(member));
    let membership = openraft::Membership::new(vec![[11, 12, 13].into()], members).unwrap();
    let id = |index| Some(LogId { term: 2, node: 11, index }.into());
    let last_membership = openraft::StoredMembership::new(id(8), membership);
    openraft::storage::SnapshotMeta { last_log_id: id(INDEX), last_membership }
}

async fn write(data_dir: &Path) {
    let elsewhere = directory();
    let positions = PositionLog::open(elsewhere.path(), &SledKv::opener()).await.unwrap();
    positions.insert(&name(), record(), 81);
    let manifest = encode(INDEX, cluster(), positions, 0).await.unwrap();
    SnapshotFile::new(data_dir).save(&meta(), &manifest).await.unwrap();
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
async fn reads_the_members_the_databases_and_their_records() {
    let directory = directory();
    GOLDEN.copy_to(directory.path());
    let found = SnapshotFile::new(directory.path()).load().await.unwrap().unwrap();
    assert_eq!(found.meta, meta());
    let manifest = decode(found.snapshot).unwrap();
    assert_eq!(manifest.cluster, cluster());
    assert_eq!(manifest.records.iter().collect::<Vec<_>>(), [(&name(), record())]);
}

#[tokio::test]
async fn refuses_a_newer_version_and_does_not_take_it_for_damage() {
    let directory = directory();
    GOLDEN.copy_to(directory.path());
    make_newer(&directory.path().join(FILE));
    let file = SnapshotFile::new(directory.path());
    let error = file.load().await.err().unwrap();
    assert!(error.to_string().contains("written by a newer version of Seawall"), "{error}");
    assert_eq!(file.damage().await, None);
}
