//! One agent's append stream: verifies and admits its parts, proposes them in order, and answers in order.

mod admit;
mod answers;
mod collect;
mod unread;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, Either, select};
use futures::{FutureExt, StreamExt};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_host::{random, task};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Epoch, Incarnation, Txid};
use seawall_proto::segment::is_quick;
use seawall_proto::v1::{self, append_response as answer};
use seawall_replica::consensus::ProposeError;
use seawall_replica::state::{Applied, SegmentRecord};
use tokio::sync::{OwnedMutexGuard, mpsc};
use tonic::{Status, Streaming};

use self::answers::answer_all;
pub(super) use self::unread::Answers;
use self::unread::{Answerer, answers};
use super::Shared;
use super::claim::Holder;
use super::head_vector::{HeadVector, VerifyError};
use super::streams::Registration;
use crate::restore::show_time;
use crate::security::Caller;
use crate::service::admission::{Admitted, NoSpace};

/// Number of parts that are proposed and not answered yet. The node's admission limits their bytes.
const PIPELINE: usize = 1024;
/// A stream without parts for this long frees its memory.
const IDLE: Duration = Duration::from_secs(60);
/// How many transactions back to look for a state to which the database may have returned.
const RECENT: u64 = 1000;
/// How long the first message may take.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// An unfinished transaction whose next part takes longer is given up once disk space is short: the parts that have
/// arrived, and everything after them, must stay in the log until it ends.
const PART_TIMEOUT: Duration = Duration::from_secs(5);
const SPACE_CHECK: Duration = Duration::from_secs(1);

/// The outcome of a proposal.
type Outcome = BoxFuture<'static, Result<Applied, ProposeError>>;

/// An answer that is due. Answers keep the order of the parts.
enum Pending {
    Proposed { outcome: Outcome, since: Instant, _admitted: Admitted },
    Refused(Refusal),
}

enum Event {
    Message(Option<v1::append_request::Message>),
    /// Check whether the stream may continue.
    Changed,
    Idle,
    /// Others need the space that the unfinished transaction takes.
    Crowded(NoSpace),
    Ended,
}

/// A stream whose first message was accepted.
struct AppendStream {
    shared: Arc<Shared>,
    database: DatabaseName,
    incarnation: Incarnation,
    epoch: Epoch,
    term: u64,
    /// A random id, which distinguishes its parts from those of any other stream.
    id: u64,
    registration: Registration,
    vector: Option<HeadVector>,
    /// Bytes that have arrived of the current multi-part transaction.
    arrived: u64,
    /// When the last part arrived.
    last_part: Instant,
    /// The database's size after everything that was admitted, in bytes.
    size: u64,
    /// Whether a whole segment was admitted.
    has_admitted: bool,
    /// Whether the log already says that its commit times are far ahead.
    stamps_told: bool,
}

/// Serves one stream; ends when it does.
pub(super) fn serve(shared: Arc<Shared>, caller: Caller, inbound: Streaming<v1::AppendRequest>) -> Answers {
    let (answerer, answers) = answers();
    task::spawn(run(shared, caller, inbound, answerer));
    answers
}

async fn run(shared: Arc<Shared>, caller: Caller, mut inbound: Streaming<v1::AppendRequest>, answers: Answerer) {
    let first = time::timeout(OPEN_TIMEOUT, inbound.next()).await;
    // Before revealing anything about the database.
    let allowed = may_open(&caller, &first);
    if let Err(status) = allowed {
        return answers.end(Err(status));
    }
    let (queue, pending) = mpsc::channel(PIPELINE);
    let answering = task::spawn(answer_all(Arc::clone(&shared), pending, answers));
    let opened = match first {
        Ok(Some(Ok(v1::AppendRequest { message: Some(v1::append_request::Message::Open(open)) }))) => {
            open_stream(shared, open)
        }
        Ok(Some(Ok(_))) => Err(refusal(answer::Reason::Invalid, "the first message of a stream must be `open`")),
        Err(time::Elapsed) => Err(refusal(answer::Reason::Invalid, "the stream was not opened in time")),
        Ok(Some(Err(_)) | None) => return,
    };
    match opened {
        Err(refused) => _ = queue.send(Pending::Refused(refused)).await,
        Ok(stream) => {
            let (turn, ended) = match stream.wait_for_turn().await {
                Ok(turn) => (Some(turn), stream.run(&mut inbound, &queue).await),
                Err(refused) => (None, Err(refused)),
            };
            if let Err(refused) = ended {
                let _ = queue.send(Pending::Refused(refused)).await;
            }
            drop(queue);
            let _ = answering.await;
            drop(turn);
        }
    }
}

