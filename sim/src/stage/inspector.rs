//! An operator who asks for the status, and tests it with restores.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use seawall_host::net::{Address, Channel, ChannelOptions};
use seawall_host::{disk, time};
use seawall_proto::checksum::Checksum;
use seawall_proto::v1::cluster_client::ClusterClient;
use seawall_proto::v1::{GetStatusRequest, GetStatusResponse};
use seawall_server::health::whole_status;
use seawall_server::restore::{DestinationSource, Outcome, RestoreOptions};
use tokio::sync::oneshot;

use super::operator::{self, RestoreFailure};
use crate::application::history::Content;
use crate::world::{self, Machine};

/// How long it waits for a status.
const PATIENCE: Duration = Duration::from_secs(10);

/// Its machine is never killed, cut off or slowed down.
pub struct Inspector {
    machine: Machine,
    restores: AtomicU64,
}

impl Inspector {
    /// An inspector at `machine`, which nothing else uses.
    pub fn new(machine: Machine) -> Self {
        Self { machine, restores: AtomicU64::new(0) }
    }

    /// The whole status according to the node at `address`; `None` if it does not answer.
    pub async fn status(&self, address: Address) -> Option<GetStatusResponse> {
        let (answer, answered) = oneshot::channel();
        world::current().spawn_on(self.machine, async move {
            let client = ClusterClient::new(Channel::new(&address, ChannelOptions::default()));
            let ask = |from| {
                let (mut client, request) = (client.clone(), GetStatusRequest { from, ..GetStatusRequest::default() });
                async move { client.get_status(request).await.map(tonic::Response::into_inner) }
            };
            let _ = answer.send(time::timeout(PATIENCE, whole_status(ask)).await);
        });
        answered.await.ok()?.ok()?.ok()
    }

    /// Restores the newest state, and returns the checksum of the file.
    ///
    /// # Errors
    /// [`RestoreFailure`].
    pub async fn restore(&self, source: DestinationSource) -> Result<Checksum, RestoreFailure> {
        let output = format!("/restored/{}.db", self.restores.fetch_add(1, Ordering::Relaxed));
        let (answer, answered) = oneshot::channel();
        world::current().spawn_on(self.machine, async move {
            let _ = answer.send(restore_to(Path::new(&output), source).await);
        });
        answered.await.unwrap_or(Err(RestoreFailure::Hangs))
    }
}

async fn restore_to(output: &Path, source: DestinationSource) -> Result<Checksum, RestoreFailure> {
    let outcome = operator::run(Arc::new(source), RestoreOptions::new(output)).await?;
    let world = world::current();
    let image = world.disk_of(world.machine()).peek(output).filter(|_| matches!(outcome, Outcome::Restored(_)));
    let image = image.ok_or_else(|| RestoreFailure::Broken(format!("there is no file after {outcome:?}")))?;
    // Nothing reads it again.
    let _ = disk::remove_file(output).await;
    Ok(Content::of_image(&image, operator::page_size(&image)?).checksum)
}
