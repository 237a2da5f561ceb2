//! The task of one database: open, claim, ship, and start again when that ends.

mod claiming;
mod opening;
mod wal_mode;

use std::sync::Arc;
use std::time::Duration;

use seawall_history::{Ancestry, GenerationId, Inode};
use seawall_host::backoff::Backoff;
use seawall_host::probe::sometimes;
use seawall_host::time::Instant;
use seawall_host::watch::ChangeSignal;
use seawall_host::{random, task, time};
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Epoch, Incarnation, PageSize, Position, Txid};
use seawall_proto::state::PageVector;
use seawall_proto::v1::Head;
use tokio::sync::Notify;

use self::opening::Opened;
use super::cluster::Cluster;
use super::config::DriverConfig;
use super::end::{End, Suspended, end_of};
use super::local_copy::LocalCopy;
use super::resting_file::RestingFile;
use super::session::{Claim, QUARANTINED, SCRUB_EVERY, Session};
use super::shared::Shared;
use super::source::{Skip, Source, StartFailed};
use super::waiting::Waiting;
use crate::SyncError;
use crate::capture::Capture;
use crate::status::DatabaseState;

/// The pause before a database that can't be used is tried again.
const UNUSABLE_PAUSE: Duration = Duration::from_secs(1);
/// The pause between two claims in a row that achieved nothing.
const RECLAIM_PAUSE: Duration = Duration::from_millis(100);
const MAX_RECLAIM_PAUSE: Duration = Duration::from_secs(5);
/// The pause before a copy that the cluster does not follow is checked again.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);
const MAX_REFUSED_PAUSE: Duration = Duration::from_mins(10);
/// The pause if a lock is briefly unavailable.
const BUSY_PAUSE: Duration = Duration::from_millis(1);
/// A database that stays locked for this long is locked on purpose.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// How far the last commit may be ahead of the cluster's time for a new generation to go on from its time.
const CLOCK_TOLERANCE_MS: i64 = 60_000;

/// One database's task.
pub(crate) struct Driver {
    config: DriverConfig,
    /// Only for the first claim: if another agent takes over from this one, it keeps the database.
    take_over: bool,
    cluster: Cluster,
    shared: Arc<Shared>,
    waiting: Waiting,
    /// The pause between two checks of a copy that is not followed: each check reads all of it.
    refusals: Backoff,
    /// The file that the cluster last refused.
    refused: Option<LocalCopy>,
    /// The last file that was in WAL mode. If it no longer is, somebody wants it that way.
    seen_in_wal_mode: Option<Inode>,
    /// Set while nobody has the database open.
    suspended: Option<Box<Suspended>>,
}

impl Driver {
    /// Not running yet.
    pub(crate) fn new(config: DriverConfig, cluster: Cluster, shared: Arc<Shared>) -> Self {
        let take_over = config.take_over;
        if let Some(note) = config.claims.restored.get(&config.name) {
            shared.note.restored(note.clone());
        }
        Self {
            take_over,
            config,
            cluster,
            shared,
            waiting: Waiting::default(),
            refusals: Backoff::new(REFUSED_PAUSE, MAX_REFUSED_PAUSE),
            refused: None,
            seen_in_wal_mode: None,
            suspended: None,
        }
    }

    /// Ships the database until nobody has it open, and then returns a driver that can continue, or until another agent
    /// takes over.
    pub(crate) async fn run(mut self) -> Option<Self> {
        let mut reason = None;
        let mut reclaims = Backoff::new(RECLAIM_PAUSE, MAX_RECLAIM_PAUSE);
        loop {
            let before = self.shared.status().head.txid;
            let (end, caught_up) = self.session(reason).await;
            if caught_up {
                reason = None;
            }
            match end {
                // A comparison that was due is still due.
                End::Missing(error) => {
                    self.shared.miss();
                    self.wait_for_file(DatabaseState::Missing, error).await;
                }
                End::Unusable(error) => self.wait_for_file(DatabaseState::Unusable, error).await,
                End::Reclaim { reason: why, error } => {
                    tracing::warn!(
                        database = %self.config.name, reason = why, error,
                        "claiming and comparing the database again"
                    );
                    self.shared.update(|status| status.last_error = Some(error));
                    reason = Some(why);
                    if self.shared.status().head.txid > before {
                        reclaims.reset();
                    }
                    time::sleep(reclaims.next_wait()).await;
                }
                End::Fenced(error) => {
                    sometimes("agent fenced off");
                    self.set(DatabaseState::Fenced, error);
                    self.waiting.refuse(&SyncError::Fenced);
                    self.shared.close(&SyncError::Fenced);
                    return None;
                }
                End::Suspended(suspended) => {
                    self.suspended = Some(suspended);
                    self.cluster.disconnect();
                    return Some(self);
                }
                // It is checked again: it may have been restored.
                End::OtherCopy => {}
                End::OtherCluster => {
                    tracing::warn!(
                        database = %self.config.name,
                        "another cluster has taken the place of the one that the database was shipped to: switching to it"
                    );
                    self.take_over = self.config.take_over;
                    self.shared.update(|status| status.epoch = Epoch::default());
                }
            }
        }
    }

