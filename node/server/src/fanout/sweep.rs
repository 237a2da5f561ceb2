//! Expires old objects at a destination: has the cluster raise the floors, and deletes the objects below them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use seawall_destination::{Deletion, Destination, DestinationError, NamedDestination};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::task;
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::{self, command::Command};
use seawall_replica::consensus::ProposeError;

use super::destinations::agreed_progress;
use super::retention::{Expiry, after, expired, judge, store_time};
use super::{CommittedLog, FanoutOptions, ownership};
use crate::backup::{Backup, Records};
use crate::failures::Failures;

/// Concurrent deletions.
const DELETIONS_AT_ONCE: usize = 8;
/// How often during the interval between two sweeps to check what is due. The check itself is local.
const CHECKS: u32 = 60;

/// Why a sweep failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum SweepError {
    #[error(transparent)]
    Destination(#[from] DestinationError),
    #[error("cannot raise the floors: {0}")]
    Decree(#[from] ProposeError),
    #[error(transparent)]
    Stopped(#[from] task::JoinError),
}

/// One destination's sweeper; it runs on the leader.
pub(super) struct Sweeper {
    pub(super) log: Arc<dyn CommittedLog>,
    pub(super) named: NamedDestination,
    pub(super) options: FanoutOptions,
}

impl Sweeper {
    /// Sweeps what is due, for as long as it is polled.
    pub(super) async fn run(self) {
        let (mut swept, mut failures) = (BTreeMap::<DatabaseName, Instant>::new(), Failures::default());
        if self.named.retention.deletion == Deletion::Never {
            return;
        }
        loop {
            swept.retain(|_, at| at.elapsed() < self.interval());
            for database in self.log.databases() {
                if swept.contains_key(&database) || !self.is_due(&database) {
                    continue;
                }
                swept.insert(database.clone(), Instant::now());
                let Err(error) = self.sweep(&database).await else {
                    failures.succeed(Instant::now());
                    continue;
                };
                let labels = [("database", database.to_string()), ("destination", self.named.name.clone())];
                metrics::counter!("seawall_destination_retention_errors_total", &labels).increment(1);
                // It usually fails for all databases.
                if failures.fail(false, Instant::now()) {
                    tracing::warn!(
                        %database, destination = self.named.name, %error,
                        "cannot delete expired objects; will retry. If Seawall must not delete there, set `delete: \
                         never`"
                    );
                }
            }
            time::sleep(self.interval() / CHECKS).await;
        }
    }

    fn interval(&self) -> Duration {
        self.options.sweep_interval
    }

    fn is_due(&self, database: &DatabaseName) -> bool {
        let view = self.log.database(database);
        let due = view.as_ref().and_then(|view| agreed_progress(view, &self.named)).map_or(0, |it| it.retention_due_ms);
        due != 0 && self.log.cluster_time().is_some_and(|now| due <= now.0)
    }

    /// Deletes what has expired of the whole history, whichever generation has uploaded it.
    ///
    /// # Errors
    /// [`SweepError`].
    pub(super) async fn sweep(&self, database: &DatabaseName) -> Result<(), SweepError> {
        let (Some(view), Some(now)) = (self.log.database(database), self.log.cluster_time()) else { return Ok(()) };
        let Some(known) = agreed_progress(&view, &self.named) else { return Ok(()) };
        let records = Records { destination: &*self.named.destination, database };
        let backup = Arc::new(Backup::read(records.destination, database).await?);
        let is_owner = ownership::may_delete(&backup, self.options.generation(&*self.log, &view.generation));
        if self.named.retention.deletion == Deletion::Never || !is_owner && !mutant("others-history-expires") {
            return Ok(());
        }

        let there = store_time(&backup, now, UnixMillis(known.newest_ms));
        let (judged, retention, floors) = (Arc::clone(&backup), self.named.retention.clone(), known.floors);
        let expiry = task::blocking(move || judge(&judged, &retention, floors.unwrap_or_default(), there)).await?;
        let wait = |next: UnixMillis| Duration::from_millis(next.0.saturating_sub(there.0).try_into().unwrap_or(0));
        let due = expiry.next.map(|next| after(now, wait(next).max(self.interval())));
        // Until the deletions are done, the next sweep stays due.
        let soon = Some(after(now, self.interval()));
        let expired_below = |floors| expired(&backup, &self.named.retention, floors, there);
        if expired_below(expiry.floors).is_empty() {
            return self.decree(database, known, &expiry, due).await;
        }
        if mutant("deleted-before-decreed") {
            self.delete(records, &backup, expired_below(expiry.floors)).await?;
        }
        self.decree(database, known, &expiry, soon).await?;
        let view = self.log.database(database);
        let agreed = view.as_ref().and_then(|view| agreed_progress(view, &self.named)?.floors).unwrap_or_default();
        self.delete(records, &backup, expired_below(agreed)).await?;
        if agreed == expiry.floors { self.decree(database, known, &expiry, due).await } else { Ok(()) }
    }

    /// Has the cluster raise the floors, and remember when the next sweep is `due`.
    async fn decree(
        &self,
        database: &DatabaseName,
        known: &v1::DestinationProgress,
        expiry: &Expiry,
        due: Option<UnixMillis>,
    ) -> Result<(), SweepError> {
        if expiry.floors != known.floors.unwrap_or_default() {
            sometimes("floors of a destination raised");
        }
        let mark = |mark: Option<v1::LevelMark>| mark.unwrap_or_default().txid;
        let decree = v1::RetentionDecree {
            database: database.to_string(),
            destination: self.named.name.clone(),
            incarnation: known.incarnation,
            watermark: known.watermark,
            snapshot: known.snapshot,
            level_one: mark(known.level_one),
            level_two: mark(known.level_two),
            floors: Some(expiry.floors),
            retention_due_ms: due.unwrap_or_default().0,
            oldest_ms: expiry.oldest.unwrap_or_default().0,
        };
        let command = v1::ProgressCommand { retention: vec![decree], ..v1::ProgressCommand::default() };
        self.log.propose(v1::Command { command: Some(Command::Progress(command)) }).await?;
        Ok(())
    }

    async fn delete(&self, records: Records<'_>, backup: &Backup, names: Vec<String>) -> Result<(), DestinationError> {
        if !names.is_empty() {
            ownership::confirm(records, backup).await?;
            let paths = names.into_iter().map(|name| format!("{}/{name}", records.database)).collect();
            delete_all((records.destination, &self.named.name), records.database, paths).await?;
            sometimes("expired object deleted");
        }
        Ok(())
    }
}

/// Deletes these objects of a database at the destination with this name. If one cannot be deleted, it continues with the others.
///
/// # Errors
/// The first failure.
pub(super) async fn delete_all(
    (destination, name): (&dyn Destination, &str),
    database: &DatabaseName,
    paths: Vec<String>,
) -> Result<(), DestinationError> {
    let labels = [("database", database.to_string()), ("destination", name.to_owned())];
    let deleted = metrics::counter!("seawall_destination_deleted_objects_total", &labels);
    let mut deletions = stream::iter(paths)
        .map(|path| async move { destination.delete(&path).await })
        .buffer_unordered(DELETIONS_AT_ONCE);
    let mut failure = None;
    while let Some(outcome) = deletions.next().await {
        match outcome {
            Ok(()) => deleted.increment(1),
            Err(error) => _ = failure.get_or_insert(error),
        }
    }
    failure.map_or(Ok(()), Err)
}
