//! Waits for conditions.

use std::thread;
use std::time::{Duration, Instant};

/// How long anything may take that has to happen. It only has to be enough for an overloaded machine.
pub(super) const LIMIT: Duration = Duration::from_secs(60);

const POLL: Duration = Duration::from_millis(50);

/// Repeats `attempt` until it succeeds. After [`LIMIT`], returns its last error.
pub(super) fn eventually<T>(mut attempt: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let deadline = Instant::now() + LIMIT;
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => thread::sleep(POLL),
            outcome => return outcome,
        }
    }
}
