//! The state of the databases' agents, as printed.

use std::time::Duration;

use indicatif::{BinaryBytes, HumanDuration};
use schemars::JsonSchema;
use seawall_proto::v1::AgentStatus;
use serde::Serialize;

/// The agent of a database.
#[derive(Serialize, JsonSchema)]
pub(super) struct AgentView {
    /// Its host, and the path of the database there.
    name: String,
    /// `attached`, `awaited` (by a new leader, or for some seconds), `gone`, `stopped` (in good order); `unknown` without a
    /// leader.
    state: String,
    /// For how long, as far as the leader knows.
    state_seconds: u32,
    /// The length of the database's WAL file, while it is attached.
    wal_bytes: u64,
    /// For how long some commits have been waiting for their acknowledgement.
    behind_seconds: u32,
    /// The WAL reached its limit: the waiting commits will be shipped as one transaction.
    gathering: bool,
    /// Why the cluster refused the last commits of the database; `None` if it accepted them.
    refused: Option<String>,
}

impl AgentView {
    pub(super) fn new(name: &str, status: Option<AgentStatus>) -> Self {
        let unknown = || AgentStatus { state: "unknown".to_owned(), ..AgentStatus::default() };
        let AgentStatus { state, seconds, wal_bytes, behind_seconds, gathering, refused, .. } =
            status.unwrap_or_else(unknown);
        let refused = Some(refused).filter(|refused| !refused.is_empty());
        // The agent chooses its name, and a terminal would obey control characters in it.
        let name = name.chars().filter(|character| !character.is_control()).collect();
        Self { name, state, state_seconds: seconds, wal_bytes, behind_seconds, gathering, refused }
    }

    /// The cell in a table: the agent's host, or why there is none.
    pub(super) fn cell(&self) -> String {
        match self.state.as_str() {
            "attached" => {
                let host = self.name.split(':').next().unwrap_or_default().to_owned();
                if self.behind_seconds == 0 { host } else { format!("{host}, {} behind", time(self.behind_seconds)) }
            }
            "gone" => format!("gone for {}", time(self.state_seconds)),
            state => state.to_owned(),
        }
    }

    pub(super) fn wal_cell(&self) -> String {
        if self.state == "attached" { BinaryBytes(self.wal_bytes).to_string() } else { "-".to_owned() }
    }
}

fn time(seconds: u32) -> HumanDuration {
    HumanDuration(Duration::from_secs(seconds.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_shows_the_host_or_why_there_is_none() {
        for (state, seconds, behind, cell, wal) in [
            ("attached", 9, 0, "web1", "5.00 MiB"),
            ("attached", 9, 40, "web1, 40 seconds behind", "5.00 MiB"),
            ("gone", 180, 0, "gone for 3 minutes", "-"),
            ("stopped", 180, 0, "stopped", "-"),
        ] {
            let (state, wal_bytes) = (state.to_owned(), 5 << 20);
            let status = AgentStatus { state, seconds, wal_bytes, behind_seconds: behind, ..AgentStatus::default() };
            let agent = AgentView::new("web1:/srv/app.db", Some(status));
            assert_eq!((agent.cell().as_str(), agent.wal_cell().as_str()), (cell, wal));
        }
        assert_eq!(AgentView::new("web1:/\u{1b}[2J", None).name, "web1:/[2J");
    }
}
