//! A directory as a destination, on a local disk or a mounted share.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use seawall_host::disk::{self, File, OpenMode};
use seawall_host::random;
use seawall_host::time::UnixMillis;

use super::kind::Kind;
use super::temporary::{Abandoned, Temporary};
use super::{ByteStream, Creation, Destination, DestinationError, ListedObject};

/// Directories.
pub(super) const KIND: Kind = Kind {
    schemes: &["file"],
    form: "file:///DIRECTORY",
    shows_user: true,
    options: &[],
    open: |settings| match settings.rest() {
        "" => Err("the directory is missing: write file:///absolute/directory".to_owned()),
        path => Ok(Arc::new(FileDestination::new(Path::new(path)))),
    },
};

/// Stores objects as files below a directory.
///
/// A new object is written to a temporary file next to its target, synced, and hard-linked to its name, which fails if
/// the name is taken. So an object is complete or does not exist, and is never replaced. Temporary files that a crash
/// left behind are not listed. Once they are a day old, the next process that writes to their directory removes them.
///
/// The first object also creates the file [`MARK`]. If that is missing although there were objects, the directory was
/// deleted or is not mounted, and nothing is created.
///
/// Clones share what they know.
#[derive(Clone, Debug)]
pub struct FileDestination {
    root: PathBuf,
    url: String,
    /// Whether this cluster has, or had, objects here.
    was_used: Arc<AtomicBool>,
    /// Directories whose names this process has made durable.
    durable: Arc<Mutex<BTreeSet<PathBuf>>>,
    abandoned: Abandoned<PathBuf>,
}

/// Marks the directory of a destination, so that Seawall notices when it is missing or not mounted.
const MARK: &str = ".seawall";

/// Why the directory at `url` may be missing, although it was never used: the one above it does not exist. `None` for
/// other kinds of destinations.
pub async fn missing_above(url: &str) -> Option<String> {
    let above = Path::new(url.strip_prefix("file://")?).parent().filter(|above| !above.as_os_str().is_empty())?;
    match disk::exists(above).await {
        Ok(true) => None,
        Ok(false) => Some(format!("{} does not exist: mount it, or create it", above.display())),
        Err(error) => Some(error.to_string()),
    }
}

impl FileDestination {
    /// The destination in the directory `root`. The first object creates the directory.
    pub fn new(root: &Path) -> Self {
        let url = format!("file://{}", root.display());
        let (was_used, durable, abandoned) = Default::default();
        Self { root: root.to_owned(), url, was_used, durable, abandoned }
    }

    /// Checks that this is the directory used before, or one that has never been used.
    async fn check_identity(&self, action: &str, name: &str) -> Result<(), DestinationError> {
        let mark = self.root.join(MARK);
        let known = async {
            if disk::exists(&mark).await? {
                return Ok(true);
            }
            if self.was_used.load(Ordering::Relaxed) && !self.has_databases().await? {
                return Ok(false);
            }
            disk::create_directories(&self.root).await?;
            File::open(&mark, OpenMode::OpenOrCreate).await?.sync().await?;
            disk::sync_directory(&self.root).await?;
            Ok(true)
        };
        if known.await.map_err(|error| self.creation_error(name, &error))? {
            self.was_used.store(true, Ordering::Relaxed);
            return Ok(());
        }
        let (destination, action) = (self.url.clone(), format!("{action} {name}"));
        let (root, mark) = (self.root.display(), mark.display());
        let cause = format!(
            "the objects uploaded to {root} are missing: mount it again; or, if they are lost and you want to start \
             with an empty directory, run `mkdir -p {root} && touch {mark}`"
        );
        Err(DestinationError::Unavailable { destination, action, cause })
    }

