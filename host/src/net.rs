//! Calls between machines.
//!
//! The boundary is where tonic's generated clients and servers meet the network: a [`Channel`] carries HTTP requests
//! with tonic bodies to an address, and [`serve`] answers them with tonic's routes. The real network speaks HTTP/2 over
//! TCP or a unix socket. The simulator delays, drops and reorders the frames in between.
//!
//! [`Credentials`] secure the connections of clients, and an [`Acceptor`] those of servers. The real network passes
//! them each connection as a stream of bytes. The simulator has no attackers, and does not use them.

mod connection;
mod credentials;
mod limits;
mod protocol;

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use http::HeaderValue;
use http::header::AUTHORIZATION;
use tonic::body::Body;
use tonic::service::Routes;
use tower::util::BoxCloneSyncService;
use tower_service::Service;

use crate::task::OwnedTask;
use crate::world;

pub(crate) use connection::source_of;
pub use connection::{Client, Connection, PeerCertificate};
pub use credentials::{Accepted, Acceptor, ByteStream, Credentials};
pub use limits::Limits;

/// The header with the address that a [relay](ChannelOptions::relay) is to pass a call on to.
pub const RELAY_TO: &str = "seawall-relay-to";

/// The error of a call that did not reach its server.
pub type CallError = Box<dyn std::error::Error + Send + Sync>;

/// Where a server listens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Address {
    /// `host:port`.
    Tcp(String),
    /// A unix socket.
    Unix(PathBuf),
}

/// The text is neither `host:port` nor `unix:/path`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not an address: write HOST:PORT, such as 127.0.0.1:7400 or [::1]:7400, or unix:/path/to/a/socket")]
pub struct InvalidAddress(String);

impl FromStr for Address {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = || InvalidAddress(text.to_owned());
        if let Some(path) = text.strip_prefix("unix:") {
            return if path.starts_with('/') { Ok(Self::Unix(path.into())) } else { Err(invalid()) };
        }
        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let bracketed = host.starts_with('[') && host.ends_with(']');
        let odd = |c: char| c.is_whitespace() || c.is_control() || "/@?#".contains(c);
        if host.is_empty() || (host.contains(':') && !bracketed) || host.contains(odd) {
            return Err(invalid());
        }
        port.parse::<u16>().map_err(|_| invalid())?;
        Ok(Self::Tcp(text.to_owned()))
    }
}

impl Address {
    /// The host, without port and brackets; `None` for a unix socket.
    pub fn host(&self) -> Option<&str> {
        let Self::Tcp(address) = self else { return None };
        let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
        Some(host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host))
    }

    /// Whether only programs on this machine can be at the other end.
    pub fn is_local(&self) -> bool {
        self.host().is_none_or(Self::is_local_host)
    }

    /// Whether `host`, a name or an IP address without a port, is a loopback address.
    pub fn is_local_host(host: &str) -> bool {
        host.eq_ignore_ascii_case("localhost")
            || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => f.write_str(address),
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
        }
    }
}

/// How a channel treats its connection.
#[derive(Clone, Debug)]
pub struct ChannelOptions {
    /// How long setting up a connection may take.
    pub connect_timeout: Duration,
    /// A connection that answers no ping for this long is closed.
    pub keep_alive: Duration,
    /// Authenticates this client and secures the connection; `None` for plain text. Unix sockets do not need it: file
    /// permissions protect them.
    pub credentials: Option<Arc<dyn Credentials>>,
    /// The socket of a node on this machine. Calls to other nodes go there, and it passes them on with its own
    /// credentials.
    pub relay: Option<PathBuf>,
}

impl Default for ChannelOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(3),
            keep_alive: Duration::from_secs(5),
            credentials: None,
            relay: None,
        }
    }
}

impl ChannelOptions {
    /// The default time-outs, with these credentials.
    pub fn with_credentials(credentials: Option<Arc<dyn Credentials>>) -> Self {
        Self { credentials, ..Self::default() }
    }
}

