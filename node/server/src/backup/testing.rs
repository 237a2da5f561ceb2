//! Backups for tests.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use seawall_destination::{ByteStream, Creation, Destination, DestinationError, FileDestination, ListedObject};
use seawall_history::{Ancestry, Generation, GenerationId, Record, RecordKind, Span, Starter, Takeover, Timeline};
use seawall_proto::checksum::Checksum;
use seawall_proto::cluster_uuid::begun_by;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::Txid;

use super::{Backup, Listed, Records};

/// A name whose checksum is its last txid.
pub(crate) fn name(level: Level, first: u64, last: u64, start: u64) -> ObjectName {
    ObjectName { level, first: Txid(first), last: Txid(last), start, checksum_after: Checksum(last) }
}

/// An ancestry of generations and txids, given as numbers.
pub(crate) fn ancestry(generations: &[(u64, u64)]) -> Ancestry {
    Ancestry::new(generations.iter().map(|(generation, txid)| (GenerationId(*generation), Txid(*txid))))
}

/// A generation in a cluster of its own.
pub(crate) fn generation(id: u64) -> Generation {
    Generation { id: GenerationId(id), cluster: begun_by(id, [7; 6]), index: 1, takeover: Takeover::Auto }
}

/// A backup without records, so that each start stands for a generation.
pub(crate) fn backup(segments: impl IntoIterator<Item = Listed<ObjectName>>) -> Backup {
    Backup { segments: segments.into_iter().collect(), ..Backup::default() }.with(None)
}

/// The same, of segments with 10 bytes each and without times.
pub(crate) fn backup_of(names: &[ObjectName]) -> Backup {
    backup(names.iter().map(|name| Listed { name: *name, size: 10, modified: None }))
}

/// A directory with one database, which behaves like a bucket: listings are not free, and may lag.
pub(crate) struct Store {
    files: FileDestination,
    pub(crate) database: DatabaseName,
    /// The prefixes that were listed.
    pub(crate) listed: Mutex<Vec<String>>,
    /// The objects that listings do not show yet.
    pub(crate) unlisted: Mutex<Vec<String>>,
    _directory: tempfile::TempDir,
}

impl Store {
    /// An empty one.
    pub(crate) fn new() -> Arc<Self> {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let (files, database) = (FileDestination::new(directory.path()), "app".parse().unwrap());
        Arc::new(Self { files, database, listed: Mutex::default(), unlisted: Mutex::default(), _directory: directory })
    }

    pub(crate) fn records(&self) -> Records<'_> {
        Records { destination: self, database: &self.database }
    }

    pub(crate) async fn backup(&self) -> Backup {
        Backup::read(self, &self.database).await.unwrap()
    }

    /// Stores an object that is no segment, under the name of one.
    pub(crate) async fn put(&self, name: ObjectName) {
        self.create(&format!("{}/{name}", self.database), vec![Bytes::from_static(b"pages")]).await.unwrap();
    }

    /// Writes a take and a start of `generation`, which continues the newest state. Returns the number of the start.
    pub(crate) async fn start(&self, generation: Generation) -> u64 {
        let backup = self.backup().await;
        let start = backup.last_number() + 2;
        let span = Span { start, generation: generation.id, last: None, holder: format!("host{}", generation.id.0) };
        let ancestry = backup.newest().unwrap_or_default().ancestry;
        let starter = Starter { ancestry, cluster: generation.cluster, ..Starter::default() };
        let timeline = backup.timeline.clone().started(span, starter, &backup.names());
        self.write(start - 1, RecordKind::Take, generation, backup.timeline).await;
        self.write(start, RecordKind::Start, generation, timeline).await;
        start
    }

    /// Writes a record, whatever the others say.
    pub(crate) async fn write(&self, number: u64, kind: RecordKind, generation: Generation, timeline: Timeline) {
        let record = Record { kind, generation, settled: None, timeline, holder: String::new(), time_ms: 0 };
        self.records().create(number, &record).await.unwrap();
    }
}

#[tonic::async_trait]
impl Destination for Store {
    fn url(&self) -> &str {
        self.files.url()
    }

    async fn probe(&self) -> Result<(), DestinationError> {
        self.files.probe().await
    }

    fn creates_conditionally(&self) -> bool {
        self.files.creates_conditionally()
    }

    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<Creation, DestinationError> {
        self.files.create(name, parts).await
    }

    async fn create_streaming(
        &self,
        name: &str,
        size_hint: Option<u64>,
        content: ByteStream,
    ) -> Result<Creation, DestinationError> {
        self.files.create_streaming(name, size_hint, content).await
    }

    async fn read(&self, name: &str, offset: u64, length: u64) -> Result<Bytes, DestinationError> {
        self.files.read(name, offset, length).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, DestinationError> {
        self.listed.lock().push(prefix.to_owned());
        let mut objects = self.files.list(prefix).await?;
        objects.retain(|object| !self.unlisted.lock().contains(&object.name));
        Ok(objects)
    }

    async fn delete(&self, name: &str) -> Result<(), DestinationError> {
        self.files.delete(name).await
    }
}
