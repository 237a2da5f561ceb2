//! Which copy of a database an agent has, and the note by which it is recognised. Everything here blocks.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use seawall_host::local::{self, Stat};
use seawall_host::time;
use seawall_proto::FILE_NOTE;
use seawall_proto::checksum::Checksum;
use seawall_proto::file_note::MAX_LAG_MS;
use seawall_proto::position::PageNumber;
use seawall_proto::state::PageVector;
use seawall_proto::v1::claim_response::Granted;
use seawall_proto::v1::{ClaimRequest, FileId, FileNote, Head, Move, State};

use super::shared::Shared;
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
    noted: Option<State>,
    moved: Option<Move>,
    stopped_at: u64,
}

impl LocalCopy {
    /// The file at `path`, for the agent with this `label`.
    pub fn at(path: &Path, label: &str) -> Self {
        let note = read_note(path);
        let unplaced = Self { file: None, noted: note.state, moved: None, stopped_at: note.stopped_at };
        let (Ok(Some(stat)), Ok(file_system)) = (local::stat(path), local::file_system(path)) else { return unplaced };
        let (inode, copy, machine) = (stat.identity.inode, note.copy, machine());
        let actual = whereabouts(&stat, machine, label);
        let boot = local::boot_id().map_or(0, |id| hash(&id));
        let file = Some(FileId { file_system, inode, copy, machine, boot, former_copy: 0 });
        Self { file, moved: note.moved_to(&actual), ..unplaced }
    }

    /// The part of a claim that describes the file.
    pub fn claim(self) -> ClaimRequest {
        ClaimRequest { file: self.file, noted: self.noted, moved: self.moved, ..ClaimRequest::default() }
    }

    /// The state that was restored to it as the newest, unless that restore has taken over from the previous writer.
    pub fn restored_as_newest(self) -> Option<State> {
        self.noted.filter(|noted| noted.txid > 0 && noted.txid == self.stopped_at && !noted.fenced)
    }

    /// Whether this file, at `path`, has the state `head`, or has gone on from it; false if it cannot be read. No symbolic
    /// link below `root` is followed.
    ///
    /// A power cut may leave the note ahead of the commits. So the note only counts if the WAL has restarted, and
    /// `may_be_newer` says that the content is no earlier state.
    pub fn has_reached(self, root: Option<Arc<Path>>, path: &Path, head: &Head, may_be_newer: bool) -> bool {
        match find_in_wal(root, path, head) {
            Some(Resumption::Continued) => true,
            Some(Resumption::OtherWal) if may_be_newer => {
                // A file that stayed where it was may have sent its last commits in vain.
                let is_recent = |moved: Move| head.commit_time_ms.saturating_sub(moved.current_at_ms) <= MAX_LAG_MS;
                read_note(path).shipped == head.checksum || self.moved.is_some_and(is_recent)
            }
            _ => false,
        }
    }

    /// Reads all of the database at `path`; `None` if it cannot be read now.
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

/// A note that only says which file it is, and where.
fn whereabouts(stat: &Stat, machine: u64, label: &str) -> FileNote {
    let place = hash(&[&machine.to_le_bytes(), label.as_bytes()].concat());
    FileNote { place, inode: stat.identity.inode, created_ns: stat.created_ns, ..FileNote::default() }
}

/// Distinguishes this machine from others with the same name; 0 if it has no id. The id itself must stay on the machine
/// (machine-id(5)).
fn machine() -> u64 {
    local::machine_id().map_or(0, |id| hash(&id))
}

fn hash(bytes: &[u8]) -> u64 {
    Checksum::of_page(PageNumber(1), bytes).0
}

fn read_note(path: &Path) -> FileNote {
    FileNote::from_attribute(local::attribute(path, FILE_NOTE))
}

/// On file systems without attributes, the location of a file has to identify it.
fn write_note(path: &Path, note: &FileNote) {
    let _ = local::set_attribute(path, FILE_NOTE, &note.encode_to_vec());
}

/// Records in the file at `path` that the cluster follows it from now on, through the agent with this `label`.
pub(super) fn note_claim(path: &Path, label: &str, granted: &Granted) {
    let Ok(Some(stat)) = local::stat(path) else { return };
    let Some(head) = &granted.head else { return };
    let state = Some(State { lineage: head.lineage, ..State::default() });
    // Commit times never go back, but clocks may.
    let (copy, current_at_ms) = (granted.copy, granted.cluster_time_ms.max(head.commit_time_ms));
    let here = whereabouts(&stat, machine(), label);
    write_note(path, &FileNote { copy, state, current_at_ms, shipped: head.checksum, ..here });
}

/// Records in the file at `path` that `state`, a commit of this time, was sent to the cluster.
pub(super) fn renew_note(path: &Path, shared: &Shared, state: Checksum, commit_time_ms: i64) {
    let _alone = shared.note.lock();
    let note = read_note(path);
    if note.place != 0 {
        let current_at_ms = commit_time_ms.max(note.current_at_ms);
        write_note(path, &FileNote { shipped: state.0, current_at_ms, ..note });
    }
}

/// Records in the file at `path` how far it was shipped when the agent stopped, so that a copy made from now on can
/// take its place.
pub(crate) fn note_stop(path: &Path, shared: &Shared) {
    let (_alone, head) = (shared.note.lock(), shared.status().head);
    let note = read_note(path);
    if note.state == Some(State { lineage: head.lineage.0, ..State::default() }) {
        write_note(path, &FileNote { stopped_at: head.txid.0, shipped: head.checksum.0, ..note });
    }
}
