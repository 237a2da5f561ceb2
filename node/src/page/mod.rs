//! A page that shows a cluster to people, at the address where a node serves metrics and health.
//!
//! It gets everything from the node's own API, on behalf of the visitor: what a token may see there, it shows here.

mod agents;
mod databases;
mod destinations;
mod document;
mod html;
mod query;
mod restore_command;
mod table;
mod units;
mod visitor;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use seawall_host::net::Address;
use seawall_host::time::{self, UnixMillis};
use seawall_proto::MAX_MESSAGE_BYTES;
use seawall_proto::v1::cluster_client::ClusterClient;
use seawall_proto::v1::{GetStatusRequest, GetStatusResponse};
use seawall_server::config::NodeConfig;
use seawall_server::health::whole_status;
use seawall_server::http::MakePages;
use seawall_server::security::Access;
use sha2::{Digest, Sha256};
use tonic::service::Routes;

use self::document::{SCRIPT, STYLE, document};
use self::query::Query;
use self::visitor::{Protection, Refusal, Visitor};

/// How long the nodes may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

struct Page {
    /// The node's API.
    status: ClusterClient<Routes>,
    protection: Protection,
    /// The node's id.
    own: u64,
    /// The node's configuration file.
    file: PathBuf,
    /// What a browser may load and run: what the page is written with, and nothing else.
    policy: String,
}

/// The page of the node that is started with `config` from `file`.
pub(crate) fn pages(config: &NodeConfig, file: &Path) -> MakePages {
    let (own, is_local) = (config.id, config.http.as_ref().is_some_and(Address::is_local));
    let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    Box::new(move |status: Routes, access: &Access| {
        let page = Arc::new(Page {
            status: ClusterClient::new(status).max_decoding_message_size(MAX_MESSAGE_BYTES),
            protection: Protection { is_guarded: access.is_guarded(), is_local },
            own,
            file,
            policy: policy(),
        });
        Router::new().route("/", get(async move |request: Request| page.answer(&request.into_parts().0).await))
    })
}

fn policy() -> String {
    let hash = |text: &str| format!("'sha256-{}'", BASE64_STANDARD.encode(Sha256::digest(text)));
    format!(
        "default-src 'none'; style-src {}; script-src {}; img-src data:; form-action 'self'; base-uri 'none'; \
         frame-ancestors 'none'",
        hash(STYLE),
        hash(SCRIPT)
    )
}

impl Page {
    async fn answer(&self, request: &Parts) -> Response {
        let query = Query::parse(request.uri.query().unwrap_or_default());
        let always =
            [(CACHE_CONTROL, "no-store"), (X_CONTENT_TYPE_OPTIONS, "nosniff"), (REFERRER_POLICY, "no-referrer")];
        match self.status(request).await {
            Ok(status) => {
                let page = document(&status, &query, (self.own, &self.file), UnixMillis::now());
                let kind =
                    [(CONTENT_TYPE, "text/html; charset=utf-8"), (CONTENT_SECURITY_POLICY, self.policy.as_str())];
                (always, kind, page).into_response()
            }
            Err(Refusal { code: StatusCode::UNAUTHORIZED, cause }) => {
                let challenge = [(WWW_AUTHENTICATE, "Basic realm=\"Seawall\", charset=\"UTF-8\"")];
                (StatusCode::UNAUTHORIZED, always, challenge, format!("{cause}\n")).into_response()
            }
            Err(Refusal { code, cause }) => (code, always, format!("{cause}\n")).into_response(),
        }
    }

    /// What the sender of a request may see of the cluster.
    async fn status(&self, request: &Parts) -> Result<GetStatusResponse, Refusal> {
        let visitor = Visitor::of(request, self.protection)?;
        let ask = |from| {
            let (mut status, call) = (self.status.clone(), visitor.call(GetStatusRequest { local_only: false, from }));
            async move { status.get_status(call).await.map(tonic::Response::into_inner) }
        };
        match time::timeout(ANSWER_TIMEOUT, whole_status(ask)).await {
            Ok(status) => status.map_err(|status| visitor.refuse(&status)),
            Err(time::Elapsed) => Err(Refusal {
                code: StatusCode::SERVICE_UNAVAILABLE,
                cause: format!("the nodes did not answer within {ANSWER_TIMEOUT:?}"),
            }),
        }
    }
}
