//! Which databases that patterns found before should be on this machine.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use seawall_agent::Search;
use seawall_host::time;
use seawall_proto::cluster_uuid;
use seawall_proto::database_name::DatabaseName;
use seawall_replica::consensus::Replica;

use super::ask::{ask, writers_of};
use super::former_file::paths_of;
use super::overlooked::refuse_renamed_patterns;
use super::{StartError, StartUp};
use crate::config::DatabaseConfig;
use crate::location::BackupLocation;

/// How long each start of a single machine, or of a recovered cluster, waits for a destination that may have more
/// databases than it knows.
const SHORT_PATIENCE: Duration = Duration::from_secs(10);

/// The databases that have a history, and that a pattern would find. `is_known` says whether the node is up to date. If
/// it is not, or may not know them all, `locations` are asked.
pub(super) async fn found_before(
    start_up: &StartUp<'_>,
    is_known: bool,
    locations: &[BackupLocation],
    patience: &mut Duration,
) -> Result<Vec<DatabaseConfig>, StartError> {
    let (agent, replica) = (start_up.agent, start_up.node.replica());
    let list = async |patience: &mut Duration| ask(locations, "databases", patience, BackupLocation::databases).await;
    let mut names: BTreeSet<DatabaseName> = replica.databases().into_iter().filter(|_| is_known).collect();
    if names.is_empty() {
        names.extend(list(patience).await?);
    } else if !start_up.has_other_machines {
        // The container before this one may have created more during the deploy. An outage must not prevent a restart.
        let lists = locations.iter().map(|location| time::timeout(SHORT_PATIENCE, location.databases()));
        names.extend(join_all(lists).await.into_iter().flatten().flatten().flatten());
    } else if cluster_uuid::is_recovered(&replica.cluster_uuid()) {
        // The node that was left may not have known the newest ones.
        let mut patience = SHORT_PATIENCE;
        names.extend(list(&mut patience).await?);
    }
    let is_listed = |name: &DatabaseName| agent.databases.iter().any(|listed| listed.name == *name);
    names.retain(|name| !(is_listed(name) || is_known && is_removed(replica, name)));
    let (mut found, mut others) = (Vec::new(), Vec::new());
    for name in names {
        match found_at(&agent.searches, &name, replica, locations, patience).await? {
            Some(path) => found.push(DatabaseConfig { path, name }),
            None => others.push(name),
        }
    }
    if found.is_empty() {
        refuse_renamed_patterns(start_up.node, agent, &others).await?;
    }
    Ok(found)
}

/// Whether the cluster has removed the database, or is about to. Destinations may still have its backups.
fn is_removed(replica: &Replica, name: &DatabaseName) -> bool {
    replica.database(name).map_or_else(|| !replica.removed_incarnations(name).is_empty(), |view| view.removal.is_some())
}

/// The path of a database that one of `searches` found; `None` if none of them would find it.
async fn found_at(
    searches: &[Search],
    name: &DatabaseName,
    replica: &Replica,
    locations: &[BackupLocation],
    patience: &mut Duration,
) -> Result<Option<PathBuf>, StartError> {
    if searches.iter().filter(|search| search.may_find(name)).count() <= 1
        && let Some(path) = paths_of(searches, name, None).pop()
    {
        return Ok(Some(path));
    }
    let label = match replica.database(name) {
        Some(view) => Some(view.agent_label),
        None if searches.iter().any(|search| search.may_find(name)) => {
            writers_of(locations, name, patience).await?.into_iter().find(|writer| !writer.is_empty())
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
