//! Where a restore reads from.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{self, BoxFuture};
use futures::stream::BoxStream;
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::{Lineage, Position, Txid};

use super::ancestry::{Ancestry, Origins, RecordNumbers, line_of};
use super::options::When;
use super::plan;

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

/// The lineages of `objects`, ascending.
pub(crate) fn lineages(objects: &[SourceObject]) -> Vec<Lineage> {
    let lineages: BTreeSet<Lineage> = objects.iter().map(|object| object.name.lineage).collect();
    lineages.into_iter().collect()
}

/// How far to look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchScope {
    /// What is quick to find and usually suffices.
    Narrow,
    /// Everything: every node, every destination behind them.
    Wide,
}

/// What a source has.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// Every segment, in no particular order.
    pub objects: Vec<SourceObject>,
    /// The newest state, if the source knows it for certain. A restore of the newest state must end exactly there.
    pub head: Option<Position>,
    /// The source of `head` could not ask the others, so there may be a newer state.
    pub head_is_stale: bool,
    /// The origins of the lineages, as far as they are known.
    pub origins: Origins,
    /// For each destination that was listed, the records with which the lineages began.
    pub records: Vec<RecordNumbers>,
    /// Which places could not be listed, and why.
    pub unlisted: Vec<String>,
    /// What could not be read, and other warnings.
    pub warnings: Vec<String>,
}

impl Listing {
    /// The lineages that have objects, each after the one that it continues.
    pub fn lineages(&self) -> Vec<Lineage> {
        self.ancestry().in_order()
    }

    /// What is known about the origins of the lineages.
    pub(super) fn ancestry(&self) -> Ancestry<'_> {
        Ancestry { objects: &self.objects, origins: &self.origins, records: &self.records }
    }

    /// The newest txid of `lineage` that an object names.
    pub(super) fn last_of(&self, lineage: Lineage) -> Option<Txid> {
        plan::last_of(&self.objects, lineage)
    }

    /// The lineages with objects that had begun by `when`, each after the one that it continues. Those that add nothing
    /// to it are left out.
    pub(super) fn lineages_by(&self, when: When) -> Vec<Lineage> {
        let (mut lineages, ancestry) = (self.lineages(), self.ancestry());
        lineages.retain(|lineage| !ancestry.is_unchanged_copy(*lineage));
        if let When::Time(time) = when {
            lineages.retain(|lineage| lineage.began_ms() <= time.0);
        }
        lineages
    }

    /// The newest lineage by `when`; if none had begun, the newest of all.
    pub fn newest(&self, when: When) -> Option<Lineage> {
        self.lineages_by(when).pop().or_else(|| self.lineages().pop())
    }

    /// Whether there is a newer state than `reached`, in `lineage` if that is given.
    pub(super) fn leads_beyond(&self, reached: Position, lineage: Option<Lineage>) -> bool {
        let head = self.head.filter(|head| lineage.is_none_or(|lineage| lineage == head.lineage));
        let newest = lineage.or(head.map(|head| head.lineage)).or_else(|| self.newest(When::Newest));
        let Some(newest) = newest else { return false };
        let last_in =
            |lineage: Lineage| self.objects.iter().map(|it| it.name).filter(move |name| name.lineage == lineage);
        if newest == reached.lineage {
            let last = head.map(|head| head.txid).or_else(|| last_in(newest).map(|name| name.last).max());
            return last > Some(reached.txid);
        }
        // A source that lags behind may not know the newest lineage.
        let is_certain = head.is_some() && !self.head_is_stale;
        is_certain || newest > reached.lineage || last_in(reached.lineage).next().is_some()
    }

    /// `newest` and, before it, the lineages with objects that it continues.
    pub(crate) fn line_of(&self, newest: Lineage) -> Vec<Lineage> {
        line_of(newest, &self.lineages(), &self.origins)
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
    /// everything that was acknowledged until then. Returns whether that worked everywhere; `None` if nobody will
    /// continue the restored database.
    fn take_over(&self) -> BoxFuture<'_, Option<bool>> {
        Box::pin(future::ready(None))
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
