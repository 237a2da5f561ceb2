//! What must hold after all faults have ended: the cluster recovers, acknowledges a new write, uploads it everywhere,
//! and can restore every database from every node and every destination.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use seawall_host::net::ChannelOptions;
use seawall_host::time::{self, UnixMillis};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Incarnation, Position, Txid};
use seawall_server::restore::{ClusterSource, DestinationSource, RestoreSource, When};

use super::positions::{PositionWatch, has_excused_gap};
use super::retention_watch::RetentionWatch;
use crate::application::source::Source;
use crate::destination::{Bucket, Change};
use crate::fault_family::FaultFamily;
use crate::oracles::{acknowledged_is_kept, restored_equals_source, watermark};
use crate::random::Stream;
use crate::stage::Host;
use crate::stage::RestoreFailure;
use crate::stage::Stage;
use crate::stage::acknowledge::sync_once;
use crate::world;

/// How long the cluster may take to recover, in virtual time.
const HEALING: Duration = Duration::from_secs(90);

/// How long the remaining uploads may take.
pub(super) const UPLOADING: Duration = Duration::from_secs(180);

/// How long it may take to find and replace lost or damaged objects. This covers several verifications.
const MENDING: Duration = Duration::from_secs(240);

/// How many earlier states of each database are compared.
const EARLIER: usize = 3;
/// How many points in time each database is restored to.
const TIMES: usize = 2;

const HEALS: &str = "the cluster recovers once all faults have ended";
const ACKNOWLEDGED: &str = "no acknowledged write is lost";
const NEVER_WRONG: &str = "never a wrong database";
const GIVES_BACK: &str = "every node and every destination can restore every database";

/// Waits for `condition`, whose error says what is missing.
pub(super) async fn within<T>(limit: Duration, mut condition: impl FnMut() -> Result<T, String>) -> Option<T> {
    let deadline = time::Instant::now() + limit;
    loop {
        match condition() {
            Ok(found) => return Some(found),
            Err(missing) if time::Instant::now() > deadline => {
                world::current().violate(HEALS, format!("{missing} after {limit:?}"));
                return None;
            }
            Err(_) => time::sleep(Duration::from_millis(50)).await,
        }
    }
}

async fn within_time<T>(limit: Duration, what: &str, future: impl Future<Output = Result<T, String>>) -> Option<T> {
    let failure = match time::timeout(limit, future).await {
        Ok(Ok(output)) => return Some(output),
        Ok(Err(error)) => error,
        Err(_elapsed) => format!("it did not happen within {limit:?}"),
    };
    world::current().violate(HEALS, format!("{what}: {failure}"));
    None
}

/// Waits until the cluster works again and all nodes have caught up.
pub(super) async fn heals(stage: &Stage) {
    within(HEALING, || {
        let leader = stage.cluster.leader().ok_or("no node leads")?;
        let nodes = stage.cluster.nodes();
        let applied = nodes[leader].node().map_or(0, |node| node.replica().cluster().applied);
        for (index, it) in nodes.iter().enumerate().filter(|(_, it)| it.lost().is_none()) {
            let Some(node) = it.node() else {
                let why = it.refusal().unwrap_or_else(|| "no reason known".to_owned());
                return Err(format!("node {} does not run: {why}", index + 1));
            };
            let view = node.replica().cluster();
            if view.applied < applied || view.leader != Some(leader as u64 + 1) {
                let (number, behind) = (index + 1, view.applied);
                let said = view.problem.unwrap_or_default();
                return Err(format!(
                    "node {number} has applied {behind} of {applied} and considers {:?} the leader, not {} ({said})",
                    view.leader,
                    leader + 1
                ));
            }
        }
        Ok(())
    })
    .await;
}

