//! Decides from plain values what a destination no longer has to keep: how far the floors may rise, given the objects
//! there and their ages.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_destination::{Deletion, Retention};
use seawall_host::probe::mutant;
use seawall_host::time::UnixMillis;
use seawall_proto::object_name::Level;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1;
use seawall_replica::state::{is_below, raised, starts};

use crate::restore::{Reach, SourceObject, borrowed, lineages, reachable};

/// When the first of the objects uploaded now may expire; 0 for never.
pub(super) fn first_expiry(retention: &Retention, now: UnixMillis) -> UnixMillis {
    match retention.deletion {
        Deletion::Expired => after(now, retention.transactions.min(retention.level_one).min(retention.age)),
        Deletion::Never => UnixMillis(0),
    }
}

/// `span` after `time`.
pub(super) fn after(time: UnixMillis, span: Duration) -> UnixMillis {
    UnixMillis(time.0.saturating_add(i64::try_from(span.as_millis()).unwrap_or(i64::MAX)))
}

/// How far the floors of one lineage may rise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FloorChange {
    /// Never below the current ones.
    pub(super) floors: v1::Floors,
    /// When more may expire, if nothing is uploaded; `None` if never.
    pub(super) next: Option<UnixMillis>,
}

/// When the oldest state of the current lineage was committed that stays after these `changes`; `None` if no snapshot
/// has expired.
pub(super) fn oldest_time(listed: &ListedHistory<'_>, changes: &[(v1::Floors, FloorChange)]) -> Option<UnixMillis> {
    let (_, change) = changes.iter().find(|(floors, _)| floors.lineage == listed.newest.0)?;
    listed.times.get(&(listed.newest, Txid(change.floors.snapshot))).copied()
}

/// What the decision is based on.
pub(super) struct ListedHistory<'a> {
    /// All objects of the database at the destination.
    pub(super) objects: &'a [SourceObject],
    /// Commit times of the states that objects above level 0 lead to, and of the newest state of each lineage. A state
    /// whose time is not known does not count.
    pub(super) times: &'a BTreeMap<(Lineage, Txid), UnixMillis>,
    /// The database's current lineage.
    pub(super) newest: Lineage,
    /// The cluster's time.
    pub(super) now: UnixMillis,
}

/// The indexes of the `objects` of the `newest` lineage that may be deleted, if no floors have been set yet. `times` are the commit times of
/// the states that [`wanted`] returns, as far as they are known.
pub fn expired(
    (objects, newest): (&[SourceObject], Lineage),
    times: &BTreeMap<(Lineage, Txid), UnixMillis>,
    retention: &Retention,
    now: UnixMillis,
) -> Vec<usize> {
    let changes = judge_all(&ListedHistory { objects, times, newest, now }, retention, &[]);
    let goes = |object: &SourceObject| changes.iter().any(|(_, it)| is_below(&it.floors, &object.name));
    let borrowed = borrowed(objects, |_| true);
    let expired = objects.iter().enumerate().filter(|(index, object)| goes(object) && !borrowed.contains(index));
    expired.map(|(index, _)| index).collect()
}

/// The states whose commit times [`expired`] needs, each with an object that ends there.
pub fn wanted(objects: &[SourceObject]) -> BTreeMap<(Lineage, Txid), &SourceObject> {
    let mut newest: BTreeMap<Lineage, &SourceObject> = BTreeMap::new();
    for object in objects {
        let known = newest.entry(object.name.lineage).or_insert(object);
        if known.name.last < object.name.last {
            *known = object;
        }
    }
    let merged = objects.iter().filter(|object| object.name.level != Level::Log);
    merged.chain(newest.into_values()).map(|object| ((object.name.lineage, object.name.last), object)).collect()
}

/// The floors of the current lineage, if it is at the destination, and how far they may rise. `known` has those that were set.
pub(super) fn judge_all(
    listed: &ListedHistory<'_>,
    retention: &Retention,
    known: &[v1::Floors],
) -> Vec<(v1::Floors, FloorChange)> {
    let lineages = lineages(listed.objects).into_iter().filter(|lineage| *lineage == listed.newest);
    let changes = lineages.map(|lineage| {
        let present = known.iter().find(|floors| floors.lineage == lineage.0).copied();
        let present = present.unwrap_or(v1::Floors { lineage: lineage.0, ..v1::Floors::default() });
        (present, judge(listed, retention, present))
    });
    changes.collect()
}

