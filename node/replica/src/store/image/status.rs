//! The state of an image, for its users.

use std::time::Duration;

use seawall_proto::position::{PageSize, Position, Txid};

/// The state of an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageStatus {
    /// The exact state to which it is folded; txid 0 while it is empty.
    pub position: Position,
    /// Page size there; `None` while it is empty.
    pub page_size: Option<PageSize>,
    /// Number of pages there, including the lock page.
    pub page_count: u32,
    /// Commit time of the last transaction folded, milliseconds since 1970.
    pub commit_time_ms: i64,
    /// Everything up to this txid survives a crash. The log must keep everything after it.
    pub durable: Txid,
    /// Why it is quarantined, if it is.
    pub quarantined: Option<String>,
}

/// How long a reader of the whole image may take …
const READING_TIMEOUT: Duration = Duration::from_hours(1);
/// … and how much longer for a large one, in bytes per second, because of slow disks and links.
const SLOWEST_READING: u64 = 64 << 10;

impl ImageStatus {
    /// How long a reader of the whole image may take.
    pub fn reading_limit(&self) -> Duration {
        let bytes = u64::from(self.page_size.map_or(0, PageSize::bytes)) * u64::from(self.page_count);
        READING_TIMEOUT + Duration::from_secs(bytes / SLOWEST_READING)
    }
}
