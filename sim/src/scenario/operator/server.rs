//! A machine with `seawall run` and the application.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use seawall_agent::{AgentConfig, ClaimOptions, DatabaseConfig, Placement};
use seawall_destination::{NamedDestination, VerificationOptions};
use seawall_host::net::Address;
use seawall_host::{disk, time};
use seawall_proto::database_name::DatabaseName;
use seawall_server::config::{AlertsConfig, MemberConfig, NodeConfig};
use seawall_server::node::NodeParts;
use seawall_server::security::NodeSecurity;

use super::file::File;
use super::gate::Gate;
use super::program::{Process, Program, Status};
use super::site::{Backups, Site};
use crate::application::files;
use crate::destination::Bucket;
use crate::disk::{Crash, SimKv};
use crate::stage::ample_disk;
use crate::world::{self, Machine};

const DATA_DIR: &str = "/data";
/// How long a start, a stop or a receipt may take.
pub(super) const LIMIT: Duration = Duration::from_secs(120);
/// How long a receipt is waited for that should not come.
const SHORT_LIMIT: Duration = Duration::from_secs(4);
const POLL: Duration = Duration::from_millis(20);

/// A machine, which may be off.
pub(super) struct Server {
    pub(super) machine: Machine,
    pub(super) file: File,
    pub(super) gate: Arc<Gate>,
    /// The database that its configuration lists.
    pub(super) database: DatabaseName,
    /// The destinations that its configuration lists.
    pub(super) backups: Backups,
    /// The addresses of all machines of its cluster.
    pub(super) machines: Vec<Address>,
    /// Which of those it is.
    index: usize,
    site: Arc<Site>,
    process: Option<Arc<Process>>,
}

impl Server {
    /// A single machine with an empty disk.
    pub(super) fn single(site: &Arc<Site>, backups: &Backups) -> anyhow::Result<Self> {
        Self::among(site, backups, &[Address::Unix(format!("{DATA_DIR}/node.sock").into())], 0)
    }

    /// The one with this `index` among `machines`, with an empty disk.
    pub(super) fn among(
        site: &Arc<Site>,
        backups: &Backups,
        machines: &[Address],
        index: usize,
    ) -> anyhow::Result<Self> {
        let (world, name) = (world::current(), format!("server-{}", site.number()));
        let (machine, directory) = (world.add_machine(&name), site.directory.join(name));
        files::create_directory(&directory)?;
        world.network().assign(&machines[index], machine);
        world.disk_of(machine).set_capacity(Some(256 << 20));
        world.kill(machine, false);
        Ok(Self {
            machine,
            file: File::at(directory.join("app.db")),
            gate: Arc::default(),
            database: site.database.clone(),
            backups: backups.clone(),
            machines: machines.to_vec(),
            index,
            site: Arc::clone(site),
            process: None,
        })
    }

    /// Gives it an empty disk. It must be off.
    pub(super) fn wipe(&self) -> anyhow::Result<()> {
        world::current().disk_of(self.machine).wipe();
        self.file.delete()
    }

    /// Fills its empty disk with what that of `original` has at this moment.
    pub(super) async fn copy_disk(&self, original: &Self) -> anyhow::Result<()> {
        self.file.copy(&original.file)?;
        let world = world::current();
        let from = world.disk_of(original.machine);
        let paths = from.list_all().into_iter().map(|(path, _)| path).filter(|path| path.starts_with(DATA_DIR));
        let contents: Vec<_> = paths.filter_map(|path| Some((from.peek(&path)?, path))).collect();
        world.start(self.machine);
        let copying = world.run_on(self.machine, async move {
            for (bytes, path) in contents {
                disk::create_directories(path.parent().context("a file is in a directory")?).await?;
                disk::replace_file(&path, bytes).await?;
            }
            anyhow::Ok(())
        });
        let copied = copying.await.context("the machine has died")?;
        world.kill(self.machine, false);
        copied
    }

    /// Starts Seawall, and does not wait for it. There is an application if there are options for its `claims`.
    pub(super) fn launch(&mut self, claims: Option<ClaimOptions>) {
        let (world, process) = (world::current(), Arc::new(Process::default()));
        world.start(self.machine);
        world.spawn_on(self.machine, self.program(claims).run(Arc::clone(&process)));
        self.process = Some(process);
    }

    /// Waits for what comes of a launch with the application. Returns the refusal, if there is one.
    pub(super) async fn started(&mut self) -> anyhow::Result<Result<(), String>> {
        match self.status(|status| !matches!(status, Status::Starting)).await.context("it does not start")? {
            Status::Refused(message) => self.kill(Crash::Process).map(|()| Err(message)),
            _ => self.file.open().map(Ok),
        }
    }

    /// Starts Seawall and the application, which must not be refused.
    pub(super) async fn start_with(&mut self, claims: ClaimOptions) -> anyhow::Result<()> {
        self.launch(Some(claims));
        self.started().await?.map_err(|message| anyhow!("{} is refused: {message}", self.machine))
    }

    /// The same without options.
    pub(super) async fn start(&mut self) -> anyhow::Result<()> {
        self.start_with(ClaimOptions::default()).await
    }

