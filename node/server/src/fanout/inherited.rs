//! A database that another machine wrote until now, and that continues here.

use futures::future::BoxFuture;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Txid;

use super::Successor;
use crate::restore::{ByteStream, Listing, PartRead, RestoreSource, SearchScope, SourceError, SourceObject};

/// Where it is restored from. The machine that wrote it is told before the last commits are read.
pub struct Inherited<'a> {
    /// Where its backups are.
    pub source: Box<dyn RestoreSource>,
    /// Tells that machine.
    pub successor: &'a Successor,
    /// The database.
    pub database: &'a DatabaseName,
    /// The host and the path where it continues, for people.
    pub holder: String,
}

impl RestoreSource for Inherited<'_> {
    fn describe(&self) -> &str {
        self.source.describe()
    }

    fn list(&self, breadth: SearchScope) -> BoxFuture<'_, Result<Listing, SourceError>> {
        self.source.list(breadth)
    }

    fn take_over(&self) -> BoxFuture<'_, bool> {
        Box::pin(self.successor.take_over(self.database, &self.holder))
    }

    fn announce(&self, txid: Txid) {
        self.source.announce(txid);
    }

    fn read(&self, object: &SourceObject) -> ByteStream {
        self.source.read(object)
    }

    fn read_part(&self, object: &SourceObject, offset: u64, length: u64) -> Option<PartRead> {
        self.source.read_part(object, offset, length)
    }
}
