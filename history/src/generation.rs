//! Generations: who may upload.

use std::str::FromStr;

use seawall_proto::cluster_uuid::{self, Uuid};
use seawall_proto::position::Epoch;

/// Whether another cluster may take a database over without an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takeover {
    /// It may, as when a new container replaces the old one.
    Auto,
    /// It needs `--take-over`, or `seawall cluster recover`.
    Manual,
}

impl Takeover {
    /// The setting for a cluster of this many `nodes` whose configuration has none. A single machine is usually
    /// replaced as a whole. Several machines outlive each deploy, so another cluster is more likely a mistake.
    pub const fn default_for(nodes: usize) -> Self {
        if nodes > 1 { Self::Manual } else { Self::Auto }
    }
}

/// The text is not a [`Takeover`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("use auto or manual")]
pub struct InvalidTakeover;

impl FromStr for Takeover {
    type Err = InvalidTakeover;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "auto" => Ok(Self::Auto),
            "manual" => Ok(Self::Manual),
            _ => Err(InvalidTakeover),
        }
    }
}

/// A cluster as the uploader of one database. If any field changes, another generation begins. An election changes
/// none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generation {
    /// The cluster. A recovery gives it another uuid.
    pub cluster: Uuid,
    /// Where a single machine runs, because copies of its data directory share the uuid. 0 for other clusters.
    pub place: u64,
    /// Whether another cluster may take over from it.
    pub takeover: Takeover,
    /// The epoch of the last claim with `--take-over`; 0 if there was none.
    pub forced_in: Epoch,
}

impl Generation {
    /// Whether `other` is of the same cluster, or of one that this cluster was recovered from.
    pub fn descends_from(&self, other: &Self) -> bool {
        self.cluster == other.cluster || cluster_uuid::continues(&self.cluster, &other.cluster)
    }

    /// Whether `other` is the same cluster at another place: a copy of its data directory, or the same machine before
    /// a reboot.
    pub fn is_copy_of(&self, other: &Self) -> bool {
        self.cluster == other.cluster && self.place != other.place
    }
}
