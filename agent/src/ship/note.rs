//! Reads and writes the note by which a database's file is recognised.

use std::path::Path;

use parking_lot::Mutex;
use prost::Message;
use seawall_host::local::{self, Stat};
use seawall_host::probe::mutant;
use seawall_proto::FILE_NOTE;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, Position};
use seawall_proto::v1::{DatabaseKey, FileNote, Head, State};

use crate::capture::with_wal;

/// Writes the note of one database. Methods that take a path block.
#[derive(Default)]
pub(crate) struct NoteWriter {
    /// Held while the note in the file is read, changed and written.
    writing: Mutex<()>,
    backlog: Mutex<Backlog>,
}

#[derive(Default)]
struct Backlog {
    /// Grows with each claim and each stop. A sync may outlast its session, which must not write the note after that.
    generation: u64,
    state: Option<Head>,
}

/// A state that was sent to the cluster, but may not be in the note yet.
pub(super) struct Unnoted {
    generation: u64,
    state: Head,
}

impl NoteWriter {
    /// Records in the file at `path` that the cluster follows it from now on, in `lineage` and with the number `copy`,
    /// through the agent with this `label`. If the cluster has no `key`, the file keeps its own.
    pub(super) fn claimed(&self, path: &Path, label: &str, lineage: u64, copy: u64, key: Option<DatabaseKey>) {
        let _alone = self.writing.lock();
        let generation = self.backlog.lock().generation + 1;
        *self.backlog.lock() = Backlog { generation, state: None };
        let Ok(Some(stat)) = local::stat(path) else { return };
        let here = whereabouts(&stat, machine(), boot(), label);
        // The note of a duplicate speaks of the original.
        let is_own = |note: &FileNote| (note.inode, note.created_ns) == (here.inode, here.created_ns);
        let own = claimed_note(path, lineage).filter(is_own).unwrap_or(here);
        let (place, mount, state) = (here.place, here.mount, Some(followed_in(lineage)));
        let key = key.or_else(|| read_note(path).key);
        write_note(path, &FileNote { copy, state, place, mount, key, stopped_at: 0, ..own });
    }

    /// The file has had `state`, and that is sent to the cluster.
    pub(super) fn sent(&self, state: Head) {
        self.backlog.lock().state = Some(state);
    }

    /// The last state that was sent, until [`NoteWriter::renew`] has dealt with it.
    pub(super) fn unnoted(&self) -> Option<Unnoted> {
        let backlog = self.backlog.lock();
        Some(Unnoted { generation: backlog.generation, state: backlog.state.clone()? })
    }

    /// Records a state in the file at `path`, once it is on disk: otherwise a power cut may leave the note without the
    /// commit. `change_attributes` has to run what it is given.
    pub(super) fn renew(&self, path: &Path, unnoted: &Unnoted, change_attributes: impl FnOnce(&dyn Fn())) {
        // If the sync fails, the note stays behind, which only means that the file can prove less elsewhere.
        if unnoted.is_lacking(path) && sync_commits(path) {
            change_attributes(&|| self.write_shipped(path, unnoted));
        }
        let mut backlog = self.backlog.lock();
        if backlog.generation == unnoted.generation {
            backlog.state.take_if(|state| *state == unnoted.state);
        }
    }

    /// Records in the file at `path` that it was shipped up to `head` when the agent stopped, so that a copy made from
    /// now on can take its place.
    pub(crate) fn stopped(&self, path: &Path, head: Position) {
        let _alone = self.writing.lock();
        self.backlog.lock().generation += 1;
        if let Some(note) = claimed_note(path, head.lineage.0) {
            write_note(path, &FileNote { stopped_at: head.txid.0, ..note });
        }
    }

    /// Records the last state in the file at `path`, after a stop.
    pub(crate) fn catch_up(&self, path: &Path) {
        if let Some(unnoted) = self.unnoted() {
            self.renew(path, &unnoted, |change| change());
        }
    }

    fn write_shipped(&self, path: &Path, Unnoted { generation, state }: &Unnoted) {
        let _alone = self.writing.lock();
        let is_current = self.backlog.lock().generation == *generation;
        if let Some(note) = claimed_note(path, state.lineage).filter(|_| is_current) {
            let Head { txid: shipped_txid, checksum: shipped_checksum, commit_time_ms: shipped_time_ms, .. } = *state;
            write_note(path, &FileNote { shipped_txid, shipped_checksum, shipped_time_ms, ..note });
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
        let Head { lineage, txid, checksum, .. } = self.state;
        claimed_note(path, lineage).is_some_and(|note| (note.shipped_txid, note.shipped_checksum) != (txid, checksum))
    }
}

/// A note that only says which file it is, and where. `label` is that of its agent: host name and path.
pub(super) fn whereabouts(stat: &Stat, machine: u64, boot: u64, label: &str) -> FileNote {
    let place = hash(&[&machine.to_le_bytes(), label.as_bytes()].concat());
    let path = label.split_once(':').map_or(label, |(_, path)| path);
    let mount = match boot {
        0 => 0,
        boot => hash(&[&boot.to_le_bytes(), &stat.identity.device.to_le_bytes(), path.as_bytes()].concat()),
    };
    FileNote { place, mount, inode: stat.identity.inode, created_ns: stat.created_ns, ..FileNote::default() }
}

/// Distinguishes this machine from others with the same name; 0 if it has no id. The id itself must stay on the machine
/// (machine-id(5)).
pub(super) fn machine() -> u64 {
    local::machine_id().map_or(0, |id| hash(&id))
}

/// The same in all containers on this machine, until it restarts; 0 if the kernel has no boot id.
pub(super) fn boot() -> u64 {
    local::boot_id().map_or(0, |id| hash(&id))
}

fn hash(bytes: &[u8]) -> u64 {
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

/// Puts the commits of the database at `path` on disk, and says whether that worked. With `synchronous=NORMAL`, SQLite
/// leaves it for later.
fn sync_commits(path: &Path) -> bool {
    mutant("note-written-before-sync") || local::sync_wal(&with_wal(path).1).is_ok()
}
