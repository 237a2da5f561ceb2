//! What a restore knows about its source, and the plan that follows from that.

use std::collections::{BTreeMap, BTreeSet};

use seawall_host::probe::mutant;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Lineage, Position, Txid};

use super::apply::ApplyError;
use super::chains::Chains;
use super::error::RestoreError;
use super::options::{RestoreOptions, When};
use super::outcome::Progress;
use super::plan::{self, Goal, Plan, PlanError};
use super::source::{Listing, RestoreSource, SearchScope, SourceError, SourceObject};
use super::times::{self, Resolved};
use super::{doubts, fork};

/// How often to list a source that keeps changing.
const MAX_LISTINGS: usize = 20;

/// What is known about the source, and which of its objects are unusable.
pub(super) struct Search<'a> {
    pub(super) source: &'a dyn RestoreSource,
    pub(super) progress: &'a dyn Progress,
    pub(super) options: &'a RestoreOptions,
    pub(super) listing: Listing,
    scope: SearchScope,
    /// Whether the source has been listed since an object last proved unusable.
    fresh: bool,
    listings: usize,
    bad: BTreeSet<(String, u32, String)>,
    damage: Vec<String>,
    warned: BTreeSet<String>,
    /// The state that was planned. Damaged objects must not change it any more.
    fixed: Option<(Lineage, Txid)>,
    /// Whether the previous writer was told at every destination that this one takes over; `None` before that was
    /// tried.
    taken_over: Option<bool>,
    /// The first object of the last plan, if it [goes back](plan::Step::goes_back).
    goes_back: Option<usize>,
    /// What was restored so far does not lead on, because it belongs to a history that the cluster has lost.
    is_misled: bool,
}

impl<'a> Search<'a> {
    pub(super) fn new(source: &'a dyn RestoreSource, progress: &'a dyn Progress, options: &'a RestoreOptions) -> Self {
        Self {
            source,
            progress,
            options,
            listing: Listing::default(),
            scope: SearchScope::Narrow,
            fresh: true,
            listings: 0,
            bad: BTreeSet::new(),
            damage: Vec::new(),
            warned: BTreeSet::new(),
            fixed: None,
            taken_over: None,
            goes_back: None,
            is_misled: false,
        }
    }

    /// Lists the source; false if it has nothing.
    pub(super) async fn begin(&mut self) -> Result<bool, RestoreError> {
        self.list(SearchScope::Narrow).await?;
        if self.listing.objects.is_empty() {
            self.list(SearchScope::Wide).await?;
        }
        if self.listing.objects.is_empty() && !self.listing.unlisted.is_empty() {
            // If this passed for an empty source, the application would begin with an empty database.
            let cause =
                format!("cannot tell whether there is anything to restore: {}", self.listing.unlisted.join("; "));
            return Err(SourceError::Unusable { origin: self.source.describe().to_owned(), cause }.into());
        }
        self.refuse_forks().await?;
        Ok(!self.listing.objects.is_empty())
    }

    /// Lists what the source has after the state `reached`, and plans from there, or from the beginning without one.
    /// `None` if `reached` is the newest state.
    pub(super) async fn begin_after(&mut self, reached: Option<Position>) -> Result<Option<Plan>, RestoreError> {
        let Some(reached) = reached else {
            if !self.begin().await? {
                return Err(RestoreError::Empty(self.source.describe().to_owned()));
            }
            return self.plan(None).await.map(Some);
        };
        self.listing = self.source.list_after(reached).await?;
        self.pass_on_warnings();
        if !self.listing.leads_beyond(reached, self.options.lineage) {
            return Ok(None);
        }
        if self.listing.newest(self.options.when) != Some(reached.lineage) {
            self.refuse_forks().await?;
        }
        self.plan(Some(reached)).await.map(Some)
    }

