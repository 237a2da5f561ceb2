//! How shipping with one claim ends.

use std::sync::Arc;

use seawall_host::time::Instant;
use seawall_proto::position::{Epoch, Incarnation, Position};

use crate::capture::{CaptureError, OpenError, SuspendedCapture};

/// How shipping with one claim ended.
#[derive(Debug)]
pub(super) enum End {
    /// There is no database file.
    Missing(String),
    /// The database can't be read.
    Unusable(String),
    /// Claim and compare again.
    Reclaim { reason: &'static str, error: String },
    /// Another agent has claimed the database.
    Fenced(String),
    /// The file is refused, or has changed while it was being claimed.
    OtherCopy,
    /// It was claimed in the wrong cluster.
    OtherCluster,
    /// Nobody has the database open, and everything is acknowledged.
    Suspended(Box<Suspended>),
}

/// What a claim needs to continue once the database is opened again.
#[derive(Debug)]
pub(super) struct Suspended {
    pub(super) capture: Arc<SuspendedCapture>,
    pub(super) incarnation: Incarnation,
    pub(super) head: Position,
    pub(super) epoch: Epoch,
    /// When the database was last compared with what was captured; `None` if this agent has not done so yet.
    pub(super) scrubbed: Option<Instant>,
}

/// How a session ends by an error of capture.
pub(super) fn end_of(error: CaptureError) -> End {
    match error {
        CaptureError::Discontinuity(discontinuity) => {
            End::Reclaim { reason: discontinuity.reason(), error: discontinuity.to_string() }
        }
        CaptureError::Changed => End::Reclaim { reason: "changed", error: error.to_string() },
        CaptureError::Shrank => End::Reclaim { reason: "shrank", error: error.to_string() },
        CaptureError::Encode(error) => {
            End::Reclaim { reason: "encode", error: format!("cannot encode the captured transactions: {error}") }
        }
        CaptureError::Unusable(OpenError::Missing { .. } | OpenError::Empty { .. }) => End::Missing(error.to_string()),
        CaptureError::Busy | CaptureError::Unusable(_) => End::Unusable(error.to_string()),
    }
}
