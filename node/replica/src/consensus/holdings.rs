//! What this node has of the log and of each database, as reported to the leader.

use std::sync::Arc;
use std::time::Duration;

use seawall_host::task;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;

use super::ConfiguredNode;
use super::live_state::LiveState;
use crate::store::image_blobs::ImageBlobs;

/// Databases per answer.
const PAGE: usize = 2000;
/// How long an answer may wait until the log is applied.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The txid after which the log has every segment of a database's current history.
pub(super) fn held_after(live: &LiveState, name: &DatabaseName, incarnation: Incarnation) -> Txid {
    let (head, applied) = {
        let inner = live.lock();
        let head = inner.cluster.databases().get(name).map(|database| &database.head);
        let head = head.filter(|head| head.incarnation == incarnation.0).map_or(0, |head| head.txid);
        (head, inner.last_applied.map_or(0, |id| id.index))
    };
    // Just after a snapshot was installed, the log may end before it. Then its entries do not connect to the snapshot.
    let is_whole = live.log.state().last.is_some_and(|last| last.index >= applied);
    let first_held = live.log.first_held().filter(|_| is_whole).unwrap_or(u64::MAX);
    let is_held = |after: u64| {
        let next = live.positions.segments(name, incarnation, Txid(after), 1).into_iter().next();
        next.is_some_and(|next| {
            next.first.0 <= after + 1 && next.entries.first().is_some_and(|first| *first >= first_held)
        })
    };
    // If the log has one segment, it has all later ones.
    let (mut low, mut high) = (0, head);
    while low < high {
        let middle = low + (high - low) / 2;
        if is_held(middle) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Txid(high)
}

/// Answers once this node has applied the log as far as requested, or the time is over.
pub(super) async fn report(
    live: &Arc<LiveState>,
    blobs: Option<&Arc<ImageBlobs>>,
    listed: &[ConfiguredNode],
    request: &v1::ReportHoldingsRequest,
) -> v1::ReportHoldingsResponse {
    let limit = Duration::from_millis(u64::from(request.timeout_ms)).min(MAX_WAIT);
    live.wait(limit, |inner| inner.last_applied.map_or(0, |id| id.index) >= request.applied).await;
    let (applied, heads) = {
        let inner = live.lock();
        let databases = inner.cluster.databases().iter().filter(|(name, _)| name.as_str() > request.after.as_str());
        let heads = databases.take(if request.databases { PAGE + 1 } else { 0 });
        let heads: Vec<(DatabaseName, u64)> =
            heads.map(|(name, database)| (name.clone(), database.head.incarnation)).collect();
        (inner.last_applied.map_or(0, |id| id.index), heads)
    };
    let more = heads.len() > PAGE;
    let (live, blobs) = (live.clone(), blobs.cloned());
    // This reads the position log several times for each database.
    let looked = task::blocking(move || {
        let holding = |(name, incarnation): (DatabaseName, u64)| {
            // The image first: the log only deletes what is folded into it.
            let image = blobs.as_ref().map_or(Txid::NONE, |blobs| blobs.folded(&name, Incarnation(incarnation)));
            let held_after = held_after(&live, &name, Incarnation(incarnation));
            v1::DatabaseHolding { database: name.to_string(), incarnation, image: image.0, held_after: held_after.0 }
        };
        heads.into_iter().take(PAGE).map(holding).collect::<Vec<_>>()
    });
    // If a database is not listed, the leader assumes that this node does not have it.
    let databases = looked.await.unwrap_or_default();
    v1::ReportHoldingsResponse {
        applied,
        databases,
        more,
        listed: listed
            .iter()
            .map(|node| v1::Member { configured_id: node.id, address: node.address.clone(), ..v1::Member::default() })
            .collect(),
    }
}
