//! Tests the service of a whole node, as an agent uses it.

mod agents;
mod take_over;
mod unread;

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use seawall_destination::{DestinationConfig, DestinationOptions, Retention, VerificationOptions, Windows};
use seawall_host::net::{Address, Channel, ChannelOptions};
use seawall_host::real::free_port;
use seawall_host::time;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1::append_request::Message;
use seawall_proto::v1::append_response::{Outcome, Reason, Refused};
use seawall_proto::v1::ingest_client::IngestClient;
use seawall_proto::v1::{self, claim_response, get_head_response};
use seawall_replica::store::image::ImageError;
use seawall_replica::store::sled_kv::SledKv;
use testkit::model::{Change, Model};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::head_vector::tests::parts;
use crate::config::{AlertsConfig, DiskConfig, MemberConfig, NodeConfig};
use crate::node::{Node, NodeParts};
use crate::security::NodeSecurity;
use crate::service::quota::Quota;

const TIMEOUT: Duration = Duration::from_secs(30);

type Client = IngestClient<Channel>;

fn members(count: u64) -> Vec<MemberConfig> {
    (1..=count).map(|id| MemberConfig { id, address: Address::Tcp(format!("127.0.0.1:{}", free_port())) }).collect()
}

/// Of the node `id` among `members`, which keeps everything below `directory`.
fn config(directory: &Path, id: u64, members: &[MemberConfig], upload_interval: Duration) -> NodeConfig {
    let destination = DestinationConfig {
        name: "local".to_owned(),
        url: format!("file://{}/objects", directory.display()),
        windows: Windows { upload_interval, ..Windows::default() },
        retention: Retention::default(),
        verification: VerificationOptions::default(),
        options: DestinationOptions::default(),
        encrypt: None,
    };
    NodeConfig {
        id,
        data_dir: directory.join(format!("n{id}")),
        listen: members[id as usize - 1].address.clone(),
        http: None,
        cluster_name: "test".to_owned(),
        members: members.to_vec(),
        follows_lists: false,
        witness: false,
        takeover: None,
        disk: DiskConfig::default(),
        destinations: vec![destination],
        security: NodeSecurity::default(),
        quotas: Vec::new(),
        alerts: AlertsConfig::default(),
    }
}

async fn start(directory: &Path) -> (Node, Client) {
    start_with_quotas(directory, Vec::new()).await
}

async fn start_with_quotas(directory: &Path, quotas: Vec<Quota>) -> (Node, Client) {
    seawall_host::real::install();
    let config = NodeConfig { quotas, ..config(directory, 1, &members(1), Duration::from_hours(1)) };
    let parts = NodeParts::new(&config, SledKv::opener()).unwrap();
    let node = Node::start(config, parts).await.unwrap();
    let mut seen = 0;
    let leading = async {
        while !node.replica().leadership().is_leader {
            seen = node.replica().changed(seen).await;
        }
    };
    time::timeout(TIMEOUT, leading).await.expect("the node leads");
    let channel = Channel::new(node.address(), ChannelOptions::default());
    (node, IngestClient::new(channel))
}

async fn claim(client: &mut Client, agent_id: u64, take_over: bool) -> claim_response::Outcome {
    let agent_label = format!("agent {agent_id}");
    let request = v1::ClaimRequest {
        database: "app".to_owned(),
        agent_id,
        agent_label,
        take_over,
        ..v1::ClaimRequest::default()
    };
    client.claim(request).await.unwrap().into_inner().outcome.unwrap()
}

/// An agent's stream.
struct Stream {
    requests: mpsc::Sender<v1::AppendRequest>,
    answers: Streaming<v1::AppendResponse>,
}

impl Stream {
    async fn open(client: &mut Client, agent_id: u64, epoch: u64) -> Self {
        let (requests, receiver) = mpsc::channel(1000);
        let incarnation = head(client).await.0.incarnation;
        let open = v1::AppendOpen { database: "app".to_owned(), incarnation, epoch, agent_id, database_bytes: 0 };
        requests.send(v1::AppendRequest { message: Some(Message::Open(open)) }).await.unwrap();
        let answers = client.append(ReceiverStream::new(receiver)).await.unwrap().into_inner();
        Self { requests, answers }
    }

    async fn send(&self, parts: &[v1::SegmentPart]) {
        for part in parts {
            let message = Some(Message::Part(part.clone()));
            self.requests.send(v1::AppendRequest { message }).await.unwrap();
        }
    }

