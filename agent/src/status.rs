//! What an agent reports about each of its databases.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_proto::position::{Epoch, Position, Txid};

/// What the agent is doing with a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DatabaseState {
    /// Opening the database.
    #[default]
    Opening,
    /// There is no file. Tried again every second.
    Missing,
    /// The database can't be used as it is; [`DatabaseStatus::last_error`] says why. Tried again every second.
    Unusable,
    /// Looking for the leader and claiming the database, or waiting for another agent to release it.
    Claiming,
    /// The cluster follows another copy of the database, whose state this one does not continue.
    Refused,
    /// Comparing the database with what the cluster has.
    Resyncing,
    /// Shipping what is committed.
    Live,
    /// The cluster is unreachable, or accepts nothing at the moment; commits stay in the WAL.
    Waiting,
    /// Another agent has taken over: this one no longer ships the database.
    Fenced,
    /// Shut down.
    Stopped,
}

/// The state of a database at its agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DatabaseStatus {
    /// What the agent is doing.
    pub state: DatabaseState,
    /// The agent's claim.
    pub epoch: Epoch,
    /// The last claim was refused because another agent is connected and has shipped the database.
    pub is_held: bool,
    /// The file is not in WAL mode. The agent turns that on after its claim.
    pub lacks_wal_mode: bool,
    /// The newest state that a majority of the nodes has on disk, as far as this agent knows.
    pub head: Position,
    /// The last transaction captured and handed to the network.
    pub shipped: Txid,
    /// Encoded bytes that are not acknowledged yet.
    pub pending_bytes: u64,
    /// For how long some commits have been waiting for their acknowledgement, as far as the agent knows; zero below
    /// five seconds.
    pub behind: Duration,
    /// The length of the database's WAL file, as it was some seconds ago.
    pub wal_bytes: u64,
    /// The last thing that went wrong, if it still matters.
    pub last_error: Option<String>,
    /// How often the database was compared with the cluster's copy, by reason.
    pub resyncs: BTreeMap<String, u64>,
    /// The WAL reached its limit while nothing could be shipped: the waiting commits will be shipped as one
    /// transaction.
    pub gathering: bool,
    /// Things an operator should know about the application's SQLite, such as known defects of its version.
    pub warnings: Vec<String>,
}

impl DatabaseState {
    /// What this state means for the application's commits. There is no catch-all here: a new state has to say it.
    pub(crate) const fn protection(self) -> Protection {
        match self {
            Self::Opening | Self::Claiming | Self::Resyncing | Self::Live | Self::Waiting => Protection::Shipped,
            Self::Missing => Protection::Missing,
            Self::Unusable | Self::Refused | Self::Fenced | Self::Stopped => Protection::Unprotected,
        }
    }
}

/// What becomes of the commits to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    /// The agent ships them, or is about to. Only a confirmation shows that they arrive.
    Shipped,
    /// There is no file, so there are no commits here.
    Missing,
    /// They do not reach the cluster until somebody acts.
    Unprotected,
}

impl DatabaseStatus {
    /// Why commits of the database are not acknowledged yet, and what to do, for people.
    pub(crate) fn explain(&self) -> String {
        let error = self.last_error.as_deref();
        match self.state {
            DatabaseState::Opening => error.unwrap_or("it is being opened").to_owned(),
            DatabaseState::Missing => {
                "no machine has this database: create the file, or correct its path in the configuration".to_owned()
            }
            DatabaseState::Unusable | DatabaseState::Refused => error.unwrap_or("see the log").to_owned(),
            DatabaseState::Claiming | DatabaseState::Waiting => match error {
                Some(error) => format!("it is waiting for the cluster: {error}"),
                None => "it is waiting for the cluster".to_owned(),
            },
            DatabaseState::Resyncing => "it is being compared with the cluster's copy".to_owned(),
            DatabaseState::Live => "its commits are on their way to the cluster".to_owned(),
            DatabaseState::Fenced => "another machine has taken it over. Stop the application that uses this file. If \
                                      this file is the one to keep, stop the other machine's Seawall instead, and \
                                      restart this one: it then says what to do"
                .to_owned(),
            DatabaseState::Stopped => "it is no longer shipped".to_owned(),
        }
    }
}
