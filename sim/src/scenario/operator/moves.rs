//! How each move is made. They follow the guides, and tell the model what has happened.

use std::mem;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use seawall_agent::ClaimOptions;
use seawall_host::time::{self, Instant};

use super::Operator;
use super::model::Expected;
use super::server::{LIMIT, Server};
use crate::disk::Crash;
use crate::scenario::{advice, removal};
use crate::world;

/// Something that an operator does, or that happens to one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Move {
    /// The application's machine stops, and starts with an empty disk.
    Deploy,
    /// The same, but it is killed.
    LoseDisk,
    /// A machine is killed, or all are. They start again with their disks.
    Crash,
    /// Somebody runs production's command on an empty disk, only reads, and leaves.
    Console,
    /// An earlier state is restored, on the same disk or a new one, and the application goes on from it.
    RollBack,
    /// A copy of the database runs as staging, with destinations of its own.
    Staging,
    /// The destinations keep their names, but lead to copies, which may be outdated or empty.
    ChangeEndpoint,
    /// The database is removed with its backups. Then the application begins a new one of the same name.
    Remove,
    /// Nothing is written for much of the retention, or for longer. The machines may be off.
    DaysPass,
    /// A new single machine starts while the old one still writes.
    Overlap,
    /// A single machine is killed, and keeps only the application's file.
    LoseDataDirectory,
    /// Staging runs with production's destinations by mistake, and takes over.
    StrayStaging,
    /// A single machine stops, and another one starts with its disk.
    Relocate,
    /// A single machine is replaced, and later starts again with its outdated disk.
    OldDisk,
    /// Another machine starts with a snapshot of the disk of a single machine, which goes on too.
    CloneDisk,
    /// A machine is about to start at the destinations, and the next one takes over just before.
    OvertakenStart,
    /// A machine is about to start at the destinations, and stands still while others come and go.
    HungStart,
    /// A machine starts at the destinations, but uploads nothing.
    StalledUpload,
    /// The application stops, and starts on another of three machines.
    RelocateInCluster,
    /// It starts there with `--take-over`, while the old one still writes.
    OverlapInCluster,
    /// Three machines lose their disks at once.
    LoseCluster,
}

impl Move {
    /// What happens to a single machine. The common ones are listed twice.
    pub(super) const WITH_ONE: &[Self] = &[
        Self::Deploy,
        Self::Deploy,
        Self::LoseDisk,
        Self::Crash,
        Self::Console,
        Self::RollBack,
        Self::RollBack,
        Self::Staging,
        Self::ChangeEndpoint,
        Self::Remove,
        Self::DaysPass,
        Self::Overlap,
        Self::Overlap,
        Self::LoseDataDirectory,
        Self::StrayStaging,
        Self::Relocate,
        Self::OldDisk,
        Self::CloneDisk,
        Self::OvertakenStart,
        Self::HungStart,
        Self::StalledUpload,
    ];

    /// What happens to three.
    pub(super) const WITH_THREE: &[Self] = &[
        Self::Deploy,
        Self::LoseDisk,
        Self::Crash,
        Self::Console,
        Self::RollBack,
        Self::Staging,
        Self::ChangeEndpoint,
        Self::Remove,
        Self::DaysPass,
        Self::RelocateInCluster,
        Self::OverlapInCluster,
        Self::LoseCluster,
    ];
}

impl Operator {
    /// Makes a move. Before and afterwards, the application runs on the main machine. Before, it has a receipt.
    pub(super) async fn make(&mut self, what: Move) -> anyhow::Result<()> {
        match what {
            Move::Deploy => self.deploy().await,
            Move::LoseDisk => self.lose_disk().await,
            Move::Crash => self.crash().await,
            Move::Console => self.open_console().await,
            Move::RollBack => self.roll_back().await,
            Move::Staging => self.copy_to_staging().await,
            Move::ChangeEndpoint => self.change_endpoint().await,
            Move::Remove => self.remove().await,
            Move::DaysPass => self.let_days_pass().await,
            Move::Overlap => self.overlap().await,
            Move::LoseDataDirectory => self.lose_data_directory().await,
            Move::StrayStaging => self.stray_staging().await,
            Move::Relocate => self.move_disk().await,
            Move::OldDisk => self.start_old_disk().await,
            Move::CloneDisk => self.clone_disk().await,
            Move::OvertakenStart => self.overtake_start().await,
            Move::HungStart => self.hang_before_start().await,
            Move::StalledUpload => self.stall_uploads().await,
            Move::RelocateInCluster => self.move_in_cluster().await,
            Move::OverlapInCluster => self.overlap_in_cluster().await,
            Move::LoseCluster => self.lose_cluster().await,
        }
    }

    pub(super) async fn deploy(&mut self) -> anyhow::Result<()> {
        self.write_some().await?;
        self.stop_main().await?;
        self.start_on_empty_disk().await
    }