/// Calls the server at one address. It connects when it is first used, and again after the connection broke. Clones
/// share it.
#[derive(Clone)]
pub struct Channel {
    service: BoxCloneSyncService<http::Request<Body>, http::Response<Body>, CallError>,
    credentials: Option<Arc<dyn Credentials>>,
    relay_to: Option<HeaderValue>,
}

impl Channel {
    /// A channel to `address`.
    pub fn new(address: &Address, options: ChannelOptions) -> Self {
        if let (Address::Tcp(target), Some(socket)) = (address, &options.relay) {
            // An address has no control characters. A relay refuses an empty one.
            let target = HeaderValue::from_bytes(target.as_bytes()).unwrap_or(HeaderValue::from_static(""));
            return Self { relay_to: Some(target), ..Self::new(&Address::Unix(socket.clone()), options) };
        }
        let credentials = options.credentials.clone().filter(|_| matches!(address, Address::Tcp(_)));
        Self { credentials, ..world::current().network().channel(address, options) }
    }

    /// A channel over another service, for implementations of [`crate::World`].
    pub fn from_service(service: BoxCloneSyncService<http::Request<Body>, http::Response<Body>, CallError>) -> Self {
        Self { service, credentials: None, relay_to: None }
    }
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Channel")
    }
}

impl Service<http::Request<Body>> for Channel {
    type Response = http::Response<Body>;
    type Error = CallError;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if let Some(authorization) = self.credentials.as_ref().and_then(|credentials| credentials.authorization()) {
            request.headers_mut().insert(AUTHORIZATION, authorization);
        }
        if let Some(target) = &self.relay_to {
            request.headers_mut().insert(RELAY_TO, target.clone());
        }
        protocol::announce(request.headers_mut());
        let response = self.service.call(request);
        Box::pin(response)
    }
}

/// A running server. Dropping it closes its port. Open connections accept no new calls, and end after their current
/// ones, or with their runtime.
pub struct Server {
    address: Address,
    _task: OwnedTask,
}

impl Server {
    /// A server that runs as `task`, for implementations of [`crate::World`].
    pub fn new(address: Address, task: OwnedTask) -> Self {
        Self { address, _task: task }
    }

    /// The address it listens on. If port 0 was requested, this has the actual port.
    pub fn address(&self) -> &Address {
        &self.address
    }
}

/// How a server treats its clients.
#[derive(Clone, Debug, Default)]
pub struct ServeOptions {
    /// Secures connections and authenticates clients; `None` lets everyone connect in plain text.
    pub acceptor: Option<Arc<dyn Acceptor>>,
    /// Whether the service authenticates clients, and reports it by [`Connection::set_authenticated`]. Otherwise, a
    /// client counts as authenticated with its first request.
    pub requires_authentication: bool,
    /// What clients may use.
    pub limits: Limits,
}

/// The network as one machine reaches it. Each [`crate::World`] implements it.
pub trait Network: Send + Sync {
    /// A channel to an address, which connects when it is first used. The caller adds the headers of every request.
    fn channel(&self, address: &Address, options: ChannelOptions) -> Channel;
    /// Listens and answers with `routes` until the server is dropped.
    fn serve(&self, address: Address, routes: Routes, options: ServeOptions) -> BoxFuture<'static, io::Result<Server>>;
}

/// Listens on `address` and answers with `routes` until the returned server is dropped.
///
/// # Errors
/// If it cannot listen there, with the address and what to do in the text.
pub async fn serve(address: Address, routes: Routes, options: ServeOptions) -> io::Result<Server> {
    let shown = address.to_string();
    let serving = world::current().network().serve(address, protocol::refuse_newer(routes), options);
    serving.await.map_err(|error| {
        let cause = match error.kind() {
            io::ErrorKind::AddrInUse => "another program listens there: stop it, or choose another address".to_owned(),
            io::ErrorKind::AddrNotAvailable => "this machine does not have that address".to_owned(),
            _ => error.to_string(),
        };
        io::Error::new(error.kind(), format!("cannot listen at {shown}: {cause}"))
    })
}
