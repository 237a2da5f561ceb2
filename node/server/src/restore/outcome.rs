//! What a restore reports while it runs, and when it ends.

use std::time::Duration;

use seawall_history::Note;
use seawall_host::time::UnixMillis;
use seawall_proto::position::{Position, Txid};

use super::source::SourceObject;

/// Receives the progress of a restore.
pub trait Progress: Send + Sync {
    /// From now on, this many bytes have to be read.
    fn planned(&self, bytes: u64);
    /// This many more bytes were read.
    fn read(&self, bytes: u64);
    /// Something the operator should know.
    fn warn(&self, message: &str);
}

/// One object that a plan reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedObject {
    /// The object.
    pub object: SourceObject,
    /// The last transaction taken from it.
    pub until: Txid,
}

/// How long a restore would take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Estimate {
    /// The size of all objects of the plan.
    pub bytes: u64,
    /// Bytes of the first object that were read to find out.
    pub sampled: u64,
    /// How fast they arrived.
    pub bytes_per_second: u64,
    /// How long all bytes take at that rate.
    pub duration: Duration,
}

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The exact state.
    pub position: Position,
    /// What the file says about itself, if its file system has attributes.
    pub note: Note,
    /// Commit time of its last transaction.
    pub time: UnixMillis,
    /// The file's size in bytes.
    pub size: u64,
    /// Where its bytes came from, in the order of use.
    pub sources: Vec<String>,
    /// How long it took.
    pub duration: Duration,
}

/// How a restore ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The file is in place.
    Restored(Restored),
    /// A dry run: what would be read.
    Planned {
        /// The state.
        txid: Txid,
        /// The objects in order.
        objects: Vec<PlannedObject>,
        /// How long it would take; `None` if the first object could not be read.
        estimate: Option<Estimate>,
    },
    /// The output exists, so nothing was done, as requested.
    DatabaseExists,
    /// The source has nothing, so nothing was done, as requested.
    NothingToRestore,
}

/// Reports nothing.
pub struct Silent;

impl Progress for Silent {
    fn planned(&self, _: u64) {}
    fn read(&self, _: u64) {}
    fn warn(&self, _: &str) {}
}
