//! A database file that others read while it changes: SQLite writes the pages, in its own transactions.
//!
//! Errors of the kind `InvalidData` mean that SQLite cannot bring this file to the source's state, so that a new file
//! must replace it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use rusqlite::{Connection, ErrorCode, OpenFlags, params};
use seawall_host::task;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, PageSize};

use super::super::apply::PageFile;
use super::first_page::{FirstPage, is_incremental, schema_cookie};

/// Bytes of pages to collect before passing them to SQLite.
const GATHERED_BYTES: usize = 16 << 20;
/// Run a checkpoint after this many pages.
const CHECKPOINT_PAGES: usize = 1000;
/// When the WAL has this many bytes, a checkpoint waits for readers, so that the WAL can restart. A longer file is then
/// truncated.
const LONG_WAL_BYTES: u32 = 64 << 20;
/// How long such a checkpoint waits for readers.
const READERS_WAIT: Duration = Duration::from_millis(250);
/// How long to wait for locks that others hold.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// What was found in a database file.
pub(super) struct Found {
    /// The hash of each page from 1 on; 0 for the lock page.
    pub(super) hashes: Vec<Checksum>,
    pub(super) first_page: Vec<u8>,
    pub(super) page_size: PageSize,
}

/// The connection, and what it has seen.
struct Database {
    path: PathBuf,
    connection: Connection,
    /// `PRAGMA data_version`: it changes when another connection has written.
    version: i64,
    written_since_checkpoint: usize,
}

/// The file, and the pages that are not in it yet.
pub(super) struct CopyFile {
    database: Arc<Mutex<Option<Database>>>,
    page_size: PageSize,
    /// The database's size in pages, before and after the current transaction.
    page_counts: (u32, u32),
    gathered: BTreeMap<u32, Bytes>,
    gathered_bytes: usize,
    /// While the whole database is replaced: the hashes of the pages in the file, so that equal ones are not written
    /// again.
    held: Option<Vec<Checksum>>,
    schema_cookie: u32,
    first_page: Option<FirstPage>,
}

impl CopyFile {
    /// Opens the database at `path` and reads all of it.
    pub(super) async fn open(path: &Path) -> io::Result<(Self, Found)> {
        let path = path.to_owned();
        let opened = task::blocking(move || Database::open(&path).map_err(|error| within(&path, &error))).await;
        let (database, found) = opened.map_err(io::Error::other)??;
        let page_count = found.hashes.len() as u32;
        let file = Self {
            database: Arc::new(Mutex::new(Some(database))),
            page_size: found.page_size,
            page_counts: (page_count, page_count),
            gathered: BTreeMap::new(),
            gathered_bytes: 0,
            held: None,
            schema_cookie: schema_cookie(&found.first_page),
            first_page: None,
        };
        Ok((file, found))
    }

    /// What the source's first page has and the copy's does not.
    pub(super) fn first_page(&self) -> Option<FirstPage> {
        self.first_page
    }

    /// Sets what the source's first page had when the copy was made.
    pub(super) fn set_first_page(&mut self, first_page: FirstPage) {
        self.first_page = Some(first_page);
    }

    /// Replaces the whole database with the next commit. `held` are the hashes of the pages in the file, as far as they
    /// are known.
    pub(super) fn replace(&mut self, held: Vec<Checksum>) {
        self.gathered.clear();
        self.gathered_bytes = 0;
        self.held = Some(held);
    }

    /// Whether the whole database is being replaced.
    pub(super) fn is_replaced(&self) -> bool {
        self.held.is_some()
    }

    /// Commits the pages, so that readers see them.
    pub(super) async fn commit(&mut self) -> io::Result<()> {
        self.flush().await?;
        let (first, page_counts) = (self.gathered.remove(&1), self.page_counts);
        self.gathered_bytes = 0;
        self.run(move |database| database.commit(first.as_deref(), page_counts)).await?;
        self.page_counts.0 = page_counts.1;
        self.held = None;
        if let Some(FirstPage { header, ahead }) = self.first_page {
            self.schema_cookie = schema_cookie(&header).wrapping_add(ahead);
        }
        Ok(())
    }

    /// Fails if another program has written to the file.
    pub(super) async fn check(&self) -> io::Result<()> {
        self.run(|database| database.check()).await
    }

    /// Closes the connection, and discards what was not committed.
    pub(super) async fn close(&self) {
        let database = Arc::clone(&self.database);
        let _ = task::blocking(move || drop(database.lock().take())).await;
    }

