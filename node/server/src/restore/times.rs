//! Finds the last transaction that was committed at or before a time.

use std::collections::BTreeSet;

use futures::StreamExt;
use seawall_host::time::UnixMillis;
use seawall_proto::object_name::Level;
use seawall_proto::position::Txid;
use seawall_proto::segment::{SegmentDecoder, SegmentEvent, SegmentFooter, SegmentHeader, SegmentSummary};

use super::plan::{Reach, reachable};
use super::show_time;
use super::source::{Listing, RestoreSource, SourceError, SourceObject};

/// With how many earlier generations a restore to a time compares clocks. Each costs a request.
const GENERATIONS_COMPARED: usize = 8;
/// How far a commit may be ahead of this machine's clock without a warning.
const CLOCK_TOLERANCE_MS: i64 = 60_000;

/// The state that a time refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Resolved {
    /// This transaction was the last one then.
    At {
        txid: Txid,
        /// Why the database may have had another state.
        doubt: Option<String>,
    },
    /// Every state that can be restored is newer; the oldest is from this time.
    TooEarly(Option<UnixMillis>),
}

/// An object that had to be read, by its index, and why it could not be.
type Unread = (usize, SourceError);

/// Finds the newest state of `listing` that can be restored, and was committed at or before `time`.
///
/// Commit times are only ordered within a generation, and one of them may have had a wrong clock. So the last
/// generation that had begun by `time` counts, unless one shortly before it has a commit that is closer to `time`.
///
/// # Errors
/// [`Unread`].
pub(super) async fn resolve(
    source: &dyn RestoreSource,
    listing: &Listing,
    usable: &impl Fn(usize) -> bool,
    time: UnixMillis,
) -> Result<Resolved, Unread> {
    let objects = &listing.objects;
    let time_of = async |Reach { object, .. }: &Reach, txid: Txid| {
        of_state(source, &objects[*object], txid).await.map_err(|error| (*object, error))
    };
    let mut generations = by_generation(disjoint(reachable(objects, usable)), &listing.generation_ends());
    let (mut oldest, mut doubt) = (None, None);
    let found = loop {
        let Some(ranges) = generations.pop() else { return Ok(Resolved::TooEarly(oldest)) };
        let first = time_of(&ranges[0], *ranges[0].txids.start()).await?;
        if first <= time {
            break last_in(source, objects, &ranges, time).await?;
        } else if first.0.saturating_sub(UnixMillis::now().0) > CLOCK_TOLERANCE_MS {
            doubt = Some(format!("txid {} is dated {}", ranges[0].txids.start(), show_time(first)));
        }
        oldest = Some(first);
    };
    let (mut txid, mut committed) = found;
    for ranges in generations.iter().rev().take(GENERATIONS_COMPARED) {
        let Some(last) = ranges.last() else { continue };
        // An object that the restore does not need must not fail it.
        let is_later = time_of(last, *last.txids.end()).await.is_ok_and(|ended| ended > committed);
        if is_later
            && time_of(&ranges[0], *ranges[0].txids.start()).await.is_ok_and(|first| first <= time)
            && let Ok(other) = last_in(source, objects, ranges, time).await
            && (other.1.0.saturating_sub(committed.0) > CLOCK_TOLERANCE_MS || other.0 < *last.txids.end())
        {
            doubt = Some(format!("the later txid {txid} is dated {}", show_time(committed)));
            (txid, committed) = other;
        }
    }
    let doubt = doubt.map(|doubt| {
        format!(
            "the database may have had a newer state at that time, because a clock is or was wrong: {doubt}. Choose \
             the state with --txid, or leave out --timestamp for the newest one"
        )
    });
    Ok(Resolved::At { txid, doubt })
}

/// Cuts ascending `ranges` after each of `ends`. No part is empty.
fn by_generation(ranges: Vec<Reach>, ends: &BTreeSet<Txid>) -> Vec<Vec<Reach>> {
    let (mut generations, mut current): (Vec<Vec<Reach>>, _) = (Vec::new(), None);
    for Reach { object, txids } in ranges {
        let mut first = *txids.start();
        while first <= *txids.end() {
            let end = ends.range(first..).next().copied();
            let last = end.unwrap_or(*txids.end()).min(*txids.end());
            let part = Reach { object, txids: first..=last };
            match generations.last_mut().filter(|_| current == Some(end)) {
                Some(parts) => parts.push(part),
                None => generations.push(vec![part]),
            }
            (first, current) = (last.next(), Some(end));
        }
    }
    generations
}

