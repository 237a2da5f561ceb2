//! A restore from beginning to end.

use std::io;
use std::path::Path;

use futures::future::{BoxFuture, Either, select};
use prost::Message;
use seawall_host::time::Instant;
use seawall_host::{disk, local, process, task};
use seawall_proto::position::Position;
use seawall_proto::{FILE_NOTE, v1};

use super::assemble::Assembly;
use super::error::RestoreError;
use super::estimate::estimate;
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

/// The number under which a cluster knows the file at `output`; 0 if none does.
pub async fn known_as(output: &Path) -> u64 {
    let output = output.to_owned();
    let note = task::blocking(move || local::attribute(&output, FILE_NOTE)).await.ok().flatten();
    note.and_then(|note| v1::FileNote::decode(&*note).ok()).map_or(0, |note| note.copy)
}

/// Notes in a restored file, as an attribute, which state it has, so that a cluster can continue from there, and its
/// number `copy` if it replaced a file with one. Without attributes, the cluster compares the content.
///
/// # Errors
/// The file system has no attributes, or the file must not be changed.
pub async fn note(output: &Path, copy: u64, state: Position) -> io::Result<()> {
    write_note(output, copy, state, false).await
}

async fn write_note(output: &Path, copy: u64, state: Position, fenced: bool) -> io::Result<()> {
    let Position { lineage, txid, checksum } = state;
    let state = Some(v1::State { lineage: lineage.0, txid: txid.0, checksum: checksum.0, fenced });
    let note = v1::FileNote { copy, state, stopped_at: 0 }.encode_to_vec();
    let output = output.to_owned();
    task::blocking(move || local::set_attribute(&output, FILE_NOTE, &note)).await.map_err(io::Error::other)?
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
    let mut assembly = Assembly::new(&mut search, &target, file, &plan);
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
    let replaced = known_as(&options.output).await;
    let published = match filled {
        Ok(restored) => target.publish().await.map(|()| restored).map_err(RestoreError::from),
        Err(error) => Err(error),
    };
    match published {
        Ok(restored) => {
            let _ =
                write_note(&options.output, replaced, restored.position, search.is_settled(restored.position)).await;
            Ok(Outcome::Restored(Restored { duration: started.elapsed(), ..restored }))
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
    Outcome::Planned { lineage: plan.lineage, txid: plan.target, objects, estimate }
}

#[cfg(test)]
#[path = "run_tests.rs"]
mod tests;
