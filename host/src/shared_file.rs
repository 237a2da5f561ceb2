//! Files that SQLite connections use at the same time.
//!
//! SQLite takes POSIX locks, which belong to a process: closing *any* descriptor of a file drops all locks that the
//! process has on it. That is harmless as long as SQLite only runs in other processes. A process with SQLite
//! connections of its own to such files must use them inside [`with_sqlite`], or call [`keep_open`]. The locks taken
//! here are open file description locks, which conflict with SQLite's in any process.

#![allow(clippy::disallowed_methods, reason = "the replacement that `clippy.toml` names for SQLite's files")]

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{self, flock};
use parking_lot::{Mutex, RwLock};
use rustix::fs::{CWD, Mode, OFlags, RenameFlags, ResolveFlags, openat, openat2, renameat_with};
use rustix::io::Errno;

use crate::local::{self, Stat};

/// How many users of SQLite need descriptors to stay open. It is locked for reading while one is closed.
static SQLITE_USERS: RwLock<usize> = RwLock::new(0);
static KEPT: Mutex<Vec<File>> = Mutex::new(Vec::new());

/// File systems that other machines may use at the same time, by their magic numbers in `statfs(2)`. FUSE may be local,
/// but does not say so.
const NETWORK_FILE_SYSTEMS: [(u32, &str); 13] = [
    (0x6969, "NFS"),
    (0x517b, "SMB"),
    (0xfe53_4d42, "SMB"),
    (0xff53_4d42, "SMB"),
    (0x0102_1997, "9P"),
    (0x00c3_6400, "Ceph"),
    (0x5346_414f, "AFS"),
    (0x6b41_4653, "AFS"),
    (0x0116_1970, "GFS2"),
    (0x7461_636f, "OCFS2"),
    (0x0bd0_0bd0, "Lustre"),
    (0x4750_4653, "GPFS"),
    (0x6573_5546, "FUSE"),
];

/// Call this before SQLite uses such files in this process: their descriptors then stay open until [`close_kept`].
pub fn keep_open() {
    *SQLITE_USERS.write() += 1;
}

/// Closes the descriptors that were kept open. Only call this while this process has no SQLite connection to these
/// files.
pub fn close_kept() {
    KEPT.lock().clear();
}

/// Does a `job` that opens SQLite connections to such files, and closes them again. No descriptor is closed meanwhile.
pub fn with_sqlite<T>(job: impl FnOnce() -> T) -> T {
    *SQLITE_USERS.write() += 1;
    let done = job();
    let mut users = SQLITE_USERS.write();
    *users -= 1;
    if *users == 0 {
        close_kept();
    }
    done
}

