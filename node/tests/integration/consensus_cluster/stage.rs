//! The nodes and their cluster.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use seawall_host::net::{self, Address, ServeOptions, Server};
use seawall_host::real::free_port;
use seawall_node::consensus::{ConfiguredNode, Consensus, ConsensusOptions, ReleasedLog, StartError};
use seawall_node::consensus::{ProposeError, Replica};
use seawall_node::fold_task::FoldTask;
use seawall_node::state::{Applied, SegmentRecord};
use seawall_node::store::image::{ImageOptions, ImageStore};
use seawall_node::store::image_blobs::ImageBlobs;
use seawall_node::store::sled_kv::SledKv;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, PageNumber, PageSize, Txid};
use seawall_proto::segment::{SegmentEncoder, SegmentHeader, SegmentKind};
use seawall_proto::v1;
use seawall_proto::v1::command::Command;
use tokio::runtime::Runtime;

pub const TIMEOUT: Duration = Duration::from_secs(30);

pub fn name() -> DatabaseName {
    "app".parse().unwrap()
}

/// Waits until `probe` returns a value.
pub fn wait_for<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = probe() {
            return found;
        }
        assert!(start.elapsed() < TIMEOUT, "waited too long for {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

pub struct Running {
    pub runtime: Runtime,
    pub released: ReleasedLog,
    pub consensus: Consensus,
    pub replica: Replica,
    pub images: ImageStore,
    pub fold_task: FoldTask,
    pub server: Server,
}

pub struct Node {
    pub options: ConsensusOptions,
    pub image_options: ImageOptions,
    /// Whether it answers nobody who asks for its state. It still gets entries.
    pub is_silent: bool,
    pub running: Option<Running>,
}

impl Node {
    pub fn start(&mut self) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let address = self.options.nodes.iter().find(|node| node.id == self.options.id).unwrap().address.clone();
        let (options, image_options, is_silent) = (self.options.clone(), self.image_options.clone(), self.is_silent);
        let running = runtime.block_on(async move {
            let start = Instant::now();
            let started = loop {
                match Consensus::start(options.clone(), SledKv::opener()).await {
                    // The resources of a killed runtime are released a moment later.
                    Err(StartError::Locked(_)) if start.elapsed() < TIMEOUT => {
                        tokio::time::sleep(Duration::from_millis(20)).await;
                    }
                    started => break started.unwrap(),
                }
            };
            let images = ImageStore::open(options.data_dir.join("images"), image_options).await.unwrap();
            started.consensus.exchange_blobs(
                ImageBlobs::open(&options.data_dir, images.clone(), started.consensus.space(), ImageBlobs::PIECE_BYTES)
                    .await
                    .unwrap(),
            );
            let mut fold_task = FoldTask::start(started.replica.clone(), images.clone());
            fold_task.wait_pinned().await;
            let released = started.consensus.release_log();
            let mut routes = started.routes;
            if is_silent {
                let refuse = axum::routing::any(|| async { axum::http::StatusCode::SERVICE_UNAVAILABLE });
                routes = routes.into_axum_router().route("/seawall.v1.Peer/ReportSpace", refuse).into();
            }
            let server = loop {
                match net::serve(Address::Tcp(address.clone()), routes.clone(), ServeOptions::default()).await {
                    Err(_) if start.elapsed() < TIMEOUT => tokio::time::sleep(Duration::from_millis(20)).await,
                    served => break served.unwrap(),
                }
            };
            (released, started.consensus, started.replica, images, fold_task, server)
        });
        let (released, consensus, replica, images, fold_task, server) = running;
        self.running = Some(Running { runtime, released, consensus, replica, images, fold_task, server });
    }

    /// Simulates a power failure, except that the operating system loses nothing.
    pub fn kill(&mut self) {
        let Running { runtime, released, consensus, replica, images, fold_task, server } = self.running.take().unwrap();
        // A task that still ran when its files or other parts were gone would halt this whole process.
        runtime.shutdown_timeout(Duration::from_secs(5));
        drop((released, consensus, replica, images, fold_task, server));
    }

    pub fn stop(&mut self) {
        let Running { runtime, released, consensus, replica, images, fold_task, server } = self.running.take().unwrap();
        drop(released);
        runtime.block_on(consensus.shutdown());
        drop((replica, images, fold_task, server));
        runtime.shutdown_timeout(Duration::from_secs(5));
    }

    pub fn replica(&self) -> &Replica {
        &self.running.as_ref().unwrap().replica
    }

    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.running.as_ref().unwrap().runtime.block_on(future)
    }

    pub fn head(&self) -> u64 {
        self.replica().database(&name()).map_or(0, |database| database.head.txid)
    }

    pub fn segments(&self) -> Vec<SegmentRecord> {
        self.replica().segments(&name(), Incarnation(1), Txid(0), 100_000)
    }

    /// Changes a byte in the payload of each of these transactions in the node's log.
    pub fn damage(&self, txids: std::ops::RangeInclusive<u64>) {
        let pieces = std::fs::read_dir(self.options.data_dir.join("log")).unwrap();
        let mut pieces: Vec<(PathBuf, Vec<u8>)> = pieces
            .map(|entry| entry.unwrap().path())
            .map(|path| (path.clone(), std::fs::read(path).unwrap()))
            .collect();
        for txid in txids {
            let payload = payload(txid);
            let payloads = pieces.iter_mut().filter_map(|(path, piece)| {
                let at = piece.windows(payload.len()).position(|window| window == payload)?;
                Some((path, at + payload.len() / 2))
            });
            let payloads: Vec<_> = payloads.collect();
            assert!(!payloads.is_empty(), "transaction {txid} is not in the log of node {}", self.options.id);
            for (path, at) in payloads {
                let piece = std::fs::OpenOptions::new().write(true).open(path).unwrap();
                piece.write_all_at(&[!payload[payload.len() / 2]], at as u64).unwrap();
            }
        }
    }

    pub fn assert_gives_all_segments(&self) {
        for record in self.segments() {
            let parts = self.block_on(self.replica().segment_bytes(&record)).unwrap().unwrap();
            assert_eq!(parts.concat(), payload(record.first.0), "transaction {}", record.first);
        }
    }
}

