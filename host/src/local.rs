//! Files that SQLite or the user owns.
//!
//! SQLite always works on the real file system, even in the simulator, where each machine has a temporary directory. So
//! its files are read there as well. These calls block: make them inside [`crate::task::blocking`].

#![allow(clippy::disallowed_methods, reason = "the replacement that `clippy.toml` names for SQLite's files")]

use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::fs::{Dir, Mode, OFlags, openat};
use rustix::io::Errno;

use crate::world;

/// Never write through a symbolic link: somebody else may have created it.
pub(crate) const NO_LINK: i32 = rustix::fs::OFlags::NOFOLLOW.bits() as i32;
/// How many symbolic links may lead from one to the next, as in Linux.
const MAX_LINKS: usize = 40;

/// What identifies a file, whatever its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Identity {
    /// Its device.
    pub device: u64,
    /// Its inode on that device.
    pub inode: u64,
}

/// A time on the clock of a file system: seconds since 1970, and nanoseconds. Only compare it with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileTime(i64, i64);

/// The state of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stat {
    /// Which file it is.
    pub identity: Identity,
    /// Its length in bytes.
    pub len: u64,
    /// The number of its hard links; 0 once it is deleted.
    pub links: u64,
    /// When its content changed last.
    pub modified: FileTime,
    /// When its content, its names or its permissions changed last.
    pub changed: FileTime,
    /// When it was created, in nanoseconds since 1970; 0 if the file system or the kernel does not say.
    pub created_ns: u64,
}

impl Stat {
    /// Whether the file changed so recently that another change could leave the same times.
    pub fn is_fresh(&self) -> bool {
        world::current().is_fresh(self.changed)
    }
}

impl FileTime {
    /// Whether this was so recently, by the real clock, that a later change could have the same time. Before Linux
    /// 6.13, file systems count time in steps of up to 10 ms, and some still count whole seconds: ext3, ext4 with small
    /// inodes, and FAT, in steps of two.
    pub fn is_recent(self) -> bool {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let then = i128::from(self.0) * 1_000_000_000 + i128::from(self.1);
        let step = if self.1 == 0 { 2_000_000_000 } else { 10_000_000 };
        i128::try_from(now).unwrap_or(i128::MAX) - then < step + 10_000_000
    }
}

impl From<&fs::Metadata> for Stat {
    fn from(metadata: &fs::Metadata) -> Self {
        let created = metadata.created().ok().and_then(|created| created.duration_since(UNIX_EPOCH).ok());
        Self {
            identity: Identity { device: metadata.dev(), inode: metadata.ino() },
            len: metadata.len(),
            links: metadata.nlink(),
            modified: FileTime(metadata.mtime(), metadata.mtime_nsec()),
            changed: FileTime(metadata.ctime(), metadata.ctime_nsec()),
            created_ns: created.and_then(|created| created.as_nanos().try_into().ok()).unwrap_or(0),
        }
    }
}

/// The state of `path`, or `None` if nothing is there. Opens nothing, so it disturbs no POSIX lock.
///
/// # Errors
/// Whatever `stat` gives other than "not found".
pub fn stat(path: &Path) -> io::Result<Option<Stat>> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(Some(Stat::from(&metadata))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// What a name in a directory stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    /// Nothing of that name.
    Nothing,
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link, or something else.
    Other,
}

/// What is at `path`; a symbolic link is not followed.
///
/// # Errors
/// Whatever `lstat` gives other than "not found".
pub fn entry(path: &Path) -> io::Result<Entry> {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_file() => Ok(Entry::File),
        Ok(metadata) if metadata.is_dir() => Ok(Entry::Directory),
        Ok(_) => Ok(Entry::Other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Entry::Nothing),
        Err(error) => Err(error),
    }
}

/// The names in a directory, in no order.
///
/// # Errors
/// Whatever reading the directory gives.
pub fn names(directory: &Path) -> io::Result<Vec<OsString>> {
    fs::read_dir(directory)?.map(|entry| entry.map(|entry| entry.file_name())).collect()
}

