//! Verifies the objects at destinations all the time, and repairs them.
//!
//! The leader has one task for each destination, so that none delays another. The databases take turns. For each one,
//! the task proves the state at the watermark and some random earlier states. It follows the same chains as a restore,
//! but only computes the hashes of the pages. Lost and damaged objects are replaced by proven copies from the nodes'
//! log, their image, or another destination. If nobody has a copy and the newest state depends on it, the task requests
//! a new snapshot. The results go through Raft, so that the next leader continues with the schedule, and any node can
//! show them.
//!
//! What should be there, what can replace it, and when to look is decided from plain values ([`expected`], [`sources`],
//! [`schedule`]).

mod context;
mod expected;
mod findings;
mod integrity;
mod look;
mod pace;
mod proof;
mod repairer;
mod schedule;
mod sources;
mod verifier;
mod visit;

pub use context::RequestSnapshot;
pub use verifier::Verifier;
