//! Who belongs to the cluster, and how that changes, as pure decisions: given what the leader sees, the next safe step
//! towards a goal, or why there is none. `service` takes the requests, and `consensus` carries out the steps.

mod exposed;
mod following;
mod goal;
mod listing;
mod operation_lock;
mod outlook;
mod plan;
mod recovery;
mod shortfall;
mod view;

pub use exposed::{AwaitedUploads, Exposed};
pub use following::{unwanted, wanted};
pub use goal::{Goal, NewNode};
pub use listing::{Listed, differences};
pub use operation_lock::{Conflict, OperationLock};
pub use outlook::outlook;
pub use plan::{Decision, Step, decide};
pub use recovery::{Answer, LogEnd, objection};
pub use shortfall::{DatabaseNeed, ReportedDatabase, Shortfall, shortfall};
pub use view::{Member, MemberView, MembershipView, Newcomer, majority, no_majority};
