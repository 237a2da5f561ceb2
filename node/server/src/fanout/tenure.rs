//! Whether an uploader may write its database at its destination, and whether its uploads count.
//!
//! An upload counts only if the generation still holds the highest record afterwards. So either this uploader sees the
//! record of the next one, or the next one's listing sees the upload. No clock has a say in that.

use std::time::Duration;

use seawall_destination::{Deletion, DestinationError, missing_above};
use seawall_history::{Contender, Generation, Mandate};
use seawall_host::probe::sometimes;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Epoch, Lineage};
use seawall_proto::v1;
use seawall_replica::state::DatabaseView;

use super::destinations::agreed_progress;
use super::refusal;
use super::taking::{Aim, Held, Standing, Taking};
use super::uploader_context::UploaderContext;

/// After a pause of this length, a single machine also checks its record before an upload: the upload would mix with
/// the history of a copy that was started meanwhile.
const RECENT: Duration = Duration::from_secs(2);
/// How long a machine that has moved waits before its first upload. If there is a copy at the old place, this is enough
/// for the upload that it may just have begun, after which it notices the new record.
const MOVING_TIME: Duration = Duration::from_secs(4);

/// What this leader knows of its cluster's records at a destination.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tenure {
    /// The generation that has last looked there, and so has used its mandate.
    looked: Option<Generation>,
    /// The last record that it has held, and when that was seen.
    last: Option<(Held, Instant)>,
    /// Whether it holds that record, as far as is known.
    is_holding: bool,
    /// Whether this leader has held a start there.
    has_started: bool,
}

/// Another generation has the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fenced {
    /// Who, and what to do.
    pub(crate) message: String,
    /// Whether level 0 is still uploaded, so that people can rescue these commits.
    pub(super) keeps_uploading: bool,
    /// When the look began that found this.
    pub(crate) seen: Instant,
}

impl Tenure {
    /// Whether the generation has to look at the records although it has nothing to upload: a single machine has
    /// started, or an operator gave `--take-over`.
    pub(super) fn is_due(
        &self,
        is_single_machine: bool,
        view: &DatabaseView,
        agreed: Option<&v1::DestinationProgress>,
    ) -> bool {
        self.is_forced(view, agreed) || is_single_machine && self.looked.is_none() && agreed.is_some()
    }

    fn is_forced(&self, view: &DatabaseView, agreed: Option<&v1::DestinationProgress>) -> bool {
        let held = agreed.and_then(|agreed| agreed.held);
        let used = self.looked.map(|looked| looked.forced_in.0).max(held.map(|held| held.forced_in));
        view.forced_in.0 > used.unwrap_or(0)
    }

    fn mandate(
        &self,
        is_single_machine: bool,
        view: &DatabaseView,
        agreed: Option<&v1::DestinationProgress>,
    ) -> Mandate {
        if agreed.is_none() && restored(view).is_some() {
            // The restore has used it.
            Mandate::None
        } else if self.is_forced(view, agreed) {
            Mandate::Forced
        } else if self.looked.is_none() && (is_single_machine || agreed.is_none()) {
            Mandate::Ordinary
        } else {
            Mandate::None
        }
    }

    /// The number of the record that it holds.
    pub(super) fn number(&self) -> Option<u64> {
        self.last.filter(|_| self.is_holding).map(|(held, _)| held.number)
    }

    /// The same, for the cluster to remember.
    pub(super) fn held(&self) -> Option<v1::HeldRecord> {
        Some(v1::HeldRecord { number: self.number()?, forced_in: self.looked?.forced_in.0 })
    }

    /// Gives up the ordinary mandate, because the destination does not answer. By the time that it does, another
    /// machine may have taken over with good reason.
    pub(super) fn forgo_mandate(&mut self, context: &UploaderContext, agreed: Option<&v1::DestinationProgress>) {
        let forced_in = agreed.and_then(|agreed| agreed.held).map_or(0, |held| held.forced_in);
        let generation = context.options.generation(&context.log.cluster_uuid(), Epoch(forced_in));
        self.looked.get_or_insert(generation);
    }

    /// Whether it holds what `aim` needs, as far as can be said without a request.
    pub(super) fn suffices(&self, context: &UploaderContext, view: &DatabaseView, aim: Aim) -> bool {
        let generation = context.options.generation(&context.log.cluster_uuid(), view.forced_in);
        let is_enough = |(held, _): (Held, Instant)| held.is_start || aim != Aim::Start;
        self.is_holding && self.looked == Some(generation) && self.last.is_some_and(is_enough)
    }

    /// Whether the record has to be checked before the next upload too.
    pub(super) fn is_old(&self, context: &UploaderContext) -> bool {
        context.options.is_single_machine() && self.last.is_some_and(|(_, seen)| seen.elapsed() >= RECENT)
    }

