//! Schedules the removal of a database, or cancels it.

use bytes::Bytes;
use seawall_host::time::UnixMillis;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1;
use seawall_proto::v1::command::Command;
use seawall_proto::v1::remove_command::Step;
use seawall_proto::v1::remove_database_response::Outcome;
use seawall_replica::consensus::ProposeError;
use seawall_replica::state::Applied;

use super::ClusterService;
use crate::restore::show_time;
use crate::security::Caller;

/// The longest grace period before a removal, in milliseconds: a year.
const MAX_GRACE_MS: i64 = 365 * 24 * 3600 * 1000;

impl ClusterService {
    /// Schedules the removal of a database after its grace period, unless an agent ships it; or cancels the removal.
    ///
    /// # Errors
    /// If this node does not lead, or does not know the outcome.
    pub(super) async fn remove(
        &self,
        database: &DatabaseName,
        request: &v1::RemoveDatabaseRequest,
    ) -> Result<Outcome, ProposeError> {
        let leadership = self.replica.leadership();
        if !leadership.is_leader {
            return Err(ProposeError::NotLeader { leader_address: leadership.leader_address });
        }
        let now = self
            .replica
            .cluster_time()
            .ok_or_else(|| ProposeError::Unknown("the clocks of the other nodes are not known yet".to_owned()))?;
        let Some(view) = self.replica.database(database) else {
            return Ok(Outcome::Refused(format!("there is no database `{database}`")));
        };
        let (step, outcome) = if request.cancel {
            (Step::Cancel(true), Outcome::Kept(true))
        } else {
            let agent = self.streams.agent(database, view.agent_id).unwrap_or_default();
            if agent.state == "attached" || agent.state == "awaited" {
                return Ok(Outcome::Refused(format!(
                    "`{}` ships `{database}`: remove it from that agent's configuration, or stop the agent, and try again",
                    view.agent_label
                )));
            }
            let grace = i64::try_from(request.grace_ms).unwrap_or(i64::MAX).min(MAX_GRACE_MS);
            let due_ms = now.0.saturating_add(grace);
            let removal = v1::Removal { due_ms, at_destinations: request.at_destinations };
            (Step::Schedule(removal), Outcome::DueMs(due_ms))
        };
        let remove =
            v1::RemoveCommand { database: database.to_string(), incarnation: view.head.incarnation, step: Some(step) };
        let command = v1::Command { command: Some(Command::Remove(remove)) };
        if let Applied::Refused { message, .. } = self.replica.propose(command, Bytes::new()).await? {
            return Ok(Outcome::Refused(message));
        }
        Ok(outcome)
    }
}

/// Records the decision in the audit log.
pub(super) fn audit_removal(
    caller: &Caller,
    database: &DatabaseName,
    request: &v1::RemoveDatabaseRequest,
    outcome: &Outcome,
) {
    match outcome {
        Outcome::DueMs(due) => {
            let whence = if request.at_destinations { "every node and destination" } else { "every node" };
            caller.audit("remove", Some(database), &format!("from {whence}, at {}", show_time(UnixMillis(*due))));
        }
        Outcome::Kept(_) => caller.audit("remove", Some(database), "kept after all"),
        Outcome::Refused(cause) => caller.audit_refusal(Some(database), cause),
        Outcome::NotLeader(_) => {}
    }
}
