//! Shipping with one claim: capture, send, receive acknowledgements, follow the leader.

mod capturing;
mod link;
mod note_keeper;
mod pace;

pub(super) use capturing::SCRUB_EVERY;
use capturing::SharedSource;
use note_keeper::{NOTE_EVERY, NoteKeeper};
use pace::Pace;

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use parking_lot::Mutex;
use seawall_host::probe::{mutant, sometimes};
use seawall_host::task::OwnedTask;
use seawall_host::time::{self, Instant};
use seawall_host::watch::ChangeSignal;
use seawall_proto::position::{Epoch, Incarnation, PageNumber, Position, Txid};
use seawall_proto::v1::AppendResponse;

use super::cluster::{Cluster, Link};
use super::config::DriverConfig;
use super::end::{End, Suspended};
use super::outbox::Outbox;
use super::shared::{Confirmation, Shared};
use super::source::{Source, Step};
use super::waiting::Waiting;
use crate::Receipt;
use crate::capture::Discontinuity;
use crate::status::DatabaseState;

/// A stream without an answer for this long, although something is in flight, is abandoned.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often an idle database is checked: notifications of changes may be missed.
const SLOW_POLL: Duration = Duration::from_secs(1);
/// The pause between two steps of comparing the whole database with what was captured: about 20 MB a second.
const SCRUB_PAUSE: Duration = Duration::from_millis(50);

/// A database that was in use rests once nobody has had it open for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason for claiming again when the nodes' copies are wrong.
pub(super) const QUARANTINED: &str = "quarantined";

/// What a session starts with.
pub(super) struct Claim {
    pub(super) epoch: Epoch,
    pub(super) incarnation: Incarnation,
    pub(super) head: Position,
    /// The claim was granted a moment ago: there is no need to ask whether the cluster still has that head.
    pub(super) is_fresh: bool,
    /// When the database was last compared with what was captured; `None` if this agent has not done so yet.
    pub(super) scrubbed: Option<Instant>,
}

/// Shipping with one claim.
pub(super) struct Session<'a> {
    config: &'a DriverConfig,
    cluster: &'a mut Cluster,
    shared: &'a Arc<Shared>,
    waiting: &'a mut Waiting,
    changes: &'a Arc<ChangeSignal>,
    source: SharedSource,
    /// Keeps the WAL while it is ahead of what can be shipped.
    keeper: Option<OwnedTask>,
    epoch: Epoch,
    incarnation: Incarnation,
    head: Position,
    /// The cluster has this head, as far as is known.
    knows_head: bool,
    outbox: Outbox,
    link: Option<Link>,
    /// When the last parts of segments were handed to the stream, by their transactions, until they are acknowledged.
    sent: VecDeque<(Txid, Instant)>,
    /// The last time that the leader acknowledged something, that the network accepted something, or that nothing was
    /// in flight.
    progress: Instant,
    /// The head that was claimed.
    claimed: Txid,
    /// The cluster has what this claim started with: a comparison, if one was due.
    caught_up: bool,
    /// The database is being compared.
    resyncing: bool,
    refusals: u32,
    /// Why the cluster had no space for the last transaction.
    no_space: Option<String>,
    pace: Pace,
    scrubbed: Option<Instant>,
    scrub_next: Option<PageNumber>,
    warned: bool,
    /// When something was last committed during this claim, apart from what it started with.
    used: Option<Instant>,
    /// The head that was granted, until it is known whether the file has that state.
    unconfirmed: Option<Position>,
    note: NoteKeeper,
}

