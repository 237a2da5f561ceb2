//! How a cluster continues what a destination already has. Pure.

use std::sync::Arc;

use seawall_host::probe::mutant;
use seawall_host::time::UnixMillis;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Position, Txid};

use crate::backup::{Backup, Listed};
use crate::restore::SourceObject;
use crate::restore::plan::{Goal, plan};

/// A restore should read no more objects than this, or than the database has MiB. Otherwise, each deploy would make the
/// next one slower.
const SHORT_CHAIN: u64 = 4;

/// The objects that a restore of one state reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Chain {
    /// The state.
    pub(super) end: Position,
    /// The snapshot that it begins with; 0 if it begins with the first transaction.
    pub(super) snapshot: Txid,
    /// When its first object was stored, if the store says so.
    pub(super) copied: Option<UnixMillis>,
    /// The size of all objects, and of those after the first, in bytes.
    pub(super) bytes: u64,
    pub(super) later_bytes: u64,
    objects: u64,
    /// The lowest start in their names.
    start: u64,
}

impl Chain {
    /// The chain to the state `end` in the history of `backup`; `None` if no objects lead to its txid.
    pub(super) fn to(backup: &Backup, end: Position) -> Option<Self> {
        let (here, history): (_, Vec<&Listed<ObjectName>>) = (Arc::from(""), backup.history().collect());
        let objects: Vec<_> = history.iter().map(|it| SourceObject::listed(&here, it.name, it.size)).collect();
        let plan = plan(&objects, |_| true, None, Goal::Exactly(end.txid)).ok()?;
        let (first, bytes) = (history[plan.steps.first()?.object], plan.bytes(&objects));
        Some(Self {
            end,
            snapshot: if first.name.level == Level::Snapshot { first.name.last } else { Txid::NONE },
            copied: first.modified,
            bytes,
            later_bytes: bytes - first.size,
            objects: plan.steps.len() as u64,
            start: plan.steps.iter().map(|step| objects[step.object].name.start).min()?,
        })
    }

    /// The chain of a snapshot of so many `bytes` that was stored just now.
    pub(super) const fn of_snapshot(end: Position, bytes: u64) -> Self {
        Self { end, snapshot: end.txid, copied: None, bytes, later_bytes: 0, objects: 1, start: u64::MAX }
    }

    /// This chain with one more object, of so many `bytes`, that leads to `end`.
    pub(super) fn continued(self, end: Position, bytes: u64) -> Self {
        Self {
            end,
            bytes: self.bytes + bytes,
            later_bytes: self.later_bytes + bytes,
            objects: self.objects + 1,
            ..self
        }
    }

    /// Whether each of today's `recipients` can read all of it. `backup` is what it is from.
    pub(super) fn is_for(&self, backup: &Backup, recipients: u64) -> bool {
        backup.timeline.has_recipients_since(self.start, recipients)
    }

    /// Whether it begins where the chain to the `newest` state does. The previous owner may be deleting what is before.
    pub(super) fn lasts_as_long_as(&self, newest: &Self) -> bool {
        self.snapshot == newest.snapshot || mutant("difference-from-any-state")
    }

    /// Whether a new snapshot of a database with so many bytes would be better.
    pub(super) fn is_long(&self, database_bytes: u64) -> bool {
        self.objects > SHORT_CHAIN.max(database_bytes >> 20)
    }
}

/// Whether the history of `backup` leads to `txid`.
pub(super) fn reaches(backup: &Backup, txid: Txid) -> bool {
    Chain::to(backup, Position { txid, ..Position::default() }).is_some()
}

/// What the cluster's log says about a destination's newest state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logged {
    /// It has that state.
    Same {
        /// Whether the cluster got it from outside, with a skip.
        is_skip: bool,
    },
    /// It has another state with that txid, or has skipped the txid.
    Other,
    /// It does not reach back that far.
    Forgotten,
}

/// How uploads go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// After the watermark, as before.
    Own,
    /// After the newest state, which another cluster has left. Nothing of that is uploaded again.
    Adopt(Chain),
    /// With one object that leads past the newest state, because the log does not lead on from there.
    Leap,
    /// With a snapshot: the destination has lost what the cluster had uploaded.
    Anew,
}

/// What decides how uploads go on.
pub(super) struct Situation<'a> {
    pub(super) backup: &'a Backup,
    /// The destination's newest state, which the cluster has gone on from; txid 0 if it has none.
    pub(super) newest: Position,
    pub(super) logged: Logged,
    /// How far the cluster's own uploads have come there.
    pub(super) watermark: Txid,
    /// Whether the cluster is the one that has started there last.
    pub(super) has_started_last: bool,
    /// A hash of the public keys that new objects are encrypted for.
    pub(super) recipients: u64,
}

/// Decides how uploads go on.
pub(super) fn way(situation: &Situation<'_>) -> Way {
    let Situation { backup, newest, logged, watermark, has_started_last, recipients } = *situation;
    let is_own = has_started_last && matches!(logged, Logged::Same { is_skip: false } | Logged::Forgotten);
    if newest.txid <= watermark || is_own {
        return if watermark == Txid::NONE || reaches(backup, watermark) { Way::Own } else { Way::Anew };
    }
    let is_usable = |chain: &Chain| matches!(logged, Logged::Same { .. }) && chain.is_for(backup, recipients);
    Chain::to(backup, newest).filter(is_usable).map_or(Way::Leap, Way::Adopt)
}

#[cfg(test)]
#[path = "inheritance_tests.rs"]
mod tests;
