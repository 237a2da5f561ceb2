//! Checks what a destination already has, before the first upload that builds on it.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use seawall_destination::{Creation, Destination, DestinationError, NamedDestination, Sealed};
use seawall_host::probe::mutant;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{ObjectName, origin_name};
use seawall_proto::position::{Lineage, Position, Txid};
use seawall_proto::v1;
use seawall_proto::v1::command::Command;
use seawall_replica::state::DatabaseView;

use super::copy_status::last_shared_state;
use super::handovers::RecordedCopy;
use super::name_key::agree_on_key;
use super::upload::{UploadError, unpaced};
use super::{CommittedLog, page_hashes};
use crate::restore::plan::{Goal, plan};
use crate::restore::{
    DestinationSource, NoSummary, SourceObject, list_names, list_segments, origin_of, show_beginner, summary,
};

/// How many objects to read in search of a state that the cluster does not know.
const READ_AT_MOST: usize = 10;

/// What a destination has of a database before this leader uploads anything.
#[derive(Default)]
pub(super) struct Introduction {
    /// The objects there do not lead to what the cluster has uploaded: somebody deleted some, or this is an old copy of
    /// the place.
    pub(super) is_useless: bool,
    /// Whether other lineages are there.
    pub(super) has_earlier: bool,
    /// The size of the database, in bytes, when its page hashes were last uploaded; 0 if they never were.
    pub(super) hashed_bytes: u64,
    /// The copy of the database that the cluster follows, as far as the destination knows.
    pub(super) copy: RecordedCopy,
}

/// Records at a destination where the database's lineage comes from, before this leader uploads its first object.
///
/// The destination may have lineages of other clusters, which keep their names. But if it has transactions of this
/// lineage that the cluster does not know, the cluster has lost its newest state. The cluster then continues after
/// those transactions, and uploads the next changes as one object.
///
/// `record` is the number of the record that the cluster holds there.
///
/// # Errors
/// [`UploadError::RolledBack`] if the cluster has lost its newest state, or the destination's.
pub(super) async fn record_origin(
    log: &Arc<dyn CommittedLog>,
    named: &NamedDestination,
    database: &DatabaseName,
    record: u64,
) -> Result<Introduction, UploadError> {
    let Some(view) = log.database(database) else { return Ok(Introduction::default()) };
    let lineage = Lineage(view.head.lineage);
    let destination = &*named.destination;
    if destination.encryption().is_some() {
        agree_on_key(&**log, database, None).await.map_err(|error| UploadError::Log(std::io::Error::other(error)))?;
    }
    let names = list_names(destination, database).await?;
    let hashed_bytes = page_hashes::last_uploaded(&names, lineage);
    let copy = RecordedCopy::of(&names, &view);
    let listed = names.iter().filter_map(|(name, size)| Some((name.parse().ok()?, *size)));
    let listed: Vec<(ObjectName, u64)> = listed.collect();
    let known = view.destinations.get(&named.name).filter(|known| known.lineage == lineage.0);
    let is_useless =
        known.is_some_and(|known| known.watermark > 0 && !reaches(&listed, lineage, Txid(known.watermark)));
    let (own, others): (Vec<_>, Vec<_>) = listed.into_iter().partition(|(name, _)| name.lineage == lineage);
    let is_new = own.is_empty();
    // The next object for a detached destination spans whatever it has before the head.
    let is_spanned = known.is_some_and(|it| it.detached) && own.iter().all(|(name, _)| name.last.0 < view.head.txid);
    if !is_spanned && let Some(newest) = lost(log, named, &view, (database, own)).await? {
        let (url, name, object) = (destination.url().to_owned(), database.clone(), newest.to_string());
        let taken = |cause| UploadError::Taken { destination: url, database: name, newest: object, cause };
        log.continue_after(database, newest.last).await.map_err(taken)?;
        let detached = v1::DestinationProgress {
            database: database.to_string(),
            destination: named.name.clone(),
            lineage: lineage.0,
            watermark: known.map_or(0, |known| known.watermark),
            detached: true,
            ..v1::DestinationProgress::default()
        };
        let progress = v1::ProgressCommand { destinations: vec![detached], ..v1::ProgressCommand::default() };
        let decreed = log.propose(v1::Command { command: Some(Command::Progress(progress)) }).await;
        decreed.map_err(|error| UploadError::Log(std::io::Error::other(error)))?;
        return Err(UploadError::RolledBack {
            destination: destination.url().to_owned(),
            database: database.clone(),
            newest: newest.to_string(),
        });
    }
    let others: Vec<ObjectName> = others.into_iter().map(|(name, _)| name).collect();
    let mut origin = v1::Origin { record, ..origin_among(&**log, destination, database, &view, &others) };
    // If an earlier leader has stored it, it stays as it is.
    if !names.iter().any(|(name, _)| *name == origin_name(lineage)) {
        origin = with_true_parent(&**log, named, database, &view, origin).await?;
    }
    if is_new && origin.parent.is_none() {
        warn_of_namesake(destination, database, &others, &view.origin).await;
    }
    store_origin(destination, database, lineage, &origin).await?;
    Ok(Introduction { is_useless, has_earlier: !others.is_empty(), hashed_bytes, copy })
}

