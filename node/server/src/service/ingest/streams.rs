//! The open append streams of this node, and what they say about the agents.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use seawall_host::time::Instant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Epoch;
use seawall_proto::v1;
use seawall_replica::state::Leadership;
use tokio::sync::{Notify, OwnedMutexGuard};

use super::attend::ConnectedAgents;
use super::attendance::{Sightings, judge};
use super::claim::Holder;

/// The longest WAL that SQLite could write, roughly: 2³² frames of 64 KiB.
const MAX_WAL_BYTES: u64 = 1 << 48;

/// The append streams of a node, with a lane for each database that was ever streamed to it.
#[derive(Default)]
pub struct Streams {
    pub(crate) connected_agents: ConnectedAgents,
    slots: Mutex<BTreeMap<DatabaseName, StreamSlot>>,
    tenure: Mutex<Option<Tenure>>,
}

/// Since when this node leads, or does not.
struct Tenure {
    term: u64,
    is_leader: bool,
    since: Instant,
}

#[derive(Default)]
struct StreamSlot {
    live: Option<Live>,
    /// Whose turn it is to propose: a new stream waits for the proposals of the one before.
    turn: Arc<tokio::sync::Mutex<()>>,
    granted: Option<Instant>,
    /// When the last stream ended.
    ended: Option<Instant>,
    /// Why the last attempt to append was refused; empty if it was admitted.
    refused: String,
}

struct Live {
    holder: Holder,
    since: Instant,
    /// The agent's last report.
    report: v1::AgentReport,
    /// The number of the stream.
    id: u64,
    signal: Arc<Signal>,
}

/// Tells a stream that something changed.
#[derive(Default)]
pub(super) struct Signal {
    displaced: AtomicBool,
    notify: Notify,
}

/// An open stream. Dropping this records that it ended.
pub(super) struct Registration {
    streams: Arc<Streams>,
    database: DatabaseName,
    signal: Arc<Signal>,
    pub(super) turn: Arc<tokio::sync::Mutex<()>>,
}

impl Streams {
    /// Records who leads. Returns how long that has been so.
    pub(super) fn observe(&self, leadership: &Leadership) -> Duration {
        let Leadership { term, is_leader, .. } = *leadership;
        let mut tenure = self.tenure.lock();
        match &*tenure {
            Some(known) if (known.term, known.is_leader) == (term, is_leader) => known.since.elapsed(),
            _ => {
                *tenure = Some(Tenure { term, is_leader, since: Instant::now() });
                self.wake_all();
                Duration::ZERO
            }
        }
    }

    /// Ends the calls of all agents, because the node is stopping.
    pub(crate) fn end(&self) {
        self.connected_agents.end();
    }

    /// The status of a database's agent, which claimed it as `agent_id` (0 if it stopped cleanly). `None` unless this
    /// node leads, because only the leader knows.
    pub(crate) fn agent(&self, database: &DatabaseName, agent_id: u64) -> Option<v1::AgentStatus> {
        let leading_for = self.tenure.lock().as_ref().filter(|tenure| tenure.is_leader)?.since.elapsed();
        let slots = self.slots.lock();
        let slot = slots.get(database);
        let live = slot.and_then(|slot| slot.live.as_ref());
        let last_seen = self.connected_agents.last_seen(agent_id, database);
        let (attendance, since) = judge(&Sightings {
            there_for: live.map(|live| live.since).into_iter().chain(last_seen.since).min().map(Instant::elapsed),
            ended_ago: slot.and_then(|slot| slot.ended).max(last_seen.ended).map(Instant::elapsed),
            granted_ago: slot.and_then(|slot| slot.granted).map(Instant::elapsed),
            is_released: agent_id == 0,
            leading_for,
        });
        let report = live.map(|live| live.report).unwrap_or_default();
        Some(v1::AgentStatus {
            state: attendance.as_str().to_owned(),
            seconds: u32::try_from(since.as_secs()).unwrap_or(u32::MAX),
            wal_bytes: report.wal_bytes,
            behind_seconds: report.behind_seconds,
            gathering: report.gathering,
            refused: slot.map(|slot| slot.refused.clone()).unwrap_or_default(),
            ..v1::AgentStatus::default()
        })
    }

    /// The agent with an open stream, and when a claim was granted whose stream has not been seen yet.
    pub(super) fn holder(&self, database: &DatabaseName) -> (Option<Holder>, Option<Instant>) {
        let slots = self.slots.lock();
        let slot = slots.get(database);
        (slot.and_then(|slot| slot.live.as_ref()).map(|live| live.holder.clone()), slot.and_then(|slot| slot.granted))
    }

    /// The number of the open stream.
    pub(super) fn live(&self, database: &DatabaseName) -> Option<u64> {
        Some(self.slots.lock().get(database)?.live.as_ref()?.id)
    }

