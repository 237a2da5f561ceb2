//! `seawall import`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use schemars::JsonSchema;
use seawall_destination::{Destination, open_to_read, process_environment};
use seawall_history::{Ancestry, Note, State};
use seawall_host::disk;
use seawall_proto::position::Txid;
use seawall_server::restore::{LocationUrl, SourceUrl, read_note, show_time, write_note};
use serde::Serialize;

use super::destination_args::DestinationArgs;
use super::error::CommandError;
use super::progress::TerminalProgress;
use super::{counted, print, print_json};
use crate::import::{Imported, import};

/// Import a replica of Litestream 0.5: its newest state and its history, with the same txids and times.
///
/// The replica is only read. Damaged files are reported, and replaced by others that cover the same transactions if
/// there are any. Run this again to add newer transactions. Exits with 1 if the newest state of the replica cannot be
/// restored; the other states are imported anyway. The imported objects are not encrypted.
#[derive(Args)]
pub(super) struct ImportArgs {
    /// The database file that continues this history, if no cluster follows it yet. An attribute of the file records
    /// that, so that a cluster accepts the file even if it has later commits.
    #[arg(long, value_name = "FILE")]
    continued_by: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// The replica: the `url` of litestream.yml, such as s3://bucket/app or file:///var/backups/app.
    #[arg(value_name = "REPLICA")]
    replica: String,
    /// The URL of a destination, followed by the name of the database, such as s3://bucket/prefix/app.
    #[arg(value_name = "DESTINATION")]
    destination: String,
    #[command(flatten)]
    destinations: DestinationArgs,
}

impl ImportArgs {
    pub(super) async fn run(self) -> Result<(), CommandError> {
        self.destinations.check(&[self.replica.clone(), self.destination.clone()])?;
        let replica = self.replica.parse().map_err(|error| CommandError::usage(format!("{error}")))?;
        let SourceUrl { location, database } =
            self.destination.parse().map_err(|error| CommandError::usage(format!("{error}")))?;
        let (source, destination) = (self.open(&replica).await?, self.open(&location).await?);
        if let Some(file) = &self.continued_by {
            check_unfollowed(file).await?;
        }
        let progress = TerminalProgress::new();
        let imported = import(source, destination, database.clone(), &progress).await;
        progress.end();
        let imported = imported.map_err(|error| CommandError::failure(error.to_string()))?;
        if let Some(file) = &self.continued_by {
            let noted = write_note(file, &note_after(&imported)).await;
            noted.map_err(|error| {
                let file = file.display();
                CommandError::failure(format!(
                    "everything is imported, but cannot record that in an attribute of {file}: {error}"
                ))
            })?;
        }
        if self.json {
            print_json(&ImportedView::new(database.as_str(), &imported))?;
        } else {
            print(&show(database.as_str(), &imported))?;
        }
        let Some(lost) = imported.lost else { return Ok(()) };
        let newest = imported.newest.txid;
        Err(CommandError::failure(format!(
            "{database}: transactions {} to {lost} are lost: no intact file continues from txid {newest}",
            newest.next()
        ))
        .after_result())
    }

    async fn open(&self, location: &LocationUrl) -> Result<Arc<dyn Destination>, CommandError> {
        let LocationUrl::Destination(url) = location else {
            return Err(CommandError::usage(
                "seawall:// is a cluster: use the URL of a replica, and the URL of a destination",
            ));
        };
        let identities = self.destinations.identities().await?;
        let opened = open_to_read(url, &self.destinations.of(url), identities, &process_environment);
        opened.map_err(|error| CommandError::usage(error.to_string()))
    }
}

/// The note of a file that has had the newest imported state, and may have gone on from there.
fn note_after(Imported { generation, newest, .. }: &Imported) -> Note {
    let state = State { ancestry: Ancestry::new([(*generation, newest.txid)]), checksum: Some(newest.checksum) };
    Note { state: Some(state), ..Note::default() }
}

/// Checks that the database exists, and that no cluster follows it.
async fn check_unfollowed(file: &Path) -> Result<(), CommandError> {
    let refused = |cause: &str| CommandError::usage(format!("--continued-by {}: {cause}", file.display()));
    if !disk::exists(file).await.map_err(|error| refused(&error.to_string()))? {
        return Err(refused("the file does not exist"));
    }
    if read_note(file).await.claimed_in.is_some() {
        return Err(refused(
            "a cluster already follows this database: import before its agent starts, or omit this option",
        ));
    }
    Ok(())
}

/// What was imported, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct ImportedView<'a> {
    database: &'a str,
    /// The generation that the replica is in the history.
    generation: String,
    /// The newest state.
    txid: u64,
    checksum: String,
    time: String,
    /// The oldest state.
    oldest: u64,
    since: String,
    states: u64,
    created_objects: u64,
    /// The last transaction of the replica, if it cannot be restored.
    lost: Option<u64>,
}

impl<'a> ImportedView<'a> {
    fn new(database: &'a str, imported: &Imported) -> Self {
        let Imported { generation, newest, time, oldest, since, states, created, lost } = *imported;
        Self {
            database,
            generation: generation.to_string(),
            txid: newest.txid.0,
            checksum: newest.checksum.to_string(),
            time: show_time(time),
            oldest: oldest.0,
            since: show_time(since),
            states,
            created_objects: created,
            lost: lost.map(|Txid(lost)| lost),
        }
    }
}

fn show(database: &str, imported: &Imported) -> String {
    let Imported { generation, newest, time, oldest, since, states, created, .. } = imported;
    let (txid, time, since) = (newest.txid, show_time(*time), show_time(*since));
    let (states, created) = (counted(*states, "state"), counted(*created, "object"));
    format!(
        "{database} generation {generation}: {states}, txid {oldest} of {since} to {txid} of {time}; {created} created"
    )
}
