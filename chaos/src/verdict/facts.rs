//! The facts of a history, sorted by what they concern.

use std::collections::{BTreeMap, BTreeSet};

use super::health::Health;
use super::machines::Machines;
use super::outcome::{Counts, Recovery};
use super::rights::Rights;
use super::source::{Rest, Source};
use crate::history::{Event, Found, Limits, Position, Promise, Recorded, RestoredContent, Wanted};

/// The line and time of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct At {
    /// The line, from 1.
    pub(super) line: u64,
    /// Milliseconds since the run began.
    pub(super) ms: u64,
}

/// A sync that was started.
pub(super) struct Asked {
    pub(super) at: At,
    pub(super) agent: String,
    pub(super) database: String,
    pub(super) receipt: String,
    pub(super) seq: u64,
    life: u32,
    cluster: usize,
}

/// A promise, with the sync that gave it.
pub(super) struct Given {
    pub(super) at: At,
    pub(super) asked: Asked,
    pub(super) promise: Promise,
    /// The [life](Database::life) in which the sync ran; `None` if another one started meanwhile.
    pub(super) life: Option<u32>,
    /// The same for the [cluster](Database::cluster).
    pub(super) cluster: Option<usize>,
}

impl Given {
    /// The promised txid.
    pub(super) const fn txid(&self) -> u64 {
        self.promise.position.txid
    }
}

/// A restore.
pub(super) struct Restore {
    pub(super) at: At,
    pub(super) source: String,
    pub(super) wanted: Wanted,
    /// The [cluster](Database::cluster) at its time.
    pub(super) cluster: usize,
    pub(super) at_rest: bool,
    /// Whether the restored state had to remain as it was. This is not required if a majority of the nodes was lost
    /// afterwards, and no destination had the state.
    pub(super) is_owed: bool,
    /// The source's final state, if it was at rest.
    pub(super) rest: Option<Rest>,
    /// The content of the file, or the error.
    pub(super) outcome: Result<RestoredContent, String>,
}

/// What is known about a database.
#[derive(Default)]
pub(super) struct Database {
    pub(super) source: Source,
    /// Promises that must be kept, in order.
    pub(super) promises: Vec<Given>,
    pub(super) restores: Vec<Restore>,
    pub(super) claims: Vec<Claim>,
    /// For each loss of a majority, the highest row that had been reported by then.
    pub(super) rows_at_losses: Vec<u64>,
    highest_row: u64,
    /// Since when syncs have been waiting for a promise.
    waiting_since: Option<u64>,
}

impl Database {
    /// The current life, from 0. Within a life, later states have no fewer rows. A life ends when the source may lose
    /// rows. It also ends when the cluster may, until the cluster has caught up again.
    pub(super) fn life(&self) -> u32 {
        self.source.now() + self.cluster() as u32
    }

    /// The current cluster, as the number of majorities that were lost before it.
    pub(super) fn cluster(&self) -> usize {
        self.rows_at_losses.len()
    }

    /// Of what was promised, only what a destination had must still be kept. The txids of the rest may be used again.
    fn lose_what_no_destination_has(&mut self) {
        self.rows_at_losses.push(self.highest_row);
        let kept = self.promises.iter().flat_map(|given| given.promise.destinations.values()).max().copied();
        let is_kept = |position: &Position| Some(position.txid) <= kept;
        self.promises.retain(|given| is_kept(&given.promise.position));
        for restore in &mut self.restores {
            restore.is_owed &= restore.outcome.as_ref().is_ok_and(|content| is_kept(&content.position));
        }
    }

    /// The promises before this line.
    pub(super) fn promised_before(&self, at: At) -> &[Given] {
        &self.promises[..self.promises.partition_point(|given| given.at < at)]
    }
}

/// A granted claim.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) at: At,
    pub(super) agent: String,
    pub(super) epoch: u64,
    /// The txid of the head when the claim was granted.
    pub(super) head: u64,
    /// The [cluster](Database::cluster) that granted it.
    pub(super) cluster: usize,
}

/// One sample of a process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) at: At,
    pub(super) memory: u64,
    pub(super) descriptors: u64,
    pub(super) disk: u64,
}

/// A task of an operator.
pub(super) struct Operation {
    pub(super) began: At,
    pub(super) what: String,
    joins: Option<String>,
    leaves: Option<String>,
    /// The last error.
    pub(super) failure: Option<String>,
    pub(super) done: Option<At>,
}

/// The members at the end, as reported through a node.
pub(super) struct Seen {
    pub(super) at: At,
    pub(super) through: String,
    pub(super) voters: BTreeSet<String>,
    pub(super) learners: BTreeSet<String>,
}

/// An attempt to ship an old copy of a database.
pub(super) struct OldCopy {
    pub(super) at: At,
    pub(super) agent: String,
    pub(super) database: String,
    /// The refusal; `None` if the agent could ship.
    pub(super) refusal: Option<String>,
}

