//! What destinations have of the lineage of a lost cluster, and whether a file from elsewhere is older.

use seawall_host::time::{self, Instant};
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1::{ClaimRequest, Head};

use super::visible::Visible;
use crate::restore::last_object;

/// The states of a lineage at destinations. Encrypted ones show no times, and without the key only txids.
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
    /// `None` if the destination has nothing of `lineage`. The time is left out if it cannot be read by `deadline`.
    pub(super) async fn at(visible: &Visible, lineage: Lineage, deadline: Instant) -> Option<Self> {
        let last = last_object(&visible.listing, lineage)?;
        let names = visible.listing.objects.iter().map(|object| object.name);
        let all = names.filter(|name| name.lineage == lineage).map(|name| name.checksum_after).collect();
        let commit_time_ms = time::timeout_at(deadline, visible.commit_time_ms(last)).await.ok().flatten();
        Some(Self { last: last.name.last, commit_time_ms, newest: last.name.checksum_after, all })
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

    /// Whether there is a newer state than that of the claimed file. Also true if the answer depends on the file's
    /// checksum, and that is not known yet.
    pub(super) fn is_ahead_of(&self, claim: &ClaimRequest) -> bool {
        let checksum = claim.checksum.map(Checksum);
        if checksum == Some(self.newest) {
            false
        } else if let Some(moved) = claim.moved.filter(|moved| moved.is_duplicate && moved.stopped_at > 0) {
            Txid(moved.stopped_at) < self.last
        } else {
            // It may have been salvaged from the same disaster, with commits that no destination has. Txids that were
            // sent in vain are used again, so the time counts too.
            let is_before =
                |noted: &Head| Txid(noted.txid) < self.last || Some(noted.commit_time_ms) < self.commit_time_ms;
            // The WAL may have been left behind in a move.
            let is_earlier_state =
                claim.moved.is_some() && checksum.is_none_or(|checksum| self.all.contains(&checksum));
            claim.last_state.as_ref().is_none_or(is_before) || is_earlier_state
        }
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::v1::Move;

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
        let is_ahead = |stopped_at, commit_time_ms, checksum| {
            let moved = Some(Move { is_duplicate: true, stopped_at });
            let last_state = Some(Head { txid: 9, commit_time_ms, ..Head::default() });
            uploaded.is_ahead_of(&ClaimRequest { moved, last_state, checksum, ..ClaimRequest::default() })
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
        let is_ahead = |stopped_at, txid| {
            let (moved, last_state) =
                (Some(Move { is_duplicate: false, stopped_at }), Some(Head { txid, ..Head::default() }));
            uploaded(&[5, 9], None).is_ahead_of(&ClaimRequest {
                moved,
                last_state,
                checksum: Some(10),
                ..ClaimRequest::default()
            })
        };
        assert!(is_ahead(0, 8) && !is_ahead(0, 9));
        assert!(is_ahead(9, 8), "the power failed right after a clean stop");
    }
}
