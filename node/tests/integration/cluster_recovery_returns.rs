//! What comes back after `seawall cluster recover`: hosts with old copies, and nodes that were given up. With real
//! processes.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use crate::cluster_recovery::{SEED, compare, first_node_behind, recover, refused, says};
use crate::support::copies::assert_refused;
use crate::support::{Cluster, application, stdout, wait_for};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Recovers the cluster from its first node, which has missed that the database moved. Returns the old file and the
/// current one; no agent runs.
fn recovered_from_before_a_move() -> (Cluster, PathBuf, PathBuf) {
    let (mut cluster, old, _) = first_node_behind(5, 0);
    cluster.take_agent().kill();
    let moved = cluster.path("moved.db");
    let source = format!("file://{}/app", cluster.path("one").display());
    fs::rename(cluster.restore(&source, &[]).unwrap(), &moved).unwrap();
    application::write(&moved, SEED, Some(5));
    cluster.move_database(moved.clone());
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().terminate(TIMEOUT);
    cluster.kill_node(1);
    cluster.kill_node(2);
    // A cluster whose clocks were ahead has left a lineage with a higher id.
    let foreign = ["one", "two"].map(|place| cluster.path(place).join("app/@7fffffffffffffff"));
    for lineage in &foreign {
        fs::create_dir_all(lineage.join("0")).unwrap();
        fs::write(lineage.join("0/0000000000000001-0000000000000001-00000000000000ff.seg"), "").unwrap();
    }
    stdout(&recover(&cluster, 0, &["--yes"]));
    foreign.iter().for_each(|lineage| fs::remove_dir_all(lineage).unwrap());
    cluster.start_node_again(0);
    (cluster, old, moved)
}

#[test]
fn the_destinations_tell_a_node_that_was_behind_that_a_database_had_moved() {
    let (mut cluster, old, moved) = recovered_from_before_a_move();
    let away = |name: &str| cluster.path(&format!("{name}-away"));
    let places = ["one", "two"].map(|name| (cluster.path(name), away(name)));
    places.iter().for_each(|(place, away)| fs::rename(place, away).unwrap());
    cluster.move_database(old.clone());
    cluster.start_agent();
    says(&cluster, "agent", "this file may be out of date");
    cluster.take_agent().kill();
    places.iter().for_each(|(place, away)| fs::rename(away, place).unwrap());

    let without_note = cluster.path("plain.db");
    application::write(&old, SEED, Some(0));
    fs::write(&without_note, fs::read(&old).unwrap()).unwrap();
    for copy in [old, without_note] {
        let refusal = assert_refused(&mut cluster, &copy);
        assert!(refusal.contains(&format!("{}, ", moved.display())), "{refusal}");
    }
    application::write(&moved, SEED, Some(5));
    cluster.move_database(moved.clone());
    cluster.start_agent();
    compare(&cluster, &moved);
}

#[test]
fn a_node_that_was_behind_follows_any_file_with_the_newest_state_of_the_destinations() {
    let (mut cluster, ..) = recovered_from_before_a_move();
    let restored = cluster.restore(&format!("file://{}/app", cluster.path("one").display()), &[]).unwrap();
    let without_note = cluster.path("plain.db");
    fs::write(&without_note, fs::read(restored).unwrap()).unwrap();
    cluster.move_database(without_note.clone());
    cluster.start_agent();
    compare(&cluster, &without_note);
}

#[test]
fn destinations_refuse_the_nodes_that_were_given_up() {
    let (mut cluster, database, _) = first_node_behind(5, 5);
    cluster.take_agent().kill();
    cluster.kill_node(1);
    cluster.kill_node(2);
    fs::rename(cluster.path("one"), cluster.path("away")).unwrap();
    refused(&recover(&cluster, 0, &["--yes"]), "mount it again");
    fs::rename(cluster.path("away"), cluster.path("one")).unwrap();
    // The other one is lost, and begins empty.
    fs::remove_dir_all(cluster.path("two").join("app")).unwrap();
    stdout(&recover(&cluster, 0, &["--yes"]));

    // They return before the recovered node has started, so nobody can tell them.
    cluster.start_node_again(1);
    cluster.start_node_again(2);
    application::write(&database, SEED, Some(5));
    cluster.start_agent();
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    wait_for("the refusal", TIMEOUT, || {
        cluster.sync("app", "all", "1s").unwrap_err().contains("has given up these nodes")
    });
    wait_for("the refusal at the empty destination", TIMEOUT, || {
        let empty = cluster.path("two").display().to_string();
        let logs = cluster.log_of("node2") + &cluster.log_of("node3");
        logs.lines().any(|line| line.contains(&empty) && line.contains("has given up these nodes"))
    });
    assert!(!cluster.path("two").join("app").exists());
    let restored = cluster.restore(&format!("file://{}/app", cluster.path("one").display()), &[]).unwrap();
    assert_eq!(application::read_commits(&restored), 10);
}

#[test]
fn a_second_recovery_from_another_node_replaces_the_first() {
    let (mut cluster, database, _) = first_node_behind(5, 0);
    cluster.take_agent().kill();
    cluster.kill_node(1);
    cluster.kill_node(2);
    stdout(&recover(&cluster, 0, &["--yes"]));
    let second = recover(&cluster, 1, &["--yes"]);
    assert!(second.status.success() && String::from_utf8_lossy(&second.stderr).contains("an earlier recovery"));
    cluster.start_node_again(0);
    application::write(&database, SEED, Some(5));
    cluster.start_agent();
    says(&cluster, "node1", "has given up these nodes");
    cluster.kill_node(0);
    cluster.take_agent().kill();
    cluster.start_node_again(1);
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    let restored = cluster.restore(&format!("file://{}/app", cluster.path("one").display()), &[]).unwrap();
    assert_eq!(application::read_commits(&restored), 10);
}
