//! Whether an uploader may write its database at its destination, and whether its uploads count.
//!
//! An upload counts only if the generation still holds the highest record afterwards. So either this uploader sees the
//! record of the next one, or the next one's listing sees the upload. No clock has a say in that.

use seawall_destination::{Deletion, DestinationError, missing_above};
use seawall_history::{Contender, Generation, Mandate};
use seawall_host::probe::sometimes;
use seawall_host::time::Instant;
use seawall_proto::position::Txid;
use seawall_proto::v1;
use seawall_replica::state::DatabaseView;

use super::destinations::agreed_progress;
use super::refusal;
use super::taking::{Aim, Held, Standing, Taking};
use super::uploader_context::UploaderContext;
use crate::backup::Backup;

/// What this leader knows of its cluster's records at a destination.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tenure {
    /// The generation that has last looked there, and so has used its mandate.
    looked: Option<Generation>,
    /// The last record that it has held.
    held: Option<Held>,
    /// Whether the destination was found to be the cluster's to write, and nothing has spoken against that since.
    is_valid: bool,
    /// The number of that generation's last start.
    start: Option<u64>,
}

/// Another generation has the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fenced {
    /// Who, and what to do.
    pub(crate) message: String,
    /// The number of the highest record, and whether the states have diverged. The message also changes with each commit.
    pub(super) cause: (u64, bool),
    /// Whether level 0 is still uploaded, so that people can rescue these commits.
    pub(super) keeps_uploading: bool,
    /// When the look began that found this.
    pub(crate) seen: Instant,
}

/// What the cluster remembers of the look of `generation` at a destination.
fn agreed_look(generation: Generation, agreed: Option<&v1::DestinationProgress>) -> Option<&v1::Look> {
    agreed?.look.as_ref().filter(|look| look.generation == generation.id.0 && look.cluster == generation.cluster[..])
}

impl Tenure {
    /// Whether `generation` has to look at the destination even if it has nothing to upload, because it is new.
    pub(super) fn is_due(&self, generation: Generation, agreed: Option<&v1::DestinationProgress>) -> bool {
        self.looked != Some(generation) && agreed_look(generation, agreed).is_none()
    }

    /// The number for the names of its objects.
    pub(super) const fn start(&self) -> Option<u64> {
        self.start
    }

    /// What the cluster should remember, if uploads count at the moment.
    pub(super) fn look(&self) -> Option<v1::Look> {
        self.looked.filter(|_| self.is_valid).map(|generation| v1::Look {
            generation: generation.id.0,
            cluster: generation.cluster.to_vec().into(),
            record: self.held.map_or(0, |held| held.number),
            start: self.start.unwrap_or(0),
        })
    }

    /// Gives up an ordinary mandate, because the destination does not answer. By the time that it does, another machine
    /// may have taken over with good reason.
    pub(super) fn forgo_mandate(&mut self, generation: Generation, view: &DatabaseView) {
        if self.looked != Some(generation) && Mandate::from(view.generation.mandate()) != Mandate::Forced {
            *self = Self { looked: Some(generation), held: self.held, ..Self::default() };
        }
    }

    /// Whether `generation` has what `aim` needs, as far as can be said without a request.
    pub(super) fn suffices(&self, generation: Generation, aim: Aim) -> bool {
        // A start that it holds is its own, even if the generation was begun again since.
        let has_started = self.held.is_some_and(|held| held.is_start);
        self.is_valid && self.looked == Some(generation) && (has_started || aim == Aim::Look)
    }

    /// Checks that it still holds its record. If so, everything that it has uploaded so far counts.
    ///
    /// # Errors
    /// The destination's.
    pub(super) async fn confirm(&mut self, context: &UploaderContext) -> Result<bool, DestinationError> {
        let Some(held) = self.held.filter(|_| self.is_valid) else { return Ok(false) };
        self.is_valid = context.records().is_held(held.number, held.author).await?;
        Ok(self.is_valid)
    }

