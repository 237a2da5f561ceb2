//! Records of the position log.

use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Epoch, Incarnation, PageSize, Txid};

/// One accepted segment in the position log: its transactions, their checksums, and where its bytes are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentRecord {
    /// Its incarnation.
    pub incarnation: Incarnation,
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
    /// Whether it is one merged transaction that skips txids which the history has used outside the cluster.
    pub is_skip: bool,
    /// Indexes of the log entries that carry its parts, in order.
    pub entries: Vec<u64>,
}

impl SegmentRecord {
    /// Whether `next` can be joined to this segment. A joined segment has one page size, and every txid of its range.
    /// And it has one claim, because commit times may go back with a new generation.
    pub fn can_join(&self, next: &Self) -> bool {
        (next.epoch, next.first, next.page_size) == (self.epoch, self.last.next(), self.page_size)
            && !self.is_skip
            && !next.is_skip
    }
}
