//! Starts and stops a node's part in Raft.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;
use seawall_host::disk::{self, LockGuard};
use seawall_host::net::Credentials;
use seawall_host::probe::{mutant, sometimes};
use seawall_host::task::{self, OwnedTask};
use seawall_host::time::Instant;
use seawall_proto::MAX_MESSAGE_BYTES;
use seawall_proto::node_name::{is_machine_id, own_name};
use seawall_proto::v1::peer_server::PeerServer;
use tonic::service::Routes;

use super::backlog::Backlog;
use super::clocks::PeerClocks;
use super::driver::Shortening;
use super::elections::LeaderWatch;
use super::identity::Identity;
use super::inspect::DatabaseHashes;
use super::live_state::LiveState;
use super::log_adapter::LogStore;
use super::network::Network;
use super::payloads::{Payloads, Peers};
use super::peer_service::PeerService;
use super::replica::{Parts, Replica};
use super::snapshot::SnapshotFile;
use super::space::{self, DiskSpace};
use super::state_machine::StateMachine;
use super::watch_membership::Dismissal;
use super::{Raft, bootstrap, driver, joint_change, leader_transfer, own_entry, watch_membership, witness};
use crate::space::{OwnSpace, SpaceOptions, Usage};
use crate::store::image_blobs::ImageBlobs;
use crate::store::kv::OpenKv;
use crate::store::log::{LogFile, LogOptions, OpenLogError};
use crate::store::position_log::{self, PositionLog, PositionLogError};

/// A node as the configuration lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredNode {
    /// Its id in the configuration.
    pub id: u64,
    /// Where the others reach it: host:port.
    pub address: String,
}

/// What a node needs to take part.
#[derive(Clone)]
pub struct ConsensusOptions {
    /// The cluster's name; nodes of another are refused.
    pub cluster: String,
    /// The configured id of this node.
    pub id: u64,
    /// The data directory.
    pub data_dir: PathBuf,
    /// All nodes with which the cluster starts, including this one. A member that is not listed waits for its removal.
    pub nodes: Vec<ConfiguredNode>,
    /// Whether the membership follows the lists in the configurations, so that nobody adds and removes nodes by hand.
    pub follows_lists: bool,
    /// Whether this node is a witness: it votes and keeps the log, but no databases.
    pub witness: bool,
    /// Bytes of log between two snapshots. A snapshot allows the log before it to be purged.
    pub snapshot_bytes: u64,
    /// Entries to keep in the log before a snapshot, for peers that lag a little.
    pub keep_entries: u64,
    /// Sizes of the log file.
    pub log: LogOptions,
    /// How much disk space the data may use.
    pub space: SpaceOptions,
    /// The credentials for connections to other nodes. Without them, connections are in plain text.
    pub credentials: Option<Arc<dyn Credentials>>,
}

impl ConsensusOptions {
    /// The default number of log bytes between two snapshots.
    pub const SNAPSHOT_BYTES: u64 = 256 << 20;
    /// The default number of entries to keep before a snapshot.
    pub const KEEP_ENTRIES: u64 = 1000;

    /// Options with the default sizes.
    pub fn new(cluster: String, id: u64, data_dir: PathBuf, nodes: Vec<ConfiguredNode>) -> Self {
        Self {
            cluster,
            id,
            data_dir,
            nodes,
            follows_lists: false,
            witness: false,
            snapshot_bytes: Self::SNAPSHOT_BYTES,
            keep_entries: Self::KEEP_ENTRIES,
            log: LogOptions::default(),
            space: SpaceOptions { budget: None, reserve: None, destination_share: 25 },
            credentials: None,
        }
    }
}

