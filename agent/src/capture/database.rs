//! The database file, read next to SQLite.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use seawall_host::local::Stat;
use seawall_host::shared_file::SharedFile;
use seawall_proto::position::{PageNumber, PageSize};

use super::error::OpenError;

/// Where connections lock the database file, whatever its page size: SQLite's "Database File Format", section 1.4, and
/// `os.h` (`PENDING_BYTE`, `SHARED_FIRST`).
pub(super) const LOCKS: Range<u64> = 0x4000_0000..0x4000_0200;
/// Those of them that each connection in WAL mode locks while it is open.
pub(super) const SHARED_LOCKS: Range<u64> = LOCKS.start + 2..LOCKS.end;
pub(super) const HEADER_BYTES: usize = 100;
/// Where the header has the "write version" and the "read version".
pub(super) const VERSIONS: Range<usize> = 18..20;
/// Their value in WAL mode.
pub(super) const WAL_VERSION: u8 = 2;

/// The memory that following a database takes for each page, and for each frame of its WAL, in bytes.
const PAGE_MEMORY: u64 = 32;
/// This much memory is no problem, however little a file takes on disk.
const SMALL_MEMORY: u64 = 256 << 20;

/// Refuses a file at `path` with this many pages or frames if they would take more memory than the file takes on disk.
/// Its length and SQLite's index can say anything, and one such file could take the memory that others need.
pub(super) fn check_memory(path: &Path, pages: u32, disk_bytes: u64) -> Result<(), OpenError> {
    if u64::from(pages) * PAGE_MEMORY > disk_bytes.saturating_add(SMALL_MEMORY) {
        return Err(OpenError::Sparse { path: path.to_owned(), pages, disk_bytes });
    }
    Ok(())
}

/// Whether SQLite reads a database with this header through a WAL.
pub(super) const fn is_wal(header: &[u8; HEADER_BYTES]) -> bool {
    header[VERSIONS.end - 1] == WAL_VERSION
}

/// The database file. It may change at any time, as checkpoints copy pages into it.
#[derive(Clone, Debug)]
pub(super) struct DatabaseFile {
    file: Arc<SharedFile>,
    page_size: PageSize,
}

impl DatabaseFile {
    /// Opens the database at `path`, which has to be in WAL mode.
    pub(super) fn open(path: &Path) -> Result<Self, OpenError> {
        let database = Self::of(SharedFile::open(path), path)?;
        database.check_wal_mode(path).map(|()| database)
    }

    /// The database in the file that was `opened` at `path`, in any journal mode.
    pub(super) fn of(opened: io::Result<SharedFile>, path: &Path) -> Result<Self, OpenError> {
        let file = opened.map_err(|cause| match cause.kind() {
            io::ErrorKind::NotFound => OpenError::Missing { path: path.to_owned() },
            _ => OpenError::io(path, cause),
        })?;
        let mut header = [0; HEADER_BYTES];
        let read = file.read_at(&mut header, 0).map_err(|cause| OpenError::io(path, cause))?;
        let damaged = |reason: &str| OpenError::NotDatabase { path: path.to_owned(), reason: reason.to_owned() };
        if read == 0 {
            return Err(OpenError::Empty { path: path.to_owned() });
        }
        if read < HEADER_BYTES {
            return Err(damaged("it is too short"));
        }
        if !header.starts_with(b"SQLite format 3\0") {
            return Err(damaged("it is another kind of file, or encrypted"));
        }
        let page_size = match u32::from(u16::from_be_bytes([header[16], header[17]])) {
            1 => 65536,
            bytes => bytes,
        };
        let page_size = PageSize::new(page_size).map_err(|error| damaged(&error.to_string()))?;
        Ok(Self { file: Arc::new(file), page_size })
    }

    /// Refuses a database that is not in WAL mode.
    pub(super) fn check_wal_mode(&self, path: &Path) -> Result<(), OpenError> {
        let header = self.header().map_err(|cause| OpenError::io(path, cause))?;
        if is_wal(&header) { Ok(()) } else { Err(OpenError::NotWal { path: path.to_owned() }) }
    }

    /// Its header now.
    pub(super) fn header(&self) -> io::Result<[u8; HEADER_BYTES]> {
        let mut header = [0; HEADER_BYTES];
        self.file.read_at(&mut header, 0).map(|_| header)
    }

    pub(super) fn file(&self) -> &SharedFile {
        &self.file
    }

    /// Refuses a file that is shorter than its header says, such as one that is still being copied. Not for a database
    /// with a WAL, which may have the rest.
    pub(super) fn check_length(&self, path: &Path) -> Result<(), OpenError> {
        let header = self.header().map_err(|cause| OpenError::io(path, cause))?;
        let word = |at: usize| u32::from_be_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        // The size counts only if the version that wrote it knew of it (section 1.3.7).
        let expected = if word(24) == word(92) { word(28) } else { 0 };
        let found = self.page_count().map_err(|cause| OpenError::io(path, cause))?;
        if found < expected {
            return Err(OpenError::Incomplete { path: path.to_owned(), found, expected });
        }
        Ok(())
    }

    pub(super) const fn page_size(&self) -> PageSize {
        self.page_size
    }

    pub(super) fn stat(&self) -> io::Result<Stat> {
        self.file.stat()
    }

    /// How many bytes the file takes on disk.
    pub(super) fn disk_bytes(&self) -> io::Result<u64> {
        self.file.disk_bytes()
    }

    /// Whole pages in the file.
    pub(super) fn page_count(&self) -> io::Result<u32> {
        let pages = self.stat()?.len / u64::from(self.page_size.bytes());
        Ok(u32::try_from(pages).unwrap_or(u32::MAX))
    }

    /// Reads a page into `buffer`; false if the file ends before it.
    pub(super) fn read_page(&self, page: PageNumber, buffer: &mut [u8]) -> io::Result<bool> {
        let offset = u64::from(page.0.saturating_sub(1)) * u64::from(self.page_size.bytes());
        Ok(self.file.read_at(buffer, offset)? == buffer.len())
    }

    /// Whether any connection has it open.
    pub(super) fn is_in_use(&self) -> io::Result<bool> {
        self.file.is_locked(LOCKS)
    }
}
