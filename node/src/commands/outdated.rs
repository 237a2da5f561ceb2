//! Notices that there is a newer state than this machine has, before an application starts with the old one.

use std::path::Path;
use std::time::Duration;

use futures::{StreamExt, stream};
use prost::Message;
use seawall_host::time::Instant;
use seawall_host::{local, process, task};
use seawall_proto::FILE_NOTE;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1::FileNote;
use seawall_replica::consensus::Replica;
use seawall_replica::state::DatabaseView;
use seawall_server::node::Node;
use seawall_server::restore::SearchScope;

use super::ask::ask;
use super::error::CommandError;
use super::former_file::paths_of;
use super::restore_sources::BackupLocation;
use crate::config::RunConfig;

/// A destination that takes longer to show its fences does not delay the application any more. The first upload finds its fence.
const LOOK_TIMEOUT: Duration = Duration::from_secs(3);
const LOOKS_AT_ONCE: usize = 16;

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
        tracing::warn!(
            %database, cause,
            "starting the application, although it is not certain that no other machine has taken over: the first \
             upload will tell"
        );
    }
    Ok(())
}

fn out_of_date(config: &RunConfig, name: &DatabaseName, by: &str) -> CommandError {
    CommandError::failure(format!(
        "the application was not started, because `{name}` is out of date here: {by}, and has committed since. To \
         continue with the newest state, delete the database and {directory}. To keep this copy instead, stop the other \
         machine, and delete only {directory}",
        directory = config.node.data_dir.display()
    ))
}

/// Fails if the other machines have gone on from a file that this one still has, as when it comes back after the
/// application has moved. Databases in `new_lineage` are meant to become the newest state.
pub(super) async fn refuse_left_behind(
    config: &RunConfig,
    replica: &Replica,
    new_lineage: &[DatabaseName],
) -> Result<(), CommandError> {
    // If they do not answer, what this machine knows has to do.
    replica.catch_up(LOOK_TIMEOUT).await;
    for name in replica.databases().into_iter().filter(|name| !new_lineage.contains(name)) {
        let Some(DatabaseView { file: Some(followed), agent_label, .. }) = replica.database(&name) else { continue };
        let listed = config.agent.databases.iter().filter(|listed| listed.name == name).map(|it| it.path.clone());
        for path in listed.chain(paths_of(&config.agent.searches, &name, Some(&agent_label))) {
            let is_here = agent_label == format!("{}:{}", process::host_name(), path.display());
            if !is_here && followed_as(&path).await.is_some_and(|copy| copy != followed.copy) {
                return Err(CommandError::failure(format!(
                    "the application was not started, because {path} is out of date: `{name}` has moved to \
                     {agent_label}. To continue with the newest state, delete {path}, with its -wal and -shm. To keep \
                     this copy instead, start once with --new-lineage {name}",
                    path = path.display()
                )));
            }
        }
    }
    Ok(())
}

/// The number under which a cluster has followed the file at `path`, unless something was restored to it since.
async fn followed_as(path: &Path) -> Option<u64> {
    let path = path.to_owned();
    let note = task::blocking(move || local::attribute(&path, FILE_NOTE)).await.ok()??;
    let FileNote { copy, state } = FileNote::decode(&*note).ok()?;
    (copy != 0 && state?.txid == 0).then_some(copy)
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
