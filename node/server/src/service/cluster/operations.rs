//! Changes the membership, one step for each call: the leader looks at the cluster, decides, and takes the step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use seawall_host::net::Address;
use seawall_host::probe::sometimes;
use seawall_host::task;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::node_name::by_address;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use seawall_proto::v1::change_membership_request::Goal as Wanted;
use seawall_proto::v1::change_membership_response::{Outcome, Refusal, Waiting};
use seawall_proto::v1::get_membership_response;
use seawall_replica::consensus::{KnownMembership, MemberProgress, ProposeError, Replica, StepError};
use seawall_replica::membership::{
    AwaitedUploads, DatabaseNeed, Decision, Exposed, Goal, Listed, Member, MemberView, MembershipView, NewNode,
    Newcomer, OperationLock, Shortfall, Step, decide, differences, outlook, shortfall,
};
use tonic::Status;

use crate::fanout::FanoutHandle;
use crate::security::Caller;

/// How long the leader may take to confirm that it still leads.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member may take to have applied what the leader has, before it counts as behind.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a call waits for another one's step.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);
/// Size limit of an address, in bytes.
const MAX_ADDRESS: usize = 300;
/// Show at most this many reasons of one kind for each member.
const MAX_REASONS: usize = 20;

/// Operations on the membership.
pub(super) struct Operations {
    replica: Replica,
    fanout: FanoutHandle,
    lock: Mutex<OperationLock>,
    awaited: Mutex<AwaitedUploads>,
    /// One step at a time.
    turn: tokio::sync::Mutex<()>,
}

/// What the leader sees.
struct Seen {
    known: KnownMembership,
    view: MembershipView,
    needs: BTreeMap<DatabaseName, DatabaseNeed>,
    /// What each member reported, by Raft id.
    reports: BTreeMap<u64, (MemberProgress, Shortfall)>,
}

impl Operations {
    pub(super) fn new(replica: Replica, fanout: FanoutHandle) -> Self {
        let turn = tokio::sync::Mutex::new(());
        Self { replica, fanout, lock: Mutex::default(), awaited: Mutex::default(), turn }
    }

    /// Takes one step towards a goal, if there is one to be taken.
    ///
    /// # Errors
    /// If the request is invalid.
    pub(super) async fn change(
        &self,
        request: v1::ChangeMembershipRequest,
        caller: &Caller,
    ) -> Result<v1::ChangeMembershipResponse, Status> {
        let goal = read_goal(request.goal)?;
        let mut risks = Vec::new();
        let mut outcome = match self.step(request.operation, &goal, request.force, &mut risks).await {
            Ok(outcome) => outcome,
            // The client then asks other nodes, too: an isolated leader does not know that it no longer leads.
            Err(error) => Outcome::NotLeader(not_now(error)),
        };
        match &outcome {
            Outcome::Stepped(what) => caller.audit("change-members", None, &format!("{goal}: {what}")),
            // The step completes by itself, and nobody reports it again.
            Outcome::Waiting(Waiting { reason, attempted: true }) => {
                caller.audit_once("change-members", None, &format!("{goal}: {reason}"));
            }
            Outcome::Refused(refusal) => caller.audit_refusal(None, &format!("{goal}: {}", refusal.reason)),
            _ => {}
        }
        if matches!(outcome, Outcome::Done(_) | Outcome::Refused(_)) {
            self.leave(request.operation);
        }
        let nodes = self.replica.member_addresses();
        if let Outcome::Done(text)
        | Outcome::Waiting(Waiting { reason: text, .. })
        | Outcome::Refused(Refusal { reason: text, .. }) = &mut outcome
        {
            *text = by_address(text, nodes.iter().map(String::as_str));
        }
        Ok(v1::ChangeMembershipResponse { outcome: Some(outcome), nodes, risks })
    }

    /// Ends an operation.
    pub(super) fn leave(&self, operation: u64) {
        self.lock.lock().leave(operation);
    }

