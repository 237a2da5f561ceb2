//! Whether a node is part of a working cluster.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall_host::task::{OwnedTask, spawn_owned};
use seawall_host::time::{self, Instant};
use seawall_replica::consensus::{ProposeError, Replica};

use crate::http::Readiness;

/// How often to ask the cluster.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a majority may take to answer, and then this node to catch up.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an answer counts, so that an election does not take a node out of service.
const FRESH: Duration = Duration::from_secs(5);

/// A node is ready while a majority answers its leader, and the node itself keeps up. Its own state does not show that:
/// an isolated node still believes in its last leader. So it asks the cluster all the time, and always has a recent
/// answer.
pub(crate) struct ReplicaReadiness {
    replica: Replica,
    seen: Arc<Mutex<Seen>>,
    _asking: OwnedTask,
}

#[derive(Default)]
struct Seen {
    /// When the cluster last answered.
    answered: Option<Instant>,
    /// Why it has not answered since.
    problem: String,
}

impl ReplicaReadiness {
    pub(crate) fn new(replica: Replica) -> Self {
        let seen = Arc::default();
        let asking = spawn_owned(ask(replica.clone(), Arc::clone(&seen)));
        Self { replica, seen, _asking: asking }
    }
}

impl Readiness for ReplicaReadiness {
    fn ready(&self) -> Result<(), String> {
        self.replica.cluster().problem.map_or(Ok(()), Err)?;
        self.seen.lock().judge(Instant::now())
    }
}

impl Seen {
    /// Records the answer that came at `now`. Returns whether the node is ready.
    fn hear(&mut self, answer: Result<(), String>, now: Instant) -> Result<(), String> {
        match answer {
            Ok(()) => self.answered = Some(now),
            Err(problem) => self.problem = problem,
        }
        self.judge(now)
    }

    fn judge(&self, now: Instant) -> Result<(), String> {
        match self.answered {
            Some(at) if now - at < FRESH => Ok(()),
            _ if self.problem.is_empty() => Err("the cluster has not answered yet".to_owned()),
            _ => Err(self.problem.clone()),
        }
    }
}

async fn ask(replica: Replica, seen: Arc<Mutex<Seen>>) {
    loop {
        let answer = answer(&replica).await;
        let is_ready = seen.lock().hear(answer, Instant::now()).is_ok();
        metrics::gauge!("seawall_ready").set(f64::from(u8::from(is_ready)));
        time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether a node is ready now, for callers that ask seldom. An error says why it is not.
pub(crate) async fn ask_once(replica: &Replica) -> Result<(), String> {
    replica.cluster().problem.map_or(Ok(()), Err)?;
    answer(replica).await
}

async fn answer(replica: &Replica) -> Result<(), String> {
    let index = replica.read_index(RESPONSE_TIMEOUT).await.map_err(|error| match error {
        ProposeError::NotLeader { .. } => "no leader is known".to_owned(),
        ProposeError::Unknown(cause) => format!("no majority answers: {cause}"),
    })?;
    match replica.wait_applied(index, RESPONSE_TIMEOUT).await {
        true => Ok(()),
        false => Err("this node has not caught up with the log yet".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_counts_for_some_seconds() {
        let at = |seconds: u64| Instant::from_nanos(seconds * 1_000_000_000);
        let mut seen = Seen::default();
        assert_eq!(seen.judge(at(100)), Err("the cluster has not answered yet".to_owned()));
        let leaderless = || Err("no leader is known".to_owned());
        assert_eq!(seen.hear(leaderless(), at(100)), leaderless());
        assert_eq!(seen.hear(Ok(()), at(101)), Ok(()));
        assert_eq!(seen.hear(leaderless(), at(105)), Ok(()));
        assert_eq!(seen.judge(at(106)), leaderless());
    }
}
