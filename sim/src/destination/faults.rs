//! Faults of a destination.

use std::ops::Range;
use std::time::Duration;

/// How long a caller waits for an answer by default.
const TIME_OUT: Duration = Duration::from_secs(5);

/// The faults of one destination. By default, it has none and answers at once.
///
/// Shares are probabilities from 0 to 1, drawn for each request. Changes apply to requests that are sent later;
/// [`BucketFaults::gone`], [`BucketFaults::refuses`], [`BucketFaults::unconditional`] and [`BucketFaults::capacity`]
/// also apply to requests in progress.
#[derive(Clone, Debug, PartialEq)]
pub struct BucketFaults {
    /// The latency of a request and of its answer, each drawn from this range.
    pub latency: Range<Duration>,
    /// Additional latency in each direction, drawn in the same way. Unlike `latency`, it is a fault.
    pub delay: Range<Duration>,
    /// How long a caller waits for an answer.
    pub time_out: Duration,
    /// Share of requests that are carried out, but reported as timed out.
    pub time_out_after: f64,
    /// Share of requests that never arrive, and are reported as timed out.
    pub time_out_before: f64,
    /// Share of creations that are carried out only after they were reported as timed out.
    pub late_creations: f64,
    /// The longest time between that report and the creation.
    pub latest_creation: Duration,
    /// Share of creations whose upload breaks off halfway, and leaves nothing behind.
    pub broken_uploads: f64,
    /// Share of requests that start a burst of 429s and 503s.
    pub throttling: f64,
    /// How long such a burst lasts.
    pub burst: Range<Duration>,
    /// Every request is refused because of wrong credentials.
    pub refuses: bool,
    /// The rate of each transfer.
    pub bytes_per_second: Option<u64>,
    /// The capacity in bytes.
    pub capacity: Option<u64>,
    /// Share of listings that are stale.
    pub stale_listings: f64,
    /// How old a stale listing may be. It lacks what was created since then, and still contains what was deleted. Reads
    /// of an object by name are never stale.
    pub staleness: Duration,
    /// Share of objects that are acknowledged and then lost: half of them at once, the others within
    /// [`BucketFaults::forgets_within`]. Never set for all destinations of a run at once.
    pub lying: f64,
    /// The longest time until a lost object disappears.
    pub forgets_within: Duration,
    /// The destination cannot be reached.
    pub gone: bool,
    /// It ignores "only if none exists": if two clients create the same name, the last one wins.
    pub unconditional: bool,
    /// Share of conditional creations that are answered with "exists already" while another creation of the same name,
    /// which may still fail, is in progress.
    pub conflicts: f64,
}

impl Default for BucketFaults {
    fn default() -> Self {
        Self {
            latency: Duration::ZERO..Duration::ZERO,
            delay: Duration::ZERO..Duration::ZERO,
            time_out: TIME_OUT,
            time_out_after: 0.0,
            time_out_before: 0.0,
            late_creations: 0.0,
            latest_creation: TIME_OUT,
            broken_uploads: 0.0,
            throttling: 0.0,
            burst: Duration::from_millis(200)..Duration::from_secs(5),
            refuses: false,
            bytes_per_second: None,
            capacity: None,
            stale_listings: 0.0,
            staleness: Duration::from_secs(10),
            lying: 0.0,
            forgets_within: Duration::from_secs(20),
            gone: false,
            unconditional: false,
            conflicts: 0.0,
        }
    }
}

impl BucketFaults {
    /// The same destination without its faults. It keeps its latency, and whether it creates conditionally.
    pub fn healed(&self) -> Self {
        Self { latency: self.latency.clone(), unconditional: self.unconditional, ..Self::default() }
    }
}
