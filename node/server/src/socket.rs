//! What a node serves at its unix socket, in addition to its services: its health, and a way to the other nodes.
//!
//! File permissions guard the socket. So a command on this machine needs no secret, no certificate and no list of
//! machines: the node passes its calls on, with the node's own credentials.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use axum::routing::get;
use seawall_host::net::{CallError, RELAY_TO};
use seawall_replica::consensus::Replica;
use seawall_replica::state::Role;
use tonic::Status;
use tonic::codegen::Service;
use tonic::service::Routes;

use crate::http::answer;
use crate::readiness::ask_once;
use crate::service::cluster::ClusterService;

/// How the paths of the calls begin that read databases.
const RESTORE: &str = "/seawall.v1.Restore/";

#[derive(Clone)]
struct Relay {
    replica: Replica,
    cluster: Arc<ClusterService>,
}

/// The routes for the socket of the node that has these `services`.
pub(crate) fn routes(services: Routes, replica: Replica, cluster: Arc<ClusterService>) -> Routes {
    let relay = Relay { replica: replica.clone(), cluster };
    let router = services.into_axum_router().layer(middleware::from_fn_with_state(relay, pass_on));
    let ready = async move || answer(ask_once(&replica).await, "ready");
    Routes::from(router.route("/healthz", get(async || answer(Ok(()), "ok"))).route("/readyz", get(ready)))
}

async fn pass_on(State(relay): State<Relay>, mut request: Request, next: Next) -> Response {
    let named = request.headers_mut().remove(RELAY_TO);
    let named = named.map(|address| String::from_utf8_lossy(address.as_bytes()).into_owned());
    let Some(address) = named.or_else(|| relay.stand_in(request.uri().path())) else {
        return next.run(request).await;
    };
    relay.call(&address, request).await.unwrap_or_else(|error| Status::from_error(error).into_http())
}

impl Relay {
    /// The node that answers the call at `path` instead of this one, because this one may not have the databases.
    fn stand_in(&self, path: &str) -> Option<String> {
        if !path.starts_with(RESTORE) || !matches!(self.replica.cluster().role, Role::Witness | Role::Learner) {
            return None;
        }
        self.replica.leadership().leader_address
    }

    async fn call(&self, address: &str, request: Request) -> Result<Response, CallError> {
        let is_member = self.replica.member_addresses().iter().any(|member| member == address);
        let channel = is_member.then(|| self.cluster.channel(address)).flatten();
        let mut channel = channel.ok_or_else(|| Status::unavailable("it is not a member of this machine's cluster"))?;
        std::future::poll_fn(|context| channel.poll_ready(context)).await?;
        Ok(channel.call(request.map(tonic::body::Body::new)).await?.map(Body::new))
    }
}
