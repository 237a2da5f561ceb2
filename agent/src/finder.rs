//! Finds databases in directories, as they come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use seawall_host::local::{self, Entry, Identity};
use seawall_host::watch::{self, OnChange, Watch};
use seawall_host::{task, time};
use seawall_proto::database_name::DatabaseName;
use tokio::sync::{mpsc, oneshot};

use crate::search::Search;
use crate::{DatabaseConfig, Databases};

/// How often everything is searched again: notifications may be missed.
const SEARCH_EVERY: Duration = Duration::from_secs(60);
/// How often to check that the searched directories are still the same: nothing reports changes further above them.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long to ignore a file that was just created or replaced: it may be about to be renamed.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// The suffixes of the files that SQLite creates next to a database.
const BESIDE: [&str; 3] = ["-wal", "-shm", "-journal"];

/// What happened to a file.
pub(crate) enum FileEvent {
    /// A database is there, below this directory of a search.
    Found(DatabaseConfig, Option<Arc<Path>>),
    /// The file of this database is gone.
    Gone(DatabaseName),
    /// Everything was searched, and what was found has been reported.
    AllFound,
    /// Everything was searched as this one asked, and what was found has been reported.
    Searched(oneshot::Sender<()>),
}

/// What a finder is told.
pub(crate) enum Ring {
    /// Something has changed at this path.
    Changed(PathBuf),
    /// Search everything now; see [`FileEvent::Searched`].
    Search(oneshot::Sender<()>),
}

/// Finds databases in directories.
pub(crate) struct Finder {
    searches: Vec<Search>,
    /// By path; without a name if it is listed individually.
    found: BTreeMap<PathBuf, Option<DatabaseName>>,
    /// The files that have these names.
    names: BTreeMap<DatabaseName, PathBuf>,
    /// Where files that cannot be shipped are listed.
    databases: Databases,
    directories: BTreeMap<PathBuf, Watch>,
    /// Symbolic links and special files that were seen.
    links: BTreeSet<PathBuf>,
    rings: mpsc::UnboundedSender<Ring>,
    rung: mpsc::UnboundedReceiver<Ring>,
}

impl Finder {
    /// Follows these searches. The databases `listed` are shipped whether they are found or not; the others in
    /// `databases` were found before. Files that cannot be shipped are listed there, too.
    pub(crate) fn new(searches: Vec<Search>, listed: &[DatabaseConfig], databases: Databases) -> Self {
        let (rings, rung) = mpsc::unbounded_channel();
        let before = databases.all().into_iter().map(|database| (database.path, database.name));
        let mut found: BTreeMap<PathBuf, Option<DatabaseName>> =
            before.map(|(path, name)| (path, Some(name))).collect();
        found.extend(listed.iter().map(|database| (database.path.clone(), None)));
        let mut names: BTreeMap<DatabaseName, PathBuf> =
            found.iter().filter_map(|(path, name)| Some((name.clone()?, path.clone()))).collect();
        names.extend(listed.iter().map(|database| (database.name.clone(), database.path.clone())));
        Self { searches, found, names, databases, directories: BTreeMap::new(), links: BTreeSet::new(), rings, rung }
    }

    /// Reaches it while it runs.
    pub(crate) fn bell(&self) -> mpsc::UnboundedSender<Ring> {
        self.rings.clone()
    }

    /// Reports databases that appear and disappear, while it is polled.
    pub(crate) async fn run(mut self, mut tell: impl FnMut(FileEvent) + Send) {
        let on_change = |search: &Search| {
            let (rings, directory) = (self.rings.clone(), search.directory().to_owned());
            watch::on_change(
                &[search.directory()],
                &(Arc::new(move |_: &_| _ = rings.send(Ring::Changed(directory.clone()))) as OnChange),
            )
        };
        // The directories themselves may appear, disappear and be replaced.
        let _watches: Vec<Watch> = self.searches.iter().map(on_change).collect();
        let mut asking = Vec::new();
        loop {
            let roots = self.roots().await;
            self.search_all(&mut tell).await;
            tell(FileEvent::AllFound);
            asking.drain(..).for_each(|done| tell(FileEvent::Searched(done)));
            let again = time::Instant::now() + SEARCH_EVERY;
            while asking.is_empty() && time::Instant::now() < again {
                let mut paths = BTreeSet::new();
                let mut next = time::timeout_at(time::next_tick(CHECK_EVERY), self.rung.recv()).await.ok().flatten();
                if matches!(next, Some(Ring::Changed(_))) {
                    time::sleep(DEBOUNCE).await;
                }
                while let Some(ring) = next {
                    match ring {
                        Ring::Changed(path) => _ = paths.insert(path),
                        Ring::Search(done) => asking.push(done),
                    }
                    next = self.rung.try_recv().ok();
                }
                let has_rung = self.searches.iter().any(|search| paths.contains(search.directory()));
                if has_rung || self.roots().await != roots {
                    // It is another directory, or changes were missed.
                    break;
                }
                self.look(paths.into_iter().collect(), &mut tell).await;
            }
        }
    }

