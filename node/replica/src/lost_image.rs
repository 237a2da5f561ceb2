//! Finds images that a node cannot continue by itself.

use std::time::Duration;

use seawall_host::task;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};

use crate::consensus::Replica;
use crate::store::image::ImageStore;

/// A cluster of one node leads itself within milliseconds.
const LEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Why this node cannot bring one of its images to the newest state with its own log; `None` if it can do so for all of
/// them. Call this at the start of a cluster's only node, before the images are folded.
pub async fn find_lost_image(replica: &Replica, images: &ImageStore) -> Option<String> {
    // If the log has lost its end, the databases in it are known only once the node leads.
    if !replica.catch_up(LEAD_TIMEOUT).await {
        return None;
    }
    let (replica, images) = (replica.clone(), images.clone());
    // This reads the position log several times for each image that lacks something.
    let searching = task::blocking(move || replica.databases().iter().find_map(|name| loss(&replica, &images, name)));
    searching.await.ok().flatten()
}

fn loss(replica: &Replica, images: &ImageStore, database: &DatabaseName) -> Option<String> {
    let head = replica.database(database)?.head;
    let (incarnation, head) = (Incarnation(head.incarnation), Txid(head.txid));
    let (folded, quarantined) = match images.get(database, incarnation).map(|image| image.status()) {
        Some(status) if status.quarantined.is_some() => (Txid::NONE, status.quarantined),
        status => (status.map_or(Txid::NONE, |status| status.position.txid), None),
    };
    if folded > head {
        return Some(format!("the log of `{database}` ends at txid {head}, but once had txid {folded}"));
    }
    if folded == head || folded >= replica.held_after(database, incarnation) {
        return None;
    }
    Some(match quarantined {
        Some(reason) => format!("the image of `{database}` is unusable: {reason}"),
        None if folded == Txid::NONE => format!("the image of `{database}` is missing"),
        None => format!("the image of `{database}` ends at txid {folded}, and the log no longer has what follows"),
    })
}
