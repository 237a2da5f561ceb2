//! A model of the shipped data, and applications whose databases are captured.

pub mod fake;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use seawall_agent::ClusterClock;
use seawall_agent::capture::{Base, Capture, CaptureError, Look, Progress, Resumption, Resync, Sink};
use seawall_host::time::{Instant, UnixMillis};
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, PageSize};
use seawall_proto::segment::EncodeError;
use seawall_proto::state::PageVector;
use seawall_proto::v1::WalPosition;

/// A database that is rebuilt from captured commits, one by one.
#[derive(Clone)]
pub struct Model {
    pub page_size: PageSize,
    pub pages: Vec<Option<Vec<u8>>>,
    open: Vec<(PageNumber, Vec<u8>)>,
    expected: u32,
    pub commits: u64,
    pub shipped_pages: u64,
    pub last_time: UnixMillis,
    pub checksum: Checksum,
}

impl Model {
    pub fn new(page_size: PageSize) -> Self {
        Self {
            page_size,
            pages: Vec::new(),
            open: Vec::new(),
            expected: 0,
            commits: 0,
            shipped_pages: 0,
            last_time: UnixMillis(i64::MIN),
            checksum: Checksum::EMPTY,
        }
    }

    pub fn vector(&self) -> PageVector {
        let hash = |(index, page): (usize, &Option<Vec<u8>>)| {
            page.as_ref().map_or(Checksum::EMPTY, |bytes| Checksum::of_page(PageNumber(index as u32 + 1), bytes))
        };
        PageVector::from_records(self.page_size, self.pages.iter().enumerate().map(hash).collect())
    }

    /// The database as a single file.
    pub fn file(&self) -> Vec<u8> {
        self.pages.iter().flat_map(|page| page.clone().unwrap()).collect()
    }

    /// Drops an unfinished transaction, like a cluster whose agent has disconnected.
    pub fn abandon(&mut self) {
        self.open.clear();
        self.expected = 0;
    }

    pub fn between_transactions(&self) -> bool {
        self.open.is_empty() && self.expected == 0
    }
}

impl Sink for Model {
    fn begin(&mut self, transactions: u32) -> Result<(), EncodeError> {
        assert!(self.between_transactions(), "a group began inside another");
        self.expected = transactions;
        Ok(())
    }

    fn page(&mut self, page: PageNumber, bytes: &[u8]) -> Result<(), EncodeError> {
        assert!(self.expected > 0, "a page outside of any group");
        assert_ne!(page, self.page_size.lock_page());
        self.shipped_pages += 1;
        self.open.push((page, bytes.to_vec()));
        Ok(())
    }

    fn commit(&mut self, page_count: u32, time: UnixMillis, checksum_after: Checksum) -> Result<(), EncodeError> {
        let before = self.pages.len();
        self.pages.resize(before.max(page_count as usize), None);
        for (page, bytes) in self.open.drain(..) {
            assert!(page.0 <= page_count, "page {} beyond the commit's size {page_count}", page.0);
            self.pages[page.0 as usize - 1] = Some(bytes);
        }
        self.pages.truncate(page_count as usize);
        self.commits += 1;
        self.expected -= 1;
        assert!(time >= self.last_time, "commit times went back");
        self.last_time = time;
        self.checksum = checksum_after;
        if self.commits.is_multiple_of(16) || self.expected == 0 {
            assert_eq!(self.vector().sum(), checksum_after, "the checksum is not that of the pages");
        }
        Ok(())
    }

    fn end(&mut self, _wal: Option<WalPosition>) -> Result<(), EncodeError> {
        assert_eq!(self.expected, 0, "the group ended early");
        Ok(())
    }
}

/// A capture that ships to a model.
pub struct Follower {
    pub path: PathBuf,
    pub capture: Capture,
    pub model: Model,
    /// The WAL position of the model's state.
    pub position: Option<WalPosition>,
    pub discontinuities: Vec<&'static str>,
    pub resyncs: u32,
    pub comparisons: u32,
    pub restarts: u32,
    salts: (u32, u32),
}

