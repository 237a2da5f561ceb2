//! Expires what earlier generations have uploaded: whoever holds the highest record owns the whole history.
//!
//! A lineage is deleted as a whole, by the store's modification times. That needs nothing from the cluster's state, so
//! it also works where each container begins with an empty disk and lives for an hour.

use std::collections::{BTreeMap, BTreeSet};

use seawall_destination::{Deletion, Destination, DestinationError, ListedObject, NamedDestination, Retention};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::time::UnixMillis;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{Level, ObjectName, origin_name};
use seawall_proto::position::Lineage;
use seawall_replica::state::starts;

use super::CommittedLog;
use super::records::Records;
use super::retention::after;
use super::sweep::delete_all;

/// What a listing shows of one lineage.
struct Summary {
    lineage: Lineage,
    /// When its oldest and its newest object were stored.
    began: UnixMillis,
    ended: UnixMillis,
    /// How many of its objects have the whole database.
    copies: usize,
    /// The lineages that its objects build on.
    bases: BTreeSet<Lineage>,
}

/// The lineages of a database that may be deleted at `now`, oldest first. `listed` are all of its objects at one
/// destination, and `own` is the lineage that goes on, if it has begun there.
///
/// A lineage stays if it has a state within the retention, or the last one before that; if it has one of the snapshots
/// to keep; or if one that stays builds on it. So do all lineages after it. If the store does not say when an object
/// was stored, everything stays.
pub fn expired_lineages(listed: &[ListedObject], own: Lineage, retention: &Retention, now: UnixMillis) -> Vec<Lineage> {
    let Some(mut all) = summaries(listed) else { return Vec::new() };
    all.sort_by_key(|it| (it.lineage == own, it.began, it.lineage));
    // Either clock may be ahead, so the earlier one counts.
    let now = all.iter().map(|it| it.ended).max().map_or(now, |stored| stored.min(now));
    let is_old = |time: UnixMillis| after(after(time, retention.age), retention.grace) <= now;

    let before_retention = all.iter().rposition(|it| is_old(it.began)).unwrap_or(0);
    let within_retention = all.iter().position(|it| !is_old(it.ended)).unwrap_or(all.len());
    let mut first_kept = before_retention.min(within_retention);
    while first_kept > 0 && !is_complete(&all, first_kept, retention) {
        first_kept -= 1;
    }
    all[..first_kept].iter().map(|it| it.lineage).collect()
}

/// Whether the lineages from `first_kept` on have enough snapshots, and need none of those before.
fn is_complete(all: &[Summary], first_kept: usize, retention: &Retention) -> bool {
    let (expired, kept) = all.split_at(first_kept);
    let needed: BTreeSet<&Lineage> = kept.iter().flat_map(|it| &it.bases).collect();
    let is_needed = expired.iter().any(|it| needed.contains(&it.lineage)) && !mutant("base-of-a-lineage-expires");
    !is_needed && kept.iter().map(|it| it.copies).sum::<usize>() >= retention.snapshots.max(1)
}

/// `None` if an object has no time.
fn summaries(listed: &[ListedObject]) -> Option<Vec<Summary>> {
    let mut all = BTreeMap::new();
    for object in listed {
        let Some((lineage, name)) = lineage_of(object) else { continue };
        let time = object.modified?;
        let new = Summary { lineage, began: time, ended: time, copies: 0, bases: BTreeSet::new() };
        let summary = all.entry(lineage).or_insert(new);
        (summary.began, summary.ended) = (summary.began.min(time), summary.ended.max(time));
        if let Ok(name) = name.parse::<ObjectName>() {
            summary.copies += usize::from(name.level == Level::Snapshot || starts(&name) && name.base.is_none());
            summary.bases.extend(name.base.map(|(base, _)| base));
        }
    }
    Some(all.into_values().collect())
}

/// The lineage that an object belongs to, and its name below its database.
pub(super) fn lineage_of(object: &ListedObject) -> Option<(Lineage, &str)> {
    let name = &object.name[object.name.find("/@")? + 1..];
    Some((name[1..].split_once('/')?.0.parse().ok()?, name))
}

/// Deletes the earlier lineages of `database` that have expired, if the cluster's own has started at the destination
/// and nobody has taken over since.
///
/// # Errors
/// The destination's.
pub(super) async fn delete_expired(
    log: &dyn CommittedLog,
    named: &NamedDestination,
    database: &DatabaseName,
) -> Result<(), DestinationError> {
    let (Some(view), Some(now)) = (log.database(database), log.cluster_time()) else { return Ok(()) };
    if named.retention.deletion == Deletion::Never {
        return Ok(());
    }
    let (own, records) = (Lineage(view.head.lineage), Records { destination: &*named.destination, database });
    let listed = records.destination.list(&format!("{database}/@")).await?;
    let is_own_segment =
        |object| lineage_of(object).is_some_and(|(lineage, name)| lineage == own && name.parse::<ObjectName>().is_ok());
    // Until then, nothing shows which lineage the cluster's own builds on.
    if !listed.iter().any(is_own_segment) {
        return Ok(());
    }
    for lineage in expired_lineages(&listed, own, &named.retention, now) {
        if !records.is_owner(&log.cluster_uuid(), own).await? {
            break;
        }
        delete_lineage(named, database, lineage).await?;
        sometimes("lineage of an earlier cluster expired");
        tracing::info!(%database, destination = named.name, %lineage, "deleted an earlier history that has expired");
    }
    Ok(())
}