enum Event {
    Answer(Result<Option<AppendResponse>, tonic::Status>),
    Changed,
    Requested,
    Tick,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        config: &'a DriverConfig,
        cluster: &'a mut Cluster,
        shared: &'a Arc<Shared>,
        waiting: &'a mut Waiting,
        changes: &'a Arc<ChangeSignal>,
        source: Source,
        Claim { epoch, incarnation, head, is_fresh, scrubbed }: Claim,
    ) -> Self {
        waiting.forget_targets();
        let (now, resyncing, source) = (Instant::now(), source.resyncing(), Arc::new(Mutex::new(source)));
        Self {
            config,
            cluster,
            shared,
            waiting,
            changes,
            resyncing,
            note: NoteKeeper::start(config, shared, &source),
            source,
            keeper: None,
            epoch,
            incarnation,
            head,
            knows_head: is_fresh,
            outbox: Outbox::new(head.txid, head.checksum, &config.sizes),
            link: None,
            sent: VecDeque::new(),
            progress: now,
            claimed: head.txid,
            caught_up: false,
            refusals: 0,
            no_space: None,
            pace: Pace::new(now),
            scrubbed,
            scrub_next: None,
            warned: false,
            used: None,
            unconfirmed: is_fresh.then_some(head),
        }
    }

    /// Ships until something ends the claim; also returns whether the cluster has what the claim started with.
    pub(super) async fn run(mut self) -> (End, bool) {
        loop {
            if let Err(end) = self.turn().await {
                self.shared.watch_replaced(self.source.lock().take_replaced());
                return (self.with_comparison_due(end), self.caught_up);
            }
        }
    }

    /// If this session was still comparing the database, or shipping the result, the next one has to begin with that:
    /// the WAL may prove that nothing is missing from it, but not from the file.
    fn with_comparison_due(&self, end: End) -> End {
        match end {
            End::Missing(error) | End::Unusable(error)
                if self.source.lock().resyncing() || self.outbox.segments() > 0 =>
            {
                End::Reclaim { reason: "interrupted", error }
            }
            end => end,
        }
    }

    async fn turn(&mut self) -> Result<(), End> {
        if self.cluster.is_claimed_elsewhere() {
            return Err(End::OtherCluster);
        }
        if self.link.is_none() {
            self.keep_wal();
            self.connect().await?;
        }
        self.drain().await?;
        if self.link.is_none() {
            return Ok(());
        }
        if !self.outbox.is_awaiting() {
            self.progress = Instant::now();
        } else if self.progress.elapsed() > RESPONSE_TIMEOUT {
            self.disconnect("the leader acknowledges nothing");
            return Ok(());
        }
        if self.outbox.is_full() {
            sometimes("agent held up by what is not acknowledged");
            self.keep_wal();
            return self.pause(SLOW_POLL, false).await;
        }
        let requests = self.shared.take_requests();
        let due_in = self.pace.due_in(Instant::now());
        if requests.is_empty() && !due_in.is_zero() {
            return self.pause(due_in, true).await;
        }
        self.waiting.add(requests, Instant::now());
        let step = self.step().await?;
        self.pace.looked(&step, Instant::now());
        self.take_in(step).await?;
        self.shared.end_turn();
        Ok(())
    }

    async fn take_in(&mut self, step: Step) -> Result<(), End> {
        self.shared.watch_replaced(step.replaced);
        if step.has_missed_wal {
            self.config.keeper.missed(self.config, self.shared);
        }
        for piece in step.pieces {
            let ends = piece.end.is_some();
            if ends {
                self.unconfirmed = None;
            }
            for part in self.outbox.add(piece) {
                self.count_bytes(part.payload.len());
                self.send(part).await?;
            }
            if ends {
                self.report();
            }
        }
        if step.transactions > 0 {
            metrics::counter!("seawall_agent_transactions_total", "database" => self.config.name.to_string())
                .increment(step.transactions);
        }
        if mutant("agent-acknowledges-before-quorum") {
            self.outbox.acknowledge(step.last);
            self.report();
        }
        self.shared.update(|status| status.shipped = step.last);
        if step.looked {
            self.waiting.looked();
        }
        if step.caught_up {
            if let Some(head) = self.unconfirmed.take_if(|_| !step.is_resyncing) {
                self.note.acknowledged(head);
            }
            self.keeper = None;
            self.waiting.captured(step.last);
            self.answer_waiting();
        }
        if let Some(discontinuity) = step.discontinuity {
            let reason = discontinuity.reason();
            if discontinuity == Discontinuity::Rewritten {
                // Programs that only have it open for a moment cause this.
                tracing::info!(database = %self.config.name, "comparing the database: {discontinuity}");
            } else {
                tracing::warn!(database = %self.config.name, reason, "comparing the database: {discontinuity}");
            }
            self.count_resync(reason);
        }
        if step.found && !self.resyncing {
            self.used = Some(Instant::now());
        }
        self.resyncing = step.is_resyncing;
        if !self.resyncing {
            self.set_live();
            self.caught_up |= self.outbox.segments() == 0 || self.outbox.acknowledged().0 > self.claimed;
        }
        if !step.found && !step.busy {
            if !self.warned {
                self.warn().await?;
            }
            if self.scrub().await? {
                self.pace.within(SCRUB_PAUSE, Instant::now());
            } else if step.caught_up {
                self.suspend()?;
            }
        }
        Ok(())
    }

    /// Ends this session if nobody has the database open and nothing is left to do.
    fn suspend(&mut self) -> Result<(), End> {
        let is_shipped = self.caught_up && self.outbox.segments() == 0;
        let is_done = is_shipped && self.waiting.is_empty();
        if !is_done || self.used.is_some_and(|at| at.elapsed() < IDLE_TIMEOUT) {
            return Ok(());
        }
        // In this order: renewing the note changes what is kept of the file.
        let is_noted = self.note.is_done();
        let Some(capture) = self.source.try_lock().and_then(|source| source.suspend()) else { return Ok(()) };
        if !is_noted {
            self.note.closed();
            self.pace.within(NOTE_EVERY, Instant::now());
            return Ok(());
        }
        let Self { incarnation, head, epoch, scrubbed, .. } = *self;
        Err(End::Suspended(Box::new(Suspended { capture: Arc::new(capture), incarnation, head, epoch, scrubbed })))
    }

    /// Waits for the first event; if `watching`, that includes changes of the files and requests.
    async fn pause(&mut self, delay: Duration, watching: bool) -> Result<(), End> {
        let Some(link) = &mut self.link else { return Ok(()) };
        let event = {
            let answer = pin!(link.answers.message());
            let (shared, changes) = (self.shared, self.changes);
            let noticed = pin!(async move {
                if !watching {
                    return std::future::pending().await;
                }
                match select(pin!(shared.requested.notified()), pin!(changes.changed())).await {
                    Either::Left(_) => Event::Requested,
                    Either::Right(_) => Event::Changed,
                }
            });
            match select(answer, select(noticed, pin!(time::sleep(delay)))).await {
                Either::Left((answer, _)) => Event::Answer(answer),
                Either::Right((Either::Left((event, _)), _)) => event,
                Either::Right((Either::Right(_), _)) => Event::Tick,
            }
        };
        match event {
            Event::Answer(answer) => self.answer(answer).await,
            Event::Changed => {
                self.pace.changed(Instant::now());
                Ok(())
            }
            Event::Requested | Event::Tick => Ok(()),
        }
    }

    fn set_live(&self) {
        if self.link.is_some() {
            self.shared.update(|status| {
                status.state = DatabaseState::Live;
                status.gathering = false;
                status.last_error = None;
            });
        }
    }

    /// Updates what is acknowledged.
    fn report(&mut self) {
        let (txid, checksum) = self.outbox.acknowledged();
        if txid != self.head.txid {
            self.head = Position { txid, checksum };
            self.note.acknowledged(self.head);
        }
        let pending = self.outbox.bytes() as u64;
        let (head, mut lag) = (self.head, 0);
        self.shared.update(|status| {
            status.head = head;
            status.pending_bytes = pending;
            lag = status.shipped.0.saturating_sub(txid.0);
        });
        let name = || self.config.name.to_string();
        metrics::gauge!("seawall_agent_pending_bytes", "database" => name()).set(pending as f64);
        metrics::gauge!("seawall_agent_lag_transactions", "database" => name()).set(lag as f64);
        self.answer_waiting();
    }

    fn answer_waiting(&mut self) {
        let cluster = self.cluster.claimed().clone();
        let receipt = Receipt {
            cluster,
            incarnation: self.incarnation,
            position: self.head,
            epoch: self.epoch,
            destinations: BTreeMap::new(),
            voters: 0,
        };
        self.waiting.answer(&receipt, |at| self.shared.confirm(Confirmation { at, cluster: receipt.cluster.clone() }));
    }

    fn count_bytes(&self, bytes: usize) {
        metrics::counter!("seawall_agent_shipped_bytes_total", "database" => self.config.name.to_string())
            .increment(bytes as u64);
    }

    fn count_resync(&self, reason: &'static str) {
        self.shared.update(|status| *status.resyncs.entry(reason.to_owned()).or_default() += 1);
        let name = self.config.name.to_string();
        metrics::counter!("seawall_agent_resyncs_total", "database" => name, "reason" => reason).increment(1);
    }
}
