//! Proves every state that one place leads to, from the hashes of its pages.

use std::collections::{BTreeMap, BTreeSet};

use seawall_proto::checksum::Checksum;
use seawall_proto::position::Txid;
use seawall_proto::segment::{SegmentEvent, Transaction};
use seawall_proto::state::{ProofError, StateProof};

use super::super::outcome::Progress;
use super::super::plan::{is_snapshot, keeps_transactions};
use super::super::read_ahead::{Broken, ReadAhead, ReadLimits};
use super::super::source::{RestoreSource, SourceError, SourceObject};
use super::report::{Finding, Report};

/// Why an intact object is not proven.
const UNPROVEN: &str = "it is intact, but no object there leads to the state that it continues";

/// Why an object was not read to its end.
enum Fault {
    /// Its content is wrong.
    Damaged(String),
    /// It could not be read, or no longer exists, because a node's image or log has moved on.
    Source(SourceError),
}

impl From<String> for Fault {
    fn from(cause: String) -> Self {
        Self::Damaged(cause)
    }
}

/// Proves the objects in one place.
///
/// It moves from state to state in the order of txids: along the log as far as that goes, and then to the nearest state
/// that a merged object or a snapshot leads to. It proves a merged object when it passes the state which that object
/// continues.
pub(super) struct Prover<'a> {
    source: &'a dyn RestoreSource,
    progress: &'a dyn Progress,
    limits: ReadLimits,
    objects: &'a [SourceObject],
    report: &'a mut Report,
    /// Objects of the log that were not read yet: first, last, index.
    logs: BTreeSet<(Txid, Txid, usize)>,
    /// Merged objects that were not read yet: the state they continue, index.
    merged: BTreeSet<(Txid, usize)>,
    /// Snapshots that were not read yet: their state, index.
    snapshots: BTreeSet<(Txid, usize)>,
    /// States that snapshots and merged objects name.
    landmarks: BTreeSet<Txid>,
    /// The checksums of proven states that another object may still name.
    proven: BTreeMap<Txid, Checksum>,
    /// The newest state that was proven along the way.
    at: Txid,
    /// States beyond it that merged objects lead to.
    ahead: BTreeMap<Txid, StateProof>,
}

impl<'a> Prover<'a> {
    /// For the objects with the indexes in `group`.
    pub(super) fn new(
        source: &'a dyn RestoreSource,
        progress: &'a dyn Progress,
        limits: ReadLimits,
        objects: &'a [SourceObject],
        group: &[usize],
        report: &'a mut Report,
    ) -> Self {
        let mut prover = Self {
            source,
            progress,
            limits,
            objects,
            report,
            logs: BTreeSet::new(),
            merged: BTreeSet::new(),
            snapshots: BTreeSet::new(),
            landmarks: BTreeSet::new(),
            proven: BTreeMap::new(),
            at: Txid::NONE,
            ahead: BTreeMap::new(),
        };
        for index in group.iter().copied() {
            let (object, name) = (&objects[index], &objects[index].name);
            if keeps_transactions(object) {
                prover.logs.insert((name.first, name.last, index));
                continue;
            }
            prover.landmarks.insert(name.last);
            if is_snapshot(object) {
                prover.snapshots.insert((name.last, index));
            } else {
                prover.merged.insert((Txid(name.first.0 - 1), index));
            }
        }
        prover
    }

    /// Reads all of them.
    pub(super) async fn run(mut self) {
        let mut state = Some(StateProof::empty());
        loop {
            self.follow_log(&mut state).await;
            state = self.jump().await;
            if state.is_none() {
                break;
            }
        }
        for (_, _, index) in std::mem::take(&mut self.logs) {
            self.read_alone(index).await;
        }
        for (_, index) in std::mem::take(&mut self.merged) {
            self.read_alone(index).await;
        }
        for (_, index) in std::mem::take(&mut self.snapshots) {
            drop(self.read(index, StateProof::empty(), false).await);
        }
    }

    /// Follows the log as far as it leads.
    async fn follow_log(&mut self, state: &mut Option<StateProof>) {
        while let Some(&(first, last, index)) = self.logs.first() {
            if last <= self.at {
                self.logs.pop_first();
                self.read_alone(index).await;
            } else if first <= self.at.next()
                && let Some(start) = state.take()
            {
                self.logs.pop_first();
                *state = self.read(index, start, true).await;
            } else {
                return;
            }
        }
    }

    /// Moves on to the nearest state that a snapshot or merged object leads to.
    async fn jump(&mut self) -> Option<StateProof> {
        loop {
            let snapshot = self.snapshots.range((self.at.next(), 0)..).next().copied();
            let merged = self.ahead.keys().next().copied();
            match snapshot {
                Some((txid, index)) if merged.is_none_or(|merged| txid < merged) => {
                    self.snapshots.remove(&(txid, index));
                    if let Some(state) = self.read(index, StateProof::empty(), true).await {
                        return Some(state);
                    }
                }
                _ => {
                    let (txid, state) = self.ahead.pop_first()?;
                    self.report.states += 1;
                    self.passed(txid);
                    let mut branches = Vec::new();
                    self.branch_off(&state, &mut branches);
                    self.prove_branches(branches).await;
                    return Some(state);
                }
            }
        }
    }

    /// Records that the state at `txid` was reached.
    fn passed(&mut self, txid: Txid) {
        self.at = txid;
        self.ahead = self.ahead.split_off(&txid.next());
    }

    /// Adds the merged objects that continue `state`.
    fn branch_off(&mut self, state: &StateProof, branches: &mut Vec<(usize, StateProof)>) {
        while let Some(&(from, index)) = self.merged.range((state.position().txid, 0)..).next()
            && from == state.position().txid
        {
            self.merged.remove(&(from, index));
            branches.push((index, state.clone()));
        }
    }

