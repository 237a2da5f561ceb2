//! `seawall run`: a node and an agent in one process, with or without the application as a child process.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use rusqlite::Connection;
use rusqlite::config::DbConfig;
use seawall_host::real::free_port;

use crate::support::application::{self, Contents};
use crate::support::{Process, may_unshare, seawall, stdout, wait_for};

const SEED: u64 = 11;
const TIMEOUT: Duration = Duration::from_secs(60);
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
fn run_application(directory: &Path, commits: i64) -> Output {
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
fn sync(directory: &Path) {
    wait_for("everything is at the destination", TIMEOUT, || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_seawall"));
        let command = command.args(["sync", "--receipt", "all", "app"]).current_dir(directory);
        command.output().unwrap().status.success()
    });
}

fn restore(directory: &Path, source: &str) -> (Output, PathBuf) {
    let copy = directory.join("copy.db");
    let arguments = ["restore", "--force", source, "-o"].map(OsStr::new).into_iter().chain([copy.as_os_str()]);
    (seawall(arguments), copy)
}

fn restored(directory: &Path, source: &str) -> Contents {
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
    assert!(stdout(&sync).contains("app lineage"));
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
    assert!(stdout(&sync).contains("one.sqlite3 lineage"));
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
        String::from_utf8_lossy(&status.unwrap().stdout).contains("blocked lacks recent commits of 2 databases")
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

#[test]
fn a_deleted_log_is_started_again() {
    let directory = tempfile::tempdir().unwrap();
    let database = directory.path().join("app.db");
    application::create(&database);
    application::write(&database, SEED, Some(3));
    let source = format!("file://{}/backups/app", directory.path().display());
    let process = run(directory.path(), &["app.db", &source]);
    wait_for("there is a backup", TIMEOUT, || restore(directory.path(), &source).0.status.success());
    assert!(process.terminate(TIMEOUT).success());
    std::fs::remove_dir_all(directory.path().join(".app.db-seawall/app/log")).unwrap();
    let process = run(directory.path(), &["app.db", &source]);
    application::write(&database, SEED, Some(3));
    wait_for("the commits are at the destination", TIMEOUT, || {
        let (output, copy) = restore(directory.path(), &source);
        output.status.success() && Contents::read(&copy).unwrap().commits == 6
    });
    assert!(process.terminate(TIMEOUT).success());
}

#[test]
fn an_older_file_in_place_of_the_database_is_noticed_and_what_it_lacks_is_kept() {
    let directory = tempfile::tempdir().unwrap();
    let (database, older) = (directory.path().join("app.db"), directory.path().join("older.db"));
    application::create(&database);
    let source = format!("file://{}/backups/app", directory.path().display());
    let follow = |commits: i64| {
        let process = run(directory.path(), &["app.db", &source]);
        wait_for("the commits are at the destination", TIMEOUT, || {
            let (output, copy) = restore(directory.path(), &source);
            output.status.success() && Contents::read(&copy).unwrap().commits == commits
        });
        assert!(process.terminate(TIMEOUT).success());
    };
    application::write(&database, SEED, Some(3));
    follow(3);
    std::fs::copy(&database, &older).unwrap();
    application::write(&database, SEED, Some(2));
    follow(5);
    let log = || std::fs::read_to_string(directory.path().join("run.log")).unwrap();
    assert!(!log().contains("is back at its state"), "{}", log());
    std::fs::copy(&older, &database).unwrap();
    follow(3);
    let log = log();
    let (_, advice) = log.split_once("is back at its state of txid").expect(&log);
    let (_, txid) = advice.split_once("restore --txid ").unwrap();
    let txid = txid.split('`').next().unwrap();
    let arguments = ["restore", "--force", "--txid", txid, &source, "-o", older.to_str().unwrap()];
    stdout(&seawall(arguments));
    assert_eq!(Contents::read(&older).unwrap().commits, 5);
}

#[test]
fn a_database_that_was_deleted_stays_deleted_while_the_disk_is_the_same() {
    let directory = tempfile::tempdir().unwrap();
    let yaml = "databases: [ \"db/*.db\" ]\ndestinations: [ \"file://../backups\" ]\n";
    let disk = directory.path().join("disk");
    std::fs::create_dir_all(disk.join("db")).unwrap();
    std::fs::write(disk.join("seawall.yml"), yaml).unwrap();
    application::create(&disk.join("db/one.db"));
    application::create(&disk.join("db/two.db"));
    let process = run(&disk, &[]);
    wait_for("both are backed up", TIMEOUT, || {
        let url = format!("file://{}/backups", directory.path().display());
        let output = seawall(["databases", "--json", &url]);
        let listed = String::from_utf8_lossy(&output.stdout).into_owned();
        listed.contains("one.db") && listed.contains("two.db")
    });
    std::fs::remove_file(disk.join("db/one.db")).unwrap();
    assert!(process.terminate(TIMEOUT).success());
    let listed = |disk: &Path| {
        let mut process = run(disk, &["--", "sh", "-c", "ls db/*.db"]);
        assert!(process.wait(TIMEOUT).success());
        let entries = std::fs::read_dir(disk.join("db")).unwrap();
        let mut names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.retain(|name| name.ends_with(".db"));
        names.sort();
        names
    };
    assert_eq!(listed(&disk), ["two.db"]);
    // After a restart with an empty disk, this is no longer known.
    std::fs::remove_dir_all(disk.join("db")).unwrap();
    std::fs::remove_dir_all(disk.join("seawall-data")).unwrap();
    assert_eq!(listed(&disk), ["one.db", "two.db"]);
}

#[test]
fn a_machine_whose_own_data_is_damaged_continues_without_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let (database, data, aside) = (path("app.db"), path("seawall-data"), path("seawall-data@damaged"));
    let source = format!("file://{}/app", path("backups").display());
    // With a small budget, the log is deleted early.
    let yaml = "databases: [ { path: app.db, name: app } ]\ndestinations: [ \"file://backups\" ]\n\
                disk: { budget: 64MiB }\n";
    std::fs::write(path("seawall.yml"), yaml).unwrap();
    application::create(&database);
    let first_piece = || files_below(&data.join("log")).into_iter().min().unwrap();
    let has_commits = |commits: i64| {
        let (output, copy) = restore(directory.path(), &source);
        output.status.success() && Contents::read(&copy).unwrap().commits == commits
    };
    let mut commits = 0;
    let mut back_up = || {
        let process = run(directory.path(), &[]);
        application::write(&database, SEED, Some(20));
        commits += 20;
        wait_for("the commits are at the destination", TIMEOUT, || has_commits(commits));
        process
    };
    let forget_damaged = || {
        assert!(aside.join("images").exists(), "nothing is deleted");
        std::fs::remove_dir_all(&aside).unwrap();
    };

    let cut_log = || {
        let piece = std::fs::File::options().write(true).open(first_piece()).unwrap();
        piece.set_len(piece.metadata().unwrap().len() / 2).unwrap();
    };

    assert!(back_up().terminate(TIMEOUT).success());
    cut_log();

    let process = back_up();
    forget_damaged();
    let first = first_piece();
    let connection = Connection::open(&database).unwrap();
    connection.busy_timeout(TIMEOUT).unwrap();
    connection.execute_batch("CREATE TABLE filler (id INTEGER PRIMARY KEY, bytes BLOB)").unwrap();
    wait_for("the log has been shortened", TIMEOUT, || {
        let fill = "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 4)
                    INSERT OR REPLACE INTO filler SELECT i, randomblob(1048576) FROM n";
        connection.execute_batch(fill).unwrap();
        let sync = ["sync", "--receipt", "all", "app"];
        stdout(&Command::new(env!("CARGO_BIN_EXE_seawall")).args(sync).current_dir(directory.path()).output().unwrap());
        !first.exists()
    });
    drop(connection);
    assert!(process.terminate(TIMEOUT).success());
    std::fs::remove_dir_all(data.join("images")).unwrap();

    assert!(back_up().terminate(TIMEOUT).success());
    assert!(aside.join("log").exists(), "it was set aside");
    // A bad disk must not fill up with copies.
    cut_log();
    assert_eq!(run(directory.path(), &[]).wait(TIMEOUT).code(), Some(1));
    let log = std::fs::read_to_string(path("run.log")).unwrap();
    assert!(log.contains("seawall-data@damaged, which was damaged earlier"), "{log}");
}

