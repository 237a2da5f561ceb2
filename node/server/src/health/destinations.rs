//! The second half of the proof: each database's commits reach every destination.

use std::collections::BTreeSet;

use seawall_host::probe::mutant;
use seawall_host::time::UnixMillis;
use seawall_proto::node_name::NodeName;
use seawall_proto::v1::{ConfiguredDestination, DatabaseStatus, DestinationStatus, GetStatusResponse};

use super::problem::Verdict::{AtRisk, NotSafe, Safe};
use super::problem::{Problem, Verdict};
use super::words::{before, lasting_ms, list};
use crate::fanout::UploadState;

/// [`Problem::about`] for a destination that does not keep up.
pub(super) fn about_uploads(destination: &str) -> String {
    format!("destination/{destination}")
}

/// [`Problem::about`] for what verifications found at a destination.
pub(super) fn about_damage(destination: &str) -> String {
    format!("verification/{destination}")
}

/// The best that a database can be while its uploader is in `state`. There is no catch-all here: a new state has to
/// say what it means.
const fn at_best(state: UploadState) -> Verdict {
    match state {
        UploadState::Healthy | UploadState::Lagging => Safe,
        UploadState::Failing | UploadState::Detached => AtRisk,
        UploadState::Fenced => NotSafe,
    }
}

/// The problems of all destinations with `databases`. Those that are not `shipped` have a problem already, which
/// explains why their evidence is old.
pub(super) fn of_destinations(
    status: &GetStatusResponse,
    databases: &[&DatabaseStatus],
    shipped: &[&DatabaseStatus],
) -> Vec<Problem> {
    if status.destinations.is_empty() && !mutant("no-destination-is-fine") {
        let advice = "commits are only on the cluster's own disks; add one under `destinations`, such as s3://bucket";
        return vec![Problem::new(NotSafe, "no-destination", "there is no destination", advice)];
    }
    let shipped: BTreeSet<&str> = shipped.iter().map(|database| database.name.as_str()).collect();
    let mut problems = Vec::new();
    for destination in &status.destinations {
        if destination.node == status.leader {
            problems.extend(of_uploads(destination, databases, &shipped, status.time_ms));
            problems.extend(of_damage(&destination.name, databases));
        } else {
            let ConfiguredDestination { name, node, .. } = destination;
            let what = format!("nothing is uploaded to {name}");
            let name_of = |id: u64| {
                let node = status.nodes.iter().find(|node| node.id == id);
                NodeName::new(id, node.map_or("", |node| &node.address)).short()
            };
            let advice = format!(
                "{} has this destination, but the leader, {}, does not; give every machine the same `destinations`, \
                 and reload them",
                name_of(*node),
                name_of(status.leader)
            );
            problems.push(Problem::new(NotSafe, &about_uploads(name), &what, &advice));
        }
    }
    problems
}

fn at<'a>(database: &'a DatabaseStatus, destination: &str) -> Option<&'a DestinationStatus> {
    database.destinations.iter().find(|there| there.name == destination)
}

/// One problem if `destination` does not keep up, however many databases go there. It describes the worst of them.
fn of_uploads(
    destination: &ConfiguredDestination,
    databases: &[&DatabaseStatus],
    shipped: &BTreeSet<&str>,
    now_ms: i64,
) -> Option<Problem> {
    let (name, max_lag_ms, nothing) = (&destination.name, destination.max_lag_ms, DestinationStatus::default());
    let mut troubled = Vec::new();
    for database in databases {
        let there = at(database, name).unwrap_or(&nothing);
        let is_proven = there.proven_ms_ago.is_some_and(|ago| ago <= max_lag_ms);
        let lacks_commits = !is_proven && shipped.contains(database.name.as_str());
        let verdict = if lacks_commits { NotSafe } else { UploadState::named(&there.state).map_or(NotSafe, at_best) };
        if verdict != Safe {
            troubled.push((verdict, database.name.as_str(), there));
        }
    }
    let (verdict, _, worst) =
        *troubled.iter().max_by_key(|(verdict, _, there)| (*verdict, !there.last_error.is_empty()))?;
    let names: Vec<&str> = troubled.iter().map(|(_, name, _)| *name).collect();
    let (all, state) = (list(&names, 0), UploadState::named(&worst.state));
    let what = match verdict {
        _ if state == Some(UploadState::Fenced) => format!("another machine has taken over {all} at {name}"),
        NotSafe if worst.watermark == 0 => format!("{name} has no backup of {all} yet"),
        NotSafe => format!("{name} lacks recent commits of {all}"),
        AtRisk | Safe => format!("uploads of {all} to {name} do not succeed"),
    };
    let advice = match state {
        _ if !worst.last_error.is_empty() => worst.last_error.clone(),
        Some(UploadState::Detached) => "it was unreachable for too long, and is catching up".to_owned(),
        _ if worst.proven_ms_ago.is_none() => {
            "wait for the next upload, or run `seawall sync --receipt all`".to_owned()
        }
        _ => format!(
            "uploads take longer than the {} that `max-lag` allows; check the connection to {}",
            lasting_ms(max_lag_ms),
            destination.url
        ),
    };
    let since = before(now_ms, worst.proven_ms_ago.unwrap_or((worst.lag_seconds * 1000.0) as u64));
    Some(Problem::new(verdict, &about_uploads(name), &what, &advice).since(Some(since)).of_databases(&names))
}

/// One problem if verifications have found something at `destination`.
fn of_damage(destination: &str, databases: &[&DatabaseStatus]) -> Option<Problem> {
    let found = databases.iter().filter_map(|database| {
        let result = at(database, destination)?.verification.as_ref().filter(|result| result.problems > 0)?;
        Some((database.name.as_str(), result))
    });
    let (names, results): (Vec<&str>, Vec<_>) = found.unzip();
    let first = results.first()?;
    let what = format!("verification found a problem with {} at {destination}", list(&names, 0));
    let advice = format!("{}; `seawall verify` shows what can still be restored", first.text);
    let problem = Problem::new(NotSafe, &about_damage(destination), &what, &advice);
    Some(problem.since(Some(UnixMillis(first.time_ms))).of_databases(&names).with_parts(&names))
}
