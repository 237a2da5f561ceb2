//! Applications that start and stop, and changes to their files in between. To them, a database must look as if no
//! agent were there.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use rusqlite::Connection;
use seawall_agent::capture::{Capture, CaptureError, Discontinuity, Look, OpenError};

use crate::support::{Follower, clock, database, has_python, insert, patiently, run_python, world};

/// An application in a separate process, which runs lines of Python on request.
struct Application {
    process: Child,
    answers: BufReader<ChildStdout>,
}

const PROGRAM: &str = "
import sqlite3, shutil, sys, time
c = sqlite3.connect(sys.argv[1], timeout=5, isolation_level=None)
for line in sys.stdin:
    print(eval(line), flush=True)
c.close()
if len(sys.argv) > 2: shutil.copy(sys.argv[1], sys.argv[2])
";

impl Application {
    /// Opens the database at `path`. Immediately after closing it, the application copies the single file to `copy`.
    fn start(path: &Path, copy: Option<&Path>) -> Self {
        let mut process = Command::new("python3")
            .args(["-c", PROGRAM])
            .arg(path)
            .args(copy)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap());
        Self { process, answers }
    }

    fn run(&mut self, line: &str) -> String {
        writeln!(self.process.stdin.as_ref().unwrap(), "{line}").unwrap();
        let mut answer = String::new();
        self.answers.read_line(&mut answer).unwrap();
        answer.trim().to_owned()
    }

    fn sql(&mut self, sql: &str) -> String {
        self.run(&format!("c.execute({sql:?}).fetchall()"))
    }

    /// Closes the database, and ends.
    fn end(mut self) {
        drop(self.process.stdin.take());
        assert!(self.process.wait().unwrap().success());
    }
}

fn beside(path: &Path, suffix: &str) -> PathBuf {
    format!("{}{suffix}", path.display()).into()
}

/// A database of some MB without open connections, and a follower that has captured it.
fn followed() -> (tempfile::TempDir, PathBuf, Follower) {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 2000, 1000);
    drop(app);
    let follower = Follower::start(&path);
    (directory, path, follower)
}

#[test]
fn the_last_to_close_leaves_one_complete_file_and_its_last_commits_are_captured() {
    if !has_python() {
        return;
    }
    let (directory, path, mut follower) = followed();
    for round in 0..10 {
        let copy = directory.path().join("copy.db");
        let mut app = Application::start(&path, Some(&copy));
        app.sql("UPDATE t SET n = n + 1 WHERE id = 1");
        while follower.cycle() {}
        assert!(path.with_file_name("app.db-wal").exists());
        // The last commit has not been captured when the database is closed.
        app.sql(&format!("UPDATE t SET n = -{round} WHERE id = 2"));
        app.end();
        assert!(!beside(&path, "-wal").exists() && !beside(&path, "-shm").exists(), "round {round}");
        let copied = run_python(
            "import sqlite3,sys; print(sqlite3.connect(sys.argv[1]).execute('SELECT n FROM t WHERE id=2').fetchone()[0])",
            &[copy.to_str().unwrap()],
        );
        assert_eq!(copied.trim(), format!("-{round}").replace("-0", "0"));
        while follower.cycle() {}
        assert_eq!(follower.model.commits, 1 + 2 * (round + 1));
    }
    assert_eq!((follower.resyncs, follower.discontinuities.len()), (1, 0), "{:?}", follower.discontinuities);
    follower.compare();
}

#[test]
fn a_database_that_was_written_while_nobody_looked_is_compared() {
    let (_directory, path, mut follower) = followed();
    run_python(
        "import sqlite3,sys; c=sqlite3.connect(sys.argv[1]); c.execute('UPDATE t SET n=-1 WHERE id=7'); c.commit()",
        &[path.to_str().unwrap()],
    );
    let shipped = follower.model.shipped_pages;
    while follower.cycle() {}
    assert_eq!(follower.discontinuities, ["rewritten"]);
    assert!(follower.model.shipped_pages - shipped < 5);
    follower.compare();
}

