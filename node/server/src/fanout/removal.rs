//! Removes databases whose removal is due, with their objects at the destinations, and forgets destinations that are no
//! longer configured.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use seawall_destination::{Deletion, DestinationError, ListedObject, NamedDestination};
use seawall_host::probe::mutant;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Lineage;
use seawall_proto::v1;
use seawall_proto::v1::command::Command;
use seawall_proto::v1::remove_command::Step;
use seawall_replica::state::{Applied, RemovedDatabase};

use super::CommittedLog;
use super::earlier::{delete_lineage, lineage_of};
use super::records::Records;
use super::recovery_mark::check_recovery_mark;
use super::sweep::delete_all;
use crate::restore::{SourceObject, borrowed, list_segments};

/// How often to look for something to remove.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait before listing a destination again, after a failure or a deletion.
const LIST_AGAIN: Duration = Duration::from_secs(60);
/// Uploads that were running when a database was removed have ended after this long.
const LAST_UPLOAD_MS: i64 = 60_000;
/// A destination is forgotten once it has been missing from a leader's configuration for this long. While nodes get a
/// new configuration one after the other, leaders know different destinations.
const UNKNOWN_FOR: Duration = Duration::from_hours(1);
/// Objects to list and delete at a time.
const AT_ONCE: usize = 10_000;

/// The leader's task that removes databases.
pub(super) struct Remover {
    log: Arc<dyn CommittedLog>,
    destinations: Vec<NamedDestination>,
    since: Instant,
    list_at: Instant,
}

impl Remover {
    pub(super) fn new(log: Arc<dyn CommittedLog>, destinations: Vec<NamedDestination>) -> Self {
        let now = Instant::now();
        Self { log, destinations, since: now, list_at: now }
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
        for (name, lineage) in self.log.due_for_removal(now_ms) {
            let (database, lineage) = (name.to_string(), lineage.0);
            if self.propose(v1::RemoveCommand { database, lineage, step: Some(Step::Remove(now_ms)) }).await {
                tracing::info!(database = %name, "database removed");
                self.list_at = Instant::now();
            }
        }
    }