/// How far the floors of `lineage` may rise from `present`.
fn judge(listed: &ListedHistory<'_>, retention: &Retention, present: v1::Floors) -> FloorChange {
    let lineage = Lineage(present.lineage);
    let mut change = FloorChange { floors: present, next: None };
    // From the finest level up: a level may only drop states that the levels above it lead to as well.
    let zero = oldest_kept(listed, lineage, retention.transactions, |level| level > Level::Log);
    change.wait_for(zero.next);
    if let Some(at) = zero.at {
        change.raise(listed, v1::Floors { level_zero: at.0 + 1, ..change.floors });
    }
    let one = oldest_kept(listed, lineage, retention.level_one, |level| level > Level::One);
    change.wait_for(one.next);
    if let Some(at) = one.at {
        change.raise(listed, v1::Floors { level_one: at.0 + 1, ..change.floors });
    }
    let snapshot = oldest_kept(listed, lineage, retention.age, |level| level == Level::Snapshot);
    let counted = nth_newest_snapshot(listed, lineage, retention.snapshots);
    // `None` is less than `Some`, so the floor rises only if both limits allow it.
    let mut oldest = snapshot.at.min(counted);
    if mutant("floor-past-the-last-snapshot") {
        oldest = snapshots(listed, lineage).last().map(|txid| txid.next());
    }
    change.wait_for(snapshot.next.filter(|_| retention.snapshots <= snapshots(listed, lineage).len()));
    if let Some(oldest) = oldest {
        let raised = v1::Floors { snapshot: oldest.0, level_two: oldest.0 + 1, ..change.floors };
        change.raise(listed, raised);
    }
    change
}

/// The newest state older than `age` that objects of certain levels alone lead to, and when the next one gets that old.
struct OldestKept {
    at: Option<Txid>,
    next: Option<UnixMillis>,
}

fn oldest_kept(
    listed: &ListedHistory<'_>,
    lineage: Lineage,
    age: Duration,
    levels: impl Fn(Level) -> bool,
) -> OldestKept {
    let usable = |index: usize| {
        let name = &listed.objects[index].name;
        levels(name.level) || (starts(name) && levels(Level::Two))
    };
    let mut oldest_kept = OldestKept { at: None, next: None };
    for Reach { txids, .. } in reachable(listed.objects, &usable, lineage) {
        let txid = *txids.end();
        let Some(time) = listed.times.get(&(lineage, txid)) else { continue };
        let expires = after(*time, age);
        if expires <= listed.now {
            oldest_kept.at = oldest_kept.at.max(Some(txid));
        } else {
            oldest_kept.next = Some(oldest_kept.next.map_or(expires, |next| next.min(expires)));
        }
    }
    oldest_kept
}

fn snapshots(listed: &ListedHistory<'_>, lineage: Lineage) -> Vec<Txid> {
    let of_lineage = |object: &&SourceObject| object.name.lineage == lineage && object.name.level == Level::Snapshot;
    let mut snapshots: Vec<Txid> = listed.objects.iter().filter(of_lineage).map(|object| object.name.last).collect();
    snapshots.sort_unstable();
    snapshots.dedup();
    snapshots
}

/// The oldest of the `count` newest snapshots; `None` if there are fewer.
fn nth_newest_snapshot(listed: &ListedHistory<'_>, lineage: Lineage, count: usize) -> Option<Txid> {
    let snapshots = snapshots(listed, lineage);
    snapshots.len().checked_sub(count.max(1)).map(|index| snapshots[index])
}

impl FloorChange {
    fn wait_for(&mut self, next: Option<UnixMillis>) {
        self.next = self.next.into_iter().chain(next).min();
    }

    /// Raises the floors, unless a remaining object would lead to less than before.
    fn raise(&mut self, listed: &ListedHistory<'_>, to: v1::Floors) {
        let raised = raised(&self.floors, &to);
        if stays_useful(listed.objects, &raised) || mutant("floor-past-the-last-snapshot") {
            self.floors = raised;
        }
    }
}

/// Whether every object that `floors` leave still leads to the same states, except single transactions below their
/// floor.
fn stays_useful(objects: &[SourceObject], floors: &v1::Floors) -> bool {
    let lineage = Lineage(floors.lineage);
    let left: BTreeMap<usize, Txid> =
        reachable(objects, &|index: usize| !is_below(floors, &objects[index].name), lineage)
            .into_iter()
            .map(|reach| (reach.object, *reach.txids.start()))
            .collect();
    reachable(objects, &|_| true, lineage).into_iter().all(|Reach { object, txids }| {
        let name = &objects[object].name;
        let first = if name.level == Level::Log { Txid(floors.level_zero).max(*txids.start()) } else { *txids.start() };
        is_below(floors, name) || left.get(&object).is_some_and(|start| *start <= first)
    })
}

#[cfg(test)]
#[path = "retention_tests.rs"]
mod tests;
