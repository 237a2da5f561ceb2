//! What destinations know of states that are newer than a file.

use std::time::Duration;

use futures::future::join_all;
use seawall_destination::NamedDestination;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Lineage;
use seawall_proto::v1::State;
use seawall_proto::v1::claim_response::OtherCopy;

use super::copy_status::shown_label;
use super::visible::Visible;
use crate::restore::{Listing, SourceObject, last_object};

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
    let (lineage, visible) = (Lineage(state.lineage), Visible::at(named, database).await.ok()?);
    let listing = &visible.listing;
    if visible.is_opaque {
        return Some(last_object(listing, lineage)?.name.last.0 > state.txid);
    }
    let newest = visible.newest()?.name;
    let is_later = if newest.lineage == lineage {
        newest.last.0 > state.txid
    } else {
        listing.line_of(newest.lineage).contains(&lineage)
    };
    Some(is_later && newest.checksum_after.0 != state.checksum)
}

/// What `destinations` say about the newest state, and about a superseded file with this `checksum`.
/// `label` is that of the newer copy's agent, or empty. This takes two seconds at most.
pub async fn newer_copy(
    destinations: &[NamedDestination],
    database: &DatabaseName,
    checksum: Option<u64>,
    label: String,
) -> OtherCopy {
    let ask = |named| time::timeout(DETAILS_TIMEOUT, details_at(named, database, checksum));
    let answers = join_all(destinations.iter().map(ask)).await.into_iter().filter_map(|answer| answer.ok().flatten());
    let rank = |other: &OtherCopy| other.head.as_ref().map(|head| (head.lineage, head.txid, head.commit_time_ms));
    let newest = answers.max_by_key(rank).unwrap_or_default();
    if label.is_empty() { newest } else { OtherCopy { agent_label: label, ..newest } }
}

async fn details_at(named: &NamedDestination, database: &DatabaseName, checksum: Option<u64>) -> Option<OtherCopy> {
    let visible = Visible::at(named, database).await.ok()?;
    let (listing, newest) = (&visible.listing, visible.newest()?);
    let lineage = newest.name.lineage;
    let head = Some(visible.head_of(newest).await);
    let found = match checksum.and_then(|checksum| last_with(listing, lineage, checksum)) {
        Some(object) => Some(visible.head_of(object).await),
        None => None,
    };
    let agent_label = match listing.origins.get(&lineage) {
        Some(origin) if origin.handover_epoch > 0 => shown_label(&origin.handover_label),
        Some(origin) => shown_label(&origin.agent_label),
        None => String::new(),
    };
    Some(OtherCopy { agent_label, head, found, is_encrypted: visible.is_encrypted })
}

fn last_with(listing: &Listing, lineage: Lineage, checksum: u64) -> Option<&SourceObject> {
    let has_it = |object: &&SourceObject| (object.name.lineage, object.name.checksum_after.0) == (lineage, checksum);
    listing.objects.iter().filter(has_it).max_by_key(|object| object.name.last)
}
