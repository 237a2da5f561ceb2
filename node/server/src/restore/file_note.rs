//! The attribute in which a restored file says which state it has, so that a cluster can continue from there. Without
//! attributes, the cluster compares the content.

use std::io;
use std::path::Path;

use prost::Message;
use seawall_host::time::UnixMillis;
use seawall_host::{local, task};
use seawall_proto::FILE_NOTE;
use seawall_proto::position::Position;
use seawall_proto::v1::{FileNote, State};

/// Whether a cluster has given the file at `path` a number.
pub async fn is_known(path: &Path) -> bool {
    read_note(path).await.copy != 0
}

/// Notes in the file at `path` which state it has.
///
/// # Errors
/// The file system has no attributes, or the file must not be changed.
pub async fn note(path: &Path, state: Position) -> io::Result<()> {
    write_note(path, FileNote::default(), state, false).await
}

pub(super) async fn read_note(path: &Path) -> FileNote {
    let path = path.to_owned();
    FileNote::from_attribute(task::blocking(move || local::attribute(&path, FILE_NOTE)).await.ok().flatten())
}

/// The file takes the number and the place of the one that it has `replaced`.
pub(super) async fn write_note(path: &Path, replaced: FileNote, state: Position, fenced: bool) -> io::Result<()> {
    let Position { lineage, txid, checksum } = state;
    let state = Some(State { lineage: lineage.0, txid: txid.0, checksum: checksum.0, fenced });
    let (path, current_at_ms) = (path.to_owned(), UnixMillis::now().0);
    let write = move || {
        let stat = local::stat(&path)?.ok_or(io::ErrorKind::NotFound)?;
        let (inode, created_ns) = (stat.identity.inode, stat.created_ns);
        let note = FileNote { state, stopped_at: 0, inode, created_ns, current_at_ms, ..replaced };
        local::set_attribute(&path, FILE_NOTE, &note.encode_to_vec())
    };
    task::blocking(write).await.map_err(io::Error::other)?
}
