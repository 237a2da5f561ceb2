//! Files that are replaced, damaged or changed without SQLite, and files that cannot be used.

use std::path::Path;

use rusqlite::Connection;
use seawall_agent::capture::{Capture, CaptureError, Discontinuity, OpenError};

use crate::capture::wal_of;
use crate::support::{Follower, clock, database, has_python, insert, patiently, python, run_python, world};

#[test]
fn a_file_renamed_over_the_database_is_noticed() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 100, 100);
    let mut follower = Follower::start(&path);
    follower.settle();
    let other = directory.path().join("other");
    std::fs::create_dir(&other).unwrap();
    let (replacement, other_app) = database(&other, 4096);
    insert(&other_app, 0, 30, 30);
    drop(other_app);
    drop(app);
    std::fs::rename(&replacement, &path).unwrap();
    let error = follower.capture.look().unwrap_err();
    assert!(matches!(error, CaptureError::Discontinuity(Discontinuity::DatabaseReplaced)), "{error}");
    follower.cycle();
    follower.settle();
    assert_eq!(follower.discontinuities, ["database-replaced"]);
}

#[test]
fn a_change_past_the_wal_is_found_by_the_scrub() {
    if !has_python() {
        return;
    }
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 100, 100);
    app.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)").unwrap();
    let mut follower = Follower::start(&path);
    follower.settle();
    // This commit changes a later page than the next one.
    app.execute("UPDATE t SET n = -1 WHERE id = 99", []).unwrap();
    while follower.cycle() {}
    let first = seawall_proto::position::PageNumber(1);
    assert_eq!(follower.capture.scrub(first, u32::MAX).unwrap(), None);
    assert_eq!(follower.capture.scrub(first, 2).unwrap().map(|page| page.0), Some(3));
    // Like a disk that loses data, which leaves the file's time as it is. Another process writes this, because opening
    // and closing the file in this one would release SQLite's locks.
    run_python(
        "import os,sys\ntime=os.stat(sys.argv[1]).st_mtime_ns\nf=open(sys.argv[1],'r+b')\nf.seek(3*4096-8)\n\
         f.write(b'sabotage')\nf.close()\nos.utime(sys.argv[1],ns=(time,time))",
        &[path.to_str().unwrap()],
    );
    let error = follower.capture.scrub(first, u32::MAX).unwrap_err();
    assert!(matches!(error, CaptureError::Discontinuity(Discontinuity::PageDiffers(page)) if page.0 == 3), "{error}");
}

#[test]
fn frames_that_the_savepoint_defect_of_old_sqlite_hides_are_resynced() {
    if !has_python() {
        return;
    }
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 3000, 1000);
    let mut follower = Follower::start(&path);
    follower.settle();
    // The system's SQLite writes committed frames with zero salts after a cache spill and ROLLBACK TO.
    let program = "
import sqlite3,sys,random
c=sqlite3.connect(sys.argv[1],timeout=10,isolation_level=None)
c.execute('PRAGMA cache_size=5'); c.execute('PRAGMA wal_autocheckpoint=0')
random.seed(1)
for i in range(60):
    c.execute('BEGIN'); c.execute('UPDATE t SET n=n+1 WHERE id=?',(i,))
    c.execute('SAVEPOINT a')
    c.execute('UPDATE t SET text=hex(randomblob(500)) WHERE id%?=0',(random.randint(2,30),))
    if random.random()<.7: c.execute('ROLLBACK TO a')
    c.execute('UPDATE t SET n=n+1 WHERE id%17=0')
    c.execute('COMMIT')
print(sqlite3.sqlite_version)";
    let mut application = python(program, &[path.to_str().unwrap()]);
    while application.try_wait().unwrap().is_none() {
        follower.cycle();
        follower.compare();
    }
    follower.settle();
    println!(
        "surprises with SQLite {}: {:?}",
        std::io::read_to_string(application.stdout.unwrap()).unwrap().trim(),
        follower.discontinuities
    );
    assert!(follower.discontinuities.iter().all(|reason| *reason == "short-chain"));
}

