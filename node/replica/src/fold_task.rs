//! The task that folds the log into the images.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Either, select};
use futures::stream::{self, BoxStream, FuturesUnordered, StreamExt};
use seawall_host::backoff::Backoff;
use seawall_host::probe::{mutant, sometimes};
use seawall_host::process;
use seawall_host::task::{self, OwnedTask};
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Position, Txid};
use tokio::sync::oneshot;

use crate::consensus::{Changes, LogPin, Replica};
use crate::due_queue::DueQueue;
use crate::state::{DatabaseView, SegmentRecord};
use crate::store::image::{Image, ImageError, ImageStore};
use crate::store::image_blobs::RequiredState;

/// Segments that are looked up at once.
const SEGMENTS_AT_ONCE: usize = 64;
/// Parts of a segment that are read from the log at once: at most 4 MiB.
const PARTS_AT_ONCE: usize = 8;
/// How often images in use are checked.
const TICK: Duration = Duration::from_millis(500);
/// Changes that follow each other faster than this are handled together. Claims and merged uploads wait for
/// the image, so it must not lag much.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// A page vector that was not used for this long is removed from memory.
const IDLE: Duration = Duration::from_secs(300);
/// How many images are made durable or closed early in one go, while all images together use too much memory, or too
/// many files.
const EARLY_AT_ONCE: usize = 64;
/// How long a worker that made no progress rests.
const REST: Duration = Duration::from_millis(10);
/// The first and the longest wait before an image is retried after an error.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(500);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);
/// The longest wait while the disk is full. The log cannot shrink until it is folded.
const MAX_RETRY_DELAY_WHEN_FULL: Duration = Duration::from_secs(5);
/// The longest wait for an image, or a part of the log, that no peer can send now. A peer that has it may return at any
/// time.
const MAX_FETCH_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Follows the replica, and folds what it applies into the images, until it is dropped. It pins the log from the first
/// transaction on that is not durably folded.
pub struct FoldTask {
    pinned: oneshot::Receiver<()>,
    _task: OwnedTask,
}

impl FoldTask {
    /// Starts folding.
    pub fn start(replica: Replica, images: ImageStore) -> Self {
        let following = Following {
            changes: replica.changes("images"),
            replica,
            images,
            databases: BTreeMap::new(),
            due_queue: DueQueue::default(),
            workers: FuturesUnordered::new(),
            lacks_space: false,
            has_plenty_of_space: false,
            open: DueQueue::default(),
        };
        let (say_pinned, pinned) = oneshot::channel();
        Self { pinned, _task: task::spawn_owned(following.run(say_pinned)) }
    }

    /// Waits until every database that was known at the start is pinned.
    pub async fn wait_pinned(&mut self) {
        // An error means that this was called before, or that the task has ended.
        let _ = (&mut self.pinned).await;
    }
}

struct Following {
    changes: Changes,
    replica: Replica,
    images: ImageStore,
    databases: BTreeMap<DatabaseName, Followed>,
    /// Images that need maintenance even if their databases do not change.
    due_queue: DueQueue<DatabaseName>,
    workers: FuturesUnordered<BoxFuture<'static, (DatabaseName, Result<(), ImageError>)>>,
    /// Whether the node refuses new data because the disk is too full.
    lacks_space: bool,
    /// Whether the log may keep what is only needed for a while.
    has_plenty_of_space: bool,
    /// The images with open files, by when they were last used.
    open: DueQueue<DatabaseName>,
}

/// A database with an image on this node.
struct Followed {
    image: Image,
    /// The pin, and the txid from which it keeps the log; `None` if the image lacks nothing, or is quarantined.
    pin: Option<(Txid, LogPin)>,
    /// When its database last changed, or the image was read.
    used: Instant,
    is_busy: bool,
    backoff: Backoff,
    retry_at: Option<Instant>,
}

impl Following {
    async fn run(mut self, say_pinned: oneshot::Sender<()>) {
        let mut say_pinned = Some(say_pinned);
        loop {
            let looked = Instant::now();
            let mut names: BTreeSet<DatabaseName> = self.changes.take().into_iter().collect();
            names.extend(self.images.take_used());
            for name in &names {
                if let Some(followed) = self.databases.get_mut(name) {
                    followed.used = looked;
                }
            }
            names.extend(self.due_queue.take_due(looked));
            let space = self.replica.space().own.value;
            (self.lacks_space, self.has_plenty_of_space) = (!space.has_space(), space.has_plenty());
            if self.images.has_too_much_pending() {
                names.extend(self.due_queue.soonest(EARLY_AT_ONCE));
            }
            for name in names {
                self.maintain_one(&name, IDLE).await;
            }
            self.close_unused(usize::MAX).await;
            self.changes.done();
            if let Some(say_pinned) = say_pinned.take() {
                let _ = say_pinned.send(());
            }
            let tick = time::next_tick(TICK);
            let tick = self.due_queue.next().map_or(tick, |next| next.min(tick));
            let changed = self.changes.wait();
            let due = async move {
                let _ = time::timeout_at(tick, changed).await;
                time::sleep_until(looked + CHECK_INTERVAL).await;
            };
            self.work_until(due.boxed()).await;
        }
    }

