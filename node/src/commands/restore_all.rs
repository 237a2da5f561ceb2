//! `seawall restore --all`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{Either, join_all, select};
use futures::{StreamExt, stream};
use seawall_host::{process, task, time};
use seawall_proto::database_name::DatabaseName;
use seawall_server::restore::{Outcome, Progress, RestoreOptions, create_directories_above, restore};

use super::cluster_call::backups_of;
use super::error::CommandError;
use super::print_json;
use super::progress::{PartOfProgress, TerminalProgress};
use super::restore_outcome::{OutcomeView, show};
use super::restore_sources::nothing_at;
use crate::location::{BackupLocation, Unanswered, source_of};

/// How many databases are restored at a time; each may need some hundred MiB of memory.
const AT_ONCE: usize = 3;
/// How long interrupted restores may take to record their progress.
const NOTE_TIMEOUT: Duration = Duration::from_secs(10);

/// What became of each database.
type Outcomes<'a> = BTreeMap<&'a DatabaseName, Result<Outcome, String>>;

/// Restores every database of `locations` below the directory `options.output`.
pub(super) async fn restore_all(
    locations: &[BackupLocation],
    options: &RestoreOptions,
    json: bool,
) -> Result<(), CommandError> {
    let progress = TerminalProgress::new();
    let known = find(locations, &progress).await?;
    let databases = &known | &only_behind(locations, &progress).await;
    if databases.is_empty() && !options.if_replica_exists {
        let locations: Vec<String> = locations.iter().map(BackupLocation::url).collect();
        return Err(CommandError::failure(nothing_at(&locations.join(" and "))));
    }
    let mut files = files(&options.output, &databases);
    // The others may have to wait for a destination.
    files.sort_by_key(|(database, _)| !known.contains(*database));
    let outcomes = carry_out(locations, &files, &known, options, &progress, json).await;
    progress.end();
    let outcomes = outcomes?;
    if json {
        let views = outcomes.iter().map(|(database, outcome)| match outcome {
            Ok(outcome) => OutcomeView::new(database.as_str(), outcome),
            Err(error) => OutcomeView::failed(database.as_str(), error),
        });
        print_json(&views.collect::<Vec<_>>())?;
    }
    let failures = outcomes.iter().filter_map(|(database, outcome)| Some((database, outcome.as_ref().err()?)));
    let failures: Vec<String> = failures.map(|(database, error)| format!("{database}: {error}")).collect();
    if failures.is_empty() {
        return Ok(());
    }
    Err(CommandError::failure(format!(
        "{} of {} databases were not restored. Once the causes are gone, --if-db-not-exists retries only these:\n{}",
        failures.len(),
        databases.len(),
        failures.join("\n")
    ))
    .after_result())
}

/// The databases that any of the places has. Places that do not answer are left out if others do. One whose key is
/// missing is only left out if a cluster answers.
async fn find(
    locations: &[BackupLocation],
    progress: &TerminalProgress,
) -> Result<BTreeSet<DatabaseName>, CommandError> {
    let (mut databases, mut failures) = (BTreeSet::new(), Vec::new());
    let answers = join_all(locations.iter().map(BackupLocation::restorable)).await;
    let mut answering = locations.iter().zip(&answers).filter(|(_, answer)| answer.is_ok());
    let has_cluster = answering.any(|(location, _)| matches!(location, BackupLocation::Cluster { .. }));
    for answer in answers {
        match answer {
            Ok(found) => databases.extend(found),
            Err(Unanswered::Locked(cause)) if !has_cluster => return Err(CommandError::failure(cause)),
            Err(error) => failures.push(error.to_string()),
        }
    }
    if failures.len() == locations.len() {
        return Err(CommandError::failure(failures.join("\n")));
    }
    failures.iter().for_each(|failure| progress.warn(&format!("{failure}; continuing without it")));
    Ok(databases)
}

/// If the only place is a cluster: the databases that only its destinations have. After a loss, a cluster knows a
/// database only once its agent is back.
async fn only_behind(locations: &[BackupLocation], progress: &TerminalProgress) -> BTreeSet<DatabaseName> {
    let [BackupLocation::Cluster { nodes, options, .. }] = locations else { return BTreeSet::new() };
    let (databases, failures) = backups_of(nodes, options).await;
    for failure in failures {
        progress.warn(&format!("{failure}; databases that no node knows may be left out"));
    }
    databases.into_iter().collect()
}

