//! Logs why databases are not shipped. Most of them have the same problem at the same time, so that is one message for
//! all of them, not one for each.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_host::log_line::{LogLine, in_words};
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;

use crate::databases::{Databases, Unshipped};
use crate::status::DatabaseState;

/// How often to look.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a database must wait for the cluster before the log says so. A change of leader takes less time. Also how
/// long it must not have waited for that to be over.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// How often the log repeats that databases wait for the cluster.
const REMINDER_INTERVAL: Duration = Duration::from_mins(1);
/// How many databases are named in a message.
const NAMED: usize = 3;

/// Logs the problems of `databases`, as long as it is polled. If `may_lack_files`, it is nothing unusual that there is
/// no file yet.
pub(crate) async fn log_problems(databases: Databases, may_lack_files: bool) {
    let mut log = ProblemLog { may_lack_files, ..ProblemLog::default() };
    loop {
        time::sleep_until(time::next_tick(CHECK_INTERVAL)).await;
        for line in log.look(databases.unshipped(), databases.are_without_leader(), Instant::now()) {
            line.write();
        }
    }
}

/// What the log has said.
#[derive(Default)]
struct ProblemLog {
    may_lack_files: bool,
    /// The problems that databases have by themselves.
    own: BTreeMap<DatabaseName, (DatabaseState, String)>,
    /// The databases that wait for the cluster, or did a moment ago.
    waiting: BTreeMap<DatabaseName, Wait>,
    /// The same for the cluster itself: databases that nobody uses do not notice that it is gone.
    leaderless: Option<Wait>,
    /// Since when the log says that commits wait, and when it last did.
    logged: Option<(Instant, Instant)>,
}

struct Wait {
    since: Instant,
    last: Instant,
    wal_bytes: u64,
    problem: String,
}

impl Wait {
    /// Continues `before`, if there is any.
    fn go_on(before: Option<&Self>, now: Instant, wal_bytes: u64, problem: String) -> Self {
        Self { since: before.map_or(now, |before| before.since), last: now, wal_bytes, problem }
    }

    fn is_over(&self, now: Instant) -> bool {
        now - self.last >= GRACE_PERIOD
    }

    fn is_long(&self) -> bool {
        self.last - self.since >= GRACE_PERIOD
    }
}

impl ProblemLog {
    /// What is new at `now`: these databases are not shipped, and the cluster may have no leader.
    fn look(&mut self, unshipped: Vec<Unshipped>, is_leaderless: bool, now: Instant) -> Vec<LogLine> {
        let (waiting, own): (Vec<_>, Vec<_>) = unshipped
            .into_iter()
            .partition(|database| matches!(database.state, DatabaseState::Claiming | DatabaseState::Waiting));
        let mut lines = self.look_at_files(own);
        for Unshipped { name, wal_bytes, problem, .. } in waiting {
            let wait = Wait::go_on(self.waiting.get(&name), now, wal_bytes, problem);
            self.waiting.insert(name, wait);
        }
        if is_leaderless {
            self.leaderless = Some(Wait::go_on(self.leaderless.as_ref(), now, 0, String::new()));
        }
        self.waiting.retain(|_, wait| !wait.is_over(now));
        self.leaderless.take_if(|wait| wait.is_over(now));
        lines.extend(self.look_at_cluster(now));
        lines
    }

    /// What is new about databases that have a problem of their own.
    fn look_at_files(&mut self, databases: Vec<Unshipped>) -> Vec<LogLine> {
        let before = std::mem::take(&mut self.own);
        let mut news: BTreeMap<(DatabaseState, String), Vec<Unshipped>> = BTreeMap::new();
        for database in databases {
            let now = (database.state, database.problem.clone());
            if before.get(&database.name) != Some(&now) {
                // Databases with the same problem only differ in their paths and names.
                let kind = match database.state {
                    DatabaseState::Unusable => now.1.replace(&database.path, ""),
                    _ => String::new(),
                };
                news.entry((database.state, kind)).or_default().push(database.clone());
            }
            self.own.insert(database.name, now);
        }
        let line = |((state, _), databases): (_, Vec<Unshipped>)| {
            let names = list(databases.iter().map(|database| &database.name));
            let problem = databases.into_iter().next().map(|first| first.problem).unwrap_or_default();
            match state {
                DatabaseState::Fenced => LogLine::Error(format!("another agent has taken over {names}: {problem}")),
                DatabaseState::Refused => LogLine::Error(format!("cannot ship {names}: {problem}")),
                DatabaseState::Missing if self.may_lack_files => {
                    LogLine::Info(format!("{names} will be backed up from here once there is a file: {problem}"))
                }
                _ => LogLine::Warn(format!("cannot ship {names}: {problem}")),
            }
        };
        news.into_iter().map(line).collect()
    }