/// Whether the caller may open the stream that the first message asks for.
fn may_open(
    caller: &Caller,
    first: &Result<Option<Result<v1::AppendRequest, Status>>, time::Elapsed>,
) -> Result<(), Status> {
    match first {
        Ok(Some(Ok(v1::AppendRequest { message: Some(v1::append_request::Message::Open(open)) }))) => {
            if let Ok(database) = open.database.parse() {
                return caller.check(&database);
            }
        }
        // It is not a valid message.
        Ok(Some(Err(status))) => return Err(status.clone()),
        // The client is gone, or has asked for nothing.
        _ => {}
    }
    caller.names_none();
    Ok(())
}

/// Why a stream ends.
struct Refusal(Box<answer::Refused>);

impl Refusal {
    fn with_head(mut self, head: Option<v1::Head>) -> Self {
        self.0.head = head;
        self
    }

    fn with_leader(mut self, address: Option<String>) -> Self {
        self.0.leader_address = address.unwrap_or_default();
        self
    }
}

fn refusal(reason: answer::Reason, message: impl ToString) -> Refusal {
    let message = message.to_string();
    Refusal(Box::new(answer::Refused { reason: reason.into(), message, head: None, leader_address: String::new() }))
}

fn open_stream(shared: Arc<Shared>, open: v1::AppendOpen) -> Result<AppendStream, Refusal> {
    use answer::Reason::{Fenced, Invalid, NotAdjacent, NotLeader};
    let database: DatabaseName = open.database.parse().map_err(|error| refusal(Invalid, error))?;
    let leadership = shared.replica.leadership();
    if !leadership.is_leader {
        return Err(refusal(NotLeader, "another node leads").with_leader(leadership.leader_address));
    }
    let Some(view) = shared.replica.database(&database) else {
        return Err(refusal(Invalid, format!("there is no database `{database}`: claim it first")));
    };
    let (incarnation, epoch) = (Incarnation(open.incarnation), Epoch(open.epoch));
    let refused = |reason, message: String| refusal(reason, message).with_head(Some(view.head.clone()));
    if epoch > view.epoch {
        return Err(refused(Invalid, format!("epoch {epoch} was never granted; the newest is {}", view.epoch)));
    }
    if epoch < view.epoch || open.agent_id != view.agent_id {
        sometimes("stream of an older epoch refused");
        return Err(refused(Fenced, format!("`{}` claimed `{database}` with epoch {}", view.agent_label, view.epoch)));
    }
    if incarnation.0 != view.head.incarnation {
        return Err(refused(NotAdjacent, "the database was removed, and has come again".to_owned()));
    }
    let holder = Holder { agent_id: open.agent_id, label: view.agent_label.clone(), epoch };
    let id = random::u64();
    let registration = shared.streams.register(&database, holder, id);
    let registration = registration.ok_or_else(|| refused(Fenced, "a newer epoch streams".to_owned()))?;
    if open.database_bytes > 0
        && let Some(known) = shared.too_large.lock().get_mut(&database)
    {
        known.bytes = known.bytes.min(open.database_bytes);
    }
    let term = leadership.term;
    let size = u64::from(view.head.page_count) * u64::from(view.head.page_size);
    Ok(AppendStream {
        shared,
        database,
        incarnation,
        epoch,
        term,
        id,
        registration,
        vector: None,
        arrived: 0,
        last_part: Instant::now(),
        size,
        has_admitted: false,
        stamps_told: false,
    })
}

