//! Runs the tasks that verify destinations, while this node leads.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use metrics::counter;
use seawall_destination::NamedDestination;
use seawall_host::random;
use seawall_host::task::{OwnedTask, spawn_owned};
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Txid;
use seawall_proto::v1;
use seawall_proto::v1::command::Command;
use seawall_replica::consensus::Replica;
use seawall_replica::due_queue::DueQueue;
use seawall_replica::store::image::ImageStore;

use super::context::{Context, PacedDestination, RequestSnapshot};
use super::expected::{Expected, Lost};
use super::integrity;
use super::look::Look;
use super::pace::Pace;
use super::schedule::{self, Known};
use super::visit::{Memory, VerifyError, verify};
use crate::failures::Failures;
use crate::fanout::{Destinations, FanoutHandle};

/// Handle changes of leadership at most this often.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// New databases are noticed within this, or a tenth of the interval if that is shorter.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(10);
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Between verifications, list the objects every hundredth of their interval, within these limits …
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// … but spend at most one part in this many of the time on that.
const CHECK_SHARE: u32 = 100;
/// Where listing costs money: this many times in an interval, but not more often than this, and only databases that
/// have changed.
const PAID_CHECKS: u32 = 24;
const MIN_PAID_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How often to propose a result. After that, the next verification brings a new one.
const PROPOSALS: u32 = 3;
const PROPOSAL_PAUSE: Duration = Duration::from_secs(1);

/// The running verification of a node. It ends when this is dropped.
pub struct Verifier {
    _task: OwnedTask,
}

impl Verifier {
    /// Verifies the destinations of `fanout` while the node of `replica` leads. Databases that SQLite should check are
    /// restored into `scratch`. Whatever an earlier process left there is deleted.
    pub async fn start(
        fanout: &FanoutHandle,
        replica: Replica,
        images: ImageStore,
        request_snapshot: RequestSnapshot,
        scratch: PathBuf,
    ) -> Self {
        if let Err(error) = integrity::clear(&scratch, "").await {
            tracing::warn!(%error, "cannot delete leftovers of integrity checks");
        }
        let (destinations, options) = (fanout.destinations().clone(), fanout.options().clone());
        let context = Context { replica, images, options, destinations: Vec::new(), request_snapshot, scratch };
        Self { _task: spawn_owned(supervise(Arc::new(context), destinations)) }
    }
}

fn paced(destinations: &[NamedDestination]) -> Vec<PacedDestination> {
    let paced = |named: &NamedDestination| {
        let pace = Arc::new(Pace::new(named.verification.bandwidth));
        PacedDestination { named: named.clone(), pace }
    };
    destinations.iter().map(paced).collect()
}

/// Runs a task for each destination while this node leads.
async fn supervise(mut context: Arc<Context>, destinations: Destinations) {
    let mut tasks: Vec<OwnedTask> = Vec::new();
    let mut listed = Arc::default();
    let mut seen = 0;
    loop {
        let list = destinations.list();
        if !Arc::ptr_eq(&list, &listed) {
            // The replicated state says when each database is due.
            tasks.clear();
            context = Arc::new(Context { destinations: paced(&list), ..Context::clone(&context) });
            listed = list;
        }
        let leads = context.replica.leadership().is_leader;
        if leads && tasks.is_empty() {
            let numbered = context.destinations.iter().enumerate();
            let verified = numbered.filter_map(|(number, it)| Some((number, it.named.verification.interval?)));
            tasks = verified
                .map(|(number, interval)| spawn_owned(Rounds::new(Arc::clone(&context), number, interval).run()))
                .collect();
        } else if !leads {
            tasks.clear();
        }
        match select(pin!(context.replica.raft_status_changed(seen)), pin!(destinations.replaced(&listed))).await {
            Either::Left((counter, _)) => seen = counter,
            Either::Right(_) => {}
        }
        time::sleep(CHECK_INTERVAL).await;
    }
}

