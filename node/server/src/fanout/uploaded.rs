//! What destinations have of the lineage of a lost cluster, and whether a file that has moved is older.

use std::sync::Arc;

use seawall_destination::NamedDestination;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1::Move;

use super::newer_state::readable;
use crate::restore::{SourceObject, list_segments, time_of_state};

/// The states of a lineage at destinations. Encrypted ones only show txids: checksums are meaningless there.
#[derive(Debug)]
pub(super) struct Uploaded {
    last: Txid,
    /// When that was committed, in milliseconds since 1970; `None` if it cannot be read.
    commit_time_ms: Option<i64>,
    newest: Checksum,
    /// The states that objects end with.
    all: Vec<Checksum>,
}

impl Uploaded {
    /// `None` if the destination has nothing of `lineage`, or does not answer.
    pub(super) async fn at(named: &NamedDestination, database: &DatabaseName, lineage: Lineage) -> Option<Self> {
        let destination = &named.destination;
        let mut segments = list_segments(&**destination, database).await.ok()?;
        segments.retain(|(name, _)| name.lineage == lineage);
        let (name, size) = *segments.iter().max_by_key(|(name, _)| name.last)?;
        let mut commit_time_ms = None;
        if let Some(source) = readable(named, database) {
            let object = SourceObject::listed(&Arc::from(destination.url()), name, size);
            commit_time_ms = time_of_state(&source, &object, name.last).await.ok().map(|time| time.0);
        }
        let all = segments.iter().map(|(name, _)| name.checksum_after).collect();
        Some(Self { last: name.last, commit_time_ms, newest: name.checksum_after, all })
    }

    /// What two destinations have together.
    pub(super) fn merge(self, other: Self) -> Self {
        // One whose time could be read has true checksums.
        let rank = |it: &Self| (it.last, it.commit_time_ms);
        let commit_time_ms = self.commit_time_ms.max(other.commit_time_ms);
        let (mut newer, older) = if rank(&self) < rank(&other) { (other, self) } else { (self, other) };
        newer.commit_time_ms = commit_time_ms;
        newer.all.extend(older.all);
        newer
    }

    /// Whether there is a newer state than that of a file that has `moved`. Also true if the answer depends on the file's
    /// `checksum`, and that is not known yet.
    pub(super) fn is_ahead_of(&self, moved: Move, checksum: Option<Checksum>) -> bool {
        if checksum == Some(self.newest) {
            false
        } else if moved.is_duplicate && moved.stopped_at > 0 {
            Txid(moved.stopped_at) < self.last
        } else {
            // It may have been salvaged from the same disaster, with commits that no destination has. Txids that were
            // sent in vain are used again, so the time counts too.
            let is_earlier = Txid(moved.shipped_txid) < self.last || Some(moved.shipped_time_ms) < self.commit_time_ms;
            is_earlier || checksum.is_none_or(|checksum| self.all.contains(&checksum))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The states have their txids as checksums.
    fn uploaded(txids: &[u64], commit_time_ms: Option<i64>) -> Uploaded {
        let last = txids[txids.len() - 1];
        let all = txids.iter().copied().map(Checksum).collect();
        Uploaded { last: Txid(last), commit_time_ms, newest: Checksum(last), all }
    }

    #[test]
    fn a_salvaged_file_is_taken_unless_something_shows_that_it_is_old() {
        let uploaded = uploaded(&[3, 7], Some(80_000)).merge(uploaded(&[5, 9], Some(100_000)));
        let is_ahead = |stopped_at, shipped_time_ms, checksum: Option<u64>| {
            let moved = Move { is_duplicate: true, stopped_at, shipped_txid: 9, shipped_time_ms };
            uploaded.is_ahead_of(moved, checksum.map(Checksum))
        };
        assert!(is_ahead(0, 100_000, None), "its content is needed");
        assert!(!is_ahead(0, 100_000, Some(10)));
        assert!(is_ahead(0, 100_000, Some(7)), "an earlier state");
        assert!(is_ahead(0, 99_999, Some(10)), "a snapshot from a moment before");
        assert!(!is_ahead(0, 0, Some(9)), "the newest state");
        assert!(is_ahead(8, 100_000, Some(10)), "the original went on after that stop");
        assert!(!is_ahead(9, 0, None));
    }

    #[test]
    fn txids_are_enough_to_tell_a_snapshot_from_its_disk() {
        let is_ahead = |stopped_at, shipped_txid| {
            let moved = Move { is_duplicate: false, stopped_at, shipped_txid, shipped_time_ms: 0 };
            uploaded(&[5, 9], None).is_ahead_of(moved, Some(Checksum(10)))
        };
        assert!(is_ahead(0, 8) && !is_ahead(0, 9));
        assert!(is_ahead(9, 8), "the power failed right after a clean stop");
    }
}
