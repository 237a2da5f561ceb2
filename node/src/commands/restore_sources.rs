//! Where databases are restored from: places that are given, or those of the Seawall on this machine.

use std::path::Path;

use seawall_destination::{DestinationConfig, Identities, open_to_read};
use seawall_server::restore::LocationUrl;

use super::client_args::ClientArgs;
use super::destination_args::DestinationArgs;
use super::error::CommandError;
use super::local::{Local, Part};
use crate::config::{Service, load_destinations, process_environment};
use crate::location::{BackupLocation, open_destinations};

/// How to name backups that no running Seawall serves.
pub(super) const WITHOUT_SEAWALL: &str =
    "To read the backups without it, give their URL as SOURCE, such as file:///backups/app.db or s3://bucket/app.db";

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
            let environment = &process_environment;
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

/// The places that have the backups of a Seawall on this machine, in order of preference.
///
/// A running Seawall reads its destinations for the command, which then needs none of their credentials. It cannot do
/// that without a majority, or if they are encrypted.
pub(super) async fn configured(
    local: &Local,
    allow_stale: bool,
    client: &ClientArgs,
    identities: Option<Identities>,
) -> Result<Vec<BackupLocation>, CommandError> {
    let has_identities = identities.is_some();
    let cluster = local.cluster(client).await;
    let cluster =
        cluster.map(|(nodes, client)| BackupLocation::Cluster { nodes, options: client.options(), allow_stale });
    let Some(file) = &local.file else {
        return match cluster {
            Ok(_) if has_identities => Err(needs_url("--identity")),
            Ok(cluster) => Ok(vec![cluster]),
            Err(error) => Err(CommandError::failure(format!("{error}. {WITHOUT_SEAWALL}"))),
        };
    };
    let destinations =
        async { open_configured(file, &load_destinations(file, &process_environment).await?, identities) };
    let destinations = destinations.await;
    match cluster {
        Ok(cluster) => {
            let may_serve_alone = !has_identities && (cluster.is_local_socket() || destinations.is_err());
            if may_serve_alone && cluster.has_leader().await {
                return Ok(vec![cluster]);
            }
            Ok([cluster].into_iter().chain(destinations?).collect())
        }
        Err(error) => {
            let destinations = destinations?;
            if destinations.is_empty() || !matches!(local.service, Service::Run { .. }) {
                return Err(error);
            }
            // A single machine that has stopped has uploaded everything, or said that it has not.
            match (&local.service, local.check(Part::Node).await) {
                (Service::Run { has_machines: false, .. }, Err(absent)) if absent.is_stopped() => {
                    eprintln!("seawall: Seawall is not running here, so this only reads the destinations");
                }
                _ => eprintln!("seawall: {error}. This only reads the destinations"),
            }
            Ok(destinations)
        }
    }
}

/// Only the destination with this `name`, of a Seawall on this machine.
pub(super) async fn configured_destination(
    local: &Local,
    name: &str,
    identities: Option<Identities>,
) -> Result<Vec<BackupLocation>, CommandError> {
    let file = local.file.as_ref().ok_or_else(|| needs_url("--destination"))?;
    let all = load_destinations(file, &process_environment).await?;
    let Some(named) = all.iter().find(|destination| destination.name == name) else {
        let names: Vec<&str> = all.iter().map(|destination| destination.name.as_str()).collect();
        let (file, names) = (file.display(), names.join(", "));
        return Err(CommandError::usage(format!("--destination: {file} has no `{name}`: choose one of [{names}]")));
    };
    open_configured(file, std::slice::from_ref(named), identities)
}

fn open_configured(
    file: &Path,
    destinations: &[DestinationConfig],
    identities: Option<Identities>,
) -> Result<Vec<BackupLocation>, CommandError> {
    let opened = open_destinations(destinations, identities);
    let opened = opened.map_err(|error| CommandError::usage(format!("{}: {error}", file.display())))?;
    Ok(opened.into_iter().map(BackupLocation::Destination).collect())
}

fn needs_url(option: &str) -> CommandError {
    CommandError::usage(format!("{option}: this Seawall has no configuration file: name the URL of its backups"))
}

/// The name of a place for people. `origin` is its URL, the name of a destination, or `node ADDRESS`.
pub(super) fn show_place(origin: &str) -> &str {
    let is_local = origin.starts_with("node unix:") || origin.starts_with("seawall://unix:");
    if is_local { "Seawall's copy" } else { origin.strip_prefix("node ").unwrap_or(origin) }
}
