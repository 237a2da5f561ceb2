//! The databases of an agent.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use seawall_host::probe::mutant;
use seawall_host::time::Instant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::UnshippedFile;
use seawall_proto::v1::unshipped_file::Kind;

use crate::roll_call::{Inventory, LATE_AFTER, in_ms};
use crate::roster::Roster;
use crate::status::Protection;
use crate::{DatabaseHandle, DatabaseState, label_of};

const WRITTEN_ELSEWHERE: &str = "it was replaced or deleted, but an application still writes to the old file, where \
                                 its commits are lost; restart the application";

/// The databases of an agent. Files may come and go. Clones share the list.
#[derive(Clone)]
pub struct Databases(Arc<Mutex<Lists>>, Roster);

/// A database that is not shipped now.
#[derive(Clone, Debug)]
pub(crate) struct Unshipped {
    pub(crate) name: DatabaseName,
    /// Its file, for people.
    pub(crate) path: String,
    pub(crate) state: DatabaseState,
    /// Why.
    pub(crate) problem: String,
    pub(crate) wal_bytes: u64,
}

#[derive(Default)]
struct Lists {
    shipped: BTreeMap<DatabaseName, DatabaseHandle>,
    refused: BTreeMap<PathBuf, Refused>,
    /// The directories of the searches.
    directories: Vec<PathBuf>,
    /// Whether they may have files that are not listed here yet.
    is_searching: bool,
}

/// A file that was found and cannot be shipped, or a directory that cannot be searched.
struct Refused {
    problem: String,
    /// There is no such directory, perhaps because the application runs on another machine.
    is_missing: bool,
    since: Instant,
}

impl Databases {
    /// An empty list. Its databases are shipped to the cluster of `roster`.
    pub(crate) fn new(roster: Roster) -> Self {
        Self(Arc::default(), roster)
    }

    /// Whether their cluster currently has no leader, as far as its nodes answer: no commits reach it.
    pub fn are_without_leader(&self) -> bool {
        self.1.is_leaderless()
    }

    /// The current databases, ordered by name.
    pub fn all(&self) -> Vec<DatabaseHandle> {
        self.0.lock().shipped.values().cloned().collect()
    }

    /// One of them.
    pub fn get(&self, name: &DatabaseName) -> Option<DatabaseHandle> {
        self.0.lock().shipped.get(name).cloned()
    }

    /// The names of those that are in one of these states, `most` of them.
    pub(crate) fn names_in(&self, states: &[DatabaseState], most: usize) -> Vec<String> {
        let lists = self.0.lock();
        let those = lists.shipped.values().filter(|database| states.contains(&database.shared.state()));
        those.take(most).map(|database| database.name.to_string()).collect()
    }

    /// The files whose commits do not reach the cluster, or are late. Missing files are among them.
    pub fn exceptions(&self) -> Vec<UnshippedFile> {
        self.inventory(&Bytes::new()).exceptions
    }

    /// What is known about every file now, for the cluster with this uuid.
    pub(crate) fn inventory(&self, cluster: &Bytes) -> Inventory {
        let mut inventory = Inventory { exceptions: self.unnamed_files(), ..Inventory::default() };
        let mut is_standby = true;
        for database in self.all() {
            let (state, confirmation) = (database.shared.state(), database.shared.confirmation());
            if is_overlooked(state) {
                continue;
            }
            if let Some(waited) = database.shared.written_elsewhere() {
                let (problem, waited_ms) = (WRITTEN_ELSEWHERE.to_owned(), in_ms(waited));
                inventory.exceptions.push(UnshippedFile {
                    problem,
                    waited_ms,
                    ..database.unshipped(Kind::Unprotected)
                });
                continue;
            }
            let is_missing = state.protection() == Protection::Missing;
            is_standby &= is_missing;
            let appeared = database.shared.missed().filter(|_| !is_missing).unwrap_or(database.added);
            let waited = confirmation.as_ref().map_or(appeared, |confirmation| confirmation.at).elapsed();
            let kind = match (state.protection(), confirmation) {
                (Protection::Missing, _) => Kind::Missing,
                (Protection::Unprotected, _) | (Protection::Shipped, None) => Kind::Unprotected,
                (Protection::Shipped, Some(confirmation)) => {
                    inventory.is_shipped_elsewhere |= confirmation.cluster != cluster;
                    if waited <= LATE_AFTER {
                        inventory.confirmed_ago = inventory.confirmed_ago.max(waited);
                        continue;
                    }
                    Kind::Late
                }
            };
            inventory.exceptions.push(UnshippedFile { waited_ms: in_ms(waited), ..database.unshipped(kind) });
        }
        // Next to databases that are here, a missing directory may be a typing error that leaves others unprotected.
        inventory.exceptions.retain(|file| !is_standby || !file.name.is_empty() || file.kind() != Kind::Missing);
        inventory
    }

