//! Options of the fan-out.

use std::time::Duration;

use seawall_history::{Generation, GenerationId, Takeover};
use seawall_host::backoff::Backoff;
use seawall_proto::v1;

use super::CommittedLog;

/// Options that apply to all destinations. The destinations have options of their own, too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FanoutOptions {
    /// Close a window of level 0 when it has this many segments.
    pub window_segments: usize,
    /// Bytes of windows in memory at a time, for each destination.
    pub memory_bytes: u64,
    /// Windows uploaded at a time, for each destination. If the destination hangs, each of them may block a thread.
    pub uploads_at_once: usize,
    /// Snapshots and merged objects uploaded at a time, for each destination.
    pub merges_at_once: usize,
    /// Log entries that may be kept for lagging destinations, however small the entries are: each costs memory, and
    /// time when a node starts.
    pub kept_entries: u64,
    /// Look for expired objects at a destination at most this often.
    pub sweep_interval: Duration,
    /// Report progress to the cluster at most this often, unless someone is waiting for it.
    pub progress_interval: Duration,
    /// Wait this long after the first failure, and twice as long after each further one, …
    pub retry_first: Duration,
    /// … up to this long.
    pub retry_most: Duration,
    /// Whether another cluster may take a database over from this one.
    pub takeover: Takeover,
    /// Whether this is `seawall run` on one machine. Each of its starts begins a generation.
    pub is_single_machine: bool,
}

impl FanoutOptions {
    /// A database's `generation` as the author of records.
    pub(crate) fn generation(&self, log: &dyn CommittedLog, generation: &v1::Generation) -> Generation {
        let (id, cluster) = (GenerationId(generation.id), log.cluster_uuid()[..].try_into().unwrap_or_default());
        Generation { id, cluster, index: generation.index, takeover: self.takeover }
    }

    /// The waits after failures.
    pub(super) fn backoff(&self) -> Backoff {
        Backoff::new(self.retry_first, self.retry_most)
    }
}

impl Default for FanoutOptions {
    fn default() -> Self {
        Self {
            window_segments: 20_000,
            memory_bytes: 128 << 20,
            uploads_at_once: 64,
            merges_at_once: 2,
            kept_entries: 500_000,
            sweep_interval: Duration::from_hours(1),
            progress_interval: Duration::from_secs(1),
            retry_first: Duration::from_secs(1),
            retry_most: Duration::from_secs(60),
            takeover: Takeover::Auto,
            is_single_machine: false,
        }
    }
}