    /// Checks that it still holds its record. If so, everything that it has uploaded so far counts.
    ///
    /// # Errors
    /// The destination's.
    pub(super) async fn confirm(&mut self, context: &UploaderContext) -> Result<bool, DestinationError> {
        if let (true, Some((held, _)), Some(generation)) = (self.is_holding, self.last, self.looked) {
            self.is_holding = context.records().is_held(held.number, generation).await?;
            self.last = Some((held, Instant::now()));
        }
        Ok(self.is_holding)
    }

    /// Looks at the records, and takes the database as far as `aim` says. Returns who has it instead, if anybody.
    ///
    /// # Errors
    /// The destination's.
    pub(super) async fn take(
        &mut self,
        context: &UploaderContext,
        view: &DatabaseView,
        aim: Aim,
    ) -> Result<Option<Fenced>, DestinationError> {
        check_mount(context).await?;
        let (records, lineage, seen) = (context.records(), Lineage(view.head.lineage), Instant::now());
        let agreed = agreed_progress(view, &context.limits.destination);
        let generation = context.options.generation(&context.log.cluster_uuid(), view.forced_in);
        let last_held = self.last.map(|(held, _)| held.number);
        let contender = Contender {
            generation,
            lineage: Some(lineage),
            mandate: self.mandate(context.options.is_single_machine(), view, agreed),
            last_held: last_held.or(agreed.and_then(|agreed| agreed.held).map(|held| held.number)),
            has_held: last_held.is_some(),
        };
        self.is_holding = false;
        let taking = Taking { records, contender, holder: view.agent_label.clone(), restored: restored(view) };
        let standing = taking.run(aim).await?;
        self.looked = Some(generation);
        let (message, is_same_history) = match standing {
            Standing::Free => return Ok(None),
            Standing::Holds(held) | Standing::Moved(held) => {
                if matches!(standing, Standing::Moved(_)) {
                    time::sleep(MOVING_TIME).await;
                }
                self.hold(context, held, contender.last_held).await;
                return Ok(None);
            }
            Standing::Superseded => (refusal::superseded(records, lineage), false),
            Standing::Refused(highest) if contender.last_held.is_none() && restored(view).is_none() => {
                (refusal::in_use(records, &highest), false)
            }
            Standing::Refused(highest) => {
                let is_related = highest.record.as_ref().is_some_and(|it| it.generation.descends_from(&generation));
                (refusal::taken_over(records, &highest, &generation, lineage), is_related)
            }
        };
        sometimes("database taken over by another cluster");
        // The first transaction of a restored lineage is uploaded without a start.
        let first = u64::from(restored(view).is_some());
        let has_started = self.has_started || agreed.is_some_and(|agreed| agreed.watermark > first);
        Ok(Some(Fenced { message, keeps_uploading: has_started && !is_same_history, seen }))
    }

    /// Notes that it holds a record. Once a new start is there, nobody needs the records before its take.
    async fn hold(&mut self, context: &UploaderContext, held: Held, before: Option<u64>) {
        (self.last, self.is_holding) = (Some((held, Instant::now())), true);
        self.has_started |= held.is_start;
        let take = held.number.saturating_sub(1);
        let may_delete = context.limits.destination.retention.deletion != Deletion::Never;
        if held.is_start
            && take > 1
            && before != Some(held.number)
            && may_delete
            && let Err(error) = context.records().delete_below(take).await
        {
            tracing::debug!(%error, "cannot delete old records before the next start");
        }
    }
}

/// The state that the database was restored to after a take, if its lineage began so.
fn restored(view: &DatabaseView) -> Option<v1::State> {
    view.origin.parent.filter(|parent| parent.fenced)
}

/// Whether the cluster has nothing but the state that it restored. It then needs no start, and may give the database
/// back.
pub(super) fn is_unchanged(view: &DatabaseView) -> bool {
    let has_it =
        |parent: v1::State| view.head.txid == 0 || (view.head.txid, view.head.checksum) == (1, parent.checksum);
    restored(view).is_some_and(has_it)
}

/// An earlier cluster may have used a directory that is not mounted now. A record would create it.
async fn check_mount(context: &UploaderContext) -> Result<(), DestinationError> {
    let (log, url) = (&context.log, context.limits.destination.destination.url());
    let is_continued = |name: &DatabaseName| log.database(name).is_some_and(|view| view.origin.parent.is_some());
    match missing_above(url).await {
        Some(cause) if log.databases().iter().any(is_continued) => {
            let action = format!("upload {}", context.target.database);
            Err(DestinationError::Unavailable { destination: url.to_owned(), action, cause })
        }
        _ => Ok(()),
    }
}
