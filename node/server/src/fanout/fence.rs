//! Fences tell a cluster that another one has taken over a database at a destination.
//!
//! A cluster that takes a database over first creates a fence at the destination, an object with the next free number,
//! and then reads the newest state. Only one cluster can create each number. After each upload, and before it reports
//! that upload to anybody, a cluster looks for a fence after its own. So either it finds the new fence, or its upload
//! came first and the new cluster reads it. This does not depend on clocks.
//!
//! A copied data directory is the same cluster, at another place. When it starts there, it sets a fence, too.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use prost::Message;
use seawall_destination::{Destination, DestinationError, NamedDestination};
use seawall_host::time::{self, UnixMillis};
use seawall_proto::cluster_uuid;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{FENCES, fence_name, number_of_fence, origin_name};
use seawall_proto::position::Lineage;
use seawall_proto::v1;

/// Size limit of a fence, in bytes.
const MAX_FENCE_BYTES: u64 = 4 << 10;
/// How many numbers to try while other clusters are faster.
const ATTEMPTS: usize = 20;
/// How long a destination may take to store a fence before a restore continues without it.
const SET_TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster's standing at a destination: whether another one has taken over.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum FenceStatus {
    /// The newest fence is the cluster's own, and has this number; 0 if there is none.
    Newest(u64),
    /// The same, but it has only just replaced one that the cluster had set at another place. If a copy runs there, it
    /// may still be uploading something.
    Moved(u64),
    /// Another cluster has set a later fence. The number is that of the cluster's own fence; 0 if its origin already
    /// names it.
    FencedOff(v1::Fence, u64),
}

impl FenceStatus {
    /// The number of the cluster's own fence.
    pub(super) const fn own(&self) -> u64 {
        match self {
            Self::Newest(number) | Self::Moved(number) | Self::FencedOff(_, number) => *number,
        }
    }
}

/// The fence that `cluster` stores at `destination` while it runs at `place`. Fences are never encrypted, so where
/// other objects are, it leaves the holder out.
pub(super) fn fence_of(destination: &dyn Destination, (cluster, place): (Bytes, u64), holder: &str) -> v1::Fence {
    let holder = if destination.encryption().is_some() { String::new() } else { holder.to_owned() };
    v1::Fence { cluster, holder, time_ms: UnixMillis::now().0, place }
}

/// Whether two fences are of the same cluster at the same place.
fn is_same(fence: &v1::Fence, other: &v1::Fence) -> bool {
    (&fence.cluster, fence.place) == (&other.cluster, other.place)
}

/// Before this leader's first upload of `lineage`: sets a fence, unless the newest one is already the cluster's `own`.
///
/// But if the lineage has already begun there, or continues a state that was read after setting an own fence, the
/// newest fence is later, and the cluster is fenced off.
///
/// A cluster that was recovered after losing its majority continues after the fences that it set before. It sets
/// another one, for the nodes that were given up: they may still run. So does one that runs at another place than
/// before: it may be a copy.
///
/// # Errors
/// The destination's.
pub(super) async fn ensure_fence(
    destination: &dyn Destination,
    database: &DatabaseName,
    (lineage, is_restored): (Lineage, bool),
    own: &v1::Fence,
) -> Result<FenceStatus, DestinationError> {
    let Some((number, newest)) = newest(destination, database).await? else {
        let has_begun = has_begun(destination, database, lineage).await?;
        return if has_begun {
            Ok(FenceStatus::Newest(0))
        } else {
            set(destination, database, own).await.map(FenceStatus::Newest)
        };
    };
    if is_same(&newest, own) {
        return Ok(FenceStatus::Newest(number));
    }
    if newest.cluster == own.cluster {
        return set(destination, database, own).await.map(FenceStatus::Moved);
    }
    if cluster_uuid::continues(&own.cluster, &newest.cluster) {
        return set(destination, database, own).await.map(FenceStatus::Newest);
    }
    if has_begun(destination, database, lineage).await? {
        return Ok(FenceStatus::FencedOff(newest, 0));
    }
    if is_restored {
        // The origin names the older fence, so that its uploads never count as newer than those after the later fence.
        let before = own_before(destination, database, number, own).await?;
        return Ok(FenceStatus::FencedOff(newest, before));
    }
    set(destination, database, own).await.map(FenceStatus::Newest)
}

