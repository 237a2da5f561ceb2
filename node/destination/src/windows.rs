//! When the objects of a destination are created.

use std::time::Duration;

/// When one destination gets new objects of each level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Windows {
    /// Close a window of level 0 after this long at the latest …
    pub upload_interval: Duration,
    /// … or when its segments have this many bytes. A merged object that is not larger is sent in one request.
    pub upload_bytes: u64,
    /// How much longer than `upload_interval` a commit may take to get there; see [`Windows::max_lag`].
    pub lag_margin: Duration,
    /// Merge what changed into an object of level 1 this often; zero for never.
    pub level_one_interval: Duration,
    /// Merge what changed into an object of level 2 this often; zero for never.
    pub level_two_interval: Duration,
    /// Take a snapshot of a database this long after the last one, if it has changed.
    pub snapshot_interval: Duration,
    /// Take a snapshot when the merged objects since the last one have more bytes than the database, and at least this
    /// many. Without level 1, the objects of level 0 count.
    pub snapshot_min_bytes: u64,
}

impl Windows {
    /// How long a commit may take from the application to the destination before the database is no longer safe.
    pub fn max_lag(&self) -> Duration {
        self.upload_interval + self.lag_margin
    }
}

impl Default for Windows {
    fn default() -> Self {
        Self {
            upload_interval: Duration::from_secs(10),
            upload_bytes: 16 << 20,
            lag_margin: Duration::from_secs(30),
            level_one_interval: Duration::from_mins(5),
            level_two_interval: Duration::from_hours(1),
            snapshot_interval: Duration::from_hours(24),
            snapshot_min_bytes: 8 << 20,
        }
    }
}
