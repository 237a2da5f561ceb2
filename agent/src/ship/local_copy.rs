//! What an agent can show about a database's file.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall_history::{Inode, Note};
use seawall_host::{local, task, time};
use seawall_proto::position::PageSize;
use seawall_proto::state::PageVector;
use seawall_proto::v1::{ClaimRequest, FileId, Head};

use super::note::NoteWriter;
use crate::capture::{Capture, CaptureError, Resumption, with_wal};

/// How often to try a database that is locked, and the pause in between.
const BUSY_ATTEMPTS: u32 = 500;
const BUSY_PAUSE: Duration = Duration::from_millis(2);

/// A database's file, without reading its content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LocalCopy {
    file_system: u64,
    inode: Inode,
    note: Note,
    is_note_stale: bool,
    is_blank: bool,
}

impl LocalCopy {
    /// The file at `path`, whose pages have `page_size`. This blocks.
    pub(super) fn at(path: &Path, page_size: PageSize, notes: &NoteWriter) -> Self {
        let (Ok(Some(stat)), Ok(file_system)) = (local::stat(path), local::file_system(path)) else {
            return Self::default();
        };
        let inode = Inode { number: stat.identity.inode, created_ns: stat.created_ns };
        let (note, is_note_stale) = notes.read(path, inode);
        // Each table has a page of its own, after the first.
        let page = u64::from(page_size.bytes());
        let wal_bytes = local::stat(&with_wal(path).1).ok().flatten().map_or(0, |wal| wal.len);
        Self { file_system, inode, note, is_note_stale, is_blank: stat.len <= page && wal_bytes < 2 * page }
    }

    pub(super) const fn inode(&self) -> Inode {
        self.inode
    }

    pub(super) const fn note(&self) -> &Note {
        &self.note
    }

    /// Whether it has no tables.
    pub(super) const fn is_blank(&self) -> bool {
        self.is_blank
    }

    /// Whether no file, or another one, is at `path` by now. This blocks.
    pub(super) fn is_gone_from(&self, path: &Path) -> bool {
        local::stat(path).is_ok_and(|now| now.map(|now| now.identity.inode) != Some(self.inode.number))
    }

    /// The part of a claim that describes the file.
    pub(super) fn claim(&self) -> ClaimRequest {
        ClaimRequest {
            file: Some(FileId { file_system: self.file_system, inode: self.inode.number }),
            note: Some((&self.note).into()),
            is_note_stale: self.is_note_stale,
            is_blank: self.is_blank,
            ..ClaimRequest::default()
        }
    }
}

/// The checksum of `head`, if the WAL of the database at `path` has that commit. No symbolic link below `root` is
/// followed.
pub(super) async fn wal_has(root: Option<Arc<Path>>, path: &Path, head: Head) -> Option<u64> {
    let (path, position) = (path.to_owned(), head.wal?);
    let find = move || {
        let mut capture = Capture::open_below(root, &path, Arc::default()).ok()?;
        // After a crash, an application may be recovering the WAL.
        for _ in 0..BUSY_ATTEMPTS {
            match capture.attach() {
                Ok(()) => return capture.resume(&position, &PageVector::new(capture.page_size())).ok(),
                Err(CaptureError::Busy) => time::blocking_sleep(BUSY_PAUSE),
                Err(_) => break,
            }
        }
        None
    };
    matches!(task::blocking(find).await, Ok(Some(Resumption::Continued))).then_some(head.checksum)
}
