//! A whole run: faults, recovery, the final comparison, and the checks that run meanwhile.

mod advice;
mod bucket_watch;
mod budget_watch;
mod conclusion;
mod crowd;
mod finale;
mod health_watch;
mod image_watch;
mod independence_watch;
mod legacy;
mod log_watch;
mod lost_leader;
mod lost_majority;
mod membership_watch;
mod operator;
mod play;
mod positions;
mod raft_watch;
mod removal;
mod retention_watch;
mod set_up;
mod side_by_side;
mod slow_links;
mod succession;
mod take_over;
mod times_watch;
mod unprotected;

pub use operator::operate;
pub use play::play;
pub use removal::remove;
pub use set_up::set_up;
pub use succession::succeed;
pub use take_over::take_over;
pub use unprotected::leave_unprotected;
