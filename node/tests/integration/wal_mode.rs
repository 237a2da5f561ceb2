//! Applications that know nothing of WAL mode.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::Connection;

use crate::one_machine::{TIMEOUT, restore, run, sync};
use crate::support::{seawall_in, stdout, wait_for};

const TURNED_ON: &str = "turned WAL mode on";

/// A folder with a `seawall.yml` for `app.db`.
pub struct Folder(tempfile::TempDir);

impl Folder {
    /// With `more` keys.
    pub fn new(more: &str) -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        let text =
            format!("databases: [ {{ path: app.db, name: app }} ]\ndestinations: [ \"file://backups\" ]\n{more}");
        std::fs::write(folder.file("seawall.yml"), text).unwrap();
        folder
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.path().join(name)
    }

    pub fn connect(&self) -> Connection {
        Connection::open(self.file("app.db")).unwrap()
    }

    /// Creates the database with one row, and with SQLite's defaults.
    pub fn create(&self) -> Connection {
        let connection = self.connect();
        connection.execute_batch("CREATE TABLE t(a); INSERT INTO t VALUES (0)").unwrap();
        connection
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.file("run.log")).unwrap()
    }

    /// The rows in the backup, once it has everything.
    pub fn backed_up(&self) -> u32 {
        sync(self.path());
        self.restored()
    }

    /// The rows in the backup now.
    pub fn restored(&self) -> u32 {
        let (output, copy) = restore(self.path(), &format!("file://{}/backups/app", self.path().display()));
        stdout(&output);
        rows(&copy)
    }

    fn wait_for_problem(&self, says: &str) {
        wait_for(&format!("the status says `{says}`"), TIMEOUT, || {
            let status = seawall_in(self.path(), &["status"]);
            status.status.code() == Some(3) && String::from_utf8_lossy(&status.stdout).contains(says)
        });
    }
}

/// The rows of a sound database.
pub fn rows(path: &Path) -> u32 {
    let connection = Connection::open(path).unwrap();
    assert_eq!(connection.query_row("PRAGMA integrity_check", [], |row| row.get::<_, String>(0)).unwrap(), "ok");
    connection.query_row("SELECT count(*) FROM t", [], |row| row.get(0)).unwrap()
}

fn is_wal(path: &Path) -> bool {
    std::fs::read(path).unwrap()[18..20] == [2, 2]
}

#[test]
fn a_file_is_in_wal_mode_before_the_application_starts_and_only_its_header_differs() {
    let (folder, by_sqlite) = (Folder::new(""), Folder::new(""));
    drop(folder.create());
    by_sqlite.create().execute_batch("PRAGMA journal_mode=WAL").unwrap();
    let mut process = run(folder.path(), &["--", "sh", "-c", "cp app.db seen.db; ! ls app.db-*"]);
    assert!(process.wait(TIMEOUT).success(), "{}", folder.log());
    assert!(std::fs::read(folder.file("seen.db")).unwrap() == std::fs::read(by_sqlite.file("app.db")).unwrap());
    assert_eq!((folder.restored(), folder.log().matches(TURNED_ON).count()), (1, 1));
}

#[test]
fn a_file_that_the_application_creates_right_before_it_exits_is_backed_up() {
    let folder = Folder::new("");
    drop(folder.create());
    std::fs::rename(folder.file("app.db"), folder.file("seed.db")).unwrap();
    assert!(run(folder.path(), &["--", "cp", "seed.db", "app.db"]).wait(TIMEOUT).success(), "{}", folder.log());
    assert_eq!(folder.restored(), 1);
}

#[test]
fn a_connection_that_is_already_open_goes_on_in_wal_mode() {
    for mode in ["DELETE", "TRUNCATE", "PERSIST", "MEMORY"] {
        let folder = Folder::new("");
        let application = folder.create();
        application.execute_batch(&format!("PRAGMA journal_mode={mode}; INSERT INTO t VALUES (1)")).unwrap();
        let _process = run(folder.path(), &[]);
        assert_eq!(folder.backed_up(), 2, "{mode}");
        application.execute_batch("INSERT INTO t VALUES (2)").unwrap();
        assert!(folder.file("app.db-wal").exists(), "{mode}");
        assert_eq!(folder.backed_up(), 3, "{mode}");
    }
}

