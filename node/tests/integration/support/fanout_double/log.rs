//! A committed log without a cluster.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::{Mutex, MutexGuard};
use seawall_host::time::UnixMillis;
use seawall_node::consensus::ProposeError;
use seawall_node::fanout::{CommittedLog, ImageSource, LogChanges, Merged, PageHashes, Pin};
use seawall_node::state::{Ages, Applied, DatabaseView, Leadership, RemovedDatabase, SegmentRecord};
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::hash_list::HashListName;
use seawall_proto::position::{Epoch, Lineage, PageNumber, PageSize, Position, Txid};
use seawall_proto::segment::{SegmentEncoder, SegmentHeader, SegmentKind};
use seawall_proto::v1;
use tokio::sync::Notify;

const PAGE_SIZE: u32 = 512;

#[derive(Default)]
struct Database {
    pages: BTreeMap<u32, Vec<u8>>,
    /// The last transaction that wrote each page.
    changed: BTreeMap<u32, Txid>,
    checksums: Vec<Checksum>,
    records: Vec<SegmentRecord>,
    destinations: BTreeMap<String, v1::DestinationProgress>,
    name_key: Option<[u8; 16]>,
    pins: BTreeMap<u64, Txid>,
}

struct State {
    lineage: Lineage,
    ages: Ages,
    /// The state that was stored in the database's file when the lineage started.
    noted: Option<v1::State>,
    databases: BTreeMap<DatabaseName, Database>,
    entries: BTreeMap<u64, Bytes>,
    next: u64,
    changes: u64,
    leads: bool,
    lost_proposals: u32,
    proposals: u32,
    largest_read: usize,
    destination_limit: Option<u64>,
    cluster_time: Option<UnixMillis>,
    begun: Option<Instant>,
    removed: Vec<RemovedDatabase>,
}

impl Default for State {
    fn default() -> Self {
        let (databases, entries) = Default::default();
        Self {
            lineage: Lineage(1),
            ages: Ages::default(),
            noted: None,
            databases,
            entries,
            next: 0,
            changes: 0,
            leads: false,
            lost_proposals: 0,
            proposals: 0,
            largest_read: 0,
            destination_limit: None,
            cluster_time: None,
            begun: None,
            removed: Vec::new(),
        }
    }
}

/// Databases whose commits are committed on all nodes at once.
#[derive(Clone, Default)]
pub struct TestLog {
    state: Arc<Mutex<State>>,
    changed: Arc<Notify>,
}

impl TestLog {
    /// A log whose leader is this node.
    pub fn leader() -> Self {
        let log = Self::default();
        log.state().leads = true;
        log
    }

    /// The same with another lineage than 1. According to notes in their files, the databases were in the `noted` one.
    pub fn leader_in(lineage: Lineage, noted: Option<Lineage>) -> Self {
        let log = Self::leader();
        let noted = noted.map(|noted| v1::State { lineage: noted.0, ..v1::State::default() });
        log.change(|state| (state.lineage, state.noted) = (lineage, noted));
        log
    }

    /// Adds a database of which nothing has been shipped yet.
    pub fn claim(&self, database: &DatabaseName) {
        self.change(|state| state.databases.entry(database.clone()).or_default().checksums = vec![Checksum::EMPTY]);
    }

