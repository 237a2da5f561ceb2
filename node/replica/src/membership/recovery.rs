//! Whether a cluster may be recovered from what one node has.

use std::collections::BTreeSet;

use super::view::{Member, majority};
use crate::store::log::LogId;

/// What another member answers before a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It does not answer, for this reason.
    Silent(String),
    /// It is still a member.
    Member(LogEnd),
    /// It has another data directory now, with nothing of this cluster.
    Emptied,
    /// The cluster was already recovered, and the node belongs to the recovered one.
    Recovered,
}

/// What decides whether a member can be elected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The last entry of its log.
    pub last: Option<LogId>,
    /// The voters according to its log, by Raft id: one set, or two during a joint change. Members that have missed a
    /// change disagree about them.
    pub voters: Vec<BTreeSet<u64>>,
}

/// Whether one of the `running` members can be elected. That takes a majority of the voters that it knows, and none
/// of them votes for a shorter log than its own: section 5.4.1 of the Raft paper.
fn is_leader_possible(running: &[(u64, &LogEnd)]) -> bool {
    running.iter().any(|(candidate, own)| {
        let votes = |set: &BTreeSet<u64>| {
            running.iter().filter(|(voter, theirs)| set.contains(voter) && theirs.last <= own.last).count()
        };
        own.voters.iter().any(|set| set.contains(candidate))
            && own.voters.iter().all(|set| votes(set) >= majority(set.len()))
    })
}

/// Why the cluster must not be recovered from the node `own`, whose log ends with `last` and has these `voters`; `None`
/// if nothing that this node can see speaks against it.
pub fn objection(own: u64, last: LogId, voters: &[BTreeSet<u64>], others: &[(Member, Answer)]) -> Option<String> {
    if let Some((member, _)) = others.iter().find(|(_, answer)| *answer == Answer::Recovered) {
        return Some(format!(
            "the cluster was recovered already, and {member} belongs to it: empty this node's data directory, start it, and \
             add it (`seawall cluster add-node`)"
        ));
    }
    let end = LogEnd { last: Some(last), voters: voters.to_vec() };
    let running = others.iter().filter_map(|(member, answer)| match answer {
        Answer::Member(end) => Some((member.raft_id, end)),
        _ => None,
    });
    if is_leader_possible(&running.chain([(own, &end)]).collect::<Vec<_>>()) {
        return Some("there is a majority as soon as this node is started: no recovery is needed".to_owned());
    }
    let ends = others.iter().filter_map(|(member, answer)| match answer {
        // Nothing can be recovered from a witness.
        Answer::Member(LogEnd { last: Some(end), .. }) if !member.witness => Some((member, *end)),
        _ => None,
    });
    let (member, furthest) = ends.max_by_key(|(_, end)| *end)?;
    (furthest > last).then(|| {
        format!(
            "{member} has more: its log ends with entry {} of term {}, this node's with entry {} of term {}. Recover \
             the cluster from that node",
            furthest.index, furthest.term, last.index, last.term
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAST: LogId = LogId { term: 3, node: 1, index: 70 };

    /// What speaks against recovering node 1 of five.
    fn asked(answers: &[(u64, Answer)]) -> Option<String> {
        let member = |raft_id| Member { raft_id, id: raft_id, address: format!("n{raft_id}:1"), witness: raft_id == 5 };
        let others: Vec<(Member, Answer)> = answers.iter().map(|(id, answer)| (member(*id), answer.clone())).collect();
        objection(1, LAST, &[BTreeSet::from([1, 2, 3, 4, 5])], &others)
    }

    fn ends(term: u64, index: u64) -> Answer {
        ends_with_voters(term, index, &[&[1, 2, 3, 4, 5]])
    }

    fn ends_with_voters(term: u64, index: u64, voters: &[&[u64]]) -> Answer {
        let voters = voters.iter().map(|set| set.iter().copied().collect()).collect();
        Answer::Member(LogEnd { last: Some(LogId { term, node: 1, index }), voters })
    }

    #[test]
    fn the_voters_of_the_longest_log_say_whether_a_leader_is_possible() {
        // Node 1 has missed that it lost its vote. Nodes 2 and 5 answer, and 5 is the witness.
        let with = |voters: &[&[u64]]| asked(&[(2, ends(3, 60)), (5, ends_with_voters(3, 99, voters))]);
        assert_eq!(with(&[&[2, 3, 4, 5]]), None);
        assert_eq!(with(&[&[1, 2, 3, 4, 5], &[2, 3, 4, 5]]), None, "a joint change needs both majorities");
        assert_eq!(with(&[&[1, 2]]), None, "the longest log has no vote, and the others are too few");
        assert!(with(&[&[1, 2, 3, 4, 5]]).is_some() && with(&[&[2, 3, 5]]).is_some());
    }

    #[test]
    fn the_node_with_the_longest_log_recovers_a_cluster_without_a_majority() {
        let silent = || Answer::Silent("no answer".to_owned());
        assert_eq!(asked(&[(2, silent()), (3, silent())]), None);
        assert_eq!(asked(&[(2, ends(3, 70)), (3, silent())]), None);
        assert_eq!(asked(&[(2, ends(2, 99)), (3, Answer::Emptied)]), None);
        assert_eq!(asked(&[(5, ends(3, 99))]), None, "a witness keeps no databases");
        let refused = asked(&[(2, ends(3, 71)), (3, silent())]).unwrap();
        assert!(refused.contains("node 2 at n2:1 has more") && refused.contains("entry 71"), "{refused}");
        assert!(asked(&[(2, ends(4, 5))]).is_some());
    }

    #[test]
    fn a_majority_that_lives_is_no_reason_and_neither_is_a_recovered_cluster() {
        let refused = asked(&[(2, ends(3, 70)), (3, ends(1, 1))]).unwrap();
        assert!(refused.contains("there is a majority"), "{refused}");
        let refused = asked(&[(2, ends(3, 70)), (3, Answer::Recovered)]).unwrap();
        assert!(refused.contains("recovered already, and node 3"), "{refused}");
    }
}
