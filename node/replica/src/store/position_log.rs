//! The position log: per database and incarnation, which segments were accepted, in order.
//!
//! The newest records are in memory. A map on disk gets them later, when the log entries that created them are
//! committed, and synced on this node. So the map is never ahead of the log file, and nothing in it is ever undone.
//! Nothing depends on the map: after an unclean stop it is deleted, and rebuilt from the last snapshot and the log
//! file.
//!
//! The map's memory and time go by its number of keys. So each value is a *run*: successive records of one incarnation
//! that were written together. Its key has the last txid of the run.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use seawall_host::probe::{mutant, sometimes};
use seawall_host::{disk, process, time};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;

use super::kv::{KvError, OpenKv, OrderedKv};
use crate::state::{SegmentRecord, decode_record, encode_record};

/// Records written in one batch. More at once would block the map for seconds.
const BATCH: usize = 1000;
/// The most records in a run. Reading one of them decodes those before it.
const RUN: usize = 64;
/// How long an earlier run of this process may take to release the map.
const HELD_TIMEOUT: Duration = Duration::from_secs(10);
const DIRECTORY: &str = "positions";
/// Has [`FORMAT`], and the log index up to which the map was complete at the last clean stop.
const CLEAN_MARKER: &str = "positions.clean";
/// The format of the map. One in another format is rebuilt.
const FORMAT: &[u8] = &[2];
/// The map has the same index under this key, so that the marker is not trusted with another map. No name is empty.
const CLEAN_KEY: &[u8] = &[0];

