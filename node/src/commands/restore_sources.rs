//! Where databases are restored from: places that are given, or those of a node's configuration.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use seawall_destination::{
    self as destination, Destination, DestinationConfig, DestinationError, Identities, InvalidDestination, open_to_read,
};
use seawall_host::net::{Address, ChannelOptions};
use seawall_proto::database_name::DatabaseName;
use seawall_server::restore::{
    ClusterSource, DestinationSource, LocationUrl, MultiSource, RestoreSource, SourceError, Stored, find_databases,
};

use super::client_args::ClientArgs;
use super::cluster_call::status_of;
use super::destination_args::DestinationArgs;
use super::error::CommandError;
use crate::config::{self, ClusterConfig, load_cluster};

/// A cluster or a destination, with all of its databases. It connects when it is first used.
pub(super) enum BackupLocation {
    Cluster { nodes: Vec<Address>, options: ChannelOptions, allow_stale: bool },
    Destination(Arc<dyn Destination>),
}

/// Why a place does not say what it has.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unanswered {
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
    /// The place at `url`.
    pub(super) async fn open(
        url: &LocationUrl,
        allow_stale: bool,
        client: &ClientArgs,
        options: &DestinationArgs,
    ) -> Result<Self, CommandError> {
        Ok(match url {
            LocationUrl::Cluster(nodes) => {
                let options = client.open(nodes, None).await?.options();
                Self::Cluster { nodes: nodes.clone(), options, allow_stale }
            }
            LocationUrl::Destination(url) => {
                let identities = options.identities().await?;
                let environment = &destination::process_environment;
                let opened = open_to_read(url, &options.of(url), identities, environment);
                Self::Destination(opened.map_err(|error| CommandError::usage(error.to_string()))?)
            }
        })
    }

    /// Where it is, for people.
    pub(super) fn url(&self) -> String {
        match self {
            Self::Cluster { nodes, .. } => {
                let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
                format!("seawall://{}", nodes.join(","))
            }
            Self::Destination(destination) => destination.url().to_owned(),
        }
    }

    /// One of its databases.
    pub(super) fn source(&self, database: &DatabaseName) -> Box<dyn RestoreSource> {
        match self {
            Self::Cluster { nodes, options, allow_stale } => {
                Box::new(ClusterSource::new(nodes.clone(), database.clone(), *allow_stale, options.clone()))
            }
            Self::Destination(destination) => {
                Box::new(DestinationSource::new(Arc::clone(destination), database.clone()))
            }
        }
    }

    /// The names of its databases that have something to restore.
    pub(super) async fn databases(&self) -> Result<Vec<DatabaseName>, Unanswered> {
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

/// That there are no databases at a place.
pub(super) fn nothing_at(location: &str) -> String {
    let mount = if location.starts_with("file://") { "see that it is mounted, and " } else { "" };
    format!("no database found at {location}: {mount}check the URL, which must not end with the name of a database")
}

/// The cluster of a node's configuration, its directories, and its other destinations, in this order.
pub(super) async fn configured(
    file: &Path,
    allow_stale: bool,
    client: &ClientArgs,
    identities: Option<Identities>,
) -> Result<Vec<BackupLocation>, CommandError> {
    let ClusterConfig { nodes, client: default, node, .. } = load_cluster(file, &config::process_environment).await?;
    let options = client.open(&nodes, Some(default)).await?.options();
    let destinations = destinations(&node.destinations, identities);
    let destinations = destinations.map_err(|error| CommandError::usage(format!("{}: {error}", file.display())))?;
    Ok([BackupLocation::Cluster { nodes, options, allow_stale }].into_iter().chain(destinations).collect())
}

/// These destinations, directories first.
pub(super) fn destinations(
    configured: &[DestinationConfig],
    identities: Option<Identities>,
) -> Result<Vec<BackupLocation>, InvalidDestination> {
    let is_directory = |destination: &&DestinationConfig| destination.url.starts_with("file://");
    let (near, far): (Vec<_>, Vec<_>) = configured.iter().partition(is_directory);
    let open = |DestinationConfig { url, options, .. }: &DestinationConfig| {
        open_to_read(url, options, identities.clone(), &destination::process_environment)
            .map(BackupLocation::Destination)
    };
    near.into_iter().chain(far).map(open).collect()
}

/// Combines all of these places into one source for a database.
pub(super) fn source_of(locations: &[BackupLocation], database: &DatabaseName) -> Box<dyn RestoreSource> {
    match locations {
        // A single place may take as long as it needs; of several, one that hangs is skipped.
        [location] => location.source(database),
        locations => Box::new(MultiSource::new(locations.iter().map(|location| location.source(database)).collect())),
    }
}