/// What the task remembers about one database.
struct Turn {
    /// What was missing when the destination was last listed; `None` if that failed.
    missing: Option<Lost>,
    /// The database's last transaction at that time.
    looked_at: Txid,
    failures: u32,
    memory: Memory,
}

/// The verification of one destination.
struct Rounds {
    context: Arc<Context>,
    number: usize,
    interval: Duration,
    /// Up to which change of a database the turns are current.
    seen: u64,
    turns: BTreeMap<DatabaseName, Turn>,
    /// When they are verified next.
    due: DueQueue<DatabaseName>,
    /// When to list the destination for them next.
    looks: DueQueue<DatabaseName>,
    /// Verifications that the destination did not allow.
    unreadable: Failures,
}

impl Rounds {
    fn new(context: Arc<Context>, number: usize, interval: Duration) -> Self {
        let (due, looks) = (DueQueue::default(), DueQueue::default());
        Self { context, number, interval, seen: 0, turns: BTreeMap::new(), due, looks, unreadable: Failures::default() }
    }

    async fn run(mut self) {
        let poll = (self.interval / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL);
        loop {
            self.notice();
            self.look().await;
            let now = Instant::now();
            let next = self.due.next().unwrap_or(now + poll);
            let database = self.due.soonest(1).next().filter(|_| next <= now);
            match database {
                Some(database) => self.take_turn(&database).await,
                None => time::sleep_until(next.min(now + poll)).await,
            }
        }
    }

    /// Adds databases that have something to upload, and removes those that no longer exist.
    fn notice(&mut self) {
        let name = &self.context.destinations[self.number].named.name;
        for database in self.context.replica.changed_since(&mut self.seen) {
            let Some(view) = self.context.replica.database(&database) else {
                self.turns.remove(&database);
                self.due.set(&database, None);
                self.looks.set(&database, None);
                continue;
            };
            if view.head.txid == 0 || self.turns.contains_key(&database) {
                continue;
            }
            // A problem counts until the next verification, and somebody may have solved it.
            let last = view.verifications.get(name).filter(|last| last.problems == 0);
            let last = last.map(|last| UnixMillis(last.time_ms));
            let known = Known { last, wall_clock: UnixMillis::now() };
            self.due.set(&database, Some(schedule::first(Instant::now(), self.interval, known, share())));
            let first_look = if self.is_listing_free() { Duration::ZERO } else { self.look_interval() };
            self.looks.set(&database, Some(Instant::now() + first_look));
            let (missing, memory) = (Some(Lost::default()), Memory::default());
            self.turns.insert(database, Turn { missing, looked_at: Txid(view.head.txid), failures: 0, memory });
        }
    }

    fn is_listing_free(&self) -> bool {
        self.context.destinations[self.number].named.destination.is_listing_free()
    }

