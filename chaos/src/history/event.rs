//! The events of a history. Each is one JSON object in a line.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::limits::Limits;

/// An event with its time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Recorded {
    /// Milliseconds since the run began, on the harness's monotonic clock. Never decreases from one line to the next.
    pub at_ms: u64,
    /// The event.
    #[serde(flatten)]
    pub event: Event,
}

/// A position, as the tools print it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The txid.
    pub txid: u64,
    /// The checksum, 16 hex digits.
    pub checksum: String,
}

/// The output of a successful `seawall sync`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    /// The promised state.
    #[serde(flatten)]
    pub position: Position,
    /// The epoch under which it was shipped.
    pub epoch: u64,
    /// The watermark at each destination that was waited for.
    pub destinations: BTreeMap<String, u64>,
}

/// The state to restore, by default the newest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// The state with this txid.
    pub txid: Option<u64>,
    /// The last state that was committed by this time, in milliseconds since the run began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_of_ms: Option<u64>,
}

/// The actual content of a restored file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredContent {
    /// The position that the tool printed.
    #[serde(flatten)]
    pub position: Position,
    /// The number of the last row in the journal, or 0 if there is none.
    pub seq: u64,
    /// Its chain.
    pub chain: u64,
    /// What is wrong with the file by itself: a failed integrity check of SQLite, a gap in the journal, a chain that
    /// does not match the rows, or balances that do not match the journal. `None` if it is intact.
    pub problem: Option<String>,
    /// Whether every page (except the lock page) equals the source's; `None` if the source was not at rest.
    pub equals_source: Option<bool>,
}

/// A row of an application's journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// Its number.
    pub seq: u64,
    /// Its chain, which depends on all rows before it.
    pub chain: u64,
    /// It was committed by this time, in milliseconds since the run began.
    pub committed_ms: u64,
}

/// What a restore found in the place of a [`Row`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Found {
    /// It returned a file.
    Journal {
        /// The number of its last row.
        rows: u64,
        /// The chain of the row with the same number, if there is one.
        chain: Option<u64>,
    },
    /// It failed.
    Nothing {
        /// The error.
        message: String,
    },
}

