//! Members that follow the lists in their configurations: which nodes the cluster adds, and which it removes.

use std::collections::{BTreeMap, BTreeSet};

use super::goal::{Goal, NewNode};
use super::view::{Member, Newcomer};

/// The goal that makes a listed node a voter; `None` if it is one already, or does not answer. `member` is the member
/// with this id, and whether it votes.
///
/// # Errors
/// Why the node cannot be added.
pub fn wanted(node: &NewNode, member: Option<(&Member, bool)>, answers: &Newcomer) -> Result<Option<Goal>, String> {
    let Newcomer::Answers { raft_id, fit, .. } = answers else { return Ok(None) };
    match member {
        Some((member, votes)) if member.raft_id == *raft_id => Ok((!votes).then_some(Goal::Promote { id: node.id })),
        // It has lost its data directory, and answers with another one.
        Some(_) => fit.clone().map(|()| Some(Goal::Replace { old: node.id, new: node.clone() })),
        None => fit.clone().map(|()| Some(Goal::Add { node: node.clone(), hydrated: false })),
    }
}

/// The goals that remove the members which are not on the list in force. That is the list that all nodes on it have,
/// and two members at least: a mistake in one file must remove nobody. While a list is being changed on one machine
/// after another, there is none. `lists` are those of the members that answer, by id.
pub fn unwanted(members: &[Member], lists: &BTreeMap<u64, BTreeSet<u64>>) -> Vec<Goal> {
    let is_confirmed = |list: &BTreeSet<u64>| lists.values().filter(|other| *other == list).count() >= 2;
    let agreed = |list: &&BTreeSet<u64>| {
        !list.is_empty() && is_confirmed(list) && list.iter().all(|id| lists.get(id) == Some(*list))
    };
    let in_force: BTreeSet<&BTreeSet<u64>> = lists.values().filter(agreed).collect();
    // Two lists without a common node can both be agreed on, and nobody can tell which one is meant.
    let (Some(list), 1) = (in_force.first(), in_force.len()) else { return Vec::new() };
    let gone = members.iter().filter(|member| !list.contains(&member.id));
    gone.map(|member| Goal::Remove { id: member.id }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64) -> Member {
        Member { raft_id: id * 100, id, address: format!("h{id}:7400"), witness: false }
    }

    fn answers(raft_id: u64, fit: Result<(), String>) -> Newcomer {
        Newcomer::Answers { raft_id, id: 2, witness: false, fit }
    }

    #[test]
    fn a_listed_machine_comes_to_vote() {
        let node = NewNode { id: 2, address: "h2:7400".to_owned() };
        let add = Goal::Add { node: node.clone(), hydrated: false };
        assert_eq!(wanted(&node, None, &Newcomer::Silent("refused".to_owned())), Ok(None));
        assert_eq!(wanted(&node, None, &answers(200, Ok(()))), Ok(Some(add)));
        assert_eq!(wanted(&node, Some((&member(2), false)), &answers(200, Ok(()))), Ok(Some(Goal::Promote { id: 2 })));
        assert_eq!(wanted(&node, Some((&member(2), true)), &answers(200, Ok(()))), Ok(None));
    }

    #[test]
    fn one_that_lost_its_disk_takes_its_own_place_and_another_clusters_is_refused() {
        let node = NewNode { id: 2, address: "h2:7400".to_owned() };
        let replace = Goal::Replace { old: 2, new: node.clone() };
        assert_eq!(wanted(&node, Some((&member(2), true)), &answers(201, Ok(()))), Ok(Some(replace)));
        let other = answers(201, Err("another cluster's".to_owned()));
        assert_eq!(wanted(&node, Some((&member(2), true)), &other), Err("another cluster's".to_owned()));
        assert!(wanted(&node, None, &other).is_err());
    }

    #[test]
    fn members_missing_from_the_current_list_are_removed() {
        let members: Vec<Member> = (1..=3).map(member).collect();
        let goes = |lists: &[(u64, &[u64])]| {
            let lists = lists.iter().map(|(id, list)| (*id, list.iter().copied().collect())).collect();
            let ids = unwanted(&members, &lists).into_iter().map(|goal| match goal {
                Goal::Remove { id } => id,
                other => panic!("{other}"),
            });
            ids.collect::<Vec<_>>()
        };
        let all: &[u64] = &[1, 2, 3];
        assert!(goes(&[(1, all), (2, all), (3, all)]).is_empty());
        // Changed on one machine after another: it is not in force until both that stay have it.
        assert!(goes(&[(1, &[1, 2]), (2, all), (3, all)]).is_empty());
        assert_eq!(goes(&[(1, &[1, 2]), (2, &[1, 2]), (3, all)]), [3]);
        assert_eq!(goes(&[(1, &[1, 2]), (2, &[1, 2])]), [3]);
        // One of those that stay does not answer.
        assert!(goes(&[(1, &[1, 2]), (3, all)]).is_empty());
        // One file alone removes nobody.
        assert!(goes(&[(1, &[1]), (2, all), (3, all)]).is_empty());
        assert!(goes(&[(1, &[1])]).is_empty());
        assert_eq!(goes(&[(1, &[1]), (2, &[1]), (3, all)]), [2, 3]);
        assert!(goes(&[(1, &[1, 2]), (2, &[1, 2]), (3, &[3, 4]), (4, &[3, 4])]).is_empty());
        assert!(goes(&[(1, &[]), (2, &[]), (3, &[])]).is_empty());
    }
}
