//! Puts the errors of calls into words: those of tonic, hyper and h2 are for programmers.

use std::error::Error;
use std::io::{self, ErrorKind};

use http::Response;
use http_body_util::BodyExt;
use tonic::Status;
use tonic::body::Body;

use crate::net::CallError;

/// What the standard library says before the reason why a name is unknown.
const LOOKUP: &str = "failed to lookup address information: ";
/// What rustls says before the name of the other end's reason.
const ALERT: &str = "received fatal alert: ";

/// Why a call has failed. `may_lack_tls` says whether the connection was in plain text, over the network.
pub(super) fn describe(error: tonic::transport::Error, may_lack_tls: bool) -> CallError {
    let text = reason(&error, may_lack_tls);
    tracing::debug!(error = ?error, "a call failed: {text}");
    CallError::from(Status::new(Status::from_error(error.into()).code(), text))
}

/// Refuses answers that no node gives, and puts errors that end an answer into words.
pub(super) fn check(response: Response<Body>) -> Result<Response<Body>, CallError> {
    // gRPC has its own status, which it sends in the trailers.
    let status = response.status();
    if !status.is_success() {
        let text =
            format!("it answers `{status}`, so it is not a node, or this is its port for `http`, not for `listen`");
        return Err(CallError::from(Status::unavailable(text)));
    }
    // In the middle of an answer, it is clear that the other end is a node that takes this connection.
    let in_words = |error: Status| Status::new(error.code(), reason(&error, false));
    Ok(response.map(|body| Body::new(body.map_err(in_words))))
}

fn reason(error: &(dyn Error + 'static), may_lack_tls: bool) -> String {
    let mut last = error;
    while !last.is::<io::Error>()
        && let Some(cause) = last.source()
    {
        last = cause;
    }
    let text = last.to_string();
    if let Some((_, alert)) = text.split_once(ALERT) {
        return format!("it refuses this certificate ({})", spaced(alert));
    }
    if text.contains("certificate") {
        return text;
    }
    match last.downcast_ref::<io::Error>().and_then(of_system) {
        Some(cause) => cause,
        // Its keep-alive pings, as when the process is frozen.
        None if text.ends_with("timed out") => "it does not answer".to_owned(),
        None if may_lack_tls => "it closed the connection: does it need certificates?".to_owned(),
        None => "it closed the connection".to_owned(),
    }
}

/// What the operating system said; `None` if that is only that the connection broke.
fn of_system(error: &io::Error) -> Option<String> {
    let text = error.to_string();
    Some(match error.kind() {
        ErrorKind::BrokenPipe
        | ErrorKind::ConnectionReset
        | ErrorKind::ConnectionAborted
        | ErrorKind::NotConnected
        | ErrorKind::UnexpectedEof => return None,
        ErrorKind::TimedOut => "it does not answer".to_owned(),
        ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        ErrorKind::NotFound => "there is no such socket".to_owned(),
        _ => match (text.strip_prefix(LOOKUP), error.raw_os_error()) {
            (Some(cause), _) => format!("its name cannot be resolved: {cause}"),
            (None, Some(code)) => text.trim_end_matches(&format!(" (os error {code})")).to_owned(),
            (None, None) => text,
        },
    })
}

/// `CertificateExpired` as `certificate expired`.
fn spaced(name: &str) -> String {
    let mut words = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && !words.is_empty() {
            words.push(' ');
        }
        words.push(c.to_ascii_lowercase());
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An error of a library with this cause.
    #[derive(Debug, thiserror::Error)]
    #[error("transport error")]
    struct Wrapped(#[source] Box<dyn Error + Send + Sync>);

    fn message(cause: impl Into<Box<dyn Error + Send + Sync>>, may_lack_tls: bool) -> String {
        reason(&Wrapped(Box::new(Wrapped(cause.into()))), may_lack_tls)
    }

    #[test]
    fn the_cause_is_said_without_what_only_programmers_know() {
        for (code, expected) in [(111, "connection refused"), (113, "No route to host"), (110, "it does not answer")] {
            assert_eq!(message(io::Error::from_raw_os_error(code), true), expected);
        }
        let unknown = io::Error::other(format!("{LOOKUP}Name or service not known"));
        assert_eq!(message(unknown, true), "its name cannot be resolved: Name or service not known");
        let closed = io::Error::new(ErrorKind::BrokenPipe, "stream closed because of a broken pipe");
        assert_eq!(message(closed, false), "it closed the connection");
        let expired = "connection error: received fatal alert: CertificateExpired";
        assert_eq!(message(expired, false), "it refuses this certificate (certificate expired)");
        assert_eq!(message("operation timed out", true), "it does not answer");
        assert_eq!(message("frame with invalid size", false), "it closed the connection");
        assert_eq!(message("frame with invalid size", true), "it closed the connection: does it need certificates?");
    }

    #[test]
    fn only_nodes_answer_as_nodes() {
        let answer = |status: u16| check(Response::builder().status(status).body(Body::empty()).unwrap());
        assert!(answer(200).is_ok());
        let refused = answer(404).unwrap_err().to_string();
        assert!(refused.contains("`404 Not Found`") && refused.contains("`http`"), "{refused}");
    }
}
