//! Restores from objects: the resulting states, and the effect of damaged, missing and forged objects.
#![expect(clippy::disallowed_methods, reason = "tests look at the real files")]

use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use parking_lot::Mutex;
use proptest::prelude::*;
use seawall_history::GenerationId;
use seawall_host::time::UnixMillis;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Position, Txid};
use testkit::history::{EPOCH, History};

use crate::restore::memory_source::MemorySource;
use crate::restore::{
    IntegrityCheck, Outcome, Progress, RestoreError, RestoreOptions, Restored, TargetError, When, restore,
};

#[derive(Default)]
pub(in crate::restore) struct Warnings(Mutex<Vec<String>>);

impl Progress for Warnings {
    fn planned(&self, _: u64) {}
    fn read(&self, _: u64) {}
    fn warn(&self, message: &str) {
        self.0.lock().push(message.to_owned());
    }
}

struct Fixture {
    directory: tempfile::TempDir,
    warnings: Warnings,
}

impl Fixture {
    fn new() -> Self {
        seawall_host::real::install();
        Self { directory: tempfile::tempdir().unwrap(), warnings: Warnings::default() }
    }

    fn output(&self) -> PathBuf {
        self.directory.path().join("restored.db")
    }

    async fn run(
        &self,
        source: &MemorySource,
        change: impl FnOnce(&mut RestoreOptions),
    ) -> Result<Outcome, RestoreError> {
        let mut options = RestoreOptions::new(self.output());
        change(&mut options);
        restore(source, &options, &self.warnings).await
    }

    async fn restored(&self, source: &MemorySource, change: impl FnOnce(&mut RestoreOptions)) -> Restored {
        match self.run(source, change).await.unwrap() {
            Outcome::Restored(restored) => restored,
            other => panic!("{other:?}"),
        }
    }

    fn files(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.directory.path()).unwrap();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }

    fn warned(&self, text: &str) -> bool {
        self.warnings.0.lock().iter().any(|warning| warning.contains(text))
    }
}

fn read(path: &Path) -> Vec<u8> {
    std::fs::read(path).unwrap()
}

fn flip(object: (ObjectName, Bytes), at: usize) -> (ObjectName, Bytes) {
    let mut bytes = object.1.to_vec();
    bytes[at] ^= 0x40;
    (object.0, bytes.into())
}

/// Damages the page data of an object.
fn damage(object: (ObjectName, Bytes)) -> (ObjectName, Bytes) {
    let at = object.1.len() / 4;
    flip(object, at)
}

#[tokio::test]
async fn every_txid_restores_to_exactly_its_state() {
    let history = History::random(40, 1);
    let source = MemorySource {
        objects: vec![
            history.log(1, 7),
            history.snapshot(10),
            history.log(6, 20),
            history.squashed(Level::One, 11, 24),
            history.snapshot(24),
            history.log(21, 33),
            history.log(34, 40),
        ],
        ..MemorySource::default()
    };
    for txid in 1..=40 {
        let fixture = Fixture::new();
        let restored = fixture.restored(&source, |options| options.when = When::Txid(Txid(txid))).await;
        assert_eq!(restored.position, history.position(txid));
        assert_eq!(restored.time, UnixMillis(EPOCH + txid as i64 * 1000));
        assert!(read(&fixture.output()) == history.states[txid as usize].file(), "txid {txid}");
        assert_eq!(fixture.files(), ["restored.db"]);
    }
    let fixture = Fixture::new();
    let restored = fixture.restored(&source, |_| {}).await;
    assert_eq!(restored.position, history.position(40));
    assert_eq!(restored.size, read(&fixture.output()).len() as u64);
    assert_eq!(restored.sources, ["memory"]);
}

