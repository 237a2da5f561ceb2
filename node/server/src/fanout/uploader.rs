//! Uploads one database to one destination.

mod merge_run;
mod prepare;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::select;
use seawall_history::Generation;
use seawall_host::probe::{mutant, sometimes};
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_proto::object_name::Level;
use seawall_proto::position::{Incarnation, Txid};
use seawall_replica::state::DatabaseView;

use self::merge_run::MergeRun;
use super::attempts::Attempts;
use super::chore::Chore;
use super::destinations::agreed_progress;
use super::difference::upload_difference;
use super::inheritance::Chain;
use super::page_hashes;
use super::plan::{Situation, Step, Taken, UploadProgress, Window, WindowLimits, decide};
use super::registry::IdleUploader;
use super::retention::first_expiry;
use super::sweep::Sweeper;
use super::taking::Aim;
use super::tenure::Tenure;
use super::upload::{self, UploadError};
use super::upload_limits::UploadLimits;
use super::uploader_context::UploaderContext;

/// Records to read from the position log at a time.
const RECORDS_AT_A_TIME: usize = 256;
/// How often to look whether an agent has sent its first transaction. A commit or a `sync` is noticed at once.
const AGENT_POLL: Duration = Duration::from_secs(2);

/// How often to look whether the cluster has recorded an upload.
const PROGRESS_POLL: Duration = Duration::from_millis(10);

/// The uploader's task.
pub(super) struct Uploader {
    context: UploaderContext,
    progress: UploadProgress,
    /// The size of the database, in bytes, when its page hashes were last uploaded; 0 if they never were.
    hashed_bytes: u64,
    tenure: Tenure,
    /// The generation that `progress` is for.
    generation: Option<Generation>,
    /// When to look at the destination again: while another generation has the database, or after a failure.
    looks: Attempts,
    /// Whether it has to be looked at even without an upload, or before the first.
    must_look: bool,
    /// Uploads do not count until a snapshot is there.
    awaits_snapshot: bool,
    /// The history was inherited, and nobody has looked yet at what has expired of it.
    must_sweep: bool,
    /// The cluster's head is not the newest state yet. Uploading it would make it the newest in the backups too.
    awaits_agent: bool,
    window: Window,
    /// Set if the log no longer has what follows the watermark: the head when that was noticed.
    gap: Option<Txid>,
    /// Whether the destination still has the object that one over the gap would continue.
    has_base: bool,
    uploads: Attempts,
    snapshot_attempts: Attempts,
    merge_attempts: Attempts,
    merge: Option<MergeRun>,
    hashes: Option<Chore>,
    expiry: Option<Chore>,
    /// Nothing at the destination helps to upload less than the whole first copy.
    is_copy_whole: bool,
    database_bytes: u64,
}

impl Uploader {
    /// `hashed_bytes` and `tenure` are what an earlier uploader of this leader has found out.
    pub(super) fn new(context: UploaderContext, hashed_bytes: u64, tenure: Tenure) -> Self {
        let [looks, uploads, snapshot_attempts, merge_attempts] =
            std::array::from_fn(|_| Attempts::new(&context.options));
        Self {
            context,
            progress: UploadProgress::replicated(Incarnation(0), None),
            hashed_bytes,
            tenure,
            generation: None,
            looks,
            must_look: false,
            awaits_snapshot: false,
            must_sweep: false,
            awaits_agent: false,
            window: Window::new(Txid::NONE),
            gap: None,
            has_base: false,
            uploads,
            snapshot_attempts,
            merge_attempts,
            merge: None,
            hashes: None,
            expiry: None,
            is_copy_whole: false,
            database_bytes: 0,
        }
    }