    /// Whether there are directories that look like databases: from before Seawall wrote marks, or copied without one.
    async fn has_databases(&self) -> io::Result<bool> {
        match disk::list(&self.root).await {
            Ok(entries) => {
                let mut names = entries.iter().filter(|entry| entry.is_directory).map(|entry| entry.name.as_str());
                Ok(names.any(|name| !name.starts_with(['.', '@']) && name != "lost+found"))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn path_of(&self, action: &str, name: &str) -> Result<PathBuf, DestinationError> {
        let fine = |part: &str| !matches!(part, "" | "." | "..") && !part.contains('\0');
        if name.split('/').all(fine) {
            return Ok(self.root.join(name));
        }
        let cause = format!("`{name}` is not a valid name for an object");
        Err(DestinationError::Refused { destination: self.url.clone(), action: action.to_owned(), cause })
    }

    fn error(&self, action: &str, name: &str, error: &io::Error) -> DestinationError {
        let (destination, action) = (self.url.clone(), format!("{action} {name}"));
        match error.kind() {
            io::ErrorKind::NotFound => DestinationError::NotFound { destination, name: name.to_owned() },
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::NotADirectory => {
                DestinationError::Refused { destination, action, cause: error.to_string() }
            }
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                let cause = format!("{error}: make room there");
                DestinationError::Unavailable { destination, action, cause }
            }
            _ => DestinationError::Unavailable { destination, action, cause: error.to_string() },
        }
    }

    /// Creates `directory`, and makes its name and those of its parents below the root durable.
    async fn ensure_directory(&self, directory: &Path) -> io::Result<()> {
        if self.durable.lock().contains(directory) {
            if disk::exists(directory).await? {
                return Ok(());
            }
            // Somebody has deleted it, and perhaps its parents.
            self.durable.lock().clear();
        }
        disk::create_unsynced_directories(directory).await?;
        let below_root: Vec<&Path> = directory.ancestors().take_while(|it| **it != *self.root).collect();
        for name in below_root.into_iter().rev() {
            let is_durable = self.durable.lock().contains(name);
            if let Some(parent) = name.parent().filter(|_| !is_durable) {
                disk::sync_directory(parent).await?;
                self.durable.lock().insert(name.to_owned());
            }
        }
        sweep(directory).await;
        Ok(())
    }

    async fn create_file(&self, name: &str, mut content: ByteStream) -> Result<Creation, DestinationError> {
        let fail = |error: io::Error| self.creation_error(name, &error);
        let target = self.path_of("create", name)?;
        let directory = target.parent().unwrap_or(&self.root);
        self.check_identity("create", name).await?;
        self.ensure_directory(directory).await.map_err(fail)?;
        let file_name = target.file_name().unwrap_or_default().to_string_lossy();
        self.remove_abandoned().await;
        let path = directory.join(temporary_name(&file_name, UnixMillis::now()));
        let temporary = Temporary::new(path, &self.abandoned);
        let file = File::open(&temporary.path, OpenMode::CreateNew).await.map_err(fail)?;
        let mut offset = 0;
        while let Some(piece) = content.next().await {
            let piece = piece.map_err(|error| DestinationError::Source {
                destination: self.url.clone(),
                name: name.to_owned(),
                cause: error.to_string(),
            })?;
            let length = piece.len() as u64;
            file.write_at(offset, vec![piece]).await.map_err(fail)?;
            offset += length;
        }
        file.sync().await.map_err(fail)?;
        self.publish(name, temporary, &target, directory).await
    }

    async fn remove_abandoned(&self) {
        let abandoned = std::mem::take(&mut *self.abandoned.lock());
        for path in abandoned {
            // It may never have been created. If it cannot be removed, listings still leave it out.
            let _ = disk::remove_file(&path).await;
        }
    }

    /// Gives a finished temporary file its name, durably.
    async fn publish(
        &self,
        name: &str,
        temporary: Temporary<PathBuf>,
        target: &Path,
        directory: &Path,
    ) -> Result<Creation, DestinationError> {
        let fail = |error: io::Error| self.creation_error(name, &error);
        let creation = match disk::hard_link(&temporary.path, target).await {
            Ok(()) => Creation::Created,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Creation::AlreadyExists,
            Err(error) => return Err(self.link_error(name, &error)),
        };
        remove(temporary).await.map_err(fail)?;
        // If the object exists, its creator may have crashed before this sync.
        disk::sync_directory(directory).await.map_err(fail)?;
        Ok(creation)
    }

    fn link_error(&self, name: &str, error: &io::Error) -> DestinationError {
        if !matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::PermissionDenied) {
            return self.creation_error(name, error);
        }
        DestinationError::Refused {
            destination: self.url.clone(),
            action: format!("create {name}"),
            cause: format!(
                "{error}: use a file system with hard links, which Seawall needs to create objects atomically"
            ),
        }
    }

    /// Creating an object cannot fail because the object is missing: what is missing is its directory.
    fn creation_error(&self, name: &str, error: &io::Error) -> DestinationError {
        match self.error("create", name, error) {
            DestinationError::NotFound { destination, name } => DestinationError::Unavailable {
                destination,
                action: format!("create {name}"),
                cause: format!("{error}: was the directory removed?"),
            },
            other => other,
        }
    }

    /// Passes `see` all files below `relative` (a path from the root) whose names begin with `prefix`.
    async fn walk(&self, relative: &str, prefix: &str, see: &mut (dyn FnMut(ListedObject) + Send)) -> io::Result<()> {
        let mut pending = vec![relative.to_owned()];
        while let Some(relative) = pending.pop() {
            let entries = match disk::list(&self.root.join(&relative)).await {
                Ok(entries) => entries,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) if error.kind() == io::ErrorKind::NotADirectory && !relative.is_empty() => continue,
                Err(error) => return Err(error),
            };
            for entry in entries {
                let name = format!("{relative}{}", entry.name);
                if entry.is_directory {
                    let name = format!("{name}/");
                    if name.starts_with(prefix) || prefix.starts_with(&name) {
                        pending.push(name);
                    }
                } else if name.starts_with(prefix) && !is_temporary(&entry.name) && name != MARK {
                    see(ListedObject { name, size: entry.len, modified: entry.modified });
                }
            }
        }
        Ok(())
    }
}

