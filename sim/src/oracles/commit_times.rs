//! Commit times belong to the cluster: they are the same on all nodes, never decrease within a generation, and are as accurate as the
//! nodes' clocks.
//!
//! Source: `restore --timestamp` promises the last commit at or before a time, and ADRs 10 and 34. The clock of the
//! application's machine has no influence, and no minority of the nodes' clocks can move commit times ahead.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use seawall_history::GenerationId;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Txid;

/// How inaccurate a correct product may be, in milliseconds, in addition to errors of the clocks. An agent must assume
/// that the answer to its claim is as old as possible, which may be ten seconds. Segments are observed some time after
/// they were accepted. And nodes may be paused between two reads of a clock.
const SLACK_MS: i64 = 20_000;
/// The same for each second of the run, because clocks may run up to a tenth fast or slow. Three of them add up: a
/// node's wall clock, the monotonic clock with which the leader extrapolates another node's time, and the one with
/// which an agent does.
const DRIFT_MS_PER_SECOND: i64 = 300;

/// Commit times of whole segments in milliseconds, by the last transaction of each segment.
#[derive(Clone, Debug, Default)]
pub struct CommitTimes {
    databases: BTreeMap<DatabaseName, BTreeMap<Txid, (GenerationId, i64)>>,
}

/// The true facts about a segment and the clocks.
#[derive(Clone, Debug)]
pub struct Truth {
    /// When its last transaction was committed, since the world began; `None` if unknown.
    pub committed: Option<Duration>,
    /// When it was first observed in a position log.
    pub seen: Duration,
    /// For each node, the minimum and maximum by which its wall clock has ever been moved, in milliseconds.
    pub moved: Vec<RangeInclusive<i64>>,
}

impl CommitTimes {
    /// Records that according to a position log, the segment of `database` that ends with `txid` was committed in
    /// `generation`, at `time`. Returns whether this is new.
    ///
    /// # Errors
    /// If another time was recorded before, or times decrease.
    pub fn observe(
        &mut self,
        database: &DatabaseName,
        (generation, txid): (GenerationId, Txid),
        time: i64,
    ) -> Result<bool, String> {
        if !self.databases.contains_key(database) {
            self.databases.insert(database.clone(), BTreeMap::new());
        }
        let Some(times) = self.databases.get_mut(database) else { return Ok(false) };
        if let Some((_, known)) = times.get(&txid) {
            let differs = format!("txid {txid} of `{database}` was committed at {known}, and at {time}");
            return if *known == time { Ok(false) } else { Err(differs) };
        }
        let before = times.range(..txid).next_back().filter(|(_, (_, known))| *known > time);
        let after = times.range(txid..).next().filter(|(_, (_, known))| *known < time);
        if let Some((other, (_, known))) = before.into_iter().chain(after).find(|(_, (of, _))| *of == generation) {
            return Err(format!("txid {txid} of `{database}` was committed at {time}, but txid {other} at {known}"));
        }
        times.insert(txid, (generation, time));
        Ok(true)
    }

    /// The commit times of a database, by ascending txid.
    pub fn of(&self, database: &DatabaseName) -> Vec<(Txid, i64)> {
        self.databases.get(database).into_iter().flatten().map(|(txid, (_, time))| (*txid, *time)).collect()
    }

    /// Checks a restore as of `time`, which returned `txid`. It must be the last transaction that was committed at or
    /// before `time`, unless the origin of the restore `may_lack` some. If a generation has begun with an earlier time
    /// than the one before ended with, several transactions may be that, and any is accepted.
    ///
    /// # Errors
    /// If an earlier or a later transaction was the right one.
    pub fn judge(&self, database: &DatabaseName, time: i64, txid: Txid, may_lack: bool) -> Result<(), String> {
        let times = self.of(database);
        if !times.is_sorted_by_key(|(_, committed)| *committed) {
            return Ok(());
        }
        let last = times.iter().rfind(|(_, committed)| *committed <= time);
        // A segment can contain several transactions, and the first of them may be older than the last.
        let next = times.iter().find(|(_, committed)| *committed > time);
        match next.filter(|(next, _)| txid >= *next).or(last.filter(|(last, _)| txid < *last && !may_lack)) {
            Some((other, committed)) => {
                Err(format!("{txid} was restored for {time}, but {other} was committed at {committed}"))
            }
            None => Ok(()),
        }
    }
}

