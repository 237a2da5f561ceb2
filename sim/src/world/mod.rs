//! The simulated world behind `seawall_host`.

mod clock;
mod executor;
mod host;
mod machine;
mod network;
mod panics;
mod state;
mod timer;
mod trace;
mod watch;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

pub(crate) use clock::WALL_ORIGIN_MS;
pub use machine::Machine;
pub use network::{NetworkFaults, SimNetwork};
pub use state::Death;

use crate::disk::SimDisk;
use crate::random::{Random, Stream};
use crate::report::{TraceEvent, Violation};
use state::State;

/// The options of a world.
#[derive(Clone, Debug, Default)]
pub struct WorldOptions {
    /// Whether to keep every event, for a trace or a comparison.
    pub trace: bool,
    /// The deliberate defect to turn on.
    pub mutant: Option<String>,
}

/// A world: machines with clocks and disks, the network between them, and one thread that runs all tasks in an order
/// drawn from the seed.
pub struct SimWorld {
    state: Mutex<State>,
    network: Arc<SimNetwork>,
    #[cfg(any(feature = "mutants", debug_assertions))]
    mutant: Option<String>,
    deaths: tokio::sync::Notify,
    this: Weak<Self>,
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<SimWorld>>> = const { RefCell::new(None) };
}

/// The world that runs on this thread.
///
/// # Panics
/// If there is none.
pub fn current() -> Arc<SimWorld> {
    try_current().expect("no simulated world runs on this thread")
}

pub(crate) fn try_current() -> Option<Arc<SimWorld>> {
    CURRENT.try_with(|slot| slot.try_borrow().ok().and_then(|world| world.clone())).ok().flatten()
}

/// The last panic on this thread since the previous call, with its location, if a world was running.
pub(crate) fn last_panic() -> Option<String> {
    panics::take()
}

impl SimWorld {
    /// Creates a world for `seed`.
    pub fn new(seed: u64, options: WorldOptions) -> Arc<Self> {
        Arc::new_cyclic(|this: &Weak<Self>| Self {
            state: Mutex::new(State::new(seed, options.trace)),
            network: Arc::new(SimNetwork::new(this.clone())),
            #[cfg(any(feature = "mutants", debug_assertions))]
            mutant: options.mutant,
            deaths: tokio::sync::Notify::new(),
            this: this.clone(),
        })
    }

    /// Runs `main` as a task of the simulator until it ends, together with all tasks that it starts.
    ///
    /// # Errors
    /// The first [`Violation`] of a property, which stops the run.
    pub fn run<T: Send + 'static>(
        self: &Arc<Self>,
        main: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Violation> {
        panics::install_hook();
        CURRENT.with(|slot| *slot.borrow_mut() = Some(self.clone()));
        seawall_host::install_for_thread(Some(self.clone()));
        let result = Arc::new(Mutex::new(None));
        let place = Arc::clone(&result);
        self.spawn_on(Machine::SIMULATOR, async move {
            let output = main.await;
            *place.lock() = Some(output);
        });
        let done = || result.lock().is_some();
        let outcome = executor::run(self, done);
        executor::drop_everything(self);
        seawall_host::install_for_thread(None);
        CURRENT.with(|slot| *slot.borrow_mut() = None);
        outcome?;
        let output = result.lock().take();
        Ok(output.expect("the executor returns without a violation only after main has ended"))
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn arc(&self) -> Arc<Self> {
        self.this.upgrade().expect("a world stays alive while it is used")
    }

    /// Draws from a stream, and hashes that it did.
    pub fn draw<T>(&self, stream: Stream, draw: impl FnOnce(&mut Random) -> T) -> T {
        self.state().draw(stream, draw)
    }

    /// The machine of the running task.
    pub fn machine(&self) -> Machine {
        self.state().current
    }

    /// The true virtual time since the world began.
    pub fn time(&self) -> Duration {
        Duration::from_nanos(self.state().now)
    }

    /// Adds an event to the hash, and to the trace if there is one.
    pub fn event(&self, kind: &'static str, value: u64, text: impl FnOnce() -> String) {
        self.state().note(kind, value, text);
    }

    /// Whether an agent has synced the WAL at `path` since the last call.
    pub fn was_synced(&self, path: &Path) -> bool {
        self.state().synced_wals.remove(path)
    }

    /// Records that a rare path was taken.
    pub fn reached(&self, path: &'static str) {
        let machine = self.machine();
        *self.state().reached.entry((path, machine)).or_default() += 1;
    }

    /// How often each rare path was taken.
    pub fn paths_reached(&self) -> BTreeMap<&'static str, u64> {
        let mut paths = BTreeMap::new();
        self.state().reached.iter().for_each(|((path, _), count)| *paths.entry(*path).or_default() += count);
        paths
    }

    /// Whether a machine has taken a rare path.
    pub fn has_reached(&self, machine: Machine, path: &'static str) -> bool {
        self.state().reached.contains_key(&(path, machine))
    }

    /// Ends the run because `property` does not hold. Only the first violation counts.
    pub fn violate(&self, property: &'static str, text: String) {
        self.state().violate(property, text);
    }

