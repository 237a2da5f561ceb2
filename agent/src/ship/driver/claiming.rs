//! What a driver asks of the cluster before it ships: the right to, and the pages to compare with.

use std::time::Duration;

use seawall_host::probe::sometimes;
use seawall_host::time::Instant;
use seawall_host::{random, task, time};
use seawall_proto::checksum::Checksum;
use seawall_proto::position::Epoch;
use seawall_proto::state::PageVector;
use seawall_proto::v1::claim_response::{Granted, Outcome};
use seawall_proto::v1::generation::Mandate;
use seawall_proto::v1::{ClaimRequest, Head};

use super::Driver;
use crate::ship::cluster_error::ClusterError;
use crate::ship::end::End;
use crate::ship::local_copy::{LocalCopy, wal_has};
use crate::ship::refusal::Refusal;
use crate::status::DatabaseState;

/// The pause between attempts to claim.
const CLAIM_PAUSE: Duration = Duration::from_secs(1);

impl Driver {
    /// Claims the database, however long that takes. `checksum` is that of its content. Returns `None` if the cluster
    /// needs it.
    pub(super) async fn claim(&mut self, file: &LocalCopy, checksum: Option<Checksum>) -> Result<Option<Granted>, End> {
        let before = self.shared.status().epoch;
        let mut request = ClaimRequest {
            checksum: checksum.map(|checksum| checksum.0),
            database: self.config.name.to_string(),
            agent_id: self.config.agent_id,
            agent_label: self.config.label.clone(),
            take_over: self.take_over,
            make_newest: self.config.claims.make_newest.iter().map(|generation| generation.0).collect(),
            mandate: self.mandate().into(),
            ..file.claim()
        };
        loop {
            request.was_refused = self.refused.as_ref() == Some(file);
            let outcome = self.cluster.claim(&request).await;
            let is_held = matches!(&outcome, Ok(Outcome::Held(held)) if !held.is_provisional);
            let problem = match outcome {
                Ok(Outcome::Granted(granted)) => {
                    (self.take_over, self.refused) = (false, None);
                    self.refusals.reset();
                    self.shared.update(|status| (status.epoch, status.is_held) = (Epoch(granted.epoch), false));
                    return Ok(Some(granted));
                }
                Ok(Outcome::Refused(refused)) => {
                    // Only once: the head may keep changing.
                    if let Some(head) = refused.head.clone().filter(|_| request.wal_has.is_none()) {
                        request.wal_has = wal_has(self.config.root.clone(), &self.config.path, head).await;
                        if request.wal_has.is_some() {
                            continue;
                        }
                    }
                    if checksum.is_none() {
                        return Ok(None);
                    }
                    sometimes("copy refused that does not continue the newest state");
                    self.note_refused(file);
                    let refusal =
                        Refusal { config: &self.config, file, refused: &refused, nodes: &self.cluster.addresses() };
                    self.set(DatabaseState::Refused, refusal.to_string());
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
                        self.note_refused(file);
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
            request.wal_has = None;
            self.set(DatabaseState::Claiming, problem);
            self.shared.update(|status| status.is_held = is_held);
            self.pause(file, random::jitter(CLAIM_PAUSE)).await?;
        }
    }

    /// What a generation that begins with the next claim may do at the destinations.
    fn mandate(&self) -> Mandate {
        let claims = &self.config.claims;
        if self.take_over && claims.is_forced {
            Mandate::Forced
        } else if self.shared.status().epoch.0 > 0 || claims.restored.contains_key(&self.config.name) {
            // This process has had its turn. Whoever has taken over since is newer.
            Mandate::None
        } else {
            Mandate::Ordinary
        }
    }

    /// Waits before `file` is claimed again. Ends early if somebody deletes or replaces it.
    async fn pause(&self, file: &LocalCopy, duration: Duration) -> Result<(), End> {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            time::sleep_until(end.min(Instant::now() + CLAIM_PAUSE)).await;
            let (path, file) = (self.config.path.clone(), file.clone());
            if task::blocking(move || file.is_gone_from(&path)).await.unwrap_or(false) {
                return Err(End::OtherCopy);
            }
        }
        Ok(())
    }

    /// Remembers that the cluster follows another file than this one, unless it may be the wrong cluster.
    fn note_refused(&mut self, file: &LocalCopy) {
        if !self.cluster.is_provisional() {
            self.refused = Some(file.clone());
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
