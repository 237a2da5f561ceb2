//! Why capture fails, or has to start over.

use std::path::{Path, PathBuf};

use seawall_proto::position::{PageNumber, PageSize};
use seawall_proto::segment::EncodeError;
use seawall_proto::state::MisfitError;

use crate::wal::InvalidHeader;

/// Why a database can't be captured as it is. Worth trying again later.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Nothing is at the path.
    #[error("no database file at {}", path.display())]
    Missing {
        /// The path.
        path: PathBuf,
    },
    /// SQLite creates the file first, and writes to it with the first transaction.
    #[error("{} is empty: nothing has been written to the database yet", path.display())]
    Empty {
        /// The path.
        path: PathBuf,
    },
    /// Not a file that SQLite wrote.
    #[error("{} is not an SQLite database: {reason}", path.display())]
    NotDatabase {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// There is no WAL to capture from.
    #[error("{} is not in WAL mode: run `PRAGMA journal_mode=WAL` on it", path.display())]
    NotWal {
        /// The database.
        path: PathBuf,
    },
    /// There is no WAL to capture from, and the agent does not change that.
    #[error("{} is not in WAL mode, and Seawall does not turn it on: {reason}", path.display())]
    LeftWithoutWal {
        /// The database.
        path: PathBuf,
        /// Why.
        reason: NoSwitch,
    },
    /// The file is shorter than its header says.
    #[error("{} is incomplete: {found} of {expected} pages. Is it still being copied?", path.display())]
    Incomplete {
        /// The database.
        path: PathBuf,
        /// Pages in the file.
        found: u32,
        /// Pages by its header.
        expected: u32,
    },
    /// It is too large for what is in it.
    #[error(
        "{} should have {pages} pages, but takes only {disk_bytes} bytes on disk: if it is a copy with holes, copy it \
         again with `cp --sparse=never`",
        path.display()
    )]
    Sparse {
        /// The database or its WAL.
        path: PathBuf,
        /// Its pages, or the frames of the WAL.
        pages: u32,
        /// What it takes on disk.
        disk_bytes: u64,
    },
    /// An application uses the database, but not the WAL next to it.
    #[error(
        "an application has {} open, but not through the -wal and -shm files next to it. Does it open the file by \
         another name (a hard link, a container that mounts only the file), or use `PRAGMA locking_mode=EXCLUSIVE`? \
         Mount the whole directory, or configure the path that the application uses",
        path.display()
    )]
    OtherWal {
        /// The database.
        path: PathBuf,
    },
    /// A file that is in use was deleted, and another took its place.
    #[error(
        "{} was deleted while an application was using it, and another application has created a new one: restart \
         both, or they will damage the database",
        path.display()
    )]
    TwoWals {
        /// The file.
        path: PathBuf,
    },
    /// The operating system's error.
    #[error("cannot read {}: {cause}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// Why.
        cause: std::io::Error,
    },
}

/// Why the agent does not turn WAL mode on, and what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoSwitch {
    /// The file has been in WAL mode since the agent started.
    #[error(
        "something has turned it off again. Remove `journal_mode` from the application's settings, or set it to WAL. \
         Then restart Seawall, or run `PRAGMA journal_mode=WAL` on the file"
    )]
    TurnedOff,
    /// Connections in WAL mode share memory, which those on different machines cannot.
    #[error(
        "its file system is {0}, and WAL mode damages a database that several machines use. Move it to a local disk. \
         If only this machine uses it, run `PRAGMA journal_mode=WAL` on it"
    )]
    Network(&'static str),
    /// Each name would have a WAL of its own.
    #[error(
        "it has several hard links, and WAL mode damages a database that is used by several names. If only this name \
         is used, run `PRAGMA journal_mode=WAL` on it"
    )]
    HardLinks,
    /// The agent may only read it.
    #[error("it may not write to the file. Run `PRAGMA journal_mode=WAL` on it, as the application's user")]
    ReadOnly,
}

impl OpenError {
    /// The operating system's error for the file at `path`.
    pub(super) fn io(path: &Path, cause: std::io::Error) -> Self {
        Self::Io { path: path.to_owned(), cause }
    }
}

