//! The boundary between the product and the machine.

use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use rustix::fs::OFlags;

use crate::disk::Disk;
use crate::local::FileTime;
use crate::net::Network;
use crate::shared_file;
use crate::time::{Instant, UnixMillis};
use crate::watch::{ChangeSignal, OnChange, Watch};

/// A machine, real or simulated, as the product sees it.
pub trait World: Send + Sync + 'static {
    /// Starts a task on the caller's machine. The future catches its own panics.
    fn spawn(&self, future: BoxFuture<'static, ()>);
    /// Runs a job that blocks (SQLite, or reading its files) without blocking any task.
    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>);
    /// The monotonic clock of this machine.
    fn now(&self) -> Instant;
    /// The wall clock of this machine; it may jump.
    fn wall_clock(&self) -> UnixMillis;
    /// Completes once [`World::now`] has reached `deadline`.
    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()>;
    /// Blocks the calling thread for `duration`, which is too short for a timer. It takes no virtual time.
    fn blocking_sleep(&self, duration: Duration) {
        let _ = duration;
    }
    /// Whether a file that changed at `changed` may change again without getting a later time.
    fn is_fresh(&self, changed: FileTime) -> bool {
        changed.is_recent()
    }
    /// Syncs the WAL at `path`, which has no symbolic link in it. This blocks.
    ///
    /// # Errors
    /// The operating system's.
    fn sync_wal(&self, path: &Path) -> io::Result<()> {
        // SQLite takes no locks on a WAL, so closing it drops none.
        shared_file::open(path, OFlags::RDONLY)?.sync_data()
    }
    /// Fills `buffer` with random bytes.
    fn fill_random(&self, buffer: &mut [u8]);
    /// The disk of this machine.
    fn disk(&self) -> &dyn Disk;
    /// The network as this machine reaches it.
    fn network(&self) -> &dyn Network;
    /// Reports changes of the files at `paths` without delay, but may miss some.
    fn watch(&self, paths: &[&Path], on_change: &OnChange) -> Watch;
    /// The same for names that are added to a directory or removed from it.
    fn watch_names(&self, directory: &Path, on_change: &OnChange) -> Watch;
    /// Completes when the machine asks this program to stop (SIGTERM, SIGINT).
    fn termination(&self) -> BoxFuture<'static, ()>;
    /// Signals when the machine asks this program to reload its configuration (SIGHUP).
    fn hang_ups(&self) -> ChangeSignal {
        ChangeSignal::new(Arc::default(), None)
    }
    /// The machine's host name, for display.
    fn host_name(&self) -> String {
        "localhost".to_owned()
    }
    /// Ends this program at once, because continuing could lose data.
    fn halt(&self, reason: &str) -> !;
    /// Notes that a rare path was taken; see [`crate::probe::sometimes`].
    fn reached(&self, path: &'static str) {
        let _ = path;
    }
    /// Whether the deliberate defect `name` is enabled; see [`crate::probe::mutant`].
    #[cfg(any(feature = "mutants", debug_assertions))]
    fn has_mutant(&self, name: &'static str) -> bool {
        let _ = name;
        false
    }
    /// The enabled defects, as far as they are known before anyone asks for one; see [`crate::probe::defects`].
    #[cfg(any(feature = "mutants", debug_assertions))]
    fn mutants(&self) -> Vec<String> {
        Vec::new()
    }
}

static PROCESS: OnceLock<Arc<dyn World>> = OnceLock::new();

thread_local! {
    static THREAD: RefCell<Option<Arc<dyn World>>> = const { RefCell::new(None) };
}

/// Installs the world of this process. Later calls do nothing and return `false`.
pub fn install(world: Arc<dyn World>) -> bool {
    PROCESS.set(world).is_ok()
}

/// Installs a world for the current thread, which takes precedence over the process's. `None` removes it.
pub fn install_for_thread(world: Option<Arc<dyn World>>) {
    THREAD.with(|slot| *slot.borrow_mut() = world);
}

/// The world of the caller.
///
/// # Panics
/// If neither this thread nor this process has one.
pub(crate) fn current() -> Arc<dyn World> {
    find().expect("no world is installed: call seawall_host::install first")
}

/// The world of the caller, if there is one.
pub(crate) fn find() -> Option<Arc<dyn World>> {
    THREAD.try_with(|slot| slot.borrow().clone()).ok().flatten().or_else(|| PROCESS.get().cloned())
}
