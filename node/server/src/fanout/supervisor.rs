//! Runs uploaders while this node leads, and keeps pins on every node.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::select;
use seawall_destination::NamedDestination;
use seawall_host::probe::{mutant, sometimes};
use seawall_host::task::{OwnedTask, spawn_owned};
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use seawall_replica::due_queue::DueQueue;
use seawall_replica::state::DatabaseView;
use tokio::sync::Semaphore;

use super::destinations::{agreed_progress, is_same, url_checksum};
use super::lag_history::LagHistory;
use super::metrics::show_watermark;
use super::plan::{UploadProgress, due_while_idle, exceeds_log_share};
use super::progress::Reporter;
use super::registry::{FanoutHandle, IdleUploader, UploadRequest, UploaderKey, UploaderRegistry};
use super::removal::Remover;
use super::status::UploaderState;
use super::successor::Successor;
use super::sweep::Sweeper;
use super::upload_limits::{UploadLimits, probe};
use super::uploader::Uploader;
use super::uploader_context::UploaderContext;
use super::{CommittedLog, Destinations, FanoutOptions, ImageSource, LogChanges, Pin};

/// Changes of the replica that come faster than this are handled together.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How often to check whether destinations exceed their share of the log.
const JUDGE_INTERVAL: Duration = Duration::from_secs(1);

/// How often the metrics of uploaders are refreshed.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(5);

/// The running fan-out of a node. It ends when this is dropped.
pub struct Fanout {
    handle: FanoutHandle,
    successor: Successor,
    _task: OwnedTask,
}

impl Fanout {
    /// Starts following `log`: keeps what destinations lack, and uploads it while this node leads.
    pub fn start(
        options: FanoutOptions,
        destinations: Vec<NamedDestination>,
        log: Arc<dyn CommittedLog>,
        images: Arc<dyn ImageSource>,
    ) -> Self {
        let destinations = Destinations::new(destinations, Arc::clone(&log));
        let handle =
            FanoutHandle { options: options.clone(), destinations: destinations.clone(), registry: Arc::default() };
        let successor = Successor::new(&options, destinations.clone(), Arc::clone(&log));
        let mut supervisor = Supervisor {
            destinations,
            listed: Arc::default(),
            upload_limits: Vec::new(),
            options,
            changes: log.changes("destinations"),
            log,
            images,
            registry: Arc::clone(&handle.registry),
            kept: BTreeMap::new(),
            session: None,
        };
        // Pin what is known now before this returns.
        supervisor.look();
        Self { handle, successor, _task: spawn_owned(supervisor.run()) }
    }

    /// A handle that tells other clusters when this one takes over their databases.
    pub fn successor(&self) -> Successor {
        self.successor.clone()
    }

    /// A handle for status and requests.
    pub fn handle(&self) -> FanoutHandle {
        self.handle.clone()
    }
}

/// What runs while this node leads.
struct Session {
    reporter: Arc<Reporter>,
    uploaders: BTreeMap<UploaderKey, OwnedTask>,
    /// When the next upload is due where no uploader is running.
    due_queue: DueQueue<UploaderKey>,
    /// When the shares of the log were last checked, and against which limit.
    judged: Option<(Instant, u64)>,
    /// Whether anything changed since.
    changed: bool,
    /// The tasks that know all destinations.
    _upkeep: Vec<OwnedTask>,
    _tasks: [OwnedTask; 2],
}

struct Supervisor {
    options: FanoutOptions,
    destinations: Destinations,
    /// The list that `upload_limits` are for.
    listed: Arc<[NamedDestination]>,
    upload_limits: Vec<Arc<UploadLimits>>,
    log: Arc<dyn CommittedLog>,
    changes: Box<dyn LogChanges>,
    images: Arc<dyn ImageSource>,
    registry: Arc<UploaderRegistry>,
    /// The databases and destinations that lack something.
    kept: BTreeMap<UploaderKey, Kept>,
    session: Option<Session>,
}

/// The log that is kept for one database at one destination.
struct Kept {
    /// None while the destination is detached.
    pin: Option<Box<dyn Pin>>,
    progress: UploadProgress,
    head: Txid,
}

fn open_upload_limits(destinations: Vec<NamedDestination>, options: &FanoutOptions) -> Vec<Arc<UploadLimits>> {
    let mut upload_limits: Vec<UploadLimits> =
        destinations.into_iter().map(|named| UploadLimits::new(named, options)).collect();
    if mutant("destinations-take-turns") {
        let turn = Arc::new(Semaphore::new(1));
        upload_limits.iter_mut().for_each(|limits| limits.uploads = Arc::clone(&turn));
    }
    upload_limits.into_iter().map(Arc::new).collect()
}

