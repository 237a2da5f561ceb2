//! Decides from plain values what a destination no longer has to keep: how far the floors may rise, given the objects
//! there and their ages.
//!
//! Ages come from the store's modification times. That needs nothing from the cluster's state, so it also works where
//! each container begins with an empty disk, and lives for an hour.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use seawall_destination::{Deletion, Retention};
use seawall_history::Place;
use seawall_host::probe::mutant;
use seawall_host::time::UnixMillis;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::Txid;
use seawall_proto::v1;
use seawall_replica::state::{is_below, raised, starts};

use crate::backup::{Backup, Listed};
use crate::restore::{Reach, SourceObject, reachable};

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

/// The time by which objects expire. Either clock may be ahead, so it is the earlier of the cluster's, `now`, and the
/// store's. The store's is that of its newest object, plus the time since the last commit there was `committed`.
pub(super) fn store_time(backup: &Backup, now: UnixMillis, committed: UnixMillis) -> UnixMillis {
    let newest = backup.segments.iter().filter_map(|segment| segment.modified).max().unwrap_or(now);
    UnixMillis(newest.0.saturating_add(now.0.saturating_sub(committed.0).max(0))).min(now)
}

/// What has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expiry {
    /// How far the floors may rise. They are never below the present ones.
    pub(super) floors: v1::Floors,
    /// When more may expire, if nothing is uploaded; `None` if never.
    pub(super) next: Option<UnixMillis>,
    /// When the oldest snapshot that stays was stored; `None` if no snapshot has expired.
    pub(super) oldest: Option<UnixMillis>,
}

/// The names of the objects of `backup` that may be deleted at `now`, below their database.
pub fn deletable(backup: &Backup, retention: &Retention, now: UnixMillis) -> Vec<String> {
    expired(backup, retention, judge(backup, retention, v1::Floors::default(), now).floors, now)
}

/// The same, for a cluster that has agreed on these `floors`.
pub(super) fn expired(backup: &Backup, retention: &Retention, floors: v1::Floors, now: UnixMillis) -> Vec<String> {
    let has_expired = |segment: &&Listed<ObjectName>| match backup.timeline.place(&segment.name) {
        Place::History => is_below(&floors, &segment.name),
        Place::LeftBehind(_) => expires(segment, retention.age, retention).is_some_and(|time| time <= now),
        Place::Removed => true,
    };
    backup.segments.iter().filter(has_expired).map(|segment| segment.name.to_string()).collect()
}

/// When `segment` has had this `age` for so long that no restore is reading what it replaces.
fn expires(segment: &Listed<ObjectName>, age: Duration, retention: &Retention) -> Option<UnixMillis> {
    Some(after(after(segment.modified?, age), retention.grace))
}

/// How far the floors may rise from `present`. An object without a time never makes another one expire.
pub(super) fn judge(backup: &Backup, retention: &Retention, present: v1::Floors, now: UnixMillis) -> Expiry {
    let here = Arc::from("");
    let listed: Vec<_> = backup.history().filter(|segment| !is_below(&present, &segment.name)).collect();
    let objects = listed.iter().map(|it| SourceObject::listed(&here, it.name, it.size)).collect();
    let history = History { listed, objects, retention, now };
    let mut expiry = Expiry { floors: present, next: None, oldest: None };
    let left_behind = backup.segments.iter().filter(|it| backup.timeline.place(&it.name) != Place::History);
    expiry
        .wait_for(left_behind.filter_map(|it| expires(it, retention.age, retention)).filter(|time| *time > now).min());

    // From the finest level up: a level may only drop states that the levels above it lead to as well.
    let zero = history.oldest_kept(retention.transactions, |level| level > Level::Log);
    expiry.wait_for(zero.next);
    if let Some(at) = zero.at {
        expiry.raise(&history, v1::Floors { level_zero: at.0 + 1, ..expiry.floors });
    }
    let one = history.oldest_kept(retention.level_one, |level| level > Level::One);
    expiry.wait_for(one.next);
    if let Some(at) = one.at {
        expiry.raise(&history, v1::Floors { level_one: at.0 + 1, ..expiry.floors });
    }
    let (snapshot, snapshots) =
        (history.oldest_kept(retention.age, |level| level == Level::Snapshot), history.snapshots());
    let counted = snapshots.keys().rev().nth(retention.snapshots.max(1) - 1).copied();
    // `None` is less than `Some`, so the floor rises only if both limits allow it.
    let mut oldest = snapshot.at.min(counted);
    if mutant("floor-past-the-last-snapshot") {
        oldest = snapshots.keys().last().map(|txid| txid.next());
    }
    expiry.wait_for(snapshot.next.filter(|_| counted.is_some()));
    if let Some(oldest) = oldest {
        expiry.raise(&history, v1::Floors { snapshot: oldest.0, level_two: oldest.0 + 1, ..expiry.floors });
    }
    Expiry { oldest: snapshots.get(&Txid(expiry.floors.snapshot)).copied().flatten(), ..expiry }
}