/// A clock that has just been set.
pub fn clock() -> Arc<ClusterClock> {
    Arc::new(ClusterClock::at(UnixMillis::now()))
}

/// Repeats an operation while it is busy, for at most ten seconds. It pauses in between, because files that were opened
/// stay open in this process.
pub fn patiently<T>(mut attempt: impl FnMut() -> Result<T, CaptureError>) -> Result<T, CaptureError> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(CaptureError::Busy) if start.elapsed() < Duration::from_secs(10) => {
                std::thread::sleep(Duration::from_millis(1));
            }
            outcome => return outcome,
        }
    }
}

impl Follower {
    /// Starts without any shipped data.
    pub fn start(path: &Path) -> Self {
        let capture = Capture::open(path, clock()).unwrap();
        let model = Model::new(capture.page_size());
        let mut follower = Self {
            path: path.to_owned(),
            capture,
            model,
            position: None,
            discontinuities: Vec::new(),
            resyncs: 0,
            comparisons: 0,
            restarts: 0,
            salts: (0, 0),
        };
        follower.begin_again();
        follower
    }

    /// Restarts the agent with the model's state. Returns whether it resumed without a resync.
    pub fn begin_again(&mut self) -> bool {
        self.model.abandon();
        self.capture = Capture::open(&self.path, clock()).unwrap();
        let resumed = (|| {
            patiently(|| self.capture.attach())?;
            self.capture.floor_commit_time(self.model.last_time);
            let resumed = match &self.position {
                Some(position) => self.capture.resume(position, &self.model.vector())? == Resumption::Continued,
                None => false,
            };
            if !resumed {
                self.resync()?;
            }
            Ok(resumed)
        })();
        match resumed {
            Ok(resumed) => resumed,
            Err(error) => {
                self.note(&error);
                self.begin_again()
            }
        }
    }

    fn note(&mut self, error: &CaptureError) {
        match error {
            CaptureError::Discontinuity(discontinuity) => {
                self.discontinuities.push(discontinuity.reason());
                self.position = None;
            }
            CaptureError::Shrank => self.position = None,
            other => panic!("{other}"),
        }
    }

    fn resync(&mut self) -> Result<(), CaptureError> {
        self.resyncs += 1;
        let same_size = self.model.page_size == self.capture.page_size();
        let base = if self.model.pages.is_empty() || !same_size {
            self.model = Model { commits: self.model.commits, ..Model::new(self.capture.page_size()) };
            Base::Nothing
        } else {
            Base::State(self.model.vector())
        };
        let mut resync = Resync::new(base, &self.capture);
        while patiently(|| resync.step(&mut self.capture, &mut self.model, 64 << 10))? == Progress::More {}
        self.position = self.capture.position();
        Ok(())
    }

    fn catch_up(&mut self) -> Result<bool, CaptureError> {
        if patiently(|| self.capture.look())? == Look::Nothing {
            return Ok(false);
        }
        while self.capture.advance(&mut self.model, 100_000)? == Progress::More {}
        self.capture.allow_restart()?;
        self.position = self.capture.position();
        if let Some(position) = &self.position
            && (position.salt1, position.salt2) != self.salts
        {
            self.salts = (position.salt1, position.salt2);
            self.restarts += 1;
        }
        Ok(true)
    }

    /// Captures everything that is committed. Returns whether there was anything new.
    pub fn cycle(&mut self) -> bool {
        let found = self.catch_up().and_then(|found| {
            self.capture.await_restart(Instant::now() + Duration::from_millis(2))?;
            Ok(found)
        });
        match found {
            Ok(found) => found,
            Err(error) => {
                self.note(&error);
                self.begin_again();
                true
            }
        }
    }

