//! Tasks next to Raft: they publish its state, write the position log, and purge the log.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{RaftMetrics, ServerState};
use seawall_host::{process, time};

use super::Raft;
use super::backlog::Backlog;
use super::live_state::{LiveState, RaftStatus};
use super::payloads::Payloads;
use super::position_pruner::PositionPruner;
use super::space::DiskSpace;
use super::transfers::Transfers;
use super::types::TypeConfig;
use crate::store::kv::KvError;
use crate::store::position_log::PositionLogError;

/// How long the stored position log may lag.
const WRITE_EVERY: Duration = Duration::from_millis(500);
/// A store that fails this often in a row although the disk has space will not recover by itself.
const MAX_FAILURES: u32 = 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long after a failed snapshot the next attempt starts.
const SNAPSHOT_RETRY_DELAY: Duration = Duration::from_secs(10);
/// A snapshot is due after this many entries, however small they are: until they are purged, each takes some hundred
/// bytes of memory, and is applied again at a start.
const SNAPSHOT_ENTRIES: u64 = 100_000;
/// A node that lacks no more entries than this counts as caught up.
const ON_ITS_WAY: u64 = 1000;
/// A leader that no majority has answered for this long may be cut off. By then another node may lead: an election
/// takes less time.
const CUT_OFF: Duration = Duration::from_secs(3);
const LAST_WORD: Duration = Duration::from_millis(100);

/// Keeps the leader in the live state up to date. A leader that is cut off from the majority does not count. If Raft
/// fails, because of a disk error for example, the process ends: its answers can no longer be trusted.
pub(super) async fn watch_raft_status(raft: Raft, live: Arc<LiveState>) {
    // The other metrics change with every entry.
    let mut metrics = raft.server_metrics();
    let mut is_news = true;
    loop {
        // The borrow must end with this line: a borrow that is held blocks Raft.
        let now = metrics.borrow_watched().clone();
        // Ticks only cause heartbeats, which a cluster of one does not need.
        let is_alone = now.membership_config.nodes().count() == 1;
        raft.runtime_config().tick(!is_alone);
        let leads = now.state == ServerState::Leader;
        let leader = now.current_leader.filter(|_| !leads || !is_cut_off(&raft));
        live.set_raft_status(RaftStatus { term: now.vote.leader_id().term, leader, role: now.state });
        if is_news {
            // This includes members that are not committed yet.
            live.status_changes.notify();
        }
        let changed = metrics.changed();
        let changed = if leads && !is_alone {
            time::timeout_at(time::next_tick(CHECK_INTERVAL), changed).await
        } else {
            Ok(changed.await)
        };
        is_news = changed.is_ok();
        if matches!(changed, Ok(Err(_))) {
            break;
        }
    }
    // Raft reports why it stops, unless it panicked. A node without Raft only looks alive.
    let last = raft.metrics().borrow_watched().running_state.clone();
    let reason = match last {
        Ok(()) => "consensus ended without an error: it must have panicked".to_owned(),
        Err(Fatal::Stopped) => return,
        Err(fatal) => format!("consensus stopped: {fatal}"),
    };
    // If the whole runtime shuts down, Raft may see some of its tasks vanish. This one ends here then.
    time::sleep(LAST_WORD).await;
    process::halt(&reason);
}

/// Whether a leader has had no answer from a majority for [`CUT_OFF`].
fn is_cut_off(raft: &Raft) -> bool {
    let now = raft.metrics().borrow_watched().clone();
    let is_alone = now.membership_config.voter_ids().count() == 1;
    now.last_quorum_acked.is_some_and(|at| !is_alone && openraft::Instant::elapsed(&*at) >= CUT_OFF)
}

/// Stores the records of the position log once their entries are committed and synced on this node. While the disk is
/// full they stay in memory: the store does not recover from a full disk, and the log file has all entries.
pub(super) async fn write_positions(live: Arc<LiveState>, space: Arc<DiskSpace>) {
    let mut failures = 0;
    let mut position_pruner = PositionPruner::default();
    let mut done = None;
    loop {
        time::sleep_until(time::next_tick(WRITE_EVERY)).await;
        let due = (live.durable_applied(), live.log.first_held());
        if done == Some(due) || !space.has_space_for_copies_now().await {
            continue;
        }
        let written = match live.positions.write_up_to(due.0).await {
            Ok(()) => position_pruner.prune_all(&live).await,
            failed => failed,
        };
        match written {
            Ok(()) => {
                failures = 0;
                done = position_pruner.is_done().then_some(due);
            }
            Err(error @ PositionLogError::Kv(KvError::Damaged { .. })) => {
                process::halt(&format!("{error}; a restart rebuilds it"));
            }
            Err(error) => {
                failures += 1;
                if failures >= MAX_FAILURES {
                    process::halt(&format!("{error}, although the disk has space; a restart rebuilds it"));
                }
                tracing::warn!(%error, "cannot write the position log; retrying");
            }
        }
    }
}