    async fn lose_disk(&mut self) -> anyhow::Result<()> {
        self.write_some().await?;
        self.main.kill(Crash::Power)?;
        self.start_on_empty_disk().await
    }

    /// The main machine is off.
    pub(super) async fn start_on_empty_disk(&mut self) -> anyhow::Result<()> {
        self.empty_disk()?;
        self.main.start().await?;
        self.go_on_from_backup()
    }

    /// A single machine may get another name, too.
    fn empty_disk(&mut self) -> anyhow::Result<()> {
        if self.others.is_empty() && self.random.chance(0.5) { self.replace_main().map(drop) } else { self.main.wipe() }
    }

    async fn crash(&mut self) -> anyhow::Result<()> {
        self.write_some().await?;
        let crash = if self.random.chance(0.5) { Crash::Power } else { Crash::Process };
        match self.random.index(self.others.len() + 2) {
            0 => {
                self.all().try_for_each(|server| server.kill(crash))?;
                self.start_all().await
            }
            1 => {
                self.main.kill(crash)?;
                self.main.start().await
            }
            other => self.others[other - 2].kill(crash).map(|()| self.others[other - 2].launch(None)),
        }
    }

    async fn open_console(&mut self) -> anyhow::Result<()> {
        let mut console = Server::single(&self.site, &self.main.backups)?;
        match console.try_start().await? {
            Ok(()) => ensure!(console.file.rows()? == self.model.file(), "the console finds other rows"),
            // Nobody takes over from three machines unasked.
            Err(message) => ensure!(!self.others.is_empty(), "the console is refused: {message}"),
        }
        self.write_some().await?;
        console.stop().await.map(drop)
    }

    async fn roll_back(&mut self) -> anyhow::Result<()> {
        self.write_some().await?;
        self.stop_main().await?;
        if self.random.chance(0.5) {
            self.empty_disk()?;
        }
        let now = world::current().time();
        let kept = self.model.moments().iter().filter_map(|it| Some((it.time, self.model.kept(*it, now)?)));
        let (time, rows) = match self.random.pick(&kept.collect::<Vec<_>>()) {
            Some((time, rows)) => (Some(*time), rows.clone()),
            None => (None, self.model.file()),
        };
        self.site.restore(&self.main.backups, time, &self.main.file).await?.map_err(|why| anyhow!(why))?;
        self.model.go_on_from(rows);
        self.main.start().await
    }

    async fn copy_to_staging(&mut self) -> anyhow::Result<()> {
        let mut staging = Server::single(&self.site, &self.site.new_backups())?;
        self.site.restore(&self.main.backups, None, &staging.file).await?.map_err(|why| anyhow!(why))?;
        staging.start().await?;
        let row = self.model.stray_row();
        staging.file.write(row)?;
        staging.get_receipt().await?;
        let expected = Expected::exactly([self.model.file(), vec![row]].concat());
        self.site.check(&staging.backups, None, &expected).await.context("at staging's destinations")?;
        staging.stop().await.map(drop)
    }

    async fn change_endpoint(&mut self) -> anyhow::Result<()> {
        let copy = |it: &Self| (it.site.copy(&it.main.backups), world::current().time());
        let outdated = copy(self);
        self.write_some().await?;
        self.get_receipt().await?;
        self.stop_all().await?;
        let (backups, copied) = match self.random.index(3) {
            0 => outdated,
            1 => copy(self),
            _ => (self.site.new_backups(), Duration::ZERO),
        };
        self.all().for_each(|server| server.backups.clone_from(&backups));
        self.model.change_store(copied);
        self.start_all().await
    }

    async fn remove(&mut self) -> anyhow::Result<()> {
        self.stop_all().await?;
        self.main.file.delete()?;
        // A configuration must list some database.
        let (database, other) = (self.site.database.clone(), "other".parse()?);
        for server in self.all() {
            server.database.clone_from(&other);
            server.launch(None);
        }
        let (deadline, prefix) = (Instant::now() + LIMIT, format!("{database}/"));
        while let Err(why) = removal::ask(self.main.machine, self.main.machines.clone(), &database).await {
            ensure!(Instant::now() < deadline, "the database is not removed: {why}");
            time::sleep(Duration::from_secs(1)).await;
        }
        while let Some(left) = self.main.backups.iter().find_map(|bucket| bucket.objects_below(&prefix).pop()) {
            ensure!(Instant::now() < deadline + LIMIT, "{} is left of a removed database", left.name);
            time::sleep(Duration::from_secs(1)).await;
        }
        self.stop_all().await?;
        self.model.remove();
        self.all().for_each(|server| server.database.clone_from(&database));
        self.start_all().await?;
        self.write(1).await
    }

