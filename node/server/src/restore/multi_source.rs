//! Restores from several sources as if they were one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use seawall_host::time;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Lineage, Position, Txid};

use super::ancestry::add_origins;
use super::chains::Chains;
use super::plan::{self, Goal};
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
        if let Some((cluster, _)) = self.dispute(&listings) {
            // It may have moved on, and uploaded a snapshot, since it was asked.
            listings[cluster] = list(cluster).await;
        }
        if let Some((_, error)) = self.dispute(&listings) {
            return Err(error);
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

    /// The number of a cluster, and an error, if a destination has a later state that may not include the cluster's
    /// newest one. Either the cluster's nodes were reset, or somebody else has stored that state.
    fn dispute(&self, listings: &[Result<Listing, SourceError>]) -> Option<(usize, SourceError)> {
        let listed = || listings.iter().enumerate().filter_map(|(number, it)| Some((number, it.as_ref().ok()?)));
        let heads = listed().filter(|(_, it)| !it.head_is_stale).filter_map(|(number, it)| Some((number, it.head?)));
        let (cluster, head) = heads.max_by_key(|(_, head)| (head.lineage, head.txid))?;
        let mut destinations = listed().filter(|(_, listing)| listing.head.is_none());
        let (other, txid) =
            destinations.find_map(|(number, it)| Some((number, unrelated_after(head, &it.objects)?)))?;
        let cause = format!(
            "{} ends at txid {}, but {} has txid {txid}, and no commits that lead there. Restore from the one that \
             you trust, without the other. If the cluster's nodes were not reset, find out who has stored that object",
            self.sources[cluster].describe(),
            head.txid,
            self.sources[other].describe()
        );
        Some((cluster, SourceError::Unusable { origin: self.shown.clone(), cause }))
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
        let is_newest_known = found.iter().any(|(_, listing)| listing.head.is_some() && !listing.head_is_stale);
        if !is_newest_known && let Some(locked) = errors.iter().find(|it| matches!(it, SourceError::Locked { .. })) {
            return Err(locked.clone());
        }
        let failures: Vec<String> = errors.iter().map(ToString::to_string).collect();
        if found.is_empty() {
            let cause = format!("none of them can be listed:\n  {}", failures.join("\n  "));
            return Err(SourceError::Unusable { origin: self.shown.clone(), cause });
        }
        let mut merged = merge(found, |number| self.sources[number].describe(), self.sources.len() as u32);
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

/// Merges the listings of the sources with these numbers; `count` is the number of all sources.
fn merge<'a>(found: Vec<(usize, Listing)>, name: impl Fn(usize) -> &'a str, count: u32) -> Listing {
    let mut merged = Listing { head_is_stale: true, ..Listing::default() };
    let mut head_from = 0;
    for (number, listing) in &found {
        let Some(head) = listing.head else { continue };
        // A source that knows the newest state for certain counts more than one that does not. After that, the newer
        // state wins.
        let rank = |stale: bool, head: Position| (!stale, head.lineage, head.txid);
        let known = merged.head.map(|known| rank(merged.head_is_stale, known));
        if known.is_none_or(|known| rank(listing.head_is_stale, head) > known) {
            (merged.head, merged.head_is_stale, head_from) = (Some(head), listing.head_is_stale, *number);
        }
    }
    merged.head_is_stale &= merged.head.is_some();
    let mut newest_beyond: BTreeMap<usize, Position> = BTreeMap::new();
    let mut contradicts_head = false;
    let named = merged.head.map(|head| ((head.lineage, head.txid), (head.checksum, head_from)));
    let mut checksums: BTreeMap<(Lineage, Txid), (Checksum, usize)> = named.into_iter().collect();
    let mut warned = BTreeSet::new();
    for (number, listing) in found {
        merged.warnings.extend(listing.warnings);
        add_origins(&mut merged.origins, listing.origins);
        merged.records.extend(listing.records);
        merged.unlisted.extend(listing.unlisted);
        for object in listing.objects {
            let state = (object.name.lineage, object.name.last);
            if merged.head.is_some_and(|head| state > (head.lineage, head.txid)) {
                let position = Position { lineage: state.0, txid: state.1, checksum: object.name.checksum_after };
                let newest = newest_beyond.entry(number).or_insert(position);
                if state > (newest.lineage, newest.txid) {
                    *newest = position;
                }
            }
            let (checksum, other) = *checksums.entry(state).or_insert((object.name.checksum_after, number));
            let differs = checksum != object.name.checksum_after;
            contradicts_head |= differs && merged.head.is_some_and(|head| head.lineage == state.0);
            if differs && warned.insert((number, other)) {
                merged.warnings.push(format!(
                    "{} and {} name different states for lineage {} txid {}: one is wrong, or has another database",
                    name(other),
                    name(number),
                    state.0,
                    state.1
                ));
            }
            merged.objects.push(SourceObject { route: object.route * count + number as u32, ..object });
        }
    }
    let Some(head) = merged.head else { return merged };
    for (number, newest) in newest_beyond {
        if merged.head_is_stale {
            // The head was uncertain, so objects that lead further count more.
            merged.head = None;
        } else if newest.lineage == head.lineage && !contradicts_head && leads_to(&merged.objects, newest) {
            // Only what was committed is uploaded. The cluster has moved on since it was asked, or its nodes were reset
            // to an earlier state.
            merged.head = merged.head.filter(|known| known.txid > newest.txid).or(Some(newest));
        } else if number != head_from {
            let Position { lineage, txid, .. } = newest;
            merged.warnings.push(format!(
                "{} has lineage {lineage} txid {txid}, beyond {head}, which is the newest state according to {}. \
                Restoring the latter; use --lineage and --txid to get the other one",
                name(number),
                name(head_from)
            ));
        }
    }
    merged
}

/// The last txid of `objects`, if that is after `head`, and only a snapshot leads there.
fn unrelated_after(head: Position, objects: &[SourceObject]) -> Option<Txid> {
    let last = plan::last_of(objects, head.lineage).filter(|last| *last > head.txid)?;
    let changes = Chains::new(objects, |index| !plan::is_snapshot(&objects[index]));
    let is_continued = changes.plan(head.lineage, Some(head.txid), Goal::Newest).is_ok()
        || changes.plan_over(head.lineage, head.txid).is_some();
    (!is_continued && leads_to(objects, Position { txid: last, ..head })).then_some(last)
}

/// Whether a chain of `objects` leads to `state`, according to their names.
fn leads_to(objects: &[SourceObject], state: Position) -> bool {
    plan::plan(objects, |_| true, state.lineage, None, Goal::Exactly(state.txid)).is_ok()
}

#[cfg(test)]
#[path = "multi_source_tests.rs"]
mod tests;
