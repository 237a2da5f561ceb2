//! Tests capture with real SQLite, one rule in each test.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::Connection;
use seawall_agent::capture::{Capture, Look};

use crate::support::{Follower, clock, database, has_python, insert, python, world};

pub fn wal_of(path: &Path) -> PathBuf {
    format!("{}-wal", path.display()).into()
}

/// A database that is being followed, and has been changed since the first capture.
pub fn followed_on() -> (tempfile::TempDir, PathBuf, Connection, Follower) {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 100, 100);
    let mut follower = Follower::start(&path);
    insert(&app, 100, 110, 100);
    follower.settle();
    (directory, path, app, follower)
}

/// Copies what a dead machine leaves of a database: the file and the first `cut` bytes of its WAL, without the
/// wal-index.
pub fn next_life(path: &Path, cut: u64) -> PathBuf {
    let life = path.with_file_name("next.db");
    std::fs::copy(path, &life).unwrap();
    let wal = std::fs::read(wal_of(path)).unwrap();
    std::fs::write(wal_of(&life), &wal[..cut as usize]).unwrap();
    life
}

#[test]
fn takes_in_a_database_and_follows_its_commits() {
    world();
    let directory = tempfile::tempdir().unwrap();
    for page_size in [512, 4096, 65536] {
        let directory = directory.path().join(page_size.to_string());
        std::fs::create_dir(&directory).unwrap();
        let (path, app) = database(&directory, page_size);
        insert(&app, 0, 500, 300);
        let mut follower = Follower::start(&path);
        follower.settle();
        for n in 0..50 {
            app.execute("UPDATE t SET n = ?1 WHERE id % 50 = ?1", [n]).unwrap();
        }
        follower.settle();
        assert_eq!(follower.model.commits, 51);
        assert!(follower.discontinuities.is_empty());
    }
}

#[test]
fn never_ships_what_is_not_committed() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 2000, 1000);
    let mut follower = Follower::start(&path);
    follower.settle();
    let commits = follower.model.commits;
    app.execute_batch("PRAGMA cache_size=5; BEGIN; UPDATE t SET text = hex(randomblob(500));").unwrap();
    assert!(std::fs::metadata(wal_of(&path)).unwrap().len() > 1_000_000, "the cache should have spilled into the WAL");
    assert_eq!(follower.capture.look().unwrap(), Look::Nothing);
    assert!(follower.capture.frames_pending());
    assert!(!follower.cycle());
    app.execute_batch("ROLLBACK").unwrap();
    follower.settle();
    assert_eq!(follower.model.commits, commits);
    app.execute("UPDATE t SET n = 7 WHERE id = 1", []).unwrap();
    follower.settle();
    assert_eq!(follower.model.commits, commits + 1);
}

#[test]
fn a_commit_frame_that_sqlite_does_not_acknowledge_is_a_phantom() {
    // If a writer dies between its commit frame and the update of the wal-index, it leaves a valid frame of a
    // transaction that never happened.
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 10, 100);
    let mut follower = Follower::start(&path);
    follower.settle();
    let wal = wal_of(&path);
    let before = std::fs::read(&wal).unwrap();
    app.execute("UPDATE t SET n = 99", []).unwrap();
    let after = std::fs::read(&wal).unwrap();
    follower.settle();
    let commits = follower.model.commits;
    // The same bytes again after the new end: the header is valid, but SQLite has not committed the frame.
    let mut phantom = after.clone();
    phantom.extend_from_slice(&after[before.len()..]);
    std::fs::write(&wal, &phantom).unwrap();
    assert_eq!(follower.capture.look().unwrap(), Look::Nothing);
    assert!(follower.capture.frames_pending());
    follower.settle();
    assert_eq!(follower.model.commits, commits);
}

#[test]
fn follows_vacuum_shrinking_and_growing() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    app.execute_batch("PRAGMA auto_vacuum=INCREMENTAL; VACUUM").unwrap();
    insert(&app, 0, 2000, 500);
    let mut follower = Follower::start(&path);
    follower.settle();
    for round in 0..5 {
        app.execute("DELETE FROM t WHERE id % 5 <= ?1", [round]).unwrap();
        app.execute_batch("PRAGMA incremental_vacuum").unwrap();
        follower.settle();
        app.execute_batch("VACUUM").unwrap();
        let small = {
            follower.settle();
            follower.model.pages.len()
        };
        insert(&app, 10_000 * (round + 1), 10_000 * (round + 1) + 1000, 800);
        follower.settle();
        assert!(follower.model.pages.len() > small);
    }
    assert!(follower.discontinuities.is_empty(), "{:?}", follower.discontinuities);
}

#[test]
fn a_new_page_size_is_shipped_as_one_whole_state() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 300, 300);
    let mut follower = Follower::start(&path);
    follower.settle();
    let other = directory.path().join("other");
    std::fs::create_dir(&other).unwrap();
    follower.capture = Capture::open(&database(&other, 4096).0, clock()).unwrap();
    app.execute_batch("PRAGMA journal_mode=DELETE; PRAGMA page_size=1024; VACUUM; PRAGMA journal_mode=WAL;").unwrap();
    app.execute("UPDATE t SET n = 3 WHERE id = 3", []).unwrap();
    assert!(!follower.begin_again());
    follower.settle();
    assert_eq!(follower.model.page_size.bytes(), 1024);
    app.execute("UPDATE t SET n = 4 WHERE id = 4", []).unwrap();
    follower.settle();
}

