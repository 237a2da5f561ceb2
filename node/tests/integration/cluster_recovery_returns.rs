//! What comes back after `seawall cluster recover`: hosts with old copies, and nodes that were given up. With real
//! processes.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cluster_recovery::{SEED, compare, first_node_behind, recover};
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
    stdout(&recover(&cluster, 0, &["--yes"]));
    cluster.start_node_again(0);
    (cluster, old, moved)
}

fn commits_at_the_first_destination(cluster: &Cluster) -> i64 {
    application::read_commits(&cluster.restore(&format!("file://{}/app", cluster.path("one").display()), &[]).unwrap())
}

/// Starts the node with this `index`, which is the only member of its cluster, ships five more commits, and kills it again.
fn ship_alone(cluster: &mut Cluster, index: usize, database: &Path) {
    cluster.start_node_again(index);
    application::write(database, SEED, Some(5));
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().kill();
    cluster.kill_node(index);
}

/// Checks that the nodes that are running acknowledge commits, but are told that they were given up.
fn assert_given_up(cluster: &mut Cluster, database: &Path) {
    let before = commits_at_the_first_destination(cluster);
    application::write(database, SEED, Some(5));
    cluster.start_agent();
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    for destination in ["one", "two"] {
        wait_for("the refusal", TIMEOUT, || {
            cluster.sync("app", destination, "1s").unwrap_err().contains("has given up these nodes")
        });
    }
    assert_eq!(commits_at_the_first_destination(cluster), before);
}

#[test]
fn the_destinations_tell_a_node_that_was_behind_that_a_database_had_moved() {
    let (mut cluster, old, moved) = recovered_from_before_a_move();
    let without_note = cluster.path("plain.db");
    application::write(&old, SEED, Some(0));
    fs::write(&without_note, fs::read(&old).unwrap()).unwrap();
    for copy in [old, without_note] {
        let refusal = assert_refused(&mut cluster, &copy);
        assert!(refusal.contains(&format!("{}. The file ", moved.display())), "{refusal}");
    }
    application::write(&moved, SEED, Some(5));
    cluster.move_database(moved.clone());
    cluster.start_agent();
    compare(&cluster, &moved);
}

#[test]
fn an_old_file_that_is_claimed_while_the_destinations_are_away_is_not_uploaded() {
    let (mut cluster, old, moved) = recovered_from_before_a_move();
    let places = ["one", "two"].map(|name| (cluster.path(name), cluster.path(&format!("{name}-away"))));
    places.iter().for_each(|(place, away)| fs::rename(place, away).unwrap());
    application::write(&old, SEED, Some(1));
    cluster.move_database(old);
    cluster.start_agent();
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    places.iter().for_each(|(place, away)| fs::rename(away, place).unwrap());
    let mut refusal = String::new();
    wait_for("the refusal", TIMEOUT, || {
        refusal = cluster.sync("app", "all", "1s").unwrap_err();
        refusal.contains("--make-newest ")
    });
    assert_eq!(commits_at_the_first_destination(&cluster), 10);
    cluster.take_agent().terminate(TIMEOUT);

    // The cluster has taken the old file for the newest, so the right one has to be chosen.
    let refusal = assert_refused(&mut cluster, &moved);
    let generation = &refusal.rsplit_once("--make-newest ").unwrap().1[..16];
    cluster.start_agent_with(&["--make-newest", generation]);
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
    let output = recover(&cluster, 0, &["--yes"]);
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stderr).contains("mount it again"),
        "{output:?}"
    );
    fs::rename(cluster.path("away"), cluster.path("one")).unwrap();
    // The other one is lost, and begins empty.
    fs::remove_dir_all(cluster.path("two").join("app")).unwrap();
    ship_alone(&mut cluster, 0, &database);
    assert_eq!(commits_at_the_first_destination(&cluster), 15);

    // They return while the recovered node is down, so nobody can tell them.
    cluster.start_node_again(1);
    cluster.start_node_again(2);
    assert_given_up(&mut cluster, &database);
}

#[test]
fn a_second_recovery_from_another_node_replaces_the_first() {
    let (mut cluster, database, _) = first_node_behind(5, 0);
    cluster.take_agent().kill();
    cluster.kill_node(1);
    cluster.kill_node(2);
    stdout(&recover(&cluster, 0, &["--yes"]));
    ship_alone(&mut cluster, 0, &database);
    let second = recover(&cluster, 1, &["--yes"]);
    assert!(second.status.success() && String::from_utf8_lossy(&second.stderr).contains("an earlier recovery"));
    ship_alone(&mut cluster, 1, &database);
    assert_eq!(commits_at_the_first_destination(&cluster), 15);
    cluster.start_node_again(0);
    assert_given_up(&mut cluster, &database);
}
