//! What a driver finds out about a file before it claims it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall_host::{random, task, time};
use seawall_proto::checksum::Checksum;
use seawall_proto::position::PageSize;

use super::Driver;
use crate::capture::{Capture, CaptureError, NoSwitch, OpenError, RollbackFile};
use crate::cluster_clock::ClusterClock;
use crate::ship::end::{End, end_of};
use crate::ship::local_copy::LocalCopy;
use crate::ship::source::NO_HEAD;

/// The pause if an application may be opening the database at the moment.
const OPENING_PAUSE: Duration = Duration::from_millis(20);

/// A database that can be claimed.
pub(super) enum Opened {
    Wal(Box<Capture>),
    /// It has to be switched to WAL mode afterwards.
    Rollback(RollbackFile),
}

impl Opened {
    /// This blocks.
    fn at(root: Option<Arc<Path>>, path: &Path, clock: Arc<ClusterClock>, may_switch: bool) -> Result<Self, OpenError> {
        match Capture::open_below(root.clone(), path, clock) {
            Err(OpenError::NotWal { .. }) if may_switch => {
                RollbackFile::open(root.as_deref(), path).map(Self::Rollback)
            }
            opened => opened.map(|capture| Self::Wal(Box::new(capture))),
        }
    }

    fn page_size(&self) -> PageSize {
        match self {
            Self::Wal(capture) => capture.page_size(),
            Self::Rollback(database) => database.page_size(),
        }
    }

    /// See [`Capture::check_wal`].
    fn check_wal(&mut self) -> Result<(), CaptureError> {
        match self {
            Self::Wal(capture) => capture.check_wal(),
            Self::Rollback(_) => Ok(()),
        }
    }
}

/// Does a `job` with the database's file, where blocking is allowed.
pub(super) async fn with_file<T: Send + 'static>(
    job: impl FnOnce() -> Result<T, OpenError> + Send + 'static,
) -> Result<T, End> {
    let done = task::blocking(job).await.map_err(|error| End::Unusable(error.to_string()))?;
    done.map_err(|error| end_of(error.into()))
}

impl Driver {
    /// Opens the database, unless an application uses it in a way that cannot be followed, and finds out which file it
    /// is.
    pub(super) async fn open(&mut self) -> Result<(Opened, LocalCopy), End> {
        let (path, root, shared) = (self.config.path.clone(), self.config.root.clone(), Arc::clone(&self.shared));
        let (clock, may_switch) = (Arc::clone(self.cluster.clock()), self.config.turn_on_wal);
        let (mut checked, mut opened, file) = with_file(move || {
            let mut opened = Opened::at(root, &path, clock, may_switch)?;
            let file = LocalCopy::at(&path, opened.page_size(), &shared.note);
            Ok((opened.check_wal(), opened, file))
        })
        .await?;
        let lacks_wal_mode = matches!(opened, Opened::Rollback(_));
        self.shared.update(|status| status.lacks_wal_mode = lacks_wal_mode);
        if !lacks_wal_mode {
            self.seen_in_wal_mode = Some(file.inode());
        } else if self.seen_in_wal_mode == Some(file.inode()) {
            let path = self.config.path.clone();
            return Err(end_of(OpenError::LeftWithoutWal { path, reason: NoSwitch::TurnedOff }.into()));
        }
        while let Err(error) = checked {
            if !matches!(error, CaptureError::Busy) {
                return Err(end_of(error));
            }
            time::sleep(random::jitter(OPENING_PAUSE)).await;
            (checked, opened) = with_file(move || Ok((opened.check_wal(), opened))).await?;
        }
        Ok((opened, file))
    }

    /// The checksum of the database's content. This reads all of it.
    pub(super) async fn checksum(&self, opened: Opened) -> Result<Checksum, End> {
        let capture = match opened {
            Opened::Wal(capture) => *capture,
            Opened::Rollback(database) => return with_file(move || database.checksum()).await,
        };
        let (source, _) = self.start(capture, &NO_HEAD, None).await?;
        let reading = task::blocking(move || source.checksum_of_all());
        reading.await.map_err(|error| End::Unusable(error.to_string()))?.map_err(end_of)
    }
}
