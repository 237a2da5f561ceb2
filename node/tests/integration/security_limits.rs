//! Limits for callers that are not authenticated yet: connections, time, headers and messages.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use seawall_host::net::{self, Address, Channel, ChannelOptions, Connection, Limits, ServeOptions, Server};
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_node::security::certificates::Authority;
use seawall_node::security::{Access, NodeSecurity, Role, TlsFiles, Token, open_node};
use seawall_proto::MAX_MESSAGE_BYTES;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tonic::Code;
use tower::ServiceExt;

use crate::support::secured::{CLUSTER, Secured, TEST_TIMEOUT, call, entry, framed, write};

/// A server that answers `fine` over TLS, with these limits.
struct Fine {
    directory: tempfile::TempDir,
    authority: Authority,
    server: Server,
    _rotation: Option<seawall_host::task::OwnedTask>,
}

impl Fine {
    async fn start(limits: Limits) -> Self {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::create(CLUSTER, UnixMillis::now(), 10).unwrap();
        let tls = write(directory.path(), "node-1", &authority, Role::Node, UnixMillis::now(), 5);
        let security = NodeSecurity { tls: Some(tls), ..NodeSecurity::default() };
        let opened = open_node(CLUSTER, &security).await.unwrap();
        let options = ServeOptions { acceptor: opened.acceptor, requires_authentication: false, limits };
        let router = axum::Router::new().route("/fine", axum::routing::any(|| async { "fine" }));
        let routes = tonic::service::Routes::from(router);
        let server = net::serve("127.0.0.1:0".parse().unwrap(), routes, options).await.unwrap();
        Self { directory, authority, server, _rotation: opened.rotation }
    }

    fn address(&self) -> SocketAddr {
        let Address::Tcp(address) = self.server.address() else { panic!() };
        address.parse().unwrap()
    }

    fn files(&self) -> TlsFiles {
        write(self.directory.path(), "agent", &self.authority, Role::Agent, UnixMillis::now(), 1)
    }

    /// Whether a caller with a certificate gets an answer in time.
    async fn answers(&self) -> bool {
        let caller = call(self.server.address(), &self.files(), None).await;
        // The server does not speak gRPC, but looks only at the path.
        let answer = time::timeout(TEST_TIMEOUT, caller.raw("/fine", Bytes::new())).await.expect("it does not answer");
        matches!(answer, Err(error) if error.contains("200"))
    }
}

/// Connects from a given address of this machine.
async fn connect_from(from: &str, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(format!("{from}:0").parse().unwrap())?;
    socket.connect(to).await
}

/// Whether the other side has closed a connection, cleanly or with an error.
fn is_closed(stream: &TcpStream) -> bool {
    match stream.try_read(&mut [0; 1024]) {
        Ok(read) => read == 0,
        Err(error) => error.kind() != io::ErrorKind::WouldBlock,
    }
}

