//! What destinations have of the lineage of a lost cluster, and whether a file that has moved is older.

use std::sync::Arc;

use seawall_destination::NamedDestination;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Lineage;
use seawall_proto::v1::Move;

use crate::last_change::LastChange;
use crate::restore::{DestinationSource, SourceObject, list_segments, time_of_state};

/// The states of a lineage at destinations. Encrypted ones only show txids: checksums are meaningless there.
#[derive(Debug)]
pub(super) struct Uploaded {
    last_change: LastChange,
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
        if destination.encryption().is_none() {
            let source = DestinationSource::new(Arc::clone(destination), database.clone());
            let object = SourceObject::listed(&Arc::from(destination.url()), name, size);
            commit_time_ms = time_of_state(&source, &object, name.last).await.ok().map(|time| time.0);
        }
        let all = segments.iter().map(|(name, _)| name.checksum_after).collect();
        Some(Self { last_change: LastChange { txid: name.last, commit_time_ms }, newest: name.checksum_after, all })
    }

    /// What two destinations have together.
    pub(super) fn merge(self, other: Self) -> Self {
        // One whose time could be read has true checksums.
        let rank = |it: &Self| (it.last_change.txid, it.last_change.commit_time_ms);
        let commit_time_ms = self.last_change.commit_time_ms.max(other.last_change.commit_time_ms);
        let (mut newer, older) = if rank(&self) < rank(&other) { (other, self) } else { (self, other) };
        newer.last_change.commit_time_ms = commit_time_ms;
        newer.all.extend(older.all);
        newer
    }

    /// Whether there is a newer state than that of a file that has `moved`. Also true if the answer depends on the file's
    /// `checksum`, and that is not known yet.
    pub(super) fn is_ahead_of(&self, moved: Move, checksum: Option<Checksum>) -> bool {
        if checksum == Some(self.newest) {
            false
        } else if moved.is_duplicate && moved.stopped_at == 0 {
            // It may have been salvaged from the same disaster, with commits that no destination has.
            checksum.is_none_or(|checksum| self.all.contains(&checksum))
                || self.last_change.is_missing_from(Move { is_duplicate: false, ..moved })
        } else {
            self.last_change.is_missing_from(moved)
        }
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::position::Txid;

    use super::*;

    /// The states have their txids as checksums.
    fn uploaded(txids: &[u64], commit_time_ms: Option<i64>) -> Uploaded {
        let last = txids[txids.len() - 1];
        let all = txids.iter().copied().map(Checksum).collect();
        Uploaded { last_change: LastChange { txid: Txid(last), commit_time_ms }, newest: Checksum(last), all }
    }

    #[test]
    fn a_salvaged_duplicate_is_taken_unless_something_shows_that_it_is_old() {
        let uploaded = uploaded(&[3, 7], Some(80_000)).merge(uploaded(&[5, 9], Some(100_000)));
        let is_ahead = |stopped_at, current_at_ms, checksum: Option<u64>| {
            uploaded.is_ahead_of(Move { is_duplicate: true, stopped_at, current_at_ms }, checksum.map(Checksum))
        };
        assert!(is_ahead(0, 90_000, None), "its content is needed");
        assert!(!is_ahead(0, 90_000, Some(10)));
        assert!(is_ahead(0, 90_000, Some(7)), "an earlier state");
        assert!(is_ahead(0, 0, Some(10)), "an old note");
        assert!(!is_ahead(0, 0, Some(9)), "the newest state");
        assert!(is_ahead(8, 90_000, Some(10)), "the original went on after that stop");
        assert!(!is_ahead(9, 0, None));
    }
}
