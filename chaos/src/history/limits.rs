//! The limits by which a run is judged.

use serde::{Deserialize, Serialize};

/// The limits by which a run is judged. They are part of the history, so that it can be judged again by the same
/// limits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Limits {
    /// A run with fewer commits proves nothing.
    pub commits_at_least: u64,
    /// How long recovery may take after the end of the faults, in milliseconds.
    pub recovery_ms: u64,
    /// Whether health must be green once the faults are over.
    pub ends_green: bool,
    /// How long a txid can be restored by its number after its promise, in milliseconds; `None` means for ever. The
    /// newest state can always be restored.
    pub history_kept_ms: Option<u64>,
    /// How long an agent may continue to ship after it lost its right on all nodes, in milliseconds.
    pub right_outlived_ms: u64,
    /// If other rights are removed or tested, an agent with the right must get a promise at least this often, in
    /// milliseconds.
    pub undisturbed_ms: u64,
    /// Processes that ran for less than this, in milliseconds, are not checked for growth.
    pub leak_after_ms: u64,
    /// Resident memory, in bytes.
    pub memory: Growth,
    /// Open descriptors.
    pub descriptors: Growth,
    /// The data directory, in bytes.
    pub disk: Growth,
}

/// How much a value may grow during a process's life.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Growth {
    /// The maximum value at any time, if there is one.
    pub cap: Option<u64>,
    /// Growth by less than this, from the second quarter of a life to the last, is no leak.
    pub floor: u64,
    /// Growth by less than this percentage of the value in the second quarter is no leak either.
    pub percent: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            commits_at_least: 100,
            recovery_ms: 120_000,
            ends_green: true,
            history_kept_ms: None,
            right_outlived_ms: 3_000,
            undisturbed_ms: 20_000,
            leak_after_ms: 600_000,
            memory: Growth { cap: Some(1 << 30), floor: 32 << 20, percent: 25 },
            // 1024 is the default limit of open descriptors.
            descriptors: Growth { cap: Some(1024), floor: 24, percent: 25 },
            disk: Growth { cap: None, floor: 512 << 20, percent: 50 },
        }
    }
}
