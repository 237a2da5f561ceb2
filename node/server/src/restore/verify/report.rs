//! What a verification found.

use seawall_proto::position::Txid;

use super::super::history::History;
use super::super::source::{SourceError, SourceObject};

/// Something wrong with an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The place that has the object.
    pub origin: String,
    /// Its name.
    pub object: String,
    /// What is wrong with it.
    pub cause: String,
}

impl Finding {
    pub(super) fn new(object: &SourceObject, cause: impl Into<String>) -> Self {
        Self { origin: object.origin.to_string(), object: object.name.to_string(), cause: cause.into() }
    }

    /// A finding about an object that could not be read.
    pub(super) fn unread(object: &SourceObject, error: SourceError) -> Self {
        let (SourceError::Object { cause, .. }
        | SourceError::Unusable { cause, .. }
        | SourceError::Locked { cause, .. }
        | SourceError::Changed { cause, .. }) = error;
        Self::new(object, cause)
    }
}

/// What a verification found.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// What there is, according to the names of the objects.
    pub history: History,
    /// Number of objects that were checked.
    pub objects: u64,
    /// Bytes read.
    pub bytes: u64,
    /// States whose every page was proven, counted once for each place; 0 unless the verification was deep.
    pub states: u64,
    /// Objects that are damaged or contradict others.
    pub damaged: Vec<Finding>,
    /// Objects that could not be read.
    pub unreadable: Vec<Finding>,
    /// Intact objects that nothing there proves, because no state leads to their beginning.
    pub unproven: Vec<Finding>,
    /// The newest state, if no object there leads to it.
    pub unreachable: Option<Txid>,
}

impl Report {
    /// Whether there is no problem. A gap in the history before the newest state is not one.
    pub fn is_sound(&self) -> bool {
        self.damaged.is_empty() && self.unreadable.is_empty() && self.unreachable.is_none()
    }
}