    /// Deletes the objects of removed databases at the destinations, if that was requested.
    async fn clean(&mut self, now_ms: i64) {
        for removed in self.log.removed().into_iter().filter(|removed| removed.at_destinations) {
            let mut is_clean = removed.time_ms.saturating_add(LAST_UPLOAD_MS) <= now_ms;
            for named in &self.destinations {
                let cleaned = async {
                    check_recovery_mark(&*named.destination, &self.log.cluster_uuid()).await?;
                    let records = Records { destination: &*named.destination, database: &removed.name };
                    // A database of that name may have come again.
                    let is_gone = self.log.database(&removed.name).is_none();
                    if is_gone && records.is_owner(&self.log.cluster_uuid(), removed.lineage).await? {
                        clean_all(named, &removed).await
                    } else {
                        clean_one(named, &removed).await
                    }
                };
                match cleaned.await {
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
                let (database, lineage) = (removed.name.to_string(), removed.lineage.0);
                self.propose(v1::RemoveCommand { database, lineage, step: Some(Step::Cleaned(true)) }).await;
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

/// Deletes a removed database's lineage at a destination where another one goes on. Returns whether nothing was left.
/// The lineages of other
/// clusters stay, with what they need of this one: they may still be in use.
async fn clean_one(named: &NamedDestination, removed: &RemovedDatabase) -> Result<bool, DestinationError> {
    let RemovedDatabase { name, lineage, .. } = removed;
    if named.retention.deletion == Deletion::Never || mutant("removed-objects-kept") {
        return Ok(true);
    }
    let needed = needed_by_others(named, name, *lineage).await?;
    loop {
        let mut paths = Vec::new();
        let mut see = |object: ListedObject| {
            if paths.len() < AT_ONCE && !needed.contains(&object.name) {
                paths.push(object.name);
            }
        };
        named.destination.visit(&format!("{name}/@{lineage}/"), &mut see).await?;
        let (found, is_all) = (paths.len(), paths.len() < AT_ONCE);
        delete_all((&*named.destination, &named.name), name, paths).await?;
        if is_all {
            if found == 0 && !needed.is_empty() {
                tracing::warn!(
                    database = %name, destination = named.name, objects = needed.len(),
                    "another cluster still needs some objects of a removed database. Once it has uploaded a snapshot, \
                    you can delete {name}/@{lineage}/"
                );
            }
            return Ok(found == 0);
        }
    }
}

/// Deletes the whole history of a removed database at a destination. Returns whether nothing was left.
async fn clean_all(named: &NamedDestination, removed: &RemovedDatabase) -> Result<bool, DestinationError> {
    if named.retention.deletion == Deletion::Never || mutant("removed-objects-kept") {
        return Ok(true);
    }
    let (database, mut lineages) = (&removed.name, BTreeSet::new());
    let mut see = |object: ListedObject| lineages.extend(lineage_of(&object).map(|(lineage, _)| lineage));
    let stored = named.destination.as_stored().unwrap_or(&*named.destination);
    stored.visit(&format!("{database}/@"), &mut see).await?;
    // The newest one last: a machine that starts meanwhile must not take an earlier state for the newest.
    for lineage in lineages.iter().filter(|it| **it != removed.lineage).chain(lineages.get(&removed.lineage)) {
        delete_lineage(named, database, *lineage).await?;
    }
    Records { destination: &*named.destination, database }.delete_below(u64::MAX).await?;
    Ok(lineages.is_empty())
}

/// The objects of `lineage` that lead to a state which another lineage continues.
async fn needed_by_others(
    named: &NamedDestination,
    database: &DatabaseName,
    lineage: Lineage,
) -> Result<BTreeSet<String>, DestinationError> {
    let origin = Arc::from(named.destination.url());
    let listed = list_segments(&*named.destination, database).await?.into_iter();
    let objects: Vec<SourceObject> = listed.map(|(name, size)| SourceObject::listed(&origin, name, size)).collect();
    let needed = borrowed(&objects, |other| other != lineage).into_iter().map(|index| objects[index].name);
    Ok(needed.filter(|name| name.lineage == lineage).map(|name| format!("{database}/{name}")).collect())
}

#[cfg(test)]
mod tests {
    use seawall_destination::{DestinationConfig, DestinationOptions, Retention, VerificationOptions, Windows, open};
    use seawall_proto::object_name::Level;
    use seawall_proto::position::Txid;
    use testkit::history::History;

    use super::*;

    #[tokio::test]
    async fn what_another_cluster_continues_outlives_the_database() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let config = DestinationConfig {
            name: "local".to_owned(),
            url: format!("file://{}", directory.path().display()),
            windows: Windows::default(),
            retention: Retention::default(),
            verification: VerificationOptions::default(),
            options: DestinationOptions::default(),
            encrypt: None,
        };
        let named = open(&config, &|_| None).unwrap();
        let ours = History::random(9, 1);
        let [first, last] = [(1, 5), (6, 9)].map(|(first, last)| format!("app/{}", ours.name(Level::Log, first, last)));
        let mut continued = ours.name(Level::Log, 1, 1);
        (continued.lineage, continued.base) = (Lineage(2), Some((Lineage(1), Txid(4))));
        for path in [&first, &last, &format!("app/{continued}")] {
            named.destination.create(path, Vec::new()).await.unwrap();
        }
        let (name, lineage) = ("app".parse().unwrap(), Lineage(1));
        let removed = RemovedDatabase { name, lineage, time_ms: 0, at_destinations: true, name_key: None };
        assert!(!clean_one(&named, &removed).await.unwrap(), "there was something to delete");
        let left = async || named.destination.list("app/@1/").await.unwrap();
        assert_eq!(left().await.into_iter().map(|object| object.name).collect::<Vec<_>>(), [first]);
        assert!(clean_one(&named, &removed).await.unwrap());

        let mut snapshot = ours.name(Level::Snapshot, 1, 2);
        snapshot.lineage = Lineage(2);
        named.destination.create(&format!("app/{snapshot}"), Vec::new()).await.unwrap();
        clean_one(&named, &removed).await.unwrap();
        assert!(left().await.is_empty());
    }
}