impl AppendStream {
    /// Waits for the proposals of the previous stream, so that the head no longer moves. Gives up when another stream
    /// replaces this one, so that waiting streams do not pile up.
    async fn wait_for_turn(&self) -> Result<OwnedMutexGuard<()>, Refusal> {
        let mut turn = pin!(Arc::clone(&self.registration.turn).lock_owned());
        loop {
            self.check()?;
            if let Either::Left((turn, _)) = select(turn.as_mut(), pin!(self.registration.changed())).await {
                return Ok(turn);
            }
        }
    }

    /// Runs until the agent ends the stream. The error says why the stream may not continue.
    async fn run(
        mut self,
        inbound: &mut Streaming<v1::AppendRequest>,
        queue: &mpsc::Sender<Pending>,
    ) -> Result<(), Refusal> {
        loop {
            self.check()?;
            let part = match self.next(inbound, queue).await {
                Event::Message(Some(v1::append_request::Message::Part(part))) => part,
                Event::Message(Some(v1::append_request::Message::Report(report))) => {
                    self.registration.report(&report);
                    continue;
                }
                Event::Message(_) => {
                    return Err(refusal(answer::Reason::Invalid, "only parts and reports follow `open`"));
                }
                Event::Changed => continue,
                Event::Idle => {
                    self.vector = self.vector.take().filter(HeadVector::is_within_segment);
                    continue;
                }
                Event::Crowded(shortage) => return Err(self.give_up(shortage)),
                Event::Ended => return Ok(()),
            };
            let pending = self.propose(part).await?;
            if queue.send(pending).await.is_err() {
                return Ok(());
            }
            self.last_part = Instant::now();
        }
    }

    async fn next(&self, inbound: &mut Streaming<v1::AppendRequest>, queue: &mpsc::Sender<Pending>) -> Event {
        let closed = pin!(queue.closed());
        let changed = pin!(self.registration.changed());
        let idle = pin!(time::sleep(IDLE));
        let crowded = pin!(self.space_is_needed());
        // Before the next message: reports may follow one another without a pause.
        let checks = select(select(closed, changed), crowded);
        match select(checks, select(inbound.next(), idle)).await {
            Either::Left((Either::Left((Either::Left(_), _)), _)) => Event::Ended,
            Either::Left((Either::Left((Either::Right(_), _)), _)) => Event::Changed,
            Either::Left((Either::Right((shortage, _)), _)) => Event::Crowded(shortage),
            Either::Right((Either::Right(_), _)) => Event::Idle,
            Either::Right((Either::Left((Some(Ok(request)), _)), _)) => Event::Message(request.message),
            // A broken connection ends the stream, too. Nobody reads the answers that are still due.
            Either::Right((Either::Left((None | Some(Err(_)), _)), _)) => Event::Ended,
        }
    }

    /// Completes if disk space is short while the next part of a transaction does not arrive.
    async fn space_is_needed(&self) -> NoSpace {
        if !self.vector.as_ref().is_some_and(HeadVector::is_within_segment) {
            return std::future::pending().await;
        }
        loop {
            if self.last_part.elapsed() >= PART_TIMEOUT
                && let Some(shortage) = self.shared.admission.refuses()
            {
                return shortage;
            }
            time::sleep(SPACE_CHECK).await;
        }
    }

    /// Checks whether the stream may continue.
    fn check(&self) -> Result<(), Refusal> {
        let leadership = self.shared.replica.leadership();
        if !leadership.is_leader || leadership.term != self.term {
            let refused = refusal(answer::Reason::NotLeader, "another term began");
            return Err(refused.with_leader(leadership.leader_address));
        }
        if !self.registration.is_displaced() {
            return Ok(());
        }
        let view = self.shared.replica.database(&self.database);
        let (epoch, head) = view.map_or((self.epoch, None), |view| (view.epoch, Some(view.head)));
        let refused = if epoch > self.epoch {
            sometimes("stream ended by a newer claim");
            refusal(answer::Reason::Fenced, format!("epoch {epoch} was claimed"))
        } else {
            refusal(answer::Reason::Unknown, "another stream or a claim has interrupted this stream")
        };
        Err(refused.with_head(head))
    }