    /// Like [`Self::change`], but for callers in this process. Adds the risks of a forced step to `risks`.
    ///
    /// # Errors
    /// If this node does not lead, or does not know.
    pub(super) async fn step(
        &self,
        operation: u64,
        goal: &Goal,
        force: bool,
        risks: &mut Vec<String>,
    ) -> Result<Outcome, ProposeError> {
        let leadership = self.replica.leadership();
        if !leadership.is_leader {
            return Err(ProposeError::NotLeader { leader_address: leadership.leader_address });
        }
        if let Err(conflict) = self.lock.lock().enter(operation, goal, leadership.term, Instant::now()) {
            return Ok(Outcome::Refused(Refusal { reason: conflict.to_string(), may_pass: false }));
        }
        let Ok(_turn) = time::timeout(TURN_TIMEOUT, self.turn.lock()).await else {
            return Ok(waiting("another step is being carried out".to_owned()));
        };
        let hydrates = goal.hydrates();
        let mut seen = self.look(goal.hydrates().zip(goal.address()), |member| hydrates == Some(member.id)).await?;
        let exposed = std::mem::take(&mut seen.view.exposed);
        seen.view.exposed = self.awaited.lock().of(operation, goal, exposed, Instant::now());
        let step = match decide(goal, &seen.view, force) {
            Decision::Done(what) => return Ok(Outcome::Done(what)),
            Decision::Wait(why) => {
                if seen.view.members.iter().any(|one| hydrates == Some(one.member.id) && !one.missing.is_empty()) {
                    sometimes("change held back until a node holds everything");
                } else if seen.view.members.iter().any(|one| !one.gaps.is_empty()) {
                    sometimes("change held back for a destination that is behind");
                }
                return Ok(waiting(why));
            }
            Decision::Refuse { reason, may_pass } => {
                // Perhaps only because of these.
                for Exposed { database, head, .. } in &seen.view.exposed {
                    self.fanout.close_window(database, *head, &self.fanout.destinations().names());
                }
                return Ok(Outcome::Refused(Refusal { reason, may_pass }));
            }
            Decision::Do(step) => step,
        };
        if force {
            match decide(goal, &seen.view, false) {
                Decision::Refuse { reason, .. } | Decision::Wait(reason) => risks.push(reason),
                Decision::Done(_) | Decision::Do(_) => {}
            }
        }
        let what = describe(&step, &seen.view);
        match self.replica.carry_out(&step, &seen.known).await {
            Ok(()) => {
                tracing::info!("{what}");
                Ok(Outcome::Stepped(what))
            }
            Err(StepError::NotLeader { leader_address }) => Err(ProposeError::NotLeader { leader_address }),
            Err(StepError::Later(why)) => {
                Ok(Outcome::Waiting(Waiting { reason: format!("{what}: {why}"), attempted: true }))
            }
        }
    }

    /// Reports what each member has, and what operations would lead to.
    pub(super) async fn report(&self) -> get_membership_response::Outcome {
        use get_membership_response::Outcome;
        match self.look(None, |_| true).await {
            Ok(seen) => Outcome::Report(self.describe(&seen).await),
            Err(error) => Outcome::NotLeader(not_now(error)),
        }
    }

    /// Asks the members, and whoever answers at the address of `newcomer`. Members that are `in_full` also report their
    /// databases.
    async fn look(
        &self,
        newcomer: Option<(u64, &str)>,
        in_full: impl Fn(&Member) -> bool,
    ) -> Result<Seen, ProposeError> {
        let known = self.replica.membership(READ_TIMEOUT).await?;
        // A witness keeps no databases.
        let full = known.members.iter().filter(|member| !member.witness && in_full(member));
        let full: BTreeSet<u64> = full.map(|member| member.raft_id).collect();
        let needs = if full.is_empty() { BTreeMap::new() } else { self.needs().await? };
        let asked = known.members.iter().map(|member| {
            let full = full.contains(&member.raft_id);
            async move { self.replica.holdings(member, known.log_index, full, APPLY_TIMEOUT).await }
        });
        let greeted = async {
            match newcomer {
                Some((id, address)) => Some(self.replica.newcomer(id, address).await),
                None => None,
            }
        };
        let (answers, newcomer) = futures::future::join(join_all(asked), greeted).await;
        let mut reports = BTreeMap::new();
        let members = known.members.iter().zip(answers).map(|(member, answer)| {
            let mut view =
                MemberView { member: member.clone(), reachable: false, missing: Vec::new(), gaps: Vec::new() };
            if let Ok(held) = answer {
                view.reachable = true;
                if held.applied < known.log_index {
                    view.missing.push(format!("it has {} of {} entries of the log", held.applied, known.log_index));
                }
                let full = full.contains(&member.raft_id);
                let lacking = if full { shortfall(&needs, &held.databases) } else { Shortfall::default() };
                view.missing.extend(lacking.missing.iter().cloned());
                view.gaps.clone_from(&lacking.gaps);
                reports.insert(member.raft_id, (held, lacking));
            }
            view
        });
        let members = members.collect();
        let view = MembershipView {
            leader: known.leader,
            members,
            voters: known.voters.clone(),
            incoming: known.incoming.clone(),
            newcomer,
            exposed: self.exposed(),
        };
        Ok(Seen { known, view, needs, reports })
    }