    async fn wait_committed(&mut self, txid: Txid) {
        loop {
            match time::timeout(TIMEOUT, self.answers.message()).await.unwrap().unwrap().unwrap().outcome.unwrap() {
                Outcome::Committed(committed) if committed < txid.0 => {}
                Outcome::Committed(committed) => return assert_eq!(committed, txid.0),
                Outcome::Refused(refused) => panic!("{refused:?}"),
            }
        }
    }

    /// The refusal that ends the stream.
    async fn wait_refused(&mut self) -> Refused {
        loop {
            if let Outcome::Refused(refused) =
                time::timeout(TIMEOUT, self.answers.message()).await.unwrap().unwrap().unwrap().outcome.unwrap()
            {
                let end = time::timeout(TIMEOUT, self.answers.message()).await.unwrap().unwrap();
                assert_eq!(end, None);
                return refused;
            }
        }
    }
}

/// Commits and gives the parts that an agent sends of it.
fn segment(model: &mut Model, size: u32, fill: u8, part_bytes: usize) -> Vec<v1::SegmentPart> {
    let before = model.clone();
    let change = |page| Change { size, writes: vec![(page, fill)], other_page_size: false };
    let segment = model.segment(&[change(1), change(3)]);
    parts(&before, model, &segment, part_bytes)
}

async fn head(client: &mut Client) -> (v1::Head, u64) {
    let request = v1::GetHeadRequest { database: "app".to_owned(), allow_stale: false };
    match client.get_head(request).await.unwrap().into_inner().outcome.unwrap() {
        get_head_response::Outcome::Found(found) => (found.head.unwrap(), found.epoch),
        other => panic!("{other:?}"),
    }
}

/// That of the database, which is drawn at its first claim.
fn incarnation(node: &Node) -> Incarnation {
    Incarnation(node.replica().database(&"app".parse().unwrap()).unwrap().head.incarnation)
}

/// The head that `node` reports if it has the state of `model`.
fn head_of(node: &Node, model: &Model) -> v1::Head {
    v1::Head { incarnation: incarnation(node).0, ..model.head() }
}

#[tokio::test]
async fn an_agent_claims_appends_and_is_fenced_by_the_next() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    let mut model = Model::new();

    let claim_response::Outcome::Granted(granted) = claim(&mut client, 1, false).await else { panic!("not granted") };
    let head_then = granted.head.unwrap();
    assert_eq!((granted.epoch, head_then.txid), (1, 0));
    let mut stream = Stream::open(&mut client, 1, 1).await;
    // Pipelined, whole and in parts.
    for (fill, part_bytes) in [(1, 1 << 19), (2, 300), (3, 100), (4, 1 << 19)] {
        stream.send(&segment(&mut model, 10 + u32::from(fill), fill, part_bytes)).await;
    }
    stream.wait_committed(model.txid).await;
    assert_eq!(head(&mut client).await, (head_of(&node, &model), 1));

    let hashes =
        v1::PageHashesRequest { database: "app".to_owned(), incarnation: incarnation(&node).0, txid: model.txid.0 };
    let hashes: Vec<_> = client.page_hashes(hashes).await.unwrap().into_inner().try_collect().await.unwrap();
    assert_eq!(hashes.into_iter().flat_map(|chunk| chunk.hashes).collect::<Vec<_>>(), model.hashes());

    // Another agent is refused while the stream is open, unless it takes over.
    let held = claim(&mut client, 2, false).await;
    let claim_response::Outcome::Held(held) = held else { panic!("{held:?}") };
    assert_eq!((held.agent_label.as_str(), held.epoch), ("agent 1", 1));
    let refused = claim(&mut client, 2, true).await;
    assert!(matches!(refused, claim_response::Outcome::Refused(_)), "nothing speaks for its file: {refused:?}");
    let copy = v1::ClaimRequest { checksum: Some(model.checksum().0), ..take_over::request(2) };
    let claim_response::Outcome::Granted(granted) = take_over::outcome(&mut client, copy).await else {
        panic!("not granted")
    };
    assert_eq!((granted.epoch, granted.head), (2, Some(head_of(&node, &model))));
    assert_eq!(stream.wait_refused().await.reason(), Reason::Fenced);
    let mut stale = Stream::open(&mut client, 1, 1).await;
    assert_eq!(stale.wait_refused().await.reason(), Reason::Fenced);

    // The next one goes on where the first was.
    let mut stream = Stream::open(&mut client, 2, 2).await;
    stream.send(&segment(&mut model, 8, 9, 1 << 19)).await;
    stream.wait_committed(model.txid).await;
    assert_eq!(head(&mut client).await, (head_of(&node, &model), 2));

    node.shutdown(TIMEOUT).await;
}

