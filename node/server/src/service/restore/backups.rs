//! Lists what the destinations have.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use seawall_destination::{Destination, NamedDestination};
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{GENERATIONS, ObjectName};
use seawall_proto::v1::ListBackupsResponse;

use super::RestoreService;
use crate::restore::{Origins, find_databases, list_all, list_segments};
use crate::security::Caller;

/// A destination that has not listed a database's objects after this long counts as unreachable, so that the answer about
/// the others does not wait for ever.
const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// After that, it first has to answer a short question within this.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a destination may take to list all databases. A restore of what the nodes have waits for it.
const LIST_ALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Why a node cannot send a destination's objects.
const ENCRYPTED: &str = "its objects are encrypted, and nodes have no identity: restore from its URL with --identity";
/// Names in one message.
const NAMES_AT_ONCE: usize = 1000;

/// The segments of a database with their sizes, and the origins of their lineages.
type Listed = (Vec<(ObjectName, u64)>, Origins);

impl RestoreService {
    /// The objects and origins of a database at a destination, or why there are none to be read.
    pub(super) async fn list(
        &self,
        named: &NamedDestination,
        name: &DatabaseName,
        is_known: bool,
    ) -> Result<Listed, String> {
        // Otherwise, a restore of many databases would wait the full time again for each.
        if self.hangs.lock().is_suspect(&named.name, Instant::now()) {
            let few = format!("{name}/{GENERATIONS}");
            let probed = time::timeout(PROBE_TIMEOUT, named.destination.list(&few)).await;
            probed.map(drop).map_err(|time::Elapsed| "it still does not answer")?;
        }
        time::timeout(LIST_TIMEOUT, list_readable(&*named.destination, name, is_known)).await.unwrap_or_else(|_| {
            self.hangs.lock().note(&named.name, Instant::now());
            Err(format!("it did not list its objects within {LIST_TIMEOUT:?}"))
        })
    }

    /// The messages that list the databases that only destinations have, as far as `caller` may see them.
    pub(super) async fn backups(&self, caller: &Caller) -> Vec<ListBackupsResponse> {
        let destinations = self.destinations.list();
        let list = async |named: &NamedDestination| {
            let mut found = BTreeMap::new();
            let mut failure = match time::timeout(LIST_ALL_TIMEOUT, find_databases(&*named.destination, &mut found))
                .await
            {
                Ok(listed) => listed.err().map(|error| error.to_string()),
                Err(time::Elapsed) => Some(format!("it did not list all of its objects within {LIST_ALL_TIMEOUT:?}")),
            };
            found.retain(|name, _| self.is_unknown(name) && caller.is_for(name));
            if named.destination.encryption().is_some() && !found.is_empty() {
                (found, failure) = (BTreeMap::new(), Some(ENCRYPTED.to_owned()));
            }
            (found, failure.map(|cause| (named.name.clone(), cause)))
        };
        let (mut found, mut failures) = (BTreeSet::new(), ListBackupsResponse::default());
        for (databases, failure) in join_all(destinations.iter().map(list)).await {
            found.extend(databases.into_keys());
            failures.unreachable.extend(failure);
        }
        let mut names: Vec<String> = found.iter().map(ToString::to_string).collect();
        caller.retain(&mut names, String::as_str);
        let message = |names: &[String]| ListBackupsResponse { databases: names.to_vec(), ..Default::default() };
        names.chunks(NAMES_AT_ONCE).map(message).chain([failures]).collect()
    }

    /// Whether the cluster has nothing of a database, although nobody has removed it.
    fn is_unknown(&self, name: &DatabaseName) -> bool {
        match self.replica.database(name) {
            Some(view) => view.head.txid == 0,
            None => self.replica.removed_lineages(name).is_empty(),
        }
    }
}

/// The objects and origins of a database at a destination, or why a node cannot serve them. If the database `is_known`
/// to the cluster, it has some there.
async fn list_readable(destination: &dyn Destination, name: &DatabaseName, is_known: bool) -> Result<Listed, String> {
    if destination.encryption().is_none() {
        return list_all(destination, name, &Origins::new()).await.map_err(|error| error.to_string());
    }
    if is_known || !list_segments(destination, name).await.map_err(|error| error.to_string())?.is_empty() {
        return Err(ENCRYPTED.to_owned());
    }
    Ok(Default::default())
}