/// All files below `directory`, except those of unfinished uploads. What is just being created or deleted may be missing.
fn files_below(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let entries = entries.filter(|path| path.extension().is_none_or(|extension| extension != "tmp"));
    entries.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

fn bytes_below(directory: &Path) -> u64 {
    files_below(directory).iter().filter_map(|path| Some(path.metadata().ok()?.len())).sum()
}

#[test]
fn without_its_own_data_a_machine_continues_at_the_same_place_with_what_differs() {
    const MIB: u64 = 1 << 20;
    let directory = tempfile::tempdir().unwrap();
    let (database, backups) = (directory.path().join("app.db"), directory.path().join("backups"));
    let source = format!("file://{}/app", backups.display());
    let yaml = "databases: [ { path: app.db, name: app } ]\n\
                destinations: [ { name: backups, url: \"file://backups\", verify-interval: 1s } ]\n";
    std::fs::write(directory.path().join("seawall.yml"), yaml).unwrap();
    application::create(&database);
    let connection = Connection::open(&database).unwrap();
    let fill = "CREATE TABLE filler (bytes BLOB);
                WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 12)
                INSERT INTO filler SELECT randomblob(1048576) FROM n";
    connection.execute_batch(fill).unwrap();
    connection.close().unwrap();
    let sync = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_seawall"));
        let command = command.args(["sync", "--receipt", "all", "app"]).current_dir(directory.path());
        stdout(&command.output().unwrap())
    };
    let has = |folder: &str| files_below(&backups).iter().any(|path| path.to_string_lossy().contains(folder));

    let process = run(directory.path(), &[]);
    application::write(&database, SEED, Some(20));
    wait_for("the agent answers", TIMEOUT, || directory.path().join("seawall-data").exists() && has("/origin"));
    sync();
    wait_for("the hashes of its pages are there", TIMEOUT, || has("/hashes/"));
    process.kill();
    std::fs::remove_dir_all(directory.path().join("seawall-data")).unwrap();
    application::write(&database, SEED, Some(10));

    let before = bytes_below(&backups);
    let process = run(directory.path(), &[]);
    wait_for("it has begun another history", TIMEOUT, || {
        files_below(&backups).iter().filter(|path| path.ends_with("origin")).count() == 2
    });
    sync();
    let uploaded = bytes_below(&backups) - before;
    assert!(before > 12 * MIB && uploaded < MIB, "{uploaded} of {before} bytes");
    restored(directory.path(), &source).assert_equals(&Contents::after(SEED, 30), "from both histories");

    // What the new history is based on gets damaged. Nobody can replace it, but there is a way without it.
    let first =
        files_below(&backups).into_iter().max_by_key(|path| path.metadata().map_or(0, |file| file.len())).unwrap();
    let mut bytes = std::fs::read(&first).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::remove_file(&first).unwrap();
    std::fs::write(&first, bytes).unwrap();
    wait_for("a snapshot", TIMEOUT, || has("/snapshot/"));
    wait_for("the database can be restored", TIMEOUT, || restore(directory.path(), &source).0.status.success());
    restored(directory.path(), &source).assert_equals(&Contents::after(SEED, 30), "after the damage");
    assert!(process.terminate(TIMEOUT).success());
}

