//! A random operator, who does what the guides describe with `seawall run` on one machine or on three, and follows the
//! advice of refusals. After each move, a model says what restores must give.

mod file;
mod gate;
mod model;
mod moves;
mod program;
mod races;
mod server;
mod site;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use seawall_history::Note;
use seawall_host::net::Address;
use seawall_host::time;

use self::file::File;
use self::model::{Expected, Model, Rows};
use self::moves::Move;
use self::server::Server;
use self::site::Site;
use crate::application::directory::TemporaryDirectory;
use crate::random::{Random, Stream};
use crate::report::RunOptions;
use crate::stage::Stage;
use crate::world;

/// How often an operator comes at the end of a run, and how many moves are made.
const SHARE: f64 = 0.15;
const MOVES: std::ops::Range<u64> = 10..30;
/// How often there are three machines.
const THREE: f64 = 0.25;
/// How long nothing is committed before and after a moment. Commit times are not exact.
const QUIET: Duration = Duration::from_millis(200);
/// How long a restore may take, during which its state must not expire.
const RESTORING: Duration = Duration::from_secs(10);

const AS_MODELLED: &str = "whatever an operator does, restores give what has a receipt";

/// If the run is one of those, or `options` ask for it, ends everything that runs, and lets an operator make moves. The
/// directory holds the databases.
pub async fn operate(last: &Stage, directory: &TemporaryDirectory, options: &RunOptions) {
    // With `--operator`, a seed makes the same moves.
    let mut random = Stream::Operator.of(options.seed);
    let (happens, count, has_three) = (random.chance(SHARE), random.range(MOVES) as usize, random.chance(THREE));
    let Some(count) = options.operator.or(happens.then_some(count)) else { return };
    let has_three = options.nodes.map_or(has_three, |nodes| nodes > 1);
    // Without attributes, nobody can tell what a file was restored from.
    if File::at(directory.path().join("probe.db")).replace(&[], &Note::default()).is_err() {
        return;
    }
    world::current().kill_all();
    let mut made = Vec::new();
    let playing = async {
        let site = Site::draw("app".parse()?, &last.configuration, directory.path().to_owned(), &mut random);
        let mut operator = Operator::begin(Arc::new(site), has_three, random).await?;
        for _ in 0..count {
            let moves = if has_three { Move::WITH_THREE } else { Move::WITH_ONE };
            let what = moves[operator.random.index(moves.len())];
            last.fault_counts.note("operator-moves", || format!("{what:?}"));
            made.push(what);
            operator.make(what).await?;
            operator.check().await.context("afterwards")?;
        }
        anyhow::Ok(())
    };
    if let Err(error) = Box::pin(playing).await {
        let (machines, count) = (if has_three { 3 } else { 1 }, made.len().max(1));
        let text = format!("{error:#}. `--nodes {machines} --operator {count}` plays only the moves: {made:?}");
        world::current().violate(AS_MODELLED, text);
    }
}

/// An operator, with the machines of production.
struct Operator {
    site: Arc<Site>,
    random: Random,
    model: Model,
    /// The machine with the application.
    main: Server,
    /// The two others, if there are three.
    others: Vec<Server>,
}

impl Operator {
    /// Starts production, with a new database.
    async fn begin(site: Arc<Site>, has_three: bool, random: Random) -> anyhow::Result<Self> {
        let backups = site.new_backups();
        let (main, others) = if has_three {
            let machines = [1, 2, 3].map(|number| Address::Tcp(format!("production-{number}:7400")));
            let server = |index| Server::among(&site, &backups, &machines, index);
            (server(0)?, vec![server(1)?, server(2)?])
        } else {
            (Server::single(&site, &backups)?, Vec::new())
        };
        let model = Model::new(site.retention.age - RESTORING);
        let mut operator = Self { site, random, model, main, others };
        operator.start_all().await?;
        operator.write(1).await?;
        operator.check().await?;
        Ok(operator)
    }

    /// The application may write, and gets a receipt. Then the newest state and an earlier moment are restored, from
    /// all destinations or from one.
    async fn check(&mut self) -> anyhow::Result<()> {
        self.expect_file(&Expected::exactly(self.model.file()))?;
        self.write_some().await?;
        self.get_receipt().await?;
        let mut backups = &self.main.backups[..];
        if self.random.chance(0.5) {
            backups = std::slice::from_ref(&backups[self.random.index(backups.len())]);
        }
        self.site.check(backups, None, &self.model.newest()).await?;
        // Mostly one that must still be there.
        let moments = self.model.moments();
        let back = if self.random.chance(0.7) { moments.len().min(6) } else { moments.len() };
        let moment = moments[moments.len() - 1 - self.random.index(back)];
        self.site.check(backups, Some(moment.time), &self.model.at(moment, world::current().time())).await
    }

    /// Returns the rows of the application's file.
    fn expect_file(&self, expected: &Expected) -> anyhow::Result<Rows> {
        let rows = self.main.file.rows()?;
        ensure!(expected.allows(Some(&rows)), "the application must find {expected}, but finds {rows:?}");
        Ok(rows)
    }

    /// The application has started without its file, so it may lack the rows that had no receipt.
    fn go_on_from_backup(&mut self) -> anyhow::Result<()> {
        let rows = self.expect_file(&self.model.newest())?;
        self.model.go_on_from(rows);
        Ok(())
    }

    /// The application commits so many rows. They may or may not be uploaded by the end.
    async fn write(&mut self, count: usize) -> anyhow::Result<()> {
        for _ in 0..count {
            self.main.file.write(self.model.write())?;
            time::sleep(self.random.duration(Duration::ZERO..self.site.windows.upload_interval * 3 / 2)).await;
        }
        Ok(())
    }

    /// The same, unless it is idle.
    async fn write_some(&mut self) -> anyhow::Result<()> {
        let count = self.random.index(3);
        self.write(count).await
    }

    /// Commits a row on a machine that has lost the database, and checks that this gets no receipt.
    async fn write_in_vain(&mut self, server: &Server) -> anyhow::Result<()> {
        server.file.write(self.model.stray_row())?;
        ensure!(!server.gets_receipt().await?, "{} gets a receipt, but another one has the database", server.machine);
        Ok(())
    }

    async fn get_receipt(&mut self) -> anyhow::Result<()> {
        self.main.get_receipt().await?;
        time::sleep(QUIET).await;
        self.model.receipt(world::current().time());
        time::sleep(QUIET).await;
        Ok(())
    }

    fn all(&mut self) -> impl Iterator<Item = &mut Server> {
        [&mut self.main].into_iter().chain(&mut self.others)
    }

    async fn start_all(&mut self) -> anyhow::Result<()> {
        self.others.iter_mut().for_each(|other| other.launch(None));
        self.main.start().await
    }

    /// Stops the application's machine, which must upload everything first.
    async fn stop_main(&mut self) -> anyhow::Result<()> {
        ensure!(self.main.stop().await?, "{} stops, and says that commits are not backed up", self.main.machine);
        self.model.promise();
        Ok(())
    }

    async fn stop_all(&mut self) -> anyhow::Result<()> {
        self.stop_main().await?;
        for other in &mut self.others {
            other.stop().await?;
        }
        Ok(())
    }

    /// A new single machine is the main one from now on, but is still off. Returns the old one.
    fn replace_main(&mut self) -> anyhow::Result<Server> {
        let new = Server::single(&self.site, &self.main.backups)?;
        Ok(std::mem::replace(&mut self.main, new))
    }
}
