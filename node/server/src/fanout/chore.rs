//! Work that an uploader does besides its uploads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use seawall_host::task::{OwnedTask, spawn_owned};

use super::uploader_context::UploaderContext;

/// A task that no upload waits for. It ends when this is dropped.
pub(super) struct Chore {
    _task: OwnedTask,
    has_ended: Arc<AtomicBool>,
}

impl Chore {
    /// Begins the `work`, and wakes the uploader afterwards.
    pub(super) fn begin(context: &UploaderContext, work: impl Future<Output = ()> + Send + 'static) -> Self {
        let has_ended = Arc::new(AtomicBool::new(false));
        let (target, ended) = (Arc::clone(&context.target), Arc::clone(&has_ended));
        let task = spawn_owned(async move {
            work.await;
            ended.store(true, Ordering::Release);
            target.wake.notify_one();
        });
        Self { _task: task, has_ended }
    }

    pub(super) fn is_running(&self) -> bool {
        !self.has_ended.load(Ordering::Acquire)
    }
}