    fn look_interval(&self) -> Duration {
        if self.is_listing_free() {
            (self.interval / 100).clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL)
        } else {
            (self.interval / PAID_CHECKS).max(MIN_PAID_CHECK_INTERVAL)
        }
    }

    /// Lists the objects between verifications, so that deleted ones are replaced soon, and a missing directory is
    /// noticed.
    async fn look(&mut self) {
        let (pause, is_free) = (self.look_interval(), self.is_listing_free());
        // All databases share the time for listing.
        let share = CHECK_SHARE.saturating_mul(u32::try_from(self.turns.len()).unwrap_or(u32::MAX));
        let mut is_away = false;
        for database in self.looks.take_due(Instant::now()) {
            let Some(turn) = self.turns.get_mut(&database) else { continue };
            let (look, begun) =
                (Look { context: &self.context, database: &database, number: self.number }, Instant::now());
            let head = look.head();
            if !is_free && (is_away || turn.looked_at == head) {
                self.looks.set(&database, Some(begun + pause));
                continue;
            }
            let missing = look.take().await;
            let now = Instant::now();
            self.looks.set(&database, Some(now + (now - begun).saturating_mul(share).min(self.interval).max(pause)));
            // Uploads report a store that is away. Verifying all databases would not help.
            is_away = missing.is_none() && !is_free;
            if is_away {
                continue;
            }
            turn.looked_at = head;
            // An object that nobody can replace is missing each time.
            let was_reported = turn.missing.as_ref().is_none_or(|before| before.by_cluster > Txid::NONE);
            if missing != turn.missing && (was_reported || missing != Some(Lost::default())) {
                self.due.set(&database, Some(now));
            }
            turn.missing = missing;
        }
    }

    /// The result of a verification that could not read what was uploaded; `None` if nothing was.
    fn unreadable_result(&self, database: &DatabaseName, error: &VerifyError) -> Option<v1::VerificationResult> {
        let destination = &self.context.destinations[self.number].named.name;
        let view = self.context.replica.database(database)?;
        let Expected { watermark, .. } = Expected::at(&view, destination);
        let before = view.verifications.get(destination);
        let before = before.cloned().unwrap_or_default();
        (watermark > Txid::NONE).then(|| v1::VerificationResult {
            database: database.to_string(),
            destination: destination.clone(),
            incarnation: view.head.incarnation,
            txid: 0,
            time_ms: UnixMillis::now().0.max(before.time_ms.saturating_add(1)),
            problems: 1,
            text: error.to_string(),
            ..before
        })
    }

    async fn take_turn(&mut self, database: &DatabaseName) {
        let Some(turn) = self.turns.get_mut(database) else { return self.due.set(database, None) };
        let destination = &self.context.destinations[self.number].named.name;
        let verified = verify(&self.context, database, self.number, &mut turn.memory).await;
        turn.failures = match &verified {
            // Nothing has been uploaded yet, so the first verification is still to come.
            Ok(Some(result)) if result.txid == 0 && result.problems == 0 => turn.failures.saturating_add(1),
            Ok(Some(_)) => 0,
            Ok(None) | Err(_) => turn.failures.saturating_add(1),
        };
        let next = schedule::next(Instant::now(), self.interval, turn.failures, share());
        self.due.set(database, Some(next));
        let labels = [("database", database.to_string()), ("destination", destination.clone())];
        let failures = counter!("seawall_destination_verification_failures_total", &labels);
        match verified {
            Ok(None) => {}
            Ok(Some(result)) => {
                self.unreadable.succeed(Instant::now());
                failures.increment(u64::from(result.problems > 0));
                report(&self.context.replica, result).await;
            }
            Err(VerifyError::NotLeader) => {}
            Err(error @ VerifyError::Destination(_)) => {
                failures.increment(1);
                // It usually concerns all databases.
                if self.unreadable.fail(false, Instant::now()) {
                    tracing::warn!(%database, destination, %error, "cannot verify a destination; will retry");
                }
                // A remote store may only be unreachable from here. From a directory, nobody can restore now.
                if self.is_listing_free()
                    && let Some(result) = self.unreadable_result(database, &error)
                {
                    report(&self.context.replica, result).await;
                }
            }
        }
    }
}

/// A random number from 0 to 1.
#[expect(clippy::cast_precision_loss, reason = "a share need not be exact")]
fn share() -> f64 {
    random::below(1 << 20) as f64 / f64::from(1_u32 << 20)
}

/// Reports a result to the cluster.
async fn report(replica: &Replica, result: v1::VerificationResult) {
    let command = v1::ProgressCommand { verifications: vec![result], ..v1::ProgressCommand::default() };
    let command = v1::Command { command: Some(Command::Progress(command)) };
    for attempt in 1..=PROPOSALS {
        match replica.propose(command.clone(), bytes::Bytes::new()).await {
            Ok(_) => return,
            Err(error) => tracing::debug!(%error, attempt, "cannot record the result of a verification yet"),
        }
        time::sleep(PROPOSAL_PAUSE).await;
    }
}
