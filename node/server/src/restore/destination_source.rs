//! Restores from one destination.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use prost::Message;
use seawall_destination::{Destination, DestinationError, ListedObject};
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::handover::Handover;
use seawall_proto::object_name::{ObjectName, lineage_of_origin, log_prefix, origin_name};
use seawall_proto::position::{Lineage, Position};
use seawall_proto::v1;
use seawall_replica::state::MAX_LABEL_BYTES;

use super::ancestry::{Origins, bridge_gaps, find_parents, find_survivors};
use super::source::{ByteStream, Listing, PartRead, RestoreSource, SearchScope, SourceError, SourceObject};

/// The length of one ranged read where an object is streamed, in bytes.
const RANGE_BYTES: u64 = 4 << 20;

/// Concurrent ranged reads of such an object.
const RANGES_AT_ONCE: usize = 4;

/// Size limit of an origin, in bytes.
const MAX_ORIGIN_BYTES: u64 = 16 << 10;

/// Concurrent reads of origins.
const ORIGINS_AT_ONCE: usize = 32;

/// How often to try to read an origin, and how long to wait in between. Without it, its lineage looks like another
/// cluster's, and the restore would ask which one to take.
const ORIGIN_ATTEMPTS: u32 = 3;
const ORIGIN_PAUSE: Duration = Duration::from_millis(300);

/// A restore that follows a database lists all of its objects this often. In between, it only looks for the next one,
/// which costs a single request, however many objects there are.
const ALL_LISTED_EVERY: Duration = Duration::from_secs(60);

/// A database at a destination.
#[derive(Clone)]
pub struct DestinationSource {
    destination: Arc<dyn Destination>,
    database: DatabaseName,
    origin: Arc<str>,
    /// When a restore that follows the database last listed all objects.
    all_listed: Arc<Mutex<Option<Instant>>>,
    /// The origins that have been read. They never change.
    origins: Arc<Mutex<Origins>>,
}

impl DestinationSource {
    /// The objects of `database` below the root of `destination`.
    pub fn new(destination: Arc<dyn Destination>, database: DatabaseName) -> Self {
        let origin = Arc::from(format!("{}/{database}", destination.url().trim_end_matches('/')));
        Self { destination, database, origin, all_listed: Arc::default(), origins: Arc::default() }
    }
}

/// The segments of `database` at `destination`, with their sizes.
///
/// # Errors
/// As [`Destination::list`].
pub(crate) async fn list_segments(
    destination: &dyn Destination,
    database: &DatabaseName,
) -> Result<Vec<(ObjectName, u64)>, DestinationError> {
    let segments = list_names(destination, database).await?.into_iter();
    Ok(segments.filter_map(|(name, size)| Some((name.parse().ok()?, size))).collect())
}

/// All objects of `database` at `destination`: their names below it, and their sizes.
pub(crate) async fn list_names(
    destination: &dyn Destination,
    database: &DatabaseName,
) -> Result<Vec<(String, u64)>, DestinationError> {
    // With the `@`, so that databases named below this one are not listed.
    Ok(below(database, destination.list(&format!("{database}/@")).await?))
}

/// The names of objects below `database`, and their sizes.
fn below(database: &DatabaseName, listed: Vec<ListedObject>) -> Vec<(String, u64)> {
    let prefix = format!("{database}/");
    let listed = listed.into_iter();
    listed.filter_map(|object| Some((object.name.strip_prefix(&prefix)?.to_owned(), object.size))).collect()
}

/// The segments, and the origins of their lineages. Those that are `known` are not read again. Origins that cannot be
/// read are left out; the order of those lineages then follows from when they began.
pub(crate) async fn list_all(
    destination: &dyn Destination,
    database: &DatabaseName,
    known: &Origins,
) -> Result<(Vec<(ObjectName, u64)>, Origins), DestinationError> {
    let (mut segments, mut lineages, mut handovers) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for (name, size) in list_names(destination, database).await? {
        if let Ok(name) = name.parse::<ObjectName>() {
            segments.push((name, size));
        } else {
            lineages.extend(lineage_of_origin(&name));
            handovers.extend(name.parse::<Handover>());
        }
    }
    // The last of each lineage remains.
    let handovers: &BTreeMap<Lineage, Handover> = &handovers.into_iter().map(|it| (it.lineage, it)).collect();
    let read = |lineage| async move {
        let mut origin = match known.get(&lineage) {
            Some(origin) => origin.clone(),
            None => origin_of(destination, database, lineage).await?,
        };
        if let Some(last) = handovers.get(&lineage).filter(|last| last.epoch.0 != origin.handover_epoch)
            && let Some(label) = label_of_handover(destination, database, *last).await
        {
            (origin.handover_epoch, origin.handover_label) = (last.epoch.0, label);
        }
        Some((lineage, origin))
    };
    // All of them, however many there are: a restore has to know which lineage continues which.
    let read: Vec<_> = stream::iter(lineages).map(read).buffer_unordered(ORIGINS_AT_ONCE).collect().await;
    let mut origins: Origins = read.into_iter().flatten().collect();
    find_parents(&mut origins, &segments);
    let mut ends = BTreeMap::new();
    for (name, _) in &segments {
        let end = ends.entry(name.lineage).or_insert(name.last);
        *end = name.last.max(*end);
    }
    bridge_gaps(&mut origins, &ends.keys().copied().collect(), &handovers.keys().copied().collect());
    find_survivors(&mut origins, &ends);
    Ok((segments, origins))
}

