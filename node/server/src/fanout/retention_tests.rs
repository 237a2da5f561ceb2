use proptest::prelude::*;
use seawall_history::Timeline;

use super::*;
use crate::backup::testing::{backup, backup_of, name};

const HOUR: Duration = Duration::from_hours(1);

fn object(level: Level, first: u64, last: u64) -> SourceObject {
    SourceObject::listed(&"x".into(), name(level, first, last, 2), 10)
}

/// One transaction an hour: an object that ends with txid 5 was stored at five o'clock.
fn stored(names: impl IntoIterator<Item = ObjectName>) -> Backup {
    backup(names.into_iter().map(|name| Listed { name, size: 10, modified: Some(hours(name.last.0)) }))
}

fn names(objects: &[SourceObject]) -> Vec<ObjectName> {
    objects.iter().map(|object| object.name).collect()
}

fn hours(hours: u64) -> UnixMillis {
    UnixMillis(i64::try_from(hours * 3_600_000).unwrap())
}

fn retention() -> Retention {
    Retention {
        age: 40 * HOUR,
        snapshots: 1,
        transactions: 5 * HOUR,
        level_one: 20 * HOUR,
        grace: Duration::ZERO,
        deletion: Deletion::Expired,
    }
}

fn judged(objects: &[SourceObject], retention: &Retention, now: u64) -> Expiry {
    judge(&stored(names(objects)), retention, v1::Floors::default(), hours(now))
}

/// A snapshot every 16 hours, level 2 every 8, level 1 every 2, level 0 every hour.
fn regular(until: u64) -> Vec<SourceObject> {
    let mut objects = vec![object(Level::Log, 1, 1)];
    let mut mark = [1, 1];
    for hour in 2..=until {
        objects.push(object(Level::Log, hour, hour));
        if hour % 16 == 0 {
            objects.push(object(Level::Snapshot, 1, hour));
            mark = [hour, hour];
        } else if hour % 8 == 0 {
            objects.push(object(Level::Two, mark[1] + 1, hour));
            mark = [hour, hour];
        } else if hour % 2 == 0 {
            objects.push(object(Level::One, mark[0] + 1, hour));
            mark[0] = hour;
        }
    }
    objects
}

fn floors(change: Expiry) -> [u64; 4] {
    let floors = change.floors;
    [floors.level_zero, floors.level_one, floors.level_two, floors.snapshot]
}

#[test]
fn each_level_goes_when_it_is_old_and_a_higher_one_leads_further() {
    let objects = regular(100);
    // Of level 0 everything up to 94 (level 1, six hours old), of level 1 up to 80 (snapshot), and snapshots before 48,
    // which is what leads to the states of 60 hours ago.
    assert_eq!(floors(judged(&objects, &retention(), 100)), [95, 81, 49, 48]);
    assert_eq!(judged(&objects, &retention(), 100).next, Some(hours(96 + 5)));
}

#[test]
fn snapshots_are_kept_by_count_however_old_they_are() {
    let objects = regular(100);
    let three = Retention { snapshots: 3, age: HOUR, level_one: HOUR, transactions: HOUR, ..retention() };
    assert_eq!(floors(judged(&objects, &three, 1_000))[3], 64, "96, 80 and 64 stay");
    let many = Retention { snapshots: 100, ..three };
    assert_eq!(floors(judged(&objects, &many, 1_000))[3], 0);
}

#[test]
fn the_last_snapshot_and_what_follows_it_stay_for_ever() {
    let objects = regular(100);
    let change = judged(&objects, &retention(), 1_000_000);
    assert_eq!((floors(change), change.next), ([101, 97, 97, 96], None), "98 and 100 are of level 1, which stays");
    let left = objects.iter().filter(|object| !is_below(&change.floors, &object.name));
    let left: Vec<String> = left.map(|object| format!("{} {}", object.name.level, object.name.last)).collect();
    assert_eq!(left, ["snapshot 96", "1 98", "1 100"]);
}

#[test]
fn without_a_snapshot_everything_begins_with_the_first_transactions() {
    let objects = regular(15);
    let change = judged(&objects, &retention(), 1_000);
    assert_eq!(floors(change), [15, 9, 0, 0]);
    assert!(!is_below(&change.floors, &objects[0].name));
}

#[test]
fn a_snapshot_that_objects_reach_over_is_not_where_history_begins() {
    // An object of level 2 leads from 16 over the snapshot at 20 to 24: without that of 16 it would lead nowhere.
    let objects = [
        object(Level::Snapshot, 1, 16),
        object(Level::Snapshot, 1, 20),
        object(Level::Two, 17, 24),
        object(Level::Log, 25, 30),
    ];
    assert_eq!(floors(judged(&objects, &retention(), 1_000)), [25, 25, 0, 0]);
}

#[test]
fn a_state_of_unknown_age_is_young() {
    let (backup, floors) = (backup_of(&names(&regular(100))), v1::Floors::default());
    assert_eq!(judge(&backup, &retention(), floors, hours(1_000)), Expiry { floors, next: None, oldest: None });
}

#[test]
fn the_grace_period_is_added_to_every_age() {
    let (objects, graceful) = (regular(100), Retention { grace: 3 * HOUR, ..retention() });
    for now in 100..160 {
        assert_eq!(judged(&objects, &graceful, now + 3).floors, judged(&objects, &retention(), now).floors);
    }
}

#[test]
fn floors_never_fall_and_the_oldest_snapshot_that_stays_is_dated() {
    let backup = stored(names(&regular(100)));
    let first = judge(&backup, &retention(), v1::Floors::default(), hours(100));
    assert_eq!(first.oldest, Some(hours(48)));
    assert_eq!(judge(&backup, &retention(), first.floors, hours(0)).floors, first.floors);
}

