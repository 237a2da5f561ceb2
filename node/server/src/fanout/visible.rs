//! What a node can see of a database at a destination.

use std::sync::Arc;

use seawall_destination::NamedDestination;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::Head;

use crate::restore::{
    DestinationSource, Listing, RestoreSource, SearchScope, SourceObject, When, competing_lineages, last_object,
    list_segments, time_of_state,
};

/// The objects of a database at one destination. If that is encrypted, nodes see only lineages and txids: no origins,
/// no times, and checksums that mean nothing.
pub(super) struct Visible {
    pub(super) listing: Listing,
    /// `None` if the destination is encrypted.
    source: Option<DestinationSource>,
}

impl Visible {
    /// `None` if the destination cannot be listed.
    pub(super) async fn at(named: &NamedDestination, database: &DatabaseName) -> Option<Self> {
        if named.destination.encryption().is_none() {
            let source = DestinationSource::new(Arc::clone(&named.destination), database.clone());
            return Some(Self { listing: source.list(SearchScope::Narrow).await.ok()?, source: Some(source) });
        }
        let url = Arc::from(named.destination.url());
        let segments = list_segments(&*named.destination, database).await.ok()?.into_iter();
        let objects = segments.map(|(name, size)| SourceObject::listed(&url, name, size)).collect();
        Some(Self { listing: Listing { objects, ..Listing::default() }, source: None })
    }

    pub(super) const fn is_encrypted(&self) -> bool {
        self.source.is_none()
    }

    /// The object that leads to the newest state.
    pub(super) fn newest(&self) -> Option<&SourceObject> {
        last_object(&self.listing, self.listing.newest(When::Newest)?)
    }

    /// When the state that `object` leads to was committed, in milliseconds since 1970; `None` if that cannot be read.
    pub(super) async fn commit_time_ms(&self, object: &SourceObject) -> Option<i64> {
        Some(time_of_state(self.source.as_ref()?, object, object.name.last).await.ok()?.0)
    }

    /// The state that `object` leads to, for display.
    pub(super) async fn head_of(&self, object: &SourceObject) -> Head {
        let commit_time_ms = self.commit_time_ms(object).await.unwrap_or(0);
        Head { lineage: object.name.lineage.0, txid: object.name.last.0, commit_time_ms, ..Head::default() }
    }

    /// Whether a restore would have to ask which lineage is meant, as far as a node can tell.
    pub(super) async fn has_fork(&self) -> bool {
        let Some(source) = &self.source else { return false };
        !competing_lineages(source, &self.listing, When::Newest).await.is_empty()
    }
}
