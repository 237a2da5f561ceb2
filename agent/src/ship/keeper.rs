//! Keeps databases open whose application connects for each request.
//!
//! The last connection to close copies the WAL into the database, and deletes it. That may be a millisecond after it was
//! created, before the agent has heard of it. Only a comparison of the whole file finds those commits.
//!
//! An open database has a price: its one file is not complete, and nobody can lock it exclusively or turn WAL mode off.
//! So a database is kept open only once a WAL was missed, and from then on until the agent stops.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{Either, select};
use seawall_host::{task, time, watch};
use tokio::sync::Semaphore;

use super::config::DriverConfig;
use super::shared::Shared;
use crate::DatabaseState;
use crate::capture::KeptOpen;

/// How many databases are kept open at most. They never rest, so each costs descriptors, tasks and a stream.
const MOST: u32 = 100;
/// After this many missed WALs of one database, the log says what to do.
const OFTEN: u32 = 10;
/// How often to check that a file is in place: notifications may be missed.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Keeps databases of one agent open.
pub(crate) struct Keeper {
    /// How many it may keep open.
    most: u32,
    places: Arc<Semaphore>,
    /// Has no permits, and is closed at the end.
    end: Arc<Semaphore>,
    has_advised: AtomicBool,
}

impl Keeper {
    /// One that keeps nothing open unless it `is_allowed` to.
    pub(crate) fn new(is_allowed: bool) -> Self {
        let most = if is_allowed { MOST } else { 0 };
        let (places, end) = (Arc::new(Semaphore::new(most as usize)), Arc::new(Semaphore::new(0)));
        Self { most, places, end, has_advised: AtomicBool::new(false) }
    }

    /// A database has changed, but its WAL was gone before it could be read.
    pub(super) fn missed(&self, config: &DriverConfig, shared: &Arc<Shared>) {
        // Otherwise, the file was overwritten, or the application has its WAL elsewhere. Keeping the database open
        // would hide that.
        if !shared.brief_connections.has_seen_wal.load(Ordering::Relaxed) {
            return;
        }
        let count = shared.brief_connections.missed.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        if count == OFTEN && !self.has_advised.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                database = %config.name,
                "the application often closes the database right after a commit, and each time Seawall has to read the \
                 whole file. Let the application keep one connection open, or start it with `seawall run ... -- \
                 COMMAND`, which keeps up to {MOST} databases open"
            );
        }
        let Ok(place) = Arc::clone(&self.places).try_acquire_owned() else { return };
        if self.end.is_closed() || shared.brief_connections.is_kept.swap(true, Ordering::Relaxed) {
            return;
        }
        let (root, path, database) = (config.root.clone(), config.path.clone(), config.name.clone());
        let (shared, end) = (Arc::clone(shared), Arc::clone(&self.end));
        task::spawn(async move {
            match task::blocking(move || KeptOpen::open(root.as_deref(), &path)).await {
                Ok(Ok(file)) => {
                    tracing::info!(
                        %database,
                        "the application closes the database right after commits: keeping it open until the \
                         application exits"
                    );
                    keep(file, &shared, &end).await;
                }
                Ok(Err(error)) => tracing::info!(%database, %error, "cannot keep the database open"),
                Err(_) => {}
            }
            shared.brief_connections.is_kept.store(false, Ordering::Relaxed);
            drop(place);
        });
    }

    /// Closes all databases, and keeps no more open.
    pub(crate) async fn close_all(&self) {
        self.end.close();
        // The places are never closed.
        let _ = self.places.acquire_many(self.most).await;
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.end.close();
    }
}

/// Keeps `file` until the `end`, or until it is gone or no longer shipped, and closes it.
async fn keep(file: KeptOpen, shared: &Shared, end: &Semaphore) {
    let (path, file) = (file.path(), Arc::new(file));
    let changes = watch::watch(&[&path]);
    while !matches!(shared.state(), DatabaseState::Stopped | DatabaseState::Fenced) {
        let checked = Arc::clone(&file);
        if !task::blocking(move || checked.is_in_place()).await.unwrap_or(false) {
            break;
        }
        let changed = pin!(time::timeout(CHECK_EVERY, changes.changed()));
        if let Either::Left(_) = select(pin!(end.acquire()), changed).await {
            break;
        }
    }
    if let Ok(Some(Err(error))) = task::blocking(move || Arc::into_inner(file).map(KeptOpen::close)).await {
        tracing::warn!(
            path = %path.display(), %error,
            "cannot close the database: until a program has opened and closed it, its last commits are in the -wal file"
        );
    }
}
