//! The service that `seawall restore` calls. It lists the objects that a database can be restored from, and sends their
//! content.

mod backups;
mod described;
mod hangs;
mod news;
mod pieces;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use seawall_host::probe::sometimes;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Incarnation, Position, Txid, show_txids};
use seawall_proto::segment::concat;
use seawall_proto::v1;
use seawall_replica::consensus::{ProposeError, Replica};
use seawall_replica::state::{DatabaseView, SegmentRecord};
use seawall_replica::store::image::ImageStore;
use tonic::{Request, Response, Status};

use self::described::Described;
use self::hangs::Hangs;
use self::pieces::{GROUP_BYTES, PieceStream, described, group, own_object, window};
use crate::fanout::Destinations;
use crate::restore::{
    DestinationSource, GenerationSummary, Listing, Named, RestoreSource, SourceObject, describe_object, merge,
    parse_name,
};
use crate::security::Caller;

/// The name under which a node offers its own image and log.
const NODE: &str = "node";

/// How long to wait for the leader, and for the log to be applied.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The same, if the caller accepts an answer without a leader.
const STALE_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// How long to wait for a new leader, if there is none.
const ELECTION_TIME: Duration = Duration::from_secs(3);

/// Records to read from the position log at a time.
const RECORDS_AT_ONCE: usize = 4096;

/// Objects in one answer: as many as fit into a message.
const MAX_OBJECTS: usize = 40_000;

/// The restore service of a node.
pub struct RestoreService {
    replica: Replica,
    images: ImageStore,
    destinations: Destinations,
    described: Described,
    hangs: Mutex<Hangs>,
}

impl RestoreService {
    /// The service, ready to be added to a server's routes.
    pub fn new(
        replica: Replica,
        images: ImageStore,
        destinations: Destinations,
    ) -> v1::restore_server::RestoreServer<Self> {
        let described = Described::new(replica.clone());
        let service = Self { replica, images, destinations, described, hangs: Mutex::default() };
        v1::restore_server::RestoreServer::new(service).max_encoding_message_size(seawall_proto::MAX_MESSAGE_BYTES)
    }

    /// Waits until this node has applied everything that was acknowledged. Returns true if that was impossible, and the
    /// caller accepts an older state.
    async fn catch_up(&self, allow_stale: bool) -> Result<bool, Status> {
        let limit = if allow_stale { STALE_READ_TIMEOUT } else { READ_TIMEOUT };
        let caught_up = match self.replica.read_index(limit).await {
            Ok(index) if self.replica.wait_applied(index, limit).await => Ok(()),
            Ok(index) => Err(format!("this node has not applied the log up to {index} within {limit:?}")),
            Err(ProposeError::NotLeader { .. }) => {
                Err("the newest state cannot be read: there is no leader".to_owned())
            }
            Err(ProposeError::Unknown(cause)) => Err(format!("the newest state cannot be read: {cause}")),
        };
        match caught_up {
            Ok(()) => Ok(false),
            Err(_) if allow_stale => {
                sometimes("stale restore served");
                Ok(true)
            }
            // Otherwise, a restore from several sources would settle for the older state at a destination.
            Err(_) if self.replica.catch_up(ELECTION_TIME).await => Ok(false),
            Err(cause) => Err(Status::unavailable(cause)),
        }
    }

    /// Everything that can be restored from. The destinations are listed if the caller wants a `wide` search, and if
    /// the cluster may lack the newest state. `known` is as in [`Self::image_object`].
    async fn description(
        &self,
        name: &DatabaseName,
        wide: bool,
        known: Option<Position>,
        stale: bool,
    ) -> Result<v1::DescribeResponse, Status> {
        let (cluster, before) = (self.replica.cluster_uuid(), self.replica.database(name));
        let may_lack = before.as_ref().is_some_and(|view| !view.has_newest_state(&cluster));
        let (mut listings, mut unreachable) = (Vec::new(), BTreeMap::new());
        if wide || may_lack {
            let destinations = self.destinations.list();
            let listed = destinations.iter().map(async |named| (named, self.list(named, name, before.as_ref()).await));
            for (named, listed) in futures::future::join_all(listed).await {
                match listed {
                    Ok(listing) => listings.push(Named { name: format!("destination {}", named.name), listing }),
                    Err(cause) => _ = unreachable.insert(named.name.clone(), cause),
                }
            }
        }
        let image = self.image_object(name, known).await;
        // After the destinations and the image, so that they have nothing that the cluster has committed since.
        if let Some(view) = self.replica.database(name).filter(|view| view.head.txid > 0) {
            let objects = self.own_objects(name, &view, wide, image);
            let listing = Listing { objects, head_is_stale: stale, ..own_listing(&view, &cluster) };
            listings.insert(0, Named { name: "the cluster".to_owned(), listing });
        }
        let merged = merge(listings).map_err(Status::failed_precondition)?;
        Ok(v1::DescribeResponse { unreachable: unreachable.into_iter().collect(), stale, ..response(merged) })
    }

