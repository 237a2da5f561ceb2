//! Generations: who may upload.

use std::fmt;
use std::str::FromStr;

use seawall_proto::cluster_uuid::{self, Uuid};
use xxhash_rust::xxh3::xxh3_64;

use crate::state::Ancestry;

/// Names a generation: a stretch of a database's history that one writer has shipped to one cluster.
///
/// A new cluster, a recovery, the start of a single machine, another writer and `--take-over` each begin one. An
/// election does not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GenerationId(pub u64);

impl GenerationId {
    /// The generation that the agent with this random id begins in `cluster`, after those in `ancestry`.
    ///
    /// All databases that an agent claims at its start get the same one, so one `--make-newest` names them all.
    pub fn begun_by(agent_id: u64, cluster: &[u8], ancestry: &Ancestry) -> Self {
        let mut id = Self(xxh3_64(&[&agent_id.to_le_bytes(), cluster].concat()));
        while id.0 == 0 || ancestry.reach(id).is_some() {
            id.0 = id.0.wrapping_add(1);
        }
        id
    }
}

impl fmt::Display for GenerationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The text is not a [`GenerationId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a generation: `seawall history` lists them, such as 9c3a1f20bc4de019")]
pub struct InvalidGeneration;

impl FromStr for GenerationId {
    type Err = InvalidGeneration;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let id = u64::from_str_radix(text, 16).ok().map(Self);
        id.filter(|id| id.0 != 0 && id.to_string() == text).ok_or(InvalidGeneration)
    }
}

/// Who ships a database: a hash of a host name and a path. The default is nobody.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Writer(pub u64);

impl Writer {
    /// The writer with this label, such as `web-1:/data/app.db`.
    pub fn of(label: &str) -> Self {
        Self(xxh3_64(label.as_bytes()))
    }
}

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

/// A generation as the author of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generation {
    /// Its name; 0 while the database is being restored, before its first claim.
    pub id: GenerationId,
    /// The cluster. A recovery gives it another uuid.
    pub cluster: Uuid,
    /// The index of the log entry with which it began. That orders the generations of one cluster.
    pub index: u64,
    /// Whether another cluster may take over from it.
    pub takeover: Takeover,
}

impl Generation {
    /// Whether `other` is this generation, or an earlier one of its cluster.
    pub fn succeeds(&self, other: &Self) -> bool {
        self.cluster == other.cluster && (self.id == other.id || self.index > other.index)
    }

    /// Whether its cluster was recovered from that of `other`.
    pub fn is_recovered_from(&self, other: &Self) -> bool {
        cluster_uuid::continues(&self.cluster, &other.cluster)
    }
}
