//! The file that a restore creates, and the temporary file next to it.

use std::io;
use std::path::{Path, PathBuf};

use seawall_host::disk::{self, File, LockGuard, OpenMode};
use seawall_host::local::{self, WholeFileLock};
use seawall_host::task;

/// The files that SQLite creates next to a database.
const SIDECARS: [&str; 3] = ["-wal", "-shm", "-journal"];

/// Why the restored file cannot be put in place.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    /// The output exists.
    #[error(
        "{0} exists; restore to another path, move it away, or replace it with --force \
         (--if-db-not-exists leaves it and succeeds)"
    )]
    Exists(String),
    /// A file of an older database is there, and SQLite would apply it to the restored one.
    #[error(
        "{0} is in the way: it belongs to an older database, and SQLite would apply it to the restored one; remove it, \
        or use --force"
    )]
    Sidecar(String),
    /// A process has the database open.
    #[error("{0} is in use: a process has the database open; stop the application and its agent first")]
    InUse(String),
    /// Another restore writes the same temporary file.
    #[error("another restore to {0} is running: wait for it, or restore to another path")]
    Restoring(String),
    /// The temporary file is a link, so that writing to it would overwrite another file.
    #[error("{0} is a link, which no restore creates: find out who did, and remove it")]
    Link(String),
    /// The file was not made by `restore --follow`, so it must not be changed.
    #[error("{0} exists, but `restore --follow` did not create it: choose another path, or replace it with --force")]
    NoCopy(String),
    /// An agent ships it.
    #[error("{0} is no longer just a copy, because an agent ships it: choose another path for the copy")]
    Shipped(String),
    /// The path names no file, but a directory or a device.
    #[error("{0} is not the path of a file. To test a backup without writing one, use `seawall verify --deep`")]
    NotAFile(String),
    /// The disk.
    #[error(transparent)]
    Disk(#[from] io::Error),
}

/// The path of a restore, with a temporary file beside it.
pub(super) struct Target {
    path: PathBuf,
    temporary: PathBuf,
    force: bool,
    /// Keep other processes off the old database until the new one is in place.
    locks: Vec<WholeFileLock>,
    /// Keeps other restores off the temporary file.
    _alone: LockGuard,
}

impl Target {
    /// Refuses what [`Target::prepare`] would refuse, without changing anything.
    pub(super) async fn check(path: &Path, force: bool) -> Result<(), TargetError> {
        let output = path.to_owned();
        // To replace /dev/null would break the machine.
        let is_no_file = task::blocking(move || local::is_no_file(&output)).await.map_err(io::Error::other)??;
        if is_no_file || path.file_name().is_none() {
            return Err(TargetError::NotAFile(path.display().to_string()));
        }
        if force {
            return lock(path).await.map(drop);
        }
        if disk::exists(path).await? {
            return Err(TargetError::Exists(path.display().to_string()));
        }
        match sidecars(path).await?.first() {
            Some(sidecar) => Err(TargetError::Sidecar(sidecar.display().to_string())),
            None => Ok(()),
        }
    }