/// Where each database goes, or why it cannot.
fn files<'a>(
    directory: &Path,
    databases: &'a BTreeSet<DatabaseName>,
) -> Vec<(&'a DatabaseName, Result<PathBuf, String>)> {
    let file_of = |database: &DatabaseName| {
        let name = database.as_str();
        PathBuf::from(if name.ends_with(".db") { name.to_owned() } else { format!("{name}.db") })
    };
    let (mut wanted, mut directories) = (BTreeMap::<PathBuf, usize>::new(), BTreeSet::new());
    for file in databases.iter().map(file_of) {
        directories.extend(file.ancestors().skip(1).map(Path::to_owned));
        *wanted.entry(file).or_default() += 1;
    }
    let target = |database: &'a DatabaseName| {
        let file = file_of(database);
        let path = directory.join(&file);
        if wanted.get(&file).is_some_and(|count| *count > 1) || directories.contains(&file) {
            let path = path.display();
            return (
                database,
                Err(format!(
                    "another database would be restored to {path} as well: restore this one separately, to another path"
                )),
            );
        }
        (database, Ok(path))
    };
    databases.iter().map(target).collect()
}

/// Restores some at a time, until all are done or the program is stopped. Those that are `known` must have a history.
async fn carry_out<'a>(
    locations: &[BackupLocation],
    files: &[(&'a DatabaseName, Result<PathBuf, String>)],
    known: &BTreeSet<DatabaseName>,
    options: &RestoreOptions,
    progress: &TerminalProgress,
    quiet: bool,
) -> Result<Outcomes<'a>, CommandError> {
    let stopped = AtomicBool::new(false);
    let restores = files.iter().map(|(database, file)| {
        let stopped = &stopped;
        // A node also names a removed database whose objects are still at a destination.
        let if_replica_exists = options.if_replica_exists || !known.contains(*database);
        let options = RestoreOptions { if_replica_exists, ..options.clone() };
        async move {
            let outcome = match file {
                _ if stopped.load(Ordering::Relaxed) => Err("interrupted before it started".to_owned()),
                Ok(file) => restore_one(locations, database, file, &options, progress).await,
                Err(problem) => Err(problem.clone()),
            };
            (*database, file, outcome)
        }
    });
    let mut restores = Box::pin(stream::iter(restores).buffer_unordered(AT_ONCE));
    let mut termination = Box::pin(process::termination());
    let interrupted = || Err("interrupted".to_owned());
    let mut outcomes: Outcomes = files.iter().map(|(database, _)| (*database, interrupted())).collect();
    loop {
        let next = if stopped.load(Ordering::Relaxed) {
            // Each of them is interrupted as well, and reports what it leaves behind.
            time::timeout(NOTE_TIMEOUT, restores.next()).await.unwrap_or(None)
        } else {
            match select(pin!(restores.next()), &mut termination).await {
                Either::Left((next, _)) => next,
                Either::Right(_) => {
                    stopped.store(true, Ordering::Relaxed);
                    continue;
                }
            }
        };
        let Some((database, file, outcome)) = next else { return Ok(outcomes) };
        if let (Ok(file), Ok(outcome), false) = (file, &outcome, quiet) {
            show(database.as_str(), file, outcome).iter().try_for_each(|line| progress.print(line))?;
        }
        outcomes.insert(database, outcome);
    }
}

async fn restore_one(
    locations: &[BackupLocation],
    database: &DatabaseName,
    file: &Path,
    options: &RestoreOptions,
    progress: &TerminalProgress,
) -> Result<Outcome, String> {
    if !options.dry_run {
        refuse_links(&options.output, file.parent().unwrap_or(file)).await?;
        create_directories_above(file).await.map_err(|error| error.to_string())?;
    }
    let options = RestoreOptions { output: file.to_owned(), ..options.clone() };
    let part = PartOfProgress::new(progress, database.as_str());
    restore(source_of(locations, database).as_ref(), &options, &part).await.map_err(|error| error.to_string())
}

/// Refuses a directory below `root` that is elsewhere, because of a symbolic link.
async fn refuse_links(root: &Path, directory: &Path) -> Result<(), String> {
    let below: Vec<PathBuf> = directory.ancestors().take_while(|it| *it != root).map(Path::to_owned).collect();
    let link = task::blocking(move || below.into_iter().find(|directory| directory.is_symlink())).await;
    match link.map_err(|error| error.to_string())? {
        Some(link) => Err(format!("{} is a symbolic link: remove it", link.display())),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_database_has_a_file_of_its_own() {
        let names = ["app", "x.db", "tenants/acme", "tenants", "y", "y.db", "z", "z.db/deep"];
        let databases: BTreeSet<DatabaseName> = names.iter().map(|name| name.parse().unwrap()).collect();
        let files: BTreeMap<&str, Option<PathBuf>> =
            files(Path::new("out"), &databases).into_iter().map(|(name, file)| (name.as_str(), file.ok())).collect();
        for (name, file) in [
            ("app", Some("out/app.db")),
            ("x.db", Some("out/x.db")),
            ("tenants/acme", Some("out/tenants/acme.db")),
            ("tenants", Some("out/tenants.db")),
            ("y", None),
            ("y.db", None),
            ("z", None),
            ("z.db/deep", Some("out/z.db/deep.db")),
        ] {
            assert_eq!(files[name], file.map(PathBuf::from), "{name}");
        }
    }
}
