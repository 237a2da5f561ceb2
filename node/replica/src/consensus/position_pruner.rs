//! Deletes records that the position log no longer needs.

use std::collections::BTreeSet;

use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};

use super::live_state::LiveState;
use crate::store::position_log::PositionLogError;

/// A record of the position log is old once this many entries follow it.
const OLD: u64 = 1_000_000;

/// Deletes records whose entries are purged from the log, if no destination has their transactions either, or if they
/// are [`OLD`]. Otherwise a destination that keeps everything, or is gone for good, would keep them forever. Nothing is
/// lost: later checksums build on the earlier ones, and the destination has the commit times. Nothing is kept of
/// removed databases.
#[derive(Default)]
pub(super) struct PositionPruner {
    /// The last change of a database that it has processed.
    seen: u64,
    /// The first entry that the log still has, and the first that is not old. When either changes, all databases are
    /// looked at.
    limits: (u64, u64),
    /// Databases that may have records to delete.
    due: BTreeSet<DatabaseName>,
}

impl PositionPruner {
    /// Deletes records that are no longer needed, at most one batch for each database.
    ///
    /// # Errors
    /// Those of the position log; the next call continues.
    pub(super) async fn prune_all(&mut self, live: &LiveState) -> Result<(), PositionLogError> {
        let (changed, seen, _) = live.changed_since(self.seen);
        self.seen = seen;
        self.due.extend(changed);
        let held_from = live.log.first_held().unwrap_or(0);
        let limits = (held_from, old_below(live.log.state().last.map_or(0, |last| last.index), held_from));
        if self.limits != limits {
            self.limits = limits;
            self.due.extend(live.lock().cluster.databases().keys().cloned());
        }
        for name in self.due.clone() {
            if !self.prune(live, &name).await? {
                self.due.remove(&name);
            }
        }
        Ok(())
    }

    /// Whether there is nothing to delete until an entry is applied, or the log is purged.
    pub(super) fn is_done(&self) -> bool {
        self.due.is_empty()
    }

    /// Returns whether there may be more to delete.
    async fn prune(&self, live: &LiveState, name: &DatabaseName) -> Result<bool, PositionLogError> {
        let (held_from, old) = self.limits;
        let (known, removed) = {
            let inner = live.lock();
            let known = inner.cluster.databases().get(name).map(|database| {
                let head = &database.head;
                (Incarnation(head.incarnation), database.floor().unwrap_or(Txid::NONE), Txid(head.txid))
            });
            (known, inner.cluster.removed_incarnations(name))
        };
        let mut more = false;
        if let Some((incarnation, floor, head)) = known {
            more |= floor > Txid::NONE && live.positions.prune(name, incarnation, floor, held_from).await?;
            more |= old > 0 && live.positions.prune(name, incarnation, head, old).await?;
        }
        for incarnation in removed {
            while live.positions.prune(name, incarnation, Txid(u64::MAX), u64::MAX).await? {}
            // The last records may not be stored yet.
            more |= !live.positions.segments(name, incarnation, Txid::NONE, 1).is_empty();
        }
        Ok(more)
    }
}

/// The index below which records are old and their entries purged. It grows in large steps, so that not every new entry
/// causes a scan of all records.
fn old_below(last: u64, held_from: u64) -> u64 {
    let old = last.saturating_sub(OLD).min(held_from);
    old - old % (OLD / 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_old_after_a_million_entries_but_not_while_the_log_has_what_they_are_of() {
        assert_eq!(old_below(1_099_999, 1_000_000), 0);
        assert_eq!(old_below(1_250_000, 1_200_000), 200_000);
        assert_eq!(old_below(9_250_000, 1_234_567), 1_200_000);
    }
}
