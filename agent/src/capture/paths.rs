//! Where the files of a database are.

use std::path::{Path, PathBuf};

use seawall_host::local;

use super::error::OpenError;

/// The paths of a database's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Paths {
    pub(super) database: PathBuf,
    pub(super) wal: PathBuf,
    pub(super) index: PathBuf,
    /// Only used outside WAL mode.
    pub(super) journal: PathBuf,
}

impl Paths {
    /// Those of the database at `path`, which has no symbolic link in it.
    pub(super) fn new(path: &Path) -> Self {
        let with = |suffix: &str| {
            let mut name = path.as_os_str().to_owned();
            name.push(suffix);
            PathBuf::from(name)
        };
        Self { database: path.to_owned(), wal: with("-wal"), index: with("-shm"), journal: with("-journal") }
    }
}

/// Where a database and its WAL are: SQLite puts it next to the file that symbolic links lead to.
pub(crate) fn with_wal(path: &Path) -> (PathBuf, PathBuf) {
    let Paths { database, wal, .. } = Paths::new(&local::resolve(path).unwrap_or_else(|_| path.to_owned()));
    (database, wal)
}

/// The file that `path` leads to. Below `root`, symbolic links are left as they are, so that opening the file fails.
pub(super) fn resolve(root: Option<&Path>, path: &Path) -> Result<PathBuf, OpenError> {
    let resolved = match root.and_then(|root| Some((root, path.strip_prefix(root).ok()?))) {
        Some((root, below)) => local::resolve(path).and_then(|_| Ok(local::resolve(root)?.join(below))),
        None => local::resolve(path),
    };
    resolved.map_err(|cause| match cause.kind() {
        std::io::ErrorKind::NotFound => OpenError::Missing { path: path.to_owned() },
        _ => OpenError::io(path, cause),
    })
}
