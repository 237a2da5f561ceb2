//! A source for tests, with its objects in memory.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use seawall_history::{Place, State};
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::Position;

use super::source::{ByteStream, Listing, PartRead, RestoreSource, SearchScope, SourceError, SourceObject};
use crate::backup::{Listed, testing};

const ORIGIN: &str = "memory";
/// The length of the pieces of a stream, in bytes. They end in the middle of pages.
const PIECE_BYTES: usize = 700;

/// Objects in memory, and what goes wrong with them. There are no records, so each start stands for a generation.
#[derive(Clone, Default)]
pub(super) struct MemorySource {
    /// Objects that every listing finds.
    pub(super) objects: Vec<(ObjectName, Bytes)>,
    /// Objects that only a wide listing finds.
    pub(super) wide: Vec<(ObjectName, Bytes)>,
    pub(super) head: Option<Position>,
    /// The head at the time of a wide listing, if it has changed.
    pub(super) wide_head: Option<Position>,
    /// Objects that are listed, but do not exist.
    pub(super) missing: Vec<ObjectName>,
    /// The source goes away when these objects are read, at these bytes.
    pub(super) fails_at: Vec<(ObjectName, usize)>,
    /// Whether it reads parts of objects, and not only streams.
    pub(super) reads_parts: bool,
    pub(super) reads: Arc<Mutex<Reads>>,
}

/// What a source was asked to read.
#[derive(Default)]
pub(super) struct Reads {
    /// The number of objects that were streamed.
    pub(super) streams: usize,
    /// The most parts that were read at the same time.
    pub(super) most_parts: usize,
    parts: usize,
}

impl MemorySource {
    /// A source of these objects, with which nothing goes wrong.
    pub(super) fn of(objects: impl IntoIterator<Item = (ObjectName, Bytes)>) -> Self {
        Self { objects: objects.into_iter().collect(), ..Self::default() }
    }

    /// The objects that a listing finds. If several have the same name, each is on another server.
    pub(super) fn listed(&self, scope: SearchScope) -> Vec<SourceObject> {
        let mut listed: Vec<SourceObject> = Vec::new();
        for (name, bytes) in self.objects.iter().chain(self.wide.iter().filter(|_| scope == SearchScope::Wide)) {
            let route = listed.iter().filter(|other| other.name == *name).count() as u32;
            listed.push(SourceObject { route, ..SourceObject::listed(&Arc::from(ORIGIN), *name, bytes.len() as u64) });
        }
        listed
    }

    /// The bytes of an object as far as they can be read, and why the rest cannot.
    fn content(&self, object: &SourceObject) -> (Bytes, Option<SourceError>) {
        let mut namesakes = self.objects.iter().chain(&self.wide).filter(|(name, _)| *name == object.name);
        let (name, bytes) = namesakes.nth(object.route as usize).unwrap();
        let origin = ORIGIN.to_owned();
        if self.missing.contains(name) {
            let (object, cause) = (name.to_string(), "it does not exist".to_owned());
            return (Bytes::new(), Some(SourceError::Object { origin, object, cause }));
        }
        match self.fails_at.iter().find(|(failing, _)| failing == name) {
            Some((_, at)) => (bytes.slice(..*at), Some(SourceError::Unusable { origin, cause: "gone".to_owned() })),
            None => (bytes.clone(), None),
        }
    }
}

impl RestoreSource for MemorySource {
    fn describe(&self) -> &str {
        ORIGIN
    }

    fn list(&self, scope: SearchScope) -> BoxFuture<'_, Result<Listing, SourceError>> {
        let head = self.wide_head.filter(|_| scope == SearchScope::Wide).or(self.head);
        let mut objects = self.listed(scope);
        let backup = testing::backup(objects.iter().map(|it| Listed { name: it.name, size: it.size, modified: None }));
        let listing = Listing::of(&backup, |it| SourceObject::listed(&Arc::from(ORIGIN), it.name, it.size));
        objects.retain(|it| backup.timeline.place(&it.name) == Place::History);
        let newest = head.zip(listing.newest.as_ref()).map(|(head, listed)| State {
            ancestry: listed.ancestry.until(listed.generation(), head.txid),
            checksum: Some(head.checksum),
        });
        async move { Ok(Listing { objects, head, newest: newest.or(listing.newest), ..listing }) }.boxed()
    }

    fn read(&self, object: &SourceObject) -> ByteStream {
        self.reads.lock().streams += 1;
        let (bytes, failure) = self.content(object);
        let pieces = bytes.chunks(PIECE_BYTES).map(|piece| Ok(bytes.slice_ref(piece)));
        stream::iter(pieces.chain(failure.map(Err)).collect::<Vec<_>>()).boxed()
    }

    fn read_part(&self, object: &SourceObject, offset: u64, length: u64) -> Option<PartRead> {
        let (bytes, failure) = self.reads_parts.then(|| self.content(object))?;
        let (range, reads) = (offset as usize..(offset + length) as usize, Arc::clone(&self.reads));
        let read = async move {
            {
                let mut reads = reads.lock();
                reads.parts += 1;
                reads.most_parts = reads.most_parts.max(reads.parts);
            }
            // Later parts are often there first.
            for _ in 0..offset % 5 {
                tokio::task::yield_now().await;
            }
            reads.lock().parts -= 1;
            failure.filter(|_| range.end > bytes.len()).map_or_else(|| Ok(bytes.slice(range)), Err)
        };
        Some(read.boxed())
    }
}
