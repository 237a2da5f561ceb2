//! Notices that there is a newer state than this machine has, before an application starts with the old one.

use std::collections::BTreeSet;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use futures::{StreamExt, stream};
use seawall_agent::{DatabaseState, Databases, LocalCopy, compare_copies, label_of};
use seawall_host::task;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1::{ClaimRequest, State};
use seawall_replica::consensus::Replica;
use seawall_replica::state::DatabaseView;
use seawall_server::fanout::{CopyStatus, NotedCopy, newer_copy, with_key};
use seawall_server::node::Node;
use seawall_server::restore::SearchScope;
use seawall_server::service::ingest::{is_same_place, may_follow, other_copy};

use super::ask::ask;
use super::blank::is_blank;
use super::error::CommandError;
use super::held::GONE_TIMEOUT;
use super::restore_sources::BackupLocation;
use crate::config::DatabaseConfig;

/// How long destinations may take in all to say which files are out of date.
const ASK_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the agent may take to read and claim the files that were read before.
const CLAIM_TIMEOUT: Duration = Duration::from_mins(5);
const CLAIM_POLL: Duration = Duration::from_millis(20);
/// How many databases are looked up at a time.
pub(super) const LOOKS_AT_ONCE: usize = 16;
/// How many outdated files a message names.
const NAMED: usize = 10;

/// What is known about files that do not keep the application from starting.
#[derive(Default)]
pub(super) struct Findings {
    /// Only their content speaks for them: see [`wait_for_claims`].
    pub(super) known_by_content: Vec<DatabaseName>,
    /// They are out of date, but have nothing that a backup lacks.
    pub(super) replaceable: BTreeSet<DatabaseName>,
}

enum Verdict {
    Current,
    /// Destinations do not answer in time.
    Unknown,
    /// With what the newest state is, and the file's.
    Outdated(String),
    KnownByContent,
    Replaceable,
}

/// Judges files as the cluster will when the agent claims them.
struct Judge<'a, F> {
    node: &'a Node,
    /// Waits until the node is up to date, and says whether it is.
    is_current: F,
}

impl<F: AsyncFn() -> bool> Judge<'_, F> {
    /// Destinations have until `deadline` for the first question.
    async fn verdict(&self, DatabaseConfig { path, name }: &DatabaseConfig, deadline: Instant) -> Verdict {
        let Some(copy) = copy_at(path).await else { return Verdict::Current };
        let mut claim = ClaimRequest { agent_label: label_of(path), ..copy.claim() };
        match self.status(name, &claim, deadline).await {
            CopyStatus::Current => return Verdict::Current,
            CopyStatus::Unknown => return Verdict::Unknown,
            CopyStatus::Superseded(_) => {}
        }
        if is_blank(path).await.unwrap_or(false) {
            return Verdict::Replaceable;
        }
        let (replica, destinations) = (self.node.replica(), with_key(&self.node.destinations().list(), claim.key));
        let view = replica.database(name).filter(|view| view.head.txid > 0);
        if let Some(view) = &view {
            // The agent still checks that the content is no earlier state.
            claim.reached = copy.reached(None, path, view.head.clone(), true).await;
        }
        if claim.reached.is_some() && self.status(name, &claim, deadline).await == CopyStatus::Current {
            return Verdict::KnownByContent;
        }
        // Like the agent, this reads a file only if nothing else speaks for it.
        claim.checksum = checksum_of(path).await;
        let restored = claim.noted.filter(|_| claim.is_restored_as_newest);
        // What somebody has restored from another database's backup is not ours to replace.
        let is_in_history = |state: State| {
            claim.checksum == Some(state.checksum)
                && view.as_ref().is_none_or(|view| view.head.lineage == state.lineage)
        };
        match self.status(name, &claim, Instant::now() + ASK_TIMEOUT).await {
            CopyStatus::Superseded(_) if restored.is_some_and(is_in_history) => Verdict::Replaceable,
            CopyStatus::Superseded(label) => {
                // A node that lags knows less than the destinations that have spoken.
                let other = match view.filter(|view| view.agent_label == label && view.has_newest_state()) {
                    Some(view) => other_copy(replica, name, view, claim.checksum).await,
                    None => newer_copy(&destinations, name, claim.checksum, label).await,
                };
                Verdict::Outdated(compare_copies(name, &other, "this file", claim.last_state.as_ref()))
            }
            CopyStatus::Current | CopyStatus::Unknown => Verdict::KnownByContent,
        }
    }

    /// If the cluster does not know the database, or this node lags, destinations are asked.
    async fn status(&self, name: &DatabaseName, claim: &ClaimRequest, deadline: Instant) -> CopyStatus {
        let (replica, noted) = (self.node.replica(), NotedCopy::of(claim));
        // A new file does not wait for the other machines.
        let may_be_known = noted.is_some() || replica.database(name).is_some();
        let view = if may_be_known && (self.is_current)().await { replica.database(name) } else { None };
        let destinations = with_key(&self.node.destinations().list(), claim.key);
        let judge = async |noted: NotedCopy<'_>| {
            time::timeout_at(deadline, noted.status(&destinations, name)).await.unwrap_or(CopyStatus::Unknown)
        };
        match (view, noted) {
            (Some(view), Some(noted)) if view.lost_txid().is_some() => match judge(noted).await {
                CopyStatus::Current => status_in(replica, name, view, claim),
                status => status,
            },
            (Some(view), _) if view.head.txid > 0 => status_in(replica, name, view, claim),
            (Some(view), _) if is_same_place(&view, claim) => CopyStatus::Current,
            (_, Some(noted)) => judge(noted).await,
            _ => CopyStatus::Current,
        }
    }
}

