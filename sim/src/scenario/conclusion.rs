//! The end of a cluster's part in a run: all faults end, and every promise is checked.

use std::sync::Arc;

use seawall_host::task::OwnedTask;

use super::crowd;
use super::finale;
use super::health_watch;
use super::log_watch;
use super::positions::PositionWatch;
use super::retention_watch::RetentionWatch;
use crate::faults;
use crate::stage::Stage;
use crate::world;

/// Undoes all faults, makes new writes, and restores everything once the applications have stopped. The `watching`
/// tasks end before the comparison.
pub(super) async fn holds(
    stage: Arc<Stage>,
    watching: Vec<OwnedTask>,
    watch: Arc<PositionWatch>,
    retention: Arc<RetentionWatch>,
) {
    finale::heals(&stage).await;
    log_watch::look_at_all(&stage).await;
    finale::takes_a_fresh_write(&stage).await;
    world::current().event("act", 2, || "the applications stop".to_owned());
    for host in stage.all_hosts() {
        host.application.stop().await;
    }
    // Once more, for what the applications wrote before they stopped.
    finale::takes_a_fresh_write(&stage).await;
    crowd::arrives(&stage).await;
    finale::attaches_every_destination(&stage).await;
    drop(watching);
    retention.look(&stage);
    watch.look(&stage, &retention);
    world::current().event("act", 3, || "everything is compared".to_owned());
    log_watch::look_at_all(&stage).await;
    faults::read_rotten_images(&stage).await;
    finale::images_heal(&stage).await;
    finale::destinations_mend(&stage).await;
    finale::gives_everything_back(&stage, &watch, &retention).await;
    crowd::gives_some_back(&stage, &watch).await;
    watch.compare_with_sources(&stage);
    retention.end(&stage);
    health_watch::turns_green(&stage).await;
}
