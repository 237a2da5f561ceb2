//! The options of a restore.

use std::path::PathBuf;
use std::time::Duration;

use seawall_destination::IntegrityCheck;
use seawall_history::GenerationId;
use seawall_host::time::UnixMillis;
use seawall_proto::position::Txid;

use super::read_ahead::ReadLimits;

/// The length of one ranged read, in bytes.
pub(super) const PART_BYTES: u64 = 4 << 20;

/// Concurrent ranged reads by default.
pub const DEFAULT_PARALLELISM: usize = 8;

/// The default interval between checkpoints.
pub const DEFAULT_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

/// Which state to restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum When {
    /// The newest.
    #[default]
    Newest,
    /// Exactly this one.
    Txid(Txid),
    /// The last one committed at or before this time.
    Time(UnixMillis),
}

/// The options of a restore.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    /// The file to create.
    pub output: PathBuf,
    /// The state to restore.
    pub when: When,
    /// Lets the history end with the last state of this generation, even if that was left behind.
    pub generation: Option<GenerationId>,
    /// Replace an existing file.
    pub force: bool,
    /// Let SQLite check the result.
    pub integrity_check: IntegrityCheck,
    /// Do nothing if the output exists.
    pub if_db_not_exists: bool,
    /// Do nothing if the source has nothing.
    pub if_replica_exists: bool,
    /// Plan only.
    pub dry_run: bool,
    /// Continue an interrupted restore to the same output, and if this one is interrupted, let the next one continue
    /// it.
    pub resume: bool,
    /// Write a checkpoint this often, unless that takes too much of the time.
    pub checkpoint_interval: Duration,
    /// Concurrent ranged reads of 4 MiB, at least 1. At most this many parts are in memory.
    pub parallelism: usize,
}

impl RestoreOptions {
    /// The newest state, to `output`, with the defaults of the command line.
    pub fn new(output: impl Into<PathBuf>) -> Self {
        Self {
            output: output.into(),
            when: When::Newest,
            generation: None,
            force: false,
            integrity_check: IntegrityCheck::None,
            if_db_not_exists: false,
            if_replica_exists: false,
            dry_run: false,
            resume: true,
            checkpoint_interval: DEFAULT_CHECKPOINT_INTERVAL,
            parallelism: DEFAULT_PARALLELISM,
        }
    }

    pub(super) fn read_limits(&self) -> ReadLimits {
        ReadLimits { parts: self.parallelism, part_bytes: PART_BYTES }
    }
}
