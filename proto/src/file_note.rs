//! What a database's file says about itself, and what follows from that if it turns up elsewhere.

use prost::Message;

use crate::v1::{FileNote, Move};

/// How far [`FileNote::current_at_ms`] may lag behind the commits that were shipped: an agent renews it every 10 ms at
/// most. A power cut may undo seconds of that, but such a file cannot be told from a snapshot.
pub const MAX_LAG_MS: i64 = 50;

impl FileNote {
    /// The note in the value of the attribute [`FILE_NOTE`](crate::FILE_NOTE); an empty one if there is no valid note.
    pub fn from_attribute(value: Option<Vec<u8>>) -> Self {
        value.and_then(|value| Self::decode(&*value).ok()).unwrap_or_default()
    }

    /// How the file with this note has moved, if it has. `actual` has its true place, inode and time of creation.
    pub fn moved_to(&self, actual: &Self) -> Option<Move> {
        // A new file often gets the inode of a deleted one. But not every kernel reports when a file was created.
        let is_recreated = self.created_ns != actual.created_ns && self.created_ns != 0 && actual.created_ns != 0;
        (self.place != 0 && self.place != actual.place).then_some(Move {
            is_duplicate: self.inode != actual.inode || is_recreated,
            stopped_at: self.stopped_at,
            current_at_ms: self.current_at_ms,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(place: u64, inode: u64, created_ns: u64) -> FileNote {
        FileNote { place, inode, created_ns, ..FileNote::default() }
    }

    #[test]
    fn a_file_tells_a_duplicate_from_a_disk_that_has_moved() {
        let is_duplicate = |actual| file(1, 12, 500).moved_to(&actual).map(|moved| moved.is_duplicate);
        assert_eq!(is_duplicate(file(1, 13, 600)), None, "a backup that was put back");
        assert_eq!(is_duplicate(file(2, 12, 500)), Some(false));
        assert_eq!(is_duplicate(file(2, 12, 0)), Some(false), "an older kernel");
        assert_eq!(is_duplicate(file(2, 13, 500)), Some(true));
        assert_eq!(is_duplicate(file(2, 12, 600)), Some(true), "the first file of each new disk has the same inode");
    }

    #[test]
    fn a_file_without_a_valid_note_has_not_moved() {
        for value in [None, Some(vec![0xff; 9])] {
            assert_eq!(FileNote::from_attribute(value).moved_to(&file(2, 12, 500)), None);
        }
    }
}