    /// This node's image of a database. If the caller already has the state `known`, only the changes since then.
    async fn image_object(&self, name: &DatabaseName, known: Option<Position>) -> Option<SourceObject> {
        let incarnation = Incarnation(self.replica.database(name)?.head.incarnation);
        let image = self.images.get(name, incarnation)?;
        let pin = self.replica.pin(name, "restore", image.status().durable.next());
        let reader = image.reader(image.status().reading_limit()).await.ok()?;
        let manifest = reader.manifest();
        let (last, checksum_after) = (manifest.position.txid, manifest.position.checksum);
        let known = known.filter(|it| it.txid < last && self.is_state(name, incarnation, *it));
        let size = u64::from(manifest.page_size.bytes()) * u64::from(manifest.page_count);
        let changed = known.map(|known| self.records(name, incarnation, known.txid, last));
        let changed = changed.map_or(u64::MAX, |records| records.iter().map(|record| record.bytes).sum());
        let level = if known.is_some() { Level::One } else { Level::Snapshot };
        let first = known.unwrap_or_default().txid.next();
        let object = ObjectName { level, first, last, start: 0, checksum_after };
        let object = (last > Txid::NONE).then(|| own_object(object, size.min(changed), manifest.commit_time_ms));
        pin.advance(last.next());
        self.described.keep(name, reader, pin);
        object
    }

    /// The objects that this node itself has of a database: its `image`, and the log from there on.
    fn own_objects(
        &self,
        name: &DatabaseName,
        view: &DatabaseView,
        wide: bool,
        image: Option<SourceObject>,
    ) -> Vec<SourceObject> {
        let incarnation = Incarnation(view.head.incarnation);
        let mut after = image.as_ref().map_or(Txid::NONE, |image| image.name.last);
        let mut objects = Vec::from_iter(image);
        if wide {
            // Folded transactions may not be at the destinations yet, and a restore of an older state may need them.
            let uploaded = view.destinations.values();
            let uploaded = uploaded.map(|progress| Txid(progress.watermark)).min().unwrap_or(Txid::NONE);
            after = after.min(uploaded);
        }
        let records = self.records(name, incarnation, after, Txid(view.head.txid));
        objects.extend(group(&records).into_iter().map(described));
        objects
    }

    /// The records of the position log after `after`, up to the one that contains `until`.
    fn records(
        &self,
        name: &DatabaseName,
        incarnation: Incarnation,
        mut after: Txid,
        until: Txid,
    ) -> Vec<SegmentRecord> {
        let mut records = Vec::new();
        while after < until {
            let some = self.replica.segments(name, incarnation, after, RECORDS_AT_ONCE);
            let Some(last) = some.last().map(|record| record.last).filter(|last| *last > after) else { break };
            after = last;
            records.extend(some);
        }
        records
    }

    /// Reads the image at exactly the state that `wanted` names: all of it, or the changes that lead there.
    async fn read_image(
        &self,
        name: &DatabaseName,
        incarnation: Incarnation,
        wanted: &ObjectName,
    ) -> Result<PieceStream, Status> {
        let moved = |cause: String| Status::failed_precondition(format!("{cause}; list the objects again"));
        let Some(image) = self.images.get(name, incarnation) else {
            return Err(moved(format!("there is no image of {name}")));
        };
        let expected = Position { txid: wanted.last, checksum: wanted.checksum_after };
        let kept = self.described.reading(name, expected);
        let reader = image.reader_at(expected, image.status().reading_limit()).await;
        let reader = reader.map_err(|error| moved(error.to_string()))?;
        let position = reader.manifest().position;
        if position != expected {
            return Err(moved(format!("the image of {name} is at {position}, not at txid {}", wanted.last)));
        }
        let pieces = if wanted.level == Level::Snapshot {
            reader.snapshot()
        } else {
            let known = Txid(wanted.first.0 - 1);
            let checksum = self.replica.checksum_at(name, incarnation, known);
            let checksum = checksum.ok_or_else(|| moved(format!("txid {known} of {name} is not known any more")))?;
            reader.changes_since(Position { txid: known, checksum })
        };
        let pieces = pieces.map_err(|error| Status::data_loss(error.to_string()));
        Ok(pieces.inspect(move |_| _ = &kept).boxed())
    }

