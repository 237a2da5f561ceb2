//! Collects what the log and the destinations know about a claimed file, and has the rules of the history judge it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use seawall_destination::NamedDestination;
use seawall_history::{
    Ancestry, Claim, File, GenerationId, Known, Newest, Note, RecordKind, Refusal, Takeover, Writer, judge_claim,
};
use seawall_host::probe::mutant;
use seawall_host::task;
use seawall_host::time::{self, Instant};
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use seawall_proto::v1::claim_response::{self, Refused};
use seawall_proto::v1::generation::Mandate;
use seawall_replica::consensus::Replica;
use seawall_replica::state::{DatabaseView, MAX_LABEL_BYTES, shorten};
use tonic::Status;

use super::Shared;
use crate::backup::Backup;
use crate::fanout::{agree_on_key, with_key};
use crate::restore::{DestinationSource, time_of_state};

/// How long a claim waits for a destination. One that is away must not keep commits from the cluster.
const ASK_TIMEOUT: Duration = Duration::from_secs(5);
/// After that, claims do not ask it for this long: there may be thousands of databases.
const SILENT_FOR: Duration = Duration::from_secs(20);
/// Records to read at a time in search of a state, and at most.
const RECORDS_AT_A_TIME: usize = 1000;
const MAX_RECORDS: usize = 100_000;

/// When each destination has last kept a claim waiting in vain, by name.
pub(super) type Silences = BTreeMap<String, Instant>;

/// What the leader makes of a file.
pub(super) enum Judgement {
    /// It is shipped, in this new generation or else in the current one.
    Granted(Option<v1::Generation>),
    Refused(Refused),
}

/// A destination that has a history of the database.
struct Answer {
    named: NamedDestination,
    backup: Backup,
    newest: Newest,
}

/// `label` as the cluster keeps it, safe to show in a terminal.
pub(super) fn shown_label(label: &str) -> String {
    shorten(label, MAX_LABEL_BYTES).replace(char::is_control, " ")
}

impl Shared {
    /// Judges the file that `request` is about. `view` is what the cluster has of its `database`.
    ///
    /// # Errors
    /// The history has a txid that cannot be real.
    pub(super) async fn judge(
        &self,
        database: &DatabaseName,
        view: Option<&DatabaseView>,
        request: &v1::ClaimRequest,
    ) -> Result<Judgement, Status> {
        let mut file = file_of(request);
        let own = view.filter(|view| view.head.txid > 0);
        let own = own.map(|view| Newest {
            state: view.state(),
            writer: Writer::of(&view.agent_label),
            current: Some(GenerationId(view.generation.id)),
        });
        let is_certain = view.is_some_and(|view| self.is_certain(view, &file, request.agent_id));
        let must_ask = !is_certain || !file.make_newest.is_empty();
        let key = view.and_then(|view| view.name_key).map(Into::into).or(file.note.key);
        let answers = if must_ask && !mutant("destinations-not-asked") {
            self.ask(database, view, key).await
        } else {
            Vec::new()
        };
        if own.is_none() && answers.is_empty() && request.was_refused {
            return Ok(Judgement::Refused(Refused::default()));
        }

        let found = self.find(database, view, &answers, file.checksum).await;
        file.is_known_state = found.is_some();
        let destinations: Vec<Newest> = answers.iter().map(|answer| answer.newest.clone()).collect();
        let known = Known { cluster: own.as_ref(), is_certain, destinations: &destinations };
        let sources = match judge_claim(&file, known) {
            Ok(claim) => {
                // If the cluster has that state itself, the comparison shows whether commits are undone.
                let is_beyond = |txid: &Txid| *txid > own.as_ref().map_or(Txid::NONE, |own| own.state.txid());
                let is_noted = |txid: &Txid| file.note.state.as_ref().is_some_and(|noted| noted.txid() >= *txid);
                if let Some(newest) = claim.replaces.filter(|txid| is_beyond(txid) && !is_noted(txid)) {
                    tracing::warn!(
                        %database,
                        "the backup follows {}, although nothing shows that this file has the backup's txid {newest}. \
                         If it lacks commits, they are still there: `seawall restore --txid {newest}`",
                        shown_label(&request.agent_label)
                    );
                }
                return Ok(Judgement::Granted(self.generation_for(view, request, claim, is_certain)));
            }
            Err(Refusal::Other(_)) if mutant("old-copy-followed") => return Ok(Judgement::Granted(None)),
            Err(Refusal::Other(sources)) => sources,
            Err(Refusal::TooFar(txid)) => {
                return Err(Status::failed_precondition(format!(
                    "txid {txid} of `{database}` is too far ahead to be real: find out who stored the object with that \
                     txid at a destination, and move it away"
                )));
            }
        };
        let mut refused = Refused { found: found.unwrap_or_default().0, ..Refused::default() };
        refused.head = view.map(|view| view.head.clone()).filter(|_| sources.contains(&None));
        // The agent comes again with the checksum, and only then tells people.
        if file.checksum.is_none() {
            return Ok(Judgement::Refused(refused));
        }
        let first = sources.first().and_then(|source| source.map_or(own.as_ref(), |index| destinations.get(index)));
        let is_diverged = |other: &&Newest| first.is_some_and(|first| !first.state.includes(&other.state));
        let heeded = own.iter().chain(destinations.iter().filter(|_| !is_certain));
        refused.diverged = heeded.filter(is_diverged).map(|other| other.state.generation().0).collect();
        for source in sources {
            refused.newest.extend(match source {
                Some(index) => Some(self.show(database, &answers[index]).await),
                None => view.map(|view| show_own(view, &answers, self.fanout.options().is_single_machine)),
            });
        }
        Ok(Judgement::Refused(refused))
    }