    /// Runs the workers until it is `due` to look at what changed. When a worker is done, its image is checked at once:
    /// it may have more work, which must not wait for others.
    async fn work_until(&mut self, mut due: BoxFuture<'static, ()>) {
        loop {
            let (database, outcome) = match select(due, self.workers.next()).await {
                Either::Left(_) => return,
                Either::Right((Some(finished), rest)) => {
                    due = rest;
                    finished
                }
                Either::Right((None, rest)) => return rest.await,
            };
            self.finished(&database, outcome);
            self.maintain_one(&database, IDLE).await;
            self.close_unused(EARLY_AT_ONCE).await;
        }
    }

    /// If too many images are open, closes `at_most` of those that were unused for longest.
    async fn close_unused(&mut self, at_most: usize) {
        let unused: Vec<_> = self.open.soonest(self.images.excess_open().min(at_most)).collect();
        for name in unused {
            self.maintain_one(&name, Duration::ZERO).await;
        }
    }

    async fn maintain_one(&mut self, name: &DatabaseName, idle: Duration) {
        let due = match self.maintain(name, idle).await {
            Ok(due) => due,
            Err(error) => {
                tracing::warn!(database = %name, %error, "image maintenance failed");
                Some(Instant::now() + MIN_RETRY_DELAY)
            }
        };
        self.due_queue.set(name, due);
        let open = self.databases.get(name).filter(|followed| followed.image.has_open_files());
        self.open.set(name, open.map(|followed| followed.used));
    }

    /// Starts work on an image if it needs some, or closes it if it was not used for `idle`. Returns when the image is due
    /// again, even if nothing changes.
    async fn maintain(&mut self, name: &DatabaseName, idle: Duration) -> Result<Option<Instant>, ImageError> {
        self.remove_images(name).await?;
        let Some(view) = self.replica.database(name) else { return Ok(None) };
        let (incarnation, head) = (Incarnation(view.head.incarnation), Txid(view.head.txid));
        if self
            .databases
            .get(name)
            .is_none_or(|followed| followed.image.incarnation() != incarnation && !followed.is_busy)
        {
            let image = self.images.get_or_create(name, incarnation).await;
            let backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
            let followed = Followed { image, pin: None, used: Instant::now(), is_busy: false, backoff, retry_at: None };
            self.databases.insert(name.clone(), followed);
        }
        let Some(followed) = self.databases.get_mut(name) else { return Ok(None) };
        followed.move_pin(&self.replica, name, &view);
        followed.image.tidy(self.lacks_space).await?;
        let pending = followed.image.pending();
        let interval = self.images.options().interval(pending, self.has_plenty_of_space);
        let now = Instant::now();
        if followed.is_busy {
            // Check its readers while the worker is busy.
            return Ok(Some(now + TICK));
        }
        if let Some(retry_at) = followed.retry_at.filter(|at| *at > now) {
            return Ok(Some(retry_at.min(now + TICK)));
        }
        let status = followed.image.status();
        let is_urgent = idle.is_zero() || self.images.has_too_much_pending();
        let is_due = pending.since.is_some_and(|since| since.elapsed() >= interval || is_urgent);
        if status.position.txid < head || status.quarantined.is_some() || is_due {
            followed.is_busy = true;
            let work =
                Work { replica: self.replica.clone(), images: self.images.clone(), image: followed.image.clone() };
            let (name, image, before) = (name.clone(), followed.image.clone(), status.position);
            self.workers.push(Box::pin(async move {
                let outcome = work.run(interval, is_due).await;
                if image.status().position == before {
                    time::sleep(REST).await;
                }
                (name, outcome)
            }));
            return Ok(Some(now + TICK));
        }
        followed.image.unload_if_idle(idle);
        Ok(followed.image.due(interval, IDLE, TICK))
    }

    /// Deletes the images of removed databases with this name, once nobody works on them.
    async fn remove_images(&mut self, name: &DatabaseName) -> Result<(), ImageError> {
        for incarnation in self.replica.removed_incarnations(name) {
            if mutant("removed-image-kept") {
                break;
            }
            if self.databases.get(name).is_some_and(|followed| followed.image.incarnation() == incarnation) {
                if self.databases[name].is_busy {
                    continue;
                }
                self.databases.remove(name);
            }
            self.images.remove(name, incarnation).await?;
        }
        Ok(())
    }