/// Waits until every node's image of every database is intact and at the head.
pub(super) async fn images_heal(stage: &Stage) {
    within(HEALING, || {
        for (index, it) in stage.cluster.keepers() {
            let node = it.node().ok_or_else(|| format!("node {} does not run", index + 1))?;
            for name in node.replica().databases() {
                let Some(view) = node.replica().database(&name) else { continue };
                let number = index + 1;
                let image = node.images().get(&name, Incarnation(view.head.incarnation));
                let status = image.ok_or_else(|| format!("node {number} has no image of `{name}`"))?.status();
                let why = status.quarantined.unwrap_or_default();
                if !why.is_empty() || status.position.txid.0 < view.head.txid {
                    let (at, head) = (status.position.txid, view.head.txid);
                    return Err(format!("node {number}'s image of `{name}` is at {at}, the head at {head} ({why})"));
                }
            }
        }
        Ok(())
    })
    .await;
}

/// Makes a new write to each database, which must be acknowledged and reach every honest destination.
pub(super) async fn takes_a_fresh_write(stage: &Stage) {
    let honest: Vec<String> = stage.honest_buckets().map(|(_, bucket)| bucket.name().to_owned()).collect();
    for host in &stage.hosts {
        for source in host.application.sources() {
            fresh_write(host, source, &honest).await;
        }
    }
}

/// Makes a new write to each database, which must be acknowledged.
pub(super) async fn acknowledges_a_fresh_write(stage: &Stage) {
    for host in &stage.hosts {
        for source in host.application.sources() {
            fresh_write(host, source, &[]).await;
        }
    }
}

async fn fresh_write(host: &Host, source: &Source, honest: &[String]) {
    let name = source.name();
    if let Err(error) = host.application.write_once(source).await {
        return world::current().violate("the simulator can write", error.to_string());
    }
    let Some(handle) = within(HEALING, || host.handle(name).ok_or(format!("no agent ships `{name}`"))).await else {
        return;
    };
    let state = |what: &str| format!("{what} of `{name}` (the agent says {:?})", handle.status());
    let synced = async { sync_once(source, &handle, &host.acknowledgements).await.map_err(|error| error.to_string()) };
    if within_time(HEALING, &state("a fresh write"), synced).await.is_none() {
        return;
    }
    if honest.is_empty() {
        return;
    }
    let uploaded = async { handle.sync_to(honest).await.map_err(|error| error.to_string()) };
    within_time(UPLOADING, &state("the upload of a fresh write"), uploaded).await;
}

/// Waits until no honest destination is detached any more.
pub(super) async fn attaches_every_destination(stage: &Stage) {
    within(HEALING, || {
        let leader = stage.cluster.leader().and_then(|index| stage.cluster.nodes()[index].node());
        let node = leader.ok_or("no node leads")?;
        for name in node.replica().databases() {
            let view = node.replica().database(&name).ok_or("a database has disappeared")?;
            for progress in view.destinations.values().filter(|progress| progress.detached) {
                let bucket = stage.cluster.buckets().iter().position(|bucket| bucket.name() == progress.destination);
                if bucket.is_some_and(|index| !stage.is_liar(index)) {
                    return Err(format!("`{name}` is still detached at {}", progress.destination));
                }
            }
        }
        Ok(())
    })
    .await;
}

/// Waits until destinations that rot are repaired as far as possible. The remaining objects must lead to the watermark
/// again. Lost transactions that another honest destination still has must be back, or be reported as lost.
pub(super) async fn destinations_mend(stage: &Stage) {
    if !stage.configuration.has(FaultFamily::RottingPlaces) {
        return;
    }
    within(MENDING, || {
        let leader = stage.cluster.leader().and_then(|index| stage.cluster.nodes()[index].node());
        let node = leader.ok_or("no node leads")?;
        for name in node.replica().databases() {
            let view = node.replica().database(&name).ok_or("a database has disappeared")?;
            for (index, bucket) in
                stage.cluster.buckets().iter().enumerate().filter(|(index, _)| !stage.is_liar(*index))
            {
                let Some(progress) = view.destinations.get(bucket.name()) else { continue };
                let promised = Txid(progress.watermark);
                let whole = whole_objects(bucket, &name);
                let at = |error: String| format!("`{name}` at {}: {error}", bucket.name());
                watermark::check(whole.iter().copied(), promised).map_err(at)?;
                let said = view.verifications.get(bucket.name());
                let said = said.ok_or_else(|| at("it was never verified".to_owned()))?;
                if said.problems > 0 || said.lost_transactions > 0 {
                    continue;
                }
                let others = stage.cluster.buckets().iter().enumerate();
                let others = others.filter(|(other, _)| *other != index && !stage.is_liar(*other));
                let had: Vec<ObjectName> = others.flat_map(|(_, other)| whole_objects(other, &name)).collect();
                // History may start anywhere. But what a verification has seen must stay until retention deletes single
                // transactions.
                let floor = progress.floors.unwrap_or_default().level_zero;
                let is_promised = |lost: &ObjectName| {
                    let is_seen = lost.first.0 >= said.first_txid && lost.last <= promised;
                    is_seen && lost.last.0 >= floor
                };
                if let Some(missing) = missing_transactions(bucket, &name, &had, is_promised) {
                    return Err(at(format!(
                        "{missing} was lost and not reported, although another destination has it"
                    )));
                }
            }
        }
        Ok(())
    })
    .await;
}

