//! What the destinations have of a cluster of which no node is left.

use std::collections::BTreeSet;

use seawall_destination::{Identities, open_to_read};
use seawall_proto::cluster_uuid::Uuid;
use seawall_proto::database_name::DatabaseName;
use seawall_server::restore::{NewestState, show_time};

use super::RecoveredView;
use super::newest::{Listing, last_recovery, newest_at, txids};
use crate::commands::error::CommandError;
use crate::config::{NodeConfig, process_environment};

/// What is left of a cluster.
pub(super) struct Backups {
    /// The newest uuid that the destinations name.
    pub(super) cluster: Uuid,
    pub(super) databases: Vec<RecoveredView>,
}

impl Backups {
    /// Looks at the destinations of `config`. `identities` decrypt what is encrypted there.
    pub(super) async fn find(config: &NodeConfig, identities: Option<Identities>) -> Result<Self, CommandError> {
        let mut opened = Vec::new();
        for wanted in &config.destinations {
            let destination = open_to_read(&wanted.url, &wanted.options, identities.clone(), &process_environment);
            let destination = destination.map_err(|error| CommandError::usage(error.to_string()))?;
            // A directory that is not mounted only looks empty.
            destination.mark_used();
            opened.push((wanted.name.clone(), destination));
        }
        let (listings, mut failures) = Listing::all(opened).await;
        if listings.iter().all(|listing| listing.databases.is_empty()) {
            if failures.is_empty() {
                failures.push("the configured destinations have no backups: check their URLs".to_owned());
            }
            return Err(CommandError::failure(format!("not recovered: {}", failures.join("; "))));
        }
        failures.iter().for_each(|failure| eprintln!("seawall: {failure}; continuing without it"));
        Ok(Self { cluster: cluster_of(&listings, &config.cluster_name)?, databases: newest(&listings) })
    }
}

/// The uuid under which the cluster called `name` has uploaded last.
fn cluster_of(listings: &[Listing], name: &str) -> Result<Uuid, CommandError> {
    let all = listings.iter().flat_map(|listing| listing.databases.values());
    let (own, others): (Vec<_>, Vec<_>) = all.partition(|newest| newest.starter.cluster_name == name);
    // An earlier cluster may have had the same name.
    if let Some(last) = own.iter().max_by_key(|newest| newest.commit.as_ref().ok().map(|commit| commit.time)) {
        return Ok(last_recovery(listings, last.starter.cluster));
    }
    // Imported histories come from no cluster.
    let others: BTreeSet<&str> =
        others.iter().map(|it| &*it.starter.cluster_name).filter(|it| !it.is_empty()).collect();
    let cause = if others.is_empty() {
        "the destinations do not say which cluster uploaded the backups: start the nodes without this command, and \
         restart the agents"
            .to_owned()
    } else {
        let others = Vec::from_iter(others).join(" and ");
        format!("the backups are not from the cluster {name}, but from {others}: correct its name in the configuration")
    };
    Err(CommandError::failure(format!("not recovered: {cause}")))
}

/// Where the newest state of each database is.
fn newest(listings: &[Listing]) -> Vec<RecoveredView> {
    let names: BTreeSet<&DatabaseName> = listings.iter().flat_map(|listing| listing.databases.keys()).collect();
    let view = |name: &DatabaseName| {
        let listing = newest_at(listings, name, None)?;
        let NewestState { state, commit, .. } = listing.databases.get(name)?;
        if let Err(problem) = commit {
            eprintln!("seawall: {name} at {}: cannot read the newest state: {problem}", listing.name);
        }
        Some(RecoveredView {
            name: name.to_string(),
            txid: state.txid().0,
            time: commit.as_ref().ok().map(|commit| show_time(commit.time)),
            size_bytes: commit.as_ref().ok().map(|commit| commit.size),
            destinations: txids(listings, name),
            newest_at: Some(listing.name.clone()),
        })
    };
    names.into_iter().filter_map(view).collect()
}