#[test]
fn a_connection_that_came_and_went_before_the_present_one_is_no_sign_of_exclusive_locking() {
    if !has_python() {
        return;
    }
    let (_directory, path, mut follower) = followed();
    let mut first = Application::start(&path, None);
    first.sql("UPDATE t SET n = -1 WHERE id = 7");
    first.end();
    let mut second = Application::start(&path, None);
    second.sql("UPDATE t SET n = -1 WHERE id = 700");
    while follower.cycle() {}
    assert_eq!(follower.discontinuities, ["rewritten"]);
    follower.compare();
    second.end();
}

#[test]
fn a_file_that_is_copied_or_moved_into_place_is_the_next_state_and_stays_as_it_is() {
    let (directory, path, mut follower) = followed();
    let backup = directory.path().join("backup.db");
    std::fs::copy(&path, &backup).unwrap();
    let mut app = Application::start(&path, None);
    app.sql("UPDATE t SET n = -1");
    while follower.cycle() {}
    app.end();
    while follower.cycle() {}
    let original = std::fs::read(&backup).unwrap();
    // Like `cp`, into the same file.
    std::fs::write(&path, &original).unwrap();
    while follower.cycle() {}
    assert_eq!(follower.discontinuities, ["rewritten"]);
    assert_eq!(std::fs::read(&path).unwrap(), original);
    assert_eq!(follower.model.file(), original);

    let mut app = Application::start(&path, None);
    app.sql("UPDATE t SET n = -2");
    while follower.cycle() {}
    app.end();
    std::fs::rename(&backup, &path).unwrap();
    while follower.cycle() {}
    assert_eq!(follower.discontinuities.last(), Some(&"database-replaced"));
    assert_eq!(std::fs::read(&path).unwrap(), original);
    assert_eq!(follower.model.file(), original);
}

#[test]
fn a_file_put_in_place_with_the_length_and_the_time_of_the_old_one_is_noticed() {
    let (_directory, path, mut follower) = followed();
    // Until the file's timestamps are old enough to prove something.
    while follower.capture.suspend().is_none() {
        assert_eq!(patiently(|| follower.capture.look()).unwrap(), Look::Nothing);
    }
    let suspended = follower.capture.suspend().unwrap();
    assert!(suspended.is_unchanged());
    let time = std::fs::metadata(&path).unwrap().modified().unwrap();
    let mut other = std::fs::read(&path).unwrap();
    *other.last_mut().unwrap() ^= 1;
    std::fs::write(&path, other).unwrap();
    std::fs::File::options().write(true).open(&path).unwrap().set_modified(time).unwrap();
    assert!(!suspended.is_unchanged());
    let error = patiently(|| follower.capture.look()).unwrap_err();
    assert!(matches!(error, CaptureError::Discontinuity(Discontinuity::Rewritten)), "{error}");
}

#[test]
fn a_half_copied_file_is_not_taken_for_a_database() {
    let (_directory, path, _follower) = followed();
    let whole = std::fs::read(&path).unwrap();
    std::fs::write(&path, &whole[..whole.len() / 2]).unwrap();
    let mut capture = Capture::open(&path, clock()).unwrap();
    let error = capture.attach().unwrap_err();
    assert!(matches!(error, CaptureError::Unusable(OpenError::Incomplete { .. })), "{error}");
}

#[test]
fn an_application_that_uses_another_name_of_the_file_is_noticed() {
    if !has_python() {
        return;
    }
    let (directory, path, mut follower) = followed();
    let other = directory.path().join("data");
    std::fs::create_dir(&other).unwrap();
    std::fs::hard_link(&path, other.join("app.db")).unwrap();
    let mut app = Application::start(&other.join("app.db"), None);
    app.sql("UPDATE t SET n = -1 WHERE id = 1");
    let error = patiently(|| follower.capture.look()).unwrap_err();
    assert!(matches!(error, CaptureError::Unusable(OpenError::OtherWal { .. })), "{error}");
    app.end();
    let error = patiently(|| follower.capture.look()).unwrap_err();
    assert!(matches!(error, CaptureError::Discontinuity(Discontinuity::Rewritten)), "{error}");
}

