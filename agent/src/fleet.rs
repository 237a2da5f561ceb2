//! All databases of an agent. Each database in use has a task; the others are only watched.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall_host::task::{self, OwnedTask};
use seawall_host::watch::Watch;
use seawall_host::{process, time};
use seawall_proto::database_name::DatabaseName;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::ClaimOptions;
use crate::databases::Databases;
use crate::finder::{FileEvent, Finder, Ring};
use crate::observe::{observe, show_at_rest};
use crate::search::{Search, covers};
use crate::ship::{Cluster, Driver, DriverConfig, Keeper, RestingFile, Shared};
use crate::{AgentSizes, DatabaseConfig, DatabaseHandle, DatabaseState, SyncError};

/// How many databases are started at a time: opened, claimed and compared.
const TURNS: usize = 128;
/// How often each resting database is checked: notifications of changes may be missed.
const SWEEP: Duration = Duration::from_secs(10);
/// How many parts this is divided into.
const SWEEP_PARTS: u32 = 10;

/// What every database of an agent needs.
pub(crate) struct Common {
    pub(crate) agent_id: u64,
    pub(crate) cluster: Cluster,
    pub(crate) sizes: AgentSizes,
    pub(crate) claims: Arc<ClaimOptions>,
    pub(crate) turn_on_wal: bool,
    pub(crate) keeper: Arc<Keeper>,
    /// See [`DriverConfig::known_defects`].
    pub(crate) known_defects: Arc<Mutex<BTreeSet<String>>>,
    /// See [`DriverConfig::sync_turn`].
    pub(crate) sync_turn: Arc<Semaphore>,
}

/// All databases of an agent.
pub(crate) struct Fleet {
    common: Common,
    databases: Databases,
    members: BTreeMap<DatabaseName, Member>,
    turns: Arc<Semaphore>,
    calls: mpsc::UnboundedSender<Call>,
    called: mpsc::UnboundedReceiver<Call>,
    /// The database after which the next part of a sweep starts.
    swept: Option<DatabaseName>,
    /// Grows with each task that is started.
    started: u64,
    /// The finder, and what reaches it.
    finder: Option<(mpsc::UnboundedSender<Ring>, OwnedTask)>,
    /// Grows with each finder.
    finders: u64,
}

/// Changes which databases a running fleet ships.
#[derive(Clone)]
pub(crate) struct FleetHandle(mpsc::UnboundedSender<Call>);

impl FleetHandle {
    /// See [`Fleet::follow`].
    pub(crate) fn follow(&self, listed: Vec<DatabaseConfig>, searches: Vec<Search>) {
        // Nobody listens to an agent that ends.
        let _ = self.0.send(Call::Follow(listed, searches));
    }

    /// Completes once the fleet has the databases that its searches find now.
    pub(crate) async fn search(&self) {
        let (done, searched) = oneshot::channel();
        let _ = self.0.send(Call::Search(done));
        // Without a finder, the sender is dropped.
        let _ = searched.await;
    }
}

/// The events that the fleet handles.
enum Call {
    /// The task with this number has ended. If it returns a driver, that continues once there is something to do.
    Ended(DatabaseName, u64, Option<Box<Driver>>),
    /// Something happened to a resting database.
    Wake(DatabaseName),
    /// Files have appeared or disappeared, according to the finder with this number.
    FileEvent(u64, FileEvent),
    /// The configuration has changed.
    Follow(Vec<DatabaseConfig>, Vec<Search>),
    /// See [`FleetHandle::search`].
    Search(oneshot::Sender<()>),
}

enum Member {
    Running {
        number: u64,
        _tasks: [OwnedTask; 2],
    },
    Suspended {
        driver: Box<Driver>,
        _watch: Watch,
    },
    /// Another agent has taken over.
    Over,
}

impl Fleet {
    /// A fleet without databases, which lists them in `databases`.
    pub(crate) fn new(common: Common, databases: Databases) -> Self {
        let (calls, called) = mpsc::unbounded_channel();
        Self {
            common,
            databases,
            members: BTreeMap::new(),
            turns: Arc::new(Semaphore::new(TURNS)),
            calls,
            called,
            swept: None,
            started: 0,
            finder: None,
            finders: 0,
        }
    }