    /// Fails if the source has lineages that continued side by side, and the options do not name one.
    async fn refuse_forks(&mut self) -> Result<(), RestoreError> {
        // A source that knows the newest state also knows its lineage.
        if self.options.lineage.is_some() || self.listing.head.is_some() || mutant("fork-passed-over") {
            return Ok(());
        }
        let lineages = fork::competing_lineages(self.source, &self.listing, self.options.when).await;
        if let Some(newest) = self.listing.lineages_by(self.options.when).last().filter(|_| !lineages.is_empty()) {
            let origin = self.source.describe().to_owned();
            return Err(RestoreError::Forked { origin, lineages, newest: *newest });
        }
        for tail in fork::discarded_commits(&self.listing, self.options.when) {
            self.warn_once(format!("left out, because another machine took over without these commits: {tail}"));
        }
        Ok(())
    }

    fn warn_once(&mut self, message: String) {
        if !self.warned.contains(&message) {
            self.progress.warn(&message);
            self.warned.insert(message);
        }
    }

    /// Warns if the database may have had another state at the wanted time than that of `plan`.
    async fn warn_of_doubts(&mut self, plan: &Plan) {
        let (When::Time(time), None, None) = (self.options.when, self.options.lineage, self.fixed) else { return };
        for doubt in doubts::about_time(self.source, &self.listing, plan, time).await {
            self.warn_once(doubt);
        }
    }

    /// Takes over from the previous writer, once everything else has been read, and then lists what the source has by
    /// now. False if that was done before, or if there is nobody to take over from.
    pub(super) async fn take_over(&mut self) -> Result<bool, RestoreError> {
        if self.taken_over.is_some() || self.options.when != When::Newest {
            return Ok(false);
        }
        self.taken_over = self.source.take_over().await;
        if self.taken_over.is_none() {
            return Ok(false);
        }
        self.fixed = None;
        self.list(SearchScope::Narrow).await?;
        self.refuse_forks().await?;
        Ok(true)
    }

    /// Whether `reached` includes everything that was ever acknowledged. Whatever it lacks comes from a writer that
    /// knows that another one has taken over.
    pub(super) fn is_settled(&self, reached: Position) -> bool {
        let is_last = self.listing.last_of(reached.lineage) == Some(reached.txid);
        self.taken_over == Some(true) && self.options.lineage.is_none() && self.listing.unlisted.is_empty() && is_last
    }

    /// Fails if the source says that another state than `reached` is the newest.
    pub(super) fn confirm(&self, reached: Position) -> Result<(), RestoreError> {
        match self.listing.head {
            Some(head) if self.options.when == When::Newest && head.lineage == reached.lineage && head != reached => {
                Err(RestoreError::WrongState { reached, head })
            }
            _ => Ok(()),
        }
    }

    async fn list(&mut self, scope: SearchScope) -> Result<(), RestoreError> {
        self.listings += 1;
        self.scope = scope;
        self.fresh = true;
        self.listing = self.source.list(scope).await?;
        self.pass_on_warnings();
        Ok(())
    }

    fn pass_on_warnings(&mut self) {
        for warning in &self.listing.warnings {
            if self.warned.insert(warning.clone()) {
                self.progress.warn(warning);
            }
        }
    }

    fn key(object: &SourceObject) -> (String, u32, String) {
        (object.origin.to_string(), object.route, object.name.to_string())
    }

    /// An object does not continue the state `reached`, but one with the checksum `before` and the same txid. If the
    /// source has that, too, two copies of a machine have uploaded. From now on, this uses nothing that leads to
    /// `reached`, and returns true.
    pub(super) fn turn_back(&mut self, reached: Position, before: Checksum) -> bool {
        let leading_to = |checksum: Checksum| {
            let objects = self.listing.objects.iter().filter(move |SourceObject { name, .. }| {
                (name.lineage, name.last, name.checksum_after) == (reached.lineage, reached.txid, checksum)
            });
            let keys = objects.map(Self::key).filter(|key| !self.bad.contains(key));
            keys.collect::<Vec<_>>()
        };
        let wrong = leading_to(reached.checksum);
        if wrong.is_empty() || leading_to(before).is_empty() {
            return false;
        }
        self.bad.extend(wrong);
        true
    }