/// Keeps the uploaders' metrics up to date while their tasks wait for a destination, and the history of their lags.
async fn publish(registry: Arc<UploaderRegistry>) {
    loop {
        time::sleep_until(time::next_tick(PUBLISH_INTERVAL)).await;
        let uploaders: Vec<_> = registry.lock().uploaders.values().cloned().collect();
        let waiting: Vec<_> =
            uploaders.iter().map(|uploader| (uploader.destination.as_str(), uploader.publish())).collect();
        if let Some(lags) = &mut registry.lock().lags {
            lags.note(waiting, Instant::now());
        }
    }
}

impl Supervisor {
    async fn run(mut self) {
        let (registry, destinations) = (Arc::clone(&self.registry), self.destinations.clone());
        loop {
            let looked = Instant::now();
            self.look();
            // Check the shares even without new commits: free space may still shrink.
            let due = self.session.as_ref().and_then(|session| session.due_queue.next());
            let judged = time::next_tick(JUDGE_INTERVAL);
            let due = due.map_or(judged, |due| due.min(judged));
            let called = pin!(registry.wake.notified());
            let replaced = pin!(destinations.replaced(&self.listed));
            let _ = time::timeout_at(due, select(self.changes.wait(), select(called, replaced))).await;
            time::sleep_until(looked + CHECK_INTERVAL).await;
        }
    }

    /// Handles changes of leadership, databases and destinations, and whatever is due.
    fn look(&mut self) {
        let leads = self.log.leadership().is_leader;
        let mut changed: BTreeSet<DatabaseName> = self.changes.take().into_iter().collect();
        if self.follow_list() {
            changed.extend(self.log.databases());
        }
        if leads && self.session.is_none() {
            self.begin_session();
            changed.extend(self.log.databases());
        } else if !leads && self.session.take().is_some() {
            let before = std::mem::take(&mut *self.registry.lock());
            if before.uploaders.values().any(|uploader| uploader.state().uploading) {
                sometimes("leader change during an upload");
            }
        }
        if let Some(session) = &mut self.session {
            session.changed |= !changed.is_empty();
            let mut entries = self.registry.lock();
            let called = std::mem::take(&mut entries.newly_idle).into_iter().chain(entries.asked.keys().cloned());
            changed.extend(called.chain(session.due_queue.take_due(Instant::now())).map(|(database, _)| database));
            if mutant("changes-forgotten") {
                changed.retain(|database| entries.idle.keys().all(|(idle, _)| idle != database));
            }
        }
        for database in &changed {
            match self.log.database(database) {
                Some(view) => self.look_at(database, &view),
                None => self.stop_database(database),
            }
        }
        self.changes.done();
        self.judge();
    }

