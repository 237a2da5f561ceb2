//! Where the newest state of each database is: on the node that has survived, or at a destination.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use seawall_destination::{Destination, DestinationError};
use seawall_history::{Diverged, State, newest};
use seawall_host::time::{self, UnixMillis};
use seawall_proto::cluster_uuid::{self, Uuid};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1;
use seawall_replica::consensus::Survivor;
use seawall_server::restore::{NewestState, find_databases, newest_states, show_time};

use super::RecoveredView;

/// How long a destination may take to list all of its objects.
const LIST_TIMEOUT: Duration = Duration::from_mins(30);

/// A destination that could be listed.
pub(super) struct Listing {
    pub(super) name: String,
    /// The databases that have a history there.
    pub(super) databases: BTreeMap<DatabaseName, NewestState>,
}

impl Listing {
    /// Lists destinations, which are given with their names. Also returns why some of them cannot be listed.
    pub(super) async fn all(destinations: Vec<(String, Arc<dyn Destination>)>) -> (Vec<Self>, Vec<String>) {
        let lists =
            destinations.iter().map(|(name, destination)| time::timeout(LIST_TIMEOUT, Self::of(name, destination)));
        let (mut listings, mut failures) = (Vec::new(), Vec::new());
        for ((name, destination), listed) in destinations.iter().zip(join_all(lists).await) {
            let cause = match listed {
                Ok(Ok(listing)) => {
                    listings.push(listing);
                    continue;
                }
                Ok(Err(error)) => error.to_string(),
                Err(time::Elapsed) => format!("{} does not answer", destination.url()),
            };
            failures.push(format!("cannot list the destination {name}: {cause}"));
        }
        (listings, failures)
    }

    async fn of(name: &str, destination: &Arc<dyn Destination>) -> Result<Self, DestinationError> {
        let mut found = BTreeMap::new();
        find_databases(&**destination, &mut found).await?;
        let states = newest_states(destination, found.keys().cloned().collect()).await;
        let mut databases = BTreeMap::new();
        for (database, state) in found.into_keys().zip(states) {
            match state {
                Ok(state) => databases.extend(state.map(|state| (database, state))),
                Err(error) => eprintln!("seawall: {database} at {name}: cannot read the newest state: {error}"),
            }
        }
        Ok(Self { name: name.to_owned(), databases })
    }
}

/// The uuid of the last recovery of `cluster` that the destinations know of; its own if there is none.
pub(super) fn last_recovery(listings: &[Listing], cluster: Uuid) -> Uuid {
    let databases = listings.iter().flat_map(|listing| listing.databases.values());
    let named = databases.flat_map(|it| [it.starter.cluster, it.last_cluster]);
    named.fold(cluster, |last, other| if cluster_uuid::continues(&other, &last) { other } else { last })
}

/// The last txid of `database` at each destination that has it.
pub(super) fn txids(listings: &[Listing], database: &DatabaseName) -> BTreeMap<String, u64> {
    let txid = |listing: &Listing| Some((listing.name.clone(), listing.databases.get(database)?.state.txid().0));
    listings.iter().filter_map(txid).collect()
}

/// The first destination that has the newest state of `database`; `None` if the node has it as its `own`. Warns if no
/// state is the newest, and then takes a destination that has commits which the others lack.
pub(super) fn newest_at<'a>(
    listings: &'a [Listing],
    database: &DatabaseName,
    own: Option<&State>,
) -> Option<&'a Listing> {
    let there = listings.iter().filter_map(|listing| Some((Some(listing), &listing.databases.get(database)?.state)));
    let (places, states): (Vec<_>, Vec<&State>) = own.map(|own| (None, own)).into_iter().chain(there).unzip();
    match newest(&states) {
        Ok(index) => places[index?],
        Err(Diverged(several)) => {
            let show = |index: &usize| {
                let (place, state) = (places[*index].map_or("this node", |it| &it.name), states[*index]);
                format!("{place} has txid {} of generation {}", state.txid(), state.generation())
            };
            let all: Vec<String> = several.iter().map(show).collect();
            eprintln!("seawall: {database}: no state includes all the others: {}", all.join("; "));
            several.into_iter().find_map(|index| places[index])
        }
    }
}

/// Where the newest state of each database is, also of those that the `survivor` has not heard of.
pub(super) fn compare(survivor: &Survivor, listings: &[Listing]) -> Vec<RecoveredView> {
    let heads: BTreeMap<&DatabaseName, &v1::Head> = survivor.heads().collect();
    let compare = |database: &DatabaseName| {
        let head = heads.get(database).filter(|head| head.txid > 0);
        RecoveredView {
            name: database.to_string(),
            txid: head.map_or(0, |head| head.txid),
            time: head.map(|head| show_time(UnixMillis(head.commit_time_ms))),
            size_bytes: head.map(|head| u64::from(head.page_count) * u64::from(head.page_size)),
            destinations: txids(listings, database),
            newest_at: newest_at(listings, database, survivor.state_of(database).as_ref()).map(|it| it.name.clone()),
        }
    };
    let elsewhere = listings.iter().flat_map(|listing| listing.databases.keys());
    heads.keys().copied().chain(elsewhere).collect::<BTreeSet<_>>().into_iter().map(compare).collect()
}
