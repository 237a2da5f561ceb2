//! Databases that `seawall run` finds by patterns, while their files and directories come and go.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::one_machine::run;
use crate::support::application::{self, Contents};
use crate::support::{seawall_in, stdout, wait_for};

const SEED: u64 = 29;
/// Less than the minute after which everything is searched anyway.
const TIMEOUT: Duration = Duration::from_secs(40);

/// A machine's directory in `root`, with these `databases` in its configuration.
fn machine(root: &Path, name: &str, databases: &str) -> PathBuf {
    let machine = root.join(name);
    fs::create_dir(&machine).unwrap();
    let yaml = format!("databases: [ {databases} ]\ndestinations: [ \"file://../backups\" ]\n");
    fs::write(machine.join("seawall.yml"), yaml).unwrap();
    machine
}

fn create(path: &Path, commits: i64) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    application::create(path);
    application::write(path, SEED, Some(commits));
}

/// How many commits the destination has of a database.
fn backed_up(root: &Path, name: &str) -> Option<i64> {
    let restored = seawall_in(root, &["restore", "--force", "-o", "copy.db", &format!("file://backups/{name}")]);
    restored.status.success().then(|| Contents::read(&root.join("copy.db")).unwrap().commits)
}

#[test]
fn a_database_that_was_just_created_is_found_by_sync_and_before_the_end() {
    let root = tempfile::tempdir().unwrap();
    let machine = machine(root.path(), "machine", "\"t/*.db\"");
    create(&machine.join("t/first.db"), 1);
    create(&machine.join("template"), 3);
    let process = run(&machine, &[]);
    stdout(&seawall_in(&machine, &["sync", "first.db"]));
    fs::copy(machine.join("template"), machine.join("t/second.db")).unwrap();
    stdout(&seawall_in(&machine, &["sync", "second.db"]));
    assert!(process.terminate(TIMEOUT).success());
    stdout(&seawall_in(&machine, &["run", "--", "sh", "-c", "sleep 1; cp template t/last.db"]));
    assert_eq!(backed_up(root.path(), "last.db"), Some(3));
}

#[test]
fn a_new_release_is_searched_but_a_link_in_it_is_not_followed() {
    let root = tempfile::tempdir().unwrap();
    let machine = machine(root.path(), "machine", "\"current/db/*.db\"");
    let link = |target: &str, name: &str| {
        symlink(machine.join(target), machine.join("link")).unwrap();
        fs::rename(machine.join("link"), machine.join(name)).unwrap();
    };
    create(&machine.join("one/db/a.db"), 1);
    create(&machine.join("two/db/b.db"), 2);
    create(&machine.join("private.db"), 3);
    link("one", "current");
    let process = run(&machine, &[]);
    stdout(&seawall_in(&machine, &["sync", "a.db"]));
    link("two", "current");
    wait_for("the new release is backed up", TIMEOUT, || backed_up(root.path(), "b.db") == Some(2));

    link("private.db", "two/db/b.db");
    wait_for("the link is noticed", TIMEOUT, || {
        fs::read_to_string(machine.join("run.log")).unwrap().contains("skipping a symbolic link")
    });
    assert!(!seawall_in(&machine, &["sync", "b.db"]).status.success());
    assert_eq!(process.terminate(TIMEOUT).code(), Some(3), "b.db is not backed up any more");
    assert_eq!(backed_up(root.path(), "b.db"), Some(2), "nothing was read through the link");
}

#[test]
fn databases_are_restored_to_the_files_that_they_were_in() {
    let root = tempfile::tempdir().unwrap();
    let databases = r#""a/*.db", "b/*.db", { dir: c, pattern: "*.{one,two}", name: "c/{stem}" }"#;
    let files = ["a/x.db", "b/y.db", "c/z.two"];
    let (old, new) = (machine(root.path(), "old", databases), machine(root.path(), "new", databases));
    for (commits, file) in (1..).zip(files) {
        create(&old.join(file), commits);
    }
    let start = |machine: &Path| {
        stdout(&seawall_in(machine, &["run", "--", "true"]));
        files.map(|file| machine.join(file).exists().then(|| application::read_commits(&machine.join(file))))
    };
    start(&old);
    assert_eq!(start(&new), [Some(1), Some(2), Some(3)]);

    fs::remove_file(new.join("a/x.db")).unwrap();
    for directory in ["b", "c"] {
        fs::remove_dir_all(new.join(directory)).unwrap();
    }
    assert_eq!(start(&new), [Some(1), Some(2), Some(3)]);
}

#[test]
fn a_database_that_the_old_container_creates_during_a_deploy_arrives_at_the_next_start() {
    let root = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| machine(root.path(), name, "\"*.db\""));
    create(&old.join("first.db"), 1);
    let process = run(&old, &[]);
    stdout(&seawall_in(&old, &["sync", "first.db"]));
    stdout(&seawall_in(&new, &["run", "--", "true"]));
    create(&old.join("second.db"), 2);
    stdout(&seawall_in(&old, &["sync", "second.db"]));
    process.kill();
    stdout(&seawall_in(&new, &["run", "--", "true"]));
    assert_eq!(application::read_commits(&new.join("second.db")), 2);
}
