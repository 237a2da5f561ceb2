//! An application with its databases. It can be started, stopped and killed many times.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rusqlite::Connection;
use seawall_host::time::sleep;
use seawall_proto::database_name::DatabaseName;

use super::directory::TemporaryDirectory;
use super::files;
use super::history::Content;
use super::life::Life;
use super::machine::{MachineDeath, Remains};
use super::profile::{Action, Profile};
use super::replacement::{self, Replacement};
use super::source::Source;
use super::sqlite::{self, SourceError};
use super::{transactions, workload};
use crate::random::{Random, Stream};
use crate::world::{self, Machine};

/// The options of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplicationOptions {
    /// The names of its databases.
    pub databases: Vec<DatabaseName>,
    /// Whether it also runs checkpoints and VACUUM, and changes its schema.
    pub disruptive: bool,
    /// Whether its databases are small and mostly idle: it opens a few of them in turns.
    pub in_turns: bool,
    /// How many bytes an agent may let a WAL grow while it cannot ship.
    pub wal_limit: u64,
}

/// An application on a machine. It outlives its runs and its machine's lives; only its tasks end.
pub struct Application {
    machine: Machine,
    sources: Vec<Arc<Source>>,
    random: Mutex<Random>,
    life: Mutex<Option<Arc<Life>>>,
}

/// What remains of an application's databases when its machine dies.
pub struct ApplicationRemains {
    death: MachineDeath,
    databases: Vec<Remains>,
}

impl Application {
    /// Creates an application and its databases, but does not start it. `directory` must outlive it.
    ///
    /// # Errors
    /// [`SourceError`].
    pub fn new(
        machine: Machine,
        directory: &TemporaryDirectory,
        options: &ApplicationOptions,
    ) -> Result<Self, SourceError> {
        let seed = world::current().draw(Stream::Application, Random::u64);
        let mut random = Stream::Application.of(seed);
        let directory = directory.of(machine)?;
        let mut sources = Vec::new();
        for (number, name) in options.databases.iter().enumerate() {
            let path = directory.join(format!("{number}.db"));
            let profile = if options.in_turns {
                Profile::draw_idle(&mut random)
            } else {
                Profile::draw(&mut random, options.disruptive)
            };
            let source = Source::new(name.clone(), path, machine, profile, options.wal_limit);
            let connection = source.open()?;
            transactions::prepare(&connection, source.profile())?;
            source.committed(&connection)?;
            sources.push(Arc::new(source));
        }
        Ok(Self { machine, sources, random: Mutex::new(random), life: Mutex::new(None) })
    }

    /// Creates another application at `machine`, with copies of the current databases.
    ///
    /// # Errors
    /// [`SourceError`].
    pub fn copy(&self, machine: Machine, directory: &TemporaryDirectory) -> Result<Self, SourceError> {
        let mut random = self.random.lock();
        let directory = directory.of(machine)?;
        let mut sources = Vec::new();
        for (number, source) in self.sources.iter().enumerate() {
            let path = directory.join(format!("{number}.db"));
            Remains::take(source.path(), MachineDeath::Reset, true, &mut random)?.put_at(&path)?;
            let copy = source.copy(machine, path);
            copy.found(&sqlite::open(copy.path())?)?;
            sources.push(Arc::new(copy));
        }
        let random = Stream::Application.of(random.u64());
        Ok(Self { machine, sources, random: Mutex::new(random), life: Mutex::new(None) })
    }

    /// Another application at `machine`, to which these databases have yet to be restored: its files are empty.
    ///
    /// # Errors
    /// [`SourceError`].
    pub fn replacement(&self, machine: Machine, directory: &TemporaryDirectory) -> Result<Self, SourceError> {
        let directory = directory.of(machine)?;
        let mut sources = Vec::new();
        for (number, source) in self.sources.iter().enumerate() {
            let path = directory.join(format!("{number}.db"));
            files::replace(&path, &[])?;
            sources.push(Arc::new(source.copy(machine, path)));
        }
        let random = Stream::Application.of(self.random.lock().u64());
        Ok(Self { machine, sources, random: Mutex::new(random), life: Mutex::new(None) })
    }

    /// The machine it runs on.
    pub fn machine(&self) -> Machine {
        self.machine
    }

    /// All databases, in the order of the options.
    pub fn sources(&self) -> &[Arc<Source>] {
        &self.sources
    }