/// The participants of the run.
#[derive(Default)]
pub(super) struct Cast {
    pub(super) nodes: Vec<String>,
    pub(super) destinations: Vec<String>,
    pub(super) databases: Vec<String>,
}

/// All facts.
#[derive(Default)]
pub(super) struct Facts {
    pub(super) last: Option<At>,
    pub(super) cast: Option<Cast>,
    pub(super) limits: Limits,
    pub(super) databases: BTreeMap<String, Database>,
    /// Samples by process name and process id.
    pub(super) lives: BTreeMap<(String, u32), Vec<Sample>>,
    pub(super) endings: Vec<(At, String)>,
    pub(super) complaints: Vec<(At, String)>,
    /// By number. The tasks were done one after another.
    pub(super) operations: BTreeMap<u32, Operation>,
    pub(super) members_seen: Vec<Seen>,
    pub(super) healed: Option<At>,
    pub(super) recovered: Vec<(At, Recovery)>,
    pub(super) stuck: Vec<(At, String)>,
    pub(super) ended: Option<At>,
    pub(super) counts: Counts,
    pub(super) commit_times_us: Vec<u64>,
    pub(super) rights: Rights,
    pub(super) health: Health,
    pub(super) old_copies: Vec<OldCopy>,
    /// The times at which a majority of the nodes was lost for good.
    pub(super) losses_ms: Vec<u64>,
    /// Where there are no nodes.
    pub(super) machines: Machines,
    asked: BTreeMap<u64, Asked>,
}

impl Facts {
    /// Adds the next line.
    pub(super) fn see(&mut self, recorded: &Recorded) {
        let at = At { line: self.last.map_or(0, |last| last.line) + 1, ms: recorded.at_ms };
        self.last = Some(at);
        self.counts.duration_ms = at.ms;
        self.rights.see(at, &recorded.event, &self.limits);
        self.health.see(at, &recorded.event);
        if self.has_no_nodes() {
            self.machines.see(at, &recorded.event);
        }
        match &recorded.event {
            Event::Began { nodes, destinations, databases, limits, .. } => {
                self.limits = limits.clone();
                let (nodes, destinations, databases) = (nodes.clone(), destinations.clone(), databases.clone());
                self.cast = Some(Cast { nodes, destinations, databases });
            }
            Event::FaultBegan { .. } => self.counts.faults += 1,
            Event::FaultEnded { .. } | Event::Noted { .. } => {}
            // That is of machines.
            Event::JournalAtRest { .. } => {}
            // These are handled by `rights`.
            Event::RightTaken { .. } | Event::RightGiven { .. } | Event::Trespassed { .. } => {}
            // These are handled by `health`.
            Event::Unprotected { .. } | Event::Mended { .. } => {}
            Event::HealthSeen { is_green, .. } => {
                self.counts.health_answers += 1;
                self.counts.green_answers += u64::from(*is_green);
            }
            Event::GreenTested { found, .. } => {
                self.counts.green_tests += u64::from(matches!(found, Found::Journal { .. }));
            }
            Event::OperationBegan { operation, what, joins, leaves } => {
                self.counts.operations += 1;
                let (what, joins, leaves) = (what.clone(), joins.clone(), leaves.clone());
                let began = Operation { began: at, what, joins, leaves, failure: None, done: None };
                self.operations.insert(*operation, began);
            }
            Event::OperationFailed { operation, message } => {
                if let Some(operation) = self.operations.get_mut(operation) {
                    operation.failure = Some(message.clone());
                }
            }
            Event::OperationDone { operation, .. } => {
                if let Some(operation) = self.operations.get_mut(operation) {
                    operation.done = Some(at);
                }
            }
            Event::MembersSeen { through, voters, learners } => {
                let (voters, learners) = (voters.iter().cloned().collect(), learners.iter().cloned().collect());
                self.members_seen.push(Seen { at, through: through.clone(), voters, learners });
            }
            Event::Committed { application, database, seq, chain, took_us } => {
                self.counts.commits += 1;
                self.commit_times_us.push(*took_us);
                let database = self.database(database);
                database.highest_row = database.highest_row.max(*seq);
                database.source.committed(at, application, *seq, *chain);
            }
            Event::Resumed { application, database, seq, chain } => {
                let database = self.database(database);
                database.highest_row = database.highest_row.max(*seq);
                database.source.resumed(at, application, *seq, *chain);
            }
            Event::Disturbed { application, database, line } => {
                self.database(database).source.disturbed(at, application, line);
            }
            Event::SourceMayFallBack { database } => {
                self.counts.fall_backs += 1;
                self.database(database).source.fall_back();
            }
            Event::SourceAtRest { database, seq, chain, unreported } => {
                self.database(database).source.at_rest(at, *seq, *chain, unreported);
            }
            Event::OldCopyOffered { agent, database, refusal } => {
                let (agent, database, refusal) = (agent.clone(), database.clone(), refusal.clone());
                self.old_copies.push(OldCopy { at, agent, database, refusal });
            }
            Event::MajorityLost => {
                self.losses_ms.push(at.ms);
                self.databases.values_mut().for_each(Database::lose_what_no_destination_has);
            }
            Event::SyncBegan { sync, agent, database, receipt, seq } => {
                self.counts.syncs += 1;
                let known = self.database(database);
                known.waiting_since.get_or_insert(at.ms);
                let (life, cluster) = (known.life(), known.cluster());
                let (agent, database, receipt) = (agent.clone(), database.clone(), receipt.clone());
                self.asked.insert(*sync, Asked { at, agent, database, receipt, seq: *seq, life, cluster });
            }
            Event::SyncPromised { sync, promise } => self.promised(at, *sync, promise),
            Event::SyncFailed { sync, .. } => {
                self.counts.refusals += 1;
                self.asked.remove(sync);
            }
            Event::Sampled { process, pid, resident_bytes, descriptors, disk_bytes } => {
                let sample = Sample { at, memory: *resident_bytes, descriptors: *descriptors, disk: *disk_bytes };
                self.lives.entry((process.clone(), *pid)).or_default().push(sample);
            }
            Event::Claimed { agent, database, epoch, logged_ms, txid } => {
                let cluster = self.losses_ms.partition_point(|loss| loss < logged_ms);
                let claim = Claim { at, agent: agent.clone(), epoch: *epoch, head: *txid, cluster };
                self.database(database).claims.push(claim);
            }
            Event::EndedByItself { process, ending } => {
                self.endings.push((at, format!("{process} ended by itself: {ending}")))
            }
            Event::Complained { process, line } => self.complaints.push((at, format!("{process} logged: {line}"))),
            Event::Healed => self.healed = Some(at),
            Event::Recovered { what, after_ms } => {
                self.recovered.push((at, Recovery { what: what.clone(), after_ms: *after_ms }));
            }
            Event::Stuck { what, state, after_ms } => {
                self.stuck.push((at, format!("{what} did not recover within {after_ms} ms: {state}")));
            }
            Event::Restored { database, source, wanted, at_rest, content } => {
                self.counts.restores += 1;
                self.counts.equal_to_source += u64::from(content.equals_source == Some(true));
                self.restore(at, database, source, *wanted, *at_rest, Ok(content.clone()));
            }
            Event::RestoreFailed { database, source, wanted, at_rest, message } => {
                self.counts.failed_restores += 1;
                self.restore(at, database, source, *wanted, *at_rest, Err(message.clone()));
            }
            Event::Ended => self.ended = Some(at),
        }
    }

