//! What a restore knows about its source, and the plan that follows from that.

use std::collections::BTreeSet;

use seawall_history::{Ancestry, Note, State};
use seawall_host::probe::mutant;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Position, Txid, show_txids};

use super::apply::ApplyError;
use super::error::RestoreError;
use super::options::{RestoreOptions, When};
use super::outcome::Progress;
use super::plan::{self, Goal, Plan, PlanError};
use super::source::{GenerationSummary, Listing, RestoreSource, SearchScope, SourceError, SourceObject};
use super::times::{self, Resolved};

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
    fixed: Option<Txid>,
    /// Whether the previous writer was told that this one takes over.
    has_taken_over: bool,
    /// The newest state, if the options let the history end with another one.
    passed_over: Option<State>,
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
            has_taken_over: false,
            passed_over: None,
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
        self.announce_left_behind();
        Ok(!self.listing.objects.is_empty())
    }

    /// Lists what the source has after the state `reached`, and plans from there, or from the beginning without one.
    /// `ancestry` is that of `reached`, if it is known. `None` if there is no newer state.
    pub(super) async fn begin_after(
        &mut self,
        reached: Option<Position>,
        ancestry: Option<&Ancestry>,
    ) -> Result<Option<Plan>, RestoreError> {
        let Some(reached) = reached else {
            if !self.begin().await? {
                return Err(RestoreError::Empty(self.source.describe().to_owned()));
            }
            return self.plan(None).await.map(Some);
        };
        if self.options.generation.is_some() {
            self.list(SearchScope::Narrow).await?;
        } else {
            self.listing = self.source.list_after(reached).await?;
            self.pass_on_warnings();
        }
        let Some(newest) = &self.listing.newest else { return Ok(None) };
        let is_same = (newest.txid(), newest.checksum) == (reached.txid, Some(reached.checksum));
        // A source that lags behind has nothing new. Without an ancestry, txids have to tell.
        let lags = ancestry.map_or(newest.txid() < reached.txid, |known| known.covers(&newest.ancestry));
        if is_same || lags {
            return Ok(None);
        }
        let is_left_behind = ancestry.is_some_and(|known| !newest.ancestry.covers(known));
        self.plan(Some(reached).filter(|_| !is_left_behind)).await.map(Some)
    }

    /// Says what the generation before the last one has left behind. After the next start, that is no longer news.
    fn announce_left_behind(&mut self) {
        let Some(GenerationSummary { id, last, holder }) = self.listing.generations.iter().nth_back(1) else { return };
        let own = self.listing.left_behind.iter().filter(|(generation, _)| generation == id);
        if let Some(end) = own.map(|(_, object)| object.name.last).max().filter(|_| self.options.generation.is_none()) {
            let by = if holder.is_empty() { String::new() } else { format!(" by {holder}") };
            let txids = show_txids(last.next(), end);
            self.warn_once(format!(
                "left out, because another machine took over without these commits: {txids}{by} (--generation {id} \
                 restores them)"
            ));
        }
    }

    fn warn_once(&mut self, message: String) {
        if !self.warned.contains(&message) {
            self.progress.warn(&message);
            self.warned.insert(message);
        }
    }

    /// Takes over from the previous writer, once everything else has been read, and then lists what the source has by
    /// now. False if that was done before, or if there is nobody to take over from.
    pub(super) async fn take_over(&mut self) -> Result<bool, RestoreError> {
        let is_due = !std::mem::replace(&mut self.has_taken_over, true) && self.options.when == When::Newest;
        if !is_due || !self.source.take_over().await || mutant("no-listing-after-the-take") {
            return Ok(false);
        }
        self.fixed = None;
        self.list(SearchScope::Narrow).await?;
        Ok(true)
    }

    /// The note for a file to which `reached` was restored.
    pub(super) fn note(&self, reached: Position) -> Note {
        let last = self.listing.newest.clone().unwrap_or_default();
        let state = State { ancestry: last.ancestry.cut(reached.txid), checksum: Some(reached.checksum) };
        // The source may have moved on since the plan. That is no choice of an earlier state.
        let newest =
            self.passed_over.as_ref().unwrap_or(if self.options.when == When::Newest { &state } else { &last });
        Note::restored(state.clone(), newest, self.listing.key)
    }

    /// Fails if the source says that another state than `reached` is the newest.
    pub(super) fn confirm(&self, reached: Position) -> Result<(), RestoreError> {
        match self.listing.head {
            Some(head) if self.options.when == When::Newest && head != reached => {
                Err(RestoreError::WrongState { reached, head })
            }
            _ => Ok(()),
        }
    }

    async fn list(&mut self, scope: SearchScope) -> Result<(), RestoreError> {
        self.listings += 1;
        self.scope = scope;
        self.fresh = true;
        // Only destinations have what was left behind.
        let scope = if self.options.generation.is_some() { SearchScope::Wide } else { scope };
        self.listing = self.source.list(scope).await?;
        self.pass_on_warnings();
        if let Some(generation) = self.options.generation.filter(|_| self.listing.newest.is_some()) {
            self.passed_over.clone_from(&self.listing.newest);
            if !self.listing.end_with(generation) {
                return Err(RestoreError::NoGeneration { origin: self.source.describe().to_owned(), generation });
            }
        }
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
    /// source has that, too, two sources have passed that txid in different ways. From now on, this uses nothing that
    /// leads to `reached`, and returns true.
    pub(super) fn turn_back(&mut self, reached: Position, before: Checksum) -> bool {
        let leading_to = |checksum: Checksum| {
            let objects =
                self.listing.objects.iter().filter(move |SourceObject { name, .. }| {
                    (name.last, name.checksum_after) == (reached.txid, checksum)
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
            error @ ApplyError::Damaged { .. } => {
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
                    self.fixed = Some(plan.target);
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
        if reached.txid > plan.target {
            return None;
        }
        let usable = |index: usize| !self.bad.contains(&Self::key(&objects[index]));
        let rest = plan::plan(objects, usable, Some(reached.txid), Goal::Exactly(plan.target)).ok()?;
        if rest.steps.is_empty() {
            // No object will confirm the state, so the source has to name it.
            let is_named = *head == Some(reached) || objects.iter().any(|object| object.name.position() == reached);
            return is_named.then_some(rest);
        }
        (rest.bytes(objects) <= plan.bytes(objects)).then_some(rest)
    }

    async fn plan_once(&mut self, proven: Option<Position>) -> Result<Plan, Attempt> {
        let origin = || self.source.describe().to_owned();
        let bad: Vec<bool> = self.listing.objects.iter().map(|object| self.bad.contains(&Self::key(object))).collect();
        let usable = |index: usize| !bad[index];
        let goal = match (self.fixed, self.options.when) {
            (Some(txid), _) | (None, When::Txid(txid)) => Goal::Exactly(txid),
            (None, When::Time(time)) => match times::resolve(self.source, &self.listing, &usable, time).await {
                Ok(Resolved::At { txid, doubt }) => {
                    if let Some(hidden) = hidden_after(&self.listing.objects, &usable, txid) {
                        let (origin, damage) = (origin(), self.damage.clone());
                        return Err(Attempt::Failed(RestoreError::TimeHidden { origin, txid, hidden, damage }));
                    }
                    doubt.filter(|doubt| self.warned.insert(doubt.clone())).inspect(|doubt| self.progress.warn(doubt));
                    Goal::Exactly(txid)
                }
                Ok(Resolved::TooEarly(oldest)) => return Err(Attempt::Failed(RestoreError::TooEarly(oldest))),
                Err((index, error)) => {
                    self.blame(index, ApplyError::Source(error)).await.map_err(Attempt::Failed)?;
                    return Err(Attempt::Again);
                }
            },
            (None, When::Newest) => {
                let is_last = plan::last_of(&self.listing.objects) == Some(self.listing.newest_txid());
                if is_last && self.listing.head.is_none() {
                    Goal::Newest
                } else {
                    Goal::Exactly(self.listing.newest_txid())
                }
            }
        };
        let objects = &self.listing.objects;
        let from = proven.filter(|_| !self.is_misled).map(|proven| proven.txid);
        let planned = match from {
            Some(from) if goal == Goal::Newest => plan::plan_on(objects, usable, from),
            _ => plan::plan(objects, usable, from, goal),
        };
        let planned = if from.is_some() && planned.is_err() && self.fresh && self.scope == SearchScope::Wide {
            plan::plan(objects, usable, None, goal)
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

/// An object that may have the state after `txid`, but that no restore can use: it is damaged, or what leads to it is
/// lost. `None` if another one has that state.
fn hidden_after(objects: &[SourceObject], usable: &impl Fn(usize) -> bool, txid: Txid) -> Option<String> {
    let reaches = plan::reachable(objects, usable);
    if reaches.iter().any(|reach| reach.txids.contains(&txid.next())) {
        return None;
    }
    let newest = reaches.iter().map(|reach| *reach.txids.end()).max();
    // Objects that nothing leads to, but that are older than the newest state, have expired.
    let is_lost =
        |(index, it): &(usize, &SourceObject)| it.name.last > txid && (!usable(*index) || Some(it.name.last) > newest);
    objects.iter().enumerate().find(is_lost).map(|(_, object)| format!("{} from {}", object.name, object.origin))
}

enum Attempt {
    /// The search knows more now: plan again.
    Again,
    Failed(RestoreError),
}
