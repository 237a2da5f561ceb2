//! Plain text that does not leave the machine.

use std::io;

use futures::FutureExt;
use futures::future::BoxFuture;
use http::HeaderValue;
use seawall_host::net::{Address, ByteStream, Credentials};

/// The credentials of a program that has no certificate, and is not allowed to send plain text to other machines: it
/// connects only to this machine. Checking the configuration is not enough, because nodes also tell it the addresses of
/// others.
#[derive(Debug)]
pub struct LocalOnly;

impl Credentials for LocalOnly {
    fn authorization(&self) -> Option<HeaderValue> {
        None
    }

    fn connect(&self, host: &str, stream: Box<dyn ByteStream>) -> BoxFuture<'static, io::Result<Box<dyn ByteStream>>> {
        let outcome = if Address::is_local_host(host) {
            Ok(stream)
        } else {
            Err(io::Error::other(format!(
                "{host} is another machine, and without `tls` everything would go there in plain text: add tls, or \
                 insecure: true, to the configuration (for commands --client-config or --insecure)"
            )))
        };
        futures::future::ready(outcome).boxed()
    }

    fn is_plain_text(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_another_machine_is_told_in_plain_text_is_nothing() {
        for (host, is_local) in [("127.0.0.1", true), ("::1", true), ("localhost", true), ("10.0.0.2", false)] {
            let (near, _far) = tokio::io::duplex(64);
            assert_eq!(LocalOnly.connect(host, Box::new(near)).await.is_ok(), is_local, "{host}");
        }
    }
}