/// An event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// The run began.
    Began {
        /// Its scenario.
        scenario: String,
        /// Its seed.
        seed: u64,
        /// `namespaces` or `loopback`.
        network: String,
        /// The names of the cluster's nodes.
        nodes: Vec<String>,
        /// The names of the destinations.
        destinations: Vec<String>,
        /// The names of the databases.
        databases: Vec<String>,
        /// The output of `seawall version`.
        version: String,
        /// The limits by which the run is judged.
        #[serde(default)]
        limits: Limits,
    },
    /// A fault starts, or strikes once.
    FaultBegan {
        /// Its number in this run.
        fault: u32,
        /// A description of the fault and its victims.
        what: String,
    },
    /// The fault ends.
    FaultEnded {
        /// Its number.
        fault: u32,
    },
    /// An operator starts a task.
    OperationBegan {
        /// Its number in this run.
        operation: u32,
        /// A description.
        what: String,
        /// The node that should be a member afterwards.
        joins: Option<String>,
        /// The node that should not be a member afterwards.
        leaves: Option<String>,
    },
    /// A command of the task failed, or did not have the expected result. It is repeated.
    OperationFailed {
        /// The task's number.
        operation: u32,
        /// The command, and its error.
        message: String,
    },
    /// The task is done.
    OperationDone {
        /// Its number.
        operation: u32,
        /// The output of its commands, in order.
        said: Vec<String>,
    },
    /// The members at the end, as reported through this node.
    MembersSeen {
        /// The node that was asked.
        through: String,
        /// The names of the voters.
        voters: Vec<String>,
        /// The names of the other members.
        learners: Vec<String>,
    },
    /// An application reports that a transaction was committed.
    Committed {
        /// The application.
        application: String,
        /// The database.
        database: String,
        /// The number of the row in the journal.
        seq: u64,
        /// Its chain.
        chain: u64,
        /// The duration of the transaction in microseconds.
        took_us: u64,
    },
    /// SQLite refused something to an application that it may always do with its own database. Recorded at the end,
    /// from the application's log.
    Disturbed {
        /// The application.
        application: String,
        /// The database.
        database: String,
        /// The line of the log.
        line: String,
    },
    /// An application has started and reports what it found. This may include rows that were committed but never
    /// reported.
    Resumed {
        /// The application.
        application: String,
        /// The database.
        database: String,
        /// The number of the last row.
        seq: u64,
        /// Its chain.
        chain: u64,
    },
    /// The application's machine lost power, or its database was replaced by an earlier copy. The source may have lost
    /// its last rows, and their numbers may be used again. What was promised remains promised. Recorded after the
    /// applications and the agent there have stopped, and before anything is started again. Each application then
    /// reports what it finds ([`Event::Resumed`]).
    SourceMayFallBack {
        /// The database.
        database: String,
    },
    /// An agent may no longer ship a database, because its token is in no node's configuration any more, or because its
    /// certificate has expired.
    RightTaken {
        /// The agent.
        agent: String,
        /// The database.
        database: String,
    },
    /// The agent may ship the database again.
    RightGiven {
        /// The agent.
        agent: String,
        /// The database.
        database: String,
    },
    /// An unauthorised action was attempted.
    Trespassed {
        /// Who tried it, and with what credentials.
        who: String,
        /// The action.
        what: String,
        /// The refusal; `None` if the action succeeded.
        refusal: Option<String>,
    },
    /// A machine returned after its database had moved, or started with a snapshot or a copy, and its agent tried to
    /// ship that.
    OldCopyOffered {
        /// The agent.
        agent: String,
        /// The database.
        database: String,
        /// The refusal; `None` if the agent could ship.
        refusal: Option<String>,
    },
    /// A majority of the nodes is lost for good, and a cluster continues without their data. Of what was promised so
    /// far, only what a destination has must still be kept. Recorded when nothing has been acknowledged for a while,
    /// and before anything is acknowledged again.
    MajorityLost,
    /// `seawall sync` is started.
    SyncBegan {
        /// Its number in this run.
        sync: u64,
        /// The agent that is asked.
        agent: String,
        /// The database.
        database: String,
        /// `quorum`, `all`, or a destination.
        receipt: String,
        /// The last row that is known to be committed at this moment. The promise must cover it.
        seq: u64,
    },
    /// The sync succeeded.
    SyncPromised {
        /// Its number.
        sync: u64,
        /// The promise.
        promise: Promise,
    },
    /// The sync failed or timed out, so nothing is promised.
    SyncFailed {
        /// Its number.
        sync: u64,
        /// The error.
        message: String,
    },
    /// Seawall said whether the backups are safe.
    HealthSeen {
        /// The node or machine that was asked.
        through: String,
        /// How it said so, such as `status`, `/safe` or `heartbeat`.
        view: String,
        /// When it was asked, in milliseconds since the run began.
        asked_ms: u64,
        /// Whether it said that they are.
        is_green: bool,
        /// Its words.
        said: String,
        /// The exit code of `seawall status`, which must say the same.
        exit_code: Option<i32>,
    },
    /// After a green answer, the newest state was restored from a destination.
    GreenTested {
        /// When the question was asked, in milliseconds since the run began.
        green_ms: u64,
        /// The lag that is stated for the destination, in milliseconds.
        lag_ms: u64,
        /// The application.
        application: String,
        /// The destination.
        source: String,
        /// The last row that the application had committed this lag before the question. The restore must have it.
        owed: Row,
        /// What the restore has there.
        found: Found,
    },
    /// From here on, a machine must not be green.
    Unprotected {
        /// The machine.
        machine: String,
        /// The reason.
        why: String,
    },
    /// The machine may be green again.
    Mended {
        /// The machine.
        machine: String,
    },
    /// The resources that a process uses.
    Sampled {
        /// The process.
        process: String,
        /// Its process id, because different lives must not be compared.
        pid: u32,
        /// Resident memory in bytes.
        resident_bytes: u64,
        /// The number of open descriptors.
        descriptors: u64,
        /// Bytes in its data directory; 0 if it has none.
        disk_bytes: u64,
    },
    /// A note for readers of the history. It does not influence the verdict.
    Noted {
        /// The note.
        what: String,
    },
    /// According to its log, an agent claimed a database and was granted this epoch at this head. Recorded at the end.
    Claimed {
        /// The agent.
        agent: String,
        /// The database.
        database: String,
        /// The epoch that it was granted.
        epoch: u64,
        /// When it logged that, in milliseconds since the run began.
        logged_ms: u64,
        /// The head's txid.
        txid: u64,
    },
    /// A process ended without being asked to.
    EndedByItself {
        /// The process.
        process: String,
        /// How it ended.
        ending: String,
    },
    /// A process did or logged something that must never happen, such as a panic, or continuing after a failed sync.
    Complained {
        /// The process.
        process: String,
        /// The line of its log, or a description.
        line: String,
    },
    /// All faults have ended. From here on, everything must recover.
    Healed,
    /// Something has recovered.
    Recovered {
        /// What has recovered, such as `a leader that reaches all nodes` or `app at all destinations`.
        what: String,
        /// Milliseconds since the end of the faults.
        after_ms: u64,
    },
    /// Something did not recover in time.
    Stuck {
        /// What did not recover.
        what: String,
        /// Its last state.
        state: String,
        /// Milliseconds since the end of the faults.
        after_ms: u64,
    },
    /// The applications have stopped. This is the last row, and its chain.
    SourceAtRest {
        /// The database.
        database: String,
        /// The last row.
        seq: u64,
        /// Its chain.
        chain: u64,
        /// Rows that no application has reported, with their chains. These are from applications that were killed
        /// between a commit and its report.
        #[serde(default)]
        unreported: Vec<(u64, u64)>,
    },
    /// Machines have written the database one after another, or at the same time, and those that still wrote have ended: this is the
    /// journal of the last one.
    JournalAtRest {
        /// The database.
        database: String,
        /// The chain of each row, from the first.
        chains: Vec<u64>,
    },
    /// A restore returned a file.
    Restored {
        /// The database.
        database: String,
        /// The origin: `node-1`, a destination's name, or `any`.
        source: String,
        /// The requested state.
        #[serde(flatten)]
        wanted: Wanted,
        /// Whether shipping had stopped before the restore began, so that everything promised must be there.
        at_rest: bool,
        /// The content of the file.
        content: RestoredContent,
    },
    /// A restore failed.
    RestoreFailed {
        /// The database.
        database: String,
        /// The origin.
        source: String,
        /// The requested state.
        #[serde(flatten)]
        wanted: Wanted,
        /// As in [`Event::Restored`].
        at_rest: bool,
        /// The error.
        message: String,
    },
    /// The run ended.
    Ended,
}
