//! Reads and writes the records of a database's generations at one destination.

use bytes::Bytes;
use seawall_destination::{Destination, DestinationError};
use seawall_history::{Generation, Highest, Record, RecordError, RecordKind};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::time::UnixMillis;
use seawall_proto::cluster_uuid;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{GENERATIONS, number_of_record, record_name};
use seawall_proto::position::Lineage;

use crate::restore::{Origins, list_all};

/// How many records to read beyond those that a listing shows. A listing may lag.
const MAX_UNLISTED: usize = 100;

/// The records of a database at a destination.
#[derive(Clone, Copy)]
pub(super) struct Records<'a> {
    pub(super) destination: &'a dyn Destination,
    pub(super) database: &'a DatabaseName,
}

impl Records<'_> {
    /// The highest record; `None` if there is none.
    ///
    /// # Errors
    /// The destination's. It is refused if a newer Seawall wrote the record.
    pub(super) async fn highest(self) -> Result<Option<Highest>, DestinationError> {
        let listed = self.numbers().await?.pop().unwrap_or(0);
        for number in (listed..=u64::MAX).take(MAX_UNLISTED) {
            if self.after(number).await?.is_some() {
                continue;
            } else if number == 0 {
                return Ok(None);
            }
            // The next record was absent, and this one is there afterwards: so it was the highest in between.
            let highest = self.at(number).await?;
            return highest.map(Some).ok_or_else(|| self.unavailable("a record was listed, but is gone"));
        }
        Err(self.unavailable("its listing lacks too many records"))
    }

    /// Whether `generation` still holds the record with this `number`. If so, whoever takes over from now on finds
    /// everything that was uploaded before this call.
    ///
    /// # Errors
    /// As [`Records::highest`].
    pub(super) async fn is_held(self, number: u64, generation: Generation) -> Result<bool, DestinationError> {
        if self.after(number).await?.is_some() && !mutant("takeover-ignored") {
            return Ok(false);
        }
        // Records are deleted oldest first. So if the next one was deleted, this one is gone too.
        let own = self.at(number).await?.and_then(|own| own.record);
        Ok(own.is_some_and(|own| own.generation == generation) || mutant("own-record-unchecked"))
    }

    /// Whether the `cluster` with this `lineage` owns the history, and so may delete objects: it has started last, and
    /// no other cluster has taken over since.
    ///
    /// # Errors
    /// As [`Records::highest`].
    pub(super) async fn is_owner(self, cluster: &[u8], lineage: Lineage) -> Result<bool, DestinationError> {
        let is_own = |Record { kind, generation, started, .. }: Record| {
            let is_ours = generation.cluster == cluster || cluster_uuid::continues(cluster, &generation.cluster);
            started == Some(lineage) && (is_ours || kind == RecordKind::End)
        };
        Ok(self.highest().await?.is_none_or(|highest| highest.record.is_some_and(is_own)))
    }

    /// The number for a record that follows `highest`. If all records were deleted, numbers go on after those that
    /// origins name, because restores order lineages by them.
    ///
    /// # Errors
    /// The destination's. It is refused if no number is left.
    pub(super) async fn number_after(self, highest: Option<&Highest>) -> Result<u64, DestinationError> {
        let last = match highest {
            Some(highest) => highest.number,
            None => {
                let (_, origins) = list_all(self.destination, self.database, &Origins::new()).await?;
                origins.values().map(|origin| origin.record).max().unwrap_or(0)
            }
        };
        // A take needs the number after it too.
        last.checked_add(2).map(|_| last + 1).ok_or_else(|| {
            let cause = "no record can follow it, so Seawall did not write it. Find out who did, and delete it";
            self.refused(last, cause)
        })
    }

    /// Creates a record, unless its `number` is taken. Only [`Records::highest`] tells whose it is afterwards: an
    /// answer may be lost, and some stores ignore the condition.
    ///
    /// # Errors
    /// The destination's.
    pub(super) async fn create(self, number: u64, author: &Author, says: Says) -> Result<(), DestinationError> {
        let Says { kind, started } = says;
        // Records are never encrypted.
        let holder = if self.destination.encryption().is_some() { String::new() } else { author.holder.clone() };
        let record = Record { kind, generation: author.generation, started, holder, time_ms: UnixMillis::now().0 };
        self.destination.create(&self.path(number), vec![Bytes::from(record.encode())]).await.map(drop)
    }

    /// Ends the take of `author`, if that is the highest record. The generation that it fenced may then go on.
    ///
    /// # Errors
    /// As [`Records::highest`].
    pub(super) async fn give_back(self, author: &Author) -> Result<(), DestinationError> {
        let Some(Highest { number, record: Some(record) }) = self.highest().await? else { return Ok(()) };
        if record.kind == RecordKind::Take && author.generation.cluster == record.generation.cluster {
            sometimes("database given back");
            self.create(number.saturating_add(1), author, Says { kind: RecordKind::End, started: record.started })
                .await?;
        }
        Ok(())
    }

    /// Deletes the records below `number`, oldest first, and stops at the first that stays: see [`Records::is_held`].
    ///
    /// # Errors
    /// The destination's.
    pub(super) async fn delete_below(self, number: u64) -> Result<(), DestinationError> {
        for older in self.numbers().await?.into_iter().take_while(|older| *older < number) {
            self.destination.delete(&self.path(older)).await?;
        }
        Ok(())
    }

    /// The name of a record at the destination.
    pub(super) fn path(self, number: u64) -> String {
        format!("{}/{}", self.database, record_name(number))
    }

    /// The error of a destination at which this cannot be settled now.
    pub(super) fn unavailable(self, cause: &str) -> DestinationError {
        let (destination, action) = (self.destination.url().to_owned(), format!("write {}", self.database));
        DestinationError::Unavailable { destination, action, cause: cause.to_owned() }
    }

    fn refused(self, number: u64, cause: impl ToString) -> DestinationError {
        let (destination, action) = (self.destination.url().to_owned(), format!("go on after {}", self.path(number)));
        DestinationError::Refused { destination, action, cause: cause.to_string() }
    }

    /// The numbers that a listing shows, ascending.
    async fn numbers(self) -> Result<Vec<u64>, DestinationError> {
        let prefix = format!("{}/", self.database);
        let listed = self.destination.list(&format!("{prefix}{GENERATIONS}")).await?;
        Ok(listed.iter().filter_map(|object| number_of_record(object.name.strip_prefix(&prefix)?)).collect())
    }

    async fn after(self, number: u64) -> Result<Option<Highest>, DestinationError> {
        match number.checked_add(1) {
            Some(next) => self.at(next).await,
            None => Ok(None),
        }
    }

    async fn at(self, number: u64) -> Result<Option<Highest>, DestinationError> {
        let content = match self.destination.read(&self.path(number), 0, Record::MAX_BYTES).await {
            Err(DestinationError::NotFound { .. }) => return Ok(None),
            read => read?,
        };
        match Record::decode(&content) {
            Err(error @ RecordError::Newer(_)) => Err(self.refused(number, error)),
            decoded => Ok(Some(Highest { number, record: decoded.ok() })),
        }
    }
}

/// Who writes a record.
pub(super) struct Author {
    pub(super) generation: Generation,
    /// As [`Record::holder`].
    pub(super) holder: String,
}

/// What a new record says: the fields of [`Record`] with these names.
#[derive(Clone, Copy)]
pub(super) struct Says {
    pub(super) kind: RecordKind,
    pub(super) started: Option<Lineage>,
}