/// Deletes everything of a lineage, also what is encrypted with a key that this cluster lacks.
///
/// # Errors
/// The destination's.
pub(super) async fn delete_lineage(
    named: &NamedDestination,
    database: &DatabaseName,
    lineage: Lineage,
) -> Result<(), DestinationError> {
    let stored: &dyn Destination = named.destination.as_stored().unwrap_or(&*named.destination);
    let names = stored.list(&format!("{database}/@{lineage}/")).await?.into_iter().map(|object| object.name);
    // Without its origin, the rest of an interrupted deletion would look like another cluster's history.
    let origin = format!("{database}/{}", origin_name(lineage));
    let (last, first) = names.partition(|name| name.starts_with(&origin));
    delete_all((stored, &named.name), database, first).await?;
    delete_all((stored, &named.name), database, last).await
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const OWN: Lineage = Lineage(9);

    fn day(number: i64) -> UnixMillis {
        UnixMillis(number * 86_400_000)
    }

    /// An object of `lineage` in `folder`, stored on this day.
    fn object(lineage: u64, folder: &str, first: u64, stored: i64) -> ListedObject {
        let name = format!("app/@{lineage}/{folder}/{first:016x}-{first:016x}-0000000000000001.seg");
        ListedObject { name, size: 1, modified: Some(day(stored)) }
    }

    fn copy(lineage: u64, stored: i64) -> ListedObject {
        object(lineage, "0", 1, stored)
    }

    fn difference(lineage: u64, base: u64, stored: i64) -> ListedObject {
        object(lineage, &format!("after-{base}-0000000000000001"), 1, stored)
    }

    /// What has expired on day `now`, with a retention of 30 days and so many `snapshots`.
    fn expired_with(listed: &[ListedObject], snapshots: usize, now: i64) -> Vec<u64> {
        let retention = Retention { age: Duration::from_hours(30 * 24), snapshots, ..Retention::default() };
        expired_lineages(listed, OWN, &retention, day(now)).iter().map(|lineage| lineage.0).collect()
    }

    fn expired(listed: &[ListedObject]) -> Vec<u64> {
        expired_with(listed, 1, 100)
    }

    #[test]
    fn the_last_state_before_the_retention_stays() {
        assert_eq!(expired(&[copy(1, 10), copy(2, 20), copy(3, 40), copy(4, 80), copy(9, 100)]), [1, 2]);
        assert_eq!(expired(&[copy(1, 10), copy(9, 100)]), [0; 0]);
        assert_eq!(expired(&[copy(1, 10), copy(9, 20), object(9, "0", 2, 100)]), [1]);
    }

    #[test]
    fn a_lineage_with_a_recent_object_stays_with_all_after_it() {
        assert_eq!(
            expired(&[copy(1, 5), copy(2, 10), object(2, "0", 2, 90), copy(3, 20), copy(4, 30), copy(9, 100)]),
            [1]
        );
    }

    #[test]
    fn what_is_built_on_stays() {
        let listed = [copy(1, 5), copy(2, 10), difference(3, 2, 11), difference(4, 3, 12), copy(9, 100)];
        assert_eq!(expired(&listed), [1]);
        assert_eq!(expired(&[copy(1, 5), copy(2, 10), copy(3, 20), difference(9, 1, 100)]), [0; 0]);
    }

    #[test]
    fn enough_snapshots_stay() {
        assert_eq!(expired_with(&[copy(1, 5), copy(2, 10), copy(3, 20), copy(9, 100)], 3, 100), [1]);
    }

    #[test]
    fn one_wrong_clock_expires_nothing_early() {
        let listed = [copy(1, 80), copy(2, 85), copy(9, 100)];
        assert_eq!(expired_with(&listed, 1, 4000), [0; 0], "the machine's");
        assert_eq!(expired(&[copy(1, 80), copy(2, 85), copy(9, 4000)]), [0; 0], "the store's");
        // Ids tell what the machines' clocks said.
        assert_eq!(expired(&[copy(70, 5), copy(2, 10), copy(9, 100)]), [70]);
    }

    #[test]
    fn nothing_expires_at_a_store_without_times() {
        assert_eq!(expired(&[copy(1, 5), copy(2, 10), ListedObject { modified: None, ..copy(9, 100) }]), [0; 0]);
    }
}
