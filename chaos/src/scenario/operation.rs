//! What an operator does in a scenario during the faults. The tasks are those of `docs/nodes/operations.md`.

use std::time::Duration;

use serde::Deserialize;

use super::{Target, duration};

/// A task of an operator.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct OperationPlan {
    /// The task.
    #[serde(rename = "do")]
    pub task: Task,
    /// The member that it concerns: `leader`, `follower`, `any-node`, or a name. By default, any member.
    #[serde(default)]
    pub to: Option<Target>,
    /// The pause before the task.
    #[serde(default = "a_second", with = "duration")]
    pub after: Duration,
}

/// What an operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Task {
    /// Starts a node that is not a member with an empty directory, adds it, and promotes it to a voter.
    AddNode,
    /// Removes a member, which keeps running as if the operator had forgotten to stop it.
    RemoveNode,
    /// Replaces a running member by a node that is not a member.
    ReplaceNode,
    /// Destroys the disk of a member, and replaces the member by a node that is not a member.
    ReplaceLostNode,
    /// Destroys the disk of a member, and replaces the member by itself with an empty directory.
    ReplaceLostDisk,
    /// Destroys all other members with their data, and continues with this one. The others then join again with empty
    /// directories.
    RecoverCluster,
    /// Transfers leadership, to this node if one is named.
    TransferLeader,
    /// Installs the program under test on all nodes, the leader last, and then on the agents.
    Upgrade,
    /// Installs the previous version in the same way.
    Downgrade,
}

impl Task {
    /// Whether it needs a node that is not a member.
    pub fn needs_spare(self) -> bool {
        matches!(self, Self::AddNode | Self::ReplaceNode | Self::ReplaceLostNode)
    }

    /// Whether it needs the previous version of the program.
    pub fn needs_previous(self) -> bool {
        matches!(self, Self::Upgrade | Self::Downgrade)
    }
}

fn a_second() -> Duration {
    Duration::from_secs(1)
}
