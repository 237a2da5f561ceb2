//! Where a restore reads from.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{self, BoxFuture};
use futures::stream::BoxStream;
use seawall_history::{GenerationId, Place, State};
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::{Position, Txid};
use seawall_proto::v1::DatabaseKey;

use super::plan;
use crate::backup::{Backup, Listed};

/// A segment that a source has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceObject {
    /// Where it lies, for people: a destination's URL, or a node and its destination.
    pub origin: Arc<str>,
    /// Which of the source's servers gives it; the source's own number.
    pub route: u32,
    /// Its name, which says what it contains.
    pub name: ObjectName,
    /// Bytes; an estimate for a node's image.
    pub size: u64,
    /// Commit time of its last transaction, milliseconds since 1970, if the listing knows it.
    pub commit_time_ms: Option<i64>,
}

impl SourceObject {
    /// An object as a destination's listing has it.
    pub fn listed(origin: &Arc<str>, name: ObjectName, size: u64) -> Self {
        Self { origin: Arc::clone(origin), route: 0, name, size, commit_time_ms: None }
    }
}

/// How far to look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchScope {
    /// What is quick to find and usually suffices.
    Narrow,
    /// Everything: every node, every destination behind them.
    Wide,
}

/// A generation that has uploaded to a destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GenerationSummary {
    /// Its name.
    pub id: GenerationId,
    /// The last of its transactions that the history has.
    pub last: Txid,
    /// Host name and path; empty if that is not known.
    pub holder: String,
}

/// What a source has.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// Every segment of the history, in no particular order.
    pub objects: Vec<SourceObject>,
    /// The segments that a generation has uploaded after the next one had taken over.
    pub left_behind: Vec<(GenerationId, SourceObject)>,
    /// The newest state; `None` if there is no history.
    pub newest: Option<State>,
    /// The same, if it is that of a cluster.
    pub head: Option<Position>,
    /// The source of `head` could not ask the others, so there may be a newer state.
    pub head_is_stale: bool,
    /// The host and the path that the newest state was shipped from, for people; empty if that is not known.
    pub writer: String,
    /// The generations that destinations name, oldest first.
    pub generations: Vec<GenerationSummary>,
    /// The key of the database's names, if it is encrypted.
    pub key: Option<DatabaseKey>,
    /// Which places could not be listed, and why.
    pub unlisted: Vec<String>,
    /// What could not be read, and other warnings.
    pub warnings: Vec<String>,
}

impl Listing {
    /// What the history of `backup` has. `object` makes each of its segments.
    pub(crate) fn of(backup: &Backup, object: impl Fn(&Listed<ObjectName>) -> SourceObject) -> Self {
        let mut listing = Self { newest: backup.newest(), writer: backup.holder().to_owned(), ..Self::default() };
        for segment in &backup.segments {
            match backup.timeline.place(&segment.name) {
                Place::History => listing.objects.push(object(segment)),
                Place::LeftBehind(generation) => listing.left_behind.push((generation, object(segment))),
                Place::Removed => {}
            }
        }
        for span in backup.timeline.spans() {
            // A generation starts again if it has given the database back, or has lost its record.
            listing.generations.retain(|earlier| earlier.id != span.generation);
            let (last, holder) = (span.last.unwrap_or(listing.newest_txid()), span.holder.clone());
            listing.generations.push(GenerationSummary { id: span.generation, last, holder });
        }
        listing
    }

    /// The txid of the newest state.
    pub fn newest_txid(&self) -> Txid {
        self.newest.as_ref().map_or(Txid::NONE, State::txid)
    }

    /// Whether a cluster says for certain that the newest state is its own.
    pub(crate) fn is_certain(&self) -> bool {
        self.head.is_some() && !self.head_is_stale
    }

    /// The last txids of the generations before the newest, as far as they are known.
    pub(super) fn generation_ends(&self) -> BTreeSet<Txid> {
        let ancestors = self.newest.iter().flat_map(|newest| newest.ancestry.generations()).map(|(_, last)| *last);
        ancestors.chain(self.generations.iter().map(|it| it.last)).filter(|last| *last < self.newest_txid()).collect()
    }