/// The label of the agent that `handover` leads to, safe to show in a terminal; `None` if it cannot be read.
pub(crate) async fn label_of_handover(
    destination: &dyn Destination,
    database: &DatabaseName,
    handover: Handover,
) -> Option<String> {
    let label = destination.read(&format!("{database}/{handover}"), 0, MAX_LABEL_BYTES as u64).await.ok()?;
    Some(String::from_utf8_lossy(&label).replace(char::is_control, " "))
}

/// The origin of a lineage; `None` if it cannot be read.
pub async fn origin_of(destination: &dyn Destination, database: &DatabaseName, lineage: Lineage) -> Option<v1::Origin> {
    let name = format!("{database}/{}", origin_name(lineage));
    let mut attempt = 1;
    loop {
        match destination.read(&name, 0, MAX_ORIGIN_BYTES).await {
            Ok(content) => return v1::Origin::decode(content).ok(),
            Err(DestinationError::Unavailable { .. }) if attempt < ORIGIN_ATTEMPTS => {
                time::sleep(ORIGIN_PAUSE * attempt).await;
                attempt += 1;
            }
            Err(_) => return None,
        }
    }
}

impl RestoreSource for DestinationSource {
    fn describe(&self) -> &str {
        &self.origin
    }

    fn list(&self, _breadth: SearchScope) -> BoxFuture<'_, Result<Listing, SourceError>> {
        async move { self.listing().await.map_err(|error| self.unusable(&error)) }.boxed()
    }

    fn list_after(&self, reached: Position) -> BoxFuture<'_, Result<Listing, SourceError>> {
        async move {
            let is_recent = self.all_listed.lock().is_some_and(|at| at.elapsed() < ALL_LISTED_EVERY);
            if !is_recent || self.destination.is_listing_free() {
                let listing = self.list(SearchScope::Narrow).await?;
                *self.all_listed.lock() = Some(Instant::now());
                return Ok(listing);
            }
            let next = log_prefix(reached.lineage, reached.txid.next());
            let listed = self.destination.list(&format!("{}/{next}", self.database)).await;
            let listed = listed.map_err(|error| self.unusable(&error))?;
            let segments = below(&self.database, listed).into_iter();
            let objects =
                segments.filter_map(|(name, size)| Some(SourceObject::listed(&self.origin, name.parse().ok()?, size)));
            Ok(Listing { objects: objects.collect(), ..Listing::default() })
        }
        .boxed()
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
    /// What [`RestoreSource::list`] returns, but with the destination's own errors.
    pub(crate) async fn listing(&self) -> Result<Listing, DestinationError> {
        let known = self.origins.lock().clone();
        let (segments, origins) = list_all(self.destination.as_ref(), &self.database, &known).await?;
        self.origins.lock().clone_from(&origins);
        let objects = segments.into_iter().map(|(name, size)| SourceObject::listed(&self.origin, name, size));
        let numbered = origins.iter().filter(|(_, origin)| origin.record > 0);
        let records = vec![numbered.map(|(lineage, origin)| (*lineage, origin.record)).collect()];
        Ok(Listing { objects: objects.collect(), origins, records, ..Listing::default() })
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
    use seawall_destination::FileDestination;
    use testkit::history::History;

    use super::super::fork::competing_lineages;
    use super::super::options::When;
    use super::*;

    /// Each deploy to an empty disk begins a lineage, and none of them is ever deleted.
    #[tokio::test]
    async fn many_lineages_that_continue_one_another_are_no_fork() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let destination: Arc<dyn Destination> = Arc::new(FileDestination::new(directory.path()));
        let mut parent = None;
        for number in 1..=120 {
            let lineage = Lineage::new(1_800_000_000_000 + number, 0);
            let history = History { lineage: lineage.0, ..History::random(2, 1) };
            let (name, bytes) = history.log(1, 2);
            destination.create(&format!("app/{name}"), vec![bytes]).await.unwrap();
            let origin = v1::Origin { parent, ..v1::Origin::default() }.encode_to_vec();
            destination.create(&format!("app/{}", origin_name(lineage)), vec![origin.into()]).await.unwrap();
            parent = Some(v1::State { lineage: lineage.0, txid: 2, ..v1::State::default() });
        }
        let source = DestinationSource::new(destination, "app".parse().unwrap());
        let listing = source.list(SearchScope::Narrow).await.unwrap();
        assert!(competing_lineages(&source, &listing, When::Newest).await.is_empty());
    }
}
