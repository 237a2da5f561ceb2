//! Which copy of a database the cluster follows if there are several. With real processes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use seawall_history::Note;

use crate::support::application::{self, Contents};
use crate::support::copies::{
    SEED, assert_refused, assert_the_mount_needs_a_choice, commits_at_the_mount, compare, duplicate, keep_the_file,
    mount, note_in_use, note_of, noted_txid, set_note, ship, start_blind, stopped, take_the_backup,
};
use crate::support::encryption::IDENTITY;
use crate::support::{Advice, Cluster, seawall, stdout, wait_for};

const TIMEOUT: Duration = Duration::from_secs(120);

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
    let txid = cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().terminate(TIMEOUT);

    // The first host comes back while the database is not being shipped.
    let refusal = assert_refused(&mut cluster, &first);
    assert!(refusal.contains(&format!("which is txid {txid} of generation")), "{refusal}");
    compare(&cluster, &second);

    // Its operator wants exactly this copy. The other host's history remains available.
    keep_the_file(&mut cluster, &first, &refusal);
    assert_eq!(application::read_commits(&first), commits_then);
    let other = cluster.restore(&node, &["--txid", &txid.to_string()]).unwrap();
    let expected = Contents::after(SEED, application::read_commits(&second));
    Contents::read(&other).unwrap().assert_equals(&expected, "the state that was the newest");
}

#[test]
fn a_move_that_copies_the_note_of_a_file_leaves_an_old_copy_behind_too() {
    let (mut cluster, old) = stopped();
    let moved = duplicate(&old, cluster.path("moved.db"));
    ship(&mut cluster, &moved, 5);
    cluster.take_agent().terminate(TIMEOUT);
    let refusal = assert_refused(&mut cluster, &old);
    let history = stdout(&seawall(["history", "--details", &format!("file://{}/app", cluster.path("one").display())]));
    assert!(history.contains("/app.db") && history.contains("/moved.db"), "{history}");
    take_the_backup(&mut cluster, &old, &refusal, 10);
}

#[test]
fn a_duplicate_is_refused_once_the_original_has_gone_on_even_if_every_node_is_lost() {
    let (mut cluster, original) = stopped();
    let stale = duplicate(&original, cluster.path("stale.db"));
    ship(&mut cluster, &original, 5);
    cluster.take_agent().terminate(TIMEOUT);
    assert_refused(&mut cluster, &stale);

    cluster.lose_nodes();
    cluster.start_nodes();
    let refusal = assert_refused(&mut cluster, &stale);
    assert!(refusal.contains("/app.db. The file is at the earlier txid"), "{refusal}");
    let fresh = duplicate(&original, cluster.path("fresh.db"));
    ship(&mut cluster, &fresh, 5);
}

#[test]
fn an_old_copy_that_was_followed_while_a_destination_was_away_uploads_nothing_there() {
    for is_left_behind in [false, true] {
        let (mut cluster, original) = stopped();
        let copy = duplicate(&original, cluster.path("copy.db"));
        let (old, current) = if is_left_behind { (original, copy) } else { (copy, original) };
        ship(&mut cluster, &current, 5);
        cluster.take_agent().kill();
        start_blind(&mut cluster, &old);
        assert_the_mount_needs_a_choice(&mut cluster, &old, 10);
    }
}

#[test]
fn the_current_file_continues_a_destination_that_was_away_unless_its_note_lags() {
    for lags in [false, true] {
        let (mut cluster, database) = stopped();
        let lagging = note_in_use(&database);
        ship(&mut cluster, &database, 5);
        wait_for_note(&cluster, &database);
        cluster.take_agent().kill();
        if lags {
            set_note(&database, &lagging);
        }
        start_blind(&mut cluster, &database);
        if lags {
            assert_the_mount_needs_a_choice(&mut cluster, &database, 10);
        }
        cluster.sync_until_done("app", "all", TIMEOUT);
        assert_eq!(commits_at_the_mount(&cluster), 13);
    }
}

