//! The promises about membership changes.
//!
//! Source: docs/nodes/operations.md, "Changing the cluster", and ADR 13. No change starts, forced or not, if the voters that
//! answer would then be no majority. A node becomes a voter only if it could lead at once without a gap at any
//! destination. A command may be killed at any time, and the change finishes once the command is run again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use seawall_proto::position::Txid;

/// The first promise.
pub const MAJORITY: &str = "no membership change leaves the cluster without a live majority";
/// The second promise.
pub const COULD_LEAD: &str = "a new voter could lead without a gap";
/// The third promise.
pub const ENDS: &str = "every membership change finishes once all faults have ended";
/// The result of a finished change.
pub const AS_ASKED: &str = "the members are those that were requested";

/// How long before the start of a change the leader may have checked which nodes are alive. The check takes some
/// seconds, and the leader may be paused after it.
const LOOKED_BEFORE: Duration = Duration::from_secs(20);

/// Checks that `living` is a majority of `voters`.
///
/// # Errors
/// If it is not.
pub fn check_majority(voters: usize, living: usize) -> Result<(), String> {
    match living > voters / 2 {
        true => Ok(()),
        false => Err(format!("only {living} of the {voters} remaining voters are alive")),
    }
}

/// Checks each set of voters of a change that has just started. `lived` has the time when each node was last seen
/// running.
///
/// # Errors
/// If one of the sets has no live majority.
pub fn check_begun(voters: &[BTreeSet<u64>], lived: &BTreeMap<u64, Duration>, now: Duration) -> Result<(), String> {
    let lives = |id: &&u64| lived.get(id).is_some_and(|at| *at + LOOKED_BEFORE >= now);
    voters.iter().try_for_each(|set| check_majority(set.len(), set.iter().filter(lives).count()))
}

/// What a node has of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holding {
    /// The position of its image.
    pub image: Txid,
    /// The log contains everything after this txid.
    pub held_after: Txid,
}

/// Checks that a new voter can rebuild a database whose newest state is `head`, and can continue at destinations that
/// are at `watermarks` and not detached. `others` are the txids after which the logs of the other voters are complete.
///
/// # Errors
/// Describes what the node lacks.
pub fn check_could_lead(head: Txid, held: Option<Holding>, watermarks: &[Txid], others: &[Txid]) -> Result<(), String> {
    let Some(Holding { image, held_after }) = held else { return Err("it does not know the database".to_owned()) };
    if image < held_after {
        return Err(format!("its image is at {image}, but its log begins after {held_after}"));
    }
    // No leader could provide what no node has any more.
    let had = others.iter().copied().max().unwrap_or(held_after);
    match watermarks.iter().find(|watermark| held_after > had.max(**watermark) && head > **watermark) {
        Some(watermark) => Err(format!("a destination is at {watermark}, but its log begins after {held_after}")),
        None => Ok(()),
    }
}

/// Compares the members (by configured id, and whether they vote) with the requested voters.
///
/// # Errors
/// If they differ.
pub fn check_members(members: &BTreeMap<u64, bool>, asked: &BTreeSet<u64>) -> Result<(), String> {
    let voters = members.iter().filter(|(_, votes)| **votes).map(|(id, _)| *id).collect::<BTreeSet<u64>>();
    match voters == *asked && members.len() == voters.len() {
        true => Ok(()),
        false => {
            Err(format!("the members (and whether they vote) are {members:?}, but the requested voters are {asked:?}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u64]) -> BTreeSet<u64> {
        ids.iter().copied().collect()
    }

    #[test]
    fn each_set_of_voters_needs_a_living_majority() {
        let second = Duration::from_secs;
        let lived = BTreeMap::from([(1, second(100)), (2, second(95)), (3, second(10)), (4, second(100))]);
        let check =
            |sets: &[&[u64]]| check_begun(&sets.iter().map(|set| ids(set)).collect::<Vec<_>>(), &lived, second(100));
        check(&[&[1, 2, 3]]).unwrap();
        check(&[&[1, 2, 3], &[1, 2, 4]]).unwrap();
        assert!(check(&[&[1, 2, 3], &[1, 3]]).unwrap_err().contains("1 of the 2"));
        assert!(check(&[&[1, 5, 6], &[1, 2]]).is_err());
    }

    #[test]
    fn every_voter_can_rebuild_every_database() {
        let check = |image, held_after| {
            let held = Holding { image: Txid(image), held_after: Txid(held_after) };
            check_could_lead(Txid(100), Some(held), &[Txid(100)], &[Txid(60)])
        };
        check(60, 60).unwrap();
        check(0, 0).unwrap();
        assert!(check(59, 60).is_err());
        assert!(check_could_lead(Txid(100), None, &[], &[]).is_err());
    }

    #[test]
    fn every_voter_has_the_log_that_destinations_need_if_any_node_has() {
        let check = |watermark, other| {
            let held = Holding { image: Txid(80), held_after: Txid(60) };
            check_could_lead(Txid(100), Some(held), &[Txid(100), Txid(watermark)], &[Txid(other)])
        };
        check(60, 0).unwrap();
        assert!(check(59, 0).unwrap_err().contains("is at 59"));
        check(59, 60).unwrap();
    }

    #[test]
    fn members_are_the_voters_asked_for_and_nobody_else() {
        let check = |members: &[(u64, bool)]| check_members(&members.iter().copied().collect(), &ids(&[1, 2]));
        check(&[(1, true), (2, true)]).unwrap();
        assert!(check(&[(1, true)]).is_err());
        assert!(check(&[(1, true), (2, false)]).is_err());
        assert!(check(&[(1, true), (2, true), (3, false)]).is_err());
    }
}
