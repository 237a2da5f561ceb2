//! Clocks and timers.

use std::future::Future;
use std::ops::{Add, Sub};
use std::time::Duration;

use futures::future::{Either, select};

use crate::world;

/// A time on a machine's monotonic clock, in nanoseconds since the world's origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(u64);

impl Instant {
    /// The current moment.
    pub fn now() -> Self {
        world::current().now()
    }

    /// The time at `nanos` nanoseconds after the world's origin. For implementations of [`crate::World`].
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the world's origin.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// How long ago this was; zero if it is in the future.
    pub fn elapsed(self) -> Duration {
        Self::now() - self
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// A wall-clock time: milliseconds since 1970-01-01T00:00:00Z.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixMillis(pub i64);

impl UnixMillis {
    /// The same time; `None` before 1970.
    pub fn of(time: std::time::SystemTime) -> Option<Self> {
        let since = time.duration_since(std::time::UNIX_EPOCH).ok()?;
        Some(Self(i64::try_from(since.as_millis()).ok()?))
    }

    /// The current wall-clock time. The clock may jump: never measure durations with it.
    pub fn now() -> Self {
        world::current().wall_clock()
    }
}

/// A [`timeout`] expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("timed out")]
pub struct Elapsed;

/// Blocks this thread for `duration`, which is too short for a timer. Only for jobs that may block. It takes no virtual
/// time.
pub fn blocking_sleep(duration: Duration) {
    world::current().blocking_sleep(duration);
}

/// Waits for `duration`.
pub async fn sleep(duration: Duration) {
    let world = world::current();
    world.sleep_until(world.now() + duration).await;
}

/// Waits until `deadline`.
pub async fn sleep_until(deadline: Instant) {
    world::current().sleep_until(deadline).await;
}

/// When to run a periodic check next: about `every` from now, at a time that all checks with this period share. So an
/// idle process wakes a few times a second, not once for each of them.
pub fn next_tick(every: Duration) -> Instant {
    nearest(Instant::now() + every, every)
}

/// The multiple of `every` (since the world's origin) that is nearest to `moment`.
fn nearest(moment: Instant, every: Duration) -> Instant {
    let every = u64::try_from(every.as_nanos()).unwrap_or(u64::MAX).max(1);
    let moment = moment.0.saturating_add(every / 2);
    Instant(moment - moment % every)
}

/// Waits for `future` for at most `duration`.
///
/// # Errors
/// [`Elapsed`] if it did not complete in time. It is then dropped.
pub async fn timeout<F: Future>(duration: Duration, future: F) -> Result<F::Output, Elapsed> {
    timeout_at(Instant::now() + duration, future).await
}

/// Waits for `future` until `deadline`.
///
/// # Errors
/// [`Elapsed`] if it did not complete in time. It is then dropped.
pub async fn timeout_at<F: Future>(deadline: Instant, future: F) -> Result<F::Output, Elapsed> {
    let future = std::pin::pin!(future);
    let timer = world::current().sleep_until(deadline);
    match select(future, timer).await {
        Either::Left((output, _)) => Ok(output),
        Either::Right(((), _)) => Err(Elapsed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_that_look_equally_often_look_at_the_same_moments() {
        let at = |millis: u64| Instant(millis * 1_000_000);
        let second = Duration::from_secs(1);
        for (now, next) in [(0, 1000), (3, 1000), (499, 1000), (500, 2000), (1001, 2000)] {
            assert_eq!(nearest(at(now) + second, second), at(next), "after {now} ms");
        }
        assert_eq!(nearest(at(7), Duration::ZERO), at(7));
    }
}
