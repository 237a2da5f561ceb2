//! A restore from beginning to end.

use futures::future::{BoxFuture, Either, select};
use seawall_history::Note;
use seawall_host::time::Instant;
use seawall_host::{disk, process};

use super::assemble::Assembly;
use super::checkpoint::Checkpoint;
use super::error::RestoreError;
use super::estimate::estimate;
use super::file_note::{read_note, write_note};
use super::follow::Notes;
use super::options::RestoreOptions;
use super::outcome::{Outcome, PlannedObject, Progress, Restored};
use super::plan::Plan;
use super::search::Search;
use super::source::{RestoreSource, SourceObject};
use super::target::Target;

/// Restores a database.
///
/// # Errors
/// [`RestoreError`]. An existing output is unchanged then, and no files remain except those that [`RestoreError::Kept`]
/// names.
pub fn restore<'a>(
    source: &'a dyn RestoreSource,
    options: &'a RestoreOptions,
    progress: &'a dyn Progress,
) -> BoxFuture<'a, Result<Outcome, RestoreError>> {
    Box::pin(carry_out(source, options, progress, None))
}

/// Like [`restore`], for a copy that will follow its source: `notes` has its state before the file is in place.
pub(super) fn restore_copy<'a>(
    source: &'a dyn RestoreSource,
    options: &'a RestoreOptions,
    progress: &'a dyn Progress,
    notes: &'a Notes,
) -> BoxFuture<'a, Result<Outcome, RestoreError>> {
    Box::pin(carry_out(source, options, progress, Some(notes)))
}

async fn carry_out(
    source: &dyn RestoreSource,
    options: &RestoreOptions,
    progress: &dyn Progress,
    notes: Option<&Notes>,
) -> Result<Outcome, RestoreError> {
    let started = Instant::now();
    if options.if_db_not_exists && disk::exists(&options.output).await.map_err(RestoreError::Disk)? {
        return Ok(Outcome::DatabaseExists);
    }
    if !options.dry_run {
        Target::check(&options.output, options.force).await?;
    }
    let mut search = Search::new(source, progress, options);
    if !search.begin().await? {
        let empty = || RestoreError::Empty(source.describe().to_owned());
        return if options.if_replica_exists { Ok(Outcome::NothingToRestore) } else { Err(empty()) };
    }
    let plan = search.plan(None).await?;
    if options.dry_run {
        return Ok(show(&search, &plan).await);
    }
    source.announce(plan.target);
    let (target, file) = Target::prepare(&options.output, options.force).await?;
    if options.resume {
        // A restore that fails later deletes the checkpoint.
        Checkpoint::refuse_newer(&target.state()).await.map_err(RestoreError::Disk)?;
    }
    let mut assembly = Assembly::new(&mut search, &target, file);
    let filled = {
        let work = std::pin::pin!(assembly.run(plan));
        let termination = std::pin::pin!(process::termination());
        match select(work, termination).await {
            Either::Left((filled, _)) => filled,
            Either::Right(((), _)) => Err(RestoreError::Interrupted),
        }
    };
    let filled = match filled {
        Err(cause) if cause.is_transient() && assembly.keep().await => {
            let (file, state) = assembly.kept();
            return Err(RestoreError::Kept { cause: Box::new(cause), file, state });
        }
        Err(error) => {
            assembly.forget().await;
            Err(error)
        }
        filled => filled,
    };
    let filled = match (filled, notes) {
        (Ok(restored), Some(notes)) => {
            let noted = notes.begin(target.temporary(), &restored).await;
            noted.map(|()| restored).map_err(RestoreError::Disk)
        }
        (filled, _) => filled,
    };
    // Not interruptible: between removing old sidecars and the rename there is no way back.
    let replaced = read_note(&options.output).await;
    let published = match filled {
        Ok(restored) => target.publish().await.map(|()| restored).map_err(RestoreError::from),
        Err(error) => Err(error),
    };
    match published {
        Ok(restored) => {
            let note = search.note(restored.position);
            let note = Note { key: note.key.or(replaced.key), ..note };
            let _ = write_note(&options.output, &note).await;
            Ok(Outcome::Restored(Restored { note, duration: started.elapsed(), ..restored }))
        }
        Err(error) => {
            target.discard().await;
            Err(error)
        }
    }
}

/// The result of a dry run.
async fn show(search: &Search<'_>, plan: &Plan) -> Outcome {
    let planned = plan
        .steps
        .iter()
        .map(|step| PlannedObject { object: search.listing.objects[step.object].clone(), until: step.until });
    let objects: Vec<PlannedObject> = planned.collect();
    let read: Vec<&SourceObject> = objects.iter().map(|planned| &planned.object).collect();
    let estimate = match estimate(search.source, &read).await {
        Ok(estimate) => Some(estimate),
        Err(error) => {
            search.progress.warn(&format!("{error}; there is no estimate"));
            None
        }
    };
    Outcome::Planned { txid: plan.target, objects, estimate }
}

#[cfg(test)]
#[path = "run_tests.rs"]
pub(super) mod tests;
