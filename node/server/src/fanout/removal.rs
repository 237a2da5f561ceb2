//! Removes databases whose removal is due, with their objects at the destinations, and forgets destinations that are no
//! longer configured.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use seawall_destination::{Deletion, DestinationError, NamedDestination};
use seawall_history::{Generation, RecordKind, Timeline};
use seawall_host::probe::mutant;
use seawall_host::time::{self, Instant};
use seawall_proto::position::Txid;
use seawall_proto::v1::{self, command::Command, remove_command::Step};
use seawall_replica::state::{Applied, RemovedDatabase};

use super::ownership::is_free_for;
use super::sweep::delete_all;
use super::taking::record;
use super::{CommittedLog, FanoutOptions};
use crate::backup::{Backup, Records};

/// How often to look for something to remove.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait before listing a destination again, after a failure or a deletion.
const LIST_AGAIN: Duration = Duration::from_secs(60);
/// Uploads that were running when a database was removed have ended after this long.
const LAST_UPLOAD_MS: i64 = 60_000;
/// A destination is forgotten once it has been missing from a leader's configuration for this long. While nodes get a
/// new configuration one after the other, leaders know different destinations.
const UNKNOWN_FOR: Duration = Duration::from_hours(1);
/// The leader's task that removes databases.
pub(super) struct Remover {
    log: Arc<dyn CommittedLog>,
    destinations: Vec<NamedDestination>,
    options: FanoutOptions,
    since: Instant,
    list_at: Instant,
}

impl Remover {
    pub(super) fn new(log: Arc<dyn CommittedLog>, destinations: Vec<NamedDestination>, options: FanoutOptions) -> Self {
        let now = Instant::now();
        Self { log, destinations, options, since: now, list_at: now }
    }

    /// Removes what is due, for as long as it is polled.
    pub(super) async fn run(mut self) {
        loop {
            time::sleep_until(time::next_tick(CHECK_INTERVAL)).await;
            let Some(now) = self.log.cluster_time() else { continue };
            self.remove_due(now.0).await;
            if Instant::now() >= self.list_at {
                self.clean(now.0).await;
            }
            if self.since.elapsed() >= UNKNOWN_FOR {
                self.forget_destinations().await;
                self.since = Instant::now();
            }
        }
    }

    /// Removes the databases that are due.
    async fn remove_due(&mut self, now_ms: i64) {
        for (name, incarnation) in self.log.due_for_removal(now_ms) {
            let (database, incarnation) = (name.to_string(), incarnation.0);
            if self.propose(v1::RemoveCommand { database, incarnation, step: Some(Step::Remove(now_ms)) }).await {
                tracing::info!(database = %name, "database removed");
                self.list_at = Instant::now();
            }
        }
    }

    /// Deletes the objects of removed databases at the destinations, if that was requested.
    async fn clean(&mut self, now_ms: i64) {
        for removed in self.log.removed().into_iter().filter(|removed| removed.at_destinations) {
            let is_last = removed.time_ms.saturating_add(LAST_UPLOAD_MS) <= now_ms;
            let (generation, mut is_clean) = (self.options.generation(&*self.log, &removed.generation), is_last);
            for named in &self.destinations {
                match delete_history(named, &removed, generation, is_last).await {
                    Ok(none_left) => is_clean &= none_left,
                    Err(error) => {
                        is_clean = false;
                        let (database, destination) = (&removed.name, &named.name);
                        tracing::warn!(
                            %database, destination, %error,
                            "cannot delete a removed database's objects; will retry"
                        );
                    }
                }
            }
            if is_clean {
                let (database, incarnation) = (removed.name.to_string(), removed.incarnation.0);
                self.propose(v1::RemoveCommand { database, incarnation, step: Some(Step::Cleaned(true)) }).await;
            }
        }
        self.list_at = Instant::now() + LIST_AGAIN;
    }

    /// Forgets the progress of destinations that are missing from this leader's configuration.
    async fn forget_destinations(&self) {
        let views = self.log.databases().into_iter().filter_map(|name| self.log.database(&name));
        let known: BTreeSet<String> =
            views.flat_map(|view| view.destinations.into_keys().chain(view.verifications.into_keys())).collect();
        for destination in known.into_iter().filter(|known| self.destinations.iter().all(|named| named.name != *known))
        {
            tracing::info!(destination, "forgot a destination that is no longer configured");
            let forget = v1::ForgetDestinationCommand { destination };
            let proposed = self.log.propose(v1::Command { command: Some(Command::ForgetDestination(forget)) }).await;
            if let Err(error) = proposed {
                tracing::debug!(%error, "cannot forget a destination yet; will retry");
            }
        }
    }

    /// Whether the cluster agreed.
    async fn propose(&self, command: v1::RemoveCommand) -> bool {
        let proposed = self.log.propose(v1::Command { command: Some(Command::Remove(command)) }).await;
        proposed.is_ok_and(|applied| applied == Applied::Done)
    }
}

/// Ends the history of a `removed` database at a destination, and deletes its objects; and if this `is_last`, the
/// record of that too. `generation` was its last. Returns whether nothing was left.
///
/// A history that another cluster has continued stays.
async fn delete_history(
    named: &NamedDestination,
    removed: &RemovedDatabase,
    generation: Generation,
    is_last: bool,
) -> Result<bool, DestinationError> {
    let (database, records) = (&removed.name, Records { destination: &*named.destination, database: &removed.name });
    let mut backup = Backup::read(records.destination, database).await?;
    let own = removed.ancestry();
    let newest = backup.clone().seen_by(&generation.cluster, &own).newest();
    if newest.is_some_and(|newest| own.covers(&newest.ancestry)) && is_free_for(&backup, generation) {
        let number = records.number_after(backup.last_number())?;
        records.create(number, &record(RecordKind::Removal, generation, Timeline::removed(number))).await?;
        backup = Backup::read(records.destination, database).await?;
    }
    if named.retention.deletion == Deletion::Never || mutant("removed-objects-kept") {
        return Ok(true);
    }
    let segments =
        backup.segments.iter().filter(|it| backup.timeline.is_removed(it.name.start)).map(|it| it.name.to_string());
    let lists =
        backup.hash_lists.iter().filter(|it| backup.timeline.is_removed(it.name.start)).map(|it| it.name.to_string());
    let paths: Vec<String> = segments.chain(lists).map(|name| format!("{database}/{name}")).collect();
    let is_clean = paths.is_empty();
    delete_all((records.destination, &named.name), database, paths).await?;
    if let Some(highest) = &backup.highest
        && backup.record().is_some_and(|record| record.kind == RecordKind::Removal)
    {
        // Until then, its record keeps a late upload from looking like a history.
        records.delete_below(highest.number + u64::from(is_last && is_clean)).await?;
    } else if is_last && backup.newest().is_some_and(|newest| newest.ancestry.shared_with(&own) > Txid::NONE) {
        tracing::warn!(%database, destination = named.name, "a removed database stays there: another cluster has it");
    }
    Ok(is_clean)
}
