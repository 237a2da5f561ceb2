//! The places that have backups: clusters and destinations.

use std::collections::BTreeMap;
use std::sync::Arc;

use seawall_destination::{
    self as destination, Destination, DestinationConfig, DestinationError, Identities, InvalidDestination, open_to_read,
};
use seawall_host::net::{Address, ChannelOptions};
use seawall_proto::database_name::DatabaseName;
use seawall_server::restore::{
    ClusterSource, DestinationSource, MultiSource, RestoreSource, SourceError, Stored, find_databases, newest_states,
};

use crate::cluster_status::status_of;

/// A cluster or a destination, with all of its databases. It connects when it is first used.
pub(crate) enum BackupLocation {
    Cluster { nodes: Vec<Address>, options: ChannelOptions, allow_stale: bool },
    Destination(Arc<dyn Destination>),
}

/// Why a place does not say what it has.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unanswered {
    /// It may answer later.
    #[error("{0}")]
    Away(String),
    /// It has encrypted backups, and their private key is missing. Waiting does not help.
    #[error("{0}")]
    Locked(String),
}

impl From<DestinationError> for Unanswered {
    fn from(error: DestinationError) -> Self {
        match error {
            DestinationError::Locked { .. } => Self::Locked(error.to_string()),
            _ => Self::Away(error.to_string()),
        }
    }
}

impl From<SourceError> for Unanswered {
    fn from(error: SourceError) -> Self {
        match error {
            SourceError::Locked { cause, .. } => Self::Locked(cause),
            _ => Self::Away(error.to_string()),
        }
    }
}

impl BackupLocation {
    /// Where it is, for people.
    pub(crate) fn url(&self) -> String {
        match self {
            Self::Cluster { nodes, .. } => {
                let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
                format!("seawall://{}", nodes.join(","))
            }
            Self::Destination(destination) => destination.url().to_owned(),
        }
    }

    /// Whether it is the Seawall of this machine, at its socket.
    pub(crate) fn is_local_socket(&self) -> bool {
        matches!(self, Self::Cluster { nodes, .. } if matches!(nodes[..], [Address::Unix(_)]))
    }

    /// Whether it is a cluster that knows its newest state.
    pub(crate) async fn has_leader(&self) -> bool {
        let Self::Cluster { nodes, options, .. } = self else { return false };
        status_of(nodes, options).await.is_ok_and(|status| status.leader != 0)
    }

    /// One of its databases.
    pub(crate) fn source(&self, database: &DatabaseName) -> Box<dyn RestoreSource> {
        match self {
            Self::Cluster { nodes, options, allow_stale } => {
                Box::new(ClusterSource::new(nodes.clone(), database.clone(), *allow_stale, options.clone()))
            }
            Self::Destination(destination) => {
                Box::new(DestinationSource::new(Arc::clone(destination), database.clone()))
            }
        }
    }

    /// The names of its databases that have something to restore. One that cannot be read may have.
    pub(crate) async fn restorable(&self) -> Result<Vec<DatabaseName>, Unanswered> {
        let names = self.databases().await?;
        let Self::Destination(destination) = self else { return Ok(names) };
        let states = newest_states(destination, names.clone()).await;
        Ok(names
            .into_iter()
            .zip(states)
            .filter(|(_, state)| !matches!(state, Ok(None)))
            .map(|(name, _)| name)
            .collect())
    }

    /// The same with one request, so it includes removed databases whose objects are still at a destination.
    pub(crate) async fn databases(&self) -> Result<Vec<DatabaseName>, Unanswered> {
        match self {
            Self::Cluster { nodes, options, .. } => {
                let status = status_of(nodes, options).await.map_err(|error| Unanswered::Away(error.to_string()))?;
                let written = status.databases.iter().filter(|it| it.head.as_ref().is_some_and(|head| head.txid > 0));
                Ok(written.filter_map(|database| database.name.parse().ok()).collect())
            }
            Self::Destination(destination) => {
                let mut found: BTreeMap<DatabaseName, Stored> = BTreeMap::new();
                find_databases(&**destination, &mut found).await?;
                Ok(found.into_keys().collect())
            }
        }
    }
}

/// Opens these destinations for reading, directories first.
pub(crate) fn open_destinations(
    configured: &[DestinationConfig],
    identities: Option<Identities>,
) -> Result<Vec<Arc<dyn Destination>>, InvalidDestination> {
    let is_directory = |destination: &&DestinationConfig| destination.url.starts_with("file://");
    let (near, far): (Vec<_>, Vec<_>) = configured.iter().partition(is_directory);
    let open = |DestinationConfig { url, options, .. }: &DestinationConfig| {
        open_to_read(url, options, identities.clone(), &destination::process_environment)
    };
    near.into_iter().chain(far).map(open).collect()
}

/// Combines all of these places into one source for a database.
pub(crate) fn source_of(locations: &[BackupLocation], database: &DatabaseName) -> Box<dyn RestoreSource> {
    match locations {
        // A single place may take as long as it needs; of several, one that hangs is skipped.
        [location] => location.source(database),
        locations => Box::new(MultiSource::new(locations.iter().map(|location| location.source(database)).collect())),
    }
}