    fn finished(&mut self, name: &DatabaseName, outcome: Result<(), ImageError>) {
        let Some(followed) = self.databases.get_mut(name) else { return };
        followed.is_busy = false;
        match outcome {
            Ok(()) => {
                followed.backoff.reset();
                followed.retry_at = None;
            }
            Err(error) => {
                let last = match &error {
                    ImageError::Io { source, .. } if source.kind() == io::ErrorKind::StorageFull => {
                        MAX_RETRY_DELAY_WHEN_FULL
                    }
                    ImageError::Lost { .. } | ImageError::Io { .. } => MAX_FETCH_RETRY_DELAY,
                    _ => MAX_RETRY_DELAY,
                };
                let wait = last.min(followed.backoff.next_wait());
                followed.retry_at = Some(Instant::now() + wait);
                tracing::warn!(database = %name, %error, retry_in = ?wait, "cannot fold the log into the image");
            }
        }
        let status = followed.image.status();
        metrics::gauge!("seawall_image_txid", "database" => name.to_string()).set(status.position.txid.0 as f64);
        let is_wrong = f64::from(u8::from(status.quarantined.is_some()));
        metrics::gauge!("seawall_image_quarantined", "database" => name.to_string()).set(is_wrong);
    }
}

impl Followed {
    /// Pins what the image still lacks. The pin of `changes` keeps what is committed from now on.
    fn move_pin(&mut self, replica: &Replica, name: &DatabaseName, view: &DatabaseView) {
        let status = self.image.status();
        // A quarantined image is not continued. It is replaced by a new one, which pins what it needs.
        let lacks = status.durable < Txid(view.head.txid) || view.is_arriving;
        if status.quarantined.is_some() || !lacks {
            self.pin = None;
            return;
        }
        let from = status.durable.next();
        match &mut self.pin {
            Some((pinned, pin)) if *pinned < from => {
                pin.advance(from);
                *pinned = from;
            }
            Some((pinned, _)) if *pinned == from => {}
            _ => self.pin = Some((from, replica.pin(name, "image", from))),
        }
    }
}

/// Brings one image up to the head.
struct Work {
    replica: Replica,
    images: ImageStore,
    image: Image,
}

impl Work {
    async fn run(self, interval: Duration, checkpoint_first: bool) -> Result<(), ImageError> {
        if checkpoint_first {
            self.image.checkpoint().await?;
        }
        // Keeps the log after another node's image, until that image has its own pin.
        let mut pin = None;
        if let Some(reason) = self.image.status().quarantined {
            pin = self.rebuild(&reason).await?;
        }
        match self.fold_all(interval).await {
            Err(error @ ImageError::LogGone { until, .. }) if pin.is_none() => {
                if self.replica.cluster().members.len() == 1 {
                    process::halt(&fatal_message(&error));
                }
                tracing::warn!(database = %self.image.database(), %error, "fetching another node's image");
                pin = Some(self.fetch(&error.to_string(), until).await?);
                self.fold_all(interval).await?;
            }
            outcome => outcome?,
        }
        drop(pin);
        if self.image.status().durable > Txid::NONE {
            self.remove_older_incarnations().await?;
        }
        Ok(())
    }

    /// Folds the segments that exist now. Later ones have to wait for the next call: with a writer that never pauses,
    /// this would never end, and the image would get no maintenance.
    async fn fold_all(&self, interval: Duration) -> Result<(), ImageError> {
        let (database, incarnation) = (self.image.database(), self.image.incarnation());
        loop {
            let folded = self.image.status().position.txid;
            let records = self.replica.segments(database, incarnation, folded, SEGMENTS_AT_ONCE);
            let Some(first) = records.first() else { return Ok(()) };
            if first.first > folded.next() {
                return Err(ImageError::LogGone { image: self.name(), folded, until: Txid(first.first.0 - 1) });
            }
            let is_all = records.len() < SEGMENTS_AT_ONCE;
            self.commit(&records).await?;
            for record in records {
                self.fold(record).await?;
                if self.image.pending().since.is_some_and(|since| since.elapsed() >= interval) {
                    self.image.checkpoint().await?;
                }
            }
            if is_all {
                return Ok(());
            }
        }
    }

    /// An image must not be ahead of what this node, after a restart, knows to be committed without the help of others.
    /// If a crash interrupts a fold, the node has to repeat it before a peer can have the image, and there may be no
    /// majority without that peer.
    async fn commit(&self, records: &[SegmentRecord]) -> Result<(), ImageError> {
        let last = records.iter().filter_map(|record| record.entries.last()).max();
        let synced = match last {
            Some(index) => self.replica.sync_committed(*index).await,
            None => Ok(()),
        };
        synced.map_err(|source| ImageError::Io { image: self.name(), source })
    }

