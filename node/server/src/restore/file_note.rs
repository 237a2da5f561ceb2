//! The attribute in which a restored file says which state it has, so that a cluster can continue from there. Without
//! attributes, the cluster compares the content.

use std::io;
use std::path::Path;

use prost::Message;
use seawall_host::{local, task};
use seawall_proto::FILE_NOTE;
use seawall_proto::position::Position;
use seawall_proto::v1::{FileNote, State};

/// Whether a cluster has given the file at `path` a number.
pub async fn is_known(path: &Path) -> bool {
    read_note(path).await.copy != 0
}

/// Notes in the file at `path` which state it has, and whether that `is_newest` as far as anybody knows. It keeps its
/// key.
///
/// # Errors
/// The file system has no attributes, or the file must not be changed.
pub async fn note(path: &Path, state: Position, is_newest: bool) -> io::Result<()> {
    let kept = FileNote { key: read_note(path).await.key, ..FileNote::default() };
    write_note(path, note_after(kept, state, is_newest, false)).await
}

pub(super) async fn read_note(path: &Path) -> FileNote {
    let path = path.to_owned();
    FileNote::from_attribute(task::blocking(move || local::attribute(&path, FILE_NOTE)).await.ok().flatten())
}

/// The note of a file that has the `restored` state. It takes the number and the key of the file that it has `replaced`.
///
/// If it `is_newest`, it is like a duplicate that was made after a clean stop, and out of date after the next commit.
/// Otherwise, somebody has chosen to do without later commits.
pub(super) fn note_after(replaced: FileNote, restored: Position, is_newest: bool, fenced: bool) -> FileNote {
    let Position { lineage, txid, checksum } = restored;
    let state = Some(State { lineage: lineage.0, txid: txid.0, checksum: checksum.0, fenced });
    let note = FileNote { copy: replaced.copy, key: replaced.key, state, ..FileNote::default() };
    if is_newest { FileNote { place: replaced.place, stopped_at: txid.0, ..note } } else { note }
}

pub(super) async fn write_note(path: &Path, note: FileNote) -> io::Result<()> {
    let path = path.to_owned();
    let write = move || local::set_attribute(&path, FILE_NOTE, &note.encode_to_vec());
    task::blocking(write).await.map_err(io::Error::other)?
}
