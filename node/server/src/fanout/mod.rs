//! Uploads the committed log to the destinations.
//!
//! Every node pins the part of its log file that a destination still lacks. The leader runs an *uploader* for each
//! database at each destination that lacks something. Each is a task of its own, so a slow or broken destination delays
//! nothing else. An uploader collects a window of committed segments, uploads it as one object of level 0, and reports
//! the new watermark, which goes through Raft in batches. From time to time it merges the changes into an object of
//! level 1 or 2, built from the image, or uploads a snapshot. It also does so if the log no longer has the next
//! transactions. If another cluster has left the database's history there, only the difference is uploaded at first.

mod attempts;
mod chore;
mod copy_status;
mod destinations;
mod difference;
mod earlier;
mod handovers;
mod image_source;
mod inherited;
mod lag_history;
mod levels;
mod log;
mod merge;
mod metrics;
mod name_key;
mod newer_state;
mod options;
mod origin;
mod page_hashes;
mod place;
mod plan;
mod progress;
mod records;
mod recovery_mark;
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
mod uploaded;
mod uploader;
mod uploader_context;
mod visible;

pub(crate) use copy_status::shown_label;
pub use copy_status::{CopyStatus, NotedCopy};
pub use destinations::Destinations;
pub(crate) use destinations::agreed_progress;
pub use earlier::expired_lineages;
pub use image_source::{ImageSource, Merged, PageHashes};
pub use inherited::Inherited;
pub use log::{CommittedLog, LogChanges, Pin};
pub(crate) use name_key::agree_on_key;
pub use name_key::with_key;
pub use newer_state::{has_gone_on, newer_copy};
pub use options::FanoutOptions;
pub(crate) use origin::{origin_among, store_origin, with_true_parent};
pub(crate) use place::place_of;
pub(crate) use recovery_mark::check_recovery_mark;
pub use registry::FanoutHandle;
pub use retention::{expired, wanted};
pub use status::{UploadState, UploadStatus};
pub use successor::Successor;
pub use supervisor::Fanout;
