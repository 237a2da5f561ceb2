//! The last transaction that changed a database, and whether a file that has moved can have it.

use seawall_host::probe::mutant;
use seawall_proto::file_note::MAX_LAG_MS;
use seawall_proto::position::Txid;
use seawall_proto::v1;
use seawall_replica::state::SegmentRecord;

/// How many segments without a change are skipped at most.
const MAX_SKIPPED: usize = 1000;

/// The last transaction that changed a database, as far as is known. A recovery adds empty ones after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastChange {
    pub(crate) txid: Txid,
    /// In milliseconds since 1970; `None` if it cannot be read.
    pub(crate) commit_time_ms: Option<i64>,
}

impl LastChange {
    /// Goes back from `head`. `record_after` returns the first record that ends after a txid.
    pub(crate) fn before(head: &v1::Head, record_after: impl Fn(Txid) -> Option<SegmentRecord>) -> Self {
        let (mut txid, mut commit_time_ms) = (Txid(head.txid), head.commit_time_ms);
        for _ in 0..MAX_SKIPPED {
            let record = txid.0.checked_sub(1).and_then(|before| record_after(Txid(before)));
            let Some(record) = record.filter(|record| record.last == txid) else { break };
            commit_time_ms = record.commit_time_ms;
            if record.checksum_before != record.checksum_after {
                break;
            }
            txid = Txid(record.first.0.saturating_sub(1));
        }
        Self { txid, commit_time_ms: Some(commit_time_ms) }
    }

    /// Whether a file of the same lineage that has `moved` may be older than this change. Only its content can still
    /// speak for it then.
    ///
    /// A duplicate must have been made after its agent had shipped the change and stopped. A disk usually moves because
    /// its machine has died, so it is enough that its note is recent: that of a snapshot is not.
    pub(crate) fn is_missing_from(self, moved: v1::Move) -> bool {
        if moved.is_duplicate {
            return moved.stopped_at < self.txid.0 && !mutant("stale-duplicate-taken-for-a-move");
        }
        let lag_ms = self.commit_time_ms.map_or(0, |time| time.saturating_sub(moved.current_at_ms));
        lag_ms > MAX_LAG_MS && !mutant("snapshot-taken-for-its-disk")
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::checksum::Checksum;
    use seawall_proto::position::{Epoch, Lineage, PageSize};

    use super::*;

    /// The last change before txid 9 with these records: first and last txid, and whether they change anything. Each
    /// txid is committed at ten times its number.
    fn last_change(records: &[(u64, u64, bool)]) -> (u64, i64) {
        let record = |&(first, last, changes): &(u64, u64, bool)| SegmentRecord {
            lineage: Lineage(5),
            epoch: Epoch(1),
            first: Txid(first),
            last: Txid(last),
            checksum_before: Checksum(u64::from(changes)),
            checksum_after: Checksum(0),
            commit_time_ms: 10 * last as i64,
            page_size: PageSize::new(4096).unwrap(),
            page_count: 1,
            bytes: 100,
            entries: vec![1],
        };
        let head = v1::Head { txid: 9, commit_time_ms: 90, ..v1::Head::default() };
        let found = LastChange::before(&head, |txid| records.iter().map(record).find(|record| record.last > txid));
        (found.txid.0, found.commit_time_ms.unwrap())
    }

    #[test]
    fn empty_transactions_are_no_change() {
        assert_eq!(last_change(&[(9, 9, true)]), (9, 90));
        assert_eq!(last_change(&[(1, 3, true), (4, 7, false), (8, 9, false)]), (3, 30));
        assert_eq!(last_change(&[]), (9, 90), "everything is forgotten");
        assert_eq!(last_change(&[(4, 9, false)]), (3, 90), "what came before is forgotten");
        assert_eq!(last_change(&[(1, 9, false)]), (0, 90));
    }

    #[test]
    fn a_duplicate_needs_a_clean_stop_and_a_disk_needs_a_recent_note() {
        let change = LastChange { txid: Txid(9), commit_time_ms: Some(100_000) };
        let duplicate = |stopped_at| v1::Move { is_duplicate: true, stopped_at, current_at_ms: 100_000 };
        assert_eq!([0, 8, 9, 10].map(|txid| change.is_missing_from(duplicate(txid))), [true, true, false, false]);
        let disk = |current_at_ms| v1::Move { current_at_ms, ..v1::Move::default() };
        let times = [i64::MIN, 39_999, 40_000, i64::MAX];
        assert_eq!(times.map(|time| change.is_missing_from(disk(time))), [true, true, false, false]);
        assert!(!LastChange { commit_time_ms: None, ..change }.is_missing_from(disk(0)));
    }
}
