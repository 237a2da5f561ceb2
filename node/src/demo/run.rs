//! The demonstration from beginning to end.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use seawall_agent::{Agent, AgentConfig, AgentSizes, ClaimOptions, DatabaseConfig, Placement};
use seawall_destination::InvalidDestination;
use seawall_destination::{self as destination, DestinationOptions};
use seawall_host::net::{Address, ChannelOptions};
use seawall_host::time::{self, Instant};
use seawall_host::{disk, local, random, shared_file, task};
use seawall_proto::database_name::DatabaseName;
use seawall_server::node::StartNodeError;
use seawall_server::restore::{
    self, ClusterSource, DestinationSource, Outcome, Progress, RestoreOptions, RestoreSource,
};

use super::cluster::EmbeddedCluster;
use super::comparison::compare;
use super::measurements::Measurements;
use super::report::{Report, RestoreReport};
use super::workload::Workload;

/// How long each step may take.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The options of the demonstration.
#[derive(Clone, Debug)]
pub struct DemoOptions {
    /// The directory for all files, which is kept afterwards; by default a temporary one, which is removed at the end.
    pub directory: Option<PathBuf>,
    /// How long the application writes.
    pub seconds: u64,
}

/// Why the demonstration failed.
#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    /// Files, runtimes, sockets.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The directory has something in it.
    #[error("{} is not empty: use a directory that is empty or does not exist", .0.display())]
    NotEmpty(PathBuf),
    /// A destination cannot be used.
    #[error(transparent)]
    Destination(InvalidDestination),
    /// A node did not start.
    #[error(transparent)]
    Node(StartNodeError),
    /// There is no leader.
    #[error("no node became the leader within {0:?}")]
    NoLeader(Duration),
    /// Not all machines joined.
    #[error("not all machines joined within {0:?}")]
    NotGrown(Duration),
    /// The agent did not start.
    #[error(transparent)]
    Agent(#[from] seawall_agent::StartError),
    /// A receipt did not come.
    #[error("no receipt: {0}")]
    Sync(#[from] seawall_agent::SyncError),
    /// A receipt did not come in time.
    #[error("no receipt within {TIMEOUT:?}")]
    SyncTimeout,
    /// SQLite.
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    /// A task died.
    #[error(transparent)]
    Task(#[from] task::JoinError),
    /// A restore failed.
    #[error("cannot restore from {origin}: {cause}")]
    Restore {
        /// Where from.
        origin: String,
        /// Why not.
        cause: String,
    },
}

/// Runs the demonstration; `say` receives its progress.
///
/// # Errors
/// [`DemoError`] if it could not be completed. A restore that differs is not an error here: see [`Report::succeeded`].
pub async fn run(options: &DemoOptions, say: &(dyn Fn(&str) + Send + Sync)) -> Result<Report, DemoError> {
    let temporary = options.directory.is_none();
    let directory = options
        .directory
        .clone()
        .unwrap_or_else(|| std::env::temp_dir().join(format!("seawall-demo-{:016x}", random::u64())));
    disk::create_directories(&directory).await?;
    if !disk::list(&directory).await?.is_empty() {
        return Err(DemoError::NotEmpty(directory));
    }
    let report = demonstrate(&directory, options.seconds, say).await;
    if temporary {
        disk::remove_directory(&directory).await?;
    }
    report
}

async fn demonstrate(directory: &Path, seconds: u64, say: &(dyn Fn(&str) + Send + Sync)) -> Result<Report, DemoError> {
    // The application runs in this process, too.
    shared_file::keep_open();
    let database = directory.join("app.db");
    let destinations = [directory.join("destination-one"), directory.join("destination-two")];
    Workload::create(&database).await?;

    say("one machine backs up its database");
    let mut cluster = EmbeddedCluster::start(directory, &destinations).await?;
    cluster.wait_for_leader(TIMEOUT).await?;
    let name: DatabaseName = "app".parse().expect("a valid name");
    let agent = Agent::start(AgentConfig {
        cluster: cluster.addresses().to_vec(),
        socket: None,
        databases: vec![DatabaseConfig { path: database.clone(), name: name.clone(), take_over: false }],
        searches: Vec::new(),
        sizes: AgentSizes::default(),
        credentials: None,
        placement: Placement::Apart,
        claims: ClaimOptions::default(),
        turn_on_wal: true,
        keep_open: false,
    })
    .await?;
    let handle = agent.databases().get(&name).expect("it was configured");
    time::timeout(TIMEOUT, handle.sync()).await.map_err(|_elapsed| DemoError::SyncTimeout)??;

    say("an application updates rows as fast as it can");
    let workload = Workload::start(database.clone());
    let began = Instant::now();
    let part = Duration::from_secs(seconds.max(3)) / 3;
    time::sleep(part).await;
    say("two more machines join");
    cluster.grow(3, TIMEOUT).await?;
    let measurements = Measurements::start(handle.clone());
    time::sleep(part).await;
    let killed_node = cluster.kill_leader(TIMEOUT).await?;
    let killed = Instant::now();
    say(&format!("node {killed_node}, the leader, was killed after {} commits", workload.commits()));
    time::sleep(part).await;
    let commits = workload.stop().await?;
    let seconds = began.elapsed().as_secs();

    say("the application stopped; waiting until a majority and both destinations have everything");
    let everything = handle.sync_to(&[]);
    let receipt = time::timeout(TIMEOUT, everything).await.map_err(|_elapsed| DemoError::SyncTimeout)??;
    let latencies = measurements.finish(killed);

    let mut restores = Vec::new();
    let survivors = cluster.survivors();
    for (index, (origin, source)) in sources(&survivors, &destinations, &name).await?.into_iter().enumerate() {
        say(&format!("restoring from {origin}"));
        let output = directory.join(format!("restored-{index}.db"));
        restores.push(restore_and_compare(say, &origin, source.as_ref(), &database, &output).await?);
    }
    let uploaded_bytes = stored_bytes(&destinations[0]).await? + stored_bytes(&destinations[1]).await?;
    // Use `stat`: opening and closing the file would drop the locks that SQLite holds on it in this process.
    let stat_path = database.clone();
    let database_bytes = task::blocking(move || local::stat(&stat_path)).await??.map_or(0, |stat| stat.len);
    agent.shutdown(Duration::from_secs(5)).await;
    drop(cluster);
    Ok(Report {
        duration_seconds: seconds,
        commits,
        txid: receipt.position.txid.0,
        checksum: receipt.position.checksum.to_string(),
        probes: latencies.count(),
        acknowledged_p50_seconds: latencies.percentile(50).as_secs_f64(),
        acknowledged_p99_seconds: latencies.percentile(99).as_secs_f64(),
        killed_node,
        failover_seconds: latencies.failover.map(|failover| failover.as_secs_f64()),
        database_bytes,
        uploaded_bytes,
        restores,
    })
}

type NamedSource = (String, Box<dyn RestoreSource>);

async fn sources(
    nodes: &[Address],
    destinations: &[PathBuf],
    database: &DatabaseName,
) -> Result<Vec<NamedSource>, DemoError> {
    let mut sources: Vec<NamedSource> = Vec::new();
    for node in nodes {
        let source = ClusterSource::new(vec![node.clone()], database.clone(), false, ChannelOptions::default());
        sources.push((format!("seawall://{node}/{database}"), Box::new(source)));
    }
    for path in destinations {
        let url = format!("file://{}", path.display());
        let destination =
            destination::open_url(&url, &DestinationOptions::default(), &destination::process_environment)
                .map_err(|error| DemoError::Restore { origin: url.clone(), cause: error.to_string() })?;
        let source = DestinationSource::new(destination, database.clone());
        sources.push((format!("{url}/{database}"), Box::new(source)));
    }
    Ok(sources)
}

/// Passes on only what the user of a restore should know.
struct Spoken<'a>(&'a (dyn Fn(&str) + Send + Sync));

impl Progress for Spoken<'_> {
    fn planned(&self, _bytes: u64) {}

    fn read(&self, _bytes: u64) {}

    fn warn(&self, message: &str) {
        (self.0)(message);
    }
}

