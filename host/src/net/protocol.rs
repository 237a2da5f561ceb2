//! The version of the calls between Seawall's programs.
//!
//! Protobuf ignores fields that it does not know. So each request says which version it needs, and an older server
//! refuses it instead of carrying out a part of it.

use axum::extract::Request;
use axum::middleware::{self, Next};
use axum::response::Response;
use http::{HeaderMap, HeaderName, HeaderValue};
use tonic::Status;
use tonic::service::Routes;

const HEADER: HeaderName = HeaderName::from_static("seawall-protocol");

/// Raise this with any change that an older server must not ignore.
const VERSION: u32 = 1;

/// Says in a request which version it needs.
pub(super) fn announce(headers: &mut HeaderMap) {
    headers.entry(HEADER).or_insert(HeaderValue::from(VERSION));
}

/// Keeps requests of newer versions from reaching `routes`.
pub(super) fn refuse_newer(routes: Routes) -> Routes {
    let guard = async |request: Request, next: Next| -> Response {
        match check(request.headers()) {
            Ok(()) => next.run(request).await,
            Err(status) => status.into_http(),
        }
    };
    Routes::from(routes.into_axum_router().layer(middleware::from_fn(guard)))
}

/// A request without a version, such as one from `curl` or `grpcurl`, needs the first one.
fn check(headers: &HeaderMap) -> Result<(), Status> {
    let Some(needed) = headers.get(HEADER) else { return Ok(()) };
    match needed.to_str().ok().and_then(|needed| needed.parse::<u32>().ok()) {
        Some(..=VERSION) => Ok(()),
        Some(newer) => Err(Status::unimplemented(format!(
            "the caller needs version {newer} of Seawall's protocol, but this program has version {VERSION}: upgrade it"
        ))),
        None => Err(Status::invalid_argument(format!("the header `{HEADER}` must be a number"))),
    }
}