    async fn prove_branches(&mut self, branches: Vec<(usize, StateProof)>) {
        for (index, state) in branches {
            if let Some(state) = self.read(index, state, false).await
                && state.position().txid > self.at
            {
                self.ahead.insert(state.position().txid, state);
            }
        }
    }

    /// Proves an object from the state that it continues, and returns the state that it leads to. Only objects
    /// `on_the_way` move the prover forward.
    async fn read(&mut self, index: usize, start: StateProof, on_the_way: bool) -> Option<StateProof> {
        let mut branches = Vec::new();
        let mut reading = Reading { state: Some(start), is_proven: true };
        let read = self.read_all(index, &mut reading, on_the_way.then_some(&mut branches)).await;
        if let Err(fault) = read {
            self.blame(index, fault);
            reading.state = None;
        }
        // These are not on the way, so the recursion ends with them.
        Box::pin(self.prove_branches(branches)).await;
        reading.state
    }

    /// Reads an object without the state that it continues, so it can only be compared with proven states.
    async fn read_alone(&mut self, index: usize) {
        let mut reading = Reading { state: None, is_proven: true };
        let read = self.read_all(index, &mut reading, None).await;
        match read {
            Err(fault) => self.blame(index, fault),
            Ok(()) if !reading.is_proven => {
                self.report.unproven.push(Finding::new(&self.objects[index], UNPROVEN));
            }
            Ok(()) => {}
        }
    }

    fn blame(&mut self, index: usize, fault: Fault) {
        let object = &self.objects[index];
        match fault {
            Fault::Damaged(cause) => self.report.damaged.push(Finding::new(object, cause)),
            Fault::Source(error @ SourceError::Changed { .. }) => {
                self.report.unproven.push(Finding::unread(object, error));
            }
            Fault::Source(error) => self.report.unreadable.push(Finding::unread(object, error)),
        }
    }

    async fn read_all(
        &mut self,
        index: usize,
        reading: &mut Reading,
        mut branches: Option<&mut Vec<(usize, StateProof)>>,
    ) -> Result<(), Fault> {
        let object = &self.objects[index];
        let mut ahead = ReadAhead::start(self.source, std::iter::once(object), self.limits);
        while let Some(batch) = ahead.next(0).await {
            self.report.bytes += batch.read as u64;
            self.progress.read(batch.read as u64);
            for event in batch.events {
                let Some(transaction) = reading.take(object, event)? else { continue };
                self.compare(reading, &transaction)?;
                if let (Some(branches), Some(state)) = (&mut branches, &reading.state)
                    && state.position().txid == transaction.txid
                    && state.position().txid > self.at
                {
                    self.report.states += 1;
                    self.passed(transaction.txid);
                    self.branch_off(state, branches);
                }
            }
            match batch.end {
                None => {}
                Some(Ok(())) => return Ok(()),
                Some(Err(Broken::Source(error))) => return Err(Fault::Source(error)),
                Some(Err(Broken::Content(error))) => return Err(Fault::Damaged(error.to_string())),
            }
        }
        Err(Fault::Damaged("reading it stopped without an error".to_owned()))
    }

    /// Compares a transaction with the proven states, and adds it to them if it is proven.
    fn compare(&mut self, reading: &mut Reading, transaction: &Transaction) -> Result<(), String> {
        let Transaction { txid, checksum_after, .. } = *transaction;
        match self.proven.get(&txid) {
            Some(known) if *known != checksum_after => {
                return Err(format!("it has checksum {checksum_after} after txid {txid}, where {known} was proven"));
            }
            Some(_) => return Ok(()),
            None => {}
        }
        let is_proven = reading.state.as_ref().is_some_and(|state| state.position().txid == txid);
        let is_named_again =
            self.landmarks.contains(&txid) || self.logs.first().is_some_and(|(first, _, _)| *first <= txid);
        if is_proven && is_named_again {
            self.proven.insert(txid, checksum_after);
        }
        reading.is_proven &= is_proven;
        Ok(())
    }
}

/// An object that is being read.
pub(super) struct Reading {
    /// The state that its transactions are proven from.
    state: Option<StateProof>,
    /// Whether every transaction so far was proven.
    is_proven: bool,
}

impl Reading {
    /// For an object that continues `state`.
    pub(super) fn of(state: StateProof) -> Self {
        Self { state: Some(state), is_proven: true }
    }

    /// The state that was reached.
    pub(super) fn into_state(self) -> Option<StateProof> {
        self.state
    }

    /// Takes the next event. Returns the transaction that it completes.
    pub(super) fn take(&mut self, object: &SourceObject, event: SegmentEvent) -> Result<Option<Transaction>, String> {
        match event {
            SegmentEvent::Header(header) => {
                object.name.check_header(&header).map_err(|error| error.to_string())?;
                self.follow(|state| state.begin(&header))?;
            }
            SegmentEvent::Page { txid, page, bytes } => self.follow(|state| {
                if state.includes(txid) { Ok(()) } else { state.page(page, Checksum::of_page(page, &bytes)) }
            })?,
            SegmentEvent::Commit(transaction) => {
                let Transaction { txid, checksum_after, .. } = transaction;
                object.name.check_state(txid, checksum_after).map_err(|error| error.to_string())?;
                self.follow(|state| state.commit(&transaction))?;
                return Ok(Some(transaction));
            }
            SegmentEvent::End(_) => {}
        }
        Ok(None)
    }

    fn follow(&mut self, step: impl FnOnce(&mut StateProof) -> Result<(), ProofError>) -> Result<(), String> {
        self.state.as_mut().map_or(Ok(()), step).map_err(|error| error.to_string())
    }
}
