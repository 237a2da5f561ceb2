//! What the destinations have of a cluster of which no node is left.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;

use futures::future::join_all;
use futures::{StreamExt, stream};
use seawall_destination::{Destination, Identities, open_to_read};
use seawall_proto::cluster_uuid;
use seawall_proto::database_name::DatabaseName;
use seawall_server::restore::{NewestState, Stored, find_databases, newest_states, origin_of, show_time};

use super::RecoveredView;
use crate::commands::error::CommandError;
use crate::config::{NodeConfig, process_environment};

/// How many origins to read at a time.
const READS_AT_ONCE: usize = 16;

/// What is left of a cluster.
pub(super) struct Backups {
    /// The newest uuid that the destinations name.
    pub(super) cluster: [u8; cluster_uuid::LENGTH],
    pub(super) databases: Vec<RecoveredView>,
}

/// A destination that could be listed.
struct Listing {
    name: String,
    destination: Arc<dyn Destination>,
    databases: BTreeMap<DatabaseName, (Stored, Option<NewestState>)>,
}

impl Backups {
    /// Looks at the destinations of `config`. `identities` decrypt what is encrypted there.
    pub(super) async fn find(config: &NodeConfig, identities: Option<Identities>) -> Result<Self, CommandError> {
        let mut opened = Vec::new();
        for wanted in &config.destinations {
            let destination = open_to_read(&wanted.url, &wanted.options, identities.clone(), &process_environment);
            opened.push((wanted.name.clone(), destination.map_err(|error| CommandError::usage(error.to_string()))?));
        }
        let asked = opened.into_iter().map(|(name, destination)| Listing::list(name, destination));
        let (mut listings, mut failures) = (Vec::new(), Vec::new());
        for listed in join_all(asked).await {
            match listed {
                Ok(listing) => listings.push(listing),
                Err(failure) => failures.push(failure),
            }
        }
        if listings.iter().all(|listing| listing.databases.is_empty()) {
            if failures.is_empty() {
                failures.push("the configured destinations have no backups: check their URLs".to_owned());
            }
            return Err(CommandError::failure(format!("not recovered: {}", failures.join("; "))));
        }
        failures.iter().for_each(|failure| eprintln!("seawall: {failure}; continuing without it"));
        Ok(Self { cluster: cluster_of(&listings, &config.cluster_name).await?, databases: newest(&listings) })
    }
}

impl Listing {
    async fn list(name: String, destination: Arc<dyn Destination>) -> Result<Self, String> {
        // A directory that is not mounted only looks empty.
        destination.mark_used();
        let mut found = BTreeMap::new();
        find_databases(&*destination, &mut found).await.map_err(|error| error.to_string())?;
        let states = newest_states(&destination, &mut found).await;
        let mut databases = BTreeMap::new();
        for ((database, stored), state) in found.into_iter().zip(states) {
            if let Err(problem) = &state {
                eprintln!("seawall: {database} at {name}: cannot read the newest state: {problem}");
            }
            if let Some(fork) = stored.fork() {
                eprintln!("seawall: {database} at {name}: {fork}");
            }
            databases.insert(database, (stored, state.ok()));
        }
        Ok(Self { name, destination, databases })
    }
}

/// The uuid under which the cluster called `name` began its newest lineage.
async fn cluster_of(listings: &[Listing], name: &str) -> Result<[u8; cluster_uuid::LENGTH], CommandError> {
    let mut lineages = Vec::new();
    for listing in listings {
        let databases = listing.databases.iter();
        lineages
            .extend(databases.map(|(database, (stored, _))| (stored.newest.lineage, database, &listing.destination)));
    }
    lineages.sort_by_key(|(lineage, ..)| Reverse(*lineage));
    let origins = stream::iter(lineages)
        .map(|(lineage, database, destination)| origin_of(&**destination, database, lineage))
        .buffered(READS_AT_ONCE);
    let mut origins = pin!(origins);
    let mut others = BTreeSet::new();
    while let Some(origin) = origins.next().await {
        let Some(origin) = origin else { continue };
        if origin.cluster == name
            && let Ok(uuid) = <[u8; cluster_uuid::LENGTH]>::try_from(&origin.cluster_uuid[..])
        {
            return Ok(uuid);
        }
        others.insert(origin.cluster);
    }
    // Imported histories come from no cluster.
    others.retain(|other| !other.is_empty() && other != name);
    let cause = if others.is_empty() {
        "the destinations do not say which cluster uploaded the backups: start the nodes without this command, and \
         restart the agents"
            .to_owned()
    } else {
        let others = others.into_iter().collect::<Vec<_>>().join(" and ");
        format!("the backups are not from the cluster {name}, but from {others}: correct its name in the configuration")
    };
    Err(CommandError::failure(format!("not recovered: {cause}")))
}

/// Where the newest state of each database is.
fn newest(listings: &[Listing]) -> Vec<RecoveredView> {
    let names: BTreeSet<&DatabaseName> = listings.iter().flat_map(|listing| listing.databases.keys()).collect();
    let view = |name: &DatabaseName| {
        let there = listings.iter().filter_map(|listing| Some((listing, listing.databases.get(name)?)));
        let txids = there.clone().map(|(listing, (stored, _))| (listing.name.clone(), stored.newest.last.0));
        let destinations = txids.collect();
        // Of several, the one that is configured first.
        let newest = there.reduce(|newest, next| if next.1.0.is_ahead_of(&newest.1.0) { next } else { newest });
        let (listing, (stored, state)) = newest?;
        Some(RecoveredView {
            name: name.to_string(),
            txid: stored.newest.last.0,
            time: state.map(|state| show_time(state.time)),
            size_bytes: state.map(|state| state.size),
            destinations,
            newest_at: Some(listing.name.clone()),
        })
    };
    names.into_iter().filter_map(view).collect()
}