    /// Finds a database by name.
    pub fn source(&self, name: &DatabaseName) -> Option<&Arc<Source>> {
        self.sources.iter().find(|source| source.name() == name)
    }

    /// The number of commits to all databases in all runs.
    pub fn commits(&self) -> u64 {
        self.sources.iter().map(|source| source.commits()).sum()
    }

    /// Starts the application if it is not running. Its machine must be on.
    pub fn start(&self) {
        if self.is_running() {
            return;
        }
        let life = Arc::new(Life::default());
        let seed = || self.random.lock().u64();
        for source in &self.sources {
            let (writers, readers) = (source.profile().writers, source.profile().readers);
            for _ in 0..writers {
                let random = Stream::Application.of(seed());
                life.spawn(self.machine, workload::write(Arc::clone(source), Arc::clone(&life), random));
            }
            for _ in 0..readers {
                let random = Stream::Application.of(seed());
                life.spawn(self.machine, workload::read(Arc::clone(source), Arc::clone(&life), random));
            }
        }
        let idle: Vec<_> = self.sources.iter().filter(|source| source.profile().is_idle()).cloned().collect();
        if !idle.is_empty() {
            let random = Stream::Application.of(seed());
            life.spawn(self.machine, workload::write_in_turns(idle, Arc::clone(&life), random));
        }
        *self.life.lock() = Some(life);
    }

    /// Whether the application is running.
    pub fn is_running(&self) -> bool {
        self.life.lock().as_ref().is_some_and(|life| life.is_active())
    }

    /// Starts no new transactions until [`Application::resume`]. Current ones continue.
    pub fn pause(&self) {
        self.current_life().inspect(|life| life.pause(true));
    }

    /// Ends a pause.
    pub fn resume(&self) {
        self.current_life().inspect(|life| life.pause(false));
    }

    /// Stops the application cleanly: transactions finish, and the last connection checkpoints and deletes the WAL,
    /// even if an agent is watching. If the application is not running, this does nothing, because then no connection
    /// closes.
    pub async fn stop(&self) {
        let Some(life) = self.current_life().filter(|life| life.is_active()) else { return };
        life.end(true);
        life.gone().await;
        for source in &self.sources {
            if let Err(error) = replacement::check_left_alone(source) {
                workload::failed(source, &error);
            }
        }
    }

    /// Kills the application's process, but nothing else on its machine.
    pub async fn kill(&self) {
        if let Some(life) = self.current_life() {
            life.kill();
            life.gone().await;
        }
    }

    /// Commits one small change, whether or not the application is running. Returns the number of the new state. The
    /// machine must be on.
    ///
    /// # Errors
    /// [`SourceError`].
    pub async fn write_once(&self, source: &Source) -> Result<usize, SourceError> {
        self.commit_once(source, Action::Update).await
    }

    /// Like [`Application::write_once`], but changes every row.
    ///
    /// # Errors
    /// [`SourceError`].
    pub async fn rewrite_once(&self, source: &Source) -> Result<usize, SourceError> {
        self.commit_once(source, Action::Rewrite).await
    }

    /// Like [`Application::write_once`], but writes this many bytes.
    ///
    /// # Errors
    /// [`SourceError`].
    pub async fn load_once(&self, source: &Source, bytes: u32) -> Result<usize, SourceError> {
        self.commit_once(source, Action::Load(bytes)).await
    }

    /// Takes a database out of WAL mode, and commits a small change. Nothing else may have it open in WAL mode.
    ///
    /// # Errors
    /// [`SourceError`].
    pub fn write_without_wal(&self, source: &Source) -> Result<usize, SourceError> {
        let connection = source.open()?;
        connection.execute_batch("PRAGMA journal_mode=DELETE")?;
        self.change(source, &connection, Action::Update)
    }

    async fn commit_once(&self, source: &Source, action: Action) -> Result<usize, SourceError> {
        loop {
            let connection = source.open()?;
            let prepared = transactions::prepare(&connection, source.profile());
            match prepared.and_then(|()| self.change(source, &connection, action)) {
                Err(SourceError::Busy) => {
                    drop(connection);
                    sleep(Duration::from_millis(1)).await;
                }
                outcome => return outcome,
            }
        }
    }

    fn change(&self, source: &Source, connection: &Connection, action: Action) -> Result<usize, SourceError> {
        transactions::run(action, connection, source.profile(), &mut self.random.lock())?;
        source.committed(connection)
    }