    /// Its configuration.
    pub(crate) const fn config(&self) -> &DriverConfig {
        &self.config
    }

    /// What it shares with the database's handles.
    pub(crate) const fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// What a resting driver knows about the file.
    pub(crate) fn suspended(&self) -> Option<RestingFile> {
        let capture = Arc::clone(&self.suspended.as_ref()?.capture);
        Some(RestingFile { capture, cluster: self.cluster.claimed().clone(), shared: Arc::clone(&self.shared) })
    }

    /// Whether a resting driver has something to do, even if the file is unchanged.
    pub(crate) fn is_due(&self) -> bool {
        let is_late = |suspended: &Suspended| suspended.scrubbed.is_none_or(|at| at.elapsed() >= SCRUB_EVERY);
        self.cluster.is_claimed_elsewhere() || self.suspended.as_deref().is_none_or(is_late)
    }

    /// The database can't be used now, but perhaps later.
    async fn wait_for_file(&self, state: DatabaseState, error: String) {
        self.set(state, error);
        self.shared.end_turn();
        time::sleep(UNUSABLE_PAUSE).await;
    }

    /// The database is not shipped, for this reason; see [`log_problems`](crate::problem_log::log_problems).
    fn set(&self, state: DatabaseState, error: String) {
        self.shared.update(|status| {
            status.state = state;
            status.last_error = Some(error);
        });
    }

    /// From opening the database to the end of its session.
    async fn session(&mut self, reason: Option<&'static str>) -> (End, bool) {
        let changes = Arc::new(self.watch());
        let begun = match self.suspended.take() {
            Some(suspended) => self.wake(*suspended).await,
            None => self.begin(reason).await,
        };
        match begun {
            Ok((source, claim)) => {
                self.shared.update(|status| {
                    status.epoch = claim.epoch;
                    status.head = claim.head;
                    status.shipped = claim.head.txid;
                    status.state = if source.resyncing() { DatabaseState::Resyncing } else { DatabaseState::Live };
                    status.last_error = None;
                });
                let (shared, waiting) = (&self.shared, &mut self.waiting);
                Session::new(&self.config, &mut self.cluster, shared, waiting, &changes, source, claim).run().await
            }
            Err(end) => (end, false),
        }
    }

    /// Continues with the claim that the database had when it started to rest.
    async fn wake(&self, suspended: Suspended) -> Result<(Source, Claim), End> {
        sometimes("database opened again after its agent had let go of it");
        let Suspended { capture, incarnation, head, epoch, scrubbed } = suspended;
        let (clock, sizes) = (Arc::clone(self.cluster.clock()), self.config.sizes.clone());
        let waking = task::blocking(move || Source::wake(&capture, head, clock, &sizes)).await;
        let source = waking.map_err(|error| End::Unusable(error.to_string()))?.map_err(end_of)?;
        Ok((source, Claim { epoch, incarnation, head, is_fresh: false, scrubbed }))
    }

    fn watch(&self) -> ChangeSignal {
        let notify = Arc::new(Notify::new());
        let ringing = Arc::clone(&notify);
        ChangeSignal::new(notify, Some(self.shared.watch(&self.config.path, move || ringing.notify_one())))
    }