#[test]
fn after_a_loss_a_duplicate_of_a_file_in_use_is_refused_until_somebody_chooses_it() {
    let (mut cluster, original) = stopped();
    ship(&mut cluster, &original, 5);
    let stale = duplicate(&original, cluster.path("stale.db"));
    application::write(&original, SEED, Some(5));
    wait_for_note(&cluster, &original);
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    assert_refused(&mut cluster, &stale);
    application::write(&original, SEED, Some(5));
    let salvaged = duplicate(&original, cluster.path("salvaged.db"));
    let refusal = assert_refused(&mut cluster, &salvaged);
    keep_the_file(&mut cluster, &salvaged, &refusal);
}

/// Waits until the note of `database` has the newest state, and no more.
fn wait_for_note(cluster: &Cluster, database: &Path) {
    let txid = cluster.sync_until_done("app", "all", TIMEOUT);
    wait_for("the note", TIMEOUT, || noted_txid(database) == txid);
}

#[test]
fn a_disk_that_has_moved_is_followed_but_a_snapshot_from_a_moment_before_is_not() {
    let (mut cluster, database) = stopped();
    ship(&mut cluster, &database, 5);
    wait_for_note(&cluster, &database);
    let snapshot = duplicate(&database, cluster.path("snapshot.db"));
    application::write(&database, SEED, Some(1));
    wait_for_note(&cluster, &database);
    cluster.take_agent().kill();
    application::write(&database, SEED, Some(5));
    let disk = duplicate(&database, cluster.path("disk.db"));

    let clone = mount(&database, &snapshot, "clone.db");
    let refusal = assert_refused(&mut cluster, &clone);
    assert!(refusal.contains("The file is at the earlier txid"), "{refusal}");
    application::write(&clone, SEED, Some(3));
    let refusal = assert_refused(&mut cluster, &clone);
    assert!(refusal.contains("The file was last seen at txid"), "{refusal}");

    // Its application has closed it, so only the note shows that it has the last commit.
    let moved = mount(&database, &disk, "moved.db");
    ship(&mut cluster, &moved, 5);
    wait_for_note(&cluster, &moved);
    cluster.take_agent().kill();
    application::write(&moved, SEED, Some(5));
    let salvaged = duplicate(&moved, cluster.path("salvaged.db"));
    // What has moved may itself have been a snapshot.
    assert_refused(&mut cluster, &duplicate(&disk, database.clone()));

    cluster.lose_nodes();
    cluster.start_nodes();
    let clone = mount(&database, &snapshot, "second-clone.db");
    application::write(&clone, SEED, Some(3));
    assert_refused(&mut cluster, &clone);
    let moved = mount(&database, &salvaged, "moved-again.db");
    ship(&mut cluster, &moved, 5);
}

#[test]
fn a_disk_that_moves_after_a_power_cut_is_followed_only_if_it_has_the_last_commit() {
    let (mut cluster, database) = stopped();
    let connection = rusqlite::Connection::open(&database).unwrap();
    connection.execute_batch("CREATE TABLE t(a)").unwrap();
    cluster.start_agent();
    wait_for_note(&cluster, &database);
    let lost_tail = duplicate(&database, cluster.path("lost-tail.db"));
    connection.execute_batch("INSERT INTO t VALUES ('acknowledged')").unwrap();
    wait_for_note(&cluster, &database);
    cluster.take_agent().kill();
    connection.execute_batch("INSERT INTO t VALUES ('not shipped')").unwrap();
    let synced = duplicate(&database, cluster.path("synced.db"));
    // The WAL may reach the disk without the note. And it counts for more, if the disk loses what was synced.
    for (file, note) in [(&synced, note_of(&lost_tail)), (&lost_tail, note_of(&synced))] {
        set_note(file, &note);
    }
    drop(connection);

    let moved = mount(&database, &lost_tail, "first.db");
    assert_refused(&mut cluster, &moved);
    // Only the header is left.
    fs::File::options().write(true).open(cluster.path("first.db-wal")).unwrap().set_len(32).unwrap();
    assert_refused(&mut cluster, &moved);
    // Whoever opens and closes it takes the WAL away, but its content is still an earlier state.
    let closed = mount(&database, &lost_tail, "closed.db");
    rusqlite::Connection::open(&closed).unwrap().execute_batch("DELETE FROM t WHERE 0").unwrap();
    assert!(!cluster.path("closed.db-wal").exists());
    assert_refused(&mut cluster, &closed);
    cluster.move_database(mount(&database, &synced, "second.db"));
    cluster.start_agent();
    cluster.sync_until_done("app", "quorum", TIMEOUT);
    let restored = cluster.restore(&format!("seawall://{}/app", cluster.addresses()), &[]).unwrap();
    let count = rusqlite::Connection::open(restored).unwrap().query_row("SELECT count(*) FROM t", [], |row| row.get(0));
    assert_eq!(count, Ok(2));
}