    /// Which directories are at the paths of the searches.
    async fn roots(&self) -> Vec<Option<Identity>> {
        let paths: Vec<PathBuf> = self.searches.iter().map(|search| search.directory().to_owned()).collect();
        let identity = |path: &PathBuf| Some(local::stat(path).ok()??.identity);
        task::blocking(move || paths.iter().map(identity).collect()).await.unwrap_or_default()
    }

    async fn search_all(&mut self, tell: &mut (impl FnMut(FileEvent) + Send)) {
        self.look(self.found.keys().cloned().collect(), tell).await;
        // These may be links.
        let directories: Vec<PathBuf> = self.searches.iter().map(|search| search.directory().to_owned()).collect();
        let below = self.list(directories).await;
        self.look(below, tell).await;
    }

    /// Checks what is at these paths, and below them.
    async fn look(&mut self, mut paths: Vec<PathBuf>, tell: &mut (impl FnMut(FileEvent) + Send)) {
        while !paths.is_empty() {
            let looking = task::blocking(move || paths.into_iter().map(inspect).collect());
            let mut looked: Vec<(_, PathBuf, Option<PathBuf>)> = looking.await.unwrap_or_default();
            // Deleted files first: a renamed file may take the name of one.
            looked.sort_by_key(|(entry, ..)| !matches!(entry, Ok(Entry::Nothing)));
            let mut directories = Vec::new();
            for (entry, path, target) in looked {
                if !matches!(entry, Ok(Entry::Other)) {
                    self.links.remove(&path);
                }
                match entry {
                    Ok(Entry::Directory) => directories.push(path),
                    Ok(Entry::File) => self.is_there(path, tell),
                    Ok(Entry::Nothing) => self.is_gone(&path, tell),
                    Ok(Entry::Other) => self.is_link(path, target.as_deref(), tell),
                    // The task of a database that is shipped already notices this by itself.
                    Err(_) if self.found.contains_key(&path) || !self.is_searched_for(&path) => {}
                    Err(error) => self.refuse(path, format!("cannot look for databases there: {error}"), false),
                }
            }
            directories.retain(|directory| self.searches.iter().any(|search| search.goes_into(directory)));
            paths = self.list(directories).await;
        }
    }

    /// Lists what is new in these directories, and watches them from now on.
    async fn list(&mut self, directories: Vec<PathBuf>) -> Vec<PathBuf> {
        // Watch them before listing them, or changes in between would be missed.
        directories.iter().for_each(|directory| self.watch(directory));
        let listing = task::blocking(move || {
            directories.into_iter().map(|directory| (local::names(&directory), directory)).collect()
        });
        let listed: Vec<(_, PathBuf)> = listing.await.unwrap_or_default();
        let mut paths = Vec::new();
        for (names, directory) in listed {
            match names {
                Ok(names) => {
                    self.databases.forget_refused(&directory);
                    paths.extend(names.iter().filter(|name| is_main(name)).map(|name| directory.join(name)));
                }
                Err(error) => {
                    // Another one may replace it.
                    self.directories.remove(&directory);
                    let is_missing = error.kind() == std::io::ErrorKind::NotFound;
                    let advice = if is_missing { "; create it, or correct the configuration" } else { "" };
                    self.refuse(directory, format!("cannot search it for databases: {error}{advice}"), is_missing);
                }
            }
        }
        paths.retain(|path| !self.found.contains_key(path));
        paths
    }

    /// Watches a directory, which may have been replaced since the last time.
    fn watch(&mut self, directory: &Path) {
        let (rings, below) = (self.rings.clone(), directory.to_owned());
        let root = self.searches.iter().find(|search| directory.starts_with(search.directory()));
        let root = root.map_or_else(|| directory.to_owned(), |search| search.directory().to_owned());
        let on_change: OnChange = Arc::new(move |name| {
            if name.is_empty() {
                let _ = rings.send(Ring::Changed(root.clone()));
            } else if is_main(name) {
                let _ = rings.send(Ring::Changed(below.join(name)));
            }
        });
        self.directories.insert(directory.to_owned(), watch::on_name_change(directory, &on_change));
    }

