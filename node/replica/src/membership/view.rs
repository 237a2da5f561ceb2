//! The cluster as its leader sees it, when it decides.

use std::collections::BTreeSet;
use std::fmt;

use seawall_proto::node_name::NodeName;

use super::exposed::Exposed;

/// How many voters are a majority.
pub const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// What is wrong, and what to do, if so many of the `voters` are silent that no majority is left.
pub fn no_majority(voters: usize, silent: &[NodeName<'_>]) -> String {
    format!(
        "no majority: {} of {voters} {} answer and {} are needed, so nothing is acknowledged; bring back {}",
        voters - silent.len(),
        NodeName::kind(silent),
        majority(voters),
        NodeName::any_of(silent)
    )
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The random id of its data directory.
    pub raft_id: u64,
    /// Its configured id: a label.
    pub id: u64,
    /// Where the others reach it.
    pub address: String,
    /// Whether it votes and keeps the log, but no databases.
    pub witness: bool,
}

impl Member {
    /// What people call it.
    pub fn name(&self) -> NodeName<'_> {
        NodeName::new(self.id, &self.address)
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name().fmt(f)
    }
}

/// A member, and what is known of it now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// Who it is.
    pub member: Member,
    /// Whether it has just answered.
    pub reachable: bool,
    /// What it lacks to rebuild the newest state of every database; empty if it does not answer.
    pub missing: Vec<String>,
    /// Log that destinations still need, but this node does not have: if it led, they would get a gap.
    pub gaps: Vec<String>,
}

impl MemberView {
    /// Whether it answers, and holds everything.
    pub fn is_current(&self) -> bool {
        self.reachable && self.missing.is_empty()
    }
}

/// Who answers at the address of a node that is to be added.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Newcomer {
    /// Nobody, for this reason.
    Silent(String),
    /// A node.
    Answers {
        /// The random id of its data directory.
        raft_id: u64,
        /// The id that its configuration gives it.
        id: u64,
        /// Whether its configuration makes it a witness.
        witness: bool,
        /// Whether it may become a member, or why not.
        fit: Result<(), String>,
    },
}

/// Everything that a decision rests on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipView {
    /// The Raft id of the leader, which decides.
    pub leader: u64,
    /// Every member, by configured id.
    pub members: Vec<MemberView>,
    /// The Raft ids of the voters.
    pub voters: BTreeSet<u64>,
    /// The next voters, during a joint change: both majorities are needed.
    pub incoming: Option<BTreeSet<u64>>,
    /// Who answers at the address of a node that is to be added, if there is one.
    pub newcomer: Option<Newcomer>,
    /// Transactions that must reach a destination before a copy of them may go.
    pub exposed: Vec<Exposed>,
}

impl MembershipView {
    /// The member with a configured id.
    pub fn by_id(&self, id: u64) -> Option<&MemberView> {
        self.members.iter().find(|view| view.member.id == id)
    }

    /// The member with a Raft id.
    pub fn by_raft_id(&self, raft_id: u64) -> Option<&MemberView> {
        self.members.iter().find(|view| view.member.raft_id == raft_id)
    }

    /// Whether a member votes.
    pub fn is_voter(&self, view: &MemberView) -> bool {
        self.voters.contains(&view.member.raft_id)
    }

    /// Whether the member with a Raft id is a witness.
    pub fn is_witness(&self, raft_id: u64) -> bool {
        self.by_raft_id(raft_id).is_some_and(|view| view.member.witness)
    }

    /// How many of `nodes` answer.
    pub fn reachable(&self, nodes: &BTreeSet<u64>) -> usize {
        self.count(nodes, |view| view.reachable)
    }

    /// How many of `nodes` hold everything.
    pub fn current(&self, nodes: &BTreeSet<u64>) -> usize {
        self.count(nodes, MemberView::is_current)
    }

    /// How many of `nodes` hold what is at no destination yet once those of `remove` are gone. A witness keeps what a
    /// silent one lacks, but it takes nobody's place who holds everything.
    pub fn holders(&self, nodes: &BTreeSet<u64>, remove: &BTreeSet<u64>) -> usize {
        let loses_a_copy = self.count(remove, |view| view.is_current() && !view.member.witness) > 0;
        self.count(nodes, |view| view.is_current() && !(view.member.witness && loses_a_copy))
    }

    /// Whether a majority of `voters` could remain in which only a witness has everything. If it once got a snapshot,
    /// it lacks the log before, and might not be able to bring the others up to date.
    pub fn may_depend_on_witness(&self, voters: &BTreeSet<u64>) -> bool {
        let copies = self.count(voters, |view| view.is_current() && !view.member.witness);
        voters.iter().any(|id| self.is_witness(*id)) && copies <= voters.len() - majority(voters.len())
    }

    /// Checks that among these voters there is one witness at most, and somebody who keeps databases.
    ///
    /// # Errors
    /// Why not, in words.
    pub fn check_witnesses(&self, voters: &BTreeSet<u64>) -> Result<(), String> {
        let witnesses = self.members.iter().map(|view| &view.member);
        let witnesses: Vec<&Member> =
            witnesses.filter(|member| member.witness && voters.contains(&member.raft_id)).collect();
        match &witnesses[..] {
            [only] if voters.len() == 1 => Err(format!("{only} would be left alone, and a witness keeps no databases")),
            [one, other, ..] => {
                Err(format!("{one} and {other} would both be witnesses, and a cluster has one at most"))
            }
            _ => Ok(()),
        }
    }

    /// Whether a majority of `nodes` answers.
    pub fn can_agree(&self, nodes: &BTreeSet<u64>) -> bool {
        self.reachable(nodes) >= majority(nodes.len())
    }

    /// Lists those of `nodes` that do not answer, for messages.
    pub fn silent(&self, nodes: &BTreeSet<u64>) -> String {
        let silent = self.members.iter().filter(|view| nodes.contains(&view.member.raft_id) && !view.reachable);
        silent.map(|view| view.member.name().short()).collect::<Vec<_>>().join(" and ")
    }

    fn count(&self, nodes: &BTreeSet<u64>, counts: impl Fn(&MemberView) -> bool) -> usize {
        self.members.iter().filter(|view| nodes.contains(&view.member.raft_id) && counts(view)).count()
    }
}
