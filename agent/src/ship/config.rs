//! Which database a driver ships, and how.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use seawall_proto::database_name::DatabaseName;
use tokio::sync::Semaphore;

use super::keeper::Keeper;
use crate::AgentSizes;
use crate::ClaimOptions;

/// The configuration of a driver.
pub(crate) struct DriverConfig {
    pub(crate) path: PathBuf,
    /// The directory in which it was found, unless it is listed.
    pub(crate) root: Option<Arc<Path>>,
    pub(crate) name: DatabaseName,
    pub(crate) take_over: bool,
    pub(crate) claims: Arc<ClaimOptions>,
    pub(crate) agent_id: u64,
    pub(crate) label: String,
    pub(crate) sizes: AgentSizes,
    /// See [`AgentConfig::turn_on_wal`](crate::AgentConfig::turn_on_wal).
    pub(crate) turn_on_wal: bool,
    pub(crate) keeper: Arc<Keeper>,
    /// Defects of an application's SQLite that are already logged: most databases of a host have the same.
    pub(crate) known_defects: Arc<Mutex<BTreeSet<String>>>,
    /// Has one permit for the whole agent, which syncs only one WAL at a time.
    pub(crate) sync_turn: Arc<Semaphore>,
}