    /// Whether machines with `seawall run` keep the databases, in the place of a cluster of nodes.
    pub(super) fn has_no_nodes(&self) -> bool {
        self.cast.as_ref().is_some_and(|cast| cast.nodes.is_empty())
    }

    /// The nodes that should be members at the end, according to the operator's tasks.
    pub(super) fn members(&self) -> BTreeSet<String> {
        let mut members: BTreeSet<String> = self.cast.iter().flat_map(|cast| cast.nodes.iter().cloned()).collect();
        for operation in self.operations.values() {
            members.retain(|node| operation.leaves.as_ref() != Some(node));
            members.extend(operation.joins.clone());
        }
        members
    }

    fn promised(&mut self, at: At, sync: u64, promise: &Promise) {
        self.counts.promises += 1;
        // A promise without a request says nothing about any database.
        let Some(asked) = self.asked.remove(&sync) else { return };
        let database = self.databases.entry(asked.database.clone()).or_default();
        let waited = at.ms - database.waiting_since.unwrap_or(at.ms);
        self.counts.longest_without_promise_ms = self.counts.longest_without_promise_ms.max(waited);
        database.waiting_since = None;
        let life = (asked.life == database.life()).then_some(asked.life);
        let cluster = (asked.cluster == database.cluster()).then_some(asked.cluster);
        database.promises.push(Given { at, asked, promise: promise.clone(), life, cluster });
    }

    fn restore(
        &mut self,
        at: At,
        database: &str,
        source: &str,
        wanted: Wanted,
        at_rest: bool,
        outcome: Result<RestoredContent, String>,
    ) {
        let database = self.database(database);
        let (source, cluster, rest) = (source.to_owned(), database.cluster(), database.source.rest());
        database.restores.push(Restore { at, source, wanted, cluster, at_rest, is_owed: true, rest, outcome });
    }

    fn database(&mut self, name: &str) -> &mut Database {
        // The lookup comes first, so that a commit does not have to copy the name.
        if !self.databases.contains_key(name) {
            self.databases.insert(name.to_owned(), Database::default());
        }
        self.databases.get_mut(name).expect("it was inserted")
    }
}