    /// Records that a claim was granted, and ends the stream of an older epoch.
    pub(super) fn granted(&self, database: &DatabaseName, epoch: Epoch) {
        let mut slots = self.slots.lock();
        let slot = slots.entry(database.clone()).or_default();
        slot.granted = Some(Instant::now());
        if slot.live.as_ref().is_some_and(|live| live.holder.epoch < epoch)
            && let Some(live) = slot.live.take()
        {
            live.signal.displace();
        }
    }

    /// Ends the open stream, and waits for the outcome of its proposals. Its agent opens another stream, which proposes
    /// nothing until the result is dropped.
    pub(super) async fn interrupt(&self, database: &DatabaseName) -> OwnedMutexGuard<()> {
        let turn = {
            let mut slots = self.slots.lock();
            let slot = slots.entry(database.clone()).or_default();
            if let Some(live) = &slot.live {
                live.signal.displace();
            }
            Arc::clone(&slot.turn)
        };
        turn.lock_owned().await
    }

    /// Registers stream `id`, and ends one of the same or an older epoch. `None` if one of a newer epoch is open.
    pub(super) fn register(self: &Arc<Self>, database: &DatabaseName, holder: Holder, id: u64) -> Option<Registration> {
        let mut slots = self.slots.lock();
        let slot = slots.entry(database.clone()).or_default();
        if slot.live.as_ref().is_some_and(|live| live.holder.epoch > holder.epoch) {
            return None;
        }
        let signal = Arc::new(Signal::default());
        let (since, report) = (Instant::now(), v1::AgentReport::default());
        if let Some(before) = slot.live.replace(Live { holder, since, report, id, signal: Arc::clone(&signal) }) {
            before.signal.displace();
        }
        slot.granted = None;
        let turn = Arc::clone(&slot.turn);
        Some(Registration { streams: Arc::clone(self), database: database.clone(), signal, turn })
    }

    /// Makes every stream check whether it may continue.
    pub(super) fn wake_all(&self) {
        for slot in self.slots.lock().values() {
            if let Some(live) = &slot.live {
                live.signal.notify.notify_one();
            }
        }
    }
}

impl Signal {
    fn displace(&self) {
        self.displaced.store(true, Ordering::SeqCst);
        self.notify.notify_one();
    }
}

impl Registration {
    /// Whether another stream or claim has replaced this one.
    pub(super) fn is_displaced(&self) -> bool {
        self.signal.displaced.load(Ordering::SeqCst)
    }

    /// Records the agent's report.
    pub(super) fn report(&self, report: &v1::AgentReport) {
        let report = v1::AgentReport { wal_bytes: report.wal_bytes.min(MAX_WAL_BYTES), ..*report };
        self.with_slot(|slot| slot.live.iter_mut().for_each(|live| live.report = report));
    }

    /// Records why an append was refused; empty if it was admitted.
    pub(super) fn refused(&self, cause: String) {
        self.with_slot(|slot| slot.refused = cause);
    }

    /// Completes when something changed since the last time.
    pub(super) async fn changed(&self) {
        self.signal.notify.notified().await;
    }

    /// Changes the lane, if this is still its open stream.
    fn with_slot(&self, change: impl FnOnce(&mut StreamSlot)) {
        if let Some(slot) = self.streams.slots.lock().get_mut(&self.database)
            && slot.live.as_ref().is_some_and(|live| Arc::ptr_eq(&live.signal, &self.signal))
        {
            change(slot);
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.with_slot(|slot| (slot.live, slot.ended) = (None, Some(Instant::now())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(agent_id: u64, epoch: u64) -> Holder {
        Holder { agent_id, label: String::new(), epoch: Epoch(epoch) }
    }

    #[test]
    fn a_newer_stream_displaces_the_one_before_and_an_older_one_is_refused() {
        seawall_host::real::install();
        let streams = Arc::new(Streams::default());
        let database: DatabaseName = "app".parse().unwrap();
        let first = streams.register(&database, holder(1, 1), 1).unwrap();
        let second = streams.register(&database, holder(2, 2), 2).unwrap();
        assert!(first.is_displaced() && !second.is_displaced());
        drop(first);
        assert_eq!(streams.holder(&database).0, Some(holder(2, 2)));
        assert!(streams.register(&database, holder(1, 1), 1).is_none());
        drop(second);
        assert_eq!(streams.holder(&database).0, None);
    }

    #[test]
    fn a_granted_claim_ends_the_stream_of_an_older_epoch() {
        seawall_host::real::install();
        let streams = Arc::new(Streams::default());
        let database: DatabaseName = "app".parse().unwrap();
        let stream = streams.register(&database, holder(1, 1), 1).unwrap();
        streams.granted(&database, Epoch(2));
        assert!(stream.is_displaced());
        let (live, granted) = streams.holder(&database);
        assert!(live.is_none() && granted.is_some());
        let _stream = streams.register(&database, holder(2, 2), 2).unwrap();
        assert!(streams.holder(&database).1.is_none());
    }
}
