//! What becomes of the note in a database's file when the file is copied.

use std::io;
use std::path::Path;

use prost::Message;
use seawall_host::local;
use seawall_proto::FILE_NOTE;
use seawall_proto::v1::{FileNote, State};

/// How long before a snapshot the last commit was, in milliseconds. Clocks jump, so a moment would not be enough.
const SNAPSHOT_AGE_MS: i64 = 86_400_000;

/// What a copy of a database's file stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copying {
    /// It was made with `cp`, and has no note.
    Plain,
    /// Its note only says which lineage it comes from.
    Unnumbered,
    /// It was made with `cp -a`.
    Duplicate,
    /// It is on a disk that was made from a snapshot of this moment.
    Snapshot,
    /// It is on a disk that was made from last night's snapshot.
    OldSnapshot,
    /// It is such a disk, and a cluster has followed it at its new place, without a commit.
    IdleClone,
    /// It was restored from the first state, when that was the newest.
    Restored,
    /// It is the original, still on its host, and the application goes on with a copy.
    LeftBehind,
}

impl Copying {
    /// Gives `copy` the note that it would have if `original` had been copied this way.
    ///
    /// # Errors
    /// The file system's.
    pub fn note(self, original: &Path, copy: &Path) -> io::Result<()> {
        let Some(value) = local::attribute(original, FILE_NOTE) else { return Ok(()) };
        let note = FileNote::from_attribute(Some(value));
        let stat = local::stat(copy)?.ok_or(io::ErrorKind::NotFound)?;
        let (inode, created_ns) = (stat.identity.inode, stat.created_ns);
        let snapshot = FileNote { inode, created_ns, shipped_time_ms: note.shipped_time_ms - SNAPSHOT_AGE_MS, ..note };
        let note = match self {
            Self::Plain => return Ok(()),
            Self::Unnumbered => FileNote { state: note.state, ..FileNote::default() },
            Self::Duplicate => note,
            Self::Snapshot => snapshot,
            Self::OldSnapshot => FileNote { shipped_txid: 0, ..snapshot },
            Self::IdleClone => FileNote { copy: !note.copy, place: 0, shipped_txid: 0, ..snapshot },
            Self::Restored => {
                let state = note.state.map(|state| State { lineage: state.lineage, txid: 1, ..State::default() });
                FileNote { state, stopped_at: 1, key: note.key, ..FileNote::default() }
            }
            Self::LeftBehind => FileNote { place: 0, ..note },
        };
        local::set_attribute(copy, FILE_NOTE, &note.encode_to_vec())
    }
}
