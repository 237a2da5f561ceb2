//! Restores databases that are missing before the application starts: its disk may be new.

use std::path::Path;
use std::time::Duration;

use seawall_agent::label_of;
use seawall_history::Note;
use seawall_host::disk;
use seawall_host::net::Address;
use seawall_host::time::Instant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::GetStatusResponse;
use seawall_replica::consensus::Replica;
use seawall_server::fanout::{Inherited, Successor};
use seawall_server::restore::{Outcome, Progress, RestoreOptions, RestoreSource, create_directories_above, restore};
use tokio::sync::OnceCell;

use super::ask::{RESPONSE_TIMEOUT, ask, writers_of};
use super::blank::{followed, is_blank};
use super::found_before::found_before;
use super::overlooked::{has_file_name, overlooked_backups};
use super::waiting::explained;
use super::{Files, StartError, StartUp};
use crate::config::DatabaseConfig;
use crate::location::{BackupLocation, source_of};

/// How long to wait for all places to say which databases they have. One may be the only one with some of them, and the
/// application would start without these.
const LISTING_TIMEOUT: Duration = Duration::from_mins(5);
/// How long to wait for the other machines to say which databases there are.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// How long destinations may take to show who has a database, even after one of them has used up all patience.
const LOOK_TIMEOUT: Duration = Duration::from_secs(1);

/// Restores every missing database that has a backup, to its newest state. `machines` is the status of the cluster;
/// empty for a single machine.
pub(super) async fn restore_missing(start_up: &StartUp<'_>, machines: &GetStatusResponse) -> Result<Files, StartError> {
    let &StartUp { node, agent, has_other_machines: has_others, take_over, .. } = start_up;
    let (nodes, options) = (answering(&agent.cluster, machines), start_up.channel.clone());
    let mut locations = vec![BackupLocation::Cluster { nodes, options, allow_stale: false }];
    locations.extend(start_up.destinations.iter().cloned().map(BackupLocation::Destination));
    let mut wanted = agent.databases.clone();
    let mut patience = LISTING_TIMEOUT;
    // Without a majority, this takes long.
    let caught_up = OnceCell::new();
    let is_current = async || *caught_up.get_or_init(|| node.replica().catch_up(CATCH_UP_TIMEOUT)).await;
    if !agent.searches.is_empty() {
        let is_known = !has_others || is_current().await;
        wanted.extend(found_before(start_up, is_known, &locations, &mut patience).await?);
    }
    patience = patience.min(RESPONSE_TIMEOUT);
    let (successor, mut files) = (node.successor().forced(take_over), Files::default());
    for database in &wanted {
        let DatabaseConfig { path, name } = database;
        let is_there = disk::exists(path).await.map_err(|error| failure(&error))?;
        // A file that can't be read is left alone.
        if is_there && !is_blank(path).await.unwrap_or(false) {
            files.present.push(database.clone());
            continue;
        }
        // A majority of the machines knows whether it has the newest state.
        let is_known = !has_others || is_current().await;
        let locations = if has_others && is_known && has_newest_state(node.replica(), name) {
            &locations[..1]
        } else {
            &locations[..]
        };
        if is_known && node.replica().database(name).is_none() && node.replica().being_deleted(name).is_some() {
            continue;
        }
        let options = RestoreOptions { force: is_there, ..RestoreOptions::new(followed(path).await) };
        if let Some(note) =
            restore_one(locations, &mut patience, path, options, name, &successor, start_up.progress).await?
        {
            files.present.push(database.clone());
            files.restored.insert(name.clone(), note);
            continue;
        }
        let look = async |location: &BackupLocation| overlooked_backups(location, database, &wanted).await;
        if let Some(found) = ask(locations, name.as_str(), &mut patience, look).await?.first() {
            let path = path.display();
            return Err(failure(&format!("the application was not started, because {path} has no data: {found}")));
        }
        tracing::info!(database = %name, path = %path.display(), "no backup found: this is a new database");
    }
    Ok(files)
}

