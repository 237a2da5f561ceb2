//! A child process: the application that runs under `seawall run`.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::pin::pin;
use std::process::Command;

use futures::future::{Either, select};
use rustix::fs::Mode;
use rustix::process::{
    Pid, Resource, Rlimit, Signal, WaitOptions, getpgid, getpgrp, getpid, getppid, getrlimit, kill_process,
    set_parent_process_death_signal, setrlimit, umask, wait, waitpid,
};
use rustix::thread::disable_transparent_huge_pages;
use signal_hook::iterator::exfiltrator::WithOrigin;
use signal_hook::iterator::{Handle, SignalsInfo};
use signal_hook::low_level::siginfo::Cause;
use tokio::sync::oneshot;

/// The signals that are passed on to it. SIGHUP is not: it makes this process reload its own configuration, and would end
/// most programs. When a terminal closes, the application gets it as part of the shell's job.
const PASSED_ON: [Signal; 5] = [Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

/// An application that runs as a child of this process. It receives this process's signals, except SIGHUP, and a
/// SIGTERM if this process dies.
pub struct Application {
    pid: Pid,
    ended: oneshot::Receiver<io::Result<u8>>,
    signals: Handle,
}

/// What this process was given and changes for itself. The application gets it unchanged.
#[derive(Clone, Copy, Debug)]
pub struct Inheritance {
    /// The id of this process.
    pub parent: i32,
    /// The umask.
    pub umask: u32,
    /// The soft limit of open files; `None` if there is none.
    pub open_files: Option<u64>,
}

impl Inheritance {
    /// That of this process, which has not raised its limits yet, and was given this `umask`.
    pub fn new(umask: u32) -> Self {
        Self { parent: getpid().as_raw_pid(), umask, open_files: getrlimit(Resource::Nofile).current }
    }
}

impl Application {
    /// Starts `launcher`, which must call [`become_program`].
    ///
    /// # Errors
    /// The process or its thread cannot be created.
    pub async fn start(launcher: Vec<OsString>) -> io::Result<Self> {
        // From before the start, so that no signal is lost.
        let mut sent = SignalsInfo::<WithOrigin>::new(PASSED_ON.map(Signal::as_raw))?;
        let (tell_pid, pid) = oneshot::channel();
        let (tell_end, ended) = oneshot::channel();
        // It needs its own thread: the kernel sends the SIGTERM when the thread that started the child ends.
        std::thread::Builder::new().name("application".to_owned()).spawn(move || {
            let child = Command::new("/proc/self/exe").args(launcher).spawn();
            let child = child.map(|child| Pid::from_child(&child));
            let waited = child.as_ref().ok().copied();
            let _ = tell_pid.send(child);
            if let Some(pid) = waited {
                let _ = tell_end.send(wait_for(pid));
            }
        })?;
        let pid = pid.await.map_err(io::Error::other)??;
        let signals = sent.handle();
        std::thread::Builder::new().name("signals".to_owned()).spawn(move || pass_on(&mut sent, pid))?;
        Ok(Self { pid, ended, signals })
    }

    /// Waits until the application ends. Returns its exit code, or 128 plus the number of the signal that killed it, as
    /// shells do. If `stop` completes before, the application gets a SIGTERM.
    ///
    /// # Errors
    /// Waiting for it failed.
    pub async fn ended(mut self, stop: impl Future<Output = ()>) -> io::Result<u8> {
        let ended = match select(&mut self.ended, pin!(stop)).await {
            Either::Left((ended, _)) => ended,
            Either::Right(((), ended)) => {
                let _ = kill_process(self.pid, Signal::TERM);
                ended.await
            }
        };
        ended.map_err(io::Error::other)?
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        self.signals.close();
    }
}

/// Waits for the child `pid`. As the first process of a container, this one must also reap orphans.
fn wait_for(pid: Pid) -> io::Result<u8> {
    let everybodys = getpid().is_init();
    loop {
        // `waitpid(None, …)` would leave out children with their own process group.
        let options = WaitOptions::empty();
        let ended = if everybodys { wait(options)? } else { waitpid(Some(pid), options)? };
        let Some((ended, status)) = ended else { continue };
        let code = status.exit_status().or_else(|| status.terminating_signal().map(|signal| 128 + signal));
        if let Some(code) = code.filter(|_| ended == pid) {
            return Ok(u8::try_from(code).unwrap_or(u8::MAX));
        }
    }
}

fn pass_on(sent: &mut SignalsInfo<WithOrigin>, to: Pid) {
    for origin in sent.forever() {
        // A terminal sends Ctrl-C to its whole process group, and many programs take a second one as the order to abort.
        let has_it = origin.cause == Cause::Kernel && getpgid(Some(to)) == Ok(getpgrp());
        if let Some(signal) = Signal::from_named_raw(origin.signal).filter(|_| !has_it) {
            let _ = kill_process(to, signal);
        }
    }
}

/// Replaces this process, which [`Application::start`] started, with the program `command`. Returns only if that fails.
pub fn become_program(inheritance: Inheritance, command: &[OsString]) -> io::Error {
    let Some((program, arguments)) = command.split_first() else { return io::ErrorKind::InvalidInput.into() };
    umask(Mode::from_raw_mode(inheritance.umask));
    // Programs that use `select` fail with descriptors above 1023, and others close all that they could have.
    let open_files = Rlimit { current: inheritance.open_files, ..getrlimit(Resource::Nofile) };
    let asked =
        setrlimit(Resource::Nofile, open_files).and_then(|()| set_parent_process_death_signal(Some(Signal::TERM)));
    if let Err(error) = asked {
        return error.into();
    }
    // Nobody sends that signal for an earlier death.
    if Pid::as_raw(getppid()) != inheritance.parent {
        return io::Error::other("Seawall has ended");
    }
    // Only Seawall runs without huge pages, not the application. This fails on machines that have none.
    let _ = disable_transparent_huge_pages(false);
    Command::new(program).args(arguments).exec()
}