    /// Reads adjacent segments of the log as one object.
    async fn read_log(
        &self,
        name: &DatabaseName,
        incarnation: Incarnation,
        wanted: &ObjectName,
    ) -> Result<PieceStream, Status> {
        let gone = |what: String| Status::not_found(format!("{what} of {name} is not in this node's log any more"));
        let mut records = self.records(name, incarnation, Txid(wanted.first.0 - 1), wanted.last);
        records.retain(|record| record.first >= wanted.first && record.last <= wanted.last);
        let whole = records.first().is_some_and(|record| record.first == wanted.first)
            && records.last().is_some_and(|record| record.last == wanted.last);
        let bytes: u64 = records.iter().map(|record| record.bytes).sum();
        if !whole || (records.len() > 1 && bytes > GROUP_BYTES) {
            return Err(gone(show_txids(wanted.first, wanted.last)));
        }
        if let [large] = &records[..]
            && large.bytes > GROUP_BYTES
        {
            return self.read_large(large).await?.ok_or_else(|| gone(show_txids(large.first, large.last)));
        }
        let mut segments = Vec::new();
        for record in &records {
            match self.replica.segment_bytes(record).await {
                Ok(Some(parts)) => segments.push(parts),
                Ok(None) => return Err(gone(show_txids(record.first, record.last))),
                Err(error) => return Err(Status::data_loss(error.to_string())),
            }
        }
        let parts = if segments.len() > 1 {
            concat(segments).map_err(|error| Status::data_loss(error.to_string()))?.0
        } else {
            segments.into_iter().flatten().collect()
        };
        Ok(stream::iter(parts.into_iter().map(Ok)).boxed())
    }

    /// Reads a segment that is too large for memory, part by part; `None` if the log does not have its first part.
    async fn read_large(&self, record: &SegmentRecord) -> Result<Option<PieceStream>, Status> {
        let damaged = |error: io::Error| Status::data_loss(error.to_string());
        let dropped = || Status::not_found("this node's log dropped the rest of it meanwhile");
        let part = |entry: u64| SegmentRecord { entries: vec![entry], ..record.clone() };
        let parts: Vec<SegmentRecord> = record.entries.iter().copied().map(part).collect();
        let mut parts = parts.into_iter();
        let Some(first) = parts.next() else { return Ok(None) };
        // Read the first part before sending anything, so that a gap in the log does not look like a broken stream.
        let Some(first) = self.replica.segment_bytes(&first).await.map_err(damaged)? else { return Ok(None) };
        let replica = self.replica.clone();
        let rest = stream::iter(parts).then(move |part| {
            let replica = replica.clone();
            async move { replica.segment_bytes(&part).await.map_err(damaged)?.ok_or_else(dropped) }
        });
        let pieces = stream::iter([Ok(first)]).chain(rest);
        Ok(Some(pieces.map_ok(|parts| stream::iter(parts.into_iter().map(Ok))).try_flatten().boxed()))
    }

    /// Reads an object of a destination, so that the client needs no credentials for it.
    fn read_destination(
        &self,
        name: &DatabaseName,
        source: &str,
        wanted: ObjectName,
        size: u64,
    ) -> Result<PieceStream, Status> {
        let destinations = self.destinations.list();
        let Some(named) = destinations.iter().find(|destination| destination.name == source) else {
            return Err(Status::not_found(format!("this node has no destination `{source}`")));
        };
        let source = DestinationSource::new(Arc::clone(&named.destination), name.clone());
        let object = SourceObject::listed(&Arc::from(named.name.as_str()), wanted, size);
        Ok(source.read(&object).map_err(|error| Status::aborted(error.to_string())).boxed())
    }
}