    /// Uploads for as long as it is polled.
    pub(super) async fn run(mut self) {
        loop {
            self.finish_merge().await;
            self.look();
            if self.awaits_agent {
                self.wait(Some(Instant::now() + AGENT_POLL)).await;
                continue;
            }
            let (close_to, snapshot_wanted, asked, fenced) = {
                let mut state = self.context.target.state();
                state.idle = None;
                (state.close_to, state.snapshot_wanted, std::mem::take(&mut state.asked), state.fenced.clone())
            };
            if asked {
                // Not at once: whoever waits asks again after each look, and nothing would be uploaded in between.
                self.looks.retry_soon(&self.context.options);
                self.uploads.retry_soon(&self.context.options);
                self.snapshot_attempts.retry_soon(&self.context.options);
                self.merge_attempts.retry_soon(&self.context.options);
            }
            let wants_look = fenced.is_some() || self.must_look;
            let look_at = wants_look.then(|| self.looks.retry_at.unwrap_or_else(Instant::now));
            if look_at.is_some_and(|at| at <= Instant::now()) {
                self.look_at_destination().await;
                continue;
            }
            if fenced.as_ref().map_or(self.must_look, |fenced| !fenced.keeps_uploading) {
                self.merge = None;
                self.wait(look_at).await;
                continue;
            }
            // A generation that is fenced only uploads level 0.
            let is_resting = self.progress.is_inherited() && self.gap.is_none() && snapshot_wanted.is_none();
            let step = decide(&Situation {
                now: Instant::now(),
                wall_clock: self.now(),
                windows: &self.context.limits.destination.windows,
                progress: self.progress,
                window: &self.window,
                gap: self.gap,
                close_to,
                retry_at: self.uploads.retry_at,
                merge_running: self.merge.is_some() || fenced.is_some() || is_resting,
                snapshot_wanted,
                snapshot_retry_at: self.snapshot_attempts.retry_at,
                merge_retry_at: self.merge_attempts.retry_at,
                database_bytes: self.database_bytes,
            });
            if let Step::Wait(until) = step {
                self.report_idle();
                self.wait(until.into_iter().chain(look_at).min()).await;
            } else if let Some(start) = self.may_upload().await {
                match step {
                    Step::Begin(Level::Two, _) if self.gap.is_some() && !self.has_base => self.check_base().await,
                    Step::Begin(level, at_least) => self.begin_merge(level, at_least, start),
                    _ => self.upload_window(close_to, start).await,
                }
            }
        }
    }

    /// Reports it if nothing is left to do. A new uploader will handle later changes.
    fn report_idle(&self) {
        let is_failing =
            [&self.uploads, &self.snapshot_attempts, &self.merge_attempts].iter().any(|it| it.is_failing());
        let has_chore = self.hashes.iter().chain(&self.expiry).any(Chore::is_running);
        let is_busy = has_chore || self.merge.is_some() || self.gap.is_some() || !self.window.segments().is_empty();
        let mut state = self.context.target.state();
        let is_asked = state.asked || state.snapshot_wanted.is_some() || state.close_to > self.progress.watermark;
        if is_failing || is_busy || is_asked || self.must_look || state.fenced.is_some() {
            return;
        }
        let Self { progress, hashed_bytes, tenure, .. } = *self;
        state.idle = Some(IdleUploader { progress, hashed_bytes, tenure, last_success: state.last_success });
        drop(state);
        self.context.registry.set_idle(&self.context.target);
    }

    async fn wait(&self, until: Option<Instant>) {
        let woken = pin!(self.context.target.wake.notified());
        match until {
            Some(until) => _ = select(woken, pin!(time::sleep_until(until))).await,
            None => woken.await,
        }
    }

    /// Looks at what was committed since the last time.
    fn look(&mut self) {
        let target = Arc::clone(&self.context.target);
        let Some(view) = self.context.log.database(&target.database) else { return };
        let head = Txid(view.head.txid);
        let agreed =
            UploadProgress::replicated(Incarnation(view.head.incarnation), view.destinations.get(&target.destination));
        // What an earlier generation has uploaded without a receipt may be left behind.
        let generation = self.context.generation(&view);
        let is_new = self.generation.replace(generation) != Some(generation);
        if is_new {
            self.looks.succeeded();
        }
        if is_new || agreed.watermark > self.progress.watermark {
            self.progress = agreed;
            self.window = Window::new(agreed.watermark);
            self.gap = None;
            self.merge = None;
        }
        let agreed_on = view.destinations.get(&target.destination);
        // An upload since the decree ends the detachment, even if the cluster has not recorded it yet.
        let detached = agreed_on.is_some_and(|it| it.detached) && agreed.watermark == self.progress.watermark;
        if detached && self.gap.is_none() {
            tracing::info!(
                database = %target.database,
                destination = target.destination,
                watermark = %agreed.watermark,
                "destination is detached: uploading all changes since the watermark as one object"
            );
            self.open_gap();
        }
        self.database_bytes = u64::from(view.head.page_count) * u64::from(view.head.page_size);
        // Whatever arrived during a long upload has been waiting since then.
        let unseen_since = if self.window.is_full() { None } else { target.state().unseen_since.take() };
        self.fill_window(head, unseen_since.unwrap_or_else(Instant::now));
        self.awaits_agent = view.awaits_agent();
        // Only a look shows whether a first upload is needed at all.
        let is_unknown = self.progress.is_nothing() && !self.tenure.suffices(generation, Aim::Look);
        self.must_look =
            is_unknown || self.tenure.is_due(generation, agreed_progress(&view, &self.context.limits.destination));
        let mut state = target.state();
        let gets_on = state.fenced.is_some() && state.watermark != self.progress.watermark;
        state.watermark = self.progress.watermark;
        state.head = head;
        state.window_bytes = self.window.bytes();
        state.pending_since = if self.gap.is_some() {
            state.pending_since.or_else(|| Some(Instant::now()))
        } else {
            self.window.opened()
        };
        drop(state);
        if gets_on {
            self.context.registry.fenced_off.notify_waiters();
        }
        target.publish();
    }