    async fn let_days_pass(&mut self) -> anyhow::Result<()> {
        let days = self.random.duration(self.site.retention.age / 3..self.site.retention.age * 3 / 2);
        if self.random.chance(0.3) {
            time::sleep(days).await;
            return Ok(());
        }
        self.stop_all().await?;
        time::sleep(days).await;
        self.start_all().await
    }

    async fn lose_data_directory(&mut self) -> anyhow::Result<()> {
        self.write_some().await?;
        self.main.kill(Crash::Process)?;
        world::current().disk_of(self.main.machine).wipe();
        self.main.start().await
    }

    async fn stray_staging(&mut self) -> anyhow::Result<()> {
        let mut production = self.replace_main()?;
        self.main.start().await?;
        self.go_on_from_backup()?;
        self.write(1).await?;
        self.get_receipt().await?;
        self.write_in_vain(&production).await?;
        self.site.check(&self.main.backups, None, &self.model.newest()).await.context("after staging's receipt")?;
        let rows = production.file.rows()?;
        production.stop().await?;
        let refusal = refusal_of(&mut production).await?;
        self.go_back_to(production, rows, &refusal).await
    }

    async fn move_disk(&mut self) -> anyhow::Result<()> {
        self.write_some().await?;
        self.stop_main().await?;
        let old = self.replace_main()?;
        self.main.copy_disk(&old).await?;
        self.main.start().await
    }

    async fn start_old_disk(&mut self) -> anyhow::Result<()> {
        self.stop_main().await?;
        let (mut old, rows) = (self.replace_main()?, self.model.file());
        self.main.start().await?;
        self.go_on_from_backup()?;
        self.write(1).await?;
        self.get_receipt().await?;
        let refusal = refusal_of(&mut old).await?;
        // Otherwise, the next receipt shows that a refused machine fences nobody.
        if self.random.chance(0.6) { self.go_back_to(old, rows, &refusal).await } else { Ok(()) }
    }

    /// Stops the main machine for good, and follows one of the two ways in the `refusal` of an `old` one, whose file has
    /// these `rows`.
    async fn go_back_to(&mut self, old: Server, rows: Vec<u32>, refusal: &str) -> anyhow::Result<()> {
        self.stop_main().await?;
        self.main = old;
        let ways = refusal.split_once("To keep the file's").filter(|(first, _)| first.contains("seawall restore"));
        let (take_backup, keep_file) = ways.with_context(|| format!("a refusal lacks two commands: {refusal}"))?;
        let way = if self.random.chance(0.5) {
            self.site.restore(&self.main.backups, None, &self.main.file).await?.map_err(|why| anyhow!(why))?;
            take_backup
        } else {
            self.model.go_on_from(rows);
            keep_file
        };
        self.main.start_with(advice::options_in(way)).await.with_context(|| format!("after the advice: {way}"))
    }

    async fn move_in_cluster(&mut self) -> anyhow::Result<()> {
        self.write_some().await?;
        self.stop_main().await?;
        let old = self.rotate();
        self.retire(old).await?;
        self.main.stop().await?;
        self.main.start().await?;
        self.go_on_from_backup()
    }

    async fn overlap_in_cluster(&mut self) -> anyhow::Result<()> {
        self.write_some().await?;
        let old = self.rotate();
        self.main.stop().await?;
        self.main.start_with(ClaimOptions { is_forced: true, ..ClaimOptions::default() }).await?;
        self.go_on_from_backup()?;
        self.write_in_vain(&old).await?;
        self.retire(old).await
    }

    /// Another of three machines is the main one from now on. Returns the old one.
    fn rotate(&mut self) -> Server {
        mem::replace(&mut self.main, self.others.remove(0))
    }

    /// One of three machines goes on without the application, and without its outdated file.
    async fn retire(&mut self, mut old: Server) -> anyhow::Result<()> {
        old.stop().await?;
        old.file.delete()?;
        old.launch(None);
        self.others.push(old);
        Ok(())
    }

    async fn lose_cluster(&mut self) -> anyhow::Result<()> {
        self.write_some().await?;
        self.all().try_for_each(|server| server.kill(Crash::Power).and_then(|()| server.wipe()))?;
        self.others.iter_mut().for_each(|other| other.launch(None));
        if let Err(refusal) = self.main.try_start().await? {
            let claims = advice::options_in(&refusal);
            self.main.start_with(claims).await.with_context(|| format!("after the advice: {refusal}"))?;
        }
        self.go_on_from_backup()
    }
}

/// Starts a machine whose file lacks rows with a receipt. Returns what it says.
async fn refusal_of(server: &mut Server) -> anyhow::Result<String> {
    match server.try_start().await? {
        Ok(()) => bail!("the application starts on a file that lacks rows with a receipt"),
        Err(refusal) => Ok(refusal),
    }
}