/// What a cluster with this uuid says about its newest state, without any objects.
fn own_listing(view: &DatabaseView, cluster: &[u8]) -> Listing {
    let head = view.has_newest_state(cluster).then(|| Position::from(&view.head));
    Listing { newest: Some(view.state()), head, writer: view.agent_label.clone(), ..Listing::default() }
}

/// The message for a `listing` whose objects have the names of their sources as origins.
fn response(listing: Listing) -> v1::DescribeResponse {
    let describe = |object: &SourceObject| describe_object(object, &object.origin);
    let left_behind =
        listing.left_behind.iter().map(|(by, object)| v1::RestoreObject { left_by: by.0, ..describe(object) });
    let generation =
        |it: GenerationSummary| v1::GenerationSummary { generation: it.id.0, last: it.last.0, holder: it.holder };
    v1::DescribeResponse {
        head: listing.head.map(Into::into),
        objects: listing.objects.iter().map(describe).chain(left_behind).collect(),
        ancestry: listing.newest.unwrap_or_default().ancestry.to_message(),
        generations: listing.generations.into_iter().map(generation).collect(),
        warnings: listing.warnings,
        writer: listing.writer,
        ..v1::DescribeResponse::default()
    }
}

fn parse_database(name: &str) -> Result<DatabaseName, Status> {
    name.parse()
        .map_err(|error: seawall_proto::database_name::InvalidDatabaseName| Status::invalid_argument(error.to_string()))
}

#[tonic::async_trait]
impl v1::restore_server::Restore for RestoreService {
    async fn describe(&self, request: Request<v1::DescribeRequest>) -> Result<Response<v1::DescribeResponse>, Status> {
        let caller = Caller::of(&request)?;
        let request = request.into_inner();
        let name = parse_database(&request.database)?;
        caller.check(&name)?;
        if self.replica.is_witness() {
            return Err(Status::unavailable("this node is a witness, which keeps no databases: ask another node"));
        }
        let known = request.after.map(Position::from);
        if let Some(known) = known
            && let Some(news) = self.news(&name, known, request.allow_stale).await?
        {
            return Ok(Response::new(news));
        }
        let stale = self.catch_up(request.allow_stale).await?;
        let answer = self.description(&name, request.include_destinations, known, stale).await?;
        // A destination that does not answer may have it from an earlier cluster.
        if answer.ancestry.is_empty() && answer.unreachable.is_empty() {
            return Err(Status::not_found(format!("the cluster has no database `{name}`")));
        }
        if answer.objects.len() > MAX_OBJECTS {
            let cause = format!("more than {MAX_OBJECTS} objects: restore from a destination's URL");
            return Err(Status::resource_exhausted(cause));
        }
        Ok(Response::new(answer))
    }

    type ListBackupsStream = BoxStream<'static, Result<v1::ListBackupsResponse, Status>>;

    async fn list_backups(
        &self,
        request: Request<v1::ListBackupsRequest>,
    ) -> Result<Response<Self::ListBackupsStream>, Status> {
        let messages = self.backups(&Caller::of(&request)?).await;
        Ok(Response::new(stream::iter(messages).map(Ok).boxed()))
    }

    type ReadObjectStream = BoxStream<'static, Result<v1::Chunk, Status>>;

    async fn read_object(
        &self,
        request: Request<v1::ReadObjectRequest>,
    ) -> Result<Response<Self::ReadObjectStream>, Status> {
        let caller = Caller::of(&request)?;
        let request = request.into_inner();
        let name = parse_database(&request.database)?;
        caller.check(&name)?;
        let object = request.object.ok_or_else(|| Status::invalid_argument("no object was named"))?;
        let wanted =
            parse_name(&object).ok_or_else(|| Status::invalid_argument("the object has no valid level or range"))?;
        let incarnation = Incarnation(self.replica.database(&name).map_or(0, |view| view.head.incarnation));
        let pieces = match (object.source.as_str(), wanted.level) {
            (NODE, Level::Snapshot | Level::One) => self.read_image(&name, incarnation, &wanted).await?,
            (NODE, Level::Log | Level::Two) => self.read_log(&name, incarnation, &wanted).await?,
            (source, _) => self.read_destination(&name, source, wanted, object.size)?,
        };
        let details = match request.restoring {
            0 => "reads objects".to_owned(),
            txid => format!("txid {txid}"),
        };
        caller.audit_once("restore", Some(&name), &details);
        Ok(Response::new(window(pieces, request.offset, request.length)))
    }
}
