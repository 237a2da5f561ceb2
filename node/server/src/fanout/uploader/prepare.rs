//! What an uploader checks and records at its destination before it uploads.

use std::sync::Arc;

use seawall_destination::DestinationError;
use seawall_host::probe::sometimes;
use seawall_replica::state::DatabaseView;

use super::Uploader;
use crate::fanout::destinations::agreed_progress;
use crate::fanout::handovers;
use crate::fanout::origin::{Introduction, leads_to, record_origin};
use crate::fanout::registry::RecordedOrigin;
use crate::fanout::taking::Aim;
use crate::fanout::upload::UploadError;

impl Uploader {
    /// Holds uploads back while any destination has a newer state than the recovered cluster. They would make the older
    /// state the newest in the backups too, and the database's file may be lost.
    pub(super) fn hold_for_agent(&mut self, view: &DatabaseView) {
        let reason = view.ahead().max_by_key(|(_, txid)| *txid).map(|(name, txid)| {
            format!(
                "{name} has txid {txid}, which the cluster lost in its recovery: uploads wait for the database's agent. \
                 If the file is lost too, restore it from there"
            )
        });
        let was_held = std::mem::replace(&mut self.is_held, reason.is_some());
        if was_held || self.is_held {
            self.context.target.state().window_error = reason;
        }
    }

    /// Whether the next object may be uploaded now. This takes the database first, as far as `aim` says. False also
    /// after a change of the standing, on which the uploader has to decide again.
    pub(super) async fn may_upload(&mut self, aim: Aim) -> bool {
        let checked = async {
            self.context.limits.check_recovery(&self.context.log.cluster_uuid()).await?;
            let Some(view) = self.context.log.database(&self.context.target.database) else { return Ok(true) };
            if self.context.target.state().fenced.is_some() {
                return Ok(true);
            }
            let limits = Arc::clone(&self.context.limits);
            let _turn = limits.uploads.acquire().await;
            if self.tenure.suffices(&self.context, &view, aim) {
                return if self.tenure.is_old(&self.context) { self.is_still_held().await } else { Ok(true) };
            }
            self.take(&view, aim).await?;
            Ok(self.tenure.number().is_some())
        };
        checked.await.map_err(|error: DestinationError| self.cannot_prepare(&error.into())).unwrap_or(false)
    }

    /// Finds out whether what was uploaded counts. If not, the uploader is fenced afterwards.
    ///
    /// # Errors
    /// The destination's.
    pub(super) async fn confirm(&mut self) -> Result<(), UploadError> {
        if self.context.target.state().fenced.is_none()
            && !self.is_still_held().await?
            && let Some(view) = self.context.log.database(&self.context.target.database)
        {
            self.take(&view, self.aim).await?;
            // The destination may have lost more than the record. What was uploaded counts once that is known.
            if self.tenure.number().is_some() {
                self.introduce().await?;
            }
        }
        Ok(())
    }

    /// Checks the record. If it is lost, the destination has to be judged again.
    async fn is_still_held(&mut self) -> Result<bool, DestinationError> {
        let is_held = self.tenure.confirm(&self.context).await?;
        if !is_held {
            self.recorded_origin = RecordedOrigin::default();
        }
        Ok(is_held)
    }

    /// Looks at the records although no upload needs that: to use a mandate, or to see whether the generation that has
    /// the database gives it back, if this one `is_fenced`.
    pub(super) async fn look_at_records(&mut self, is_fenced: bool) {
        let Some(view) = self.context.log.database(&self.context.target.database) else { return self.wait(None).await };
        let limits = Arc::clone(&self.context.limits);
        let _turn = limits.uploads.acquire().await;
        let looked = async {
            self.take(&view, if is_fenced { self.aim } else { Aim::Look }).await?;
            // What was uploaded while it was fenced counts now, and the cluster remembers that a mandate is used.
            if self.tenure.number().is_some() && (is_fenced || view.forced_in.0 > 0) && !self.progress.is_nothing() {
                self.introduce().await?;
                self.report(self.progress, true);
            }
            Ok::<_, UploadError>(())
        };
        if let Err(error) = looked.await {
            self.looks.failed();
            self.failed(&error, "a look at the records");
            self.tenure.forgo_mandate(&self.context, agreed_progress(&view, &limits.destination));
        }
    }

