//! An operator who restores databases with the product's own code, on a separate machine.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use seawall_history::{GenerationId, Note};
use seawall_host::{disk, time};
use seawall_proto::position::{PageSize, Position};
use seawall_server::restore::{
    DEFAULT_CHECKPOINT_INTERVAL, Outcome, Report, RestoreOptions, RestoreSource, Silent, When, restore, verify,
};
use tokio::sync::{Mutex, oneshot};

use crate::disk::Crash;
use crate::random::Stream;
use crate::world::{self, Machine};

/// The time limit of a restore.
const TIMEOUT: Duration = Duration::from_secs(900);

/// A restored database.
#[derive(Clone, Debug)]
pub struct RestoredDatabase {
    /// The position that the restore reported.
    pub position: Position,
    /// The note that it gave the file.
    pub note: Note,
    /// The whole file.
    pub image: Bytes,
    /// The page size in its header.
    pub page_size: PageSize,
}

/// Why a restore failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RestoreFailure {
    /// It reported this error.
    #[error("{0}")]
    Refused(String),
    /// It did not finish.
    #[error("no answer after {TIMEOUT:?}")]
    Hangs,
    /// It reported success, but did not leave a database.
    #[error("success was reported, but {0}")]
    Broken(String),
}

/// The share of restores that are interrupted and started again.
const INTERRUPTED: f64 = 0.3;

/// The operator's machines.
pub struct Operator {
    machine: Machine,
    /// The machine whose restores are interrupted, one at a time.
    shaky: Machine,
    trouble: Mutex<()>,
    count: AtomicU64,
}

impl Operator {
    /// An operator at `machine`. Restores on `shaky` are interrupted. Nothing else uses these machines.
    pub fn new(machine: Machine, shaky: Machine) -> Self {
        Self { machine, shaky, trouble: Mutex::new(()), count: AtomicU64::new(0) }
    }

    /// The machine.
    pub fn machine(&self) -> Machine {
        self.machine
    }

    /// All machines that run restores.
    pub fn machines(&self) -> [Machine; 2] {
        [self.machine, self.shaky]
    }