/// The intact objects of a database at a destination.
fn whole_objects(bucket: &Bucket, name: &DatabaseName) -> Vec<ObjectName> {
    let corrupted = bucket.corrupted();
    let names = bucket.names().into_iter().filter(|object| !corrupted.contains(object));
    names.filter_map(|object| object.strip_prefix(&format!("{name}/"))?.parse().ok()).collect()
}

/// A level 0 object that a destination has lost, although it was promised and is in `had`, and whose transactions are
/// not in other objects.
fn missing_transactions(
    bucket: &Bucket,
    name: &DatabaseName,
    had: &[ObjectName],
    is_promised: impl Fn(&ObjectName) -> bool,
) -> Option<ObjectName> {
    let parse = |object: String| object.strip_prefix(&format!("{name}/"))?.parse::<ObjectName>().ok();
    let there: Vec<ObjectName> = bucket.names().into_iter().filter_map(parse).collect();
    let holds = |it: &ObjectName, txid: u64| it.level == Level::Log && (it.first.0..=it.last.0).contains(&txid);
    let is_there = |lost: &ObjectName| (lost.first.0..=lost.last.0).all(|txid| there.iter().any(|it| holds(it, txid)));
    let mut lost = bucket.forgotten().into_iter().filter_map(parse);
    lost.find(|lost| lost.level == Level::Log && is_promised(lost) && had.contains(lost) && !is_there(lost))
}

/// Restores every database from everywhere, and compares it with its source. Applications must not write meanwhile.
pub(super) async fn gives_everything_back(stage: &Stage, watch: &PositionWatch, retention: &RetentionWatch) {
    for host in &stage.hosts {
        for source in host.application.sources() {
            for (index, _) in stage.cluster.keepers() {
                let from = Origin::Node(index);
                newest(stage, host, source, watch, from, Expect::Everything).await;
            }
            for index in 0..stage.cluster.buckets().len() {
                let expect = if stage.is_liar(index) { Expect::NoLie } else { Expect::Everything };
                newest(stage, host, source, watch, Origin::Bucket(index), expect).await;
            }
            earlier(stage, source, watch, retention).await;
            at_times(stage, source, watch, retention).await;
            for index in 0..stage.cluster.buckets().len() {
                is_sound(stage, source, index).await;
            }
        }
    }
}

/// Every honest destination gives back the newest state of every database. Applications must not write meanwhile.
pub(super) async fn destinations_give_back(stage: &Stage) {
    let watch = PositionWatch::default();
    for (host, source) in stage.sources() {
        for (index, _) in stage.honest_buckets() {
            newest(stage, host, source, &watch, Origin::Bucket(index), Expect::Everything).await;
        }
    }
}

