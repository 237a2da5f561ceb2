//! Tells the nodes that a recovery has given up that they must leave a destination alone.
//!
//! They have the same lineages as the recovered cluster, and would use the same txids for other states. They stop once
//! they reach that cluster, but perhaps they only reach its destinations.

use bytes::Bytes;
use seawall_destination::{Destination, DestinationError};
use seawall_host::probe::mutant;
use seawall_proto::object_name::recovery_mark_name;

/// For whoever finds the object.
const CONTENT: &str = "A Seawall cluster was recovered. This keeps its former nodes from writing here.\n";

/// Records at `destination` that the nodes with the uuid `cluster` are given up.
///
/// # Errors
/// The destination's.
pub async fn store_recovery_mark(destination: &dyn Destination, cluster: &[u8]) -> Result<(), DestinationError> {
    destination.create(&recovery_mark_name(cluster), vec![Bytes::from(CONTENT)]).await.map(drop)
}

/// Asks `destination` whether the nodes with the uuid `cluster` may still write there.
///
/// # Errors
/// [`DestinationError::Refused`] if they were given up, or that the destination is unavailable.
pub(crate) async fn check_recovery_mark(destination: &dyn Destination, cluster: &[u8]) -> Result<(), DestinationError> {
    let name = recovery_mark_name(cluster);
    match destination.read(&name, 0, 1).await {
        Ok(_) if mutant("given-up-nodes-upload") => Ok(()),
        Ok(_) => Err(DestinationError::Refused {
            destination: destination.url().to_owned(),
            action: "write".to_owned(),
            cause: format!(
                "the cluster was recovered without these nodes. Stop them, and empty their data directories. If they \
                 are the ones to keep, stop the recovered cluster instead, and delete {name} there"
            ),
        }),
        // Uploads do not need the right to read.
        Err(DestinationError::NotFound { .. } | DestinationError::Refused { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}
