//! The verdict on a history.

use std::fmt;

use serde::Serialize;

/// How many violations of a property are printed. The others are only counted, but `--json` has them all.
const SHOWN: usize = 5;

/// The properties that must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Property {
    /// Everything promised is kept.
    NothingLost,
    /// Restores return no wrong data.
    NeverWrong,
    /// Health is only green while the destinations have what was committed the stated lag ago.
    GreenMeansSafe,
    /// Each epoch has one writer.
    OneWriter,
    /// An old copy of a database does not become its newest state.
    OneHistory,
    /// The application's own database keeps everything that was committed.
    LeftAlone,
    /// Callers without a right get nothing, and those with the right are not affected.
    OnlyWhoMay,
    /// Everything recovers in time after the faults.
    Recovery,
    /// The operator's tasks finish, and the members are the requested ones.
    Membership,
    /// No process leaks memory, descriptors or disk space.
    Resources,
    /// No process fails by itself.
    Processes,
    /// The run did enough to prove something.
    Vacuous,
}

impl Property {
    fn words(self) -> &'static str {
        match self {
            Self::NothingLost => "a promised state was lost",
            Self::NeverWrong => "a restore returned wrong data",
            Self::GreenMeansSafe => "health was green, but commits were not safe",
            Self::OneWriter => "there were two writers",
            Self::OneHistory => "histories were mixed up",
            Self::LeftAlone => "the application's database was affected",
            Self::OnlyWhoMay => "access rights were violated",
            Self::Recovery => "something did not recover in time",
            Self::Membership => "a membership change failed",
            Self::Resources => "a process uses too many resources",
            Self::Processes => "a process failed",
            Self::Vacuous => "the run proves too little",
        }
    }
}

/// A violated property.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Violation {
    /// The property.
    pub property: Property,
    /// A description of what happened.
    pub what: String,
    /// When it was detected, in milliseconds since the run began.
    pub at_ms: u64,
    /// The lines of the history that show it, counted from 1.
    pub evidence: Vec<u64>,
}

/// Counts and times of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    /// The duration of the run in milliseconds.
    pub duration_ms: u64,
    /// Transactions that applications reported.
    pub commits: u64,
    /// The durations of these transactions; `None` if there were none.
    pub commit_times: Option<CommitTimes>,
    /// Syncs that were started.
    pub syncs: u64,
    /// Syncs that succeeded.
    pub promises: u64,
    /// Syncs that failed.
    pub refusals: u64,
    /// Restores that succeeded.
    pub restores: u64,
    /// How many of the restored files were compared with the source and equal it in every page.
    pub equal_to_source: u64,
    /// Restores that failed.
    pub failed_restores: u64,
    /// Answers to the question whether the backups are safe.
    pub health_answers: u64,
    /// How many of them were green.
    pub green_answers: u64,
    /// How often a row was looked for in a restore after a green answer.
    pub green_tests: u64,
    /// Faults.
    pub faults: u64,
    /// Tasks that an operator started.
    pub operations: u64,
    /// How often a source may have lost its last rows.
    pub fall_backs: u64,
    /// Process lives that were observed.
    pub lives: u64,
    /// How many of them were long enough to detect growth.
    pub lives_asked_for_growth: u64,
    /// The longest recovery.
    pub longest_recovery: Option<Recovery>,
    /// The longest time during which a database had no promise although syncs were running, in milliseconds.
    pub longest_without_promise_ms: u64,
}

/// The durations of the applications' transactions, from the first statement on, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct CommitTimes {
    /// The median.
    pub median_us: u64,
    /// The 99th percentile.
    pub p99_us: u64,
    /// The maximum.
    pub longest_us: u64,
}

impl CommitTimes {
    pub(super) fn of(mut times_us: Vec<u64>) -> Option<Self> {
        times_us.sort_unstable();
        let at = |percent: usize| times_us.get((times_us.len() * percent).div_ceil(100).max(1) - 1).copied();
        Some(Self { median_us: at(50)?, p99_us: at(99)?, longest_us: at(100)? })
    }
}

/// How long a recovery took.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Recovery {
    /// What recovered.
    pub what: String,
    /// Milliseconds since the end of the faults.
    pub after_ms: u64,
}

/// The verdict on a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// Whether all properties hold and were really tested.
    pub passed: bool,
    /// All violations, ordered by property and time.
    pub violations: Vec<Violation>,
    /// Counts and times of the run.
    pub counts: Counts,
}

impl Verdict {
    pub(super) fn new(mut violations: Vec<Violation>, counts: Counts) -> Self {
        violations.sort_by_key(|violation| (violation.property, violation.at_ms));
        Self { passed: violations.is_empty(), violations, counts }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.violations.len() {
            0 => writeln!(out, "PASSED")?,
            1 => writeln!(out, "FAILED: 1 violation")?,
            many => writeln!(out, "FAILED: {many} violations")?,
        }
        for violations in self.violations.chunk_by(|one, other| one.property == other.property) {
            writeln!(out, "  {}:", violations[0].property.words())?;
            for violation in violations.iter().take(SHOWN) {
                writeln!(out, "    {violation}")?;
            }
            if violations.len() > SHOWN {
                writeln!(out, "    and {} more", violations.len() - SHOWN)?;
            }
        }
        write!(out, "{}", self.counts)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", Seconds(self.at_ms), self.what)?;
        match &self.evidence[..] {
            [] => Ok(()),
            [line] => write!(out, " (line {line})"),
            lines => write!(out, " (lines {})", lines.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")),
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "seen: {} commits, {} promises ({} syncs failed), {} restores ({} equal to the source, {} failed), {} \
             faults, {} operations in {}",
            self.commits,
            self.promises,
            self.refusals,
            self.restores,
            self.equal_to_source,
            self.failed_restores,
            self.faults,
            self.operations,
            Seconds(self.duration_ms),
        )?;
        writeln!(
            out,
            "health was green in {} of {} answers, and tested against {} restored rows",
            self.green_answers, self.health_answers, self.green_tests
        )?;
        if let Some(CommitTimes { median_us, p99_us, longest_us }) = self.commit_times {
            let [median, p99, longest] = [median_us, p99_us, longest_us].map(|us| us as f64 / 1e3);
            writeln!(
                out,
                "commits took {median:.1} ms (median), {p99:.1} ms (99th percentile), {longest:.0} ms at most"
            )?;
        }
        match &self.longest_recovery {
            Some(Recovery { what, after_ms }) => write!(out, "longest recovery: {} ({what})", Seconds(*after_ms))?,
            None => write!(out, "longest recovery: none seen")?,
        }
        writeln!(out, "; longest time without a promise: {}", Seconds(self.longest_without_promise_ms))?;
        writeln!(
            out,
            "{} process lives observed, {} of them long enough to detect growth",
            self.lives, self.lives_asked_for_growth
        )
    }
}

/// Milliseconds in a readable format.
struct Seconds(u64);

impl fmt::Display for Seconds {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (minutes, ms) = (self.0 / 60_000, self.0 % 60_000);
        match minutes {
            0 => write!(out, "{}.{:03} s", ms / 1000, ms % 1000),
            _ => write!(out, "{minutes} min {}.{:03} s", ms / 1000, ms % 1000),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_commits_are_those_that_were_measured() {
        assert_eq!(CommitTimes::of(Vec::new()), None);
        let times = |median_us, p99_us, longest_us| Some(CommitTimes { median_us, p99_us, longest_us });
        assert_eq!(CommitTimes::of(vec![7]), times(7, 7, 7));
        assert_eq!(CommitTimes::of((1..=200).rev().collect()), times(100, 198, 200));
    }
}
