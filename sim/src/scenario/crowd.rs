//! What must hold for a crowd after all faults have ended. Every database is compared with its source on every node,
//! but only a few are restored.

use std::sync::Arc;

use seawall_proto::checksum::Checksum;

use super::finale::{self, Expect, Origin, UPLOADING};
use super::positions::PositionWatch;
use crate::application::source::Source;
use crate::random::{Random, Stream};
use crate::stage::{Host, Stage};
use crate::world;

/// How many databases of each host are written at the end, and how many are restored.
const SAMPLE: usize = 5;

fn some_of(host: &Host) -> Vec<Arc<Source>> {
    let sources = host.application.sources();
    let pick = |random: &mut Random| (0..SAMPLE).map(|_| sources[random.index(sources.len())].clone()).collect();
    world::current().draw(Stream::Oracles, pick)
}

/// Writes to some databases, and waits until all are in their newest state on every node and at every honest
/// destination. Applications must not write meanwhile.
pub(super) async fn arrives(stage: &Stage) {
    for host in &stage.crowd {
        for source in some_of(host) {
            if let Err(error) = host.application.write_once(&source).await {
                return world::current().violate("the simulator can write", error.to_string());
            }
        }
    }
    let mut awaited: Vec<&Arc<Source>> = stage.crowd.iter().flat_map(|host| host.application.sources()).collect();
    finale::within(UPLOADING, || {
        while let Some(source) = awaited.last() {
            has_arrived(stage, source)?;
            awaited.pop();
        }
        Ok(())
    })
    .await;
}

/// Checks that the newest state of a database is everywhere.
///
/// # Errors
/// Where it is missing.
fn has_arrived(stage: &Stage, source: &Source) -> Result<(), String> {
    let name = source.name();
    let newest = source.with_history(|history| history.newest().map(|(_, state)| state.content.checksum));
    for (index, it) in stage.cluster.keepers() {
        let number = index + 1;
        let node = it.node().ok_or_else(|| format!("node {number} does not run"))?;
        let view = node.replica().database(name).ok_or_else(|| format!("node {number} does not know `{name}`"))?;
        let head = Checksum(view.head.checksum);
        if newest != Some(head) {
            return Err(format!("`{name}` is {head} on node {number}, but its source is {newest:?}"));
        }
        for (index, bucket) in stage.cluster.buckets().iter().enumerate() {
            let reached = view.destinations.get(bucket.name()).map(|known| (known.incarnation, known.watermark));
            if reached != Some((view.head.incarnation, view.head.txid)) && !stage.is_liar(index) {
                return Err(format!("according to node {number}, {} does not have the newest `{name}`", bucket.name()));
            }
        }
    }
    Ok(())
}

/// Restores some databases, each from one node or destination, and compares them with their sources.
pub(super) async fn gives_some_back(stage: &Stage, watch: &PositionWatch) {
    for host in &stage.crowd {
        for source in some_of(host) {
            let origins = Origin::all(stage);
            let Some(origin) = world::current().draw(Stream::Oracles, |random| random.pick(&origins).copied()) else {
                return;
            };
            let lies = matches!(origin, Origin::Bucket(index) if stage.is_liar(index));
            let expect = if lies { Expect::NoLie } else { Expect::Everything };
            finale::newest(stage, host, &source, watch, origin, expect).await;
        }
    }
}