/// Why the position log could not be opened or written.
#[derive(Debug, thiserror::Error)]
pub enum PositionLogError {
    /// The map failed.
    #[error("the position log cannot be used: {0}")]
    Kv(#[from] KvError),
    /// The data directory failed.
    #[error("the position log cannot be used: {0}")]
    Io(#[from] io::Error),
}

/// The position log of a node. Clones share it.
#[derive(Clone)]
pub struct PositionLog {
    kv: Arc<dyn OrderedKv>,
    tail: Arc<Mutex<Tail>>,
    /// Held from looking where the runs end until the next ones are written.
    appending: Arc<tokio::sync::Mutex<()>>,
    data_dir: Arc<Path>,
}

/// Records that the map on disk does not have yet.
#[derive(Default)]
struct Tail {
    /// By the key of their last txid.
    records: BTreeMap<Bytes, SegmentRecord>,
    /// The keys, by the log index that created them.
    by_index: BTreeMap<u64, Bytes>,
    /// The map has everything up to this index.
    written: u64,
}

impl Tail {
    /// The map has everything up to `index`.
    fn forget_up_to(&mut self, index: u64) {
        let rest = self.by_index.split_off(&(index + 1));
        for key in std::mem::replace(&mut self.by_index, rest).into_values() {
            self.records.remove(&key);
        }
        self.written = self.written.max(index);
    }
}

impl PositionLog {
    /// Opens the position log of a data directory. After an unclean stop, the map is deleted. Then, and on a new node,
    /// [`PositionLog::written`] is 0, and the log has to be applied from the last snapshot on.
    ///
    /// # Errors
    /// [`PositionLogError`]. A map that cannot be read is not an error: it is deleted.
    pub async fn open(data_dir: &Path, open: &OpenKv) -> Result<Self, PositionLogError> {
        let directory = data_dir.join(DIRECTORY);
        let mut written = take_marker(data_dir).await?;
        if written.is_none() && disk::exists(&directory).await? && !mutant("position-log-not-rebuilt") {
            sometimes("position log rebuilt after an unclean stop");
            tracing::info!(path = %directory.display(), "Seawall did not stop cleanly: rebuilding an index");
            disk::remove_directory(&directory).await?;
        }
        let kv = match open_unheld(&directory, open).await.and_then(|kv| check_mark(kv, written, &directory)) {
            Err(error @ KvError::Damaged { .. }) => {
                tracing::warn!(%error, "rebuilding the position log");
                written = None;
                disk::remove_directory(&directory).await?;
                open_unheld(&directory, open).await?
            }
            opened => opened?,
        };
        let tail = Tail { written: written.unwrap_or(0), ..Tail::default() };
        Ok(Self { kv, tail: Arc::new(Mutex::new(tail)), appending: Arc::default(), data_dir: data_dir.into() })
    }

    /// The map on disk has everything up to this log index.
    pub fn written(&self) -> u64 {
        self.tail().written
    }

    /// For a mutant: trusts that the map has everything up to `index`.
    pub(crate) fn trust_up_to(&self, index: u64) {
        let mut tail = self.tail();
        tail.written = tail.written.max(index);
    }

    /// Adds the record that the log entry `index` created.
    pub fn insert(&self, database: &DatabaseName, record: SegmentRecord, index: u64) {
        let key = key(database, record.incarnation, record.last);
        let mut tail = self.tail();
        if index > tail.written {
            tail.by_index.insert(index, key.clone());
            tail.records.insert(key, record);
        }
    }

    /// Records of whole segments with `last > after`, ascending, at most `limit` of them.
    pub fn segments(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        after: Txid,
        limit: usize,
    ) -> Vec<SegmentRecord> {
        let (after_key, highest) = (key(database, incarnation, after), key(database, incarnation, Txid(u64::MAX)));
        // The tail first: a record leaves it only once it is in the map.
        let newest: Vec<SegmentRecord> = {
            let range = (Bound::Excluded(after_key.clone()), Bound::Included(highest.clone()));
            self.tail().records.range(range).take(limit).map(|(_, record)| record.clone()).collect()
        };
        let mut found = Vec::new();
        let add = |found: &mut Vec<SegmentRecord>, record: SegmentRecord| {
            if record.last > found.last().map_or(after, |before| before.last) {
                found.push(record);
            }
        };
        let mut from = after_key;
        while found.len() < limit {
            let wanted = (limit - found.len()).div_ceil(RUN);
            let runs = survive(self.kv.scan(Bound::Excluded(&from), Bound::Included(&highest), wanted));
            let Some((last, _)) = runs.last() else { break };
            from = last.clone();
            runs.iter().flat_map(|(_, run)| decode(run)).for_each(|record| add(&mut found, record));
        }
        newest.into_iter().for_each(|record| add(&mut found, record));
        found.truncate(limit);
        found
    }

    /// Writes the records of log entries up to `index` to the map. The entries must be committed, and synced on this
    /// node.
    ///
    /// # Errors
    /// [`PositionLogError::Kv`]. Nothing is lost then: a later call writes the records.
    pub async fn write_up_to(&self, index: u64) -> Result<(), PositionLogError> {
        loop {
            let (mut batch, last) = {
                let tail = self.tail();
                let due = || tail.by_index.range(..=index).take(BATCH);
                let record = |(_, key): (_, &Bytes)| Some((key.clone(), tail.records.get(key)?.clone()));
                (due().filter_map(record).collect::<Vec<_>>(), due().last().map(|(index, _)| *index))
            };
            batch.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
            self.append(&batch).await?;
            self.tail().forget_up_to(last.unwrap_or(index));
            if last.is_none() {
                return Ok(());
            }
        }
    }

    /// Writes records, with their keys, to the map. Those of an incarnation are in ascending order, and mostly
    /// together. Those that are not newer than what the map has are left out, so that runs do not overlap.
    async fn append(&self, records: &[(Bytes, SegmentRecord)]) -> Result<(), KvError> {
        let _appending = self.appending.lock().await;
        let mut batch = Vec::new();
        for incarnation in records.chunk_by(|(one, _), (other, _)| without_txid(one) == without_txid(other)) {
            let prefix = without_txid(&incarnation[0].0);
            let end = self.kv.last(prefix, &[prefix, &u64::MAX.to_be_bytes()].concat())?.map(|(key, _)| key);
            let known = incarnation.partition_point(|(key, _)| Some(key) <= end.as_ref());
            for run in incarnation[known..].chunks(RUN) {
                batch.push((run[run.len() - 1].0.clone(), Some(encode(run.iter().map(|(_, record)| record)))));
            }
        }
        if batch.is_empty() { Ok(()) } else { self.kv.apply(batch).await }
    }

    /// Deletes the oldest records that end below `floor`, and whose entries the log no longer has because it begins at
    /// `held_from`. Deletes at most one batch, and returns whether there may be more.
    ///
    /// # Errors
    /// [`PositionLogError::Kv`].
    pub async fn prune(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        floor: Txid,
        held_from: u64,
    ) -> Result<bool, PositionLogError> {
        let (lowest, highest) = (key(database, incarnation, Txid(0)), key(database, incarnation, Txid(u64::MAX)));
        let is_over =
            |record: &SegmentRecord| record.last < floor && record.entries.iter().all(|entry| *entry < held_from);
        let scan = |limit| self.kv.scan(Bound::Included(&lowest), Bound::Included(&highest), limit);
        if !scan(1)?.iter().any(|(_, oldest)| decode(oldest).next().is_some_and(|record| is_over(&record))) {
            return Ok(false);
        }
        let mut batch = Vec::new();
        for (key, run) in scan(BATCH)? {
            let kept: Vec<_> = decode(&run).skip_while(is_over).collect();
            batch.push((key, (!kept.is_empty()).then(|| encode(&kept))));
            if !kept.is_empty() {
                break;
            }
        }
        let more = batch.len() == BATCH;
        sometimes("records of the position log forgotten");
        self.kv.apply(batch).await?;
        Ok(more)
    }

    /// Adds the records of a snapshot, which covers the log up to `index`. Those of each database are in ascending order.
    ///
    /// # Errors
    /// [`PositionLogError::Kv`].
    pub async fn load(
        &self,
        index: u64,
        mut records: impl Iterator<Item = (&DatabaseName, SegmentRecord)> + Send,
    ) -> Result<(), PositionLogError> {
        if index <= self.written() {
            return Ok(());
        }
        loop {
            let keyed =
                |(database, record): (_, SegmentRecord)| (key(database, record.incarnation, record.last), record);
            let batch: Vec<_> = records.by_ref().take(BATCH).map(keyed).collect();
            if batch.is_empty() {
                self.tail().forget_up_to(index);
                return Ok(());
            }
            self.append(&batch).await?;
        }
    }

    /// Completes a clean stop: makes everything up to `index` durable, so that the next start does not rebuild it.
    ///
    /// # Errors
    /// [`PositionLogError`]. Then the next start rebuilds it.
    pub async fn close(&self, index: u64) -> Result<(), PositionLogError> {
        self.write_up_to(index).await?;
        let marker = mark(index);
        self.kv.apply(vec![(Bytes::from_static(CLEAN_KEY), Some(marker.clone()))]).await?;
        self.kv.checkpoint().await?;
        Ok(disk::replace_file(&self.data_dir.join(CLEAN_MARKER), marker).await?)
    }

    fn tail(&self) -> parking_lot::MutexGuard<'_, Tail> {
        self.tail.lock()
    }
}

/// Makes the next start rebuild the map of a data directory, because the log that it came from is gone.
///
/// # Errors
/// I/O errors.
pub async fn distrust(data_dir: &Path) -> io::Result<()> {
    take_marker(data_dir).await.map(drop)
}

/// Reads and deletes the clean marker. Only a clean stop creates it again.
async fn take_marker(data_dir: &Path) -> io::Result<Option<u64>> {
    let path: PathBuf = data_dir.join(CLEAN_MARKER);
    if !disk::exists(&path).await? {
        return Ok(None);
    }
    let bytes = disk::read_file(&path, 64).await?;
    disk::remove_file(&path).await?;
    disk::sync_directory(data_dir).await?;
    Ok(bytes.strip_prefix(FORMAT).and_then(|index| index.try_into().ok()).map(u64::from_le_bytes))
}

/// What says that the map is complete up to `index`.
fn mark(index: u64) -> Bytes {
    [FORMAT, &index.to_le_bytes()].concat().into()
}

/// Fails if the clean marker has an index, but is that of another map.
fn check_mark(kv: Arc<dyn OrderedKv>, index: Option<u64>, directory: &Path) -> Result<Arc<dyn OrderedKv>, KvError> {
    if index.is_some() && kv.get(CLEAN_KEY)? != index.map(mark) {
        let cause = "it differs from what the last stop wrote".to_owned();
        return Err(KvError::Damaged { path: directory.to_owned(), cause });
    }
    Ok(kv)
}

async fn open_unheld(directory: &Path, open: &OpenKv) -> Result<Arc<dyn OrderedKv>, KvError> {
    let deadline = time::Instant::now() + HELD_TIMEOUT;
    loop {
        match open(directory.to_owned()).await {
            Err(KvError::Held { .. }) if time::Instant::now() < deadline => {
                time::sleep(Duration::from_millis(50)).await;
            }
            opened => return opened,
        }
    }
}

/// Names have no zero byte, so the keys of an incarnation are next to each other, in the order of txids.
fn key(database: &DatabaseName, incarnation: Incarnation, last: Txid) -> Bytes {
    let mut key = Vec::with_capacity(database.as_str().len() + 17);
    key.extend_from_slice(database.as_str().as_bytes());
    key.push(0);
    key.extend_from_slice(&incarnation.0.to_be_bytes());
    key.extend_from_slice(&last.0.to_be_bytes());
    key.into()
}

/// What the keys of an incarnation have in common.
fn without_txid(key: &[u8]) -> &[u8] {
    &key[..key.len() - size_of::<Txid>()]
}

fn encode<'a>(run: impl IntoIterator<Item = &'a SegmentRecord>) -> Bytes {
    run.into_iter().flat_map(|record| encode_record(record, 0).encode_length_delimited_to_vec()).collect()
}

fn decode(mut run: &[u8]) -> impl Iterator<Item = SegmentRecord> {
    std::iter::from_fn(move || {
        if run.is_empty() {
            return None;
        }
        let decoded = v1::SegmentEntry::decode_length_delimited(&mut run).map_err(|error| error.to_string());
        match decoded.and_then(|entry| decode_record(entry).map_err(|error| error.to_string())) {
            Ok(record) => Some(record),
            Err(error) => process::halt(&format!("the position log is damaged ({error}); a restart rebuilds it")),
        }
    })
}

/// A start after an unclean stop rebuilds the map. So stopping repairs the damage.
fn survive<T>(read: Result<T, KvError>) -> T {
    match read {
        Ok(value) => value,
        Err(error) => process::halt(&format!("the position log cannot be read ({error}); a restart rebuilds it")),
    }
}

#[cfg(test)]
#[path = "position_log_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "position_log_golden_tests.rs"]
mod golden_tests;