/// How many entries to keep before a snapshot: `most`, or fewer if these have more than `limit` bytes.
fn entries_within(most: u64, limit: u64, bytes: impl Fn(u64) -> u64) -> u64 {
    let mut entries = most;
    while entries > 0 && bytes(entries) > limit {
        entries /= 2;
    }
    entries
}

/// When to take a snapshot, and how much of the log to keep before it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shortening {
    /// How many bytes of log to apply before the next snapshot.
    pub(super) snapshot_bytes: u64,
    /// How many entries to keep for peers that lag a little.
    pub(super) keep_entries: u64,
}

/// Takes a snapshot when enough log has accumulated, and purges the log before it. A witness, which has a `backlog`, purges
/// only what every member that keeps databases has on disk.
pub(super) async fn shorten_log(
    raft: Raft,
    live: Arc<LiveState>,
    payloads: Payloads,
    space: Arc<DiskSpace>,
    transfers: Arc<Transfers>,
    (shortening, backlog): (Shortening, Option<Arc<Backlog>>),
) {
    let Shortening { snapshot_bytes, keep_entries: keep } = shortening;
    let metrics = raft.metrics();
    let mut retry_at = time::Instant::now();
    let mut tried_at = None;
    loop {
        time::sleep_until(time::next_tick(CHECK_INTERVAL.min(Duration::from_millis(snapshot_bytes.max(100))))).await;
        let now = metrics.borrow_watched().clone();
        let (snapshot, purged) = (now.snapshot.map_or(0, |id| id.index), now.purged.map_or(0, |id| id.index));
        let kept_bytes = |entries| {
            let log = &live.log;
            log.bytes_from(snapshot.saturating_sub(entries)).saturating_sub(log.bytes_from(snapshot))
        };
        let target = snapshot.saturating_sub(entries_within(keep, snapshot_bytes, kept_bytes));
        let durable_on_all = |backlog: &Arc<Backlog>| backlog.durable_on_all(&live, space.own().destination_limit);
        let target = backlog.as_ref().map_or(target, |backlog| target.min(durable_on_all(backlog)));
        let is_long = || {
            now.last_applied.map_or(0, |id| id.index).saturating_sub(snapshot) >= SNAPSHOT_ENTRIES
                || live.lock().bytes_since_snapshot >= snapshot_bytes
                || live.ended_bytes() >= snapshot_bytes
        };
        let asked = if target > purged {
            if let Some(lowest) = live.log.pins().first().filter(|_| live.lock().released)
                && let Err(error) = payloads.remove_below(lowest.from_index.min(target)).await
            {
                tracing::warn!(%error, "cannot delete old payload files; will retry");
            }
            raft.trigger().purge_log(target).await
        } else if (tried_at != Some(snapshot) || time::Instant::now() >= retry_at)
            && (transfers.take_request() || is_long() && !(space.own().has_plenty() && is_waited_for(&transfers, &now)))
        {
            // Do not ask again each time while a snapshot takes long or fails.
            (tried_at, retry_at) = (Some(snapshot), time::Instant::now() + SNAPSHOT_RETRY_DELAY);
            raft.trigger().snapshot().await
        } else {
            Ok(())
        };
        if asked.is_err() {
            return;
        }
    }
}

/// Whether a node that received the newest snapshot still needs the log after it.
fn is_waited_for(transfers: &Transfers, now: &RaftMetrics<TypeConfig>) -> bool {
    let replicated = now.replication.as_ref();
    let matched = |id: u64| replicated.and_then(|nodes| nodes.get(&id)?.as_ref()).map_or(0, |log_id| log_id.index);
    // Entries that are always in flight do not count as lag.
    let goal = now.last_applied.as_ref().map_or(0, |id| id.index).saturating_sub(ON_ITS_WAY);
    transfers.is_any_catching_up(goal, matched, time::Instant::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_stay_for_late_peers_as_far_as_their_bytes_allow() {
        assert_eq!(entries_within(1000, 500, |entries| entries / 10), 1000);
        assert_eq!(entries_within(1000, 500, |entries| entries), 500);
        assert_eq!(entries_within(1000, 500, |entries| entries * 100), 3);
        assert_eq!(entries_within(1000, 500, |entries| entries * 1000), 0);
        assert_eq!(entries_within(0, 500, |_| u64::MAX), 0);
    }
}
