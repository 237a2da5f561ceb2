//! Restores a database from a cluster or a destination: lists, plans, applies, proves, and puts the file in place.

mod ancestry;
mod apply;
mod assemble;
mod chains;
mod checkpoint;
mod cluster_source;
mod database_file;
mod destination_source;
mod doubts;
mod error;
mod estimate;
mod file_note;
mod follow;
mod fork;
mod history;
mod integrity;
mod inventory;
#[cfg(test)]
mod memory_source;
mod multi_source;
mod options;
mod outcome;
pub mod plan;
mod read_ahead;
mod resume;
mod run;
mod search;
mod shell;
mod source;
mod source_url;
mod target;
mod times;
mod verify;

pub(crate) use ancestry::add_origins;
pub use ancestry::{Origins, RecordNumbers};
pub(crate) use chains::Chains;
pub use cluster_source::ClusterSource;
pub use destination_source::{DestinationSource, origin_of};
pub(crate) use destination_source::{label_of_handover, list_all, list_names, list_segments};
pub use error::RestoreError;
pub use file_note::{is_known, note};
pub use follow::follow;
pub(crate) use fork::{competing_lineages, last_object};
pub use history::{Gap, History, LevelTotal, LineageHistory, Run, TimedRun, history};
pub use inventory::{NewestState, Stored, find_databases, newest_states, order_lineages};
pub use multi_source::MultiSource;
pub use options::{DEFAULT_CHECKPOINT_INTERVAL, DEFAULT_PARALLELISM, RestoreOptions, When};
pub use outcome::{Estimate, Outcome, PlannedObject, Progress, Restored, Silent};
pub(crate) use plan::{Reach, borrowed, leads_nowhere, reachable};
pub use run::restore;
pub use seawall_destination::IntegrityCheck;
pub use shell::shell_word;
pub(crate) use source::lineages;
pub use source::{ByteStream, Listing, PartRead, RestoreSource, SearchScope, SourceError, SourceObject};
pub use source_url::{InvalidLocation, InvalidSource, LocationUrl, SourceUrl};
pub use target::TargetError;
pub use times::of_state as time_of_state;
pub(crate) use times::{NoSummary, summary};
pub use verify::{ChainFault, FaultCause, Finding, Reached, Report, prove_chain, verify};

use seawall_host::time::UnixMillis;
use seawall_proto::v1;

/// Formats a time for people and programs: RFC 3339, UTC, with milliseconds.
pub fn show_time(time: UnixMillis) -> String {
    match jiff::Timestamp::from_millisecond(time.0) {
        Ok(timestamp) => format!("{timestamp:.3}"),
        Err(_) => format!("{} ms since 1970", time.0),
    }
}

/// Says who began a lineage, and where it has moved since, for people. An imported one comes from no cluster.
pub fn show_beginner(origin: &v1::Origin) -> String {
    let v1::Origin { cluster, agent_label, handover_label, .. } = origin;
    let beginner = if cluster.is_empty() { agent_label.clone() } else { format!("{agent_label} in cluster {cluster}") };
    let has_moved = !handover_label.is_empty() && handover_label != agent_label;
    if has_moved { format!("{beginner} (since moved to {handover_label})") } else { beginner }
}
