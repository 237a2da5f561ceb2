//! Snapshots of the replicated state: a manifest, on disk.

use std::io;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::storage::Snapshot;
use prost::Message;
use seawall_host::{disk, task};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use seawall_proto::version::refuse_newer;
use tokio::sync::Mutex;

use super::types::TypeConfig;
use super::wire;
use crate::state::{ClusterState, ManifestError, RemovedDatabase, SegmentRecord, decode_record, encode_record};
use crate::store::log::LogId;
use crate::store::position_log::PositionLog;

/// The largest manifest that can be read: some ten million records of the position log.
pub(super) const MAX_MANIFEST_BYTES: usize = 1 << 30;
const FILE: &str = "snapshot";
const FILE_MAGIC: &[u8; 8] = b"SWSNAP\0\x02";
const CHECKSUM_BYTES: usize = 4;
/// If there are more records than this whose bytes the log no longer has, a manifest leaves them all out.
const MAX_GONE: usize = if cfg!(test) { 10 } else { 250_000 };
/// Records read from the position log at once.
const RECORDS: usize = 4096;

/// A decoded manifest.
pub(super) struct Manifest {
    pub(super) cluster: ClusterState,
    pub(super) records: Records,
}

/// The records of the position log in a manifest, all of them valid. They stay encoded until they are needed: decoded,
/// they take several times as much memory.
pub(super) struct Records {
    /// The databases, by the numbers that records have for them.
    names: Vec<DatabaseName>,
    encoded: Vec<Bytes>,
}

impl Records {
    /// Each record, with its database.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&DatabaseName, SegmentRecord)> + Send {
        self.encoded.iter().flat_map(|record| self.decode(record))
    }

    fn decode(&self, record: &[u8]) -> Result<(&DatabaseName, SegmentRecord), DecodeManifestError> {
        let entry = v1::SegmentEntry::decode(record)?;
        let name = self.names.get(entry.database as usize).ok_or(DecodeManifestError::Database(entry.database))?;
        Ok((name, decode_record(entry)?))
    }
}

/// Why a manifest cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub(super) enum DecodeManifestError {
    /// It is not a message of this kind.
    #[error("the manifest is damaged: {0}")]
    Message(#[from] prost::DecodeError),
    /// Its contents contradict each other.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// A record of the position log belongs to no database.
    #[error("the manifest is damaged: a record belongs to database {0}, which is not in its list")]
    Database(u32),
}

/// Encodes the state at `index`, with the records of the position log up to the heads. This includes every record whose
/// bytes this node's log still has; the log begins at `held_from`. The others are left out if there are too many: a
/// manifest that grew with the whole history would eventually be too large for every node.
pub(super) async fn encode(
    index: u64,
    cluster: ClusterState,
    positions: PositionLog,
    held_from: u64,
) -> io::Result<Bytes> {
    let encoded = task::blocking(move || {
        let (mut gone, mut gone_count, mut held) = (Vec::new(), 0, Vec::new());
        for_each_record(&cluster, &positions, |number, record| {
            if record.entries.last().is_some_and(|last| *last >= held_from) {
                return append(record, number, &mut held);
            }
            gone_count += 1;
            if gone_count <= MAX_GONE {
                append(record, number, &mut gone);
            } else {
                gone = Vec::new();
            }
        });
        let state = v1::StateManifest {
            last_index: index,
            databases: cluster.to_manifest(),
            segments: Vec::new(),
            retired: cluster.retired().keys().copied().collect(),
            retired_ids: cluster.retired().values().copied().collect(),
            removed: cluster.removed().map(RemovedDatabase::to_message).collect(),
            alerts: cluster.alerts().to_vec(),
        };
        // Concatenated protobuf messages merge into one.
        Bytes::from([state.encode_to_vec(), gone, held].concat())
    });
    encoded.await.map_err(io::Error::other)
}

/// Calls `see` with every record up to the heads, and the number of its database.
fn for_each_record(cluster: &ClusterState, positions: &PositionLog, mut see: impl FnMut(u32, &SegmentRecord)) {
    for (number, (name, database)) in (0u32..).zip(cluster.databases()) {
        let (incarnation, head) = (Incarnation(database.head.incarnation), Txid(database.head.txid));
        let mut after = Txid::NONE;
        loop {
            let records = positions.segments(name, incarnation, after, RECORDS);
            records.iter().filter(|record| record.last <= head).for_each(|record| see(number, record));
            after = records.last().map_or(after, |record| record.last);
            if records.len() < RECORDS || after >= head {
                break;
            }
        }
    }
}

/// Appends a manifest that has only this record.
fn append(record: &SegmentRecord, database: u32, encoded: &mut Vec<u8>) {
    let segments = vec![encode_record(record, database).encode_to_vec().into()];
    // Encoding into a `Vec` does not run out of space.
    let _ = v1::StateManifest { segments, ..v1::StateManifest::default() }.encode(encoded);
}

