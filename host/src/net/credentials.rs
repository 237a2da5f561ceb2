//! How connections are secured, at either end.

use std::fmt;
use std::io;

use futures::future::BoxFuture;
use http::HeaderValue;
use tokio::io::{AsyncRead, AsyncWrite};

use super::connection::PeerCertificate;

/// A connection as a stream of bytes in both directions.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// How a client authenticates itself, and verifies its server.
pub trait Credentials: fmt::Debug + Send + Sync + 'static {
    /// The `authorization` header of every request, if any. Marked as sensitive.
    fn authorization(&self) -> Option<HeaderValue>;
    /// Secures a new connection to `host`. The connection breaks when the certificate of `host` is no longer trusted.
    ///
    /// # Errors
    /// If the other end is not `host`, or refuses this client.
    fn connect(&self, host: &str, stream: Box<dyn ByteStream>) -> BoxFuture<'static, io::Result<Box<dyn ByteStream>>>;
    /// Whether its connections stay in plain text.
    fn is_plain_text(&self) -> bool {
        false
    }
}

/// Secures a server's connections, and authenticates their clients.
pub trait Acceptor: fmt::Debug + Send + Sync + 'static {
    /// Secures a new connection.
    ///
    /// # Errors
    /// If the client is not trusted.
    fn accept(&self, stream: Box<dyn ByteStream>) -> BoxFuture<'static, io::Result<Accepted>>;
}

/// A connection that an [`Acceptor`] has secured.
pub struct Accepted {
    /// Its bytes. It breaks when the client's certificate is no longer trusted.
    pub stream: Box<dyn ByteStream>,
    /// The client's certificate.
    pub certificate: PeerCertificate,
}
