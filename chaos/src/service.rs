//! A supervised program. Faults keep it down or paused. It is started again when they end, or when it ends by itself,
//! like a program under a service manager.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use nix::sys::signal::Signal;
use parking_lot::Mutex;

use crate::history::{Event, Recorder};
use crate::net::Host;
use crate::process::{Ending, Launch, Process};
use crate::tool::NOT_SAFE;

/// How long a program may take to stop before it is killed.
const GRACE: Duration = Duration::from_secs(20);

/// A program that was started more recently than this may not handle a request to stop yet.
const STARTS_WITHIN: Duration = Duration::from_secs(5);

/// The reason why a service is down or paused: the number of a fault.
pub type Hold = u32;

/// A supervised program.
pub struct Service {
    name: String,
    host: Host,
    recorder: Recorder,
    launch: Box<dyn Fn() -> io::Result<Launch> + Send + Sync>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    process: Option<Process>,
    /// Faults that keep it down.
    down: BTreeSet<Hold>,
    /// Faults that keep it paused.
    paused: BTreeSet<Hold>,
    /// Faults during which it may end by itself. It is then started again only after they are over.
    doomed: BTreeSet<Hold>,
    is_wanted: bool,
}

impl Service {
    /// A service on `host` that is started as `launch` says. Every unexpected end is recorded.
    pub fn new(
        name: impl Into<String>,
        host: Host,
        recorder: Recorder,
        launch: impl Fn() -> io::Result<Launch> + Send + Sync + 'static,
    ) -> Self {
        Self { name: name.into(), host, recorder, launch: Box::new(launch), state: Mutex::default() }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The host it runs on.
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Starts it, and keeps it running from now on.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        state.is_wanted = true;
        self.settle(&mut state)
    }

    /// Stops it for good, with SIGTERM.
    pub fn stop(&self) {
        self.stop_and_tell();
    }

    /// The same, and returns how it ended; `None` if it was not running.
    pub fn stop_and_tell(&self) -> Option<Ending> {
        let mut state = self.state.lock();
        state.is_wanted = false;
        self.tell_to_end(&mut state)
    }

    /// Sends SIGKILL without waiting for the process to end, which [`Service::kill`] does.
    pub fn shoot(&self, hold: Hold) {
        let mut state = self.state.lock();
        self.notice(&mut state);
        state.down.insert(hold);
        if let Some(process) = &state.process {
            process.shoot();
        }
    }

    /// Kills it, and keeps it down until this hold is released.
    pub fn kill(&self, hold: Hold) {
        let mut state = self.state.lock();
        self.notice(&mut state);
        state.down.insert(hold);
        if let Some(mut process) = state.process.take() {
            process.kill();
        }
    }

    /// Stops it with SIGTERM, and keeps it down until this hold is released.
    pub fn terminate(&self, hold: Hold) {
        let mut state = self.state.lock();
        self.tell_to_end(&mut state);
        state.down.insert(hold);
    }

    /// Waits until it has ended by itself. Returns whether it did within `limit`.
    pub fn has_ended_within(&self, limit: Duration) -> bool {
        let mut state = self.state.lock();
        state.process.as_mut().is_none_or(|process| process.wait(limit).is_some())
    }

    /// Pauses it until this hold is released.
    pub fn pause(&self, hold: Hold) {
        let mut state = self.state.lock();
        state.paused.insert(hold);
        if let Some(process) = &state.process {
            process.pause();
        }
    }

    /// Allows it to end by itself. It is then restarted only after this hold is released. If this hold kept it down, it
    /// is started once now.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn doom(&self, hold: Hold) -> io::Result<()> {
        let mut state = self.state.lock();
        state.down.remove(&hold);
        self.settle(&mut state)?;
        state.doomed.insert(hold);
        Ok(())
    }

    /// Releases this hold, whatever its effect was.
    ///
    /// # Errors
    /// If it cannot be started again.
    pub fn release(&self, hold: Hold) -> io::Result<()> {
        let mut state = self.state.lock();
        if !state.doomed.is_empty() && state.process.as_mut().is_some_and(|process| !process.is_running()) {
            state.process = None;
        }
        state.down.remove(&hold);
        state.doomed.remove(&hold);
        if state.paused.remove(&hold)
            && state.paused.is_empty()
            && let Some(process) = &state.process
        {
            process.resume();
        }
        self.settle(&mut state)
    }

    /// Whether no fault keeps it down or paused.
    pub fn is_free(&self) -> bool {
        let state = self.state.lock();
        state.down.is_empty() && state.paused.is_empty() && state.doomed.is_empty()
    }

    /// The process id, if it is running.
    pub fn pid(&self) -> Option<u32> {
        let mut state = self.state.lock();
        let process = state.process.as_mut()?;
        process.is_running().then(|| process.pid())
    }

    /// If it has ended by itself, records that and starts it again.
    ///
    /// # Errors
    /// If it cannot be started again.
    pub fn supervise(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        self.notice(&mut state);
        self.settle(&mut state)
    }

    /// Forgets a process that has ended by itself, and records its end unless it was expected.
    fn notice(&self, state: &mut State) {
        let Some(ending) = state.process.as_mut().and_then(Process::ending) else { return };
        state.process = None;
        if state.doomed.is_empty() && state.down.is_empty() && state.is_wanted {
            self.ended(ending, "");
        }
    }

    fn tell_to_end(&self, state: &mut State) -> Option<Ending> {
        self.notice(state);
        let is_new = state.process.as_ref().is_some_and(|process| process.age() < STARTS_WITHIN);
        let ending = state.process.take()?.terminate(GRACE);
        // An agent that could not ship everything in time logs this, and exits with 3; earlier versions with 1.
        let is_orderly = matches!(ending, Ending::Code(0 | 1 | NOT_SAFE));
        if !(is_orderly || is_new && ending == Ending::Signal(Signal::SIGTERM as i32)) {
            self.ended(ending, " when it was told to stop");
        }
        Some(ending)
    }

    fn ended(&self, ending: Ending, when: &str) {
        let ending = match ending {
            Ending::Code(code) => format!("exit code {code}{when}"),
            Ending::Signal(signal) => format!("signal {signal}{when}"),
        };
        self.recorder.record(Event::EndedByItself { process: self.name.clone(), ending });
    }

    fn settle(&self, state: &mut State) -> io::Result<()> {
        if state.process.is_none() && state.is_wanted && state.down.is_empty() && state.doomed.is_empty() {
            let process = self.host.spawn((self.launch)()?)?;
            if !state.paused.is_empty() {
                process.pause();
            }
            state.process = Some(process);
        }
        Ok(())
    }
}
