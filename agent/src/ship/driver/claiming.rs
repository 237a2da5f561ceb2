//! What a driver asks of the cluster before it ships: the right to, and the pages to compare with.

use std::time::Duration;

use seawall_host::probe::sometimes;
use seawall_host::time::Instant;
use seawall_host::{random, task, time};
use seawall_proto::checksum::Checksum;
use seawall_proto::position::Epoch;
use seawall_proto::state::PageVector;
use seawall_proto::v1::claim_response::{Granted, Outcome};
use seawall_proto::v1::{ClaimRequest, Head};

use super::Driver;
use crate::ship::cluster_error::ClusterError;
use crate::ship::end::End;
use crate::ship::local_copy::LocalCopy;
use crate::ship::other_copy;
use crate::status::DatabaseState;

/// The pause between attempts to claim.
const CLAIM_PAUSE: Duration = Duration::from_secs(1);

impl Driver {
    /// Claims the database, however long that takes. `checksum` is that of its content. Returns `None` if the cluster
    /// needs it.
    pub(super) async fn claim(&mut self, file: LocalCopy, checksum: Option<Checksum>) -> Result<Option<Granted>, End> {
        let before = self.shared.status().epoch;
        let mut request = ClaimRequest {
            checksum: checksum.map(|checksum| checksum.0),
            new_lineage: self.new_lineage,
            database: self.config.name.to_string(),
            agent_id: self.config.agent_id,
            agent_label: self.config.label.clone(),
            take_over: self.take_over,
            is_forced: self.take_over && self.config.is_forced,
            ..file.claim()
        };
        request.is_restored_as_newest &= !self.config.trusts_restores;
        loop {
            request.is_superseded = self.superseded == Some(file);
            let outcome = self.cluster.claim(&request).await;
            let is_held = matches!(&outcome, Ok(Outcome::Held(held)) if !held.is_provisional);
            let problem = match outcome {
                Ok(Outcome::Granted(granted)) => {
                    (self.take_over, self.new_lineage) = (false, false);
                    self.superseded = None;
                    self.refusals.reset();
                    self.shared.update(|status| (status.epoch, status.is_held) = (Epoch(granted.epoch), false));
                    return Ok(Some(granted));
                }
                Ok(Outcome::OtherCopy(other)) => {
                    // Only once: the head may keep changing.
                    if let Some(head) = other.head.clone().filter(|_| request.reached.is_none()) {
                        let (root, may_be_newer) =
                            (self.config.root.clone(), checksum.is_some() && other.found.is_none());
                        request.reached = file.reached(root, &self.config.path, head, may_be_newer).await;
                        if request.reached.is_some() {
                            continue;
                        }
                    }
                    if checksum.is_none() {
                        return Ok(None);
                    }
                    sometimes("copy refused that does not continue the newest state");
                    self.note_superseded(file);
                    self.set(
                        DatabaseState::Refused,
                        other_copy::describe(&self.config.name, &other, request.last_state.as_ref()),
                    );
                    self.shared.end_turn();
                    let pause = random::jitter(self.refusals.next_wait());
                    self.pause(file, pause).await?;
                    return Err(End::OtherCopy);
                }
                Ok(Outcome::Held(held)) if before.0 > 0 && held.epoch > before.0 => {
                    return Err(End::Fenced(format!(
                        "another agent, {}, has claimed `{}` with epoch {}",
                        held.agent_label, self.config.name, held.epoch
                    )));
                }
                Ok(Outcome::Held(held)) => {
                    // An agent with the same label is the previous one here, which has died.
                    if held.agent_label != self.config.label && !held.is_provisional {
                        self.note_superseded(file);
                    }
                    self.shared.end_turn();
                    format!(
                        "`{}` is shipped by another agent, {} (epoch {}): if this copy is out of date, stop using it; \
                         if it is the current one, stop that agent, or start this one with --take-over",
                        self.config.name, held.agent_label, held.epoch
                    )
                }
                Ok(Outcome::NotLeader(_)) => "no leader".to_owned(),
                Err(error) => {
                    if error.is_lasting() {
                        self.shared.end_turn();
                    }
                    error.to_string()
                }
            };
            request.reached = None;
            self.set(DatabaseState::Claiming, problem);
            self.shared.update(|status| status.is_held = is_held);
            self.pause(file, random::jitter(CLAIM_PAUSE)).await?;
        }
    }

    /// Waits before `file` is claimed again. Ends early if somebody deletes or replaces it.
    async fn pause(&self, file: LocalCopy, duration: Duration) -> Result<(), End> {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            time::sleep_until(end.min(Instant::now() + CLAIM_PAUSE)).await;
            let path = self.config.path.clone();
            if task::blocking(move || file.is_gone_from(&path)).await.unwrap_or(false) {
                return Err(End::OtherCopy);
            }
        }
        Ok(())
    }

    /// Remembers that the cluster follows another file than this one, unless it may be the wrong cluster.
    fn note_superseded(&mut self, file: LocalCopy) {
        if !self.cluster.is_provisional() {
            self.superseded = Some(file);
        }
    }

    /// The page hashes of the head, however long that takes; `None` if no node has a copy to compare with.
    pub(super) async fn page_hashes(&mut self, head: &Head, epoch: u64) -> Result<Option<PageVector>, End> {
        loop {
            match self.cluster.page_hashes(&self.config.name, head).await {
                Ok(vector) => return Ok(Some(vector)),
                Err(ClusterError::CopiesLost(_)) => return Ok(None),
                Err(_) if self.cluster.is_claimed_elsewhere() => return Err(End::OtherCluster),
                Err(error) => {
                    self.set(DatabaseState::Claiming, error.to_string());
                    if let Ok(Some((_, newer))) = self.cluster.head(&self.config.name).await
                        && newer > epoch
                    {
                        // The head may have changed since, and nodes do not keep the hashes of earlier ones.
                        let error = format!("`{}` was claimed again with epoch {newer}", self.config.name);
                        return Err(End::Reclaim { reason: "claimed-again", error });
                    }
                    time::sleep(random::jitter(CLAIM_PAUSE)).await;
                }
            }
        }
    }
}