    /// Lets the history end with the last state of `generation`, even if that was left behind. False if the source does
    /// not know the generation.
    pub(super) fn end_with(&mut self, generation: GenerationId) -> bool {
        let history = self.newest.clone().unwrap_or_default().ancestry;
        let own: Vec<_> = self.left_behind.extract_if(.., |(by, _)| *by == generation).map(|(_, it)| it).collect();
        let summary = self.generations.iter().find(|summary| summary.id == generation);
        let before = own.iter().filter(|it| !plan::is_snapshot(it)).map(|it| Txid(it.name.first.0 - 1)).min();
        let (reach, recorded) = (history.reach(generation), summary.map(|summary| summary.last));
        // After `--make-newest`, the ancestry also has what was left behind, whose txids other states may have.
        let kept = if own.is_empty() { reach.or(recorded) } else { recorded.or(reach) }.or(before);
        if kept.is_none() && own.is_empty() {
            return false;
        }
        let kept = kept.unwrap_or_default();
        // An object of a later generation may have its last transactions, too.
        self.objects.retain(|it| {
            it.name.last <= kept || own.is_empty() && plan::keeps_transactions(it) && it.name.first <= kept
        });
        let last = plan::last_of(&own).unwrap_or(kept);
        self.objects.extend(own);
        self.newest = Some(State { ancestry: history.cut(kept).until(generation, last), checksum: None });
        self.head = self.head.filter(|head| head.txid == last && kept == last);
        true
    }
}

/// Why a source did not return what was requested.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SourceError {
    /// The source cannot be used at all until something changes.
    #[error("{origin}: {cause}")]
    Unusable {
        /// The source.
        origin: String,
        /// What happened and what to do.
        cause: String,
    },
    /// The source has backups, but there is no private key that opens them. They may be the newest ones.
    #[error("{origin}: {cause}")]
    Locked {
        /// The source.
        origin: String,
        /// Which key is needed.
        cause: String,
    },
    /// This one object cannot be read.
    #[error("{object} from {origin}: {cause}")]
    Object {
        /// The source.
        origin: String,
        /// The object.
        object: String,
        /// What happened.
        cause: String,
    },
    /// The source has changed since it was listed: list it again.
    #[error("{origin} has changed since it was listed: {cause}")]
    Changed {
        /// The source.
        origin: String,
        /// What changed.
        cause: String,
    },
}

/// A stream of the bytes of an object, in order.
pub type ByteStream = BoxStream<'static, Result<Bytes, SourceError>>;

/// The read of a part of an object: exactly the requested bytes, or an error.
pub type PartRead = BoxFuture<'static, Result<Bytes, SourceError>>;

/// A place to restore one database from.
pub trait RestoreSource: Send + Sync {
    /// Where it is, for people.
    fn describe(&self) -> &str;
    /// What it has. Empty if it is reachable but knows nothing of the database.
    fn list(&self, scope: SearchScope) -> BoxFuture<'_, Result<Listing, SourceError>>;
    /// What it has after the state `reached`; nothing if that is the newest. A source that is told about new
    /// transactions waits a few seconds for some.
    fn list_after(&self, _reached: Position) -> BoxFuture<'_, Result<Listing, SourceError>> {
        self.list(SearchScope::Narrow)
    }
    /// Tells the previous writer of the database that another one takes over. Whatever is listed afterwards includes
    /// everything that was acknowledged until then. False if nobody will continue the restored database.
    fn take_over(&self) -> BoxFuture<'_, bool> {
        Box::pin(future::ready(false))
    }
    /// Announces that the next reads are for restoring this transaction. Sources with an audit log record it.
    fn announce(&self, _txid: Txid) {}
    /// The bytes of an object, from the first to the last.
    fn read(&self, object: &SourceObject) -> ByteStream;
    /// Reads `length` bytes from `offset`, which must be within the object. `None` if this source cannot read parts of
    /// objects. Nothing is read before the result is awaited.
    fn read_part(&self, _object: &SourceObject, _offset: u64, _length: u64) -> Option<PartRead> {
        None
    }
}

#[cfg(test)]
#[path = "source_tests.rs"]
mod tests;
