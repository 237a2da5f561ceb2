//! Databases that are removed: first scheduled, then removed, then remembered for a while.

use std::sync::Arc;

use seawall_history::Ancestry;
use seawall_host::probe::sometimes;
use seawall_proto::database_name::{DatabaseName, InvalidDatabaseName};
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use seawall_proto::v1::remove_command::Step;

use super::cluster::ClusterState;

/// How long nodes remember a removed database, in milliseconds. A node that was away for less deletes its copy when it
/// returns.
const REMEMBERED_MS: i64 = 90 * 24 * 3600 * 1000;

/// A database that was removed.
#[derive(Clone, Debug, PartialEq)]
pub struct RemovedDatabase {
    /// Its name. Another database may have it now.
    pub name: DatabaseName,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// The cluster's time when it was removed, milliseconds since 1970.
    pub time_ms: i64,
    /// Whether its objects at the destinations still have to be deleted.
    pub at_destinations: bool,
    /// Its last generation.
    pub generation: Arc<v1::Generation>,
    /// Its last transaction.
    pub txid: Txid,
}

impl RemovedDatabase {
    /// That of its last state.
    pub fn ancestry(&self) -> Ancestry {
        Ancestry::of(&self.generation, self.txid)
    }

    pub(crate) fn to_message(&self) -> v1::RemovedDatabase {
        v1::RemovedDatabase {
            database: self.name.to_string(),
            incarnation: self.incarnation.0,
            time_ms: self.time_ms,
            at_destinations: self.at_destinations,
            generation: Some(v1::Generation::clone(&self.generation)),
            txid: self.txid.0,
        }
    }

    pub(crate) fn from_message(message: &v1::RemovedDatabase) -> Result<Self, InvalidDatabaseName> {
        Ok(Self {
            name: message.database.parse()?,
            incarnation: Incarnation(message.incarnation),
            time_ms: message.time_ms,
            at_destinations: message.at_destinations,
            generation: Arc::new(message.generation.clone().unwrap_or_default()),
            txid: Txid(message.txid),
        })
    }
}

impl ClusterState {
    /// Databases that were removed in the last months.
    pub fn removed(&self) -> impl Iterator<Item = &RemovedDatabase> {
        self.removed.values()
    }

    /// The incarnations of removed databases with this name.
    pub(crate) fn removed_incarnations(&self, name: &DatabaseName) -> Vec<Incarnation> {
        let all = (name.clone(), Incarnation(0))..=(name.clone(), Incarnation(u64::MAX));
        self.removed.range(all).map(|((_, incarnation), _)| *incarnation).collect()
    }

    /// The last removed database with this name, if its objects at the destinations are still to be deleted.
    pub(crate) fn being_deleted(&self, name: &DatabaseName) -> Option<&RemovedDatabase> {
        let all = (name.clone(), Incarnation(0))..=(name.clone(), Incarnation(u64::MAX));
        self.removed.range(all).map(|(_, removed)| removed).rfind(|removed| removed.at_destinations)
    }

    /// Adds the removed databases of a snapshot.
    pub(crate) fn remember_removed(&mut self, removed: impl IntoIterator<Item = RemovedDatabase>) {
        self.removed.extend(removed.into_iter().map(|it| ((it.name.clone(), it.incarnation), it)));
    }

