//! Takes databases over from other clusters, and notices when one of them has taken over from this one.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use seawall_destination::Destination;
use seawall_host::time::{self, Instant};
use seawall_proto::checksum::Checksum;
use seawall_proto::cluster_uuid;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Lineage;

use super::copy_status::shown_label;
use super::destinations::Destinations;
use super::fence::{fence_off, newest};
use super::log::CommittedLog;
use super::options::FanoutOptions;
use crate::restore::{DestinationSource, RestoreSource, SearchScope, When, last_object};

/// How long a destination may take to list a database that another cluster has taken over.
const LIST_TIMEOUT: Duration = Duration::from_secs(60);

/// Tells the clusters that have written databases to the destinations so far that this cluster takes over.
#[derive(Clone)]
pub struct Successor {
    /// None if the cluster uses no fences.
    destinations: Option<Destinations>,
    log: Arc<dyn CommittedLog>,
    place: u64,
}

impl Successor {
    pub(super) fn new(options: &FanoutOptions, destinations: Destinations, log: Arc<dyn CommittedLog>) -> Self {
        Self { destinations: options.fences.then_some(destinations), log, place: options.place }
    }

    /// Takes a database over. Call this before reading its newest state, which then includes everything that the
    /// previous cluster has reported as uploaded. `holder` tells people who took over.
    ///
    /// Returns whether this worked at every destination; `None` if there is nothing to take over, because this cluster
    /// already has the database, or if it uses no fences.
    pub async fn take_over(&self, database: &DatabaseName, holder: &str) -> Option<bool> {
        let destinations = self.destinations.as_ref()?.list();
        if destinations.is_empty() || self.log.database(database).is_some() {
            return None;
        }
        // The previous cluster has used them. Nobody would see a fence in a directory that is not mounted.
        destinations.iter().for_each(|named| named.destination.mark_used());
        Some(fence_off(&destinations, database, (&self.log.cluster_uuid(), self.place), holder).await)
    }

    /// The label of the agent that has taken a database over from this cluster and written to it since, which may be
    /// empty; `None` if none has. Destinations have until `deadline` to show their newest fence. If it is another
    /// cluster's, they get more time.
    ///
    /// # Errors
    /// Why a destination could not tell, if no other says that somebody has.
    pub async fn replaced_by(&self, database: &DatabaseName, deadline: Instant) -> Result<Option<String>, String> {
        let Some(destinations) = self.destinations.as_ref().map(Destinations::list) else { return Ok(None) };
        let looks = destinations.iter().map(|named| self.replaced_at(&named.destination, database, deadline));
        let (mut looks, mut answer) = (looks.collect::<FuturesUnordered<_>>(), Ok(None));
        while let Some(found) = looks.next().await {
            match found {
                Ok(Some(_)) => return found,
                Ok(None) => {}
                Err(_) => answer = found,
            }
        }
        answer
    }

    async fn replaced_at(
        &self,
        destination: &Arc<dyn Destination>,
        database: &DatabaseName,
        deadline: Instant,
    ) -> Result<Option<String>, String> {
        let (own, url) = (self.log.cluster_uuid(), destination.url());
        let late = |time::Elapsed| format!("{url} does not answer in time");
        let fence = time::timeout_at(deadline, newest(&**destination, database)).await.map_err(late)?;
        let fence = fence.map_err(|error| error.to_string())?.map(|(_, fence)| fence);
        let fence = fence.filter(|fence| fence.cluster != own && !cluster_uuid::continues(&own, &fence.cluster));
        let (Some(fence), Some(view)) = (fence, self.log.database(database)) else { return Ok(None) };
        let (lineage, checksum) = (Lineage(view.head.lineage), Checksum(view.head.checksum));
        let source = DestinationSource::new(Arc::clone(destination), database.clone());
        let listing = time::timeout(LIST_TIMEOUT, source.list(SearchScope::Narrow)).await.map_err(late)?;
        let listing = listing.map_err(|error| error.to_string())?;
        let newest = listing.newest(When::Newest).and_then(|newest| last_object(&listing, newest));
        let is_other = newest.is_some_and(|it| it.name.lineage != lineage && it.name.checksum_after != checksum);
        Ok((is_other && listing.lineages().contains(&lineage)).then(|| shown_label(&fence.holder)))
    }
}
