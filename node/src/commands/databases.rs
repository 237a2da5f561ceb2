//! `seawall databases`.

mod remove;

pub(super) use remove::RemovalView;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, Subcommand};
use indicatif::BinaryBytes;
use schemars::JsonSchema;
use seawall_destination::Destination;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::DatabaseStatus;
use seawall_server::restore::{LocationUrl, NewestState, Stored, find_databases, newest_states, show_time};
use serde::Serialize;

use super::cluster_call::{ClusterArgs, DatabaseView, status_of, table};
use super::destination_args::DestinationArgs;
use super::error::CommandError;
use super::restore_sources::{BackupLocation, configured, nothing_at};
use super::{print, print_json};

/// List the databases of a cluster or destination, with their sizes and the times of their newest commits.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct DatabasesArgs {
    #[command(subcommand)]
    operation: Option<Operation>,
    /// Include the cluster and all destinations of this seawall.yml or node.yml, with its credentials.
    #[arg(long, value_name = "FILE", conflicts_with = "cluster")]
    config: Option<PathBuf>,
    /// A destination (file:///backups, s3://bucket/prefix) or a cluster (seawall://HOST:PORT,…) [default: that of
    /// --cluster].
    #[arg(value_name = "URL", conflicts_with = "cluster")]
    urls: Vec<String>,
    /// Print JSON: an array with one object per database.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    destinations: DestinationArgs,
}

#[derive(Subcommand)]
enum Operation {
    /// Remove a database that no agent ships any more, with its copies and its history on every node.
    Remove(remove::RemoveArgs),
}

impl DatabasesArgs {
    pub(super) async fn run(self) -> Result<(), CommandError> {
        if let Some(Operation::Remove(remove)) = self.operation {
            return remove.run().await;
        }
        self.destinations.check(&self.urls)?;
        let (client, mut locations) = (&self.cluster.client, Vec::new());
        for text in &self.urls {
            let url: LocationUrl = text.parse().map_err(|error| CommandError::usage(format!("{error}")))?;
            locations.push(BackupLocation::open(&url, false, client, &self.destinations).await?);
        }
        if let Some(file) = &self.config {
            locations.extend(configured(file, false, client, self.destinations.identities().await?).await?);
        }
        if locations.is_empty() {
            let (nodes, client) = self.cluster.open().await?;
            locations.push(BackupLocation::Cluster { nodes, options: client.options(), allow_stale: false });
        }
        let (mut found, mut failures) = (Vec::new(), Vec::new());
        for location in &locations {
            match list(location).await {
                Ok(databases) if databases.is_empty() && matches!(location, BackupLocation::Destination(_)) => {
                    failures.push(nothing_at(&location.url()));
                }
                Ok(databases) => found.extend(databases),
                Err(error) => failures.push(error),
            }
        }
        if found.is_empty() && !failures.is_empty() {
            return Err(CommandError::failure(failures.join("\n")));
        }
        failures.iter().for_each(|failure| eprintln!("seawall: {failure}"));
        for database in &found {
            if let Some(problem) = &database.problem {
                eprintln!("seawall: {}: cannot read the newest state: {problem}", database.name);
            }
        }
        if self.json {
            return print_json(&found);
        }
        table(&rows(&found)).iter().try_for_each(|line| print(line))
    }
}

/// A database somewhere, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct StoredView {
    name: String,
    lineage: String,
    txid: u64,
    checksum: String,
    /// When the newest transaction was committed; `None` if that could not be read.
    time: Option<String>,
    /// The size of the database then.
    size_bytes: Option<u64>,
    /// The size of its backups; `None` for a cluster.
    stored_bytes: Option<u64>,
    /// Where they are.
    source: String,
    /// Why time and size are unknown.
    problem: Option<String>,
}

async fn list(location: &BackupLocation) -> Result<Vec<StoredView>, String> {
    match location {
        BackupLocation::Cluster { nodes, options, .. } => {
            let status = status_of(nodes, options).await.map_err(|error| error.to_string())?;
            Ok(status.databases.into_iter().map(|database| of_cluster(database, location.url())).collect())
        }
        BackupLocation::Destination(destination) => of_destination(destination).await,
    }
}

fn of_cluster(database: DatabaseStatus, source: String) -> StoredView {
    let size_bytes = database.head.as_ref().map(|head| u64::from(head.page_size) * u64::from(head.page_count));
    let DatabaseView { name, lineage, txid, checksum, time, .. } = database.into();
    StoredView { name, lineage, txid, checksum, time, size_bytes, stored_bytes: None, source, problem: None }
}

async fn of_destination(destination: &Arc<dyn Destination>) -> Result<Vec<StoredView>, String> {
    let mut found = BTreeMap::new();
    find_databases(&**destination, &mut found).await.map_err(|error| error.to_string())?;
    let states = newest_states(destination, &mut found).await;
    let view = |((name, stored), state): ((DatabaseName, Stored), Result<NewestState, String>)| {
        if let Some(fork) = stored.fork() {
            eprintln!("seawall: {name}: {fork}");
        }
        let (state, problem) = match state {
            Ok(state) => (Some(state), None),
            Err(problem) => (None, Some(problem)),
        };
        StoredView {
            name: name.to_string(),
            lineage: stored.newest.lineage.to_string(),
            txid: stored.newest.last.0,
            checksum: stored.newest.checksum_after.to_string(),
            time: state.map(|state| show_time(state.time)),
            size_bytes: state.map(|state| state.size),
            stored_bytes: Some(stored.bytes),
            source: destination.url().to_owned(),
            problem,
        }
    };
    Ok(found.into_iter().zip(states).map(view).collect())
}

fn rows(databases: &[StoredView]) -> Vec<Vec<String>> {
    let heading = ["DATABASE", "NEWEST COMMIT", "SIZE", "STORED", "LINEAGE", "TXID", "AT"];
    let bytes = |bytes: Option<u64>| bytes.map_or_else(|| "-".to_owned(), |bytes| BinaryBytes(bytes).to_string());
    let rows = databases.iter().map(|database| {
        let StoredView { name, lineage, txid, time, size_bytes, stored_bytes, source, .. } = database;
        let time = time.clone().unwrap_or_else(|| "-".to_owned());
        let numbers = [lineage.clone(), txid.to_string(), source.clone()];
        [vec![name.clone(), time, bytes(*size_bytes), bytes(*stored_bytes)], numbers.to_vec()].concat()
    });
    std::iter::once(heading.map(str::to_owned).to_vec()).chain(rows).collect()
}