    /// A handle for when it runs.
    pub(crate) fn handle(&self) -> FleetHandle {
        FleetHandle(self.calls.clone())
    }

    /// Ships the `listed` databases and those that `searches` find, and no others.
    pub(crate) fn follow(&mut self, listed: Vec<DatabaseConfig>, searches: Vec<Search>) {
        self.finder = None;
        self.databases.search_anew(searches.iter().map(|search| search.directory().to_owned()).collect());
        for database in self.databases.all() {
            if !covers(&listed, &searches, &database.name, &database.path) {
                self.retire(&database.name, "the database is no longer in the configuration");
            }
        }
        let finder = (!searches.is_empty()).then(|| Finder::new(searches, &listed, self.databases.clone()));
        for database in listed {
            if !self.members.contains_key(&database.name) {
                self.add(database, None);
            }
        }
        self.finders += 1;
        let (number, calls) = (self.finders, self.calls.clone());
        // Nobody listens to an agent that ends.
        let tell = move |news| _ = calls.send(Call::FileEvent(number, news));
        self.finder = finder.map(|finder| (finder.bell(), task::spawn_owned(finder.run(tell))));
    }

    /// Starts to ship a database, which is listed, or was found below `root`.
    fn add(&mut self, config: DatabaseConfig, root: Option<Arc<Path>>) {
        let DatabaseConfig { path, name, take_over } = config;
        let shared = Arc::new(Shared::default());
        let Common { agent_id, cluster, sizes, claims, turn_on_wal, keeper, known_defects, sync_turn } = &self.common;
        let label = label_of(&path);
        self.databases.insert(DatabaseHandle {
            name: name.clone(),
            path: path.clone(),
            shared: Arc::clone(&shared),
            cluster: cluster.another(),
            added: time::Instant::now(),
        });
        let driver = DriverConfig {
            path,
            root,
            name,
            take_over,
            claims: Arc::clone(claims),
            agent_id: *agent_id,
            label,
            sizes: sizes.clone(),
            turn_on_wal: *turn_on_wal,
            keeper: Arc::clone(keeper),
            known_defects: Arc::clone(known_defects),
            sync_turn: Arc::clone(sync_turn),
        };
        self.start(Box::new(Driver::new(driver, cluster.another(), shared)));
    }

    /// Ships all databases while it is polled.
    pub(crate) async fn run(mut self) {
        let mut next_sweep = time::Instant::now() + SWEEP / SWEEP_PARTS;
        loop {
            match time::timeout_at(next_sweep, self.called.recv()).await {
                Ok(Some(call)) => self.handle_call(call),
                Ok(None) => return,
                Err(time::Elapsed) => {
                    self.sweep().await;
                    next_sweep = time::Instant::now() + SWEEP / SWEEP_PARTS;
                }
            }
        }
    }

    fn handle_call(&mut self, call: Call) {
        match call {
            Call::Ended(name, number, driver) => {
                let is_current = matches!(self.members.get(&name), Some(Member::Running { number: current, .. }) if *current == number);
                match driver {
                    // It was removed meanwhile.
                    _ if !is_current => {}
                    Some(driver) => self.suspend(name, driver),
                    None => _ = self.members.insert(name, Member::Over),
                }
            }
            Call::Wake(name) => self.wake(&name),
            Call::Follow(listed, searches) => self.follow(listed, searches),
            Call::Search(done) => _ = self.finder.as_ref().map(|(bell, _)| bell.send(Ring::Search(done))),
            Call::FileEvent(_, FileEvent::Searched(done)) => _ = done.send(()),
            Call::FileEvent(number, _) if number != self.finders => {}
            Call::FileEvent(_, FileEvent::AllFound) => self.databases.searched(),
            Call::FileEvent(_, FileEvent::Found(config, root)) => {
                if !self.members.contains_key(&config.name) {
                    tracing::info!(database = %config.name, path = %config.path.display(), "database found");
                    self.add(config, root);
                }
            }
            Call::FileEvent(_, FileEvent::Gone(name)) => self.retire(&name, "the database file is gone"),
        }
    }

