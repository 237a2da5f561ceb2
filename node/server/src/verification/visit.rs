//! One verification of one database at one destination.

mod replace;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use seawall_destination::DestinationError;
use seawall_host::probe::sometimes;
use seawall_host::random;
use seawall_host::time::{self};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use seawall_replica::state::is_below;

use super::context::Context;
use super::expected::{Expected, first_transaction, lost, lost_by_cluster};
use super::findings::Findings;
use super::integrity;
use super::look::Look;
use super::pace::PacedSource;
use super::proof::ProveError;
use super::repairer::{Kind, Repairer};
use crate::backup::Backup;
use crate::restore::plan::{self, Goal, Plan};
use crate::restore::{
    ChainFault, DestinationSource, FaultCause, RestoreSource, SourceError, SourceObject, prove_chain,
};

/// Earlier states to prove besides the newest one.
const EARLIER: usize = 2;
/// Objects beyond the watermark to read one by one.
const AHEAD: usize = 4;
/// If something is missing, list the objects again after this long, because the listing may be stale.
const LIST_AGAIN: Duration = Duration::from_secs(2);
/// Names to remember at most, for each database.
const REMEMBERED: usize = 4_096;

/// What is remembered between verifications, as long as this node leads.
#[derive(Debug, Default)]
pub(super) struct Memory {
    /// Objects that were proven in this round, so that the next states are picked elsewhere.
    proven: BTreeSet<String>,
    /// Objects that are damaged and could not be replaced.
    damaged: Vec<ObjectName>,
}

/// Why a verification failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum VerifyError {
    /// The destination could not be listed or read.
    #[error("{0}")]
    Destination(String),
    /// Another node leads.
    #[error("this node no longer leads")]
    NotLeader,
}

impl From<DestinationError> for VerifyError {
    fn from(error: DestinationError) -> Self {
        Self::Destination(error.to_string())
    }
}

impl From<SourceError> for VerifyError {
    fn from(error: SourceError) -> Self {
        Self::Destination(error.to_string())
    }
}

/// Verifies a database at the destination with this number, and repairs what it can; `None` if there is nothing to
/// verify.
pub(super) async fn verify(
    context: &Context,
    database: &DatabaseName,
    number: usize,
    memory: &mut Memory,
) -> Result<Option<v1::VerificationResult>, VerifyError> {
    let named = &context.destinations[number].named;
    let Some(view) = context.replica.database(database) else { return Ok(None) };
    let backup = context.backup(number, database).await?;
    if !context.owns(&backup, &view) {
        return Ok(None);
    }
    let (expected, incarnation) = (Expected::at(&view, &named.name), Incarnation(view.head.incarnation));
    let before = view.verifications.get(&named.name);
    let source = PacedSource {
        inner: DestinationSource::new(Arc::clone(&named.destination), database.clone()),
        pace: Arc::clone(&context.destinations[number].pace),
    };
    // A file that has replaced another machine's state may have used that machine's txids for other commits.
    let joined = view.generation.ancestry.iter().filter(|_| view.generation.is_inherited);
    let inherited = joined.map(|ancestor| Txid(ancestor.txid)).fold(expected.inherited, Txid::max);
    let mut visit = Visit {
        context,
        database,
        number,
        source: &source,
        repairer: Repairer { context, database, number, incarnation, inherited },
        start: None,
        expected,
        objects: Vec::new(),
        others: None,
        bad: BTreeSet::new(),
        replaced: BTreeSet::new(),
        wants_snapshot: false,
        findings: Findings::new(database, &named.name),
    };
    visit.take(&backup);
    visit.run(memory, before.map_or(0, |before| before.lost_transactions)).await?;
    if visit.wants_snapshot {
        sometimes("fresh snapshot because the newest was lost");
        (context.request_snapshot)(database, &named.name);
    }
    let names = visit.names();
    let first = [expected.first, first_transaction(&names)].into_iter().filter(|txid| *txid > Txid::NONE).min();
    let findings = &visit.findings;
    Ok(Some(v1::VerificationResult {
        database: database.to_string(),
        destination: named.name.clone(),
        incarnation: incarnation.0,
        txid: findings.proven.0,
        time_ms: time::UnixMillis::now().0.max(before.map_or(i64::MIN, |before| before.time_ms.saturating_add(1))),
        problems: findings.problems(),
        text: findings.text(),
        damaged: visit.bad.len() as u64,
        healed: before.map_or(0, |before| before.healed) + findings.healed,
        lost_transactions: findings.lost_transactions,
        first_txid: first.unwrap_or_default().0,
    }))
}

