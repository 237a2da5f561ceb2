//! Tells restores that follow a database about its next transactions, as soon as they exist.

use std::time::Duration;

use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Position, Txid};
use seawall_proto::v1;
use tonic::Status;

use super::pieces::{described, group};
use super::{MAX_OBJECTS, RestoreService};
use super::{own_listing, response};
use crate::restore::Listing;

/// How long to wait for something new. After that, this node checks that it has not lost contact with the cluster.
const NEWS_WITHIN: Duration = Duration::from_secs(5);
/// Other databases change all the time, so look at most this often whether this one has.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

impl RestoreService {
    /// What follows the state `known` in this node's log; `None` if the log does not lead on from there.
    pub(super) async fn news(
        &self,
        name: &DatabaseName,
        known: Position,
        allow_stale: bool,
    ) -> Result<Option<v1::DescribeResponse>, Status> {
        let deadline = Instant::now() + NEWS_WITHIN;
        let mut seen = 0;
        let cluster = self.replica.cluster_uuid();
        while let Some(view) = self.replica.database(name).filter(|view| view.has_newest_state(&cluster)) {
            let (incarnation, head) = (Incarnation(view.head.incarnation), Txid(view.head.txid));
            // This node may be behind the one that answered last.
            if head > known.txid {
                if !self.log_leads_on(name, incarnation, known) {
                    break;
                }
                let records = self.records(name, incarnation, known.txid, head);
                let objects: Vec<_> = group(&records).into_iter().map(described).collect();
                let is_next = objects.first().is_some_and(|first| first.name.first <= known.txid.next());
                let answer = response(Listing { objects, ..own_listing(&view, &cluster) });
                return Ok(Some(answer).filter(|answer| is_next && answer.objects.len() <= MAX_OBJECTS));
            }
            if seen > 0 {
                time::sleep(CHECK_INTERVAL).await;
            }
            match time::timeout_at(deadline, self.replica.changed(seen)).await {
                Ok(counter) => seen = counter,
                Err(time::Elapsed) => {
                    let stale = self.catch_up(allow_stale).await?;
                    return Ok(Some(v1::DescribeResponse { stale, ..response(own_listing(&view, &cluster)) }));
                }
            }
        }
        Ok(None)
    }

    /// Whether this node's log has everything after the state `known`.
    fn log_leads_on(&self, name: &DatabaseName, incarnation: Incarnation, known: Position) -> bool {
        // The log has at least everything that the image could still lose.
        let image = self.images.get(name, incarnation);
        let is_kept = image.is_none_or(|image| known.txid >= image.status().durable);
        self.is_state(name, incarnation, known) && (is_kept || self.replica.held_after(name, incarnation) <= known.txid)
    }

    /// Whether the cluster committed this state, as far as the position log still knows.
    pub(super) fn is_state(&self, name: &DatabaseName, incarnation: Incarnation, state: Position) -> bool {
        self.replica.checksum_at(name, incarnation, state.txid) == Some(state.checksum)
    }
}