    /// The number of restores so far.
    pub fn restores(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Plans a restore of the newest state without carrying it out.
    ///
    /// # Errors
    /// [`RestoreFailure`].
    pub async fn plan_restore(
        &self,
        source: impl FnOnce() -> Arc<dyn RestoreSource> + Send + 'static,
    ) -> Result<(), RestoreFailure> {
        let (answer, answered) = oneshot::channel();
        world::current().spawn_on(self.machine, async move {
            let options = RestoreOptions { dry_run: true, ..RestoreOptions::new("/restored/nothing.db") };
            let _ = answer.send(run(source(), options).await);
        });
        answered.await.unwrap_or(Err(RestoreFailure::Hangs)).map(|_outcome| ())
    }

    /// Verifies everything in `source`, to the last page.
    ///
    /// # Errors
    /// [`RestoreFailure`] if the objects cannot be listed.
    pub async fn verify(
        &self,
        source: impl FnOnce() -> Arc<dyn RestoreSource> + Send + 'static,
    ) -> Result<Report, RestoreFailure> {
        let (answer, answered) = oneshot::channel();
        world::current().spawn_on(self.machine, async move {
            let source = source();
            let verified = time::timeout(TIMEOUT, verify(source.as_ref(), true, 4, &Silent)).await;
            let verified = verified.map_err(|_elapsed| RestoreFailure::Hangs);
            let verified = verified.and_then(|it| it.map_err(|error| RestoreFailure::Refused(error.to_string())));
            let _ = answer.send(verified);
        });
        answered.await.unwrap_or(Err(RestoreFailure::Hangs))
    }

    /// Restores `when` (of the history until the end of `generation`, if given) from the source that `source` creates. Some restores are interrupted
    /// and started again.
    ///
    /// # Errors
    /// [`RestoreFailure`].
    pub async fn restore(
        &self,
        source: impl Fn() -> Arc<dyn RestoreSource> + Send + Sync + 'static,
        when: When,
        generation: Option<GenerationId>,
    ) -> Result<RestoredDatabase, RestoreFailure> {
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        let output = PathBuf::from(format!("/restored/{number}.db"));
        let source: Source = Arc::new(source);
        let world = world::current();
        let interrupted = world.draw(Stream::Oracles, |random| random.chance(INTERRUPTED));
        let _alone = if interrupted { Some(self.trouble.lock().await) } else { None };
        let machine = if interrupted { self.shaky } else { self.machine };
        let options = RestoreOptions {
            when,
            generation,
            checkpoint_interval: if interrupted { Duration::ZERO } else { DEFAULT_CHECKPOINT_INTERVAL },
            ..RestoreOptions::new(&output)
        };
        if interrupted {
            interrupt(machine, &source, &options).await;
        }
        let answered = begin(machine, &source, options).await;
        let (position, note) = match answered.unwrap_or(Err(RestoreFailure::Hangs))? {
            Outcome::Restored(restored) => (restored.position, restored.note),
            other => return Err(RestoreFailure::Broken(format!("the outcome was {other:?}"))),
        };
        let disk = world::current().disk_of(machine);
        let image = disk.peek(&output).ok_or_else(|| RestoreFailure::Broken("there is no file".to_owned()))?;
        let page_size = page_size(&image)?;
        let (removed, gone) = oneshot::channel();
        world::current().spawn_on(machine, async move {
            let _ = removed.send(disk::remove_file(&output).await);
        });
        let _ = gone.await;
        Ok(RestoredDatabase { position, note, image, page_size })
    }
}

type Source = Arc<dyn Fn() -> Arc<dyn RestoreSource> + Send + Sync>;

type Answer = oneshot::Receiver<Result<Outcome, RestoreFailure>>;

/// Starts a restore on `machine`.
fn begin(machine: Machine, source: &Source, options: RestoreOptions) -> Answer {
    let (answer, answered) = oneshot::channel();
    let source = Arc::clone(source);
    world::current().spawn_on(machine, async move {
        let _ = answer.send(run(source(), options).await);
    });
    answered
}

/// Starts a restore of the same or the newest state on `machine`, and kills the machine before it finishes.
async fn interrupt(machine: Machine, source: &Source, options: &RestoreOptions) {
    let world = world::current();
    let (newest, patience, power) = world.draw(Stream::Oracles, |random| {
        let patience = random.duration(Duration::from_millis(1)..Duration::from_millis(400));
        (random.chance(0.3), patience, random.chance(0.5))
    });
    let when = if newest { When::Newest } else { options.when };
    let answered = begin(machine, source, RestoreOptions { when, ..options.clone() });
    let _ = time::timeout(patience, answered).await;
    world.kill(machine, power);
    world.disk_of(machine).crash(if power { Crash::Power } else { Crash::Process });
    world.start(machine);
    // The restore may have finished already.
    let (removed, gone) = oneshot::channel();
    let output = options.output.clone();
    world.spawn_on(machine, async move {
        let _ = removed.send(disk::remove_file(&output).await);
    });
    let _ = gone.await;
}

pub(super) async fn run(source: Arc<dyn RestoreSource>, options: RestoreOptions) -> Result<Outcome, RestoreFailure> {
    let refused = |error: &dyn std::fmt::Display| RestoreFailure::Refused(error.to_string());
    if let Some(parent) = options.output.parent() {
        disk::create_directories(parent).await.map_err(|error| refused(&error))?;
    }
    let outcome = time::timeout(TIMEOUT, restore(source.as_ref(), &options, &Silent)).await;
    outcome.map_err(|_elapsed| RestoreFailure::Hangs)?.map_err(|error| refused(&error))
}

/// The page size at offset 16 of a database's header, where 1 stands for 65536. For an empty file, any size will do.
pub(super) fn page_size(image: &[u8]) -> Result<PageSize, RestoreFailure> {
    let bytes: [u8; 2] = match image.get(16..18) {
        Some(bytes) => [bytes[0], bytes[1]],
        None if image.is_empty() => [0x10, 0],
        None => return Err(RestoreFailure::Broken("the file is shorter than the header".to_owned())),
    };
    let size = match u16::from_be_bytes(bytes) {
        1 => 65_536,
        size => u32::from(size),
    };
    PageSize::new(size).map_err(|error| RestoreFailure::Broken(error.to_string()))
}
