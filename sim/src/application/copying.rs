//! What becomes of the note in a database's file when the file is copied.

use std::io;
use std::path::Path;

use seawall_history::{GenerationId, Inode, Note, State};
use seawall_host::local;
use seawall_proto::FILE_NOTE;
use seawall_proto::position::Txid;

/// What a copy of a database's file stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copying {
    /// It was made with `cp`, and has no note.
    Plain,
    /// It was made with `cp -a`, after the agent had stopped cleanly.
    AfterStop,
    /// It was made with `cp -a`, while the file was shipped.
    Duplicate,
    /// It is on a disk that was made from a snapshot of this moment.
    Snapshot,
    /// It is on a disk that was made from a snapshot of the first state.
    OldSnapshot,
    /// It is such a disk, and a cluster has followed it at its new place, without a commit.
    IdleClone,
    /// It was restored from the first state, when that was the newest.
    Restored,
}

impl Copying {
    /// Gives `copy` the note that it would have if `original` had been copied this way.
    ///
    /// # Errors
    /// The file system's.
    pub fn note(self, original: &Path, copy: &Path) -> io::Result<()> {
        let Some(value) = local::attribute(original, FILE_NOTE) else { return Ok(()) };
        let note = Note::from_attribute(Some(value));
        let stat = local::stat(copy)?.ok_or(io::ErrorKind::NotFound)?;
        let inode = Some(Inode { number: stat.identity.inode, created_ns: stat.created_ns });
        let first = note.state.as_ref().map(|state| State { ancestry: state.ancestry.cut(Txid(1)), checksum: None });
        let note = match self {
            Self::Plain => return Ok(()),
            Self::AfterStop => Note { inode: None, ..note },
            Self::Duplicate => note,
            Self::Snapshot => Note { inode, ..note },
            Self::OldSnapshot => {
                Note { inode, claimed_in: first.as_ref().map(State::generation), state: first, ..note }
            }
            Self::IdleClone => Note { inode, claimed_in: Some(GenerationId(u64::MAX)), state: first, ..note },
            Self::Restored => Note { state: first, is_restored: true, key: note.key, ..Note::default() },
        };
        local::set_attribute(copy, FILE_NOTE, &note.to_attribute())
    }
}
