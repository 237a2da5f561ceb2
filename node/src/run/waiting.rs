//! Says what keeps the application from starting.

use std::pin::pin;
use std::time::Duration;

use seawall_host::time;

/// A step that is over by then needs no words.
pub(super) const FIRST_NOTICE: Duration = Duration::from_secs(5);
/// How often the log repeats what the application waits for.
pub(super) const REMINDER_INTERVAL: Duration = Duration::from_secs(30);
/// How each of those lines begins.
pub(super) const NOT_YET: &str = "the application has not started yet";

/// Waits for a `step` of the start. If that takes long, the log gives the `reason`, again and again.
pub(crate) async fn explained<T>(reason: &str, step: impl Future<Output = T>) -> T {
    let (mut step, mut silence) = (pin!(step), FIRST_NOTICE);
    loop {
        if let Ok(outcome) = time::timeout(silence, step.as_mut()).await {
            return outcome;
        }
        tracing::info!("{NOT_YET}: {reason}");
        silence = REMINDER_INTERVAL;
    }
}
