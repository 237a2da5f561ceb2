//! Which history of a database continues after the loss of a cluster, or if two hosts have copies. With real processes.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::support::application::{self, Contents};
use crate::support::{Cluster, seawall, stdout, wait_for};

const SEED: u64 = 31;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Checks that the cluster's destinations restore exactly what the application has.
fn compare(cluster: &Cluster, database: &Path) {
    let commits = application::read_commits(database);
    for destination in ["one", "two"] {
        let source = format!("file://{}/app", cluster.path(destination).display());
        let restored = Contents::read(&cluster.restore(&source, &[]).unwrap()).unwrap();
        restored.assert_equals(&Contents::after(SEED, commits), &source);
    }
}

#[test]
fn a_new_cluster_continues_at_the_same_destinations() {
    let (mut cluster, database) = Cluster::shipping("");
    application::write(&database, SEED, Some(40));
    cluster.sync_until_done("app", "all", TIMEOUT);
    let before = application::read_commits(&database);
    let source = format!("file://{}/app", cluster.path("one").display());
    let lineage_before = cluster.sync("app", "quorum", "10s").unwrap()["lineage"].clone();

    // Everything except the destinations is lost.
    cluster.take_agent().kill();
    for index in 0..3 {
        cluster.kill_node(index);
        fs::remove_dir_all(cluster.path(&format!("n{}", index + 1))).unwrap();
    }
    let restored = cluster.restore(&source, &[]).unwrap();
    for suffix in ["-wal", "-shm"] {
        let _ = fs::remove_file(cluster.path(&format!("app.db{suffix}")));
    }
    fs::rename(restored, &database).unwrap();
    cluster.start_nodes();
    cluster.wait_for_leader();
    cluster.start_agent();
    application::write(&database, SEED, Some(10));
    cluster.sync_until_done("app", "all", TIMEOUT);
    assert!(application::read_commits(&database) > before);
    compare(&cluster, &database);

    // The earlier history is still there, and is reported as continued.
    let lineage_before = lineage_before.as_str().unwrap();
    let old = cluster.restore(&source, &["--lineage", lineage_before]).unwrap();
    Contents::read(&old).unwrap().assert_equals(&Contents::after(SEED, before), "the first lineage");
    let history = stdout(&seawall(["history", &source]));
    assert!(history.contains(&format!("continues {lineage_before} after txid")), "{history}");
}

