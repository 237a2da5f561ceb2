//! What a node can see of a database at a destination.

use std::sync::Arc;

use seawall_destination::{DestinationError, NamedDestination};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::Head;

use crate::restore::{DestinationSource, Listing, SourceObject, When, competing_lineages, last_object, time_of_state};

/// The objects of a database at one destination.
///
/// If that is encrypted, nodes see no times, and only the lineages for which they have the key. If the last to begin is
/// not among these, they see all of them, but [only as txids](Self::is_opaque).
pub(super) struct Visible {
    pub(super) listing: Listing,
    source: DestinationSource,
    pub(super) is_encrypted: bool,
    /// There are no origins, and the checksums mean nothing.
    pub(super) is_opaque: bool,
    /// No origin is hidden, so it is known which lineage continues which.
    is_complete: bool,
}

impl Visible {
    /// # Errors
    /// The destination cannot be listed.
    pub(super) async fn at(named: &NamedDestination, database: &DatabaseName) -> Result<Self, DestinationError> {
        let source = DestinationSource::new(Arc::clone(&named.destination), database.clone());
        let (mut listing, is_encrypted) = (source.listing().await?, named.destination.encryption().is_some());
        let has_key = |object: &SourceObject| {
            // An origin from before the encryption has none.
            listing.origins.get(&object.name.lineage).is_some_and(|origin| origin.key.is_some())
        };
        let last = listing.objects.iter().max_by_key(|object| object.name.lineage);
        let is_opaque = is_encrypted && last.is_some_and(|last| !has_key(last));
        let is_complete = !is_encrypted || listing.objects.iter().all(has_key);
        if is_opaque {
            listing = Listing { objects: listing.objects, ..Listing::default() };
        } else if !is_complete {
            listing.objects.retain(has_key);
        }
        Ok(Self { listing, source, is_encrypted, is_opaque, is_complete })
    }

    /// The object that leads to the newest state.
    pub(super) fn newest(&self) -> Option<&SourceObject> {
        last_object(&self.listing, self.listing.newest(When::Newest)?)
    }

    /// When the state that `object` leads to was committed, in milliseconds since 1970; `None` if that cannot be read.
    pub(super) async fn commit_time_ms(&self, object: &SourceObject) -> Option<i64> {
        if self.is_encrypted {
            return None;
        }
        Some(time_of_state(&self.source, object, object.name.last).await.ok()?.0)
    }

    /// The state that `object` leads to, for display.
    pub(super) async fn head_of(&self, object: &SourceObject) -> Head {
        let commit_time_ms = self.commit_time_ms(object).await.unwrap_or(0);
        Head { lineage: object.name.lineage.0, txid: object.name.last.0, commit_time_ms, ..Head::default() }
    }

    /// Whether a restore would have to ask which lineage is meant, as far as a node can tell.
    pub(super) async fn has_fork(&self) -> bool {
        self.is_complete && !competing_lineages(&self.source, &self.listing, When::Newest).await.is_empty()
    }
}
