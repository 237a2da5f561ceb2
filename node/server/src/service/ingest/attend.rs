//! Agents that announce themselves to this node. They are told who leads, and answer its roll calls.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use parking_lot::Mutex;
use seawall_host::probe::mutant;
use seawall_host::random;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1;
use seawall_replica::state::Leadership;
use tokio::sync::Notify;
use tonic::Status;

use super::Shared;
use super::report::Report;
use crate::security::Caller;

/// Number of agents for which to remember when their last call ended.
const MAX_GONE: usize = 4096;
/// The shortest time between two roll calls, however often somebody asks for the status.
const ROLL_CALL_PAUSE: Duration = Duration::from_millis(100);
/// How long a roll call waits for answers. Later ones count from the next roll call on.
const ROLL_CALL_TIMEOUT: Duration = Duration::from_millis(500);

/// The agents with an open call on this node, and what they are told.
#[derive(Default)]
pub(crate) struct ConnectedAgents {
    state: Mutex<State>,
    /// Notified when there is something to tell the agents.
    changed: Notify,
    /// Notified when an agent has reported, or left.
    answered: Notify,
}

#[derive(Default)]
struct State {
    /// By agent, and by the call's random number.
    calls: BTreeMap<(u64, u64), Call>,
    /// The last call that ended, by agent.
    gone: BTreeMap<u64, Call>,
    leadership: Option<Leadership>,
    /// When the last roll call began.
    roll_call: Option<Instant>,
    /// Whether the node is stopping.
    is_over: bool,
}

/// An open call and when it began, or one that is over and when it ended.
struct Call {
    at: Instant,
    report: Arc<Report>,
}

/// What agents are told, whenever it changes.
#[derive(Clone, PartialEq)]
struct News {
    leadership: Leadership,
    roll_call: Option<Instant>,
}

/// When an agent was seen.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastSeen {
    /// Since when it has been present, if it is.
    pub(super) since: Option<Instant>,
    /// When its last call ended.
    pub(super) ended: Option<Instant>,
}

/// Keeps an agent marked as present until this is dropped.
struct Attending {
    shared: Arc<Shared>,
    agent_id: u64,
    number: u64,
    began: Instant,
}

/// Marks an agent as present, and returns what it is told until it leaves.
pub(super) fn serve(
    shared: Arc<Shared>,
    caller: Caller,
    request: v1::AttendRequest,
) -> BoxStream<'static, Result<v1::AttendResponse, Status>> {
    let (agent_id, number, began) = (request.agent_id, random::u64(), Instant::now());
    let report = Arc::new(Report::new(v1::AttendRequest { roll_call: None, ..request }, caller, began));
    shared.streams.connected_agents.state.lock().calls.insert((agent_id, number), Call { at: began, report });
    let attending = Attending { shared, agent_id, number, began };
    let responses = stream::unfold((attending, None), |(attending, last)| async move {
        let Shared { streams, replica, .. } = &*attending.shared;
        let news = streams.connected_agents.news_after(last.as_ref()).await?;
        let asked_ns = Instant::now().as_nanos() - attending.began.as_nanos();
        let response = v1::AttendResponse {
            leader_address: news.leadership.leader_address.clone().unwrap_or_default(),
            term: news.leadership.term,
            cluster_time_ms: attending.shared.time_ms(),
            nodes: replica.member_addresses(),
            cluster: replica.cluster_uuid(),
            roll_call: Some(v1::RollCall { call: attending.number, asked_ns }),
        };
        Some((Ok(response), (attending, Some(news))))
    });
    responses.boxed()
}

impl ConnectedAgents {
    /// When the agent with this id was seen. Only calls count whose caller may ship `database`, so that nobody can
    /// stand in for an agent just by knowing its id.
    pub(super) fn last_seen(&self, agent_id: u64, database: &DatabaseName) -> LastSeen {
        let state = self.state.lock();
        let counts = |call: &&Call| call.report.caller.is_for(database) && !call.report.unusable.contains(database);
        let living = state.calls.range((agent_id, 0)..=(agent_id, u64::MAX)).map(|(_, call)| call);
        let since = living.filter(counts).map(|call| call.at).min();
        LastSeen { since, ended: state.gone.get(&agent_id).filter(counts).map(|call| call.at) }
    }

