//! Files that SQLite connections use at the same time.
//!
//! SQLite takes POSIX locks, which belong to a process: closing *any* descriptor of a file drops all locks that the
//! process has on it. That is harmless as long as SQLite only runs in other processes. A process with SQLite
//! connections of its own to such files must call [`keep_open`], so that their descriptors stay open. The locks taken
//! here are open file description locks, which conflict with SQLite's in any process.

#![allow(clippy::disallowed_methods, reason = "the replacement that `clippy.toml` names for SQLite's files")]

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{self, flock};
use parking_lot::Mutex;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat, openat2};
use rustix::io::Errno;

use crate::local::Stat;

static KEEP: AtomicBool = AtomicBool::new(false);
static KEPT: Mutex<Vec<Arc<File>>> = Mutex::new(Vec::new());

/// Call this before SQLite uses such files in this process: their descriptors then stay open until [`close_kept`].
pub fn keep_open() {
    KEEP.store(true, Ordering::Relaxed);
}

/// Closes the descriptors that were kept open. Only call this while this process has no SQLite connection to these
/// files.
pub fn close_kept() {
    KEPT.lock().clear();
}

/// A file that SQLite may have open and locked.
#[derive(Debug)]
pub struct SharedFile {
    file: Arc<File>,
    writable: bool,
}

/// Opens the regular file at exactly this path.
///
/// Whoever owns the directory could put something else there at any time: a symbolic link to a file that he may not use
/// himself, or a FIFO, which would keep the caller waiting.
pub(crate) fn open(path: &Path, access: OFlags) -> io::Result<File> {
    let flags = access | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let opened = match openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS) {
        // Linux before 5.6, or a container that forbids the call.
        Err(Errno::NOSYS | Errno::PERM) => openat(CWD, path, flags, Mode::empty()),
        opened => opened,
    };
    let file = match opened {
        Err(Errno::LOOP) => return Err(io::Error::other("a symbolic link is in its place")),
        opened => File::from(opened?),
    };
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    Ok(file)
}

impl SharedFile {
    /// Opens `path`, which must have no symbolic link in it, for reading.
    ///
    /// # Errors
    /// Whatever `open` gives, or that it is not a regular file.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { file: Arc::new(open(path, OFlags::RDONLY)?), writable: false })
    }

    /// The same, for writing too if that is allowed.
    ///
    /// # Errors
    /// As [`SharedFile::open`].
    pub fn open_writable(path: &Path) -> io::Result<Self> {
        match open(path, OFlags::RDWR) {
            Ok(file) => Ok(Self { file: Arc::new(file), writable: true }),
            Err(error)
                if matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem) =>
            {
                Self::open(path)
            }
            Err(error) => Err(error),
        }
    }

    /// Whether it can be written and locked exclusively.
    pub const fn is_writable(&self) -> bool {
        self.writable
    }

    /// The current state of the file.
    ///
    /// # Errors
    /// Whatever `fstat` gives.
    pub fn stat(&self) -> io::Result<Stat> {
        Ok(Stat::from(&self.file.metadata()?))
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    /// How many bytes it takes on disk: fewer than its length if it is sparse or compressed.
    ///
    /// # Errors
    /// Whatever `fstat` gives.
    pub fn disk_bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.blocks().saturating_mul(512))
    }

    /// Reads into `buffer` from `offset` until it is full or the file ends. Returns the number of bytes read.
    ///
    /// # Errors
    /// Whatever `pread` gives.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.file.read_at(&mut buffer[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    /// Writes all of `bytes` at `offset`.
    ///
    /// # Errors
    /// Whatever `pwrite` gives.
    pub fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    /// Cuts the file to `len` bytes.
    ///
    /// # Errors
    /// Whatever `ftruncate` gives.
    pub fn truncate(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    /// Takes a shared lock on the byte at `offset`, or downgrades an exclusive one. Returns false if somebody else has
    /// an exclusive lock.
    ///
    /// # Errors
    /// Whatever `fcntl` gives.
    pub fn lock_shared(&self, offset: u64) -> io::Result<bool> {
        self.lock(libc::F_RDLCK, offset)
    }

    /// Takes an exclusive lock on the byte at `offset`, or upgrades a shared one. Returns false if somebody else has
    /// any lock, or the file cannot be written.
    ///
    /// # Errors
    /// Whatever `fcntl` gives.
    pub fn lock_exclusive(&self, offset: u64) -> io::Result<bool> {
        Ok(self.writable && self.lock(libc::F_WRLCK, offset)?)
    }

    /// Releases the lock on the byte at `offset`.
    ///
    /// # Errors
    /// Whatever `fcntl` gives.
    pub fn unlock(&self, offset: u64) -> io::Result<()> {
        self.lock(libc::F_UNLCK, offset).map(|_| ())
    }

    /// Whether anybody else has a lock on any of these bytes.
    ///
    /// # Errors
    /// Whatever `fcntl` gives.
    pub fn is_locked(&self, bytes: Range<u64>) -> io::Result<bool> {
        let mut found = range(libc::F_WRLCK, bytes);
        fcntl(&*self.file, FcntlArg::F_OFD_GETLK(&mut found))?;
        Ok(i32::from(found.l_type) != libc::F_UNLCK)
    }

    fn lock(&self, kind: i32, offset: u64) -> io::Result<bool> {
        match fcntl(&*self.file, FcntlArg::F_OFD_SETLK(&range(kind, offset..offset + 1))) {
            Ok(_) => Ok(true),
            Err(nix::errno::Errno::EAGAIN | nix::errno::Errno::EACCES) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

fn range(kind: i32, bytes: Range<u64>) -> flock {
    let offset = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    flock {
        l_type: i16::try_from(kind).unwrap_or_default(),
        l_whence: i16::try_from(libc::SEEK_SET).unwrap_or_default(),
        l_start: offset(bytes.start),
        l_len: offset(bytes.end - bytes.start),
        l_pid: 0,
    }
}

impl Drop for SharedFile {
    fn drop(&mut self) {
        if KEEP.load(Ordering::Relaxed) {
            let _ = fcntl(&*self.file, FcntlArg::F_OFD_SETLK(&range(libc::F_UNLCK, 0..i64::MAX as u64)));
            KEPT.lock().push(Arc::clone(&self.file));
        }
    }
}