    async fn fold(&self, record: SegmentRecord) -> Result<(), ImageError> {
        let after = Position { txid: record.last, checksum: record.checksum_after };
        let status = self.image.fold(segment(&self.replica, &self.image, record)).await?;
        if status.position == after {
            return Ok(());
        }
        let cause = format!("it ends at {}, but the position log has {after}", status.position);
        Err(ImageError::Segment { image: self.name(), cause })
    }

    /// Replaces a quarantined image: with an empty one if the log still has everything, otherwise with another node's.
    async fn rebuild(&self, reason: &str) -> Result<Option<LogPin>, ImageError> {
        let first =
            self.replica.segments(self.image.database(), self.image.incarnation(), Txid::NONE, 1).into_iter().next();
        let is_whole = match first {
            Some(record) if record.first == Txid::NONE.next() => {
                segment(&self.replica, &self.image, record).next().await.is_some_and(|piece| piece.is_ok())
            }
            _ => false,
        };
        if !is_whole {
            return self
                .fetch(&format!("the image of {} is quarantined: {reason}", self.name()), Txid::NONE)
                .await
                .map(Some);
        }
        sometimes("image rebuilt from the log");
        tracing::info!(database = %self.image.database(), "rebuilding a quarantined image from the log");
        self.image.reset().await?;
        Ok(None)
    }

    /// Fetches another node's image, which reaches at least `until` and can be continued with this node's log. The
    /// returned pin keeps that log.
    async fn fetch(&self, reason: &str, until: Txid) -> Result<LogPin, ImageError> {
        let (database, incarnation) = (self.image.database(), self.image.incarnation());
        let pin = self.replica.pin(database, "image", Txid::NONE.next());
        let txid = self.replica.held_after(database, incarnation).max(until).max(Txid::NONE.next());
        let fetched = self.replica.fetch_image(RequiredState { database: database.clone(), incarnation, txid }).await;
        fetched.map_err(|error| ImageError::Lost { reason: reason.to_owned(), cause: error.to_string() })?;
        sometimes("image taken from a peer in place of an unusable one");
        tracing::info!(%database, %incarnation, "replaced an unusable image with another node's");
        Ok(pin)
    }

    fn name(&self) -> String {
        self.image.database().to_string()
    }

    async fn remove_older_incarnations(&self) -> Result<(), ImageError> {
        let (database, newest) = (self.image.database(), self.image.incarnation());
        for incarnation in self.images.incarnations(database).into_iter().filter(|incarnation| *incarnation < newest) {
            // A removal holds a lock that the folder may wait for, and it polls no worker while it waits.
            let (images, database) = (self.images.clone(), database.clone());
            let removed = task::spawn(async move { images.remove(&database, incarnation).await }).await;
            removed.map_err(|error| ImageError::Io { image: self.name(), source: io::Error::other(error) })??;
        }
        Ok(())
    }
}

/// The message with which the only node of a cluster stops if it cannot continue.
fn fatal_message(error: &ImageError) -> String {
    format!(
        "{error}, but there is no other node. Check the disk: the newest state of this database cannot be recovered \
         from it. Move the node's whole data directory away, start the node with an empty one, and let the agents ship \
         the databases again, or restore them from a destination"
    )
}

/// The bytes of a segment from this node's log, a few parts at a time.
fn segment(replica: &Replica, image: &Image, record: SegmentRecord) -> BoxStream<'static, Result<Bytes, ImageError>> {
    let name = image.database().to_string();
    let (folded, until) = (Txid(record.first.0.saturating_sub(1)), record.last);
    let pieces: Vec<SegmentRecord> = record
        .entries
        .chunks(PARTS_AT_ONCE)
        .map(|entries| SegmentRecord { entries: entries.to_vec(), ..record.clone() })
        .collect();
    let replica = replica.clone();
    stream::iter(pieces)
        .then(move |piece| {
            let (replica, name) = (replica.clone(), name.clone());
            async move {
                match replica.segment_bytes(&piece).await {
                    Ok(Some(parts)) => Ok(parts),
                    Ok(None) => Err(ImageError::LogGone { image: name, folded, until }),
                    Err(source) => Err(ImageError::Io { image: name, source }),
                }
            }
        })
        .map(|parts| match parts {
            Ok(parts) => stream::iter(parts).map(Ok).boxed(),
            Err(error) => stream::iter([Err(error)]).boxed(),
        })
        .flatten()
        .boxed()
}
