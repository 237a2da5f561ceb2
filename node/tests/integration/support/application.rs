//! An SQLite application for tests. Each commit is a function of its number, so the expected content after commit N can
//! be computed, and compared with a restored copy row by row.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rusqlite::{Connection, OpenFlags, params};

use super::{alone, wait_for};

/// The number of rows in the table `kv`. Every commit updates some of them.
pub const ROWS: i64 = 400;
/// How many rows the table `journal` keeps. Older ones are deleted, so that pages are freed and reused.
const JOURNAL_ROWS: i64 = 40;
/// An application that writes until it is killed pauses after this many commits. Otherwise, a few tests would take the
/// cores from all others.
const BURST: i64 = 10;
const BETWEEN_BURSTS: Duration = Duration::from_millis(100);

/// The content of the application's database: `kv` and `journal`, each by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    pub commits: i64,
    pub kv: BTreeMap<i64, (i64, String)>,
    pub journal: BTreeMap<i64, Vec<u8>>,
}

fn mix(seed: u64, commit: i64) -> u64 {
    let mut x = seed ^ (commit as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    x ^ (x >> 31)
}

fn touched(seed: u64, commit: i64) -> impl Iterator<Item = i64> {
    let count = if commit % 100 == 0 { 150 } else { 1 + mix(seed, commit) % 4 };
    (0..count).map(move |i| (mix(seed + i, commit) % ROWS as u64) as i64)
}

fn value(seed: u64, commit: i64, id: i64) -> String {
    let word = format!("{:016x}", mix(seed ^ id as u64, commit));
    word.repeat(1 + (mix(id as u64, commit) % 6) as usize)
}

fn journal_entry(seed: u64, commit: i64) -> Option<Vec<u8>> {
    let draw = mix(!seed, commit);
    draw.is_multiple_of(5).then(|| {
        let byte = (draw >> 8) as u8;
        vec![byte; 100 + (draw >> 16) as usize % 20_000]
    })
}

impl Contents {
    /// The expected content after `commits` commits.
    pub fn after(seed: u64, commits: i64) -> Self {
        let mut contents = Self { commits, ..Self::default() };
        for id in 0..ROWS {
            contents.kv.insert(id, (0, String::new()));
        }
        for commit in 1..=commits {
            for id in touched(seed, commit) {
                contents.kv.insert(id, (commit, value(seed, commit, id)));
            }
            if let Some(entry) = journal_entry(seed, commit) {
                contents.journal.insert(commit, entry);
                while contents.journal.len() as i64 > JOURNAL_ROWS {
                    contents.journal.pop_first();
                }
            }
        }
        contents
    }

    /// The content of the database at `path`.
    pub fn read(path: &Path) -> rusqlite::Result<Self> {
        let db = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
        db.busy_timeout(Duration::from_secs(10))?;
        let transaction = db.unchecked_transaction()?;
        let check: String = db.query_row("PRAGMA integrity_check", [], |row| row.get(0))?;
        assert_eq!(check, "ok", "{}", path.display());
        let commits = commits(&db)?;
        let kv = db
            .prepare("SELECT id, n, value FROM kv")?
            .query_map([], |row| Ok((row.get(0)?, (row.get(1)?, row.get(2)?))))?
            .collect::<rusqlite::Result<_>>()?;
        let journal = db
            .prepare("SELECT id, entry FROM journal")?
            .query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?
            .collect::<rusqlite::Result<_>>()?;
        drop(transaction);
        Ok(Self { commits, kv, journal })
    }

    /// Compares all rows, and names the first difference.
    pub fn assert_equals(&self, expected: &Self, what: &str) {
        assert_eq!(self.commits, expected.commits, "{what}: number of commits");
        for (id, row) in &expected.kv {
            assert_eq!(self.kv.get(id), Some(row), "{what}: kv row {id} at commit {}", self.commits);
        }
        assert_eq!(self.kv.len(), expected.kv.len(), "{what}: rows of kv");
        assert!(self.journal == expected.journal, "{what}: journal differs at commit {}", self.commits);
    }
}

fn commits(db: &Connection) -> rusqlite::Result<i64> {
    db.query_row("SELECT commits FROM progress", [], |row| row.get(0))
}

/// The number of commits in the database at `path`.
pub fn read_commits(path: &Path) -> i64 {
    let db = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE).unwrap();
    db.busy_timeout(Duration::from_secs(10)).unwrap();
    commits(&db).unwrap()
}