    /// Looks at the destination, and takes the database as far as `aim` says. Returns what the destination has, or else
    /// who has the database instead.
    ///
    /// # Errors
    /// The destination's.
    pub(super) async fn take(
        &mut self,
        context: &UploaderContext,
        view: &DatabaseView,
        aim: Aim,
    ) -> Result<Result<Backup, Fenced>, DestinationError> {
        check_mount(context, view).await?;
        let (records, generation, seen) = (context.records(), context.generation(view), Instant::now());
        let agreed = agreed_progress(view, &context.limits.destination);
        let has_mandate = self.is_due(generation, agreed) && view.generation.cluster == generation.cluster[..];
        let remembered = agreed.and_then(|agreed| agreed.look.as_ref()).map(|look| look.record);
        let watermark = Txid(agreed.map_or(0, |agreed| agreed.watermark));
        let contender = Contender {
            generation,
            ancestry: view.state().ancestry,
            mandate: if has_mandate { view.generation.mandate().into() } else { Mandate::None },
            last_held: self.held.map(|held| held.number).or(remembered.filter(|number| *number > 0)),
        };
        let has_held = contender.last_held.is_some();
        self.is_valid = false;
        let taking = Taking { records, contender, holder: &view.agent_label, watermark, log: Some(&*context.log) };
        let (standing, backup) = taking.run(aim).await?;
        let started = self.start.filter(|_| self.looked == Some(generation));
        self.start = started.or(agreed_look(generation, agreed).map(|look| look.start).filter(|start| *start > 0));
        self.looked = Some(generation);
        let cause = (backup.last_number(), matches!(standing, Standing::Diverged(_)));
        let message = match standing {
            Standing::Free => {
                (self.held, self.is_valid) = (None, true);
                return Ok(Ok(backup));
            }
            Standing::Holds(held) => {
                self.hold(context, held).await;
                return Ok(Ok(backup));
            }
            _ if let Some(record) = backup.record().filter(|it| it.generation.is_recovered_from(&generation)) => {
                refusal::given_up(records, record)
            }
            Standing::InUse(highest) if has_held => refusal::taken_over(records, &highest),
            Standing::InUse(highest) => refusal::in_use(records, &highest),
            Standing::Diverged(newest) => refusal::diverged(records, &backup, &newest, generation, view),
        };
        sometimes("database taken over by another cluster");
        // Under its own last start, uploads would mix with what the destination has of that start.
        let has_own_start = backup.record().is_some_and(|record| record.generation.id == generation.id);
        Ok(Err(Fenced { message, cause, keeps_uploading: self.start.is_some() && !has_own_start, seen }))
    }

    /// Notes that it holds a record. Once a new start is there, nobody needs the records before its take.
    async fn hold(&mut self, context: &UploaderContext, held: Held) {
        let is_new_start = held.is_start && self.start != Some(held.number);
        (self.held, self.is_valid) = (Some(held), true);
        self.start = held.is_start.then_some(held.number).or(self.start);
        let may_delete = context.limits.destination.retention.deletion != Deletion::Never;
        if is_new_start
            && held.number > 2
            && may_delete
            && let Err(error) = context.records().delete_below(held.number - 1).await
        {
            tracing::debug!(%error, "cannot delete old records before the next start");
        }
    }
}

/// An earlier cluster may have used a directory that is not mounted now. A record would create it.
async fn check_mount(context: &UploaderContext, view: &DatabaseView) -> Result<(), DestinationError> {
    let log = &context.log;
    let is_inherited = |view: &DatabaseView| view.generation.is_inherited;
    match missing_above(context.limits.destination.destination.url()).await {
        Some(cause)
            if is_inherited(view)
                || log.databases().iter().filter_map(|name| log.database(name)).any(|it| is_inherited(&it)) =>
        {
            Err(context.records().unavailable(&cause))
        }
        _ => Ok(()),
    }
}
