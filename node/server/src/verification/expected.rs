//! Finds out what is missing at a destination, from the names of its objects and from what should be there. Pure.

use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::Txid;
use seawall_proto::v1;
use seawall_replica::state::DatabaseView;

/// What a destination should have of one database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expected {
    /// The transactions up to this one were not uploaded from the log, so the cluster cannot tell what should be there.
    pub(super) inherited: Txid,
    /// The state at exactly this txid can be rebuilt from there.
    pub(super) watermark: Txid,
    /// The newest snapshot there; 0 if none.
    pub(super) snapshot: Txid,
    /// The first transaction that was ever found there in level 0; 0 if none was.
    pub(super) first: Txid,
    /// Transactions below this txid may have been deleted; 0 if none may.
    pub(super) floor: Txid,
}

impl Expected {
    /// What should be at the destination `name`.
    pub(super) fn at(view: &DatabaseView, name: &str) -> Self {
        // There may be objects before the cluster has recorded an upload, and one of them may be in the way of the
        // first one.
        let (progress, known) = (view.destinations.get(name), view.verifications.get(name));
        let promised = |number: fn(&v1::DestinationProgress) -> u64| Txid(progress.map_or(0, number));
        Self {
            inherited: promised(|progress| progress.inherited),
            watermark: promised(|progress| progress.watermark),
            snapshot: promised(|progress| progress.snapshot),
            first: Txid(known.map_or(0, |known| known.first_txid)),
            floor: promised(|progress| progress.floors.unwrap_or_default().level_zero),
        }
    }
}

/// Transactions that are missing in level 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hole {
    /// The first of them.
    pub(super) first: Txid,
    /// The last of them.
    pub(super) last: Txid,
}

impl Hole {
    /// Their number.
    pub(super) fn transactions(self) -> u64 {
        self.last.0 - self.first.0 + 1
    }
}

/// What is missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Lost {
    /// The missing transactions, ascending.
    pub(super) holes: Vec<Hole>,
    /// Whether the newest snapshot is missing.
    pub(super) snapshot: bool,
    /// Whether the inherited state is missing, and no snapshot replaces it.
    pub(super) base: bool,
    /// The newest transaction that is there, if the cluster itself has lost it; otherwise 0.
    pub(super) by_cluster: Txid,
}

impl Lost {
    /// Whether nothing is missing at the destination.
    pub(super) fn is_nothing(&self) -> bool {
        self.holes.is_empty() && !self.snapshot
    }
}

/// The first transaction that is there in level 0; 0 if none is.
pub(super) fn first_transaction(names: &[ObjectName]) -> Txid {
    log_objects(names).map(|name| name.first).min().unwrap_or(Txid::NONE)
}

fn log_objects(names: &[ObjectName]) -> impl Iterator<Item = &ObjectName> {
    names.iter().filter(|name| name.level == Level::Log)
}

/// What is `expected`, but not among `names`.
pub(super) fn lost(names: &[ObjectName], expected: &Expected) -> Lost {
    let Expected { inherited, watermark, snapshot, first, floor } = *expected;
    if watermark == Txid::NONE {
        return Lost::default();
    }
    let is_newest = |name: &ObjectName| name.level == Level::Snapshot && name.last >= snapshot;
    let lacks_snapshot = snapshot > Txid::NONE && !names.iter().any(is_newest);
    // History begins at a snapshot if the log did not reach back far enough when the destination was added.
    let begins = if snapshot == Txid::NONE { Txid(1) } else { snapshot.next() };
    let known = [first, first_transaction(names)].into_iter().filter(|first| *first > Txid::NONE);
    let begins = known.min().map_or(begins, |known| begins.min(known)).max(floor).max(inherited.next());
    let mut covered: Vec<(Txid, Txid)> = log_objects(names).map(|name| (name.first, name.last)).collect();
    covered.sort();
    let mut holes = Vec::new();
    let mut next = begins;
    for (first, last) in covered {
        if first > watermark {
            break;
        }
        if first > next {
            holes.push(Hole { first: next, last: Txid(first.0 - 1) });
        }
        next = next.max(last.next());
    }
    if next <= watermark {
        holes.push(Hole { first: next, last: watermark });
    }
    Lost { holes, snapshot: lacks_snapshot, ..Lost::default() }
}

