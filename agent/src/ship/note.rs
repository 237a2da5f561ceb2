//! Reads and writes the note by which a database's file is recognised. Everything here blocks.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use prost::Message;
use seawall_host::local::{self, Stat};
use seawall_host::probe::mutant;
use seawall_proto::FILE_NOTE;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::PageNumber;
use seawall_proto::v1::{FileNote, Head, State};

use super::shared::Shared;
use crate::capture::with_wal;

/// A note that only says which file it is, and where.
pub(super) fn whereabouts(stat: &Stat, machine: u64, label: &str) -> FileNote {
    let place = hash(&[&machine.to_le_bytes(), label.as_bytes()].concat());
    FileNote { place, inode: stat.identity.inode, created_ns: stat.created_ns, ..FileNote::default() }
}

/// Distinguishes this machine from others with the same name; 0 if it has no id. The id itself must stay on the machine
/// (machine-id(5)).
pub(super) fn machine() -> u64 {
    local::machine_id().map_or(0, |id| hash(&id))
}

pub(super) fn hash(bytes: &[u8]) -> u64 {
    Checksum::of_page(PageNumber(1), bytes).0
}

pub(super) fn read_note(path: &Path) -> FileNote {
    FileNote::from_attribute(local::attribute(path, FILE_NOTE))
}

/// On file systems without attributes, the location of a file has to identify it.
fn write_note(path: &Path, note: &FileNote) {
    let _ = local::set_attribute(path, FILE_NOTE, &note.encode_to_vec());
}

/// What a note says while a cluster follows its file in `lineage`.
fn followed_in(lineage: u64) -> State {
    State { lineage, ..State::default() }
}

/// The note of the file at `path`, if that was claimed in `lineage`.
fn claimed_note(path: &Path, lineage: u64) -> Option<FileNote> {
    Some(read_note(path)).filter(|note| note.state == Some(followed_in(lineage)))
}

/// Records in the file at `path` that the cluster follows it from now on, in `lineage` and with the number `copy`,
/// through the agent with this `label`.
pub(super) fn note_claim(path: &Path, shared: &Shared, label: &str, lineage: u64, copy: u64) {
    let Ok(Some(stat)) = local::stat(path) else { return };
    let _alone = shared.note.lock();
    shared.note_generation.fetch_add(1, Ordering::Relaxed);
    let here = whereabouts(&stat, machine(), label);
    // The note of a duplicate speaks of the original.
    let own = claimed_note(path, lineage).filter(|note| (note.inode, note.created_ns) == (here.inode, here.created_ns));
    let note = FileNote { place: here.place, stopped_at: 0, ..own.unwrap_or(here) };
    write_note(path, &FileNote { copy, state: Some(followed_in(lineage)), ..note });
}

/// See [`Shared::note_generation`].
pub(super) fn generation_of(shared: &Shared) -> u64 {
    shared.note_generation.load(Ordering::Relaxed)
}

/// Whether the file at `path` has a note that should name `state`, and does not.
pub(super) fn lacks(path: &Path, state: &Head) -> bool {
    claimed_note(path, state.lineage)
        .is_some_and(|note| (note.shipped_txid, note.shipped_checksum) != (state.txid, state.checksum))
}

/// Puts the commits of the database at `path` on disk. With `synchronous=NORMAL`, SQLite leaves that for later.
///
/// # Errors
/// The operating system's.
pub(super) fn sync_commits(path: &Path) -> io::Result<()> {
    if mutant("note-written-before-sync") { Ok(()) } else { local::sync_wal(&with_wal(path).1) }
}

/// Records in the file at `path` that `state` was sent to the cluster, unless `generation` is over. The state must be on
/// disk: otherwise a power cut may leave the note without the commit.
pub(super) fn note_shipped(path: &Path, shared: &Shared, generation: u64, state: &Head) {
    let _alone = shared.note.lock();
    if let Some(note) = claimed_note(path, state.lineage).filter(|_| generation_of(shared) == generation) {
        let Head { txid: shipped_txid, checksum: shipped_checksum, commit_time_ms: shipped_time_ms, .. } = *state;
        write_note(path, &FileNote { shipped_txid, shipped_checksum, shipped_time_ms, ..note });
    }
}

/// Records in these files how far they were shipped when the agent stopped, so that a copy made from now on can take
/// the place of each.
pub(crate) fn note_stops(files: &[(PathBuf, Arc<Shared>)]) {
    for (path, shared) in files {
        let (_alone, head) = (shared.note.lock(), shared.status().head);
        shared.note_generation.fetch_add(1, Ordering::Relaxed);
        if let Some(note) = claimed_note(path, head.lineage.0) {
            write_note(path, &FileNote { stopped_at: head.txid.0, ..note });
        }
    }
    // This comes last, because the time may not be enough for all.
    for (path, shared) in files {
        if let Some(state) = shared.last_sent().filter(|state| lacks(path, state))
            && sync_commits(path).is_ok()
        {
            note_shipped(path, shared, generation_of(shared), &state);
        }
    }
}
