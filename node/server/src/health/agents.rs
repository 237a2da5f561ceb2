//! The first half of the proof: each file's commits reach the cluster.

use std::collections::{BTreeMap, BTreeSet};

use seawall_proto::v1::{DatabaseStatus, GetStatusResponse};

use super::problem::Problem;
use super::problem::Verdict::NotSafe;
use super::words::{before, lasting_ms, list};

/// The beginning of [`Problem::about`] for a database whose commits do not reach the cluster.
pub(super) const AGENTS: &str = "agents-";
/// [`Problem::about`] for files that are not shipped.
pub const FILES: &str = "files-unshipped";

/// Why there is no evidence that a database's commits reach the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Gap {
    /// The cluster refuses them.
    Refused,
    /// The agent has died, or cannot be reached.
    Gone,
    /// The agent has stopped, or has given the database up.
    Stopped,
    /// The agent's last confirmation is too old, or there is none.
    Behind,
}

/// The gap in the evidence that all commits older than `max_lag_ms` are acknowledged; `None` if there is no gap.
fn gap(database: &DatabaseStatus, max_lag_ms: u64) -> Option<Gap> {
    let Some(agent) = &database.agent_status else { return Some(Gap::Behind) };
    match agent.state.as_str() {
        _ if !agent.refused.is_empty() => Some(Gap::Refused),
        "attached" | "awaited" if agent.confirmed_ms_ago.is_some_and(|ago| ago <= max_lag_ms) => None,
        "gone" => Some(Gap::Gone),
        "stopped" => Some(Gap::Stopped),
        _ => Some(Gap::Behind),
    }
}

/// The files that agents cannot ship.
pub(super) fn of_files(status: &GetStatusResponse) -> Option<Problem> {
    let (files, more) = (&status.unshipped, status.more_unshipped);
    let Some(first) = files.first() else {
        let what = format!("{more} files are not backed up");
        return (more > 0).then(|| Problem::new(NotSafe, FILES, &what, "the logs of the agents name them"));
    };
    let names: Vec<&str> =
        files.iter().map(|file| if file.name.is_empty() { &*file.file } else { &*file.name }).collect();
    let (what, advice) = match &files[..] {
        [only] if more == 0 && only.name.is_empty() => {
            (format!("{} is not backed up", only.file), only.problem.clone())
        }
        [only] if more == 0 => (format!("`{}` ({}) is not backed up", only.name, only.file), only.problem.clone()),
        _ => (format!("{} are not backed up", list(&names, more)), format!("{}: {}", first.file, first.problem)),
    };
    let since = files.iter().map(|file| before(status.time_ms, file.waited_ms)).min();
    Some(Problem::new(NotSafe, FILES, &what, &advice).since(since).of_databases(&names).with_parts(&names))
}

/// Sorts `databases` into those whose commits are known to reach the cluster within `max_lag_ms`, and one problem for
/// each reason why that is not known of the others.
pub(super) fn of_agents<'a>(
    status: &GetStatusResponse,
    databases: &[&'a DatabaseStatus],
    max_lag_ms: u64,
) -> (Vec<&'a DatabaseStatus>, Vec<Problem>) {
    let explained: BTreeSet<(&str, &str)> = status.unshipped.iter().map(|file| (&*file.name, &*file.file)).collect();
    let (mut shipped, mut gaps) = (Vec::new(), BTreeMap::<Gap, Vec<&DatabaseStatus>>::new());
    // The agents of the others have said what is wrong.
    for database in databases.iter().filter(|database| !explained.contains(&(&*database.name, &*database.agent))) {
        match gap(database, max_lag_ms) {
            None => shipped.push(*database),
            Some(gap) => gaps.entry(gap).or_default().push(database),
        }
    }
    (shipped, gaps.into_iter().filter_map(|(gap, databases)| describe(gap, &databases, status.time_ms)).collect())
}

/// The problem of `databases`, which all have this `gap`. The advice is for the first of them.
fn describe(gap: Gap, databases: &[&DatabaseStatus], now_ms: i64) -> Option<Problem> {
    let DatabaseStatus { name, agent: label, agent_status, .. } = databases.first()?;
    let agent = agent_status.clone().unwrap_or_default();
    let names: Vec<&str> = databases.iter().map(|database| database.name.as_str()).collect();
    let (all, is_one) = (list(&names, 0), names.len() == 1);
    let in_state_ms = u64::from(agent.seconds) * 1000;
    let (about, what, advice) = match gap {
        Gap::Refused => ("refused", format!("the cluster refuses commits of {all}"), agent.refused),
        Gap::Gone => (
            "gone",
            if is_one {
                format!("the agent of {all} ({label}) is gone")
            } else {
                format!("the agents of {all} are gone")
            },
            format!("new commits are not backed up; start Seawall for {label}, or check its log"),
        ),
        Gap::Stopped => (
            "stopped",
            format!("nothing backs up {all} any more"),
            format!(
                "check that {label} exists, and that Seawall runs there and lists it. If the database is no longer used, \
                 run `seawall databases remove {name}`"
            ),
        ),
        Gap::Behind => (
            "behind",
            format!("{all} {} behind", if is_one { "is" } else { "are" }),
            match (agent.confirmed_ms_ago.map(lasting_ms), agent.waits_for.as_str()) {
                (None, _) => format!("the leader has no report on {label} yet; if this lasts, check the agent's log"),
                (Some(time), "") => format!("the agent of {label} has confirmed nothing for {time}; check its log"),
                (Some(time), cause) => format!("commits to {label} have been waiting for {time}, because {cause}"),
            },
        ),
    };
    let since = before(now_ms, agent.confirmed_ms_ago.unwrap_or(in_state_ms));
    let problem = Problem::new(NotSafe, &format!("{AGENTS}{about}"), &what, &advice);
    Some(problem.since(Some(since)).of_databases(&names).with_parts(&names))
}
