//! Keeps the note in a database's file up to date with what is shipped. No commit waits for the syncs that this takes.

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use seawall_host::task::{self, OwnedTask};
use seawall_host::time::{self, Instant};
use seawall_proto::position::Position;
use tokio::sync::{Notify, Semaphore};

use super::capturing::SharedSource;
use crate::ship::config::DriverConfig;
use crate::ship::note::Unnoted;
use crate::ship::shared::Shared;

/// The shortest time between two renewals of a note.
pub(super) const NOTE_EVERY: Duration = Duration::from_millis(20);
/// Applications share the disk: after a sync, the agent makes no other for this many times as long, up to a limit.
const SYNC_PAUSE_FACTOR: u32 = 20;
const MAX_SYNC_PAUSE: Duration = Duration::from_secs(5);

/// The task that renews the note of one database, during one session.
pub(super) struct NoteKeeper {
    work: Arc<Work>,
    _task: OwnedTask,
}

struct Work {
    path: PathBuf,
    shared: Arc<Shared>,
    source: SharedSource,
    /// See [`DriverConfig::sync_turn`].
    sync_turn: Arc<Semaphore>,
    has_work: Notify,
    is_closed: Notify,
}

impl NoteKeeper {
    pub(super) fn start(config: &DriverConfig, shared: &Arc<Shared>, source: &SharedSource) -> Self {
        let work = Arc::new(Work {
            path: config.path.clone(),
            shared: Arc::clone(shared),
            source: Arc::clone(source),
            sync_turn: Arc::clone(&config.sync_turn),
            has_work: Notify::new(),
            is_closed: Notify::new(),
        });
        Self { _task: task::spawn_owned(Arc::clone(&work).run()), work }
    }

    /// The file has had `state`, and the cluster has acknowledged that.
    pub(super) fn acknowledged(&self, state: Position) {
        self.work.shared.note.acknowledged(state);
        self.work.has_work.notify_one();
    }

    /// Nobody has the database open any more, so there is no need to wait for a turn to sync.
    pub(super) fn closed(&self) {
        self.work.is_closed.notify_one();
    }

    /// Whether nothing is left to do.
    pub(super) fn is_done(&self) -> bool {
        self.work.shared.note.unnoted().is_none()
    }
}

impl Work {
    async fn run(self: Arc<Self>) {
        loop {
            self.has_work.notified().await;
            if self.with_unnoted(Self::renew_without_sync).await == Some(false) {
                let (turn, closed) = (pin!(self.sync_turn.acquire()), pin!(self.is_closed.notified()));
                let Either::Left((_turn, _)) = select(turn, closed).await else {
                    self.has_work.notify_one();
                    continue;
                };
                let took = self.with_unnoted(Self::renew).await.unwrap_or_default();
                time::sleep((took * SYNC_PAUSE_FACTOR).min(MAX_SYNC_PAUSE)).await;
            }
            time::sleep(NOTE_EVERY).await;
        }
    }

    /// Runs a `job` that blocks, unless the note is up to date.
    async fn with_unnoted<T: Send + 'static>(self: &Arc<Self>, job: fn(&Self, &Unnoted) -> T) -> Option<T> {
        let (work, unnoted) = (Arc::clone(self), self.shared.note.unnoted()?);
        task::blocking(move || job(&work, &unnoted)).await.ok()
    }

    /// False if that is not possible.
    fn renew_without_sync(&self, unnoted: &Unnoted) -> bool {
        let is_possible = !unnoted.needs_sync(&self.path);
        if is_possible {
            self.renew(unnoted);
        }
        is_possible
    }

    /// Returns how long that took.
    fn renew(&self, unnoted: &Unnoted) -> Duration {
        let began = Instant::now();
        self.shared.note.renew(&self.path, unnoted, |change| self.source.lock().change_attributes(change));
        began.elapsed()
    }
}
