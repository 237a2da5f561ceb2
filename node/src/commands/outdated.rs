//! Notices that there is a newer state than this machine has, before an application starts with the old one.

use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use futures::{StreamExt, stream};
use seawall_agent::{DatabaseState, DatabaseStatus, Databases, LocalCopy, label_of};
use seawall_host::task;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1::ClaimRequest;
use seawall_replica::consensus::Replica;
use seawall_replica::state::DatabaseView;
use seawall_server::fanout::{CopyStatus, FollowedCopy};
use seawall_server::node::Node;
use seawall_server::restore::SearchScope;
use seawall_server::service::ingest::may_follow;

use super::ask::ask;
use super::error::CommandError;
use super::restore_sources::BackupLocation;
use crate::config::{DatabaseConfig, RunConfig};

/// How long destinations may take to show their fences. After that, the first upload finds them.
const LOOK_TIMEOUT: Duration = Duration::from_secs(3);
/// How long destinations may take in all to say which files are out of date.
const ASK_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the agent may take to read and claim the files that were read before.
const CLAIM_TIMEOUT: Duration = Duration::from_mins(5);
const CLAIM_POLL: Duration = Duration::from_millis(20);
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
///
/// Returns the databases that only their content speaks for: see [`wait_for_claims`].
pub(super) async fn refuse_left_behind(
    node: &Node,
    databases: impl Iterator<Item = &DatabaseConfig>,
    is_current: impl AsyncFn() -> bool,
) -> Result<Vec<DatabaseName>, CommandError> {
    let (destinations, deadline) = (&node.destinations().list(), Instant::now() + ASK_TIMEOUT);
    let judge = async |name: &DatabaseName, claim: &ClaimRequest| {
        let Some(followed) = FollowedCopy::of(claim) else { return CopyStatus::Current };
        match (is_current().await, node.replica().database(name)) {
            (true, Some(view)) if view.head.txid > 0 => status_in(node.replica(), name, view, claim),
            (true, Some(view)) if view.agent_label == claim.agent_label => CopyStatus::Current,
            // They have just answered, and reading the file may have taken long.
            _ if claim.checksum.is_some() => followed.status(destinations, name).await,
            _ => time::timeout_at(deadline, followed.status(destinations, name)).await.unwrap_or(CopyStatus::Unknown),
        }
    };
    // Like the agent, this reads a file only if nothing else speaks for it.
    let status = async |DatabaseConfig { path, name }: &DatabaseConfig| {
        let Some(claim) = claim_for(path).await else { return (CopyStatus::Current, false) };
        match judge(name, &claim).await {
            CopyStatus::Superseded(_) if let checksum @ Some(_) = checksum_of(path).await => {
                (judge(name, &ClaimRequest { checksum, ..claim }).await, true)
            }
            status => (status, false),
        }
    };
    let mut statuses = pin!(stream::iter(databases).map(async |it| (status(it).await, it)).buffered(LOOKS_AT_ONCE));
    let (mut outdated, mut read, mut unknown) = (Vec::new(), Vec::new(), None);
    while let Some(((status, was_read), DatabaseConfig { path, name })) = statuses.next().await {
        read.extend(was_read.then(|| name.clone()));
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
        return Ok(read);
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

/// Waits until the agent has claimed these databases, or was refused. It compares their content too, so the application
/// must not write before that.
pub(super) async fn wait_for_claims(databases: &Databases, names: &[DatabaseName]) {
    let deadline = Instant::now() + CLAIM_TIMEOUT;
    for name in names {
        let is_decided = |status: DatabaseStatus| status.epoch.0 > 0 || status.state == DatabaseState::Refused;
        while !databases.get(name).is_some_and(|database| is_decided(database.status())) {
            if Instant::now() >= deadline {
                return warn_of_doubt(name, "the cluster has not accepted this file yet");
            }
            time::sleep(CLAIM_POLL).await;
        }
    }
}

/// What the cluster would say to this claim.
fn status_in(replica: &Replica, name: &DatabaseName, view: DatabaseView, claim: &ClaimRequest) -> CopyStatus {
    // The application has moved away from such a file, even if it has not written anything since.
    let is_left_behind = claim.moved.is_none() && view.agent_label != claim.agent_label;
    let claim = ClaimRequest { checksum: claim.checksum.filter(|_| !is_left_behind), ..claim.clone() };
    if may_follow(replica, name, &view, &claim, false) {
        CopyStatus::Current
    } else {
        CopyStatus::Superseded(view.agent_label)
    }
}

/// What the agent will say about the file at `path`.
async fn claim_for(path: &Path) -> Option<ClaimRequest> {
    let (path, agent_label) = (path.to_owned(), label_of(path));
    let look = move || {
        let claim = LocalCopy::at(&path, &agent_label).claim();
        ClaimRequest { agent_label, ..claim }
    };
    task::blocking(look).await.ok()
}

async fn checksum_of(path: &Path) -> Option<u64> {
    let path = path.to_owned();
    Some(task::blocking(move || LocalCopy::checksum(&path)).await.ok()??.0)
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
