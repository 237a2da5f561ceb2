//! Restores databases that are missing before the application starts: its disk may be new.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use seawall_agent::label_of;
use seawall_destination::Identities;
use seawall_host::disk;
use seawall_host::net::Address;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::{GetStatusResponse, Origin};
use seawall_server::fanout::{Inherited, Successor};
use seawall_server::node::Node;
use seawall_server::restore::{Outcome, RestoreError, RestoreOptions, When, restore};
use tokio::sync::OnceCell;

use super::ask::{RESPONSE_TIMEOUT, ask, origins_of};
use super::blank::{followed, is_blank};
use super::claim_args::ClaimArgs;
use super::client_args::Client;
use super::error::CommandError;
use super::found_before::{found_before, is_kept};
use super::outdated::{Findings, lost_by_recovery, refuse_left_behind};
use super::overlooked::{has_file_name, overlooked_backups};
use super::progress::TerminalProgress;
use super::restore_sources::{BackupLocation, destinations, source_of};
use crate::config::{DatabaseConfig, RunConfig};
use seawall_host::time::Instant;

/// How long to wait for all places to say which databases they have. One may be the only one with some of them, and the
/// application would start without these.
const LISTING_TIMEOUT: Duration = Duration::from_mins(5);
/// How long to wait for the other machines to say which databases there are.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// How long destinations may take to show who has a database, even after one of them has used up all patience.
const LOOK_TIMEOUT: Duration = Duration::from_secs(1);

/// Restores every missing database that has a backup, to its newest state. `identities` decrypt backups. `machines` is
/// the status of the cluster; empty for a single machine.
///
/// Fails before it restores anything if a file is out of date, unless its database is in `new_lineage`. Returns the
/// databases that must be claimed before the application starts: those that come from another machine, and those that
/// only their content speaks for.
pub(super) async fn restore_missing(
    config: &RunConfig,
    node: &Node,
    machines: &GetStatusResponse,
    identities: Option<Identities>,
    ClaimArgs { take_over, new_lineage }: &ClaimArgs,
) -> Result<Vec<DatabaseName>, CommandError> {
    let nodes = answering(&config.agent.cluster, machines);
    let client = Client::open(&config.agent.client).await?;
    let mut locations = vec![BackupLocation::Cluster { nodes, options: client.options(), allow_stale: false }];
    locations.extend(destinations(&config.node.destinations, identities).map_err(|error| failure(&error))?);
    let mut wanted = config.agent.databases.clone();
    let mut patience = LISTING_TIMEOUT;
    let has_others = config.machines.is_some();
    // Without a majority, this takes long.
    let caught_up = OnceCell::new();
    let is_current = async || *caught_up.get_or_init(|| node.replica().catch_up(CATCH_UP_TIMEOUT)).await;
    if !config.agent.searches.is_empty() {
        let is_known = !has_others || is_current().await;
        wanted.extend(found_before(config, node.replica(), is_known, &locations, &mut patience).await?);
    }
    let unchosen = wanted.iter().filter(|database| !new_lineage.contains(&database.name));
    let Findings { known_by_content: mut to_claim, replaceable } =
        refuse_left_behind(node, unchosen, is_current).await?;
    patience = patience.min(RESPONSE_TIMEOUT);
    let successor = node.successor().forced(*take_over);
    let shipped = machines.databases.iter().filter(|it| it.head.as_ref().is_some_and(|head| head.txid > 0));
    let shippers: BTreeMap<&str, &str> = shipped.map(|it| (it.name.as_str(), it.agent.as_str())).collect();
    for DatabaseConfig { path, name } in &wanted {
        let is_there = disk::exists(path).await.map_err(|error| failure(&error))?;
        // A file that can't be read is left alone.
        let is_missing = !is_there || replaceable.contains(name) || is_blank(path).await.unwrap_or(false);
        if shippers.get(name.as_str()).is_some_and(|shipper| is_missing || *shipper != label_of(path)) {
            to_claim.push(name.clone());
        }
        if is_missing {
            // A majority of the machines has the newest state, unless one was lost.
            let is_shared = has_others && is_current().await && is_kept(node.replica(), name);
            let mut options = RestoreOptions { force: is_there, ..RestoreOptions::new(followed(path).await) };
            let locations = match lost_by_recovery(node.replica(), name, &locations, &mut patience).await? {
                Some((location, lineage, txid)) => {
                    (options.lineage, options.when) = (Some(lineage), When::Txid(txid));
                    std::slice::from_ref(location)
                }
                None if is_shared => &locations[..1],
                None => &locations[..],
            };
            if !restore_one(locations, &mut patience, path, options, name, &successor).await? {
                let is_taken = |other: &DatabaseName| wanted.iter().any(|database| database.name == *other);
                let look = async |location: &BackupLocation| overlooked_backups(location, (path, name), is_taken).await;
                if let Some(found) = ask(locations, name.as_str(), &mut patience, look).await?.first() {
                    let path = path.display();
                    return Err(failure(&format!(
                        "the application was not started, because {path} has no data: {found}"
                    )));
                }
                tracing::info!(database = %name, path = %path.display(), "no backup found: this is a new database");
            }
        }
    }
    Ok(to_claim)
}