#[tokio::test]
async fn a_call_that_needs_a_newer_protocol_is_refused_and_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    let mut request = tonic::Request::new(v1::ClaimRequest { database: "app".to_owned(), ..Default::default() });
    request.metadata_mut().insert("seawall-protocol", 2.into());
    let refusal = client.claim(request).await.unwrap_err();
    assert!(refusal.message().ends_with("this program has version 1: upgrade it"), "{refusal}");
    assert_eq!(node.replica().database_count(), 0);
    node.shutdown(TIMEOUT).await;
}

#[tokio::test]
async fn a_segment_that_lies_about_its_pages_is_never_accepted() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    let mut model = Model::new();
    assert!(matches!(claim(&mut client, 1, false).await, claim_response::Outcome::Granted(_)));
    let mut stream = Stream::open(&mut client, 1, 1).await;
    stream.send(&segment(&mut model, 10, 1, 1 << 19)).await;
    stream.wait_committed(model.txid).await;

    let mut after = model.clone();
    after.txid = after.txid.next();
    let poison: Vec<Bytes> = model.claim(&[(3, 77)], 10, model.checksum());
    let mut poison = parts(&model, &after, &poison, 200);
    poison.last_mut().unwrap().commit_time_ms = model.commit_time_ms() + 1;
    stream.send(&poison).await;
    let refused = stream.wait_refused().await;
    assert_eq!((refused.reason(), refused.head), (Reason::Invalid, Some(head_of(&node, &model))));
    assert!(refused.message.contains("gives checksum"), "{}", refused.message);

    // Nothing is stuck: the same agent opens another stream, and what does not continue the head is told so.
    let mut stream = Stream::open(&mut client, 1, 1).await;
    stream.send(&segment(&mut model, 12, 2, 150)).await;
    stream.wait_committed(model.txid).await;
    let mut ahead = model.clone();
    segment(&mut ahead, 12, 3, 1 << 19);
    stream.send(&segment(&mut ahead, 12, 4, 1 << 19)).await;
    let refused = stream.wait_refused().await;
    assert_eq!((refused.reason(), refused.head), (Reason::NotAdjacent, Some(head_of(&node, &model))));

    let image = node.images().get(&"app".parse().unwrap(), incarnation(&node)).unwrap();
    image.wait_folded(model.txid, TIMEOUT).await.unwrap();
    let snapshot: Vec<Bytes> = image.reader(TIMEOUT).await.unwrap().snapshot().try_collect().await.unwrap();
    assert_eq!(Model::from_snapshot(snapshot), model);
    node.shutdown(TIMEOUT).await;
}

#[tokio::test]
async fn an_image_follows_its_database_however_long_somebody_reads_it() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    let mut model = Model::new();
    assert!(matches!(claim(&mut client, 1, false).await, claim_response::Outcome::Granted(_)));
    let mut stream = Stream::open(&mut client, 1, 1).await;
    stream.send(&segment(&mut model, 10, 1, 1 << 19)).await;
    stream.wait_committed(model.txid).await;

    // Like a snapshot that a slow destination takes long to accept.
    let database = "app".parse().unwrap();
    let reader = node.images().reader_from(&database, incarnation(&node), model.txid, TIMEOUT).await.unwrap();
    let then = model.clone();
    stream.send(&segment(&mut model, 12, 2, 1 << 19)).await;
    stream.wait_committed(model.txid).await;
    node.images().get(&database, incarnation(&node)).unwrap().wait_folded(model.txid, TIMEOUT).await.unwrap();
    let read: Vec<Bytes> = reader.snapshot().try_collect().await.unwrap();
    assert_eq!(Model::from_snapshot(read), then);
    node.shutdown(TIMEOUT).await;
}

#[tokio::test]
async fn a_receipt_closes_the_window_and_names_what_is_wrong() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    let mut model = Model::new();
    assert!(matches!(claim(&mut client, 1, false).await, claim_response::Outcome::Granted(_)));
    let mut stream = Stream::open(&mut client, 1, 1).await;
    stream.send(&segment(&mut model, 10, 1, 1 << 19)).await;
    stream.wait_committed(model.txid).await;

    let incarnation = incarnation(&node).0;
    let request = |destinations: &[&str], txid: Txid, timeout_ms| v1::AwaitReceiptRequest {
        database: "app".to_owned(),
        incarnation,
        txid: txid.0,
        destinations: destinations.iter().map(|name| (*name).to_owned()).collect(),
        timeout_ms,
        until_safe: false,
    };
    let mut receipt = async |request| match client.await_receipt(request).await.unwrap().into_inner().outcome {
        Some(v1::await_receipt_response::Outcome::Receipt(receipt)) => receipt,
        other => panic!("{other:?}"),
    };
    // The window is an hour.
    let reached = receipt(request(&[], model.txid, 20_000)).await;
    assert!(reached.reached, "{reached:?}");
    assert_eq!(reached.destinations["local"], model.txid.0);
    let unknown = receipt(request(&["elsewhere"], model.txid, 20_000)).await;
    assert!(!unknown.reached && unknown.errors["elsewhere"].contains("local"), "{unknown:?}");
    let early = receipt(request(&["local"], model.txid.next(), 50)).await;
    assert!(!early.reached && early.destinations["local"] == model.txid.0, "{early:?}");
    node.shutdown(TIMEOUT).await;
}