    /// The files that were found, but cannot be shipped under any name, and the directories that may have more.
    pub(crate) fn unnamed_files(&self) -> Vec<UnshippedFile> {
        let lists = self.0.lock();
        let refused = lists.refused.iter().map(|(path, Refused { problem, is_missing, since })| UnshippedFile {
            file: label_of(path),
            name: String::new(),
            problem: problem.clone(),
            kind: if *is_missing { Kind::Missing } else { Kind::Unprotected }.into(),
            waited_ms: in_ms(since.elapsed()),
        });
        let unsearched = lists.directories.iter().filter(|_| lists.is_searching).map(|path| UnshippedFile {
            file: label_of(path),
            problem: "it is still being searched for databases".to_owned(),
            ..UnshippedFile::default()
        });
        refused.chain(unsearched).collect()
    }

    /// Those that have a problem, or wait for the cluster.
    pub(crate) fn unshipped(&self) -> Vec<Unshipped> {
        use DatabaseState::{Live, Opening, Resyncing, Stopped};
        let is_fine = |state| matches!(state, Opening | Resyncing | Live | Stopped);
        let lists = self.0.lock();
        let others = lists.shipped.values().filter(|database| !is_fine(database.shared.state()));
        let describe = |database: &DatabaseHandle| {
            let status = database.status();
            // It may have changed since.
            (!is_fine(status.state)).then(|| Unshipped {
                name: database.name.clone(),
                path: database.path.display().to_string(),
                state: status.state,
                problem: status.last_error.unwrap_or_default(),
                wal_bytes: status.wal_bytes,
            })
        };
        others.filter_map(describe).collect()
    }

    /// The file at `path` cannot be shipped, or a directory `is_missing` there; false if that was known.
    pub(crate) fn refuse(&self, path: PathBuf, problem: String, is_missing: bool) -> bool {
        let mut lists = self.0.lock();
        let since = lists.refused.get(&path).map_or_else(Instant::now, |known| known.since);
        lists.refused.insert(path, Refused { problem, is_missing, since }).is_none()
    }

    /// The file at `path` is gone, or shipped.
    pub(crate) fn forget_refused(&self, path: &Path) {
        self.0.lock().refused.remove(path);
    }

    /// These directories are searched from the start. Until [`Databases::searched`], nothing is known about them.
    pub(crate) fn search_anew(&self, directories: Vec<PathBuf>) {
        let mut lists = self.0.lock();
        lists.refused.clear();
        (lists.directories, lists.is_searching) = (directories, true);
    }

    /// The directories may have changed: until [`Databases::searched`], the list is not known to be complete.
    pub(crate) fn search_again(&self) {
        self.0.lock().is_searching = true;
    }

    /// Every file that the searches match is listed here.
    pub(crate) fn searched(&self) {
        self.0.lock().is_searching = false;
    }

    pub(crate) fn insert(&self, database: DatabaseHandle) {
        self.0.lock().shipped.insert(database.name.clone(), database);
    }

    pub(crate) fn remove(&self, name: &DatabaseName) -> Option<DatabaseHandle> {
        self.0.lock().shipped.remove(name)
    }
}

/// Whether a deliberate defect leaves a database in this state out of reports.
fn is_overlooked(state: DatabaseState) -> bool {
    match state {
        DatabaseState::Fenced => mutant("fenced-file-is-fine"),
        DatabaseState::Refused => mutant("refused-file-is-fine"),
        DatabaseState::Unusable => mutant("unusable-file-is-fine"),
        _ => false,
    }
}
