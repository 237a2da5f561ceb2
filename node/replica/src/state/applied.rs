//! The result of a command.

use std::sync::Arc;

use seawall_proto::position::Epoch;
use seawall_proto::v1;

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq)]
pub enum Applied {
    /// The claim was granted.
    Claimed {
        /// The new epoch.
        epoch: Epoch,
        /// The head that it continues.
        head: v1::Head,
        /// The generation in which it ships.
        generation: Arc<v1::Generation>,
    },
    /// The claim was not granted: a commit or another claim came between the leader's judgement and the claim.
    Overtaken,
    /// A part was accepted. Only the last part changes the head.
    Appended {
        /// The newest committed state.
        head: v1::Head,
    },
    /// The append was refused.
    Refused {
        /// Why.
        reason: v1::append_response::Reason,
        /// A message for people.
        message: String,
        /// The newest committed state.
        head: v1::Head,
    },
    /// There is nothing to return.
    Done,
}