    /// Records that an object is unusable. Fails if that ends the restore.
    pub(super) async fn blame(&mut self, index: usize, error: ApplyError) -> Result<(), RestoreError> {
        let moved = match error {
            ApplyError::Disk(error) => return Err(RestoreError::Disk(error)),
            ApplyError::Source(error @ SourceError::Changed { .. }) => Some(error),
            ApplyError::Source(error) => {
                if matches!(error, SourceError::Unusable { .. }) {
                    let SourceObject { origin, route, .. } = self.listing.objects[index].clone();
                    let same = self.listing.objects.iter().filter(|o| o.origin == origin && o.route == route);
                    self.bad.extend(same.map(Self::key));
                }
                self.exclude(index, error.to_string());
                None
            }
            ApplyError::Damaged { .. } if self.goes_back == Some(index) => {
                self.is_misled = true;
                self.progress.warn("what was restored so far does not lead to the newest state: starting over");
                None
            }
            error @ (ApplyError::Damaged { .. } | ApplyError::Skipped { .. }) => {
                self.exclude(index, error.to_string());
                None
            }
        };
        let Some(moved) = moved else { return Ok(()) };
        if self.listings >= MAX_LISTINGS {
            return Err(RestoreError::KeepsChanging(moved));
        }
        if self.options.when == When::Newest {
            self.fixed = None;
        }
        self.list(self.scope).await
    }

    fn exclude(&mut self, index: usize, cause: String) {
        self.bad.insert(Self::key(&self.listing.objects[index]));
        self.progress.warn(&format!("{cause}; looking for another copy"));
        self.damage.push(cause);
        self.fresh = false;
        // The source may have moved on and replaced this object, so plan for the newest state again. The source names
        // that state, so nothing older passes for it.
        if self.options.when == When::Newest && self.listing.head.is_some() {
            self.fixed = None;
        }
    }

    /// Plans the chain from `proven`, or from the beginning. Lists the source again, and more of it, before it gives
    /// up.
    pub(super) async fn plan(&mut self, proven: Option<Position>) -> Result<Plan, RestoreError> {
        loop {
            let error = match self.plan_once(proven).await {
                Ok(plan) => {
                    self.warn_of_doubts(&plan).await;
                    self.fixed = Some((plan.lineage, plan.target));
                    let first = plan.steps.first().filter(|step| step.goes_back(&self.listing.objects));
                    self.goes_back = first.map(|step| step.object);
                    return Ok(plan);
                }
                Err(Attempt::Again) => continue,
                Err(Attempt::Failed(error)) => error,
            };
            if self.scope == SearchScope::Wide && self.fresh {
                return Err(error);
            }
            self.list(SearchScope::Wide).await?;
        }
    }

    /// Plans the rest of the way from `reached`, a state that exists already, to the target of `plan`. `None` if no
    /// chain leads from there, or if it is longer than the whole `plan`.
    pub(super) fn plan_from(&self, reached: Position, plan: &Plan) -> Option<Plan> {
        let Listing { objects, head, .. } = &self.listing;
        // The state may be one of an earlier lineage, which the plan leaves at some point.
        let (end, later) = match plan.steps_after(reached.lineage, objects) {
            Some(leaving) => leaving,
            None if reached.lineage == plan.lineage => (plan.target, Default::default()),
            None => return None,
        };
        if reached.txid > end {
            return None;
        }
        let usable = |index: usize| !self.bad.contains(&Self::key(&objects[index]));
        let mut rest = plan::plan(objects, usable, reached.lineage, Some(reached.txid), Goal::Exactly(end)).ok()?;
        rest.steps.extend_from_slice(later);
        (rest.lineage, rest.target) = (plan.lineage, plan.target);
        if rest.steps.is_empty() {
            // No object will confirm the state, so the source has to name it.
            let named = |object: &SourceObject| {
                let name = &object.name;
                let position = Position { lineage: name.lineage, txid: name.last, checksum: name.checksum_after };
                position == reached
            };
            return (*head == Some(reached) || objects.iter().any(named)).then_some(rest);
        }
        (rest.bytes(objects) <= plan.bytes(objects)).then_some(rest)
    }

