//! Which copy of a database the cluster follows if there are several. With real processes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use prost::Message;
use seawall_host::local;
use seawall_proto::FILE_NOTE;
use seawall_proto::file_note::MAX_LAG_MS;
use seawall_proto::v1::FileNote;

use crate::lineages::{SEED, compare};
use crate::support::application::{self, Contents};
use crate::support::{Cluster, may_unshare, seawall, seawall_in, stdout, wait_for};

const TIMEOUT: Duration = Duration::from_secs(120);

/// A single node that has a database with some commits, whose agent has stopped cleanly.
fn stopped() -> (Cluster, PathBuf) {
    let mut cluster = Cluster::new(1, "");
    let database = cluster.ship();
    application::write(&database, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().terminate(TIMEOUT);
    (cluster, database)
}

/// Copies a database with its note. A file at `copy` keeps its inode.
fn duplicate(original: &Path, copy: PathBuf) -> PathBuf {
    let wal = |database: &Path| PathBuf::from(format!("{}-wal", database.display()));
    if wal(original).exists() {
        fs::copy(wal(original), wal(&copy)).unwrap();
    }
    stdout(&Command::new("cp").args(["-a", "--no-preserve=links"]).args([original, &copy]).output().unwrap());
    copy
}

fn note_of(database: &Path) -> FileNote {
    FileNote::from_attribute(local::attribute(database, FILE_NOTE))
}

/// Starts the agent with `database` after some more commits, and checks that the cluster follows it.
fn ship(cluster: &mut Cluster, database: &Path, commits: i64) {
    application::write(database, SEED, Some(commits));
    cluster.move_database(database.to_owned());
    cluster.start_agent();
    cluster.sync_until_done("app", "all", TIMEOUT);
    compare(cluster, database);
}

/// Returns the reason.
fn assert_refused(cluster: &mut Cluster, database: &Path) -> String {
    cluster.move_database(database.to_owned());
    cluster.start_agent();
    let mut error = String::new();
    wait_for("the refusal", TIMEOUT, || {
        error = cluster.sync("app", "quorum", "1s").unwrap_err();
        error.contains("is not shipped")
    });
    cluster.take_agent().kill();
    error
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
    let (mut cluster, old) = stopped();
    let moved = duplicate(&old, cluster.path("moved.db"));
    ship(&mut cluster, &moved, 5);
    cluster.take_agent().terminate(TIMEOUT);
    assert_refused(&mut cluster, &old);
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
    assert!(refusal.contains("/app.db, but this file is at txid"), "{refusal}");
    let fresh = duplicate(&original, cluster.path("fresh.db"));
    ship(&mut cluster, &fresh, 5);
}

#[test]
fn after_a_loss_a_salvaged_duplicate_is_followed_but_not_one_with_an_earlier_state() {
    let (mut cluster, original) = stopped();
    ship(&mut cluster, &original, 5);
    let stale = duplicate(&original, cluster.path("stale.db"));
    application::write(&original, SEED, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    cluster.take_agent().kill();
    cluster.lose_nodes();
    cluster.start_nodes();
    assert_refused(&mut cluster, &stale);
    application::write(&original, SEED, Some(5));
    let salvaged = duplicate(&original, cluster.path("salvaged.db"));
    ship(&mut cluster, &salvaged, 5);
}

/// Turns the file at `original` into one on a disk in another machine: it keeps its inode, but has another path, and
/// the content and the note of `snapshot`.
fn mount(original: &Path, snapshot: &Path, name: &str) -> PathBuf {
    let mounted = original.with_file_name(name);
    fs::hard_link(original, &mounted).unwrap();
    let mounted = duplicate(snapshot, mounted);
    assert_eq!(note_of(&mounted).inode, local::stat(&mounted).unwrap().unwrap().identity.inode);
    mounted
}

/// Waits until the note of `database` has the newest state, and no more.
fn wait_for_note(cluster: &Cluster, database: &Path) {
    cluster.sync_until_done("app", "all", TIMEOUT);
    let receipt = cluster.sync("app", "quorum", "60s").unwrap();
    wait_for("the note", TIMEOUT, || receipt["checksum"] == format!("{:016x}", note_of(database).shipped));
    wait_until_note_is_old(database);
}

/// A note speaks for the commits of the next moment too.
fn wait_until_note_is_old(database: &Path) {
    let age_ms = || UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 - note_of(database).current_at_ms;
    wait_for("an old note", TIMEOUT, || age_ms() > 10 * MAX_LAG_MS);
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
    assert!(refusal.contains("but this file is at txid"), "{refusal}");
    application::write(&clone, SEED, Some(3));
    assert_refused(&mut cluster, &clone);

    // Its application has closed it, so only the note shows that it has the last commit.
    let moved = mount(&database, &disk, "moved.db");
    ship(&mut cluster, &moved, 5);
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
    // Either the WAL has reached the disk, or the note.
    for (file, note) in [(&synced, note_of(&lost_tail)), (&lost_tail, note_of(&synced))] {
        local::set_attribute(file, FILE_NOTE, &note.encode_to_vec()).unwrap();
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
    let (claimed, logged) = (note_of(&database), cluster.log_of("agent").len());
    commit();
    commit();
    let renewed = note_of(&database);
    assert!(renewed.current_at_ms > claimed.current_at_ms);
    assert_eq!(FileNote { current_at_ms: claimed.current_at_ms, shipped: claimed.shipped, ..renewed }, claimed);
    let log = cluster.log_of("agent").split_off(logged);
    assert!(!log.contains("comparing"), "{log}");
}

#[test]
fn the_application_does_not_start_on_a_duplicate_that_the_agent_would_refuse() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let configure = |file: &str| {
        let yaml = format!(
            "databases: [ {{ path: {file}, name: app }} ]\ndestinations: [ \"file://backups\" ]\ndata-dir: data\n"
        );
        fs::write(path("seawall.yml"), yaml).unwrap();
        directory.path()
    };
    let start = |file: &str| seawall_in(configure(file), &["run", "--", "touch", &format!("{file}.started")]);
    application::create(&path("app.db"));
    stdout(&start("app.db"));
    duplicate(&path("app.db"), path("stale.db"));
    fs::copy(path("app.db"), path("plain.db")).unwrap();
    application::write(&path("app.db"), SEED, Some(5));
    stdout(&start("app.db"));
    assert!(!start("plain.db").status.success() && !path("plain.db.started").exists());
    for is_lost in [false, true] {
        if is_lost {
            fs::remove_dir_all(path("data")).unwrap();
        }
        let log = String::from_utf8(start("stale.db").stderr).unwrap();
        assert!(log.contains("stale.db is out of date") && !path("stale.db.started").exists(), "{log}");
    }

    // After a crash, only the content shows that a duplicate is complete.
    let salvaged = duplicate(&path("app.db"), path("salvaged.db"));
    local::set_attribute(&salvaged, FILE_NOTE, &FileNote { stopped_at: 0, ..note_of(&salvaged) }.encode_to_vec())
        .unwrap();
    let migrating = Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(["run", "--"])
        .arg(std::env::current_exe().unwrap())
        .args(application::arguments())
        .envs(application::environment(&salvaged, SEED, Some(3)))
        .current_dir(configure("salvaged.db"))
        .output();
    stdout(&migrating.unwrap());
    stdout(&seawall_in(directory.path(), &["restore", "-o", "copy.db", "file://backups/app"]));
    assert_eq!(application::read_commits(&path("copy.db")), 8);
}

#[test]
fn the_application_starts_on_a_disk_that_has_moved_but_not_on_its_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let start = |file: &str| {
        let yaml = format!(
            "databases: [ {{ path: {file}, name: app }} ]\ndestinations: [ \"file://backups\" ]\ndata-dir: data\n"
        );
        fs::write(path("seawall.yml"), yaml).unwrap();
        seawall_in(directory.path(), &["run", "--", "true"])
    };
    application::create(&path("app.db"));
    for copy in ["snapshot.db", "disk.db"] {
        stdout(&start("app.db"));
        wait_until_note_is_old(&path("app.db"));
        application::write(&path("app.db"), SEED, Some(5));
        duplicate(&path("app.db"), path(copy));
        application::write(&path("app.db"), SEED, Some(1));
    }
    mount(&path("app.db"), &path("snapshot.db"), "clone.db");
    let log = String::from_utf8(start("clone.db").stderr).unwrap();
    assert!(log.contains("clone.db is out of date"), "{log}");
    mount(&path("app.db"), &path("disk.db"), "moved.db");
    stdout(&start("moved.db"));
}

#[test]
fn a_file_that_was_restored_before_the_last_commits_is_replaced_unless_it_has_its_own() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let start = |file: &str| seawall_in(directory.path(), &["run", file, "file://backups/app", "--", "true"]);
    application::create(&path("app.db"));
    stdout(&start("app.db"));
    for file in ["early.db", "changed.db"] {
        stdout(&seawall_in(directory.path(), &["restore", "-o", file, "file://backups/app"]));
    }
    application::write(&path("app.db"), SEED, Some(5));
    stdout(&start("app.db"));

    application::write(&path("changed.db"), SEED, Some(1));
    let log = String::from_utf8(start("changed.db").stderr).unwrap();
    assert!(log.contains("changed.db is out of date"), "{log}");
    stdout(&start("early.db"));
    assert_eq!(application::read_commits(&path("early.db")), 5);
}

