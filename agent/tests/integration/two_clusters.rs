//! An agent that starts while its cluster is unreachable, but a node of another cluster answers.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use seawall_agent::{Agent, AgentConfig, AgentSizes, ClaimOptions, DatabaseConfig, Placement, SyncError};
use seawall_host::World;
use seawall_host::disk::Disk;
use seawall_host::net::Network;
use seawall_host::real::RealWorld;
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_host::watch::{OnChange, Watch};

use crate::support::fake::Fake;
use crate::support::{database, insert};

/// The real machine, but with a monotonic clock that runs this much faster.
const HASTE: u32 = 10;
const TIMEOUT: Duration = Duration::from_secs(30 * HASTE as u64);

struct HastyWorld(RealWorld);

impl World for HastyWorld {
    fn spawn(&self, future: BoxFuture<'static, ()>) {
        self.0.spawn(future);
    }

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        self.0.spawn_blocking(job);
    }

    fn now(&self) -> Instant {
        Instant::from_nanos(self.0.now().as_nanos() * u64::from(HASTE))
    }

    fn wall_clock(&self) -> UnixMillis {
        self.0.wall_clock()
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        self.0.sleep_until(Instant::from_nanos(deadline.as_nanos() / u64::from(HASTE)))
    }

    fn blocking_sleep(&self, duration: Duration) {
        self.0.blocking_sleep(duration);
    }

    fn fill_random(&self, buffer: &mut [u8]) {
        self.0.fill_random(buffer);
    }

    fn disk(&self) -> &dyn Disk {
        self.0.disk()
    }

    fn network(&self) -> &dyn Network {
        self.0.network()
    }

    fn watch(&self, paths: &[&Path], on_change: &OnChange) -> Watch {
        self.0.watch(paths, on_change)
    }

    fn watch_names(&self, directory: &Path, on_change: &OnChange) -> Watch {
        self.0.watch_names(directory, on_change)
    }

    fn termination(&self) -> BoxFuture<'static, ()> {
        self.0.termination()
    }

    fn halt(&self, reason: &str) -> ! {
        self.0.halt(reason)
    }
}

#[test]
fn what_an_emptied_node_took_in_goes_to_the_others_once_they_are_back() {
    let arguments = ["two_clusters::in_haste", "--exact", "--ignored"];
    let output = Command::new(std::env::current_exe().unwrap()).args(arguments).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.contains("1 passed"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the test above starts it as a separate process, which can have its own clock"]
async fn in_haste() {
    assert!(seawall_host::install(Arc::new(HastyWorld(RealWorld::new()))));
    let directory = tempfile::tempdir().unwrap();
    let (path, app) = database(directory.path(), 4096);
    insert(&app, 0, 50, 300);

    let (emptied, others) = (Fake::start(1).await, Fake::start(2).await);
    let listed = [emptied.addresses.clone(), others.addresses.clone()].concat();
    emptied.with(|state| {
        state.cluster = Bytes::from_static(b"its own");
        state.members = vec![emptied.addresses[0].to_string()];
    });
    others.with(|state| {
        state.members = listed.iter().map(ToString::to_string).collect();
        // It already has more claims than the other cluster will have.
        state.epoch = 7;
        state.is_away = true;
    });

    let name = "app".parse().unwrap();
    let agent = Agent::start(AgentConfig {
        cluster: listed,
        socket: None,
        databases: vec![DatabaseConfig { path, name, take_over: false }],
        searches: Vec::new(),
        sizes: AgentSizes::default(),
        credentials: None,
        placement: Placement::Apart,
        claims: ClaimOptions::default(),
        turn_on_wal: true,
        keep_open: false,
    });
    let agent = agent.await.unwrap();
    let database = agent.databases().all().remove(0);
    let doubts = || database.status().last_error.is_some_and(|error| error.contains("may be the wrong one"));
    until("it to wait for the others", doubts).await;
    let sync = time::timeout(TIMEOUT, database.sync());
    let lost = sync.await.expect("the agent continues without them").unwrap();
    emptied.with(|state| assert!(state.head.txid > 0));

    others.with(|state| state.is_away = false);
    until("it to change clusters", || others.with(|state| state.epoch == 8 && state.head.txid > 0)).await;
    let destinations = database.await_receipt(lost, &[], TIMEOUT).await;
    assert!(matches!(destinations, Err(SyncError::Cluster(_))), "no cluster has that state: {destinations:?}");
    insert(&app, 50, 60, 300);
    time::timeout(TIMEOUT, database.sync()).await.expect("it ships to that cluster").unwrap();
    let (there, here) = (emptied.with(|state| state.pages.clone()), others.with(|state| state.pages.clone()));
    assert!(there != here && here.len() >= there.len());
}

async fn until(what: &str, mut done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !done() {
        assert!(start.elapsed() < TIMEOUT, "timed out waiting for {what}");
        time::sleep(Duration::from_millis(100)).await;
    }
}