    async fn plan_once(&mut self, proven: Option<Position>) -> Result<Plan, Attempt> {
        let origin = || self.source.describe().to_owned();
        let bad: Vec<bool> = self.listing.objects.iter().map(|object| self.bad.contains(&Self::key(object))).collect();
        let usable = |index: usize| !bad[index];
        let objects = &self.listing.objects;
        let newest = match self.listing.head {
            Some(head) => head.lineage,
            None => self.listing.newest(self.options.when).unwrap_or_default(),
        };
        let line = self.options.lineage.map_or_else(|| self.listing.line_of(newest), |wanted| vec![wanted]);
        let (lineage, goal) = match (self.fixed, self.options.when) {
            (Some((lineage, txid)), _) => (lineage, Goal::Exactly(txid)),
            (None, When::Time(time)) => match times::resolve(self.source, objects, &usable, &line, time).await {
                Ok(Resolved::At(lineage, txid)) => {
                    if let Some(hidden) = hidden_after(objects, &usable, (lineage, txid), &line) {
                        let (origin, damage) = (origin(), self.damage.clone());
                        return Err(Attempt::Failed(RestoreError::TimeHidden { origin, txid, hidden, damage }));
                    }
                    (lineage, Goal::Exactly(txid))
                }
                Ok(Resolved::TooEarly(oldest)) => return Err(Attempt::Failed(RestoreError::TooEarly(oldest))),
                Err((index, error)) => {
                    self.blame(index, ApplyError::Source(error)).await.map_err(Attempt::Failed)?;
                    return Err(Attempt::Again);
                }
            },
            (None, when) => {
                let lineage = self.options.lineage.unwrap_or(newest);
                let head = self.listing.head.filter(|head| head.lineage == lineage);
                match when {
                    When::Txid(txid) => (lineage, Goal::Exactly(txid)),
                    _ => (lineage, head.map_or(Goal::Newest, |head| Goal::Exactly(head.txid))),
                }
            }
        };
        let from = proven.filter(|proven| proven.lineage == lineage && !self.is_misled).map(|proven| proven.txid);
        let planned = match from {
            Some(from) if goal == Goal::Newest => plan::plan_on(objects, usable, lineage, from),
            _ => plan::plan(objects, usable, lineage, from, goal),
        };
        let planned = if from.is_some() && planned.is_err() && self.fresh && self.scope == SearchScope::Wide {
            plan::plan(objects, usable, lineage, None, goal)
        } else {
            planned
        };
        planned.map_err(|cause| {
            let damage = self.damage.clone();
            let head = self.listing.head.filter(|_| self.options.when == When::Newest);
            Attempt::Failed(match (head, &cause) {
                (Some(head), PlanError::Unreachable { below, .. }) => {
                    RestoreError::BehindHead { origin: origin(), head, reached: below.unwrap_or_default(), damage }
                }
                _ => RestoreError::NoChain { origin: origin(), cause, damage },
            })
        })
    }
}

/// An object of the lineages in `line` that may have the state after `state`, but that no restore can use: it is
/// damaged, or what leads to it is lost. `None` if another one has that state.
fn hidden_after(
    objects: &[SourceObject],
    usable: &impl Fn(usize) -> bool,
    state: (Lineage, Txid),
    line: &[Lineage],
) -> Option<String> {
    let (next, chains) = (state.1.next(), Chains::new(objects, usable));
    if chains.reachable(state.0).iter().any(|reach| reach.txids.contains(&next)) {
        return None;
    }
    let newest_of =
        |lineage: &Lineage| (*lineage, chains.reachable(*lineage).iter().map(|reach| *reach.txids.end()).max());
    let newest: BTreeMap<Lineage, Option<Txid>> = line.iter().map(newest_of).collect();
    let hidden = objects.iter().enumerate().find(|(index, object)| {
        let (lineage, last) = (object.name.lineage, object.name.last);
        // Objects that nothing leads to, but that are older than the newest state, have expired.
        let is_lost = |newest: &Option<Txid>| !usable(*index) || Some(last) > *newest;
        (lineage, last) > state && newest.get(&lineage).is_some_and(is_lost)
    });
    hidden.map(|(_, object)| format!("{} from {}", object.name, object.origin))
}

enum Attempt {
    /// The search knows more now: plan again.
    Again,
    Failed(RestoreError),
}
