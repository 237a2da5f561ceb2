//! When a restored file is out of date. With real processes.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::support::copies::{
    SEED, assert_refused, assert_the_mount_needs_a_choice, duplicate, keep_the_file, noted_txid, ship, start_blind,
    stopped, take_the_backup,
};
use crate::support::{Cluster, Process, application, seawall, stdout, wait_for};

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn a_restored_file_is_out_of_date_once_the_history_has_gone_on() {
    let (mut cluster, original) = stopped();
    let standby = duplicate(&original, cluster.path("standby.db"));
    let (output, source) = (standby.display().to_string(), format!("seawall://{}/app", cluster.addresses()));
    stdout(&seawall(["restore", "--force", "-o", &output, &source]));
    ship(&mut cluster, &original, 5);
    cluster.take_agent().terminate(TIMEOUT);
    assert_refused(&mut cluster, &standby);

    // Whoever asks for an earlier state means it.
    stdout(&seawall(["restore", "--force", "--txid", "1", "-o", &output, &source]));
    ship(&mut cluster, &standby, 1);
}

/// Restores the newest state from the destination "one".
fn standby(cluster: &Cluster) -> PathBuf {
    cluster.restore(&format!("file://{}/app", cluster.path("one").display()), &[]).unwrap()
}

#[test]
fn a_restored_file_is_out_of_date_after_a_loss_too_until_somebody_chooses_it() {
    let (mut cluster, original) = stopped();
    let stale = standby(&cluster);
    ship(&mut cluster, &original, 5);
    let replaced = cluster.sync_until_done("app", "all", TIMEOUT).to_string();
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    let refusal = assert_refused(&mut cluster, &stale);
    assert!(refusal.contains("/app.db. The file is at the earlier txid"), "{refusal}");
    application::write(&stale, SEED, Some(1));
    let refusal = assert_refused(&mut cluster, &stale);

    keep_the_file(&mut cluster, &stale, &refusal);
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    let current = standby(&cluster);
    ship(&mut cluster, &current, 2);
    assert_eq!(application::read_commits(&current), 8);
    // Two clusters later, the state that was replaced is still in the history.
    let source = format!("file://{}/app", cluster.path("one").display());
    assert_eq!(application::read_commits(&cluster.restore(&source, &["--txid", &replaced]).unwrap()), 10);
}

#[test]
fn a_copy_that_was_left_behind_is_followed_after_a_loss_once_the_newest_state_is_restored_over_it() {
    let (mut cluster, old) = stopped();
    let moved = standby(&cluster);
    ship(&mut cluster, &moved, 5);
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    let refusal = assert_refused(&mut cluster, &old);
    take_the_backup(&mut cluster, &old, &refusal, 10);
}

#[test]
fn after_a_loss_a_restore_over_the_original_from_a_destination_that_lags_is_announced() {
    let (mut cluster, database) = stopped();
    let [one, two, behind] = ["one", "two", "behind"].map(|name| cluster.path(name));
    stdout(&Command::new("cp").arg("-a").args([&two, &behind]).output().unwrap());
    ship(&mut cluster, &database, 5);
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    let source = |place: &Path| format!("file://{}/app", place.display());
    stdout(&seawall(["restore", "--force", "-o", database.to_str().unwrap(), &source(&behind)]));
    // It is at the writer's own path, and of the newest state's generation.
    ship(&mut cluster, &database, 0);
    let log = cluster.log_of("node1");
    let txid = log.split_once("`seawall restore --txid ").expect(&log).1.split('`').next().unwrap();
    assert_eq!(application::read_commits(&cluster.restore(&source(&one), &["--txid", txid]).unwrap()), 10);
}

#[test]
fn a_standby_that_was_killed_is_followed_after_a_loss_only_if_it_had_the_last_commit() {
    let (mut cluster, original) = stopped();
    let source = format!("file://{}/app", cluster.path("one").display());
    let standbys = ["stale.db", "current.db"].map(|name| cluster.path(name));
    let followers = standbys.each_ref().map(|standby| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_seawall"));
        command.args(["restore", "--follow", &source, "-o"]).arg(standby);
        let follower = Process::new(command.stderr(Stdio::null()).spawn().unwrap(), "follower");
        wait_for("the standby", TIMEOUT, || noted_txid(standby) > 0);
        follower
    });
    let ([stale, current], [first, second]) = (standbys, followers);
    first.kill();
    ship(&mut cluster, &original, 5);
    let txid = cluster.sync("app", "all", "60s").unwrap()["txid"].clone();
    wait_for("the note", TIMEOUT, || txid == noted_txid(&current));
    second.kill();
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    assert_refused(&mut cluster, &stale);
    ship(&mut cluster, &current, 1);
}

#[test]
fn an_old_restore_that_was_followed_while_a_destination_was_away_uploads_nothing_there() {
    let (mut cluster, original) = stopped();
    let stale = standby(&cluster);
    ship(&mut cluster, &original, 5);
    cluster.take_agent().kill();
    start_blind(&mut cluster, &stale);
    assert_the_mount_needs_a_choice(&mut cluster, &stale, 10);
}