#[test]
fn a_new_wal_index_is_found_and_two_at_once_are_refused() {
    if !has_python() {
        return;
    }
    let (_directory, path, mut follower) = followed();
    let mut app = Application::start(&path, None);
    app.sql("UPDATE t SET n = -1 WHERE id = 1");
    while follower.cycle() {}
    std::fs::remove_file(beside(&path, "-shm")).unwrap();
    app.sql("UPDATE t SET n = -2 WHERE id = 1");
    assert_eq!(patiently(|| follower.capture.look()).unwrap(), Look::Found, "it can be followed all the same");
    while follower.cycle() {}
    let mut second = Application::start(&path, None);
    second.sql("SELECT count(*) FROM t");
    let error = patiently(|| follower.capture.look()).unwrap_err();
    assert!(matches!(error, CaptureError::Unusable(OpenError::TwoWals { .. })), "{error}");
    app.end();
    second.end();
}

#[test]
fn checkpoints_of_the_application_take_no_longer_than_without_us() {
    if !has_python() {
        return;
    }
    let (_directory, path, mut follower) = followed();
    let mut app = Application::start(&path, None);
    for mode in ["FULL", "RESTART", "TRUNCATE"].repeat(10) {
        app.sql("UPDATE t SET n = n + 1 WHERE id < 20");
        while follower.cycle() {}
        let stop = std::sync::atomic::AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                    follower.cycle();
                }
            });
            assert_eq!(app.sql(&format!("PRAGMA wal_checkpoint({mode})")).chars().nth(2), Some('0'), "{mode}");
            stop.store(true, std::sync::atomic::Ordering::Relaxed);
        });
    }
    app.end();
    while follower.cycle() {}
    assert!(follower.discontinuities.is_empty(), "{:?}", follower.discontinuities);
    follower.compare();
}

#[test]
fn a_killed_applications_commits_are_captured_before_anybody_opens_the_database() {
    if !has_python() {
        return;
    }
    let (_directory, path, mut follower) = followed();
    let mut app = Application::start(&path, None);
    app.sql("UPDATE t SET n = -1 WHERE id = 1");
    while follower.cycle() {}
    app.sql("UPDATE t SET n = -2 WHERE id = 1");
    app.process.kill().unwrap();
    app.process.wait().unwrap();
    let commits = follower.model.commits;
    while follower.cycle() {}
    assert_eq!(follower.model.commits, commits + 1);
    // Like after a restart of the machine, which loses the wal-index.
    std::fs::remove_file(beside(&path, "-shm")).unwrap();
    follower.begin_again();
    follower.compare();
    let connection = Connection::open(&path).unwrap();
    connection.busy_timeout(Duration::from_secs(5)).unwrap();
    connection.execute("UPDATE t SET n = 5 WHERE id = 1", []).unwrap();
    follower.settle();
    assert!(
        follower.discontinuities.iter().all(|discontinuity| *discontinuity == "rewritten"),
        "{:?}",
        follower.discontinuities
    );
}

#[test]
fn what_was_left_in_a_closed_wal_is_not_taken_for_all_there_is() {
    if !has_python() {
        return;
    }
    let (_directory, path, mut follower) = followed();
    let mut first = Application::start(&path, None);
    first.sql("UPDATE t SET n = 1 WHERE id = 1");
    while follower.cycle() {}
    // The last commit of one run and the first of the next, before the agent looks.
    first.sql("UPDATE t SET n = 2 WHERE id = 1");
    first.end();
    let mut second = Application::start(&path, None);
    second.sql("UPDATE t SET n = 3 WHERE id = 1");
    assert_eq!(patiently(|| follower.capture.look()).unwrap(), Look::FoundInClosed);
    assert!(follower.cycle());
    assert_eq!(patiently(|| follower.capture.look()).unwrap(), Look::Found);
    assert!(follower.cycle());
    assert_eq!(patiently(|| follower.capture.look()).unwrap(), Look::Nothing);
    follower.compare();
    assert_eq!(follower.discontinuities, [""; 0]);
    second.end();
}

