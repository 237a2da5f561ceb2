//! What an uploader checks and records at its destination before it uploads.

use std::sync::Arc;

use seawall_host::probe::sometimes;
use seawall_proto::position::{Position, Txid};
use seawall_replica::state::DatabaseView;

use super::Uploader;
use crate::backup::Backup;
use crate::fanout::inheritance::{Chain, Logged, Situation, Way, reaches, way};
use crate::fanout::name_key::agree_on_key;
use crate::fanout::page_hashes;
use crate::fanout::plan::Window;
use crate::fanout::taking::{Aim, recipients_of};
use crate::fanout::upload::UploadError;

impl Uploader {
    /// The number for the names of objects, if the next one may be uploaded now. This starts first, if need be. `None`
    /// also after a change of the standing, on which the uploader has to decide again.
    pub(super) async fn may_upload(&mut self) -> Option<u64> {
        let view = self.context.log.database(&self.context.target.database)?;
        let is_fenced = self.context.target.state().fenced.is_some();
        if is_fenced || self.tenure.suffices(self.context.generation(&view), Aim::Start) {
            return self.tenure.start();
        }
        let limits = Arc::clone(&self.context.limits);
        let _turn = limits.uploads.acquire().await;
        if let Err(error) = self.take(&view, Aim::Start).await {
            self.cannot_prepare(&error);
        }
        None
    }

    /// Finds out whether the uploader may go on after an object with this `start` in its name. If it is fenced
    /// afterwards, the object does not count. False if it has started again, and so has to upload the object again.
    ///
    /// # Errors
    /// The destination's.
    pub(super) async fn confirm(&mut self, start: u64) -> Result<bool, UploadError> {
        if self.context.target.state().fenced.is_none()
            && !self.tenure.confirm(&self.context).await?
            && let Some(view) = self.context.log.database(&self.context.target.database)
        {
            self.take(&view, Aim::Start).await?;
        }
        Ok(self.tenure.start() == Some(start))
    }

    /// Looks at the destination although no upload needs that: because the generation is new, or to see whether the one
    /// that has the database gives it back.
    pub(super) async fn look_at_destination(&mut self) {
        let Some(view) = self.context.log.database(&self.context.target.database) else { return self.wait(None).await };
        let limits = Arc::clone(&self.context.limits);
        let _turn = limits.uploads.acquire().await;
        match self.take(&view, Aim::Look).await {
            // The cluster remembers that the mandate is used. And what was uploaded while it was fenced counts now.
            Ok(()) => self.report(self.progress, true),
            Err(error) => {
                self.looks.failed();
                self.cannot_prepare(&error);
                self.tenure.forgo_mandate(self.context.generation(&view), &view);
            }
        }
    }

    /// Takes the database as far as `aim` says, and tells others if another generation has it, or has given it back.
    async fn take(&mut self, view: &DatabaseView, aim: Aim) -> Result<(), UploadError> {
        let (target, start) = (Arc::clone(&self.context.target), self.tenure.start());
        if self.context.limits.destination.destination.encryption().is_some() {
            let agreed = agree_on_key(&*self.context.log, &target.database, None).await;
            agreed.map_err(|error| UploadError::Log(std::io::Error::other(error)))?;
        }
        let taken = self.tenure.take(&self.context, view, aim).await?;
        if self.tenure.start() != start {
            // It would be left behind.
            self.merge = None;
        }
        let fenced = taken.as_ref().err().cloned();
        let before = std::mem::replace(&mut target.state().fenced, fenced).map(|before| before.cause);
        match taken {
            Ok(backup) => {
                if before.is_some() {
                    tracing::info!("the backup of {} to `{}` goes on from here", target.database, target.destination);
                }
                self.looks.succeeded();
                self.continue_from(&backup, aim);
                // A destination that can be read may still refuse the records that an upload needs.
                let is_pending = self.gap.is_some() || !self.window.segments().is_empty();
                if !is_pending || self.tenure.suffices(self.context.generation(view), Aim::Start) {
                    self.context.limits.succeeded();
                    target.state().window_error = None;
                }
            }
            Err(fenced) => {
                if before != Some(fenced.cause) {
                    tracing::error!("{}", fenced.message);
                }
                self.context.limits.succeeded();
                self.looks.failed();
            }
        }
        self.context.registry.fenced_off.notify_waiters();
        Ok(())
    }

