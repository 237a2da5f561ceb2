//! A whole node: starts and stops its parts in order.

use std::io;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Either, join_all, select};
use seawall_destination::{self as destination, InvalidDestination, NamedDestination};
use seawall_host::net::{self, Address, ServeOptions, Server};
use seawall_host::task::{OwnedTask, spawn_owned};
use seawall_host::{disk, time};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_replica::consensus::{
    ConfiguredNode, Consensus, ConsensusOptions, RaftInspection, ReleasedLog, Replica, StartError,
};
use seawall_replica::fold_task::FoldTask;
use seawall_replica::lost_image::find_lost_image;
use seawall_replica::space::SpaceOptions;
use seawall_replica::store::image::{ImageOptions, ImageStore};
use seawall_replica::store::image_blobs::ImageBlobs;
use seawall_replica::store::kv::OpenKv;
use seawall_replica::store::log::{LogOptions, OpenLogError, PinView};
use tonic::service::Routes;

use crate::config::{NodeConfig, Takeover};
use crate::fanout::{Destinations, Fanout, FanoutOptions, Successor};
use crate::gauges::Gauges;
use crate::http::{self, Endpoints, MakePages, Metrics, RecentHealth};
use crate::readiness::ReplicaReadiness;
use crate::security::{self, Access, OpenedSecurity, SecurityError};
use crate::service::admission::{Admission, IN_FLIGHT};
use crate::service::cluster::ClusterService;
use crate::service::ingest::{IngestService, Streams, receipt};
use crate::service::quota::Quotas;
use crate::service::restore::RestoreService;
use crate::verification::Verifier;

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartNodeError {
    /// Consensus, or the data directory.
    #[error(transparent)]
    Consensus(#[from] StartError),
    /// An image is lost that no other node has.
    #[error("{0}")]
    ImageLost(String),
    /// Certificates or tokens.
    #[error(transparent)]
    Security(#[from] SecurityError),
    /// The disk or the network.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl StartNodeError {
    /// What is damaged or missing in the data directory, so that the node could only start with an empty one; `None` if
    /// something else is wrong.
    pub fn damage(&self) -> Option<String> {
        match self {
            Self::ImageLost(cause) | Self::Consensus(StartError::SnapshotLost(cause)) => Some(cause.clone()),
            Self::Consensus(StartError::LogMissing(directory)) => {
                Some(format!("the log in {} is missing", directory.display()))
            }
            Self::Consensus(StartError::Log(OpenLogError::Damaged { path, offset, what })) => {
                Some(format!("{} is damaged at offset {offset}: {what}", path.display()))
            }
            Self::Consensus(StartError::Log(OpenLogError::MissingPiece { path })) => {
                Some(format!("{} is missing", path.display()))
            }
            _ => None,
        }
    }
}

/// Sizes and limits of a node's parts.
#[derive(Clone, Debug)]
pub struct NodeSizes {
    /// Sizes of the log file.
    pub log: LogOptions,
    /// Take a Raft snapshot after this many bytes of log.
    pub snapshot_bytes: u64,
    /// Entries that stay in the log after a snapshot.
    pub keep_entries: u64,
    /// Sizes of the images.
    pub images: ImageOptions,
    /// Bytes of an image in one message to a node that is far behind.
    pub blob_piece_bytes: usize,
    /// Options of the fan-out.
    pub fanout: FanoutOptions,
}

/// The budget holds at least this many pieces of the log file …
const PIECES_IN_BUDGET: u64 = 64;
/// … but a small budget makes them no smaller than this, in bytes.
const MIN_PIECE: u64 = 1 << 20;
/// While the log grows by the size of the budget, there are at least this many Raft snapshots …
const SNAPSHOTS_IN_BUDGET: u64 = 16;
/// … but a small budget makes them no more frequent than one for this many bytes.
const MIN_SNAPSHOT: u64 = 4 << 20;

impl NodeSizes {
    /// For a node that shares a small machine with the application: less memory, and a log that is deleted sooner, at
    /// the price of more disk writes when the application commits a lot.
    #[must_use]
    pub fn small() -> Self {
        let usual = Self::default();
        Self {
            log: LogOptions { piece_bytes: 8 << 20, cache_bytes: 2 << 20, ..LogOptions::default() },
            snapshot_bytes: 16 << 20,
            images: ImageOptions {
                checkpoint_bytes: 4 << 20,
                fold_bytes: 2 << 20,
                concurrent_folds: 1,
                ..usual.images
            },
            fanout: FanoutOptions { memory_bytes: 32 << 20, uploads_at_once: 16, merges_at_once: 1, ..usual.fanout },
            ..usual
        }
    }

    /// These sizes, or smaller ones for a small budget, so that the log file can shrink before it fills the budget.
    #[must_use]
    pub fn within(mut self, budget: u64) -> Self {
        self.log.piece_bytes = self.log.piece_bytes.min(MIN_PIECE.max(budget / PIECES_IN_BUDGET));
        self.snapshot_bytes = self.snapshot_bytes.min(MIN_SNAPSHOT.max(budget / SNAPSHOTS_IN_BUDGET));
        self
    }
}

impl Default for NodeSizes {
    fn default() -> Self {
        Self {
            log: LogOptions::default(),
            snapshot_bytes: ConsensusOptions::SNAPSHOT_BYTES,
            keep_entries: ConsensusOptions::KEEP_ENTRIES,
            images: ImageOptions::default(),
            blob_piece_bytes: ImageBlobs::PIECE_BYTES,
            fanout: FanoutOptions::default(),
        }
    }
}

/// What a node needs besides its configuration.
pub struct NodeParts {
    /// Opens the position log's storage engine.
    pub open_kv: OpenKv,
    /// Where it uploads to.
    pub destinations: Vec<NamedDestination>,
    /// Sizes and limits.
    pub sizes: NodeSizes,
    /// The metrics of the process, if this node serves them.
    pub metrics: Option<Metrics>,
    /// What people see at the address where it serves metrics and health, if anything.
    pub pages: Option<MakePages>,
    /// Whether this is a single machine, next to its databases. Then it refuses to start if it has lost an image,
    /// because it can start without its data instead. And it notices a copy of itself.
    pub is_single_machine: bool,
    /// A unix socket for commands on this machine, if the node listens elsewhere. Whoever may open it may do everything.
    pub socket: Option<PathBuf>,
}

impl NodeParts {
    /// The usual sizes, no metrics or pages, and the destinations that `config` names.
    ///
    /// # Errors
    /// [`InvalidDestination`] if a destination's configuration is invalid.
    pub fn new(config: &NodeConfig, open_kv: OpenKv) -> Result<Self, InvalidDestination> {
        let environment = destination::process_environment;
        let opened = config.destinations.iter().map(|config| destination::open(config, &environment));
        let destinations = opened.collect::<Result<Vec<_>, _>>()?;
        let sizes = NodeSizes::default();
        Ok(Self { open_kv, destinations, sizes, metrics: None, pages: None, is_single_machine: false, socket: None })
    }
}

/// A running node. Dropping it stops it like a crash; [`Node::shutdown`] stops it cleanly.
pub struct Node {
    // Fields are dropped in this order: the servers first, and everything that pins the log before the log itself.
    released: ReleasedLog,
    server: Server,
    _socket: Option<Server>,
    _http: Option<Server>,
    cluster: Arc<ClusterService>,
    streams: Arc<Streams>,
    _gauges: OwnedTask,
    _rotation: Option<OwnedTask>,
    _members: Option<OwnedTask>,
    access: Arc<Access>,
    quotas: Arc<Quotas>,
    verifier: Verifier,
    fanout: Fanout,
    _fold_task: Option<FoldTask>,
    images: ImageStore,
    replica: Replica,
    consensus: Consensus,
}

impl Node {
    /// Starts a node.
    ///
    /// # Errors
    /// [`StartNodeError`]. Nothing keeps running in that case.
    pub fn start(config: NodeConfig, parts: NodeParts) -> BoxFuture<'static, Result<Self, StartNodeError>> {
        Box::pin(Self::begin(config, parts))
    }

    async fn begin(config: NodeConfig, parts: NodeParts) -> Result<Self, StartNodeError> {
        let NodeParts { open_kv, mut destinations, sizes, metrics, pages, is_single_machine, socket } = parts;
        if config.witness {
            // What is uploaded comes from images; without destinations, no log is kept for them either.
            destinations.clear();
        }
        let security = security::open_node(&config.cluster_name, &config.security).await?;
        let OpenedSecurity { access, acceptor, credentials, rotation } = security;
        disk::create_directories(&config.data_dir).await?;
        let budget = match config.disk.budget {
            Some(budget) => budget,
            None => disk::space(&config.data_dir).await?.total,
        };
        let mut sizes = sizes.within(budget);
        sizes.fanout.takeover = config.takeover.unwrap_or(Takeover::default_for(config.members.len()));
        sizes.fanout.is_single_machine = is_single_machine;
        let members = config.members.iter();
        let members = members.map(|member| ConfiguredNode { id: member.id, address: member.address.to_string() });
        let options = ConsensusOptions {
            snapshot_bytes: sizes.snapshot_bytes,
            keep_entries: sizes.keep_entries,
            log: sizes.log,
            space: SpaceOptions {
                budget: config.disk.budget,
                reserve: config.disk.reserve,
                destination_share: config.disk.destination_share,
            },
            credentials: credentials.clone(),
            follows_lists: config.follows_lists,
            witness: config.witness,
            ..ConsensusOptions::new(config.cluster_name, config.id, config.data_dir.clone(), members.collect())
        };
        // Takes the data directory's lock, so it comes first.
        let started = Consensus::start(options, open_kv).await?;
        let (consensus, replica) = (started.consensus, started.replica);
        let images = ImageStore::open(config.data_dir.join("images"), sizes.images).await?;
        if is_single_machine
            && replica.cluster().members.len() == 1
            && let Some(cause) = find_lost_image(&replica, &images).await
        {
            consensus.shutdown().await;
            return Err(StartNodeError::ImageLost(cause));
        }
        let mut fold_task = None;
        if !config.witness {
            let blobs = ImageBlobs::open(&config.data_dir, images.clone(), consensus.space(), sizes.blob_piece_bytes);
            consensus.exchange_blobs(blobs.await?);
            fold_task = Some(FoldTask::start(replica.clone(), images.clone()));
        }
        let admission = Admission::start(Arc::new(replica.clone()), IN_FLIGHT);
        let fanout = Fanout::start(sizes.fanout, destinations, Arc::new(replica.clone()), Arc::new(images.clone()));
        if let Some(fold_task) = &mut fold_task {
            fold_task.wait_pinned().await;
        }
        let released = consensus.release_log();

        let uploads = fanout.handle();
        let destinations = uploads.destinations().clone();
        let verifier = Verifier::start(
            &fanout.handle(),
            replica.clone(),
            images.clone(),
            Arc::new(move |database, destination| uploads.request_snapshot(database, destination)),
            config.data_dir.join("verify"),
        )
        .await;
        let streams = Arc::new(Streams::default());
        let quotas = Quotas::new(Arc::new(replica.clone()), config.quotas);
        let cluster = ClusterService::new(
            replica.clone(),
            fanout.handle(),
            (admission.clone(), Arc::clone(&quotas)),
            credentials.clone(),
            Arc::clone(&streams),
            config.follows_lists,
        );
        let routes = started
            .routes
            .add_service(IngestService::new(
                replica.clone(),
                images.clone(),
                (admission, Arc::clone(&quotas)),
                fanout.handle(),
                credentials,
                Arc::clone(&streams),
            ))
            .add_service(RestoreService::new(replica.clone(), images.clone(), destinations.clone()))
            .add_service(cluster.serve());
        let limits = config.security.limits;
        let http_acceptor = acceptor.clone().filter(|_| config.security.http_tls);
        let options = ServeOptions { acceptor, requires_authentication: true, limits: limits.clone() };
        let members = access.is_guarded().then(|| {
            // Before the first connection is accepted.
            access.know_nodes(replica.node_ids());
            spawn_owned(watch_nodes(replica.clone(), Arc::clone(&access)))
        });
        let at_socket = |services| crate::socket::routes(services, replica.clone(), Arc::clone(&cluster));
        let guarded = security::protect(routes.clone(), Arc::clone(&access));
        let guarded = if config.listen.host().is_none() && !access.is_guarded() { at_socket(guarded) } else { guarded };
        let server = net::serve(config.listen, guarded, options).await?;
        let socket = match socket {
            Some(path) => {
                let open = at_socket(security::protect(routes, Access::open()));
                Some(net::serve(Address::Unix(path), open, ServeOptions::default()).await?)
            }
            None => None,
        };
        let http = match config.http {
            Some(address) => {
                let readiness = Arc::new(ReplicaReadiness::new(replica.clone()));
                let options = ServeOptions { acceptor: http_acceptor, requires_authentication: false, limits };
                let known = replica.clone();
                let metrics = metrics.map(|metrics| metrics.of(move || (known.databases(), destinations.names())));
                let pages = pages.map(|make| {
                    let status = Routes::new(cluster.serve());
                    make(security::protect(status, Arc::clone(&access)), &access)
                });
                let surveyed = Arc::clone(&cluster);
                let health = RecentHealth::new(Box::new(move || {
                    let cluster = Arc::clone(&surveyed);
                    Box::pin(async move { cluster.survey().await })
                }));
                let pages = pages.unwrap_or_default();
                let endpoints = Endpoints { metrics, readiness: Some(readiness), health: Some(health), pages };
                Some(http::serve(address, endpoints, Arc::clone(&access), options).await?)
            }
            None => None,
        };
        let gauges = spawn_owned(Gauges::new(replica.clone(), Arc::clone(&streams)).run());
        Ok(Self {
            released,
            server,
            _socket: socket,
            _http: http,
            cluster,
            streams,
            _gauges: gauges,
            _rotation: rotation,
            _members: members,
            access,
            quotas,
            verifier,
            fanout,
            _fold_task: fold_task,
            images,
            replica,
            consensus,
        })
    }

    /// Where it listens.
    pub fn address(&self) -> &Address {
        self.server.address()
    }

    /// Its access control.
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// Its limits for databases.
    pub fn quotas(&self) -> &Arc<Quotas> {
        &self.quotas
    }

    /// Its destinations.
    pub fn destinations(&self) -> Destinations {
        self.fanout.handle().destinations().clone()
    }

    /// Its images.
    pub fn images(&self) -> &ImageStore {
        &self.images
    }

    /// What it says of the cluster.
    pub fn cluster(&self) -> &Arc<ClusterService> {
        &self.cluster
    }

    /// Its replica of the cluster's state.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Its Raft state, for the simulator's checks, with the log entries from index `from` on.
    pub fn inspect(&self, from: u64) -> RaftInspection {
        self.consensus.inspect(from)
    }

    /// Every pin on its log file, the oldest first, each with the bytes of log from there on.
    pub fn kept_log(&self) -> Vec<(PinView, u64)> {
        self.consensus.kept_log()
    }

    /// A handle that tells other clusters when this one takes over their databases.
    pub fn successor(&self) -> Successor {
        self.fanout.successor()
    }

    /// Uploads everything that is acknowledged now, and waits for that for at most `limit`. Returns the databases of
    /// which a destination still lacks something, or has it only behind another machine's takeover; none if this node
    /// was removed from the cluster.
    pub async fn upload_everything(&self, limit: Duration) -> Vec<DatabaseName> {
        let (fanout, began) = (self.fanout.handle(), time::Instant::now());
        let deadline = began + limit;
        // What other machines commit from now on is not waited for.
        let heads = self.replica.databases().into_iter().filter_map(|name| {
            let head = self.replica.database(&name)?.head;
            Some((name, Incarnation(head.incarnation), Txid(head.txid)))
        });
        let (mut behind, mut seen) = (heads.collect::<Vec<_>>(), 0);
        let destinations = fanout.destinations().names();
        loop {
            let fenced_off = fanout.fence_changed();
            behind.retain(|(name, incarnation, txid)| {
                let Some(view) = self.replica.database(name) else { return false };
                let is_behind = !receipt(Some(&view), *incarnation, *txid, &destinations, |_| None).reached;
                if is_behind {
                    fanout.close_window(name, *txid, &destinations);
                }
                is_behind
            });
            // The members have everything that a removed node had, and upload it.
            if self.replica.was_removed() {
                return Vec::new();
            }
            if behind.iter().all(|(name, _, txid)| fanout.is_taken_over(name, *txid, began)) {
                break;
            }
            match time::timeout_at(deadline, select(pin!(self.replica.changed(seen)), pin!(fenced_off))).await {
                Ok(Either::Left((counter, _))) => seen = counter,
                Ok(Either::Right(_)) => {}
                Err(time::Elapsed) => break,
            }
        }
        behind.into_iter().map(|(name, ..)| name).collect()
    }

    /// Completes when this node leads, and finds that another generation has one of its databases at a destination.
    /// Returns who that is, and what to do.
    pub async fn fenced(&self) -> String {
        let (fanout, began) = (self.fanout.handle(), time::Instant::now());
        loop {
            let changed = fanout.fence_changed();
            let mut fences = self.replica.databases().into_iter().flat_map(|name| fanout.fenced_at(&name));
            if let Some((_, fenced)) = fences.find(|(_, fenced)| fenced.seen >= began) {
                return fenced.message;
            }
            changed.await;
        }
    }

    /// Why uploads of a database do not succeed, if this node leads and knows a reason.
    pub fn upload_error(&self, database: &DatabaseName) -> Option<String> {
        let fanout = self.fanout.handle();
        fanout.destinations().names().iter().find_map(|destination| fanout.last_error(database, destination))
    }

    /// Stops cleanly within `limit`: a leader hands over first, then images are synced, and connections close last.
    pub fn shutdown(self, limit: Duration) -> BoxFuture<'static, ()> {
        Box::pin(self.end(limit))
    }

    async fn end(self, limit: Duration) {
        self.replica.prepare_to_stop();
        let Self { released, server, streams, verifier, fanout, images, consensus, .. } = self;
        let stopping = async {
            drop(released);
            // The next leader verifies and uploads from now on.
            drop(verifier);
            let successor = fanout.successor();
            drop(fanout);
            let _ = time::timeout(limit / 2, successor.give_back()).await;
            consensus.shutdown().await;
            let syncing = images.images().into_iter().map(|image| async move {
                if let Err(error) = image.checkpoint().await {
                    tracing::warn!(%error, "cannot sync an image; it will be rebuilt at the next start");
                }
            });
            join_all(syncing).await;
        };
        if time::timeout(limit, stopping).await.is_err() {
            tracing::warn!(?limit, "clean shutdown took too long; nothing is lost, but the next start takes longer");
        }
        streams.end();
        drop(server);
    }
}

/// Tells `access` which nodes are members of the cluster.
async fn watch_nodes(replica: Replica, access: Arc<Access>) {
    let mut seen = 0;
    loop {
        seen = replica.raft_status_changed(seen).await;
        access.know_nodes(replica.node_ids());
    }
}