    /// Has the objects of an earlier database with this name deleted.
    pub fn remove(&self, database: &DatabaseName, lineage: Lineage) {
        let name = database.clone();
        let removed = RemovedDatabase { name, lineage, time_ms: 0, at_destinations: true, name_key: None };
        self.change(|state| state.removed.push(removed));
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
        self.change(|state| state.commit(database, transactions, pages))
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
        self.state().databases[database].checksums[txid.0 as usize]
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

    /// Sets when the cluster agreed on `txid`, regardless of its commit time.
    pub fn agreed(&self, txid: Txid, ms: i64) {
        self.change(|state| state.ages.agreed(txid, ms));
    }

    /// Stops the cluster's time at this value. Otherwise, it starts two seconds after 1970, and advances with commits.
    pub fn set_time(&self, ms: i64) {
        self.change(|state| state.cluster_time = Some(UnixMillis(ms)));
    }

    /// The txids from which the log is kept.
    pub fn pinned(&self, database: &DatabaseName) -> Vec<Txid> {
        self.state().databases[database].pins.values().copied().collect()
    }
}

impl State {
    fn commit(&mut self, name: &DatabaseName, transactions: u64, pages: u32) -> Txid {
        let database = self.databases.entry(name.clone()).or_default();
        if database.checksums.is_empty() {
            database.checksums.push(Checksum::EMPTY);
        }
        let first = Txid(database.checksums.len() as u64);
        let last = Txid(first.0 + transactions - 1);
        let before = *database.checksums.last().unwrap();
        let page_size = PageSize::new(PAGE_SIZE).unwrap();
        let header = SegmentHeader {
            page_size,
            lineage: self.lineage,
            first,
            last,
            checksum_before: before,
            kind: SegmentKind::Log,
        };
        let mut encoder = SegmentEncoder::new(header);
        let mut checksum = before;
        for txid in first.0..=last.0 {
            for number in (1..=pages).filter(|number| u64::from(*number) % 3 == txid % 3 || txid == first.0) {
                // Data that is hard to compress, so that sizes mean something.
                let content: Vec<u8> = (0..PAGE_SIZE / 8)
                    .flat_map(|at| {
                        let seed = txid << 40 | u64::from(number) << 16 | u64::from(at);
                        Checksum::of_page(PageNumber(7), &seed.to_le_bytes()).0.to_le_bytes()
                    })
                    .collect();
                encoder.page(PageNumber(number), &content).unwrap();
                checksum ^= Checksum::of_page(PageNumber(number), &content);
                database.changed.insert(number, Txid(txid));
                if let Some(old) = database.pages.insert(number, content) {
                    checksum ^= Checksum::of_page(PageNumber(number), &old);
                }
            }
            let page_count = *database.pages.last_key_value().unwrap().0;
            encoder.commit(page_count, 1000 + txid as i64, checksum).unwrap();
            database.checksums.push(checksum);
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
            lineage: self.lineage,
            epoch: Epoch(1),
            first,
            last,
            checksum_before: before,
            checksum_after: checksum,
            commit_time_ms: 1000 + last.0 as i64,
            page_size,
            page_count: summary.page_count,
            bytes: whole.len() as u64,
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
        // Tests play another cluster as a log with another lineage.
        u128::from(self.state.lock().lineage.0 << 16).to_be_bytes().to_vec().into()
    }

    fn databases(&self) -> Vec<DatabaseName> {
        self.state().databases.keys().cloned().collect()
    }

    fn name_key(&self, name: &DatabaseName, _lineage: Lineage) -> Option<[u8; 16]> {
        self.state().databases.get(name)?.name_key
    }

    fn removed(&self) -> Vec<RemovedDatabase> {
        self.state().removed.clone()
    }

    fn due_for_removal(&self, _now_ms: i64) -> Vec<(DatabaseName, Lineage)> {
        Vec::new()
    }

    fn database(&self, name: &DatabaseName) -> Option<DatabaseView> {
        let state = self.state();
        let database = state.databases.get(name)?;
        let head = v1::Head {
            lineage: state.lineage.0,
            txid: database.checksums.len() as u64 - 1,
            checksum: database.checksums.last()?.0,
            page_size: PAGE_SIZE,
            page_count: database.pages.last_key_value().map_or(0, |(page, _)| *page),
            commit_time_ms: 0,
            wal: None,
        };
        let destinations = database.destinations.clone();
        Some(DatabaseView {
            head,
            is_arriving: false,
            epoch: Epoch(1),
            agent_id: 1,
            agent_label: String::new(),
            forced_in: Epoch(0),
            claimed_at: 0,
            file: None,
            displaced_copy: 0,
            destinations,
            verifications: BTreeMap::new(),
            origin: v1::Origin { parent: state.noted, ..v1::Origin::default() },
            ages: state.ages.clone(),
            removal: None,
            name_key: database.name_key,
        })
    }

    fn changes(&self, _: &'static str) -> Box<dyn LogChanges> {
        Box::new(TestChanges { log: self.clone(), seen: 0 })
    }

    fn segments(&self, name: &DatabaseName, _: Lineage, after: Txid, limit: usize) -> Vec<SegmentRecord> {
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

    fn continue_after<'a>(&'a self, name: &'a DatabaseName, last: Txid) -> BoxFuture<'a, Result<(), ProposeError>> {
        self.change(|state| {
            let head = state.databases[name].checksums.len() as u64 - 1;
            if last.0 >= head {
                state.commit(name, last.0 + 1 - head, 0);
            }
        });
        async { Ok(()) }.boxed()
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
                                v1::DestinationProgress { lineage: state.lineage.0, detached: true, ..known };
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
                    if !decree.floors.is_empty() {
                        known.floors = decree.floors;
                    }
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
        let mut state = self.state();
        let running = *state.begun.get_or_insert_with(Instant::now);
        let running = UnixMillis(2_000 + running.elapsed().as_millis() as i64);
        Some(state.cluster_time.unwrap_or(running))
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
    fn wait_ready(&self, _: &DatabaseName, _: Lineage, _: Txid) -> BoxFuture<'static, io::Result<()>> {
        async { Ok(()) }.boxed()
    }

    fn merged(
        &self,
        database: &DatabaseName,
        after: Position,
        at_least: Txid,
    ) -> BoxFuture<'static, io::Result<Merged>> {
        let state = self.state();
        let database = &state.databases[database];
        let last = Txid(database.checksums.len() as u64 - 1);
        assert!(last >= at_least);
        assert_eq!(after.checksum, database.checksums[after.txid.0 as usize]);
        let checksum = *database.checksums.last().unwrap();
        let mut encoder = SegmentEncoder::new(SegmentHeader {
            page_size: PageSize::new(PAGE_SIZE).unwrap(),
            lineage: after.lineage,
            first: after.txid.next(),
            last,
            checksum_before: after.checksum,
            kind: SegmentKind::Squashed,
        });
        for (number, content) in database.pages.iter().filter(|(number, _)| database.changed[number] > after.txid) {
            encoder.page(PageNumber(*number), content).unwrap();
        }
        encoder.commit(*database.pages.last_key_value().unwrap().0, 1000 + last.0 as i64, checksum).unwrap();
        let (parts, summary) = encoder.finish().unwrap();
        let content = stream::iter(parts.into_iter().map(Ok)).boxed();
        let position = Position { lineage: after.lineage, txid: last, checksum };
        let size_hint = (after.txid == Txid::NONE).then_some(summary.bytes);
        async move { Ok(Merged { position, size_hint, content }) }.boxed()
    }

    fn hashes(
        &self,
        database: &DatabaseName,
        lineage: Lineage,
        at_least: Txid,
    ) -> BoxFuture<'static, io::Result<PageHashes>> {
        let state = self.state();
        let database = &state.databases[database];
        let (txid, checksum) = (Txid(database.checksums.len() as u64 - 1), *database.checksums.last().unwrap());
        assert!(txid >= at_least);
        let hashes = database.pages.iter().map(|(number, content)| Checksum::of_page(PageNumber(*number), content));
        let list = Bytes::from(hashes.flat_map(|hash| hash.0.to_le_bytes()).collect::<Vec<u8>>());
        let name =
            HashListName { state: Position { lineage, txid, checksum }, page_size: PageSize::new(PAGE_SIZE).unwrap() };
        let bytes = list.len() as u64;
        async move { Ok(PageHashes { name, bytes, content: stream::iter([Ok(list)]).boxed() }) }.boxed()
    }
}
