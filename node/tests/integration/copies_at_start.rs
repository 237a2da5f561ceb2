//! `seawall run` does not start an application on a copy that is out of date. With real processes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use seawall_history::Note;

use crate::one_machine::run;
use crate::support::copies::{SEED, duplicate, mount, note_in_use, note_of, set_note};
use crate::support::encryption::{IDENTITY, RECIPIENT};
use crate::support::{Advice, alone, application, may_unshare, seawall_in, stdout, words};

/// Makes `file` the database `app` of the machine in `directory`.
fn configure<'a>(directory: &'a Path, file: &str) -> &'a Path {
    let yaml =
        format!("databases: [ {{ path: {file}, name: app }} ]\ndestinations: [ \"file://backups\" ]\ndata-dir: data\n");
    fs::write(directory.join("seawall.yml"), yaml).unwrap();
    directory
}

/// The advice of a `start` that has failed with a refusal that `says` this.
fn refused(start: Output, says: &str) -> Advice {
    let log = String::from_utf8(start.stderr).unwrap();
    let last = log.lines().last().unwrap_or_default();
    assert!(start.status.code() == Some(1) && last.contains("was not started") && last.contains(says), "{log}");
    Advice::of(last)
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
        refused(start("stale.db"), "stale.db does not continue");
        assert!(!path("stale.db.started").exists());
    }

    // After a crash, only the content shows that a duplicate is complete.
    let salvaged = duplicate(&path("app.db"), path("salvaged.db"));
    set_note(&salvaged, &note_in_use(&path("app.db")));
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
    refused(start("clone.db"), "clone.db does not continue");
    mount(&path("app.db"), &path("disk.db"), "moved.db");
    stdout(&start("moved.db"));
}

#[test]
fn a_file_that_was_restored_before_the_last_commits_is_refused() {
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
    refused(start("changed.db"), "changed.db does not continue");
    refused(start("early.db"), "The file is at the earlier txid").restore(directory.path());
    stdout(&start("early.db"));
    assert_eq!(application::read_commits(&path("early.db")), 5);
}

#[test]
fn the_advised_restore_finds_the_backup_and_its_key_while_the_node_is_down() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let start = |file: &str| {
        let backups = format!("{{ url: \"file://backups\", encrypt: {{ recipients: [ {RECIPIENT} ] }} }}");
        let yaml = format!("databases: [ {{ path: {file}, name: app }} ]\ndestinations: [ {backups} ]\n");
        fs::write(path("seawall.yml"), yaml).unwrap();
        seawall_in(directory.path(), &["run", "--identity", "my key", "--", "true"])
    };
    fs::write(path("my key"), IDENTITY).unwrap();
    application::create(&path("app.db"));
    stdout(&start("app.db"));
    for (file, is_lost) in [("stale.db", false), ("staler.db", true)] {
        duplicate(&path("app.db"), path(file));
        application::write(&path("app.db"), SEED, Some(5));
        stdout(&start("app.db"));
        if is_lost {
            fs::remove_dir_all(path("seawall-data")).unwrap();
        }
        refused(start(file), "--config").restore(Path::new("/"));
        stdout(&start(file));
        assert_eq!(application::read_commits(&path(file)), application::read_commits(&path("app.db")));
    }
}

#[test]
fn the_advised_restore_has_the_commits_that_a_crash_kept_from_the_destination() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let configure = |file: &str| {
        let backups = "{ url: \"file://backups\", upload-interval: 1h }";
        let yaml = format!("databases: [ {{ path: {file}, name: app }} ]\ndestinations: [ {backups} ]\n");
        fs::write(path("seawall.yml"), yaml).unwrap();
        directory.path()
    };
    application::create(&path("app.db"));
    fs::copy(path("app.db"), path("old.db")).unwrap();
    let process = run(configure("app.db"), &[]);
    for receipt in ["all", "quorum"] {
        application::write(&path("app.db"), SEED, Some(1));
        stdout(&seawall_in(directory.path(), &["sync", "--receipt", receipt, "app"]));
    }
    process.kill();

    let start = || seawall_in(configure("old.db"), &["run", "--", "true"]);
    refused(start(), "old.db does not continue").restore(directory.path());
    stdout(&start());
    assert_eq!(application::read_commits(&path("old.db")), 2);
}

/// The options of `unshare` that allow a host name.
const OWN_NAME: [&str; 3] = ["--user", "--map-root-user", "--uts"];

/// Runs an application that commits nothing, on a machine with this name and this directory as its disk.
fn start(host: &str, disk: &Path) -> Output {
    start_with(host, disk, &[])
}

