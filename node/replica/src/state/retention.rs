//! What the cluster allows destinations to delete.

use seawall_host::probe::mutant;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::Txid;
use seawall_proto::v1;

use super::database::DatabaseState;

impl DatabaseState {
    /// The txid below which no destination keeps single transactions; `None` if one keeps them all.
    pub fn floor(&self) -> Option<Txid> {
        let floor = |progress: &v1::DestinationProgress| progress.floors.unwrap_or_default().level_zero;
        self.destinations.values().map(floor).min().filter(|floor| *floor > 0).map(Txid)
    }

    /// Raises the floors of a destination, as far as its known contents allow, and records when to look again.
    ///
    /// The proposer has looked at the objects themselves. Even so, no floor passes what every node knows to be there:
    /// the newest snapshot stays, and no level is deleted before a level above it covers it. Floors that belong
    /// together rise together or not at all, because each was proven with the others.
    pub(super) fn decree_retention(&mut self, decree: &v1::RetentionDecree) {
        let Some(known) = self.destinations.get_mut(&decree.destination) else { return };
        if decree.incarnation != known.incarnation {
            return;
        }
        known.oldest_ms = known.oldest_ms.max(decree.oldest_ms);
        if let Some(to) = decree.floors.filter(|to| is_within(to, &highest(known))) {
            known.floors = Some(raised(&known.floors.unwrap_or_default(), &to));
        }
        // Newer objects may expire before those that the proposer saw.
        let mark = |mark: Option<v1::LevelMark>| mark.unwrap_or_default().txid;
        let seen = (decree.watermark, decree.snapshot, decree.level_one, decree.level_two);
        let there = (known.watermark, known.snapshot, mark(known.level_one), mark(known.level_two));
        if decree.retention_due_ms != 0 || seen == there {
            known.retention_due_ms = decree.retention_due_ms;
        }
    }
}

/// Whether an object of level 0 starts from the empty database.
pub fn starts(name: &ObjectName) -> bool {
    name.level == Level::Log && name.first == Txid::NONE.next()
}

/// Whether an object may be deleted under these floors.
pub fn is_below(floors: &v1::Floors, name: &ObjectName) -> bool {
    let floor = match name.level {
        // Merged objects of both levels begin after the object with the first transactions.
        Level::Log if starts(name) => floors.level_zero.min(floors.level_one).min(floors.level_two),
        Level::Log => floors.level_zero,
        Level::One => floors.level_one,
        Level::Two => floors.level_two,
        Level::Snapshot => floors.snapshot,
    };
    name.last.0 < floor
}

/// The higher floor of both at each level.
pub fn raised(floors: &v1::Floors, to: &v1::Floors) -> v1::Floors {
    v1::Floors {
        level_zero: floors.level_zero.max(to.level_zero),
        level_one: floors.level_one.max(to.level_one),
        level_two: floors.level_two.max(to.level_two),
        snapshot: floors.snapshot.max(to.snapshot),
    }
}

fn is_within(floors: &v1::Floors, highest: &v1::Floors) -> bool {
    floors.level_zero <= highest.level_zero
        && floors.level_one <= highest.level_one
        && floors.level_two <= highest.level_two
        && floors.snapshot <= highest.snapshot
}