/// The newest transaction among `names`, if it is newer than the cluster's `head`; otherwise 0. `names` must have been
/// listed before `head` was read.
pub(super) fn lost_by_cluster(names: &[ObjectName], head: Txid) -> Txid {
    let newest = names.iter().map(|name| name.last).max();
    newest.filter(|newest| *newest > head).unwrap_or(Txid::NONE)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use seawall_proto::checksum::Checksum;

    use super::*;

    fn object(level: Level, first: u64, last: u64) -> ObjectName {
        let (first, last) = (Txid(first), Txid(last));
        ObjectName { level, first, last, checksum_after: Checksum(last.0), start: 2 }
    }

    fn expected(watermark: u64, snapshot: u64) -> Expected {
        let (watermark, snapshot) = (Txid(watermark), Txid(snapshot));
        Expected { inherited: Txid::NONE, watermark, snapshot, first: Txid::NONE, floor: Txid::NONE }
    }

    fn holes(names: &[ObjectName], expected: &Expected) -> Vec<(u64, u64)> {
        lost(names, expected).holes.iter().map(|hole| (hole.first.0, hole.last.0)).collect()
    }

    #[test]
    fn what_lies_between_the_first_and_the_watermark_has_to_be_there() {
        let names = [object(Level::Log, 1, 3), object(Level::Log, 6, 7), object(Level::Log, 7, 8)];
        assert_eq!(holes(&names, &expected(10, 0)), [(4, 5), (9, 10)]);
        assert_eq!(holes(&names, &expected(8, 0)), [(4, 5)]);
        assert_eq!(holes(&names, &expected(3, 0)), []);
        assert_eq!(holes(&[], &expected(0, 0)), []);
        assert_eq!(holes(&[], &expected(4, 0)), [(1, 4)]);
    }

    #[test]
    fn history_may_begin_at_a_snapshot_but_not_later_than_it_was_ever_seen_to() {
        let names = [object(Level::Snapshot, 1, 5), object(Level::Log, 6, 9)];
        assert!(lost(&names, &expected(9, 5)).is_nothing());
        assert_eq!(holes(&names, &Expected { first: Txid(3), ..expected(9, 5) }), [(3, 5)]);
        assert_eq!(holes(&names[..1], &expected(9, 5)), [(6, 9)]);
        assert_eq!(holes(&names, &expected(9, 0)), [(1, 5)], "without a snapshot it begins at the first transaction");
    }

    #[test]
    fn what_is_newer_than_the_head_was_lost_by_the_cluster() {
        let names = [object(Level::Log, 1, 3), object(Level::Two, 4, 7)];
        assert_eq!([6, 7].map(|head| lost_by_cluster(&names, Txid(head)).0), [7, 0]);
    }

    #[test]
    fn what_an_earlier_cluster_has_committed_is_not_expected_one_by_one() {
        let names = [object(Level::Log, 1, 2), object(Level::One, 3, 6), object(Level::Log, 9, 9)];
        assert_eq!(holes(&names, &Expected { inherited: Txid(6), ..expected(9, 0) }), [(7, 8)]);
    }

    #[test]
    fn nothing_below_a_floor_is_lost() {
        let names = [object(Level::Snapshot, 1, 5), object(Level::Log, 9, 9)];
        let kept = Expected { first: Txid(2), floor: Txid(7), ..expected(9, 5) };
        assert_eq!(holes(&names, &kept), [(7, 8)]);
        assert!(lost(&names, &Expected { floor: Txid(9), ..kept }).is_nothing());
    }

    #[test]
    fn the_newest_snapshot_has_to_be_there_or_a_newer_one() {
        let log = object(Level::Log, 1, 9);
        assert!(lost(&[log], &expected(9, 5)).snapshot);
        assert!(lost(&[log, object(Level::Snapshot, 1, 4)], &expected(9, 5)).snapshot);
        assert!(!lost(&[log, object(Level::Snapshot, 1, 6)], &expected(9, 5)).snapshot);
        assert!(!lost(&[log], &expected(9, 0)).snapshot);
    }

    proptest! {
        #[test]
        fn each_transaction_is_there_or_in_a_hole(
            runs in prop::collection::vec((1_u64..40, 0_u64..6), 0..12),
            watermark in 1_u64..50,
        ) {
            let names: Vec<ObjectName> = runs.iter().map(|(first, more)| object(Level::Log, *first, first + more)).collect();
            let found = lost(&names, &expected(watermark, 0)).holes;
            for txid in (1..=watermark).map(Txid) {
                let is_there = names.iter().any(|name| name.first <= txid && txid <= name.last);
                let is_lost = found.iter().any(|hole| hole.first <= txid && txid <= hole.last);
                prop_assert!(is_there != is_lost, "{txid}");
            }
            prop_assert!(found.windows(2).all(|two| two[0].last.next() < two[1].first));
            prop_assert!(found.iter().all(|hole| hole.last.0 <= watermark));
        }
    }
}