/// Verifies everything that a destination has of a database. Only objects that rotted there may be damaged.
async fn is_sound(stage: &Stage, source: &Source, index: usize) {
    let bucket = &stage.cluster.buckets()[index];
    if stage.is_liar(index) {
        return;
    }
    // Failures to read or list objects are detected elsewhere.
    let Ok(report) = stage.operator.verify(Origin::Bucket(index).source(stage, source)).await else { return };
    // The object may have been repaired meanwhile.
    let journal = bucket.journal().into_iter();
    let rotten: Vec<String> =
        journal.filter(|entry| matches!(entry.change, Change::Corrupted { .. })).map(|entry| entry.name).collect();
    let prefix = source.name();
    for finding in report.damaged {
        if !rotten.contains(&format!("{prefix}/{}", finding.object)) {
            let text = format!("{}/{}: {}", bucket.name(), finding.object, finding.cause);
            return world::current().violate("uploaded objects are intact", text);
        }
    }
}

/// What a restore from an origin must return.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expect {
    /// The newest state.
    Everything,
    /// All acknowledged commits, if it returns anything.
    Acknowledged,
    /// Any state that the source had, if it returns anything.
    NoLie,
}

/// The origin of a restore.
#[derive(Clone, Copy, Debug)]
pub(super) enum Origin {
    /// A node, counted from 0.
    Node(usize),
    /// A node, counted from 0. If it has no leader, its own newest state is enough.
    Stale(usize),
    /// A destination, counted from 0.
    Bucket(usize),
}

impl Origin {
    /// Every node that is not lost and keeps databases, and every destination.
    pub(super) fn all(stage: &Stage) -> Vec<Self> {
        let nodes = stage.cluster.keepers().map(|(index, _)| Self::Node(index));
        nodes.chain((0..stage.cluster.buckets().len()).map(Self::Bucket)).collect()
    }

    pub(super) fn source(
        self,
        stage: &Stage,
        source: &Source,
    ) -> Box<dyn Fn() -> Arc<dyn RestoreSource> + Send + Sync> {
        let name = source.name().clone();
        match self {
            Self::Node(index) | Self::Stale(index) => {
                let stale = matches!(self, Self::Stale(_));
                let address = stage.cluster.nodes()[index].address.clone();
                Box::new(move || {
                    Arc::new(ClusterSource::new(vec![address.clone()], name.clone(), stale, ChannelOptions::default()))
                })
            }
            Self::Bucket(index) => {
                let bucket = stage.cluster.buckets()[index].clone();
                Box::new(move || Arc::new(DestinationSource::new(bucket.destination(), name.clone())))
            }
        }
    }
}

/// Restores the newest state and checks it.
pub(super) async fn newest(
    stage: &Stage,
    host: &Host,
    source: &Source,
    watch: &PositionWatch,
    origin: Origin,
    expect: Expect,
) {
    let world = world::current();
    let name = source.name();
    let acknowledged: Vec<_> = host.acknowledgements.all().into_iter().filter(|it| it.database == *name).collect();
    let truth = source.with_history(|history| history.newest().map(|(_, state)| state.content.checksum));
    let given = match stage.operator.restore(origin.source(stage, source), When::Newest, None).await {
        Ok(given) => given,
        Err(RestoreFailure::Broken(why)) => {
            return world.violate(NEVER_WRONG, format!("`{name}` from {origin:?}: {why}"));
        }
        Err(error) if expect == Expect::Everything => {
            return world.violate(GIVES_BACK, format!("`{name}` from {origin:?}: {error}"));
        }
        Err(_) => return,
    };
    watch.observe(name, &given.position, &format!("a restore from {origin:?}"));
    let compared = source
        .with_history(|history| restored_equals_source::check(&given.image, given.page_size, &given.position, history));
    if let Err(error) = compared {
        return world.violate(NEVER_WRONG, format!("`{name}` from {origin:?}: {error}"));
    }
    if expect == Expect::NoLie {
        return;
    }
    if let Err(error) = acknowledged_is_kept::check(&acknowledged, &given.position, &watch.checksums(name)) {
        return world.violate(ACKNOWLEDGED, format!("from {origin:?}: {error}"));
    }
    if expect == Expect::Everything && truth != Some(given.position.checksum) {
        let text = format!("`{name}` from {origin:?} is {}, but the source is at {truth:?}", given.position);
        world.violate(GIVES_BACK, text);
    }
}