    /// Whether the cluster knows that it has the newest state. A single machine does not at its start: its disk may be
    /// an old one.
    fn is_certain(&self, view: &DatabaseView, file: &File, agent_id: u64) -> bool {
        let has_restarted = self.fanout.options().is_single_machine && view.generation.agent_id != agent_id;
        let own = view.state().ancestry;
        let lacks_noted = file.note.state.as_ref().is_some_and(|noted| !own.has_all_of(&own.joined(&noted.ancestry)));
        view.has_newest_state(&self.replica.cluster_uuid()) && !has_restarted && !lacks_noted
    }

    /// The generation that a granted claim begins, if any.
    fn generation_for(
        &self,
        view: Option<&DatabaseView>,
        request: &v1::ClaimRequest,
        claim: Claim,
        is_certain: bool,
    ) -> Option<v1::Generation> {
        let own = view.map(|view| view.state().ancestry).unwrap_or_default();
        let must_skip = !own.has_all_of(&claim.ancestry) && !mutant("txids-not-skipped");
        let is_same_writer = view.is_some_and(|view| view.agent_label == shown_label(&request.agent_label));
        // Nodes that were reset may have passed a destination's txid again. Only a new generation goes on from both.
        let is_replaced = view.is_some_and(|view| request.make_newest.contains(&view.generation.id));
        if is_certain && is_same_writer && !must_skip && !is_replaced && request.mandate() != Mandate::Forced {
            return None;
        }
        if self.fanout.options().is_single_machine && view.is_some() && !must_skip && mutant("clone-keeps-generation") {
            return None;
        }
        let cluster = self.replica.cluster_uuid();
        let id = GenerationId::begun_by(request.agent_id, &cluster, &claim.ancestry).0;
        // The same agent claims again before its first transaction.
        let before = view.map(|view| &view.generation).filter(|before| before.id == id);
        let past = claim.ancestry.txid();
        let checksum = claim.unchanged.filter(|_| past > own.txid()).map(|checksum| checksum.0);
        Some(v1::Generation {
            id,
            cluster,
            cluster_name: shown_label(&self.replica.cluster().name),
            index: 0,
            agent_id: request.agent_id,
            mandate: request.mandate().max(before.map_or(Mandate::None, |before| before.mandate())).into(),
            ancestry: own.to_message(),
            skip: must_skip.then(|| v1::Skip { past: past.0, checksum, ancestry: claim.ancestry.to_message() }),
            is_inherited: view.is_some_and(|view| view.generation.is_inherited),
        })
    }

