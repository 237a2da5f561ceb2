//! Repeatedly requests promises from an agent, like an application that needs to know that its data is safe.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::history::{Event, Promise, Recorder};
use crate::net::Host;
use crate::tool::{Tool, ToolError};

/// Requests receipts of a database from an agent.
#[derive(Clone)]
pub struct Syncs {
    /// The program.
    pub tool: Tool,
    /// The host of the agent.
    pub host: Host,
    /// The agent's name in the history.
    pub agent: String,
    /// Its socket.
    pub socket: PathBuf,
    /// The database.
    pub database: String,
    /// Records the requests and their results.
    pub recorder: Recorder,
}

/// The time limit of a single request to an agent that may just be starting.
const ATTEMPT: Duration = Duration::from_secs(5);

impl Syncs {
    /// Repeats the request until it gets this receipt for everything that is committed, or `limit` has passed.
    ///
    /// # Errors
    /// The last error.
    pub fn insist(&self, receipt: &str, limit: Duration) -> Result<Promise, ToolError> {
        let began = Instant::now();
        loop {
            match self.once(receipt, ATTEMPT) {
                Err(_) if began.elapsed() < limit => {}
                outcome => return outcome,
            }
        }
    }

    /// Makes one request, and records it with its result.
    ///
    /// # Errors
    /// If there is no promise.
    pub fn once(&self, receipt: &str, limit: Duration) -> Result<Promise, ToolError> {
        let sync = self.recorder.sync_began(&self.agent, &self.database, receipt);
        let outcome = self.tool.sync(&self.host, &self.socket, &self.database, receipt, limit);
        if let Err(error @ ToolError::Crashed(_)) = &outcome {
            self.recorder.record(Event::Complained { process: "seawall sync".to_owned(), line: error.to_string() });
        }
        self.recorder.record(match &outcome {
            Ok(promise) => Event::SyncPromised { sync, promise: promise.clone() },
            Err(error) => Event::SyncFailed { sync, message: error.to_string() },
        });
        outcome
    }
}