    fn is_there(&mut self, path: PathBuf, tell: &mut impl FnMut(FileEvent)) {
        if self.found.contains_key(&path) {
            return;
        }
        let Some(database) = self.searches.iter().find_map(|search| search.database(&path)) else { return };
        let problem = match database {
            Ok(database) => match self.names.get(&database.name) {
                None => {
                    self.databases.forget_refused(&path);
                    self.names.insert(database.name.clone(), path.clone());
                    // The directory of one search may be a link in that of another.
                    let roots = self.searches.iter().map(Search::directory).filter(|root| path.starts_with(root));
                    let root = roots.max().map(Arc::from);
                    self.found.insert(path, Some(database.name.clone()));
                    return tell(FileEvent::Found(database, root));
                }
                Some(other) => {
                    format!("`{}` is {} already; rename one of the two files", database.name, other.display())
                }
            },
            Err(error) => format!("{error}. Rename the file, or list it individually with a `name`"),
        };
        self.refuse(path, problem, false);
    }

    /// A symbolic link may lead anywhere, and users who may write here may not be allowed to read there. Only those
    /// that the configuration names are followed. `target` is the file that this one leads to, if any.
    fn is_link(&mut self, path: PathBuf, target: Option<&Path>, tell: &mut impl FnMut(FileEvent)) {
        let is_root = self.searches.iter().any(|search| search.directory() == path);
        if is_root || self.found.get(&path) == Some(&None) {
            return;
        }
        if self.links.insert(path.clone()) {
            self.is_gone(&path, tell);
            if self.is_searched_for(&path) {
                tracing::warn!(
                    path = %path.display(),
                    "skipping a symbolic link or special file: if it leads to databases that are not found otherwise, \
                     list it by itself"
                );
            }
        }
        let is_matched = |path: &Path| self.searches.iter().any(|search| search.database(path).is_some());
        if is_matched(&path) && target.is_some_and(|target| !is_matched(target) && !self.found.contains_key(target)) {
            let problem = "it is a symbolic link, which patterns do not follow: list it by itself";
            self.databases.refuse(path, problem.to_owned(), false);
        } else {
            self.databases.forget_refused(&path);
        }
    }

    /// Whether a database may be at `path`, or below it.
    fn is_searched_for(&self, path: &Path) -> bool {
        self.searches.iter().any(|search| search.database(path).is_some() || search.goes_into(path))
    }

    /// The file at `path` is not shipped. This is logged once.
    fn refuse(&self, path: PathBuf, problem: String, is_missing: bool) {
        if self.databases.refuse(path.clone(), problem.clone(), is_missing) {
            tracing::error!(path = %path.display(), problem, "file not shipped");
        }
    }

    fn is_gone(&mut self, path: &Path, tell: &mut impl FnMut(FileEvent)) {
        self.databases.forget_refused(path);
        if let Some(Some(name)) = self.found.get(path) {
            self.names.remove(name);
            tell(FileEvent::Gone(name.clone()));
            self.found.remove(path);
        }
        if self.directories.remove(path).is_some() {
            let below: Vec<PathBuf> = self.found.keys().filter(|file| file.starts_with(path)).cloned().collect();
            below.iter().for_each(|file| self.is_gone(file, tell));
            self.directories.retain(|directory, _| !directory.starts_with(path));
        }
    }
}

/// What is at `path`; for a symbolic link to a file, also where that file is. This blocks.
fn inspect(path: PathBuf) -> (std::io::Result<Entry>, PathBuf, Option<PathBuf>) {
    let entry = local::entry(&path);
    let target = if matches!(entry, Ok(Entry::Other)) { linked_file(&path) } else { None };
    (entry, path, target)
}

/// The file that `link` leads to. One in the link's own directory is named through that, which may be a link too.
fn linked_file(link: &Path) -> Option<PathBuf> {
    let target = local::resolve(link).ok().filter(|target| matches!(local::entry(target), Ok(Entry::File)))?;
    let directory = link.parent()?;
    match target.strip_prefix(local::resolve(directory).ok()?) {
        Ok(below) => Some(directory.join(below)),
        Err(_) => Some(target),
    }
}

/// Whether this is not one of the files that SQLite creates next to a database.
fn is_main(name: &OsStr) -> bool {
    let name = name.as_encoded_bytes();
    !BESIDE.iter().any(|suffix| name.ends_with(suffix.as_bytes()))
}