/// Fences off every other cluster that writes the database to `destinations`. Returns whether that worked everywhere.
pub(super) async fn fence_off(
    destinations: &[NamedDestination],
    database: &DatabaseName,
    (cluster, place): (&Bytes, u64),
    holder: &str,
) -> bool {
    for _ in 0..ATTEMPTS {
        let setting = destinations.iter().map(|named| async move {
            let own = fence_of(&*named.destination, (cluster.clone(), place), holder);
            let number = match time::timeout(SET_TIMEOUT, set(&*named.destination, database, &own)).await {
                Ok(set) => set.map_err(|error| error.to_string()),
                Err(time::Elapsed) => Err(format!("no answer within {SET_TIMEOUT:?}")),
            };
            number.map_err(|error| {
                tracing::warn!(
                    %database,
                    destination = named.name,
                    error,
                    "cannot store a fence there: a cluster that still writes this database will not notice the takeover"
                );
            })
        });
        let Ok(numbers) = join_all(setting).await.into_iter().collect::<Result<Vec<u64>, ()>>() else { return false };
        if destinations.len() == 1 {
            return true;
        }
        // If two clusters take over at once, the same one must be the last at every destination.
        let looking =
            destinations.iter().zip(numbers).map(|(named, number)| after(&*named.destination, database, number));
        if join_all(looking).await.into_iter().all(|later| matches!(later, Ok(None))) {
            return true;
        }
    }
    false
}

/// The number of the cluster's last fence before `number`. If others have set very many since, 1 is close enough.
async fn own_before(
    destination: &dyn Destination,
    database: &DatabaseName,
    number: u64,
    own: &v1::Fence,
) -> Result<u64, DestinationError> {
    for before in (1..number).rev().take(ATTEMPTS) {
        let fence = at(destination, database, before).await?.unwrap_or_default();
        if fence.cluster == own.cluster || cluster_uuid::continues(&own.cluster, &fence.cluster) {
            return Ok(before);
        }
    }
    Ok(1)
}

/// Whether the destination has the origin of a lineage.
async fn has_begun(
    destination: &dyn Destination,
    database: &DatabaseName,
    lineage: Lineage,
) -> Result<bool, DestinationError> {
    Ok(!destination.list(&format!("{database}/{}", origin_name(lineage))).await?.is_empty())
}

/// The newest fence there, and its number.
pub(super) async fn newest(
    destination: &dyn Destination,
    database: &DatabaseName,
) -> Result<Option<(u64, v1::Fence)>, DestinationError> {
    let listed = destination.list(&format!("{database}/{FENCES}")).await?;
    let prefix = format!("{database}/");
    let number = listed.iter().filter_map(|object| number_of_fence(object.name.strip_prefix(&prefix)?)).max();
    let Some(number) = number else { return Ok(None) };
    let fence = at(destination, database, number).await?.unwrap_or_default();
    Ok(Some((number, fence)))
}

/// The fence after the one with this number, if there is one.
///
/// # Errors
/// The destination's.
pub(super) async fn after(
    destination: &dyn Destination,
    database: &DatabaseName,
    number: u64,
) -> Result<Option<v1::Fence>, DestinationError> {
    at(destination, database, number.saturating_add(1)).await
}

