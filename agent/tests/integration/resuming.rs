//! Capture continues after the agent was away: from the WAL, or by comparing.

use rusqlite::Connection;
use seawall_agent::capture::{Base, Capture, CaptureError, Progress, Resync};

use crate::capture::{followed_on, next_life, wal_of};
use crate::support::{Follower, Model, clock, database, insert, patiently, world};

#[test]
fn resumes_without_reading_the_database_when_the_wal_went_on() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 100, 100);
    let mut follower = Follower::start(&path);
    insert(&app, 100, 110, 100);
    follower.settle();
    follower.capture = Capture::open(&path, clock()).unwrap();
    for n in 0..20 {
        app.execute("UPDATE t SET n = n + 1 WHERE id = ?1", [n]).unwrap();
    }
    let commits = follower.model.commits;
    assert!(follower.begin_again());
    follower.settle();
    assert_eq!((follower.resyncs, follower.model.commits), (1, commits + 20));
}

#[test]
fn a_wal_without_commits_does_not_prove_that_there_were_none_before_it() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 100, 100);
    drop(app);
    // An application that has only read since it started.
    let reading = || {
        let app = Connection::open(&path).unwrap();
        app.execute_batch("SELECT count(*) FROM t").unwrap();
        app
    };
    let app = reading();
    let mut follower = Follower::start(&path);
    app.execute("UPDATE t SET n = -1 WHERE id = 7", []).unwrap();
    drop(app);
    let _app = reading();
    assert!(!follower.begin_again(), "the database has to be compared");
    follower.settle();
}

#[test]
fn hundreds_of_updates_and_a_restarted_wal_while_away_lose_no_row_and_ship_only_what_differs() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 4000, 1000);
    let mut follower = Follower::start(&path);
    insert(&app, 4000, 4010, 100);
    follower.settle();
    let position = follower.position.clone().unwrap();
    follower.capture = Capture::open(&path, clock()).unwrap();
    for n in 0..1500 {
        app.execute("UPDATE t SET n = n + 1 WHERE id = ?1", [n % 40]).unwrap();
    }
    let shipped = follower.model.shipped_pages;
    assert!(!follower.begin_again(), "the WAL restarted: there is nothing to resume");
    follower.settle();
    assert_ne!(follower.position.as_ref().unwrap().salt2, position.salt2);
    let shipped = follower.model.shipped_pages - shipped;
    assert!((1..40).contains(&shipped), "{shipped} pages shipped, 10 to 20 differ");
}

#[test]
fn a_wal_that_was_deleted_by_the_last_to_close_is_compared_not_trusted() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 100, 100);
    let mut follower = Follower::start(&path);
    insert(&app, 100, 110, 100);
    follower.settle();
    let shipped = follower.model.shipped_pages;
    // Captures another database instead, so that the application's connection really is the last.
    let other = directory.path().join("other");
    std::fs::create_dir(&other).unwrap();
    let (other, _other_app) = database(&other, 4096);
    follower.capture = Capture::open(&other, clock()).unwrap();
    drop(app);
    assert!(!wal_of(&path).exists());
    assert!(!follower.begin_again());
    follower.settle();
    assert_eq!(follower.model.shipped_pages, shipped, "nothing differs");
    let app = Connection::open(&path).unwrap();
    app.execute("UPDATE t SET n = 5 WHERE id = 5", []).unwrap();
    follower.settle();
    assert!(follower.discontinuities.is_empty());
}

#[test]
fn a_wal_behind_the_head_after_a_power_cut_is_resynced() {
    let (_directory, path, app, mut follower) = followed_on();
    let cut = std::fs::metadata(wal_of(&path)).unwrap().len();
    app.execute("UPDATE t SET n = -1", []).unwrap();
    follower.settle();
    // The machine dies before the end of the WAL is synced.
    let life = next_life(&path, cut);
    let app = Connection::open(&life).unwrap();
    assert_eq!(app.query_row("SELECT count(*) FROM t WHERE n = -1", [], |row| row.get::<_, u32>(0)).unwrap(), 0);
    follower.path = life;
    assert!(!follower.begin_again(), "the recorded frame is gone");
    follower.settle();
    // Then there is another chain at the shipped offset.
    app.execute("UPDATE t SET n = -2", []).unwrap();
    follower.settle();
    assert!(follower.discontinuities.is_empty());
}

#[test]
fn another_chain_at_the_recorded_frame_is_not_resumed() {
    let (_directory, path, app, mut follower) = followed_on();
    let cut = std::fs::metadata(wal_of(&path)).unwrap().len();
    app.execute("UPDATE t SET n = -1", []).unwrap();
    follower.settle();
    let life = next_life(&path, cut);
    let app = Connection::open(&life).unwrap();
    for n in 0..20 {
        app.execute("UPDATE t SET n = ?1", [n]).unwrap();
    }
    follower.path = life;
    assert!(!follower.begin_again(), "same salts, enough frames, but other ones");
    follower.settle();
}

#[test]
fn a_comparison_starts_again_if_the_database_loses_pages_that_it_has_shipped() {
    world();
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 1000, 300);
    let mut capture = Capture::open(&path, clock()).unwrap();
    patiently(|| capture.attach()).unwrap();
    let (mut resync, mut model) = (Resync::new(Base::Nothing, &capture), Model::new(capture.page_size()));
    while model.shipped_pages < 20 {
        assert_eq!(patiently(|| resync.step(&mut capture, &mut model, 4096)).unwrap(), Progress::More);
    }
    app.execute_batch("DELETE FROM t; VACUUM").unwrap();
    let mut steps = std::iter::repeat_with(|| patiently(|| resync.step(&mut capture, &mut model, 4096)));
    let end = steps.find(|step| !matches!(step, Ok(Progress::More)));
    assert!(matches!(end, Some(Err(CaptureError::Shrank))), "{end:?}");
}
