//! Replaces lost and damaged objects by proven ones.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use seawall_destination::{ByteStream, Creation, Destination, DestinationError, Sealed};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::{task, time};
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Incarnation, Position, Txid};
use seawall_proto::segment::concat;
use seawall_replica::state::SegmentRecord;
use seawall_replica::store::image::ImageReader;

use super::context::Context;
use super::pace::{read_object, unread};
use super::proof::{Claim, ProveError, prove, prove_replacement};
use super::sources::{Source, WINDOW_BYTES};

/// Objects up to this size, in bytes, stay in memory between their proof and their upload. Larger ones are read twice.
const KEPT_BYTES: u64 = 16 << 20;
/// How long the others may take to confirm that this node leads.
const LEADERSHIP_TIMEOUT: Duration = Duration::from_secs(5);
/// How often to try to create an object after the damaged one was deleted. If all attempts fail, the next verification
/// finds the object missing.
const ATTEMPTS: u32 = 4;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);

/// What is wrong with an object that is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// It is missing.
    Lost,
    /// Its content does not match its name.
    Damaged,
}

impl Kind {
    /// Its name in metrics and messages.
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Damaged => "damaged",
        }
    }
}

/// The result of replacing an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Put {
    /// It was missing or damaged, and is intact now.
    Replaced(ObjectName),
    /// It was there and is intact.
    WasThere(ObjectName),
}

/// Why an object was not replaced.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReplaceError {
    /// This source does not have it; another one may.
    #[error("{0}")]
    Source(String),
    /// The destination did not delete the damaged object, or did not accept the new one.
    #[error("{0}")]
    Destination(String),
    /// This node no longer leads, or does not know whether it does. Nothing was changed.
    #[error("this node no longer leads")]
    NotLeader,
}

/// Heals one database at one destination.
pub(super) struct Repairer<'a> {
    pub(super) context: &'a Context,
    pub(super) database: &'a DatabaseName,
    /// The destination's number.
    pub(super) number: usize,
    pub(super) incarnation: Incarnation,
    /// Up to this txid, the destination may have other states than the log.
    pub(super) inherited: Txid,
}