/// Why a node cannot take part.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another process uses the data directory.
    #[error("{0} is in use by another process: stop that one, or give this node a directory of its own")]
    Locked(PathBuf),
    /// The log file is missing, but the other files are there.
    #[error(
        "the log in {0} is missing: restore it, or empty the directory and replace the node (`seawall cluster \
         replace-node`)"
    )]
    LogMissing(PathBuf),
    /// The directory belongs to a removed node.
    #[error(
        "{directory} belonged to {name}, which was removed from the cluster, and cannot be used again: {advice}",
        directory = .directory.display(), name = own_name(*id), advice = how_to_return(*id)
    )]
    Removed {
        /// The data directory.
        directory: PathBuf,
        /// The node's configured id.
        id: u64,
    },
    /// The directory is older than a recovery of the cluster on another node.
    #[error(
        "{why}, so its data directory {directory} cannot be used again: {advice}",
        why = Dismissal::Recovered.of(*id), directory = .directory.display(), advice = how_to_return(*id)
    )]
    LeftBehind {
        /// The data directory.
        directory: PathBuf,
        /// The node's configured id.
        id: u64,
    },
    /// It was a witness and is none, or the other way round.
    #[error(
        "{directory} belongs to a node that {was} a witness, and its configuration now says otherwise: undo that, or \
         empty the directory and replace the node (`seawall cluster replace-node`)",
        directory = .directory.display()
    )]
    OtherRole {
        /// The data directory.
        directory: PathBuf,
        /// `was` or `was not`.
        was: &'static str,
    },
    /// The snapshot of the replicated state is missing or damaged, and the log no longer has what it covers.
    #[error("{0}: replace this node")]
    SnapshotLost(String),
    /// The log file cannot be used.
    #[error(transparent)]
    Log(#[from] OpenLogError),
    /// The position log cannot be used.
    #[error(transparent)]
    Positions(#[from] PositionLogError),
    /// The configuration does not list this node.
    #[error("node {0} is not in the cluster's list of nodes: add it")]
    NotListed(u64),
    /// The data directory failed.
    #[error("cannot use the data directory: {0}")]
    Io(#[from] io::Error),
    /// Raft did not start.
    #[error("cannot start consensus: {0}")]
    Raft(String),
}

/// A started node.
pub struct Started {
    /// Its part in Raft. Dropping it ends that at once.
    pub consensus: Consensus,
    /// Its copy of the replicated state.
    pub replica: Replica,
    /// The service for its peers; serve it at the node's address.
    pub routes: Routes,
}

/// While this exists, the log file deletes pieces that nobody pins.
#[must_use]
pub struct ReleasedLog(Arc<LiveState>);

impl Drop for ReleasedLog {
    fn drop(&mut self) {
        self.0.lock().released = false;
        self.0.log.stop_deleting();
    }
}

/// A node's part in Raft. Dropping it ends that like a crash.
pub struct Consensus {
    pub(super) raft: Raft,
    pub(super) live: Arc<LiveState>,
    pub(super) raft_id: u64,
    pub(super) snapshot_file: Arc<SnapshotFile>,
    /// Empty unless test oracles inspect this node.
    pub(super) database_hashes: Mutex<DatabaseHashes>,
    blobs: Arc<OnceLock<Arc<ImageBlobs>>>,
    space: Arc<DiskSpace>,
    tasks: Vec<OwnedTask>,
    _lock: LockGuard,
}

impl Consensus {
    /// Opens the data directory and joins the cluster, or waits until the cluster starts.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start(options: ConsensusOptions, open_kv: OpenKv) -> BoxFuture<'static, Result<Started, StartError>> {
        Box::pin(Self::begin(options, open_kv))
    }

    async fn begin(options: ConsensusOptions, open_kv: OpenKv) -> Result<Started, StartError> {
        let own = options.nodes.iter().find(|node| node.id == options.id).cloned();
        let data_dir = options.data_dir.clone();
        disk::create_directories(&data_dir).await?;
        let lock = lock(&data_dir).await?;
        refuse_dismissed(&data_dir, options.id).await?;
        let mut usage = Usage::new(data_dir.clone(), options.space);
        let space = Arc::new(DiskSpace::begin(&mut usage, data_dir.clone()).await?);
        let clocks = Arc::new(PeerClocks::default());
        let file = Arc::new(SnapshotFile::new(&data_dir));
        let log = LogFile::open(&data_dir.join("log"), options.log).await?;
        let stored = log.state();
        if own.is_none() && stored.last.is_none() {
            return Err(StartError::NotListed(options.id));
        }
        if stored.was_created && !matches!(file.load().await, Ok(None)) {
            return Err(StartError::LogMissing(data_dir));
        }
        if stored.was_created {
            position_log::distrust(&data_dir).await?;
        }
        let is_new = stored.vote.is_none() && stored.last.is_none() && stored.identity.cluster == [0; 16];
        witness::check_role(&data_dir, options.witness, is_new).await?;
        let positions = PositionLog::open(&data_dir, &open_kv).await?;
        if mutant("position-log-not-rebuilt") {
            positions.trust_up_to(stored.committed.map_or(0, |id| id.index));
        }
        let identity = Identity::new(options.cluster.clone(), options.id, &stored.identity);
        let identity = Arc::new(identity.of_witness(options.witness));
        let network = Network::new(identity.clone(), log.clone(), options.credentials.clone());
        let live = Arc::new(LiveState::new(positions, log.clone()));
        let others = Peers { identity: identity.clone(), network: network.clone(), live: live.clone() };
        let payloads = Payloads::new(&data_dir, log.clone(), Some(others));

        let raft = Raft::new(
            identity.raft_id(),
            Arc::new(raft_config(&options.cluster, options.witness)?),
            network.clone(),
            LogStore::new(log, payloads.clone()),
            StateMachine::new(live.clone(), file.clone()),
        );
        let raft = match raft.await.map_err(|error| error.to_string()) {
            Ok(raft) => raft,
            Err(error) => {
                let damage = if stored.purged.is_some() { file.damage().await } else { None };
                return Err(damage.map_or(StartError::Raft(error), StartError::SnapshotLost));
            }
        };

        let leaders = LeaderWatch::new(options.witness);
        let backlog = Arc::new(Backlog::new(Instant::now()));
        let shortening = Shortening { snapshot_bytes: options.snapshot_bytes, keep_entries: options.keep_entries };
        let beginning = bootstrap::run(
            raft.clone(),
            identity.clone(),
            live.clone(),
            network.clone(),
            options.nodes.clone(),
            options.follows_lists,
        );
        let mut tasks = vec![
            task::spawn_owned(driver::watch_raft_status(raft.clone(), live.clone())),
            task::spawn_owned(leaders.clone().elect_when_silent(raft.clone(), live.clone())),
            task::spawn_owned(driver::write_positions(live.clone(), space.clone())),
            task::spawn_owned(driver::shorten_log(
                raft.clone(),
                live.clone(),
                payloads.clone(),
                space.clone(),
                network.transfers().clone(),
                (shortening, options.witness.then(|| backlog.clone())),
            )),
            task::spawn_owned(joint_change::finish_abandoned(raft.clone(), live.clone())),
            task::spawn_owned(beginning),
            task::spawn_owned(space::watch(
                usage,
                space.clone(),
                (clocks.clone(), backlog.clone()),
                live.clone(),
                leaders.clone(),
                identity.clone(),
                network.clone(),
            )),
            task::spawn_owned(leader_transfer::when_disk_is_full(
                raft.clone(),
                live.clone(),
                identity.raft_id(),
                space.clone(),
            )),
            task::spawn_owned(watch_membership::retire_when_removed(identity.clone(), live.clone(), data_dir)),
        ];
        if !options.follows_lists {
            tasks.push(task::spawn_owned(watch_membership::compare_listing(
                identity.clone(),
                live.clone(),
                network.clone(),
                options.nodes.clone(),
            )));
        }
        if let Some(own) = own {
            let correcting = own_entry::correct(raft.clone(), live.clone(), identity.clone(), own);
            tasks.push(task::spawn_owned(correcting));
        }
        tasks.push(if options.witness {
            task::spawn_owned(witness::transfer_leadership(raft.clone(), live.clone(), identity.raft_id()))
        } else {
            task::spawn_owned(witness::demote_absent_voters(raft.clone(), live.clone(), space.clone(), backlog.clone()))
        });
        let blobs = Arc::new(OnceLock::new());
        let service = PeerService {
            raft: raft.clone(),
            live: live.clone(),
            leaders,
            identity: identity.clone(),
            network: network.clone(),
            payloads: payloads.clone(),
            blobs: blobs.clone(),
            space: space.clone(),
            backlog,
            nodes: options.nodes.clone(),
            installing: tokio::sync::Mutex::new(()),
        };
        let server = PeerServer::new(service)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let raft_id = identity.raft_id();
        let parts = Parts {
            raft: raft.clone(),
            live: live.clone(),
            identity,
            network,
            payloads,
            blobs: blobs.clone(),
            space: space.clone(),
            clocks,
            nodes: options.nodes,
        };
        Ok(Started {
            consensus: Self {
                raft,
                live,
                raft_id,
                snapshot_file: file,
                database_hashes: Mutex::default(),
                blobs,
                space,
                tasks,
                _lock: lock,
            },
            replica: Replica { parts: Arc::new(parts) },
            routes: Routes::new(server),
        })
    }

    /// Lets the log file delete pieces that nobody pins, until the returned value is dropped. Call this once images and
    /// uploads have pinned what they need. When the node stops, drop the value before they drop their pins.
    pub fn release_log(&self) -> ReleasedLog {
        self.live.lock().released = true;
        self.live.log.start_deleting();
        ReleasedLog(self.live.clone())
    }

    /// From now on, exchanges images through `blobs` with peers that lag far behind. Call it before the routes are
    /// served; a second call changes nothing.
    pub fn exchange_blobs(&self, blobs: ImageBlobs) {
        let _ = self.blobs.set(Arc::new(blobs));
    }

    /// The free disk space of this node.
    pub fn space(&self) -> OwnSpace {
        let space = self.space.clone();
        Arc::new(move || space.own())
    }

    /// Stops cleanly. A leader transfers leadership first. Then everything is stored, so that the next start is quick.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(self.end())
    }

    async fn end(mut self) {
        let handed = leader_transfer::to_any(&self.raft, &self.live, self.raft_id).await;
        if let Some(handed) = handed {
            if handed {
                sometimes("leadership handed over");
                tracing::debug!("another node leads now");
            } else {
                tracing::debug!("no other node took over: another one will lead once a majority runs");
            }
        }
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "consensus did not stop cleanly");
        }
        self.tasks.clear();
        if let Err(error) = self.live.log.close().await {
            tracing::error!(%error, "cannot close the log file cleanly");
            return;
        }
        if let Err(error) = self.live.positions.close(self.live.durable_applied()).await {
            tracing::warn!(%error, "the next start will rebuild the position log");
        }
    }
}

