//! The last transaction that changed a database.

use seawall_proto::position::Txid;
use seawall_replica::state::SegmentRecord;

/// How many segments without a change are skipped at most.
const MAX_SKIPPED: usize = 1000;

/// The last transaction up to `head` that changed a database, as far as is known: a recovery skips txids after it.
/// `record_after` returns the first record that ends after a txid.
pub(super) fn last_change(head: Txid, record_after: impl Fn(Txid) -> Option<SegmentRecord>) -> Txid {
    let mut txid = head;
    for _ in 0..MAX_SKIPPED {
        let record = txid.0.checked_sub(1).and_then(|before| record_after(Txid(before)));
        match record.filter(|record| record.last == txid && record.checksum_before == record.checksum_after) {
            Some(empty) => txid = Txid(empty.first.0.saturating_sub(1)),
            None => break,
        }
    }
    txid
}

#[cfg(test)]
mod tests {
    use seawall_proto::checksum::Checksum;
    use seawall_proto::position::{Epoch, Lineage, PageSize};

    use super::*;

    /// The last change before txid 9 with these records: first and last txid, and whether they change anything.
    fn last_change(records: &[(u64, u64, bool)]) -> u64 {
        let record = |&(first, last, changes): &(u64, u64, bool)| SegmentRecord {
            lineage: Lineage(5),
            epoch: Epoch(1),
            first: Txid(first),
            last: Txid(last),
            checksum_before: Checksum(u64::from(changes)),
            checksum_after: Checksum(0),
            commit_time_ms: 0,
            page_size: PageSize::new(4096).unwrap(),
            page_count: 1,
            bytes: 100,
            entries: vec![1],
        };
        super::last_change(Txid(9), |txid| records.iter().map(record).find(|record| record.last > txid)).0
    }

    #[test]
    fn skips_are_no_change() {
        assert_eq!(last_change(&[(9, 9, true)]), 9);
        assert_eq!(last_change(&[(1, 3, true), (4, 7, false), (8, 9, false)]), 3);
        assert_eq!(last_change(&[]), 9, "everything is forgotten");
        assert_eq!(last_change(&[(4, 9, false)]), 3, "what came before is forgotten");
        assert_eq!(last_change(&[(1, 9, false)]), 0);
    }
}