/// The id of the file system that a file is on. If the operating system can, it keeps the id across restarts.
///
/// # Errors
/// Whatever `statvfs` gives.
pub fn file_system(path: &Path) -> io::Result<u64> {
    Ok(rustix::fs::statvfs(path)?.f_fsid)
}

/// An extended attribute of a file, at most 1024 bytes. `None` if the file has no such attribute, or its file system
/// does not support them.
pub fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = [0; 1024];
    let length = rustix::fs::getxattr(path, name, &mut value).ok()?;
    Some(value[..length].to_vec())
}

/// Sets an extended attribute of a file.
///
/// # Errors
/// As [`resolve`], or whatever `setxattr` gives: not every file system has attributes.
pub fn set_attribute(path: &Path, name: &str, value: &[u8]) -> io::Result<()> {
    Ok(rustix::fs::lsetxattr(resolve(path)?, name, value, rustix::fs::XattrFlags::empty())?)
}

/// Waits until the attributes of the file at `path` are on disk.
///
/// # Errors
/// As [`resolve`], or whatever `open` or `fsync` give.
pub fn sync_attributes(path: &Path) -> io::Result<()> {
    crate::shared_file::SharedFile::open(&resolve(path)?)?.sync()
}

/// Waits until what an application has written to the WAL at `path` is on disk. No symbolic link is followed.
///
/// # Errors
/// Whatever `open` or `fdatasync` give other than "not found": SQLite syncs a database before it deletes the WAL.
pub fn sync_wal(path: &Path) -> io::Result<()> {
    match world::current().sync_wal(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

/// `path` with all symbolic links followed, as SQLite follows them to find where the WAL belongs.
///
/// Links count only if they belong to root, to this program's user, or to the owner of the file that they lead to.
/// Otherwise, somebody who may write to one directory could have files used that he may not use himself.
///
/// # Errors
/// Whatever `realpath` gives, or `PermissionDenied` for somebody else's link.
pub fn resolve(path: &Path) -> io::Result<PathBuf> {
    // The next one last.
    let steps = |path: &Path| path.components().rev().map(|step| step.as_os_str().to_owned()).collect::<Vec<_>>();
    let mut ahead = steps(&std::path::absolute(path)?);
    let (mut place, mut links) = (PathBuf::new(), Vec::new());
    while let Some(step) = ahead.pop() {
        match step.to_str() {
            Some(".") => continue,
            Some("..") => {
                place.pop();
                continue;
            }
            _ => {}
        }
        // The root replaces everything.
        let next = place.join(&step);
        let metadata = fs::symlink_metadata(&next)?;
        if !metadata.is_symlink() {
            place = next;
            continue;
        }
        if links.len() >= MAX_LINKS {
            return Err(rustix::io::Errno::LOOP.into());
        }
        ahead.extend(steps(&fs::read_link(&next)?));
        links.push((metadata.uid(), next));
    }
    if !links.is_empty() {
        let trusted = [0, rustix::process::geteuid().as_raw(), fs::symlink_metadata(&place)?.uid()];
        if let Some((owner, link)) = links.iter().find(|(owner, _)| !trusted.contains(owner)) {
            let text = format!(
                "the symbolic link {} belongs to user {owner}, and the file that it leads to belongs to somebody else: \
                 use the path of the file itself, or make root the owner of the link (`chown -h`)",
                link.display()
            );
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
    }
    Ok(place)
}

/// Where a file that is written to `path` ends up: links are followed, and the file that one leads to may be missing.
pub fn place_of(path: &Path) -> PathBuf {
    let mut location = path.to_owned();
    for _ in 0..MAX_LINKS {
        if let Ok(resolved) = fs::canonicalize(&location) {
            return resolved;
        }
        let Ok(target) = fs::read_link(&location) else { return location };
        // A relative one starts from the directory of the link.
        location = location.parent().unwrap_or(Path::new("")).join(target);
    }
    path.to_owned()
}

/// POSIX write locks on a whole file, which keep SQLite connections of other processes from using it.
///
/// Do not use this for databases that this process has open: POSIX locks belong to the process, so that dropping this
/// drops SQLite's own locks too.
#[derive(Debug)]
pub struct WholeFileLock(#[expect(dead_code, reason = "held for its drop")] fs::File);

/// Locks the whole file at `path`; `None` if there is none.
///
/// # Errors
/// `WouldBlock` if another process holds any lock on it, or whatever the operating system gives.
pub fn lock_whole_file(path: &Path) -> io::Result<Option<WholeFileLock>> {
    let file = match fs::OpenOptions::new().read(true).write(true).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    match rustix::fs::fcntl_lock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Some(WholeFileLock(file))),
        // POSIX allows either error.
        Err(rustix::io::Errno::AGAIN | rustix::io::Errno::ACCESS) => Err(io::ErrorKind::WouldBlock.into()),
        Err(error) => Err(error.into()),
    }
}

/// Writes a whole file with these permissions, atomically and durably, by way of a temporary file.
///
/// # Errors
/// `AlreadyExists` if there is a file at `path` and `replace` is false; or the operating system's, with the path in its
/// text.
pub fn write_file(path: &Path, content: &[u8], mode: u32, replace: bool) -> io::Result<()> {
    let within = |action: &str, error: io::Error| {
        io::Error::new(error.kind(), format!("cannot {action} {}: {error}", path.display()))
    };
    let name = path.file_name().ok_or_else(|| within("write", io::ErrorKind::InvalidInput.into()))?;
    let mut new = name.to_owned();
    new.push(".new");
    let new = path.with_file_name(new);
    let write = || {
        // An existing file may be readable by others.
        match fs::remove_file(&new) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
        // The umask does not apply to this.
        file.set_permissions(fs::Permissions::from_mode(mode))?;
        file.write_all(content)?;
        file.sync_all()?;
        if replace { fs::rename(&new, path) } else { fs::hard_link(&new, path).and_then(|()| fs::remove_file(&new)) }
    };
    write().map_err(|error| {
        let _ = fs::remove_file(&new);
        within("write", error)
    })
}

/// Appends to a file, which is created if it is missing. After a rotation, this writes to the new file.
///
/// # Errors
/// The operating system's, with the path in its text.
pub fn append(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = fs::OpenOptions::new().append(true).create(true).open(path);
    let written = file.and_then(|mut file| file.write_all(bytes));
    written.map_err(|error| io::Error::new(error.kind(), format!("cannot write to {}: {error}", path.display())))
}

/// Whether writing to `path` would change a file elsewhere: it is a symbolic link, or a file with several hard links.
///
/// # Errors
/// Whatever `lstat` gives other than "not found".
pub fn is_alias(path: &Path) -> io::Result<bool> {
    match fs::symlink_metadata(path) {
        Ok(metadata) => Ok(!metadata.is_file() || metadata.nlink() > 1),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether `path` leads to something that is no file: a directory, a device, a pipe.
///
/// # Errors
/// Whatever `stat` gives other than "not found".
pub fn is_no_file(path: &Path) -> io::Result<bool> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(!metadata.is_file()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Gives the file `new` the owner, group and permissions of `old`, so that it can replace it. If there is no `old`, this
/// is [`give_to_folder_owner`].
///
/// # Errors
/// The operating system's: only root may change owners, and links are refused. If only changing the owner fails, the
/// permissions are set already.
pub fn take_after(old: &Path, new: &Path) -> io::Result<()> {
    let old = match fs::metadata(old) {
        Ok(old) => old,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return give_to_folder_owner(new),
        Err(error) => return Err(error),
    };
    // Open the file itself: somebody could put another one at its path meanwhile.
    let new = fs::OpenOptions::new().write(true).custom_flags(NO_LINK).open(new)?;
    new.set_permissions(old.permissions())?;
    let now = new.metadata()?;
    if (now.uid(), now.gid()) == (old.uid(), old.gid()) {
        return Ok(());
    }
    fchown(&new, Some(old.uid()), Some(old.gid()))
}

/// If this process runs as root, gives the file or directory that it has just created at `path` to the owner and the
/// group of the folder that it is in. The application may run as that user.
///
/// # Errors
/// The operating system's; links are refused.
pub fn give_to_folder_owner(path: &Path) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let Some(owner) = fs::metadata(folder).ok().filter(|owner| owner.uid() != 0) else { return Ok(()) };
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    // Never through a link: the owner may have created it, so that root gives away a file elsewhere.
    let file = fs::OpenOptions::new().read(true).custom_flags(NO_LINK).open(path)?;
    let known = file.metadata()?;
    if known.is_dir() || known.nlink() == 1 { fchown(&file, Some(owner.uid()), Some(owner.gid())) } else { Ok(()) }
}

/// If this process runs as root, gives everything in `directory` that belongs to root to the directory's owner and
/// group.
///
/// # Errors
/// The operating system's.
pub fn keep_owner(directory: &Path) -> io::Result<()> {
    let directory = match fs::File::open(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        directory => directory?,
    };
    let owner = directory.metadata()?;
    if owner.uid() == 0 || !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    give_to(&directory, (owner.uid(), owner.gid()))
}

fn give_to(directory: &fs::File, owner: (u32, u32)) -> io::Result<()> {
    for entry in Dir::read_from(directory)? {
        let name = entry?.file_name().to_owned();
        if matches!(name.to_bytes(), b"." | b"..") {
            continue;
        }
        // Never through a link: the owner may have created it, so that root gives away a file elsewhere.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = match openat(directory, &name, flags, Mode::empty()) {
            Ok(file) => fs::File::from(file),
            // A link, a socket, or gone.
            Err(Errno::LOOP | Errno::NXIO | Errno::NOENT) => continue,
            Err(error) => return Err(error.into()),
        };
        let known = file.metadata()?;
        if known.uid() == 0 && (known.is_dir() || known.nlink() == 1) {
            fchown(&file, Some(owner.0), Some(owner.1))?;
        }
        if known.is_dir() {
            give_to(&file, owner)?;
        }
    }
    Ok(())
}

/// Whether the file at `path` can be read by others than intended: its owner, or the group that root gave it to, as
/// Kubernetes does with secrets.
///
/// # Errors
/// Whatever `stat` gives.
pub fn is_shared(path: &Path) -> io::Result<bool> {
    let file = fs::metadata(path)?;
    let fine = if file.uid() == 0 { 0o740 } else { 0o700 };
    Ok(file.mode() & 0o777 & !fine != 0)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{chown, symlink};

    use super::*;

    #[test]
    fn a_time_in_whole_seconds_may_be_that_of_another_change_for_longer() {
        let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()).unwrap();
        assert!(FileTime(now, 0).is_recent());
        assert!(!FileTime(now - 1, 1).is_recent() && !FileTime(now - 5, 0).is_recent());
    }

    #[test]
    fn what_root_writes_into_a_directory_gets_its_owner() {
        const OWNER: u32 = 4711;
        let (directory, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let path = |name: &str| directory.path().join(name);
        let secret = elsewhere.path().join("secret");
        fs::create_dir(path("log")).unwrap();
        for file in [&path("log/1"), &path("lock"), &secret] {
            fs::write(file, "").unwrap();
        }
        symlink(&secret, path("link")).unwrap();
        fs::hard_link(&secret, path("alias")).unwrap();
        if chown(directory.path(), Some(OWNER), Some(OWNER)).is_err() {
            return eprintln!("skipped: only root can give files away");
        }
        keep_owner(directory.path()).unwrap();
        let owner = |path: &Path| fs::metadata(path).map(|file| (file.uid(), file.gid())).unwrap();
        for name in ["log", "log/1", "lock"] {
            assert_eq!(owner(&path(name)), (OWNER, OWNER), "{name}");
        }
        assert_eq!(owner(&secret).0, 0, "it is elsewhere");
    }
}