#[tokio::test]
async fn a_time_restores_the_last_commit_at_or_before_it() {
    let history = History::random(30, 2);
    let source = MemorySource {
        objects: vec![history.snapshot(5), history.log(6, 12), history.log(10, 19), history.log(20, 30)],
        ..MemorySource::default()
    };
    for (millis, expected) in
        [(5_000, 5), (5_999, 5), (6_000, 6), (12_500, 12), (19_999, 19), (20_000, 20), (99_000, 30)]
    {
        let fixture = Fixture::new();
        let when = When::Time(UnixMillis(EPOCH + millis));
        let restored = fixture.restored(&source, |options| options.when = when).await;
        assert_eq!(restored.position, history.position(expected), "{millis}");
    }
    let fixture = Fixture::new();
    let when = When::Time(UnixMillis(EPOCH + 4_999));
    let error = fixture.run(&source, |options| options.when = when).await.unwrap_err();
    assert!(matches!(error, RestoreError::TooEarly(Some(UnixMillis(oldest))) if oldest == EPOCH + 5_000), "{error}");
}

#[tokio::test]
async fn a_time_is_never_taken_for_an_earlier_one_because_of_damage() {
    let history = History::random(30, 20);
    let mut source = MemorySource {
        objects: vec![history.log(1, 10), history.log(11, 20), history.log(21, 30)],
        missing: vec![history.name(Level::Log, 11, 20)],
        ..MemorySource::default()
    };
    let at = |millis| move |options: &mut RestoreOptions| options.when = When::Time(UnixMillis(EPOCH + millis));
    let fixture = Fixture::new();
    let error = fixture.run(&source, at(15_500)).await.unwrap_err();
    assert!(matches!(error, RestoreError::TimeHidden { txid: Txid(10), .. }), "{error}");
    assert!(error.to_string().contains("does not exist"), "{error}");
    assert_eq!(fixture.files(), [""; 0]);
    // A state that is certain is still restored.
    assert_eq!(Fixture::new().restored(&source, at(9_500)).await.position, history.position(9));
    source.wide.push(history.log(9, 17));
    assert_eq!(Fixture::new().restored(&source, at(15_500)).await.position, history.position(15));
}

#[tokio::test]
async fn the_newest_state_is_followed_when_the_source_moves_on_with_it() {
    let history = History::random(25, 21);
    let source = MemorySource {
        objects: vec![history.snapshot(10), history.log(11, 20)],
        wide: vec![history.snapshot(23), history.log(24, 25)],
        missing: vec![history.name(Level::Log, 11, 20)],
        head: Some(history.position(20)),
        wide_head: Some(history.position(25)),
        ..MemorySource::default()
    };
    assert_eq!(Fixture::new().restored(&source, |_| {}).await.position, history.position(25));
}

#[tokio::test]
async fn a_time_crosses_generations_and_only_its_generation_restores_what_is_left_behind() {
    let old = History::random(6, 3);
    let mut new = old.continued(5, 4);
    for txid in 5..=9 {
        new.commit(&[1], old.states[4].page_count, 77);
        new.states[txid].time += 100_000;
    }
    let source = MemorySource::of([old.log(1, 4), old.log(5, 6), new.log(5, 9)]);
    for (millis, expected) in [(6_500, old.position(4)), (104_500, old.position(4)), (105_000, new.position(5))] {
        let when = When::Time(UnixMillis(EPOCH + millis));
        let restored = Fixture::new().restored(&source, |options| options.when = when).await;
        assert_eq!(restored.position, expected);
    }
    let by_txid = Fixture::new().restored(&source, |options| options.when = When::Txid(Txid(6))).await;
    assert_eq!((by_txid.position, by_txid.note.chosen_over), (new.position(6), Some(GenerationId(5))));

    let fixture = Fixture::new();
    let newest = fixture.restored(&source, |_| {}).await;
    assert_eq!((newest.position, newest.note.chosen_over), (new.position(9), None));
    assert!(fixture.warned(&format!("--generation {}", GenerationId(2))));
    let older = Fixture::new().restored(&source, |options| options.generation = Some(GenerationId(2))).await;
    assert_eq!((older.position, older.note.chosen_over), (old.position(6), Some(GenerationId(5))));
    let unknown = Fixture::new().run(&source, |options| options.generation = Some(GenerationId(3))).await;
    assert!(matches!(unknown, Err(RestoreError::NoGeneration { .. })), "{unknown:?}");
}