#[test]
fn a_long_migration_is_not_disturbed_even_without_a_busy_timeout() {
    let folder = Folder::new("");
    let application = folder.create();
    application.busy_timeout(Duration::ZERO).unwrap();
    application.execute_batch("BEGIN; INSERT INTO t VALUES (1)").unwrap();
    let _process = run(folder.path(), &[]);
    folder.wait_for_problem("it is locked all the time");
    let reader = folder.connect();
    reader.busy_timeout(Duration::ZERO).unwrap();
    reader.execute_batch("SELECT * FROM t").unwrap();
    application.execute_batch("COMMIT").unwrap();
    assert_eq!(folder.backed_up(), 2);
}

#[test]
fn an_application_that_is_never_idle_is_backed_up_too() {
    let folder = Folder::new("");
    let (application, mut count) = (folder.create(), 1);
    let _process = run(folder.path(), &[]);
    wait_for("WAL mode is on", TIMEOUT, || {
        application.execute_batch("INSERT INTO t VALUES (1)").unwrap();
        count += 1;
        folder.file("app.db-wal").exists()
    });
    assert_eq!(folder.backed_up(), count);
}

#[test]
fn wal_mode_that_was_turned_off_again_is_a_problem_until_there_is_another_file_or_start() {
    let folder = Folder::new("");
    drop(folder.create());
    let process = run(folder.path(), &[]);
    let turn_off = || {
        sync(folder.path());
        folder.connect().execute_batch("PRAGMA journal_mode=DELETE; INSERT INTO t VALUES (1)").unwrap();
        folder.wait_for_problem("something has turned it off again");
        assert!(!is_wal(&folder.file("app.db")));
    };
    turn_off();
    std::fs::copy(folder.file("app.db"), folder.file("new.db")).unwrap();
    std::fs::rename(folder.file("new.db"), folder.file("app.db")).unwrap();
    assert_eq!(folder.backed_up(), 2);
    turn_off();
    process.kill();
    let _process = run(folder.path(), &[]);
    assert_eq!((folder.backed_up(), folder.log().matches(TURNED_ON).count()), (3, 3));
}

#[test]
fn a_refused_file_is_not_touched_and_its_application_does_not_start() {
    let (folder, other) = (Folder::new(""), Folder::new(""));
    drop((folder.create(), other.create()));
    assert!(run(folder.path(), &["--", "true"]).wait(TIMEOUT).success());
    other.connect().execute_batch("INSERT INTO t VALUES (1)").unwrap();
    let (before, url) =
        (std::fs::read(other.file("app.db")).unwrap(), format!("file://{}/backups/app", folder.path().display()));
    assert!(!run(other.path(), &["app.db", &url, "--", "touch", "started"]).wait(TIMEOUT).success());
    assert!(other.log().contains("does not continue the newest state"), "{}", other.log());
    assert!(std::fs::read(other.file("app.db")).unwrap() == before && !other.file("started").exists());
}

#[test]
fn a_transaction_that_a_crash_has_interrupted_is_left_to_sqlite() {
    let (folder, crashed) = (Folder::new(""), Folder::new(""));
    let application = crashed.create();
    // It is too large for the cache, so SQLite has begun to write it to the file.
    application.execute_batch("PRAGMA cache_size=1; BEGIN; INSERT INTO t VALUES (zeroblob(1000000))").unwrap();
    for name in ["app.db", "app.db-journal"] {
        std::fs::copy(crashed.file(name), folder.file(name)).unwrap();
    }
    let _process = run(folder.path(), &[]);
    folder.wait_for_problem("a crash has left a transaction unfinished");
    assert!(!is_wal(&folder.file("app.db")));
    assert_eq!(rows(&folder.file("app.db")), 1);
    assert_eq!(folder.backed_up(), 1);
}

#[test]
fn a_file_with_two_names_is_left_alone() {
    let folder = Folder::new("");
    drop(folder.create());
    std::fs::hard_link(folder.file("app.db"), folder.file("alias.db")).unwrap();
    let _process = run(folder.path(), &[]);
    folder.wait_for_problem("it has several hard links");
    assert!(!is_wal(&folder.file("app.db")));
}
