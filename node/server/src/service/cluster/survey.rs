//! The status of the cluster for this node itself, which needs no permission.

use std::convert::Infallible;

use futures::future::BoxFuture;
use seawall_proto::v1;

use super::ClusterService;
use crate::health::whole_status;

impl ClusterService {
    /// The whole status, as an administrator gets it from this node.
    pub fn survey(&self) -> BoxFuture<'_, v1::GetStatusResponse> {
        Box::pin(async {
            let page = async |from| Ok::<_, Infallible>(self.status(from, false).await);
            let Ok(status) = whole_status(page).await;
            status
        })
    }
}
