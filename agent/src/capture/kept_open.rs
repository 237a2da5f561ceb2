//! Keeps a database open, so that the application's connections are never the last to close it.
//!
//! SQLite itself opens the database at the beginning, and closes it at the end. In between, there is no connection, only
//! the two locks that an idle one has. A connection would lose them whenever the agent closes a descriptor.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::{Connection, OpenFlags};
use seawall_host::shared_file::{SharedFile, with_sqlite};

use super::database::{DatabaseFile, SHARED_LOCKS};
use super::error::OpenError;
use super::paths::{Paths, resolve};
use crate::wal::WalIndex;

/// How long SQLite waits for a connection that is closing the database.
const BUSY_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a database cannot be kept open, or closed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeepError {
    #[error("Seawall has to run as the file's owner, or as root, and must be able to write to it")]
    Foreign,
    #[error("it is locked")]
    Locked,
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A database that is open. If this is dropped without [`KeptOpen::close`], the WAL stays, as after a crash.
#[derive(Debug)]
pub(crate) struct KeptOpen {
    paths: Paths,
    database: DatabaseFile,
    wal: SharedFile,
    index: WalIndex,
}

impl KeptOpen {
    /// Opens the database at `path`, which has to be in WAL mode. No symbolic link below `root` is followed.
    pub(crate) fn open(root: Option<&Path>, path: &Path) -> Result<Self, KeepError> {
        let paths = Paths::new(&resolve(root, path)?);
        let database = DatabaseFile::of(SharedFile::open_writable(&paths.database), &paths.database)?;
        database.check_wal_mode(&paths.database)?;
        // Otherwise, SQLite would create files that lock the application out.
        if !database.file().is_writable() || !database.file().is_own()? {
            return Err(KeepError::Foreign);
        }
        with_sqlite(|| {
            let _connection = connect(&paths.database)?;
            let (wal, index) = (SharedFile::open(&paths.wal)?, WalIndex::open(&paths.index)?);
            if !database.file().lock_all_shared(SHARED_LOCKS)? || !index.keep_in_use()? {
                return Err(KeepError::Locked);
            }
            Ok(Self { paths, database, wal, index })
        })
    }

    /// Where the database was opened.
    pub(crate) fn path(&self) -> PathBuf {
        self.paths.database.clone()
    }

    /// Whether the database and its WAL are still where they were opened.
    pub(crate) fn is_in_place(&self) -> bool {
        let files = [(self.database.file(), &self.paths.database), (&self.wal, &self.paths.wal)];
        files.iter().all(|(file, path)| file.is_at(path).unwrap_or(false))
    }

    /// Closes the database. If nobody else has it open, that leaves one complete file.
    pub(crate) fn close(self) -> Result<(), KeepError> {
        if !self.database.file().is_at(&self.paths.database)? {
            return Ok(self.clear_the_path()?);
        }
        with_sqlite(|| {
            let connection = connect(&self.paths.database)?;
            drop(self);
            Ok(connection.close().map_err(|(_, error)| error)?)
        })
    }

    /// The database was renamed, replaced or deleted. Its WAL follows it: SQLite would apply that to whatever file is at
    /// the path next.
    fn clear_the_path(self) -> io::Result<()> {
        if self.index.is_in_use()? {
            return Ok(());
        }
        let moved = self.database.file().path()?.map(|path| Paths::new(&path).wal);
        self.wal.take_away(&self.paths.wal, moved.as_deref())?;
        self.index.delete(&self.paths.index)
    }
}

/// A connection that has the WAL open. Only inside [`with_sqlite`].
fn connect(path: &Path) -> rusqlite::Result<Connection> {
    let connection =
        Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NOFOLLOW)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    // This reads the first page, but not the schema.
    connection.query_row("PRAGMA schema_version", [], |_| Ok(()))?;
    Ok(connection)
}
