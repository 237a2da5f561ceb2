//! The leader's evidence that a database's commits have arrived at destinations. Pure.
//!
//! An agent says: "all that was committed before this moment is acknowledged". The leader adds its newest txid, which
//! makes a *mark*. Once a destination has that txid, it has all that the application had committed at that moment,
//! wherever the commits have waited on their way. No wall clock is involved.

use std::time::Duration;

use seawall_host::time::Instant;
use seawall_proto::position::Txid;

/// How many marks are kept for a database. Dropping one can only make a destination seem further behind.
const MAX_MARKS: usize = 64;

/// A moment by this node's monotonic clock. Unlike an [`Instant`], it can be before the node's start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment {
    milliseconds: i64,
}

impl Moment {
    /// The moment that was `earlier` than `instant`.
    pub(crate) fn before(instant: Instant, earlier: Duration) -> Self {
        let instant = i64::try_from(instant.as_nanos() / 1_000_000).unwrap_or(i64::MAX);
        Self { milliseconds: instant.saturating_sub(i64::try_from(earlier.as_millis()).unwrap_or(i64::MAX)) }
    }

    /// How many milliseconds before `now` it was.
    pub(crate) fn ms_ago(self, now: Instant) -> u64 {
        Self::before(now, Duration::ZERO).since(self)
    }

    fn since(self, earlier: Self) -> u64 {
        u64::try_from(self.milliseconds.saturating_sub(earlier.milliseconds)).unwrap_or(0)
    }
}

/// The state at `txid` has all that the application had committed at `moment`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    moment: Moment,
    txid: Txid,
}

/// The marks of one database, ascending in both time and txid.
#[derive(Debug, Default)]
pub(crate) struct Evidence(Vec<Mark>);

impl Evidence {
    /// Records that all commits before `moment` are acknowledged. `head` must have been read after the agent said so.
    /// Returns whether that is a new mark, after which [`Evidence::prune`] is due.
    pub(crate) fn record(&mut self, moment: Moment, head: Txid) -> bool {
        match self.0.last_mut() {
            Some(last) if moment <= last.moment => false,
            Some(last) if head <= last.txid => {
                last.moment = moment;
                false
            }
            _ => {
                self.0.push(Mark { moment, txid: head });
                true
            }
        }
    }

    /// The last moment before which all commits are acknowledged.
    pub(crate) fn confirmed(&self) -> Option<Moment> {
        Some(self.0.last()?.moment)
    }

    /// The last moment before which all commits are at a destination with this `watermark`.
    pub(crate) fn proven(&self, watermark: Txid) -> Option<Moment> {
        Some(self.0[self.last_within(watermark)?].moment)
    }

    /// Drops marks that destinations with these `watermarks` have passed, and thins out the rest if there are too many.
    pub(crate) fn prune(&mut self, watermarks: &[Txid]) {
        let slowest = watermarks.iter().copied().min().unwrap_or(Txid(u64::MAX));
        self.0.drain(..self.last_within(slowest).unwrap_or(0));
        let Some(newest) = self.confirmed().filter(|_| self.0.len() > MAX_MARKS) else { return };
        let is_in_use = |index: usize| watermarks.iter().any(|watermark| self.last_within(*watermark) == Some(index));
        // Drop the one whose neighbours are closest to each other, in relation to its age.
        let gap = |index: usize| {
            let (before, after) = (self.0[index - 1].moment, self.0[index + 1].moment);
            after.since(before) as f64 / newest.since(before) as f64
        };
        let inner = (1..self.0.len() - 1).filter(|index| !is_in_use(*index));
        if let Some(index) = inner.min_by(|one, other| gap(*one).total_cmp(&gap(*other))) {
            self.0.remove(index);
        }
    }

    fn last_within(&self, watermark: Txid) -> Option<usize> {
        self.0.partition_point(|mark| mark.txid <= watermark).checked_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment::before(Instant::from_nanos(seconds * 1_000_000_000), Duration::ZERO)
    }

    #[test]
    fn a_moment_can_be_before_the_node_started() {
        let started = Instant::from_nanos(0);
        assert_eq!(Moment::before(started, Duration::from_secs(300)).ms_ago(started + Duration::from_secs(1)), 301_000);
        assert!(Moment::before(started, Duration::MAX).ms_ago(started) > 1 << 60);
    }

    #[test]
    fn a_destination_is_proven_up_to_the_last_mark_that_it_has() {
        let mut evidence = Evidence::default();
        assert_eq!((evidence.confirmed(), evidence.proven(Txid(9))), (None, None));
        for (second, head) in [(10, 4), (15, 4), (20, 7), (25, 9)] {
            evidence.record(at(second), Txid(head));
        }
        let proven = [3, 4, 6, 7, 9].map(|watermark| evidence.proven(Txid(watermark)));
        assert_eq!(proven, [None, Some(at(15)), Some(at(15)), Some(at(20)), Some(at(25))]);
    }

    #[test]
    fn commits_that_arrive_without_a_newer_confirmation_prove_nothing() {
        let mut evidence = Evidence::default();
        evidence.record(at(10), Txid(4));
        assert!(!evidence.record(at(10), Txid(800)), "the agent is working off a backlog");
        assert_eq!(evidence.proven(Txid(800)), Some(at(10)));
    }

    #[test]
    fn a_day_between_uploads_costs_no_precision_and_little_memory() {
        let (mut evidence, mut watermarks) = (Evidence::default(), [Txid(0); 2]);
        for step in 1..=50_000 {
            evidence.record(at(5 * step), Txid(step));
            // One destination gets an upload each day; the other one never works.
            if step % 17_280 == 1 {
                watermarks[0] = Txid(step);
            }
            evidence.prune(&watermarks);
            assert!(evidence.0.len() <= MAX_MARKS);
            assert_eq!(evidence.proven(watermarks[0]), Some(at(5 * watermarks[0].0)));
        }
        evidence.prune(&[Txid(50_000)]);
        assert_eq!(evidence.0.len(), 1);
    }
}
