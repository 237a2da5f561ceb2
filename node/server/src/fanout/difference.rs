//! Uploads the first copy of a database as its difference from a state that an earlier cluster left at the destination.
//!
//! The hashes of that state's pages show what differs, and its checksum proves them. A restore reads that state first.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use seawall_destination::Retention;
use seawall_destination::{
    ByteStream, Creation, Destination, DestinationError, EncryptedDestination, NamedDestination,
};
use seawall_host::task;
use seawall_host::time::UnixMillis;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::hash_list::{HashListName, hash_lists, read_hashes};
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Lineage, PageNumber, Position, Txid};
use seawall_proto::segment::{SegmentDecoder, SegmentEncoder, SegmentEvent, SegmentHeader, SegmentKind};
use seawall_proto::v1;
use seawall_replica::state::SegmentRecord;

use super::CommittedLog;
use super::earlier::expired_lineages;
use super::merge::create;
use super::page_hashes::MIN_DATABASE_BYTES;
use super::retention::after;
use super::upload::{UploadError, Uploaded, count, prove};
use super::uploader_context::UploaderContext;
use super::visible::Visible;
use crate::restore::plan::{Goal, Plan};
use crate::restore::{Chains, SourceObject};

/// The hashes are read in pieces of this size.
const PIECE_BYTES: u64 = 4 << 20;
/// A restore should not have to go through more lineages than this.
const MAX_LINEAGES: usize = 10;
/// Nor should it read more than this many times what the whole copy has.
const MAX_BYTES_FACTOR: u64 = 3;

/// A state that a difference may continue.
#[derive(Clone, Copy)]
struct Base {
    state: Position,
    /// When the whole copy was stored that a restore of it begins with, if the store says so.
    copied: Option<UnixMillis>,
}

