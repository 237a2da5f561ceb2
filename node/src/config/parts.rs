//! The parts of a configuration file that commands need.
//!
//! A shell seldom has the service's environment variables, and the file may have been edited since the service started.
//! So each function reads only the keys that it is about.

use std::path::{Path, PathBuf};

use seawall_destination::{DestinationConfig, Windows};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::agent::DEFAULT_SOCKET;
use super::destination::{RawDestination, parse_destinations};
use super::document::{ConfigError, Document, Environment};
use super::node::read;
use super::run::{Keys, RunConfig, default_windows};
use super::written::Written;

/// The program that a configuration file is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Service {
    /// `seawall run`.
    Run {
        /// Its `socket`.
        socket: PathBuf,
        /// Whether the file lists `machines`.
        has_machines: bool,
    },
    /// `seawall agent`.
    Agent {
        /// Its `socket`.
        socket: PathBuf,
    },
    /// `seawall node`.
    Node,
}

#[derive(Deserialize)]
struct RawService {
    node: Option<IgnoredAny>,
    cluster: Option<IgnoredAny>,
    machines: Option<IgnoredAny>,
    socket: Option<Written<PathBuf>>,
}

#[derive(Deserialize)]
struct RawDestinations {
    #[serde(default)]
    destinations: Vec<RawDestination>,
}

/// Reads which program a file is for, and where that listens.
///
/// # Errors
/// [`ConfigError`] with file, line and advice.
pub async fn load_service(file: &Path, environment: Environment<'_>) -> Result<Service, ConfigError> {
    let (document, text) = (Document::new(file, environment), read(file).await?);
    // Litestream has a `socket` of its own, which Seawall ignores.
    if Keys::of(&text).are_of_litestream() {
        return Ok(Service::Run { socket: document.absolute(Path::new(DEFAULT_SOCKET)), has_machines: false });
    }
    let raw: RawService = document.parse(&text)?;
    let socket = document.path_or("socket", raw.socket.as_deref(), DEFAULT_SOCKET)?;
    Ok(match (raw.node, raw.cluster) {
        (Some(_), _) => Service::Node,
        (None, Some(_)) => Service::Agent { socket },
        (None, None) => Service::Run { socket, has_machines: raw.machines.is_some() },
    })
}

/// Reads the destinations of a file.
///
/// # Errors
/// [`ConfigError`] with file, line and advice.
pub async fn load_destinations(
    file: &Path,
    environment: Environment<'_>,
) -> Result<Vec<DestinationConfig>, ConfigError> {
    let (document, text) = (Document::new(file, environment), read(file).await?);
    let keys = Keys::of(&text);
    if keys.are_of_litestream() {
        return Ok(RunConfig::of_text(file, &text, environment)?.node.destinations);
    }
    let windows = if keys.are_for_run() { default_windows() } else { Windows::default() };
    parse_destinations(&document, &document.parse::<RawDestinations>(&text)?.destinations, &windows)
}
