//! `seawall run`: a node and an agent in one process, with or without the application as a child process.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use rusqlite::Connection;
use seawall_host::real::free_port;

use crate::support::application::{self, Contents};
use crate::support::{Process, may_unshare, seawall, stdout, wait_for};

pub const SEED: u64 = 11;
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// With a small database, `seawall run` needs less than half of this.
const MAX_MEMORY_KB: u64 = 30_000;

/// Starts `seawall run` in `directory`.
pub fn run(directory: &Path, arguments: &[&str]) -> Process {
    let log = std::fs::File::options().create(true).append(true).open(directory.join("run.log")).unwrap();
    let child = Command::new(env!("CARGO_BIN_EXE_seawall"))
        .arg("run")
        .args(arguments)
        .current_dir(directory)
        .stdin(Stdio::null())
        .stderr(log)
        .spawn();
    Process::new(child.unwrap(), "seawall run")
}

/// Runs the application under `seawall run` in `directory` until it has made this many commits.
pub fn run_application(directory: &Path, commits: i64) -> Output {
    Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(["run", "app.db", "file://../backups/app", "--"])
        .arg(std::env::current_exe().unwrap())
        .args(application::arguments())
        .envs(application::environment(&directory.join("app.db"), SEED, Some(commits)))
        .current_dir(directory)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

/// The memory of a process that is not backed by files.
fn heap_kb(process: &Process) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.id())).unwrap();
    let size = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    size.trim().trim_end_matches(" kB").parse().unwrap()
}

/// Waits until the destination has everything that was committed to `app`.
pub fn sync(directory: &Path) {
    wait_for("everything is at the destination", TIMEOUT, || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_seawall"));
        let command = command.args(["sync", "--receipt", "all", "app"]).current_dir(directory);
        command.output().unwrap().status.success()
    });
}

pub fn restore(directory: &Path, source: &str) -> (Output, PathBuf) {
    let copy = directory.join("copy.db");
    let arguments = ["restore", "--force", source, "-o"].map(OsStr::new).into_iter().chain([copy.as_os_str()]);
    (seawall(arguments), copy)
}

pub fn restored(directory: &Path, source: &str) -> Contents {
    let (output, copy) = restore(directory, source);
    stdout(&output);
    Contents::read(&copy).unwrap()
}

#[test]
fn a_database_is_backed_up_with_one_line() {
    let directory = tempfile::tempdir().unwrap();
    let database = directory.path().join("app.db");
    application::create(&database);
    let process = run(directory.path(), &["app.db", "file://backups/app"]);
    application::write(&database, SEED, Some(50));
    let source = format!("file://{}/backups/app", directory.path().display());
    // This happens without a request.
    wait_for("the commits are at the destination", TIMEOUT, || {
        let (output, copy) = restore(directory.path(), &source);
        output.status.success() && Contents::read(&copy).unwrap().commits == 50
    });
    application::write(&database, SEED, Some(7));
    // `sync` finds the agent next to the database.
    let sync = Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(["sync", "--receipt", "all", "app"])
        .current_dir(directory.path())
        .output()
        .unwrap();
    assert!(stdout(&sync).contains("app: txid"));
    let heap = heap_kb(&process);
    assert!(heap < MAX_MEMORY_KB, "{heap} kB");
    restored(directory.path(), &source).assert_equals(&Contents::after(SEED, 57), "after a receipt");
    application::write(&database, SEED, Some(7));
    assert!(process.terminate(TIMEOUT).success());
    restored(directory.path(), &source).assert_equals(&Contents::after(SEED, 64), "after the end");
}