#[tokio::test]
async fn a_changed_page_size_is_followed() {
    let mut history = History::random(8, 5);
    history.change_page_size(2048, 3);
    history.commit(&[2, 4], 4, 9);
    history.change_page_size(1024, 30);
    let source = MemorySource::of([history.log(1, 8), history.log(9, 10), history.log(11, 11)]);
    for txid in [8, 9, 10, 11] {
        let fixture = Fixture::new();
        fixture.restored(&source, |options| options.when = When::Txid(Txid(txid))).await;
        assert!(read(&fixture.output()) == history.states[txid as usize].file(), "txid {txid}");
    }
}

#[tokio::test]
async fn a_damaged_object_falls_over_to_another() {
    let history = History::random(30, 6);
    for at in 0..history.log(11, 20).1.len() {
        let source = MemorySource {
            objects: vec![history.snapshot(10), flip(history.log(11, 20), at), history.log(21, 30)],
            wide: vec![history.log(8, 15), history.log(14, 26)],
            ..MemorySource::default()
        };
        let fixture = Fixture::new();
        fixture.restored(&source, |_| {}).await;
        assert!(read(&fixture.output()) == history.states[30].file(), "byte {at}");
        // Changes to parts that are not needed before the end of the run may go unnoticed. All others must be reported.
        if at < 40 {
            assert!(fixture.warned("looking for another copy"), "byte {at}");
        }
        assert_eq!(fixture.files(), ["restored.db"]);
    }
}

#[tokio::test]
async fn a_damaged_snapshot_falls_back_to_an_older_one() {
    let history = History::random(30, 7);
    let objects = vec![history.snapshot(10), history.log(11, 22), damage(history.snapshot(20)), history.log(21, 30)];
    let source = MemorySource::of(objects);
    let fixture = Fixture::new();
    let restored = fixture.restored(&source, |_| {}).await;
    assert_eq!(restored.position, history.position(30));
    assert!(fixture.warned("is damaged"));
}

#[tokio::test]
async fn a_run_that_nothing_else_continues_is_replaced_from_the_start() {
    let history = History::random(30, 8);
    let objects = vec![
        history.snapshot(10),
        damage(history.log(11, 30)),
        history.squashed(Level::One, 6, 30),
        history.snapshot(5),
    ];
    let source = MemorySource::of(objects);
    let fixture = Fixture::new();
    fixture.restored(&source, |_| {}).await;
    assert!(read(&fixture.output()) == history.states[30].file());
}

#[tokio::test]
async fn a_missing_object_is_looked_for_again() {
    let history = History::random(20, 9);
    let source = MemorySource {
        objects: vec![history.log(1, 10), history.log(11, 20)],
        wide: vec![history.squashed(Level::One, 11, 20)],
        missing: vec![history.name(Level::Log, 11, 20)],
        ..MemorySource::default()
    };
    let fixture = Fixture::new();
    fixture.restored(&source, |_| {}).await;
    assert!(read(&fixture.output()) == history.states[20].file());
    assert!(fixture.warned("does not exist"));
}

