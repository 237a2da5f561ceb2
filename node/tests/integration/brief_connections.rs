//! Applications that connect for each request, as Django and PHP do by default.

use crate::one_machine::{TIMEOUT, run, sync};
use crate::support::{Process, wait_for};
use crate::wal_mode::{Folder, rows};

/// An application that does nothing until it is stopped. The test writes in its place.
const IDLE: [&str; 4] = ["--", "sh", "-c", "trap exit TERM; while kill -0 $PPID; do sleep 0.05; done"];
const KEPT_OPEN: &str = "keeping it open";

fn request(folder: &Folder) {
    folder.connect().execute_batch("INSERT INTO t VALUES (1)").unwrap();
}

/// Makes a request that Seawall certainly misses.
fn unseen_request(folder: &Folder, process: &Process) {
    sync(folder.path());
    process.signal("-STOP");
    wait_for("Seawall has stopped", TIMEOUT, || {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", process.id())).unwrap();
        let mut states = tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("status")).ok());
        states.all(|status| status.contains("(stopped)"))
    });
    request(folder);
    process.signal("-CONT");
}

/// Starts Seawall, and makes requests until it keeps the database open. Returns the number of rows.
fn kept_open(folder: &Folder) -> (Process, u32) {
    let process = run(folder.path(), &IDLE);
    wait_for("the database is kept open", TIMEOUT, || {
        unseen_request(folder, &process);
        sync(folder.path());
        folder.log().contains(KEPT_OPEN)
    });
    (process, rows(&folder.file("app.db")))
}

fn bytes_read(process: &Process) -> u64 {
    let counters = std::fs::read_to_string(format!("/proc/{}/io", process.id())).unwrap();
    counters.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap()
}

#[test]
fn requests_cost_what_they_write_and_one_complete_file_is_left() {
    const SIZE: u64 = 24 << 20;
    let folder = Folder::new("");
    folder.create().execute_batch(&format!("CREATE TABLE large AS SELECT zeroblob({SIZE})")).unwrap();
    let (process, count) = kept_open(&folder);
    sync(folder.path());
    let before = bytes_read(&process);
    for _ in 0..10 {
        (0..20).for_each(|_| request(&folder));
        sync(folder.path());
    }
    let read = bytes_read(&process) - before;
    assert!(read < SIZE / 2, "{read} bytes were read:\n{}", folder.log());

    request(&folder);
    assert!(process.terminate(TIMEOUT).success(), "{}", folder.log());
    assert!(!folder.file("app.db-wal").exists() && !folder.file("app.db-shm").exists());
    assert_eq!([rows(&folder.file("app.db")), folder.restored()], [count + 201; 2]);
}

#[test]
fn the_wal_of_a_database_that_is_kept_open_goes_where_the_file_goes() {
    for is_renamed in [false, true] {
        let (folder, other) = (Folder::new(""), Folder::new(""));
        drop((folder.create(), other.create()));
        let (_process, count) = kept_open(&folder);
        request(&folder);
        sync(folder.path());
        if is_renamed {
            std::fs::rename(folder.file("app.db"), folder.file("monday.db")).unwrap();
        }
        std::fs::rename(other.file("app.db"), folder.file("app.db")).unwrap();
        wait_for("the old WAL is gone", TIMEOUT, || !folder.file("app.db-wal").exists());
        assert_eq!([folder.backed_up(), rows(&folder.file("app.db"))], [1, 1]);
        if is_renamed {
            assert_eq!(rows(&folder.file("monday.db")), count + 1);
        }
    }
}

#[test]
fn without_an_application_or_with_the_key_nothing_is_kept_open_and_the_log_says_what_that_costs() {
    for (key, arguments) in [("", &[][..]), ("keep-open: false\n", &IDLE[..])] {
        let folder = Folder::new(key);
        drop(folder.create());
        let process = run(folder.path(), arguments);
        wait_for("the log gives advice", TIMEOUT, || {
            unseen_request(&folder, &process);
            folder.log().contains("Let the application keep one connection open")
        });
        assert!(!folder.log().contains(KEPT_OPEN) && !folder.file("app.db-wal").exists());
        assert_eq!(folder.backed_up(), rows(&folder.file("app.db")));
    }
}
