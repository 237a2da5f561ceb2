//! Something that keeps health from being green.

use std::collections::BTreeSet;
use std::fmt;

use seawall_host::time::UnixMillis;

use crate::restore::show_time;

/// How safe the databases are. Only [`Verdict::Safe`] is green.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Every database can be restored from every destination, up to the stated lag.
    Safe,
    /// That holds for now, but something needs attention, such as a machine that is down.
    AtRisk,
    /// There is no evidence that it holds.
    NotSafe,
}

impl Verdict {
    /// Its name in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Safe => "safe",
            Self::AtRisk => "at-risk",
            Self::NotSafe => "not-safe",
        }
    }

    /// The same at the beginning of a sentence.
    pub const fn in_words(self) -> &'static str {
        match self {
            Self::Safe => "Safe",
            Self::AtRisk => "At risk",
            Self::NotSafe => "Not safe",
        }
    }
}

/// Something that needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// What it means for the databases; never [`Verdict::Safe`].
    pub verdict: Verdict,
    /// What it is about; the same for as long as it lasts, such as `destination/s3`.
    pub about: String,
    /// What is wrong.
    pub what: String,
    /// Why, and what to do.
    pub advice: String,
    /// When it began, by the cluster's time; `None` if that is not known.
    pub since: Option<UnixMillis>,
    /// The databases that it concerns; none if it is about the cluster or a node.
    pub databases: BTreeSet<String>,
    /// What it consists of, such as databases; at least one text. Another part is worth another alert.
    pub parts: Vec<String>,
}

impl Problem {
    /// A problem in one part, without databases.
    pub fn new(verdict: Verdict, about: &str, what: &str, advice: &str) -> Self {
        // Agents and destinations have a say in these texts, and a terminal would obey control characters.
        let plain = |text: &str| text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
        let (about, what, advice) = (about.to_owned(), plain(what), plain(advice));
        Self { verdict, about, what, advice, since: None, databases: BTreeSet::new(), parts: vec![String::new()] }
    }

    pub(super) fn since(self, since: Option<UnixMillis>) -> Self {
        Self { since, ..self }
    }

    pub(super) fn of_databases(self, databases: &[&str]) -> Self {
        Self { databases: databases.iter().map(|name| (*name).to_owned()).collect(), ..self }
    }

    pub(super) fn with_parts(self, parts: &[&str]) -> Self {
        Self { parts: parts.iter().map(|part| (*part).to_owned()).collect(), ..self }
    }

    /// What it means and since when, such as `Not safe since 2026-12-27T09:20:43.000Z`.
    pub fn heading(&self) -> String {
        let verdict = self.verdict.in_words();
        self.since.map_or_else(|| verdict.to_owned(), |since| format!("{verdict} since {}", show_time(since)))
    }
}

/// What is wrong, and what to do.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)?;
        if self.advice.is_empty() { Ok(()) } else { write!(f, ": {}", self.advice) }
    }
}
