//! Creates the objects of an import, so that nothing can be restored before everything can.

use std::collections::{BTreeSet, VecDeque};
use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt;
use seawall_destination::{Creation, Destination, DestinationError};
use seawall_history::GenerationId;
use seawall_host::task::{self, JoinHandle};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{PageSize, Position, Txid};
use seawall_proto::segment::{SegmentHeader, SegmentKind, concat};
use seawall_server::fanout::start_import;
use seawall_server::restore::Progress;

use super::ImportError;
use super::content::{Content, SegmentEnd};
use super::target::Target;

/// How many objects are created at a time.
const CREATIONS_AT_ONCE: usize = 8;
/// Single transactions are merged into objects of up to about this length, in bytes.
const JOINED_BYTES: usize = 4 << 20;

/// An object that is made from one file.
pub(super) struct Object {
    /// Its start is 0: see [`Writer::path`].
    name: ObjectName,
    header: SegmentHeader,
    end: SegmentEnd,
    content: Content,
}

impl Object {
    /// One that leads from the state `before` to the transaction `last`; a snapshot if that is the empty database.
    pub(super) fn new(before: Position, last: Txid, page_size: PageSize, end: SegmentEnd, content: Content) -> Self {
        let Position { txid, checksum: checksum_before } = before;
        let first = txid.next();
        let (level, kind) = match txid {
            Txid::NONE => (Level::Snapshot, SegmentKind::Squashed),
            _ if first == last => (Level::Log, SegmentKind::Log),
            _ => (Level::One, SegmentKind::Squashed),
        };
        let name = ObjectName { level, first, last, start: 0, checksum_after: end.checksum };
        let header = SegmentHeader { page_size, first, last, checksum_before, kind };
        Self { name, header, end, content }
    }
}

/// Single transactions that become one object.
#[derive(Default)]
struct Joined {
    segments: Vec<Vec<Bytes>>,
    ends: Option<(ObjectName, PageSize)>,
    bytes: usize,
}

/// Creates the objects of one import.
pub(super) struct Writer {
    destination: Arc<dyn Destination>,
    database: DatabaseName,
    target: Target,
    /// The number of its start at the destination. An import that has nothing to add writes none.
    start: Option<u64>,
    joined: Joined,
    creations: VecDeque<JoinHandle<Result<Creation, DestinationError>>>,
    snapshots: Vec<Object>,
    /// The states that have a snapshot, here or already at the destination.
    snapshots_of: BTreeSet<Txid>,
    created: u64,
}

impl Writer {
    pub(super) fn new(destination: Arc<dyn Destination>, database: DatabaseName, target: Target) -> Self {
        Self {
            destination,
            database,
            target,
            start: None,
            joined: Joined::default(),
            creations: VecDeque::new(),
            snapshots: Vec::new(),
            snapshots_of: BTreeSet::new(),
            created: 0,
        }
    }

    /// The generation that it writes.
    pub(super) fn generation(&self) -> GenerationId {
        self.target.generation
    }

    /// Makes sure that the destination will have an object. Snapshots wait for [`Writer::finish`].
    pub(super) async fn write(&mut self, object: Object) -> Result<(), ImportError> {
        if let Some(txid) = self.target.contradicts(&object.name) {
            let (database, destination) = (self.database.clone(), self.destination.url().to_owned());
            return Err(ImportError::Contradiction { database, destination, txid });
        }
        if object.name.level == Level::Snapshot {
            self.snapshots_of.insert(object.name.last);
        }
        if self.target.has(&object.name) {
            return Ok(());
        }
        let Object { name, header, end, ref content } = object;
        if name.level == Level::Snapshot {
            self.snapshots.push(object);
            return Ok(());
        }
        let segment = content.segment(header, end);
        let (destination, path) = (Arc::clone(&self.destination), self.path(name).await?);
        if !content.is_kept() {
            let size_hint = Some(content.len());
            return self.create(async move { destination.create_streaming(&path, size_hint, segment).await }).await;
        }
        let parts: Vec<Bytes> = segment.try_collect().await?;
        if name.level != Level::Log {
            return self.create(async move { destination.create(&path, parts).await }).await;
        }
        let continues = |(last, page_size): &(ObjectName, PageSize)| {
            last.last.next() == name.first && *page_size == header.page_size
        };
        if self.joined.bytes >= JOINED_BYTES || !self.joined.ends.as_ref().is_some_and(continues) {
            self.join().await?;
        }
        let first = self.joined.ends.map_or(name.first, |(joined, _)| joined.first);
        self.joined.ends = Some((ObjectName { first, ..name }, header.page_size));
        self.joined.bytes += parts.iter().map(Bytes::len).sum::<usize>();
        self.joined.segments.push(parts);
        Ok(())
    }