/// The fence with this number, if there is one. An unreadable fence counts, too.
async fn at(
    destination: &dyn Destination,
    database: &DatabaseName,
    number: u64,
) -> Result<Option<v1::Fence>, DestinationError> {
    match destination.read(&format!("{database}/{}", fence_name(number)), 0, MAX_FENCE_BYTES).await {
        Ok(content) => Ok(Some(v1::Fence::decode(content).unwrap_or_default())),
        Err(DestinationError::NotFound { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Sets the cluster's `own` fence, unless it is already the newest. Returns its number.
async fn set(destination: &dyn Destination, database: &DatabaseName, own: &v1::Fence) -> Result<u64, DestinationError> {
    let mut last = newest(destination, database).await?;
    for _ in 0..ATTEMPTS {
        let next = match &last {
            Some((number, fence)) if is_same(fence, own) => return Ok(*number),
            Some((number, _)) => number.saturating_add(1),
            None => 1,
        };
        let name = format!("{database}/{}", fence_name(next));
        destination.create(&name, vec![Bytes::from(own.encode_to_vec())]).await?;
        // Read it back to see whose it is: the response may have been lost, or the destination may ignore conditions.
        last = Some((next, at(destination, database, next).await?.unwrap_or_default()));
    }
    Err(DestinationError::Unavailable {
        destination: destination.url().to_owned(),
        action: format!("take over {database}"),
        cause: "other clusters keep taking over".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use seawall_destination::{DestinationConfig, DestinationOptions, Retention, VerificationOptions, Windows, open};

    use super::*;

    fn destination_at(directory: &tempfile::TempDir, name: &str) -> NamedDestination {
        seawall_host::real::install();
        let config = DestinationConfig {
            name: name.to_owned(),
            url: format!("file://{}/{name}", directory.path().display()),
            windows: Windows::default(),
            retention: Retention::default(),
            verification: VerificationOptions::default(),
            options: DestinationOptions::default(),
            encrypt: None,
        };
        open(&config, &|_| None).unwrap()
    }

    fn database() -> DatabaseName {
        "app".parse().unwrap()
    }

    fn cluster(name: &'static str) -> Bytes {
        Bytes::from_static(name.as_bytes())
    }

    #[tokio::test]
    async fn of_many_that_begin_at_once_one_is_the_last_at_every_place() {
        let directory = tempfile::tempdir().unwrap();
        let destinations = [destination_at(&directory, "one"), destination_at(&directory, "two")];
        let clusters = ["a", "b", "c", "d"];
        let setting = clusters.map(async |name| fence_off(&destinations, &database(), (&cluster(name), 0), name).await);
        assert_eq!(join_all(setting).await, [true; 4]);
        let mut last = Vec::new();
        for named in &destinations {
            let (number, fence) = newest(&*named.destination, &database()).await.unwrap().unwrap();
            assert!(number >= clusters.len() as u64, "no fence is replaced");
            last.push(fence.holder);
        }
        assert_eq!(last[0], last[1]);
    }

    #[tokio::test]
    async fn a_cluster_keeps_its_fence_until_another_sets_a_later_one() {
        let directory = tempfile::tempdir().unwrap();
        let named = destination_at(&directory, "one");
        let destination = &*named.destination;
        let begun = Lineage(5);
        let ensure_fence = async |name, lineage, is_restored| {
            let own = fence_of(destination, (cluster(name), 0), name);
            ensure_fence(destination, &database(), (lineage, is_restored), &own).await.unwrap()
        };
        assert_eq!(ensure_fence("old", begun, false).await, FenceStatus::Newest(1));
        destination.create(&format!("app/{}", origin_name(begun)), vec![cluster("origin")]).await.unwrap();
        assert_eq!(ensure_fence("old", begun, false).await, FenceStatus::Newest(1), "a restart");
        assert!(fence_off(std::slice::from_ref(&named), &database(), (&cluster("new"), 0), "new").await);
        assert_eq!(ensure_fence("new", Lineage(6), true).await, FenceStatus::Newest(2));
        let FenceStatus::FencedOff(by, 0) = ensure_fence("old", begun, false).await else { panic!("it was not told") };
        assert_eq!(by.holder, "new");
        // It restored the database, but another cluster took over before its first upload.
        for name in ["between", "last"] {
            assert!(fence_off(std::slice::from_ref(&named), &database(), (&cluster(name), 0), name).await);
        }
        let FenceStatus::FencedOff(by, own) = ensure_fence("between", Lineage(7), true).await else {
            panic!("it was not told")
        };
        assert_eq!((by.holder.as_str(), own), ("last", 3));
        assert_eq!(ensure_fence("with a file of its own", Lineage(8), false).await, FenceStatus::Newest(5));
        assert_eq!(after(destination, &database(), 5).await.unwrap(), None);
    }

    #[tokio::test]
    async fn a_copy_of_a_cluster_sets_a_fence_of_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let named = destination_at(&directory, "one");
        let destination = &*named.destination;
        let ensure_fence = async |place| {
            let own = fence_of(destination, (cluster("same"), place), "app");
            ensure_fence(destination, &database(), (Lineage(5), false), &own).await.unwrap()
        };
        assert_eq!(ensure_fence(7).await, FenceStatus::Newest(1));
        assert_eq!(ensure_fence(7).await, FenceStatus::Newest(1), "a restart");
        assert_eq!(ensure_fence(8).await, FenceStatus::Moved(2));
        assert_eq!(ensure_fence(8).await, FenceStatus::Newest(2));
        assert_eq!(after(destination, &database(), 1).await.unwrap().unwrap().place, 8);
    }

    #[tokio::test]
    async fn a_recovered_cluster_takes_over_from_the_one_that_it_was() {
        let directory = tempfile::tempdir().unwrap();
        let named = destination_at(&directory, "one");
        let destination = &*named.destination;
        let before = cluster_uuid::begun_by(1, [7; 6]);
        let after = cluster_uuid::recovered_by(2, before).unwrap();
        let ensure_fence = async |uuid: [u8; 16]| {
            let own = fence_of(destination, (Bytes::copy_from_slice(&uuid), 0), "app");
            ensure_fence(destination, &database(), (Lineage(5), false), &own).await.unwrap()
        };
        assert_eq!(ensure_fence(before).await, FenceStatus::Newest(1));
        destination.create(&format!("app/{}", origin_name(Lineage(5))), vec![cluster("origin")]).await.unwrap();
        assert_eq!(ensure_fence(after).await, FenceStatus::Newest(2));
        assert_eq!(ensure_fence(after).await, FenceStatus::Newest(2), "another leader");
        assert!(matches!(ensure_fence(before).await, FenceStatus::FencedOff(_, 0)));
    }
}
