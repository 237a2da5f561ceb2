//! A node with certificates and tokens in this process, and clients with any role.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use seawall_host::net::{Address, Channel, ChannelOptions};
use seawall_host::task::OwnedTask;
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_node::config::{NodeConfig, load_node};
use seawall_node::node::{Node, NodeParts};
use seawall_node::security::certificates::{Authority, Subject, revoke};
use seawall_node::security::{ClientSecurity, Role, TlsFiles, Token, TokenFrom, open_client};
use seawall_node::store::sled_kv::SledKv;
use seawall_proto::v1;
use seawall_proto::v1::cluster_client::ClusterClient;
use seawall_proto::v1::ingest_client::IngestClient;
use tonic::body::Body;
use tower::ServiceExt;

/// The limit for anything that a test waits for.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The cluster's name.
pub const CLUSTER: &str = "prod";

/// An entry of `tokens`.
pub fn entry(name: &str, token: &Token, databases: &str, actions: &str) -> String {
    format!("{{ name: {name}, hash: \"{}\", databases: [ {databases} ], actions: [ {actions} ] }}", token.hash())
}

/// A cluster of one node.
pub struct Secured {
    pub directory: tempfile::TempDir,
    pub authority: Authority,
    pub config: NodeConfig,
    pub node: Node,
    more: String,
}

/// A client of it.
pub struct Caller {
    pub channel: Channel,
    _rotation: OwnedTask,
}

impl Secured {
    /// Starts a cluster with these entries of `tokens`, and with `more` lines in its node.yml.
    pub async fn start(tokens: &[String], more: &str) -> Self {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::create(CLUSTER, UnixMillis::now(), 10).unwrap();
        let files = write(directory.path(), "node-1", &authority, Role::Node, UnixMillis::now(), 5);
        assert_eq!(files.ca, directory.path().join("node-1-ca.pem"));
        fs::write(directory.path().join("ca.pem"), authority.certificate()).unwrap();
        fs::write(directory.path().join("ca.key"), authority.key()).unwrap();
        revoke(directory.path(), CLUSTER, &[]).await.unwrap();
        let path = directory.path().join("node.yml");
        fs::write(&path, yaml(tokens, more)).unwrap();
        let config = load_node(&path, &|_| None).await.unwrap();
        let parts = NodeParts::new(&config, SledKv::opener()).unwrap();
        let node = Node::start(config.clone(), parts).await.unwrap();
        let secured = Self { directory, authority, config, node, more: more.to_owned() };
        secured.wait_until_it_leads().await;
        secured
    }

    /// The path of its node.yml.
    pub fn config_file(&self) -> PathBuf {
        self.directory.path().join("node.yml")
    }

    /// Rewrites node.yml with these entries of `tokens`.
    pub fn rewrite(&self, tokens: &[String]) {
        fs::write(self.config_file(), yaml(tokens, &self.more)).unwrap();
    }

    /// The address it listens at.
    pub fn address(&self) -> &Address {
        self.node.address()
    }

    /// Issues a certificate of its authority that is valid for a day.
    pub fn issue(&self, role: Role, name: &str) -> TlsFiles {
        write(self.directory.path(), name, &self.authority, role, UnixMillis::now(), 1)
    }

    /// Revokes a certificate. Returns the path of the revocation list.
    pub async fn revoke(&self, files: &TlsFiles) -> PathBuf {
        revoke(self.directory.path(), CLUSTER, std::slice::from_ref(&files.cert)).await.unwrap()
    }

    /// A client with this certificate.
    pub async fn call_as(&self, tls: &TlsFiles, token: Option<&Token>) -> Caller {
        call(self.address(), tls, token).await
    }

    /// A client with a new certificate of its authority.
    pub async fn call(&self, role: Role, token: Option<&Token>) -> Caller {
        let files = self.issue(role, &format!("{}-x", role.as_str()));
        self.call_as(&files, token).await
    }

    async fn wait_until_it_leads(&self) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        while !self.node.replica().leadership().is_leader {
            assert!(Instant::now() < deadline, "the node does not become the leader");
            time::sleep(Duration::from_millis(20)).await;
        }
    }
}

fn yaml(tokens: &[String], more: &str) -> String {
    let tokens: String = tokens.iter().map(|token| format!("  - {token}\n")).collect();
    let tokens = if tokens.is_empty() { tokens } else { format!("tokens:\n{tokens}") };
    // Only the test calls this node, and it knows the actual address.
    format!(
        "node: {{ id: 1, data-dir: data, listen: \"127.0.0.1:0\" }}\n\
         cluster: {{ name: {CLUSTER}, nodes: [ {{ id: 1, address: \"127.0.0.1:0\" }} ] }}\n\
         tls: {{ cert: node-1.pem, key: node-1.key, ca: node-1-ca.pem, crl: crl.pem }}\n{tokens}{more}\n"
    )
}