#[test]
fn a_cluster_that_is_lost_before_it_uploads_anything_leaves_no_gap_in_the_line_of_descent() {
    let mut cluster = Cluster::new(1, "");
    let database = cluster.ship();
    application::write(&database, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    let lose = |cluster: &mut Cluster| {
        cluster.take_agent().kill();
        cluster.kill_node(0);
        fs::remove_dir_all(cluster.path("n1")).unwrap();
    };
    let start = |cluster: &mut Cluster| {
        cluster.start_nodes();
        cluster.start_agent();
        application::write(&database, SEED, Some(5));
        cluster.sync_until_done("app", "all", TIMEOUT);
    };
    lose(&mut cluster);
    start(&mut cluster);
    let lineage = cluster.sync("app", "all", "10s").unwrap()["lineage"].as_str().unwrap().to_owned();
    lose(&mut cluster);
    // One destination got nothing from that cluster.
    fs::remove_dir_all(cluster.path(&format!("one/app/@{lineage}"))).unwrap();
    start(&mut cluster);
    compare(&cluster, &database);
}

#[test]
fn the_old_copy_of_a_host_that_comes_back_is_refused_until_somebody_chooses_it() {
    let (mut cluster, first) = Cluster::shipping("");
    application::write(&first, SEED, Some(20));
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    let commits_then = application::read_commits(&first);
    cluster.take_agent().kill();

    // Another host takes over. Its application starts before its agent.
    let node = format!("seawall://{}/app", cluster.addresses());
    let second = cluster.path("second.db");
    fs::rename(cluster.restore(&node, &[]).unwrap(), &second).unwrap();
    application::write(&second, SEED, Some(5));
    cluster.move_database(second.clone());
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    application::write(&second, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().terminate(TIMEOUT);

    // The first host comes back while the database is not being shipped.
    cluster.move_database(first.clone());
    cluster.start_agent();
    let refused = " s behind";
    wait_for("the refusal", TIMEOUT, || cluster.log_of("agent").contains(refused));
    let error = cluster.sync("app", "quorum", "1s").unwrap_err();
    assert!(error.contains("the newest state of `app`") && error.contains("--new-lineage app"), "{error}");
    compare(&cluster, &second);
    cluster.take_agent().terminate(TIMEOUT);

    // Its operator wants exactly this copy. The other host's history remains available.
    let newest = stdout(&seawall(["history", &node]));
    let txid = newest.lines().find_map(|line| line.split_once("the newest state is @")).unwrap().1.split('/').nth(1);
    cluster.start_agent_with(&["--new-lineage", "app"]);
    cluster.sync_until_done("app", "all", TIMEOUT);
    compare(&cluster, &first);
    assert_eq!(application::read_commits(&first), commits_then);
    let other = cluster.restore(&node, &["--txid", txid.unwrap()]).unwrap();
    let expected = Contents::after(SEED, application::read_commits(&second));
    Contents::read(&other).unwrap().assert_equals(&expected, "the state that was the newest");
}

#[test]
fn a_move_that_copies_the_number_of_a_file_leaves_an_old_copy_behind_too() {
    let mut cluster = Cluster::new(1, "");
    let old = cluster.ship();
    application::write(&old, SEED, Some(5));
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    cluster.take_agent().terminate(TIMEOUT);
    let moved = cluster.path("moved.db");
    stdout(&Command::new("cp").arg("-a").args([&old, &moved]).output().unwrap());
    application::write(&moved, SEED, Some(5));
    cluster.move_database(moved.clone());
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    compare(&cluster, &moved);
    cluster.take_agent().terminate(TIMEOUT);

    cluster.move_database(old);
    cluster.start_agent();
    wait_for("the old copy is refused", TIMEOUT, || {
        cluster.sync("app", "quorum", "1s").unwrap_err().contains("It is not shipped")
    });
}

#[test]
fn a_duplicate_with_the_number_of_a_file_is_refused_once_the_original_has_gone_on() {
    let mut cluster = Cluster::new(1, "");
    let original = cluster.ship();
    application::write(&original, SEED, Some(5));
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    cluster.take_agent().terminate(TIMEOUT);
    let stale = cluster.path("stale.db");
    stdout(&Command::new("cp").arg("-a").args([&original, &stale]).output().unwrap());
    cluster.start_agent();
    application::write(&original, SEED, Some(5));
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    cluster.take_agent().terminate(TIMEOUT);

    cluster.move_database(stale);
    cluster.start_agent();
    wait_for("the duplicate is refused", TIMEOUT, || {
        cluster.sync("app", "quorum", "1s").unwrap_err().contains("It is not shipped")
    });
    cluster.take_agent().kill();
    cluster.move_database(original.clone());
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    compare(&cluster, &original);
}

#[test]
fn an_old_copy_that_still_has_the_newest_state_does_not_keep_the_right_one_out() {
    let mut cluster = Cluster::new(1, "");
    let old = cluster.ship();
    application::write(&old, SEED, Some(5));
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    let moved = cluster.restore(&format!("seawall://{}/app", cluster.address(0)), &[]).unwrap();
    let mut ship = |database: &Path| {
        cluster.take_agent().terminate(TIMEOUT);
        cluster.move_database(database.to_owned());
        cluster.start_agent();
        cluster.sync_until_done("app", "all", TIMEOUT);
    };
    ship(&moved);
    // The old host comes back while the new one's agent is away, and its application goes on.
    ship(&old);
    application::write(&moved, SEED, Some(5));
    ship(&moved);
    compare(&cluster, &moved);
}

#[test]
fn a_cluster_that_shares_a_place_is_not_taken_for_a_successor() {
    let (ours, database) = Cluster::shipping("");
    application::write(&database, SEED, Some(20));
    ours.sync_until_done("app", "all", TIMEOUT);
    let (theirs, junk) = Cluster::shipping("");
    application::write(&junk, SEED + 1, Some(5));
    theirs.sync_until_done("app", "all", TIMEOUT);
    for lineage in fs::read_dir(theirs.path("one/app")).unwrap().map(Result::unwrap) {
        fs::rename(lineage.path(), ours.path("one/app").join(lineage.file_name())).unwrap();
    }

    let source = format!("file://{}/app", ours.path("one").display());
    let asked = ours.restore(&source, &[]).unwrap_err();
    assert!(asked.contains("with --lineage:"), "{asked}");
    // A request to the cluster means that cluster's own history.
    let node = format!("seawall://{}/app", ours.addresses());
    let restored = ours.restore(&node, &["--timestamp", "2100-01-01T00:00:00Z"]).unwrap();
    Contents::read(&restored)
        .unwrap()
        .assert_equals(&Contents::after(SEED, application::read_commits(&database)), &node);
}
