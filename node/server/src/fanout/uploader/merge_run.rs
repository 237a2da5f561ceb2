//! Snapshots and merged objects, which are uploaded next to the windows.

use std::sync::Arc;

use parking_lot::Mutex;
use seawall_host::probe::sometimes;
use seawall_host::task::{OwnedTask, spawn_owned};
use seawall_host::time::UnixMillis;
use seawall_proto::object_name::Level;
use seawall_proto::position::{Position, Txid};

use super::Uploader;
use crate::fanout::merge::{Merge, upload_merged};
use crate::fanout::page_hashes;
use crate::fanout::upload::UploadError;

/// The state that an object leads to, and its length in bytes; or why the upload failed.
type MergeOutcome = Result<(Position, u64), UploadError>;

/// A snapshot or a merged object that is being uploaded.
pub(super) struct MergeRun {
    level: Level,
    start: u64,
    _task: OwnedTask,
    outcome: Arc<Mutex<Option<MergeOutcome>>>,
    begun: UnixMillis,
    bytes_before: u64,
}

impl Uploader {
    pub(super) fn begin_merge(&mut self, level: Level, at_least: Txid, start: u64) {
        if level == Level::Snapshot && self.database_bytes >= page_hashes::MIN_DATABASE_BYTES {
            self.upload_hashes();
        }
        let outcome = Arc::new(Mutex::new(None));
        let incarnation = self.progress.incarnation;
        let after = self.progress.marks.of(level).unwrap_or_default().position();
        let merge = Merge { level, incarnation, start, after, at_least };
        let (context, slot) = (self.context.clone(), Arc::clone(&outcome));
        let work = async move {
            let result = upload_merged(&context, merge).await;
            *slot.lock() = Some(result);
            context.target.wake.notify_one();
        };
        self.merge = Some(MergeRun {
            level,
            start,
            _task: spawn_owned(work),
            outcome,
            begun: self.now(),
            bytes_before: self.progress.bytes_since_snapshot,
        });
    }

    /// Handles the result of a snapshot or merged object.
    pub(super) async fn finish_merge(&mut self) {
        let Some(run) = &self.merge else { return };
        let Some(result) = run.outcome.lock().take() else { return };
        let MergeRun { level, start, begun, bytes_before, .. } = *run;
        let is_snapshot = level == Level::Snapshot;
        self.merge = None;
        let result = match result {
            Ok(uploaded) => match self.confirm(start).await {
                Ok(true) if self.tenure.look().is_some() => Ok(uploaded),
                // It may be left behind, so nothing may build on it.
                Ok(_) => return,
                Err(error) => Err(error),
            },
            failed => failed,
        };
        let attempts = if is_snapshot { &mut self.snapshot_attempts } else { &mut self.merge_attempts };
        let target = Arc::clone(&self.context.target);
        let (position, bytes) = match result {
            Ok(uploaded) => {
                attempts.succeeded();
                self.context.limits.succeeded();
                uploaded
            }
            Err(error) => {
                attempts.failed();
                self.failed(&error, if is_snapshot { "snapshot" } else { "merged object" });
                target.state().merge_error = Some(error.to_string());
                return;
            }
        };
        if is_snapshot {
            self.progress = self.progress.after_snapshot(position, begun, bytes_before);
            self.awaits_snapshot = false;
            sometimes("snapshot uploaded");
        } else {
            self.progress = self.progress.after_merged(level, position, bytes, begun);
            if level == Level::Two {
                sometimes("level 2 uploaded");
            } else {
                sometimes("level 1 uploaded");
            }
        }
        let mut state = target.state();
        state.merge_error = None;
        state.snapshot_wanted.take_if(|wanted| is_snapshot && position.txid >= *wanted);
        state.last_success = Some(UnixMillis::now());
        let was_detached = state.detached;
        drop(state);
        if self.gap.is_some() {
            self.open_gap();
            if was_detached && self.gap.is_none() {
                sometimes("destination gone on after it was detached");
            }
        }
        self.report(self.progress, is_snapshot);
        self.sweep_if_due();
    }
}
