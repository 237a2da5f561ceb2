//! Lists the databases that only the destinations have.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use seawall_destination::NamedDestination;
use seawall_host::time;
use seawall_proto::v1::ListBackupsResponse;

use super::RestoreService;
use crate::restore::find_databases;
use crate::security::Caller;

/// How long a destination may take. A restore of what the nodes have waits for it.
const LIST_TIMEOUT: Duration = Duration::from_secs(20);
/// Names in one message.
const NAMES_AT_ONCE: usize = 1000;

impl RestoreService {
    /// The messages that list them, as far as `caller` may see them.
    pub(super) async fn backups(&self, caller: &Caller) -> Vec<ListBackupsResponse> {
        let destinations = self.destinations.list();
        let list = async |named: &NamedDestination| {
            let mut found = BTreeMap::new();
            let failure = match time::timeout(LIST_TIMEOUT, find_databases(&*named.destination, &mut found)).await {
                Ok(listed) => listed.err().map(|error| error.to_string()),
                Err(time::Elapsed) => Some(format!("it did not list all of its objects within {LIST_TIMEOUT:?}")),
            };
            (found, failure.map(|cause| (named.name.clone(), cause)))
        };
        let (mut found, mut failures) = (BTreeSet::new(), ListBackupsResponse::default());
        for (databases, failure) in join_all(destinations.iter().map(list)).await {
            found.extend(databases.into_keys());
            failures.unreachable.extend(failure);
        }
        found.retain(|name| self.replica.database(name).is_none_or(|view| view.head.txid == 0));
        let mut names: Vec<String> = found.iter().map(ToString::to_string).collect();
        caller.retain(&mut names, String::as_str);
        let message = |names: &[String]| ListBackupsResponse { databases: names.to_vec(), ..Default::default() };
        names.chunks(NAMES_AT_ONCE).map(message).chain([failures]).collect()
    }
}