    /// What is new about the cluster.
    fn look_at_cluster(&mut self, now: Instant) -> Option<LogLine> {
        if self.waiting.is_empty() && self.leaderless.is_none() {
            let (since, _) = self.logged.take()?;
            return Some(LogLine::Info(format!("the cluster takes commits again, after {}", in_words(now - since))));
        }
        let long: Vec<_> = self.waiting.iter().filter(|(_, wait)| wait.is_long()).collect();
        let leaderless = self.leaderless.as_ref().filter(|wait| wait.is_long());
        let first = long.first().map(|(_, wait)| *wait).or(leaderless)?;
        if self.logged.is_some_and(|(_, logged)| now - logged < REMINDER_INTERVAL) {
            return None;
        }
        let since = self.logged.map_or(first.since, |(since, _)| since);
        let (problem, duration) = (&first.problem, in_words(now - since));
        let line = if long.is_empty() {
            format!(
                "the cluster has had no leader, or could not be reached, for {duration}: commits will wait in the WAL"
            )
        } else {
            let names = list(long.iter().map(|(name, _)| *name));
            let mib = long.iter().map(|(_, wait)| wait.wal_bytes).sum::<u64>() as f64 / f64::from(1 << 20);
            format!("{names} could not be shipped for {duration}; the WAL has {mib:.1} MiB: {problem}")
        };
        self.logged = Some((since, now));
        Some(LogLine::Warn(line))
    }
}

fn list<'a>(names: impl ExactSizeIterator<Item = &'a DatabaseName>) -> String {
    let more = names.len().saturating_sub(NAMED);
    let names: Vec<String> = names.take(NAMED).map(|name| format!("`{name}`")).collect();
    let names = names.join(", ");
    if more == 0 { names } else { format!("{names} and {more} more") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unshipped(name: &str, state: DatabaseState, problem: &str) -> Unshipped {
        let path = format!("/srv/{name}.db");
        let problem = problem.replace("PATH", &path);
        Unshipped { name: name.parse().unwrap(), path, state, problem, wal_bytes: 3 << 20 }
    }

    /// What the log says while this is so, second by second from `seconds` on.
    fn log_lines(
        log: &mut ProblemLog,
        databases: &[Unshipped],
        is_leaderless: bool,
        seconds: std::ops::Range<u64>,
    ) -> Vec<LogLine> {
        let at = |second: u64| Instant::from_nanos(second * 1_000_000_000);
        seconds.flat_map(|second| log.look(databases.to_vec(), is_leaderless, at(second))).collect()
    }

    #[test]
    fn databases_that_wait_for_the_cluster_are_one_line_a_minute() {
        let databases = ["a", "b", "c", "d", "e"].map(|name| unshipped(name, DatabaseState::Waiting, "no leader"));
        let mut log = ProblemLog::default();
        assert!(log_lines(&mut log, &databases, true, 0..5).is_empty(), "a leader may be about to be elected");
        let lines = log_lines(&mut log, &databases, true, 5..70);
        let waits = |seconds| {
            LogLine::Warn(format!(
                "`a`, `b`, `c` and 2 more could not be shipped for {seconds} seconds; the WAL has 15.0 \
                 MiB: no leader"
            ))
        };
        assert_eq!(lines, [waits(5), waits(65)]);
        let lines = log_lines(&mut log, &[], false, 70..100);
        assert_eq!(lines, [LogLine::Info("the cluster takes commits again, after 74 seconds".to_owned())]);
    }

    #[test]
    fn a_cluster_that_is_gone_is_missed_even_if_nobody_commits() {
        let mut log = ProblemLog::default();
        let lines = log_lines(&mut log, &[], true, 0..60);
        assert!(matches!(&lines[..], [LogLine::Warn(text)] if text.contains("no leader")), "{lines:?}");
    }

    #[test]
    fn the_same_problem_of_many_files_is_told_once() {
        let unusable = |name| unshipped(name, DatabaseState::Unusable, "PATH is not in WAL mode");
        let mut log = ProblemLog::default();
        let text = "cannot ship `a`, `b`: /srv/a.db is not in WAL mode".to_owned();
        assert_eq!(log_lines(&mut log, &["a", "b"].map(unusable), false, 0..99), [LogLine::Warn(text)]);
        let other = unshipped("b", DatabaseState::Refused, "it is old");
        assert_eq!(
            log_lines(&mut log, &[unusable("a"), other], false, 99..200),
            [LogLine::Error("cannot ship `b`: it is old".to_owned())]
        );
    }

    #[test]
    fn a_file_that_another_machine_may_have_is_no_warning() {
        let missing = [unshipped("a", DatabaseState::Missing, "no database file at PATH")];
        assert!(matches!(log_lines(&mut ProblemLog::default(), &missing, false, 0..9)[..], [LogLine::Warn(_)]));
        let mut log = ProblemLog { may_lack_files: true, ..ProblemLog::default() };
        assert!(matches!(log_lines(&mut log, &missing, false, 0..9)[..], [LogLine::Info(_)]));
    }
}