    /// Compares the model with what SQLite reads, byte for byte, while writers are locked out.
    pub fn compare(&mut self) {
        let connection = rusqlite::Connection::open(&self.path).unwrap();
        connection.busy_timeout(Duration::ZERO).unwrap();
        let start = Instant::now();
        while let Err(error) = connection.execute_batch("BEGIN IMMEDIATE") {
            assert!(start.elapsed() < Duration::from_secs(60), "{error}");
            // The application that holds the lock may be waiting for the agent.
            self.cycle();
        }
        while self.cycle() {}
        let source = pages(&connection);
        for (index, found) in self.model.pages.iter().enumerate() {
            let page = index as u32 + 1;
            if page != self.model.page_size.lock_page().0 {
                let same = found.is_some() && found.as_ref() == source.get(&page);
                assert!(same, "page {page} differs from the source after {} commits", self.model.commits);
            }
        }
        assert_eq!(self.model.pages.len() as u32, source.last_key_value().map_or(0, |(page, _)| *page));
        assert_eq!(self.model.vector().sum(), self.capture.vector().sum());
        self.comparisons += 1;
    }

    /// Captures until there is nothing new, and then compares.
    pub fn settle(&mut self) {
        while self.cycle() {}
        self.compare();
    }

    /// Captures until `done`, for at most ten seconds.
    pub fn cycle_until(&mut self, mut done: impl FnMut(&Self) -> bool) {
        let start = Instant::now();
        while !done(self) {
            assert!(start.elapsed() < Duration::from_secs(10), "timed out");
            self.cycle();
            std::thread::yield_now();
        }
    }
}

/// Whether there is a Python with SQLite, for applications in separate processes. If it is missing, tests are skipped,
/// but fail in CI.
pub fn has_python() -> bool {
    let found = Command::new("python3").args(["-c", "import sqlite3"]).status().is_ok_and(|status| status.success());
    if !found {
        assert!(std::env::var("CI").as_deref() != Ok("true"), "python3 with sqlite3 is needed");
        eprintln!("SKIPPED: python3 with sqlite3 is needed");
    }
    found
}

/// Starts a Python program with the system's SQLite, as an application in a separate process.
pub fn python(program: &str, arguments: &[&str]) -> Child {
    Command::new("python3")
        .arg("-c")
        .arg(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

/// The same, but waits for its end, and returns its output.
pub fn run_python(program: &str, arguments: &[&str]) -> String {
    let output = python(program, arguments).wait_with_output().unwrap();
    assert!(output.status.success(), "{program}");
    String::from_utf8(output.stdout).unwrap()
}

/// All pages of a database as SQLite reads them.
pub fn pages(connection: &rusqlite::Connection) -> BTreeMap<u32, Vec<u8>> {
    let mut statement = connection.prepare("SELECT pgno, data FROM sqlite_dbpage").unwrap();
    let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?))).unwrap();
    rows.map(Result::unwrap).collect()
}

/// Prepares this process for having both applications and captures.
pub fn world() {
    seawall_host::real::install();
    seawall_host::shared_file::keep_open();
}

/// A new database in WAL mode.
pub fn database(directory: &Path, page_size: u32) -> (PathBuf, rusqlite::Connection) {
    let path = directory.join("app.db");
    let connection = rusqlite::Connection::open(&path).unwrap();
    connection.busy_timeout(Duration::from_secs(10)).unwrap();
    connection
        .execute_batch(&format!(
            "PRAGMA page_size={page_size}; PRAGMA journal_mode=WAL;
             CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER, text TEXT);"
        ))
        .unwrap();
    (path, connection)
}

/// Inserts the rows `from..to`, each with `length` characters.
pub fn insert(connection: &rusqlite::Connection, from: u32, to: u32, length: u32) {
    connection
        .execute(
            "WITH RECURSIVE c(i) AS (SELECT ?1 UNION ALL SELECT i + 1 FROM c WHERE i + 1 < ?2)
             INSERT INTO t(id, n, text) SELECT i, i, hex(randomblob(?3 / 2)) FROM c",
            [from, to, length],
        )
        .unwrap();
}