    /// Passes the collected pages to SQLite, except the first page, which follows with the commit.
    async fn flush(&mut self) -> io::Result<()> {
        let pages = self.gathered.split_off(&2);
        self.gathered_bytes = self.gathered.values().map(Bytes::len).sum();
        // An intermediate state may have more pages than those before and after it.
        self.page_counts.0 = pages.last_key_value().map_or(0, |(last, _)| *last).max(self.page_counts.0);
        self.run(move |database| database.put(&pages)).await
    }

    async fn run(&self, job: impl FnOnce(&mut Database) -> Result<(), CopyError> + Send + 'static) -> io::Result<()> {
        let database = Arc::clone(&self.database);
        let job = move || match &mut *database.lock() {
            Some(database) => job(database).map_err(|error| within(&database.path, &error)),
            None => Err(io::Error::other("the copy is closed")),
        };
        task::blocking(job).await.map_err(io::Error::other)?
    }
}

impl PageFile for CopyFile {
    async fn clear(&mut self, page_size: PageSize) -> io::Result<()> {
        let (old, new) = (self.page_size.bytes(), page_size.bytes());
        if old == new {
            return Ok(());
        }
        let cause = format!("the database now has pages of {new} bytes, but the copy has pages of {old}");
        Err(io::Error::new(io::ErrorKind::InvalidData, cause))
    }

    async fn put(&mut self, page: PageNumber, bytes: &[u8]) -> io::Result<()> {
        let mut copy = None;
        if page.0 == 1 {
            // Connections that have read the old schema must notice that it changed.
            let ahead = match (&self.held, self.first_page) {
                (None, Some(first_page)) => first_page.ahead,
                _ => self.schema_cookie.wrapping_add(1).wrapping_sub(schema_cookie(bytes)),
            };
            self.first_page = FirstPage::of(bytes, ahead);
            copy = self.first_page.map(|first_page| Bytes::from(first_page.to_copy(bytes)));
        } else if let Some(held) = self.held.as_mut().and_then(|held| held.get_mut(page.0 as usize - 1)) {
            let hash = Checksum::of_page(page, bytes);
            if std::mem::replace(held, hash) == hash {
                return Ok(());
            }
        }
        // A copy, so that the page does not keep the whole frame in memory from which it was decompressed.
        let copy = copy.unwrap_or_else(|| Bytes::copy_from_slice(bytes));
        if self.gathered.insert(page.0, copy).is_none() {
            self.gathered_bytes += bytes.len();
        }
        if self.gathered_bytes >= GATHERED_BYTES { self.flush().await } else { Ok(()) }
    }

    fn truncate(&mut self, page_count: u32) {
        self.page_counts.1 = page_count;
        let dropped = self.gathered.split_off(&page_count.saturating_add(1));
        self.gathered_bytes -= dropped.values().map(Bytes::len).sum::<usize>();
        if let Some(held) = &mut self.held {
            held.truncate(page_count as usize);
        }
    }
}

/// Why a copy could not be read or written.
#[derive(Debug, thiserror::Error)]
enum CopyError {
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    #[error("another program has written to it, but the copy is only for reading")]
    Changed,
    #[error("it has pages of {0} bytes")]
    PageSize(u32),
}

fn within(path: &Path, error: &CopyError) -> io::Error {
    let is_damaged = |error: &rusqlite::Error| {
        matches!(error.sqlite_error_code(), Some(ErrorCode::NotADatabase | ErrorCode::DatabaseCorrupt))
    };
    let kind = match error {
        CopyError::Sqlite(error) if is_damaged(error) => io::ErrorKind::InvalidData,
        CopyError::PageSize(_) => io::ErrorKind::InvalidData,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, format!("{}: {error}", path.display()))
}