    /// Copies what remains when the machine dies. Call it just before the machine's tasks are dropped, and
    /// [`Application::put_back`] afterwards.
    ///
    /// # Errors
    /// [`SourceError`].
    pub fn remains(&self, death: MachineDeath) -> Result<ApplicationRemains, SourceError> {
        let mut random = self.random.lock();
        let databases = self
            .sources
            .iter()
            .map(|source| Remains::take(source.path(), death, source.profile().syncs_commits, &mut random));
        Ok(ApplicationRemains { death, databases: databases.collect::<Result<_, _>>()? })
    }

    /// Installs the remains for the next life, and adds the state that it will find in each database to the history.
    ///
    /// # Errors
    /// [`SourceError`]; `Impossible` if SQLite reads a state that the death does not explain.
    pub fn put_back(&self, remains: &ApplicationRemains) -> Result<(), SourceError> {
        for (source, left) in self.sources.iter().zip(&remains.databases) {
            left.put_back()?;
            let connection = sqlite::open(source.path())?;
            let content = Content::read(&connection)?;
            let may_lose = match remains.death {
                MachineDeath::Reset => false,
                MachineDeath::PowerLoss => !source.profile().syncs_commits,
                MachineDeath::Rollback => true,
            };
            let explained = source.with_history(|history| match history.newest() {
                Some((_, newest)) if newest.content == content => true,
                _ => may_lose && history.states().iter().any(|state| state.content == content),
            });
            if !explained {
                let name = source.name();
                let (death, checksum) = (remains.death, content.checksum);
                return Err(SourceError::Impossible(format!(
                    "`{name}` is {checksum} after a {death:?} of its machine"
                )));
            }
            source.found(&connection)?;
        }
        Ok(())
    }

    /// Kills the machine with everything on it, and leaves its databases as `death` implies. The caller must turn the
    /// machine on again and start its programs.
    ///
    /// # Errors
    /// [`SourceError`].
    pub fn machine_dies(&self, death: MachineDeath) -> Result<(), SourceError> {
        let remains = self.remains(death)?;
        world::current().kill(self.machine, true);
        self.put_back(&remains)
    }

    /// Copies a database in its current state, and changes the copy, so that it is in no state that the source ever
    /// had. Returns the path of the copy.
    ///
    /// # Errors
    /// [`SourceError`].
    pub fn copy_elsewhere(&self, source: &Source) -> Result<PathBuf, SourceError> {
        let copied = Remains::take(source.path(), MachineDeath::Reset, true, &mut self.random.lock())?;
        let copy = files::sidecar(source.path(), ".elsewhere");
        copied.put_at(&copy)?;
        let connection = sqlite::open(&copy)?;
        // Without its WAL, a copy shows less of where it comes from.
        sqlite::checkpoint_on_close(&connection, self.random.lock().chance(0.7))?;
        connection.execute_batch("CREATE TABLE IF NOT EXISTS elsewhere(a)")?;
        Ok(copy)
    }

    /// Replaces a database's file, as an operator might. Returns false if there was no replacement. The application
    /// must not be running.
    ///
    /// # Errors
    /// [`SourceError`].
    pub fn replace(&self, source: &Source, replacement: Replacement) -> Result<bool, SourceError> {
        self.refuse_while_running()?;
        replacement.carry_out(source)
    }

    /// Rebuilds a database with another page size, as an operator might. Returns false if another program has it open.
    /// The application must not be running.
    ///
    /// # Errors
    /// [`SourceError`].
    pub fn change_page_size(&self, source: &Source) -> Result<bool, SourceError> {
        self.refuse_while_running()?;
        let connection = sqlite::open(source.path())?;
        let before = sqlite::page_size(&connection)?.bytes();
        let others: Vec<u32> = [512, 1024, 2048, 4096].into_iter().filter(|size| *size != before).collect();
        let size = others[self.random.lock().index(others.len())];
        match transactions::change_page_size(&connection, size) {
            Ok(()) => source.committed(&connection).map(|_| true),
            Err(SourceError::Busy) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn refuse_while_running(&self) -> Result<(), SourceError> {
        if self.is_running() {
            return Err(SourceError::Impossible("an operator changes the database of a running application".into()));
        }
        Ok(())
    }

    fn current_life(&self) -> Option<Arc<Life>> {
        self.life.lock().clone()
    }
}

#[cfg(test)]
#[path = "program_tests.rs"]
mod tests;
