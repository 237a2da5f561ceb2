//! Restores from several sources as if they were one.

use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use seawall_host::time;
use seawall_proto::position::{Position, Txid};

use super::merge::{Named, merge};
use super::source::{ByteStream, Listing, PartRead, RestoreSource, SearchScope, SourceError, SourceObject};

/// A source that has not listed its objects after this long is left out, if others have.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
const LIST_WIDE_TIMEOUT: Duration = Duration::from_secs(180);

/// Several sources of one database, in order of preference. What is missing or damaged in one of them can come from
/// another.
pub struct MultiSource {
    sources: Vec<Box<dyn RestoreSource>>,
    shown: String,
}

impl MultiSource {
    /// `sources` in order of preference, which counts if they have the same objects.
    pub fn new(sources: Vec<Box<dyn RestoreSource>>) -> Self {
        let shown: Vec<&str> = sources.iter().map(|source| source.describe()).collect();
        let shown = shown.join(" and ");
        Self { sources, shown }
    }

    async fn list_all(&self, scope: SearchScope) -> Result<Listing, SourceError> {
        let limit = if scope == SearchScope::Wide { LIST_WIDE_TIMEOUT } else { LIST_TIMEOUT };
        let list = |number: usize| within(limit, self.sources[number].as_ref(), self.sources[number].list(scope));
        let mut listings = join_all((0..self.sources.len()).map(list)).await;
        if self.merged(listings.iter().cloned().enumerate()).is_err()
            && let Some(cluster) = listings.iter().position(|it| it.as_ref().is_ok_and(Listing::is_certain))
        {
            // It may have moved on, and uploaded a snapshot, since it was asked.
            listings[cluster] = list(cluster).await;
        }
        let is_empty = |listing: &Result<Listing, _>| listing.as_ref().is_ok_and(|it| it.objects.is_empty());
        let empty = self.sources.iter().zip(&listings).filter(|(_, listing)| is_empty(listing));
        let directories = empty.map(|(source, _)| source.describe()).filter(|url| url.starts_with("file://"));
        let warnings: Vec<_> = directories.map(|url| format!("{url} has no backups: is it mounted?")).collect();
        let mut merged = self.merged(listings.into_iter().enumerate())?;
        // A cluster knows the newest state. Without one, that directory may have had a newer one than the others.
        if merged.head.is_none() && !merged.objects.is_empty() {
            merged.warnings.extend(warnings);
        }
        Ok(merged)
    }

    /// Lists what follows `reached`, according to the first source that can be listed.
    async fn list_first_after(&self, reached: Position) -> Result<Listing, SourceError> {
        let mut listings = Vec::new();
        for (number, source) in self.sources.iter().enumerate() {
            let listing = within(LIST_TIMEOUT, source.as_ref(), source.list_after(reached)).await;
            let is_listed = listing.is_ok();
            listings.push((number, listing));
            if is_listed {
                break;
            }
        }
        self.merged(listings.into_iter())
    }

    /// Merges the listings of the sources with these numbers.
    fn merged(
        &self,
        listings: impl Iterator<Item = (usize, Result<Listing, SourceError>)>,
    ) -> Result<Listing, SourceError> {
        let mut found = Vec::new();
        let mut errors = Vec::new();
        for (number, listing) in listings {
            match listing {
                Ok(listing) => found.push((number, listing)),
                Err(error) => errors.push(error),
            }
        }
        // Backups that lack their key are not away. Only a cluster can say that they have nothing newer.
        let is_newest_known = found.iter().any(|(_, listing)| listing.is_certain());
        if !is_newest_known && let Some(locked) = errors.iter().find(|it| matches!(it, SourceError::Locked { .. })) {
            return Err(locked.clone());
        }
        let failures: Vec<String> = errors.iter().map(ToString::to_string).collect();
        if found.is_empty() {
            let cause = format!("none of them can be listed:\n  {}", failures.join("\n  "));
            return Err(SourceError::Unusable { origin: self.shown.clone(), cause });
        }
        let named = found.into_iter().map(|(number, mut listing)| {
            let objects = listing.objects.iter_mut().chain(listing.left_behind.iter_mut().map(|(_, object)| object));
            objects.for_each(|object| object.route = object.route * self.sources.len() as u32 + number as u32);
            Named { name: self.sources[number].describe().to_owned(), listing }
        });
        let mut merged =
            merge(named.collect()).map_err(|cause| SourceError::Unusable { origin: self.shown.clone(), cause })?;
        merged.warnings.extend(failures.iter().map(|failure| format!("{failure}; continuing without it")));
        merged.unlisted.extend(failures);
        Ok(merged)
    }

    /// The source of an object, and the object as that source knows it.
    fn resolve(&self, object: &SourceObject) -> (&dyn RestoreSource, SourceObject) {
        let count = self.sources.len() as u32;
        let source = self.sources[(object.route % count) as usize].as_ref();
        (source, SourceObject { route: object.route / count, ..object.clone() })
    }
}

impl RestoreSource for MultiSource {
    fn describe(&self) -> &str {
        &self.shown
    }

    fn list(&self, scope: SearchScope) -> BoxFuture<'_, Result<Listing, SourceError>> {
        self.list_all(scope).boxed()
    }

    fn list_after(&self, reached: Position) -> BoxFuture<'_, Result<Listing, SourceError>> {
        self.list_first_after(reached).boxed()
    }

    fn announce(&self, txid: Txid) {
        self.sources.iter().for_each(|source| source.announce(txid));
    }

    fn read(&self, object: &SourceObject) -> ByteStream {
        let (source, object) = self.resolve(object);
        source.read(&object)
    }

    fn read_part(&self, object: &SourceObject, offset: u64, length: u64) -> Option<PartRead> {
        let (source, object) = self.resolve(object);
        source.read_part(&object, offset, length)
    }
}

/// Waits for the `listing` of `source`, but not longer than `limit`.
async fn within(
    limit: Duration,
    source: &dyn RestoreSource,
    listing: BoxFuture<'_, Result<Listing, SourceError>>,
) -> Result<Listing, SourceError> {
    time::timeout(limit, listing).await.unwrap_or_else(|_| {
        let cause = format!("it did not list its objects within {limit:?}");
        Err(SourceError::Unusable { origin: source.describe().to_owned(), cause })
    })
}

#[cfg(test)]
#[path = "multi_source_tests.rs"]
mod tests;