    /// Takes one step of a removal, or returns why it is refused.
    pub(super) fn remove(&mut self, command: &v1::RemoveCommand) -> Result<(), String> {
        let name: DatabaseName = command.database.parse().map_err(|error: InvalidDatabaseName| error.to_string())?;
        let incarnation = Incarnation(command.incarnation);
        if let Some(Step::Cleaned(_)) = command.step {
            if let Some(removed) = self.removed.get_mut(&(name, incarnation)) {
                removed.at_destinations = false;
            }
            return Ok(());
        }
        let known = self.databases.get_mut(&name).filter(|database| database.head.incarnation == incarnation.0);
        let database = known
            .map(Arc::make_mut)
            .ok_or_else(|| format!("there is no database `{name}`, or it was removed and has come again"))?;
        match command.step {
            Some(Step::Schedule(removal)) => database.removal = Some(removal),
            Some(Step::Cancel(_)) => database.removal = None,
            Some(Step::Remove(time_ms)) => {
                let due = database.removal.filter(|removal| removal.due_ms <= time_ms);
                let removal = due.ok_or_else(|| format!("`{name}` is not due for removal"))?;
                sometimes("database removed");
                let (generation, txid) = (Arc::clone(&database.generation), Txid(database.head.txid));
                self.databases.remove(&name);
                self.removed.retain(|_, it| it.at_destinations || it.time_ms.saturating_add(REMEMBERED_MS) > time_ms);
                let at_destinations = removal.at_destinations;
                self.remember_removed([RemovedDatabase {
                    name,
                    incarnation,
                    time_ms,
                    at_destinations,
                    generation,
                    txid,
                }]);
            }
            Some(Step::Cleaned(_)) | None => return Err("this node does not know this step of a removal".to_owned()),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::v1::command::Command;

    use super::*;
    use crate::state::Applied;

    fn state() -> ClusterState {
        let mut state = ClusterState::default();
        claim(&mut state, 7);
        state
    }

    fn claim(state: &mut ClusterState, incarnation: u64) {
        let judged = state.judged(&"app".parse().unwrap());
        let claim =
            v1::ClaimCommand { database: "app".to_owned(), incarnation, agent_id: 1, judged, ..Default::default() };
        state.apply(&v1::Command { command: Some(Command::Claim(claim)) }, 1, 0);
    }

    fn step(state: &mut ClusterState, step: Step) -> bool {
        let remove = v1::RemoveCommand { database: "app".to_owned(), incarnation: 7, step: Some(step) };
        state.apply(&v1::Command { command: Some(Command::Remove(remove)) }, 2, 0).applied == Applied::Done
    }

    fn schedule(state: &mut ClusterState) {
        assert!(step(state, Step::Schedule(v1::Removal { due_ms: 100, at_destinations: true })));
    }

    #[test]
    fn a_database_goes_when_its_time_has_come_and_not_before() {
        seawall_host::real::install();
        let mut state = state();
        assert!(!step(&mut state, Step::Remove(1000)), "nobody decided on it");
        schedule(&mut state);
        assert!(!step(&mut state, Step::Remove(99)));
        assert_eq!(state.databases().len(), 1);
        assert!(step(&mut state, Step::Remove(100)));
        assert!(state.databases().is_empty());
        let removed: Vec<_> = state.removed().map(|it| (it.incarnation.0, it.at_destinations)).collect();
        assert_eq!(removed, [(7, true)]);
        assert!(step(&mut state, Step::Cleaned(true)));
        assert!(state.removed().all(|it| !it.at_destinations));
    }

    #[test]
    fn shipping_a_database_again_cancels_its_removal() {
        let mut state = state();
        schedule(&mut state);
        claim(&mut state, 8);
        assert!(!step(&mut state, Step::Remove(1000)));
        schedule(&mut state);
        assert!(step(&mut state, Step::Cancel(true)));
        assert!(!step(&mut state, Step::Remove(1000)));
        assert_eq!(state.databases().len(), 1);
    }

    #[test]
    fn one_that_comes_after_it_is_another_one() {
        seawall_host::real::install();
        let mut state = state();
        schedule(&mut state);
        assert!(step(&mut state, Step::Remove(100)));
        claim(&mut state, 8);
        assert!(!step(&mut state, Step::Schedule(v1::Removal::default())), "of incarnation 7");
        assert_eq!(state.databases().values().map(|it| it.head.incarnation).collect::<Vec<_>>(), [8]);
    }

    #[test]
    fn those_that_are_long_gone_are_forgotten_once_nothing_is_left_of_them() {
        seawall_host::real::install();
        let mut state = ClusterState::default();
        for (incarnation, cleaned) in [(1, true), (2, false)] {
            let gone = RemovedDatabase {
                name: "old".parse().unwrap(),
                incarnation: Incarnation(incarnation),
                time_ms: 0,
                at_destinations: !cleaned,
                generation: Arc::default(),
                txid: Txid(1),
            };
            state.remember_removed([gone]);
        }
        claim(&mut state, 7);
        schedule(&mut state);
        assert!(step(&mut state, Step::Remove(REMEMBERED_MS)));
        assert_eq!(state.removed().map(|it| it.incarnation.0).collect::<Vec<_>>(), [7, 2]);
    }
}