pub struct Cluster {
    /// The database that it claims and appends to.
    pub database: DatabaseName,
    pub nodes: Vec<Node>,
    _directory: tempfile::TempDir,
    pub epoch: u64,
    pub txid: u64,
    pub acknowledged: BTreeMap<u64, u64>,
}

/// The only page of the database as of `txid`. Its bytes cannot be compressed.
pub fn page(txid: u64) -> Vec<u8> {
    let mut state = txid;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 56) as u8
    };
    (0..4096).map(|_| next()).collect()
}

pub fn checksum(txid: u64) -> u64 {
    if txid == 0 { 0 } else { Checksum::of_page(PageNumber(1), &page(txid)).0 }
}

pub fn commit_time(txid: u64) -> i64 {
    1000 + txid as i64
}

pub fn payload(txid: u64) -> Bytes {
    let mut encoder = SegmentEncoder::new(SegmentHeader {
        page_size: PageSize::new(4096).unwrap(),
        first: Txid(txid),
        last: Txid(txid),
        checksum_before: Checksum(checksum(txid - 1)),
        kind: SegmentKind::Log,
    });
    encoder.page(PageNumber(1), &page(txid)).unwrap();
    encoder.commit(1, commit_time(txid), Checksum(checksum(txid))).unwrap();
    let (parts, _) = encoder.finish().unwrap();
    parts.concat().into()
}

impl Cluster {
    pub fn start(change: impl Fn(&mut ConsensusOptions)) -> Self {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let listed: Vec<ConfiguredNode> =
            (1..=3).map(|id| ConfiguredNode { id, address: format!("127.0.0.1:{}", free_port()) }).collect();
        let nodes = (1..=3).map(|id| {
            let data_dir = directory.path().join(format!("n{id}"));
            let mut options = ConsensusOptions::new("test".to_owned(), id, data_dir, listed.clone());
            change(&mut options);
            Node { options, image_options: ImageOptions::default(), is_silent: false, running: None }
        });
        let nodes = nodes.collect();
        let mut cluster =
            Self { database: name(), nodes, _directory: directory, epoch: 0, txid: 0, acknowledged: BTreeMap::new() };
        for node in &mut cluster.nodes {
            node.start();
        }
        cluster
    }

