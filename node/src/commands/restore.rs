//! `seawall restore`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use seawall_history::GenerationId;
use seawall_host::process;
use seawall_proto::position::Txid;
use seawall_server::restore::{
    DEFAULT_CHECKPOINT_INTERVAL, DEFAULT_PARALLELISM, IntegrityCheck, RestoreError, RestoreOptions, When, follow,
    restore,
};

use super::error::CommandError;
use super::progress::TerminalProgress;
use super::restore_all::restore_all;
use super::restore_outcome::{OutcomeView, show};
use super::source_args::SourceArgs;
use super::{print, print_json};
use crate::config::Time;

/// Restore a database, or all of them: the newest state, or an earlier one.
///
/// The file only appears once it is complete, and its checksum proves that it equals the source at exactly one txid.
#[derive(Args)]
pub(super) struct RestoreArgs {
    /// The file to restore to; with --all, the directory.
    #[arg(short, long, value_name = "PATH", required_unless_present = "dry_run")]
    output: Option<PathBuf>,
    /// Restore every database. SOURCE is a cluster or destination without the name of a database, and `tenants/acme` is
    /// restored to tenants/acme.db in the output directory. Failures are listed at the end; the same command with
    /// --if-db-not-exists retries them.
    #[arg(long, conflicts_with_all = ["txid", "generation", "database"])]
    all: bool,
    /// Keep the file up to date until stopped, for programs that only read it. A cluster announces each commit;
    /// destinations are checked every --interval. After an interruption, the same command continues with the file.
    #[arg(long, requires = "output", conflicts_with_all = [
        "all", "txid", "timestamp", "integrity_check", "if_db_not_exists", "if_replica_exists", "no_resume", "dry_run", "json",
    ])]
    follow: bool,
    /// With --follow: how often destinations are checked, from 100ms to 1h.
    #[arg(long, value_name = "TIME", value_parser = interval, default_value = "1s", requires = "follow")]
    interval: Duration,
    /// Restore the state after exactly this transaction.
    #[arg(long, value_name = "N", conflicts_with = "timestamp")]
    txid: Option<u64>,
    /// Restore the state at this time, such as 2026-11-22T12:00:00Z.
    #[arg(long, value_name = "RFC3339")]
    timestamp: Option<Time>,
    /// Restore the last state of this generation, even if another one took over without it. With --txid or --timestamp,
    /// an earlier state on the way there. `seawall history` lists the generations.
    #[arg(long, value_name = "GENERATION")]
    generation: Option<GenerationId>,
    /// Also run SQLite's integrity check on the result: none, quick or full.
    #[arg(long, value_name = "none|quick|full", default_value = "none")]
    integrity_check: IntegrityCheck,
    /// Succeed without doing anything if the output exists.
    #[arg(long, requires = "output")]
    if_db_not_exists: bool,
    /// Succeed without doing anything if the source has no backup of this database.
    #[arg(long)]
    if_replica_exists: bool,
    /// Replace an existing database and its -wal, -shm and -journal; refused while a process has it open.
    #[arg(long)]
    force: bool,
    /// How many parts of 4 MiB to read at a time. At most that many are held in memory.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_PARALLELISM as u16, value_parser = clap::value_parser!(u16).range(1..=256))]
    parallelism: u16,
    /// Start from scratch instead of continuing an interrupted restore, and leave nothing behind if interrupted.
    #[arg(long)]
    no_resume: bool,
    /// Restore nothing, but print which objects would be read, and estimate how long that would take from the first
    /// part of the first one.
    #[arg(long)]
    dry_run: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    source: SourceArgs,
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    let bounds = Duration::from_millis(100)..=Duration::from_secs(3600);
    if bounds.contains(&interval) { Ok(interval) } else { Err("must be from 100ms to 1h".to_owned()) }
}

impl RestoreArgs {
    /// Whether this is a service that runs until it is stopped.
    pub(super) fn follows(&self) -> bool {
        self.follow
    }

    pub(super) async fn run(self) -> Result<(), CommandError> {
        // There is nothing to reload, but SIGHUP ends a program that does not listen.
        let _hang_ups = self.follow.then(process::hang_ups);
        let when = match (self.txid, self.timestamp) {
            (Some(0), _) => return Err(CommandError::usage("--txid: must be at least 1")),
            (Some(txid), _) => When::Txid(Txid(txid)),
            (None, Some(Time(time))) => When::Time(time),
            (None, None) => When::Newest,
        };
        // A dry run writes no file.
        let output = self.output.unwrap_or_default();
        let options = RestoreOptions {
            output: output.clone(),
            when,
            generation: self.generation,
            force: self.force,
            integrity_check: self.integrity_check,
            if_db_not_exists: self.if_db_not_exists,
            if_replica_exists: self.if_replica_exists,
            dry_run: self.dry_run,
            resume: !self.no_resume,
            checkpoint_interval: DEFAULT_CHECKPOINT_INTERVAL,
            parallelism: self.parallelism.into(),
        };
        if self.all {
            let locations = self.source.open_locations().await?;
            return restore_all(&locations, &options, self.json).await;
        }
        let (database, source) = self.source.open().await?;
        let progress = TerminalProgress::new();
        let outcome = if self.follow {
            follow(source.as_ref(), &options, self.interval, &progress).await.map(|()| None)
        } else {
            restore(source.as_ref(), &options, &progress).await.map(Some)
        };
        progress.end();
        let outcome = match outcome {
            Ok(Some(outcome)) => outcome,
            Ok(None) => return Ok(()),
            Err(RestoreError::Empty(location)) => {
                let advice = self.source.advice().await;
                return Err(CommandError::failure(format!(
                    "{location} has nothing to restore (use --if-replica-exists if that is fine); {advice}"
                )));
            }
            Err(error) => return Err(CommandError::failure(error.to_string())),
        };
        if self.json {
            return print_json(&OutcomeView::new(database.as_str(), &outcome));
        }
        show(database.as_str(), &output, &outcome).iter().try_for_each(|line| print(line))
    }
}