    /// Asks every agent for a report, and waits a moment for the answers.
    pub(crate) async fn call_roll(&self) {
        let wanted = Instant::now();
        let last = self.state.lock().roll_call;
        time::sleep_until(last.map_or(wanted, |last| last + ROLL_CALL_PAUSE)).await;
        {
            let mut state = self.state.lock();
            // Another caller may have begun one meanwhile.
            if state.roll_call == last {
                state.roll_call = Some(Instant::now());
                self.changed.notify_waiters();
            }
        }
        let all_answered = async {
            loop {
                let mut answered = pin!(self.answered.notified());
                answered.as_mut().enable();
                if self.state.lock().calls.values().all(|call| call.report.asked >= wanted) {
                    return;
                }
                answered.await;
            }
        };
        let _ = time::timeout(ROLL_CALL_TIMEOUT, all_answered).await;
    }

    /// Takes in an agent's answer to a roll call.
    ///
    /// # Errors
    /// The agent has no such call on this node.
    pub(super) fn report(&self, request: v1::AttendRequest) -> Result<(), Status> {
        let roll_call = request.roll_call.unwrap_or_default();
        let mut state = self.state.lock();
        let call = state.calls.get_mut(&(request.agent_id, roll_call.call));
        let call =
            call.ok_or_else(|| Status::failed_precondition("this node has not asked this agent for a report"))?;
        let asked = Instant::now().min(call.at + Duration::from_nanos(roll_call.asked_ns));
        if asked >= call.report.asked {
            call.report = Arc::new(Report::new(request, call.report.caller.clone(), asked));
            self.answered.notify_waiters();
        }
        Ok(())
    }

    /// The newest report of each agent, by its id. Different callers may use the same id, and then each has a report.
    pub(crate) fn reports(&self) -> BTreeMap<u64, Vec<Arc<Report>>> {
        let mut reports: BTreeMap<u64, Vec<Arc<Report>>> = BTreeMap::new();
        for ((agent_id, _), Call { report, .. }) in &self.state.lock().calls {
            let known = reports.entry(*agent_id).or_default();
            // An agent that has reconnected may have left a call behind.
            match known.iter_mut().find(|known| known.caller.client() == report.caller.client()) {
                Some(known) if known.asked >= report.asked => {}
                Some(known) => *known = Arc::clone(report),
                None => known.push(Arc::clone(report)),
            }
        }
        reports
    }

    /// Tells all agents who leads, if that has changed.
    pub(super) fn tell(&self, leadership: Leadership) {
        let mut state = self.state.lock();
        let is_news = state.leadership.as_ref() != Some(&leadership);
        if is_news && !(mutant("new-leader-not-told") && state.leadership.is_some()) {
            state.leadership = Some(leadership);
            self.changed.notify_waiters();
        }
    }

    /// Ends all calls, because the node is stopping.
    pub(super) fn end(&self) {
        self.state.lock().is_over = true;
        self.changed.notify_waiters();
    }

    /// Waits until the news is not `last`, and returns it. `None` if the node is stopping.
    async fn news_after(&self, last: Option<&News>) -> Option<News> {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            {
                let state = self.state.lock();
                if state.is_over {
                    return None;
                }
                let news = state.leadership.clone().map(|leadership| News { leadership, roll_call: state.roll_call });
                if news.as_ref() != last {
                    return news;
                }
            }
            changed.await;
        }
    }

    fn remove(&self, agent_id: u64, number: u64) {
        let mut state = self.state.lock();
        let Some(call) = state.calls.remove(&(agent_id, number)) else { return };
        state.gone.insert(agent_id, Call { at: Instant::now(), report: Arc::new(call.report.without_files()) });
        if state.gone.len() > MAX_GONE {
            let oldest = state.gone.iter().min_by_key(|(_, call)| call.at).map(|(agent_id, _)| *agent_id);
            oldest.map(|agent_id| state.gone.remove(&agent_id));
        }
        self.answered.notify_waiters();
    }
}

impl Drop for Attending {
    fn drop(&mut self) {
        self.shared.streams.connected_agents.remove(self.agent_id, self.number);
    }
}
