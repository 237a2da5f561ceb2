//! Calls the roll of the agents, and keeps the evidence that their reports give.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall_host::probe::mutant;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_replica::consensus::Replica;
use seawall_replica::state::DatabaseHead;

use crate::fanout::{FanoutHandle, agreed_progress};
use crate::health::{Evidence, Moment};
use crate::service::ingest::Streams;

/// How often the roll is called if nobody asks for the status.
const ROLL_CALL_INTERVAL: Duration = Duration::from_secs(5);

/// Gathers the evidence that databases are safe. Only a leader has any.
pub(super) struct Monitor {
    replica: Replica,
    fanout: FanoutHandle,
    streams: Arc<Streams>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The term in which the evidence was gathered. A leader that was deposed meanwhile may have read old heads.
    term: u64,
    evidence: BTreeMap<DatabaseName, (Incarnation, Evidence)>,
    /// When this node last knew a leader that a majority answers.
    had_leader: Option<Instant>,
}

impl Monitor {
    pub(super) fn new(replica: Replica, fanout: FanoutHandle, streams: Arc<Streams>) -> Self {
        Self { replica, fanout, streams, state: Mutex::default() }
    }

    /// Keeps the evidence fresh for as long as it is polled.
    pub(super) async fn run(self: Arc<Self>) {
        loop {
            time::sleep_until(time::next_tick(ROLL_CALL_INTERVAL)).await;
            self.refresh().await;
        }
    }

    /// Calls the roll, and takes in the answers.
    pub(super) async fn refresh(&self) {
        self.streams.connected_agents.call_roll().await;
        let mut state = self.state.lock();
        if state.had_leader.is_none() || self.has_leader() {
            state.had_leader = Some(Instant::now());
        }
        let leadership = self.replica.leadership();
        let is_same_term = std::mem::replace(&mut state.term, leadership.term) == leadership.term;
        let mut before = std::mem::take(&mut state.evidence);
        if !leadership.is_leader {
            return;
        }
        // In this order: a head must be at least as new as the report that it is paired with.
        let (reports, heads) = (self.streams.connected_agents.reports(), self.replica.heads());
        for DatabaseHead { name, incarnation, txid, agent_id } in heads {
            let known = before.remove(&name).filter(|(known, _)| is_same_term && *known == incarnation);
            let mut evidence = known.map(|(_, evidence)| evidence).unwrap_or_default();
            let confirmed = reports.get(&agent_id).into_iter().flatten().filter_map(|it| it.confirmed(&name)).max();
            if let Some(moment) = confirmed.filter(|_| txid > Txid::NONE) {
                self.record(&name, &mut evidence, moment, txid);
            }
            state.evidence.insert(name, (incarnation, evidence));
        }
    }

    /// Records that the state at `head` has all that was committed to `database` before `moment`.
    fn record(&self, database: &DatabaseName, evidence: &mut Evidence, mut moment: Moment, head: Txid) {
        if mutant("wait-at-agent-not-counted") {
            moment = Moment::before(Instant::now(), Duration::ZERO);
        }
        let is_first = evidence.confirmed().is_none();
        if !evidence.record(moment, head) {
            return;
        }
        let Some(view) = self.replica.database(database) else { return };
        let destinations = self.fanout.destinations().list();
        let watermark = |destination| Txid(agreed_progress(&view, destination).map_or(0, |it| it.watermark));
        evidence.prune(&destinations.iter().map(watermark).collect::<Vec<_>>());
        if is_first {
            // Nobody knows how long the commits that an earlier leader left behind have been waiting.
            let behind = destinations.iter().filter(|it| (Txid(1)..head).contains(&watermark(it)));
            self.fanout.close_window(database, head, &behind.map(|it| it.name.clone()).collect::<Vec<_>>());
        }
    }

    /// Calls `read` with the evidence for a database in this incarnation; `None` if there is none.
    pub(super) fn with_evidence<T>(
        &self,
        database: &DatabaseName,
        incarnation: Incarnation,
        read: impl FnOnce(&Evidence) -> Option<T>,
    ) -> Option<T> {
        let state = self.state.lock();
        let (_, evidence) = state.evidence.get(database).filter(|(known, _)| *known == incarnation)?;
        read(evidence)
    }

    /// How long ago this node last knew a leader that a majority answers, to a few seconds.
    pub(super) fn leaderless_for(&self) -> Duration {
        self.state.lock().had_leader.map_or(Duration::ZERO, Instant::elapsed)
    }

    fn has_leader(&self) -> bool {
        let leadership = self.replica.leadership();
        if !leadership.is_leader {
            return leadership.leader_address.is_some();
        }
        let members = self.replica.cluster().members;
        let voters = || members.iter().filter(|member| member.is_voter);
        let answering = voters().filter(|it| it.is_self || it.last_answer.is_some_and(|ago| ago < ROLL_CALL_INTERVAL));
        2 * answering.count() > voters().count()
    }
}
