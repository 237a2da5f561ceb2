//! When a restored file is out of date. With real processes.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::support::copies::{SEED, assert_refused, duplicate, note_of, restore_after_a_blind_start, ship, stopped};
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
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    let refusal = assert_refused(&mut cluster, &stale);
    assert!(refusal.contains("/app.db, but this file is at txid") && refusal.contains(" s behind"), "{refusal}");
    application::write(&stale, SEED, Some(1));
    assert_refused(&mut cluster, &stale);

    cluster.start_agent_with(&["--new-lineage", "app"]);
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    let current = standby(&cluster);
    ship(&mut cluster, &current, 2);
    // Two lineages later, a restore still says what is missing.
    let (output, source) = (cluster.path("last.db"), format!("file://{}/app", cluster.path("one").display()));
    let warnings = String::from_utf8(seawall(["restore", "-o", output.to_str().unwrap(), &source]).stderr).unwrap();
    assert!(warnings.contains("left out") && warnings.contains("/app.db"), "{warnings}");
    assert_eq!(application::read_commits(&output), 8);
}

#[test]
fn a_copy_that_was_left_behind_is_followed_after_a_loss_once_the_newest_state_is_restored_over_it() {
    let (mut cluster, old) = stopped();
    let moved = standby(&cluster);
    ship(&mut cluster, &moved, 5);
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    assert_refused(&mut cluster, &old);
    let source = format!("file://{}/app", cluster.path("one").display());
    stdout(&seawall(["restore", "--force", "-o", old.to_str().unwrap(), &source]));
    ship(&mut cluster, &old, 2);
}

#[test]
fn after_a_loss_a_restore_over_the_original_must_come_from_the_destination_that_is_ahead() {
    let (mut cluster, database) = stopped();
    let [one, two, behind] = ["one", "two", "behind"].map(|name| cluster.path(name));
    stdout(&Command::new("cp").arg("-a").args([&two, &behind]).output().unwrap());
    ship(&mut cluster, &database, 5);
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    let restore_from = |place: &Path| {
        let source = format!("file://{}/app", place.display());
        stdout(&seawall(["restore", "--force", "-o", database.to_str().unwrap(), &source]));
    };
    restore_from(&behind);
    assert_refused(&mut cluster, &database);
    let number = note_of(&database).copy;
    restore_from(&one);
    ship(&mut cluster, &database, 1);
    assert_ne!(note_of(&database).copy, number, "it would bridge a gap in the line of descent as the same file");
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
        wait_for("the standby", TIMEOUT, || note_of(standby).state.is_some());
        follower
    });
    let ([stale, current], [first, second]) = (standbys, followers);
    first.kill();
    ship(&mut cluster, &original, 5);
    let txid = cluster.sync("app", "all", "60s").unwrap()["txid"].clone();
    wait_for("the note", TIMEOUT, || txid == note_of(&current).stopped_at);
    second.kill();
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    assert_refused(&mut cluster, &stale);
    ship(&mut cluster, &current, 1);
}

#[test]
fn an_old_restore_that_was_followed_while_a_destination_was_away_is_a_fork_there() {
    let (mut cluster, original) = stopped();
    let stale = standby(&cluster);
    ship(&mut cluster, &original, 5);
    cluster.take_agent().kill();
    let asked = restore_after_a_blind_start(&mut cluster, &stale).unwrap_err();
    assert!(asked.contains("with --lineage:"), "{asked}");
}
