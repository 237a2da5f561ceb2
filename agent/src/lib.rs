//! Captures what a SQLite application commits and ships it to a Seawall cluster.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join, join_all};
use seawall_history::{GenerationId, Note};
use seawall_host::net::{Address, Credentials, Server};
use seawall_host::task::OwnedTask;
use seawall_host::{local, random, task, time};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Epoch;
use seawall_proto::v1::unshipped_file::Kind;
use seawall_proto::v1::{ReleaseRequest, UnshippedFile};
use tokio::sync::Semaphore;

pub mod capture;
pub mod wal;

mod cluster_clock;
mod connections;
mod databases;
mod finder;
mod fleet;
mod leader_client;
mod observe;
mod placement;
mod problem_log;
mod receipt;
mod roll_call;
mod roster;
mod search;
mod service;
mod ship;
mod sizes;
mod status;
mod which_cluster;

pub use cluster_clock::ClusterClock;
pub use databases::Databases;
pub use fleet::label_of;
pub use leader_client::{LeaderClient, Leaderless, Refusal, Reply};
pub use placement::Placement;
pub use receipt::Receipt;
pub use search::{InvalidSearch, Search};
pub use sizes::AgentSizes;
pub use status::{DatabaseState, DatabaseStatus};
pub use which_cluster::{Verdict, WhichCluster};

use fleet::{Common, Fleet, FleetHandle};
use problem_log::log_problems;
use roster::Roster;
use search::covers;
use ship::{Cluster, Keeper, Shared, attend, refresh_clock};

/// How long one call for a receipt waits, and the pause before the next.
const RECEIPT_TURN: Duration = Duration::from_secs(10);
const RECEIPT_PAUSE: Duration = Duration::from_millis(500);
/// How long a stopping agent may take to release its databases at the cluster.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
const RELEASES_AT_ONCE: usize = 64;

/// A database to ship.
#[derive(Clone, Debug)]
pub struct DatabaseConfig {
    /// The SQLite file.
    pub path: PathBuf,
    /// Its name in the cluster.
    pub name: DatabaseName,
    /// Claim it even while another agent is shipping it.
    pub take_over: bool,
}

/// The configuration of an agent.
#[derive(Clone, Debug)]
pub struct AgentConfig {
    /// Addresses of the cluster's nodes.
    pub cluster: Vec<Address>,
    /// Where the agent answers `seawall sync`.
    pub socket: Option<PathBuf>,
    /// The databases it ships.
    pub databases: Vec<DatabaseConfig>,
    /// Where it searches for others, now and later.
    pub searches: Vec<Search>,
    /// How much it gathers before it acts.
    pub sizes: AgentSizes,
    /// Its credentials for nodes; without them, it calls nodes in plain text.
    pub credentials: Option<Arc<dyn Credentials>>,
    /// Where it runs.
    pub placement: Placement,
    /// What its claims insist on.
    pub claims: ClaimOptions,
    /// Whether it turns WAL mode on, once for each file that the cluster accepts.
    pub turn_on_wal: bool,
    /// Whether it keeps databases open that are only opened for a moment at a time. Only for an agent that stops when its
    /// application does: until then, such a database is more than its one file.
    pub keep_open: bool,
}

/// What an agent's claims insist on, beyond what its files show.
#[derive(Clone, Debug, Default)]
pub struct ClaimOptions {
    /// An operator gave `--take-over`: the cluster may also take the databases over from another cluster at the
    /// destinations.
    pub is_forced: bool,
    /// An operator gave `--make-newest`: files replace the newest states of these generations.
    pub make_newest: Vec<GenerationId>,
    /// The notes of the files that this process has restored, after taking their databases over. Not every file system
    /// keeps a note.
    pub restored: BTreeMap<DatabaseName, Note>,
    /// For the command that a refusal advises.
    pub access: BackupAccess,
}

/// How `seawall restore` reaches the backups from this machine. By default, it is given their URL and nothing else.
#[derive(Clone, Debug, Default)]
pub struct BackupAccess {
    /// A configuration file that has the cluster and the destinations, with their credentials.
    pub config: Option<PathBuf>,
    /// Without one: the options in the URLs of destinations, such as `?region=auto`, by the destinations' names.
    pub queries: BTreeMap<String, String>,
    /// The file with the private key that decrypts the backups.
    pub identity: Option<PathBuf>,
}

