//! Generates good histories step by step, as a cluster that keeps its promises would produce them.

use std::collections::BTreeMap;

use crate::history::{Event, Found, Limits, Position, Promise, Recorded, RestoredContent, Row, Wanted};

pub(super) const DATABASE: &str = "app";
pub(super) const APPLICATIONS: [&str; 2] = ["one", "two"];
const NODES: [&str; 4] = ["node-1", "node-2", "node-3", "node-4"];
const DESTINATIONS: [&str; 2] = ["s3", "directory"];

/// A step of a run.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// An application commits a row. It reports the row, or is killed before that and started again.
    Commit { application: usize, is_told: bool },
    /// A sync succeeds.
    Sync { all: bool },
    /// A sync fails.
    Refused,
    /// The machine loses power, and the source loses this many rows.
    PowerCut { rows: usize },
    /// Another agent claims the database.
    Claim,
    /// A promised state is restored: the one with this number, modulo the number of promises.
    Restore { promise: usize },
    /// A fault starts and ends.
    Fault,
    /// The agent loses its right for a while, and a caller without rights tries something.
    Withdrawal,
    /// An operator replaces a member by a node that is not a member.
    Replace,
    /// The whole cluster is lost, and another one starts.
    LoseCluster,
}

/// A history that is being generated.
pub(super) struct Story {
    pub(super) history: Vec<Recorded>,
    /// The chain of each row in the source.
    rows: Vec<u64>,
    /// The last row and chain of each txid.
    states: Vec<(u64, u64)>,
    /// The txid of each promise that must be kept.
    promised: Vec<u64>,
    /// The last txid that all destinations have.
    uploaded: u64,
    /// When each cluster was lost, and what was uploaded by then.
    losses: Vec<(u64, u64)>,
    epoch: u64,
    syncs: u64,
    salt: u64,
    operations: u32,
    /// The node that is not a member.
    spare: usize,
}

/// The complete history of a run with these steps.
pub(super) fn history(steps: &[Step]) -> Vec<Recorded> {
    let mut story = Story::begin();
    steps.iter().for_each(|step| story.step(*step));
    story.end();
    story.history
}

