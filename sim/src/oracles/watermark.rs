//! A destination has everything up to its watermark.
//!
//! Source: Seawall's design, "watermark: the state at exactly this txid can be rebuilt from there", and "only committed
//! data is uploaded": the object is uploaded first, then its watermark goes through Raft.

use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::Txid;

/// Checks that the `objects` at a destination lead from an empty database to `watermark` without a gap. Restores check
/// that the objects contain what their names say.
///
/// # Errors
/// Describes what is missing.
pub fn check(objects: impl IntoIterator<Item = ObjectName>, watermark: Txid) -> Result<(), String> {
    let reached = Reached::by(objects);
    if watermark == Txid::NONE || reached.contains(watermark) {
        return Ok(());
    }
    let below = reached.nearest_below(watermark);
    Err(format!("the watermark is {watermark}, but the objects lead only to {below}, where nothing continues"))
}

/// Checks that the `objects` at a destination lead to every state from `first` to `watermark`, not only to the last
/// one.
///
/// # Errors
/// Describes the gap.
pub fn check_history(
    objects: impl IntoIterator<Item = ObjectName>,
    first: Txid,
    watermark: Txid,
) -> Result<(), String> {
    let reached = Reached::by(objects);
    match (first.max(Txid(1)).0..=watermark.0).find(|txid| !reached.contains(Txid(*txid))) {
        None => Ok(()),
        Some(missing) => Err(format!("of the states {first} to {watermark}, {missing} is missing")),
    }
}

/// The states that can be reached with the objects.
struct Reached(Vec<(Txid, Txid)>);

impl Reached {
    fn by(objects: impl IntoIterator<Item = ObjectName>) -> Self {
        let mut objects: Vec<ObjectName> = objects.into_iter().collect();
        // An object ends after everything that it continues.
        objects.sort_by_key(|object| object.last);
        let mut reached = Self(vec![(Txid::NONE, Txid::NONE)]);
        for ObjectName { level, first, last, .. } in objects {
            let before = Txid(first.0 - 1);
            if level != Level::Log {
                // A merged object can only be applied as a whole.
                if reached.contains(before) {
                    reached.0.push((last, last));
                }
                continue;
            }
            // An object of single transactions can be applied in part, skipping those that are already there.
            let lowest = reached.0.iter().filter(|(from, to)| *to >= before && *from < last);
            let lowest = lowest.map(|(from, _)| (*from).max(before)).min();
            if let Some(lowest) = lowest {
                reached.0.push((lowest.next(), last));
            }
        }
        reached
    }

    fn contains(&self, txid: Txid) -> bool {
        self.0.iter().any(|(from, to)| (*from..=*to).contains(&txid))
    }

    fn nearest_below(&self, txid: Txid) -> Txid {
        self.0
            .iter()
            .filter(|(from, _)| *from < txid)
            .map(|(_, to)| (*to).min(Txid(txid.0 - 1)))
            .max()
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::checksum::Checksum;

    use super::*;

    fn object(level: Level, first: u64, last: u64) -> ObjectName {
        let (first, last) = (Txid(first), Txid(last));
        ObjectName { level, first, last, checksum_after: Checksum(last.0), start: 2 }
    }

    #[test]
    fn a_chain_from_the_beginning_or_from_a_snapshot_is_enough() {
        let objects = [
            object(Level::Log, 1, 2),
            object(Level::Snapshot, 1, 4),
            object(Level::Log, 4, 6),
            object(Level::One, 7, 9),
            object(Level::Log, 10, 12),
        ];
        for watermark in [2, 4, 5, 6, 9, 11, 12] {
            assert_eq!(check(objects, Txid(watermark)), Ok(()), "{watermark}");
        }
    }

    #[test]
    fn a_watermark_ahead_in_a_gap_or_behind_one_is_seen() {
        let objects = [
            object(Level::Log, 1, 4),
            object(Level::Log, 7, 9),
            object(Level::One, 5, 9),
            object(Level::Snapshot, 1, 20),
        ];
        for (watermark, reached) in [(5, 4), (8, 4), (19, 9), (21, 20)] {
            let error = check(objects, Txid(watermark)).unwrap_err();
            assert!(error.contains(&format!("lead only to {reached}")), "{error}");
        }
        assert_eq!(check(objects, Txid(9)), Ok(()));
        assert_eq!(check(objects, Txid(20)), Ok(()));
    }

    #[test]
    fn history_is_every_state_from_the_floor_on() {
        let objects = [
            object(Level::Snapshot, 1, 6),
            object(Level::One, 7, 9),
            object(Level::One, 7, 10),
            object(Level::Log, 8, 12),
            object(Level::Log, 13, 14),
        ];
        let check = |first, watermark| check_history(objects, Txid(first), Txid(watermark));
        assert_eq!((check(9, 14), check(10, 14)), (Ok(()), Ok(())));
        assert!(check(8, 14).unwrap_err().contains(" 8 is missing") && check(9, 15).is_err());
    }
}