/// Asks an origin for its newest state, like the start of a restore, but reads no data.
pub(super) async fn plan_restore(stage: &Stage, source: &Source, origin: Origin) {
    // There is no promise about the answer.
    let _ = stage.operator.plan_restore(origin.source(stage, source)).await;
}

/// Restores some earlier states and checks them.
async fn earlier(stage: &Stage, source: &Source, watch: &PositionWatch, retention: &RetentionWatch) {
    let world = world::current();
    let name = source.name();
    let seen = watch.of(name);
    for _ in 0..EARLIER {
        let chosen: Option<(Position, Origin)> = world.draw(Stream::Oracles, |random| {
            let position = *random.pick(&seen)?;
            Some((position, *random.pick(&Origin::all(stage))?))
        });
        let Some((position, origin)) = chosen else { return };
        let make = origin.source(stage, source);
        let given = stage.operator.restore(make, When::Txid(position.txid), None).await;
        let given = match given {
            Ok(given) => given,
            // If a leader never had the log that a destination lacks, the destination continues from a snapshot, with a
            // reported gap.
            Err(RestoreFailure::Refused(_)) if has_excused_gap(stage) => continue,
            Err(RestoreFailure::Refused(_)) if retention.has_expired(stage, name, position.txid) => continue,
            // Objects that two destinations have lost cannot be repaired, and recent damage may not have been found
            // yet. This also affects objects that nodes fetch.
            Err(RestoreFailure::Refused(_)) if stage.configuration.has(FaultFamily::RottingPlaces) => continue,
            // It may have lost anything, but what it returns must be correct.
            Err(RestoreFailure::Refused(_)) if matches!(origin, Origin::Bucket(index) if stage.is_liar(index)) => {
                continue;
            }
            Err(error) => {
                return world.violate(GIVES_BACK, format!("`{name}` at {position} from {origin:?}: {error}"));
            }
        };
        if given.position != position {
            let text = format!("`{name}` at {position} was requested, but {origin:?} returned {}", given.position);
            return world.violate(NEVER_WRONG, text);
        }
        let compared = source.with_history(|history| {
            restored_equals_source::check(&given.image, given.page_size, &given.position, history)
        });
        if let Err(error) = compared {
            return world.violate(NEVER_WRONG, format!("`{name}` at {position} from {origin:?}: {error}"));
        }
    }
}

/// Restores the database to some points in time, and checks the results.
async fn at_times(stage: &Stage, source: &Source, watch: &PositionWatch, retention: &RetentionWatch) {
    let world = world::current();
    let name = source.name();
    for _ in 0..TIMES {
        let Some(time) = watch.times.pick(name) else { return };
        let origins = Origin::all(stage);
        let Some(origin) = world.draw(Stream::Oracles, |random| random.pick(&origins).copied()) else { return };
        // Objects that two destinations have lost cannot be repaired, and recent damage may not have been found yet.
        let may_lack = has_excused_gap(stage)
            || stage.configuration.has(FaultFamily::RottingPlaces)
            || matches!(origin, Origin::Bucket(index) if stage.is_liar(index));
        let when = When::Time(UnixMillis(time));
        let given = match stage.operator.restore(origin.source(stage, source), when, None).await {
            Ok(given) => given,
            Err(RestoreFailure::Refused(_)) if may_lack => continue,
            // The remaining history starts later.
            Err(RestoreFailure::Refused(_)) if retention.has_expired(stage, name, Txid::NONE) => {
                continue;
            }
            Err(error) => {
                return world.violate(GIVES_BACK, format!("`{name}` as of {time} from {origin:?}: {error}"));
            }
        };
        let may_lack = may_lack || retention.has_expired(stage, name, given.position.txid);
        watch.times.judge(name, time, &given.position, may_lack, &format!("{origin:?}"));
        watch.observe(name, &given.position, &format!("a restore to a time from {origin:?}"));
        let compared = source.with_history(|history| {
            restored_equals_source::check(&given.image, given.page_size, &given.position, history)
        });
        if let Err(error) = compared {
            return world.violate(NEVER_WRONG, format!("`{name}` as of {time} from {origin:?}: {error}"));
        }
    }
}
