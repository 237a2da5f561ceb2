//! The key of a database's names at encrypted destinations, which its file carries from one cluster to the next.

use std::sync::Arc;

use seawall_destination::{NameKey, NamedDestination};
use seawall_host::random;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::command::Command;
use seawall_proto::v1::{self, DatabaseKey};
use seawall_replica::consensus::ProposeError;

use super::CommittedLog;

/// Has the cluster agree on a key for `database`, unless it has one: the one that was `inherited`, or a new one.
///
/// # Errors
/// This node no longer leads.
pub(crate) async fn agree_on_key(
    log: &dyn CommittedLog,
    database: &DatabaseName,
    inherited: Option<DatabaseKey>,
) -> Result<(), ProposeError> {
    if log.database(database).is_none_or(|view| view.name_key.is_some()) {
        return Ok(());
    }
    let mut key = [0; 16];
    random::fill(&mut key);
    let key = inherited.map_or(key, Into::into).to_vec().into();
    let name_keys = vec![v1::NameKey { database: database.to_string(), key }];
    let progress = v1::ProgressCommand { name_keys, ..v1::ProgressCommand::default() };
    log.propose(v1::Command { command: Some(Command::Progress(progress)) }).await.map(drop)
}

/// The `destinations` as they look with the `key` that a file has brought, before the cluster follows it.
pub fn with_key(destinations: &[NamedDestination], key: Option<DatabaseKey>) -> Vec<NamedDestination> {
    let keyed = |named: &NamedDestination| match named.destination.encryption().zip(key) {
        Some((encrypted, key)) => {
            NamedDestination { destination: Arc::new(encrypted.with_key(NameKey(key.into()))), ..named.clone() }
        }
        None => named.clone(),
    };
    destinations.iter().map(keyed).collect()
}