/// Why capture can't continue where it stopped: the database has to be compared again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Discontinuity {
    /// The WAL restarted, shrank or was replaced before it was captured.
    #[error("the WAL restarted before it was captured (does an application use `PRAGMA locking_mode=EXCLUSIVE`?)")]
    LostGuard,
    /// The chain of frames breaks before the last one that SQLite calls committed: SQLite before 3.51 can leave such
    /// frames behind after a cache spill and `ROLLBACK TO`.
    #[error(
        "the WAL's frame {frame} is not valid although SQLite calls it committed (the savepoint defect of old SQLite versions?)"
    )]
    ShortChain {
        /// The first frame that does not fit.
        frame: u32,
    },
    /// A transaction is impossible for this database: a page that it adds is not among its frames.
    #[error("a transaction in the WAL is not valid: {0}")]
    Misfit(#[from] MisfitError),
    /// SQLite's size of the database differs from that of the frames.
    #[error("SQLite says the database has {expected} pages, the WAL's frames say {found}")]
    SizeMismatch {
        /// SQLite's.
        expected: u32,
        /// The frames'.
        found: u32,
    },
    /// Another file is at the database's path.
    #[error("the database file was replaced by another")]
    DatabaseReplaced,
    /// The file changed, but not because captured frames were checkpointed.
    #[error("it has changed, but its WAL was gone before it could be read")]
    Rewritten,
    /// The file changed while the WAL had commits that were not in it, but no checkpoint ran.
    #[error(
        "something other than SQLite wrote to the database file while it was in use: check it with \
         `PRAGMA integrity_check`"
    )]
    Overwritten,
    /// The WAL has a header that SQLite can't have read.
    #[error(transparent)]
    WalHeader(#[from] InvalidHeader),
    /// The WAL's frames have another size than the database's pages.
    #[error("the WAL's pages have {} bytes, the database's {}", found.bytes(), expected.bytes())]
    PageSize {
        /// The database's.
        expected: PageSize,
        /// The WAL's.
        found: PageSize,
    },
    /// The WAL exceeded its limit while a transaction from it was being shipped.
    #[error("the WAL reached its limit before a large transaction was shipped")]
    TooLong,
    /// A page differs from what was shipped: something bypassed the WAL.
    #[error("page {} differs from what was captured: something changed the database file without its WAL", .0.0)]
    PageDiffers(PageNumber),
}

impl Discontinuity {
    /// A short name for counters.
    pub const fn reason(&self) -> &'static str {
        match self {
            Self::LostGuard => "lost-guard",
            Self::ShortChain { .. } => "short-chain",
            Self::Misfit(_) => "misfit",
            Self::SizeMismatch { .. } => "size-mismatch",
            Self::DatabaseReplaced => "database-replaced",
            Self::Rewritten => "rewritten",
            Self::Overwritten => "overwritten",
            Self::WalHeader(_) => "wal-header",
            Self::PageSize { .. } => "page-size",
            Self::TooLong => "wal-limit",
            Self::PageDiffers(_) => "page-differs",
        }
    }
}

/// Why a step of capture failed.
#[derive(Debug, thiserror::Error)]
pub enum CaptureError {
    /// The files are changing right now; nothing was done. Try again in 0.1 to 1 ms.
    #[error("the database is being opened and closed all the time")]
    Busy,
    /// Reattach and compare.
    #[error(transparent)]
    Discontinuity(#[from] Discontinuity),
    /// The database can't be read. This capture is finished.
    #[error(transparent)]
    Unusable(OpenError),
    /// The database has lost pages that a comparison had shipped. This capture is finished, and so is the transaction.
    #[error("the database shrank while it was being shipped")]
    Shrank,
    /// A transaction that was to repeat a known state has another content. This capture is finished, and so is that.
    #[error("the restored database changed while it was being shipped")]
    Changed,
    /// The encoder refused what was captured. This capture is finished.
    #[error("cannot encode the captured transactions: {0}")]
    Encode(#[from] EncodeError),
}

impl From<OpenError> for CaptureError {
    fn from(error: OpenError) -> Self {
        Self::Unusable(error)
    }
}
