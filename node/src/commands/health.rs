//! `seawall health`.

use std::error::Error;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use super::local::{LocalArgs, Part, not_found};
use axum::body::to_bytes;
use clap::Args;
use schemars::JsonSchema;
use seawall_host::net::{Address, CallError, Channel, ChannelOptions};
use seawall_host::time;
use seawall_server::security::ClientSecurity;
use serde::Serialize;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, StatusCode};
use url::Url;

use super::client_args::Client;
use super::error::CommandError;
use super::{print, print_json};
use crate::config::{ClientConfig, Service as Configured, load_node_for_calls, process_environment};

/// The maximum length of an answer's text, in bytes; the message leaves out the rest.
const MAX_TEXT_BYTES: usize = 4 << 10;

/// Health is served in plain text unless a node's configuration says otherwise, and has no secrets.
const IN_PLAIN_TEXT: ClientConfig = ClientConfig { cluster: Vec::new(), security: None, insecure: true };

/// Check that Seawall runs and can work, for containers and service managers.
///
/// Exits with 0 if it can, and with 1 if it cannot or does not answer in time. `seawall status` says whether the
/// databases are safe.
#[derive(Args)]
pub(super) struct HealthArgs {
    #[command(flatten)]
    local: LocalArgs,
    /// Check this URL instead. At the `http` address of `seawall run` or a node: /safe (all databases are safe), /readyz
    /// (a majority answers, and this machine keeps up) or /healthz (it runs). At that of an agent: /shipping (all commits
    /// reach the cluster) or /healthz. Only restart a program because of /healthz.
    #[arg(long, value_name = "http://HOST:PORT/PATH", conflicts_with_all = ["config", "socket"])]
    url: Option<HealthUrl>,
    /// Only check that it runs, even without a majority. For services that restart a program that hangs.
    #[arg(long, conflicts_with = "url")]
    alive: bool,
    /// How long to wait for the answer, such as 500ms, 3s.
    #[arg(long, value_parser = humantime::parse_duration, default_value = "3s")]
    timeout: Duration,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// The answer of a healthy program, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct HealthView {
    /// What was asked.
    url: String,
    answer: String,
}

impl HealthArgs {
    pub(super) async fn run(self) -> Result<(), CommandError> {
        let (url, client) = match self.url {
            Some(url) => (url, Client::open(&IN_PLAIN_TEXT).await?),
            None => of_local(&self.local, if self.alive { "/healthz" } else { "/readyz" }).await?,
        };
        let asked = match &url.address {
            Address::Tcp(address) => format!("http://{address}{}", url.path),
            socket @ Address::Unix(_) => socket.to_string(),
        };
        let answer = match time::timeout(self.timeout, get(&url, client.options())).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) => {
                let cause = causes(&*error);
                let message =
                    format!("{asked}: {cause}: check that the node is running, and that this is its `http` address");
                return Err(CommandError::failure(message));
            }
            Err(_) => {
                let message = format!("{asked}: no answer within {}", humantime::format_duration(self.timeout));
                return Err(CommandError::failure(message));
            }
        };
        let (status, text) = answer;
        if !status.is_success() {
            return Err(CommandError::failure(format!("{asked}: {status}: {text}")));
        }
        if self.json { print_json(&HealthView { url: asked, answer: text }) } else { print(&text) }
    }
}

/// The URL of a node's health.
#[derive(Clone, Debug, PartialEq, Eq)]
struct HealthUrl {
    address: Address,
    /// Path and query.
    path: String,
}

/// A text that is not the URL of a node's health.
#[derive(Debug, thiserror::Error)]
#[error("`{0}` is not a URL for health checks: use http://HOST:PORT/readyz")]
struct InvalidHealthUrl(String);

impl FromStr for HealthUrl {
    type Err = InvalidHealthUrl;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = || InvalidHealthUrl(text.to_owned());
        let url = Url::parse(text).map_err(|_| invalid())?;
        let (Some(host), Some(port)) = (url.host_str(), url.port_or_known_default()) else { return Err(invalid()) };
        if url.scheme() != "http" || !url.username().is_empty() || url.password().is_some() {
            return Err(invalid());
        }
        let address = format!("{host}:{port}").parse().map_err(|_| invalid())?;
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self { address, path: format!("{}{query}", url.path()) })
    }
}

