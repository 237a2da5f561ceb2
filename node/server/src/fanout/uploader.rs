//! Uploads one database to one destination.

mod merge_run;
mod prepare;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::select;
use seawall_host::probe::{mutant, sometimes};
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_proto::handover::Handover;
use seawall_proto::object_name::Level;
use seawall_proto::position::{Lineage, Txid};

use self::merge_run::MergeRun;
use super::attempts::Attempts;
use super::chore::Chore;
use super::destinations::agreed_progress;
use super::difference::upload_difference;
use super::plan::{Situation, Step, Taken, UploadProgress, Window, WindowLimits, decide};
use super::registry::{IdleUploader, RecordedOrigin};
use super::retention::first_expiry;
use super::taking::Aim;
use super::tenure::{Tenure, is_unchanged};
use super::upload::{self, UploadError, Uploaded};
use super::upload_limits::UploadLimits;
use super::uploader_context::UploaderContext;
use super::{earlier, page_hashes};

/// Records to read from the position log at a time.
const RECORDS_AT_A_TIME: usize = 256;
/// How often to look whether an agent has come back after a recovery. A commit or a `sync` is noticed at once.
const AGENT_POLL: Duration = Duration::from_secs(2);

/// The uploader's task.
pub(super) struct Uploader {
    context: UploaderContext,
    progress: UploadProgress,
    recorded_origin: RecordedOrigin,
    tenure: Tenure,
    /// When to look at the records again: while another generation has the database, or after a failure.
    looks: Attempts,
    /// What the records have to allow before the next upload.
    aim: Aim,
    /// Whether they have to be looked at even without an upload.
    must_look: bool,
    /// The destination lacks what uploads continue, so they do not count until a snapshot is there.
    lacks_base: bool,
    /// Set while the destination does not know that the cluster follows another copy, with the label of its agent.
    handover: Option<(Handover, String)>,
    /// See [`Uploader::hold_for_agent`].
    is_held: bool,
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
    /// The lineage whose first copy has to be uploaded whole: nothing at the destination helps to upload less.
    whole_copy: Lineage,
    database_bytes: u64,
}

impl Uploader {
    /// `recorded_origin` and `tenure` are what this leader has already recorded at the destination.
    pub(super) fn new(context: UploaderContext, recorded_origin: RecordedOrigin, tenure: Tenure) -> Self {
        let [looks, uploads, snapshot_attempts, merge_attempts] =
            std::array::from_fn(|_| Attempts::new(&context.options));
        Self {
            context,
            progress: UploadProgress::replicated(Lineage(0), None),
            recorded_origin,
            tenure,
            looks,
            aim: Aim::Start,
            must_look: false,
            lacks_base: false,
            handover: None,
            is_held: false,
            window: Window::new(Txid::NONE),
            gap: None,
            has_base: false,
            uploads,
            snapshot_attempts,
            merge_attempts,
            merge: None,
            hashes: None,
            expiry: None,
            whole_copy: Lineage(0),
            database_bytes: 0,
        }
    }

