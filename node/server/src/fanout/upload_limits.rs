//! The limits on uploads to one destination.

use std::sync::Arc;

use parking_lot::Mutex;
use seawall_destination::{DestinationError, NamedDestination};
use seawall_host::log_line::in_words;
use seawall_host::time::{self, Instant};
use tokio::sync::Semaphore;

use super::FanoutOptions;
use crate::failures::Failures;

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
