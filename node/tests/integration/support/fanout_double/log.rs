//! A committed log without a cluster.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::{Mutex, MutexGuard};
use seawall_history::{Ancestry, GenerationId};
use seawall_host::time::UnixMillis;
use seawall_node::consensus::ProposeError;
use seawall_node::fanout::{CommittedLog, ImageSource, LogChanges, Merged, PageHashes, Pin};
use seawall_node::state::{Applied, DatabaseView, Leadership, RemovedDatabase, SegmentRecord};
use seawall_proto::checksum::Checksum;
use seawall_proto::cluster_uuid;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Epoch, Incarnation, PageNumber, PageSize, Position, Txid};
use seawall_proto::segment::{SegmentEncoder, SegmentHeader, SegmentKind};
use seawall_proto::v1;
use tokio::sync::Notify;

const PAGE_SIZE: u32 = 512;
const INCARNATION: Incarnation = Incarnation(1);

#[derive(Default)]
struct Database {
    generation: v1::Generation,
    /// Those of its file.
    pages: BTreeMap<u32, Vec<u8>>,
    /// The last transaction that wrote each page.
    changed: BTreeMap<u32, Txid>,
    checksums: BTreeMap<Txid, Checksum>,
    records: Vec<SegmentRecord>,
    destinations: BTreeMap<String, v1::DestinationProgress>,
    name_key: Option<[u8; 16]>,
    pins: BTreeMap<u64, Txid>,
}

#[derive(Default)]
struct State {
    /// Tells the cluster from others.
    number: u8,
    databases: BTreeMap<DatabaseName, Database>,
    entries: BTreeMap<u64, Bytes>,
    next: u64,
    changes: u64,
    leads: bool,
    lost_proposals: u32,
    proposals: u32,
    largest_read: usize,
    destination_limit: Option<u64>,
    /// The cluster's time in milliseconds, and since when it has been running on from there.
    clock: (i64, Option<Instant>),
    removed: Vec<RemovedDatabase>,
}

/// Databases whose commits are committed on all nodes at once.
#[derive(Clone)]
pub struct TestLog {
    state: Arc<Mutex<State>>,
    changed: Arc<Notify>,
}

impl TestLog {
    /// A log whose leader is this node.
    pub fn leader() -> Self {
        Self::of_cluster(1)
    }

    fn of_cluster(number: u8) -> Self {
        let state = State { number, leads: true, clock: (2_000, Some(Instant::now())), ..State::default() };
        Self { state: Arc::new(Mutex::new(state)), changed: Arc::default() }
    }

    /// A new cluster, at which an agent has claimed the file of `database`, but has not shipped anything yet.
    pub fn successor(&self, database: &DatabaseName) -> Self {
        let log = Self::of_cluster(self.state().number + 1);
        let pages = self.state().databases[database].pages.clone();
        log.state().databases.insert(database.clone(), Database { pages, ..Database::default() });
        log.claim_after(database, self);
        log
    }

    /// Begins a generation of `database` that continues its newest state in the `other` log.
    pub fn claim_after(&self, database: &DatabaseName, other: &Self) {
        let found = other.database(database).unwrap().state();
        self.change(|state| {
            let (begun, database) = (state.begin_generation(), state.databases.get_mut(database).unwrap());
            let own = Ancestry::of(&database.generation, database.head().txid);
            let all = own.joined(&found.ancestry);
            let checksum = found.checksum.map(|checksum| checksum.0);
            let skip = (all != own).then(|| v1::Skip { past: all.txid().0, checksum, ancestry: all.to_message() });
            database.generation = v1::Generation { ancestry: own.to_message(), skip, ..begun };
        });
    }

    /// The same cluster, after it has removed `database` and before it has deleted its objects.
    pub fn after_removal(&self, database: &DatabaseName) -> Self {
        let view = self.database(database).unwrap();
        let log = Self::of_cluster(self.state().number);
        let removed = RemovedDatabase {
            name: database.clone(),
            incarnation: Incarnation(0),
            time_ms: 0,
            at_destinations: true,
            generation: view.generation,
            txid: Txid(view.head.txid),
        };
        log.change(|state| (state.next, state.removed) = (self.state().next, vec![removed]));
        log
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state();
        let result = change(&mut state);
        state.changes += 1;
        drop(state);
        self.changed.notify_waiters();
        result
    }

    pub fn lead(&self, leads: bool) {
        self.change(|state| state.leads = leads);
    }

    /// Makes the next `count` proposals fail with an unknown outcome. They are not applied.
    pub fn lose_proposals(&self, count: u32) {
        self.state().lost_proposals = count;
    }