#[test]
fn a_configuration_file_names_databases_by_pattern_and_commands_take_it() {
    let directory = tempfile::tempdir().unwrap();
    let yaml = "databases: [ \"db/*.sqlite3\" ]\ndestinations: [ \"file://backups\" ]\nsocket: db/agent.sock\n";
    std::fs::write(directory.path().join("seawall.yml"), yaml).unwrap();
    std::fs::create_dir(directory.path().join("db")).unwrap();
    let process = run(directory.path(), &[]);
    for name in ["one", "two"] {
        let database = directory.path().join(format!("db/{name}.sqlite3"));
        application::create(&database);
        application::write(&database, SEED, Some(3));
    }
    let copy = directory.path().join("copy.db");
    let config = directory.path().join("seawall.yml");
    let arguments = ["restore", "--force", "--database", "two.sqlite3", "-o"].map(AsRef::as_ref);
    let arguments = arguments.into_iter().chain([copy.as_os_str(), "--config".as_ref(), config.as_os_str()]);
    let arguments: Vec<_> = arguments.collect();
    wait_for("the database can be restored", TIMEOUT, || {
        seawall(&arguments).status.success() && Contents::read(&copy).is_ok_and(|contents| contents.commits == 3)
    });
    let sync = ["sync", "--receipt", "all", "one.sqlite3"];
    let sync = Command::new(env!("CARGO_BIN_EXE_seawall")).args(sync).current_dir(directory.path()).output().unwrap();
    assert!(stdout(&sync).contains("one.sqlite3: txid"));
    assert!(process.terminate(TIMEOUT).success());
}

#[test]
fn a_destination_that_cannot_work_is_one_error_for_all_databases() {
    let directory = tempfile::tempdir().unwrap();
    let yaml = "databases: [ a.db, b.db ]\ndestinations: [ { name: blocked, url: \"file://file/backups\" } ]\n";
    std::fs::write(directory.path().join("seawall.yml"), yaml).unwrap();
    std::fs::write(directory.path().join("file"), "this is no directory").unwrap();
    for name in ["a.db", "b.db"] {
        application::create(&directory.path().join(name));
    }
    let _process = run(directory.path(), &[]);
    wait_for("uploads of both databases fail", TIMEOUT, || {
        let status = Command::new(env!("CARGO_BIN_EXE_seawall")).arg("status").current_dir(directory.path()).output();
        String::from_utf8_lossy(&status.unwrap().stdout).contains("blocked has no backup of a.db, b.db yet: file://")
    });
    let log = std::fs::read_to_string(directory.path().join("run.log")).unwrap();
    let errors: Vec<&str> = log.lines().filter(|line| line.contains("ERROR")).collect();
    assert!(errors.len() == 1 && errors[0].contains("nothing can be uploaded to `blocked`"), "{log}");
}

#[test]
fn the_configuration_of_litestream_is_taken_as_it_is() {
    let directory = tempfile::tempdir().unwrap();
    let yaml = "dbs:\n- path: app.db\n  monitor-interval: 1s\n  replica: { type: file, path: backups/shop, sync-interval: 500ms }\n\
                snapshot: { retention: 168h }\n";
    std::fs::write(directory.path().join("litestream.yml"), yaml).unwrap();
    let database = directory.path().join("app.db");
    application::create(&database);
    application::write(&database, SEED, Some(5));
    let process = run(directory.path(), &["--config", "litestream.yml"]);
    let source = format!("file://{}/backups/shop", directory.path().display());
    wait_for("the commits are at the destination", TIMEOUT, || {
        let (output, copy) = restore(directory.path(), &source);
        output.status.success() && Contents::read(&copy).unwrap().commits == 5
    });
    assert!(process.terminate(TIMEOUT).success());
    let log = std::fs::read_to_string(directory.path().join("run.log")).unwrap();
    assert!(log.contains("dbs[0].monitor-interval"), "{log}");
    // Other commands accept the same file.
    let copy = directory.path().join("from-config.db");
    let config = directory.path().join("litestream.yml");
    let arguments = ["restore", "--database", "shop", "-o"].map(OsStr::new).into_iter();
    stdout(&seawall(arguments.chain([copy.as_os_str(), "--config".as_ref(), config.as_os_str()])));
    assert_eq!(Contents::read(&copy).unwrap().commits, 5);

    // Seawall uses the same destinations for all databases of a process.
    let two = format!("{yaml}- path: b.db\n").replace(
        "snapshot: { retention: 168h }\n- path: b.db",
        "- path: b.db\n  replica: { url: \"file:///elsewhere/b\" }",
    );
    std::fs::write(directory.path().join("litestream.yml"), two).unwrap();
    let mut process = run(directory.path(), &["--config", "litestream.yml"]);
    assert_eq!(process.wait(TIMEOUT).code(), Some(2));
    assert!(std::fs::read_to_string(directory.path().join("run.log")).unwrap().contains("have different destinations"));
}