    /// The current rolling hash.
    pub fn hash(&self) -> u64 {
        self.state().trace.hash()
    }

    /// How often tasks have been polled.
    pub fn polls(&self) -> u64 {
        self.state().polls
    }

    /// Removes and returns the events, if they were kept.
    pub fn take_events(&self) -> Vec<TraceEvent> {
        self.state().trace.take_events()
    }

    /// Adds a machine with an empty disk, and turns it on.
    pub fn add_machine(&self, name: &str) -> Machine {
        self.state().add_machine(name)
    }

    /// The disk of a machine.
    pub fn disk_of(&self, machine: Machine) -> SimDisk {
        self.state().machine(machine).disk.clone()
    }

    /// The name of a machine.
    pub fn name_of(&self, machine: Machine) -> String {
        self.state().machine(machine).name.clone()
    }

    /// Whether a machine runs.
    pub fn is_alive(&self, machine: Machine) -> bool {
        self.state().machine(machine).alive
    }

    /// Whether a machine is paused.
    pub fn is_paused(&self, machine: Machine) -> bool {
        self.state().machine(machine).paused
    }

    /// How often a machine has been started.
    pub fn life_of(&self, machine: Machine) -> u32 {
        self.state().machine(machine).life
    }

    /// The network between all machines.
    pub fn network(&self) -> &Arc<SimNetwork> {
        &self.network
    }

    /// Starts a task on a machine. If the machine is off, the task is dropped.
    pub fn spawn_on(&self, machine: Machine, future: impl Future<Output = ()> + Send + 'static) {
        executor::spawn(self, machine, Box::pin(future));
    }

    /// Runs `future` on a machine, and returns its output; `None` if the machine dies first.
    pub async fn run_on<T: Send + 'static>(
        &self,
        machine: Machine,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (answer, answered) = tokio::sync::oneshot::channel();
        self.spawn_on(machine, async move { drop(answer.send(future.await)) });
        answered.await.ok()
    }

    /// Calls `look` as if the program on `machine` did, to inspect it from outside. Returns `None` if the program ended
    /// itself meanwhile.
    pub fn within<T>(&self, machine: Machine, look: impl FnOnce() -> T) -> Option<T> {
        executor::within(self, machine, look)
    }

    /// Drops all tasks of a machine. With `silently`, as in a power failure, its peers only notice that it no longer
    /// answers. Otherwise, as with `kill -9`, their connections are reset.
    pub fn kill(&self, machine: Machine, silently: bool) {
        executor::kill(self, machine);
        self.network.machine_died(machine, silently);
    }

    /// Kills every machine but the simulator.
    pub fn kill_all(&self) {
        let count = self.state().machine_count();
        for machine in (1..count).map(Machine).filter(|machine| self.is_alive(*machine)) {
            self.kill(machine, false);
        }
    }

    /// Starts a killed machine again.
    pub fn start(&self, machine: Machine) {
        self.network.machine_started(machine);
        let mut state = self.state();
        let it = state.machine_mut(machine);
        it.alive = true;
        it.life += 1;
        let life = it.life;
        state.note("start", u64::from(life), || format!("{machine} starts its life {life}"));
    }

    /// Pauses all tasks of a machine until [`SimWorld::resume`].
    pub fn pause(&self, machine: Machine) {
        let mut state = self.state();
        state.machine_mut(machine).paused = true;
        state.note("pause", u64::from(machine.0), || format!("{machine} is paused"));
    }

    /// Ends a pause.
    pub fn resume(&self, machine: Machine) {
        let mut state = self.state();
        let it = state.machine_mut(machine);
        it.paused = false;
        let parked = std::mem::take(&mut it.parked);
        state.ready.extend(parked);
        state.note("resume", u64::from(machine.0), || format!("{machine} resumes"));
    }

    /// Makes a machine's clocks run `ppm` parts per million fast, or slow if negative.
    pub fn set_clock_rate(&self, machine: Machine, ppm: i64) {
        let mut state = self.state();
        let now = state.now;
        state.machine_mut(machine).clock.set_rate(now, ppm);
    }

    /// Moves a machine's wall clock.
    pub fn jump_clock(&self, machine: Machine, forward: bool, by: Duration) {
        self.state().machine_mut(machine).clock.jump(forward, by);
    }

    /// The minimum and maximum by which a machine's wall clock has ever been moved, in milliseconds, without drift.
    pub fn wall_clock_moved(&self, machine: Machine) -> RangeInclusive<i64> {
        self.state().clock(machine).moved()
    }

    /// Converts wall-clock time (milliseconds since 1970) to milliseconds of true time since the world began.
    pub fn since_beginning(&self, wall_ms: i64) -> i64 {
        clock::since_beginning(wall_ms)
    }

    /// Waits for the next program that ends itself (see `seawall_host::process::halt`).
    pub async fn next_death(&self) -> Death {
        loop {
            let woken = self.deaths.notified();
            if let Some(death) = self.state().deaths.pop_front() {
                return death;
            }
            woken.await;
        }
    }

    /// Notifies all programs that watch the file at `path`.
    pub fn touched(&self, path: &Path) {
        watch::touched(self, path);
    }
}

#[cfg(test)]
mod tests;