    pub fn proposals(&self) -> u32 {
        self.state().proposals
    }

    /// The largest part of the log that was requested at once.
    pub fn largest_read(&self) -> usize {
        self.state().largest_read
    }

    /// Forgets the progress of destinations, like a new leader whose predecessor died before it reported.
    pub fn forget_progress(&self) {
        self.change(|state| state.databases.values_mut().for_each(|database| database.destinations.clear()));
    }

    /// Commits a segment with this many transactions, each of which writes some of `pages` pages.
    pub fn commit(&self, database: &DatabaseName, transactions: u64, pages: u32) -> Txid {
        self.write(database, transactions, 1..=pages)
    }

    /// The same for these pages. After a claim that has found a later state, it is one merged transaction.
    pub fn write(&self, database: &DatabaseName, transactions: u64, pages: RangeInclusive<u32>) -> Txid {
        self.change(|state| state.commit(database, transactions, pages))
    }

    /// Ships the file as the claim has found it.
    pub fn ship_unchanged(&self, database: &DatabaseName) -> Txid {
        self.commit(database, 0, 0)
    }

    /// Drops the bytes, but not the records, of everything up to `txid`.
    pub fn drop_bytes(&self, database: &DatabaseName, txid: Txid) {
        self.change(|state| {
            let gone = state.databases[database].records.iter().filter(|record| record.last <= txid);
            let gone: Vec<u64> = gone.flat_map(|record| record.entries.clone()).collect();
            gone.iter().for_each(|entry| _ = state.entries.remove(entry));
        });
    }

    /// Drops the bytes and records of everything up to `txid`.
    pub fn drop_records(&self, database: &DatabaseName, txid: Txid) {
        self.drop_bytes(database, txid);
        self.change(|state| {
            state.databases.get_mut(database).unwrap().records.retain(|record| record.last > txid);
        });
    }

    /// Replaces the bytes of one segment by those of another.
    pub fn confuse(&self, database: &DatabaseName, from: usize, to: usize) {
        self.change(|state| {
            let entry = |index: usize| state.databases[database].records[index].entries[0];
            let (from, to) = (entry(from), entry(to));
            let bytes = state.entries[&from].clone();
            state.entries.insert(to, bytes);
        });
    }

    /// The database's checksum after a transaction.
    pub fn checksum(&self, database: &DatabaseName, txid: Txid) -> Checksum {
        self.state().databases[database].checksums[&txid]
    }

    pub fn watermark(&self, database: &DatabaseName, destination: &str) -> Txid {
        self.progress(database, destination).map_or(Txid::NONE, |progress| Txid(progress.watermark))
    }

    pub fn progress(&self, database: &DatabaseName, destination: &str) -> Option<v1::DestinationProgress> {
        self.state().databases.get(database)?.destinations.get(destination).cloned()
    }

    /// Limits the bytes of log that are kept for a destination. By default, there is no limit.
    pub fn limit_destinations(&self, bytes: u64) {
        self.change(|state| state.destination_limit = Some(bytes));
    }

    /// Stops the cluster's time at this value. At first, it runs on from two seconds after 1970.
    pub fn set_time(&self, ms: i64) {
        self.change(|state| state.clock = (ms, None));
    }

    /// Lets the cluster's time run on from this value.
    pub fn jump_to(&self, ms: i64) {
        self.change(|state| state.clock = (ms, Some(Instant::now())));
    }

    /// The txids from which the log is kept.
    pub fn pinned(&self, database: &DatabaseName) -> Vec<Txid> {
        self.state().databases[database].pins.values().copied().collect()
    }
}

impl Database {
    fn head(&self) -> Position {
        let last = self.checksums.last_key_value();
        last.map(|(&txid, &checksum)| Position { txid, checksum }).unwrap_or_default()
    }

    fn page_count(&self) -> u32 {
        self.pages.last_key_value().map_or(0, |(page, _)| *page)
    }

    fn hashes(&self) -> impl Iterator<Item = Checksum> {
        self.pages.iter().map(|(number, content)| Checksum::of_page(PageNumber(*number), content))
    }

    /// Encodes the transaction `txid`, which has these `pages` of the file.
    fn encode(&mut self, encoder: &mut SegmentEncoder, txid: Txid, pages: &[u32]) {
        for &number in pages {
            encoder.page(PageNumber(number), &self.pages[&number]).unwrap();
            self.changed.insert(number, txid);
        }
        let checksum = self.hashes().fold(Checksum::EMPTY, |sum, hash| sum ^ hash);
        encoder.commit(self.page_count(), commit_time_ms(txid), checksum).unwrap();
        self.checksums.insert(txid, checksum);
    }
}

