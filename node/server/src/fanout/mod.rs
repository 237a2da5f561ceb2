//! Uploads the committed log to the destinations.
//!
//! Every node pins the part of its log file that a destination still lacks. The leader runs an *uploader* for each
//! database at each destination that lacks something. Each is a task of its own, so a slow or broken destination delays
//! nothing else. An uploader collects a window of committed segments, uploads it as one object of level 0, and reports
//! the new watermark, which goes through Raft in batches. From time to time it merges the changes into an object of
//! level 1 or 2, built from the image, or uploads a snapshot. It also does so if the log no longer has the next
//! transactions. If another cluster has left the database's history there, uploads go on from that.

mod attempts;
mod chore;
mod destinations;
mod difference;
mod image_source;
mod import;
mod inheritance;
mod inherited;
mod lag_history;
mod levels;
mod log;
mod merge;
mod metrics;
mod name_key;
mod options;
pub(crate) mod ownership;
mod page_hashes;
mod plan;
mod progress;
mod refusal;
mod registry;
mod removal;
mod retention;
mod status;
mod successor;
mod supervisor;
mod sweep;
mod taking;
mod tenure;
mod upload;
mod upload_limits;
mod uploader;
mod uploader_context;

pub use destinations::Destinations;
pub(crate) use destinations::agreed_progress;
pub use image_source::{ImageSource, Merged, PageHashes};
pub use import::start_import;
pub use inherited::Inherited;
pub use log::{CommittedLog, LogChanges, Pin};
pub(crate) use name_key::agree_on_key;
pub use name_key::with_key;
pub use options::FanoutOptions;
pub use registry::FanoutHandle;
pub use retention::deletable;
pub use status::{UploadState, UploadStatus};
pub use successor::Successor;
pub use supervisor::Fanout;
pub use taking::recipients_of;
