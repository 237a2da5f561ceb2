//! What a session lets its source do. The runtime's threads must not wait for files.

use std::sync::Arc;
use std::time::Duration;

use futures::future::select;
use parking_lot::Mutex;
use seawall_host::task::OwnedTask;
use seawall_host::time::Instant;
use seawall_host::{task, time};
use seawall_proto::position::PageNumber;

use super::{End, SLOW_POLL, Session};
use crate::capture::CaptureError;
use crate::ship::end::end_of;
use crate::ship::source::{HoldOutcome, Source, Step};

/// How often the whole database is compared with what was captured.
pub(in crate::ship) const SCRUB_EVERY: Duration = Duration::from_secs(24 * 3600);
/// How often the WAL is checked while commits wait in it.
const HOLD_EVERY: Duration = Duration::from_millis(10);

/// A source that a session shares with the keepers of its WAL and its note.
pub(super) type SharedSource = Arc<Mutex<Source>>;

async fn with<T: Send + 'static>(
    source: &SharedSource,
    job: impl FnOnce(&mut Source) -> T + Send + 'static,
) -> Result<T, End> {
    let source = Arc::clone(source);
    let done = task::blocking(move || job(&mut source.lock())).await;
    done.map_err(|_| End::Reclaim { reason: "lost-task", error: "capture was interrupted".to_owned() })
}

impl Session<'_> {
    /// Keeps the WAL until all of it is captured again: the application must not notice that it writes more than can be
    /// shipped. A single keeper runs all that time, because each single wait may be too short to start one.
    pub(super) fn keep_wal(&mut self) {
        if self.keeper.is_none() {
            self.keeper = Some(self.start_keeper());
        }
    }

    fn start_keeper(&self) -> OwnedTask {
        let (source, shared) = (Arc::clone(&self.source), Arc::clone(self.shared));
        let (changes, limit, name) = (Arc::clone(self.changes), self.config.sizes.wal_bytes, self.config.name.clone());
        // A comparison merges the commits in the meantime into one transaction anyway.
        let is_news = !self.resyncing;
        task::spawn_owned(async move {
            let mut pause = HOLD_EVERY;
            loop {
                if pause == HOLD_EVERY {
                    time::sleep(pause).await;
                } else {
                    select(std::pin::pin!(time::sleep(pause)), std::pin::pin!(changes.changed())).await;
                }
                let Ok(held) = with(&source, move |source| source.hold(limit)).await else { return };
                if is_news && matches!(held, HoldOutcome::Gathered | HoldOutcome::Detached) {
                    shared.update(|status| {
                        if !status.gathering {
                            tracing::warn!(
                                database = %name,
                                "the WAL can no longer keep the waiting commits: they will be shipped as one \
                                 transaction"
                            );
                            status.gathering = true;
                        }
                    });
                }
                pause = match held {
                    HoldOutcome::Nothing => SLOW_POLL,
                    HoldOutcome::InWal | HoldOutcome::Gathered => HOLD_EVERY,
                    // The session learns the reason at its next step.
                    HoldOutcome::Detached => return,
                };
            }
        })
    }

    /// Lets the source do one step.
    pub(super) async fn step(&mut self) -> Result<Step, End> {
        // Waking another thread takes longer than reading a few pages that were just written.
        if !self.pace.has_more()
            && let Some(mut source) = self.source.try_lock()
        {
            return source.quick_step().map_err(end_of);
        }
        with(&self.source, Source::step).await?.map_err(end_of)
    }

    /// The size of the database now, in bytes; `None` if it cannot be told at the moment.
    pub(super) fn database_bytes(&self) -> Option<u64> {
        self.source.try_lock()?.database_bytes().ok()
    }

    /// Logs known defects of the application's SQLite once.
    pub(super) async fn warn(&mut self) -> Result<(), End> {
        if let Some(warnings) = with(&self.source, |source| source.warnings()).await?.map_err(end_of)? {
            self.warned = true;
            for warning in &warnings {
                if !self.config.known_defects.lock().insert(warning.clone()) {
                    continue;
                }
                // No warning: most distributions have such a version, and their users cannot change that.
                tracing::info!(database = %self.config.name, "good to know: {warning}");
            }
            self.shared.update(|status| status.warnings = warnings);
        }
        Ok(())
    }

    /// Compares some pages with what was captured, once a day, and once after a start that did not read the database;
    /// returns whether there are more.
    pub(super) async fn scrub(&mut self) -> Result<bool, End> {
        let next = match self.scrub_next {
            Some(next) => next,
            None if self.scrubbed.is_none_or(|at| at.elapsed() >= SCRUB_EVERY) => PageNumber(1),
            None => return Ok(false),
        };
        self.scrub_next = match with(&self.source, move |source| source.scrub(next)).await? {
            Err(CaptureError::Busy) => Some(next),
            outcome => outcome.map_err(end_of)?,
        };
        if self.scrub_next.is_none() {
            self.scrubbed = Some(Instant::now());
        }
        Ok(self.scrub_next.is_some())
    }
}