/// A file that SQLite may have open and locked.
#[derive(Debug)]
pub struct SharedFile {
    /// `None` only while this is dropped.
    file: Option<File>,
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
        Ok(Self { file: Some(open(path, OFlags::RDONLY)?), writable: false })
    }

    /// The same, for writing too if that is allowed.
    ///
    /// # Errors
    /// As [`SharedFile::open`].
    pub fn open_writable(path: &Path) -> io::Result<Self> {
        match open(path, OFlags::RDWR) {
            Ok(file) => Ok(Self { file: Some(file), writable: true }),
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
        Ok(Stat::from(&self.file()?.metadata()?))
    }

    /// Waits until its content and its attributes are on disk.
    ///
    /// # Errors
    /// Whatever `fsync` gives.
    pub fn sync(&self) -> io::Result<()> {
        self.file()?.sync_all()
    }

    /// Whether this process runs as the file's owner, or as root. Only then does SQLite create a `-wal` and a `-shm` that
    /// belong to that owner.
    ///
    /// # Errors
    /// Whatever `fstat` gives.
    pub fn is_own(&self) -> io::Result<bool> {
        let user = rustix::process::geteuid();
        Ok(user.is_root() || user.as_raw() == self.file()?.metadata()?.uid())
    }

    /// The kind of its file system, if other machines may use that, too.
    ///
    /// # Errors
    /// Whatever `fstatfs` gives.
    pub fn network_file_system(&self) -> io::Result<Option<&'static str>> {
        let magic = rustix::fs::fstatfs(self.file()?)?.f_type as u32;
        Ok(NETWORK_FILE_SYSTEMS.iter().find(|(known, _)| *known == magic).map(|(_, name)| *name))
    }

    /// Whether `path` leads to this file.
    ///
    /// # Errors
    /// Whatever `stat` gives other than "not found".
    pub fn is_at(&self, path: &Path) -> io::Result<bool> {
        Ok(local::stat(path)?.map(|there| there.identity) == Some(self.stat()?.identity))
    }

    /// Where it is now, even if it was renamed; `None` if it was deleted.
    ///
    /// # Errors
    /// The operating system's.
    pub fn path(&self) -> io::Result<Option<PathBuf>> {
        let path = std::fs::read_link(format!("/proc/self/fd/{}", self.file()?.as_raw_fd()))?;
        Ok(self.is_at(&path)?.then_some(path))
    }

    /// If it is at `path`, moves it to `new`, or deletes it if there is none. No other file is replaced.
    ///
    /// # Errors
    /// The operating system's.
    pub fn take_away(&self, path: &Path, new: Option<&Path>) -> io::Result<()> {
        match new {
            _ if !self.is_at(path)? => Ok(()),
            Some(new) => Ok(renameat_with(CWD, path, CWD, new, RenameFlags::NOREPLACE)?),
            None => std::fs::remove_file(path),
        }
    }

    /// How many bytes it takes on disk: fewer than its length if it is sparse or compressed.
    ///
    /// # Errors
    /// Whatever `fstat` gives.
    pub fn disk_bytes(&self) -> io::Result<u64> {
        Ok(self.file()?.metadata()?.blocks().saturating_mul(512))
    }

    /// Reads into `buffer` from `offset` until it is full or the file ends. Returns the number of bytes read.
    ///
    /// # Errors
    /// Whatever `pread` gives.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.file()?.read_at(&mut buffer[filled..], offset + filled as u64) {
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
        self.file()?.write_all_at(bytes, offset)
    }

    /// Cuts the file to `len` bytes.
    ///
    /// # Errors
    /// Whatever `ftruncate` gives.
    pub fn truncate(&self, len: u64) -> io::Result<()> {
        self.file()?.set_len(len)
    }

    /// Takes a shared lock on the byte at `offset`, or downgrades an exclusive one. Returns false if somebody else has
    /// an exclusive lock.
    ///
    /// # Errors
    /// Whatever `fcntl` gives.
    pub fn lock_shared(&self, offset: u64) -> io::Result<bool> {
        self.lock_all_shared(offset..offset + 1)
    }

    /// Takes an exclusive lock on the byte at `offset`, or upgrades a shared one. Returns false if somebody else has
    /// any lock, or the file cannot be written.
    ///
    /// # Errors
    /// Whatever `fcntl` gives.
    pub fn lock_exclusive(&self, offset: u64) -> io::Result<bool> {
        Ok(self.writable && self.lock(libc::F_WRLCK, offset..offset + 1)?)
    }

    /// Releases the lock on the byte at `offset`.
    ///
    /// # Errors
    /// Whatever `fcntl` gives.
    pub fn unlock(&self, offset: u64) -> io::Result<()> {
        self.lock(libc::F_UNLCK, offset..offset + 1).map(|_| ())
    }

    /// As [`SharedFile::lock_shared`], for all of these bytes.
    ///
    /// # Errors
    /// Whatever `fcntl` gives.
    pub fn lock_all_shared(&self, bytes: Range<u64>) -> io::Result<bool> {
        self.lock(libc::F_RDLCK, bytes)
    }

    /// Does `job` with an exclusive lock on all of these bytes; `None` if somebody else has a lock on any of them.
    ///
    /// # Errors
    /// Whatever `fcntl` gives.
    pub fn alone<T>(&self, bytes: Range<u64>, job: impl FnOnce() -> T) -> io::Result<Option<T>> {
        if !self.lock(libc::F_WRLCK, bytes.clone())? {
            return Ok(None);
        }
        let done = job();
        self.lock(libc::F_UNLCK, bytes).map(|_| Some(done))
    }

    /// Whether anybody else has a lock on any of these bytes.
    ///
    /// # Errors
    /// Whatever `fcntl` gives.
    pub fn is_locked(&self, bytes: Range<u64>) -> io::Result<bool> {
        let mut found = range(libc::F_WRLCK, bytes);
        fcntl(self.file()?, FcntlArg::F_OFD_GETLK(&mut found))?;
        Ok(i32::from(found.l_type) != libc::F_UNLCK)
    }

    fn file(&self) -> io::Result<&File> {
        self.file.as_ref().ok_or_else(|| Errno::BADF.into())
    }

    fn lock(&self, kind: i32, bytes: Range<u64>) -> io::Result<bool> {
        match fcntl(self.file()?, FcntlArg::F_OFD_SETLK(&range(kind, bytes))) {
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
        let (users, Some(file)) = (SQLITE_USERS.read(), self.file.take()) else { return };
        if *users == 0 {
            return drop(file);
        }
        let _ = fcntl(&file, FcntlArg::F_OFD_SETLK(&range(libc::F_UNLCK, 0..i64::MAX as u64)));
        KEPT.lock().push(file);
    }
}