    /// Uploads for as long as it is polled.
    pub(super) async fn run(mut self) {
        loop {
            self.finish_merge().await;
            self.look();
            if self.is_held {
                self.wait(Some(Instant::now() + AGENT_POLL)).await;
                continue;
            }
            let (close_to, snapshot_wanted, asked, fenced) = {
                let mut state = self.context.target.state();
                state.idle = None;
                (state.close_to, state.snapshot_wanted, std::mem::take(&mut state.asked), state.fenced.clone())
            };
            if asked {
                self.uploads.retry_soon(&self.context.options);
                self.snapshot_attempts.retry_soon(&self.context.options);
                self.merge_attempts.retry_soon(&self.context.options);
            }
            // Record a new lineage's origin as soon as possible: it does not continue what others upload from now on.
            if fenced.is_none() && self.is_unknown() && self.has_begun() && !self.uploads.is_failing() {
                if self.may_upload(self.aim).await {
                    self.record_origin().await;
                }
                continue;
            }
            let wants_look = fenced.is_some() || self.must_look && !self.is_unknown();
            let look_at = wants_look.then(|| self.looks.retry_at.filter(|_| !asked).unwrap_or_else(Instant::now));
            if look_at.is_some_and(|at| at <= Instant::now()) {
                self.look_at_records(fenced.is_some()).await;
                continue;
            }
            if fenced.as_ref().is_some_and(|fenced| !fenced.keeps_uploading) {
                self.merge = None;
                self.wait(look_at).await;
                continue;
            }
            // A generation that is fenced only uploads level 0. One that has changed nothing must not start for a
            // snapshot that is merely due: it could no longer give the database back.
            let is_resting = self.aim == Aim::Take && self.gap.is_none() && snapshot_wanted.is_none();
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
            // An object from the image may have commits that this uploader has not seen yet.
            let aim = if step == Step::UploadWindow { self.aim } else { Aim::Start };
            if !matches!(step, Step::Wait(_)) && !self.may_upload(aim).await {
                continue;
            }
            match step {
                Step::UploadWindow | Step::Begin(..) if self.recorded_origin.lineage != self.progress.lineage => {
                    self.record_origin().await
                }
                Step::UploadWindow | Step::Begin(..) if self.handover.is_some() => self.record_handover().await,
                Step::Begin(Level::Two, _) if self.gap.is_some() && !self.has_base => self.check_base().await,
                Step::UploadWindow => self.upload_window(close_to).await,
                Step::Begin(level, at_least) => self.begin_merge(level, at_least),
                Step::Wait(until) => {
                    self.report_idle();
                    self.wait(until.into_iter().chain(look_at).min()).await;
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
        if is_failing || is_busy || is_asked || self.is_unknown() || self.must_look || state.fenced.is_some() {
            return;
        }
        let (progress, recorded_origin, last_success) = (self.progress, self.recorded_origin, state.last_success);
        state.idle = Some(IdleUploader { progress, recorded_origin, tenure: self.tenure, last_success });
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
        let agreed = UploadProgress::replicated(Lineage(view.head.lineage), view.destinations.get(&target.destination));
        if agreed.lineage != self.progress.lineage || agreed.watermark > self.progress.watermark {
            self.progress = agreed;
            self.window = Window::new(agreed.watermark);
            self.gap = None;
            self.merge = None;
        }
        let agreed_on = view.destinations.get(&target.destination);
        // An upload since the decree ends the detachment, even if the cluster has not recorded it yet.
        let detached = agreed_on.is_some_and(|it| it.detached && it.lineage == agreed.lineage.0)
            && agreed.watermark == self.progress.watermark;
        if detached && self.gap.is_none() {
            tracing::info!(
                database = %target.database,
                destination = target.destination,
                watermark = %agreed.watermark,
                "destination is detached: uploading all changes since the watermark as one object"
            );
            self.open_gap();
        }
        let handover = self.recorded_origin.copy.due(&view);
        self.handover = handover.map(|handover| (handover, view.agent_label.clone()));
        self.database_bytes = u64::from(view.head.page_count) * u64::from(view.head.page_size);
        // Whatever arrived during a long upload has been waiting since then.
        let unseen_since = if self.window.is_full() { None } else { target.state().unseen_since.take() };
        self.fill_window(head, unseen_since.unwrap_or_else(Instant::now));
        self.hold_for_agent(&view);
        self.aim = if is_unchanged(&view) { Aim::Take } else { Aim::Start };
        let agreed = agreed_progress(&view, &self.context.limits.destination);
        self.must_look = self.tenure.is_due(self.context.options.is_single_machine(), &view, agreed);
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
            let records = self.context.log.segments(&database, self.progress.lineage, after, RECORDS_AT_A_TIME);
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

    async fn upload_window(&mut self, close_to: Txid) {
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
        let uploaded = match self.upload_difference().await {
            Ok(None) => {
                upload::upload_window(&self.context.log, destination, &target.database, &self.window, window_bytes)
                    .await
            }
            Ok(Some(uploaded)) => Ok(uploaded),
            Err(error) => Err(error),
        };
        let uploaded = match uploaded {
            Err(UploadError::Gone(_)) if mutant("gap-counted-as-uploaded") => Ok(Uploaded::default()),
            Ok(uploaded) => self.confirm().await.map(|()| uploaded),
            uploaded => uploaded,
        };
        target.state().uploading = false;
        match uploaded {
            Ok(uploaded) => {
                let awaited = close_to > self.progress.watermark;
                let now = self.now();
                self.progress = self.progress.after_window(self.window.state(), self.counted(uploaded.bytes), now);
                self.progress.snapshot_time =
                    uploaded.copied.map_or(self.progress.snapshot_time, |copied| copied.min(now));
                self.window = Window::new(self.progress.watermark);
                self.expire_earlier();
                if self.uploads.is_failing() {
                    sometimes("upload succeeded after it failed");
                }
                self.uploads.succeeded();
                limits.succeeded();
                target.metrics.uploaded(Level::Log, uploaded.bytes);
                let mut state = target.state();
                state.window_error = None;
                state.last_success = Some(UnixMillis::now());
                // Someone may have started to wait for this window during the upload.
                let awaited = awaited || state.close_to > self.progress.watermark || state.asked;
                drop(state);
                self.report(self.progress, awaited);
                if page_hashes::are_due(self.database_bytes, self.recorded_origin.hashed_bytes) {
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

    /// Uploads only what is new of the database's first copy, if the destination has an earlier state. `None` if not.
    async fn upload_difference(&mut self) -> Result<Option<Uploaded>, UploadError> {
        let lineage = self.progress.lineage;
        let first = self.window.first_copy().filter(|_| self.progress.is_nothing() && self.whole_copy != lineage);
        let Some(first) = first.cloned() else { return Ok(None) };
        let uploaded = upload_difference(&self.context, &first).await?;
        match uploaded {
            Some(_) => self.window.keep_first(),
            None => self.whole_copy = lineage,
        }
        Ok(uploaded)
    }

    /// Begins to delete what has expired of earlier clusters, once this one has started. The sweeper does that too, but
    /// a container may not live long enough for it.
    fn expire_earlier(&mut self) {
        if self.aim != Aim::Start || !std::mem::take(&mut self.recorded_origin.has_earlier) {
            return;
        }
        let context = self.context.clone();
        self.expiry = Some(Chore::begin(&self.context, async move {
            let (limits, database) = (&context.limits, &context.target.database);
            let _turn = limits.merges.acquire().await;
            if let Err(error) = earlier::delete_expired(&*context.log, &limits.destination, database).await {
                tracing::debug!(%database, %error, "cannot delete expired objects before the next sweep");
            }
        }));
    }

    /// Begins to upload the hashes of the database's pages.
    fn upload_hashes(&mut self) {
        self.recorded_origin.hashed_bytes = self.database_bytes;
        self.hashes = self
            .tenure
            .number()
            .map(|_| page_hashes::begin_upload(&self.context, self.progress.lineage, self.progress.watermark));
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
        let held = self.tenure.held();
        if self.lacks_base || held.is_none() && !mutant("fenced-uploads-count") {
            return;
        }
        let UploadLimits { destination, .. } = &*self.context.limits;
        let due = first_expiry(&destination.retention, self.now());
        let target = &self.context.target;
        self.context.reporter.report(&target.database, destination, (progress, held), due, urgent);
    }
}
