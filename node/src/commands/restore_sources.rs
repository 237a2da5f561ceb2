//! Where databases are restored from: places that are given, or those of a node's configuration.

use std::path::Path;

use seawall_destination::{self as destination, Identities, open_to_read};
use seawall_server::restore::LocationUrl;

use super::client_args::ClientArgs;
use super::destination_args::DestinationArgs;
use super::error::CommandError;
use crate::config::{self, ClusterConfig, load_cluster};
use crate::location::{BackupLocation, open_destinations};

/// The place at `url`.
pub(super) async fn open_location(
    url: &LocationUrl,
    allow_stale: bool,
    client: &ClientArgs,
    options: &DestinationArgs,
) -> Result<BackupLocation, CommandError> {
    Ok(match url {
        LocationUrl::Cluster(nodes) => {
            let options = client.open(nodes, None).await?.options();
            BackupLocation::Cluster { nodes: nodes.clone(), options, allow_stale }
        }
        LocationUrl::Destination(url) => {
            let identities = options.identities().await?;
            let environment = &destination::process_environment;
            let opened = open_to_read(url, &options.of(url), identities, environment);
            BackupLocation::Destination(opened.map_err(|error| CommandError::usage(error.to_string()))?)
        }
    })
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
    let destinations = open_destinations(&node.destinations, identities);
    let destinations = destinations.map_err(|error| CommandError::usage(format!("{}: {error}", file.display())))?;
    let destinations = destinations.into_iter().map(BackupLocation::Destination);
    Ok([BackupLocation::Cluster { nodes, options, allow_stale }].into_iter().chain(destinations).collect())
}

/// Only the destination with this `name` in a node's configuration.
pub(super) async fn configured_destination(
    file: &Path,
    name: &str,
    identities: Option<Identities>,
) -> Result<Vec<BackupLocation>, CommandError> {
    let all = load_cluster(file, &config::process_environment).await?.node.destinations;
    let Some(named) = all.iter().find(|destination| destination.name == name) else {
        let names: Vec<&str> = all.iter().map(|destination| destination.name.as_str()).collect();
        let (file, names) = (file.display(), names.join(", "));
        return Err(CommandError::usage(format!("--destination: {file} has no `{name}`: choose one of [{names}]")));
    };
    let opened = open_destinations(std::slice::from_ref(named), identities);
    let opened = opened.map_err(|error| CommandError::usage(format!("{}: {error}", file.display())))?;
    Ok(opened.into_iter().map(BackupLocation::Destination).collect())
}