impl Database {
    fn open(path: &Path) -> Result<(Self, Found), CopyError> {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags)?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        connection.query_row("PRAGMA journal_mode = WAL", [], |_| Ok(()))?;
        connection.execute_batch("PRAGMA synchronous = NORMAL")?;
        connection.query_row("PRAGMA wal_autocheckpoint = 0", [], |_| Ok(()))?;
        connection.query_row(&format!("PRAGMA journal_size_limit = {LONG_WAL_BYTES}"), [], |_| Ok(()))?;
        // As `FirstPage` has it.
        if connection.query_row("PRAGMA freelist_count", [], |row| row.get::<_, i64>(0))? > 0 {
            stop_vacuuming(&connection)?;
        }
        let transaction = connection.unchecked_transaction()?;
        let found = read(&transaction)?;
        let version = version(&transaction)?;
        drop(transaction);
        Ok((Self { path: path.to_owned(), connection, version, written_since_checkpoint: 0 }, found))
    }

    fn check(&self) -> Result<(), CopyError> {
        if version(&self.connection)? == self.version { Ok(()) } else { Err(CopyError::Changed) }
    }

    /// Writes pages in the open transaction, or begins one.
    fn put(&mut self, pages: &BTreeMap<u32, Bytes>) -> Result<(), CopyError> {
        if self.connection.is_autocommit() {
            self.connection.execute_batch("BEGIN IMMEDIATE")?;
            self.check()?;
        }
        let mut put = self.connection.prepare_cached("INSERT INTO sqlite_dbpage (pgno, data) VALUES (?1, ?2)")?;
        for (page, bytes) in pages {
            put.execute(params![page, &bytes[..]])?;
        }
        self.written_since_checkpoint += pages.len();
        Ok(())
    }

    /// Writes the first page, if it changed, truncates the database if it got smaller, and commits.
    fn commit(&mut self, first: Option<&[u8]>, (before, after): (u32, u32)) -> Result<(), CopyError> {
        // SQLite has read the setting when the transaction began.
        if first.is_some_and(is_incremental) {
            stop_vacuuming(&self.connection)?;
        }
        // A row without data truncates the database from that page on. It is all one statement, because a second one
        // would read the new schema through SQLite's cache of the old pages.
        let end = "INSERT INTO sqlite_dbpage (pgno, data)
                   SELECT 1, ?1 WHERE ?1 IS NOT NULL UNION ALL SELECT ?2, NULL WHERE ?2 IS NOT NULL";
        let cut = (after < before).then_some(after + 1);
        self.connection.prepare_cached(end)?.execute(params![first, cut])?;
        // `shrink_memory` drops that cache.
        self.connection.execute_batch("COMMIT; PRAGMA shrink_memory")?;
        if self.written_since_checkpoint >= CHECKPOINT_PAGES {
            self.written_since_checkpoint = 0;
            self.checkpoint()?;
        }
        Ok(())
    }

    /// Runs a checkpoint, as far as readers allow it.
    fn checkpoint(&self) -> Result<(), CopyError> {
        let run = |mode: &str| {
            self.connection.query_row(&format!("PRAGMA wal_checkpoint({mode})"), [], |row| row.get::<_, i64>(1))
        };
        let page_size: i64 = self.connection.query_row("PRAGMA page_size", [], |row| row.get(0))?;
        if run("PASSIVE")? * page_size > i64::from(LONG_WAL_BYTES) {
            // Otherwise, overlapping readers would never let the WAL restart.
            self.connection.busy_timeout(READERS_WAIT)?;
            let restarted = run("RESTART");
            self.connection.busy_timeout(BUSY_TIMEOUT)?;
            restarted?;
        }
        Ok(())
    }
}

/// Keeps SQLite from moving pages of the copy with each commit.
fn stop_vacuuming(connection: &Connection) -> rusqlite::Result<()> {
    const FULL: i64 = 1;
    if connection.query_row("PRAGMA auto_vacuum", [], |row| row.get::<_, i64>(0))? == FULL {
        connection.execute_batch("PRAGMA auto_vacuum = INCREMENTAL")?;
    }
    Ok(())
}

fn version(connection: &Connection) -> rusqlite::Result<i64> {
    connection.query_row("PRAGMA data_version", [], |row| row.get(0))
}

/// Reads every page.
fn read(connection: &Connection) -> Result<Found, CopyError> {
    let page_size: u32 = connection.query_row("PRAGMA page_size", [], |row| row.get(0))?;
    let page_size = PageSize::new(page_size).map_err(|_| CopyError::PageSize(page_size))?;
    let mut found = Found { hashes: Vec::new(), first_page: Vec::new(), page_size };
    let mut statement = connection.prepare("SELECT pgno, data FROM sqlite_dbpage")?;
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        let page = PageNumber(row.get(0)?);
        let bytes = row.get_ref(1)?.as_blob().map_err(rusqlite::Error::from)?;
        if page.0 == 1 {
            found.first_page = bytes.to_vec();
        }
        found.hashes.push(if page == page_size.lock_page() { Checksum::EMPTY } else { Checksum::of_page(page, bytes) });
    }
    Ok(found)
}