pub(super) fn checksum(txid: u64) -> String {
    format!("{:016x}", txid.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

pub(super) fn position(txid: u64) -> Position {
    Position { txid, checksum: checksum(txid) }
}

impl Story {
    fn begin() -> Self {
        let mut story = Self {
            history: Vec::new(),
            rows: Vec::new(),
            states: vec![(0, 1)],
            promised: Vec::new(),
            uploaded: 0,
            losses: Vec::new(),
            epoch: 1,
            syncs: 0,
            salt: 0,
            operations: 0,
            spare: 3,
        };
        story.now(Event::Began {
            scenario: "test".into(),
            seed: 1,
            network: "none".into(),
            nodes: story.members(),
            destinations: DESTINATIONS.map(Into::into).into(),
            databases: vec![DATABASE.into()],
            version: "0".into(),
            limits: Limits { commits_at_least: 2, right_outlived_ms: 10, ..Limits::default() },
        });
        story.resume_all();
        story.step(Step::Commit { application: 0, is_told: true });
        story.step(Step::Commit { application: 1, is_told: true });
        story.step(Step::Sync { all: false });
        story
    }

    fn end(&mut self) {
        self.now(Event::Healed);
        self.now(Event::Recovered { what: "a leader".into(), after_ms: 400 });
        for through in self.members() {
            self.now(Event::MembersSeen { through, voters: self.members(), learners: Vec::new() });
        }
        self.step(Step::Commit { application: 0, is_told: true });
        let (seq, chain) = self.last();
        self.now(Event::SourceAtRest { database: DATABASE.into(), seq, chain, unreported: self.numbered() });
        self.step(Step::Sync { all: true });
        self.green(Found::Journal { rows: seq, chain: Some(chain) });
        self.now(Event::Sampled { process: "node-1".into(), pid: 5, resident_bytes: 9, descriptors: 9, disk_bytes: 9 });
        let elsewhere = DESTINATIONS.into_iter().chain(["any"]).map(str::to_owned);
        for source in self.members().into_iter().chain(elsewhere) {
            self.restore(&source, None, true);
        }
        for state in self.promised.clone() {
            self.restore("any", Some(state), true);
        }
        for (ms, uploaded) in self.losses.clone() {
            self.restore_as_of(ms, uploaded);
        }
        let (agent, database) = ("agent-app".to_owned(), DATABASE.to_owned());
        self.now(Event::Claimed { agent, database, epoch: 1, logged_ms: 0, txid: 0 });
        self.now(Event::Ended);
    }

    fn step(&mut self, step: Step) {
        let database = DATABASE.to_owned();
        match step {
            Step::Commit { application, is_told } => {
                let application = APPLICATIONS[application].to_owned();
                let (seq, chain) = (self.rows.len() as u64 + 1, self.next_chain());
                self.rows.push(chain);
                self.states.push((seq, chain));
                if is_told {
                    self.now(Event::Committed { application, database, seq, chain, took_us: 300 });
                } else {
                    self.now(Event::Resumed { application, database, seq, chain });
                }
            }
            Step::Sync { all } => {
                let receipt = if all { "all" } else { "quorum" };
                let sync = self.ask(receipt);
                let txid = self.newest();
                let reached = if all { &DESTINATIONS[..] } else { &[] };
                let destinations: BTreeMap<_, _> = reached.iter().map(|name| ((*name).to_owned(), txid)).collect();
                let promise = Promise { position: position(txid), epoch: self.epoch, destinations };
                self.promised.push(txid);
                if all {
                    self.uploaded = txid;
                }
                self.now(Event::SyncPromised { sync, promise });
            }
            Step::Refused => {
                let sync = self.ask("quorum");
                self.now(Event::SyncFailed { sync, message: "no leader".into() });
            }
            Step::PowerCut { rows } => {
                self.now(Event::SourceMayFallBack { database });
                self.rows.truncate(self.rows.len().saturating_sub(rows));
                self.salt += 1;
                self.resume_all();
                self.step(Step::Claim);
                let (agent, refusal) =
                    ("agent-0".to_owned(), Some("restore it, or start once with `--make-newest`".to_owned()));
                self.now(Event::OldCopyOffered { agent, database: DATABASE.to_owned(), refusal });
            }
            Step::Claim => {
                self.epoch += 1;
                let last = self.last();
                self.states.push(last);
            }
            Step::Restore { promise } => {
                let state = self.promised[promise % self.promised.len()];
                self.restore("node-2", Some(state), false);
            }
            Step::Fault => {
                self.now(Event::FaultBegan { fault: 1, what: "node-1 is paused".into() });
                self.now(Event::RestoreFailed {
                    database,
                    source: "any".into(),
                    wanted: Wanted { txid: Some(self.promised[0]), ..Wanted::default() },
                    at_rest: false,
                    message: "no answer".into(),
                });
                self.green(Found::Nothing { message: "no answer".into() });
                self.now(Event::FaultEnded { fault: 1 });
            }
            Step::Withdrawal => {
                let agent = self.agent();
                self.now(Event::RightTaken { agent: agent.clone(), database: database.clone() });
                for application in [0, 1, 0] {
                    self.step(Step::Commit { application, is_told: true });
                }
                self.step(Step::Refused);
                let (who, what) = ("somebody".to_owned(), "restore".to_owned());
                self.now(Event::Trespassed { who, what, refusal: Some("this token is not listed".into()) });
                self.now(Event::RightGiven { agent, database });
            }
            Step::Replace => {
                self.operations += 1;
                let (operation, leaves) = (self.operations, (self.spare + 1) % NODES.len());
                let (joins, leaves) = (Some(NODES[self.spare].to_owned()), Some(NODES[leaves].to_owned()));
                self.now(Event::OperationBegan { operation, what: "replace a node".into(), joins, leaves });
                self.now(Event::OperationFailed { operation, message: "no leader answers".into() });
                self.now(Event::OperationDone { operation, said: vec!["done".into()] });
                self.spare = (self.spare + 1) % NODES.len();
            }
            Step::LoseCluster => {
                self.now(Event::MajorityLost);
                self.losses.extend(self.history.last().map(|recorded| (recorded.at_ms, self.uploaded)));
                self.promised.retain(|txid| *txid <= self.uploaded);
                // The txids that no destination has are used again.
                self.states.truncate(self.uploaded.max(1) as usize);
                self.states.push(self.last());
                self.epoch = 1;
                self.step(Step::Sync { all: false });
            }
        }
    }

    /// Health is green, and a restore finds this in the place of the last row.
    fn green(&mut self, found: Found) {
        let (asked_ms, (seq, chain)) = (self.history.len() as u64 * 10, self.last());
        let (through, view, said) = ("node-2".into(), "status".into(), "Safe".into());
        self.now(Event::HealthSeen { through, view, asked_ms, is_green: true, said, exit_code: Some(0) });
        let (application, owed) = (APPLICATIONS[0].into(), Row { seq, chain, committed_ms: asked_ms - 10 });
        self.now(Event::GreenTested { green_ms: asked_ms, lag_ms: 10, application, source: "s3".into(), owed, found });
    }

    fn members(&self) -> Vec<String> {
        NODES.iter().filter(|node| **node != NODES[self.spare]).map(|node| (*node).to_owned()).collect()
    }

    fn ask(&mut self, receipt: &str) -> u64 {
        self.syncs += 1;
        let (agent, database) = (self.agent(), DATABASE.to_owned());
        let (sync, seq) = (self.syncs, self.rows.len() as u64);
        self.now(Event::SyncBegan { sync, agent, database, receipt: receipt.into(), seq });
        sync
    }

    fn restore(&mut self, source: &str, state: Option<u64>, at_rest: bool) {
        let (newest, wanted) = (self.newest(), Wanted { txid: state, as_of_ms: None });
        let mut content = self.content(state.unwrap_or(newest));
        content.equals_source = (at_rest && state.is_none()).then_some(true);
        self.now(Event::Restored { database: DATABASE.into(), source: source.into(), wanted, at_rest, content });
    }

    /// Restores what destinations had of the database when a cluster was lost.
    fn restore_as_of(&mut self, ms: u64, uploaded: u64) {
        let (database, source) = (DATABASE.to_owned(), "any".to_owned());
        let wanted = Wanted { as_of_ms: Some(ms), ..Wanted::default() };
        let last = (uploaded > 0).then(|| self.content(uploaded));
        self.now(match last {
            Some(content) => Event::Restored { database, source, wanted, at_rest: true, content },
            None => Event::RestoreFailed { database, source, wanted, at_rest: true, message: "too early".into() },
        });
    }

    fn content(&self, txid: u64) -> RestoredContent {
        let (seq, chain) = self.states[txid as usize - 1];
        RestoredContent { position: position(txid), seq, chain, problem: None, equals_source: None }
    }

    fn newest(&self) -> u64 {
        self.states.len() as u64
    }

    fn resume_all(&mut self) {
        let (seq, chain) = self.last();
        for application in APPLICATIONS {
            self.now(Event::Resumed { application: application.into(), database: DATABASE.into(), seq, chain });
        }
    }

    fn agent(&self) -> String {
        format!("agent-{}", self.epoch)
    }

    fn last(&self) -> (u64, u64) {
        (self.rows.len() as u64, self.rows.last().copied().unwrap_or(1))
    }

    fn next_chain(&self) -> u64 {
        (self.last().1 * 48_271 + self.rows.len() as u64 * 69_621 + self.salt * 16_807 + 5) % 2_147_483_647
    }

    fn numbered(&self) -> Vec<(u64, u64)> {
        (1..).zip(self.rows.iter().copied()).collect()
    }

    fn now(&mut self, event: Event) {
        let at_ms = self.history.len() as u64 * 10;
        self.history.push(Recorded { at_ms, event });
    }
}