    /// The destinations that answer in time, and have a history of `database`.
    async fn ask(
        &self,
        database: &DatabaseName,
        view: Option<&DatabaseView>,
        key: Option<v1::DatabaseKey>,
    ) -> Vec<Answer> {
        let (cluster, removed) = (self.replica.cluster_uuid(), self.replica.being_deleted(database));
        let own: Ancestry = view.map(|view| view.state().ancestry).unwrap_or_default();
        let ask = async |named: NamedDestination| {
            if self.silences.lock().get(&named.name).is_some_and(|since| since.elapsed() < SILENT_FOR) {
                return None;
            }
            let Ok(read) = time::timeout(ASK_TIMEOUT, Backup::read(&*named.destination, database)).await else {
                if self.silences.lock().insert(named.name.clone(), Instant::now()).is_none() {
                    tracing::warn!(
                        %database, destination = named.name,
                        "a destination does not say in time what it has: files are shipped without asking it. It is \
                         checked before the first upload"
                    );
                }
                return None;
            };
            let backup = read.ok()?.seen_by(&cluster, &own);
            let newest = Newest { state: backup.newest()?, writer: backup.timeline.starter().writer, current: None };
            let is_removed = removed.as_ref().is_some_and(|removed| removed.ancestry().covers(&newest.state.ancestry));
            (!is_removed).then_some(Answer { named, backup, newest })
        };
        let asked = with_key(&self.fanout.destinations().list(), key).into_iter().map(ask);
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// The last txid of the history that has this `checksum`.
    async fn find(
        &self,
        database: &DatabaseName,
        view: Option<&DatabaseView>,
        answers: &[Answer],
        checksum: Option<Checksum>,
    ) -> Option<Txid> {
        let checksum = checksum?;
        let stored = answers.iter().flat_map(|answer| answer.backup.history());
        let stored = stored.filter(|it| it.name.checksum_after == checksum).map(|it| it.name.last).max();
        let Some(incarnation) = view.map(|view| Incarnation(view.head.incarnation)) else { return stored };
        let (replica, database) = (self.replica.clone(), database.clone());
        stored.max(task::blocking(move || find_in_log(&replica, &database, incarnation, checksum)).await.ok().flatten())
    }

    /// The newest state at a destination, for people.
    async fn show(&self, database: &DatabaseName, Answer { named, backup, newest }: &Answer) -> claim_response::Newest {
        let source = DestinationSource::new(Arc::clone(&named.destination), database.clone());
        let mut time_ms = 0;
        if let Some(last) = backup.last_segment().filter(|_| named.destination.encryption().is_none()) {
            let object = source.object(last);
            let read = time::timeout(ASK_TIMEOUT, time_of_state(&source, &object, last.name.last)).await;
            time_ms = read.ok().and_then(Result::ok).unwrap_or_default().0;
        }
        let needs_take_over = backup.highest.is_some()
            && backup.record().is_none_or(|record| {
                let is_other =
                    record.kind != RecordKind::End && record.generation.cluster[..] != self.replica.cluster_uuid();
                is_other && record.generation.takeover == Takeover::Manual
            });
        claim_response::Newest {
            generation: newest.state.generation().0,
            txid: newest.state.txid().0,
            time_ms,
            writer: backup.holder().to_owned(),
            destination: Some(place_of(named)),
            needs_take_over,
        }
    }

    /// The key for the note of a file that the cluster follows from now on. If the cluster needs one and has none, it
    /// takes the one that the file has `noted`, so that it can continue the history at encrypted destinations.
    pub(super) async fn key_for(
        &self,
        database: &DatabaseName,
        noted: Option<v1::DatabaseKey>,
    ) -> Result<Option<v1::DatabaseKey>, Status> {
        if self.fanout.destinations().list().iter().any(|named| named.destination.encryption().is_some()) {
            let agreed = agree_on_key(&self.replica, database, noted).await;
            agreed.map_err(|error| Status::unavailable(format!("{error}; claim again")))?;
        }
        Ok(self.replica.name_key(database).map(Into::into))
    }
}

fn file_of(request: &v1::ClaimRequest) -> File {
    File {
        writer: Writer::of(&shown_label(&request.agent_label)),
        has_tables: !request.is_blank,
        note: request.note.as_ref().map(Note::from).unwrap_or_default(),
        is_note_stale: request.is_note_stale,
        wal_has: request.wal_has.map(Checksum),
        checksum: request.checksum.map(Checksum),
        is_known_state: false,
        make_newest: request.make_newest.iter().copied().map(GenerationId).collect(),
    }
}

/// The cluster's newest state, for people. It names a destination that has it too, or will have it: if the start of a
/// single machine fails, its node uploads what is left, and stops.
fn show_own(view: &DatabaseView, answers: &[Answer], is_single_machine: bool) -> claim_response::Newest {
    let state = view.state();
    let has_it = answers.iter().find(|it| it.newest.state.includes(&state));
    let gets_it = answers.iter().find(|it| is_single_machine && state.includes(&it.newest.state));
    claim_response::Newest {
        generation: state.generation().0,
        txid: view.head.txid,
        time_ms: view.head.commit_time_ms,
        writer: view.agent_label.clone(),
        destination: has_it.or(gets_it).map(|it| place_of(&it.named)),
        needs_take_over: false,
    }
}

fn place_of(NamedDestination { name, destination, .. }: &NamedDestination) -> claim_response::Place {
    let is_encrypted = destination.encryption().is_some();
    claim_response::Place { name: name.clone(), url: destination.url().to_owned(), is_encrypted }
}

/// The last txid in the position log that has this `checksum`.
fn find_in_log(
    replica: &Replica,
    database: &DatabaseName,
    incarnation: Incarnation,
    checksum: Checksum,
) -> Option<Txid> {
    let (mut found, mut after, mut read) = (None, Txid::NONE, 0);
    while read < MAX_RECORDS {
        let records = replica.segments(database, incarnation, after, RECORDS_AT_A_TIME);
        let Some(last) = records.last() else { break };
        (after, read) = (last.last, read + records.len());
        found = records.iter().rfind(|record| record.checksum_after == checksum).map(|record| record.last).or(found);
    }
    found
}
