//! `seawall databases`.

mod remove;

pub(super) use remove::RemovalView;

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::{Args, Subcommand};
use indicatif::BinaryBytes;
use schemars::JsonSchema;
use seawall_destination::Destination;
use seawall_proto::v1::DatabaseStatus;
use seawall_server::restore::{LocationUrl, NewestState, find_databases, newest_states, show_time};
use serde::Serialize;

use super::cluster_call::{ClusterArgs, DatabaseView, table};
use super::destination_args::DestinationArgs;
use super::error::CommandError;
use super::local::Part;
use super::restore_sources::{configured, nothing_at, open_location, show_place};
use super::{print, print_json};
use crate::cluster_status::status_of;
use crate::location::BackupLocation;

/// List the databases, with their sizes and the times of their newest commits.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct DatabasesArgs {
    #[command(subcommand)]
    operation: Option<Operation>,
    /// A destination (file:///backups, s3://bucket/prefix) or a cluster (seawall://HOST:PORT,…) [default: the Seawall on
    /// this machine].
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
    /// Remove a database that is no longer backed up, with its copies on every machine.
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
            locations.push(open_location(&url, false, client, &self.destinations).await?);
        }
        if self.cluster.local.is_given()
            && let Some(local) = self.cluster.local.find(Part::Node).await?
        {
            locations.extend(configured(&local, false, client, self.destinations.identities().await?).await?);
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
    /// The generation that committed the newest transaction; `None` if there is none, or if that could not be read.
    generation: Option<String>,
    /// The newest transaction; `None` if that could not be read.
    txid: Option<u64>,
    /// The checksum of the database after it; `None` if that could not be read.
    checksum: Option<String>,
    /// When the newest transaction was committed; `None` if that could not be read.
    time: Option<String>,
    /// The size of the database then.
    size_bytes: Option<u64>,
    /// The size of its backups; `None` for a cluster.
    stored_bytes: Option<u64>,
    /// Where they are.
    source: String,
    /// Why some of this could not be read.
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
    let DatabaseView { name, generation, txid, checksum, time, .. } = database.into();
    let (txid, checksum) = (Some(txid), Some(checksum));
    StoredView { name, generation, txid, checksum, time, size_bytes, stored_bytes: None, source, problem: None }
}

/// Leaves out databases that were removed, even if some of their objects are still there.
async fn of_destination(destination: &Arc<dyn Destination>) -> Result<Vec<StoredView>, String> {
    let mut found = BTreeMap::new();
    find_databases(&**destination, &mut found).await.map_err(|error| error.to_string())?;
    let states = newest_states(destination, found.keys().cloned().collect()).await;
    if let Some(Err(error)) = states.first().filter(|_| states.iter().all(Result::is_err)) {
        return Err(error.to_string());
    }
    let views = found.into_iter().zip(states).filter_map(|((name, stored), newest)| {
        let (state, commit) = match newest.transpose()? {
            Ok(NewestState { state, commit, .. }) => (Some(state), commit),
            Err(error) => (None, Err(error.to_string())),
        };
        Some(StoredView {
            name: name.to_string(),
            generation: state.as_ref().map(|state| state.generation().to_string()),
            txid: state.as_ref().map(|state| state.txid().0),
            checksum: state.and_then(|state| state.checksum).map(|checksum| checksum.to_string()),
            time: commit.as_ref().ok().map(|commit| show_time(commit.time)),
            size_bytes: commit.as_ref().ok().map(|commit| commit.size),
            stored_bytes: Some(stored.bytes),
            source: destination.url().to_owned(),
            problem: commit.err(),
        })
    });
    Ok(views.collect())
}

fn rows(databases: &[StoredView]) -> Vec<Vec<String>> {
    let heading = ["DATABASE", "NEWEST COMMIT", "SIZE", "STORED", "TXID", "AT"];
    let bytes = |bytes: Option<u64>| bytes.map(|bytes| BinaryBytes(bytes).to_string());
    let rows = databases.iter().map(|database| {
        let StoredView { name, txid, time, size_bytes, stored_bytes, source, .. } = database;
        let txid = txid.map(|txid| txid.to_string());
        let known = [time.clone(), bytes(*size_bytes), bytes(*stored_bytes), txid];
        let known = known.map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
        [vec![name.clone()], known.to_vec(), vec![show_place(source).to_owned()]].concat()
    });
    std::iter::once(heading.map(str::to_owned).to_vec()).chain(rows).collect()
}