    /// Checks that the target may be written, and opens the temporary file: empty, or as an interrupted restore left it.
    pub(super) async fn prepare(path: &Path, force: bool) -> Result<(Self, File), TargetError> {
        Self::check(path, force).await?;
        let locks = if force { lock(path).await? } else { Vec::new() };
        let name = path.file_name().ok_or_else(|| TargetError::NotAFile(path.display().to_string()))?;
        // The same name each time, so that the next restore finds what an interrupted one left.
        let mut temporary = std::ffi::OsString::from(".");
        temporary.push(name);
        temporary.push(".restore");
        let temporary = path.with_file_name(temporary);
        for file in [temporary.clone(), beside(&temporary, "-state")] {
            let shown = file.display().to_string();
            if task::blocking(move || local::is_alias(&file)).await.map_err(io::Error::other)?? {
                return Err(TargetError::Link(shown));
            }
        }
        let alone = disk::lock(&temporary).await.map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => TargetError::Restoring(path.display().to_string()),
            _ => error.into(),
        })?;
        let file = File::open(&temporary, OpenMode::OpenOrCreate).await?;
        take_after(path, &temporary).await;
        Ok((Self { path: path.to_owned(), temporary, force, locks, _alone: alone }, file))
    }

    /// The path of the temporary file.
    pub(super) fn temporary(&self) -> &Path {
        &self.temporary
    }

    /// The path of the checkpoint.
    pub(super) fn state(&self) -> PathBuf {
        beside(&self.temporary, "-state")
    }

    /// Renames the finished file to its final name, durably.
    pub(super) async fn publish(&self) -> Result<(), TargetError> {
        let directory = match self.path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            _ => Path::new("."),
        };
        let sidecars = sidecars(&self.path).await?;
        if self.force {
            for sidecar in sidecars {
                disk::remove_file(&sidecar).await?;
            }
            // Sync before the rename: even after a power failure, no old sidecar may be next to the new database.
            disk::sync_directory(directory).await?;
            disk::rename(&self.temporary, &self.path).await?;
        } else {
            if let Some(sidecar) = sidecars.first() {
                return Err(TargetError::Sidecar(sidecar.display().to_string()));
            }
            // Unlike a rename, a link never replaces a file that has appeared meanwhile.
            match disk::hard_link(&self.temporary, &self.path).await {
                Ok(()) => disk::remove_file(&self.temporary).await?,
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    return Err(TargetError::Exists(self.path.display().to_string()));
                }
                Err(_unsupported) if !disk::exists(&self.path).await? => {
                    disk::rename(&self.temporary, &self.path).await?;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(disk::sync_directory(directory).await?)
    }

    /// Deletes the temporary file, and whatever SQLite created next to it.
    pub(super) async fn discard(self) {
        let mut leftovers = vec![self.temporary.clone()];
        leftovers.extend(SIDECARS.map(|suffix| beside(&self.temporary, suffix)));
        for leftover in leftovers {
            if let Err(error) = disk::remove_file(&leftover).await
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(%error, "cannot delete a temporary file");
            }
        }
        drop(self.locks);
    }
}

/// Creates the directories above a file that is to be restored. Those that root creates belong to the owner of the one
/// above them.
///
/// # Errors
/// The operating system's.
pub async fn create_directories_above(file: &Path) -> io::Result<()> {
    let mut missing = Vec::new();
    for directory in file.ancestors().skip(1).filter(|directory| !directory.as_os_str().is_empty()) {
        if disk::exists(directory).await? {
            break;
        }
        missing.push(directory.to_owned());
    }
    for directory in missing.into_iter().rev() {
        disk::create_directories(&directory).await?;
        task::blocking(move || local::give_to_folder_owner(&directory)).await.map_err(io::Error::other)??;
    }
    Ok(())
}

/// Gives the new file the owner and permissions of the old one, or else the owner of its folder.
async fn take_after(path: &Path, temporary: &Path) {
    let (old, new) = (path.to_owned(), temporary.to_owned());
    let taken = task::blocking(move || local::take_after(&old, &new)).await;
    if let Err(error) = taken.map_err(io::Error::other).flatten() {
        tracing::warn!(%error, path = %path.display(), "cannot give the restored file to its owner");
    }
}

fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

/// The sidecars of `path` that exist.
async fn sidecars(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for suffix in SIDECARS {
        let sidecar = beside(path, suffix);
        if disk::exists(&sidecar).await? {
            found.push(sidecar);
        }
    }
    Ok(found)
}

/// Takes the locks that any process with the database open would hold: a connection in WAL mode keeps a shared lock
/// on the database file and on the `-shm` file for as long as it lives.
async fn lock(path: &Path) -> Result<Vec<WholeFileLock>, TargetError> {
    let mut locks = Vec::new();
    for file in [path.to_owned(), beside(path, "-shm")] {
        let shown = file.display().to_string();
        let locked = task::blocking(move || local::lock_whole_file(&file)).await.map_err(io::Error::other)?;
        match locked {
            Ok(lock) => locks.extend(lock),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(TargetError::InUse(shown)),
            Err(error) => return Err(TargetError::Disk(io::Error::new(error.kind(), format!("{shown}: {error}")))),
        }
    }
    Ok(locks)
}