/// The age at which a temporary file counts as abandoned, in milliseconds.
const STALE_MILLIS: i64 = 24 * 3600 * 1000;

fn temporary_name(file_name: &str, now: UnixMillis) -> String {
    format!(".{file_name}.{:016x}.{:016x}.tmp", now.0, random::u64())
}

fn is_temporary(file_name: &str) -> bool {
    file_name.starts_with('.') && file_name.ends_with(".tmp")
}

/// Whether a temporary file was begun more than a day before `now`, according to its name.
fn is_stale(file_name: &str, now: UnixMillis) -> bool {
    let begun = file_name.rsplit('.').nth(2).filter(|begun| begun.len() == 16);
    let begun = begun.and_then(|begun| i64::from_str_radix(begun, 16).ok());
    is_temporary(file_name) && begun.is_some_and(|begun| begun.saturating_add(STALE_MILLIS) < now.0)
}

/// Removes the temporary files that crashes left in `directory`. Errors are ignored: leftovers only take space.
async fn sweep(directory: &Path) {
    let now = UnixMillis::now();
    for entry in disk::list(directory).await.unwrap_or_default() {
        if is_stale(&entry.name, now) {
            let _ = disk::remove_file(&directory.join(&entry.name)).await;
        }
    }
}

async fn remove(mut temporary: Temporary<PathBuf>) -> io::Result<()> {
    disk::remove_file(&temporary.path).await?;
    temporary.removed = true;
    Ok(())
}

#[async_trait]
impl Destination for FileDestination {
    fn url(&self) -> &str {
        &self.url
    }

