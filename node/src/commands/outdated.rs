//! Notices that there is a newer state than this machine has, before an application starts with the old one.

use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use futures::{StreamExt, stream};
use prost::Message;
use seawall_agent::label_of;
use seawall_host::time::{self, Instant};
use seawall_host::{local, task};
use seawall_proto::FILE_NOTE;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1::{FileId, FileNote};
use seawall_replica::consensus::Replica;
use seawall_replica::state::DatabaseView;
use seawall_server::fanout::{CopyStatus, FollowedCopy};
use seawall_server::node::Node;
use seawall_server::restore::SearchScope;

use super::ask::ask;
use super::error::CommandError;
use super::restore_sources::BackupLocation;
use crate::config::{DatabaseConfig, RunConfig};

/// How long destinations may take to show their fences. After that, the first upload finds them.
const LOOK_TIMEOUT: Duration = Duration::from_secs(3);
/// How long destinations may take in all to say which files are out of date.
const ASK_TIMEOUT: Duration = Duration::from_secs(20);
const LOOKS_AT_ONCE: usize = 16;
/// How many outdated files a message names.
const NAMED: usize = 10;

/// Fails if another machine has continued a database of this single one, as when a deploy is rolled back to an old disk.
pub(super) async fn refuse_replaced(config: &RunConfig, node: &Node) -> Result<(), CommandError> {
    let successor = &node.successor();
    let is_ours = |name: &DatabaseName| {
        config.agent.databases.iter().any(|listed| listed.name == *name)
            || config.agent.searches.iter().any(|search| search.may_find(name))
    };
    let deadline = Instant::now() + LOOK_TIMEOUT;
    let mut looks = stream::iter(node.replica().databases().into_iter().filter(is_ours))
        .map(|name| async move { (successor.replaced_by(&name, deadline).await, name) })
        .buffer_unordered(LOOKS_AT_ONCE);
    let mut silent = None;
    while let Some((answer, name)) = looks.next().await {
        match answer {
            Ok(Some(by)) => return Err(out_of_date(config, &name, &by)),
            Ok(None) => {}
            Err(cause) => silent = silent.or(Some((name, cause))),
        }
    }
    if let Some((database, cause)) = silent {
        warn_of_doubt(&database, &cause);
    }
    Ok(())
}

fn out_of_date(config: &RunConfig, name: &DatabaseName, by: &str) -> CommandError {
    CommandError::failure(format!(
        "the application was not started, because `{name}` is out of date here: {by}, and has committed since. To \
         continue with the newest state, move {directory} and all databases aside: the others may be out of date too. \
         To keep these copies instead, stop the other machine, delete only {directory}, and start once with \
         --new-lineage for each database",
        directory = config.node.data_dir.display()
    ))
}

/// Fails if the history of one of `databases` has gone on from the file that is here, as when a machine comes back after
/// its application has moved. If the cluster does not know a database, or this node lags, destinations are asked.
pub(super) async fn refuse_left_behind(
    node: &Node,
    databases: impl Iterator<Item = &DatabaseConfig>,
    is_current: impl AsyncFn() -> bool,
) -> Result<(), CommandError> {
    let (destinations, deadline) = (&node.destinations().list(), Instant::now() + ASK_TIMEOUT);
    let status = async |DatabaseConfig { path, name }: &DatabaseConfig| {
        let Some((followed, inode)) = followed_as(path).await else { return CopyStatus::Current };
        match (is_current().await, node.replica().database(name)) {
            (true, Some(view)) => status_in(view, followed, inode, path),
            _ => {
                let status = time::timeout_at(deadline, followed.status(destinations, name, &label_of(path))).await;
                status.unwrap_or(CopyStatus::Unknown)
            }
        }
    };
    let statuses = stream::iter(databases).map(async |database| (status(database).await, database));
    let (mut statuses, mut outdated, mut unknown) = (pin!(statuses.buffered(LOOKS_AT_ONCE)), Vec::new(), None);
    while let Some((status, DatabaseConfig { path, name })) = statuses.next().await {
        match status {
            CopyStatus::Superseded(label) => {
                let label = if label.is_empty() { "another file" } else { &label };
                outdated.push(format!("{} is out of date: `{name}` has moved to {label}", path.display()));
            }
            CopyStatus::Unknown => unknown = Some(name),
            CopyStatus::Current => {}
        }
    }
    if outdated.is_empty() {
        unknown.inspect(|name| warn_of_doubt(name, "no destination answers in time"));
        return Ok(());
    }
    let more = outdated.len().saturating_sub(NAMED);
    outdated.truncate(NAMED);
    outdated.extend((more > 0).then(|| format!("so are {more} more")));
    Err(CommandError::failure(format!(
        "the application was not started, because {}. To continue with the newest state, move each such file aside, \
         with its -wal and -shm: it may have commits that no backup has. To make a file the newest state instead, start \
         once with --new-lineage DATABASE",
        outdated.join("; ")
    )))
}

/// What the cluster says about the copy at `path`.
fn status_in(view: DatabaseView, followed: FollowedCopy, inode: u64, path: &Path) -> CopyStatus {
    let is_here = view.agent_label == label_of(path);
    let is_known =
        |file: FileId| file.copy == followed.copy || (file.former_copy, file.inode) == (followed.copy, inode);
    if is_here || view.file.is_none_or(is_known) || view.displaced_copy == followed.copy {
        CopyStatus::Current
    } else {
        CopyStatus::Superseded(view.agent_label)
    }
}

/// The file at `path` and its inode, if a cluster has followed it.
async fn followed_as(path: &Path) -> Option<(FollowedCopy, u64)> {
    let path = path.to_owned();
    let look = move || Some((local::attribute(&path, FILE_NOTE)?, local::stat(&path).ok()??));
    let (note, stat) = task::blocking(look).await.ok()??;
    Some((FollowedCopy::of(FileNote::decode(&*note).ok()?)?, stat.identity.inode))
}

fn warn_of_doubt(database: &DatabaseName, cause: &str) {
    tracing::warn!(%database, cause, "starting the application, although another machine may have a newer state");
}

/// If the cluster was recovered from a node that lacked the last commits of a database, and nothing was shipped since:
/// the last of these commits, and which of `locations` has it.
pub(super) async fn lost_by_recovery<'a>(
    replica: &Replica,
    name: &DatabaseName,
    locations: &'a [BackupLocation],
    patience: &mut Duration,
) -> Result<Option<(&'a BackupLocation, Lineage, Txid)>, CommandError> {
    let Some(view) = replica.database(name) else { return Ok(None) };
    // A recovery logs empty transactions, up to one beyond the last at any destination.
    let (lineage, last) = (Lineage(view.head.lineage), Txid(view.head.txid.saturating_sub(1)));
    let newest = replica.segments(name, lineage, last, 1).pop();
    if !newest.is_some_and(|record| record.first <= last && record.checksum_before == record.checksum_after) {
        return Ok(None);
    }
    // This cluster's own objects end where its segments end.
    let has_it = async |location: &BackupLocation| {
        if matches!(location, BackupLocation::Cluster { .. }) {
            return Ok(vec![None]);
        }
        let listing = location.source(name).list(SearchScope::Narrow).await.map_err(|error| error.to_string())?;
        let has_it = listing.objects.iter().any(|object| (object.name.lineage, object.name.last) == (lineage, last));
        Ok(vec![has_it.then(|| location.url())])
    };
    let url = ask(locations, name.as_str(), patience, has_it).await?.into_iter().flatten().next();
    Ok(locations.iter().find(|location| Some(location.url()) == url).map(|location| (location, lineage, last)))
}
