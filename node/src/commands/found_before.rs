//! Which databases that patterns found before should be on this machine.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use seawall_agent::Search;
use seawall_host::disk;
use seawall_proto::cluster_uuid;
use seawall_proto::database_name::DatabaseName;
use seawall_replica::consensus::Replica;

use super::ask::{ask, origins_of};
use super::error::CommandError;
use super::former_file::paths_of;
use super::restore_sources::BackupLocation;
use crate::config::{DatabaseConfig, RunConfig};

/// How long each start of a recovered cluster waits for a destination that may have more databases than it knows.
const RECOVERED_PATIENCE: Duration = Duration::from_secs(10);

/// The databases to restore if they are missing, and those that would stay deleted. `is_known` says whether `replica` is
/// up to date. If it is not, or knows none because the disk is new, `locations` are asked.
pub(super) async fn found_before(
    config: &RunConfig,
    replica: &Replica,
    is_known: bool,
    locations: &[BackupLocation],
    patience: &mut Duration,
) -> Result<(Vec<DatabaseConfig>, Vec<DatabaseConfig>), CommandError> {
    let has_others = config.machines.is_some();
    let known = Some(replica.databases()).filter(|names| is_known && !names.is_empty());
    // A single machine knows only databases that were on this disk. With others, a missing one may have been
    // created on another machine.
    let were_here = known.is_some() && !has_others;
    let is_recovered = known.is_some() && has_others && cluster_uuid::is_recovered(&replica.cluster_uuid());
    let mut names: BTreeSet<DatabaseName> = match known {
        Some(names) => names.into_iter().filter(|name| is_kept(replica, name)).collect(),
        None => {
            let listed = ask(locations, "databases", patience, async |location| location.databases().await);
            listed.await?.into_iter().collect()
        }
    };
    if is_recovered {
        // The node that was left may not have known the newest ones.
        let mut patience = RECOVERED_PATIENCE;
        let listed = ask(locations, "databases", &mut patience, async |location| location.databases().await).await?;
        let is_unknown =
            |name: &DatabaseName| replica.database(name).is_none() && replica.removed_lineages(name).is_empty();
        names.extend(listed.into_iter().filter(is_unknown));
    }
    // The disk with a missing directory may be lost. Elsewhere, a missing file was deleted.
    let mut lost = Vec::new();
    for search in &config.agent.searches {
        if !were_here
            || !disk::exists(search.directory()).await.map_err(|error| CommandError::failure(error.to_string()))?
        {
            lost.push(search.directory());
        }
    }
    let mut found = Vec::new();
    let is_listed = |name: &DatabaseName| config.agent.databases.iter().any(|listed| listed.name == *name);
    for name in names.into_iter().filter(|name| !is_listed(name)) {
        let path = found_at(&config.agent.searches, &name, replica, locations, patience).await?;
        found.extend(path.map(|path| DatabaseConfig { path, name }));
    }
    Ok(found.into_iter().partition(|database| lost.iter().any(|directory| database.path.starts_with(directory))))
}

/// Whether the cluster has the database, and is not about to remove it.
pub(super) fn is_kept(replica: &Replica, name: &DatabaseName) -> bool {
    replica.database(name).is_some_and(|view| view.removal.is_none())
}

/// The path of a database that one of `searches` found; `None` if none of them would find it.
async fn found_at(
    searches: &[Search],
    name: &DatabaseName,
    replica: &Replica,
    locations: &[BackupLocation],
    patience: &mut Duration,
) -> Result<Option<PathBuf>, CommandError> {
    if searches.iter().filter(|search| search.may_find(name)).count() <= 1
        && let Some(path) = paths_of(searches, name, None).pop()
    {
        return Ok(Some(path));
    }
    let label = match replica.database(name) {
        Some(view) => Some(view.agent_label),
        None if searches.iter().any(|search| search.may_find(name)) => {
            origins_of(locations, name, patience).await?.pop_last().map(|(_, origin)| origin.agent_label)
        }
        None => None,
    };
    let paths = paths_of(searches, name, label.as_deref());
    if let [first, second, ..] = &paths[..] {
        let (first, second) = (first.display(), second.display());
        tracing::warn!(
            "`{name}` may belong at {first} or at {second}: taking the first. Give each pattern its own `name`"
        );
    }
    Ok(paths.into_iter().next())
}