    /// Takes the database as far as `aim` says, and tells others if another generation has it, or has given it back.
    async fn take(&mut self, view: &DatabaseView, aim: Aim) -> Result<(), DestinationError> {
        let fenced = self.tenure.take(&self.context, view, aim).await?;
        let target = &self.context.target;
        let before = std::mem::replace(&mut target.state().fenced, fenced.clone());
        match (before.map(|before| before.message), &fenced) {
            (before, Some(fenced)) if before.as_ref() != Some(&fenced.message) => tracing::error!("{}", fenced.message),
            (Some(_), None) => {
                tracing::info!("the backup of {} to `{}` goes on from here", target.database, target.destination)
            }
            _ => {}
        }
        if fenced.is_some() {
            self.looks.failed()
        } else {
            self.looks.succeeded()
        }
        self.context.registry.fenced_off.notify_waiters();
        Ok(())
    }

    /// Whether the destination has nothing of the lineage, not even its origin.
    pub(super) fn is_unknown(&self) -> bool {
        self.progress.is_nothing() && self.recorded_origin.lineage != self.progress.lineage
    }

    /// Whether the cluster knows what the lineage continues. If the database's file has no note of that, the first
    /// transaction shows it.
    pub(super) fn has_begun(&self) -> bool {
        let view = self.context.log.database(&self.context.target.database);
        // The claim brings the key, in a second step.
        let needs_key = self.context.limits.destination.destination.encryption().is_some();
        view.is_some_and(|view| {
            view.head.txid > 0 || view.origin.parent.is_some() && (view.name_key.is_some() || !needs_key)
        })
    }

    /// Records at the destination where the lineage comes from.
    pub(super) async fn record_origin(&mut self) {
        let limits = Arc::clone(&self.context.limits);
        let Ok(_turn) = limits.uploads.acquire().await else { return };
        if let Err(error) = self.introduce().await {
            self.cannot_prepare(&error);
        }
    }

    /// The same, for a caller that has its turn.
    async fn introduce(&mut self) -> Result<(), UploadError> {
        let (context, lineage) = (&self.context, self.progress.lineage);
        let (named, record) = (&context.limits.destination, self.tenure.number().unwrap_or(0));
        let Introduction { is_useless, has_earlier, hashed_bytes, copy } =
            record_origin(&context.log, named, &context.target.database, record).await?;
        context.limits.succeeded();
        self.recorded_origin = RecordedOrigin { lineage, has_earlier, hashed_bytes, copy };
        if is_useless {
            self.lacks_base = true;
            self.begin_again();
        }
        Ok(())
    }

    /// Records at the destination that the cluster follows another copy of the database, before any of its commits.
    pub(super) async fn record_handover(&mut self) {
        let limits = Arc::clone(&self.context.limits);
        let (Some((handover, label)), Ok(_turn)) = (self.handover.take(), limits.uploads.acquire().await) else {
            return;
        };
        match handovers::record(&*limits.destination.destination, &self.context.target.database, handover, label).await
        {
            Ok(()) => self.recorded_origin.copy = handover.into(),
            Err(error) => self.cannot_prepare(&error.into()),
        }
    }

    /// Nothing can be uploaded for now.
    fn cannot_prepare(&mut self, error: &UploadError) {
        self.uploads.failed();
        self.snapshot_attempts.failed();
        self.merge_attempts.failed();
        self.failed(error, "upload");
        self.context.target.state().window_error = Some(error.to_string());
    }

    /// Checks that the destination still has what one object over the gap would continue: it may have lost it while it
    /// was unavailable.
    pub(super) async fn check_base(&mut self) {
        let limits = Arc::clone(&self.context.limits);
        let Ok(_turn) = limits.uploads.acquire().await else { return };
        let target = Arc::clone(&self.context.target);
        let base = self.progress.marks.two.position(self.progress.lineage);
        match leads_to(&*limits.destination.destination, &target.database, base).await {
            Ok(true) => self.has_base = true,
            Ok(false) => self.begin_again(),
            Err(error) => {
                self.merge_attempts.failed();
                self.failed(&error, "merged object");
                target.state().merge_error = Some(error.to_string());
            }
        }
    }

    /// The destination lacks what later objects would continue.
    fn begin_again(&self) {
        let target = &self.context.target;
        tracing::warn!(
            database = %target.database,
            destination = target.destination,
            "objects are missing at a destination: uploading a new snapshot"
        );
        sometimes("snapshot for a destination that lost what it had");
        target.want_snapshot();
    }
}