/// Where the Seawall of this machine serves `path`.
async fn of_local(local: &LocalArgs, path: &str) -> Result<(HealthUrl, Client), CommandError> {
    // Docker reserves the exit code 2.
    let found = local.find(Part::Node).await.map_err(|error| CommandError::failure(error.to_string()))?;
    let local = found.ok_or_else(|| not_found("Or name what to check with --url"))?;
    match (&local.service, &local.file) {
        (Configured::Node, Some(file)) => of_node(file, path).await,
        (Configured::Agent { .. }, _) => Err(CommandError::usage("for an agent, use --url with its `http` address")),
        _ => {
            local.check(Part::Node).await?;
            let address = Address::Unix(local.socket(Part::Node).unwrap_or_default());
            Ok((HealthUrl { address, path: path.to_owned() }, Client::open(&IN_PLAIN_TEXT).await?))
        }
    }
}

/// The URL of `path` at a separate node, from its configuration.
async fn of_node(file: &Path, path: &str) -> Result<(HealthUrl, Client), CommandError> {
    let config = load_node_for_calls(file, &process_environment).await;
    let config = config.map_err(|error| CommandError::failure(error.to_string()))?;
    let Some(address) = config.http else {
        let message = format!("{}: node.http is not set: set it to check the health of the node", file.display());
        return Err(CommandError::failure(message));
    };
    let tls = config.security.tls.filter(|_| config.security.http_tls);
    let security = tls.map(|tls| ClientSecurity { tls, token: None });
    let client = Client::open(&ClientConfig { security, ..IN_PLAIN_TEXT }).await?;
    Ok((HealthUrl { address: reachable(address), path: path.to_owned() }, client))
}

/// The address at which a server on this machine that listens at `address` is reached: nothing can connect to "any
/// address".
fn reachable(address: Address) -> Address {
    let Address::Tcp(text) = &address else { return address };
    let Some((host, port)) = text.rsplit_once(':') else { return address };
    match host.trim_start_matches('[').trim_end_matches(']').parse() {
        Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED)) => Address::Tcp(format!("{}:{port}", Ipv4Addr::LOCALHOST)),
        Ok(IpAddr::V6(Ipv6Addr::UNSPECIFIED)) => Address::Tcp(format!("[{}]:{port}", Ipv6Addr::LOCALHOST)),
        _ => address,
    }
}

/// Sends the request, and returns the status of the answer and its text, on one line.
async fn get(url: &HealthUrl, options: ChannelOptions) -> Result<(StatusCode, String), CallError> {
    let mut channel = Channel::new(&url.address, options);
    std::future::poll_fn(|context| channel.poll_ready(context)).await?;
    let request = Request::get(&url.path).body(Body::empty())?;
    let (head, body) = channel.call(request).await?.into_parts();
    // The status counts even if the text is too long or incomplete.
    let text = to_bytes(axum::body::Body::new(body), MAX_TEXT_BYTES).await.unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let line = text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    Ok((head.status, line))
}

/// An error and what caused it.
fn causes(error: &(dyn Error + 'static)) -> String {
    if let Some(status) = error.downcast_ref::<Status>() {
        return status.message().to_owned();
    }
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        text.push_str(&format!(": {cause}"));
        next = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_says_where_and_what_to_ask() {
        for (text, address, path) in [
            ("http://127.0.0.1:7480/readyz", "127.0.0.1:7480", "/readyz"),
            ("http://node1:7480/healthz?verbose", "node1:7480", "/healthz?verbose"),
            ("http://[::1]:7480", "[::1]:7480", "/"),
            ("http://node1/readyz", "node1:80", "/readyz"),
        ] {
            let url: HealthUrl = text.parse().unwrap();
            assert_eq!((url.address.to_string().as_str(), url.path.as_str()), (address, path), "{text}");
        }
        for text in
            ["", "127.0.0.1:7480", "https://node1:7480/readyz", "http://", "http://user:pass@node1/", "file:///x"]
        {
            assert!(text.parse::<HealthUrl>().is_err(), "{text}");
        }
    }

    #[test]
    fn any_address_is_asked_at_the_loopback() {
        for (listens, asked) in [
            ("0.0.0.0:7480", "127.0.0.1:7480"),
            ("[::]:7480", "[::1]:7480"),
            ("10.0.0.1:7480", "10.0.0.1:7480"),
            ("node1:7480", "node1:7480"),
        ] {
            assert_eq!(reachable(listens.parse().unwrap()).to_string(), asked);
        }
    }
}
