//! The arguments that say where the backups of databases are.

use std::time::Duration;

use clap::Args;
use seawall_host::{shell_word, time};
use seawall_proto::database_name::DatabaseName;
use seawall_server::restore::{InvalidSource, LocationUrl, RestoreSource, SourceUrl, find_databases};

use super::client_args::ClientArgs;
use super::destination_args::DestinationArgs;
use super::error::CommandError;
use super::local::{LocalArgs, Part, not_found};
use super::restore_sources::{WITHOUT_SEAWALL, configured, configured_destination, open_location};
use crate::location::{BackupLocation, source_of};

/// How long to look for other databases where the given one has no backup.
const LOOK_AROUND: Duration = Duration::from_secs(10);
/// How many of them are named.
const NAMED: usize = 10;

/// Where the backups of one database are.
#[derive(Args)]
pub(super) struct SourceArgs {
    /// The name of a database of the Seawall on this machine [default: its only one]. Or the URL of a backup, which ends
    /// with the database's name: file:///backups/app.db, s3://bucket/app.db (it may have ?endpoint=…&region=…), or
    /// seawall://HOST:PORT,…/app.db. With several URLs, the newest state that any of them has is read from the first
    /// that can serve it.
    #[arg(value_name = "SOURCE")]
    sources: Vec<String>,
    #[command(flatten)]
    local: LocalArgs,
    /// The name of the database, if SOURCE does not give it.
    #[arg(long, value_name = "NAME")]
    database: Option<DatabaseName>,
    /// Only read the configured destination with this name.
    #[arg(long, value_name = "NAME")]
    destination: Option<String>,
    /// Accept the data of a machine without a majority; the newest commits may be missing.
    #[arg(long)]
    allow_stale: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    destinations: DestinationArgs,
}

impl SourceArgs {
    /// Opens them as one source. This does not connect yet.
    pub(super) async fn open(&self) -> Result<(DatabaseName, Box<dyn RestoreSource>), CommandError> {
        let mut wanted = self.database.clone();
        let mut urls = Vec::new();
        for text in &self.sources {
            let database = match text.parse::<DatabaseName>() {
                Ok(name) if !text.contains("://") => name,
                _ => {
                    let SourceUrl { location, database } = text.parse().map_err(|error| self.invalid(text, &error))?;
                    urls.push(location);
                    database
                }
            };
            let first = wanted.get_or_insert_with(|| database.clone());
            if *first != database {
                let problem =
                    format!("the sources name two databases, `{first}` and `{database}`: restore one at a time");
                return Err(CommandError::usage(problem));
            }
        }
        let locations = self.open_all(&urls).await?;
        let database = match wanted {
            Some(database) => database,
            None => only_database(&locations).await?,
        };
        Ok((database.clone(), source_of(&locations, &database)))
    }

    /// The error for a `text` that is no source. It may be a place that has some.
    fn invalid(&self, text: &str, error: &InvalidSource) -> CommandError {
        if text.parse::<LocationUrl>().is_err() {
            return CommandError::usage(error.to_string());
        }
        let arguments = self.destinations.command_line(text.trim_end_matches('/'));
        CommandError::usage(format!("{error}. `seawall databases {arguments}` lists what is there"))
    }

    /// Opens the given places, with all of their databases.
    pub(super) async fn open_locations(&self) -> Result<Vec<BackupLocation>, CommandError> {
        let urls: Result<Vec<LocationUrl>, _> = self.sources.iter().map(|text| text.parse()).collect();
        self.open_all(&urls.map_err(|error| CommandError::usage(error.to_string()))?).await
    }

    async fn open_all(&self, urls: &[LocationUrl]) -> Result<Vec<BackupLocation>, CommandError> {
        self.destinations.check(&self.sources)?;
        let mut locations = Vec::new();
        for url in urls {
            locations.push(open_location(url, self.allow_stale, &self.client, &self.destinations).await?);
        }
        if urls.is_empty() || self.local.is_given() || self.destination.is_some() {
            let local = self.local.find(Part::Node).await?.ok_or_else(|| not_found(WITHOUT_SEAWALL))?;
            let identities = self.destinations.identities().await?;
            locations.extend(match &self.destination {
                Some(name) => configured_destination(&local, name, identities).await?,
                None => configured(&local, self.allow_stale, &self.client, identities).await?,
            });
        }
        Ok(locations)
    }

    /// What to do if the sources have no backup of the database: their URLs may lack the name of a database.
    pub(super) async fn advice(&self) -> String {
        let mut advice = "check its name: `seawall databases` lists what is there".to_owned();
        for text in &self.sources {
            let Ok(url @ LocationUrl::Destination(_)) = text.parse() else { continue };
            let opened = open_location(&url, self.allow_stale, &self.client, &self.destinations).await;
            let Ok(BackupLocation::Destination(location)) = opened else { continue };
            let mut found = std::collections::BTreeMap::new();
            // What was found by then is good enough.
            let _ = time::timeout(LOOK_AROUND, find_databases(&*location, &mut found)).await;
            if !found.is_empty() {
                let names: Vec<&str> = found.keys().take(NAMED).map(DatabaseName::as_str).collect();
                if let [name] = names[..] {
                    return format!("that is a prefix: did you mean {}?", shell_word(&with_name(text, name)));
                }
                let (names, more) = (names.join(", "), if found.len() > NAMED { " …" } else { "" });
                return format!("that is a prefix, and has several databases: add one to the URL: {names}{more}");
            }
            if let Ok(SourceUrl { location: LocationUrl::Destination(root), .. }) = text.parse() {
                let arguments = self.destinations.command_line(&root);
                advice = format!("check its name: `seawall databases {arguments}` lists what is there");
            }
        }
        advice
    }
}

/// The only database of the first of these places that has any.
async fn only_database(locations: &[BackupLocation]) -> Result<DatabaseName, CommandError> {
    let mut failures = Vec::new();
    for location in locations {
        match location.restorable().await.as_deref() {
            Ok([]) => {}
            Ok([only]) => return Ok(only.clone()),
            Ok(several) => {
                let names: Vec<&str> = several.iter().take(NAMED).map(DatabaseName::as_str).collect();
                let (names, more) = (names.join(", "), if several.len() > NAMED { " …" } else { "" });
                return Err(CommandError::usage(format!("there are several databases, name one: {names}{more}")));
            }
            Err(error) => failures.push(error.to_string()),
        }
    }
    if failures.is_empty() {
        return Err(CommandError::failure("no database has been backed up yet: `seawall status` says why"));
    }
    Err(CommandError::failure(failures.join("; ")))
}

/// The URL of the database `name` at the destination `url`.
fn with_name(url: &str, name: &str) -> String {
    // File names may contain question marks.
    let query = url.find('?').filter(|_| !url.starts_with("file://"));
    let (path, query) = url.split_at(query.unwrap_or(url.len()));
    format!("{}/{name}{query}", path.trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_goes_before_the_options_of_a_url() {
        assert_eq!(with_name("s3://bucket/prefix/?region=eu", "app"), "s3://bucket/prefix/app?region=eu");
        assert_eq!(with_name("file:///why?", "app"), "file:///why?/app");
    }
}
