//! What a database's file says about itself, and what follows from that if it turns up elsewhere.

use prost::Message;

use crate::position::Lineage;
use crate::v1::{ClaimRequest, FileNote, Head, Move};

impl FileNote {
    /// The note in the value of the attribute [`FILE_NOTE`](crate::FILE_NOTE); an empty one if there is no valid note.
    pub fn from_attribute(value: Option<Vec<u8>>) -> Self {
        value.and_then(|value| Self::decode(&*value).ok()).unwrap_or_default()
    }

    /// How the file with this note has moved, if it has. `actual` has its true place, mount, inode and time of
    /// creation.
    pub fn moved_to(&self, actual: &Self) -> Option<Move> {
        // A new file often gets the inode of a deleted one. But not every kernel reports when a file was created.
        let is_recreated = self.created_ns != actual.created_ns && self.created_ns != 0 && actual.created_ns != 0;
        let is_duplicate = self.inode != actual.inode || is_recreated;
        let is_in_new_container = self.mount != 0 && self.mount == actual.mount && !is_duplicate;
        (self.place != 0 && self.place != actual.place && !is_in_new_container)
            .then_some(Move { is_duplicate, stopped_at: self.stopped_at })
    }

    /// The last state that the file is known to have had: one that was restored to it, or shipped from it. Its commit
    /// time is 0 if that is not known.
    pub fn last_state(&self) -> Option<Head> {
        let state = self.state?;
        let (txid, checksum, commit_time_ms) = match state.txid {
            0 => (self.shipped_txid, self.shipped_checksum, self.shipped_time_ms),
            restored => (restored, state.checksum, 0),
        };
        (txid > 0).then(|| Head { lineage: state.lineage, txid, checksum, commit_time_ms, ..Head::default() })
    }

    /// Whether its state was restored as the newest, unless that restore has taken over from the previous writer.
    pub fn is_restored_as_newest(&self) -> bool {
        self.state.is_some_and(|state| state.txid > 0 && state.txid == self.stopped_at && !state.fenced)
    }

    /// Whether somebody has restored an earlier state than the newest to the file.
    pub fn is_rolled_back(&self) -> bool {
        self.state.is_some_and(|state| state.txid > 0 && state.txid != self.stopped_at && !state.fenced)
    }
}

impl ClaimRequest {
    /// The lineage in which a cluster has last followed the file; `None` if none has, or if something was restored to
    /// it since. A restore notes its txid, and keeps the number of the file that it replaces.
    pub fn followed_in(&self) -> Option<Lineage> {
        let has_number = self.file.is_some_and(|file| file.copy != 0);
        self.noted.filter(|state| state.txid == 0 && has_number).map(|state| Lineage(state.lineage))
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
    fn a_file_has_not_moved_if_only_its_container_is_new() {
        let on = |mount, note| FileNote { mount, ..note };
        let has_moved = |actual| on(3, file(1, 12, 500)).moved_to(&actual).is_some();
        assert!(!has_moved(on(3, file(2, 12, 500))));
        assert!(has_moved(on(4, file(2, 12, 500))), "a clone of its disk");
        assert!(has_moved(on(3, file(2, 13, 500))), "a duplicate");
    }

    #[test]
    fn a_file_without_a_valid_note_has_not_moved() {
        for value in [None, Some(vec![0xff; 9])] {
            assert_eq!(FileNote::from_attribute(value).moved_to(&file(2, 12, 500)), None);
        }
    }
}
