//! Keeps the application from starting while an agent on another machine is connected and has its databases.

use std::time::Duration;

use seawall_host::time::{self, Instant};
use seawall_proto::v1::{DatabaseStatus, GetStatusResponse};
use seawall_server::node::Node;

use super::StartError;
use super::waiting::NOT_YET;
use crate::config::AgentConfig;

/// How long another agent has to go away. Keep-alives end the connections of a dead machine within ten seconds.
pub(super) const GONE_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits until no other agent has a database of `config`, unless this one may `take_over`. Returns the cluster's status.
///
/// This only spares a restore that would be in vain. The claims decide: see
/// [`wait_for_claims`](super::claims::wait_for_claims).
pub(super) async fn refuse_held(
    config: &AgentConfig,
    node: &Node,
    take_over: bool,
) -> Result<GetStatusResponse, StartError> {
    let is_held = |database: &&DatabaseStatus| {
        !take_over
            && database.agent_status.as_ref().is_some_and(|agent| agent.state == "attached")
            && database.name.parse().is_ok_and(|name| config.may_have(&name))
    };
    let deadline = Instant::now() + GONE_TIMEOUT;
    let mut has_told = false;
    loop {
        let is_last = Instant::now() >= deadline;
        let status = node.cluster().survey().await;
        match status.databases.iter().find(is_held) {
            Some(DatabaseStatus { name, agent, .. }) if is_last => {
                return Err(StartError(format!(
                    "the application was not started, because `{name}` is shipped by another agent, {agent}. To move \
                     the application, stop it there, and start it here once with --take-over. To keep this machine as \
                     a standby, start `seawall run` without the application"
                )));
            }
            Some(DatabaseStatus { name, agent, .. }) if !has_told => {
                tracing::info!(
                    "{NOT_YET}: `{name}` is still in use at {agent}. Stop Seawall there, or start it here once with \
                     --take-over"
                );
                has_told = true;
            }
            // Only a leader knows the agents.
            None if status.leader != 0 || is_last => return Ok(status),
            _ => {}
        }
        time::sleep(POLL_INTERVAL).await;
    }
}
