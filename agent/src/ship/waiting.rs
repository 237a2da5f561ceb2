//! Syncs that wait for their transaction.

use seawall_host::time::Instant;
use seawall_proto::position::Txid;
use tokio::sync::oneshot;

use super::shared::SyncAnswer;
use crate::{Receipt, SyncError};

/// What a sync waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    /// A look at the database: the last one was before the request.
    Look,
    /// Until everything that the last look found is captured. It does not wait for later commits.
    Capture,
    /// Until this transaction is acknowledged.
    Acknowledged(Txid),
}

/// A sync that waits.
struct Request {
    target: Target,
    /// A moment before the look that it waits for.
    added: Instant,
    answer: oneshot::Sender<SyncAnswer>,
}

/// Waiting syncs. They outlive a session.
#[derive(Default)]
pub(super) struct Waiting(Vec<Request>);

impl Waiting {
    /// Adds requests `now`; each waits for what the next look at the database finds.
    pub(super) fn add(&mut self, requests: impl IntoIterator<Item = oneshot::Sender<SyncAnswer>>, now: Instant) {
        self.0.extend(requests.into_iter().map(|answer| Request { target: Target::Look, added: now, answer }));
    }

    /// Whether no sync is waiting.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// What an earlier session captured no longer counts: look again.
    pub(super) fn forget_targets(&mut self) {
        self.0.iter_mut().for_each(|request| request.target = Target::Look);
    }

    /// The database was checked: the syncs that waited for this need exactly what was found.
    pub(super) fn looked(&mut self) {
        self.advance(Target::Look, Target::Capture);
    }

    /// Everything that the last look found is captured, up to `last`.
    pub(super) fn captured(&mut self, last: Txid) {
        self.advance(Target::Capture, Target::Acknowledged(last));
    }

    fn advance(&mut self, from: Target, to: Target) {
        self.0.iter_mut().filter(|request| request.target == from).for_each(|request| request.target = to);
    }

    /// Answers the syncs whose transaction this receipt acknowledges. Before each answer, `confirm` gets a moment before
    /// which all commits are acknowledged.
    pub(super) fn answer(&mut self, receipt: &Receipt, mut confirm: impl FnMut(Instant)) {
        let head = receipt.position.txid;
        let is_done = |target: Target| matches!(target, Target::Acknowledged(txid) if txid <= head);
        for request in self.0.extract_if(.., |request| is_done(request.target)) {
            confirm(request.added);
            // The caller may be gone.
            let _ = request.answer.send(Ok(receipt.clone()));
        }
    }

    /// Answers all with an error.
    pub(super) fn refuse(&mut self, error: &SyncError) {
        for request in self.0.drain(..) {
            let _ = request.answer.send(Err(error.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use seawall_proto::position::{Epoch, Incarnation, Position};

    use super::*;

    fn receipt(txid: u64) -> Receipt {
        let position = Position { txid: Txid(txid), ..Position::default() };
        Receipt {
            cluster: Bytes::new(),
            incarnation: Incarnation(1),
            position,
            epoch: Epoch(1),
            destinations: BTreeMap::new(),
            voters: 0,
        }
    }

    #[test]
    fn a_sync_waits_for_the_look_after_it_and_for_no_later_one() {
        let mut waiting = Waiting::default();
        let (early, mut early_answer) = oneshot::channel();
        let (late, mut late_answer) = oneshot::channel();
        waiting.add([early], Instant::from_nanos(1));
        waiting.looked();
        waiting.add([late], Instant::from_nanos(2));
        waiting.captured(Txid(5));
        waiting.answer(&receipt(4), |_| panic!("nothing is confirmed yet"));
        assert!(early_answer.try_recv().is_err());
        let mut confirmed = Vec::new();
        waiting.answer(&receipt(5), |at| confirmed.push(at.as_nanos()));
        assert_eq!(confirmed, [1]);
        assert_eq!(early_answer.try_recv().unwrap().unwrap().position.txid, Txid(5));
        assert!(late_answer.try_recv().is_err());
        waiting.looked();
        waiting.captured(Txid(7));
        waiting.answer(&receipt(7), drop);
        assert!(late_answer.try_recv().unwrap().is_ok());
    }

    #[test]
    fn what_an_earlier_session_captured_does_not_count() {
        let mut waiting = Waiting::default();
        let (request, mut answer) = oneshot::channel();
        waiting.add([request], Instant::from_nanos(1));
        waiting.looked();
        waiting.captured(Txid(5));
        waiting.forget_targets();
        waiting.answer(&receipt(9), |_| panic!("nothing is confirmed yet"));
        assert!(answer.try_recv().is_err());
    }
}
