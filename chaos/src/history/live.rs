//! Answers questions about a history while the run continues.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::event::{Event, Recorded, Row, Wanted};
use super::generation::Generation;
use super::trails::Trails;

/// Counts for the progress display.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Seen {
    /// Transactions that applications reported.
    pub commits: u64,
    /// Successful syncs.
    pub promises: u64,
    /// Successful restores.
    pub restores: u64,
    /// Current faults.
    pub faults_under_way: u64,
}

/// What is derived from the events so far.
#[derive(Default)]
pub(super) struct Live {
    seen: Seen,
    databases: BTreeMap<String, Database>,
    /// The database of each sync in progress.
    syncs: BTreeMap<u64, String>,
    last_sync: u64,
    /// The times at which a majority of the nodes was lost for good.
    losses_ms: Vec<u64>,
    trails: Trails,
}

#[derive(Default)]
struct Database {
    generation: Generation,
    last_committed: u64,
    promised: BTreeSet<u64>,
}

impl Live {
    pub(super) fn see(&mut self, recorded: &Recorded) {
        self.trails.see(recorded);
        match &recorded.event {
            Event::Committed { application, database, seq, .. } => {
                self.seen.commits += 1;
                let database = self.database(database);
                if database.generation.committed(application) == database.generation.now() {
                    database.last_committed = database.last_committed.max(*seq);
                }
            }
            Event::Resumed { application, database, seq, .. } => {
                let database = self.database(database);
                database.generation.resumed(application);
                database.last_committed = database.last_committed.max(*seq);
            }
            Event::SourceMayFallBack { database } => {
                let database = self.database(database);
                database.generation.fall_back();
                database.last_committed = 0;
            }
            Event::SyncBegan { sync, database, .. } => {
                self.last_sync = self.last_sync.max(*sync);
                self.syncs.insert(*sync, database.clone());
            }
            Event::SyncPromised { sync, promise } => {
                self.seen.promises += 1;
                if let Some(database) = self.syncs.remove(sync) {
                    self.database(&database).promised.insert(promise.position.txid);
                }
            }
            Event::SyncFailed { sync, .. } => {
                self.syncs.remove(sync);
            }
            Event::FaultBegan { .. } => self.seen.faults_under_way += 1,
            Event::FaultEnded { .. } => self.seen.faults_under_way = self.seen.faults_under_way.saturating_sub(1),
            Event::Restored { .. } => self.seen.restores += 1,
            Event::MajorityLost => self.losses_ms.push(recorded.at_ms),
            _ => {}
        }
    }

    pub(super) fn seen(&self) -> Seen {
        self.seen
    }

    pub(super) fn last_committed(&self, database: &str) -> u64 {
        self.databases.get(database).map_or(0, |database| database.last_committed)
    }

    pub(super) fn committed_by(&self, database: &str, application: &str, ms: u64) -> Option<Row> {
        self.trails.committed_by(database, application, ms)
    }

    pub(super) fn promised(&self, database: &str) -> Vec<Wanted> {
        let promised = self.databases.get(database).into_iter().flat_map(|database| &database.promised);
        promised.map(|txid| Wanted { txid: Some(*txid), as_of_ms: None }).collect()
    }

    pub(super) fn losses_ms(&self) -> &[u64] {
        &self.losses_ms
    }

    pub(super) fn next_sync(&self) -> u64 {
        self.last_sync + 1
    }

    fn database(&mut self, name: &str) -> &mut Database {
        // The lookup comes first, so that a commit does not have to copy the name.
        if !self.databases.contains_key(name) {
            self.databases.insert(name.to_owned(), Database::default());
        }
        self.databases.get_mut(name).expect("it was inserted")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn committed(application: &str, seq: u64) -> Event {
        Event::Committed { application: application.into(), database: "app".into(), seq, chain: 1, took_us: 0 }
    }

    fn see(live: &mut Live, event: Event) {
        live.see(&Recorded { at_ms: 0, event });
    }

    fn resumed(application: &str, seq: u64) -> Event {
        Event::Resumed { application: application.into(), database: "app".into(), seq, chain: 1 }
    }

    #[test]
    fn what_is_known_committed_ends_where_the_source_may_fall_back() {
        let mut live = Live::default();
        assert_eq!(live.last_committed("app"), 0);
        for event in [resumed("one", 0), resumed("two", 0), committed("one", 2), committed("two", 1)] {
            see(&mut live, event);
        }
        assert_eq!(live.last_committed("app"), 2);
        see(&mut live, Event::SourceMayFallBack { database: "app".into() });
        see(&mut live, committed("one", 3));
        assert_eq!(live.last_committed("app"), 0);
        see(&mut live, resumed("two", 1));
        see(&mut live, committed("one", 4));
        assert_eq!(live.last_committed("app"), 1);
        see(&mut live, resumed("one", 1));
        see(&mut live, committed("one", 2));
        assert_eq!(live.last_committed("app"), 2);
        assert_eq!(live.last_committed("other"), 0);
        assert_eq!(live.seen().commits, 5);
    }
}
