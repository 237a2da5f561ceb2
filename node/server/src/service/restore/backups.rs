//! Lists what the destinations have.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use seawall_destination::NamedDestination;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::GENERATIONS;
use seawall_proto::position::Txid;
use seawall_proto::v1::ListBackupsResponse;
use seawall_replica::state::DatabaseView;

use super::RestoreService;
use crate::backup::Backup;
use crate::restore::{Listing, SourceObject, find_databases};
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

impl RestoreService {
    /// What a destination has of a database, or why there is nothing to be read. `view` is what the cluster has.
    pub(super) async fn list(
        &self,
        named: &NamedDestination,
        name: &DatabaseName,
        view: Option<&DatabaseView>,
    ) -> Result<Listing, String> {
        // Otherwise, a restore of many databases would wait the full time again for each.
        if self.hangs.lock().is_suspect(&named.name, Instant::now()) {
            let few = format!("{name}/{GENERATIONS}");
            let probed = time::timeout(PROBE_TIMEOUT, named.destination.list(&few)).await;
            probed.map(drop).map_err(|time::Elapsed| "it still does not answer")?;
        }
        time::timeout(LIST_TIMEOUT, self.list_readable(named, name, view)).await.unwrap_or_else(|_| {
            self.hangs.lock().note(&named.name, Instant::now());
            Err(format!("it did not list its objects within {LIST_TIMEOUT:?}"))
        })
    }

    async fn list_readable(
        &self,
        named: &NamedDestination,
        name: &DatabaseName,
        view: Option<&DatabaseView>,
    ) -> Result<Listing, String> {
        let is_encrypted = named.destination.encryption().is_some();
        if is_encrypted && view.is_some() {
            return Err(ENCRYPTED.to_owned());
        }
        let backup = Backup::read(&*named.destination, name).await.map_err(|error| error.to_string())?;
        if is_encrypted && backup.newest().is_some() {
            return Err(ENCRYPTED.to_owned());
        }
        let own = view.map(|view| view.state().ancestry).unwrap_or_default();
        let backup = if own.txid() > Txid::NONE { backup.seen_by(&self.replica.cluster_uuid(), &own) } else { backup };
        let origin = named.name.as_str().into();
        Ok(Listing::of(&backup, |segment| SourceObject::listed(&origin, segment.name, segment.size)))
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
            None => self.replica.removed_incarnations(name).is_empty(),
        }
    }
}
