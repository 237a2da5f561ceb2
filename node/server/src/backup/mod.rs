//! What a destination has of one database: its objects, and the records that say which of them are its history.

mod records;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use seawall_destination::{Destination, DestinationError, ListedObject};
use seawall_history::{Ancestry, Highest, Place, Record, RecordKind, State, Timeline};
use seawall_host::probe::mutant;
use seawall_host::time::UnixMillis;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::hash_list::HashListName;
use seawall_proto::object_name::{ObjectName, number_of_record};

pub(crate) use self::records::Records;

/// How often to list a database whose records change meanwhile.
const LISTINGS: usize = 3;

/// A listed object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed<Name> {
    /// Its name below its database.
    pub name: Name,
    /// Its length in bytes.
    pub size: u64,
    /// When it was stored, by the store's clock, if that says so.
    pub modified: Option<UnixMillis>,
}

/// One database at one destination, as one listing shows it.
#[derive(Clone, Debug, Default)]
pub struct Backup {
    /// The highest record.
    pub highest: Option<Highest>,
    /// Which objects belong to the history.
    pub timeline: Timeline,
    /// All segments, whether they do or not.
    pub segments: Vec<Listed<ObjectName>>,
    /// All lists of page hashes.
    pub hash_lists: Vec<Listed<HashListName>>,
}

impl Backup {
    /// Lists `database` at `destination`. That takes one listing and two reads, however many generations there were.
    ///
    /// # Errors
    /// The destination's. It is refused if a newer Seawall wrote the highest record.
    pub async fn read(destination: &dyn Destination, database: &DatabaseName) -> Result<Self, DestinationError> {
        let (records, prefix) = (Records { destination, database }, format!("{database}/"));
        let mut attempt = 1;
        loop {
            // With the `@`, so that databases named below this one are not listed.
            let listed = destination.list(&format!("{prefix}@")).await?;
            let numbers = listed.iter().filter_map(|object| number_of_record(object.name.strip_prefix(&prefix)?));
            let (backup, last_record) = (Self::of(database, &listed), numbers.max().unwrap_or(0));
            match records.highest_from(last_record).await {
                Err(DestinationError::NotFound { .. }) if attempt < LISTINGS => attempt += 1,
                Err(DestinationError::NotFound { .. }) => {
                    return Err(records.unavailable("a record is listed, but gone"));
                }
                highest => return Ok(backup.with(highest?)),
            }
        }
    }

    /// The objects of `database` among those that were `listed`, without any records.
    pub(crate) fn of(database: &DatabaseName, listed: &[ListedObject]) -> Self {
        let (prefix, mut backup) = (format!("{database}/"), Self::default());
        for &ListedObject { ref name, size, modified } in listed {
            let name = name.strip_prefix(&prefix).unwrap_or_default();
            backup.segments.extend(name.parse().map(|name| Listed { name, size, modified }));
            backup.hash_lists.extend(name.parse().map(|name| Listed { name, size, modified }));
        }
        backup
    }

    fn with(self, highest: Option<Highest>) -> Self {
        let recorded = highest.as_ref().and_then(|it| Some((it.number, it.record.as_ref()?.timeline.clone())));
        let (number, timeline) = recorded.filter(|_| !mutant("timeline-ignored")).unwrap_or_default();
        Self { timeline: timeline.completed(number, &self.names()), highest, ..self }
    }

    /// The backup as the `cluster` with this uuid sees it, whose state has this `own` ancestry. If the cluster has
    /// taken over, what the previous generation has uploaded since does not count.
    #[must_use]
    pub(crate) fn seen_by(self, cluster: &[u8], own: &Ancestry) -> Self {
        match self.own_take(cluster).and_then(|take| take.settled) {
            Some(settled) => Self { timeline: self.timeline.settled_at(settled, own), ..self },
            None => self,
        }
    }

    /// The highest record, if it can be read.
    pub fn record(&self) -> Option<&Record> {
        self.highest.as_ref()?.record.as_ref()
    }

    /// The same, if it is a take of the `cluster` with this uuid.
    pub(crate) fn own_take(&self, cluster: &[u8]) -> Option<&Record> {
        self.record().filter(|record| record.kind == RecordKind::Take && record.generation.cluster == cluster)
    }

    /// The names of all segments.
    pub fn names(&self) -> Vec<ObjectName> {
        self.segments.iter().map(|segment| segment.name).collect()
    }

    /// The segments that belong to the history.
    pub fn history(&self) -> impl Iterator<Item = &Listed<ObjectName>> {
        self.segments.iter().filter(|segment| self.timeline.place(&segment.name) == Place::History)
    }

    /// The segment that leads to the last state of the history.
    pub fn last_segment(&self) -> Option<&Listed<ObjectName>> {
        self.history().max_by_key(|segment| (segment.name.last, segment.name.start))
    }

    /// The newest state; `None` if there is no history.
    pub fn newest(&self) -> Option<State> {
        let mut newest = self.timeline.newest(&self.names())?;
        if mutant("ancestry-not-cut") {
            newest.ancestry = newest.ancestry.joined(&self.timeline.starter().ancestry);
        }
        Some(newest)
    }

    /// The host and the path of the generation that has started last, for people; empty if that is not known.
    pub fn holder(&self) -> &str {
        self.timeline.spans().last().map_or("", |span| &span.holder)
    }

    /// The highest number in use, by a record or in the name of an object.
    pub(crate) fn last_number(&self) -> u64 {
        let starts =
            self.segments.iter().map(|segment| segment.name.start).filter(|_| !mutant("numbers-in-names-ignored"));
        starts.chain(self.highest.as_ref().map(|highest| highest.number)).max().unwrap_or(0)
    }
}
