//! Destinations lose only objects below a decreed floor, no recent history, and all old history.
//!
//! Source: Seawall's design, promise 5: "only what lies below a decreed floor is deleted", and the retention of
//! levels: "transaction-level history for the first 24 h … never the last snapshot". ADR 34: the owner
//! expires the whole history, by the store's modification times.

use std::collections::BTreeSet;
use std::time::Duration;

use seawall_destination::Retention;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::Txid;
use seawall_proto::v1::Floors;

/// The floor of a level.
fn floor_of(floors: &Floors, level: Level) -> u64 {
    match level {
        Level::Log => floors.level_zero,
        Level::One => floors.level_one,
        Level::Two => floors.level_two,
        Level::Snapshot => floors.snapshot,
    }
}

/// Checks that a deleted object was below a floor.
///
/// # Errors
/// If it was not.
pub fn check_deletion(name: &ObjectName, floors: &Floors) -> Result<(), String> {
    let floor = floor_of(floors, name.level);
    if name.last.0 < floor {
        return Ok(());
    }
    Err(format!("{name} was deleted, but the highest known floor of its level is {floor}"))
}

/// An object that a destination has or had, and how long ago it was stored.
pub type Aged = (ObjectName, Duration);

/// Checks that the `deleted` object was old enough: among `all` that were ever stored, a state at or after its own is older
/// than the retention of its level, and the grace. A snapshot needs a later state.
///
/// # Errors
/// If there is no such state.
pub fn check_age(deleted: &ObjectName, all: &[Aged], retention: &Retention) -> Result<(), String> {
    let (kept, state) = match deleted.level {
        Level::Log => (retention.transactions, deleted.last),
        Level::One => (retention.level_one, deleted.last),
        Level::Two => (retention.age, deleted.last),
        Level::Snapshot => (retention.age, deleted.last.next()),
    };
    let age = all.iter().filter(|(name, _)| name.last >= state).map(|(_, age)| *age).max().unwrap_or_default();
    if age >= kept + retention.grace {
        return Ok(());
    }
    Err(format!("{deleted} was deleted, but txid {state} is only {age:?} old, and its level is kept for {kept:?}"))
}

/// Whether the `deleted` object may have been left behind, and has expired. That needs no floor.
pub fn may_be_left_behind(deleted: &ObjectName, all: &[Aged], retention: &Retention) -> bool {
    all.iter().any(|(name, _)| name.start > deleted.start)
        && all.iter().any(|(name, age)| name == deleted && *age >= retention.age + retention.grace)
}

/// Checks that the objects that are `left` at a destination are no more than `retention` asks for, whoever uploaded them.
///
/// # Errors
/// Names one that should be gone.
pub fn check_bounded(left: &[Aged], retention: &Retention) -> Result<(), String> {
    let snapshots = |kept: Duration| -> BTreeSet<Txid> {
        let old = left.iter().filter(|(name, age)| name.level == Level::Snapshot && *age > kept + retention.grace);
        old.map(|(name, _)| name.last).collect()
    };
    let replaced = snapshots(retention.transactions).last().copied().unwrap_or_default();
    if let Some((name, _)) = left.iter().find(|(name, _)| name.level == Level::Log && name.last <= replaced) {
        return Err(format!("{name} is still there, although an old snapshot has txid {replaced}"));
    }
    // A merged object may still build on one more.
    match snapshots(retention.age) {
        old if old.len() > retention.snapshots + 1 => Err(format!("the old snapshots {old:?} are still there")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::checksum::Checksum;

    use super::*;

    fn aged(level: Level, last: u64, start: u64, seconds: u64) -> Aged {
        let name = ObjectName { level, first: Txid(1), last: Txid(last), start, checksum_after: Checksum(1) };
        (name, Duration::from_secs(seconds))
    }

    fn retention() -> Retention {
        let [grace, transactions, level_one, age] = [1, 1, 2, 3].map(Duration::from_secs);
        Retention { transactions, level_one, age, grace, snapshots: 1, ..Retention::default() }
    }

    #[test]
    fn what_lies_at_a_floor_or_above_it_stays() {
        let floors = Floors { level_zero: 9, level_one: 7, level_two: 5, snapshot: 3 };
        for (level, floor) in [(Level::Log, 9), (Level::One, 7), (Level::Two, 5), (Level::Snapshot, 3)] {
            assert!(check_deletion(&aged(level, floor - 1, 2, 0).0, &floors).is_ok());
            assert!(check_deletion(&aged(level, floor, 2, 0).0, &floors).is_err());
        }
    }

    #[test]
    fn only_old_states_are_deleted() {
        for (level, kept) in [(Level::Log, 2), (Level::One, 3), (Level::Two, 4), (Level::Snapshot, 4)] {
            let check =
                |last, age| check_age(&aged(level, 5, 2, 0).0, &[aged(Level::Snapshot, last, 2, age)], &retention());
            assert_eq!(check(6, kept), Ok(()));
            assert!(check(6, kept - 1).is_err() && check(4, kept).is_err());
            assert_eq!(check(5, kept).is_ok(), level != Level::Snapshot);
        }
    }

    #[test]
    fn only_old_objects_of_earlier_starts_need_no_floor() {
        let all = [aged(Level::Log, 5, 2, 4), aged(Level::Log, 6, 2, 3), aged(Level::Log, 5, 4, 4)];
        assert_eq!(all.map(|(name, _)| may_be_left_behind(&name, &all, &retention())), [true, false, false]);
    }

    #[test]
    fn old_history_must_go() {
        let check = |left: &[Aged]| check_bounded(left, &retention());
        assert_eq!(check(&[aged(Level::Log, 5, 2, 9), aged(Level::Snapshot, 5, 4, 2)]), Ok(()));
        assert!(check(&[aged(Level::Log, 5, 2, 9), aged(Level::Snapshot, 5, 4, 3)]).is_err());
        assert_eq!(check(&[1, 2, 3].map(|txid| aged(Level::Snapshot, txid, 2, 4))), Ok(()));
        assert!(check(&[1, 2, 3].map(|txid| aged(Level::Snapshot, txid, 2, 5))).is_err());
    }
}
