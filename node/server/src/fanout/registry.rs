//! The state of the fan-out, and requests to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use seawall_host::time::{Instant, UnixMillis};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Txid;
use tokio::sync::Notify;

use super::Destinations;
use super::FanoutOptions;
use super::lag_history::LagHistory;
use super::plan::UploadProgress;
use super::progress::Reporter;
use super::status::{Progressing, UploadState, UploadStatus, UploaderState};
use super::tenure::{Fenced, Tenure};

/// A database and a destination.
pub(super) type UploaderKey = (DatabaseName, String);

/// What the supervisor's task shares with its uploaders and handles.
#[derive(Default)]
pub(super) struct UploaderRegistry {
    entries: Mutex<Entries>,
    /// Notified when the supervisor has work although nothing was committed.
    pub(super) wake: Notify,
    /// Notified when another cluster fences an uploader off, and when a fenced-off uploader makes progress.
    pub(super) fenced_off: Notify,
}

#[derive(Default)]
pub(super) struct Entries {
    /// Running uploaders.
    pub(super) uploaders: BTreeMap<UploaderKey, Arc<UploaderState>>,
    /// Databases and destinations without an uploader, because the destination is up to date.
    pub(super) idle: BTreeMap<UploaderKey, IdleUploader>,
    /// Requests that arrived while no uploader was running, perhaps before this node noticed that it is the leader.
    pub(super) asked: BTreeMap<UploaderKey, UploadRequest>,
    /// Uploaders that have nothing left to do.
    pub(super) newly_idle: BTreeSet<UploaderKey>,
    pub(super) reporter: Option<Arc<Reporter>>,
    /// Since this node leads; `None` while it does not.
    pub(super) lags: Option<LagHistory>,
}

/// What remains of an uploader that stopped because the destination is up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct IdleUploader {
    /// What the destination has.
    pub(super) progress: UploadProgress,
    /// The size of the database, in bytes, when its page hashes were last uploaded there; 0 if they never were.
    pub(super) hashed_bytes: u64,
    /// What this leader knows of the records there.
    pub(super) tenure: Tenure,
    /// When an upload last succeeded under this leader.
    pub(super) last_success: Option<UnixMillis>,
}

/// A request to an uploader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct UploadRequest {
    /// Upload everything up to this txid soon.
    pub(super) close_to: Txid,
    /// Upload a new snapshot.
    pub(super) snapshot: bool,
}

impl UploaderRegistry {
    pub(super) fn lock(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock()
    }

    /// Records that an uploader has nothing left to do.
    pub(super) fn set_idle(&self, uploader: &UploaderState) {
        self.lock().newly_idle.insert((uploader.database.clone(), uploader.destination.clone()));
        self.wake.notify_one();
    }
}

/// A handle to the fan-out. Clones share its state.
#[derive(Clone)]
pub struct FanoutHandle {
    pub(super) options: FanoutOptions,
    pub(super) destinations: Destinations,
    pub(super) registry: Arc<UploaderRegistry>,
}

impl FanoutHandle {
    /// How the node uploads.
    pub const fn options(&self) -> &FanoutOptions {
        &self.options
    }

    /// The status of every database at every destination, sorted by name; empty unless this node is the leader.
    pub fn status(&self) -> Vec<UploadStatus> {
        let now = Instant::now();
        let entries = self.registry.lock();
        let mut all: Vec<UploadStatus> = entries.uploaders.values().map(|uploader| uploader.status(now)).collect();
        all.extend(entries.idle.iter().map(|(key, idle)| idle_status(key, idle)));
        drop(entries);
        all.sort_by(|a, b| (&a.database, &a.destination).cmp(&(&b.database, &b.destination)));
        all
    }

    /// How far behind each destination has been since this node leads: for each minute, the current one last, the
    /// longest time in seconds for which a commit had been waiting. Empty unless this node is the leader.
    pub fn lags(&self) -> BTreeMap<String, Vec<f32>> {
        self.registry.lock().lags.as_ref().map(|lags| lags.lags().clone()).unwrap_or_default()
    }

