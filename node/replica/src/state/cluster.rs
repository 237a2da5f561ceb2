//! The replicated state of the whole cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Epoch, Incarnation};
use seawall_proto::v1;
use seawall_proto::v1::append_response::Reason;
use seawall_proto::v1::command::Command;

use super::database::DatabaseState;
use super::removal::RemovedDatabase;
use super::view::judged;
use crate::state::{Applied, SegmentRecord};

/// Everything that the applied log has produced, except for the position log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterState {
    /// Shared with copies of the state: a copy costs only what changes while it exists.
    pub(super) databases: BTreeMap<DatabaseName, Arc<DatabaseState>>,
    retired: BTreeMap<u64, u64>,
    pub(super) removed: BTreeMap<(DatabaseName, Incarnation), RemovedDatabase>,
    alerts: Vec<v1::NotedAlert>,
}

/// What a command did.
#[derive(Clone, Debug, PartialEq)]
pub struct Effect {
    /// The answer for the proposer.
    pub applied: Applied,
    /// The new record of the position log.
    pub record: Option<(DatabaseName, SegmentRecord)>,
}

impl From<Applied> for Effect {
    fn from(applied: Applied) -> Self {
        Self { applied, record: None }
    }
}

impl ClusterState {
    /// Every database, in the order of names.
    pub fn databases(&self) -> &BTreeMap<DatabaseName, Arc<DatabaseState>> {
        &self.databases
    }

    /// Databases that `command` may change, including removed ones with the same names.
    pub(crate) fn changed_by(&self, command: &v1::Command) -> Vec<DatabaseName> {
        let one = |name: &String| name.parse().into_iter().collect();
        match &command.command {
            Some(Command::Claim(claim)) => one(&claim.database),
            Some(Command::Append(append)) => one(&append.database),
            Some(Command::Abandon(abandon)) => one(&abandon.database),
            Some(Command::Release(release)) => one(&release.database),
            Some(Command::Remove(remove)) => one(&remove.database),
            Some(Command::Progress(progress)) => {
                let names = progress.destinations.iter().map(|news| &news.database);
                let names = names.chain(progress.retention.iter().map(|decree| &decree.database));
                let names = names.chain(progress.verifications.iter().map(|news| &news.database));
                let names = names.chain(progress.name_keys.iter().map(|news| &news.database));
                names.filter_map(|name| name.parse().ok()).collect()
            }
            Some(Command::ForgetDestination(_)) => self.databases.keys().cloned().collect(),
            Some(Command::NoteAlerts(_)) | None => Vec::new(),
        }
    }

    /// The problems that people have been told about, and not yet that they are over.
    pub fn alerts(&self) -> &[v1::NotedAlert] {
        &self.alerts
    }

    /// Replaces them.
    pub(crate) fn note_alerts(&mut self, alerts: Vec<v1::NotedAlert>) {
        self.alerts = alerts;
    }

    /// Former members, by Raft id, with the id from their configuration.
    pub fn retired(&self) -> &BTreeMap<u64, u64> {
        &self.retired
    }

    /// Records that these nodes are no longer members, in the form of [`Self::retired`].
    pub fn retire(&mut self, nodes: impl IntoIterator<Item = (u64, u64)>) {
        self.retired.extend(nodes);
    }

    /// Applies the command of log entry `index`, which has a payload of `payload_len` bytes.
    ///
    /// An invalid command is refused and changes nothing: it is in the log, so every node must get past it.
    pub fn apply(&mut self, command: &v1::Command, index: u64, payload_len: u32) -> Effect {
        match &command.command {
            Some(Command::Claim(claim)) => match claim.database.parse::<DatabaseName>() {
                Ok(name) => self.claim(name, claim, index).into(),
                Err(error) => refuse(error.to_string()),
            },
            Some(Command::Append(append)) => self.append(append, index, payload_len),
            Some(Command::Progress(progress)) => {
                for news in &progress.destinations {
                    if let Some(database) = self.database_mut(&news.database) {
                        database.progress(news);
                    }
                }
                for decree in &progress.retention {
                    if let Some(database) = self.database_mut(&decree.database) {
                        database.decree_retention(decree);
                    }
                }
                for news in &progress.verifications {
                    if let Some(database) = self.database_mut(&news.database) {
                        database.verified(news);
                    }
                }
                for news in &progress.name_keys {
                    if let Some(database) = self.database_mut(&news.database) {
                        // The names of existing objects use the first key.
                        database.name_key = database.name_key.or_else(|| news.key[..].try_into().ok());
                    }
                }
                Applied::Done.into()
            }
            Some(Command::Abandon(abandon)) => {
                if let Some(database) = self.database_mut(&abandon.database) {
                    database.open.take_if(|open| open.stream == abandon.stream);
                }
                Applied::Done.into()
            }
            Some(Command::Release(release)) => {
                if let Some(database) = self.database_mut(&release.database) {
                    database.release(release.agent_id, Epoch(release.epoch));
                }
                Applied::Done.into()
            }
            Some(Command::Remove(remove)) => match self.remove(remove) {
                Ok(()) => Applied::Done.into(),
                Err(message) => refuse(message),
            },
            Some(Command::ForgetDestination(forget)) => {
                for database in self.databases.values_mut().map(Arc::make_mut) {
                    database.destinations.remove(&forget.destination);
                    database.verifications.remove(&forget.destination);
                }
                Applied::Done.into()
            }
            Some(Command::NoteAlerts(note)) => {
                self.note_alerts(note.alerts.clone());
                Applied::Done.into()
            }
            None => refuse("the command is empty".to_owned()),
        }
    }

    fn database_mut(&mut self, name: &str) -> Option<&mut DatabaseState> {
        self.databases.get_mut(&name.parse::<DatabaseName>().ok()?).map(Arc::make_mut)
    }

    /// The leader judges a file by the state that it has applied. Entries before the claim may change that state.
    fn claim(&mut self, name: DatabaseName, claim: &v1::ClaimCommand, index: u64) -> Applied {
        if claim.judged != self.judged(&name) {
            return Applied::Overtaken;
        }
        let database = self.databases.entry(name).or_insert_with(|| Arc::new(DatabaseState::begin(claim)));
        Arc::make_mut(database).claim(claim, index)
    }

    /// What a claim of the database must name to be granted; `None` for an unknown database.
    pub(crate) fn judged(&self, name: &DatabaseName) -> Option<v1::JudgedState> {
        self.databases.get(name).map(|database| judged(&database.head, database.epoch))
    }

    fn append(&mut self, append: &v1::AppendCommand, index: u64, payload_len: u32) -> Effect {
        let name = match append.database.parse::<DatabaseName>() {
            Ok(name) => name,
            Err(error) => return refuse(error.to_string()),
        };
        let Some(database) = self.databases.get_mut(&name).map(Arc::make_mut) else {
            return refuse(format!("database {name} was never claimed"));
        };
        let (applied, record) = database.append(append, index, payload_len);
        Effect { applied, record: record.map(|record| (name, record)) }
    }
}

fn refuse(message: String) -> Effect {
    Applied::Refused { reason: Reason::Invalid, message, head: v1::Head::default() }.into()
}

#[cfg(test)]
#[path = "cluster_tests.rs"]
mod tests;
