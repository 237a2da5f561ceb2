//! The copies of images that a node has made for peers.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall_host::disk;
use seawall_host::time::Instant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Incarnation;
use seawall_proto::v1;
use tokio::sync::Mutex;

use super::file_name;

/// The copies, and who may write them.
#[derive(Default)]
pub(super) struct Written {
    blobs: parking_lot::Mutex<BTreeMap<History, Outgoing>>,
}

pub(super) type History = (DatabaseName, Incarnation);

struct Outgoing {
    /// One writer at a time for each incarnation; the others do not wait for it.
    turn: Arc<Mutex<()>>,
    /// The number in the name of the file that is being written.
    number: usize,
    /// The newest complete copy.
    blob: Option<v1::Blob>,
    /// When a peer last asked for it.
    asked: Instant,
}

impl Written {
    /// The lock of an incarnation, and the number of its file.
    pub(super) fn turn(&self, history: &History) -> (Arc<Mutex<()>>, usize) {
        let mut blobs = self.blobs.lock();
        let number = blobs.len();
        let outgoing = blobs.entry(history.clone());
        let outgoing =
            outgoing.or_insert_with(|| Outgoing { turn: Arc::default(), number, blob: None, asked: Instant::now() });
        outgoing.asked = Instant::now();
        (outgoing.turn.clone(), outgoing.number)
    }

    pub(super) fn newest(&self, history: &History) -> Option<v1::Blob> {
        self.blobs.lock().get(history)?.blob.clone()
    }

    /// Stops offering the copy of an incarnation, and returns it.
    pub(super) fn take(&self, history: &History) -> Option<v1::Blob> {
        self.blobs.lock().get_mut(history)?.blob.take()
    }

    pub(super) fn put(&self, history: &History, blob: v1::Blob) {
        if let Some(outgoing) = self.blobs.lock().get_mut(history) {
            outgoing.blob = Some(blob);
        }
    }

    /// Stops offering `blob`, because it is damaged on the disk. Its file is deleted at the next start, or when the
    /// same copy is written again.
    pub(super) fn forget(&self, blob: &v1::Blob) {
        for outgoing in self.blobs.lock().values_mut().filter(|outgoing| outgoing.blob.as_ref() == Some(blob)) {
            outgoing.blob = None;
        }
    }

    pub(super) fn named(&self, id: &str) -> Option<v1::Blob> {
        let mut blobs = self.blobs.lock();
        let found = blobs.values_mut().find(|outgoing| outgoing.blob.as_ref().is_some_and(|blob| blob.id == id))?;
        found.asked = Instant::now();
        found.blob.clone()
    }

    /// The locks of copies that no peer has asked for in this time.
    fn idle(&self, keep: Duration) -> Vec<Arc<Mutex<()>>> {
        let all = self.blobs.lock();
        let idle = all.values().filter(|outgoing| outgoing.blob.is_some() && outgoing.asked.elapsed() >= keep);
        idle.map(|outgoing| outgoing.turn.clone()).collect()
    }

    /// Stops offering the copy that `turn` locks, and returns it, unless a peer has asked for it meanwhile.
    fn forget_idle(&self, turn: &Arc<Mutex<()>>, keep: Duration) -> Option<v1::Blob> {
        let mut all = self.blobs.lock();
        let outgoing = all.values_mut().find(|outgoing| Arc::ptr_eq(&outgoing.turn, turn))?;
        outgoing.blob.take_if(|_| outgoing.asked.elapsed() >= keep)
    }

    /// Deletes copies that no peer has asked for in this time.
    pub(super) async fn sweep(&self, directory: &Path, keep: Duration) {
        for turn in self.idle(keep) {
            // Skip a copy that is being written.
            let Ok(_turn) = turn.try_lock() else { continue };
            if let Some(blob) = self.forget_idle(&turn, keep)
                && let Err(error) = disk::remove_file(&directory.join(file_name(&blob))).await
            {
                tracing::warn!(%error, "cannot delete an image copy that no peer needs; the next start will");
            }
        }
    }
}
