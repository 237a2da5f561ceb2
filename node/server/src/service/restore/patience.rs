//! How long a restore waits for a destination's listing. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_host::time::Instant;

/// A destination that has not listed its objects after this long counts as unreachable, so that the answer about the
/// others does not wait for ever.
const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// The same, after that has happened: a restore of many databases would wait for it again with each.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);
/// For how long, unless the destination answers.
const SHORT_FOR: Duration = Duration::from_mins(5);

/// When destinations last failed to answer within the full time, by name.
#[derive(Default)]
pub(super) struct Patience(BTreeMap<String, Instant>);

impl Patience {
    /// How long to wait for a destination at `now`.
    pub(super) fn limit(&self, destination: &str, now: Instant) -> Duration {
        if self.0.get(destination).is_some_and(|late| now - *late < SHORT_FOR) { SHORT_TIMEOUT } else { LIST_TIMEOUT }
    }

    /// A destination has answered.
    pub(super) fn answered(&mut self, destination: &str) {
        self.0.remove(destination);
    }

    /// A destination has not answered within `limit`, which ended at `now`.
    pub(super) fn timed_out(&mut self, destination: &str, limit: Duration, now: Instant) {
        if limit == LIST_TIMEOUT {
            self.0.insert(destination.to_owned(), now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_that_hangs_gets_its_full_time_only_now_and_then() {
        let (mut patience, then) = (Patience::default(), Instant::from_nanos(0));
        patience.timed_out("s3", patience.limit("s3", then), then);
        assert_eq!((patience.limit("s3", then), patience.limit("local", then)), (SHORT_TIMEOUT, LIST_TIMEOUT));
        patience.timed_out("s3", SHORT_TIMEOUT, then + SHORT_FOR / 2);
        assert_eq!(patience.limit("s3", then + SHORT_FOR), LIST_TIMEOUT, "it may only be slow");
        patience.answered("s3");
        assert_eq!(patience.limit("s3", then), LIST_TIMEOUT);
    }
}
