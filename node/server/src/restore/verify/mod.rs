//! Verifies what a source has without restoring it: nothing is written to disk.

mod chain;
mod prove;
mod report;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use seawall_proto::checksum::Checksum;
use seawall_proto::position::Txid;
use seawall_proto::segment::{SegmentFooter, SegmentSummary};

pub use self::chain::{ChainFault, FaultCause, Reached, prove_chain};
use self::prove::Prover;
pub use self::report::{Finding, Report};
use super::error::RestoreError;
use super::history::history_of;
use super::options::PART_BYTES;
use super::outcome::Progress;
use super::read_ahead::ReadLimits;
use super::source::{RestoreSource, SearchScope, SourceObject};
use super::times;

/// Verifies every object that `source` has, with `parallelism` reads at a time.
///
/// Unless `deep`, it reads only the end of each object, which must match the object's name and the other objects. A
/// deep verification reads everything, and proves every state that can be restored from each place. It works with the
/// hashes of the pages: 8 bytes of memory for each page, and no disk space.
///
/// # Errors
/// [`RestoreError`] if the source cannot be listed or has nothing. Problems with objects are in the report.
pub fn verify<'a>(
    source: &'a dyn RestoreSource,
    deep: bool,
    parallelism: usize,
    progress: &'a dyn Progress,
) -> BoxFuture<'a, Result<Report, RestoreError>> {
    Box::pin(examine(source, deep, parallelism, progress))
}

async fn examine(
    source: &dyn RestoreSource,
    deep: bool,
    parallelism: usize,
    progress: &dyn Progress,
) -> Result<Report, RestoreError> {
    let listing = source.list(SearchScope::Wide).await?;
    if listing.objects.is_empty() {
        return Err(RestoreError::Empty(source.describe().to_owned()));
    }
    let mut report = Report { objects: listing.objects.len() as u64, ..Report::default() };
    if deep {
        progress.planned(listing.objects.iter().map(|object| object.size).sum());
        let limits = ReadLimits { parts: parallelism.max(1), part_bytes: PART_BYTES };
        for group in by_location(&listing.objects) {
            Prover::new(source, progress, limits, &listing.objects, &group, &mut report).run().await;
        }
    } else {
        let unread = look(source, &listing.objects, parallelism.max(1), &mut report).await;
        if unread > 0 {
            report.objects -= unread;
            progress.warn(&format!("{unread} objects were not checked, as nodes only return them whole: use --deep"));
        }
    }
    let newest = listing.newest_txid();
    report.history = history_of(source, listing).await;
    report.unreachable = (!report.history.runs.iter().any(|timed| timed.run.last >= newest)).then_some(newest);
    Ok(report)
}

/// The objects in each place, as indexes.
fn by_location(objects: &[SourceObject]) -> Vec<Vec<usize>> {
    let mut groups: BTreeMap<(&str, u32), Vec<usize>> = BTreeMap::new();
    for (index, object) in objects.iter().enumerate() {
        groups.entry((&object.origin, object.route)).or_default().push(index);
    }
    groups.into_values().collect()
}

/// Checks the end of every object. Returns the number of objects that can only be read as a whole.
async fn look(source: &dyn RestoreSource, objects: &[SourceObject], parallelism: usize, report: &mut Report) -> u64 {
    let ends: Vec<BoxFuture<'_, _>> =
        objects.iter().map(|object| async move { (object, times::summary(source, object).await) }.boxed()).collect();
    let mut ends = stream::iter(ends).buffered(parallelism);
    let mut states = BTreeMap::new();
    let mut partless = 0;
    while let Some((object, end)) = ends.next().await {
        match end {
            Ok(Some(summary)) => {
                report.bytes += SegmentFooter::LEN as u64;
                if let Some(cause) = contradiction(&mut states, object, &summary) {
                    report.damaged.push(Finding::new(object, cause));
                }
            }
            Ok(None) => partless += 1,
            Err(times::NoSummary::Damaged(cause)) => report.damaged.push(Finding::new(object, cause)),
            Err(times::NoSummary::Source(error)) => report.unreadable.push(Finding::unread(object, error)),
        }
    }
    partless
}

/// The checksums of states, and the objects that name them.
type States<'a> = BTreeMap<Txid, (Checksum, &'a SourceObject)>;

/// How an object contradicts one seen before: about the state it continues, or the one it leads to.
fn contradiction<'a>(states: &mut States<'a>, object: &'a SourceObject, summary: &SegmentSummary) -> Option<String> {
    let header = &summary.header;
    let before = Txid(header.first.0 - 1);
    let named = [(before, header.checksum_before), (header.last, summary.checksum_after)];
    named.into_iter().find_map(|(state, checksum)| {
        let (known, other) = *states.entry(state).or_insert((checksum, object));
        let (txid, SourceObject { origin, name, .. }) = (state, other);
        (known != checksum)
            .then(|| format!("it has checksum {checksum} at txid {txid}, but {name} in {origin} has {known}"))
    })
}
