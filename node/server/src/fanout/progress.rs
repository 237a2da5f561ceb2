//! Reports the uploaders' progress through Raft.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::{Either, select};
use parking_lot::Mutex;
use seawall_destination::NamedDestination;
use seawall_host::backoff::Backoff;
use seawall_host::time::{self, UnixMillis};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Txid;
use seawall_proto::v1;
use seawall_proto::v1::command::Command;
use tokio::sync::Notify;

use super::destinations::url_checksum;
use super::plan::UploadProgress;
use super::{CommittedLog, FanoutOptions};

/// Reports in one command. This many are far below the size limit of an entry.
const MAX_PER_COMMAND: usize = 1000;

#[derive(Default)]
struct Pending {
    progress: BTreeMap<(DatabaseName, String), v1::DestinationProgress>,
    /// Destinations to detach. If the proposal fails, the supervisor decides again.
    decrees: Vec<v1::DestinationProgress>,
    /// Destinations whose recorded progress is that of another place.
    forgotten: BTreeSet<String>,
    urgent: bool,
}

impl Pending {
    fn is_empty(&self) -> bool {
        self.progress.is_empty() && self.decrees.is_empty() && self.forgotten.is_empty()
    }
}

/// Collects progress; one task ([`Reporter::run`]) proposes it. Only the newest of each uploader is kept.
pub(super) struct Reporter {
    log: Arc<dyn CommittedLog>,
    options: FanoutOptions,
    pending: Mutex<Pending>,
    wake: Notify,
}

impl Reporter {
    pub(super) fn new(log: Arc<dyn CommittedLog>, options: FanoutOptions) -> Self {
        Self { log, options, pending: Mutex::default(), wake: Notify::new() }
    }

    /// Adds the progress of an uploader, with what the cluster should remember of its look. `retention_due` is when its
    /// first object may expire; `urgent` says that someone is waiting.
    pub(super) fn report(
        &self,
        database: &DatabaseName,
        destination: &NamedDestination,
        (progress, look): (UploadProgress, Option<v1::Look>),
        retention_due: UnixMillis,
        urgent: bool,
    ) {
        let newest_ms = self.commit_time_ms(database, progress);
        let message = v1::DestinationProgress {
            database: database.to_string(),
            destination: destination.name.clone(),
            incarnation: progress.incarnation.0,
            watermark: progress.watermark.0,
            snapshot: progress.snapshot.0,
            bytes_since_snapshot: progress.bytes_since_snapshot,
            snapshot_time_ms: progress.snapshot_time.0,
            detached: false,
            inherited: progress.inherited.0,
            level_one: Some(progress.marks.one.into()),
            level_two: Some(progress.marks.two.into()),
            floors: None,
            retention_due_ms: retention_due.0,
            url_checksum: url_checksum(destination),
            newest_ms,
            oldest_ms: newest_ms,
            look,
        };
        let mut pending = self.pending();
        if pending.forgotten.contains(&destination.name) {
            // An uploader to the other place was just ending.
            return;
        }
        pending.progress.insert((database.clone(), destination.name.clone()), message);
        pending.urgent |= urgent;
        drop(pending);
        self.wake.notify_one();
    }

    /// When the state at the watermark was committed; 0 if there is none, or if the log no longer says.
    fn commit_time_ms(&self, database: &DatabaseName, progress: UploadProgress) -> i64 {
        let UploadProgress { incarnation, watermark, .. } = progress;
        let head = self.log.database(database).map(|view| view.head).filter(|head| head.txid == watermark.0);
        let logged = || {
            let before = Txid(watermark.0.checked_sub(1)?);
            let record = self.log.segments(database, incarnation, before, 1).pop();
            record.filter(|record| record.first <= watermark).map(|record| record.commit_time_ms)
        };
        head.map(|head| head.commit_time_ms).or_else(logged).unwrap_or_default()
    }

    /// Detaches these destinations, instead of those that are still pending.
    pub(super) fn detach(&self, decrees: Vec<v1::DestinationProgress>) {
        let mut pending = self.pending();
        pending.decrees = decrees;
        pending.decrees.truncate(MAX_PER_COMMAND);
        pending.urgent |= !pending.decrees.is_empty();
        drop(pending);
        self.wake.notify_one();
    }

