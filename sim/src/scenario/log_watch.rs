//! Reads the nodes' logs, and compares them with what was committed.

use std::sync::Arc;
use std::time::Duration;

use seawall_host::time;
use seawall_proto::position::{Incarnation, Txid};
use seawall_replica::consensus::Replica;
use seawall_replica::store::image::ImageStore;
use tokio::sync::oneshot;

use crate::oracles::log_gives_history;
use crate::random::Stream;
use crate::stage::{Stage, due_databases};
use crate::world;

/// How long to wait for a paused node.
const STANDSTILL: Duration = Duration::from_secs(10);

/// The maximum number of records to read from a log for each database.
const MAX_RECORDS: usize = 5_000;

/// Reads the log of one node after another until dropped.
pub(super) async fn watch(stage: Arc<Stage>) {
    let nodes = stage.cluster.nodes().len();
    let pause = Duration::from_secs(2)..Duration::from_secs(8);
    loop {
        let draw = |random: &mut crate::random::Random| (random.duration(pause.clone()), random.index(nodes));
        let (pause, index) = world::current().draw(Stream::Oracles, draw);
        time::sleep(pause).await;
        look(&stage, index, true).await;
    }
}

/// Reads the logs of all nodes.
pub(super) async fn look_at_all(stage: &Stage) {
    for index in 0..stage.cluster.nodes().len() {
        look(stage, index, false).await;
    }
}

/// Reads everything that a node's log has of each database. While the run goes on, an image may be further behind than
/// the log reaches (`may_lack`).
async fn look(stage: &Stage, index: usize, may_lack: bool) {
    let it = &stage.cluster.nodes()[index];
    let Some(node) = it.node().filter(|_| it.lost().is_none()) else { return };
    let (replica, images) = (node.replica().clone(), node.images().clone());
    drop(node);
    let (answer, answered) = oneshot::channel();
    world::current().spawn_on(it.machine, async move {
        let _ = answer.send(read(&replica, &images, may_lack).await);
    });
    // A node that stops meanwhile returns nothing.
    if let Ok(Ok(Err(error))) = time::timeout(STANDSTILL, answered).await {
        world::current().violate("a node's log gives what was committed", format!("node {}: {error}", index + 1));
    }
}

async fn read(replica: &Replica, images: &ImageStore, may_lack: bool) -> Result<(), String> {
    let databases = if may_lack { due_databases(replica.databases()) } else { replica.databases() };
    for name in databases {
        let Some(view) = replica.database(&name) else { continue };
        let incarnation = Incarnation(view.head.incarnation);
        for record in replica.segments(&name, incarnation, Txid::NONE, MAX_RECORDS) {
            // Failed reads of the disk are not the log's fault.
            let Ok(parts) = replica.segment_bytes(&record).await else { continue };
            let status = images.get(&name, incarnation).map(|image| image.status());
            let folded = status.filter(|status| status.quarantined.is_none()).map(|status| status.position.txid);
            // The node knows about the gap between image and log, and fetches another node's image.
            let is_missing = |folded: Txid| folded < replica.held_after(&name, incarnation);
            let is_awaited = |folded: Txid| is_missing(folded) && (may_lack || folded == Txid::NONE);
            let folded = folded.filter(|folded| !is_awaited(*folded));
            log_gives_history::check(&record, parts, folded).map_err(|error| format!("`{name}`: {error}"))?;
        }
    }
    Ok(())
}