    fn fill_window(&mut self, head: Txid, since: Instant) {
        let limits = WindowLimits {
            bytes: self.context.limits.destination.windows.upload_bytes,
            segments: self.context.options.window_segments,
        };
        let database = self.context.target.database.clone();
        while self.gap.is_none() && !self.window.is_full() && self.window.last() < head {
            let after = self.window.last();
            let records = self.context.log.segments(&database, self.progress.incarnation, after, RECORDS_AT_A_TIME);
            if records.is_empty() {
                // The position log no longer has the next transactions. The window itself may still be in the log.
                if !self.window.segments().is_empty() {
                    return;
                }
                self.open_gap();
            }
            for record in records {
                match self.window.take(record, since, limits) {
                    Taken::Yes => {}
                    Taken::Full => break,
                    Taken::Gap if !self.window.segments().is_empty() => return,
                    Taken::Gap => {
                        self.open_gap();
                        break;
                    }
                }
            }
        }
    }

    /// The log has dropped what follows the watermark. Merged objects and snapshots may lead beyond it.
    fn open_gap(&mut self) {
        let over = self.progress.over_gap();
        let end = self.context.log.database(&self.context.target.database).map_or(0, |view| view.head.txid);
        self.gap = (over.watermark == self.progress.watermark).then_some(Txid(end));
        self.has_base = false;
        self.window = Window::new(over.watermark);
        if self.gap.is_some() {
            return;
        }
        sometimes("history at a destination gone on behind a merged object");
        self.progress = over;
        // The window that failed before the gap is not tried again.
        self.uploads.succeeded();
        self.context.target.state().window_error = None;
        self.report(over, true);
    }

    async fn upload_window(&mut self, close_to: Txid, start: u64) {
        self.window.seal();
        let limits = Arc::clone(&self.context.limits);
        let target = Arc::clone(&self.context.target);
        let window_bytes = limits.destination.windows.upload_bytes;
        let kib = u32::try_from(self.window.bytes().min(window_bytes) >> 10).unwrap_or(u32::MAX).max(1);
        // Nobody closes these semaphores, so both permits always arrive.
        let Ok(_room) = limits.memory.acquire_many(kib).await else { return };
        let Ok(_turn) = limits.uploads.acquire().await else { return };
        let destination = &*limits.destination.destination;
        if mutant("watermark-before-upload") {
            let ahead = self.progress.after_window(self.window.state(), self.window.bytes(), self.now());
            self.report(ahead, true);
        }
        target.state().uploading = true;
        let uploaded = match self.upload_difference(start).await {
            Ok(None) => {
                let window = (&self.window, start);
                let uploaded =
                    upload::upload_window(&self.context.log, destination, &target.database, window, window_bytes);
                uploaded.await.map(|bytes| (None, bytes))
            }
            Ok(Some((chain, bytes))) => Ok((Some(chain), bytes)),
            Err(error) => Err(error),
        };
        let uploaded = match uploaded {
            Err(UploadError::Gone(_)) if mutant("gap-counted-as-uploaded") => Ok(Some((None, 0))),
            Ok(uploaded) => self.confirm(start).await.map(|is_done| is_done.then_some(uploaded)),
            Err(error) => Err(error),
        };
        target.state().uploading = false;
        match uploaded {
            Ok(None) => {}
            Ok(Some((chain, bytes))) => {
                let awaited = close_to > self.progress.watermark;
                let level = self.pass_window(chain, bytes);
                if self.uploads.is_failing() {
                    sometimes("upload succeeded after it failed");
                }
                self.uploads.succeeded();
                limits.succeeded();
                target.metrics.uploaded(level, bytes);
                let mut state = target.state();
                state.window_error = None;
                state.last_success = Some(UnixMillis::now());
                // Someone may have started to wait for this window during the upload.
                let awaited = awaited || state.close_to > self.progress.watermark || state.asked;
                drop(state);
                self.report(self.progress, awaited);
                self.sweep_if_due();
                if page_hashes::are_due(self.database_bytes, self.hashed_bytes) {
                    self.upload_hashes();
                }
            }
            Err(UploadError::Gone(_)) => self.open_gap(),
            Err(error) => {
                self.uploads.failed();
                self.failed(&error, "upload");
                target.state().window_error = Some(error.to_string());
            }
        }
    }