/// Three nodes that truncate their logs all the time, in the order of their ids.
async fn start_three(directory: &Path) -> Vec<Node> {
    seawall_host::real::install();
    let members = members(3);
    let starting = members.iter().map(|member| {
        let config = config(directory, member.id, &members, Duration::from_millis(100));
        let mut parts = NodeParts::new(&config, SledKv::opener()).unwrap();
        parts.sizes.log.piece_bytes = 8 << 10;
        parts.sizes.snapshot_bytes = 8 << 10;
        parts.sizes.keep_entries = 0;
        parts.sizes.images.checkpoint_interval = Duration::from_millis(50);
        Node::start(config, parts)
    });
    futures::future::join_all(starting).await.into_iter().map(Result::unwrap).collect()
}

async fn leader(nodes: &[Node]) -> usize {
    let finding = async {
        loop {
            match nodes.iter().position(|node| node.replica().leadership().is_leader) {
                Some(leader) => return leader,
                None => time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    time::timeout(TIMEOUT, finding).await.expect("a node leads")
}

/// The file with the pages of the one image under `directory`.
#[allow(clippy::disallowed_methods, reason = "a test looks where the node keeps it")]
fn pages_file(directory: &Path) -> std::path::PathBuf {
    let entries = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut found = entries.filter_map(|path| match path.is_dir() {
        true => Some(pages_file(&path)),
        false => path.file_stem().is_some_and(|stem| stem == "image").then_some(path),
    });
    found.next().unwrap()
}

#[tokio::test]
#[allow(clippy::disallowed_methods, reason = "the disk rots without the node's help")]
async fn a_leader_with_a_damaged_image_goes_on_and_takes_in_anothers() {
    let directory = tempfile::tempdir().unwrap();
    let nodes = start_three(directory.path()).await;
    let leads = leader(&nodes).await;
    let node = &nodes[leads];
    let mut client = IngestClient::new(Channel::new(node.address(), ChannelOptions::default()));
    let mut model = Model::new();
    assert!(matches!(claim(&mut client, 1, false).await, claim_response::Outcome::Granted(_)));
    let mut stream = Stream::open(&mut client, 1, 1).await;
    let database = "app".parse().unwrap();
    let shortening = async {
        // Until the log no longer has how it began.
        while node.replica().held_after(&database, incarnation(node)) == Txid::NONE {
            let fill = model.txid.0 as u8;
            stream.send(&segment(&mut model, 20, fill, 1 << 19)).await;
            stream.wait_committed(model.txid).await;
            time::sleep(Duration::from_millis(20)).await;
        }
    };
    time::timeout(TIMEOUT, shortening).await.expect("the log is cut short");
    drop(stream);

    let image = node.images().get(&database, incarnation(node)).unwrap();
    image.wait_folded(model.txid, TIMEOUT).await.unwrap();
    image.checkpoint().await.unwrap();
    let file = pages_file(&directory.path().join(format!("n{}/images", leads + 1)));
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[1024 * 4 + 77] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    let read: Result<Vec<Bytes>, _> = image.reader(TIMEOUT).await.unwrap().snapshot().try_collect().await;
    assert!(matches!(read, Err(ImageError::Quarantined { .. })), "{read:?}");

    let mut stream = Stream::open(&mut client, 1, 1).await;
    stream.send(&segment(&mut model, 20, 99, 1 << 19)).await;
    stream.wait_committed(model.txid).await;
    let mending = async {
        while image.status().quarantined.is_some() {
            time::sleep(Duration::from_millis(20)).await;
        }
    };
    time::timeout(TIMEOUT, mending).await.expect("another node's image is taken in");
    image.wait_folded(model.txid, TIMEOUT).await.unwrap();
    let snapshot: Vec<Bytes> = image.reader(TIMEOUT).await.unwrap().snapshot().try_collect().await.unwrap();
    assert_eq!(Model::from_snapshot(snapshot), model);
    assert_eq!(leader(&nodes).await, leads);
}
