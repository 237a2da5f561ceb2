//! Which destinations have lately kept a restore waiting in vain. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_host::time::Instant;

/// For how long that counts. After that, a destination gets its full time again: it may only be slow.
const SUSPECT_FOR: Duration = Duration::from_mins(5);

/// When each destination last failed to list a database in time, by name.
#[derive(Default)]
pub(super) struct Hangs(BTreeMap<String, Instant>);

impl Hangs {
    /// A destination has not answered in the time that ended at `now`.
    pub(super) fn note(&mut self, destination: &str, now: Instant) {
        self.0.insert(destination.to_owned(), now);
    }

    /// Whether a destination may still hang at `now`.
    pub(super) fn is_suspect(&self, destination: &str, now: Instant) -> bool {
        self.0.get(destination).is_some_and(|then| now - *then < SUSPECT_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_that_hung_is_suspect_for_a_while() {
        let (mut hangs, then) = (Hangs::default(), Instant::from_nanos(0));
        hangs.note("s3", then);
        assert!(hangs.is_suspect("s3", then + SUSPECT_FOR / 2) && !hangs.is_suspect("local", then));
        assert!(!hangs.is_suspect("s3", then + SUSPECT_FOR));
    }
}
