//! Real connections: HTTP/2 over TCP or unix sockets, by tonic's transport.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use http::{Method, Request};
use hyper_util::rt::TokioIo;
use socket2::SockRef;
use tokio::net::{TcpStream, UnixStream};
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::{Endpoint, Uri};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

use super::call_error::{check, describe};
use super::server;
use super::socket_path::SocketPath;
use crate::net::{Address, ByteStream, CallError, Channel, ChannelOptions, Credentials, Network, ServeOptions, Server};

#[derive(Debug)]
pub(super) struct RealNetwork;

/// HTTP/2 windows, in bytes: enough for several segments in flight without waiting for the reader.
pub(super) const STREAM_WINDOW: u32 = 4 << 20;
pub(super) const CONNECTION_WINDOW: u32 = 16 << 20;
/// How many unsent bytes of a connection the kernel accepts.
const UNSENT_BYTES: u32 = 64 << 10;

impl Network for RealNetwork {
    fn channel(&self, address: &Address, options: ChannelOptions) -> Channel {
        let endpoint = |uri: String| {
            Endpoint::from_shared(uri).map(|endpoint| {
                endpoint
                    .connect_timeout(options.connect_timeout)
                    .http2_keep_alive_interval(options.keep_alive)
                    .keep_alive_timeout(options.keep_alive)
                    .keep_alive_while_idle(true)
                    .initial_stream_window_size(STREAM_WINDOW)
                    .initial_connection_window_size(CONNECTION_WINDOW)
            })
        };
        let channel = match (address, options.credentials.clone()) {
            (Address::Tcp(authority), None) => {
                let authority = authority.clone();
                endpoint(format!("http://{authority}")).map(|endpoint| {
                    endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
                        reach(authority.clone()).map_ok(TokioIo::new)
                    }))
                })
            }
            (Address::Tcp(authority), Some(credentials)) => {
                let host = address.host().unwrap_or_default().to_owned();
                let authority = authority.clone();
                endpoint(format!("http://{authority}")).map(|endpoint| {
                    endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
                        secured(authority.clone(), host.clone(), Arc::clone(&credentials))
                    }))
                })
            }
            (Address::Unix(path), _) => {
                let path = path.clone();
                endpoint("http://unix.invalid".to_owned()).map(|endpoint| {
                    endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| connect(path.clone())))
                })
            }
        };
        let is_plain_text = options.credentials.as_ref().is_none_or(|credentials| credentials.is_plain_text());
        let may_lack_tls = is_plain_text && matches!(address, Address::Tcp(_));
        match channel {
            Ok(channel) => {
                let channel = channel.map_err(move |error| describe(error, may_lack_tls));
                let call = move |request: Request<Body>| {
                    // Health checks are plain HTTP, and gRPC only posts.
                    let is_grpc = request.method() == Method::POST;
                    let answer = channel.clone().oneshot(request);
                    async move { if is_grpc { check(answer.await?) } else { answer.await } }
                };
                Channel::from_service(BoxCloneSyncService::new(tower::service_fn(call)))
            }
            Err(error) => {
                let message = format!("{address}: {error}");
                let refuse = tower::service_fn(move |_request| {
                    futures::future::ready(Err(CallError::from(message.clone()))).boxed()
                });
                Channel::from_service(BoxCloneSyncService::new(refuse))
            }
        }
    }

    fn serve(&self, address: Address, routes: Routes, options: ServeOptions) -> BoxFuture<'static, io::Result<Server>> {
        server::serve(address, routes, options).boxed()
    }
}

async fn reach(authority: String) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(authority).await?;
    prepare(&stream)?;
    Ok(stream)
}

/// Prepares a connection for many concurrent calls. Without this limit, the kernel buffers megabytes of one call, and
/// other calls and the answers to pings wait behind them.
pub(super) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES)
}

async fn secured(
    authority: String,
    host: String,
    credentials: Arc<dyn Credentials>,
) -> io::Result<TokioIo<Box<dyn ByteStream>>> {
    let stream = reach(authority).await?;
    credentials.connect(&host, Box::new(stream)).map_ok(TokioIo::new).await
}

async fn connect(path: PathBuf) -> io::Result<TokioIo<UnixStream>> {
    let path = SocketPath::open(&path)?;
    UnixStream::connect(&*path).map_ok(TokioIo::new).await
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_kernel_takes_little_that_it_cannot_send() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = reach(listener.local_addr().unwrap().to_string()).await.unwrap();
        let (_reads_nothing, _) = listener.accept().await.unwrap();
        let mut taken = 0;
        while let Ok(Ok(())) = tokio::time::timeout(std::time::Duration::from_millis(200), stream.writable()).await {
            taken += stream.try_write(&[0; 16 << 10]).unwrap_or(0);
        }
        assert!(taken < 1 << 20, "{taken} bytes would be before whatever comes next");
    }
}
