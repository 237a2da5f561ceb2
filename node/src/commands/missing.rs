//! Restores databases that are missing before the application starts: its disk may be new.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use seawall_agent::label_of;
use seawall_destination::Identities;
use seawall_host::disk::{File, OpenMode};
use seawall_host::{disk, local, task};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::Origin;
use seawall_server::fanout::{Inherited, Successor};
use seawall_server::node::Node;
use seawall_server::restore::{Outcome, RestoreError, RestoreOptions, When, restore};
use tokio::sync::OnceCell;

use super::ask::{RESPONSE_TIMEOUT, ask, origins_of};
use super::client_args::Client;
use super::error::CommandError;
use super::found_before::{found_before, is_kept};
use super::outdated::{lost_by_recovery, refuse_left_behind};
use super::overlooked::{has_file_name, overlooked_backups};
use super::progress::TerminalProgress;
use super::restore_sources::{BackupLocation, destinations, source_of};
use crate::config::{DatabaseConfig, RunConfig};

/// How long to wait for all places to say which databases they have. One may be the only one with some of them, and the
/// application would start without these.
const LISTING_TIMEOUT: Duration = Duration::from_mins(5);
/// How long to wait for the other machines to say which databases there are.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// The headers of a database and of its first page, which is the root of the schema: SQLite's "Database File Format",
/// sections 1.3 and 1.6.
const HEADER_BYTES: usize = 108;

/// Restores every missing database that has a backup, to its newest state. On a single machine, a deleted database that
/// only a pattern would find stays deleted, unless its whole directory is gone. `identities` decrypt backups.
///
/// Fails before it restores anything if a file is out of date, unless its database is in `new_lineage`. Returns
/// what [`refuse_left_behind`] returns.
pub(super) async fn restore_missing(
    config: &RunConfig,
    node: &Node,
    identities: Option<Identities>,
    new_lineage: &[DatabaseName],
) -> Result<Vec<DatabaseName>, CommandError> {
    let nodes = config.agent.cluster.clone();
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
    let known_by_content = refuse_left_behind(node, unchosen, async || !has_others || is_current().await).await?;
    patience = patience.min(RESPONSE_TIMEOUT);
    let successor = node.successor();
    for DatabaseConfig { path, name } in &wanted {
        let is_there = disk::exists(path).await.map_err(|error| failure(&error))?;
        // A file that can't be read is left alone.
        if !is_there || is_blank(path).await.unwrap_or(false) {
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
    Ok(known_by_content)
}

/// The file that `path` leads to, which may be missing.
pub(super) async fn followed(path: &Path) -> PathBuf {
    let link = path.to_owned();
    task::blocking(move || local::place_of(&link)).await.unwrap_or_else(|_| path.to_owned())
}

/// Whether the database at `path` has no tables. Some programs create such a file although they only read: if Django's
/// `makemigrations` runs while an image is built, the image contains one.
async fn is_blank(path: &Path) -> io::Result<bool> {
    // After a crash, the content may be in one of these. SQLite puts them next to the file that a link leads to.
    let path = followed(path).await;
    for suffix in ["-wal", "-journal"] {
        let mut beside = path.as_os_str().to_owned();
        beside.push(suffix);
        let beside = PathBuf::from(beside);
        if disk::exists(&beside).await? && !File::open(&beside, OpenMode::Read).await?.is_empty().await? {
            return Ok(false);
        }
    }
    let file = File::open(&path, OpenMode::Read).await?;
    Ok(has_no_tables(&file.read_at(0, HEADER_BYTES).await?, file.len().await?))
}

/// Whether a database file of `length` bytes that begins with `header` has an empty schema.
fn has_no_tables(header: &[u8], length: u64) -> bool {
    let number = |at: usize| header.get(at..at + 2).map(|bytes| u16::from_be_bytes([bytes[0], bytes[1]]));
    let page_size = number(16).map(|size| if size == 1 { 65536 } else { u64::from(size) });
    length == 0 || (page_size == Some(length) && number(103) == Some(0))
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

    #[test]
    fn only_a_database_of_one_page_without_tables_is_blank() {
        let header = |page_size: u16, tables: u16| {
            let mut header = [0; HEADER_BYTES];
            header[16..18].copy_from_slice(&page_size.to_be_bytes());
            header[103..105].copy_from_slice(&tables.to_be_bytes());
            header
        };
        assert!(has_no_tables(&[], 0));
        assert!(has_no_tables(&header(4096, 0), 4096));
        assert!(has_no_tables(&header(1, 0), 65536));
        assert!(!has_no_tables(&header(4096, 1), 4096));
        // What was dropped has left a page behind.
        assert!(!has_no_tables(&header(4096, 0), 8192));
        assert!(!has_no_tables(b"short", 5));
    }

    #[tokio::test]
    #[allow(clippy::disallowed_methods)]
    async fn a_machine_with_a_new_file_does_not_wait_for_the_others() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("app.db"), "not blank").unwrap();
        let machines = [free_port(), free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
        let text = format!("databases: [ {{ path: app.db, name: app }} ]\nmachines: [ {} ]\n", machines.join(", "));
        let mut config = RunConfig::parse(&directory.path().join("seawall.yml"), &text, &|_| None).unwrap();
        config.machines.as_ref().unwrap().join(&mut config.node, Some(&machines[0])).await.unwrap();
        let parts = NodeParts::new(&config.node, SledKv::opener()).unwrap();
        let node = Node::start(config.node.clone(), parts).await.unwrap();
        let restored = time::timeout(CATCH_UP_TIMEOUT / 2, restore_missing(&config, &node, None, &[])).await;
        assert!(restored.is_ok_and(|restored| restored.is_ok()));
    }

    #[tokio::test]
    #[allow(clippy::disallowed_methods)]
    async fn a_database_whose_content_a_crash_left_next_to_it_is_not_blank() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        std::fs::write(path("app.db"), "").unwrap();
        std::os::unix::fs::symlink(path("app.db"), path("link.db")).unwrap();
        assert!(is_blank(&path("link.db")).await.unwrap());
        for beside in ["app.db-wal", "app.db-journal"] {
            std::fs::write(path(beside), "commits").unwrap();
            for database in ["app.db", "link.db"] {
                assert!(!is_blank(&path(database)).await.unwrap(), "{database} has {beside}");
            }
            std::fs::remove_file(path(beside)).unwrap();
        }
    }
}