/// Those of `nodes` that are worth asking. Each question to a dead machine takes seconds, and there are several for each
/// database. If there is a leader, the machines that answer have everything.
fn answering(nodes: &[Address], machines: &GetStatusResponse) -> Vec<Address> {
    let silent = machines.nodes.iter().filter(|node| machines.leader != 0 && !node.reachable);
    let silent: Vec<Address> = silent.filter_map(|node| node.address.parse().ok()).collect();
    nodes.iter().filter(|node| !silent.contains(node)).cloned().collect()
}

/// Returns whether there is a backup. The file is written where a link at `path` leads to, which stays.
async fn restore_one(
    locations: &[BackupLocation],
    patience: &mut Duration,
    path: &Path,
    mut options: RestoreOptions,
    name: &DatabaseName,
    successor: &Successor,
) -> Result<bool, CommandError> {
    let origins = origins_of(locations, name, patience).await?;
    if origins.is_empty() {
        return Ok(false);
    }
    let allowed = successor.may_take_over(name, Instant::now() + (*patience).max(LOOK_TIMEOUT)).await;
    allowed.map_err(|cause| {
        failure(&format!("the application was not started, because {cause}. For a copy, use `seawall restore`"))
    })?;
    if let Some(directory) = options.output.parent() {
        disk::create_directories(directory).await.map_err(|error| failure(&error))?;
    }
    let progress = TerminalProgress::logging();
    let holder = label_of(path);
    let source = Inherited { source: source_of(locations, name), successor, database: name, holder };
    let mut restored = restore(&source, &options, &progress).await;
    // Two machines wrote for a while, as when one container replaces another. There is nobody to ask.
    if let Err(RestoreError::Forked { newest, lineages, .. }) = &restored {
        let lineages = lineages.join("; ");
        tracing::warn!(
            database = %name, chosen = %newest, lineages,
            "several machines wrote to this database at the same time: restoring the one that started last. Use \
             --lineage to restore the others"
        );
        options.lineage = Some(*newest);
        restored = restore(&source, &options, &progress).await;
    }
    progress.end();
    match restored {
        Ok(Outcome::Restored(restored)) => {
            tracing::info!(
                database = %name, path = %path.display(), txid = restored.position.txid.0,
                "restored a missing database"
            );
            let origin = origins.get(&restored.position.lineage);
            if let Some(origin) = origin.filter(|origin| is_of_other_file(origin, path)) {
                tracing::warn!(
                    "{} was restored from the backups of {}. If that is another database, stop this process, delete the \
                     file, and give it another name or URL",
                    path.display(),
                    origin.agent_label
                );
            }
            Ok(true)
        }
        Ok(_) => Ok(true),
        Err(error) => {
            let message = format!("{} is missing and cannot be restored: {error}", path.display());
            Err(CommandError::failure(message))
        }
    }
}

/// Whether a lineage began with a file that is called something else than `path`. An imported one does not say.
fn is_of_other_file(origin: &Origin, path: &Path) -> bool {
    !origin.cluster.is_empty() && !has_file_name(origin, path)
}

fn failure(error: &dyn std::fmt::Display) -> CommandError {
    CommandError::failure(error.to_string())
}

#[cfg(test)]
mod tests {
    use seawall_host::real::free_port;
    use seawall_host::time;
    use seawall_replica::store::sled_kv::SledKv;
    use seawall_server::node::NodeParts;

    use super::*;

    #[tokio::test]
    #[allow(clippy::disallowed_methods)]
    async fn a_machine_with_a_new_file_does_not_wait_for_the_others() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("app.db"), "not blank").unwrap();
        let machines = [free_port(), free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
        let text = format!("databases: [ {{ path: app.db, name: app }} ]\nmachines: [ {} ]\n", machines.join(", "));
        let mut config = RunConfig::parse(&directory.path().join("seawall.yml"), &text, &|_| None).unwrap();
        config.machines.as_ref().unwrap().join(&mut config.node, Some(&machines[0]), true).await.unwrap();
        let parts = NodeParts::new(&config.node, SledKv::opener()).unwrap();
        let node = Node::start(config.node.clone(), parts).await.unwrap();
        let (status, claim) = (GetStatusResponse::default(), ClaimArgs::default());
        let restored =
            time::timeout(CATCH_UP_TIMEOUT / 2, restore_missing(&config, &node, &status, None, &claim)).await;
        assert!(restored.is_ok_and(|restored| restored.is_ok()));
    }
}