#[test]
fn a_backup_put_next_to_an_old_wal_is_what_sqlite_makes_of_both() {
    let directory = tempfile::tempdir().unwrap();
    let (database, backup) = (directory.path().join("app.db"), directory.path().join("old.db"));
    let source = format!("file://{}/backups/app", directory.path().display());
    let open = || Connection::open(&database).unwrap();
    open()
        .execute_batch(
            "PRAGMA journal_mode = WAL; CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER);
             WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < 5000)
             INSERT INTO t SELECT i, 10 FROM c",
        )
        .unwrap();
    std::fs::copy(&database, &backup).unwrap();
    open().execute("UPDATE t SET n = 11 WHERE id < 1000", []).unwrap();
    let process = run(directory.path(), &["app.db", "file://backups/app"]);
    // Like an application that is killed.
    let killed = open();
    killed.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true).unwrap();
    killed.execute("UPDATE t SET n = 12 WHERE id > 4900", []).unwrap();
    sync(directory.path());
    drop(killed);
    assert!(process.terminate(TIMEOUT).success());
    assert!(directory.path().join("app.db-wal").exists());

    std::fs::rename(&backup, &database).unwrap();
    let process = run(directory.path(), &["app.db", "file://backups/app"]);
    sync(directory.path());
    let (output, copy) = restore(directory.path(), &source);
    stdout(&output);
    let sums = |path: &Path| -> (i64, i64) {
        let counts = "SELECT sum(n = 11), sum(n = 12) FROM t";
        Connection::open(path).unwrap().query_row(counts, [], |row| Ok((row.get(0)?, row.get(1)?))).unwrap()
    };
    assert_eq!(sums(&copy), sums(&database));
    assert_eq!(sums(&copy), (0, 100));
    assert!(process.terminate(TIMEOUT).success());
}