#[test]
fn objects_expire_by_the_clock_that_is_behind() {
    let backup = stored(names(&regular(100)));
    assert_eq!(store_time(&backup, hours(103), hours(100)), hours(103));
    assert_eq!(store_time(&backup, hours(9_003), hours(9_000)), hours(103), "the cluster's is ahead");
    assert_eq!(store_time(&backup, hours(53), hours(50)), hours(53), "the store's is ahead");
}

#[test]
fn what_is_left_behind_stays_for_the_whole_age_and_replaces_nothing() {
    let left = [name(Level::Log, 11, 12, 2), name(Level::Snapshot, 1, 12, 2)];
    let backup = stored([name(Level::Log, 1, 10, 2), left[0], left[1], name(Level::Log, 11, 11, 5)]);
    assert_eq!(deletable(&backup, &retention(), hours(51)), [""; 0]);
    assert_eq!(judge(&backup, &retention(), v1::Floors::default(), hours(51)).next, Some(hours(52)));
    for now in [52, 1_000] {
        assert_eq!(deletable(&backup, &retention(), hours(now)), left.map(|name| name.to_string()));
    }
}

#[test]
fn the_objects_of_a_removed_database_go_at_once() {
    let names = [name(Level::Snapshot, 1, 10, 2), name(Level::Log, 1, 3, 5)];
    let backup = Backup { timeline: Timeline::removed(3).completed(3, &names), ..stored(names) };
    assert_eq!(deletable(&backup, &retention(), hours(0)), [names[0].to_string()]);
}

#[test]
fn a_history_of_many_generations_expires_like_that_of_one() {
    let objects = regular(100);
    // A deploy every hour.
    let deployed = stored(objects.iter().map(|it| ObjectName { start: 3 * it.name.last.0, ..it.name }));
    assert_eq!(deployed.history().count(), objects.len());
    for now in [100, 130, 1_000] {
        assert_eq!(
            judge(&deployed, &retention(), v1::Floors::default(), hours(now)),
            judged(&objects, &retention(), now)
        );
    }
}

#[test]
fn single_transactions_expire_before_the_first_snapshot_does() {
    // Merged objects of both levels begin after the first object of level 0, so that one has to stay.
    let objects = regular(30);
    let change = judged(&objects, &retention(), 30);
    assert_eq!(floors(change), [25, 9, 0, 0]);
    assert!(!is_below(&change.floors, &objects[0].name) && is_below(&change.floors, &objects[1].name));
    let old = judged(&regular(100), &retention(), 100);
    assert!(is_below(&old.floors, &objects[0].name), "{old:?}");
}

#[test]
fn nothing_expires_where_nothing_is_deleted() {
    let never = Retention { deletion: Deletion::Never, ..retention() };
    assert_eq!((first_expiry(&never, hours(3)), first_expiry(&retention(), hours(3))), (UnixMillis(0), hours(8)));
}

fn any_objects() -> impl Strategy<Value = Vec<SourceObject>> {
    let level = prop_oneof![
        3 => Just(Level::Log),
        2 => Just(Level::One),
        1 => Just(Level::Two),
        1 => Just(Level::Snapshot)
    ];
    prop::collection::vec((level, 1_u64..60, 0_u64..12), 0..40).prop_map(|objects| {
        let made = objects.into_iter().map(|(level, first, more)| {
            if level == Level::Snapshot { object(level, 1, first + more) } else { object(level, first, first + more) }
        });
        made.collect()
    })
}

proptest! {
    /// Whatever objects there are: what is kept can still be restored afterwards, and so can the newest state.
    #[test]
    fn what_is_young_stays_restorable(
        objects in prop_oneof![any_objects(), (1_u64..120).prop_map(regular)],
        now in 1_u64..200,
        count in 1_usize..4,
        ages in (0_u32..30, 0_u32..30, 0_u32..60),
    ) {
        let (transactions, one, age) = ages;
        let retention = Retention {
            age: HOUR * age.max(one).max(transactions),
            level_one: HOUR * one.max(transactions),
            transactions: HOUR * transactions,
            snapshots: count,
            ..retention()
        };
        let Expiry { floors, .. } = judged(&objects, &retention, now);
        let all = reachable(&objects, &|_| true);
        let left = reachable(&objects, &|index: usize| !is_below(&floors, &objects[index].name));
        let states = |reaches: &[Reach]| {
            let states = reaches.iter().flat_map(|reach| reach.txids.start().0..=reach.txids.end().0);
            states.collect::<std::collections::BTreeSet<u64>>()
        };
        let (before, after) = (states(&all), states(&left));
        prop_assert_eq!(before.last(), after.last(), "the newest state");
        for state in &before {
            if state + u64::from(transactions) > now {
                prop_assert!(after.contains(state), "transaction {} of {:?}", state, floors);
            }
        }
        // Each level still has a state from the beginning of its time span.
        for (reach, level) in [(transactions, Level::Log), (one.max(transactions), Level::One)] {
            let back = now.saturating_sub(u64::from(reach));
            if before.iter().any(|state| *state <= back) {
                prop_assert!(after.iter().any(|state| *state <= back), "{} of level {}", back, level);
            }
        }
        // At least so many snapshots that lead somewhere.
        let snapshots = |reaches: &[Reach]| reaches.iter().filter(|reach| objects[reach.object].name.level == Level::Snapshot).count();
        prop_assert!(snapshots(&left) >= snapshots(&all).min(count));
    }
}