    /// Goes on after the window, which is uploaded with so many `bytes`; as the end of `chain` if it is a difference.
    /// Returns the level of its object.
    fn pass_window(&mut self, chain: Option<Chain>, bytes: u64) -> Level {
        let (state, now) = (self.window.state(), self.now());
        let (progress, level) = match chain {
            Some(chain) => (self.progress.after_inherited(&chain, now), Level::Two),
            None if self.window.first_copy().is_some() => {
                self.hashed_bytes = 0;
                (self.progress.after_inherited(&Chain::of_snapshot(state, bytes), now), Level::Snapshot)
            }
            None => (self.progress.after_window(state, self.counted(bytes), now), Level::Log),
        };
        (self.progress, self.window) = (progress, Window::new(progress.watermark));
        level
    }

    /// Uploads only what is new of the database's first copy, if the destination has an earlier state. `None` if not.
    async fn upload_difference(&mut self, start: u64) -> Result<Option<(Chain, u64)>, UploadError> {
        let Some(first) = self.window.first_copy().filter(|_| !self.is_copy_whole) else { return Ok(None) };
        let uploaded = upload_difference(&self.context, first, start).await?;
        self.is_copy_whole = uploaded.is_none();
        Ok(uploaded)
    }

    /// Begins to delete what has expired of an inherited history, once an upload has counted. The sweeper does that
    /// too, but a container may not live long enough for it.
    fn sweep_if_due(&mut self) {
        if self.awaits_snapshot || self.tenure.look().is_none() || !std::mem::take(&mut self.must_sweep) {
            return;
        }
        let UploaderContext { log, limits, target, options, reporter, .. } = self.context.clone();
        let watermark = self.progress.watermark.0;
        self.expiry = Some(Chore::begin(&self.context, async move {
            let (database, named) = (&target.database, limits.destination.clone());
            // The floors only rise as far as the cluster knows the destination to be.
            reporter.flush(database);
            let is_behind =
                |view: DatabaseView| agreed_progress(&view, &named).is_none_or(|it| it.watermark < watermark);
            while log.database(database).is_some_and(is_behind) {
                time::sleep(PROGRESS_POLL).await;
            }
            let _turn = limits.merges.acquire().await;
            if let Err(error) = (Sweeper { log, named, options }).sweep(database).await {
                tracing::debug!(%database, %error, "cannot delete expired objects before the next sweep");
            }
        }));
    }

    /// Begins to upload the hashes of the database's pages, unless the uploader is fenced.
    fn upload_hashes(&mut self) {
        let UploadProgress { incarnation, watermark, .. } = self.progress;
        self.hashed_bytes = self.database_bytes;
        let start = self.tenure.look().and(self.tenure.start());
        self.hashes = start.map(|start| page_hashes::begin_upload(&self.context, incarnation, start, watermark));
    }

    /// Logs a failed upload. Call it before the error is recorded: the same one again is no news.
    fn failed(&self, error: &UploadError, what: &str) {
        let target = &self.context.target;
        target.metrics.failed();
        if let UploadError::Destination(error) = error {
            return self.context.limits.failed(error);
        }
        let text = Some(error.to_string());
        let is_known = {
            let state = target.state();
            state.window_error == text || state.merge_error == text
        };
        if !is_known {
            tracing::warn!(
                database = %target.database, destination = target.destination, %error,
                "{what} failed; will retry"
            );
        }
    }

    /// How many of a window's bytes count towards the next snapshot: none if they will be merged, because a restore
    /// then reads the merged object.
    fn counted(&self, bytes: u64) -> u64 {
        if self.context.limits.destination.windows.level_one_interval.is_zero() { bytes } else { 0 }
    }

    /// The cluster's time, or this machine's if that is not known.
    fn now(&self) -> UnixMillis {
        self.context.log.cluster_time().unwrap_or_else(UnixMillis::now)
    }

    /// Reports `progress` to the cluster, which bases receipts and retention on it. Only uploads that count are
    /// reported.
    fn report(&self, progress: UploadProgress, urgent: bool) {
        let look = self.tenure.look();
        if self.awaits_snapshot || look.is_none() && !mutant("fenced-uploads-count") {
            return;
        }
        let UploadLimits { destination, .. } = &*self.context.limits;
        let due = first_expiry(&destination.retention, self.now());
        // What was inherited may have expired already.
        let due = if progress.inherited > Txid::NONE { due.min(self.now()) } else { due };
        let target = &self.context.target;
        self.context.reporter.report(&target.database, destination, (progress, look), due, urgent);
    }
}
