//! Runs jobs on the threads for blocking calls.

use std::hint::black_box;

use tokio::task::JoinHandle;

/// mimalloc 2.3 takes back what other threads have freed at every hundredth allocation …
const ALLOCATIONS: usize = 100;
/// … of more than 1 KiB.
const BYTES: usize = 2 << 10;

/// Starts `job` on such a thread.
pub(super) fn spawn<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    tokio::task::spawn_blocking(move || {
        reclaim_memory();
        job()
    })
}

/// Has the allocator take back the buffers that this thread's earlier jobs have returned. Jobs allocate little else, so
/// it would otherwise keep hundreds of megabytes for each thread. See `docs/adr/0014`.
fn reclaim_memory() {
    for _ in 0..ALLOCATIONS {
        drop(black_box(Vec::<u8>::with_capacity(BYTES)));
    }
}
