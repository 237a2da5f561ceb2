//! What an uploader works with.

use std::sync::Arc;

use seawall_history::Generation;
use seawall_replica::state::DatabaseView;

use super::progress::Reporter;
use super::registry::UploaderRegistry;
use super::status::UploaderState;
use super::upload_limits::UploadLimits;
use super::{CommittedLog, FanoutOptions, ImageSource};
use crate::backup::Records;

/// What an uploader works with.
#[derive(Clone)]
pub(super) struct UploaderContext {
    pub(super) log: Arc<dyn CommittedLog>,
    pub(super) images: Arc<dyn ImageSource>,
    pub(super) reporter: Arc<Reporter>,
    pub(super) limits: Arc<UploadLimits>,
    pub(super) target: Arc<UploaderState>,
    /// What all uploaders share.
    pub(super) registry: Arc<UploaderRegistry>,
    pub(super) options: FanoutOptions,
}

impl UploaderContext {
    /// The generation of the database with this `view`.
    pub(super) fn generation(&self, view: &DatabaseView) -> Generation {
        self.options.generation(&*self.log, &view.generation)
    }

    /// The records of the database at the destination.
    pub(super) fn records(&self) -> Records<'_> {
        Records { destination: &*self.limits.destination.destination, database: &self.target.database }
    }
}