/// Creates the application's database.
pub fn create(path: &Path) {
    let db = Connection::open(path).unwrap();
    db.execute_batch(
        "PRAGMA journal_mode=WAL;
         BEGIN;
         CREATE TABLE progress (commits INTEGER);
         INSERT INTO progress VALUES (0);
         CREATE TABLE kv (id INTEGER PRIMARY KEY, n INTEGER, value TEXT);
         CREATE TABLE journal (id INTEGER PRIMARY KEY, entry BLOB);",
    )
    .unwrap();
    for id in 0..ROWS {
        db.execute("INSERT INTO kv VALUES (?1, 0, '')", [id]).unwrap();
    }
    db.execute_batch("COMMIT").unwrap();
}

/// Makes `count` more commits, or continues until it is killed if `None`. Each is synced, as in a critical application.
pub fn write(path: &Path, seed: u64, count: Option<i64>) {
    let mut db = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE).unwrap();
    db.busy_timeout(Duration::from_secs(10)).unwrap();
    db.execute_batch("PRAGMA synchronous=FULL").unwrap();
    let mut commit = commits(&db).unwrap();
    let end = count.map_or(i64::MAX, |count| commit + count);
    while commit < end {
        commit += 1;
        let transaction = db.transaction().unwrap();
        for id in touched(seed, commit) {
            let row = params![commit, value(seed, commit, id), id];
            transaction.prepare_cached("UPDATE kv SET n = ?1, value = ?2 WHERE id = ?3").unwrap().execute(row).unwrap();
        }
        if let Some(entry) = journal_entry(seed, commit) {
            transaction.execute("INSERT INTO journal VALUES (?1, ?2)", params![commit, entry]).unwrap();
            let keep = "DELETE FROM journal WHERE id NOT IN (SELECT id FROM journal ORDER BY id DESC LIMIT ?1)";
            transaction.execute(keep, [JOURNAL_ROWS]).unwrap();
        }
        transaction.execute("UPDATE progress SET commits = ?1", [commit]).unwrap();
        transaction.commit().unwrap();
        if count.is_none() && commit % BURST == 0 {
            std::thread::sleep(BETWEEN_BURSTS);
        }
    }
}

const PATH: &str = "SEAWALL_TEST_APPLICATION_PATH";
const SEED: &str = "SEAWALL_TEST_APPLICATION_SEED";
const COMMITS: &str = "SEAWALL_TEST_APPLICATION_COMMITS";

/// The arguments that make this program the application, together with [`environment`].
pub fn arguments() -> Vec<String> {
    let mut arguments = alone(module_path!(), "process").to_vec();
    arguments.push("--ignored".to_owned());
    arguments
}

/// The environment with the database, the seed, and the number of commits. Without a number, it writes until it is
/// killed.
pub fn environment(path: &Path, seed: u64, commits: Option<i64>) -> Vec<(&'static str, String)> {
    let mut variables = vec![(PATH, path.to_str().unwrap().to_owned()), (SEED, seed.to_string())];
    variables.extend(commits.map(|commits| (COMMITS, commits.to_string())));
    variables
}

/// Starts the application as a separate process, and waits for its first commit. The process is this program, told to
/// run only [`process`].
pub fn spawn(path: &Path, seed: u64) -> Child {
    let commits = || Contents::read(path).map_or(0, |contents| contents.commits);
    let before = commits();
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(arguments())
        .envs(environment(path, seed, None))
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    wait_for("the application commits", Duration::from_secs(60), || {
        assert!(child.try_wait().unwrap().is_none(), "the application ended");
        commits() > before
    });
    child
}

#[test]
#[ignore = "the application that other tests start as a separate process"]
fn process() {
    if let (Ok(path), Ok(seed)) = (std::env::var(PATH), std::env::var(SEED)) {
        if !Path::new(&path).exists() {
            create(Path::new(&path));
        }
        write(
            Path::new(&path),
            seed.parse().unwrap(),
            std::env::var(COMMITS).ok().map(|commits| commits.parse().unwrap()),
        );
    }
}