    /// The same, but it may be refused.
    pub(super) async fn try_start(&mut self) -> anyhow::Result<Result<(), String>> {
        self.launch(Some(ClaimOptions::default()));
        self.started().await
    }

    /// Stops it cleanly, if it runs. Returns whether it says that all destinations have everything.
    pub(super) async fn stop(&mut self) -> anyhow::Result<bool> {
        self.file.close(true)?;
        let Some(process) = &self.process else { return Ok(false) };
        process.stop.notify_one();
        let has_ended = |status: &Status| matches!(status, Status::Stopped { .. } | Status::Refused(_));
        let status = self.status(has_ended).await.context("it does not stop")?;
        self.kill(Crash::Process)?;
        match status {
            Status::Refused(message) => bail!("{} has ended by itself: {message}", self.machine),
            status => Ok(matches!(status, Status::Stopped { is_backed_up: true })),
        }
    }

    /// Kills it, if it runs. The application's file keeps all commits.
    pub(super) fn kill(&mut self, crash: Crash) -> anyhow::Result<()> {
        if self.process.take().is_some() {
            let world = world::current();
            world.kill(self.machine, crash == Crash::Power);
            world.disk_of(self.machine).crash(crash);
        }
        self.file.close(false)
    }

    /// Waits for a receipt of every destination.
    pub(super) async fn get_receipt(&self) -> anyhow::Result<()> {
        self.sync(LIMIT).await?.map_err(|why| anyhow!("{} gets no receipt: {why}", self.machine))
    }

    /// Whether it gets such a receipt soon.
    pub(super) async fn gets_receipt(&self) -> anyhow::Result<bool> {
        Ok(self.sync(SHORT_LIMIT).await?.is_ok())
    }

    async fn sync(&self, limit: Duration) -> anyhow::Result<Result<(), String>> {
        let Status::Running(databases) = self.status(|_| true).await? else { bail!("{} does not run", self.machine) };
        let handle = databases.get(&self.database).context("the agent does not know the database")?;
        let destinations: Vec<String> = self.backups.iter().map(|bucket| bucket.name().to_owned()).collect();
        let syncing = async move {
            match time::timeout(limit, handle.sync_to(&destinations)).await {
                Ok(receipt) => receipt.map(drop).map_err(|error| error.to_string()),
                Err(_elapsed) => Err(format!("after {limit:?}, the agent says {:?}", handle.status())),
            }
        };
        world::current().run_on(self.machine, syncing).await.context("the machine has died")
    }

    /// Waits for a status that `is_wanted`.
    async fn status(&self, is_wanted: impl Fn(&Status) -> bool) -> anyhow::Result<Status> {
        let (process, deadline) = (self.process.as_ref().context("it is off")?, time::Instant::now() + LIMIT);
        loop {
            let status = process.status.lock().clone();
            if is_wanted(&status) {
                return Ok(status);
            }
            ensure!(world::current().is_alive(self.machine), "{} has ended itself", self.machine);
            ensure!(time::Instant::now() < deadline, "{} takes more than {LIMIT:?}", self.machine);
            time::sleep(POLL).await;
        }
    }

    fn program(&self, claims: Option<ClaimOptions>) -> Program {
        let (site, is_alone, has_application) = (&self.site, self.machines.len() == 1, claims.is_some());
        let node = NodeConfig {
            id: self.index as u64 + 1,
            data_dir: DATA_DIR.into(),
            listen: self.machines[self.index].clone(),
            http: None,
            cluster_name: "sim".to_owned(),
            members: (1..).zip(self.machines.clone()).map(|(id, address)| MemberConfig { id, address }).collect(),
            follows_lists: !is_alone,
            takeover: None,
            witness: false,
            disk: ample_disk(),
            destinations: Vec::new(),
            security: NodeSecurity::default(),
            quotas: Vec::new(),
            alerts: AlertsConfig::default(),
        };
        let destination = |bucket: &Arc<Bucket>| {
            let named = bucket.named(&site.windows, &site.retention, &VerificationOptions::default());
            NamedDestination { destination: self.gate.before(named.destination), ..named }
        };
        let parts = NodeParts {
            open_kv: SimKv::opener(&world::current().disk_of(self.machine)),
            destinations: self.backups.iter().map(destination).collect(),
            sizes: site.sizes.clone(),
            metrics: None,
            pages: None,
            socket: None,
            is_single_machine: is_alone,
        };
        let claims = claims.unwrap_or_default();
        let (path, take_over) = (self.file.path().to_owned(), claims.is_forced || is_alone);
        let agent = AgentConfig {
            cluster: self.machines.clone(),
            socket: None,
            databases: vec![DatabaseConfig { path, name: self.database.clone(), take_over }],
            searches: Vec::new(),
            sizes: site.agent_sizes.clone(),
            credentials: None,
            placement: if is_alone { Placement::SingleMachine } else { Placement::AmongMachines },
            claims,
            turn_on_wal: false,
            keep_open: false,
        };
        Program { node, parts, agent, has_application }
    }
}