    /// Requests a new snapshot, because no other object at the destination leads to its watermark. Does nothing unless
    /// this node is the leader.
    pub fn request_snapshot(&self, database: &DatabaseName, destination: &str) {
        let mut entries = self.registry.lock();
        let key = (database.clone(), destination.to_owned());
        if let Some(uploader) = entries.uploaders.get(&key) {
            uploader.want_snapshot();
        } else if entries.idle.contains_key(&key) {
            entries.asked.entry(key).or_default().snapshot = true;
            self.registry.wake.notify_one();
        }
    }

    /// The configured destinations.
    pub fn destinations(&self) -> &Destinations {
        &self.destinations
    }

    /// Uploads everything up to `txid` to these destinations now, without waiting for the window to fill. Returns at
    /// once; the watermark shows when it is done.
    pub fn close_window(&self, database: &DatabaseName, txid: Txid, destinations: &[String]) {
        let mut configured = self.destinations.names();
        configured.retain(|name| destinations.contains(name));
        let mut entries = self.registry.lock();
        for destination in configured {
            let key = (database.clone(), destination);
            match entries.uploaders.get(&key) {
                Some(uploader) => uploader.close(txid),
                None => {
                    let asked = entries.asked.entry(key).or_default();
                    asked.close_to = txid.max(asked.close_to);
                    self.registry.wake.notify_one();
                }
            }
        }
        let reporter = entries.reporter.clone();
        drop(entries);
        if let Some(reporter) = reporter {
            reporter.flush(database);
        }
    }

    /// Completes when, after this call, another cluster fences an uploader off, or a fenced-off uploader makes
    /// progress. The replicated state shows neither.
    pub(crate) fn fence_changed(&self) -> impl Future<Output = ()> + '_ {
        self.registry.fenced_off.notified()
    }

    /// The destinations at which another generation has the database: who, and when that was last seen.
    pub(crate) fn fenced_at(&self, database: &DatabaseName) -> Vec<(String, Fenced)> {
        let fenced =
            |uploader: Arc<UploaderState>| Some((uploader.destination.clone(), uploader.state().fenced.clone()?));
        self.uploaders_of(database).into_iter().filter_map(fenced).collect()
    }

    /// Whether another generation has the database, and nothing up to `txid` is left to upload. Only a look `since` then
    /// counts: a claim may have changed everything after an earlier one.
    pub(crate) fn is_taken_over(&self, database: &DatabaseName, txid: Txid, since: Instant) -> bool {
        let states: Vec<_> = self.uploaders_of(database).iter().map(|uploader| uploader.state().clone()).collect();
        let is_done = |state: &Progressing| {
            state.watermark >= txid || state.fenced.as_ref().is_some_and(|fenced| !fenced.keeps_uploading)
        };
        let is_fenced = |state: &Progressing| state.fenced.as_ref().is_some_and(|fenced| fenced.seen >= since);
        states.iter().any(is_fenced) && states.iter().all(is_done)
    }

    fn uploaders_of(&self, database: &DatabaseName) -> Vec<Arc<UploaderState>> {
        let entries = self.registry.lock();
        let from = entries.uploaders.range((database.clone(), String::new())..);
        from.take_while(|((name, _), _)| name == database).map(|(_, uploader)| Arc::clone(uploader)).collect()
    }

    /// Why the database's uploads to a destination are failing, if they are.
    pub fn last_error(&self, database: &DatabaseName, destination: &str) -> Option<String> {
        let key = (database.clone(), destination.to_owned());
        let uploader = self.registry.lock().uploaders.get(&key).cloned();
        uploader.and_then(|uploader| uploader.status(Instant::now()).last_error)
    }
}

/// The status of a destination that is up to date.
fn idle_status((database, destination): &UploaderKey, idle: &IdleUploader) -> UploadStatus {
    UploadStatus {
        database: database.clone(),
        destination: destination.clone(),
        state: UploadState::Healthy,
        watermark: idle.progress.watermark,
        lag_txids: 0,
        lag_seconds: 0.0,
        window_bytes: 0,
        last_error: None,
        last_success: idle.last_success,
        backlog_bytes: 0,
    }
}