#[tokio::test]
async fn nothing_is_left_behind_when_no_chain_leads_there() {
    let history = History::random(20, 10);
    let source = MemorySource::of([history.log(1, 10), damage(history.log(11, 20))]);
    let fixture = Fixture::new();
    let error = fixture.run(&source, |_| {}).await.unwrap_err();
    assert!(matches!(error, RestoreError::NoChain { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains("txid 20") && text.contains("the nearest that can is 10"), "{text}");
    assert!(text.contains("is damaged"), "{text}");
    assert_eq!(fixture.files(), [""; 0]);
}

#[tokio::test]
async fn an_object_that_lies_about_its_content_is_not_believed() {
    let history = History::random(20, 11);
    let other = History::random(20, 12);
    // Intact segments of another history, with names that fit.
    let forged_log = (history.name(Level::Log, 11, 20), other.log(11, 20).1);
    let forged_snapshot = (history.name(Level::Snapshot, 1, 15), other.snapshot(15).1);
    let source = MemorySource {
        objects: vec![forged_snapshot, history.log(1, 10), forged_log, history.log(9, 20)],
        ..MemorySource::default()
    };
    let fixture = Fixture::new();
    let restored = fixture.restored(&source, |_| {}).await;
    assert_eq!(restored.position, history.position(20));
    assert!(read(&fixture.output()) == history.states[20].file());
}

#[tokio::test]
async fn the_newest_state_must_be_the_one_the_source_names() {
    let history = History::random(20, 13);
    let mut source =
        MemorySource { objects: vec![history.log(1, 19)], head: Some(history.position(20)), ..MemorySource::default() };
    let fixture = Fixture::new();
    let error = fixture.run(&source, |_| {}).await.unwrap_err();
    assert!(matches!(error, RestoreError::BehindHead { reached: Txid(19), .. }), "{error}");
    source.objects.push(history.log(20, 20));
    let wrong = Position { checksum: history.position(19).checksum, ..history.position(20) };
    source.head = Some(wrong);
    let error = fixture.run(&source, |_| {}).await.unwrap_err();
    assert!(matches!(error, RestoreError::WrongState { .. }), "{error}");
    assert_eq!(fixture.files(), [""; 0]);
    source.head = Some(history.position(20));
    assert_eq!(fixture.restored(&source, |_| {}).await.position, history.position(20));
}

#[tokio::test]
async fn what_is_before_a_gap_does_not_pass_for_the_newest_state() {
    let history = History::random(20, 14);
    let mut source = MemorySource::of([history.log(1, 10), history.log(13, 20)]);
    let fixture = Fixture::new();
    let error = fixture.run(&source, |_| {}).await.unwrap_err();
    assert!(matches!(error, RestoreError::NoChain { .. }), "{error}");
    assert!(error.to_string().contains("restore it with --txid 10"), "{error}");
    let now = |options: &mut RestoreOptions| options.when = When::Time(UnixMillis(EPOCH + 90_000));
    let error = fixture.run(&source, now).await.unwrap_err();
    assert!(matches!(error, RestoreError::TimeHidden { txid: Txid(10), .. }), "{error}");
    assert_eq!(fixture.files(), [""; 0]);
    source.wide.push(history.squashed(Level::One, 11, 13));
    assert_eq!(fixture.restored(&source, |_| {}).await.position, history.position(20));
}

#[tokio::test]
async fn an_existing_database_or_its_sidecars_are_not_touched() {
    let history = History::random(5, 15);
    let source = MemorySource::of([history.log(1, 5)]);
    for suffix in ["", "-wal", "-shm", "-journal"] {
        let fixture = Fixture::new();
        let path = fixture.directory.path().join(format!("restored.db{suffix}"));
        std::fs::write(&path, b"old").unwrap();
        let error = fixture.run(&source, |_| {}).await.unwrap_err();
        let expected = match suffix {
            "" => matches!(error, RestoreError::Target(TargetError::Exists(_))),
            _ => matches!(error, RestoreError::Target(TargetError::Sidecar(_))),
        };
        assert!(expected, "{error}");
        assert_eq!(read(&path), b"old");
        assert_eq!(fixture.files(), [format!("restored.db{suffix}")]);
        assert_eq!(source.reads.lock().streams, 0);
    }
    let fixture = Fixture::new();
    for suffix in ["", "-wal", "-shm", "-journal"] {
        std::fs::write(fixture.directory.path().join(format!("restored.db{suffix}")), b"old").unwrap();
    }
    // The new file must have the permissions of the old one. Only the superuser can own it for another user.
    std::fs::set_permissions(fixture.output(), std::fs::Permissions::from_mode(0o640)).unwrap();
    let _ = std::os::unix::fs::chown(fixture.output(), Some(12345), Some(12346));
    let access = || std::fs::metadata(fixture.output()).map(|it| (it.mode(), it.uid(), it.gid())).unwrap();
    let before = access();
    fixture.restored(&source, |options| options.force = true).await;
    assert!(read(&fixture.output()) == history.states[5].file());
    assert_eq!(fixture.files(), ["restored.db"]);
    assert_eq!(access(), before);
}

#[tokio::test]
async fn nothing_but_a_file_is_replaced() {
    let history = History::random(5, 17);
    let source = MemorySource::of([history.log(1, 5)]);
    let fixture = Fixture::new();
    let pipe = std::process::Command::new("mkfifo").arg(fixture.output()).status().unwrap();
    assert!(pipe.success());
    for force in [false, true] {
        let error = fixture.run(&source, |options| options.force = force).await.unwrap_err();
        assert!(matches!(error, RestoreError::Target(TargetError::NotAFile(_))), "{error}");
    }
    assert!(std::fs::metadata(fixture.output()).unwrap().file_type().is_fifo());
    assert_eq!(fixture.files(), ["restored.db"]);
}

#[tokio::test]
async fn a_failed_forced_restore_leaves_the_old_database_whole() {
    let history = History::random(5, 16);
    let source = MemorySource::of([damage(history.log(1, 5))]);
    let fixture = Fixture::new();
    for suffix in ["", "-wal"] {
        std::fs::write(fixture.directory.path().join(format!("restored.db{suffix}")), b"old").unwrap();
    }
    fixture.run(&source, |options| options.force = true).await.unwrap_err();
    assert_eq!(fixture.files(), ["restored.db", "restored.db-wal"]);
    assert_eq!(read(&fixture.output()), b"old");
}

#[tokio::test]
async fn conditions_make_nothing_to_do_a_success() {
    let history = History::random(5, 17);
    let fixture = Fixture::new();
    let empty = MemorySource::default();
    assert!(matches!(fixture.run(&empty, |_| {}).await, Err(RestoreError::Empty(_))));
    let outcome = fixture.run(&empty, |options| options.if_replica_exists = true).await.unwrap();
    assert_eq!(outcome, Outcome::NothingToRestore);
    let source = MemorySource::of([history.log(1, 5)]);
    let planned = fixture.run(&source, |options| options.dry_run = true).await.unwrap();
    assert!(matches!(&planned, Outcome::Planned { txid: Txid(5), objects, .. } if objects.len() == 1), "{planned:?}");
    assert_eq!(fixture.files(), [""; 0]);
    std::fs::write(fixture.output(), b"old").unwrap();
    let outcome = fixture.run(&source, |options| options.if_db_not_exists = true).await.unwrap();
    assert_eq!(outcome, Outcome::DatabaseExists);
    assert_eq!(read(&fixture.output()), b"old");
}

/// A history with real SQLite databases as states.
fn sqlite_history(directory: &Path) -> History {
    let path = directory.join("source.db");
    let connection = rusqlite::Connection::open(&path).unwrap();
    connection.execute_batch("PRAGMA page_size = 512; PRAGMA journal_mode = WAL; CREATE TABLE t (a, b);").unwrap();
    let mut history = History::new();
    for round in 0..5 {
        connection
            .execute("INSERT INTO t SELECT value, ?1 FROM (WITH RECURSIVE c(value) AS (SELECT 1 UNION ALL SELECT value + 1 FROM c LIMIT 50) SELECT value FROM c)", [round])
            .unwrap();
        connection.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)").unwrap();
        let file = std::fs::read(&path).unwrap();
        let mut state = history.states.last().unwrap().clone();
        state.page_count = (file.len() / 512) as u32;
        state.written.clear();
        for (page, bytes) in (1..).zip(file.chunks(512)) {
            if state.pages.insert(page, bytes.to_vec()).as_deref() != Some(bytes) {
                state.written.push(page);
            }
        }
        state.time = EPOCH + history.states.len() as i64 * 1000;
        history.states.push(state);
    }
    history
}

#[tokio::test]
async fn sqlite_finds_the_restored_database_sound_and_the_check_leaves_no_sidecars() {
    let fixture = Fixture::new();
    let scratch = tempfile::tempdir().unwrap();
    let history = sqlite_history(scratch.path());
    let source = MemorySource::of([history.snapshot(2), history.log(3, 5)]);
    for check in [IntegrityCheck::Quick, IntegrityCheck::Full] {
        fixture.restored(&source, |options| options.integrity_check = check).await;
        assert_eq!(fixture.files(), ["restored.db"]);
        std::fs::remove_file(fixture.output()).unwrap();
    }
    fixture.restored(&source, |_| {}).await;
    let connection = rusqlite::Connection::open(fixture.output()).unwrap();
    let rows: u32 = connection.query_row("SELECT count(*) FROM t", [], |row| row.get(0)).unwrap();
    assert_eq!(rows, 250);
    drop(connection);

    // SQLite did not write these pages. Their checksums are correct, but SQLite must report errors.
    let nonsense = History::random(5, 18);
    let source = MemorySource::of([nonsense.log(1, 5)]);
    let fixture = Fixture::new();
    let check = |options: &mut RestoreOptions| options.integrity_check = IntegrityCheck::Full;
    let error = fixture.run(&source, check).await.unwrap_err();
    assert!(matches!(error, RestoreError::Integrity(_)), "{error}");
    assert_eq!(fixture.files(), [""; 0]);
}

#[tokio::test]
async fn force_refuses_while_another_process_has_the_database_open() {
    let has_python = std::process::Command::new("python3").args(["-c", "import sqlite3"]).status();
    if !has_python.is_ok_and(|status| status.success()) {
        assert!(std::env::var("CI").as_deref() != Ok("true"), "python3 with sqlite3 is needed");
        eprintln!("SKIPPED: python3 with sqlite3 is needed");
        return;
    }
    let fixture = Fixture::new();
    let path = fixture.output();
    let mut other = std::process::Command::new("python3")
        .args(["-c", "import sqlite3, sys\nc = sqlite3.connect(sys.argv[1])\nc.execute('pragma journal_mode=wal')\nc.execute('create table t(a)')\nc.execute('select * from t').fetchall()\nprint('open', flush=True)\nsys.stdin.read()"])
        .arg(&path)
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    std::io::BufRead::read_line(&mut std::io::BufReader::new(other.stdout.as_mut().unwrap()), &mut line).unwrap();
    assert_eq!(line, "open\n");
    let history = History::random(5, 19);
    let source = MemorySource::of([history.log(1, 5)]);
    let error = fixture.run(&source, |options| options.force = true).await.unwrap_err();
    assert!(matches!(error, RestoreError::Target(TargetError::InUse(_))), "{error}");
    drop(other.stdin.take());
    other.wait().unwrap();
    fixture.restored(&source, |options| options.force = true).await;
    assert!(read(&path) == history.states[5].file());
    assert_eq!(fixture.files(), ["restored.db"]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn whatever_the_objects_what_comes_out_is_an_exact_state(
        seed: u64,
        cuts in proptest::collection::vec((0..4_u8, 1..25_u64, 0..12_u64, any::<bool>()), 1..10),
        target in proptest::option::of(1..26_u64),
    ) {
        let history = History::random(25, seed);
        let mut source = MemorySource::default();
        for (kind, first, more, broken) in cuts {
            let last = (first + more).min(25);
            let object = match kind {
                0 => history.snapshot(last),
                1 => history.squashed(Level::One, first, last),
                _ => history.log(first, last),
            };
            source.objects.push(if broken && seed % 2 == 0 { damage(object) } else { object });
        }
        let newest = source.objects.iter().map(|(name, _)| name.last.0).max().unwrap();
        let fixture = Fixture::new();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let when = target.map_or(When::Newest, |txid| When::Txid(Txid(txid)));
        match runtime.block_on(fixture.run(&source, |options| options.when = when)) {
            Ok(Outcome::Restored(restored)) => {
                let txid = restored.position.txid.0;
                prop_assert_eq!(txid, target.unwrap_or(newest));
                prop_assert_eq!(restored.position, history.position(txid));
                prop_assert!(read(&fixture.output()) == history.states[txid as usize].file());
                prop_assert_eq!(fixture.files(), ["restored.db"]);
            }
            Ok(other) => prop_assert!(false, "{other:?}"),
            Err(error) => {
                prop_assert!(matches!(error, RestoreError::NoChain { .. }), "{error}");
                prop_assert_eq!(fixture.files(), [""; 0]);
            }
        }
    }
}
