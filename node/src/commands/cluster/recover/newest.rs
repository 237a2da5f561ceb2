//! Where the newest state of each database is: on the node that has survived, or at a destination.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::try_join_all;
use seawall_destination::NamedDestination;
use seawall_host::time::{self, UnixMillis};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1;
use seawall_server::restore::{Stored, find_databases, order_lineages, show_time};

use super::{REPAIR_OR_REMOVE, RecoveredView};
use crate::commands::error::CommandError;
use crate::config::NodeConfig;

/// How long a destination may take to list all of its objects.
const LIST_TIMEOUT: Duration = Duration::from_mins(30);

/// The newest state of each database on the node.
pub(super) type Heads = BTreeMap<DatabaseName, v1::Head>;
/// What each destination has of a database, if anything.
pub(super) type AtDestinations = BTreeMap<(DatabaseName, String), Stored>;

/// What destinations have. All of them must answer, because the cluster continues its numbering after that.
pub(super) async fn newest_at(destinations: &[NamedDestination]) -> Result<AtDestinations, CommandError> {
    let list = async |named: &NamedDestination| {
        let mut found = BTreeMap::new();
        let listed = async {
            find_databases(&*named.destination, &mut found).await.map_err(|error| error.to_string())?;
            order_lineages(&named.destination, &mut found).await
        };
        let listed = match time::timeout(LIST_TIMEOUT, listed).await {
            Ok(listed) => listed,
            Err(time::Elapsed) => Err(format!("{} does not answer", named.destination.url())),
        };
        listed.map(|()| (named.name.clone(), found)).map_err(|cause| {
            CommandError::failure(format!(
                "cannot list the destination {}, whose history the cluster has to continue: {cause}. {REPAIR_OR_REMOVE}",
                named.name
            ))
        })
    };
    let mut newest = AtDestinations::new();
    for (destination, found) in try_join_all(destinations.iter().map(list)).await? {
        newest.extend(found.into_iter().map(|(database, stored)| ((database, destination.clone()), stored)));
    }
    Ok(newest)
}

/// Where the newest state of each database is, also of those that this node has not heard of.
pub(super) fn compare(config: &NodeConfig, heads: &Heads, elsewhere: &AtDestinations) -> Vec<RecoveredView> {
    let compare = |database: &DatabaseName| {
        let head = heads.get(database).cloned().unwrap_or_default();
        let names = config.destinations.iter().map(|named| &named.name);
        let there = names.filter_map(|name| Some((name, elsewhere.get(&(database.clone(), name.clone()))?)));
        let destinations = there.clone().map(|(name, stored)| (name.clone(), stored.newest.last.0)).collect();
        // Of several, the one that is configured first.
        let newest = there.reduce(|newest, next| if next.1.is_ahead_of(newest.1) { next } else { newest });
        let newest = newest.filter(|(_, stored)| stored.is_beyond(Lineage(head.lineage), Txid(head.txid)));
        let newest_at = newest.map(|(name, _)| name.clone());
        let time = (head.txid > 0).then(|| show_time(UnixMillis(head.commit_time_ms)));
        let size_bytes = (head.txid > 0).then(|| u64::from(head.page_count) * u64::from(head.page_size));
        RecoveredView { name: database.to_string(), txid: head.txid, time, size_bytes, destinations, newest_at }
    };
    let names: BTreeSet<&DatabaseName> = heads.keys().chain(elsewhere.keys().map(|(database, _)| database)).collect();
    names.into_iter().map(compare).collect()
}
