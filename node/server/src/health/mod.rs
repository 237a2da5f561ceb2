//! Whether the databases are safe. [`Health`] is the one value behind `seawall status`, the page, `/safe`, the metric
//! `seawall_safe`, webhooks and heartbeats. Pure.
//!
//! Health is proven, not assumed: a database is safe only while there is recent evidence that its commits have reached
//! every destination. The problems explain why evidence is missing, so a cause that nobody has thought of is still not
//! green. See `docs/adr/0033-health-is-proven.md`.

mod agents;
mod destinations;
mod evidence;
mod nodes;
mod problem;
#[cfg(test)]
mod tests;
mod whole;
mod words;

use std::cmp::Reverse;

use seawall_destination::Windows;
use seawall_host::time::UnixMillis;
use seawall_proto::v1::{DatabaseStatus, GetStatusResponse};

pub use self::agents::FILES;
pub(crate) use self::evidence::{Evidence, Moment};
pub use self::problem::{Problem, Verdict};
pub use self::whole::whole_status;
use self::words::lasting_ms;
pub use self::words::{count, lasting};
use crate::restore::show_time;

/// [`Problem::about`] if there is no leader.
pub const CLUSTER: &str = "cluster";

/// What a cluster's status means for its databases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// The most urgent first.
    problems: Vec<Problem>,
    /// What the destinations have, in words.
    backups: String,
}

impl Health {
    /// Judges a status that has all its pages; see [`whole_status`].
    pub fn of(status: &GetStatusResponse) -> Self {
        // A database that is about to be removed needs no backups. Shipping it again cancels the removal.
        let databases: Vec<&DatabaseStatus> = status.databases.iter().filter(|it| it.removal_ms == 0).collect();
        let mut problems = Vec::from_iter(nodes::of_cluster(status));
        problems.extend(agents::of_files(status));
        // Only a leader has evidence. Without one, the cluster's own words name the nodes that are missing.
        if status.leader != 0 {
            let (shipped, of_agents) = agents::of_agents(status, &databases, shortest_max_lag_ms(status));
            problems.extend(of_agents);
            problems.extend(destinations::of_destinations(status, &databases, &shipped));
            problems.extend(nodes::of_machines(status));
        }
        problems.extend(nodes::of_disks(&status.nodes));
        if databases.is_empty() && problems.iter().all(|problem| problem.verdict != Verdict::NotSafe) {
            let advice = "check that the configuration names or matches a file, and that an agent runs";
            problems.push(Problem::new(Verdict::NotSafe, "no-database", "no database is backed up", advice));
        }
        problems.sort_by_key(|problem| Reverse(problem.verdict));
        Self { problems, backups: describe_backups(status, &databases) }
    }

    /// How safe the databases are.
    pub fn verdict(&self) -> Verdict {
        self.problems.first().map_or(Verdict::Safe, |problem| problem.verdict)
    }

    /// Whether the databases are safe, and nothing needs attention.
    pub fn is_green(&self) -> bool {
        self.verdict() == Verdict::Safe
    }

    /// What needs attention, the most urgent first.
    pub fn problems(&self) -> &[Problem] {
        &self.problems
    }

    /// One line: that the databases are safe and how far they can be restored, or the most urgent problem.
    pub fn summary(&self) -> String {
        match self.problems.first() {
            None => format!("{}: {}", Verdict::Safe.in_words(), self.backups),
            Some(problem) => format!("{}: {problem}", problem.heading()),
        }
    }

    /// What the destinations have, if the summary does not say it although they are up to date.
    pub fn reassurance(&self) -> Option<String> {
        (self.verdict() == Verdict::AtRisk).then(|| format!("Backed up so far: {}", self.backups))
    }

    /// Whether any problem concerns this database.
    pub fn needs_attention(&self, database: &str) -> bool {
        self.concerns(database, |_| true)
    }

    /// Whether commits of this database are not known to reach the cluster.
    pub fn is_unshipped(&self, database: &str) -> bool {
        self.concerns(database, |about| about == FILES || about.starts_with(agents::AGENTS))
    }

    /// Whether uploads of this database to a destination do not keep up.
    pub fn is_behind(&self, database: &str, destination: &str) -> bool {
        self.concerns(database, |about| about == destinations::about_uploads(destination))
    }

    /// Whether a verification has found a problem with this database at a destination.
    pub fn is_damaged(&self, database: &str, destination: &str) -> bool {
        self.concerns(database, |about| about == destinations::about_damage(destination))
    }

    fn concerns(&self, database: &str, is_about: impl Fn(&str) -> bool) -> bool {
        self.problems.iter().any(|problem| problem.databases.contains(database) && is_about(&problem.about))
    }
}

/// How long commits may wait for a majority: no longer than for any destination.
fn shortest_max_lag_ms(status: &GetStatusResponse) -> u64 {
    let shortest = status.destinations.iter().map(|destination| destination.max_lag_ms).min();
    shortest.unwrap_or_else(|| Windows::default().max_lag().as_millis() as u64)
}

/// Such as `2 databases, last commit in s3://shop-backups 0.8 s ago; restorable from … to …`.
fn describe_backups(status: &GetStatusResponse, databases: &[&DatabaseStatus]) -> String {
    let stored = || databases.iter().flat_map(|database| &database.destinations).filter(|there| there.newest_ms > 0);
    let newest_at = |name: &str| stored().filter(|there| there.name == name).map(|there| there.newest_ms).max();
    let newest = status.destinations.iter().filter_map(|destination| newest_at(&destination.name)).min();
    let urls: Vec<&str> = status.destinations.iter().map(|destination| destination.url.as_str()).collect();
    let (databases, urls) = (count(databases.len() as u64, "database"), urls.join(" and "));
    let (Some(oldest), Some(newest)) = (stored().map(|there| there.oldest_ms).min(), newest) else {
        return format!("{databases} in {urls}");
    };
    let ago = lasting_ms(status.time_ms.saturating_sub(newest).try_into().unwrap_or(0));
    let (from, to) = (show_time(UnixMillis(oldest.min(newest))), show_time(UnixMillis(newest)));
    format!("{databases}, last commit in {urls} {ago} ago; restorable from {from} to {to}")
}
