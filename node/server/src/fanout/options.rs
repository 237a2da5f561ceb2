//! Options of the fan-out.

use std::time::Duration;

use seawall_history::{Generation, Takeover};
use seawall_host::backoff::Backoff;
use seawall_proto::position::Epoch;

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
    /// Where a single machine runs: its records tell it from a copy of its data directory that runs elsewhere. 0 for
    /// other clusters.
    pub place: u64,
}

impl FanoutOptions {
    /// Whether this is a single machine.
    pub(super) const fn is_single_machine(&self) -> bool {
        self.place != 0
    }

    /// The generation of the `cluster` with these options, for a database that was last `forced_in` this epoch.
    pub(super) fn generation(&self, cluster: &[u8], forced_in: Epoch) -> Generation {
        let cluster = cluster.try_into().unwrap_or_default();
        Generation { cluster, place: self.place, takeover: self.takeover, forced_in }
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
            place: 0,
        }
    }
}