/// Fails if the history of one of `databases` has gone on from the file that is here, as when a machine comes back after
/// its application has moved.
pub(super) async fn refuse_left_behind(
    node: &Node,
    databases: impl Iterator<Item = &DatabaseConfig>,
    is_current: impl AsyncFn() -> bool,
) -> Result<Findings, CommandError> {
    let (judge, deadline) = (Judge { node, is_current }, Instant::now() + ASK_TIMEOUT);
    let verdicts = stream::iter(databases).map(async |database| (judge.verdict(database, deadline).await, database));
    let mut verdicts = pin!(verdicts.buffered(LOOKS_AT_ONCE));
    let (mut findings, mut outdated, mut unknown) = (Findings::default(), Vec::new(), None);
    while let Some((verdict, DatabaseConfig { path, name })) = verdicts.next().await {
        match verdict {
            Verdict::Outdated(comparison) => outdated.push(format!("{} is out of date: {comparison}", path.display())),
            Verdict::Unknown => unknown = Some(name),
            Verdict::Current => {}
            Verdict::KnownByContent => findings.known_by_content.push(name.clone()),
            Verdict::Replaceable => _ = findings.replaceable.insert(name.clone()),
        }
    }
    if outdated.is_empty() {
        unknown.inspect(|name| warn_of_doubt(name, "destinations do not answer in time"));
        return Ok(findings);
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

/// Waits until the agent has claimed these databases, and fails if it is refused. Their content or another agent may
/// still speak against that, so the application must not write before.
pub(super) async fn wait_for_claims(databases: &Databases, names: &[DatabaseName]) -> Result<(), CommandError> {
    // A machine that has just died still looks connected to a new leader.
    let (deadline, gone_by) = (Instant::now() + CLAIM_TIMEOUT, Instant::now() + GONE_TIMEOUT);
    if !names.is_empty() {
        tracing::info!(databases = names.len(), "claiming databases before the application starts");
    }
    for name in names {
        loop {
            let status = databases.get(name).map(|database| database.status()).unwrap_or_default();
            if status.state == DatabaseState::Refused || status.is_held && Instant::now() >= gone_by {
                let cause = status.last_error.unwrap_or_default();
                return Err(CommandError::failure(format!("the application was not started, because {cause}")));
            } else if status.epoch.0 > 0 {
                break;
            } else if Instant::now() >= deadline {
                warn_of_doubt(name, "the cluster has not accepted this file yet");
                return Ok(());
            }
            time::sleep(CLAIM_POLL).await;
        }
    }
    Ok(())
}

/// What the cluster would say to this claim.
fn status_in(replica: &Replica, name: &DatabaseName, view: DatabaseView, claim: &ClaimRequest) -> CopyStatus {
    // The application has moved away from such a file, even if it has not written anything since.
    let is_left_behind = claim.followed_in().is_some() && claim.moved.is_none() && !is_same_place(&view, claim);
    let [checksum, reached] = [claim.checksum, claim.reached].map(|proof| proof.filter(|_| !is_left_behind));
    let claim = ClaimRequest { checksum, reached, ..claim.clone() };
    if may_follow(replica, name, &view, &claim, false) {
        CopyStatus::Current
    } else {
        CopyStatus::Superseded(view.agent_label)
    }
}

async fn copy_at(path: &Path) -> Option<LocalCopy> {
    let path = path.to_owned();
    task::blocking(move || LocalCopy::at(&path, &label_of(&path))).await.ok()
}

async fn checksum_of(path: &Path) -> Option<u64> {
    let path = path.to_owned();
    Some(task::blocking(move || LocalCopy::checksum(&path)).await.ok()??.0)
}

pub(super) fn warn_of_doubt(database: &DatabaseName, cause: &str) {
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
    // A recovery skips txids, up to one beyond the last at any destination.
    let (lineage, last) = (Lineage(view.head.lineage), Txid(view.head.txid.saturating_sub(1)));
    let newest = replica.segments(name, lineage, last, 1).pop();
    if !newest.is_some_and(|record| record.may_be_skip()) {
        return Ok(None);
    }
    // This cluster's own objects end where its segments end.
    let has_it = async |location: &BackupLocation| {
        if matches!(location, BackupLocation::Cluster { .. }) {
            return Ok(vec![None]);
        }
        let listing = location.source(name).list(SearchScope::Narrow).await?;
        let has_it = listing.objects.iter().any(|object| (object.name.lineage, object.name.last) == (lineage, last));
        Ok(vec![has_it.then(|| location.url())])
    };
    let url = ask(locations, name.as_str(), patience, has_it).await?.into_iter().flatten().next();
    Ok(locations.iter().find(|location| Some(location.url()) == url).map(|location| (location, lineage, last)))
}