#[test]
fn the_application_does_not_start_on_a_whole_disk_whose_clone_or_original_has_gone_on() {
    let unshare = ["--user", "--map-root-user", "--uts"];
    if !may_unshare(&unshare) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let [disk, clone, successor] = ["disk", "clone", "successor"].map(|name| directory.path().join(name));
    let start = |host: &str, disk: &Path| {
        let script = format!("hostname {host} && exec \"$0\" run app.db file://../backups/app -- true");
        let mut command = Command::new("unshare");
        command.args(unshare).args(["sh", "-c", &script, env!("CARGO_BIN_EXE_seawall")]);
        command.current_dir(disk).output().unwrap()
    };
    fs::create_dir(&disk).unwrap();
    application::create(&disk.join("app.db"));
    stdout(&start("first", &disk));
    duplicate(&disk, clone.clone());
    application::write(&disk.join("app.db"), SEED, Some(5));
    stdout(&start("second", &disk));
    let log = String::from_utf8(start("third", &clone).stderr).unwrap();
    assert!(log.contains("this is a copy of first:"), "{log}");

    duplicate(&disk, successor.clone());
    application::write(&successor.join("app.db"), SEED, Some(5));
    stdout(&start("fourth", &successor));
    let log = String::from_utf8(start("second", &disk).stderr).unwrap();
    assert!(log.contains("it has moved to fourth:"), "{log}");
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
