//! What a witness does that other members do not, and what a leader does for its sake. `backlog.rs` says how much of the
//! log it keeps, `elections.rs` when it stands for election.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, Precondition, ServerState};
use seawall_host::probe::sometimes;
use seawall_host::{disk, time};

use super::backlog::Backlog;
use super::live_state::LiveState;
use super::space::DiskSpace;
use super::start::StartError;
use super::{Raft, leader_transfer};
use crate::membership::majority;

/// Where it is noted that a data directory is a witness's.
const ROLE_FILE: &str = "witness";
/// How often a witness that leads looks whether another member can.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(50);
/// How often a leader looks whether a witness waits for somebody.
const DEMOTE_INTERVAL: Duration = Duration::from_secs(5);

/// Whether a data directory is a witness's.
pub(super) async fn is_witness(data_dir: &Path) -> io::Result<bool> {
    disk::exists(&data_dir.join(ROLE_FILE)).await
}

/// Refuses a data directory that was in use in the other role: others count on the databases in it, or it has none to
/// begin with.
pub(super) async fn check_role(data_dir: &Path, witness: bool, is_new: bool) -> Result<(), StartError> {
    let was_witness = is_witness(data_dir).await?;
    if was_witness == witness {
        return Ok(());
    }
    if !is_new {
        let was = if was_witness { "was" } else { "was not" };
        return Err(StartError::OtherRole { directory: data_dir.to_owned(), was });
    }
    let note = data_dir.join(ROLE_FILE);
    if witness {
        disk::replace_file(&note, Bytes::from_static(b"votes and keeps the log, but no databases\n")).await?;
    } else {
        disk::remove_file(&note).await?;
    }
    Ok(())
}

/// Has this witness lead no longer than it takes to give another member what only the witness has.
pub(super) async fn transfer_leadership(raft: Raft, live: Arc<LiveState>, own: u64) {
    // Others change with every entry.
    let mut raft_status = raft.server_metrics();
    loop {
        let leads = raft_status.borrow_watched().state == ServerState::Leader;
        if !leads {
            if raft_status.changed().await.is_err() {
                return;
            }
            continue;
        }
        match leader_transfer::up_to_date_successor(&raft, own) {
            Some(successor) if leader_transfer::to(&raft, &live, own, successor).await => {
                sometimes("leadership handed over by a witness");
                tracing::debug!("led until another node had the whole log");
            }
            _ => time::sleep(TRANSFER_INTERVAL).await,
        }
    }
}

/// A member for which a witness keeps too much of the log, as the leader sees it.
#[derive(Clone, Copy)]
struct Late {
    member: u64,
    /// The last entry that it has.
    matched: u64,
    /// The last entry of the leader.
    last: u64,
}

impl Late {
    /// Whether it has come no closer to the leader than it was `before`. It may answer nevertheless: its disk is full,
    /// its link is too slow, or it copies databases, which can take longer than the witness has room for.
    fn does_not_catch_up_since(self, before: Self) -> bool {
        let lacks = |late: Self| late.last.saturating_sub(late.matched);
        self.member == before.member && self.matched < before.last && lacks(self) >= lacks(before)
    }
}

/// While this node leads, takes the vote of a member that does not catch up, if a witness keeps too much of the log for
/// it. When it can, that member copies the databases from the others, like a new one.
pub(super) async fn demote_absent_voters(
    raft: Raft,
    live: Arc<LiveState>,
    space: Arc<DiskSpace>,
    backlog: Arc<Backlog>,
) {
    let mut before = None;
    loop {
        time::sleep_until(time::next_tick(DEMOTE_INTERVAL)).await;
        let Some(member) = backlog.overdue() else { continue };
        let now = raft.metrics().borrow_watched().clone();
        let matched = now.replication.as_ref().and_then(|nodes| nodes.get(&member)?.as_ref());
        let late = Late { member, matched: matched.map_or(0, |id| id.index), last: now.last_log_index.unwrap_or(0) };
        let is_stuck = before.replace(late).is_some_and(|before| late.does_not_catch_up_since(before));
        let membership = now.membership_config;
        let others = space.known().others;
        // Those that remain must be able to agree without it.
        let answering = others.iter().filter(|(id, report)| **id != member && report.is_some()).count();
        let is_majority = others.contains_key(&member) && 1 + answering >= majority(others.len());
        let is_agreed_on = live.lock().membership.log_id() == membership.log_id();
        let is_changing = !is_agreed_on || membership.membership().get_joint_config().len() > 1;
        if now.state != ServerState::Leader || !is_stuck || !is_majority || is_changing {
            continue;
        }
        let lagging = membership.get_node(&member).cloned().unwrap_or_default();
        let name = lagging.name().short();
        let then = if lagging.name().is_machine() {
            "then it gets its vote back".to_owned()
        } else {
            format!("then give it its vote (`seawall cluster promote {}`)", lagging.configured_id)
        };
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *membership.log_id() };
        let without = ChangeMembers::RemoveVoters(BTreeSet::from([member]));
        match raft.change_membership_if(without, true, [unchanged]).await {
            Ok(_) => tracing::warn!(
                "{name} lacks more than the witness can keep for it, and has no vote any more. It copies the databases \
                 from the others when it can; {then}"
            ),
            Err(error) => {
                tracing::warn!(%error, "cannot take the vote of {name} yet, which lacks too much of the log")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_comes_no_closer_does_not_catch_up() {
        let late = |member, matched, last| Late { member, matched, last };
        let before = late(2, 50, 90);
        assert!(late(2, 50, 95).does_not_catch_up_since(before) && late(2, 50, 90).does_not_catch_up_since(before));
        assert!(late(2, 60, 100).does_not_catch_up_since(before), "as much is written as it gets");
        assert!(!late(2, 60, 95).does_not_catch_up_since(before), "it catches up");
        assert!(!late(3, 50, 95).does_not_catch_up_since(before), "another one");
        assert!(!late(2, 90, 99).does_not_catch_up_since(late(2, 90, 90)), "it only lacks the newest");
    }

    #[tokio::test]
    async fn a_data_directory_keeps_its_role() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let keep = async |witness, is_new| check_role(directory.path(), witness, is_new).await.is_ok();
        assert!(keep(false, true).await && keep(false, false).await && !keep(true, false).await);
        assert!(keep(true, true).await && keep(true, false).await && !keep(false, false).await);
        assert!(keep(false, true).await && keep(false, false).await);
    }
}