async fn restore_and_compare(
    say: &(dyn Fn(&str) + Send + Sync),
    origin: &str,
    source: &dyn RestoreSource,
    database: &Path,
    output: &Path,
) -> Result<RestoreReport, DemoError> {
    let failed = |cause: String| DemoError::Restore { origin: origin.to_owned(), cause };
    let outcome = restore::restore(source, &RestoreOptions::new(output), &Spoken(say))
        .await
        .map_err(|error| failed(error.to_string()))?;
    let Outcome::Restored(restored) = outcome else {
        return Err(failed("it has nothing to restore".to_owned()));
    };
    let (source_path, copy) = (database.to_owned(), output.to_owned());
    let compared = task::blocking(move || compare(&source_path, &copy)).await??;
    let (rows, difference) = match compared {
        Ok(rows) => (rows, None),
        Err(difference) => (0, Some(difference)),
    };
    Ok(RestoreReport {
        source: origin.to_owned(),
        txid: restored.position.txid.0,
        checksum: restored.position.checksum.to_string(),
        rows,
        difference,
        duration_seconds: restored.duration.as_secs_f64(),
    })
}

fn stored_bytes(directory: &Path) -> BoxFuture<'_, std::io::Result<u64>> {
    async move {
        let mut bytes = 0;
        for entry in disk::list(directory).await? {
            let below = directory.join(&entry.name);
            bytes += if entry.is_directory { stored_bytes(&below).await? } else { entry.len };
        }
        Ok(bytes)
    }
    .boxed()
}