/// The origin of the database's lineage, for a `destination` that has these objects of `others`.
pub(crate) fn origin_among(
    log: &dyn CommittedLog,
    destination: &dyn Destination,
    database: &DatabaseName,
    view: &DatabaseView,
    others: &[ObjectName],
) -> v1::Origin {
    let lineage = Lineage(view.head.lineage);
    let begins_with = begins_with(log, database, lineage);
    let parent = parent(view.origin.parent, begins_with, others).filter(|_| !mutant("parent-not-named"));
    let found = found(parent, others);
    let cluster_uuid = log.cluster_uuid();
    let origin = v1::Origin { parent, found, cluster_uuid, provenance: None, ..view.origin.clone() };
    let Some(encryption) = destination.encryption() else { return origin };
    v1::Origin {
        first_checksum: begins_with.filter(|_| parent.is_none()).unwrap_or_default().0,
        key: log.name_key(database, lineage).map(Into::into),
        recipients: encryption.recipients(),
        ..origin
    }
}

/// The checksum after the first transaction of `lineage`, if the log has that.
fn begins_with(log: &dyn CommittedLog, database: &DatabaseName, lineage: Lineage) -> Option<Checksum> {
    let first = log.segments(database, lineage, Txid::NONE, 1).pop()?;
    (first.first == Txid(1)).then_some(first.checksum_after)
}

/// Corrects an `origin` if the file that the lineage began with lacks commits that this destination has.
///
/// The destination may have been away during the claim. It is too late for a refusal, so a restore has to ask which
/// lineage is meant, unless an operator chose the file.
///
/// # Errors
/// The destination's.
pub(crate) async fn with_true_parent(
    log: &dyn CommittedLog,
    named: &NamedDestination,
    database: &DatabaseName,
    view: &DatabaseView,
    origin: v1::Origin,
) -> Result<v1::Origin, DestinationError> {
    let is_of_parent = |file: &v1::Provenance| origin.found.is_some_and(|found| found.lineage == file.lineage);
    let file =
        view.origin.provenance.clone().filter(|file| is_of_parent(file) && !mutant("late-destination-not-asked"));
    let Some(mut file) = file else { return Ok(origin) };
    // If its content is not known, a checksum that no state has leaves the decision to its note.
    let first = begins_with(log, database, Lineage(view.head.lineage));
    file.checksum = file.checksum.or(first.map(|first| first.0)).or(Some(u64::MAX));
    let Some(shared) = last_shared_state(named, database, &file).await? else { return Ok(origin) };
    let origin = v1::Origin { parent: Some(shared), noted_txid: shared.txid, ..origin };
    if file.is_chosen {
        return Ok(origin);
    }
    tracing::warn!(
        "{} has commits of {database} that {} lacked when this cluster began to follow it. `seawall history` shows \
         both lineages, and a restore from there asks for --lineage",
        named.destination.url(),
        origin.agent_label
    );
    Ok(v1::Origin { found: Some(v1::State { checksum: 0, ..shared }), ..origin })
}

/// How far the `parent` has come among `others`, or the newest of them if it is not there.
fn found(parent: Option<v1::State>, others: &[ObjectName]) -> Option<v1::State> {
    let is_parent = |name: &ObjectName| parent.is_some_and(|parent| parent.lineage == name.lineage.0);
    let newest = others.iter().max_by_key(|name| (is_parent(name), name.lineage, name.last))?;
    Some(v1::State { lineage: newest.lineage.0, txid: newest.last.0, ..v1::State::default() })
}

/// Stores the origin of `lineage`, unless an earlier leader has.
///
/// # Errors
/// The destination's.
pub(crate) async fn store_origin(
    destination: &dyn Destination,
    database: &DatabaseName,
    lineage: Lineage,
    origin: &v1::Origin,
) -> Result<Creation, DestinationError> {
    destination.create(&format!("{database}/{}", origin_name(lineage)), vec![Bytes::from(origin.encode_to_vec())]).await
}

/// Warns if the newest of `others` there is the history of another file than the one that `began` now. Two databases may
/// have the same name by mistake.
async fn warn_of_namesake(
    destination: &dyn Destination,
    database: &DatabaseName,
    others: &[ObjectName],
    began: &v1::Origin,
) {
    let Some(newest) = others.iter().map(|name| name.lineage).max() else { return };
    let other = origin_of(destination, database, newest).await;
    if other.as_ref().is_some_and(|other| other.agent_label == began.agent_label) {
        return;
    }
    let whose = other.as_ref().map_or_else(|| "another machine".to_owned(), show_beginner);
    tracing::warn!(
        "{} already has backups of {database}, from {whose}, and nothing shows that {} is the same database. If it is \
         not, give it another name or URL: a restore cannot tell which one you mean",
        destination.url(),
        began.agent_label
    );
}

