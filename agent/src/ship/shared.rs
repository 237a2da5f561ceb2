//! What a database's task and its handles share.

use std::ffi::OsStr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use seawall_host::time::Instant;
use seawall_host::watch::{self, OnChange, Watch};
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};

use super::note::NoteWriter;
use crate::capture::{ReplacedFile, SuspendedCapture, with_wal};
use crate::status::{DatabaseState, DatabaseStatus};
use crate::{Receipt, SyncError};

pub(super) type SyncAnswer = Result<Receipt, SyncError>;

/// The state that a database's task and its handles share.
#[derive(Default)]
pub(crate) struct Shared {
    /// Held while the database is started; after that, others can start.
    turn: Mutex<Option<OwnedSemaphorePermit>>,
    status: Mutex<DatabaseStatus>,
    confirmation: Mutex<Option<Confirmation>>,
    /// Earlier files at the database's path that applications still have open.
    replaced: Mutex<Vec<ReplacedFile>>,
    /// When there was no file for the last time.
    missed: Mutex<Option<Instant>>,
    requests: Mutex<Requests>,
    pub(super) requested: Notify,
    pub(crate) note: NoteWriter,
    pub(super) brief_connections: BriefConnections,
}

/// What the [`Keeper`](super::Keeper) knows about a database.
#[derive(Default)]
pub(super) struct BriefConnections {
    /// Somebody has used the WAL next to it.
    pub(super) has_seen_wal: AtomicBool,
    /// How often that was gone before it could be read.
    pub(super) missed: AtomicU32,
    pub(super) is_kept: AtomicBool,
}

/// Evidence that a database is shipped: all that was committed before a moment is acknowledged.
#[derive(Clone, Debug)]
pub(crate) struct Confirmation {
    /// That moment.
    pub(crate) at: Instant,
    /// The uuid of the cluster that has acknowledged it.
    pub(crate) cluster: Bytes,
}

#[derive(Default)]
struct Requests {
    waiting: Vec<oneshot::Sender<SyncAnswer>>,
    closed: Option<SyncError>,
    suspended: Option<Suspension>,
}

/// The state of a database without a task.
struct Suspension {
    /// The file when the task ended.
    file: Arc<SuspendedCapture>,
    /// Requests a task.
    call: Box<dyn Fn() + Send>,
}

impl Shared {
    /// It is the database's turn to start.
    pub(crate) fn take_turn(&self, turn: OwnedSemaphorePermit) {
        *self.turn.lock() = Some(turn);
    }

    /// The database has started, or waits for something that only concerns itself.
    pub(super) fn end_turn(&self) {
        self.turn.lock().take();
    }

    /// Calls `on_change` whenever the database at `path` or its WAL changes.
    pub(crate) fn watch(self: &Arc<Self>, path: &Path, on_change: impl Fn() + Send + Sync + 'static) -> Watch {
        let (path, wal) = with_wal(path);
        let (shared, wal_name) = (Arc::clone(self), wal.file_name().map(OsStr::to_owned));
        let on_change: OnChange = Arc::new(move |name| {
            if Some(name) == wal_name.as_deref() {
                shared.brief_connections.has_seen_wal.store(true, Ordering::Relaxed);
            }
            on_change();
        });
        watch::on_change(&[&path, &wal], &on_change)
    }

    /// The status now.
    pub(crate) fn status(&self) -> DatabaseStatus {
        self.status.lock().clone()
    }

    /// What the agent is doing now.
    pub(crate) fn state(&self) -> DatabaseState {
        self.status.lock().state
    }

    /// Changes the status.
    pub(crate) fn update(&self, change: impl FnOnce(&mut DatabaseStatus)) {
        change(&mut self.status.lock());
    }

    /// The newest evidence that the database is shipped; `None` before its first copy is acknowledged.
    pub(crate) fn confirmation(&self) -> Option<Confirmation> {
        self.confirmation.lock().clone()
    }

    /// Records evidence, unless newer evidence is known.
    pub(crate) fn confirm(&self, confirmation: Confirmation) {
        let mut known = self.confirmation.lock();
        if known.as_ref().is_none_or(|known| known.at <= confirmation.at) {
            *known = Some(confirmation);
        }
    }

    /// Watches files that are no longer shipped, until no application has them open.
    pub(super) fn watch_replaced(&self, files: Vec<ReplacedFile>) {
        self.replaced.lock().extend(files);
    }

    /// For how long an application has been writing to a file that is no longer at the database's path, if it does.
    pub(crate) fn written_elsewhere(&self) -> Option<Duration> {
        let mut replaced = self.replaced.lock();
        replaced.retain(ReplacedFile::is_in_use);
        replaced.iter().filter_map(ReplacedFile::written_since).max()
    }

    /// Records that there is no file now.
    pub(super) fn miss(&self) {
        *self.missed.lock() = Some(Instant::now());
    }

    /// When there was no file for the last time.
    pub(crate) fn missed(&self) -> Option<Instant> {
        *self.missed.lock()
    }

    /// Asks for everything committed by now to be shipped.
    pub(crate) fn request(&self) -> Result<oneshot::Receiver<SyncAnswer>, SyncError> {
        let (sender, receiver) = oneshot::channel();
        {
            let mut requests = self.requests.lock();
            if let Some(error) = &requests.closed {
                return Err(error.clone());
            }
            requests.waiting.push(sender);
            if let Some(suspended) = requests.suspended.take() {
                (suspended.call)();
            }
        }
        self.requested.notify_one();
        Ok(receiver)
    }

    /// The database has no task from here on, only `file` to check: the next request makes `call`. False if there
    /// already is a request.
    pub(crate) fn suspend(&self, file: Arc<SuspendedCapture>, call: impl Fn() + Send + 'static) -> bool {
        let mut requests = self.requests.lock();
        let may_rest = requests.waiting.is_empty();
        requests.suspended = may_rest.then(|| Suspension { file, call: Box::new(call) });
        may_rest
    }

    /// The database has a task again.
    pub(crate) fn wake(&self) {
        self.requests.lock().suspended = None;
    }

    /// The file of a database without a task. If it is unchanged, everything in it is acknowledged.
    pub(crate) fn suspended(&self) -> Option<Arc<SuspendedCapture>> {
        self.requests.lock().suspended.as_ref().map(|suspended| Arc::clone(&suspended.file))
    }

    /// The requests that came since the last call.
    pub(super) fn take_requests(&self) -> Vec<oneshot::Sender<SyncAnswer>> {
        std::mem::take(&mut self.requests.lock().waiting)
    }

    /// Answers all requests, now and later, with `error`.
    pub(crate) fn close(&self, error: &SyncError) {
        let waiting = {
            let mut requests = self.requests.lock();
            requests.closed = Some(error.clone());
            std::mem::take(&mut requests.waiting)
        };
        for request in waiting {
            let _ = request.send(Err(error.clone()));
        }
    }
}
