//! An agent of a run.

use std::fs;
use std::io;
use std::mem;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::history::Recorder;
use crate::net::Host;
use crate::process::Launch;
use crate::service::Service;
use crate::tool::Tool;

use super::installed::Installed;

/// What all agents of a run share.
pub(super) struct Surroundings<'a> {
    /// The nodes' addresses.
    pub(super) cluster: &'a [String],
    /// The program.
    pub(super) tool: &'a Tool,
    /// Records how they end.
    pub(super) recorder: &'a Recorder,
}

/// An agent and the database that it ships.
pub struct Agent {
    /// Its program.
    pub service: Service,
    /// The name of the database in the cluster.
    pub database: String,
    /// The path of the database.
    pub path: PathBuf,
    /// The path of its socket.
    pub socket: PathBuf,
    /// The installed version of the program.
    pub installed: Installed,
    /// More options for its next start.
    once: Arc<Mutex<Vec<String>>>,
}

impl Agent {
    /// Prepares the agent `name` on `host`, with its files in `directory`, for the database at `path`. `security` is
    /// the section of its configuration with certificates and tokens. It is not started yet.
    pub(super) fn prepare(
        name: &str,
        host: Host,
        directory: &Path,
        (database, path): (&str, &Path),
        security: &str,
        surroundings: &Surroundings<'_>,
        takes_over: bool,
    ) -> io::Result<Self> {
        let Surroundings { cluster, tool, recorder } = *surroundings;
        fs::create_dir_all(directory)?;
        let configuration = directory.join(format!("{name}.yml"));
        let socket = directory.join(format!("{name}.sock"));
        let nodes: String = cluster.iter().map(|address| format!("  - \"{address}\"\n")).collect();
        let text = format!(
            "cluster:\n{nodes}{security}socket: \"{}\"\ndbs:\n  - {{ path: \"{}\", name: \"{database}\" }}\n",
            socket.display(),
            path.display()
        );
        fs::write(&configuration, text)?;
        let first = tool.previous().unwrap_or(tool.program());
        let installed = Installed::new(directory.join(format!("{name}.program")), first)?;
        let (log, program, label) = (directory.join(format!("{name}.log")), installed.clone(), name.to_owned());
        let environment = tool.environment().to_vec();
        let once = Arc::<Mutex<Vec<String>>>::default();
        let options = Arc::clone(&once);
        let service = Service::new(name, host, recorder.clone(), move || {
            let launch = Launch::new(&label, program.path(), &log)
                .arguments(["agent", "--log-format", "json", "--log-level", "info", "--config"])
                .arguments([&configuration])
                .arguments(takes_over.then_some("--take-over"))
                .arguments(mem::take(&mut *options.lock()));
            Ok(environment.iter().fold(launch, |launch, (key, value)| launch.environment(key, value)))
        });
        Ok(Self { service, database: database.to_owned(), path: path.to_owned(), socket, installed, once })
    }

    /// Adds these options to its next start.
    pub fn start_once_with(&self, options: Vec<String>) {
        *self.once.lock() = options;
    }

    /// Its log.
    pub fn log(&self) -> PathBuf {
        self.socket.with_extension("log")
    }
}