fn commit_time_ms(txid: Txid) -> i64 {
    1000 + txid.0 as i64
}

/// A page as `txid` writes it. It is hard to compress, so that sizes mean something.
fn page(txid: u64, number: u32) -> Vec<u8> {
    let word = |at: u32| {
        let seed = txid << 40 | u64::from(number) << 16 | u64::from(at);
        Checksum::of_page(PageNumber(7), &seed.to_le_bytes()).0.to_le_bytes()
    };
    (0..PAGE_SIZE / 8).flat_map(word).collect()
}

impl State {
    fn cluster_uuid(&self) -> Bytes {
        cluster_uuid::begun_by(1, [self.number; 6]).to_vec().into()
    }

    fn begin_generation(&mut self) -> v1::Generation {
        self.next += 1;
        let (index, cluster) = (self.next, self.cluster_uuid());
        let id = GenerationId::begun_by(index, &cluster, &Ancestry::default()).0;
        let mandate = v1::generation::Mandate::Ordinary.into();
        v1::Generation { id, cluster, index, mandate, ..v1::Generation::default() }
    }

    fn commit(&mut self, name: &DatabaseName, transactions: u64, pages: RangeInclusive<u32>) -> Txid {
        if !self.databases.contains_key(name) {
            let generation = self.begin_generation();
            self.databases.insert(name.clone(), Database { generation, ..Database::default() });
        }
        let database = self.databases.get_mut(name).unwrap();
        let (head, skip) = (database.head(), database.generation.skip.take());
        let (first, before, is_skip) = (head.txid.next(), head.checksum, skip.is_some());
        let last = Txid(skip.as_ref().map_or(head.txid.0, |skip| skip.past) + transactions);
        let page_size = PageSize::new(PAGE_SIZE).unwrap();
        let kind = if is_skip { SegmentKind::Squashed } else { SegmentKind::Log };
        let mut encoder = SegmentEncoder::new(SegmentHeader { page_size, first, last, checksum_before: before, kind });
        if let Some(skip) = skip {
            (database.generation.ancestry, database.generation.is_inherited) = (skip.ancestry, true);
            database.pages.extend(pages.map(|number| (number, page(last.0, number))));
            let all: Vec<u32> = database.pages.keys().copied().collect();
            database.encode(&mut encoder, last, &all);
        } else {
            for txid in first.0..=last.0 {
                let is_written = |number: &u32| u64::from(*number) % 3 == txid % 3 || txid == first.0;
                let written: Vec<u32> = pages.clone().filter(is_written).collect();
                database.pages.extend(written.iter().map(|&number| (number, page(txid, number))));
                database.encode(&mut encoder, Txid(txid), &written);
            }
        }
        let (parts, summary) = encoder.finish().unwrap();
        let whole = Bytes::from(parts.concat());
        let mut entries = Vec::new();
        for at in (0..whole.len()).step_by(512 << 10) {
            self.next += 1;
            self.entries.insert(self.next, whole.slice(at..whole.len().min(at + (512 << 10))));
            entries.push(self.next);
        }
        database.records.push(SegmentRecord {
            incarnation: INCARNATION,
            epoch: Epoch(1),
            first,
            last,
            checksum_before: before,
            checksum_after: summary.checksum_after,
            commit_time_ms: commit_time_ms(last),
            page_size,
            page_count: summary.page_count,
            bytes: whole.len() as u64,
            is_skip,
            entries,
        });
        last
    }
}

/// Reports all databases as changed whenever one of them is.
struct TestChanges {
    log: TestLog,
    seen: u64,
}

impl LogChanges for TestChanges {
    fn take(&mut self) -> Vec<DatabaseName> {
        let state = self.log.state();
        self.seen = state.changes;
        state.databases.keys().cloned().collect()
    }

    fn done(&self) {}

    fn wait(&self) -> BoxFuture<'static, ()> {
        let (log, seen) = (self.log.clone(), self.seen);
        async move {
            loop {
                let notified = log.changed.notified();
                if log.state().changes != seen {
                    return;
                }
                notified.await;
            }
        }
        .boxed()
    }
}

struct TestPin {
    log: TestLog,
    database: DatabaseName,
    id: u64,
}

impl Pin for TestPin {
    fn advance(&self, from: Txid) {
        let mut state = self.log.state();
        let pins = &mut state.databases.get_mut(&self.database).unwrap().pins;
        let pin = pins.get_mut(&self.id).unwrap();
        *pin = from.max(*pin);
    }

