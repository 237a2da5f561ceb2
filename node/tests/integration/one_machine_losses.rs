//! `seawall run` on one machine, after its own data or a database was deleted, damaged or replaced.

use std::path::{Path, PathBuf};
use std::process::Command;

use rusqlite::Connection;
use rusqlite::config::DbConfig;

use crate::one_machine::{SEED, TIMEOUT, restore, restored, run, sync};
use crate::support::application::{self, Contents};
use crate::support::{seawall, seawall_in, stdout, wait_for};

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
fn a_database_without_a_file_is_restored_until_it_is_removed() {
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
    assert_eq!(listed(&disk), ["one.db", "two.db"]);
    // The directory is there but empty, as when its disk is not mounted.
    let empty = || {
        std::fs::remove_dir_all(disk.join("db")).unwrap();
        std::fs::create_dir(disk.join("db")).unwrap();
    };
    empty();
    assert_eq!(listed(&disk), ["one.db", "two.db"]);
    empty();
    std::fs::remove_dir_all(disk.join("seawall-data")).unwrap();
    assert_eq!(listed(&disk), ["one.db", "two.db"]);

    let process = run(&disk, &[]);
    wait_for("the agent runs", TIMEOUT, || seawall_in(&disk, &["sync", "one.db"]).status.success());
    std::fs::remove_file(disk.join("db/one.db")).unwrap();
    let remove = ["databases", "remove", "one.db"];
    wait_for("the removal is accepted", TIMEOUT, || seawall_in(&disk, &remove).status.success());
    assert!(process.terminate(TIMEOUT).success());
    assert_eq!(listed(&disk), ["two.db"]);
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
pub fn files_below(directory: &Path) -> Vec<PathBuf> {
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
    wait_for("the agent answers", TIMEOUT, || directory.path().join("seawall-data").exists() && has("/@generations/"));
    sync();
    wait_for("the hashes of its pages are there", TIMEOUT, || has("/@hashes/"));
    process.kill();
    std::fs::remove_dir_all(directory.path().join("seawall-data")).unwrap();
    application::write(&database, SEED, Some(10));

    let before = bytes_below(&backups);
    let process = run(directory.path(), &[]);
    wait_for("it has uploaded", TIMEOUT, || {
        let (output, copy) = restore(directory.path(), &source);
        output.status.success() && application::read_commits(&copy) == 30
    });
    sync();
    let uploaded = bytes_below(&backups) - before;
    assert!(before > 12 * MIB && uploaded < MIB, "{uploaded} of {before} bytes");
    restored(directory.path(), &source).assert_equals(&Contents::after(SEED, 30), "from both generations");

    // What the new generation builds on gets damaged. Nobody can replace it, but there is a way without it.
    let first =
        files_below(&backups).into_iter().max_by_key(|path| path.metadata().map_or(0, |file| file.len())).unwrap();
    let mut bytes = std::fs::read(&first).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::remove_file(&first).unwrap();
    std::fs::write(&first, bytes).unwrap();
    wait_for("the database can be restored", TIMEOUT, || restore(directory.path(), &source).0.status.success());
    restored(directory.path(), &source).assert_equals(&Contents::after(SEED, 30), "after the damage");
    assert!(has("/@snapshot/"));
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