/// Why an agent did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// No cluster.
    #[error("no node of the cluster is configured: list at least one under `cluster`")]
    NoCluster,
    /// A name is used twice.
    #[error("two databases are named `{0}`: give each database its own name")]
    DuplicateName(DatabaseName),
    /// Two paths, one file.
    #[error("{} and {} are the same file: remove one of them", .0.display(), .1.display())]
    SameFile(PathBuf, PathBuf),
    /// The socket.
    #[error(transparent)]
    Socket(#[from] std::io::Error),
}

/// Why a sync failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SyncError {
    /// Another agent ships this database now.
    #[error("another agent has taken over this database")]
    Fenced,
    /// The agent is shutting down.
    #[error("the agent is shutting down")]
    Stopped,
    /// The cluster did not say what the destinations have.
    #[error("the commits are acknowledged, but it is unknown whether the destinations have them: {0}")]
    Cluster(String),
    /// Not all destinations have it yet.
    #[error("the commits are acknowledged, but not at every requested destination: {0}")]
    NotReached(String),
}

/// A running agent. Dropping it stops it at once.
pub struct Agent {
    /// Random, new for each start.
    id: u64,
    databases: Databases,
    fleet: FleetHandle,
    keeper: Arc<Keeper>,
    tasks: Vec<OwnedTask>,
    server: Option<Server>,
}

/// One database of a running agent. Clones share it.
#[derive(Clone)]
pub struct DatabaseHandle {
    name: DatabaseName,
    path: PathBuf,
    shared: Arc<Shared>,
    cluster: Cluster,
    /// When the agent began to look after it.
    added: time::Instant,
}

