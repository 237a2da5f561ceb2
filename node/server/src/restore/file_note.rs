//! The attribute in which a restored file says which state it has, so that a cluster can continue from there. Without
//! attributes, the cluster compares the content.

use std::io;
use std::path::Path;

use seawall_history::Note;
use seawall_host::{local, task};
use seawall_proto::FILE_NOTE;

/// The note of the file at `path`; an empty one if it has none.
pub async fn read_note(path: &Path) -> Note {
    let path = path.to_owned();
    Note::from_attribute(task::blocking(move || local::attribute(&path, FILE_NOTE)).await.ok().flatten())
}

/// Replaces it.
///
/// # Errors
/// The file system has no attributes, or the file must not be changed.
pub async fn write_note(path: &Path, note: &Note) -> io::Result<()> {
    let (path, value) = (path.to_owned(), note.to_attribute());
    task::blocking(move || local::set_attribute(&path, FILE_NOTE, &value)).await.map_err(io::Error::other)?
}
