use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use seawall_history::{GenerationId, Place, Takeover};
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::Level::Log;
use seawall_proto::position::{Epoch, PageSize};
use seawall_proto::v1;
use seawall_replica::consensus::ProposeError;
use seawall_replica::state::{Applied, Leadership, RemovedDatabase, SegmentRecord};

use super::*;
use crate::backup::testing::{Store, ancestry, generation, name};
use crate::fanout::{LogChanges, Pin};

/// A cluster with one database. The checksum of each state is its txid.
struct Cluster {
    generation: Generation,
    /// What its own transactions follow.
    follows: &'static [(u64, u64)],
    /// Its newest txid; 0 while the database is being restored.
    head: u64,
    logged: Option<SegmentRecord>,
}

impl Cluster {
    fn new(id: u64, follows: &'static [(u64, u64)], head: u64) -> Self {
        Self { generation: generation(id), follows, head, logged: None }
    }

    async fn take(&self, store: &Store, mandate: Mandate, aim: Aim) -> Standing {
        let ancestry = ancestry(self.follows).until(self.generation.id, Txid(self.head));
        let contender = Contender { generation: self.generation, ancestry, mandate, last_held: None };
        let log = (self.head > 0).then_some(self as &dyn CommittedLog);
        Taking { records: store.records(), contender, holder: "host:/app.db", watermark: Txid::NONE, log }
            .run(aim)
            .await
            .unwrap()
            .0
    }

    fn holds(&self, number: u64, is_start: bool) -> Standing {
        Standing::Holds(Held { number, author: self.generation, is_start })
    }
}

impl CommittedLog for Cluster {
    fn database(&self, _: &DatabaseName) -> Option<DatabaseView> {
        let ancestry = ancestry(self.follows).to_message();
        Some(DatabaseView {
            head: v1::Head { txid: self.head, checksum: self.head, ..v1::Head::default() },
            is_arriving: false,
            epoch: Epoch(1),
            agent_id: 1,
            agent_label: "host:/app.db".to_owned(),
            file: None,
            claimed_at: 1,
            destinations: Default::default(),
            verifications: Default::default(),
            generation: Arc::new(v1::Generation { id: self.generation.id.0, ancestry, ..v1::Generation::default() }),
            removal: None,
            name_key: None,
        })
    }

    fn segments(&self, _: &DatabaseName, _: Incarnation, after: Txid, _: usize) -> Vec<SegmentRecord> {
        self.logged.iter().filter(|record| record.last > after).cloned().collect()
    }

    fn being_deleted(&self, _: &DatabaseName) -> Option<RemovedDatabase> {
        None
    }

    fn cluster_uuid(&self) -> Bytes {
        unreachable!()
    }

    fn databases(&self) -> Vec<DatabaseName> {
        unreachable!()
    }

    fn name_key(&self, _: &DatabaseName) -> Option<[u8; 16]> {
        unreachable!()
    }

    fn removed(&self) -> Vec<RemovedDatabase> {
        unreachable!()
    }

    fn due_for_removal(&self, _: i64) -> Vec<(DatabaseName, Incarnation)> {
        unreachable!()
    }

    fn changes(&self, _: &'static str) -> Box<dyn LogChanges> {
        unreachable!()
    }

    fn segment_bytes<'a>(&'a self, _: &'a SegmentRecord) -> BoxFuture<'a, io::Result<Option<Vec<Bytes>>>> {
        unreachable!()
    }

    fn segment_part<'a>(&'a self, _: &'a SegmentRecord, _: usize) -> BoxFuture<'a, io::Result<Option<Bytes>>> {
        unreachable!()
    }

    fn propose(&self, _: v1::Command) -> BoxFuture<'static, Result<Applied, ProposeError>> {
        unreachable!()
    }

    fn leadership(&self) -> Leadership {
        unreachable!()
    }

    fn cluster_time(&self) -> Option<UnixMillis> {
        unreachable!()
    }

    fn pin(&self, _: &DatabaseName, _: &'static str, _: Txid) -> Box<dyn Pin> {
        unreachable!()
    }

    fn destination_limit(&self) -> u64 {
        unreachable!()
    }
}

/// The `old` cluster has started with record 2, and has uploaded txids 1 to 40.
async fn used_by(old: &Cluster) -> Arc<Store> {
    let store = Store::new();
    assert_eq!(old.take(&store, Mandate::None, Aim::Start).await, old.holds(2, true));
    store.put(name(Log, 1, 40, 2)).await;
    store
}

/// The number, the kind and the settled txid of the highest record.
async fn highest(store: &Store) -> (u64, RecordKind, Option<u64>) {
    let Highest { number, record } = store.backup().await.highest.unwrap();
    record.map(|record| (number, record.kind, record.settled.map(|txid| txid.0))).unwrap()
}

#[tokio::test]
async fn a_look_writes_nothing_unless_it_has_to_fence_somebody() {
    let (store, old) = (Store::new(), Cluster::new(10, &[], 40));
    assert_eq!(old.take(&store, Mandate::Ordinary, Aim::Look).await, Standing::Free);
    assert_eq!(store.backup().await.highest, None);

    let (store, new) = (used_by(&old).await, Cluster::new(20, &[(10, 40)], 40));
    assert_eq!(old.take(&store, Mandate::None, Aim::Start).await, old.holds(2, true));
    assert_eq!(new.take(&store, Mandate::Ordinary, Aim::Look).await, new.holds(4, false));
    assert!(matches!(old.take(&store, Mandate::None, Aim::Start).await, Standing::InUse(Highest { number: 4, .. })));
}