impl Repairer<'_> {
    fn destination(&self) -> &Arc<dyn Destination> {
        &self.context.destinations[self.number].named.destination
    }

    fn path(&self, name: &ObjectName) -> String {
        format!("{}/{name}", self.database)
    }

    /// What an object should contain, according to its name and the position log.
    pub(super) fn claim(&self, name: &ObjectName) -> Claim {
        let before = self.logged(Txid(name.first.0 - 1)).filter(|_| name.level != Level::Snapshot);
        Claim { name: *name, before, after: self.logged(name.last) }
    }

    /// The checksum that the destination should have at `txid`, if the cluster knows it.
    pub(super) fn logged(&self, txid: Txid) -> Option<Checksum> {
        self.context.replica.checksum_at(self.database, self.incarnation, txid).filter(|_| txid > self.inherited)
    }

    /// Reads a single object of the destination and proves it. An encrypted one is proven by its digest and its name.
    pub(super) async fn prove_object(&self, name: &ObjectName, size: u64) -> Result<(), ProveError> {
        let paced = &self.context.destinations[self.number];
        if let Some(encryption) = paced.named.destination.encryption() {
            let pace = |bytes| {
                let pace = Arc::clone(&paced.pace);
                async move { pace.take(bytes).await }.boxed()
            };
            match encryption.verify(&self.path(name), &pace).await.map_err(unread)? {
                Sealed::Whole => return self.claim(name).check_name(),
                Sealed::Damaged(cause) => return Err(ProveError::Damaged(cause)),
                Sealed::Plain => {}
            }
        }
        let content = read_object(Arc::clone(&paced.named.destination), self.path(name), size, Arc::clone(&paced.pace));
        prove(content, &self.claim(name), 0).await.map(drop)
    }

    /// Uploads the object that `source` has, with `start` in its name. Deletes a damaged object of that name right
    /// before, once the replacement is proven.
    pub(super) async fn put(&self, source: &Source, start: u64, kind: Kind) -> Result<Put, ReplaceError> {
        let name = ObjectName { start, ..self.name_of(source)? };
        let claim = self.claim(&name);
        let unproven = |error: ProveError| ReplaceError::Source(error.to_string());
        // The image may be read twice, while folding continues.
        let _kept = match source {
            Source::Image(name) => Some(self.read_image(name).await?),
            Source::Destination(..) | Source::Log(_) => None,
        };
        let (content, size) = self.open(source).await?;
        let kept = prove_replacement(content, &claim, KEPT_BYTES).await.map_err(unproven)?;
        if kind == Kind::Damaged {
            self.confirm_leadership().await?;
            let deleted = self.destination().delete(&self.path(&name)).await;
            deleted.map_err(|error| ReplaceError::Destination(format!("cannot delete the damaged object: {error}")))?;
        }
        let is_whole = kept.is_some();
        let creation = self.create(&name, source, size, kept).await?;
        if creation == Creation::AlreadyExists || !is_whole {
            let listed = self
                .destination()
                .list(&self.path(&name))
                .await
                .map_err(|error| ReplaceError::Destination(error.to_string()))?;
            let size = listed.first().map_or(0, |object| object.size);
            if !mutant("healing-from-a-damaged-source") {
                let cause = |error: ProveError| {
                    ReplaceError::Destination(format!("the object there is still damaged: {error}"))
                };
                self.prove_object(&name, size).await.map_err(cause)?;
            }
        }
        let was_there = kind == Kind::Lost && creation == Creation::AlreadyExists;
        if was_there {
            return Ok(Put::WasThere(name));
        }
        match (kind, source) {
            (Kind::Lost, Source::Log(_)) => sometimes("lost object replaced from the log"),
            (Kind::Lost, Source::Destination(..)) => sometimes("lost object replaced from another destination"),
            (Kind::Damaged, Source::Log(_)) => sometimes("damaged object replaced from the log"),
            (Kind::Damaged, Source::Destination(..)) => sometimes("damaged object replaced from another destination"),
            (_, Source::Image(_)) => sometimes("snapshot at a destination replaced from the image"),
        }
        Ok(Put::Replaced(name))
    }

    /// Creates the object, with several attempts, because the damaged one is already gone.
    async fn create(
        &self,
        name: &ObjectName,
        source: &Source,
        size: u64,
        kept: Option<Vec<Bytes>>,
    ) -> Result<Creation, ReplaceError> {
        let path = self.path(name);
        let mut attempt = 1;
        loop {
            let created = match &kept {
                Some(parts) => self.destination().create(&path, parts.clone()).await,
                None => {
                    let (content, _) = self.open(source).await?;
                    self.destination().create_streaming(&path, Some(size), content).await
                }
            };
            match created {
                Ok(creation) => return Ok(creation),
                Err(DestinationError::Unavailable { .. } | DestinationError::Source { .. }) if attempt < ATTEMPTS => {
                    time::sleep(ATTEMPT_PAUSE * attempt).await;
                    attempt += 1;
                }
                Err(error) => return Err(ReplaceError::Destination(format!("cannot create it: {error}"))),
            }
        }
    }

    /// Confirms with the other nodes that this one still leads. Otherwise, another leader may have replaced the object
    /// already.
    async fn confirm_leadership(&self) -> Result<(), ReplaceError> {
        let replica = &self.context.replica;
        let before = replica.leadership();
        if !before.is_leader || replica.read_index(LEADERSHIP_TIMEOUT).await.is_err() {
            return Err(ReplaceError::NotLeader);
        }
        let after = replica.leadership();
        if after.is_leader && after.term == before.term { Ok(()) } else { Err(ReplaceError::NotLeader) }
    }

    fn name_of(&self, source: &Source) -> Result<ObjectName, ReplaceError> {
        match source {
            Source::Destination(_, name) | Source::Image(name) => Ok(*name),
            Source::Log(records) => {
                let ends = records.first().zip(records.last());
                let (first, last) = ends.ok_or_else(|| ReplaceError::Source("no records".to_owned()))?;
                Ok(ObjectName {
                    level: Level::Log,
                    first: first.first,
                    last: last.last,
                    checksum_after: last.checksum_after,
                    start: 0,
                })
            }
        }
    }

    /// The position of this node's image.
    pub(super) fn image_position(&self) -> Option<Position> {
        let status = self.context.images.get(self.database, self.incarnation)?.status();
        (status.quarantined.is_none() && status.position.txid > Txid::NONE).then_some(status.position)
    }

    /// The bytes of `source`, and roughly their number.
    async fn open(&self, source: &Source) -> Result<(ByteStream, u64), ReplaceError> {
        let failed = |cause: String| ReplaceError::Source(cause);
        match source {
            Source::Destination(number, name) => {
                let paced = &self.context.destinations[*number];
                let path = self.path(name);
                let listed = paced.named.destination.list(&path).await.map_err(|error| failed(error.to_string()))?;
                let object = listed.into_iter().find(|object| object.name == path);
                let size = object.ok_or_else(|| failed(format!("{path} is not there any more")))?.size;
                let destination = Arc::clone(&paced.named.destination);
                Ok((read_object(destination, path, size, Arc::clone(&paced.pace)), size))
            }
            Source::Image(name) => {
                let reader = self.read_image(name).await?;
                let manifest = reader.manifest();
                let size = u64::from(manifest.page_count) * u64::from(manifest.page_size.bytes());
                Ok((reader.snapshot().map_err(io::Error::other).boxed(), size))
            }
            Source::Log(records) => {
                let bytes = records.iter().map(|record| record.bytes).sum();
                match records.as_slice() {
                    [large] if large.bytes > WINDOW_BYTES => Ok((self.stream_record(large.clone()), bytes)),
                    records => {
                        let parts = self.join(records).await.map_err(|error| failed(error.to_string()))?;
                        Ok((stream::iter(parts.into_iter().map(Ok)).boxed(), bytes))
                    }
                }
            }
        }
    }

    /// Reads this node's image at exactly the state that `name` holds.
    async fn read_image(&self, name: &ObjectName) -> Result<ImageReader, ReplaceError> {
        let failed = |cause: String| ReplaceError::Source(cause);
        let image = self.context.images.get(self.database, self.incarnation);
        let image = image.ok_or_else(|| failed("there is no image".to_owned()))?;
        let state = name.position();
        let reader = image.reader_at(state, image.status().reading_limit()).await;
        let reader = reader.map_err(|error| failed(error.to_string()))?;
        if reader.manifest().position != state {
            return Err(failed("the image has moved on".to_owned()));
        }
        Ok(reader)
    }

    /// The segments of `records`, joined.
    async fn join(&self, records: &[SegmentRecord]) -> io::Result<Vec<Bytes>> {
        let mut contents = Vec::with_capacity(records.len());
        for record in records {
            let content = self.context.replica.segment_bytes(record).await?;
            contents.push(content.ok_or_else(gone)?);
        }
        let joined = task::blocking(move || concat(contents)).await.map_err(io::Error::other)?;
        joined.map(|(parts, _)| parts).map_err(io::Error::other)
    }

    /// The parts of one large segment, read one by one.
    fn stream_record(&self, record: SegmentRecord) -> ByteStream {
        let replica = self.context.replica.clone();
        let parts = stream::iter(record.entries.clone()).then(move |entry| {
            let one = SegmentRecord { entries: vec![entry], ..record.clone() };
            let replica = replica.clone();
            async move {
                let parts = replica.segment_bytes(&one).await?;
                Ok(parts.ok_or_else(gone)?.into_iter().next().unwrap_or_default())
            }
            .boxed()
        });
        parts.boxed()
    }
}

/// The name of the snapshot of a state.
pub(super) fn snapshot_name(at: Position) -> ObjectName {
    ObjectName { level: Level::Snapshot, first: Txid(1), last: at.txid, checksum_after: at.checksum, start: 0 }
}

fn gone() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the log no longer has it")
}
