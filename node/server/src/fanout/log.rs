//! The replica as the fan-out sees it.

use std::io;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use seawall_host::time::UnixMillis;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use seawall_replica::consensus::{Changes, LogPin, ProposeError, Replica};
use seawall_replica::space::destination_limit;
use seawall_replica::state::{Applied, DatabaseView, Leadership, RemovedDatabase, SegmentRecord};

/// What the fan-out needs from the replica; a trait, so that tests need no cluster. [`Replica`] documents the methods.
#[expect(missing_docs, reason = "documented at `Replica`")]
pub trait CommittedLog: Send + Sync + 'static {
    fn cluster_uuid(&self) -> Bytes;
    fn databases(&self) -> Vec<DatabaseName>;
    fn database(&self, name: &DatabaseName) -> Option<DatabaseView>;
    fn name_key(&self, name: &DatabaseName) -> Option<[u8; 16]>;
    fn removed(&self) -> Vec<RemovedDatabase>;
    fn being_deleted(&self, name: &DatabaseName) -> Option<RemovedDatabase>;
    fn due_for_removal(&self, now_ms: i64) -> Vec<(DatabaseName, Incarnation)>;
    fn changes(&self, reason: &'static str) -> Box<dyn LogChanges>;
    fn segments(&self, name: &DatabaseName, incarnation: Incarnation, after: Txid, limit: usize) -> Vec<SegmentRecord>;
    fn segment_bytes<'a>(&'a self, record: &'a SegmentRecord) -> BoxFuture<'a, io::Result<Option<Vec<Bytes>>>>;
    /// One part of a segment, so that a large one need not be in memory as a whole.
    fn segment_part<'a>(&'a self, record: &'a SegmentRecord, part: usize) -> BoxFuture<'a, io::Result<Option<Bytes>>>;
    fn propose(&self, command: v1::Command) -> BoxFuture<'static, Result<Applied, ProposeError>>;
    fn leadership(&self) -> Leadership;
    fn cluster_time(&self) -> Option<UnixMillis>;
    fn pin(&self, name: &DatabaseName, reason: &'static str, from: Txid) -> Box<dyn Pin>;
    /// Bytes of log that one destination may keep.
    fn destination_limit(&self) -> u64;

    /// The segment that has or skips `txid`, if the position log reaches back that far.
    fn segment_with(&self, name: &DatabaseName, incarnation: Incarnation, txid: Txid) -> Option<SegmentRecord> {
        self.segments(name, incarnation, Txid(txid.0.checked_sub(1)?), 1).pop().filter(|record| record.first <= txid)
    }
}

/// Tells which databases changed. [`Changes`] documents the methods.
#[expect(missing_docs, reason = "documented at `Changes`")]
pub trait LogChanges: Send + 'static {
    fn take(&mut self) -> Vec<DatabaseName>;
    fn done(&self);
    fn wait(&self) -> BoxFuture<'static, ()>;
}

impl LogChanges for Changes {
    fn take(&mut self) -> Vec<DatabaseName> {
        Changes::take(self)
    }

    fn done(&self) {
        Changes::done(self);
    }

    fn wait(&self) -> BoxFuture<'static, ()> {
        Changes::wait(self).boxed()
    }
}

/// Keeps pieces of the log file until it is dropped.
pub trait Pin: Send + Sync + 'static {
    /// Releases the entries below `from`.
    fn advance(&self, from: Txid);
    /// Bytes of log from the first piece that it keeps, including those of other databases.
    fn bytes(&self) -> u64;
    /// Log entries from the first one that it keeps, including those of other databases.
    fn entries(&self) -> u64;
}

impl Pin for LogPin {
    fn advance(&self, from: Txid) {
        LogPin::advance(self, from);
    }

    fn bytes(&self) -> u64 {
        LogPin::bytes(self)
    }

    fn entries(&self) -> u64 {
        LogPin::entries(self)
    }
}

impl CommittedLog for Replica {
    fn cluster_uuid(&self) -> Bytes {
        Replica::cluster_uuid(self)
    }

    fn databases(&self) -> Vec<DatabaseName> {
        Replica::databases(self)
    }

    fn database(&self, name: &DatabaseName) -> Option<DatabaseView> {
        Replica::database(self, name)
    }

    fn name_key(&self, name: &DatabaseName) -> Option<[u8; 16]> {
        Replica::name_key(self, name)
    }

    fn being_deleted(&self, name: &DatabaseName) -> Option<RemovedDatabase> {
        Replica::being_deleted(self, name)
    }

    fn removed(&self) -> Vec<RemovedDatabase> {
        Replica::removed(self)
    }

    fn due_for_removal(&self, now_ms: i64) -> Vec<(DatabaseName, Incarnation)> {
        Replica::due_for_removal(self, now_ms)
    }

    fn changes(&self, reason: &'static str) -> Box<dyn LogChanges> {
        Box::new(Replica::changes(self, reason))
    }

    fn segments(&self, name: &DatabaseName, incarnation: Incarnation, after: Txid, limit: usize) -> Vec<SegmentRecord> {
        Replica::segments(self, name, incarnation, after, limit)
    }

    fn segment_bytes<'a>(&'a self, record: &'a SegmentRecord) -> BoxFuture<'a, io::Result<Option<Vec<Bytes>>>> {
        Replica::segment_bytes(self, record).boxed()
    }

    fn segment_part<'a>(&'a self, record: &'a SegmentRecord, part: usize) -> BoxFuture<'a, io::Result<Option<Bytes>>> {
        async move {
            let Some(entry) = record.entries.get(part) else {
                let cause = format!("the segment has {} parts, so there is no part {part}", record.entries.len());
                return Err(io::Error::new(io::ErrorKind::InvalidInput, cause));
            };
            let one = SegmentRecord { entries: vec![*entry], ..record.clone() };
            let parts = Replica::segment_bytes(self, &one).await?;
            Ok(parts.map(|parts| parts.into_iter().next().unwrap_or_default()))
        }
        .boxed()
    }

    fn propose(&self, command: v1::Command) -> BoxFuture<'static, Result<Applied, ProposeError>> {
        Replica::propose(self, command, Bytes::new())
    }

    fn leadership(&self) -> Leadership {
        Replica::leadership(self)
    }

    fn cluster_time(&self) -> Option<UnixMillis> {
        Replica::cluster_time(self)
    }

    fn pin(&self, name: &DatabaseName, reason: &'static str, from: Txid) -> Box<dyn Pin> {
        Box::new(Replica::pin(self, name, reason, from))
    }

    fn destination_limit(&self) -> u64 {
        let space = Replica::space(self);
        let others: Vec<_> = space.others.values().map(|report| report.map(|report| report.value)).collect();
        destination_limit(space.own.value.free_space(), &others)
    }
}