/// The state of another lineage that this one continues: the one `noted` in the database's file, perhaps without its
/// txid, or else the newest one at the destination that equals the state that this lineage began with.
fn parent(noted: Option<v1::State>, begins_with: Option<Checksum>, others: &[ObjectName]) -> Option<v1::State> {
    let state = |name: &ObjectName| v1::State {
        lineage: name.lineage.0,
        txid: name.last.0,
        checksum: name.checksum_after.0,
        fenced: false,
    };
    let newest = |is_meant: &dyn Fn(&&ObjectName) -> bool| {
        others.iter().filter(is_meant).max_by_key(|name| (name.lineage, name.last)).map(state)
    };
    match noted {
        Some(noted) if noted.txid == 0 => newest(&|name| name.lineage.0 == noted.lineage).or(Some(noted)),
        Some(noted) => Some(noted),
        None => newest(&|name| Some(name.checksum_after) == begins_with),
    }
}

/// The newest of the cluster's `own` objects there, given with their sizes, if it leads to a state that the cluster
/// does not know.
async fn lost(
    log: &Arc<dyn CommittedLog>,
    named: &NamedDestination,
    view: &DatabaseView,
    (database, mut own): (&DatabaseName, Vec<(ObjectName, u64)>),
) -> Result<Option<ObjectName>, UploadError> {
    own.sort_by_key(|(name, _)| std::cmp::Reverse(name.last));
    let source = DestinationSource::new(Arc::clone(&named.destination), database.clone());
    for (name, size) in own.into_iter().take(READ_AT_MOST) {
        if is_committed(log, database, view, name) {
            return Ok(None);
        }
        if let Some(encryption) = named.destination.encryption() {
            match encryption.verify(&format!("{database}/{name}"), &unpaced).await {
                Ok(Sealed::Whole) => return Ok(Some(name)),
                Ok(Sealed::Damaged(_)) => continue,
                Ok(Sealed::Plain) => {}
                // Listed, but not found under this name: the cluster lost the key of its names along with its newest
                // state.
                Err(DestinationError::NotFound { .. }) => return Ok(Some(name)),
                Err(error) => return Err(error.into()),
            }
        }
        let object = SourceObject::listed(&Arc::from(named.destination.url()), name, size);
        match summary(&source, &object).await {
            Ok(_) => return Ok(Some(name)),
            // Not a segment, or an interrupted upload.
            Err(NoSummary::Damaged(_)) => {}
            Err(NoSummary::Source(error)) => return Err(UploadError::Log(std::io::Error::other(error))),
        }
    }
    Ok(None)
}

/// Whether the cluster committed the state that its own object `newest` leads to.
fn is_committed(log: &Arc<dyn CommittedLog>, database: &DatabaseName, view: &DatabaseView, newest: ObjectName) -> bool {
    let before = Txid(newest.last.0.saturating_sub(1));
    let known = log.segments(database, newest.lineage, before, 1);
    // Every object ends where a segment ends. If the first known segment begins later, it proves nothing: the cluster
    // has forgotten those before it.
    let differs = known.first().is_some_and(|known| {
        known.first <= newest.last && (known.last, known.checksum_after) != (newest.last, newest.checksum_after)
    });
    !differs && newest.last.0 <= view.head.txid
}

/// Whether the database's objects there lead to `state`, so that another one can continue it.
///
/// # Errors
/// The destination's.
pub(super) async fn leads_to(
    destination: &dyn Destination,
    database: &DatabaseName,
    state: Position,
) -> Result<bool, UploadError> {
    Ok(reaches(&list_segments(destination, database).await?, state.lineage, state.txid))
}

/// Whether the objects with these names and sizes lead to `txid` of `lineage`.
fn reaches(listed: &[(ObjectName, u64)], lineage: Lineage, txid: Txid) -> bool {
    let here = Arc::from("");
    let objects: Vec<_> = listed.iter().map(|(name, size)| SourceObject::listed(&here, *name, *size)).collect();
    plan(&objects, |_| true, lineage, None, Goal::Exactly(txid)).is_ok()
}

#[cfg(test)]
mod tests {
    use seawall_proto::object_name::Level;

    use super::*;

    #[test]
    fn records_how_far_the_parent_has_come_or_else_the_newest_lineage() {
        let name = |(lineage, txid)| {
            let (lineage, txid, checksum_after) = (Lineage(lineage), Txid(txid), Checksum(0));
            ObjectName { lineage, level: Level::Log, first: txid, last: txid, checksum_after, base: None }
        };
        let state = |lineage, txid| Some(v1::State { lineage, txid, ..v1::State::default() });
        let others = [(1, 7), (1, 4), (3, 2)].map(name);
        assert_eq!(found(state(1, 5), &others), state(1, 7));
        assert_eq!(found(state(4, 0), &others), state(3, 2));
        assert_eq!(found(state(1, 5), &[]), None, "somebody may copy the parent here later");
    }
}
