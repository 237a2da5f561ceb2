//! Pins of the log file, by database and txid.

use parking_lot::Mutex;
use seawall_host::probe::mutant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};

use super::replica::Replica;
use crate::store::log::LogFilePin;

/// Keeps pieces of the log file until it is dropped.
pub struct LogPin {
    replica: Replica,
    name: DatabaseName,
    pin: Mutex<LogFilePin>,
}

impl LogPin {
    /// Moves the pin up: entries below `from` are no longer needed for it.
    pub fn advance(&self, from: Txid) {
        let (_, index) = self.replica.first_needed(&self.name, from);
        self.pin.lock().advance(index);
    }

    /// Bytes of the log file from the first entry on that the pin keeps.
    pub fn bytes(&self) -> u64 {
        let from = self.pin.lock().from();
        self.replica.parts.live.log.bytes_from(from)
    }

    /// Entries of the log from the first one on that the pin keeps.
    pub fn entries(&self) -> u64 {
        let from = self.pin.lock().from();
        let last = self.replica.parts.live.log.state().last;
        last.map_or(0, |last| (last.index + 1).saturating_sub(from))
    }
}

impl Replica {
    /// Keeps the log file's entries of `name` from txid `from` on, until the pin is dropped or moved.
    pub fn pin(&self, name: &DatabaseName, reason: &'static str, from: Txid) -> LogPin {
        // The pin starts at 0, so that the entry is not deleted during the lookup.
        let pin = self.parts.live.log.pin(0, reason);
        pin.advance(self.first_needed(name, from).1);
        LogPin { replica: self.clone(), name: name.clone(), pin: Mutex::new(pin) }
    }

    /// The incarnation of a database, and the first log entry that has `from` or a later transaction.
    fn first_needed(&self, name: &DatabaseName, from: Txid) -> (Incarnation, u64) {
        let (incarnation, open, next) = {
            let inner = self.parts.live.lock();
            let database = inner.cluster.databases().get(name);
            let open =
                database.and_then(|database| database.open.as_ref()).and_then(|open| open.entries.first().copied());
            let next = inner.last_applied.map_or(0, |id| id.index + 1);
            (database.map_or(1, |database| database.head.incarnation), open, next)
        };
        let covering =
            self.parts.live.positions.segments(name, Incarnation(incarnation), Txid(from.0.saturating_sub(1)), 1);
        // A transaction in parts is needed from its first part on.
        let open = open.filter(|_| !mutant("open-transaction-not-pinned"));
        let index = covering.first().and_then(|record| record.entries.first().copied()).or(open).unwrap_or(next);
        (Incarnation(incarnation), index)
    }
}
