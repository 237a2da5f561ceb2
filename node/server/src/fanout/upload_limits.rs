//! The limits on uploads to one destination.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall_destination::{DestinationError, NamedDestination};
use seawall_host::log_line::in_words;
use seawall_host::time::{self, Instant};
use tokio::sync::Semaphore;

use super::FanoutOptions;
use super::recovery_mark::check_recovery_mark;
use crate::failures::Failures;

/// How often to look for a recovery mark at most: in a directory, and where requests cost money.
const FREE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const PAID_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// What all uploaders to one destination share. Each destination has its own, so that a slow one takes nothing from the
/// others.
pub(super) struct UploadLimits {
    pub(super) destination: NamedDestination,
    /// KiB of windows in memory.
    pub(super) memory: Semaphore,
    /// Windows being uploaded.
    pub(super) uploads: Arc<Semaphore>,
    /// Snapshots and merged objects being uploaded.
    pub(super) merges: Semaphore,
    failures: Mutex<Failures>,
    /// When the destination last had no recovery mark for these nodes.
    recovery_checked: Mutex<Option<Instant>>,
}

impl UploadLimits {
    pub(super) fn new(destination: NamedDestination, options: &FanoutOptions) -> Self {
        let memory = options.memory_bytes.max(destination.windows.upload_bytes);
        Self {
            destination,
            memory: Semaphore::new(usize::try_from(memory >> 10).unwrap_or(usize::MAX >> 4).max(1)),
            uploads: Arc::new(Semaphore::new(options.uploads_at_once.max(1))),
            merges: Semaphore::new(options.merges_at_once.max(1)),
            failures: Mutex::default(),
            recovery_checked: Mutex::default(),
        }
    }

    /// The destination failed. All databases notice that, so most of them have nothing to add to the log.
    pub(super) fn failed(&self, error: &DestinationError) {
        let is_lasting = matches!(error, DestinationError::Refused { .. } | DestinationError::Locked { .. });
        if !self.failures.lock().fail(is_lasting, Instant::now()) {
            return;
        }
        let name = &self.destination.name;
        if is_lasting {
            tracing::error!("nothing can be uploaded to `{name}` until this is corrected: {error}");
        } else {
            tracing::warn!("uploads to `{name}` fail, and will be retried: {error}");
        }
    }

    /// Checks that the cluster with this uuid was not recovered without these nodes, unless that was done lately. They
    /// may have led all along, behind a partition.
    ///
    /// # Errors
    /// As [`check_recovery_mark`].
    pub(super) async fn check_recovery(&self, cluster: &[u8]) -> Result<(), DestinationError> {
        let destination = &*self.destination.destination;
        let interval = if destination.is_listing_free() { FREE_CHECK_INTERVAL } else { PAID_CHECK_INTERVAL };
        let is_due = || self.recovery_checked.lock().is_none_or(|at| at.elapsed() >= interval);
        // Another uploader may check while this one waits for its turn.
        if is_due()
            && let Ok(_turn) = self.uploads.acquire().await
            && is_due()
        {
            check_recovery_mark(destination, cluster).await?;
            *self.recovery_checked.lock() = Some(Instant::now());
        }
        Ok(())
    }

    /// The destination works.
    pub(super) fn succeeded(&self) {
        if let Some(lasted) = self.failures.lock().succeed(Instant::now()) {
            tracing::info!("uploads to `{}` succeed again, after {}", self.destination.name, in_words(lasted));
        }
    }
}

/// Probes a destination until it works, so that operators learn early about problems.
pub(super) async fn probe(limits: Arc<UploadLimits>, options: FanoutOptions) {
    let mut backoff = options.backoff();
    while let Err(error) = limits.destination.destination.probe().await {
        limits.failed(&error);
        time::sleep(backoff.next_wait()).await;
    }
    limits.succeeded();
}