    /// Takes over a new list of destinations. The uploads to those that changed end, and `look_at` starts them again.
    /// Returns whether there is a new list.
    fn follow_list(&mut self) -> bool {
        let list = self.destinations.list();
        if Arc::ptr_eq(&list, &self.listed) {
            return false;
        }
        let is_there = |limits: &UploadLimits| list.iter().any(|named| is_same(named, &limits.destination));
        let (mut upload_limits, ended): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.upload_limits).into_iter().partition(|limits| is_there(limits));
        let is_new =
            |named: &&NamedDestination| !upload_limits.iter().any(|limits| is_same(named, &limits.destination));
        let new: Vec<NamedDestination> = list.iter().filter(is_new).cloned().collect();
        upload_limits.extend(open_upload_limits(new, &self.options));
        self.upload_limits = upload_limits;
        // If only its settings changed, the log that it lacks must stay.
        self.kept.retain(|(_, name), _| list.iter().any(|named| named.name == *name));
        if self.session.is_some() {
            self.end_uploads(&ended, &list);
            if let Some(lags) = &mut self.registry.lock().lags {
                lags.destinations_are(list.iter().map(|named| named.name.clone()));
            }
            let upkeep = self.start_upkeep();
            if let Some(session) = &mut self.session {
                session._upkeep = upkeep;
            }
        }
        self.listed = list;
        true
    }

    /// Ends the uploads to the destinations that have `ended`. What was requested of one that is still in the `list`
    /// remains to be done.
    fn end_uploads(&mut self, ended: &[Arc<UploadLimits>], list: &[NamedDestination]) {
        let Some(session) = &mut self.session else { return };
        let mut guard = self.registry.lock();
        let entries = &mut *guard;
        for destination in ended.iter().map(|limits| &limits.destination) {
            let is_there = |(_, name): &UploaderKey| *name == destination.name;
            session.uploaders.retain(|key, _| !is_there(key));
            entries.idle.retain(|key, _| !is_there(key));
            for (key, uploader) in entries.uploaders.extract_if(.., |key, _| is_there(key)) {
                let state = uploader.state();
                let asked = UploadRequest { close_to: state.close_to, snapshot: state.snapshot_wanted.is_some() };
                if asked.snapshot || state.close_to > state.watermark {
                    entries.asked.insert(key, asked);
                }
            }
            if list.iter().all(|named| named.name != destination.name) {
                entries.asked.retain(|key, _| !is_there(key));
            }
        }
    }

    /// Starts the tasks that know all destinations: they probe them, delete what has expired, and remove databases.
    fn start_upkeep(&self) -> Vec<OwnedTask> {
        let mut tasks = Vec::new();
        for limits in &self.upload_limits {
            tasks.push(spawn_owned(probe(Arc::clone(limits), self.options.clone())));
            let sweeper = Sweeper {
                log: Arc::clone(&self.log),
                named: limits.destination.clone(),
                options: self.options.clone(),
            };
            tasks.push(spawn_owned(sweeper.run()));
        }
        let destinations = self.upload_limits.iter().map(|limits| limits.destination.clone()).collect();
        tasks.push(spawn_owned(Remover::new(Arc::clone(&self.log), destinations, self.options.clone()).run()));
        tasks
    }

    /// Stops everything for a database that was removed.
    fn stop_database(&mut self, database: &DatabaseName) {
        for limits in &self.upload_limits {
            let key = (database.clone(), limits.destination.name.clone());
            self.kept.remove(&key);
            let Some(session) = &mut self.session else { continue };
            session.uploaders.remove(&key);
            session.due_queue.set(&key, None);
            let mut entries = self.registry.lock();
            entries.uploaders.remove(&key);
            entries.idle.remove(&key);
            entries.asked.remove(&key);
        }
    }

    /// On the leader: proposes to detach destinations that keep more of the log than their share.
    fn judge(&mut self) {
        let Some(session) = &mut self.session else { return };
        let (now, limit) = (Instant::now(), self.log.destination_limit());
        let is_due = match session.judged {
            None => true,
            Some((at, by)) => (session.changed || by != limit) && now - at >= JUDGE_INTERVAL,
        };
        if !is_due {
            return;
        }
        (session.judged, session.changed) = (Some((now, limit)), false);
        let mut decrees = Vec::new();
        let entries = self.registry.lock();
        for (key, Kept { pin, progress, head }) in &self.kept {
            let pin = pin.as_ref().filter(|_| progress.watermark < *head);
            let (kept, count) = pin.map_or((0, 0), |pin| (pin.bytes(), pin.entries()));
            if let Some(uploader) = entries.uploaders.get(key) {
                uploader.state().backlog_bytes = kept;
            }
            if exceeds_log_share(progress.watermark, *head, (kept, limit), (count, self.options.kept_entries)) {
                decrees.push(v1::DestinationProgress {
                    database: key.0.to_string(),
                    destination: key.1.clone(),
                    incarnation: progress.incarnation.0,
                    watermark: progress.watermark.0,
                    detached: true,
                    ..v1::DestinationProgress::default()
                });
            }
        }
        drop(entries);
        // Check again until the decrees are applied: if a proposal is lost, the next change may be far off.
        session.changed = !decrees.is_empty();
        session.reporter.detach(decrees);
    }

    fn begin_session(&mut self) {
        let reporter = Arc::new(Reporter::new(Arc::clone(&self.log), self.options.clone()));
        let proposing = Arc::clone(&reporter);
        let proposing = spawn_owned(async move { proposing.run().await });
        let upkeep = self.start_upkeep();
        let publishing = spawn_owned(publish(Arc::clone(&self.registry)));
        let names = self.upload_limits.iter().map(|limits| limits.destination.name.clone());
        let mut entries = self.registry.lock();
        entries.reporter = Some(Arc::clone(&reporter));
        entries.lags = Some(LagHistory::new(names, Instant::now()));
        drop(entries);
        self.session = Some(Session {
            reporter,
            uploaders: BTreeMap::new(),
            due_queue: DueQueue::default(),
            judged: None,
            changed: true,
            _upkeep: upkeep,
            _tasks: [proposing, publishing],
        });
    }

    fn look_at(&mut self, database: &DatabaseName, view: &DatabaseView) {
        let head = (Incarnation(view.head.incarnation), Txid(view.head.txid));
        for limits in self.upload_limits.clone() {
            let key = (database.clone(), limits.destination.name.clone());
            let agreed = view.destinations.get(&key.1);
            let has_moved = agreed.is_some_and(|agreed| {
                agreed.url_checksum != 0 && agreed.url_checksum != url_checksum(&limits.destination)
            });
            if let Some(Session { reporter, .. }) = &self.session {
                if has_moved {
                    reporter.forget(&key.1);
                }
                if reporter.is_forgetting(&key.1) {
                    // Uploads to the new place begin once the cluster has forgotten what is at the old one.
                    self.registry.lock().asked.entry(key).or_default();
                    continue;
                }
            }
            let progress = UploadProgress::replicated(head.0, agreed);
            // Nothing of that is at another URL: an empty directory there is not one that is missing.
            if !has_moved && agreed.is_some_and(|agreed| agreed.watermark > 0 || agreed.snapshot > 0) {
                limits.destination.destination.mark_used();
            }
            let is_detached = agreed.is_some_and(|agreed| agreed.detached);
            let kept = self.kept.remove(&key).and_then(|kept| kept.pin);
            if is_detached && kept.is_some() && self.session.is_some() {
                tracing::error!(
                    database = %database,
                    destination = key.1,
                    watermark = progress.watermark.0,
                    head = head.1.0,
                    "destination detached: it was unavailable or slow until it exceeded its share of the log, or it \
                    has transactions that the cluster lost. Nodes keep no log for it any more. Once it accepts uploads \
                    again, it gets all changes in one step, without the single transactions"
                );
            }
            let lacks = progress.watermark < head.1 || is_detached;
            // The pin of `changes` keeps whatever is committed from now on.
            if lacks || view.is_arriving {
                let needed = progress.watermark.next();
                let pin = match kept {
                    _ if is_detached && !mutant("detached-pin-kept") => None,
                    Some(pin) => {
                        pin.advance(needed);
                        Some(pin)
                    }
                    None => Some(self.log.pin(database, "destination", needed)),
                };
                self.kept.insert(key.clone(), Kept { pin, progress, head: head.1 });
            }
            let bytes = u64::from(view.head.page_count) * u64::from(view.head.page_size);
            self.attend(&key, &limits, view, DestinationState { head, progress, is_detached, lacks, bytes });
        }
    }

    /// Runs an uploader if there is something to upload, and stops it if there is nothing.
    fn attend(
        &mut self,
        key: &UploaderKey,
        limits: &Arc<UploadLimits>,
        view: &DatabaseView,
        destination_state: DestinationState,
    ) {
        let Some(session) = &mut self.session else { return };
        let mut entries = self.registry.lock();
        let DestinationState { head, progress, is_detached, lacks, bytes } = destination_state;
        if let Some(uploader) = entries.uploaders.get(key).cloned() {
            uploader.set_detached(is_detached);
            uploader.set_head(head);
            uploader.set_generation(view.generation.index);
            let idle = uploader.state().idle;
            let Some(idle) = idle.filter(|idle| !lacks && idle.progress == progress) else { return };
            session.uploaders.remove(key);
            entries.uploaders.remove(key);
            entries.idle.insert(key.clone(), idle);
        }
        let idle = entries.idle.get(key).copied();
        let hashed_bytes = idle.map_or(0, |idle| idle.hashed_bytes);
        let (now, wall_clock) = (Instant::now(), self.log.cluster_time().unwrap_or_else(UnixMillis::now));
        let windows = &limits.destination.windows;
        let due = due_while_idle(progress, windows, bytes, (now, wall_clock)).filter(|_| !progress.is_inherited());
        let tenure = idle.map(|idle| idle.tenure).unwrap_or_default();
        let generation = self.options.generation(&*self.log, &view.generation);
        let must_look = !view.awaits_agent() && tenure.is_due(generation, agreed_progress(view, &limits.destination));
        if !lacks && !must_look && !entries.asked.contains_key(key) && due.is_none_or(|due| due > now) {
            if idle.is_none() {
                show_watermark(key, progress.watermark);
            }
            let last_success = idle.and_then(|idle| idle.last_success);
            entries.idle.insert(key.clone(), IdleUploader { progress, hashed_bytes, tenure, last_success });
            session.due_queue.set(key, due);
            return;
        }
        session.due_queue.set(key, None);
        entries.idle.remove(key);
        let uploader = Arc::new(UploaderState::new(key.0.clone(), key.1.clone(), windows.upload_interval));
        uploader.set_detached(is_detached);
        uploader.set_head(head);
        if let Some(asked) = entries.asked.remove(key) {
            uploader.close(asked.close_to);
            if asked.snapshot {
                uploader.state().watermark = progress.watermark;
                uploader.want_snapshot();
            }
        }
        let context = UploaderContext {
            log: Arc::clone(&self.log),
            images: Arc::clone(&self.images),
            reporter: Arc::clone(&session.reporter),
            limits: Arc::clone(limits),
            target: Arc::clone(&uploader),
            registry: Arc::clone(&self.registry),
            options: self.options.clone(),
        };
        session.uploaders.insert(key.clone(), spawn_owned(Uploader::new(context, hashed_bytes, tenure).run()));
        entries.uploaders.insert(key.clone(), uploader);
    }
}

/// The state of a database at a destination.
struct DestinationState {
    head: (Incarnation, Txid),
    progress: UploadProgress,
    is_detached: bool,
    /// Transactions are missing there.
    lacks: bool,
    /// The database's size.
    bytes: u64,
}
