//! `seawall run` does not start an application on a copy that is out of date. With real processes.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use prost::Message;
use seawall_host::local;
use seawall_proto::FILE_NOTE;
use seawall_proto::v1::FileNote;

use crate::support::copies::{SEED, duplicate, mount, note_of};
use crate::support::{application, may_unshare, seawall_in, stdout};

/// Makes `file` the database `app` of the machine in `directory`.
fn configure<'a>(directory: &'a Path, file: &str) -> &'a Path {
    let yaml =
        format!("databases: [ {{ path: {file}, name: app }} ]\ndestinations: [ \"file://backups\" ]\ndata-dir: data\n");
    fs::write(directory.join("seawall.yml"), yaml).unwrap();
    directory
}

/// Whether a line of `log` with this `text` names both states, and the two ways to go on.
fn says_how_far_behind(log: &str, text: &str) -> bool {
    let parts = [text, "the newest state of `app` is txid", "but this ", " behind", "aside", "--new-lineage"];
    log.lines().any(|line| parts.iter().all(|part| line.contains(part)))
}

#[test]
fn the_application_does_not_start_on_a_duplicate_that_the_agent_would_refuse() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let start =
        |file: &str| seawall_in(configure(directory.path(), file), &["run", "--", "touch", &format!("{file}.started")]);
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
        assert!(says_how_far_behind(&log, "stale.db is out of date") && !path("stale.db.started").exists(), "{log}");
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
        .current_dir(configure(directory.path(), "salvaged.db"))
        .output();
    stdout(&migrating.unwrap());
    stdout(&seawall_in(directory.path(), &["restore", "-o", "copy.db", "file://backups/app"]));
    assert_eq!(application::read_commits(&path("copy.db")), 8);
}

#[test]
fn the_application_starts_on_a_disk_that_has_moved_but_not_on_its_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let start = |file: &str| seawall_in(configure(directory.path(), file), &["run", "--", "true"]);
    application::create(&path("app.db"));
    for copy in ["snapshot.db", "disk.db"] {
        stdout(&start("app.db"));
        application::write(&path("app.db"), SEED, Some(5));
        duplicate(&path("app.db"), path(copy));
        application::write(&path("app.db"), SEED, Some(1));
    }
    mount(&path("app.db"), &path("snapshot.db"), "clone.db");
    let log = String::from_utf8(start("clone.db").stderr).unwrap();
    assert!(says_how_far_behind(&log, "clone.db is out of date"), "{log}");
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
    assert!(says_how_far_behind(&log, "changed.db is out of date"), "{log}");
    stdout(&start("early.db"));
    assert_eq!(application::read_commits(&path("early.db")), 5);
}

/// The options of `unshare` that allow a host name.
const OWN_NAME: [&str; 3] = ["--user", "--map-root-user", "--uts"];

/// Runs an application that commits nothing, on a machine with this name and this directory as its disk.
fn start(host: &str, disk: &Path) -> Output {
    let script = format!("hostname {host} && exec \"$0\" run app.db file://../backups/app -- true");
    let mut command = Command::new("unshare");
    command.args(OWN_NAME).args(["sh", "-c", &script, env!("CARGO_BIN_EXE_seawall")]);
    command.current_dir(disk).output().unwrap()
}

#[test]
fn the_application_does_not_start_on_a_whole_disk_whose_clone_or_original_has_gone_on() {
    if !may_unshare(&OWN_NAME) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let [disk, clone, tried, successor] =
        ["disk", "clone", "tried", "successor"].map(|name| directory.path().join(name));
    fs::create_dir(&disk).unwrap();
    application::create(&disk.join("app.db"));
    stdout(&start("first", &disk));
    duplicate(&disk, clone.clone());
    stdout(&start("trial", &duplicate(&disk, tried.clone())));
    application::write(&disk.join("app.db"), SEED, Some(5));
    stdout(&start("second", &disk));
    let log = String::from_utf8(start("third", &clone).stderr).unwrap();
    assert!(says_how_far_behind(&log, "shipped from first:"), "{log}");
    let log = String::from_utf8(start("trial", &tried).stderr).unwrap();
    assert!(says_how_far_behind(&log, "is out of date here"), "{log}");

    // A true clone has the same inodes, so the two take turns in one file.
    duplicate(&disk, successor.clone());
    let original = directory.path().join("original.db");
    fs::rename(successor.join("app.db"), &original).unwrap();
    mount(&disk.join("app.db"), &original, "../successor/app.db");
    application::write(&successor.join("app.db"), SEED, Some(5));
    stdout(&start("fourth", &successor));
    duplicate(&original, disk.join("app.db"));
    let log = String::from_utf8(start("second", &disk).stderr).unwrap();
    assert!(says_how_far_behind(&log, "shipped from fourth:"), "{log}");
}

#[test]
fn after_a_crash_and_a_loss_the_application_starts_in_a_new_container_although_the_note_lags() {
    if !may_unshare(&OWN_NAME) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let disk = directory.path().join("disk");
    let database = disk.join("app.db");
    fs::create_dir(&disk).unwrap();
    application::create(&database);
    stdout(&start("first", &disk));
    let lagging = FileNote { stopped_at: 0, ..note_of(&database) };
    application::write(&database, SEED, Some(5));
    stdout(&start("first", &disk));
    application::write(&database, SEED, Some(5));
    fs::remove_dir_all(disk.join(".app.db-seawall")).unwrap();

    // On another device, or after a restart of the machine, it could be a snapshot.
    local::set_attribute(&database, FILE_NOTE, &FileNote { mount: !lagging.mount, ..lagging }.encode_to_vec()).unwrap();
    let log = String::from_utf8(start("second", &disk).stderr).unwrap();
    assert!(says_how_far_behind(&log, "app.db is out of date"), "{log}");
    local::set_attribute(&database, FILE_NOTE, &lagging.encode_to_vec()).unwrap();
    stdout(&start("second", &disk));
    stdout(&seawall_in(directory.path(), &["restore", "-o", "copy.db", "file://backups/app"]));
    assert_eq!(application::read_commits(&directory.path().join("copy.db")), 10);
}
