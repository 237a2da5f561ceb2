//! Records of the position log.

use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Epoch, Lineage, PageSize, Txid};

/// One accepted segment in the position log: its transactions, their checksums, and where its bytes are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentRecord {
    /// Its lineage.
    pub lineage: Lineage,
    /// The epoch it was accepted under.
    pub epoch: Epoch,
    /// Its first transaction.
    pub first: Txid,
    /// Its last transaction.
    pub last: Txid,
    /// The database's checksum before the first.
    pub checksum_before: Checksum,
    /// The database's checksum after the last.
    pub checksum_after: Checksum,
    /// Commit time of the last transaction, milliseconds since 1970.
    pub commit_time_ms: i64,
    /// Page size after the last.
    pub page_size: PageSize,
    /// Pages after the last.
    pub page_count: u32,
    /// Encoded bytes of the whole segment.
    pub bytes: u64,
    /// Indexes of the log entries that carry its parts, in order.
    pub entries: Vec<u64>,
}

impl SegmentRecord {
    /// Whether this may be a skip: a recovered cluster passes over txids that a destination has used. Transactions that
    /// undo each other look the same.
    pub fn may_be_skip(&self) -> bool {
        self.first < self.last && self.checksum_before == self.checksum_after
    }

    /// Whether `next` can be joined to this segment. A joined segment has one page size, and every txid of its range.
    pub fn can_join(&self, next: &Self) -> bool {
        (next.lineage, next.first, next.page_size) == (self.lineage, self.last.next(), self.page_size)
            && !self.may_be_skip()
            && !next.may_be_skip()
    }
}
