//! Restores from one destination.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use seawall_destination::{Destination, DestinationError};
use seawall_host::time::Instant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{ObjectName, log_prefix};
use seawall_proto::position::Position;

use super::source::{ByteStream, Listing, PartRead, RestoreSource, SearchScope, SourceError, SourceObject};
use crate::backup::{Backup, Listed, Records};

/// The length of one ranged read where an object is streamed, in bytes.
const RANGE_BYTES: u64 = 4 << 20;

/// Concurrent ranged reads of such an object.
const RANGES_AT_ONCE: usize = 4;

/// A restore that follows a database lists all of its objects this often. In between, it only looks for the next one,
/// and for the next record. That costs two requests, however many objects there are.
const ALL_LISTED_EVERY: Duration = Duration::from_secs(60);

/// A database at a destination.
#[derive(Clone)]
pub struct DestinationSource {
    destination: Arc<dyn Destination>,
    database: DatabaseName,
    origin: Arc<str>,
    all_listed: Arc<Mutex<Option<AllListed>>>,
}

/// When a restore that follows the database last listed all objects, and what it found.
type AllListed = (Instant, Arc<Backup>);

impl DestinationSource {
    /// The objects of `database` below the root of `destination`.
    pub fn new(destination: Arc<dyn Destination>, database: DatabaseName) -> Self {
        let origin = Arc::from(format!("{}/{database}", destination.url().trim_end_matches('/')));
        Self { destination, database, origin, all_listed: Arc::default() }
    }

    /// One of its segments, to be read from here.
    pub(crate) fn object(&self, segment: &Listed<ObjectName>) -> SourceObject {
        SourceObject::listed(&self.origin, segment.name, segment.size)
    }
}

impl RestoreSource for DestinationSource {
    fn describe(&self) -> &str {
        &self.origin
    }

    fn list(&self, _breadth: SearchScope) -> BoxFuture<'_, Result<Listing, SourceError>> {
        async move {
            let backup = Backup::read(&*self.destination, &self.database).await;
            Ok(self.listing(&backup.map_err(|error| self.unusable(&error))?))
        }
        .boxed()
    }

    fn list_after(&self, reached: Position) -> BoxFuture<'_, Result<Listing, SourceError>> {
        async move { self.follow(reached).await.map_err(|error| self.unusable(&error)) }.boxed()
    }

    fn read(&self, object: &SourceObject) -> ByteStream {
        let (this, object) = (self.clone(), object.clone());
        // In order: the listed size may be wrong, and the first range beyond the end shows that.
        let ranges = (0..object.size.div_ceil(RANGE_BYTES)).map(move |range| {
            let start = range * RANGE_BYTES;
            this.range(&object, start, RANGE_BYTES.min(object.size - start))
        });
        stream::iter(ranges).buffered(RANGES_AT_ONCE).boxed()
    }

    fn read_part(&self, object: &SourceObject, offset: u64, length: u64) -> Option<PartRead> {
        Some(self.range(object, offset, length))
    }
}

impl DestinationSource {
    fn listing(&self, backup: &Backup) -> Listing {
        let key = self.destination.name_key(&self.database).map(|key| key.0.into());
        Listing { key, ..Listing::of(backup, |segment| self.object(segment)) }
    }

    /// What follows `reached`.
    async fn follow(&self, reached: Position) -> Result<Listing, DestinationError> {
        let (destination, database) = (&*self.destination, &self.database);
        let known = self.all_listed.lock().clone();
        if let Some((_, known)) =
            known.filter(|(at, _)| at.elapsed() < ALL_LISTED_EVERY && !destination.is_listing_free())
            && let Some(highest) = &known.highest
        {
            let listed = destination.list(&format!("{database}/{}", log_prefix(reached.txid.next()))).await?;
            let mut next = Backup::of(database, &listed);
            // A generation may begin with a snapshot, and that has another prefix.
            let has_begun = known
                .timeline
                .spans()
                .last()
                .is_some_and(|span| known.segments.iter().any(|it| it.name.start == span.start));
            if has_begun && !(Records { destination, database }).has_after(highest.number).await? {
                next.timeline = known.timeline.clone();
                return Ok(self.listing(&next));
            }
        }
        let backup = Arc::new(Backup::read(destination, database).await?);
        *self.all_listed.lock() = Some((Instant::now(), Arc::clone(&backup)));
        Ok(self.listing(&backup))
    }

    fn unusable(&self, error: &DestinationError) -> SourceError {
        let (origin, cause) = (self.origin.to_string(), error.to_string());
        match error {
            DestinationError::Locked { .. } => SourceError::Locked { origin, cause },
            _ => SourceError::Unusable { origin, cause },
        }
    }

    fn range(&self, object: &SourceObject, offset: u64, length: u64) -> PartRead {
        let destination = Arc::clone(&self.destination);
        let name = format!("{}/{}", self.database, object.name);
        let (origin, shown, size) = (Arc::clone(&self.origin), object.name, object.size);
        async move {
            let error =
                |cause: String| SourceError::Object { origin: origin.to_string(), object: shown.to_string(), cause };
            let bytes = destination.read(&name, offset, length).await.map_err(|cause| error(cause.to_string()))?;
            if bytes.len() as u64 == length {
                Ok(bytes)
            } else {
                Err(error(format!("it ends after {} of {size} bytes", offset + bytes.len() as u64)))
            }
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::object_name::Level::{Log, Snapshot};

    use super::*;
    use crate::backup::testing::{Store, ancestry, generation, name};

    /// A follower that has seen txid 40 of generation 10, which has started with record 2.
    async fn following() -> (Arc<Store>, DestinationSource, Position) {
        let store = Store::new();
        let first = name(Log, 1, 40, store.start(generation(10)).await);
        store.put(first).await;
        let source = DestinationSource::new(Arc::clone(&store) as _, store.database.clone());
        source.list_after(first.position()).await.unwrap();
        store.listed.lock().clear();
        (store, source, first.position())
    }

    #[tokio::test]
    async fn a_follower_lists_only_what_may_come_next() {
        let (store, source, reached) = following().await;
        assert_eq!(source.list_after(reached).await.unwrap().newest, None);
        store.put(name(Log, 41, 42, 2)).await;
        assert_eq!(source.list_after(reached).await.unwrap().newest.unwrap().ancestry, ancestry(&[(10, 42)]));
        assert_eq!(*store.listed.lock(), ["app/@0/0000000000000029-"; 2]);
    }

    #[tokio::test]
    async fn a_follower_notices_a_deploy_at_once_even_if_that_begins_with_a_snapshot() {
        let (store, source, reached) = following().await;
        let start = store.start(generation(20)).await;
        store.put(name(Log, 41, 45, 2)).await;
        let listing = source.list_after(reached).await.unwrap();
        assert_eq!((listing.newest_txid(), listing.left_behind.len()), (reached.txid, 1));
        store.put(name(Snapshot, 1, 41, start)).await;
        let newest = source.list_after(reached).await.unwrap().newest.unwrap();
        assert_eq!(newest.ancestry, ancestry(&[(10, 40), (20, 41)]));
    }
}