#[test]
fn the_agent_renews_the_note_without_taking_that_for_a_change_of_the_file() {
    let (mut cluster, database) = stopped();
    // A small file would simply be read again.
    let connection = rusqlite::Connection::open(&database).unwrap();
    connection.execute_batch("CREATE TABLE ballast AS SELECT zeroblob(2e6); PRAGMA wal_checkpoint(TRUNCATE)").unwrap();
    // Its change time only counts while it has every commit.
    connection.execute_batch("PRAGMA wal_autocheckpoint=1").unwrap();
    cluster.start_agent();
    let commit = || {
        connection.execute_batch("INSERT INTO ballast VALUES (1)").unwrap();
        wait_for_note(&cluster, &database);
    };
    commit();
    let (claimed, txid, logged) = (note_of(&database), noted_txid(&database), cluster.log_of("agent").len());
    commit();
    commit();
    assert_eq!(noted_txid(&database), txid + 2);
    assert_eq!(Note { state: None, ..note_of(&database) }, Note { state: None, ..claimed });
    let log = cluster.log_of("agent").split_off(logged);
    assert!(!log.contains("comparing"), "{log}");
}

#[test]
fn an_old_copy_that_still_has_the_newest_state_does_not_keep_the_right_one_out() {
    let (mut cluster, old) = stopped();
    let moved = cluster.restore(&format!("seawall://{}/app", cluster.address(0)), &[]).unwrap();
    // The old host comes back while the new one's agent is away, and its application goes on.
    for (database, commits) in [(&moved, 0), (&old, 0), (&moved, 5)] {
        ship(&mut cluster, database, commits);
        cluster.take_agent().terminate(TIMEOUT);
    }
}

#[test]
fn a_clone_that_was_tried_without_a_commit_is_refused_even_if_every_node_is_lost() {
    let (mut cluster, original) = stopped();
    let clone = duplicate(&original, cluster.path("clone.db"));
    for (database, commits) in [(&clone, 0), (&original, 0), (&original, 5)] {
        ship(&mut cluster, database, commits);
        cluster.take_agent().terminate(TIMEOUT);
    }
    cluster.lose_nodes();
    cluster.start_nodes();
    let refusal = assert_refused(&mut cluster, &clone);
    assert!(refusal.contains("/app.db. The file is at the earlier txid"), "{refusal}");
    ship(&mut cluster, &original, 5);
}

#[test]
fn encrypted_destinations_are_enough_to_refuse_a_copy_from_before_two_losses() {
    let mut cluster = Cluster::new(1, "");
    cluster.encrypt_destinations();
    let original = cluster.ship();
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().terminate(TIMEOUT);
    let old = duplicate(&original, cluster.path("old.db"));
    let mut refusal = String::new();
    for losses in 1..=3 {
        cluster.lose_nodes();
        cluster.start_nodes();
        if losses > 1 {
            refusal = assert_refused(&mut cluster, &old);
        }
        application::write(&original, SEED, Some(5));
        cluster.move_database(original.clone());
        cluster.start_agent();
        cluster.sync_until_done("app", "all", TIMEOUT);
        cluster.take_agent().terminate(TIMEOUT);
    }
    fs::write(cluster.path("KEY_FILE"), IDENTITY).unwrap();
    Advice::of(&refusal).restore(cluster.directory.path());
    assert_eq!(application::read_commits(&old), 15);
}