/// Whether unencrypted data to a TLS port is ignored. A caller that is not ignored gets an alert with the reason.
async fn is_unheard(from: &str, to: SocketAddr) -> bool {
    let mut stream = connect_from(from, to).await.unwrap();
    let _ = stream.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await;
    let mut response = Vec::new();
    let read = time::timeout(TEST_TIMEOUT, stream.read_to_end(&mut response)).await.expect("it is not refused");
    read.is_err() || response.is_empty()
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !holds().await {
        assert!(Instant::now() < deadline, "not in time: {what}");
        time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn ten_thousand_idle_connections_keep_nobody_out() {
    const MANY: usize = 10_000;
    let allowed = seawall_host::process::raise_open_files().unwrap_or(u64::MAX);
    let needed = MANY as u64 + 1_500;
    if allowed < needed {
        eprintln!("skipped: this machine allows a process {allowed} descriptors, and {needed} are needed");
        return;
    }
    let limits = Limits { handshake_timeout: Duration::from_secs(3_000), ..Limits::default() };
    let waiting = limits.connections_waiting;
    let it = Fine::start(limits).await;
    let to = it.address();
    let mut idle = Vec::new();
    for number in 0..MANY {
        let from = format!("127.0.1.{}", 1 + number % 5);
        let stream = connect_from(&from, to).await;
        idle.push(stream.unwrap_or_else(|error| panic!("connection {number}: {error}")));
    }
    assert!(it.answers().await, "a caller with a certificate is refused");
    until("all but those that may wait are closed", async || {
        idle.iter().filter(|stream| !is_closed(stream)).count() <= waiting
    })
    .await;
    assert!(it.answers().await);
}

#[tokio::test]
async fn who_does_not_read_an_answer_keeps_nobody_from_asking_for_health() {
    seawall_host::real::install();
    let endless = || async { axum::body::Body::from_stream(futures::stream::pending::<io::Result<Bytes>>()) };
    let router = axum::Router::new().route("/endless", axum::routing::get(endless));
    let router = router.route("/fine", axum::routing::get(|| async { "fine" }));
    let limits = Limits { connections: 4, connections_waiting: 4, ..Limits::default() };
    let options = ServeOptions { acceptor: None, requires_authentication: false, limits };
    let server = net::serve("127.0.0.1:0".parse().unwrap(), tonic::service::Routes::from(router), options);
    let server = server.await.unwrap();
    let Address::Tcp(to) = server.address() else { panic!() };
    let mut held = Vec::new();
    for _ in 0..4 {
        let mut stream = TcpStream::connect(to).await.unwrap();
        stream.write_all(b"GET /endless HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
        // The response has started, so the call is in progress.
        assert_eq!(stream.read_u8().await.unwrap(), b'H');
        held.push(stream);
    }
    let mut stream = TcpStream::connect(to).await.unwrap();
    stream.write_all(b"GET /fine HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await.unwrap();
    let mut response = String::new();
    time::timeout(TEST_TIMEOUT, stream.read_to_string(&mut response)).await.unwrap().unwrap();
    assert!(response.ends_with("fine"), "{response}");
}

#[tokio::test]
async fn who_guesses_a_password_loses_the_connection_also_where_most_pages_need_none() {
    seawall_host::real::install();
    let refuse = async |request: axum::extract::Request| {
        request.extensions().get::<Connection>().unwrap().refuse();
        axum::http::StatusCode::UNAUTHORIZED
    };
    let router = axum::Router::new().route("/", axum::routing::get(refuse));
    let options = ServeOptions { requires_authentication: false, ..ServeOptions::default() };
    let server = net::serve("127.0.0.1:0".parse().unwrap(), tonic::service::Routes::from(router), options);
    let server = server.await.unwrap();
    let Address::Tcp(to) = server.address() else { panic!() };
    let mut stream = TcpStream::connect(to).await.unwrap();
    stream.write_all(&b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".repeat(20)).await.unwrap();
    // However it is closed.
    let _ = time::timeout(TEST_TIMEOUT, stream.read_to_end(&mut Vec::new())).await.expect("it stays open");
}

#[tokio::test]
async fn a_connection_by_which_an_answer_is_not_taken_is_closed() {
    seawall_host::real::install();
    let (held, let_go) = tokio::sync::oneshot::channel::<()>();
    let held = Arc::new(parking_lot::Mutex::new(Some(held)));
    let endless = move || {
        // The response keeps it as long as it exists.
        let held = held.lock().take();
        let pieces = futures::stream::repeat_with(move || {
            assert!(held.is_some());
            Ok::<_, io::Error>(Bytes::from_static(&[b'x'; 100_000]))
        });
        async { axum::body::Body::from_stream(pieces) }
    };
    let router = axum::Router::new().route("/endless", axum::routing::any(endless));
    let limits = Limits { unread_timeout: Duration::from_secs(1), ..Limits::default() };
    let options = ServeOptions { acceptor: None, requires_authentication: false, limits };
    let server = net::serve("127.0.0.1:0".parse().unwrap(), tonic::service::Routes::from(router), options);
    let server = server.await.unwrap();
    let channel = Channel::new(server.address(), ChannelOptions::default());
    let request = http::Request::post("http://node/endless").body(tonic::body::Body::empty()).unwrap();
    let mut answer = channel.oneshot(request).await.unwrap().into_body();
    let began = Instant::now();
    // A slow reader is served as long as it continues to read.
    while began.elapsed() < Duration::from_secs(2) {
        let mut read = 0;
        while read < 4 << 20 {
            read += answer.frame().await.unwrap().unwrap().into_data().unwrap().len();
        }
        time::sleep(Duration::from_millis(200)).await;
    }
    let given_up = time::timeout(TEST_TIMEOUT, let_go).await;
    assert!(given_up.expect("an unread response is not dropped").is_err());
    let reading = async { while let Some(Ok(_)) = answer.frame().await {} };
    time::timeout(TEST_TIMEOUT, reading).await.expect("the connection is open");
}

#[tokio::test]
async fn a_token_does_not_take_all_connections() {
    seawall_host::real::install();
    let [greedy, other] = [(); 2].map(|()| Token::generate());
    let tokens = [entry("a", &greedy, "a", "write"), entry("b", &other, "b", "write")];
    let it = Secured::start(&tokens, "limits: { connections: 24, connections-waiting: 8 }").await;
    let mut callers = Vec::new();
    for number in 0..30 {
        let caller = it.call(Role::Agent, Some(&greedy)).await;
        assert!(caller.databases().await.is_ok() || number > 20, "{number}");
        callers.push(caller);
    }
    for (role, token) in [(Role::Client, Some(&other)), (Role::Node, None)] {
        assert!(it.call(role, token).await.databases().await.is_ok(), "{role:?} is refused");
    }
}

#[tokio::test]
async fn who_says_nothing_is_not_waited_for() {
    let it = Fine::start(Limits { handshake_timeout: Duration::from_secs(1), ..Limits::default() }).await;
    let silent = TcpStream::connect(it.address()).await.unwrap();
    let mut slow = TcpStream::connect(it.address()).await.unwrap();
    let began = Instant::now();
    let dripping = async {
        // A handshake that sends a single byte now and then.
        for byte in [0x16_u8, 3, 1, 2, 0].into_iter().chain(std::iter::repeat_n(0, 600)) {
            if slow.write_all(&[byte]).await.is_err() || is_closed(&slow) {
                break;
            }
            time::sleep(Duration::from_millis(100)).await;
        }
    };
    // Without the limit, it would take a minute.
    time::timeout(TEST_TIMEOUT / 2, dripping).await.expect("every byte gives it more time");
    until("the silent one is closed", async || is_closed(&silent)).await;
    assert!(began.elapsed() >= Duration::from_millis(900), "{:?}", began.elapsed());
    assert!(it.answers().await);
}

#[tokio::test]
async fn a_connection_without_calls_makes_room_and_is_made_again_when_it_is_needed() {
    seawall_host::real::install();
    let token = Token::generate();
    let limits = "limits: { connections: 1, connections-waiting: 1, idle-timeout: 1s }";
    let it = Secured::start(&[entry("a", &token, "a", "write")], limits).await;
    let callers = [it.call(Role::Agent, Some(&token)).await, it.call(Role::Client, Some(&token)).await];
    // Only one connection is allowed, and its owner is authenticated, so only the idle time-out frees it.
    for caller in [&callers[0], &callers[1], &callers[0]] {
        until("there is room", async || caller.databases().await.is_ok()).await;
    }
}

#[tokio::test]
async fn an_address_from_which_too_much_is_refused_is_not_heard_for_a_while() {
    let it = Fine::start(Limits { failures_per_minute: 5, ..Limits::default() }).await;
    for _ in 0..5 {
        assert!(!is_unheard("127.0.1.1", it.address()).await);
    }
    until("most are ignored", async || {
        // More connections at once than are answered in one second.
        let knocks = (0..100).map(|_| is_unheard("127.0.1.1", it.address()));
        futures::future::join_all(knocks).await.into_iter().any(|unheard| unheard)
    })
    .await;
    assert!(it.answers().await, "others are");
}

#[tokio::test]
async fn heads_that_are_too_large_are_refused() {
    seawall_host::real::install();
    let token = Token::generate();
    let it = Secured::start(&[entry("a", &token, "a", "write")], "limits: { header-size: 4KiB }").await;
    let caller = it.call(Role::Agent, Some(&token)).await;
    let request = |bytes: usize| {
        let body = tonic::body::Body::empty();
        let request = http::Request::post("http://node/seawall.v1.Cluster/GetStatus");
        request.header("content-type", "application/grpc").header("x-large", "x".repeat(bytes)).body(body).unwrap()
    };
    let fine = caller.channel.clone().oneshot(request(1_000)).await;
    assert!(fine.is_ok(), "{:?}", fine.err().map(|error| error.to_string()));
    let large = time::timeout(TEST_TIMEOUT, caller.channel.clone().oneshot(request(8 << 10))).await.unwrap();
    assert!(large.is_err() || !large.unwrap().status().is_success());
    assert!(it.call(Role::Agent, Some(&token)).await.databases().await.is_ok());
}

#[tokio::test]
async fn messages_that_are_too_large_or_no_messages_are_refused_and_the_node_goes_on() {
    seawall_host::real::install();
    let token = Token::generate();
    let it = Secured::start(&[entry("a", &token, "\"**\"", "write, restore")], "").await;
    let caller = it.call(Role::Agent, Some(&token)).await;
    let calls = ["Ingest/Claim", "Ingest/Append", "Ingest/GetHead", "Restore/Describe", "Cluster/GetStatus"];
    let large = framed(&vec![b'x'; MAX_MESSAGE_BYTES + 1]);
    // It claims the maximum size, but is short.
    let lie = Bytes::from_static(&[0, 0xff, 0xff, 0xff, 0xff, 1, 2, 3]);
    let garbage: Vec<Bytes> = (0..32_u8).map(|seed| (0..=seed).map(|i| i.wrapping_mul(251) ^ seed).collect()).collect();
    for call in calls {
        let path = format!("/seawall.v1.{call}");
        for body in [&large, &lie] {
            let answer = time::timeout(TEST_TIMEOUT, caller.raw(&path, body.clone())).await.unwrap();
            if let Ok(answer) = answer {
                assert_ne!(answer.code, Code::Ok, "{call}");
            }
        }
        for bytes in &garbage {
            let raw = time::timeout(TEST_TIMEOUT, caller.raw(&path, bytes.clone())).await.unwrap();
            assert!(raw.map_or(true, |answer| answer.code != Code::Unknown), "{call} {bytes:?}");
            let _ = time::timeout(TEST_TIMEOUT, caller.raw(&path, framed(bytes))).await.unwrap();
        }
    }
    assert!(caller.databases().await.is_ok());
    // Callers without authentication learn nothing about their messages, because these are not read.
    let stranger = it.call(Role::Agent, None).await;
    let answer = time::timeout(TEST_TIMEOUT, stranger.raw("/seawall.v1.Ingest/Claim", large)).await.unwrap();
    assert!(answer.is_err() || answer.unwrap().code == Code::Unauthenticated);
}

#[tokio::test]
async fn metrics_are_put_together_once_a_second_however_often_they_are_asked_for() {
    seawall_host::real::install();
    let metrics = Some(seawall_node::http::Metrics::install().unwrap());
    let endpoints = seawall_node::http::Endpoints { metrics, ..Default::default() };
    let address = "127.0.0.1:0".parse().unwrap();
    let server = seawall_node::http::serve(address, endpoints, Access::open(), ServeOptions::default()).await.unwrap();
    let Address::Tcp(address) = server.address() else { panic!() };
    let counter = metrics::counter!("test_renders_total");
    let ask = async |host: &str| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET /metrics HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text
    };
    let refused = ask("evil.example").await;
    assert!(refused.starts_with("HTTP/1.1 403"), "a web page elsewhere can read them: {refused}");
    let shown = async || {
        let text = ask("localhost").await;
        text.lines().find_map(|line| line.strip_prefix("test_renders_total ")?.parse::<u64>().ok())
    };
    let began = Instant::now();
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..200 {
        counter.increment(1);
        seen.insert(shown().await);
    }
    let seconds = began.elapsed().as_secs() as usize;
    assert!(seen.len() <= seconds + 2, "{} states in {seconds} s", seen.len());
    let last = Some(200);
    until("they are shown as they are now", async || shown().await == last).await;
}
