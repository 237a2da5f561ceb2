//! Whether the databases are safe, as printed.

use schemars::JsonSchema;
use seawall_proto::v1::{ConfiguredDestination, GetStatusResponse, UnshippedFile};
use seawall_server::health::{Health, Problem};
use seawall_server::restore::show_time;
use serde::Serialize;

use super::cluster_call::table;

/// The health of a cluster.
#[derive(Serialize, JsonSchema)]
pub(super) struct SafetyView {
    /// `safe`, `at-risk` (safe for now, but something needs attention) or `not-safe`. Only `safe` exits with 0.
    verdict: &'static str,
    /// One line for people: how far the databases can be restored, or the most urgent problem.
    summary: String,
    /// The most urgent of `problems`, with its advice; `None` if the verdict is `safe`.
    problem: Option<String>,
    /// What needs attention, the most urgent first.
    problems: Vec<ProblemView>,
    /// Files that are not backed up; at most 200.
    unshipped: Vec<FileView>,
    /// Where backups go.
    destinations: Vec<ConfiguredView>,
    #[serde(skip)]
    health: Health,
}

/// Something that needs attention.
#[derive(Serialize, JsonSchema)]
struct ProblemView {
    /// What it is about, such as `destination/s3`. The id of its alerts ends with this.
    about: String,
    /// `at-risk` or `not-safe`.
    verdict: &'static str,
    what: String,
    /// Why, and what to do.
    advice: String,
    /// When it began; `None` if that is not known.
    since: Option<String>,
    /// The databases and files that it concerns.
    databases: Vec<String>,
}

/// A file that is not backed up.
#[derive(Serialize, JsonSchema)]
struct FileView {
    /// Host name and path.
    file: String,
    /// The name of its database; `None` if it has no valid one.
    name: Option<String>,
    /// Why, and what to do.
    problem: String,
}

/// A destination of the cluster.
#[derive(Serialize, JsonSchema)]
struct ConfiguredView {
    name: String,
    url: String,
    encrypted: bool,
    /// How long a commit may take to get there while the verdict is `safe`.
    max_lag_seconds: f64,
}

impl SafetyView {
    pub(super) fn of(status: &GetStatusResponse) -> Self {
        let health = Health::of(status);
        Self {
            verdict: health.verdict().as_str(),
            summary: health.summary(),
            problem: health.problems().first().map(ToString::to_string),
            problems: health.problems().iter().map(Into::into).collect(),
            unshipped: status.unshipped.iter().map(Into::into).collect(),
            destinations: status.destinations.iter().map(Into::into).collect(),
            health,
        }
    }

    pub(super) fn is_green(&self) -> bool {
        self.health.is_green()
    }

    /// The first lines of a status: the summary, or each problem.
    pub(super) fn lines(&self) -> Vec<String> {
        if self.is_green() {
            return vec![self.summary.clone()];
        }
        let problems = self.health.problems().iter();
        let mut lines: Vec<_> = problems.map(|problem| format!("PROBLEM: {}: {problem}", problem.heading())).collect();
        lines.extend(self.health.reassurance());
        // The problem itself explains a single file.
        if self.unshipped.len() > 1 {
            let heading = vec!["NOT BACKED UP".to_owned(), "WHY".to_owned()];
            let rows = self.unshipped.iter().map(|file| vec![file.file.clone(), file.problem.clone()]);
            lines.push(String::new());
            lines.extend(table(&std::iter::once(heading).chain(rows).collect::<Vec<_>>()));
        }
        lines
    }
}

impl From<&Problem> for ProblemView {
    fn from(problem: &Problem) -> Self {
        let Problem { verdict, about, what, advice, since, databases, .. } = problem.clone();
        let (verdict, since, databases) = (verdict.as_str(), since.map(show_time), databases.into_iter().collect());
        Self { about, verdict, what, advice, since, databases }
    }
}

impl From<&UnshippedFile> for FileView {
    fn from(file: &UnshippedFile) -> Self {
        let name = Some(file.name.clone()).filter(|name| !name.is_empty());
        Self { file: file.file.clone(), name, problem: file.problem.clone() }
    }
}

impl From<&ConfiguredDestination> for ConfiguredView {
    fn from(destination: &ConfiguredDestination) -> Self {
        let ConfiguredDestination { name, url, is_encrypted, max_lag_ms, .. } = destination.clone();
        Self { name, url, encrypted: is_encrypted, max_lag_seconds: max_lag_ms as f64 / 1000.0 }
    }
}
