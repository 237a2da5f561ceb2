//! Which copy of a database an agent has, as its file and the note in it say.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall_host::{local, task, time};
use seawall_proto::checksum::Checksum;
use seawall_proto::state::PageVector;
use seawall_proto::v1::{ClaimRequest, FileId, FileNote, Head, Move};

use super::note::{boot, machine, read_note, whereabouts};
use super::source::{NO_HEAD, Source};
use crate::AgentSizes;
use crate::capture::{Capture, CaptureError, Resumption};

/// How often to try a database that is locked, and the pause in between.
const BUSY_ATTEMPTS: u32 = 500;
const BUSY_PAUSE: Duration = Duration::from_millis(2);

/// What tells a database's file from other copies of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalCopy {
    file: Option<FileId>,
    note: FileNote,
    moved: Option<Move>,
}

impl LocalCopy {
    /// The file at `path`, for the agent with this `label`. This blocks.
    pub fn at(path: &Path, label: &str) -> Self {
        let note = read_note(path);
        let (Ok(Some(stat)), Ok(file_system)) = (local::stat(path), local::file_system(path)) else {
            return Self { file: None, note, moved: None };
        };
        let (inode, copy, machine, boot) = (stat.identity.inode, note.copy, machine(), boot());
        let file = Some(FileId { file_system, inode, copy, machine, boot, former_copy: 0 });
        Self { file, note, moved: note.moved_to(&whereabouts(&stat, machine, boot, label)) }
    }

    /// Whether no file, or another one, is at `path` by now. This blocks.
    pub(super) fn is_gone_from(self, path: &Path) -> bool {
        local::stat(path).is_ok_and(|now| now.map(|now| now.identity.inode) != self.file.map(|file| file.inode))
    }

    /// The part of a claim that describes the file.
    pub fn claim(self) -> ClaimRequest {
        let Self { file, note, moved } = self;
        let (noted, last_state, key) = (note.state, note.last_state(), note.key);
        let (is_restored_as_newest, is_rolled_back) = (note.is_restored_as_newest(), note.is_rolled_back());
        ClaimRequest {
            file,
            noted,
            moved,
            last_state,
            key,
            is_restored_as_newest,
            is_rolled_back,
            ..ClaimRequest::default()
        }
    }

    /// The checksum of `head`, if this file, at `path`, shows that it has that state or has gone on from it. No symbolic
    /// link below `root` is followed.
    ///
    /// Its WAL shows that best. If that is another by now, the note counts, provided that the content `may_be_newer`:
    /// somebody may have left the WAL behind, and with it the last commits.
    pub async fn reached(self, root: Option<Arc<Path>>, path: &Path, head: Head, may_be_newer: bool) -> Option<u64> {
        let (path, checksum, is_noted) = (path.to_owned(), head.checksum, self.has_noted(&head));
        match task::blocking(move || find_in_wal(root, &path, &head)).await.ok()?? {
            Resumption::Continued => Some(checksum),
            Resumption::OtherWal => (is_noted && may_be_newer).then_some(checksum),
            Resumption::LostTail => None,
        }
    }

    /// Whether its note has `head`, or a state that was sent after it.
    fn has_noted(self, head: &Head) -> bool {
        // Txids that were sent in vain are used again: by the same file, or, if this one has stayed where it was, by
        // another that took over.
        let is_later = |last: &Head| {
            self.moved.is_some()
                && last.lineage == head.lineage
                && last.txid > head.txid
                && last.commit_time_ms >= head.commit_time_ms
        };
        self.note.last_state().is_some_and(|last| last.checksum == head.checksum || is_later(&last))
    }

    /// Reads all of the database at `path`; `None` if it cannot be read now. This blocks.
    pub fn checksum(path: &Path) -> Option<Checksum> {
        let capture = Capture::open(path, Arc::default()).ok()?;
        let (source, _) = Source::start(capture, &NO_HEAD, None, AgentSizes::default().step_bytes).ok()?;
        source.checksum_of_all().ok()
    }
}

/// Looks for the commit of `head` in the WAL of the database at `path`; `None` if that cannot be read.
fn find_in_wal(root: Option<Arc<Path>>, path: &Path, head: &Head) -> Option<Resumption> {
    let Some(position) = &head.wal else { return Some(Resumption::OtherWal) };
    let mut capture = Capture::open_below(root, path, Arc::default()).ok()?;
    // After a crash, an application may be recovering the WAL.
    for _ in 0..BUSY_ATTEMPTS {
        match capture.attach() {
            Ok(()) => return capture.resume(position, &PageVector::new(capture.page_size())).ok(),
            Err(CaptureError::Busy) => time::blocking_sleep(BUSY_PAUSE),
            Err(_) => break,
        }
    }
    None
}
