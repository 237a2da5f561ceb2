//! Keeps the note in a database's file up to date with what is shipped. No commit waits for the syncs that this takes.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use parking_lot::Mutex;
use seawall_host::local;
use seawall_host::task::{self, OwnedTask};
use seawall_host::time::{self, Instant};
use seawall_proto::v1::Head;
use tokio::sync::{Notify, Semaphore};

use super::capturing::SharedSource;
use crate::capture::with_wal;
use crate::ship::config::DriverConfig;
use crate::ship::note::{generation_of, lacks, note_shipped, sync_commits};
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
    /// See [`Shared::note_generation`].
    generation: u64,
    source: SharedSource,
    /// See [`DriverConfig::sync_turn`].
    sync_turn: Arc<Semaphore>,
    /// The last state that was sent, until the note has it.
    unnoted: Mutex<Option<Head>>,
    has_work: Notify,
    is_closed: Notify,
}

impl NoteKeeper {
    pub(super) fn start(config: &DriverConfig, shared: &Arc<Shared>, source: &SharedSource) -> Self {
        let work = Arc::new(Work {
            path: config.path.clone(),
            shared: Arc::clone(shared),
            generation: generation_of(shared),
            source: Arc::clone(source),
            sync_turn: Arc::clone(&config.sync_turn),
            unnoted: Mutex::default(),
            has_work: Notify::new(),
            is_closed: Notify::new(),
        });
        Self { _task: task::spawn_owned(Arc::clone(&work).run()), work }
    }

    /// The file has had `state`, and that is sent to the cluster.
    pub(super) fn sent(&self, state: Head) {
        self.work.shared.set_last_sent(state.clone());
        *self.work.unnoted.lock() = Some(state);
        self.work.has_work.notify_one();
    }

    /// Nobody has the database open any more, so there is no need to wait for a turn to sync.
    pub(super) fn closed(&self) {
        self.work.is_closed.notify_one();
    }

    /// Whether nothing is left to do.
    pub(super) fn is_done(&self) -> bool {
        self.work.unnoted.lock().is_none()
    }
}

impl Work {
    async fn run(self: Arc<Self>) {
        loop {
            self.has_work.notified().await;
            let Some(state) = self.unnoted() else { continue };
            if self.blocking(move |work| work.renew_without_sync(&state)).await == Some(false) {
                let (turn, closed) = (pin!(self.sync_turn.acquire()), pin!(self.is_closed.notified()));
                let Either::Left((_turn, _)) = select(turn, closed).await else {
                    self.has_work.notify_one();
                    continue;
                };
                let took = self.blocking(Self::sync_and_renew).await.unwrap_or_default();
                time::sleep((took * SYNC_PAUSE_FACTOR).min(MAX_SYNC_PAUSE)).await;
            }
            time::sleep(NOTE_EVERY).await;
        }
    }

    async fn blocking<T: Send + 'static>(self: &Arc<Self>, job: impl FnOnce(&Self) -> T + Send + 'static) -> Option<T> {
        let work = Arc::clone(self);
        task::blocking(move || job(&work)).await.ok()
    }

    fn unnoted(&self) -> Option<Head> {
        self.unnoted.lock().clone()
    }

    /// False if that is not possible. Often the note is up to date, or SQLite has synced and closed the database.
    fn renew_without_sync(&self, state: &Head) -> bool {
        if lacks(&self.path, state) {
            if has_wal(&self.path) {
                return false;
            }
            self.renew(state);
        }
        self.finish(state);
        true
    }

    /// Returns how long that took.
    fn sync_and_renew(&self) -> Duration {
        let began = Instant::now();
        if let Some(state) = self.unnoted() {
            // Otherwise the note stays behind, which only means that the file can prove less elsewhere.
            if sync_commits(&self.path).is_ok() {
                self.renew(&state);
            }
            self.finish(&state);
        }
        began.elapsed()
    }

    fn renew(&self, state: &Head) {
        self.source.lock().change_attributes(|| note_shipped(&self.path, &self.shared, self.generation, state));
    }

    fn finish(&self, state: &Head) {
        self.unnoted.lock().take_if(|unnoted| unnoted == state);
    }
}

fn has_wal(database: &Path) -> bool {
    !matches!(local::stat(&with_wal(database).1), Ok(None))
}
