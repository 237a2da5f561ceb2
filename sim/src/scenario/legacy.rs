//! What lost clusters have left at destinations that other clusters use too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Lineage, Position, Txid};
use seawall_replica::state::DatabaseView;
use seawall_server::restore::When;

use super::finale::Origin;
use crate::application::source::Source;
use crate::destination::{Bucket, Change, JournalEntry};
use crate::oracles::own_lineages;
use crate::random::Stream;
use crate::stage::Stage;
use crate::world;

const LEFT_ALONE: &str = "clusters do not touch each other's lineages until they expire";
/// How long it may take from a listing to the first deletion.
const UNDER_WAY: Duration = Duration::from_secs(2);

/// The lineages of earlier clusters, most of which are lost.
pub(super) struct Legacy {
    /// The indexes of the destinations that never lied to these clusters.
    honest: Vec<usize>,
    lineages: BTreeSet<Lineage>,
    /// The newest state of each database in each of these clusters.
    heads: BTreeMap<DatabaseName, Vec<Position>>,
}

/// What the leader knows about each database.
pub(super) fn databases(stage: &Stage) -> BTreeMap<DatabaseName, DatabaseView> {
    let Some(node) = stage.cluster.leader().and_then(|index| stage.cluster.nodes()[index].node()) else {
        return BTreeMap::new();
    };
    let names = node.replica().databases().into_iter();
    names.filter_map(|name| Some((name.clone(), node.replica().database(&name)?))).collect()
}

fn lineages(databases: &BTreeMap<DatabaseName, DatabaseView>) -> BTreeSet<Lineage> {
    databases.values().map(|view| Lineage(view.head.lineage)).collect()
}

impl Legacy {
    /// No clusters yet. Destinations that have lied in `first` are not trusted.
    pub(super) fn new(first: &Stage) -> Self {
        let honest = (0..first.cluster.buckets().len()).filter(|index| !first.is_liar(*index)).collect();
        Self { honest, lineages: BTreeSet::new(), heads: BTreeMap::new() }
    }

    /// Records the current state of a cluster.
    pub(super) fn take(&mut self, stage: &Stage) {
        let databases = databases(stage);
        self.lineages.extend(lineages(&databases));
        for (name, DatabaseView { head, .. }) in databases {
            let (txid, checksum) = (Txid(head.txid), Checksum(head.checksum));
            let head = Position { lineage: Lineage(head.lineage), txid, checksum };
            self.heads.entry(name).or_default().push(head);
        }
    }

    /// Forgets the lineages that never started at some destination, because another cluster was faster there.
    pub(super) fn forget_unstarted(&mut self, stage: &Stage) {
        for (name, heads) in &mut self.heads {
            let has_started = |head: &Position| {
                let mut buckets = stage.cluster.buckets().iter();
                buckets.all(|bucket| !journal_of(bucket, name, head.lineage).is_empty())
            };
            // The earlier ones had the destinations to themselves.
            let last_two = heads.split_off(heads.len().saturating_sub(2));
            heads.extend(last_two.into_iter().filter(has_started));
        }
    }

    /// Whether every destination has a lineage: it has started there, and has not expired.
    pub(super) fn is_whole(&self, stage: &Stage, name: &DatabaseName, lineage: Lineage) -> bool {
        self.heads.get(name).is_some_and(|heads| heads.iter().any(|head| head.lineage == lineage))
            && !stage.cluster.buckets().iter().any(|bucket| has_expired(bucket, name, lineage))
    }

    /// Checks that a later cluster has not changed what the earlier ones left, until it expired. Its first requests follow the `seen`
    /// journal entries of each destination.
    pub(super) async fn is_left_alone(&self, stage: &Stage, seen: &[usize]) {
        let world = world::current();
        let own = lineages(&databases(stage));
        if let Err(error) = own_lineages::check_unique(&own, &self.lineages) {
            return world.violate("lineages are globally unique", error);
        }
        for (bucket, seen) in stage.cluster.buckets().iter().zip(seen) {
            for entry in bucket.journal_since(*seen) {
                // Requests of an earlier cluster may still arrive.
                if stage.cluster.nodes().iter().any(|node| node.machine == entry.by)
                    && !is_expiry(bucket, &entry, stage.configuration.retention.age)
                    && let Err(error) = own_lineages::check_touched(&entry.name, &own)
                {
                    return world.violate(LEFT_ALONE, format!("{}: {error}", bucket.name()));
                }
            }
        }
        self.is_there(stage).await;
    }

    /// Restores the newest states of all clusters so far, each from a random destination.
    pub(super) async fn is_there(&self, stage: &Stage) {
        let world = world::current();
        for host in &stage.hosts {
            for source in host.application.sources() {
                for head in self.heads.get(source.name()).into_iter().flatten() {
                    let bucket = world.draw(Stream::Oracles, |random| random.pick(&self.honest).copied());
                    let is_kept =
                        |index: &usize| !has_expired(&stage.cluster.buckets()[*index], source.name(), head.lineage);
                    if let Some(bucket) = bucket.filter(is_kept) {
                        gives_back(stage, source, head, bucket).await;
                    }
                }
            }
        }
    }
}

/// What has happened to the objects of a lineage.
fn journal_of(bucket: &Bucket, name: &DatabaseName, lineage: Lineage) -> Vec<JournalEntry> {
    let prefix = format!("{name}/@{lineage}/");
    bucket.journal().into_iter().filter(|entry| entry.name.starts_with(&prefix)).collect()
}

/// Whether `entry` deletes an object of a lineage whose objects have all been there for `age`.
fn is_expiry(bucket: &Bucket, entry: &JournalEntry, age: Duration) -> bool {
    let Some((name, object)) = entry.name.split_once("/@") else { return false };
    let (Ok(name), Some(Ok(lineage))) = (name.parse(), object.split('/').next().map(str::parse)) else { return false };
    let journal = journal_of(bucket, &name, lineage);
    // An upload that comes while the lineage is being deleted cannot be foreseen.
    let began = journal.iter().find(|other| other.by == entry.by).map_or(entry.at, |first| first.at);
    let is_young = |other: &JournalEntry| {
        matches!(other.change, Change::Created { .. }) && other.at + UNDER_WAY < began && other.at + age > began
    };
    matches!(entry.change, Change::Deleted { .. }) && !journal.iter().any(is_young)
}

/// Whether a machine that has uploaded nothing of a lineage has begun to delete it.
fn has_expired(bucket: &Bucket, name: &DatabaseName, lineage: Lineage) -> bool {
    let (deletions, others): (Vec<_>, Vec<_>) =
        journal_of(bucket, name, lineage).into_iter().partition(|entry| matches!(entry.change, Change::Deleted { .. }));
    deletions.iter().any(|deletion| others.iter().all(|other| other.by != deletion.by))
}

/// Restores, from a destination, the newest state that an earlier cluster had of a database.
async fn gives_back(stage: &Stage, source: &Source, head: &Position, bucket: usize) {
    let make = Origin::Bucket(bucket).source(stage, source);
    let what = match stage.operator.restore(make, When::Newest, Some(head.lineage)).await {
        Ok(given) if given.position == *head => return,
        Ok(given) => format!("it returned {}", given.position),
        Err(error) => error.to_string(),
    };
    let (name, bucket) = (source.name(), &stage.cluster.buckets()[bucket]);
    // It may have expired during the restore.
    if has_expired(bucket, name, head.lineage) {
        return;
    }
    let bucket = bucket.name();
    let text =
        format!("`{name}` was at {head} when its cluster was lost, but {bucket} cannot restore that state: {what}");
    world::current().violate(LEFT_ALONE, text);
}
