//! The file of a database that nobody has open.

use std::sync::Arc;

use bytes::Bytes;
use seawall_host::time::Instant;

use super::shared::{Confirmation, Shared};
use crate::capture::SuspendedCapture;

/// A database's file, all of which was acknowledged when its task ended.
pub(crate) struct RestingFile {
    /// The file at that time.
    pub(crate) capture: Arc<SuspendedCapture>,
    /// The uuid of the cluster that has acknowledged it.
    pub(super) cluster: Bytes,
    pub(super) shared: Arc<Shared>,
}

impl RestingFile {
    /// Whether the file is unchanged, which confirms that the database is shipped. This blocks.
    pub(crate) fn confirm_unchanged(&self) -> bool {
        let at = Instant::now();
        let is_unchanged = self.capture.is_unchanged();
        if is_unchanged {
            self.shared.confirm(Confirmation { at, cluster: self.cluster.clone() });
        }
        is_unchanged
    }
}
