//! Keeps the note in a database's file.

use std::path::Path;

use parking_lot::Mutex;
use seawall_history::{Ancestry, GenerationId, Inode, Note, State};
use seawall_host::local;
use seawall_host::probe::mutant;
use seawall_proto::FILE_NOTE;
use seawall_proto::position::Position;
use seawall_proto::v1::{self, DatabaseKey};

use super::local_copy::LocalCopy;
use crate::capture::with_wal;

/// Keeps the note of one database. Methods that take a path block.
#[derive(Default)]
pub(crate) struct NoteWriter {
    /// Held while the note in the file is read, changed and written.
    writing: Mutex<()>,
    memory: Mutex<Memory>,
}

#[derive(Default)]
struct Memory {
    /// Grows with each claim and each stop. A sync may outlast its session, which must not write the note after that.
    round: u64,
    /// What the note should say. The file may lag behind, or have no attributes at all.
    note: Option<Note>,
    /// What transactions of the current claim follow.
    ancestry: Ancestry,
    /// Whether the note has changed since [`NoteWriter::renew`].
    is_due: bool,
}

/// A state that is acknowledged, but may not be in the file's note yet.
pub(super) struct Unnoted {
    round: u64,
    note: Note,
}

impl NoteWriter {
    /// This process has restored the file, and that is its `note`.
    pub(super) fn restored(&self, note: Note) {
        self.memory.lock().note = Some(note);
    }

    /// The note of the file at `path`, which has this `inode`, and whether it cannot be changed.
    pub(super) fn read(&self, path: &Path, inode: Inode) -> (Note, bool) {
        let _alone = self.writing.lock();
        let stored = local::attribute(path, FILE_NOTE);
        let is_stale = stored.as_ref().is_some_and(|value| local::set_attribute(path, FILE_NOTE, value).is_err());
        let stored = Note::from_attribute(stored);
        let mut memory = self.memory.lock();
        // A note in memory is of the file that was there when it was first read.
        let known = memory.note.as_mut().and_then(|note| (*note.inode.get_or_insert(inode) == inode).then_some(&*note));
        (known.cloned().unwrap_or_else(|| stored.about(inode)), is_stale)
    }

    /// Records that `file`, at `path`, is shipped in `generation` from now on. If the cluster has no `key`, the file
    /// keeps its own.
    pub(super) fn claimed(&self, path: &Path, file: &LocalCopy, generation: &v1::Generation, key: Option<DatabaseKey>) {
        let _alone = self.writing.lock();
        let claimed = |note: Note| Note {
            claimed_in: Some(GenerationId(generation.id)),
            inode: Some(file.inode()),
            key: key.or(note.key),
            ..note
        };
        let ancestry = generation.skip.as_ref().map_or(&generation.ancestry, |skip| &skip.ancestry);
        let mut memory = self.memory.lock();
        let (round, note) = (memory.round + 1, Some(claimed(file.note().clone())));
        *memory = Memory { round, note, ancestry: Ancestry::from(&ancestry[..]), is_due: false };
        drop(memory);

        let before = read_note(path);
        let stored = claimed(before.clone().about(file.inode()));
        // After a power cut, only its generation may show that this is the writer's own file.
        if stored != before && write_note(path, &stored) && stored.claimed_in != before.claimed_in {
            let _ = local::sync_attributes(path);
        }
    }

    /// The file has had `state`, and the cluster has acknowledged that.
    pub(super) fn acknowledged(&self, state: Position) {
        let memory = &mut *self.memory.lock();
        let Some(note @ Note { claimed_in: Some(_), .. }) = &mut memory.note else { return };
        let ancestry = memory.ancestry.until(note.claimed_in.unwrap_or_default(), state.txid);
        note.state = ancestry.generation().map(|_| State { ancestry, checksum: Some(state.checksum) });
        (note.is_restored, note.chosen_over, memory.is_due) = (false, None, true);
    }

    /// The last state that was acknowledged, until [`NoteWriter::renew`] has dealt with it.
    pub(super) fn unnoted(&self) -> Option<Unnoted> {
        let memory = self.memory.lock();
        Some(Unnoted { round: memory.round, note: memory.note.as_ref().filter(|_| memory.is_due)?.clone() })
    }

    /// Records a state in the file at `path`, once it is on disk: otherwise a power cut may leave the note without the
    /// commit. `change_attributes` has to run what it is given.
    pub(super) fn renew(&self, path: &Path, unnoted: &Unnoted, change_attributes: impl FnOnce(&dyn Fn())) {
        // If the sync fails, the note stays behind, which only means that the file can prove less elsewhere.
        if unnoted.is_lacking(path) && sync_commits(path) {
            change_attributes(&|| {
                let _alone = self.writing.lock();
                if self.memory.lock().round == unnoted.round && unnoted.is_lacking(path) {
                    write_note(path, &unnoted.note);
                }
            });
        }
        let mut memory = self.memory.lock();
        memory.is_due &= memory.round != unnoted.round || memory.note.as_ref() != Some(&unnoted.note);
    }

    /// Records in the file at `path` that everything was shipped when the agent stopped, so that a copy made from now
    /// on can take its place.
    pub(crate) fn stopped(&self, path: &Path) {
        let _alone = self.writing.lock();
        let mut memory = self.memory.lock();
        memory.round += 1;
        let stored = read_note(path);
        if let Some(note) = memory.note.as_mut().filter(|note| note.is_claimed_like(&stored)) {
            note.inode = None;
            write_note(path, &Note { inode: None, ..stored });
        }
    }

    /// Records the last state in the file at `path`, after a stop.
    pub(crate) fn catch_up(&self, path: &Path) {
        if let Some(unnoted) = self.unnoted() {
            self.renew(path, &unnoted, |change| change());
        }
    }
}

impl Unnoted {
    /// Whether noting it in the file at `path` takes a sync. Often the note is up to date, or SQLite has synced and
    /// closed the database. This blocks.
    pub(super) fn needs_sync(&self, path: &Path) -> bool {
        self.is_lacking(path) && !matches!(local::stat(&with_wal(path).1), Ok(None))
    }

    fn is_lacking(&self, path: &Path) -> bool {
        let stored = read_note(path);
        self.note.is_claimed_like(&stored) && stored != self.note
    }
}

fn read_note(path: &Path) -> Note {
    Note::from_attribute(local::attribute(path, FILE_NOTE))
}

/// False on a file system without attributes. The file's writer and content have to speak for it then.
fn write_note(path: &Path, note: &Note) -> bool {
    local::set_attribute(path, FILE_NOTE, &note.to_attribute()).is_ok()
}

/// Puts the commits of the database at `path` on disk, and says whether that worked. With `synchronous=NORMAL`, SQLite
/// leaves it for later.
fn sync_commits(path: &Path) -> bool {
    mutant("note-written-before-sync") || local::sync_wal(&with_wal(path).1).is_ok()
}