struct Visit<'a> {
    context: &'a Context,
    database: &'a DatabaseName,
    number: usize,
    source: &'a dyn RestoreSource,
    repairer: Repairer<'a>,
    /// The last start at the destination, for the names of objects that replace lost ones.
    start: Option<u64>,
    expected: Expected,
    /// The objects at the destination.
    objects: Vec<SourceObject>,
    /// What the other destinations list, once that was needed.
    others: Option<Vec<(usize, Vec<ObjectName>)>>,
    /// Names of damaged objects that could not be replaced, so no chain may use them.
    bad: BTreeSet<String>,
    /// Names of objects that were replaced during this verification. None is replaced twice.
    replaced: BTreeSet<String>,
    wants_snapshot: bool,
    findings: Findings,
}

impl Visit<'_> {
    async fn run(&mut self, memory: &mut Memory, known_lost: u64) -> Result<(), VerifyError> {
        let head = Look { context: self.context, database: self.database, number: self.number }.head();
        let newest = lost_by_cluster(&self.names(), head);
        if newest > Txid::NONE {
            self.findings.problem(format!(
                "it has txid {newest}, but the cluster only has txid {head}: its nodes were reset to an earlier state, \
                 or somebody else has stored that object. Restart the database's agent: it then says what to do"
            ));
        }
        self.look_again(memory).await?;
        self.look_ahead(memory).await?;
        let mut lost_now = lost(&self.names(), &self.expected);
        if !lost_now.is_nothing() {
            time::sleep(LIST_AGAIN).await;
            self.list().await?;
            lost_now = lost(&self.names(), &self.expected);
        }
        let mut unfilled = Vec::new();
        for hole in lost_now.holes {
            unfilled.extend(self.fill(hole).await?);
        }
        self.findings.lost_history(&unfilled, known_lost);
        if lost_now.snapshot {
            self.replace_newest_snapshot().await?;
        }
        let Expected { watermark, .. } = self.expected;
        if watermark == Txid::NONE {
            // The cluster has not recorded an upload yet.
        } else if self.prove(watermark, memory).await? {
            self.findings.proven = watermark;
            if let Some(problem) = integrity::check(self.context, self.database, self.number, watermark).await {
                self.findings.problem(problem);
            }
        } else {
            self.findings.problem(format!("txid {watermark} cannot be restored: requested a new snapshot"));
            self.wants_snapshot = true;
        }
        for _ in 0..EARLIER {
            let Some(txid) = self.pick(memory) else { break };
            let is_proven = self.prove(txid, memory).await?;
            if is_proven {
                self.findings.proven = self.findings.proven.max(txid);
            }
        }
        memory.damaged = self.names().into_iter().filter(|name| self.bad.contains(&name.to_string())).collect();
        Ok(())
    }

    fn names(&self) -> Vec<ObjectName> {
        self.objects.iter().map(|object| object.name).collect()
    }

    async fn list(&mut self) -> Result<(), VerifyError> {
        self.take(&self.context.backup(self.number, self.database).await?);
        Ok(())
    }

    /// Keeps the objects of the history.
    fn take(&mut self, backup: &Backup) {
        // Objects that may be deleted at any moment are neither proven nor missed, unless they could be in the way of
        // an upload.
        let floors = self.floors();
        self.expected.floor = self.expected.floor.max(Txid(floors.level_zero));
        let kept = backup.history().filter(|it| it.name.last > self.expected.watermark || !is_below(&floors, &it.name));
        let origin = self.source.describe().into();
        self.objects = kept.map(|it| SourceObject::listed(&origin, it.name, it.size)).collect();
        self.start = backup.timeline.spans().last().filter(|span| span.last.is_none()).map(|span| span.start);
    }

    /// The destination's floors by now.
    fn floors(&self) -> v1::Floors {
        let (view, named) =
            (self.context.replica.database(self.database), &self.context.destinations[self.number].named);
        view.and_then(|view| view.destinations.get(&named.name)?.floors).unwrap_or_default()
    }

    /// Checks the objects again that were damaged the last time.
    async fn look_again(&mut self, memory: &mut Memory) -> Result<(), VerifyError> {
        for name in std::mem::take(&mut memory.damaged) {
            if let Some(index) = self.objects.iter().position(|object| object.name == name) {
                self.judge(index, "it was damaged before").await?;
            }
        }
        Ok(())
    }

    /// Checks the next objects of level 0 that the cluster has not recorded yet. A new upload of the same window finds
    /// such an object there, and cannot succeed until it is intact, whether or not a chain leads to it.
    async fn look_ahead(&mut self, memory: &mut Memory) -> Result<(), VerifyError> {
        let Expected { watermark, .. } = self.expected;
        let mut ahead = self.names();
        ahead.retain(|name| {
            name.level == Level::Log && name.last > watermark && !memory.proven.contains(&name.to_string())
        });
        ahead.sort_by_key(|name| name.first);
        for name in ahead.into_iter().take(AHEAD) {
            if let Some(index) = self.objects.iter().position(|object| object.name == name)
                && !self.judge(index, "it cannot be read to its end").await?
            {
                memory.proven.insert(name.to_string());
            }
        }
        Ok(())
    }

    /// Proves a state, and repairs whatever prevents that. Returns whether a chain leads there.
    async fn prove(&mut self, txid: Txid, memory: &mut Memory) -> Result<bool, VerifyError> {
        let mut doubted = BTreeSet::new();
        loop {
            let usable = |index: usize| !self.bad.contains(&self.objects[index].name.to_string());
            let Ok(plan) = plan::plan(&self.objects, usable, None, Goal::Exactly(txid)) else {
                return Ok(false);
            };
            let fault = match self.follow(&plan).await {
                Ok(whole) => {
                    let whole = whole.iter().map(|index| self.objects[*index].name.to_string());
                    memory.proven.extend(whole);
                    return Ok(true);
                }
                Err(fault) => fault,
            };
            let name = self.objects[fault.object].name;
            match fault.cause {
                FaultCause::Damaged(cause) => {
                    let is_damaged = self.judge(fault.object, &cause).await?;
                    if !is_damaged && !doubted.insert(name.to_string()) {
                        // It failed twice, but is intact by itself, so another copy would not be better.
                        self.findings.damaged(&name, &cause);
                        self.findings.problem(format!("{name} does not match the state that it continues: {cause}"));
                        self.bad.insert(name.to_string());
                    }
                }
                FaultCause::Source(error) => {
                    let is_gone = matches!(self.repairer.prove_object(&name, self.objects[fault.object].size).await,
                        Err(ProveError::Unread(error)) if error.kind() == std::io::ErrorKind::NotFound);
                    if !is_gone || !doubted.insert(name.to_string()) {
                        return Err(error.into());
                    }
                    // It is listed, but missing: it has expired or was lost just now, or the listing is stale.
                    if is_below(&self.floors(), &name) {
                        self.list().await?;
                    } else if let Err(cause) = self.replace(&name, Kind::Lost).await? {
                        self.findings.problem(format!("{name} is lost and could not be replaced: {cause}"));
                        self.list().await?;
                    }
                }
            }
        }
    }

    /// Proves the objects of a plan: page by page, or by their digests if they are encrypted. Returns those that were
    /// read to their end.
    async fn follow(&self, plan: &Plan) -> Result<Vec<usize>, ChainFault> {
        if self.context.destinations[self.number].named.destination.encryption().is_none() {
            let logged = |txid| self.repairer.logged(txid);
            return prove_chain(self.source, &self.objects, plan, &logged).await.map(|reached| reached.whole);
        }
        let mut whole = Vec::new();
        for object in plan.steps.iter().map(|step| step.object) {
            let SourceObject { name, size, origin, .. } = &self.objects[object];
            let cause = match self.repairer.prove_object(name, *size).await {
                Ok(()) => {
                    whole.push(object);
                    continue;
                }
                Err(ProveError::Damaged(cause)) => FaultCause::Damaged(cause),
                Err(ProveError::Unread(error)) => FaultCause::Source(SourceError::Object {
                    origin: origin.to_string(),
                    object: name.to_string(),
                    cause: error.to_string(),
                }),
            };
            return Err(ChainFault { object, cause });
        }
        Ok(whole)
    }

    /// Picks a random state that can be restored, from an object that was not proven yet.
    fn pick(&self, memory: &mut Memory) -> Option<Txid> {
        let usable = |index: usize| !self.bad.contains(&self.objects[index].name.to_string());
        let reaches = plan::reachable(&self.objects, &usable);
        let is_new = |object: usize, memory: &Memory| !memory.proven.contains(&self.objects[object].name.to_string());
        if memory.proven.len() > REMEMBERED || !reaches.iter().any(|reach| is_new(reach.object, memory)) {
            memory.proven.clear();
        }
        let mut new: Vec<_> = reaches.into_iter().filter(|reach| is_new(reach.object, memory)).collect();
        // Objects that the cluster has not recorded yet come first, because a new upload of them cannot succeed until
        // they are intact.
        let unpromised = |reach: &plan::Reach| *reach.txids.end() > self.expected.watermark;
        if new.iter().any(unpromised) {
            new.retain(unpromised);
        }
        let reach = new.get(usize::try_from(random::below(new.len() as u64)).ok()?)?;
        // It counts as proven now, whichever chain leads there.
        memory.proven.insert(self.objects[reach.object].name.to_string());
        let (first, last) = (reach.txids.start().0, reach.txids.end().0);
        Some(Txid(first + random::below(last - first + 1)))
    }
}
