//! Uploads the first copy of a database as its difference from a state that an earlier cluster left at the destination.
//!
//! The hashes of that state's pages show what differs, and its checksum proves them. A restore reads that state first.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use seawall_destination::{ByteStream, Creation, Destination, DestinationError};
use seawall_host::task;
use seawall_host::time::UnixMillis;
use seawall_proto::checksum::Checksum;
use seawall_proto::hash_list::read_hashes;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{PageNumber, Position};
use seawall_proto::segment::{SegmentDecoder, SegmentEncoder, SegmentEvent, SegmentHeader, SegmentKind};
use seawall_replica::state::SegmentRecord;

use super::CommittedLog;
use super::inheritance::Chain;
use super::merge::create;
use super::page_hashes::{MIN_DATABASE_BYTES, lists_of};
use super::retention::after;
use super::taking::recipients_of;
use super::upload::{UploadError, count, prove};
use super::uploader_context::UploaderContext;
use crate::backup::Backup;

/// The hashes are read in pieces of this size.
const PIECE_BYTES: u64 = 4 << 20;
/// A restore should not have to read more than this many times what the whole copy has.
const MAX_BYTES_FACTOR: u64 = 3;

/// What an earlier cluster left that helps to upload less.
enum Found {
    /// A state, with the hashes of its pages; without them, its content is the same.
    State(Chain, Option<Vec<Checksum>>),
    /// The database's history, but nothing that helps, for this reason.
    Useless(&'static str),
    /// No history of this database.
    Nothing,
}

/// Uploads what distinguishes `copy`, the cluster's first segment, from a state that is at the destination already.
/// `start` is for its name. Returns what a restore then reads, and how many bytes were uploaded.
///
/// `None` if the whole copy has to be uploaded; the log says why if the database has a history there.
///
/// # Errors
/// The destination's.
pub(super) async fn upload_difference(
    context: &UploaderContext,
    copy: &SegmentRecord,
    start: u64,
) -> Result<Option<(Chain, u64)>, UploadError> {
    let (place, database) = (&*context.limits.destination.destination, &context.target.database);
    if u64::from(copy.page_count) * u64::from(copy.page_size.bytes()) < MIN_DATABASE_BYTES {
        return Ok(None);
    }
    let url = place.url();
    let whole = |cause: &str| {
        tracing::info!("uploading all of {database} to {url}, although it has a history there: {cause}");
        Ok(None)
    };
    let (chain, hashes) = match find(context, copy).await? {
        Found::State(..) if context.limits.destination.verification.interval.is_none() => {
            return whole("with `verify-interval: 0s`, nobody checks it");
        }
        Found::State(chain, hashes) => (chain, hashes),
        Found::Useless(cause) => return whole(cause),
        Found::Nothing => return Ok(None),
    };
    let (first, checksum_after) = (chain.end.txid.next(), copy.checksum_after);
    let name = ObjectName { level: Level::Two, first, last: copy.last, start, checksum_after };
    let (path, counted) = (format!("{database}/{name}"), Arc::default());
    let content = count(difference(&context.log, copy, chain.end, hashes), Arc::clone(&counted));
    let creation = match create(place, &path, (content, None), context.limits.destination.windows.upload_bytes).await {
        Ok(Err(DestinationError::Source { cause, .. })) => Err(cause),
        Err(error) => Err(error.to_string()),
        Ok(created) => Ok(created?),
    };
    match creation {
        Ok(Creation::Created) => {}
        Ok(Creation::AlreadyExists) => prove(place, &path, name, Some(chain.end.checksum)).await?,
        Err(cause) => return whole(&cause),
    }
    let (bytes, txid) = (*counted.lock(), chain.end.txid);
    tracing::info!(
        "continuing the history of {database} at {url} after txid {txid}: uploaded {bytes} bytes that differ"
    );
    Ok(Some((chain.continued(name.position(), bytes), bytes)))
}

/// Looks for a recent state that a restore reaches quickly, and of which it is known what differs from `copy`.
async fn find(context: &UploaderContext, copy: &SegmentRecord) -> Result<Found, DestinationError> {
    let (named, database) = (&context.limits.destination, &context.target.database);
    let backup = Backup::read(&*named.destination, database).await?;
    let Some(last) = backup.last_segment().map(|last| last.name.position()) else { return Ok(Found::Nothing) };
    let Some(newest) = Chain::to(&backup, last) else {
        return Ok(Found::Useless("its newest state cannot be restored"));
    };
    let recipients = recipients_of(&*named.destination);
    if !newest.is_for(&backup, recipients) {
        return Ok(Found::Useless("it is encrypted for other recipients"));
    }
    let now = context.log.cluster_time().unwrap_or_else(UnixMillis::now);
    let most = copy.bytes.max(named.windows.snapshot_min_bytes).saturating_mul(MAX_BYTES_FACTOR);
    let is_usable = |chain: &Chain| {
        // Lifecycle rules rely on a whole copy in each `snapshot-interval`, whichever container uploads it.
        let is_recent = chain.copied.is_none_or(|copied| after(copied, named.windows.snapshot_interval) > now);
        let is_kept = chain.lasts_as_long_as(&newest) && chain.is_for(&backup, recipients);
        is_recent && is_kept && chain.bytes <= most && chain.end.txid < copy.last
    };
    if last.checksum == copy.checksum_after && is_usable(&newest) {
        return Ok(Found::State(newest, None));
    }
    let lists = lists_of(&backup).filter(|list| list.size <= copy.bytes && list.name.page_size == copy.page_size);
    let list = lists.map(|list| list.name).max_by_key(|list| list.state.txid);
    let Some((list, chain)) = list.and_then(|list| Some((list, Chain::to(&backup, list.state).filter(is_usable)?)))
    else {
        return Ok(Found::Useless("it has no page hashes of a recent state that can be restored quickly"));
    };
    match read(&*named.destination, &format!("{database}/{list}")).await {
        Ok(hashes) if sum(&hashes) == list.state.checksum => Ok(Found::State(chain, Some(hashes))),
        Ok(_) | Err(DestinationError::Refused { .. } | DestinationError::NotFound { .. }) => {
            Ok(Found::Useless("its page hashes are damaged, or this cluster has no key for them"))
        }
        Err(error) => Err(error),
    }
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
        first: state.txid.next(),
        last: copy.last,
        checksum_before: state.checksum,
        kind: SegmentKind::Squashed,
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