impl Agent {
    /// Starts shipping. Databases that can't be used yet are retried; see [`DatabaseStatus`].
    ///
    /// # Errors
    /// [`StartError`]: the configuration contradicts itself, or the socket cannot be opened.
    pub fn start(config: AgentConfig) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::begin(config))
    }

    async fn begin(config: AgentConfig) -> Result<Self, StartError> {
        if config.cluster.is_empty() {
            return Err(StartError::NoCluster);
        }
        refuse_duplicates(&config.databases).await?;
        let agent_id = random::u64();
        let clock = Arc::new(ClusterClock::default());
        let is_among_machines = config.placement == Placement::AmongMachines;
        let roster = Roster::new(config.cluster).followed(is_among_machines);
        let databases = Databases::new(roster.clone());
        let cluster = Cluster::new(roster, config.credentials, clock);
        let keeping_time = task::spawn_owned(refresh_clock(cluster.another()));
        let attending = attend(cluster.another(), agent_id, databases.clone());
        let keeper = Arc::new(Keeper::new(config.keep_open));
        let mut fleet = Fleet::new(
            Common {
                agent_id,
                cluster,
                sizes: config.sizes,
                claims: Arc::new(config.claims.clone()),
                turn_on_wal: config.turn_on_wal,
                keeper: Arc::clone(&keeper),
                known_defects: Arc::default(),
                sync_turn: Arc::new(Semaphore::new(1)),
            },
            databases.clone(),
        );
        fleet.follow(config.databases, config.searches);
        // Only now does a report have every file of the configuration.
        let attending = task::spawn_owned(attending);
        let handle = fleet.handle();
        let logging = task::spawn_owned(log_problems(databases.clone(), is_among_machines));
        let tasks = vec![keeping_time, attending, logging, task::spawn_owned(fleet.run())];
        let server = match config.socket {
            Some(path) => Some(service::serve(path, databases.clone(), handle.clone(), config.placement).await?),
            None => None,
        };
        Ok(Self { id: agent_id, databases, fleet: handle, keeper, tasks, server })
    }

    /// The databases that it ships.
    pub fn databases(&self) -> &Databases {
        &self.databases
    }

    /// Ships the `listed` databases and those that `searches` find from now on, and no others. What was committed to
    /// others by now is shipped first, for at most `limit`.
    ///
    /// # Errors
    /// [`StartError`]: the list contradicts itself. Nothing has changed in that case.
    pub async fn follow(
        &self,
        listed: Vec<DatabaseConfig>,
        searches: Vec<Search>,
        limit: Duration,
    ) -> Result<(), StartError> {
        refuse_duplicates(&listed).await?;
        let mut leaving = self.databases.all();
        leaving.retain(|database| !covers(&listed, &searches, &database.name, &database.path));
        let drained = join_all(leaving.iter().map(|database| time::timeout(limit, database.finish()))).await;
        for (database, _) in leaving.iter().zip(&drained).filter(|(_, outcome)| outcome.is_err()) {
            tracing::warn!(database = %database.name, "the last commits were not shipped within {limit:?}");
        }
        let complete = leaving.iter().zip(&drained).filter(|(_, outcome)| matches!(outcome, Ok(Ok(_))));
        note_stops(complete.map(|(database, _)| database)).await;
        self.fleet.follow(listed, searches);
        Ok(())
    }

    /// Captures and ships what is committed by now, for at most `limit`, then releases the databases.
    /// Returns the files that may have commits which the cluster lacks. The next start ships those, if it can.
    pub fn shutdown(self, limit: Duration) -> BoxFuture<'static, Vec<UnshippedFile>> {
        Box::pin(self.end(limit))
    }

    async fn end(self, limit: Duration) -> Vec<UnshippedFile> {
        _ = time::timeout(limit, self.keeper.close_all()).await;
        // The application may have created one right before it ended.
        self.databases.search_again();
        _ = time::timeout(limit, self.fleet.search()).await;
        let databases = self.databases.all();
        let drained = databases.iter().map(|database| time::timeout(limit, database.finish()));
        let drained = join_all(drained).await;
        let incomplete = databases.iter().zip(&drained).filter(|(_, outcome)| !is_complete(outcome));
        let mut unshipped: Vec<_> = incomplete.map(|(database, _)| database.unshipped(Kind::Unprotected)).collect();
        unshipped.extend(self.databases.unnamed_files().into_iter().filter(|file| file.kind() != Kind::Missing));
        drop(self.server);
        drop(self.tasks);
        for database in &databases {
            database.shared.close(&SyncError::Stopped);
            database.shared.update(|status| status.state = DatabaseState::Stopped);
        }
        let claimed = databases.into_iter().zip(drained).filter(|(it, _)| !it.is_unclaimed());
        let complete_ones = claimed.filter_map(|(it, outcome)| Some((it, outcome.ok()?.ok()?)));
        let complete_ones: Vec<_> = complete_ones.collect();
        let noting = note_stops(complete_ones.iter().map(|(database, _)| database));
        _ = join(noting, time::timeout(RELEASE_TIMEOUT, release(self.id, complete_ones))).await;
        unshipped
    }
}

/// Records in the files of these databases that everything was shipped, in case they are about to move.
fn note_stops<'a>(databases: impl Iterator<Item = &'a DatabaseHandle>) -> BoxFuture<'static, ()> {
    let files: Vec<_> = databases.map(|it| (it.path.clone(), Arc::clone(&it.shared))).collect();
    Box::pin(async move {
        let noting = task::blocking(move || {
            for (path, shared) in &files {
                shared.note.stopped(path);
            }
            // This comes last, because it takes syncs, and the time may not be enough for all.
            for (path, shared) in &files {
                shared.note.catch_up(path);
            }
        });
        _ = time::timeout(RELEASE_TIMEOUT, noting).await;
    })
}

/// Whether nothing is left to ship. A database whose file was deleted is stopped meanwhile.
fn is_complete(outcome: &Result<Result<Bytes, SyncError>, time::Elapsed>) -> bool {
    matches!(outcome, Ok(Ok(_) | Err(SyncError::Stopped)))
}

/// Tells the cluster that these databases are shipped completely and no longer have an agent. Each comes with the uuid
/// of the cluster that has it, if that is known.
async fn release(agent_id: u64, databases: Vec<(DatabaseHandle, Bytes)>) {
    // They share what they know about the leader.
    let mut known: Option<Cluster> = None;
    let mut left = databases.into_iter().peekable();
    while left.peek().is_some() {
        let count = if known.is_some() { RELEASES_AT_ONCE } else { 1 };
        let releases = left.by_ref().take(count).map(|(database, uuid)| {
            let mut cluster = known.clone().unwrap_or_else(|| database.cluster.pinned_to(&uuid));
            let request = database.release(agent_id);
            async move { cluster.release(&request).await.map(|()| cluster) }
        });
        for released in join_all(releases.collect::<Vec<_>>()).await {
            match released {
                Ok(cluster) => known = Some(cluster),
                Err(error) => {
                    // The cluster may be stopping, too.
                    tracing::debug!(%error, "cannot tell the cluster that this agent is stopping");
                    return;
                }
            }
        }
    }
}