/// What an earlier cluster left that helps to upload less.
enum Found {
    /// A state, with the hashes of its pages; without them, its content is the same.
    State(Base, Option<Vec<Checksum>>),
    /// The database's history, but nothing that helps, for this reason.
    Useless(&'static str),
    /// No history of this database.
    Nothing,
}

/// Uploads what distinguishes `copy`, the first transaction of its lineage, from a state that is at the destination
/// already. `None` if the whole copy has to be uploaded; the log says why if the database has a history there.
///
/// # Errors
/// The destination's.
pub(super) async fn upload_difference(
    context: &UploaderContext,
    copy: &SegmentRecord,
) -> Result<Option<Uploaded>, UploadError> {
    let (place, database) = (&*context.limits.destination.destination, &context.target.database);
    let Some(view) = context.log.database(database) else { return Ok(None) };
    if u64::from(copy.page_count) * u64::from(copy.page_size.bytes()) < MIN_DATABASE_BYTES {
        return Ok(None);
    }
    let NamedDestination { windows, verification, .. } = &context.limits.destination;
    let most = copy.bytes.max(windows.snapshot_min_bytes).saturating_mul(MAX_BYTES_FACTOR);
    let url = place.url();
    let whole = |cause: &str| {
        tracing::info!("uploading all of {database} to {url}, although it has a history there: {cause}");
        Ok(None)
    };
    let (Base { state, copied }, hashes) = match find(context, &view.origin, (copy, most)).await? {
        Found::State(..) if verification.interval.is_none() => {
            return whole("with `verify-interval: 0s`, nobody checks it");
        }
        Found::State(base, hashes) => (base, hashes),
        Found::Useless(cause) => return whole(cause),
        Found::Nothing => return Ok(None),
    };
    let name = ObjectName {
        lineage: copy.lineage,
        level: Level::Log,
        first: copy.first,
        last: copy.last,
        checksum_after: copy.checksum_after,
        base: Some((state.lineage, state.txid)),
    };
    let path = format!("{database}/{name}");
    let counted = Arc::default();
    let content = count(difference(&context.log, copy, state, hashes), Arc::clone(&counted));
    let creation = match create(place, &path, (content, None), windows.upload_bytes).await {
        Ok(Err(DestinationError::Source { cause, .. })) => Err(cause),
        Err(error) => Err(error.to_string()),
        Ok(created) => Ok(created?),
    };
    match creation {
        Ok(Creation::Created) => {}
        Ok(Creation::AlreadyExists) => prove(place, &path, name, Some(state.checksum)).await?,
        Err(cause) => return whole(&cause),
    }
    let bytes = *counted.lock();
    tracing::info!("continuing the history of {database} at {url} after {state}: uploaded {bytes} bytes that differ");
    Ok(Some(Uploaded { bytes, copied }))
}

/// Looks for a state from which a restore can continue, without reading more than `most` bytes before the `copy`.
async fn find(
    context: &UploaderContext,
    origin: &v1::Origin,
    (copy, most): (&SegmentRecord, u64),
) -> Result<Found, DestinationError> {
    let (place, database) = (&*context.limits.destination.destination, &context.target.database);
    let Visible { listing, is_opaque, .. } = Visible::at(&context.limits.destination, database).await?;
    if is_opaque {
        return Ok(Found::Useless("it is encrypted, and this cluster has no key for its page hashes"));
    }
    let origins = &listing.origins;
    // Each of today's recipients must be able to read everything that a restore needs.
    let recipients = place.encryption().map(EncryptedDestination::recipients).unwrap_or_default();
    let has_all = |origin: &v1::Origin| recipients.iter().all(|recipient| origin.recipients.contains(recipient));
    if origin.parent.and_then(|parent| origins.get(&Lineage(parent.lineage))).is_some_and(|it| !has_all(it)) {
        return Ok(Found::Useless("it is encrypted for other recipients"));
    }
    if context.log.removed().iter().any(|it| it.name == *database && it.at_destinations) {
        return Ok(Found::Useless("it is being deleted, because the database was removed"));
    }
    let NamedDestination { windows, retention, .. } = &context.limits.destination;
    let (listed, now) =
        (place.list(&format!("{database}/@")).await?, context.log.cluster_time().unwrap_or_else(UnixMillis::now));
    // The previous owner may be deleting these, or may be about to.
    let doomed =
        expired_lineages(&listed, copy.lineage, &Retention { grace: Duration::ZERO, ..retention.clone() }, now);
    let may_build_on = |lineage: &Lineage| !doomed.contains(lineage) && origins.get(lineage).is_none_or(has_all);
    let objects: Vec<_> = listing.objects.iter().filter(|object| may_build_on(&object.name.lineage)).cloned().collect();
    let chains = Chains::new(&objects, |_| true);
    let usable = |state: Position| {
        let plan = chains.plan(state.lineage, None, Goal::Exactly(state.txid)).ok()?;
        let path = format!("{database}/{}", objects[plan.steps.first()?.object].name);
        let copied = listed.iter().find(|object| object.name == path)?.modified;
        // Lifecycle rules rely on a whole copy in each `snapshot-interval`, whichever container uploads it.
        let is_recent = copied.is_none_or(|copied| after(copied, windows.snapshot_interval) > now);
        let is_quick = lineages_in(&plan, &objects) < MAX_LINEAGES && plan.bytes(&objects) <= most;
        (is_recent && is_quick).then_some(Base { state, copied })
    };
    let others = || objects.iter().map(|object| object.name).filter(|name| name.lineage != copy.lineage);

    let noted = origin.parent.map(|state| Position {
        lineage: Lineage(state.lineage),
        txid: Txid(state.txid),
        checksum: Checksum(state.checksum),
    });
    let ends = others().map(|name| Position { lineage: name.lineage, txid: name.last, checksum: name.checksum_after });
    let same = noted.into_iter().filter(|noted| noted.txid > Txid::NONE).chain(ends);
    let same = same.filter(|state| state.checksum == copy.checksum_after && state.lineage != copy.lineage);
    if let Some(base) = same.filter_map(&usable).max_by_key(|base| (base.state.lineage, base.state.txid)) {
        return Ok(Found::State(base, None));
    }

    let Some(newest) = others().map(|name| name.lineage).max() else { return Ok(Found::Nothing) };
    let parent = match noted {
        Some(noted) => noted.lineage,
        // Without a note in the database's file, the same machine and path say that it is the same database.
        None => match origins.get(&newest) {
            Some(other) if other.agent_label == origin.agent_label => newest,
            _ => return Ok(Found::Nothing),
        },
    };
    if !others().any(|name| name.lineage == parent) {
        return Ok(Found::Nothing);
    }
    // A cluster that was lost at once has left no list, but one before it may have.
    for lineage in listing.line_of(parent).into_iter().rev().take(MAX_LINEAGES) {
        let prefix = format!("{database}/{}", hash_lists(lineage));
        let lists = place.list(&prefix).await?.into_iter().filter(|object| object.size <= copy.bytes);
        let lists = lists.filter_map(|object| {
            let name: HashListName = object.name.strip_prefix(database.as_str())?.strip_prefix('/')?.parse().ok()?;
            Some((name, usable(name.state).filter(|_| name.page_size == copy.page_size)?))
        });
        if let Some(found) = lists.max_by_key(|(list, _)| list.state.txid) {
            return with_hashes(place, database, found).await;
        }
    }
    Ok(Found::Useless("it has no page hashes of a recent state that can be restored quickly"))
}

/// The state of a `list`, with its hashes.
async fn with_hashes(
    place: &dyn Destination,
    database: &DatabaseName,
    (list, base): (HashListName, Base),
) -> Result<Found, DestinationError> {
    match read(place, &format!("{database}/{list}")).await {
        Ok(hashes) if sum(&hashes) == list.state.checksum => Ok(Found::State(base, Some(hashes))),
        // A damaged list cannot be decrypted.
        Ok(_) | Err(DestinationError::Refused { .. }) => Ok(Found::Useless("its page hashes are damaged")),
        Err(error) => Err(error),
    }
}

/// Through how many lineages a plan leads.
fn lineages_in(plan: &Plan, objects: &[SourceObject]) -> usize {
    1 + plan.steps.iter().filter(|step| objects[step.object].name.base.is_some()).count()
}

fn sum(hashes: &[Checksum]) -> Checksum {
    hashes.iter().fold(Checksum::EMPTY, |sum, hash| sum ^ *hash)
}

/// Reads a list of hashes, which is shorter than the copy.
async fn read(place: &dyn Destination, path: &str) -> Result<Vec<Checksum>, DestinationError> {
    let (mut hashes, mut offset) = (Vec::new(), 0);
    loop {
        let piece = place.read(path, offset, PIECE_BYTES).await?;
        hashes.extend(read_hashes(&piece));
        offset += piece.len() as u64;
        if (piece.len() as u64) < PIECE_BYTES {
            return Ok(hashes);
        }
    }
}

/// The pages of `copy` that differ from `state`, whose pages have these `hashes`, as a segment that continues it. Without
/// hashes, none do.
fn difference(
    log: &Arc<dyn CommittedLog>,
    copy: &SegmentRecord,
    state: Position,
    hashes: Option<Vec<Checksum>>,
) -> ByteStream {
    let header = SegmentHeader {
        page_size: copy.page_size,
        lineage: copy.lineage,
        first: copy.first,
        last: copy.last,
        checksum_before: state.checksum,
        kind: SegmentKind::Resync,
    };
    let mut encoder = SegmentEncoder::new(header);
    let Some(hashes) = hashes else {
        let committed = encoder.commit(copy.page_count, copy.commit_time_ms, copy.checksum_after);
        let whole = committed.and_then(|()| encoder.finish()).map(|(pieces, _)| pieces).map_err(io::Error::other);
        return flatten(stream::iter([whole]));
    };
    let filter = Filter { decoder: SegmentDecoder::new(), encoder, hashes, highest: PageNumber(0) };
    let comparison = Comparison { log: Arc::clone(log), copy: copy.clone(), part: 0, filter: Some(filter) };
    flatten(stream::try_unfold(comparison, Comparison::step))
}

fn flatten(pieces: impl Stream<Item = io::Result<Vec<Bytes>>> + Send + 'static) -> ByteStream {
    pieces.map_ok(|pieces| stream::iter(pieces.into_iter().map(Ok))).try_flatten().boxed()
}

/// Reads the copy from the log, part by part.
struct Comparison {
    log: Arc<dyn CommittedLog>,
    copy: SegmentRecord,
    part: usize,
    /// `None` at the end.
    filter: Option<Filter>,
}

impl Comparison {
    async fn step(mut self) -> io::Result<Option<(Vec<Bytes>, Self)>> {
        let Some(filter) = self.filter.take() else { return Ok(None) };
        if self.part == self.copy.entries.len() {
            let rest = task::blocking(move || filter.finish()).await.map_err(io::Error::other)??;
            return Ok(Some((rest, self)));
        }
        let bytes = self.log.segment_part(&self.copy, self.part).await?;
        let bytes = bytes.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the log no longer has it"))?;
        let (filter, pieces) = task::blocking(move || filter.push(bytes)).await.map_err(io::Error::other)??;
        self.part += 1;
        self.filter = Some(filter);
        Ok(Some((pieces, self)))
    }
}

/// Leaves out the pages that are known.
struct Filter {
    decoder: SegmentDecoder,
    encoder: SegmentEncoder,
    hashes: Vec<Checksum>,
    /// The highest page so far.
    highest: PageNumber,
}

impl Filter {
    /// Takes the next bytes of the copy. Returns what is complete of the difference.
    fn push(mut self, bytes: Bytes) -> io::Result<(Self, Vec<Bytes>)> {
        self.decoder.push(bytes);
        self.take_events()?;
        let pieces = self.encoder.take();
        Ok((self, pieces))
    }

    fn finish(mut self) -> io::Result<Vec<Bytes>> {
        self.take_events()?;
        self.decoder.finish().map_err(io::Error::other)?;
        self.encoder.finish().map(|(pieces, _)| pieces).map_err(io::Error::other)
    }

    fn take_events(&mut self) -> io::Result<()> {
        while let Some(event) = self.decoder.next().map_err(io::Error::other)? {
            match event {
                SegmentEvent::Page { page, bytes, .. } => {
                    // Agents ship a copy in ascending order, and at its end again what changed meanwhile. Such a page
                    // must not be left out, because its earlier version may not have been.
                    let is_first = page > self.highest;
                    let is_known = || self.hashes.get(page.0 as usize - 1) == Some(&Checksum::of_page(page, &bytes));
                    if !is_first || !is_known() {
                        self.encoder.page(page, &bytes).map_err(io::Error::other)?;
                    }
                    self.highest = self.highest.max(page);
                }
                SegmentEvent::Commit(end) => {
                    let committed = self.encoder.commit(end.page_count, end.commit_time_ms, end.checksum_after);
                    committed.map_err(io::Error::other)?;
                }
                SegmentEvent::Header(_) | SegmentEvent::End(_) => {}
            }
        }
        Ok(())
    }
}
