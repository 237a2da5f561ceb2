//! What nodes and agents serve over HTTP: metrics and health.

mod metrics;
mod recent_health;

use std::io;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::uri::{Authority, Uri};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use futures::future::BoxFuture;
use seawall_host::net::{self, Address, Connection, ServeOptions, Server};
use tonic::service::Routes;

use crate::health::Verdict;
use crate::security::Access;

pub use self::metrics::{InstallMetricsError, Metrics};
pub use self::recent_health::RecentHealth;

const OTHER_NAME: &str = "these metrics are only for this machine: ask for them at `localhost`, or at its address\n";

/// Tells whether a node can do its work; an error says in words why it cannot.
pub trait Readiness: Send + Sync + 'static {
    /// `Ok`, or what is missing.
    fn ready(&self) -> Result<(), String>;
}

/// What a program serves. `/healthz` says that it runs, and `/readyz` that it can work. Orchestrators restart programs
/// and withdraw traffic because of these two, so neither depends on backups.
#[derive(Default)]
pub struct Endpoints {
    /// For `/metrics`.
    pub metrics: Option<Metrics>,
    /// For `/readyz`; without it, a program that answers is ready.
    pub readiness: Option<Arc<dyn Readiness>>,
    /// For `/safe`, and the metrics `seawall_safe` and `seawall_at_risk`.
    pub health: Option<Arc<RecentHealth>>,
    /// Any further paths.
    pub pages: Router,
}

/// Makes pages for people, which are served next to the metrics. They get the node's status service, which checks what
/// each visitor may see, and the node's access control.
pub type MakePages = Box<dyn FnOnce(Routes, &Access) -> Router + Send>;

/// Serves `endpoints` at `address`. `access` decides who may read the metrics, and why the databases are not safe.
///
/// # Errors
/// If it cannot listen on the address.
pub fn serve(
    address: Address,
    endpoints: Endpoints,
    access: Arc<Access>,
    options: ServeOptions,
) -> BoxFuture<'static, io::Result<Server>> {
    // Web pages cannot reach unix sockets.
    let is_local = address.host().is_some_and(Address::is_local_host);
    Box::pin(net::serve(address, Routes::from(router(endpoints, access, is_local)), options))
}

/// Whether a request calls this machine by a loopback address, or as `localhost`. A web page elsewhere could give its
/// own name this machine's address, and then read what is served here without a password.
pub fn is_for_this_machine(uri: &Uri, headers: &HeaderMap) -> bool {
    let named = || headers.get(header::HOST)?.to_str().ok()?.parse::<Authority>().ok();
    let Some(authority) = uri.authority().cloned().or_else(named) else { return false };
    Address::is_local_host(authority.host().trim_matches(['[', ']']))
}

/// The answer to a check: 200 with the text `fine`, or 503 with the cause.
pub fn answer(outcome: Result<(), String>, fine: &str) -> (StatusCode, String) {
    match outcome {
        Ok(()) => (StatusCode::OK, format!("{fine}\n")),
        Err(cause) => (StatusCode::SERVICE_UNAVAILABLE, format!("{cause}\n")),
    }
}

fn router(endpoints: Endpoints, access: Arc<Access>, is_local: bool) -> Router {
    let Endpoints { metrics, readiness, health, pages } = endpoints;
    let may_read = move |request: &Request| {
        if is_local && !is_for_this_machine(request.uri(), request.headers()) {
            return Err(OTHER_NAME.to_owned());
        }
        let certificate = request.extensions().get::<Connection>().and_then(Connection::certificate);
        access.check_metrics(certificate).map_err(|cause| format!("{cause}\n"))
    };
    let ready = async move || answer(readiness.map_or(Ok(()), |readiness| readiness.ready()), "ready");
    let mut router = pages.route("/healthz", get(async || answer(Ok(()), "ok"))).route("/readyz", get(ready));
    if let Some(health) = health.clone() {
        let may_read = may_read.clone();
        let safe = async move |request: Request| {
            // Anybody may monitor the verdict, but the summary has names and URLs.
            let may_read = may_read(&request).is_ok();
            let health = health.get().await;
            let text = if may_read { health.summary() } else { health.verdict().in_words().to_owned() };
            answer(if health.is_green() { Ok(()) } else { Err(text.clone()) }, &text)
        };
        router = router.route("/safe", get(safe));
    }
    let Some(metrics) = metrics else { return router };
    let show = async move |request: Request| {
        if let Err(cause) = may_read(&request) {
            return (StatusCode::FORBIDDEN, cause).into_response();
        }
        if let Some(health) = health {
            let verdict = health.get().await.verdict();
            ::metrics::gauge!("seawall_safe").set(f64::from(u8::from(verdict == Verdict::Safe)));
            ::metrics::gauge!("seawall_at_risk").set(f64::from(u8::from(verdict == Verdict::AtRisk)));
        }
        ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], metrics.render()).into_response()
    };
    router.route("/metrics", get(show))
}
