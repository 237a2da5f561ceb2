//! Direct access to SQLite's real files. All connections of a world are in one process, where SQLite keeps its locks in
//! memory, so opening and closing a database file here releases none of them.

#![allow(clippy::disallowed_methods, reason = "SQLite works on the real file system, inside the simulator too")]

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::sqlite::SourceError;

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SourceError {
    move |cause| SourceError::File { action, path: path.display().to_string(), cause }
}

/// The path of a database's `-wal`, `-shm` or `-journal` file.
pub(crate) fn sidecar(database: &Path, suffix: &str) -> PathBuf {
    let mut path = database.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

/// The bytes of the file at `path`; `None` if it does not exist.
pub(crate) fn read(path: &Path) -> Result<Option<Vec<u8>>, SourceError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed("read", path)(error)),
    }
}

/// The length of the file at `path`; 0 if it does not exist.
pub(super) fn length(path: &Path) -> Result<u64, SourceError> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(metadata.len()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        Err(error) => Err(failed("look at", path)(error)),
    }
}

/// Replaces the file at `path` by a new one with `bytes`. Both exist for a moment, so the inode changes.
pub(super) fn replace(path: &Path, bytes: &[u8]) -> Result<(), SourceError> {
    let new = sidecar(path, ".new");
    fs::write(&new, bytes).map_err(failed("write", &new))?;
    fs::rename(&new, path).map_err(failed("replace", path))
}

/// Overwrites the file at `path` with `bytes`, so the inode stays the same.
pub(crate) fn write_over(path: &Path, bytes: &[u8]) -> Result<(), SourceError> {
    fs::write(path, bytes).map_err(failed("write", path))
}

/// Renames the file at `path`.
pub(super) fn rename(path: &Path, new: &Path) -> Result<(), SourceError> {
    fs::rename(path, new).map_err(failed("rename", path))
}

/// Removes the file at `path`, if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), SourceError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed("remove", path)(error)),
        _ => Ok(()),
    }
}

/// Creates the directory `path` and its parents.
pub(crate) fn create_directory(path: &Path) -> Result<(), SourceError> {
    fs::create_dir_all(path).map_err(failed("create", path))
}