#[test]
fn unusable_databases_are_refused_with_what_to_do() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let missing = directory.path().join("missing.db");
    let error = Capture::open(&missing, clock()).unwrap_err();
    assert!(matches!(error, OpenError::Missing { .. }), "{error}");
    assert!(!missing.exists());

    let plain = directory.path().join("plain.db");
    Connection::open(&plain).unwrap().execute_batch("CREATE TABLE t(a)").unwrap();
    let error = Capture::open(&plain, clock()).unwrap_err();
    assert!(error.to_string().contains("PRAGMA journal_mode=WAL"), "{error}");

    let no_database = directory.path().join("no.db");
    std::fs::write(&no_database, "this is a text of some length ".repeat(200)).unwrap();
    let error = Capture::open(&no_database, clock()).unwrap_err();
    assert!(error.to_string().contains("not an SQLite database"), "{error}");

    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 10, 10);
    drop(app);
    let app = Connection::open(&path).unwrap();
    app.execute_batch("PRAGMA locking_mode=EXCLUSIVE; BEGIN IMMEDIATE; COMMIT; UPDATE t SET n = 1").unwrap();
    let mut capture = Capture::open(&path, clock()).unwrap();
    let error = patiently(|| capture.attach().and_then(|()| capture.look())).unwrap_err();
    assert!(matches!(&error, CaptureError::Unusable(OpenError::OtherWal { .. })), "{error}");
}

#[test]
fn whoever_owns_the_directory_can_only_have_his_own_files_used() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    drop(app);
    let place = |name: &str| directory.path().join(name);
    let attach = |path: &Path| Capture::open(path, clock())?.attach();
    let refused = |path: &Path| attach(path).unwrap_err().to_string();

    // As the index, it would be written to.
    std::fs::write(place("other"), [7_u8; 200]).unwrap();
    std::fs::write(wal_of(&path), b"").unwrap();
    let index = format!("{}-shm", path.display());
    std::os::unix::fs::symlink(place("other"), &index).unwrap();
    assert!(refused(&path).contains("a symbolic link is in its place"));
    assert_eq!(std::fs::read(place("other")).unwrap(), [7; 200]);
    std::fs::remove_file(index).unwrap();

    std::fs::remove_file(wal_of(&path)).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(wal_of(&path)).status().unwrap().success());
    // Without anybody at the other end, opening it could take forever.
    let _end = std::fs::File::options().read(true).write(true).open(wal_of(&path)).unwrap();
    assert!(refused(&path).contains("not a regular file"));
    std::fs::remove_file(wal_of(&path)).unwrap();

    let link = place("link.db");
    std::os::unix::fs::symlink(&path, &link).unwrap();
    attach(&link).unwrap();
    // Only root can give it to somebody else.
    if std::os::unix::fs::lchown(&link, Some(4711), None).is_ok() {
        assert!(refused(&link).contains("belongs to user 4711"));
    }

    std::fs::File::options().write(true).open(&path).unwrap().set_len(40 << 30).unwrap();
    assert!(refused(&path).contains("takes only"));
}

#[test]
fn a_corrupt_wal_header_is_sqlites_to_judge_and_nothing_wedges() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 100, 100);
    let mut follower = Follower::start(&path);
    app.execute("UPDATE t SET n = 1 WHERE id = 1", []).unwrap();
    follower.settle();
    // A copy whose WAL has a damaged header. SQLite ignores such a WAL.
    let copy = directory.path().join("copy.db");
    std::fs::copy(&path, &copy).unwrap();
    let mut wal = std::fs::read(wal_of(&path)).unwrap();
    wal[17] ^= 1;
    std::fs::write(wal_of(&copy), wal).unwrap();
    follower.path = copy.clone();
    assert!(!follower.begin_again());
    follower.settle();
    let app = Connection::open(&copy).unwrap();
    app.execute_batch("CREATE TABLE IF NOT EXISTS u(a); INSERT INTO u VALUES (1)").unwrap();
    follower.settle();
    assert!(follower.discontinuities.is_empty(), "{:?}", follower.discontinuities);
}
