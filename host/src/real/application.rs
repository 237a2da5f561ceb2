//! A child process: the application that runs under `seawall run`.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::pin::pin;
use std::process::Command;

use futures::future::{Either, select};
use rustix::fs::Mode;
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, set_parent_process_death_signal, umask, wait, waitpid,
};
use rustix::thread::disable_transparent_huge_pages;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::task::{OwnedTask, spawn_owned};

/// The signals that are passed on to it. SIGHUP is not: it makes this process reload its own configuration, and would end
/// most programs. When a terminal closes, the application gets it as part of the shell's job.
const PASSED_ON: [Signal; 5] = [Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

/// An application that runs as a child of this process. It receives this process's signals, except SIGHUP, and a
/// SIGTERM if this process dies.
pub struct Application {
    pid: Pid,
    ended: oneshot::Receiver<io::Result<u8>>,
    _signals: Vec<OwnedTask>,
}

impl Application {
    /// Starts `launcher`, which must call [`become_program`].
    ///
    /// # Errors
    /// The process or its thread cannot be created.
    pub async fn start(launcher: Vec<OsString>) -> io::Result<Self> {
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
        let signals = PASSED_ON.into_iter().map(|signal| spawn_owned(pass_on(signal, pid))).collect();
        Ok(Self { pid, ended, _signals: signals })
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

async fn pass_on(sent: Signal, to: Pid) {
    let Ok(mut signals) = signal(SignalKind::from_raw(sent.as_raw())) else { return };
    while signals.recv().await.is_some() {
        // The terminal has sent these to both processes.
        if matches!(sent, Signal::INT | Signal::QUIT) && io::stdin().is_terminal() {
            continue;
        }
        let _ = kill_process(to, sent);
    }
}

/// Replaces this process, which [`Application::start`] started, with the program `command`, and sets its umask to
/// `mask`. Returns only if that fails.
pub fn become_program(mask: u32, command: &[OsString]) -> io::Error {
    umask(Mode::from_raw_mode(mask));
    let Some((program, arguments)) = command.split_first() else { return io::ErrorKind::InvalidInput.into() };
    if let Err(error) = set_parent_process_death_signal(Some(Signal::TERM)) {
        return error.into();
    }
    // Only Seawall runs without huge pages, not the application. This fails on machines that have none.
    let _ = disable_transparent_huge_pages(false);
    Command::new(program).args(arguments).exec()
}
