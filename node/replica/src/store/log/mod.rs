//! The log file. Acknowledgements depend on it alone.

mod batches;
mod cache;
mod disk_full_retry;
mod entry;
mod error;
mod file;
#[cfg(test)]
mod golden_tests;
mod index;
mod inspection;
mod marks;
mod memory;
mod options;
mod piece;
mod pins;
mod record;
mod recovery;
mod shared;
mod state;
mod writer;

pub use entry::{EntryHead, InvalidLogId, LogEntry, LogId};
pub use error::{DamagedPayload, OpenLogError, ReadLogError};
pub use file::LogFile;
pub use inspection::{InspectedEntry, LogInspection};
pub use options::LogOptions;
pub use pins::{LogFilePin, PinView};
pub use state::{Identity, LogState};