/// The last state in the `ranges` of one generation that was committed at or before `time`, and when that was. The
/// first one was.
async fn last_in(
    source: &dyn RestoreSource,
    objects: &[SourceObject],
    ranges: &[Reach],
    time: UnixMillis,
) -> Result<(Txid, UnixMillis), Unread> {
    let (mut low, mut high) = (1, ranges.len());
    while low < high {
        let middle = (low + high) / 2;
        let Reach { object, txids } = &ranges[middle];
        let first = of_state(source, &objects[*object], *txids.start()).await.map_err(|error| (*object, error))?;
        if first <= time { low = middle + 1 } else { high = middle }
    }
    let reach = &ranges[low - 1];
    let txid = last_in_time(source, objects, reach, time).await?;
    Ok((txid, of_state(source, &objects[reach.object], txid).await.map_err(|error| (reach.object, error))?))
}

/// Cuts ranges so that each state is in one only.
fn disjoint(ranges: Vec<Reach>) -> Vec<Reach> {
    let mut covered = Txid::NONE;
    let mut cut = Vec::new();
    for reach in ranges {
        let first = (*reach.txids.start()).max(covered.next());
        if first <= *reach.txids.end() {
            covered = *reach.txids.end();
            cut.push(Reach { object: reach.object, txids: first..=covered });
        }
    }
    cut
}

/// The commit time of the state `txid`, which `object` holds.
///
/// # Errors
/// [`SourceError`] if that cannot be read from it.
pub async fn of_state(
    source: &dyn RestoreSource,
    object: &SourceObject,
    txid: Txid,
) -> Result<UnixMillis, SourceError> {
    if txid == object.name.last
        && let Some(time) = object.commit_time_ms
    {
        return Ok(UnixMillis(time));
    }
    if [object.name.first, object.name.last].contains(&txid)
        && let Some(summary) = summary(source, object).await.map_err(|error| error.of(object))?
    {
        let is_last = txid == object.name.last;
        return Ok(UnixMillis(if is_last { summary.last_commit_time_ms } else { summary.first_commit_time_ms }));
    }
    let mut found = None;
    scan(source, object, |txid_there, time| {
        if txid_there >= txid {
            found = Some(time);
        }
        found.is_none()
    })
    .await?;
    found.ok_or_else(|| lacks(object, txid))
}

/// Why the summary of an object is not available.
pub(crate) enum NoSummary {
    /// It could not be read.
    Source(SourceError),
    /// It is not the end of a segment of that name, for this reason.
    Damaged(String),
}

impl NoSummary {
    fn of(self, object: &SourceObject) -> SourceError {
        match self {
            Self::Source(error) => error,
            Self::Damaged(cause) => damaged(object, cause),
        }
    }
}

/// The summary at the end of an object; `None` if the source cannot read parts of objects.
///
/// # Errors
/// [`NoSummary`].
pub(crate) async fn summary(
    source: &dyn RestoreSource,
    object: &SourceObject,
) -> Result<Option<SegmentSummary>, NoSummary> {
    const LEN: u64 = SegmentFooter::LEN as u64;
    let start = object.size.saturating_sub(LEN);
    let Some(end) = source.read_part(object, start, object.size - start) else { return Ok(None) };
    let end = end.await.map_err(NoSummary::Source)?;
    let end = end
        .first_chunk()
        .ok_or_else(|| NoSummary::Damaged(format!("{} bytes are too few for a segment", end.len())))?;
    let summary = SegmentFooter::parse(end).map_err(|error| NoSummary::Damaged(error.to_string()))?.summary;
    if object.name.check(&summary).is_err() || summary.bytes != object.size {
        let SegmentHeader { first, last, .. } = summary.header;
        return Err(NoSummary::Damaged(format!("its end is that of txid {first} to {last}, {} bytes", summary.bytes)));
    }
    Ok(Some(summary))
}