/// Checks the commit time of a segment, in milliseconds since the world began.
///
/// It may be ahead of the first observation by as much as a *majority* of the nodes' clocks has ever been ahead. An
/// agent's clock does not count. It may be behind the true commit by as much as the *one* clock that was ever furthest
/// behind: if other nodes are silent, a single one decides, and this does no lasting harm. The largest deviation so far
/// counts, not the current one, because commits keep the times that they got, and later times must not be lower.
///
/// # Errors
/// If it is too late or too early.
pub fn check(time: i64, truth: &Truth) -> Result<(), String> {
    let tolerance = SLACK_MS + millis(truth.seen) * DRIFT_MS_PER_SECOND / 1000;
    let mut ahead: Vec<i64> = truth.moved.iter().map(|moved| *moved.end()).collect();
    ahead.sort_unstable_by(|a, b| b.cmp(a));
    let ahead = ahead.get(ahead.len() / 2).copied().unwrap_or(0);
    let latest = millis(truth.seen) + ahead + tolerance;
    if time > latest {
        return Err(format!(
            "its time is {time} ms, which is in the future: it was observed at {} ms",
            millis(truth.seen)
        ));
    }
    let behind = truth.moved.iter().map(|moved| *moved.start()).min().unwrap_or(0);
    match truth.committed.map(millis) {
        Some(committed) if time < committed + behind - tolerance => {
            Err(format!("its time is {time} ms, but it was committed at {committed} ms"))
        }
        _ => Ok(()),
    }
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    fn at(generation: u64, txid: u64) -> (GenerationId, Txid) {
        (GenerationId(generation), Txid(txid))
    }

    fn truth(moved: &[RangeInclusive<i64>]) -> Truth {
        let (committed, seen) = (Some(Duration::from_secs(9)), Duration::from_secs(10));
        Truth { committed, seen, moved: moved.to_vec() }
    }

    #[test]
    fn times_never_fall_and_are_the_same_everywhere() {
        let mut times = CommitTimes::default();
        let (app, other) = ("app".parse().unwrap(), "other".parse().unwrap());
        assert_eq!(times.observe(&app, at(1, 5), 100), Ok(true));
        assert_eq!(times.observe(&app, at(1, 9), 100), Ok(true));
        assert_eq!(times.observe(&app, at(1, 5), 100), Ok(false));
        assert!(times.observe(&app, at(1, 5), 101).unwrap_err().contains("101"));
        assert!(times.observe(&app, at(1, 12), 99).is_err());
        assert!(times.observe(&app, at(1, 2), 101).is_err());
        assert_eq!(times.observe(&app, at(1, 7), 100), Ok(true));
        assert_eq!(times.observe(&app, at(2, 20), 3), Ok(true), "each generation has its own times");
        assert_eq!(times.observe(&other, at(1, 12), 3), Ok(true));
        assert_eq!(times.of(&other), [(Txid(12), 3)]);
    }

    #[test]
    fn a_restore_of_a_time_gives_the_last_committed_by_then() {
        let mut times = CommitTimes::default();
        let app = "app".parse().unwrap();
        for (txid, time) in [(3, 10), (5, 20), (6, 20), (9, 30)] {
            times.observe(&app, at(1, txid), time).unwrap();
        }
        let judge = |time, txid, may_lack| times.judge(&app, time, Txid(txid), may_lack);
        assert!(judge(20, 6, false).is_ok() && judge(29, 6, false).is_ok() && judge(99, 9, false).is_ok());
        assert!(judge(20, 5, false).is_err() && judge(20, 5, true).is_ok());
        assert!(judge(29, 9, true).is_err() && judge(9, 3, true).is_err());
        // The segment that ends with 9 may have started early enough.
        assert!(judge(29, 8, false).is_ok());
    }

    #[test]
    fn a_time_to_come_is_told_unless_a_majority_of_the_clocks_was_ahead() {
        let later = 10_000 + HOUR;
        assert!(check(10_000, &truth(&[0..=0, 0..=0, 0..=0])).is_ok());
        assert!(check(later, &truth(&[0..=0, 0..=0, 0..=0])).unwrap_err().contains("in the future"));
        assert!(check(later, &truth(&[0..=2 * HOUR, 0..=0, 0..=0])).is_err());
        assert!(check(later, &truth(&[0..=2 * HOUR, 0..=0, 0..=HOUR])).is_ok());
        assert!(check(later, &truth(&[0..=2 * HOUR])).is_ok());
        assert!(check(later, &truth(&[0..=HOUR, 0..=HOUR, 0..=0, 0..=0, 0..=0])).is_err());
    }

    #[test]
    fn a_time_before_the_commit_is_told_unless_a_clock_was_behind() {
        assert!(check(9_000 - HOUR, &truth(&[0..=0, 0..=0, 0..=0])).unwrap_err().contains("committed at"));
        assert!(check(9_000 - HOUR, &truth(&[0..=0, -HOUR..=0, 0..=0])).is_ok());
        assert!(check(9_000 - 2 * HOUR, &truth(&[0..=0, -HOUR..=0, 0..=0])).is_err());
        assert!(check(-HOUR, &Truth { committed: None, ..truth(&[0..=0]) }).is_ok());
    }
}
