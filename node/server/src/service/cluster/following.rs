//! Makes the membership follow the lists in the nodes' configurations. The leader takes the same steps as an operator
//! would.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use seawall_host::time::Instant;
use seawall_host::{random, time};
use seawall_proto::node_name::by_address;
use seawall_proto::v1::change_membership_response::{Outcome, Refusal, Waiting};
use seawall_replica::consensus::{ProposeError, Replica};
use seawall_replica::membership::{Goal, Listed, NewNode, unwanted, wanted};

use super::operations::{Operations, READ_TIMEOUT};

/// How often the leader looks.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How long a member may take to return its list.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often to repeat why a step is not possible yet.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// When the log last said why a step is not possible yet, by step.
#[derive(Default)]
struct LoggedReasons(BTreeMap<String, Instant>);

impl LoggedReasons {
    /// Whether it is time to say why `what` is not possible yet.
    fn is_due(&mut self, what: &str) -> bool {
        self.0.retain(|_, at| at.elapsed() < LOG_INTERVAL);
        !self.0.contains_key(what) && self.0.insert(what.to_owned(), Instant::now()).is_none()
    }

    fn warn(&mut self, what: &str, reason: &str) {
        if self.is_due(what) {
            tracing::warn!("cannot {what} yet: {reason}");
        }
    }

    /// The same for something that passes by itself, or that health reports if it does not.
    fn note(&mut self, what: &str, reason: &str) {
        if self.is_due(what) {
            tracing::info!("waiting to {what}: {reason}");
        }
    }
}

/// `text` with addresses in place of the ids of machines.
fn plain(text: &str, replica: &Replica) -> String {
    let members = replica.member_addresses();
    let listed = replica.listed();
    by_address(text, members.iter().chain(listed.iter().map(|node| &node.address)).map(String::as_str))
}

/// What a goal does to which machine.
fn in_words(goal: &Goal, replica: &Replica) -> String {
    let text = match goal {
        Goal::Add { node: NewNode { id, .. }, .. } | Goal::Promote { id } => format!("add node {id}"),
        Goal::Remove { id } => format!("remove node {id}"),
        Goal::Replace { old, .. } => format!("replace node {old}"),
        Goal::Transfer { .. } => goal.to_string(),
    };
    plain(&text, replica)
}

/// Adds the machines on this node's list, and removes those that are no longer on any machine's list.
pub(super) async fn follow_lists(operations: Arc<Operations>, replica: Replica) {
    let operation = random::u64();
    let mut logged = LoggedReasons::default();
    loop {
        time::sleep(random::jitter(CHECK_INTERVAL)).await;
        if !replica.leadership().is_leader {
            continue;
        }
        let Ok(goals) = goals(&replica, &mut logged).await else { continue };
        for goal in goals {
            match operations.step(operation, &goal, false, &mut Vec::new()).await {
                Ok(Outcome::Refused(Refusal { reason, .. })) => {
                    logged.warn(&in_words(&goal, &replica), &plain(&reason, &replica));
                }
                Ok(Outcome::Waiting(Waiting { reason, .. })) => {
                    logged.note(&in_words(&goal, &replica), &plain(&reason, &replica));
                }
                Ok(Outcome::Done(_)) => operations.leave(operation),
                Ok(Outcome::Stepped(_) | Outcome::NotLeader(_)) | Err(_) => {}
            }
        }
    }
}

/// The goals that are not reached yet, most urgent first.
async fn goals(replica: &Replica, logged: &mut LoggedReasons) -> Result<Vec<Goal>, ProposeError> {
    let known = replica.membership(READ_TIMEOUT).await?;
    let asked = known.members.iter().map(|member| async move {
        let progress = replica.holdings(member, 0, false, RESPONSE_TIMEOUT).await.ok()?;
        Some((member.id, progress.listed))
    });
    let answers: BTreeMap<u64, Vec<Listed>> = join_all(asked).await.into_iter().flatten().collect();
    let mut goals = Vec::new();
    for node in replica.listed() {
        let member = known.members.iter().find(|member| member.id == node.id);
        let member = member.map(|member| (member, known.voters.contains(&member.raft_id)));
        if member.is_some_and(|(member, votes)| votes && answers.contains_key(&member.id)) {
            continue;
        }
        let node = NewNode { id: node.id, address: node.address.clone() };
        match wanted(&node, member, &replica.newcomer(node.id, &node.address).await) {
            Ok(goal) => goals.extend(goal),
            Err(reason) => logged.note(&format!("add {}", node.address), &plain(&reason, replica)),
        }
    }
    let lists = answers.into_iter().map(|(id, list)| (id, list.into_iter().map(|node| node.id).collect())).collect();
    let removals = unwanted(&known.members, &lists);
    let is_listed = |id: u64| replica.listed().iter().any(|node| node.id == id);
    for member in known.members.iter().filter(|member| removals.is_empty() && !is_listed(member.id)) {
        let reason = "the machines have different lists: give all of them the same `machines`, and restart them";
        logged.warn(&format!("remove {}", member.address), reason);
    }
    goals.extend(removals);
    Ok(goals)
}