/// Decodes a manifest.
pub(super) fn decode(data: Bytes) -> Result<Manifest, DecodeManifestError> {
    let manifest = v1::StateManifest::decode(data)?;
    let mut cluster = ClusterState::from_manifest(manifest.databases.clone())?;
    cluster.retire(manifest.retired.into_iter().zip(manifest.retired_ids.into_iter().chain(std::iter::repeat(0))));
    let removed: Result<Vec<_>, _> = manifest.removed.iter().map(RemovedDatabase::from_message).collect();
    cluster.remember_removed(removed.map_err(ManifestError::Name)?);
    cluster.note_alerts(manifest.alerts);
    let names: Vec<DatabaseName> =
        manifest.databases.iter().map(|one| one.name.parse()).collect::<Result<_, _>>().map_err(ManifestError::Name)?;
    let records = Records { names, encoded: manifest.segments };
    records.encoded.iter().try_for_each(|record| records.decode(record).map(drop))?;
    Ok(Manifest { cluster, records })
}

/// The newest snapshot of a node, on disk: magic, length-delimited header, manifest, and the CRC32C of all that. The
/// checksum covers the header because it names the voters.
pub(super) struct SnapshotFile {
    path: PathBuf,
    writing: Mutex<()>,
    /// The last entry that it covers, as last written or read.
    covered: parking_lot::Mutex<Option<LogId>>,
}

impl SnapshotFile {
    pub(super) fn new(data_dir: &Path) -> Self {
        Self { path: data_dir.join(FILE), writing: Mutex::new(()), covered: parking_lot::Mutex::default() }
    }

    /// The last entry that the file covers, durably.
    pub(super) fn covered(&self) -> Option<LogId> {
        *self.covered.lock()
    }

    fn set_covered(&self, meta: &SnapshotMetaOf<TypeConfig>) {
        let mut covered = self.covered.lock();
        // A reader may have read the previous file while it was being replaced.
        *covered = [*covered, meta.last_log_id.map(LogId::from)].into_iter().flatten().max_by_key(|id| id.index);
    }

    /// Makes this the newest snapshot, durable when it returns. Returns false if the existing one is as new, and keeps
    /// that. Does not read the existing file, which may have rotted since.
    pub(super) async fn save(&self, meta: &SnapshotMetaOf<TypeConfig>, manifest: &Bytes) -> io::Result<bool> {
        let _writing = self.writing.lock().await;
        if self.covered().map(|id| id.index) >= meta.last_log_id.map(|id| id.index) {
            return Ok(false);
        }
        self.write(meta, manifest).await.map(|()| true)
    }

    /// Replaces a file that cannot be read, unless it is newer.
    pub(super) async fn replace(&self, meta: &SnapshotMetaOf<TypeConfig>, manifest: &Bytes) -> io::Result<bool> {
        let _writing = self.writing.lock().await;
        if self.covered().map(|id| id.index) > meta.last_log_id.map(|id| id.index) {
            return Ok(false);
        }
        self.write(meta, manifest).await.map(|()| true)
    }

    async fn write(&self, meta: &SnapshotMetaOf<TypeConfig>, manifest: &Bytes) -> io::Result<()> {
        let header = v1::SnapshotHeader {
            envelope: None,
            vote: None,
            meta: Some(wire::snapshot_meta(meta)),
            length: manifest.len() as u64,
            // One checksum covers the whole file.
            checksum: 0,
        };
        let header = Bytes::from([&FILE_MAGIC[..], &header.encode_length_delimited_to_vec()].concat());
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&header), manifest);
        let checksum = Bytes::copy_from_slice(&checksum.to_le_bytes());
        disk::replace_file_with(&self.path, vec![header, manifest.clone(), checksum]).await?;
        self.set_covered(meta);
        Ok(())
    }

    /// The newest snapshot, if there is any.
    pub(super) async fn load(&self) -> io::Result<Option<SnapshotOf<TypeConfig, Bytes>>> {
        if !disk::exists(&self.path).await? {
            return Ok(None);
        }
        let damaged = |cause: String| {
            let cause = format!("{} is damaged ({cause})", self.path.display());
            io::Error::new(io::ErrorKind::InvalidData, cause)
        };
        let mut contents = disk::read_file(&self.path, MAX_MANIFEST_BYTES).await?;
        refuse_newer(&self.path, &contents, FILE_MAGIC)?;
        if !contents.starts_with(FILE_MAGIC) {
            return Err(damaged("it is not a snapshot of this version".to_owned()));
        }
        let mut checksum = contents.split_off(contents.len() - CHECKSUM_BYTES.min(contents.len()));
        if checksum.len() < CHECKSUM_BYTES || checksum.get_u32_le() != crc32c::crc32c(&contents) {
            return Err(damaged("its checksum is wrong".to_owned()));
        }
        contents.advance(FILE_MAGIC.len());
        let header =
            v1::SnapshotHeader::decode_length_delimited(&mut contents).map_err(|error| damaged(error.to_string()))?;
        if header.length != contents.len() as u64 {
            return Err(damaged("its manifest has another length than its header says".to_owned()));
        }
        let meta = header.meta.ok_or_else(|| damaged("it names no log id".to_owned()))?;
        let meta = wire::read_snapshot_meta(&meta).map_err(|error| damaged(error.to_string()))?;
        self.set_covered(&meta);
        Ok(Some(Snapshot { meta, snapshot: contents }))
    }

    /// What is wrong with the file, if it is missing or damaged.
    pub(super) async fn damage(&self) -> Option<String> {
        match self.load().await {
            Ok(Some(_)) => None,
            Ok(None) => Some(format!("{} is missing", self.path.display())),
            Err(error) => (error.kind() == io::ErrorKind::InvalidData).then(|| error.to_string()),
        }
    }
}

#[cfg(test)]
#[path = "snapshot_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "snapshot_golden_tests.rs"]
mod golden_tests;
