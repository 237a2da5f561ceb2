//! Builds a database in the temporary file, and proves it.

use std::time::Duration;

use seawall_history::Note;
use seawall_host::disk::File;
use seawall_host::probe::sometimes;
use seawall_host::time::UnixMillis;
use seawall_proto::position::{Position, Txid};

use super::apply::{Applier, ApplyError};
use super::error::RestoreError;
use super::integrity;
use super::outcome::Restored;
use super::plan::Plan;
use super::read_ahead::ReadAhead;
use super::resume::Checkpoints;
use super::search::Search;
use super::source::SourceObject;
use super::target::Target;

/// A database that is being restored.
pub(super) struct Assembly<'a, 's> {
    search: &'a mut Search<'s>,
    target: &'a Target,
    applier: Applier,
    checkpoints: Checkpoints,
    /// Where its bytes came from, in the order of use.
    sources: Vec<String>,
    /// The state that an interrupted restore left, until an object confirms it.
    unconfirmed: Option<Position>,
}

/// How the objects of a plan were applied.
enum Applied {
    Whole,
    /// An object was unusable: another plan is needed.
    Partly,
    /// The state that was reached, or that an interrupted restore left, does not lead to the target.
    Misled,
}

impl<'a, 's> Assembly<'a, 's> {
    /// Begins with an empty database in `file`, the temporary file of `target`.
    pub(super) fn new(search: &'a mut Search<'s>, target: &'a Target, file: File) -> Self {
        let checkpoints = Checkpoints::new(target, search.options);
        let applier = Applier::new(file);
        Self { search, target, applier, checkpoints, sources: Vec::new(), unconfirmed: None }
    }

    /// Carries out `plan`, or another one if an object is unusable.
    pub(super) async fn run(&mut self, mut plan: Plan) -> Result<Restored, RestoreError> {
        if let Some(shorter) = self.resume(&plan).await? {
            plan = shorter;
        }
        loop {
            match self.apply(&plan).await? {
                // Nothing rewrote some of the pages, so the state that this resumed from does not lead to the target.
                Applied::Whole if self.applier.has_stale_pages() => plan = self.start_over().await?,
                Applied::Whole if self.search.take_over().await? => plan = self.plan_again().await?,
                Applied::Whole => break,
                Applied::Partly => plan = self.plan_again().await?,
                Applied::Misled => plan = self.start_over().await?,
            }
        }
        let restored = self.prove().await?;
        self.checkpoints.remove().await;
        Ok(restored)
    }

    /// After a failure: keeps what the next restore can continue from. False if there is nothing.
    pub(super) async fn keep(&mut self) -> bool {
        self.checkpoints.keep(&mut self.applier).await
    }

    /// The files that are kept: the temporary file and its checkpoint.
    pub(super) fn kept(&self) -> (String, String) {
        (self.target.temporary().display().to_string(), self.checkpoints.path().display().to_string())
    }

    /// Removes the checkpoint.
    pub(super) async fn forget(&mut self) {
        self.checkpoints.forget().await;
    }

    /// Continues from what an interrupted restore left, if that leads to the target. Returns the rest of the plan.
    async fn resume(&mut self, plan: &Plan) -> Result<Option<Plan>, RestoreError> {
        let Some(checkpoint) = self.checkpoints.find().await else { return Ok(None) };
        let position = checkpoint.position;
        let Some(rest) = self.search.plan_from(position, plan) else {
            self.search.progress.warn(&format!(
                "an interrupted restore left {position}, which does not lead to txid {}: starting over",
                plan.target
            ));
            return Ok(None);
        };
        if !self.applier.resume(checkpoint).await.map_err(RestoreError::Disk)? {
            self.applier.restart().await.map_err(RestoreError::Disk)?;
            return Ok(None);
        }
        sometimes("restore resumed");
        self.search.progress.warn(&format!("continuing an interrupted restore from {position}"));
        self.checkpoints.resumed(position);
        self.unconfirmed = (!rest.steps.is_empty()).then_some(position);
        Ok(Some(rest))
    }

    async fn apply(&mut self, plan: &Plan) -> Result<Applied, RestoreError> {
        let Self { search, applier, checkpoints, sources, .. } = self;
        let listed = &search.listing.objects;
        search.progress.planned(plan.steps.iter().map(|step| listed[step.object].size).sum());
        let objects = plan.steps.iter().map(|step| &listed[step.object]);
        let mut reading = ReadAhead::start(search.source, objects, search.options.read_limits());
        for (number, step) in plan.steps.iter().enumerate() {
            let object: SourceObject = search.listing.objects[step.object].clone();
            let read = |bytes| {
                search.progress.read(bytes as u64);
                checkpoints.count(bytes as u64);
            };
            let applied = applier.apply(&object, number, step.until, &mut reading, read).await;
            if applier.position().txid > step.from && !sources.contains(&object.origin.to_string()) {
                sources.push(object.origin.to_string());
                if sources.len() > 1 {
                    sometimes("restore read from a second source");
                }
            }
            if self.unconfirmed.is_some_and(|position| position != applier.position()) {
                self.unconfirmed = None;
            }
            if let Err(ApplyError::Damaged { continues: Some(before), .. }) = &applied
                && search.turn_back(applier.position(), *before)
            {
                return Ok(Applied::Misled);
            }
            match applied {
                Ok(()) => checkpoints.pass(applier).await.map_err(RestoreError::Disk)?,
                // The object may be intact, and the state that it continues wrong.
                Err(ApplyError::Damaged { .. }) if self.unconfirmed.is_some() => return Ok(Applied::Misled),
                Err(error) => {
                    search.blame(step.object, error).await?;
                    return Ok(Applied::Partly);
                }
            }
        }
        Ok(Applied::Whole)
    }

    /// Plans again from the proven state. If that leads nowhere, or the file has part of a transaction, starts over.
    async fn plan_again(&mut self) -> Result<Plan, RestoreError> {
        sometimes("restore planned again");
        let reached = self.applier.position();
        let proven = (!self.applier.is_torn() && reached.txid > Txid::NONE).then_some(reached);
        let plan = self.search.plan(proven).await?;
        if proven.is_none() || plan.steps.first().is_some_and(|step| step.from != reached.txid) {
            self.unconfirmed = None;
            self.checkpoints.forget().await;
            self.applier.restart().await.map_err(RestoreError::Disk)?;
        }
        Ok(plan)
    }

    async fn start_over(&mut self) -> Result<Plan, RestoreError> {
        sometimes("resumed restore began anew");
        self.search.progress.warn("what was restored so far does not lead there: starting over");
        self.unconfirmed = None;
        self.checkpoints.forget().await;
        let plan = self.search.plan(None).await?;
        self.applier.restart().await.map_err(RestoreError::Disk)?;
        Ok(plan)
    }

    async fn prove(&mut self) -> Result<Restored, RestoreError> {
        let position = self.applier.position();
        self.search.confirm(position)?;
        let temporary = self.target.temporary();
        if !self.applier.finish().await.map_err(RestoreError::Disk)? {
            return Err(RestoreError::DiskLies(temporary.display().to_string()));
        }
        integrity::check(temporary, self.search.options.integrity_check).await.map_err(RestoreError::Integrity)?;
        Ok(Restored {
            position,
            note: Note::default(),
            time: UnixMillis(self.applier.commit_time_ms()),
            size: self.applier.size(),
            sources: self.sources.clone(),
            duration: Duration::ZERO,
        })
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "what is on the real disk is judged from outside")]
#[path = "assemble_tests.rs"]
mod tests;