/// Whether the cluster has the newest state of a database, and is not about to remove it.
fn has_newest_state(replica: &Replica, name: &DatabaseName) -> bool {
    replica.database(name).is_some_and(|view| view.removal.is_none() && view.has_newest_state(&replica.cluster_uuid()))
}

/// Those of `nodes` that are worth asking. Each question to a dead machine takes seconds, and there are several for each
/// database. If there is a leader, the machines that answer have everything.
fn answering(nodes: &[Address], machines: &GetStatusResponse) -> Vec<Address> {
    let silent = machines.nodes.iter().filter(|node| machines.leader != 0 && !node.reachable);
    let silent: Vec<Address> = silent.filter_map(|node| node.address.parse().ok()).collect();
    nodes.iter().filter(|node| !silent.contains(node)).cloned().collect()
}

/// Returns the file's note; `None` if there is no backup. The file is written where a link at `path` leads to, which stays.
async fn restore_one(
    locations: &[BackupLocation],
    patience: &mut Duration,
    path: &Path,
    options: RestoreOptions,
    name: &DatabaseName,
    successor: &Successor,
    progress: &dyn Progress,
) -> Result<Option<Note>, StartError> {
    let writers = writers_of(locations, name, patience).await?;
    if writers.is_empty() {
        return Ok(None);
    }
    let allowed = successor.may_take_over(name, Instant::now() + (*patience).max(LOOK_TIMEOUT)).await;
    allowed.map_err(|cause| {
        failure(&format!("the application was not started, because {cause}. For a copy, use `seawall restore`"))
    })?;
    create_directories_above(&options.output).await.map_err(|error| failure(&error))?;
    let holder = label_of(path);
    let source = Inherited { source: source_of(locations, name), successor, database: name, holder };
    let reason = format!("{} is being restored from {}", path.display(), source.describe());
    match explained(&reason, restore(&source, &options, progress)).await {
        Ok(Outcome::Restored(restored)) => {
            tracing::info!(
                database = %name, path = %path.display(), txid = restored.position.txid.0,
                "restored a missing database"
            );
            if let Some(writer) = writers.iter().find(|writer| is_other_file(writer, path)) {
                tracing::warn!(
                    "{} was restored from the backups of {}. If that is another database, stop this process, delete the \
                     file, and give it another name or URL",
                    path.display(),
                    writer
                );
            }
            Ok(Some(restored.note))
        }
        Ok(_) => Ok(None),
        Err(error) => {
            let message = format!("{} is missing and cannot be restored: {error}", path.display());
            Err(StartError(message))
        }
    }
}

/// Whether a `writer` has a file that is called something else than `path`. An import, or an encrypted backup, has none.
fn is_other_file(writer: &str, path: &Path) -> bool {
    writer.contains(":/") && !writer.contains(' ') && !has_file_name(writer, path)
}

fn failure(error: &dyn std::fmt::Display) -> StartError {
    StartError(error.to_string())
}

#[cfg(test)]
mod tests {
    use seawall_host::net::ChannelOptions;
    use seawall_host::real::free_port;
    use seawall_host::time;
    use seawall_replica::store::sled_kv::SledKv;
    use seawall_server::node::{Node, NodeParts};
    use seawall_server::restore::Silent;

    use super::*;
    use crate::config::RunConfig;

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
        let status = GetStatusResponse::default();
        let start_up = StartUp {
            node: &node,
            agent: &config.agent,
            channel: ChannelOptions::default(),
            destinations: Vec::new(),
            config_file: Path::new("seawall.yml"),
            has_other_machines: true,
            take_over: false,
            progress: &Silent,
        };
        let restored = time::timeout(CATCH_UP_TIMEOUT / 2, restore_missing(&start_up, &status)).await;
        assert!(restored.is_ok_and(|restored| restored.is_ok()));
    }
}