#[tokio::test]
async fn a_deploy_takes_settles_and_starts_and_leaves_later_uploads_behind() {
    let old = Cluster::new(10, &[], 42);
    let store = used_by(&old).await;
    let restoring = Cluster {
        generation: Generation { id: GenerationId(0), index: 0, ..generation(20) },
        ..Cluster::new(20, &[], 0)
    };
    assert_eq!(restoring.take(&store, Mandate::Ordinary, Aim::Take).await, restoring.holds(4, false));
    assert_eq!(highest(&store).await, (4, RecordKind::Take, Some(40)));
    assert!(!store.records().is_held(2, old.generation).await.unwrap());

    store.put(name(Log, 41, 42, 2)).await;
    let new = Cluster::new(20, &[(10, 40)], 45);
    assert_eq!(new.take(&store, Mandate::None, Aim::Start).await, new.holds(5, true));
    store.put(name(Log, 41, 45, 5)).await;
    let backup = store.backup().await;
    assert_eq!(backup.timeline.place(&name(Log, 41, 42, 2)), Place::LeftBehind(old.generation.id));
    assert_eq!(backup.newest().unwrap().ancestry, ancestry(&[(10, 40), (20, 45)]));
    assert_eq!((backup.holder(), backup.timeline.starter().writer), ("host:/app.db", Writer::of("host:/app.db")));
    assert_eq!(old.take(&store, Mandate::Forced, Aim::Start).await, Standing::Diverged(backup.newest().unwrap()));
}

#[tokio::test]
async fn after_an_end_the_fenced_generation_goes_on_with_all_that_it_has_uploaded() {
    let (old, console) = (Cluster::new(10, &[], 42), Cluster::new(20, &[(10, 40)], 40));
    let store = used_by(&old).await;
    console.take(&store, Mandate::Ordinary, Aim::Look).await;
    store.put(name(Log, 41, 42, 2)).await;
    give_back(store.records(), old.generation, &store.backup().await).await.unwrap();
    assert_eq!(highest(&store).await, (4, RecordKind::Take, Some(40)), "only its author ends a take");
    give_back(store.records(), console.generation, &store.backup().await).await.unwrap();
    assert_eq!(highest(&store).await, (5, RecordKind::End, None));
    assert_eq!(old.take(&store, Mandate::None, Aim::Start).await, old.holds(7, true));
    assert_eq!(store.backup().await.newest().unwrap().ancestry, ancestry(&[(10, 42)]));
}

#[tokio::test]
async fn a_cluster_that_has_not_gone_on_from_the_newest_state_fences_nobody() {
    let store = used_by(&Cluster::new(10, &[], 40)).await;
    for other in [Cluster::new(20, &[(10, 39)], 50), Cluster::new(20, &[], 50)] {
        assert!(matches!(other.take(&store, Mandate::Forced, Aim::Start).await, Standing::Diverged(_)));
        assert_eq!(highest(&store).await, (2, RecordKind::Start, None));
    }
}

#[tokio::test]
async fn a_take_is_given_back_if_the_listing_after_it_shows_a_state_that_the_cluster_lacks() {
    let (old, new) = (Cluster::new(10, &[], 42), Cluster::new(20, &[(10, 40)], 45));
    let store = used_by(&old).await;
    // This one may have got a receipt just before the take.
    store.put(name(Log, 41, 42, 2)).await;
    store.write(3, RecordKind::Take, new.generation, store.backup().await.timeline).await;
    assert!(matches!(new.take(&store, Mandate::None, Aim::Start).await, Standing::Diverged(_)));
    assert_eq!(highest(&store).await, (4, RecordKind::End, None));
}

#[tokio::test]
async fn a_manual_cluster_is_taken_over_only_by_an_operator() {
    let old = Cluster {
        generation: Generation { takeover: Takeover::Manual, ..generation(10) },
        ..Cluster::new(10, &[], 40)
    };
    let (store, new) = (used_by(&old).await, Cluster::new(20, &[(10, 40)], 41));
    assert!(matches!(
        new.take(&store, Mandate::Ordinary, Aim::Start).await,
        Standing::InUse(Highest { number: 2, .. })
    ));
    assert_eq!(new.take(&store, Mandate::Forced, Aim::Start).await, new.holds(4, true));
}

#[tokio::test]
async fn nodes_that_were_reset_do_not_continue_another_state_of_their_own_generation() {
    let mut cluster = Cluster::new(10, &[], 45);
    let store = used_by(&cluster).await;
    for (checksum, is_same) in [(40, true), (7, false)] {
        cluster.logged = Some(SegmentRecord {
            incarnation: Incarnation(0),
            epoch: Epoch(1),
            first: Txid(40),
            last: Txid(40),
            checksum_before: Checksum(39),
            checksum_after: Checksum(checksum),
            commit_time_ms: 0,
            page_size: PageSize::new(4096).unwrap(),
            page_count: 1,
            bytes: 1,
            is_skip: false,
            entries: vec![1],
        });
        let standing = cluster.take(&store, Mandate::None, Aim::Start).await;
        assert_eq!(matches!(standing, Standing::Diverged(_)), !is_same, "{standing:?}");
    }
}