async fn refuse_duplicates(databases: &[DatabaseConfig]) -> Result<(), StartError> {
    let mut names = std::collections::BTreeSet::new();
    for database in databases {
        if !names.insert(&database.name) {
            return Err(StartError::DuplicateName(database.name.clone()));
        }
    }
    let paths: Vec<PathBuf> = databases.iter().map(|database| database.path.clone()).collect();
    let stats = task::blocking(move || {
        let stat = |path: PathBuf| (local::stat(&path).ok().flatten().map(|stat| stat.identity), path);
        paths.into_iter().map(stat).collect::<Vec<_>>()
    })
    .await
    .unwrap_or_default();
    let mut files = BTreeMap::new();
    for (identity, path) in stats {
        if let Some(other) = identity.and_then(|identity| files.insert(identity, path.clone())) {
            return Err(StartError::SameFile(other, path));
        }
    }
    Ok(())
}

impl DatabaseHandle {
    /// The name in the cluster.
    pub fn name(&self) -> &DatabaseName {
        &self.name
    }

    /// What the agent knows about it.
    pub fn status(&self) -> DatabaseStatus {
        self.shared.status()
    }

    /// Ships everything that is committed by now and waits until a majority of nodes has it on disk, however long that
    /// takes.
    ///
    /// # Errors
    /// [`SyncError`] if this agent no longer ships the database.
    pub async fn sync(&self) -> Result<Receipt, SyncError> {
        let answer = self.shared.request()?;
        answer.await.unwrap_or(Err(SyncError::Stopped))
    }

    /// Describes the file as one whose commits are not acknowledged.
    fn unshipped(&self, kind: Kind) -> UnshippedFile {
        let (file, name, problem) = (label_of(&self.path), self.name.to_string(), self.status().explain());
        UnshippedFile { file, name, problem, kind: kind.into(), waited_ms: 0 }
    }

    /// Whether the agent never claimed it.
    fn is_unclaimed(&self) -> bool {
        self.status().epoch == Epoch::default()
    }

    /// The request that ends its claim.
    fn release(&self, agent_id: u64) -> ReleaseRequest {
        ReleaseRequest { database: self.name.to_string(), agent_id, epoch: self.status().epoch.0 }
    }

    /// Ships everything that is committed by now. Returns the uuid of the cluster that has it, if it had to call the
    /// cluster.
    async fn finish(&self) -> Result<Bytes, SyncError> {
        let path = self.path.clone();
        let is_missing = task::blocking(move || local::stat(&path).is_ok_and(|file| file.is_none_or(|it| it.len == 0)));
        if self.is_unclaimed() && is_missing.await.unwrap_or(false) {
            return Ok(Bytes::new());
        }
        if let Some(file) = self.shared.suspended()
            && task::blocking(move || file.is_unchanged()).await.unwrap_or(false)
        {
            return Ok(Bytes::new());
        }
        self.sync().await.map(|receipt| receipt.cluster)
    }

    /// As [`DatabaseHandle::sync`], then waits until these destinations (all of them if none is given) have it too,
    /// however long that takes.
    ///
    /// # Errors
    /// [`SyncError`] if this agent no longer ships the database.
    pub async fn sync_to(&self, destinations: &[String]) -> Result<Receipt, SyncError> {
        let mut receipt = self.sync().await?;
        loop {
            match self.await_receipt(receipt.clone(), destinations, RECEIPT_TURN).await {
                Err(SyncError::NotReached(why) | SyncError::Cluster(why)) => {
                    tracing::info!(database = %self.name, why, "waiting for the destinations");
                    time::sleep(random::jitter(RECEIPT_PAUSE)).await;
                }
                outcome => return outcome,
            }
            if self.cluster.pinned_to(&receipt.cluster).is_claimed_elsewhere() {
                receipt = self.sync().await?;
            }
        }
    }
}
