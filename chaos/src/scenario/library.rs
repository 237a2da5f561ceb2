//! The scenarios that are part of the harness.

use super::Scenario;

macro_rules! scenarios {
    ($($name:literal),* $(,)?) => {
        const FILES: &[(&str, &str)] = &[$(($name, include_str!(concat!("../../scenarios/", $name, ".yml")))),*];
    };
}

scenarios!(
    "a-cluster-is-begun-anew-with-clocks-behind",
    "a-cluster-is-lost-and-begun-anew",
    "a-cluster-with-encrypted-backups-is-lost",
    "a-disk-is-cloned",
    "a-leader-is-killed-again-and-again",
    "a-majority-is-lost-for-good",
    "a-node-loses-its-directory",
    "a-quiet-hour",
    "a-rolling-restart",
    "a-rolling-upgrade",
    "a-second-agent-is-refused",
    "a-second-agent-takes-over",
    "agents-and-applications-are-killed",
    "an-application-moves-between-two-losses",
    "an-applications-machine-is-exchanged",
    "an-applications-machine-loses-power",
    "an-old-machine-is-first-after-a-loss",
    "certificates-are-exchanged",
    "certificates-run-out",
    "clocks-are-stepped",
    "deploys-overlap",
    "destinations-are-killed-and-hang",
    "destinations-fill-up",
    "disks-of-nodes-fill-up",
    "everything-at-once",
    "files-are-rotated-and-put-back",
    "leadership-is-handed-over",
    "links-are-narrow",
    "links-are-slow-and-lossy",
    "mistakes-are-not-green",
    "nodes-are-replaced",
    "nodes-come-and-go",
    "packets-are-lost-one-way",
    "programs-hang",
    "syncs-stall-and-fail",
    "the-leader-is-cut-off",
    "the-list-of-machines-changes",
    "the-network-flaps",
    "the-power-fails-between-commits",
    "the-power-fails-everywhere-at-once",
    "the-s3-server-misbehaves",
    "tokens-are-taken-away",
    "two-clusters-share-destinations",
);

/// There is no scenario with this name.
#[derive(Debug, thiserror::Error)]
#[error("there is no scenario `{name}`: `chaos scenarios` lists them")]
pub struct UnknownScenario {
    name: String,
}

/// All scenarios, ordered by name.
pub fn all() -> Vec<Scenario> {
    // They are part of the program, and a test parses each.
    FILES.iter().map(|(name, text)| Scenario::parse(name, text).expect("the built-in scenarios are valid")).collect()
}

/// Finds a scenario by name.
///
/// # Errors
/// If there is none.
pub fn named(name: &str) -> Result<Scenario, UnknownScenario> {
    let found = all().into_iter().find(|scenario| scenario.name == name);
    found.ok_or_else(|| UnknownScenario { name: name.to_owned() })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;
    use crate::scenario::{Action, NodeDisk, Target};

    #[test]
    fn every_file_is_here_in_order_and_whole() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
        let files =
            std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let files: BTreeSet<_> = files.map(|name| name.trim_end_matches(".yml").to_owned()).collect();
        let names: Vec<_> = all().into_iter().map(|scenario| scenario.name).collect();
        assert_eq!(names, files.into_iter().collect::<Vec<_>>());
    }

    #[test]
    fn every_scenario_can_be_played() {
        for scenario in all() {
            let name = &scenario.name;
            assert!(!scenario.destinations.is_empty() && !scenario.applications.is_empty(), "{name}");
            assert!(
                scenario.faults.is_empty() || scenario.faults.iter().any(|plan| plan.after < scenario.lasts),
                "{name}"
            );
            if scenario.machines.is_some() {
                // What happens to these machines is not said by faults.
                assert!(scenario.faults.is_empty() && scenario.operations.is_empty(), "{name}");
                assert_eq!((scenario.nodes, scenario.applications.len()), (0, 1), "{name}");
            }
            for plan in &scenario.faults {
                match &plan.action {
                    Action::CutPower if plan.to == Target::AnyApplicationHost => {}
                    Action::CutPower | Action::StallSyncs { .. } | Action::FailSyncs => {
                        assert_eq!(scenario.node_disk, NodeDisk::Faulty, "{name}");
                    }
                    Action::StepClock { .. } => assert!(scenario.stepped_clocks, "{name}"),
                    // Its node has no certificate.
                    Action::DoubleCluster => assert!(scenario.insecure, "{name}"),
                    action if action.is_of_security() => assert!(!scenario.insecure, "{name}"),
                    _ => {}
                }
                if let Target::Named(target) = &plan.to {
                    let is_destination = scenario.destinations.iter().any(|plan| plan.name() == target);
                    let databases = scenario.databases();
                    let is_agent = databases.iter().any(|database| *target == format!("agent-{database}"));
                    let is_node = (1..=scenario.nodes).any(|node| *target == format!("node-{node}"));
                    assert!(is_destination || is_agent || is_node, "{name}: {target}");
                }
                // Operations that replace directories cannot be combined with faults that remove and restore them.
                let is_loss = matches!(plan.action, Action::LoseCluster | Action::MoveAndLoseCluster { .. });
                let is_of_directories = is_loss || plan.action == Action::Wipe;
                assert!(!is_of_directories || scenario.operations.is_empty(), "{name}");
                assert!(!is_loss || plan.to == Target::EveryNode, "{name}");
            }
            for plan in &scenario.operations {
                assert!(!plan.task.needs_spare() || scenario.spare_nodes > 0, "{name}");
                let members = [Target::Leader, Target::Follower, Target::AnyNode];
                let is_member = |to: &Target| members.contains(to) || matches!(to, Target::Named(_));
                assert!(plan.to.as_ref().is_none_or(is_member), "{name}");
            }
        }
    }
}
