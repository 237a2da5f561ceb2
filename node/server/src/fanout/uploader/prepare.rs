//! What an uploader checks and records at its destination before it uploads.

use std::sync::Arc;
use std::time::Duration;

use seawall_host::probe::sometimes;
use seawall_host::time::{self, Instant};
use seawall_replica::state::DatabaseView;

use super::Uploader;
use crate::fanout::fence::FenceStatus;
use crate::fanout::handovers;
use crate::fanout::origin::{Introduction, leads_to, record_origin};
use crate::fanout::registry::RecordedOrigin;
use crate::fanout::upload::UploadError;

/// Fences are looked for after each upload. After a pause of this length, a single machine also does so before the next
/// one: what it uploaded would mix with the history of a copy that was started meanwhile.
const FENCE_AGE: Duration = Duration::from_secs(2);
/// How long a machine that has moved waits before its first upload. If there is a copy at the old place, this is enough
/// for the upload that it may just have begun, after which it notices the new fence.
const MOVING_TIME: Duration = Duration::from_secs(4);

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

    /// Whether a copy of this machine was started elsewhere. Looks only if nobody has looked for a while.
    pub(super) async fn is_replaced(&mut self) -> bool {
        let RecordedOrigin { lineage, fence, fence_seen, .. } = self.recorded_origin;
        let is_recent = fence_seen.is_some_and(|seen| seen.elapsed() < FENCE_AGE);
        if self.context.options.place == 0 || lineage != self.progress.lineage || is_recent {
            return false;
        }
        // If the destination does not answer, the upload will fail, too.
        if self.context.check_fence(fence, lineage).await.is_ok() {
            self.recorded_origin.fence_seen = Some(Instant::now());
        }
        self.context.target.state().is_replaced
    }

    /// Whether nothing may be uploaded, because these nodes were given up, or the destination cannot say.
    pub(super) async fn is_locked_out(&mut self) -> bool {
        let checked = self.context.limits.check_recovery(&self.context.log.cluster_uuid()).await;
        checked.map_err(|error| self.cannot_prepare(&error.into())).is_err()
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
        let Ok(turn) = limits.uploads.acquire().await else { return };
        let target = Arc::clone(&self.context.target);
        let lineage = self.progress.lineage;
        match record_origin(&self.context.log, &limits.destination, &target.database, &self.context.options).await {
            Ok(Introduction { fence_status: Some(FenceStatus::Moved(_)), .. }) => {
                drop(turn);
                time::sleep(MOVING_TIME).await;
            }
            Ok(Introduction { fence_status, is_useless, hashed_bytes, copy }) => {
                limits.succeeded();
                let fence = fence_status.as_ref().map(FenceStatus::own);
                self.recorded_origin =
                    RecordedOrigin { lineage, fence, fence_seen: Some(Instant::now()), hashed_bytes, copy };
                if is_useless {
                    self.begin_again();
                }
                if let Some(FenceStatus::FencedOff(by, _)) = fence_status {
                    self.context.fenced_off(&by, lineage);
                }
            }
            Err(error) => self.cannot_prepare(&error),
        }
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