/// The last state of a range that was committed at or before `time`. That holds for the first one at least.
async fn last_in_time(
    source: &dyn RestoreSource,
    objects: &[SourceObject],
    reach: &Reach,
    time: UnixMillis,
) -> Result<Txid, (usize, SourceError)> {
    let object = &objects[reach.object];
    if object.name.level != Level::Log || object.commit_time_ms.is_some_and(|last| last <= time.0) {
        return Ok(*reach.txids.end());
    }
    let mut found = None;
    let scanned = scan(source, object, |txid, committed| {
        if reach.txids.contains(&txid) && committed <= time {
            found = Some(txid);
        }
        committed <= time
    });
    let scanned = scanned.await.and_then(|()| found.ok_or_else(|| lacks(object, *reach.txids.start())));
    scanned.map_err(|error| (reach.object, error))
}

/// Passes each transaction of an object to `see` until that returns false.
async fn scan(
    source: &dyn RestoreSource,
    object: &SourceObject,
    mut see: impl FnMut(Txid, UnixMillis) -> bool,
) -> Result<(), SourceError> {
    let mut bytes = source.read(object);
    let mut decoder = SegmentDecoder::new();
    while let Some(piece) = bytes.next().await {
        decoder.push(piece?);
        while let Some(event) = decoder.next().map_err(|error| damaged(object, error.to_string()))? {
            if let SegmentEvent::Commit(transaction) = event
                && !see(transaction.txid, UnixMillis(transaction.commit_time_ms))
            {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn damaged(object: &SourceObject, cause: String) -> SourceError {
    SourceError::Object { origin: object.origin.to_string(), object: object.name.to_string(), cause }
}

fn lacks(object: &SourceObject, txid: Txid) -> SourceError {
    damaged(object, format!("it does not hold txid {txid}"))
}

#[cfg(test)]
mod tests {
    use testkit::history::{EPOCH, History};

    use super::super::memory_source::MemorySource;
    use super::super::source::SearchScope;
    use super::*;

    const DAY_MS: i64 = 24 * 3_600_000;

    /// Three generations of five transactions each, one a second. The clock of the second one was `wrong_by_ms`.
    /// Returns the txid at so many `millis` after the start, and whether there is a warning.
    async fn at(wrong_by_ms: i64, millis: i64) -> Option<(u64, bool)> {
        seawall_host::real::install();
        let mut history = History::random(15, 1);
        history.states[6..=10].iter_mut().for_each(|state| state.time += wrong_by_ms);
        let objects = [1, 6, 11].map(|first| history.continued(first + 1, first + 4).log(first, first + 4));
        let source = MemorySource::of(objects);
        let listing = source.list(SearchScope::Wide).await.unwrap();
        match resolve(&source, &listing, &|_| true, UnixMillis(EPOCH + millis)).await.unwrap() {
            Resolved::At { txid, doubt } => Some((txid.0, doubt.is_some())),
            Resolved::TooEarly(_) => None,
        }
    }

    #[tokio::test]
    async fn with_right_clocks_a_time_means_the_last_commit_until_then() {
        for txid in 1..=15 {
            for millis in [0, 999] {
                assert_eq!(at(0, txid as i64 * 1000 + millis).await, Some((txid, false)));
            }
        }
        assert_eq!(at(0, 999).await, None);
    }

    #[tokio::test]
    async fn a_generation_whose_clock_was_wrong_spoils_no_other() {
        for wrong_by_ms in [-DAY_MS, DAY_MS, 99_999 * DAY_MS] {
            for txid in (1..=5).chain(11..=15) {
                let found = at(wrong_by_ms, txid as i64 * 1000 + 500).await;
                assert_eq!(found.map(|(txid, _)| txid), Some(txid), "{wrong_by_ms}");
            }
        }
    }

    #[tokio::test]
    async fn a_later_state_that_is_passed_over_for_its_date_is_warned_of() {
        assert_eq!(at(-DAY_MS, 7_500).await, Some((5, true)));
        assert_eq!(at(99_999 * DAY_MS, 7_500).await, Some((5, true)));
    }

    #[test]
    fn each_state_is_in_one_range_only() {
        let reach = |object, first, last| Reach { object, txids: Txid(first)..=Txid(last) };
        let ranges = vec![reach(0, 1, 5), reach(1, 2, 3), reach(2, 4, 9), reach(3, 12, 12)];
        assert_eq!(disjoint(ranges), [reach(0, 1, 5), reach(2, 6, 9), reach(3, 12, 12)]);
    }
}
