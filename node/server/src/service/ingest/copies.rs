//! Looks up what the log and the destinations know about a claimed copy of a database.

use seawall_host::probe::mutant;
use seawall_host::task;
use seawall_host::time::Instant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1;
use seawall_proto::v1::claim_response::OtherCopy;
use seawall_replica::consensus::Replica;
use seawall_replica::state::DatabaseView;
use tonic::Status;

use super::Shared;
use super::copy_rules::{is_acceptable, is_same_file, is_same_place};
use super::last_change::last_change;
use crate::fanout::{CopyStatus, NotedCopy, agree_on_key, newer_copy, with_key};

/// Records to read at a time in search of a state.
const RECORDS_AT_A_TIME: usize = 1000;
/// Records to read at most.
const MAX_RECORDS: usize = 100_000;

/// Whether the cluster of `replica` may follow the copy of `database` that `claim` is about. `is_shipping` says whether
/// another agent is connected.
pub fn may_follow(
    replica: &Replica,
    database: &DatabaseName,
    view: &DatabaseView,
    claim: &v1::ClaimRequest,
    is_shipping: bool,
) -> bool {
    let record_after = |txid| replica.segments(database, Lineage(view.head.lineage), txid, 1).pop();
    is_acceptable(view, last_change(Txid(view.head.txid), record_after), claim, is_shipping)
}

/// The newest segment that leads to the state with this checksum, as a head.
fn find(replica: &Replica, database: &DatabaseName, lineage: Lineage, checksum: u64) -> Option<v1::Head> {
    let (mut found, mut after, mut read) = (None, Txid::NONE, 0);
    while read < MAX_RECORDS {
        let records = replica.segments(database, lineage, after, RECORDS_AT_A_TIME);
        let Some(last) = records.last() else { break };
        (after, read) = (last.last, read + records.len());
        if let Some(record) = records.iter().rfind(|record| record.checksum_after.0 == checksum) {
            found = Some(v1::Head {
                lineage: lineage.0,
                txid: record.last.0,
                checksum,
                commit_time_ms: record.commit_time_ms,
                ..v1::Head::default()
            });
        }
    }
    found
}

impl Shared {
    /// The refusal, if this cluster lacks the newest state of the database, and the lost nodes followed another copy
    /// than the claimed one. Being the first to ask must not make an old copy the newest state.
    ///
    /// # Errors
    /// The file may lack commits that a destination is known to have, and that does not answer.
    pub(super) async fn successor_before_loss(
        &self,
        database: &DatabaseName,
        claim: &v1::ClaimRequest,
    ) -> Result<Option<OtherCopy>, Status> {
        let view = self.replica.database(database);
        let ahead =
            view.as_ref().and_then(DatabaseView::lost_txid).filter(|_| !mutant("survivor-trusts-its-old-state"));
        // The right agent may have claimed the database, and been interrupted during its first transaction.
        let is_empty = view.as_ref().is_none_or(|view| {
            let is_known = is_same_file(view.file, claim.file) && is_same_place(view, claim);
            let is_rival = NotedCopy::of(claim).is_some() && !is_known;
            view.head.txid == 0 && is_rival && !mutant("empty-lineage-open-to-old-copies")
        });
        if claim.new_lineage || mutant("old-copy-followed") || !is_empty && ahead.is_none() {
            return Ok(None);
        }
        if let Some(copy) = NotedCopy::of(claim).filter(|_| !mutant("handovers-ignored")) {
            let mut destinations = with_key(&self.fanout.destinations().list(), claim.key);
            if let (Some(view), Some(ahead)) = (&view, ahead) {
                // The others may have missed a move.
                destinations.retain(|named| view.ahead().any(|it| it == (&named.name, ahead)));
            }
            let lacked = ahead.filter(|ahead| claim.last_state.as_ref().is_none_or(|state| state.txid < ahead.0));
            match (copy.status(&destinations, database).await, lacked) {
                // The agent asks again, with a checksum.
                (CopyStatus::Superseded(_), _) if claim.checksum.is_none() => return Ok(Some(OtherCopy::default())),
                (CopyStatus::Superseded(label), _) => {
                    return Ok(Some(newer_copy(&destinations, database, claim.checksum, label).await));
                }
                (CopyStatus::Unknown, Some(txid)) => {
                    return Err(Status::unavailable(format!(
                        "this file may be out of date: the destination that has txid {txid} of `{database}` does not \
                         answer. Wait for it, or start this agent once with `--new-lineage {database}`"
                    )));
                }
                // After a loss, this concerns all databases.
                (CopyStatus::Unknown, None) if self.unanswered.lock().fail(false, Instant::now()) => tracing::warn!(
                    %database,
                    "destinations do not say in time whether this database had moved to another host: following the \
                     first copy that an agent brings"
                ),
                (CopyStatus::Unknown | CopyStatus::Current, _) => {}
            }
        }
        Ok(claim.is_superseded.then(OtherCopy::default))
    }

    /// What destinations say about the newest state and the claimed file, if the cluster has lost that state in a
    /// recovery. Without the file's checksum they are not asked: the agent claims again.
    pub(super) async fn lost_state(&self, database: &DatabaseName, claim: &v1::ClaimRequest) -> Option<OtherCopy> {
        let view = self.replica.database(database)?;
        let (checksum, ahead) = (claim.checksum?, view.lost_txid()?);
        let other = newer_copy(&self.fanout.destinations().list(), database, Some(checksum), String::new()).await;
        let is_lost = |head: &v1::Head| head.lineage == view.head.lineage && head.txid >= ahead.0;
        other.head.as_ref().is_some_and(is_lost).then_some(other)
    }

    /// The key for the note of a file that the cluster follows from now on. If the cluster needs one and has none, it
    /// takes the one that the file has `noted`, so that it can continue the history at encrypted destinations.
    pub(super) async fn key_for(
        &self,
        database: &DatabaseName,
        noted: Option<v1::DatabaseKey>,
    ) -> Result<Option<v1::DatabaseKey>, Status> {
        if self.fanout.destinations().list().iter().any(|named| named.destination.encryption().is_some()) {
            let agreed = agree_on_key(&self.replica, database, noted).await;
            agreed.map_err(|error| Status::unavailable(format!("{error}; claim again")))?;
        }
        Ok(self.replica.database(database).and_then(|view| view.name_key).map(Into::into))
    }
}

/// What the cluster of `replica` says about the newest state of `database`, and about a file with this `checksum` that
/// it does not follow.
pub async fn other_copy(
    replica: &Replica,
    database: &DatabaseName,
    view: DatabaseView,
    checksum: Option<u64>,
) -> OtherCopy {
    let (replica, database, lineage) = (replica.clone(), database.clone(), Lineage(view.head.lineage));
    let found = task::blocking(move || checksum.and_then(|it| find(&replica, &database, lineage, it))).await;
    OtherCopy { agent_label: view.agent_label, head: Some(view.head), found: found.ok().flatten(), is_encrypted: false }
}