/// How far the floors may rise.
fn highest(known: &v1::DestinationProgress) -> v1::Floors {
    if mutant("floor-past-the-last-snapshot") {
        return v1::Floors { level_zero: u64::MAX, level_one: u64::MAX, level_two: u64::MAX, snapshot: u64::MAX };
    }
    let (one, two) = (known.level_one.unwrap_or_default().txid, known.level_two.unwrap_or_default().txid);
    v1::Floors {
        level_zero: known.snapshot.max(two).max(one) + 1,
        level_one: known.snapshot.max(two) + 1,
        level_two: known.snapshot + 1,
        snapshot: known.snapshot,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn destination(news: v1::DestinationProgress) -> DatabaseState {
        let mut database = DatabaseState::begin(&v1::ClaimCommand::default());
        database.head.incarnation = news.incarnation;
        database.head.txid = 1_000;
        database.progress(&news);
        database
    }

    fn mark(txid: u64) -> Option<v1::LevelMark> {
        Some(v1::LevelMark { txid, checksum: txid, opened_ms: 1 })
    }

    fn held() -> v1::DestinationProgress {
        v1::DestinationProgress {
            destination: "s3".to_owned(),
            incarnation: 2,
            watermark: 90,
            snapshot: 30,
            level_two: mark(50),
            level_one: mark(70),
            retention_due_ms: 7,
            ..v1::DestinationProgress::default()
        }
    }

    fn decree(txid: u64) -> v1::RetentionDecree {
        v1::RetentionDecree {
            destination: "s3".to_owned(),
            incarnation: 2,
            watermark: 90,
            snapshot: 30,
            level_two: 50,
            level_one: 70,
            floors: Some(v1::Floors { level_zero: txid, level_one: txid, level_two: txid, snapshot: txid }),
            retention_due_ms: 500,
            ..v1::RetentionDecree::default()
        }
    }

    fn floors(database: &DatabaseState) -> [u64; 4] {
        let floors = database.destinations["s3"].floors.unwrap_or_default();
        [floors.level_zero, floors.level_one, floors.level_two, floors.snapshot]
    }

    #[test]
    fn floors_rise_as_far_as_something_above_leads() {
        let mut database = destination(held());
        database.decree_retention(&decree(20));
        assert_eq!(floors(&database), [20; 4]);
        let highest = v1::Floors { level_zero: 71, level_one: 51, level_two: 31, snapshot: 30 };
        let decree_of = |floors| v1::RetentionDecree { floors: Some(floors), ..decree(0) };
        for beyond in [
            v1::Floors { level_zero: 72, ..highest },
            v1::Floors { level_one: 52, ..highest },
            v1::Floors { level_two: 32, ..highest },
            v1::Floors { snapshot: 31, ..highest },
        ] {
            database.decree_retention(&decree_of(beyond));
            assert_eq!(floors(&database), [20; 4], "{beyond:?}");
        }
        database.decree_retention(&decree_of(highest));
        assert_eq!(floors(&database), [71, 51, 31, 30]);
        database.decree_retention(&decree(10));
        assert_eq!(floors(&database), [71, 51, 31, 30]);
    }

    #[test]
    fn a_decree_about_a_removed_database_of_the_same_name_is_ignored() {
        let mut database = destination(held());
        database.decree_retention(&v1::RetentionDecree { incarnation: 1, ..decree(20) });
        assert_eq!((floors(&database), database.destinations["s3"].retention_due_ms), ([0; 4], 7));
    }

    #[test]
    fn who_looked_before_the_last_upload_does_not_end_the_looking() {
        let mut database = destination(held());
        let nothing = v1::RetentionDecree { retention_due_ms: 0, floors: None, ..decree(0) };
        for before in [
            v1::RetentionDecree { watermark: 80, ..nothing.clone() },
            v1::RetentionDecree { snapshot: 20, ..nothing.clone() },
            v1::RetentionDecree { level_one: 60, ..nothing.clone() },
        ] {
            database.decree_retention(&before);
            assert_eq!(database.destinations["s3"].retention_due_ms, 7);
        }
        database.decree_retention(&nothing);
        assert_eq!(database.destinations["s3"].retention_due_ms, 0);
        database.progress(&held());
        assert_eq!(database.destinations["s3"].retention_due_ms, 7);
    }

    #[test]
    fn progress_leaves_floors_alone() {
        let mut database = destination(held());
        database.decree_retention(&decree(20));
        database.progress(&v1::DestinationProgress { watermark: 95, floors: decree(30).floors, ..held() });
        assert_eq!(floors(&database), [20; 4]);
    }
}
