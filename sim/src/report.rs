//! The options of a run, and its report.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use crate::fault_family::FaultFamily;

/// Everything that decides a run: equal options give equal runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunOptions {
    /// The seed of every random draw.
    pub seed: u64,
    /// How long faults are injected, in virtual time. Recovery and the final comparison come afterwards.
    #[serde(with = "seconds")]
    pub duration: Duration,
    /// The number of nodes, if the seed should not choose it.
    pub nodes: Option<usize>,
    /// Families that stay off even if the seed chooses them.
    pub without: BTreeSet<FaultFamily>,
    /// How many moves the random operator makes, if nothing else is to be played.
    pub operator: Option<usize>,
    /// The deliberate defect to turn on. It needs a build with the feature `mutants`.
    pub mutant: Option<String>,
    /// Whether to report every event. This does not influence the run.
    pub trace: bool,
}

impl RunOptions {
    /// The default duration of a run.
    pub const DEFAULT_DURATION: Duration = Duration::from_secs(60);

    /// The default options for `seed`.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            duration: Self::DEFAULT_DURATION,
            nodes: None,
            without: BTreeSet::new(),
            operator: None,
            mutant: None,
            trace: false,
        }
    }
}

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunReport {
    /// The seed.
    pub seed: u64,
    /// A description of what the seed chose: nodes, agents, databases, destinations, fault families, sizes.
    pub configuration: String,
    /// The number of nodes.
    pub nodes: usize,
    /// The families that were on.
    pub families: BTreeSet<FaultFamily>,
    /// The rolling hash of all events. Equal runs have equal hashes.
    #[serde(with = "hexadecimal")]
    pub hash: u64,
    /// The virtual time that passed, including recovery.
    #[serde(with = "seconds")]
    pub virtual_time: Duration,
    /// How often a task was polled.
    pub polls: u64,
    /// Transactions that applications committed.
    pub commits: u64,
    /// How many of them the cluster acknowledged.
    pub acknowledged: u64,
    /// How many restored databases were compared with their source.
    pub restores: u64,
    /// How often each kind of fault struck.
    pub faults: BTreeMap<String, u64>,
    /// How often each rare path was taken.
    pub reached: BTreeMap<String, u64>,
    /// The first property that did not hold, if any.
    pub outcome: Result<(), Violation>,
    /// All events in order, if the options asked for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trace: Vec<TraceEvent>,
}

#[cfg(test)]
impl RunReport {
    /// The report of a short run that went well, for tests that only pass it on.
    pub(crate) fn example(seed: u64) -> Self {
        Self {
            seed,
            configuration: "3 nodes, 1 agent\nfaults: bit rot".into(),
            nodes: 3,
            families: BTreeSet::from([FaultFamily::BitRot]),
            hash: 0xabc,
            virtual_time: Duration::from_secs(80),
            polls: 1000,
            commits: 10,
            acknowledged: 9,
            restores: 4,
            faults: BTreeMap::from([("crashes".into(), 2)]),
            reached: BTreeMap::from([("resync".into(), 1)]),
            outcome: Ok(()),
            trace: Vec::new(),
        }
    }
}

/// A property that did not hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{property}: {text}")]
pub struct Violation {
    /// The property, as the oracle names it.
    pub property: String,
    /// What was observed instead.
    pub text: String,
    /// The virtual time since the world began.
    #[serde(with = "seconds")]
    pub at: Duration,
}

/// One event of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceEvent {
    /// The virtual time since the world began.
    #[serde(with = "seconds")]
    pub at: Duration,
    /// The number of the machine; 0 is the simulator itself.
    pub machine: u32,
    /// The kind of event.
    pub kind: String,
    /// The value that is hashed together with the kind.
    pub value: u64,
    /// A description for people. It is not hashed.
    pub text: String,
    /// The rolling hash after this event. Once two runs differ, all later hashes differ too.
    #[serde(with = "hexadecimal")]
    pub hash: u64,
}

impl fmt::Display for TraceEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>13.6} m{:<3} {} {} {}", self.at.as_secs_f64(), self.machine, self.kind, self.value, self.text)
    }
}

/// Serialises durations as decimal seconds, exact to the nanosecond for runs of months.
mod seconds {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(duration.as_secs_f64())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        Duration::try_from_secs_f64(f64::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

/// Serialises hashes as hexadecimal text, because JSON readers that use floating-point numbers would round them.
mod hexadecimal {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(hash: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{hash:016x}"))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        u64::from_str_radix(&String::deserialize(deserializer)?, 16).map_err(serde::de::Error::custom)
    }
}
