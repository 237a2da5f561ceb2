//! Reads and writes the records of a database's generations at one destination.

use bytes::Bytes;
use seawall_destination::{Creation, Destination, DestinationError};
use seawall_history::{Generation, Highest, Record, RecordError};
use seawall_host::probe::mutant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{GENERATIONS, number_of_record, record_name};

/// How many records to read beyond those that a listing shows. A listing may lag.
const MAX_UNLISTED: usize = 100;

/// The records of a database at a destination.
#[derive(Clone, Copy)]
pub(crate) struct Records<'a> {
    pub(crate) destination: &'a dyn Destination,
    pub(crate) database: &'a DatabaseName,
}

impl Records<'_> {
    /// The highest record, without listing any objects; `None` if there is none.
    ///
    /// # Errors
    /// As [`Records::highest_from`].
    pub(crate) async fn highest(self) -> Result<Option<Highest>, DestinationError> {
        self.highest_from(self.numbers().await?.pop().unwrap_or(0)).await
    }

    /// The highest record, given the highest number that was `listed`, or 0.
    ///
    /// # Errors
    /// The destination's. It is refused if a newer Seawall wrote the record, and not found if that was deleted
    /// meanwhile.
    pub(super) async fn highest_from(self, listed: u64) -> Result<Option<Highest>, DestinationError> {
        for number in (listed..=u64::MAX).take(MAX_UNLISTED) {
            if self.has_after(number).await? {
                continue;
            }
            // The next record was absent, and this one is there afterwards: so it was the highest in between.
            return if number == 0 { Ok(None) } else { self.read(number).await.map(Some) };
        }
        Err(self.unavailable("its listing lacks too many records"))
    }

    /// Whether the record with this `number` is still the highest, and that of `author`. If so, whoever takes over from
    /// now on finds everything that was uploaded before this call.
    ///
    /// # Errors
    /// The destination's.
    pub(crate) async fn is_held(self, number: u64, author: Generation) -> Result<bool, DestinationError> {
        if self.has_after(number).await? && !mutant("takeover-ignored") {
            return Ok(false);
        }
        // Records are deleted oldest first. So if the next one was deleted, this one is gone too.
        let own = self.find(number).await?.and_then(|own| own.record);
        Ok(own.is_some_and(|own| own.generation == author) || mutant("own-record-unchecked"))
    }

    /// Whether a record follows the one with this `number`.
    ///
    /// # Errors
    /// The destination's.
    pub(crate) async fn has_after(self, number: u64) -> Result<bool, DestinationError> {
        let Some(next) = number.checked_add(1) else { return Ok(false) };
        Ok(self.find(next).await?.is_some())
    }

    /// The number that follows `last`.
    ///
    /// # Errors
    /// It is refused if too few are left.
    pub(crate) fn number_after(self, last: u64) -> Result<u64, DestinationError> {
        let cause = "no record can follow that number, so Seawall did not write it. Find out who did, and delete the \
                     record or the objects that have it";
        if last < u64::MAX / 2 { Ok(last + 1) } else { Err(self.refused(last, cause)) }
    }

    /// Creates a record, unless its `number` is taken. Only reading the highest one tells whose it is afterwards: an
    /// answer may be lost, and some stores ignore the condition.
    ///
    /// # Errors
    /// The destination's.
    pub(crate) async fn create(self, number: u64, record: &Record) -> Result<(), DestinationError> {
        let path = self.path(number);
        let create = || self.destination.create(&path, vec![Bytes::from(record.encode())]);
        if create().await? == Creation::AlreadyExists && mutant("record-overwritten") {
            self.destination.delete(&path).await?;
            create().await?;
        }
        Ok(())
    }

    /// Deletes the records below `number`, oldest first, and stops at the first that stays: see [`Records::is_held`].
    ///
    /// # Errors
    /// The destination's.
    pub(crate) async fn delete_below(self, number: u64) -> Result<(), DestinationError> {
        for older in self.numbers().await?.into_iter().take_while(|older| *older < number) {
            self.destination.delete(&self.path(older)).await?;
        }
        Ok(())
    }

    /// The name of a record at the destination.
    pub(crate) fn path(self, number: u64) -> String {
        format!("{}/{}", self.database, record_name(number))
    }

    /// The error of a destination at which this cannot be settled now.
    pub(crate) fn unavailable(self, cause: &str) -> DestinationError {
        let (destination, action) = (self.destination.url().to_owned(), format!("use {}", self.database));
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

    async fn find(self, number: u64) -> Result<Option<Highest>, DestinationError> {
        match self.read(number).await {
            Err(DestinationError::NotFound { .. }) => Ok(None),
            read => read.map(Some),
        }
    }

    async fn read(self, number: u64) -> Result<Highest, DestinationError> {
        match Record::decode(&self.destination.read(&self.path(number), 0, Record::MAX_BYTES).await?) {
            Err(error @ RecordError::Newer(_)) => Err(self.refused(number, error)),
            decoded => Ok(Highest { number, record: decoded.ok() }),
        }
    }
}