    fn bytes(&self) -> u64 {
        let state = self.log.state();
        let database = &state.databases[&self.database];
        let from = database.pins[&self.id];
        database.records.iter().filter(|record| record.last >= from).map(|record| record.bytes).sum()
    }

    fn entries(&self) -> u64 {
        let state = self.log.state();
        let database = &state.databases[&self.database];
        let from = database.pins[&self.id];
        database.records.iter().filter(|record| record.last >= from).map(|record| record.entries.len() as u64).sum()
    }
}

impl Drop for TestPin {
    fn drop(&mut self) {
        let mut state = self.log.state();
        state.databases.get_mut(&self.database).unwrap().pins.remove(&self.id);
    }
}

impl CommittedLog for TestLog {
    fn cluster_uuid(&self) -> Bytes {
        self.state().cluster_uuid()
    }

    fn databases(&self) -> Vec<DatabaseName> {
        self.state().databases.keys().cloned().collect()
    }

    fn name_key(&self, name: &DatabaseName) -> Option<[u8; 16]> {
        self.state().databases.get(name)?.name_key
    }

    fn removed(&self) -> Vec<RemovedDatabase> {
        self.state().removed.clone()
    }

    fn being_deleted(&self, name: &DatabaseName) -> Option<RemovedDatabase> {
        self.removed().into_iter().find(|removed| removed.name == *name)
    }

    fn due_for_removal(&self, _now_ms: i64) -> Vec<(DatabaseName, Incarnation)> {
        Vec::new()
    }

    fn database(&self, name: &DatabaseName) -> Option<DatabaseView> {
        let state = self.state();
        let database = state.databases.get(name)?;
        let Position { txid, checksum } = database.head();
        let head = v1::Head {
            incarnation: INCARNATION.0,
            txid: txid.0,
            checksum: checksum.0,
            page_size: PAGE_SIZE,
            page_count: database.page_count(),
            commit_time_ms: commit_time_ms(txid),
            wal: None,
        };
        let destinations = database.destinations.clone();
        Some(DatabaseView {
            head,
            is_arriving: false,
            epoch: Epoch(1),
            agent_id: 1,
            agent_label: String::new(),
            claimed_at: 0,
            file: None,
            destinations,
            verifications: BTreeMap::new(),
            generation: Arc::new(database.generation.clone()),
            removal: None,
            name_key: database.name_key,
        })
    }

    fn changes(&self, _: &'static str) -> Box<dyn LogChanges> {
        Box::new(TestChanges { log: self.clone(), seen: 0 })
    }

    fn segments(&self, name: &DatabaseName, _: Incarnation, after: Txid, limit: usize) -> Vec<SegmentRecord> {
        let state = self.state();
        let records = state.databases[name].records.iter();
        records.filter(|record| record.last > after).take(limit).cloned().collect()
    }

    fn segment_bytes<'a>(&'a self, record: &'a SegmentRecord) -> BoxFuture<'a, io::Result<Option<Vec<Bytes>>>> {
        async move {
            let mut state = self.state();
            let parts: Option<Vec<Bytes>> =
                record.entries.iter().map(|entry| state.entries.get(entry).cloned()).collect();
            let length = parts.iter().flatten().map(Bytes::len).sum();
            state.largest_read = state.largest_read.max(length);
            Ok(parts)
        }
        .boxed()
    }

    fn segment_part<'a>(&'a self, record: &'a SegmentRecord, part: usize) -> BoxFuture<'a, io::Result<Option<Bytes>>> {
        async move { Ok(self.state().entries.get(&record.entries[part]).cloned()) }.boxed()
    }

