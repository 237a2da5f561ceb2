//! A database that is not in WAL mode yet.
//!
//! The mode is two bytes in the header, and the agent writes them itself. `PRAGMA journal_mode=WAL` would change the
//! same bytes, but keep the application out during several syncs, and create files that may have the wrong owner.

use std::io;
use std::ops::Range;
use std::path::Path;

use seawall_host::shared_file::SharedFile;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, PageSize};

use super::database::{DatabaseFile, HEADER_BYTES, LOCKS, VERSIONS, WAL_VERSION, check_memory, is_wal};
use super::error::{NoSwitch, OpenError};
use super::paths::{Paths, resolve};

/// The file change counter. A connection keeps the pages that it has read, and so the old mode, until this changes.
const CHANGES: Range<usize> = 24..28;
/// The value of that counter for which the size in the header is valid.
const VALID_FOR: Range<usize> = 92..96;

/// A database with a rollback journal, which the agent may switch to WAL mode.
#[derive(Clone, Debug)]
pub(crate) struct RollbackFile {
    database: DatabaseFile,
    paths: Paths,
}

/// How an attempt to turn WAL mode on has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Switch {
    Done,
    /// Somebody else has done it.
    Unnecessary,
    /// A connection is reading or writing.
    Locked,
    /// A writer was killed in the middle of a transaction. SQLite rolls that back, and with it the header.
    HotJournal,
}

impl RollbackFile {
    /// Opens the database at `path`, unless WAL mode is impossible or unsafe for it. No symbolic link below `root` is
    /// followed.
    pub(crate) fn open(root: Option<&Path>, path: &Path) -> Result<Self, OpenError> {
        let paths = Paths::new(&resolve(root, path)?);
        let database = DatabaseFile::of(SharedFile::open_writable(&paths.database), &paths.database)?;
        match obstacle(database.file()).map_err(|cause| OpenError::io(&paths.database, cause))? {
            Some(reason) => Err(OpenError::LeftWithoutWal { path: paths.database, reason }),
            None => Ok(Self { database, paths }),
        }
    }

    pub(crate) const fn page_size(&self) -> PageSize {
        self.database.page_size()
    }

    /// The checksum of its content. If it changes meanwhile, the result is that of no state at all.
    pub(crate) fn checksum(&self) -> Result<Checksum, OpenError> {
        let unreadable = |cause| self.unreadable(cause);
        let count = self.database.page_count().map_err(unreadable)?;
        check_memory(&self.paths.database, count, self.database.disk_bytes().map_err(unreadable)?)?;
        let (mut sum, mut buffer) = (Checksum::EMPTY, vec![0; self.page_size().bytes() as usize]);
        for page in (1..=count).map(PageNumber).filter(|page| *page != self.page_size().lock_page()) {
            if self.database.read_page(page, &mut buffer).map_err(unreadable)? {
                sum ^= Checksum::of_page(page, &buffer);
            }
        }
        Ok(sum)
    }

    /// Its header, which each commit changes; `None` while a connection is reading or writing.
    pub(crate) fn idle_header(&self) -> Result<Option<[u8; HEADER_BYTES]>, OpenError> {
        let header = self.database.header().map_err(|cause| self.unreadable(cause))?;
        // Connections in WAL mode keep their lock between transactions.
        let is_busy = !is_wal(&header) && self.database.is_in_use().map_err(|cause| self.unreadable(cause))?;
        Ok((!is_busy).then_some(header))
    }

    /// Turns WAL mode on, if that is possible without waiting. Connections are kept out for some microseconds, and use
    /// the WAL from their next transaction on.
    pub(crate) fn switch(&self) -> Result<Switch, OpenError> {
        let (file, unreadable) = (self.database.file(), |cause| self.unreadable(cause));
        let outcome = match file.alone(LOCKS, || self.switch_alone()).map_err(unreadable)? {
            Some(outcome) => outcome?,
            None if is_wal(&self.database.header().map_err(unreadable)?) => Switch::Unnecessary,
            None => Switch::Locked,
        };
        if outcome == Switch::Done {
            // Nobody has to wait for this: SQLite uses a WAL that it finds, whatever the header says.
            file.sync().map_err(unreadable)?;
        }
        Ok(outcome)
    }

    fn switch_alone(&self) -> Result<Switch, OpenError> {
        let header = self.database.header().map_err(|cause| self.unreadable(cause))?;
        if is_wal(&header) {
            return Ok(Switch::Unnecessary);
        }
        if is_hot(&self.paths.journal).map_err(|cause| OpenError::io(&self.paths.journal, cause))? {
            return Ok(Switch::HotJournal);
        }
        self.database.check_length(&self.paths.database)?;
        // It is within one sector, so a power cut leaves the old header or the new one.
        self.database.file().write_at(&in_wal_mode(header), 0).map_err(|cause| self.unreadable(cause))?;
        Ok(Switch::Done)
    }

    fn unreadable(&self, cause: io::Error) -> OpenError {
        OpenError::io(&self.paths.database, cause)
    }
}

fn obstacle(file: &SharedFile) -> io::Result<Option<NoSwitch>> {
    Ok(match file.network_file_system()? {
        Some(kind) => Some(NoSwitch::Network(kind)),
        None if file.stat()?.links > 1 => Some(NoSwitch::HardLinks),
        None if !file.is_writable() => Some(NoSwitch::ReadOnly),
        None => None,
    })
}

/// Whether the `journal` of a database that nobody has locked has to be rolled back. After a commit, it is gone, empty,
/// or begins with zeros: SQLite's "Atomic Commit", section 4.2.
fn is_hot(journal: &Path) -> io::Result<bool> {
    let mut first = [0];
    match SharedFile::open(journal) {
        Ok(journal) => journal.read_at(&mut first, 0).map(|_| first != [0]),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// The header after the switch: SQLite's "Database File Format", sections 1.3.3, 1.3.6 and 1.3.7.
fn in_wal_mode(mut header: [u8; HEADER_BYTES]) -> [u8; HEADER_BYTES] {
    let changes = header[CHANGES].iter().fold(0_u32, |number, byte| number << 8 | u32::from(*byte));
    let next = changes.wrapping_add(1).to_be_bytes();
    if header[VALID_FOR] == header[CHANGES] {
        header[VALID_FOR].copy_from_slice(&next);
    }
    header[CHANGES].copy_from_slice(&next);
    header[VERSIONS].fill(WAL_VERSION);
    header
}