/// Refuses the data directory of a node that is no longer a member.
pub(super) async fn refuse_dismissed(data_dir: &Path, id: u64) -> Result<(), StartError> {
    let directory = data_dir.to_owned();
    match watch_membership::dismissed(data_dir).await? {
        None => Ok(()),
        Some(Dismissal::Removed) => {
            sometimes("data directory of a removed node refused");
            Err(StartError::Removed { directory, id })
        }
        Some(Dismissal::Recovered) => Err(StartError::LeftBehind { directory, id }),
    }
}

/// How the node with this id becomes a member again.
fn how_to_return(id: u64) -> String {
    if is_machine_id(id) {
        "to bring it back, empty the directory, list it in `machines` on all machines, and start it".to_owned()
    } else {
        format!(
            "to bring the node back, empty the directory, start it, and add it with `seawall cluster add-node {id} ADDRESS`"
        )
    }
}

pub(super) async fn lock(data_dir: &Path) -> Result<LockGuard, StartError> {
    match disk::lock(&data_dir.join("lock")).await {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(StartError::Locked(data_dir.to_owned())),
        locked => Ok(locked?),
    }
}

/// The timeout of a replication message is the heartbeat interval, so it must exceed a slow fsync. A leader that
/// restarts never resumes its term, because it may have lost a tail that it had proposed (`enable_leader_restore`).
///
/// How much of its log a witness keeps is decided in `driver.rs` alone.
fn raft_config(cluster: &str, is_witness: bool) -> Result<Config, StartError> {
    let config = Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: 250,
        // How long others may take to vote.
        election_timeout_min: 400,
        // How long a node votes for nobody else after it has heard the leader: a little less than the shortest patience
        // of a candidate.
        election_timeout_max: 500,
        // `elections.rs` starts elections.
        enable_elect: false,
        enable_leader_restore: Some(mutant("leader-restore-on")),
        max_payload_entries: 128,
        api_channel_size: Some(1024),
        snapshot_policy: SnapshotPolicy::Never,
        install_snapshot_timeout: 60_000,
        purge_batch_size: 1000,
        // A follower may have lost entries that it had confirmed, with a disk that lies or an older copy of its data
        // directory. Without this, it would never get them again.
        allow_log_reversion: Some(true),
        max_in_snapshot_log_to_keep: if is_witness { u64::MAX } else { Config::default().max_in_snapshot_log_to_keep },
        ..Config::default()
    };
    config.validate().map_err(|error| StartError::Raft(error.to_string()))
}