#[test]
fn everything_may_move_to_another_directory() {
    let directory = tempfile::tempdir().unwrap();
    let source = format!("file://{}/backups/app", directory.path().display());
    let (here, there) = (directory.path().join("here"), directory.path().join("there"));
    std::fs::create_dir(&here).unwrap();
    application::create(&here.join("app.db"));
    let process = run(&here, &["app.db", &source]);
    wait_for("there is a backup", TIMEOUT, || restore(directory.path(), &source).0.status.success());
    assert!(process.terminate(TIMEOUT).success());
    std::fs::rename(&here, &there).unwrap();
    let process = run(&there, &["app.db", &source]);
    application::write(&there.join("app.db"), SEED, Some(4));
    wait_for("the commits are at the destination", TIMEOUT, || restored(directory.path(), &source).commits == 4);
    assert!(process.terminate(TIMEOUT).success());
}

#[test]
fn an_application_goes_on_where_its_last_disk_ended() {
    let directory = tempfile::tempdir().unwrap();
    let mut before = 0;
    for (disk, commits) in [("first", 20), ("second", 15), ("third", 1)] {
        let disk = directory.path().join(disk);
        std::fs::create_dir(&disk).unwrap();
        stdout(&run_application(&disk, commits));
        before += commits;
        let contents = Contents::read(&disk.join("app.db")).unwrap();
        contents.assert_equals(&Contents::after(SEED, before), &disk.display().to_string());
        let source = format!("file://{}/backups/app", directory.path().display());
        restored(directory.path(), &source).assert_equals(&Contents::after(SEED, before), "restored");
    }
}

#[test]
fn a_missing_database_is_restored_to_where_a_link_leads() {
    let directory = tempfile::tempdir().unwrap();
    let [first, second, volume] = ["first", "second", "volume"].map(|disk| directory.path().join(disk));
    for disk in [&first, &second, &volume] {
        std::fs::create_dir(disk).unwrap();
    }
    stdout(&run_application(&first, 20));
    std::os::unix::fs::symlink("../volume/app.db", second.join("app.db")).unwrap();
    stdout(&run_application(&second, 10));
    assert!(second.join("app.db").is_symlink());
    Contents::read(&volume.join("app.db")).unwrap().assert_equals(&Contents::after(SEED, 30), "the application's");
}

#[test]
fn a_database_without_tables_does_not_pass_for_the_applications() {
    let directory = tempfile::tempdir().unwrap();
    let [first, second, third] = ["first", "second", "third"].map(|disk| directory.path().join(disk));
    for disk in [&first, &second, &third] {
        std::fs::create_dir(disk).unwrap();
    }
    stdout(&run_application(&first, 20));
    // An image may bring an empty file, or one in which only the journal mode was set.
    std::fs::write(second.join("app.db"), "").unwrap();
    let database = Connection::open(third.join("app.db")).unwrap();
    database.pragma_update(None, "journal_mode", "wal").unwrap();
    database.close().unwrap();
    stdout(&run_application(&second, 10));
    stdout(&run_application(&third, 5));
    Contents::read(&third.join("app.db")).unwrap().assert_equals(&Contents::after(SEED, 35), "the application's");
}