    async fn propose(&mut self, mut part: v1::SegmentPart) -> Result<Pending, Refusal> {
        let since = Instant::now();
        while mutant("append-waits-for-destinations") && self.is_an_upload_failing() {
            time::sleep(Duration::from_millis(100)).await;
        }
        let admitted = self.admit(&part).await?;
        let mut vector = match self.vector.take() {
            Some(vector) => vector,
            None => self.collect_vector().await?,
        };
        let payload_len = part.payload.len();
        let verified = if part.part == 0 && is_quick(&part.payload) {
            vector.verify(&part)
        } else {
            // Where it delays no other task.
            let job = move || {
                let verified = vector.verify(&part);
                (vector, part, verified)
            };
            let done = task::blocking(job).await;
            let verified;
            (vector, part, verified) = done.map_err(|error| self.refused(answer::Reason::Unknown, error))?;
            verified
        };
        if let Err(error) = verified {
            let reason = match error {
                VerifyError::NotAdjacent { .. } => {
                    sometimes("append that does not continue the head refused");
                    answer::Reason::NotAdjacent
                }
                VerifyError::Invalid(_) => {
                    tracing::error!(database = %self.database, %error, "refused an invalid segment");
                    answer::Reason::Invalid
                }
            };
            return Err(self.refused(reason, error));
        }
        self.vector = Some(vector);
        // Check again, because verifying takes time.
        self.check()?;
        let stamp = self.shared.look_at_stamp(&part, &self.database, &mut self.stamps_told);
        stamp.map_err(|cause| self.refused(answer::Reason::Invalid, cause))?;
        if part.resync && part.is_last {
            self.tell_if_back(&part);
        }
        let payload: Bytes = std::mem::take(&mut part.payload);
        let reached = part.is_last.then(|| v1::Head { txid: part.last, ..v1::Head::default() });
        let append = v1::AppendCommand {
            database: self.database.to_string(),
            incarnation: self.incarnation.0,
            epoch: self.epoch.0,
            part: Some(part),
            payload_len: payload_len as u32,
            stream: self.id,
        };
        let command = v1::Command { command: Some(v1::command::Command::Append(append)) };
        let mut outcome = self.shared.replica.submit(command, payload).await;
        if mutant("node-acknowledges-before-quorum") {
            task::spawn(outcome);
            outcome = futures::future::ready(Ok(Applied::Appended { head: reached.unwrap_or_default() })).boxed();
        }
        Ok(Pending::Proposed { outcome, since, _admitted: admitted })
    }

    /// Logs that a comparison has led back to an earlier state. Nobody else may notice that the database lost commits.
    fn tell_if_back(&self, part: &v1::SegmentPart) {
        let newest = part.first.saturating_sub(1);
        let after = Txid(newest.saturating_sub(RECENT));
        let records = self.shared.replica.segments(&self.database, self.incarnation, after, RECENT as usize);
        let is_it = |record: &&SegmentRecord| record.last.0 < newest && record.checksum_after.0 == part.checksum_after;
        if let Some(earlier) = records.iter().rev().find(is_it) {
            tracing::warn!(
                database = %self.database,
                "the database is back at its state of txid {}, of {}: an older file was put in its place, or its machine \
                 was reset. The backup follows it; txid {newest} still has what was committed since: \
                 `seawall restore --txid {newest}`",
                earlier.last,
                show_time(UnixMillis(earlier.commit_time_ms))
            );
        }
    }

    fn refused(&self, reason: answer::Reason, message: impl ToString) -> Refusal {
        let head = self.shared.replica.database(&self.database).map(|view| view.head);
        refusal(reason, message).with_head(head)
    }
}
