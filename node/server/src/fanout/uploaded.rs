//! What destinations have of the lineage of a lost cluster, and whether a file from elsewhere is older.

use seawall_host::probe::mutant;
use seawall_host::time::{self, Instant};
use seawall_proto::checksum::Checksum;
use seawall_proto::handover::Handover;
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1::{Head, Origin, Provenance, State};

use super::visible::Visible;
use crate::restore::last_object;

/// Whether uploads may have come from another copy than `file`, given the `last` handover and the `origin` of its
/// lineage. If not, it has all of them, whatever its note says.
pub(super) fn may_be_behind(file: &Provenance, last: Option<&Handover>, origin: Option<&Origin>) -> bool {
    // A copy that was followed without a commit has its own number and place, but no destination has heard of it.
    let uploaded_from = last.map(|last| last.to).or(origin.map(|origin| origin.copy)).filter(|copy| *copy != 0);
    file.moved.is_some()
        || file.is_restored
        || uploaded_from.is_some_and(|copy| copy != file.copy) && !mutant("idle-clone-followed-after-loss")
}

/// The states of a lineage at destinations. Encrypted ones show no times, and without the key only txids.
#[derive(Debug)]
pub(super) struct Uploaded {
    last: Txid,
    /// When that was committed, in milliseconds since 1970; `None` if it cannot be read.
    commit_time_ms: Option<i64>,
    newest: Checksum,
    /// The states that objects end with.
    all: Vec<(Txid, Checksum)>,
}

impl Uploaded {
    /// `None` if the destination has nothing of `lineage`. The time is left out if it cannot be read by `deadline`.
    pub(super) async fn at(visible: &Visible, lineage: Lineage, deadline: Instant) -> Option<Self> {
        let last = last_object(&visible.listing, lineage)?;
        let names = visible.listing.objects.iter().map(|object| object.name);
        let all = names.filter(|name| name.lineage == lineage).map(|name| (name.last, name.checksum_after)).collect();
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

    /// Whether there is a newer state than that of `file`. Also true if the answer depends on its checksum, and that is
    /// not known yet.
    pub(super) fn is_ahead_of(&self, file: &Provenance) -> bool {
        let checksum = file.checksum.map(Checksum);
        if checksum == Some(self.newest) {
            false
        } else if let Some(restored) = file.last_state.as_ref().filter(|_| file.is_restored) {
            // A skip changes nothing.
            Txid(restored.txid) < self.last && Checksum(restored.checksum) != self.newest
        } else if let Some(moved) = file.moved.filter(|moved| moved.is_duplicate && moved.stopped_at > 0) {
            Txid(moved.stopped_at) < self.last
        } else {
            // It may have been salvaged from the same disaster, with commits that no destination has. Txids that were
            // sent in vain are used again, so the time counts too.
            let is_before =
                |noted: &Head| Txid(noted.txid) < self.last || Some(noted.commit_time_ms) < self.commit_time_ms;
            // The WAL may have been left behind in a move.
            let is_earlier_state = file.moved.is_some() && (checksum.is_none() || self.state_of(file).is_some());
            file.last_state.as_ref().is_none_or(is_before) || is_earlier_state
        }
    }

    /// The last state that `file` is known to share with these, if they are ahead of it. Its txid is 0 if none is
    /// known, and so is its checksum.
    pub(super) fn shared_with(&self, file: &Provenance) -> Option<State> {
        let noted = file.last_state.as_ref().map(|noted| (Txid(noted.txid), Checksum(noted.checksum)));
        let (txid, checksum) = self.state_of(file).or(noted.filter(|(txid, _)| *txid < self.last)).unwrap_or_default();
        let shared = State { lineage: file.lineage, txid: txid.0, checksum: checksum.0, fenced: false };
        self.is_ahead_of(file).then_some(shared)
    }

    /// The last of these states that has the content of `file`.
    fn state_of(&self, file: &Provenance) -> Option<(Txid, Checksum)> {
        self.all.iter().copied().filter(|(_, checksum)| Some(checksum.0) == file.checksum).max_by_key(|(txid, _)| *txid)
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::v1::Move;

    use super::*;

    /// The states have their txids as checksums.
    fn uploaded(txids: &[u64], commit_time_ms: Option<i64>) -> Uploaded {
        let last = txids[txids.len() - 1];
        let all = txids.iter().map(|txid| (Txid(*txid), Checksum(*txid))).collect();
        Uploaded { last: Txid(last), commit_time_ms, newest: Checksum(last), all }
    }

    /// A file from elsewhere, whose note has `txid` and that time.
    fn file(moved: Move, (txid, commit_time_ms): (u64, i64), checksum: Option<u64>) -> Provenance {
        let last_state = Some(Head { txid, checksum: txid, commit_time_ms, ..Head::default() });
        Provenance { moved: Some(moved), last_state, checksum, ..Provenance::default() }
    }

    #[test]
    fn a_salvaged_file_is_taken_unless_something_shows_that_it_is_old() {
        let uploaded = uploaded(&[3, 7], Some(80_000)).merge(uploaded(&[5, 9], Some(100_000)));
        let is_ahead = |stopped_at, commit_time_ms, checksum| {
            uploaded.is_ahead_of(&file(Move { is_duplicate: true, stopped_at }, (9, commit_time_ms), checksum))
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
            uploaded(&[5, 9], None).is_ahead_of(&file(Move { is_duplicate: false, stopped_at }, (txid, 0), Some(10)))
        };
        assert!(is_ahead(0, 8) && !is_ahead(0, 9));
        assert!(is_ahead(9, 8), "the power failed right after a clean stop");
    }

    #[test]
    fn a_restored_file_is_behind_once_the_content_has_changed() {
        let is_ahead = |txid, checksum| {
            let last_state = Some(Head { txid, checksum, ..Head::default() });
            let file = Provenance { last_state, checksum: Some(99), is_restored: true, ..Provenance::default() };
            uploaded(&[5, 9], Some(900)).is_ahead_of(&file)
        };
        assert!(is_ahead(8, 8) && !is_ahead(9, 9));
        assert!(!is_ahead(8, 9), "only a skip follows");
        assert!(!is_ahead(10, 10), "it was restored from a node");
    }

    #[test]
    fn an_old_file_shares_the_state_of_its_content_or_else_of_its_note() {
        let shared = |noted, checksum| {
            let file = file(Move::default(), noted, Some(checksum));
            uploaded(&[3, 5, 9], Some(900)).shared_with(&file).map(|state| (state.txid, state.checksum))
        };
        assert_eq!(shared((4, 400), 99), Some((4, 4)));
        assert_eq!(shared((4, 400), 5), Some((5, 5)), "its note lags");
        assert_eq!(shared((9, 900), 3), Some((3, 3)), "its WAL was left behind");
        assert_eq!(shared((9, 800), 99), Some((0, 0)), "its last txid was used again");
        assert_eq!([shared((4, 400), 9), shared((9, 900), 99)], [None, None]);
    }
}
