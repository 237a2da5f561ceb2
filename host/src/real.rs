//! The real machine: tokio, the operating system's clocks, files and sockets.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the replacement that `clippy.toml` names")]

mod application;
mod blocking;
mod call_error;
mod disk;
#[cfg(any(feature = "mutants", debug_assertions))]
mod mutants;
mod neighbours;
mod network;
mod own_host;
mod ports;
mod server;
mod socket_path;
mod watch;

pub use application::{Application, Inheritance, become_program};
pub use neighbours::{check_socket, command_lines_here};
pub use own_host::is_own_host;
pub use ports::free_port;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::FutureExt;
use futures::future::BoxFuture;
use rand::Rng;
use tokio::sync::Notify;

use crate::disk::Disk;
use crate::net::Network;
use crate::time::{Instant, UnixMillis};
use crate::watch::{ChangeSignal, OnChange, Watch};
use crate::world::World;

/// The real machine. Tasks run on the tokio runtime that started them, so that shutting down a runtime ends exactly its
/// own tasks.
#[derive(Debug)]
pub struct RealWorld {
    origin: std::time::Instant,
    disk: disk::RealDisk,
    network: network::RealNetwork,
    #[cfg(any(feature = "mutants", debug_assertions))]
    mutants: mutants::Mutants,
}

impl RealWorld {
    /// The machine on which this process runs.
    #[expect(clippy::new_without_default, reason = "its origin is the moment of the call")]
    pub fn new() -> Self {
        Self {
            origin: std::time::Instant::now(),
            disk: disk::RealDisk,
            network: network::RealNetwork,
            #[cfg(any(feature = "mutants", debug_assertions))]
            mutants: mutants::Mutants::from_environment(),
        }
    }
}

/// Installs the real machine for this process.
pub fn install() {
    crate::install(Arc::new(RealWorld::new()));
}

impl World for RealWorld {
    fn spawn(&self, future: BoxFuture<'static, ()>) {
        tokio::spawn(future);
    }

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        blocking::spawn(job);
    }

    fn now(&self) -> Instant {
        Instant::from_nanos(u64::try_from(self.origin.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    fn wall_clock(&self) -> UnixMillis {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        UnixMillis(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let deadline = self.origin + Duration::from_nanos(deadline.as_nanos());
        tokio::time::sleep_until(deadline.into()).boxed()
    }

    fn blocking_sleep(&self, duration: Duration) {
        std::thread::sleep(duration);
    }

    fn fill_random(&self, buffer: &mut [u8]) {
        rand::rng().fill_bytes(buffer);
    }

    fn disk(&self) -> &dyn Disk {
        &self.disk
    }

    fn network(&self) -> &dyn Network {
        &self.network
    }

    fn watch(&self, paths: &[&Path], on_change: &OnChange) -> Watch {
        watch::watch(paths, on_change)
    }

    fn watch_names(&self, directory: &Path, on_change: &OnChange) -> Watch {
        watch::watch_names(directory, on_change)
    }

    fn termination(&self) -> BoxFuture<'static, ()> {
        use tokio::signal::unix::{SignalKind, signal};
        async {
            match (signal(SignalKind::terminate()), signal(SignalKind::interrupt())) {
                (Ok(mut terminate), Ok(mut interrupt)) => {
                    let terminated = std::pin::pin!(terminate.recv());
                    let interrupted = std::pin::pin!(interrupt.recv());
                    futures::future::select(terminated, interrupted).await;
                }
                _ => std::future::pending().await,
            }
        }
        .boxed()
    }

    fn hang_ups(&self) -> ChangeSignal {
        use tokio::signal::unix::{SignalKind, signal};
        let notify = Arc::new(Notify::new());
        let signalled = Arc::clone(&notify);
        // Before this returns, so that no later signal ends the program.
        let mut signals = match signal(SignalKind::hangup()) {
            Ok(signals) => signals,
            Err(error) => {
                tracing::warn!(%error, "cannot listen for SIGHUP");
                return ChangeSignal::new(notify, None);
            }
        };
        let hearing = crate::task::spawn_owned(async move {
            while signals.recv().await.is_some() {
                signalled.notify_one();
            }
        });
        ChangeSignal::new(notify, Some(Box::new(hearing)))
    }

    fn host_name(&self) -> String {
        rustix::system::uname().nodename().to_string_lossy().into_owned()
    }

    fn halt(&self, reason: &str) -> ! {
        tracing::error!(reason, "halting");
        eprintln!("seawall: halting: {reason}");
        std::process::exit(70)
    }

    #[cfg(any(feature = "mutants", debug_assertions))]
    fn has_mutant(&self, name: &'static str) -> bool {
        self.mutants.has(name)
    }

    #[cfg(any(feature = "mutants", debug_assertions))]
    fn mutants(&self) -> Vec<String> {
        self.mutants.names()
    }
}