#[test]
fn a_copy_over_a_closed_database_is_seen_before_anybody_looked_at_its_last_commits() {
    if !has_python() {
        return;
    }
    let (directory, path, mut follower) = followed();
    let backup = directory.path().join("backup.db");
    let mut first = Application::start(&path, Some(&backup));
    first.sql("UPDATE t SET n = 1 WHERE id = 1");
    first.end();
    while follower.cycle() {}
    let mut second = Application::start(&path, None);
    while follower.cycle() {}
    second.sql("UPDATE t SET text = 'longer' WHERE id % 2 = 0");
    second.sql("INSERT INTO t SELECT id + 10000, n, text FROM t");
    second.end();
    // In place, like `cp`.
    run_python(
        "import shutil, sys\nshutil.copy(sys.argv[1], sys.argv[2])",
        &[backup.to_str().unwrap(), path.to_str().unwrap()],
    );
    let mut third = Application::start(&path, None);
    third.sql("UPDATE t SET n = 2 WHERE id = 2");
    while follower.cycle() {}
    follower.compare();
    assert_eq!(follower.discontinuities.len(), 1, "{:?}", follower.discontinuities);
    third.end();
}

#[test]
fn an_application_that_ignores_the_guard_makes_the_database_be_compared() {
    if !has_python() {
        return;
    }
    let (_directory, path, mut follower) = followed();
    let change = |app: &mut Application, row: u32| {
        app.sql(&format!("UPDATE t SET n = n - 1, text = 'new' WHERE id = {row}"));
    };
    for (round, (has_written, ends)) in [(false, false), (true, false), (true, true)].into_iter().enumerate() {
        let mut app = Application::start(&path, None);
        app.sql("SELECT count(*) FROM t");
        if has_written {
            change(&mut app, 1);
        }
        while follower.cycle() {}
        // From now on it takes no locks in the wal-index.
        app.sql("PRAGMA locking_mode = EXCLUSIVE");
        if has_written {
            app.sql("PRAGMA wal_checkpoint");
            while follower.cycle() {}
        }
        // The second commit overwrites the first one in the WAL.
        change(&mut app, 500);
        app.sql("PRAGMA wal_checkpoint");
        change(&mut app, 1000);
        if ends {
            app.end();
            while follower.cycle() {}
        } else {
            while follower.cycle() {}
            app.end();
        }
        let lost = follower.discontinuities.iter().filter(|reason| **reason == "lost-guard").count();
        assert_eq!(lost, round + 1, "{:?}", follower.discontinuities);
        follower.settle();
    }
}

#[test]
fn a_copy_over_an_open_database_is_what_the_application_reads() {
    if !has_python() {
        return;
    }
    let (directory, path, mut follower) = followed();
    let backup = directory.path().join("backup.db");
    std::fs::copy(&path, &backup).unwrap();
    let mut app = Application::start(&path, None);
    app.sql("UPDATE t SET n = -1");
    while follower.cycle() {}
    app.sql("PRAGMA wal_checkpoint");
    app.sql("UPDATE t SET n = -2 WHERE id = 1");
    while follower.cycle() {}
    // In place, like `cp`. The commit that is not checkpointed stays in the WAL.
    run_python(
        "import shutil, sys\nshutil.copyfile(sys.argv[1], sys.argv[2])",
        &[backup.to_str().unwrap(), path.to_str().unwrap()],
    );
    follower.cycle_until(|follower| follower.discontinuities == ["overwritten"]);
    follower.settle();
    app.process.kill().unwrap();
    app.process.wait().unwrap();
    // Now nobody has it open, but the WAL is still there.
    std::fs::copy(&backup, &path).unwrap();
    follower.cycle_until(|follower| follower.discontinuities.len() == 2);
    follower.settle();
}