    /// What a node must have to replace the leader.
    async fn needs(&self) -> Result<BTreeMap<DatabaseName, DatabaseNeed>, ProposeError> {
        let (replica, destinations) = (self.replica.clone(), self.fanout.destinations().names());
        // It reads the position log, for each database several times.
        let looked = task::blocking(move || {
            let names = replica.databases().into_iter();
            names.filter_map(|name| Some((name.clone(), need(&replica, &destinations, &name)?))).collect()
        });
        looked.await.map_err(|error| ProposeError::Unknown(error.to_string()))
    }

    /// The transactions that are at no destination, by database.
    fn exposed(&self) -> Vec<Exposed> {
        let destinations = self.fanout.destinations().names();
        let one = |database: DatabaseName| {
            let view = self.replica.database(&database)?;
            let there = view.destinations.values();
            let there = there.filter(|one| destinations.contains(&one.destination));
            let stored = Txid(there.map(|one| one.watermark).max().unwrap_or_default());
            let (incarnation, head) = (Incarnation(view.head.incarnation), Txid(view.head.txid));
            (head > stored).then_some(Exposed { database, incarnation, stored, head })
        };
        self.replica.databases().into_iter().filter_map(one).collect()
    }

    async fn describe(&self, seen: &Seen) -> v1::MembershipReport {
        let Seen { view, needs, reports, .. } = seen;
        let members = view.members.iter().filter_map(|one| {
            let (_, lacking) = reports.get(&one.member.raft_id)?;
            Some(v1::MemberReport {
                id: one.member.id,
                databases_held: lacking.held as u64,
                databases: if one.member.witness { 0 } else { needs.len() as u64 },
                missing: some_of(&one.missing),
                gaps: some_of(&one.gaps),
            })
        });
        let bytes = self.replica.databases().into_iter().filter_map(|name| self.replica.database(&name));
        let bytes = bytes.map(|view| u64::from(view.head.page_size) * u64::from(view.head.page_count)).sum();
        let members = members.collect();
        let leader = view.by_raft_id(view.leader).map_or(0, |leader| leader.member.id);
        v1::MembershipReport { members, warnings: self.warnings(seen).await, outlook: outlook(view, bytes), leader }
    }

    /// An unfinished change, and differences between the members and the nodes' configurations.
    async fn warnings(&self, seen: &Seen) -> Vec<String> {
        let members = &seen.known.members;
        let mut warnings = Vec::new();
        if seen.view.incoming.is_some() {
            warnings.push("a change of voters is incomplete: the next operation completes it".to_owned());
        }
        let listed: BTreeMap<u64, String> = seen
            .reports
            .values()
            .flat_map(|(held, _)| &held.listed)
            .filter(|one| members.iter().all(|member| member.id != one.id))
            .map(|one| (one.id, one.address.clone()))
            .collect();
        let asked = listed.iter().map(|(id, address)| async move { (*id, self.replica.newcomer(*id, address).await) });
        let mut joining = Vec::new();
        for (id, newcomer) in join_all(asked).await {
            if matches!(newcomer, Newcomer::Answers { id: answers, fit: Ok(()), .. } if answers == id) {
                joining.push(id);
            }
        }
        for member in members {
            let listed: &[Listed] = seen.reports.get(&member.raft_id).map_or(&[], |(held, _)| &held.listed);
            if !listed.is_empty() {
                warnings.extend(differences(member.id, listed, members, &joining));
            }
        }
        warnings
    }
}

/// What a node must have of one database to replace the leader.
fn need(replica: &Replica, destinations: &[String], name: &DatabaseName) -> Option<DatabaseNeed> {
    let view = replica.database(name)?;
    let incarnation = Incarnation(view.head.incarnation);
    // A destination that has nothing yet needs all of it.
    let watermark = |name: &String| {
        let progress = view.destinations.get(name);
        let needs = progress.is_none_or(|progress| !progress.detached);
        needs.then(|| (name.clone(), Txid(progress.map_or(0, |progress| progress.watermark))))
    };
    let watermarks = destinations.iter().filter_map(watermark).collect();
    let held_after = replica.held_after(name, incarnation);
    Some(DatabaseNeed { incarnation, head: Txid(view.head.txid), held_after, watermarks })
}