/// The same with more `options`.
fn start_with(host: &str, disk: &Path, options: &[&str]) -> Output {
    let script = format!("hostname {host} && exec \"$0\" run app.db file://../backups/app \"$@\" -- true");
    let mut command = Command::new("unshare");
    command.args(OWN_NAME).args(["sh", "-c", &script, env!("CARGO_BIN_EXE_seawall")]);
    command.args(options).current_dir(disk).output().unwrap()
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
    refused(start("third", &clone), "shipped from second:");
    refused(start("trial", &tried), "app.db does not continue");

    // A true clone has the same inodes, so the two take turns in one file.
    duplicate(&disk, successor.clone());
    let original = directory.path().join("original.db");
    fs::rename(successor.join("app.db"), &original).unwrap();
    mount(&disk.join("app.db"), &original, "../successor/app.db");
    application::write(&successor.join("app.db"), SEED, Some(5));
    stdout(&start("fourth", &successor));
    duplicate(&original, disk.join("app.db"));
    refused(start("second", &disk), "shipped from fourth:");
}

#[test]
fn after_a_crash_and_a_loss_a_file_whose_note_lags_needs_the_same_host_name_or_a_choice() {
    if !may_unshare(&OWN_NAME) {
        return;
    }
    for host in ["first", "second"] {
        let directory = tempfile::tempdir().unwrap();
        let disk = directory.path().join("disk");
        let database = disk.join("app.db");
        fs::create_dir(&disk).unwrap();
        application::create(&database);
        stdout(&start("first", &disk));
        let noted = note_in_use(&database).state;
        application::write(&database, SEED, Some(5));
        stdout(&start("first", &disk));
        application::write(&database, SEED, Some(5));
        fs::remove_dir_all(disk.join(".app.db-seawall")).unwrap();
        set_note(&database, &Note { state: noted, ..note_in_use(&database) });

        // Under another name, it could be a snapshot.
        let options = if host == "first" { Vec::new() } else { refused(start(host, &disk), "was last seen at").keep };
        stdout(&start_with(host, &disk, &words(&options)));
        stdout(&seawall_in(directory.path(), &["restore", "-o", "copy.db", "file://backups/app"]));
        assert_eq!(application::read_commits(&directory.path().join("copy.db")), 10);
    }
}

#[test]
fn deploys_and_old_disks_need_no_extended_attributes() {
    const OWN_MOUNTS: [&str; 3] = ["--user", "--map-root-user", "--mount"];
    if !may_unshare(&OWN_MOUNTS) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let script = "mkdir disks && mount -t ramfs none disks && exec \"$0\" --ignored \"$@\"";
    let mut command = Command::new("unshare");
    command.args(OWN_MOUNTS).args(["sh", "-c", script]).arg(std::env::current_exe().unwrap());
    command.args(alone(module_path!(), "without_attributes")).env(WITHOUT_ATTRIBUTES, directory.path());
    assert!(stdout(&command.current_dir(directory.path()).output().unwrap()).contains("1 passed"));
}

/// Names a directory whose `disks` has no extended attributes.
const WITHOUT_ATTRIBUTES: &str = "SEAWALL_TEST_WITHOUT_ATTRIBUTES";

#[test]
#[ignore = "another test starts it with its own mounts"]
fn without_attributes() {
    let Some(root) = std::env::var_os(WITHOUT_ATTRIBUTES).map(PathBuf::from) else { return };
    let file = |machine: &str| root.join(format!("disks/{machine}.db"));
    let start = |machine: &str, options: &[&str]| {
        let databases = format!("databases: [ {{ path: disks/{machine}.db, name: app }} ]");
        let yaml = format!("{databases}\ndestinations: [ \"file://backups\" ]\ndata-dir: {machine}\n");
        fs::write(root.join("seawall.yml"), yaml).unwrap();
        seawall_in(&root, &[&["run"], options, &["--", "true"]].concat())
    };
    let commit = |machine: &str, options: &[&str], commits: i64| {
        application::write(&file(machine), SEED, Some(1));
        stdout(&start(machine, options));
        assert_eq!(note_of(&file(machine)), Note::default());
        stdout(&seawall_in(&root, &["restore", "--force", "-o", "copy.db", "file://backups/app"]));
        assert_eq!(application::read_commits(&root.join("copy.db")), commits);
    };
    application::create(&file("old"));
    commit("old", &[], 1);
    commit("old", &[], 2);
    fs::remove_dir_all(root.join("old")).unwrap();
    commit("old", &[], 3);

    stdout(&start("new", &[]));
    commit("new", &[], 4);
    commit("new", &[], 5);
    let advice = refused(start("old", &[]), "old.db does not continue");
    commit("old", &words(&advice.keep), 4);

    let advice = refused(start("new", &[]), "new.db does not continue");
    advice.restore(&root);
    stdout(&start("new", &words(&advice.then)));
    commit("new", &[], 5);
}