    async fn begin(&mut self, reason: Option<&'static str>) -> Result<(Source, Claim), End> {
        // There is no point in claiming a database that can't be read.
        let (mut opened, mut file) = self.open().await?;
        let mut checksum = None;
        let granted = loop {
            if let Some(granted) = self.claim(&file, checksum).await? {
                break granted;
            }
            // Nothing else speaks for the file: the content decides.
            checksum = Some(self.checksum(opened).await?);
            (opened, file) = self.open().await?;
        };
        let mut head = granted.head.clone().unwrap_or_default();
        let (database, epoch) = (&self.config.name, granted.epoch);
        let generation = granted.generation.clone().unwrap_or_default();
        let (id, txid) = (GenerationId(generation.id), head.txid);
        tracing::info!(target: "audit", %database, epoch, generation = %id, txid, "claimed");
        tracing::info!(%database, path = %self.config.path.display(), txid = head.txid, "backing up");
        let skip =
            generation.skip.as_ref().map(|skip| Skip { past: Txid(skip.past), checksum: skip.checksum.map(Checksum) });
        if reason.is_some() || skip.is_some() {
            // Continuing from the WAL would only end in the same way.
            head.wal = None;
        }
        // One start with a clock that was ahead must not date the commits of later generations.
        let is_new = Txid(head.txid) == Ancestry::from(&generation.ancestry[..]).txid();
        if is_new && head.commit_time_ms.saturating_sub(granted.cluster_time_ms) > CLOCK_TOLERANCE_MS {
            head.commit_time_ms = granted.cluster_time_ms;
        }
        let (path, shared, key) = (self.config.path.clone(), Arc::clone(&self.shared), granted.key);
        let claimed = file.clone();
        let noted = task::blocking(move || shared.note.claimed(&path, &claimed, &generation, key)).await;
        noted.map_err(|error| End::Unusable(error.to_string()))?;
        let capture = match opened {
            Opened::Wal(capture) => *capture,
            // Only now is it certain that the file is not refused.
            Opened::Rollback(database) => self.turn_on_wal(database, &file).await?,
        };
        let page_size = PageSize::new(head.page_size).ok().filter(|size| *size == capture.page_size());
        // Wrong copies are no base for a comparison: everything is shipped.
        let comparable = head.txid > 0 && reason != Some(QUARANTINED);
        let base = match page_size.filter(|_| comparable) {
            Some(_) => self.page_hashes(&head, granted.epoch).await?,
            None => None,
        };
        let (mut source, compare_because) = self.start(capture, &head, base).await?;
        if let Some(skip) = skip {
            source.skip(skip);
        }
        match compare_because {
            None => sometimes("agent gone on without a resync"),
            Some("wal-restarted") => sometimes("resync after the WAL restarted"),
            Some("source-lost-its-tail") => {
                sometimes("resync after the source lost its tail");
                tracing::warn!(
                    database = %self.config.name,
                    "the database has lost commits that were acknowledged, as happens in a power failure with \
                     `synchronous=NORMAL`. The backup follows the database; txid {} still has them: \
                     `seawall restore --txid {}`",
                    head.txid,
                    head.txid
                );
            }
            Some("first-time") => {}
            Some(_) => sometimes("resync for another reason"),
        }
        if let Some(because) = compare_because {
            let because = reason.unwrap_or(because);
            let database = &self.config.name;
            match because {
                "first-time" => tracing::info!(%database, "making the first copy"),
                // That is so after each restore, and if the application has closed the database.
                "no-wal-position" => tracing::info!(%database, "comparing the file with its backup"),
                reason => tracing::info!(%database, reason, "comparing the file with its backup"),
            }
            self.shared.update(|status| *status.resyncs.entry(because.to_owned()).or_default() += 1);
            metrics::counter!("seawall_agent_resyncs_total", "database" => self.config.name.to_string(), "reason" => because)
                .increment(1);
        }
        let scrubbed = compare_because.map(|_| Instant::now());
        Ok((
            source,
            Claim {
                epoch: Epoch(epoch),
                incarnation: Incarnation(head.incarnation),
                head: Position::from(&head),
                is_fresh: true,
                scrubbed,
            },
        ))
    }

    /// Starts to follow the database from `head`, whose pages are `base`.
    async fn start(
        &self,
        mut capture: Capture,
        head: &Head,
        base: Option<PageVector>,
    ) -> Result<(Source, Option<&'static str>), End> {
        let busy_since = Instant::now();
        loop {
            let (head_now, base_now, step_bytes) = (head.clone(), base.clone(), self.config.sizes.step_bytes);
            let started = task::blocking(move || Source::start(capture, &head_now, base_now, step_bytes)).await;
            match started.map_err(|error| End::Unusable(error.to_string()))? {
                Ok(started) => return Ok(started),
                Err(StartFailed { again: Some(again), .. }) if busy_since.elapsed() < BUSY_TIMEOUT => {
                    capture = *again;
                    time::sleep(random::jitter(BUSY_PAUSE)).await;
                }
                Err(StartFailed { error, .. }) => return Err(end_of(error)),
            }
        }
    }
}