/// Lets `authority` issue a certificate, and writes the files that are needed to use it.
pub fn write(
    directory: &std::path::Path,
    stem: &str,
    authority: &Authority,
    role: Role,
    from: UnixMillis,
    days: u32,
) -> TlsFiles {
    let hosts = vec!["127.0.0.1".to_owned(), "localhost".to_owned()];
    let issued = authority.issue(&Subject { role, name: "1".to_owned(), hosts }, from, days).unwrap();
    let path = |end: &str| directory.join(format!("{stem}{end}"));
    let files = TlsFiles { cert: path(".pem"), key: path(".key"), ca: path("-ca.pem"), crl: None };
    fs::write(&files.key, issued.key).unwrap();
    fs::write(&files.cert, issued.certificate).unwrap();
    fs::write(&files.ca, authority.certificate()).unwrap();
    files
}

/// A client of the node at `address`.
pub async fn call(address: &Address, tls: &TlsFiles, token: Option<&Token>) -> Caller {
    let security = ClientSecurity { tls: tls.clone(), token: token.cloned().map(TokenFrom::Value) };
    let (credentials, rotation) = open_client(&security).await.unwrap();
    let channel = Channel::new(address, ChannelOptions::with_credentials(Some(credentials)));
    Caller { channel, _rotation: rotation }
}

/// The response to a manually built call.
#[derive(Debug)]
pub struct Answer {
    /// The gRPC status code.
    pub code: tonic::Code,
    /// The gRPC message.
    pub message: String,
    /// The body of the response.
    pub body: Bytes,
}

impl Caller {
    /// Calls `path` with this body.
    pub async fn raw(&self, path: &str, body: impl Into<Bytes>) -> Result<Answer, String> {
        let body = Body::new(http_body_util::Full::new(body.into()));
        let request = http::Request::post(format!("http://node{path}"));
        let request = request.header("content-type", "application/grpc").header("te", "trailers").body(body).unwrap();
        let response = self.channel.clone().oneshot(request).await.map_err(|error| error.to_string())?;
        let (parts, body) = response.into_parts();
        let collected = body.collect().await.map_err(|error| error.to_string())?;
        let trailers = collected.trailers().cloned().unwrap_or_default();
        let of = |name: &str| parts.headers.get(name).or(trailers.get(name)).map(|it| it.to_str().unwrap().to_owned());
        let code = of("grpc-status").ok_or_else(|| format!("the response has no gRPC status, but {}", parts.status))?;
        let message = of("grpc-message").unwrap_or_default();
        Ok(Answer { code: tonic::Code::from(code.parse::<i32>().unwrap()), message, body: collected.to_bytes() })
    }

    pub fn ingest(&self) -> IngestClient<Channel> {
        IngestClient::new(self.channel.clone())
    }

    /// Calls `GetStatus`, and returns the visible databases.
    pub async fn databases(&self) -> Result<Vec<String>, tonic::Status> {
        let mut client = ClusterClient::new(self.channel.clone());
        let status = client.get_status(v1::GetStatusRequest { local_only: false, from: 0 }).await?.into_inner();
        Ok(status.databases.into_iter().map(|database| database.name).collect())
    }

    pub async fn claim(&self, database: &str) -> Result<v1::ClaimResponse, tonic::Status> {
        let claim = v1::ClaimRequest {
            database: database.to_owned(),
            agent_id: 7,
            agent_label: "test".to_owned(),
            take_over: true,
            ..v1::ClaimRequest::default()
        };
        self.ingest().claim(claim).await.map(tonic::Response::into_inner)
    }

    /// Claims a database, and opens a stream for appends that stays open.
    pub async fn open_append(&self, database: &str) -> tonic::Streaming<v1::AppendResponse> {
        let claimed = self.claim(database).await.unwrap().outcome;
        let Some(v1::claim_response::Outcome::Granted(granted)) = claimed else { panic!("{claimed:?}") };
        let incarnation = granted.head.unwrap().incarnation;
        let open = v1::AppendOpen {
            database: database.to_owned(),
            incarnation,
            epoch: granted.epoch,
            agent_id: 7,
            database_bytes: 0,
        };
        let open = v1::AppendRequest { message: Some(v1::append_request::Message::Open(open)) };
        let messages = futures::StreamExt::chain(futures::stream::iter([open]), futures::stream::pending());
        self.ingest().append(messages).await.unwrap().into_inner()
    }
}

/// Encodes a gRPC message as it is transmitted.
pub fn framed(message: &[u8]) -> Bytes {
    let mut framed = vec![0];
    framed.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
    framed.extend(message);
    framed.into()
}