    async fn probe(&self) -> Result<(), DestinationError> {
        if self.was_used.load(Ordering::Relaxed) {
            self.check_identity("look at", "it").await?;
        }
        // Only an object creates the directory: there may have been objects that this process does not know of yet.
        let tried = async {
            let mut folder = self.root.as_path();
            while let Some(parent) = folder.parent().filter(|parent| !parent.as_os_str().is_empty()) {
                if disk::exists(folder).await? {
                    break;
                }
                folder = parent;
            }
            let [first, second] = ["a", "b"].map(|name| folder.join(temporary_name(name, UnixMillis::now())));
            File::open(&first, OpenMode::CreateNew).await?;
            let linked = disk::hard_link(&first, &second).await;
            disk::remove_file(&first).await?;
            if linked.is_ok() {
                disk::remove_file(&second).await?;
            }
            Ok(linked)
        };
        let linked = tried.await.map_err(|error| self.creation_error("an object", &error))?;
        linked.map_err(|error| self.link_error("an object", &error))
    }

    fn creates_conditionally(&self) -> bool {
        true
    }

    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<Creation, DestinationError> {
        let (this, name) = (self.clone(), name.to_owned());
        let content = stream::iter(parts.into_iter().map(Ok)).boxed();
        disk::together(async move { this.create_file(&name, content).await }).await
    }

    async fn create_streaming(
        &self,
        name: &str,
        _size_hint: Option<u64>,
        content: ByteStream,
    ) -> Result<Creation, DestinationError> {
        self.create_file(name, content).await
    }

    async fn read(&self, name: &str, offset: u64, length: u64) -> Result<Bytes, DestinationError> {
        let path = self.path_of("read", name)?;
        let read = async {
            let file = File::open(&path, OpenMode::Read).await?;
            let length = length.min(file.len().await?.saturating_sub(offset));
            let length = usize::try_from(length).map_err(io::Error::other)?;
            file.read_at(offset, length).await
        };
        read.await.map_err(|error| self.error("read", name, &error))
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, DestinationError> {
        let mut found = Vec::new();
        self.visit(prefix, &mut |object| found.push(object)).await?;
        found.sort();
        Ok(found)
    }

    async fn visit(&self, prefix: &str, see: &mut (dyn FnMut(ListedObject) + Send)) -> Result<(), DestinationError> {
        let directory = prefix.rfind('/').map_or("", |at| &prefix[..=at]);
        if !directory.is_empty() {
            self.path_of("list", directory.trim_end_matches('/'))?;
        }
        // If the whole directory is missing, that is an error, not an empty list.
        if self.was_used.load(Ordering::Relaxed) {
            self.check_identity("list", prefix).await?;
        }
        self.walk(directory, prefix, see).await.map_err(|error| self.error("list", prefix, &error))
    }

    fn is_listing_free(&self) -> bool {
        true
    }

    fn mark_used(&self) {
        self.was_used.store(true, Ordering::Relaxed);
    }

    async fn delete(&self, name: &str) -> Result<(), DestinationError> {
        let path = self.path_of("delete", name)?;
        let removal = async {
            disk::remove_file(&path).await?;
            disk::sync_directory(path.parent().unwrap_or(&self.root)).await
        };
        match removal.await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(self.error("delete", name, &error)),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_temporary_files_of_yesterday_are_stale() {
        seawall_host::real::install();
        let begun = UnixMillis(1_800_000_000_000);
        let name = temporary_name("0-1.seg", begun);
        assert!(is_temporary(&name) && !is_stale(&name, begun));
        assert!(!is_stale(&name, UnixMillis(begun.0 + STALE_MILLIS)), "it may still be written");
        assert!(is_stale(&name, UnixMillis(begun.0 + STALE_MILLIS + 1)));
        for other in ["0-1.seg", ".tmp", ".a.tmp", ".a.b.c.tmp", ".a.0000000000000000.c", "a.0.0.tmp"] {
            assert!(!is_stale(other, UnixMillis(i64::MAX)), "{other}");
        }
    }
}
