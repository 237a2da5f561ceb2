//! The position log: per database and lineage, which segments were accepted, in order.
//!
//! The newest records are in memory. A map on disk gets them later, when the log entries that created them are
//! committed, and synced on this node. So the map is never ahead of the log file, and nothing in it is ever undone.
//! Nothing depends on the map: after an unclean stop it is deleted, and rebuilt from the last snapshot and the log
//! file.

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
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1;

use super::kv::{KvError, OpenKv, OrderedKv, Pair};
use crate::state::SegmentRecord;
use crate::state::{decode_record, encode_record};

/// Records written in one batch. More at once would block the map for seconds.
const BATCH: usize = 1000;
/// How long an earlier run of this process may take to release the map.
const HELD_TIMEOUT: Duration = Duration::from_secs(10);
const DIRECTORY: &str = "positions";
/// Has the log index up to which the map was complete at the last clean stop.
const CLEAN_MARKER: &str = "positions.clean";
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
    data_dir: Arc<Path>,
}

/// Records that the map on disk does not have yet.
#[derive(Default)]
struct Tail {
    records: BTreeMap<Bytes, SegmentRecord>,
    /// The keys, by the log index that created them.
    by_index: BTreeMap<u64, Bytes>,
    /// The map has everything up to this index.
    written: u64,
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
            tracing::info!(path = %directory.display(), "the node did not stop cleanly: rebuilding the position log");
            disk::remove_directory(&directory).await?;
        }
        let kv = match open_unheld(&directory, open).await {
            Err(error @ KvError::Damaged { .. }) => {
                tracing::warn!(%error, "rebuilding the position log");
                written = None;
                disk::remove_directory(&directory).await?;
                open_unheld(&directory, open).await?
            }
            opened => opened?,
        };
        if let Some(index) = written
            && kv.get(CLEAN_KEY)?.as_deref() != Some(&index.to_le_bytes()[..])
        {
            tracing::warn!(path = %directory.display(), "the position log differs from what the last stop wrote: rebuilding it");
            written = None;
        }
        let tail = Tail { written: written.unwrap_or(0), ..Tail::default() };
        Ok(Self { kv, tail: Arc::new(Mutex::new(tail)), data_dir: data_dir.into() })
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
        let key = key(database, record.lineage, record.first);
        let mut tail = self.tail();
        if index > tail.written {
            tail.by_index.insert(index, key.clone());
            tail.records.insert(key, record);
        }
    }

    /// Records of whole segments with `last > after`, ascending, at most `limit` of them.
    pub fn segments(&self, database: &DatabaseName, lineage: Lineage, after: Txid, limit: usize) -> Vec<SegmentRecord> {
        // The tail first: a record leaves it only once it is in the map.
        let (lowest, highest) = (key(database, lineage, Txid(0)), key(database, lineage, Txid(u64::MAX)));
        let wanted = key(database, lineage, Txid(after.0.saturating_add(1)));
        let mut found: BTreeMap<Bytes, SegmentRecord> = {
            let tail = self.tail();
            let covering = tail.records.range(lowest.clone()..=wanted.clone()).next_back();
            let later = tail.records.range((Bound::Excluded(wanted.clone()), Bound::Included(highest.clone())));
            covering.into_iter().chain(later.take(limit)).map(|(key, record)| (key.clone(), record.clone())).collect()
        };
        let stored = || -> Result<Vec<Pair>, KvError> {
            let mut pairs: Vec<Pair> = self.kv.last(&lowest, &wanted)?.into_iter().collect();
            pairs.extend(self.kv.scan(Bound::Excluded(&wanted), Bound::Included(&highest), limit)?);
            Ok(pairs)
        };
        for (key, value) in survive(stored()) {
            found.entry(key).or_insert_with(|| decode(&value));
        }
        found.into_values().filter(|record| record.last > after).take(limit).collect()
    }

    /// Writes the records of log entries up to `index` to the map. The entries must be committed, and synced on this
    /// node.
    ///
    /// # Errors
    /// [`PositionLogError::Kv`]. Nothing is lost then: a later call writes the records.
    pub async fn write_up_to(&self, index: u64) -> Result<(), PositionLogError> {
        loop {
            let (batch, last) = {
                let tail = self.tail();
                let due: Vec<(u64, Bytes)> =
                    tail.by_index.range(..=index).take(BATCH).map(|(index, key)| (*index, key.clone())).collect();
                let last = due.last().map(|(index, _)| *index);
                let put = |key: Bytes| {
                    let value = tail.records.get(&key).map(encode);
                    (key, value)
                };
                (due.into_iter().map(|(_, key)| put(key)).collect::<Vec<_>>(), last)
            };
            let Some(last) = last else {
                let mut tail = self.tail();
                tail.written = tail.written.max(index);
                return Ok(());
            };
            self.kv.apply(batch).await?;
            let mut tail = self.tail();
            let rest = tail.by_index.split_off(&(last + 1));
            for key in std::mem::replace(&mut tail.by_index, rest).into_values() {
                tail.records.remove(&key);
            }
            tail.written = tail.written.max(last);
        }
    }

    /// Deletes the oldest records that end below `floor`, and whose entries the log no longer has because it begins at
    /// `held_from`. Deletes at most one batch, and returns whether there may be more.
    ///
    /// # Errors
    /// [`PositionLogError::Kv`].
    pub async fn prune(
        &self,
        database: &DatabaseName,
        lineage: Lineage,
        floor: Txid,
        held_from: u64,
    ) -> Result<bool, PositionLogError> {
        let (lowest, end) = (key(database, lineage, Txid(0)), key(database, lineage, floor));
        let is_over =
            |record: &SegmentRecord| record.last < floor && record.entries.iter().all(|entry| *entry < held_from);
        let scan = |limit| self.kv.scan(Bound::Included(&lowest), Bound::Excluded(&end), limit);
        if !scan(1)?.iter().any(|(_, oldest)| is_over(&decode(oldest))) {
            return Ok(false);
        }
        let oldest = scan(BATCH)?;
        let over = oldest.into_iter().take_while(|(_, value)| is_over(&decode(value)));
        let over: Vec<_> = over.map(|(key, _)| (key, None)).collect();
        let more = over.len() == BATCH;
        if !over.is_empty() {
            sometimes("records of the position log forgotten");
            self.kv.apply(over).await?;
        }
        Ok(more)
    }

    /// Adds the records of a snapshot, which covers the log up to `index`.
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
            let put = |(database, record): (_, SegmentRecord)| {
                (key(database, record.lineage, record.first), Some(encode(&record)))
            };
            let batch: Vec<_> = records.by_ref().take(BATCH).map(put).collect();
            if batch.is_empty() {
                break;
            }
            self.kv.apply(batch).await?;
        }
        let mut tail = self.tail();
        let rest = tail.by_index.split_off(&(index + 1));
        for key in std::mem::replace(&mut tail.by_index, rest).into_values() {
            tail.records.remove(&key);
        }
        tail.written = tail.written.max(index);
        Ok(())
    }

    /// Completes a clean stop: makes everything up to `index` durable, so that the next start does not rebuild it.
    ///
    /// # Errors
    /// [`PositionLogError`]. Then the next start rebuilds it.
    pub async fn close(&self, index: u64) -> Result<(), PositionLogError> {
        self.write_up_to(index).await?;
        let marker = Bytes::copy_from_slice(&index.to_le_bytes());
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
    Ok(<[u8; 8]>::try_from(&bytes[..]).ok().map(u64::from_le_bytes))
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

/// Names have no zero byte, so the keys of a lineage are next to each other, in the order of txids.
fn key(database: &DatabaseName, lineage: Lineage, first: Txid) -> Bytes {
    let mut key = Vec::with_capacity(database.as_str().len() + 17);
    key.extend_from_slice(database.as_str().as_bytes());
    key.push(0);
    key.extend_from_slice(&lineage.0.to_be_bytes());
    key.extend_from_slice(&first.0.to_be_bytes());
    key.into()
}

fn encode(record: &SegmentRecord) -> Bytes {
    encode_record(record, 0).encode_to_vec().into()
}

fn decode(value: &Bytes) -> SegmentRecord {
    let decoded = v1::SegmentEntry::decode(value.clone()).map_err(|error| error.to_string());
    match decoded.and_then(|entry| decode_record(entry).map_err(|error| error.to_string())) {
        Ok(record) => record,
        Err(error) => process::halt(&format!("the position log is damaged ({error}); a restart rebuilds it")),
    }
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