    /// Lets uploads go on from what the destination really has.
    fn continue_from(&mut self, backup: &Backup, aim: Aim) {
        let (context, newest) = (&self.context, backup.newest().unwrap_or_default());
        let newest = Position { txid: newest.txid(), checksum: newest.checksum.unwrap_or_default() };
        let logged = match context.log.segment_with(&context.target.database, self.progress.incarnation, newest.txid) {
            Some(it) if (it.last, it.checksum_after) == (newest.txid, newest.checksum) => {
                Logged::Same { is_skip: it.is_skip }
            }
            Some(_) => Logged::Other,
            None => Logged::Forgotten,
        };
        let (starter, recipients) =
            (backup.timeline.starter(), recipients_of(&*context.limits.destination.destination));
        self.hashed_bytes = page_hashes::last_uploaded(backup);
        let situation = Situation {
            backup,
            newest,
            logged,
            watermark: self.progress.watermark,
            has_started_last: starter.cluster[..] == context.log.cluster_uuid(),
            recipients,
        };
        match way(&situation) {
            Way::Own => {}
            Way::Adopt(chain) => {
                sometimes("state of an earlier cluster continued without an upload");
                self.progress = self.progress.after_inherited(&chain, self.now());
                (self.window, self.gap) = (Window::new(self.progress.watermark), None);
                self.report(self.progress, true);
            }
            Way::Leap => self.leap_over(newest.txid),
            Way::Anew => self.lacks_base(),
        }
        self.must_sweep |=
            aim == Aim::Start && self.progress.inherited == self.progress.watermark && newest.txid > Txid::NONE;
        if aim == Aim::Start
            && self.progress.inherited == newest.txid
            && Chain::to(backup, newest).is_some_and(|it| it.is_long(self.database_bytes))
        {
            // A container may not live long enough for a snapshot that nobody waits for.
            self.awaits_snapshot |= self.database_bytes < page_hashes::MIN_DATABASE_BYTES;
            self.context.target.want_snapshot();
        }
    }

    /// The next object has to lead past `txid`. The cluster's first segment does that if it has all pages.
    fn leap_over(&mut self, txid: Txid) {
        let first = self.context.log.segment_with(&self.context.target.database, self.progress.incarnation, Txid(1));
        if !(self.progress.is_nothing() && first.is_some_and(|first| first.last > txid)) {
            self.open_gap();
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
    /// was unavailable. And with a later snapshot there, the previous owner may be deleting it.
    pub(super) async fn check_base(&mut self) {
        let limits = Arc::clone(&self.context.limits);
        let Ok(_turn) = limits.uploads.acquire().await else { return };
        let (target, base) = (Arc::clone(&self.context.target), self.progress.marks.two.txid);
        match Backup::read(&*limits.destination.destination, &target.database).await {
            Ok(backup) if !reaches(&backup, base) => self.lacks_base(),
            Ok(backup) if backup.history().any(|it| it.name.first == Txid(1) && it.name.last > base) => {
                target.want_snapshot()
            }
            Ok(_) => self.has_base = true,
            Err(error) => {
                let error = error.into();
                self.merge_attempts.failed();
                self.failed(&error, "merged object");
                target.state().merge_error = Some(error.to_string());
            }
        }
    }

    /// The destination lacks what later objects would continue.
    fn lacks_base(&mut self) {
        let target = &self.context.target;
        tracing::warn!(
            database = %target.database, destination = target.destination,
            "objects are missing at a destination: uploading a new snapshot"
        );
        sometimes("snapshot for a destination that lost what it had");
        self.awaits_snapshot = true;
        target.want_snapshot();
    }
}