    fn propose(&self, command: v1::Command) -> BoxFuture<'static, Result<Applied, ProposeError>> {
        let log = self.clone();
        async move {
            let command = command.command.unwrap();
            let mut state = log.state();
            state.proposals += 1;
            if !state.leads {
                return Err(ProposeError::NotLeader { leader_address: None });
            }
            if let Some(left) = state.lost_proposals.checked_sub(1) {
                state.lost_proposals = left;
                return Err(ProposeError::Unknown("the majority is unreachable".to_owned()));
            }
            drop(state);
            let progress = match command {
                v1::command::Command::Progress(progress) => progress,
                v1::command::Command::ForgetDestination(v1::ForgetDestinationCommand { destination }) => {
                    log.change(|state| {
                        let databases = state.databases.values_mut();
                        databases.for_each(|database| _ = database.destinations.remove(&destination));
                    });
                    return Ok(Applied::Done);
                }
                other => panic!("{other:?}"),
            };
            log.change(|state| {
                for news in progress.destinations {
                    let database = state.databases.get_mut(&news.database.parse().unwrap()).unwrap();
                    let known = database.destinations.get(&news.destination).cloned().unwrap_or_default();
                    if news.detached {
                        if news.watermark == known.watermark {
                            let detached =
                                v1::DestinationProgress { incarnation: INCARNATION.0, detached: true, ..known };
                            database.destinations.insert(news.destination, detached);
                        }
                        continue;
                    }
                    assert!(known.watermark <= news.watermark, "a watermark decreased");
                    let detached = known.detached && news.watermark == known.watermark;
                    let (floors, due) = (known.floors, known.retention_due_ms);
                    let retention_due_ms = if due == 0 { news.retention_due_ms } else { due };
                    let progress = v1::DestinationProgress { detached, floors, retention_due_ms, ..news };
                    database.destinations.insert(progress.destination.clone(), progress);
                }
                for news in progress.name_keys {
                    let database = state.databases.get_mut(&news.database.parse().unwrap()).unwrap();
                    database.name_key = database.name_key.or_else(|| news.key[..].try_into().ok());
                }
                for decree in progress.retention {
                    let database = state.databases.get_mut(&decree.database.parse().unwrap()).unwrap();
                    let known = database.destinations.get_mut(&decree.destination).unwrap();
                    known.retention_due_ms = decree.retention_due_ms;
                    known.floors = decree.floors.or(known.floors);
                }
            });
            Ok(Applied::Done)
        }
        .boxed()
    }

    fn leadership(&self) -> Leadership {
        Leadership { term: 1, is_leader: self.state().leads, leader_address: None }
    }

    fn cluster_time(&self) -> Option<UnixMillis> {
        let (ms, since) = self.state().clock;
        Some(UnixMillis(ms + since.map_or(0, |since| since.elapsed().as_millis() as i64)))
    }

    fn pin(&self, name: &DatabaseName, _: &'static str, from: Txid) -> Box<dyn Pin> {
        let mut state = self.state();
        state.next += 1;
        let id = state.next;
        state.databases.get_mut(name).unwrap().pins.insert(id, from);
        drop(state);
        Box::new(TestPin { log: self.clone(), database: name.clone(), id })
    }

    fn destination_limit(&self) -> u64 {
        self.state().destination_limit.unwrap_or(u64::MAX)
    }
}

impl ImageSource for TestLog {
    fn wait_ready(&self, _: &DatabaseName, _: Incarnation, _: Txid) -> BoxFuture<'static, io::Result<()>> {
        async { Ok(()) }.boxed()
    }

    fn merged(
        &self,
        database: &DatabaseName,
        _: Incarnation,
        after: Position,
        at_least: Txid,
    ) -> BoxFuture<'static, io::Result<Merged>> {
        let state = self.state();
        let database = &state.databases[database];
        let position @ Position { txid: last, checksum } = database.head();
        assert!(last >= at_least);
        assert_eq!(after.checksum, database.checksums.get(&after.txid).copied().unwrap_or_default());
        let mut encoder = SegmentEncoder::new(SegmentHeader {
            page_size: PageSize::new(PAGE_SIZE).unwrap(),
            first: after.txid.next(),
            last,
            checksum_before: after.checksum,
            kind: SegmentKind::Squashed,
        });
        for (number, content) in database.pages.iter().filter(|(number, _)| database.changed[number] > after.txid) {
            encoder.page(PageNumber(*number), content).unwrap();
        }
        encoder.commit(database.page_count(), commit_time_ms(last), checksum).unwrap();
        let (parts, summary) = encoder.finish().unwrap();
        let content = stream::iter(parts.into_iter().map(Ok)).boxed();
        let size_hint = (after.txid == Txid::NONE).then_some(summary.bytes);
        async move { Ok(Merged { position, size_hint, content }) }.boxed()
    }

    fn hashes(
        &self,
        database: &DatabaseName,
        _: Incarnation,
        at_least: Txid,
    ) -> BoxFuture<'static, io::Result<PageHashes>> {
        let state = self.state();
        let database = &state.databases[database];
        let (state, page_size) = (database.head(), PageSize::new(PAGE_SIZE).unwrap());
        assert!(state.txid >= at_least);
        let list: Bytes = database.hashes().flat_map(|hash| hash.0.to_le_bytes()).collect();
        let bytes = list.len() as u64;
        async move { Ok(PageHashes { state, page_size, bytes, content: stream::iter([Ok(list)]).boxed() }) }.boxed()
    }
}
