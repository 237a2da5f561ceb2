//! `seawall retention`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use futures::{StreamExt, stream};
use schemars::JsonSchema;
use seawall_destination::{self as destination, Deletion, ListedObject, NamedDestination, open_to_read};
use seawall_host::time::UnixMillis;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::Level;
use seawall_server::fanout::{expired, expired_lineages, wanted};
use seawall_server::restore::{DestinationSource, RestoreSource, SearchScope, When, time_of_state};
use serde::Serialize;

use super::destination_args::read_identities;
use super::error::CommandError;
use super::{print, print_json};
use crate::config::{self, load_cluster};

/// How many ends of objects are read at a time.
const READS_AT_ONCE: usize = 16;

/// Show which objects at the destinations of a node.yml have expired and would be deleted. Deletes nothing.
///
/// The leader of the cluster deletes them by itself, a grace period after the cluster has agreed to it. This command
/// applies the same rules to the objects that exist now, by this machine's clock.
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
            for (database, listed) in self.list(&named).await? {
                views.extend(look(&named, &database, &listed).await?);
            }
        }
        if self.json {
            return print_json(&views);
        }
        views.iter().try_for_each(show)
    }

    async fn list(&self, named: &NamedDestination) -> Result<BTreeMap<DatabaseName, Vec<ListedObject>>, CommandError> {
        let prefix = self.database.as_ref().map_or_else(String::new, |database| format!("{database}/@"));
        let listed = named.destination.list(&prefix).await;
        let mut databases: BTreeMap<DatabaseName, Vec<ListedObject>> = BTreeMap::new();
        for object in listed.map_err(|error| CommandError::failure(error.to_string()))? {
            let Some(Ok(database)) = object.name.split_once("/@").map(|(database, _)| database.parse()) else {
                continue;
            };
            databases.entry(database).or_default().push(object);
        }
        Ok(databases)
    }
}

/// `None` if `listed` has no segments.
async fn look(
    named: &NamedDestination,
    database: &DatabaseName,
    listed: &[ListedObject],
) -> Result<Option<RetentionView>, CommandError> {
    let source = DestinationSource::new(Arc::clone(&named.destination), database.clone());
    let listing = source.list(SearchScope::Narrow).await.map_err(|error| CommandError::failure(error.to_string()))?;
    let Some(newest) = listing.newest(When::Newest) else { return Ok(None) };
    let objects = listing.objects;
    let read = stream::iter(wanted(&objects).into_iter().filter(|((lineage, _), _)| *lineage == newest)).map(
        |(state, object)| {
            let source = &source;
            async move { time_of_state(source, object, state.1).await.map(|time| (state, time)) }
        },
    );
    let mut read = read.buffer_unordered(READS_AT_ONCE);
    let mut times = BTreeMap::new();
    while let Some(found) = read.next().await {
        let (state, time) = found.map_err(|error| CommandError::failure(error.to_string()))?;
        times.insert(state, time);
    }
    drop(read);
    let (retention, now) = (&named.retention, UnixMillis::now());
    let mut expired: BTreeSet<usize> = expired((&objects, newest), &times, retention, now).into_iter().collect();
    let earlier = expired_lineages(listed, newest, retention, now);
    expired.extend((0..objects.len()).filter(|index| earlier.contains(&objects[*index].name.lineage)));
    let mut levels: BTreeMap<Level, LevelView> = BTreeMap::new();
    for (index, object) in objects.iter().enumerate() {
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
        if expired.contains(&index) {
            view.expired_objects += 1;
            view.expired_bytes += object.size;
        }
    }
    Ok(Some(RetentionView {
        database: database.to_string(),
        destination: named.name.clone(),
        deletes: named.retention.deletion == Deletion::Expired,
        levels: levels.into_values().collect(),
        expired: expired.into_iter().map(|index| objects[index].name.to_string()).collect(),
    }))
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