    /// Whether the destination has, or will have, a snapshot of this state.
    pub(super) fn has_snapshot(&self, txid: Txid) -> bool {
        self.snapshots_of.contains(&txid)
    }

    /// Creates the remaining objects; returns how many objects were created in all.
    ///
    /// The newest snapshot is created first, so that the newest state is available as soon as any is.
    pub(super) async fn finish(mut self, progress: &dyn Progress) -> Result<u64, ImportError> {
        self.join().await?;
        self.wait_for_creations(0).await?;
        progress.planned(self.snapshots.iter().map(|snapshot| snapshot.content.len()).sum());
        for snapshot in std::mem::take(&mut self.snapshots).into_iter().rev() {
            let Object { name, header, end, content } = snapshot;
            let (destination, path) = (Arc::clone(&self.destination), self.path(name).await?);
            let segment = content.segment(header, end);
            let size_hint = Some(u64::from(end.page_count) * u64::from(header.page_size.bytes()));
            self.create(async move { destination.create_streaming(&path, size_hint, segment).await }).await?;
            self.wait_for_creations(0).await?;
            progress.read(content.len());
        }
        if self.start.is_some() {
            // A cluster that has taken over meanwhile may have gone on without some of the objects.
            self.hold_start().await?;
        }
        Ok(self.created)
    }

    /// Merges the collected transactions into one object.
    async fn join(&mut self) -> Result<(), ImportError> {
        let Joined { segments, ends, .. } = std::mem::take(&mut self.joined);
        let Some((name, _)) = ends else { return Ok(()) };
        let (parts, _) = task::blocking(move || concat(segments)).await??;
        let (destination, path) = (Arc::clone(&self.destination), self.path(name).await?);
        self.create(async move { destination.create(&path, parts).await }).await
    }

    async fn create(
        &mut self,
        creation: impl Future<Output = Result<Creation, DestinationError>> + Send + 'static,
    ) -> Result<(), ImportError> {
        self.wait_for_creations(CREATIONS_AT_ONCE - 1).await?;
        self.creations.push_back(task::spawn(creation));
        Ok(())
    }

    /// Where the object with this `name` goes. The import starts at the destination before its first object.
    async fn path(&mut self, name: ObjectName) -> Result<String, ImportError> {
        let start = match self.start {
            Some(start) => start,
            None => self.hold_start().await?,
        };
        self.start = Some(start);
        Ok(format!("{}/{}", self.database, ObjectName { start, ..name }))
    }

    /// Makes sure that the highest record is a start of this import, and returns its number.
    async fn hold_start(&self) -> Result<u64, ImportError> {
        let start = start_import(&*self.destination, &self.database, self.target.generation, &self.target.holder);
        start.await?.ok_or_else(|| ImportError::Occupied {
            database: self.database.clone(),
            destination: self.destination.url().to_owned(),
        })
    }

    /// Waits until no more than `most` objects are being created.
    async fn wait_for_creations(&mut self, most: usize) -> Result<(), ImportError> {
        while self.creations.len() > most
            && let Some(creation) = self.creations.pop_front()
        {
            if creation.await?? == Creation::Created {
                self.created += 1;
            }
        }
        Ok(())
    }
}
