//! What destinations know of states that are newer than a file.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use seawall_destination::NamedDestination;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Lineage;
use seawall_proto::v1::claim_response::OtherCopy;
use seawall_proto::v1::{Head, State};

use super::copy_status::shown_label;
use crate::restore::{
    DestinationSource, Listing, RestoreSource, SearchScope, SourceObject, When, last_object, list_segments,
    time_of_state,
};

/// How long it may take to find the details of a refusal.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether any of `destinations` shows by `deadline` that the database has changed since `state`.
pub async fn has_gone_on(
    destinations: &[NamedDestination],
    database: &DatabaseName,
    state: State,
    deadline: Instant,
) -> bool {
    let ask = |named| time::timeout_at(deadline, has_gone_on_at(named, database, state));
    join_all(destinations.iter().map(ask)).await.into_iter().any(|answer| matches!(answer, Ok(Some(true))))
}

async fn has_gone_on_at(named: &NamedDestination, database: &DatabaseName, state: State) -> Option<bool> {
    let lineage = Lineage(state.lineage);
    let Some(source) = readable(named, database) else {
        let segments = list_segments(&*named.destination, database).await.ok()?;
        return Some(segments.iter().any(|(name, _)| name.lineage == lineage && name.last.0 > state.txid));
    };
    let listing = source.list(SearchScope::Narrow).await.ok()?;
    let newest = last_object(&listing, listing.newest(When::Newest)?)?.name;
    let is_later = if newest.lineage == lineage {
        newest.last.0 > state.txid
    } else {
        listing.line_of(newest.lineage).contains(&lineage)
    };
    Some(is_later && newest.checksum_after.0 != state.checksum)
}

/// What `destinations` say about the newest state, and about a superseded file with the number `copy` and this
/// `checksum`. `label` is that of the newer copy's agent, or empty. This takes two seconds at most.
pub async fn newer_copy(
    destinations: &[NamedDestination],
    database: &DatabaseName,
    (copy, checksum): (u64, Option<u64>),
    label: String,
) -> OtherCopy {
    let ask = |named| time::timeout(DETAILS_TIMEOUT, details_at(named, database, copy, checksum));
    let answers = join_all(destinations.iter().map(ask)).await.into_iter().filter_map(|answer| answer.ok().flatten());
    let rank = |other: &OtherCopy| other.head.as_ref().map(|head| (head.lineage, head.txid, head.commit_time_ms));
    let newest = answers.max_by_key(rank).unwrap_or_default();
    if label.is_empty() { newest } else { OtherCopy { agent_label: label, ..newest } }
}

async fn details_at(
    named: &NamedDestination,
    database: &DatabaseName,
    copy: u64,
    checksum: Option<u64>,
) -> Option<OtherCopy> {
    let Some(source) = readable(named, database) else {
        let segments = list_segments(&*named.destination, database).await.ok()?;
        let (lineage, txid) = segments.iter().map(|(name, _)| (name.lineage.0, name.last.0)).max()?;
        return Some(OtherCopy { head: Some(Head { lineage, txid, ..Head::default() }), ..OtherCopy::default() });
    };
    let listing = source.list(SearchScope::Narrow).await.ok()?;
    let lineage = listing.newest(When::Newest)?;
    let head = Some(head_of(&source, last_object(&listing, lineage)?).await?);
    let found = match checksum.and_then(|checksum| last_with(&listing, lineage, checksum)) {
        Some(object) => head_of(&source, object).await,
        None => None,
    };
    // With another number, the lineage has moved since it began.
    let origin = listing.origins.get(&lineage).filter(|origin| origin.copy == copy);
    let agent_label = origin.map(|origin| shown_label(&origin.agent_label)).unwrap_or_default();
    Some(OtherCopy { agent_label, head, found })
}

fn last_with(listing: &Listing, lineage: Lineage, checksum: u64) -> Option<&SourceObject> {
    let has_it = |object: &&SourceObject| (object.name.lineage, object.name.checksum_after.0) == (lineage, checksum);
    listing.objects.iter().filter(has_it).max_by_key(|object| object.name.last)
}

async fn head_of(source: &DestinationSource, object: &SourceObject) -> Option<Head> {
    let name = object.name;
    let commit_time_ms = time_of_state(source, object, name.last).await.ok()?.0;
    Some(Head { lineage: name.lineage.0, txid: name.last.0, commit_time_ms, ..Head::default() })
}

/// `None` for an encrypted destination, where nodes see only lineages and txids.
pub(super) fn readable(named: &NamedDestination, database: &DatabaseName) -> Option<DestinationSource> {
    let is_plain = named.destination.encryption().is_none();
    is_plain.then(|| DestinationSource::new(Arc::clone(&named.destination), database.clone()))
}