/// Where to ask instead, or why this node does not know at the moment, though it may lead. The client then looks for
/// the leader elsewhere.
pub(super) fn not_now(error: ProposeError) -> v1::NotLeader {
    match error {
        ProposeError::NotLeader { leader_address } => {
            v1::NotLeader { leader_address: leader_address.unwrap_or_default(), reason: String::new() }
        }
        ProposeError::Unknown(reason) => v1::NotLeader { leader_address: String::new(), reason },
    }
}

fn waiting(reason: String) -> Outcome {
    Outcome::Waiting(Waiting { reason, attempted: false })
}

fn some_of(reasons: &[String]) -> Vec<String> {
    reasons.iter().take(MAX_REASONS).cloned().collect()
}

/// Describes a step for people.
fn describe(step: &Step, view: &MembershipView) -> String {
    let name = |raft_id: &u64| view.by_raft_id(*raft_id).map(|one| one.member.name().short()).unwrap_or_default();
    let names = |ids: &BTreeSet<u64>| ids.iter().map(name).collect::<Vec<_>>().join(", ");
    let has_machines = view.members.iter().any(|one| one.member.name().is_machine());
    match step {
        Step::AddLearner(member) if has_machines => format!("{member} joins, and copies the databases"),
        Step::AddLearner(member) => format!("{member} becomes a member without a vote"),
        Step::ChangeVoters { add, remove } if remove.is_empty() && has_machines => {
            format!("{} is up to date, and counts towards a majority", names(add))
        }
        Step::ChangeVoters { add, remove } if remove.is_empty() => format!("{} gets a vote", names(add)),
        Step::ChangeVoters { add, remove } if add.is_empty() && has_machines => format!("{} leaves", names(remove)),
        Step::ChangeVoters { add, remove } if add.is_empty() => format!("{} gives up its vote", names(remove)),
        Step::ChangeVoters { add, remove } => format!("{} gets the vote of {}", names(add), names(remove)),
        Step::FinishJointChange => "the change of voters that was begun is completed".to_owned(),
        Step::RemoveLearner(raft_id) => format!("{} is no longer a member", name(raft_id)),
        Step::TransferLeader { to } => format!("leadership goes to {}", name(to)),
    }
}

fn read_goal(goal: Option<Wanted>) -> Result<Goal, Status> {
    let id = |id: u64| match id {
        0 => Err(Status::invalid_argument("the id of a node is a number from 1")),
        id => Ok(id),
    };
    let node = |node: u64, address: String| {
        let parsed = address.parse::<Address>().ok().filter(|_| address.len() <= MAX_ADDRESS);
        if !matches!(parsed, Some(Address::Tcp(_))) {
            return Err(Status::invalid_argument("the address of a node is HOST:PORT"));
        }
        Ok(NewNode { id: id(node)?, address })
    };
    Ok(match goal {
        Some(Wanted::Add(add)) => Goal::Add { node: node(add.id, add.address)?, hydrated: add.hydrated },
        Some(Wanted::Promote(promote)) => Goal::Promote { id: id(promote.id)? },
        Some(Wanted::Remove(remove)) => Goal::Remove { id: id(remove.id)? },
        Some(Wanted::Replace(replace)) => {
            Goal::Replace { old: id(replace.old)?, new: node(replace.id, replace.address)? }
        }
        Some(Wanted::Transfer(transfer)) => {
            Goal::Transfer { from: transfer.from, to: (transfer.to != 0).then_some(transfer.to) }
        }
        None => {
            return Err(Status::invalid_argument("the request has no goal, or one that this version does not know"));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goals_that_make_no_sense_are_refused() {
        let add = |id, address: &str| {
            read_goal(Some(Wanted::Add(v1::AddNodeGoal { id, address: address.to_owned(), hydrated: true })))
        };
        assert!(add(4, "host:7400").is_ok());
        for (id, address) in [(0, "host:7400"), (4, "host"), (4, ""), (4, &format!("{}:1", "h".repeat(400)))] {
            assert!(add(id, address).is_err(), "{id} {address}");
        }
        assert!(read_goal(None).is_err());
        assert!(read_goal(Some(Wanted::Remove(v1::RemoveNodeGoal { id: 0 }))).is_err());
    }
}