    fn start(&mut self, driver: Box<Driver>) {
        self.started += 1;
        let (number, calls, turns) = (self.started, self.calls.clone(), Arc::clone(&self.turns));
        let DriverConfig { path, name, .. } = driver.config();
        let (path, name, shared) = (path.clone(), name.clone(), Arc::clone(driver.shared()));
        let observer = task::spawn_owned(observe(path, name.clone(), Arc::clone(&shared)));
        let ended = name.clone();
        let run = task::spawn_owned(async move {
            if driver.suspended().is_none()
                && let Ok(turn) = turns.acquire_owned().await
            {
                shared.take_turn(turn);
            }
            // Large, so it is not created before its turn.
            let rest = Box::pin(driver.run()).await;
            let _ = calls.send(Call::Ended(ended, number, rest.map(Box::new)));
        });
        self.members.insert(name, Member::Running { number, _tasks: [run, observer] });
    }

    /// Nobody has the database open: from here on it needs no task, no connection and no descriptor.
    fn suspend(&mut self, name: DatabaseName, driver: Box<Driver>) {
        let call = || {
            let (calls, name) = (self.calls.clone(), name.clone());
            move || _ = calls.send(Call::Wake(name.clone()))
        };
        let (shared, Some(suspended)) = (Arc::clone(driver.shared()), driver.suspended()) else {
            return self.start(driver);
        };
        if !shared.suspend(Arc::clone(&suspended.capture), call()) {
            return self.start(driver);
        }
        let (watch, has_changed) = (shared.watch(&driver.config().path, call()), call());
        show_at_rest(&name, &shared);
        self.members.insert(name, Member::Suspended { driver, _watch: watch });
        // Nothing reports changes from before the watch. Thousands of databases may come to rest at the same time, so
        // none waits for the check of another.
        task::spawn(async move {
            if !task::blocking(move || suspended.confirm_unchanged()).await.unwrap_or(false) {
                has_changed();
            }
        });
    }

    fn wake(&mut self, name: &DatabaseName) {
        match self.members.remove(name) {
            Some(Member::Suspended { driver, .. }) => {
                driver.shared().wake();
                self.start(driver);
            }
            Some(other) => _ = self.members.insert(name.clone(), other),
            None => {}
        }
    }

    /// Checks some of the resting databases.
    async fn sweep(&mut self) {
        let count = self.members.len().div_ceil(SWEEP_PARTS as usize);
        let after = self.swept.take().map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
        let part: Vec<_> = self.members.range((after, std::ops::Bound::Unbounded)).take(count).collect();
        let last = part.last().filter(|_| part.len() == count).map(|(name, _)| (*name).clone());
        let mut due = Vec::new();
        let mut looks: Vec<(DatabaseName, RestingFile)> = Vec::new();
        for (name, member) in part {
            let Member::Suspended { driver, .. } = member else { continue };
            match driver.suspended() {
                Some(suspended) if !driver.is_due() => looks.push((name.clone(), suspended)),
                _ => due.push(name.clone()),
            }
        }
        self.swept = last;
        let changed = task::blocking(move || {
            looks.retain(|(_, suspended)| !suspended.confirm_unchanged());
            looks
        });
        due.extend(changed.await.into_iter().flatten().map(|(name, _)| name));
        due.iter().for_each(|name| self.wake(name));
    }

    /// No longer ships a database, because of `cause`. What was shipped stays in the cluster, and its retention decides
    /// how long.
    fn retire(&mut self, name: &DatabaseName, cause: &str) {
        if self.members.remove(name).is_none() {
            return;
        }
        tracing::info!(database = %name, "{cause}: no longer shipping it");
        if let Some(handle) = self.databases.remove(name) {
            handle.shared.close(&SyncError::Stopped);
            handle.shared.update(|status| status.state = DatabaseState::Stopped);
            // Its last values must not trigger alerts.
            show_at_rest(name, &handle.shared);
            let request = handle.release(self.common.agent_id);
            task::spawn(async move {
                let mut cluster = handle.cluster;
                if let Err(error) = cluster.release(&request).await {
                    tracing::warn!(
                        database = %request.database, %error,
                        "cannot tell the cluster that the database no longer has an agent"
                    );
                }
            });
        }
    }
}

/// What the cluster and people call this machine's copy of a database at `path`: `HOST:PATH`.
pub fn label_of(path: &Path) -> String {
    format!("{}:{}", process::host_name(), path.display())
}