    /// Has the cluster forget what it knows about a destination. Until it has, no progress is recorded there.
    pub(super) fn forget(&self, destination: &str) {
        let mut pending = self.pending();
        pending.progress.retain(|(_, name), _| name != destination);
        pending.forgotten.insert(destination.to_owned());
        pending.urgent = true;
        drop(pending);
        self.wake.notify_one();
    }

    /// Whether the cluster still has to forget a destination.
    pub(super) fn is_forgetting(&self, destination: &str) -> bool {
        self.pending().forgotten.contains(destination)
    }

    /// Proposes the pending progress immediately if any of it is about `database`.
    pub(super) fn flush(&self, database: &DatabaseName) {
        let mut pending = self.pending();
        if pending.progress.keys().any(|(pending, _)| pending == database) {
            pending.urgent = true;
            drop(pending);
            self.wake.notify_one();
        }
    }

    /// Proposes pending progress, for as long as it is polled.
    pub(super) async fn run(&self) {
        let longest = self.options.retry_most.min(2 * self.options.progress_interval);
        let mut backoff = Backoff::new(self.options.retry_first, longest);
        loop {
            while self.pending().is_empty() {
                self.wake.notified().await;
            }
            let forgotten = self.pending().forgotten.first().cloned();
            if let Some(destination) = forgotten {
                // This comes after all that was proposed before, and uploads continue only after it.
                let forget = v1::ForgetDestinationCommand { destination: destination.clone() };
                match self.log.propose(v1::Command { command: Some(Command::ForgetDestination(forget)) }).await {
                    Ok(_) => {
                        backoff.reset();
                        self.pending().forgotten.remove(&destination);
                    }
                    Err(error) => {
                        tracing::debug!(%error, "cannot forget a destination yet; will retry");
                        time::sleep(backoff.next_wait()).await;
                    }
                }
                continue;
            }
            let (batch, decrees) = (self.take_batch(), std::mem::take(&mut self.pending().decrees));
            let destinations = batch.values().cloned().chain(decrees).collect();
            let command = v1::ProgressCommand { destinations, ..v1::ProgressCommand::default() };
            let command = v1::Command { command: Some(Command::Progress(command)) };
            let until = time::Instant::now();
            match self.log.propose(command).await {
                Ok(_) => {
                    backoff.reset();
                    self.wait_until(until + self.options.progress_interval).await;
                }
                Err(error) => {
                    // The outcome may be unknown. The numbers only rise, so proposing them twice does no harm.
                    tracing::debug!(%error, "cannot record the destinations' progress yet; will retry");
                    self.put_back(batch);
                    time::sleep(backoff.next_wait()).await;
                }
            }
        }
    }

    fn pending(&self) -> parking_lot::MutexGuard<'_, Pending> {
        self.pending.lock()
    }

    fn take_batch(&self) -> BTreeMap<(DatabaseName, String), v1::DestinationProgress> {
        let mut pending = self.pending();
        let rest = pending.progress.keys().nth(MAX_PER_COMMAND).cloned();
        let rest = rest.map(|first| pending.progress.split_off(&first)).unwrap_or_default();
        // If anything is left, the next batch follows immediately.
        pending.urgent = !rest.is_empty();
        std::mem::replace(&mut pending.progress, rest)
    }

    fn put_back(&self, batch: BTreeMap<(DatabaseName, String), v1::DestinationProgress>) {
        let mut pending = self.pending();
        for (uploader, progress) in batch {
            if !pending.forgotten.contains(&uploader.1) {
                pending.progress.entry(uploader).or_insert(progress);
            }
        }
        pending.urgent = true;
    }

    /// Waits until `deadline`, or until something urgent is pending.
    async fn wait_until(&self, deadline: time::Instant) {
        while !self.pending().urgent && time::Instant::now() < deadline {
            let woken = std::pin::pin!(self.wake.notified());
            let timer = std::pin::pin!(time::sleep_until(deadline));
            match select(woken, timer).await {
                Either::Left(_) => {}
                Either::Right(_) => return,
            }
        }
    }
}
