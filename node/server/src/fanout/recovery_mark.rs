//! Tells the nodes that a recovery has given up that they must leave a destination alone.
//!
//! They have the same lineages as the recovered cluster, and would use the same txids for other states. They stop once
//! they reach that cluster, but perhaps they only reach its destinations. The mark is named after their uuid.

use seawall_destination::{Destination, DestinationError};
use seawall_host::probe::mutant;
use seawall_proto::object_name::recovery_mark_name;

/// Asks `destination` whether the nodes with the uuid `cluster` may still write there.
///
/// # Errors
/// [`DestinationError::Refused`] if they were given up, or the destination's.
pub(crate) async fn check_recovery_mark(destination: &dyn Destination, cluster: &[u8]) -> Result<(), DestinationError> {
    let name = recovery_mark_name(cluster);
    let is_marked = match destination.read(&name, 0, 1).await {
        Ok(_) => true,
        Err(DestinationError::NotFound { .. }) => false,
        // Root may have written it, or the node has no right to read.
        Err(DestinationError::Refused { .. }) => !destination.list(&name).await?.is_empty(),
        Err(error) => return Err(error),
    };
    if !is_marked || mutant("given-up-nodes-upload") {
        return Ok(());
    }
    let cause = format!(
        "`seawall cluster recover` has given up these nodes. If the recovered cluster is in use, stop them. If these are \
         the ones to keep, see that it never runs again, and delete {name} there"
    );
    Err(DestinationError::Refused { destination: destination.url().to_owned(), action: "write".to_owned(), cause })
}
