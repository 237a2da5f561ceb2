//! The status of the uploaders.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use seawall_host::probe::mutant;
use seawall_host::time::{Instant, UnixMillis};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use tokio::sync::Notify;

use super::metrics::UploaderMetrics;
use super::registry::IdleUploader;
use super::tenure::Fenced;

/// The state of one database's uploads to one destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadState {
    /// Nothing has been waiting for too long.
    Healthy,
    /// Uploads succeed, but something has been waiting for more than three times the upload interval.
    Lagging,
    /// The last attempt failed. Retries never end.
    Failing,
    /// It exceeded its share of the disk, so nodes keep no log for it. It continues with one object that has all
    /// changes since its watermark; retries of that never end. The single transactions in between will be missing.
    Detached,
    /// Another cluster has taken the database over there. A restore of the newest state leaves out later uploads.
    Fenced,
}

impl UploadState {
    /// The state with this name; `None` if this version does not know it.
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::Healthy, Self::Lagging, Self::Failing, Self::Detached, Self::Fenced];
        all.into_iter().find(|state| state.as_str() == name)
    }

    /// Its name in status and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Lagging => "lagging",
            Self::Failing => "failing",
            Self::Detached => "detached",
            Self::Fenced => "fenced",
        }
    }
}

/// One database at one destination, as the leader sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct UploadStatus {
    /// The database.
    pub database: DatabaseName,
    /// The destination's name.
    pub destination: String,
    /// The state of the uploads.
    pub state: UploadState,
    /// The newest txid that can be restored from there, as far as this leader knows.
    pub watermark: Txid,
    /// Transactions not yet there.
    pub lag_txids: u64,
    /// How long the oldest transaction not yet there has been waiting, as far as this leader knows; 0 if none is.
    pub lag_seconds: f64,
    /// Encoded bytes of the window that is being collected or uploaded.
    pub window_bytes: u64,
    /// The error of the last attempt, if it failed.
    pub last_error: Option<String>,
    /// When an upload last succeeded under this leader.
    pub last_success: Option<UnixMillis>,
    /// Bytes of log kept for it, including those of other databases.
    pub backlog_bytes: u64,
}

/// What an uploader's task reports about itself.
#[derive(Clone, Debug, Default)]
pub(super) struct Progressing {
    pub(super) watermark: Txid,
    pub(super) head: Txid,
    pub(super) pending_since: Option<Instant>,
    pub(super) window_bytes: u64,
    pub(super) window_error: Option<String>,
    pub(super) merge_error: Option<String>,
    pub(super) last_success: Option<UnixMillis>,
    /// When the first head arrived that the uploader has not looked at yet.
    pub(super) unseen_since: Option<Instant>,
    /// Someone is waiting for this txid.
    pub(super) close_to: Txid,
    /// Someone has started to wait since the uploader last looked.
    pub(super) asked: bool,
    /// A new snapshot at this txid or later was requested: no other object there leads to it any more.
    pub(super) snapshot_wanted: Option<Txid>,
    /// The last head that the uploader was told about.
    pub(super) last_head: Option<(Incarnation, Txid)>,
    /// The same for the index of the generation.
    pub(super) last_generation: u64,
    /// Set while the uploader has nothing to do.
    pub(super) idle: Option<IdleUploader>,
    /// A window is being uploaded.
    pub(super) uploading: bool,
    /// Set while another generation has the database there.
    pub(super) fenced: Option<Fenced>,
    /// The cluster detached it.
    pub(super) detached: bool,
    /// Bytes of log kept for it.
    pub(super) backlog_bytes: u64,
}

/// What an uploader's task shares with the rest of the node.
pub(super) struct UploaderState {
    pub(super) database: DatabaseName,
    pub(super) destination: String,
    pub(super) upload_interval: Duration,
    pub(super) wake: Notify,
    pub(super) metrics: UploaderMetrics,
    state: Mutex<Progressing>,
}

impl Drop for UploaderState {
    fn drop(&mut self) {
        // Another node leads now: the last values of this one must not trigger alerts.
        self.metrics.ended();
    }
}

impl UploaderState {
    pub(super) fn new(database: DatabaseName, destination: String, upload_interval: Duration) -> Self {
        let metrics = UploaderMetrics::new(database.as_str(), &destination);
        Self { database, destination, upload_interval, wake: Notify::new(), metrics, state: Mutex::default() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, Progressing> {
        self.state.lock()
    }

    /// Tells the uploader with which log entry the generation began. A new one has to look at the destination.
    pub(super) fn set_generation(&self, index: u64) {
        let mut state = self.state();
        if std::mem::replace(&mut state.last_generation, index) != index {
            state.idle = None;
            self.wake.notify_one();
        }
    }

    /// Tells the uploader about the head, which may be new. Its task may be busy with a long upload.
    pub(super) fn set_head(&self, (incarnation, head): (Incarnation, Txid)) {
        let mut state = self.state();
        if state.last_head == Some((incarnation, head)) {
            return;
        }
        (state.last_head, state.head, state.idle) = (Some((incarnation, head)), head, None);
        if head > state.watermark {
            let now = Instant::now();
            state.pending_since.get_or_insert(now);
            state.unseen_since.get_or_insert(now);
        }
        drop(state);
        self.wake.notify_one();
    }

    /// Updates the metrics. Returns for how many seconds the oldest commit has been waiting.
    pub(super) fn publish(&self) -> f64 {
        let status = self.status(Instant::now());
        self.metrics.set_status(&status);
        status.lag_seconds
    }

    /// Requests the upload of everything up to `txid`, without waiting for the window to fill.
    pub(super) fn close(&self, txid: Txid) {
        let mut state = self.state();
        state.close_to = state.close_to.max(txid);
        (state.asked, state.idle) = (true, None);
        drop(state);
        self.wake.notify_one();
    }

    /// Requests a snapshot of what the destination should have, however recent the last one is.
    pub(super) fn want_snapshot(&self) {
        let mut state = self.state();
        (state.snapshot_wanted, state.idle) = (Some(state.watermark.max(Txid(1))), None);
        drop(state);
        self.wake.notify_one();
    }

    /// Records whether the cluster has detached the destination.
    pub(super) fn set_detached(&self, detached: bool) {
        let changed = std::mem::replace(&mut self.state().detached, detached) != detached;
        if changed {
            self.wake.notify_one();
        }
    }

    /// The uploader's current status.
    pub(super) fn status(&self, now: Instant) -> UploadStatus {
        let state = self.state().clone();
        let waiting = state.pending_since.map_or(Duration::ZERO, |since| now - since);
        let fenced_off = state.fenced.map(|fenced| fenced.message).filter(|_| !mutant("fenced-uploads-count"));
        let is_fenced = fenced_off.is_some();
        let last_error = fenced_off.or(state.window_error).or(state.merge_error);
        let condition = if is_fenced {
            UploadState::Fenced
        } else if state.detached {
            UploadState::Detached
        } else if last_error.is_some() {
            UploadState::Failing
        } else if waiting > 3 * self.upload_interval {
            UploadState::Lagging
        } else {
            UploadState::Healthy
        };
        UploadStatus {
            database: self.database.clone(),
            destination: self.destination.clone(),
            state: condition,
            watermark: state.watermark,
            lag_txids: state.head.0.saturating_sub(state.watermark.0),
            lag_seconds: waiting.as_secs_f64(),
            window_bytes: state.window_bytes,
            last_error,
            last_success: state.last_success,
            backlog_bytes: state.backlog_bytes,
        }
    }
}