/// The objects of the history that are not below a floor yet.
struct History<'a> {
    listed: Vec<&'a Listed<ObjectName>>,
    /// The same, to plan with.
    objects: Vec<SourceObject>,
    retention: &'a Retention,
    now: UnixMillis,
}

/// The newest state older than some age that objects of certain levels alone lead to, and when the next one gets that
/// old.
struct OldestKept {
    at: Option<Txid>,
    next: Option<UnixMillis>,
}

impl History<'_> {
    fn oldest_kept(&self, age: Duration, levels: impl Fn(Level) -> bool) -> OldestKept {
        let usable = |index: usize| {
            let name = &self.objects[index].name;
            levels(name.level) || (starts(name) && levels(Level::Two))
        };
        let mut oldest_kept = OldestKept { at: None, next: None };
        for Reach { object, txids } in reachable(&self.objects, &usable) {
            match expires(self.listed[object], age, self.retention) {
                Some(time) if time <= self.now => oldest_kept.at = oldest_kept.at.max(Some(*txids.end())),
                time => oldest_kept.next = oldest_kept.next.into_iter().chain(time).min(),
            }
        }
        oldest_kept
    }

    /// The txids of the snapshots, and when they were stored.
    fn snapshots(&self) -> BTreeMap<Txid, Option<UnixMillis>> {
        self.listed.iter().filter(|it| it.name.level == Level::Snapshot).map(|it| (it.name.last, it.modified)).collect()
    }

    /// Whether every object that `floors` leave still leads to the same states, except single transactions below their
    /// floor.
    fn stays_useful(&self, floors: &v1::Floors) -> bool {
        let objects = &self.objects;
        let left = reachable(objects, &|index: usize| !is_below(floors, &objects[index].name)).into_iter();
        let left: BTreeMap<usize, Txid> = left.map(|reach| (reach.object, *reach.txids.start())).collect();
        reachable(objects, &|_| true).into_iter().all(|Reach { object, txids }| {
            let (name, start) = (&objects[object].name, *txids.start());
            let first = if name.level == Level::Log { Txid(floors.level_zero).max(start) } else { start };
            is_below(floors, name) || left.get(&object).is_some_and(|start| *start <= first)
        })
    }
}

impl Expiry {
    fn wait_for(&mut self, next: Option<UnixMillis>) {
        self.next = self.next.into_iter().chain(next).min();
    }

    /// Raises the floors, unless a remaining object would lead to less than before.
    fn raise(&mut self, history: &History<'_>, to: v1::Floors) {
        let raised = raised(&self.floors, &to);
        if history.stays_useful(&raised) || mutant("floor-past-the-last-snapshot") {
            self.floors = raised;
        }
    }
}

#[cfg(test)]
#[path = "retention_tests.rs"]
mod tests;
