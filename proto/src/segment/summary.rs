//! The summary of a segment.

use super::header::SegmentHeader;
use crate::checksum::Checksum;
use crate::position::Position;

/// The summary of a segment, which is known at its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentSummary {
    /// Its header.
    pub header: SegmentHeader,
    /// The database's checksum after the last transaction.
    pub checksum_after: Checksum,
    /// The database's size in pages after the last transaction, including the lock page.
    pub page_count: u32,
    /// The commit time of the first transaction, in milliseconds since 1970.
    pub first_commit_time_ms: i64,
    /// The commit time of the last transaction, in milliseconds since 1970.
    pub last_commit_time_ms: i64,
    /// The number of transactions; 1 for a squashed segment, however many it merges.
    pub transactions: u64,
    /// The number of pages. A page that occurs twice counts twice.
    pub pages: u64,
    /// The number of frames.
    pub frames: u64,
    /// The length of the encoded segment, in bytes.
    pub bytes: u64,
}

impl SegmentSummary {
    /// The state after the segment's last transaction.
    pub fn position_after(&self) -> Position {
        Position { txid: self.header.last, checksum: self.checksum_after }
    }
}