#[test]
fn the_application_gets_its_signals_and_gives_its_exit_code() {
    let directory = tempfile::tempdir().unwrap();
    let given = "umask; grep THP_enabled /proc/$$/status";
    let script =
        format!("trap 'exit 42' TERM; {{ {given}; }} > given; echo started > started; while :; do sleep 0.05; done");
    let process = run(directory.path(), &["app.db", "file://backups/app", "--", "sh", "-c", &script]);
    wait_for("the application runs", TIMEOUT, || directory.path().join("started").exists());
    assert_eq!(process.terminate(TIMEOUT).code(), Some(42));
    // Seawall must not change the umask or the use of huge pages for the application.
    let without = Command::new("sh").args(["-c", given]).output().unwrap();
    assert_eq!(std::fs::read(directory.path().join("given")).unwrap(), without.stdout);

    let mut process = run(directory.path(), &["app.db", "file://backups/app", "--", "no-such-program"]);
    assert_eq!(process.wait(TIMEOUT).code(), Some(127));
}

#[test]
fn an_application_does_not_outlive_what_backs_it_up() {
    let directory = tempfile::tempdir().unwrap();
    let script = "trap 'echo ended > ended; exit' TERM; echo started > started; while :; do sleep 0.05; done";
    let process = run(directory.path(), &["app.db", "file://backups/app", "--", "sh", "-c", script]);
    wait_for("the application runs", TIMEOUT, || directory.path().join("started").exists());
    process.kill();
    wait_for("the application ends", TIMEOUT, || directory.path().join("ended").exists());
}

#[test]
fn the_first_process_of_a_container_waits_for_whoever_has_a_process_group_of_its_own() {
    let inside = ["--user", "--map-root-user", "--pid", "--fork", "--mount-proc"];
    if !may_unshare(&inside) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let child = Command::new("unshare")
        .args(inside)
        .args([env!("CARGO_BIN_EXE_seawall"), "run", "app.db", "file://backups/app", "--"])
        .args(["setsid", "--wait", "sh", "-c", "setsid true; exit 3"])
        .current_dir(directory.path())
        .stdin(Stdio::null())
        .spawn();
    assert_eq!(Process::new(child.unwrap(), "a container").wait(TIMEOUT).code(), Some(3));
}

#[test]
fn an_application_is_not_started_while_nobody_can_say_whether_it_had_a_database() {
    let directory = tempfile::tempdir().unwrap();
    let nobody = format!("s3://bucket/app?endpoint=http%3A//127.0.0.1%3A{}&region=us-east-1", free_port());
    let process = run(directory.path(), &["app.db", &nobody, "--", "touch", "started"]);
    let log = directory.path().join("run.log");
    wait_for("it is said what is waited for", TIMEOUT, || {
        std::fs::read_to_string(&log).is_ok_and(|log| log.contains("waiting for an answer from every destination"))
    });
    assert!(!directory.path().join("started").exists());
    assert!(process.terminate(TIMEOUT).success());
}

#[test]
fn what_was_backed_up_under_another_name_stays_where_it_was() {
    let directory = tempfile::tempdir().unwrap();
    let database = directory.path().join("app.db");
    application::create(&database);
    for (folder, name) in [("trial", "app"), ("shop", "shop")] {
        let process = run(directory.path(), &["app.db", &format!("file://{folder}/{name}")]);
        application::write(&database, SEED, Some(2));
        let source = format!("file://{}/{folder}/{name}", directory.path().display());
        wait_for("the commits are at the destination", TIMEOUT, || {
            restore(directory.path(), &source).0.status.success()
        });
        assert!(process.terminate(TIMEOUT).success());
    }
    let there = format!("file://{}/shop", directory.path().display());
    let listed = stdout(&seawall(["databases", "--json", &there]));
    assert!(listed.contains("\"shop\"") && !listed.contains("\"app\""), "{listed}");
}
