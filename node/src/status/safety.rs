//! How safe the commits of a single machine are, for people.

use std::collections::{BTreeMap, BTreeSet};

use seawall_proto::v1::{DatabaseStatus, GetStatusResponse};

use super::attention::{has_findings, is_in_trouble};

/// Where a single machine's commits are safe, and whether they are there yet; `None` if there are none, if some are not
/// shipped, if a verification has found a problem, or if there are several nodes, which keep them safe.
pub(crate) fn safety(status: &GetStatusResponse) -> Option<String> {
    let is_shipped = |database: &DatabaseStatus| !database.agent_status.as_ref().is_some_and(is_in_trouble);
    if !status.unshipped.is_empty() || !status.databases.iter().all(is_shipped) {
        return None;
    }
    let has_commits = |database: &&DatabaseStatus| database.head.as_ref().is_some_and(|head| head.txid > 0);
    let written: Vec<&DatabaseStatus> = status.databases.iter().filter(has_commits).collect();
    if written.is_empty() || status.nodes.len() > 1 {
        return None;
    }
    if written.iter().flat_map(|database| &database.destinations).any(has_findings) {
        // What was found there says more.
        return None;
    }
    let destinations: BTreeSet<&str> =
        written.iter().flat_map(|database| &database.destinations).map(|one| one.name.as_str()).collect();
    if destinations.is_empty() {
        return Some(
            "commits are only on this machine's disk: configure a destination, so that they survive its loss"
                .to_owned(),
        );
    }
    let names = destinations.into_iter().collect::<Vec<_>>().join(" or ");
    // It is enough if one destination has a commit.
    let waits = written.iter().map(|database| {
        let lags =
            database.destinations.iter().map(|one| if one.lag_txids == 0 { 0.0 } else { one.lag_seconds.max(0.1) });
        lags.reduce(f64::min).unwrap_or(f64::INFINITY)
    });
    let waits: Vec<f64> = waits.filter(|seconds| *seconds > 0.0).collect();
    let oldest = waits.iter().copied().fold(0.0, f64::max);
    if waits.is_empty() {
        return Some(format!("all commits are safe: they are in {}", holders(&written)));
    }
    let share =
        if written.len() > 1 { format!(" ({} of {} databases)", waits.len(), written.len()) } else { String::new() };
    let age = if oldest.is_finite() { format!("; the oldest has waited {oldest:.1} s") } else { String::new() };
    Some(format!("commits are safe once they are in {names}: some are not there yet{share}{age}"))
}

/// The destinations that have all commits of all `databases`; if there is none, those that have all commits of one.
fn holders(databases: &[&DatabaseStatus]) -> String {
    let mut held: BTreeMap<&str, usize> = BTreeMap::new();
    for destination in databases.iter().flat_map(|database| &database.destinations).filter(|one| one.lag_txids == 0) {
        *held.entry(destination.name.as_str()).or_default() += 1;
    }
    let complete: Vec<&str> =
        held.iter().filter(|(_, count)| **count == databases.len()).map(|(name, _)| *name).collect();
    if complete.is_empty() { held.into_keys().collect::<Vec<_>>().join(" or ") } else { complete.join(" and ") }
}

#[cfg(test)]
mod tests {
    use seawall_proto::v1::{DestinationStatus, Head, NodeStatus, VerificationResult};

    use super::*;

    fn database(txid: u64, lags: &[(u64, f64)]) -> DatabaseStatus {
        let destinations = lags.iter().enumerate().map(|(index, (lag_txids, lag_seconds))| DestinationStatus {
            name: ["s3", "nas"][index].to_owned(),
            lag_txids: *lag_txids,
            lag_seconds: *lag_seconds,
            ..DestinationStatus::default()
        });
        let head = Some(Head { txid, ..Head::default() });
        DatabaseStatus { head, destinations: destinations.collect(), ..DatabaseStatus::default() }
    }

    fn safety_of(nodes: usize, databases: Vec<DatabaseStatus>) -> Option<String> {
        safety(&GetStatusResponse {
            nodes: vec![NodeStatus::default(); nodes],
            databases,
            ..GetStatusResponse::default()
        })
    }

    #[test]
    fn a_commit_is_safe_once_one_destination_has_it() {
        assert_eq!(safety_of(1, vec![database(0, &[])]), None);
        assert!(safety_of(1, vec![database(4, &[])]).unwrap().contains("only on this machine's disk"));
        let safe = vec![database(4, &[(2, 9.0), (0, 0.0)])];
        assert_eq!(safety_of(1, safe.clone()).as_deref(), Some("all commits are safe: they are in nas"));
        assert_eq!(safety_of(3, safe.clone()), None, "a majority has them");
        let mut found = safe;
        found[0].destinations[1].verification = Some(VerificationResult { problems: 1, ..Default::default() });
        assert_eq!(safety_of(1, found), None);
        let late = safety_of(1, vec![database(4, &[(2, 1.23)]), database(4, &[(0, 0.0)]), database(4, &[(1, 0.5)])]);
        let late = late.unwrap();
        assert!(late.ends_with("some are not there yet (2 of 3 databases); the oldest has waited 1.2 s"), "{late}");
    }

    #[test]
    fn only_destinations_that_have_the_commits_are_named() {
        let (has, lacks) = ((0, 0.0), (4, 9.0));
        for (first, second, names) in [
            ([has, has], [has, has], "nas and s3"),
            ([has, has], [has, lacks], "s3"),
            ([lacks, has], [has, lacks], "nas or s3"),
        ] {
            let said = safety_of(1, vec![database(4, &first), database(4, &second)]);
            assert_eq!(said, Some(format!("all commits are safe: they are in {names}")));
        }
    }
}