#[test]
fn gives_way_to_the_applications_own_truncating_checkpoint() {
    if !has_python() {
        return;
    }
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 100, 100);
    let mut follower = Follower::start(&path);
    for round in 0..10 {
        app.execute("UPDATE t SET n = n + 1", []).unwrap();
        follower.settle();
        let program = "import sqlite3,sys\nc=sqlite3.connect(sys.argv[1],timeout=5)\n\
                       print(c.execute('PRAGMA wal_checkpoint(TRUNCATE)').fetchone())";
        let mut checkpointer = python(program, &[path.to_str().unwrap()]);
        follower.cycle_until(|_| checkpointer.try_wait().unwrap().is_some());
        let output = std::io::read_to_string(checkpointer.stdout.take().unwrap()).unwrap();
        assert_eq!(output.trim(), "(0, 0, 0)", "round {round}");
        assert_eq!(std::fs::metadata(wal_of(&path)).unwrap().len(), 0);
    }
    app.execute("UPDATE t SET n = n + 1", []).unwrap();
    follower.settle();
    assert!(follower.discontinuities.is_empty(), "{:?}", follower.discontinuities);
}

#[test]
fn starts_beside_long_readers_and_lets_checkpoints_continue_once_they_end() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 100, 100);
    // SQLite has places for four snapshots.
    let readers: Vec<Connection> = (0..5)
        .map(|n| {
            app.execute("UPDATE t SET n = ?1", [n]).unwrap();
            let reader = Connection::open(&path).unwrap();
            reader.execute_batch("BEGIN; SELECT count(*) FROM t").unwrap();
            reader
        })
        .collect();
    let mut follower = Follower::start(&path);
    app.execute("UPDATE t SET n = 7", []).unwrap();
    follower.settle();
    drop(readers);
    app.execute("UPDATE t SET n = 8", []).unwrap();
    follower.settle();
    let (frames, copied): (u32, u32) =
        app.query_row("PRAGMA wal_checkpoint", [], |row| Ok((row.get(1)?, row.get(2)?))).unwrap();
    assert!(frames > 0 && copied == frames, "{copied} of {frames}");
    assert!(follower.discontinuities.is_empty(), "{:?}", follower.discontinuities);
}

#[test]
fn the_guard_of_an_idle_database_allows_one_restart_and_loses_nothing() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 100, 100);
    let mut follower = Follower::start(&path);
    app.execute_batch("PRAGMA wal_checkpoint(PASSIVE)").unwrap();
    follower.settle();
    app.execute_batch("PRAGMA wal_checkpoint(PASSIVE)").unwrap();
    follower.cycle_until(|follower| follower.capture.can_restart());
    let commits = follower.model.commits;
    // Enough for several automatic checkpoints. None may succeed before the new WAL is captured.
    for n in 0..3000 {
        app.execute("UPDATE t SET n = n + 1 WHERE id = ?1 % 100", [n]).unwrap();
    }
    follower.settle();
    assert_eq!(follower.model.commits, commits + 3000);
    assert!(follower.discontinuities.is_empty(), "{:?}", follower.discontinuities);
}

#[test]
fn keeps_the_wal_of_a_busy_application_short() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 1000, 100);
    app.execute_batch("PRAGMA synchronous=NORMAL").unwrap();
    let mut follower = Follower::start(&path);
    let stop = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
    let writer = {
        let stop = stop.clone();
        std::thread::spawn(move || {
            let mut n = 0_u32;
            while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                app.execute("UPDATE t SET n = n + 1 WHERE id = ?1 * 7919 % 1000", [n]).unwrap();
                n += 1;
                // There are always new commits, but not more than an unoptimised build can follow.
                if n.is_multiple_of(8) {
                    std::thread::sleep(Duration::from_micros(100));
                }
            }
            n
        })
    };
    let commits = follower.model.commits;
    let start = std::time::Instant::now();
    let mut longest = 0;
    // An overloaded machine needs longer.
    let over = |restarts: u32| start.elapsed() > Duration::from_secs(if restarts > 1 { 4 } else { 40 });
    while !over(follower.restarts) {
        follower.cycle();
        longest = longest.max(follower.position.as_ref().map_or(0, |position| position.frame));
        std::thread::sleep(Duration::from_millis(1));
    }
    stop.store(true, std::sync::atomic::Ordering::Relaxed);
    let written = writer.join().unwrap();
    follower.settle();
    println!("{written} commits, {} restarts, longest WAL {longest} frames", follower.restarts);
    assert_eq!(follower.model.commits - commits, u64::from(written));
    assert!(follower.restarts > 1, "the WAL never restarted");
    assert!(longest < 40_000, "the WAL grew to {longest} frames");
    assert!(follower.discontinuities.is_empty(), "{:?}", follower.discontinuities);
}
