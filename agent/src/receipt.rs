//! Receipts: how safe a transaction is.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use seawall_proto::position::{Epoch, Incarnation, Position, Txid};
use seawall_proto::v1::AwaitReceiptRequest;

use crate::{DatabaseHandle, SyncError};

/// What is known to be safe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The uuid of the cluster that has it; empty if its nodes are too old to say.
    pub cluster: Bytes,
    /// The database in that cluster.
    pub incarnation: Incarnation,
    /// The state that a majority of nodes has on disk.
    pub position: Position,
    /// The epoch it was shipped under.
    pub epoch: Epoch,
    /// What each requested destination has, by name.
    pub destinations: BTreeMap<String, Txid>,
    /// Of how many nodes that is a majority; 0 if the leader was not asked.
    pub voters: u32,
}

impl DatabaseHandle {
    /// Waits for at most `timeout` until these destinations (all of them if none is given) have what `receipt` is for.
    ///
    /// # Errors
    /// [`SyncError`] says what is missing.
    pub async fn await_receipt(
        &self,
        receipt: Receipt,
        destinations: &[String],
        timeout: Duration,
    ) -> Result<Receipt, SyncError> {
        let wanted = AwaitReceiptRequest { destinations: destinations.to_vec(), ..AwaitReceiptRequest::default() };
        self.await_wanted(receipt, wanted, timeout).await
    }

    /// Waits for at most `timeout` until what `receipt` is for would survive the loss of one node's machine.
    pub(crate) async fn await_safety(&self, receipt: Receipt, timeout: Duration) -> Result<Receipt, SyncError> {
        let wanted = AwaitReceiptRequest { until_safe: true, ..AwaitReceiptRequest::default() };
        self.await_wanted(receipt, wanted, timeout).await
    }

    async fn await_wanted(
        &self,
        mut receipt: Receipt,
        wanted: AwaitReceiptRequest,
        timeout: Duration,
    ) -> Result<Receipt, SyncError> {
        let request = AwaitReceiptRequest {
            database: self.name.to_string(),
            incarnation: receipt.incarnation.0,
            txid: receipt.position.txid.0,
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            ..wanted
        };
        let mut cluster = self.cluster.pinned_to(&receipt.cluster);
        let there = cluster.await_receipt(&request).await.map_err(|error| SyncError::Cluster(error.to_string()))?;
        if !there.reached {
            let standing = |(name, txid): (&String, &u64)| {
                let cause = there.errors.get(name).map_or(String::new(), |cause| format!(" ({cause})"));
                format!("{name} holds transaction {txid} of {}{cause}", request.txid)
            };
            // Include those that have it, so that the caller sees which do not.
            let mut all: Vec<String> = there.destinations.iter().map(standing).collect();
            let unknown = there.errors.iter().filter(|(name, _)| !there.destinations.contains_key(*name));
            all.extend(unknown.map(|(name, cause)| format!("{name}: {cause}")));
            return Err(SyncError::NotReached(all.join("; ")));
        }
        receipt.destinations = there.destinations.into_iter().map(|(name, txid)| (name, Txid(txid))).collect();
        receipt.voters = there.voters;
        Ok(receipt)
    }
}
