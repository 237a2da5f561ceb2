//! The stream to the leader: finding it, sending, answers and refusals.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use seawall_host::backoff::Backoff;
use seawall_host::probe::{mutant, sometimes};
use seawall_host::time::Instant;
use seawall_host::{random, task, time};
use seawall_proto::position::Txid;
use seawall_proto::v1::append_response::{Outcome, Reason, Refused};
use seawall_proto::v1::{self, AppendOpen, AppendRequest, AppendResponse, SegmentPart};

use super::{End, Event, QUARANTINED, RESPONSE_TIMEOUT, SLOW_POLL, Session};
use crate::ship::cluster::describe;
use crate::ship::cluster_error::ClusterError;
use crate::ship::outbox::Reconciled;
use crate::ship::report::send_reports;
use crate::status::DatabaseState;

/// After this many refusals without an acknowledgement, the database is claimed again.
const MAX_REFUSALS: u32 = 3;
/// The pause between attempts while nodes have no space.
const NO_SPACE_PAUSE: Duration = Duration::from_secs(2);
/// The pause between attempts to reach the leader.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
const MAX_RECONNECT_PAUSE: Duration = Duration::from_secs(2);

impl Session<'_> {
    /// Handles the answers that have arrived.
    pub(super) async fn drain(&mut self) -> Result<(), End> {
        while let Some(link) = &mut self.link {
            let ready = futures::FutureExt::now_or_never(link.answers.message());
            match ready {
                Some(answer) => self.answer(answer).await?,
                None => break,
            }
        }
        Ok(())
    }

    pub(super) async fn answer(&mut self, answer: Result<Option<AppendResponse>, tonic::Status>) -> Result<(), End> {
        if let Ok(Some(AppendResponse { cluster_time_ms, outcome, nodes })) = &answer {
            // The answer was sent after what it acknowledges.
            let mut asked = None;
            if let Some(Outcome::Committed(txid)) = outcome {
                while self.sent.front().is_some_and(|(sent, _)| sent.0 <= *txid) {
                    asked = self.sent.pop_front().map(|(_, at)| at);
                }
            }
            self.cluster.observe_time(*cluster_time_ms, asked);
            self.cluster.observe_members(nodes);
        }
        match answer.map(|answer| answer.map(|answer| answer.outcome)) {
            Ok(Some(Some(Outcome::Committed(txid)))) => {
                // It may acknowledge nothing new: then the cluster is still working on what is in flight.
                self.progress = Instant::now();
                if Txid(txid) > self.outbox.acknowledged().0 {
                    self.refusals = 0;
                }
                self.outbox.acknowledge(Txid(txid));
                self.report();
                if self.used.is_none() && self.outbox.segments() == 0 {
                    // If nobody has the database open, it can rest now.
                    self.pace.within(Duration::ZERO, Instant::now());
                }
                Ok(())
            }
            Ok(Some(Some(Outcome::Refused(refused)))) => self.refused(&refused).await,
            Ok(Some(None) | None) => {
                self.disconnect("the leader ended the stream");
                Ok(())
            }
            Err(status) => {
                self.disconnect(status.message());
                Ok(())
            }
        }
    }

    pub(super) async fn refused(&mut self, refused: &Refused) -> Result<(), End> {
        let error = describe(refused);
        let reclaim = |reason| Err(End::Reclaim { reason, error: error.clone() });
        self.link = None;
        self.cluster.set_leader_hint(&refused.leader_address);
        match refused.reason() {
            Reason::Fenced => Err(End::Fenced(error)),
            Reason::Invalid => reclaim("invalid"),
            Reason::Quarantined => reclaim(QUARANTINED),
            Reason::NotAdjacent if self.refusals >= MAX_REFUSALS => reclaim("not-adjacent"),
            Reason::NotAdjacent => {
                // Parts from the previous stream may have been committed since the head was read.
                self.refusals += 1;
                Ok(())
            }
            Reason::NoSpace => {
                sometimes("agent told to wait for space");
                if self.database_bytes().is_some_and(|now| now < self.outbox.database_bytes() / 2) {
                    // What was refused may never fit, and is no longer needed.
                    return reclaim("shrunk");
                }
                self.no_space = Some(error.clone());
                self.set_waiting(error);
                self.keep_wal();
                time::sleep(random::jitter(NO_SPACE_PAUSE)).await;
                Ok(())
            }
            Reason::NotLeader | Reason::Unknown | Reason::Unspecified => {
                self.set_waiting(error);
                Ok(())
            }
        }
    }

    pub(super) fn disconnect(&mut self, error: &str) {
        self.link = None;
        self.cluster.set_leader_hint("");
        self.set_waiting(error.to_owned());
    }

    /// Nothing can be shipped at the moment, for this reason.
    pub(super) fn set_waiting(&self, error: String) {
        tracing::debug!(database = %self.config.name, error, "looking for the leader");
        self.shared.update(|status| {
            status.state = DatabaseState::Waiting;
            status.last_error = Some(error);
        });
    }

    /// Finds the leader, learns what it has, opens a stream, and sends what it lacks again.
    pub(super) async fn connect(&mut self) -> Result<(), End> {
        let mut attempts = Backoff::new(RECONNECT_PAUSE, MAX_RECONNECT_PAUSE);
        loop {
            if self.cluster.is_claimed_elsewhere() {
                return Err(End::OtherCluster);
            }
            let learned = if std::mem::take(&mut self.knows_head) {
                self.report();
                Ok(())
            } else {
                match self.cluster.head(&self.config.name).await {
                    Ok(Some((head, epoch))) => {
                        self.reconcile(&head, epoch)?;
                        Ok(())
                    }
                    Ok(None) => {
                        let error = format!("the cluster no longer knows `{}`", self.config.name);
                        return Err(End::Reclaim { reason: "unknown-database", error });
                    }
                    Err(error) => Err(error),
                }
            };
            let opened = match learned {
                Ok(()) => self.open_stream().await,
                Err(error) => Err(error),
            };
            let Err(failed) = opened else { break };
            if self.cluster.is_claimed_elsewhere() {
                continue;
            }
            self.set_waiting(failed.to_string());
            self.cluster.pause(&mut attempts).await;
        }
        self.progress = Instant::now();
        for part in self.outbox.parts() {
            sometimes("part sent again by another stream");
            self.send(part).await?;
        }
        Ok(())
    }

    async fn open_stream(&mut self) -> Result<(), ClusterError> {
        let open = AppendOpen {
            database: self.config.name.to_string(),
            incarnation: self.incarnation.0,
            epoch: self.epoch.0,
            agent_id: self.config.agent_id,
            database_bytes: self.database_bytes().unwrap_or(0),
        };
        let mut link = self.cluster.append(open).await?;
        let reports = send_reports(link.parts.clone(), Arc::clone(self.shared));
        link.reports = Some(task::spawn_owned(reports));
        self.link = Some(link);
        self.sent.clear();
        Ok(())
    }

    pub(super) fn reconcile(&mut self, head: &v1::Head, epoch: u64) -> Result<(), End> {
        if epoch > self.epoch.0 {
            let error = format!("another agent has claimed `{}` with epoch {epoch}", self.config.name);
            return Err(End::Fenced(error));
        }
        let before = self.outbox.segments();
        let reconciled = if mutant("retry-without-dedupe") {
            Reconciled::Resend
        } else if head.incarnation == self.incarnation.0 {
            self.outbox.reconcile(head)
        } else {
            Reconciled::Foreign
        };
        if self.outbox.segments() < before {
            sometimes("unknown outcome resolved by reading the head");
        }
        self.report();
        match reconciled {
            Reconciled::Resend => Ok(()),
            Reconciled::NotKept => {
                let interrupted = || "a large transaction was interrupted while being shipped".to_owned();
                let error = self.no_space.take().unwrap_or_else(interrupted);
                Err(End::Reclaim { reason: "large-transaction-cut-off", error })
            }
            Reconciled::Foreign => {
                let error =
                    format!("the newest state in the cluster, txid {}, was not shipped by this agent", head.txid);
                Err(End::Reclaim { reason: "foreign-head", error })
            }
        }
    }

    /// Hands a part to the network. Without a stream it waits in the outbox for the next one.
    pub(super) async fn send(&mut self, part: SegmentPart) -> Result<(), End> {
        let ends = part.is_last.then_some(Txid(part.last));
        let message = AppendRequest { message: Some(v1::append_request::Message::Part(part)) };
        let stalled = Instant::now();
        while let Some(link) = &self.link {
            if let Ok(permit) = link.parts.try_reserve() {
                permit.send(message);
                self.progress = Instant::now();
                self.sent.extend(ends.map(|last| (last, self.progress)));
                return Ok(());
            }
            self.keep_wal();
            let Some(link) = &mut self.link else { break };
            let event = if link.parts.is_closed() {
                // The stream has ended; the answers say why, if there are any.
                let last = time::timeout(SLOW_POLL, link.answers.message()).await;
                Event::Answer(last.unwrap_or(Ok(None)))
            } else {
                let answer = pin!(link.answers.message());
                match select(answer, pin!(time::timeout(SLOW_POLL, link.parts.reserve()))).await {
                    Either::Left((answer, _)) => Event::Answer(answer),
                    Either::Right(_) => Event::Tick,
                }
            };
            match event {
                Event::Answer(answer) => self.answer(answer).await?,
                _ if stalled.elapsed() > RESPONSE_TIMEOUT => self.disconnect("the leader accepts nothing"),
                _ => {}
            }
        }
        Ok(())
    }
}
