//! Notices that a single machine's own data is out of date, before an application starts on it.

use std::cmp::Reverse;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use seawall_agent::compare_copies;
use seawall_host::process;
use seawall_host::time::Instant;
use seawall_proto::cluster_uuid;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::{ClaimRequest, Head, State};
use seawall_server::fanout::{CopyStatus, NotedCopy, has_gone_on, newer_copy};
use seawall_server::node::Node;

use super::error::CommandError;
use super::outdated::{LOOKS_AT_ONCE, warn_of_doubt};
use crate::config::RunConfig;

/// How long destinations may take to show their records. After that, the first upload finds them.
const LOOK_TIMEOUT: Duration = Duration::from_secs(3);

/// Fails if another machine has continued a database of this single one, as when a deploy is rolled back to an old disk.
pub(super) async fn refuse_replaced(config: &RunConfig, node: &Node) -> Result<(), CommandError> {
    let successor = &node.successor();
    let is_ours = |name: &DatabaseName| {
        config.agent.databases.iter().any(|listed| listed.name == *name)
            || config.agent.searches.iter().any(|search| search.may_find(name))
    };
    let names: Vec<DatabaseName> = node.replica().databases().into_iter().filter(is_ours).collect();
    let deadline = Instant::now() + LOOK_TIMEOUT;
    let mut looks = stream::iter(&names)
        .map(async |name| (successor.replaced_by(name, deadline).await, name))
        .buffer_unordered(LOOKS_AT_ONCE);
    let mut silent = None;
    while let Some((answer, name)) = looks.next().await {
        match answer {
            Ok(Some(by)) => return Err(out_of_date(config, node, name, by).await),
            Ok(None) => {}
            Err(cause) => silent = silent.or(Some((name, cause))),
        }
    }
    if let Some((database, cause)) = silent {
        warn_of_doubt(database, &cause);
    } else if let Some((name, by)) = outrun_by_twin(node, &names).await {
        return Err(out_of_date(config, node, name, by).await);
    }
    Ok(())
}

/// A database that another machine with a clone of this disk, or with its original, has continued, and its agent.
/// Under the same host name, the machine was rolled back, and goes on from there.
///
/// Every new container has another name, so this only looks at the databases that changed last.
async fn outrun_by_twin<'a>(node: &Node, names: &'a [DatabaseName]) -> Option<(&'a DatabaseName, String)> {
    let replica = node.replica();
    // A recovered node may lack commits. Any node may not have applied its own log yet.
    if cluster_uuid::is_recovered(&replica.cluster_uuid()) || !replica.catch_up(LOOK_TIMEOUT).await {
        return None;
    }
    let here = format!("{}:", process::host_name());
    let mut views: Vec<_> = names.iter().filter_map(|name| Some((name, replica.database(name)?))).collect();
    views.sort_by_key(|(_, view)| Reverse(view.head.commit_time_ms));
    let (destinations, deadline, here) = (&node.destinations().list(), Instant::now() + LOOK_TIMEOUT, &here);
    let looks = views.into_iter().take(LOOKS_AT_ONCE).map(async |(name, view)| {
        let Head { lineage, txid, checksum, .. } = view.head;
        if !has_gone_on(destinations, name, State { lineage, txid, checksum, fenced: false }, deadline).await {
            return None;
        } else if !view.agent_label.starts_with(here) {
            return Some((name, view.agent_label));
        }
        let noted = Some(State { lineage, ..State::default() });
        let claim = ClaimRequest { file: view.file, noted, agent_label: view.agent_label, ..ClaimRequest::default() };
        match NotedCopy::of(&claim)?.with_origin(&view.origin).status(destinations, name).await {
            CopyStatus::Superseded(label) if !label.starts_with(here) => Some((name, label)),
            _ => None,
        }
    });
    join_all(looks).await.into_iter().flatten().next()
}

/// `by` is the label of the agent that has continued the database, or empty.
async fn out_of_date(config: &RunConfig, node: &Node, name: &DatabaseName, by: String) -> CommandError {
    let own = node.replica().database(name).map(|view| view.head);
    let other = newer_copy(&node.destinations().list(), name, None, by).await;
    let cause = compare_copies(name, &other, "this machine", own.as_ref());
    CommandError::failure(format!(
        "the application was not started, because `{name}` is out of date here: {cause}. To continue with the newest \
         state, move {directory} and all databases aside: the others may be out of date too. To keep these copies \
         instead, stop the other machine, delete only {directory}, and start once with `--new-lineage {name}`. \
         Repeat that option for each other database",
        directory = config.node.data_dir.display()
    ))
}