    pub fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.running.is_some())
    }

    pub fn leader(&self) -> usize {
        wait_for("a leader", || {
            self.nodes.iter().position(|node| node.running.is_some() && node.replica().leadership().is_leader)
        })
    }

    pub fn propose(
        &self,
        at: usize,
        command: Command,
        payload: Bytes,
        limit: Duration,
    ) -> Result<Applied, ProposeError> {
        let node = &self.nodes[at];
        let answer = node.replica().propose(v1::Command { command: Some(command) }, payload);
        node.block_on(async { tokio::time::timeout(limit, answer).await })
            .unwrap_or_else(|_| Err(ProposeError::Unknown("no answer in time".to_owned())))
    }

    pub fn claim(&mut self) {
        let claim = v1::ClaimCommand {
            database: self.database.to_string(),
            agent_id: 1,
            agent_label: "test".to_owned(),
            incarnation: 1,
            ..v1::ClaimCommand::default()
        };
        let granted = wait_for("a claim", || {
            let leader = self.leader();
            let judged = self.nodes[leader].replica().database(&self.database).map(|view| view.judged());
            let claim = v1::ClaimCommand { judged, ..claim.clone() };
            match self.propose(leader, Command::Claim(claim), Bytes::new(), Duration::from_secs(5)) {
                Ok(Applied::Claimed { epoch, head, .. }) => Some((epoch.0, head.txid)),
                _ => None,
            }
        });
        (self.epoch, self.txid) = granted;
    }

    pub fn append_command(&self, txid: u64) -> Command {
        let part = v1::SegmentPart {
            first: txid,
            last: txid,
            checksum_before: checksum(txid - 1),
            checksum_after: checksum(txid),
            page_count: 1,
            commit_time_ms: commit_time(txid),
            page_size: 4096,
            is_last: true,
            ..v1::SegmentPart::default()
        };
        Command::Append(v1::AppendCommand {
            database: self.database.to_string(),
            incarnation: 1,
            epoch: self.epoch,
            part: Some(part),
            payload_len: payload(txid).len() as u32,
            stream: 1,
        })
    }

    /// Appends one transaction to the current leader, and retries as often as necessary.
    pub fn append(&mut self) {
        let txid = self.txid + 1;
        wait_for("an acknowledgement", || {
            let leader = self.leader();
            let command = self.append_command(txid);
            match self.propose(leader, command, payload(txid), Duration::from_secs(5)) {
                Ok(Applied::Appended { head }) => (head.txid >= txid).then_some(()),
                // An earlier attempt with an unknown outcome has succeeded.
                Ok(Applied::Refused { head, .. }) if head.txid >= txid => Some(()),
                Ok(other) => panic!("{other:?}"),
                Err(_) => None,
            }
        });
        self.txid = txid;
        self.acknowledged.insert(txid, checksum(txid));
    }

    pub fn assert_everyone_has_all_of_it(&self) {
        for node in self.running() {
            wait_for("everyone to catch up", || (node.head() >= self.txid).then_some(()));
            let mut txid = 0;
            for record in node.segments() {
                assert_eq!(record.first.0, txid + 1, "node {} has a gap", node.options.id);
                assert_eq!(record.checksum_before.0, checksum(txid));
                txid = record.last.0;
                assert_eq!(record.checksum_after.0, checksum(txid));
            }
            let images = &node.running.as_ref().unwrap().images;
            let image = wait_for("an image", || images.get(&name(), Incarnation(1)));
            let folded = node.block_on(image.wait_folded(Txid(self.txid), TIMEOUT)).unwrap();
            assert_eq!(folded.position.checksum.0, checksum(folded.position.txid.0), "node {}", node.options.id);
            assert!(txid >= self.txid, "node {} lost what was acknowledged: {txid} of {}", node.options.id, self.txid);
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            if node.running.is_some() {
                node.kill();
            }
        }
    }
}

pub fn positions(options: &ConsensusOptions) -> PathBuf {
    Path::new(&options.data_dir).join("positions")
}
