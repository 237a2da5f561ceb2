//! The health of the cluster and its nodes.

use indicatif::BinaryBytes;
use seawall_proto::node_name::NodeName;
use seawall_proto::v1::{GetStatusResponse, NodeStatus};

use super::CLUSTER;
use super::problem::Problem;
use super::problem::Verdict::{AtRisk, NotSafe};
use super::words::before;

/// Why nothing is acknowledged, unless a leader takes commits.
pub(super) fn of_cluster(status: &GetStatusResponse) -> Option<Problem> {
    let (what, advice) = status.problem.split_once(": ").unwrap_or((&status.problem, ""));
    if status.leader != 0 {
        return (!what.is_empty()).then(|| Problem::new(NotSafe, "appends", what, advice));
    }
    let since = (status.leaderless_ms > 0).then(|| before(status.time_ms, status.leaderless_ms));
    Some(Problem::new(NotSafe, CLUSTER, if what.is_empty() { "no leader" } else { what }, advice).since(since))
}

/// Machines that should have a copy of the commits, but do not take part.
pub(super) fn of_machines(status: &GetStatusResponse) -> Vec<Problem> {
    let silent = status.nodes.iter().filter(|node| !node.reachable);
    let mut problems: Vec<Problem> = silent
        .map(|node| {
            let what = format!("{} does not answer", NodeName::new(node.id, &node.address));
            let since = (node.silent_ms > 0).then(|| before(status.time_ms, node.silent_ms));
            Problem::new(AtRisk, &format!("node/{}", node.id), &what, "start it again, or check its network")
                .since(since)
        })
        .collect();
    let absent: Vec<&str> = status.absent.iter().map(String::as_str).collect();
    if !absent.is_empty() {
        let (machine, has) = if absent.len() == 1 { ("machine", "has") } else { ("machines", "have") };
        let what = format!("the listed {machine} {} {has} no copy of the commits yet", absent.join(" and "));
        let advice = "start Seawall there, with the same list; if it runs, the others' logs say why it cannot join";
        problems.push(Problem::new(AtRisk, "machines-absent", &what, advice).with_parts(&absent));
    }
    problems
}

/// Disks that are full or almost full, the full ones first.
pub(super) fn of_disks(nodes: &[NodeStatus]) -> Vec<Problem> {
    let problem = |node: &NodeStatus| {
        let (about, free, reserve) =
            (format!("disk/{}", node.id), BinaryBytes(node.disk_free), BinaryBytes(node.disk_reserve));
        if node.disk_free <= node.disk_reserve {
            let what = format!("disk full on {}", NodeName::new(node.id, &node.address).short());
            let advice = format!("{free} left, {reserve} must stay free; free some space, or raise disk.budget");
            Some(Problem::new(AtRisk, &about, &what, &advice).with_parts(&["low", "full"]))
        } else if node.disk_free / 2 < node.disk_reserve {
            let what = format!("disk almost full on {}", NodeName::new(node.id, &node.address).short());
            let advice =
                format!("{free} left; below {reserve}, it takes no new commits; free some space, or raise disk.budget");
            Some(Problem::new(AtRisk, &about, &what, &advice).with_parts(&["low"]))
        } else {
            None
        }
    };
    let mut problems: Vec<Problem> = nodes.iter().filter(|node| node.reachable).filter_map(problem).collect();
    problems.sort_by_key(|problem| std::cmp::Reverse(problem.parts.len()));
    problems
}
