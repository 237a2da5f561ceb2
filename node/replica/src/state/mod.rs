//! The replicated state, as pure values: what the log's commands mean. The same commands in the same order give the
//! same state on every node; nothing here reads a clock, a disk or a random number.

mod applied;
mod change_list;
mod cluster;
mod database;
mod manifest;
mod open_segment;
mod removal;
mod retention;
mod segment_record;
mod view;

pub use applied::Applied;
pub use change_list::ChangeList;
pub use cluster::{ClusterState, Effect};
pub use database::{DatabaseState, MAX_LABEL_BYTES, shorten};
pub use manifest::{ManifestError, decode_record, encode_record};
pub use open_segment::OpenSegment;
pub use removal::RemovedDatabase;
pub use retention::{is_below, raised, starts};
pub use segment_record::SegmentRecord;
pub use view::{ClusterView, DatabaseHead, DatabaseView, Leadership, MemberView, Role};
