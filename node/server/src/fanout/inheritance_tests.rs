use seawall_destination::Retention;
use seawall_proto::checksum::Checksum;
use seawall_proto::object_name::Level::{Log, One, Snapshot};

use super::*;
use crate::backup::testing::{backup, backup_of, name};
use crate::fanout::retention::deletable;

fn at(txid: u64) -> Position {
    Position { txid: Txid(txid), checksum: Checksum(txid) }
}

/// Two generations lead to txid 40. The first one has left more behind.
fn deployed() -> Backup {
    backup_of(&[
        name(Log, 1, 20, 2),
        name(Snapshot, 1, 20, 2),
        name(Log, 21, 30, 2),
        name(Log, 31, 50, 2),
        name(Log, 31, 40, 5),
    ])
}

/// A new cluster has skipped to txid 40, with an unchanged file.
fn new_cluster(backup: &Backup) -> Situation<'_> {
    let logged = Logged::Same { is_skip: true };
    Situation { backup, newest: at(40), logged, watermark: Txid::NONE, has_started_last: false, recipients: 0 }
}

#[test]
fn a_chain_begins_with_the_last_snapshot_and_has_nothing_that_is_left_behind() {
    let backup = deployed();
    let chain = Chain::to(&backup, at(40)).unwrap();
    assert_eq!((chain.snapshot, chain.objects, chain.bytes, chain.later_bytes, chain.start), (Txid(20), 3, 30, 20, 2));
    assert_eq!(Chain::to(&backup, at(19)).unwrap().snapshot, Txid::NONE);
    assert_eq!([40, 41, 50].map(|txid| reaches(&backup, Txid(txid))), [true, false, false]);
}

#[test]
fn a_difference_builds_on_nothing_that_the_previous_owner_may_be_deleting() {
    // That is where mutants are turned on.
    seawall_host::real::install();
    let names = [name(Snapshot, 1, 10, 2), name(Log, 11, 20, 2), name(Snapshot, 1, 20, 2), name(Log, 21, 30, 2)];
    let before = backup(names.map(|name| Listed { name, size: 10, modified: Some(UnixMillis(0)) }));
    let doomed = deletable(&before, &Retention { snapshots: 1, ..Retention::default() }, UnixMillis(i64::MAX));
    let left: Vec<_> = names.into_iter().filter(|name| !doomed.contains(&name.to_string())).collect();
    let newest = Chain::to(&before, at(30)).unwrap();
    for (txid, stays) in [(10, false), (20, true), (30, true)] {
        assert_eq!(reaches(&backup_of(&left), Txid(txid)), stays, "txid {txid}");
        assert_eq!(Chain::to(&before, at(txid)).unwrap().lasts_as_long_as(&newest), stays, "txid {txid}");
    }
}

#[test]
fn a_chain_is_long_with_more_than_four_objects_and_more_than_the_database_has_mebibytes() {
    let with = |objects| (2..=objects).fold(Chain::of_snapshot(at(1), 99), |chain, txid| chain.continued(at(txid), 1));
    assert_eq!([4, 5].map(|objects| with(objects).is_long(4096)), [false, true]);
    assert_eq!([100, 101].map(|objects| with(objects).is_long(100 << 20)), [false, true]);
}

#[test]
fn a_state_that_the_log_has_is_adopted() {
    let backup = deployed();
    assert_eq!(way(&new_cluster(&backup)), Way::Adopt(Chain::to(&backup, at(40)).unwrap()));
}

#[test]
fn a_state_is_leapt_over_if_the_log_lacks_it_or_a_restore_could_not_reach_it() {
    let backup = deployed();
    for logged in [Logged::Other, Logged::Forgotten] {
        assert_eq!(way(&Situation { logged, ..new_cluster(&backup) }), Way::Leap, "{logged:?}");
    }
    assert_eq!(way(&Situation { recipients: 7, ..new_cluster(&backup) }), Way::Leap, "other keys");
    let broken = backup_of(&[name(Snapshot, 1, 20, 2), name(One, 31, 40, 2)]);
    assert_eq!(way(&new_cluster(&broken)), Way::Leap);
}

#[test]
fn a_cluster_goes_on_after_its_watermark_as_long_as_objects_lead_there() {
    let (backup, empty) = (deployed(), Backup::default());
    let logged = Logged::Same { is_skip: false };
    let own = |backup, watermark| Situation {
        logged,
        watermark: Txid(watermark),
        has_started_last: true,
        ..new_cluster(backup)
    };
    assert_eq!(way(&own(&backup, 40)), Way::Own);
    assert_eq!(way(&own(&backup, 30)), Way::Own, "an earlier leader has uploaded more than it has reported");
    assert_eq!(way(&own(&backup, 45)), Way::Anew);
    assert_eq!(way(&Situation { newest: at(0), ..own(&empty, 0) }), Way::Own);
    assert_eq!(way(&Situation { newest: at(0), ..own(&empty, 40) }), Way::Anew);
}
