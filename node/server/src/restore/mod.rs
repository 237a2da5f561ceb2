//! Restores a database from a cluster or a destination: lists, plans, applies, proves, and puts the file in place.

mod apply;
mod assemble;
mod chains;
mod checkpoint;
mod cluster_source;
mod database_file;
mod destination_source;
mod error;
mod estimate;
mod file_note;
mod follow;
mod history;
mod integrity;
mod inventory;
#[cfg(test)]
mod memory_source;
mod merge;
mod multi_source;
mod options;
mod outcome;
pub mod plan;
mod read_ahead;
mod resume;
mod run;
mod search;
mod source;
mod source_url;
mod target;
mod times;
mod verify;

pub use cluster_source::ClusterSource;
pub(crate) use cluster_source::{describe_object, parse_name};
pub use destination_source::DestinationSource;
pub use error::RestoreError;
pub use file_note::{read_note, write_note};
pub use follow::follow;
pub use history::{Gap, History, LeftBehind, LevelTotal, Run, TimedRun, history};
pub use inventory::{Commit, NewestState, Stored, find_databases, newest_states};
pub(crate) use merge::{Named, merge};
pub use multi_source::MultiSource;
pub use options::{DEFAULT_CHECKPOINT_INTERVAL, DEFAULT_PARALLELISM, RestoreOptions, When};
pub use outcome::{Estimate, Outcome, PlannedObject, Progress, Restored, Silent};
pub(crate) use plan::{Reach, reachable};
pub use run::restore;
pub use seawall_destination::IntegrityCheck;
pub use source::{
    ByteStream, GenerationSummary, Listing, PartRead, RestoreSource, SearchScope, SourceError, SourceObject,
};
pub use source_url::{InvalidLocation, InvalidSource, LocationUrl, SourceUrl};
pub use target::{TargetError, create_directories_above};
pub use times::of_state as time_of_state;
pub use verify::{ChainFault, FaultCause, Finding, Reached, Report, prove_chain, verify};

use seawall_host::time::UnixMillis;

/// Formats a time for people and programs: RFC 3339, UTC, with milliseconds.
pub fn show_time(time: UnixMillis) -> String {
    match jiff::Timestamp::from_millisecond(time.0) {
        Ok(timestamp) => format!("{timestamp:.3}"),
        Err(_) => format!("{} ms since 1970", time.0),
    }
}
