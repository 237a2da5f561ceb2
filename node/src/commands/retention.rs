//! `seawall retention`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use schemars::JsonSchema;
use seawall_destination::{self as destination, Deletion, DestinationError, NamedDestination, open_to_read};
use seawall_host::time::UnixMillis;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::Level;
use seawall_server::backup::Backup;
use seawall_server::fanout::deletable;
use seawall_server::restore::find_databases;
use serde::Serialize;

use super::destination_args::read_identities;
use super::error::CommandError;
use super::{print, print_json};
use crate::config::{self, load_cluster};

/// Show which objects at the destinations of a node.yml have expired and would be deleted. Deletes nothing.
///
/// The leader of the cluster deletes them by itself. This command applies the same rules to the objects that exist now,
/// by the times at which they were stored and this machine's clock.
#[derive(Args)]
pub(super) struct RetentionArgs {
    /// Print JSON, with the name of each object.
    #[arg(long)]
    json: bool,
    /// The node.yml with the destinations and their retention.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Only show this database [default: all].
    #[arg(long, value_name = "NAME")]
    database: Option<DatabaseName>,
    /// A file with the private key that decrypts the backups, as age-keygen writes it.
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// Only show this destination [default: all].
    #[arg(long, value_name = "NAME")]
    destination: Option<String>,
}

/// One database at one destination, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct RetentionView {
    database: String,
    destination: String,
    /// Whether the cluster deletes anything there.
    deletes: bool,
    levels: Vec<LevelView>,
    expired: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct LevelView {
    level: &'static str,
    objects: u64,
    size_bytes: u64,
    expired_objects: u64,
    expired_bytes: u64,
}

impl RetentionArgs {
    pub(super) async fn run(self) -> Result<(), CommandError> {
        let config = load_cluster(&self.config, &config::process_environment).await?.node;
        let wanted = |name: &str| self.destination.as_ref().is_none_or(|wanted| wanted == name);
        let chosen: Vec<_> = config.destinations.iter().filter(|destination| wanted(&destination.name)).collect();
        if chosen.is_empty() {
            let names: Vec<&str> = config.destinations.iter().map(|destination| destination.name.as_str()).collect();
            let problem = format!("{}: it has the destinations [{}]", self.config.display(), names.join(", "));
            return Err(CommandError::usage(problem));
        }
        let identities = read_identities(self.identity.as_deref()).await?;
        let mut views = Vec::new();
        for config in chosen {
            let invalid = |error| CommandError::usage(format!("{}: {error}", self.config.display()));
            let environment = &destination::process_environment;
            let mut named = destination::open(config, environment).map_err(invalid)?;
            let readable = open_to_read(&config.url, &config.options, identities.clone(), environment);
            named.destination = readable.map_err(invalid)?;
            views.extend(self.look(&named).await.map_err(|error| CommandError::failure(error.to_string()))?);
        }
        if self.json {
            return print_json(&views);
        }
        views.iter().try_for_each(show)
    }

    /// The databases that have segments at a destination.
    async fn look(&self, named: &NamedDestination) -> Result<Vec<RetentionView>, DestinationError> {
        let mut found = BTreeMap::new();
        if self.database.is_none() {
            find_databases(&*named.destination, &mut found).await?;
        }
        let mut views = Vec::new();
        for database in found.keys().chain(&self.database) {
            let backup = Backup::read(&*named.destination, database).await?;
            views.extend((!backup.segments.is_empty()).then(|| view_of(named, database, &backup)));
        }
        Ok(views)
    }
}

fn view_of(named: &NamedDestination, database: &DatabaseName, backup: &Backup) -> RetentionView {
    let expired: BTreeSet<String> = deletable(backup, &named.retention, UnixMillis::now()).into_iter().collect();
    let mut levels: BTreeMap<Level, LevelView> = BTreeMap::new();
    for object in &backup.segments {
        let level = object.name.level;
        let view = levels.entry(level).or_insert(LevelView {
            level: level.as_str(),
            objects: 0,
            size_bytes: 0,
            expired_objects: 0,
            expired_bytes: 0,
        });
        view.objects += 1;
        view.size_bytes += object.size;
        if expired.contains(&object.name.to_string()) {
            view.expired_objects += 1;
            view.expired_bytes += object.size;
        }
    }
    RetentionView {
        database: database.to_string(),
        destination: named.name.clone(),
        deletes: named.retention.deletion == Deletion::Expired,
        levels: levels.into_values().collect(),
        expired: expired.into_iter().collect(),
    }
}

fn show(view: &RetentionView) -> Result<(), CommandError> {
    let RetentionView { database, destination, deletes, levels, .. } = view;
    let note = if *deletes { "" } else { " (`delete: never`: Seawall does not delete it)" };
    print(&format!("{database} at {destination}{note}"))?;
    levels.iter().try_for_each(|level| {
        let LevelView { level, objects, size_bytes, expired_objects, expired_bytes } = level;
        let name = if *level == "snapshot" { "snapshots".to_owned() } else { format!("level {level}") };
        print(&format!(
            "  {name}: {expired_objects} of {objects} objects have expired, {expired_bytes} of {size_bytes} bytes"
        ))
    })
}
