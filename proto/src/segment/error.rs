//! Errors in segments.

use super::header::{InvalidHeader, SegmentKind};
use crate::checksum::Checksum;
use crate::position::{PageNumber, PageSize, Txid};

/// Why the encoder refused its input. The segment is then unusable: begin a new one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// The header is invalid.
    #[error(transparent)]
    Header(#[from] InvalidHeader),
    /// Pages count from 1.
    #[error("transaction {txid}: page 0 does not exist: pages count from 1")]
    PageZero {
        /// The open transaction.
        txid: Txid,
    },
    /// The lock page is never shipped.
    #[error("transaction {txid}: page {} is the lock page, which is never shipped", page.0)]
    LockPage {
        /// The open transaction.
        txid: Txid,
        /// The lock page.
        page: PageNumber,
    },
    /// The bytes are not one page.
    #[error("transaction {txid}: page {} has {found} bytes, but the page size is {expected}", page.0)]
    PageLength {
        /// The open transaction.
        txid: Txid,
        /// The page.
        page: PageNumber,
        /// The page size in bytes.
        expected: u32,
        /// The length that was given.
        found: usize,
    },
    /// The database does not have pages beyond its size.
    #[error("transaction {txid} carries page {}, but the database ends at page {page_count}: leave such pages out", page.0)]
    PageBeyondEnd {
        /// The transaction.
        txid: Txid,
        /// The highest page in the transaction.
        page: PageNumber,
        /// The database's size in pages.
        page_count: u32,
    },
    /// The transaction has more pages than its record can count.
    #[error("transaction {txid} carries more than {} pages", u32::MAX)]
    TooManyPages {
        /// The open transaction.
        txid: Txid,
    },
    /// The header promised fewer transactions.
    #[error("transaction {last} was to be the segment's last, but another one came")]
    TooManyTransactions {
        /// The last transaction according to the header.
        last: Txid,
    },
    /// The header promised more transactions, or the last one was not committed.
    #[error("the segment was to end with transaction {last}, but transaction {next} was never committed")]
    MissingTransactions {
        /// The transaction that is open or comes next.
        next: Txid,
        /// The last transaction according to the header.
        last: Txid,
    },
    /// Commit times never decrease.
    #[error("transaction {txid} was committed at {time_ms} ms, before the previous one at {previous_ms} ms")]
    CommitTimeDecreases {
        /// The transaction.
        txid: Txid,
        /// Its commit time.
        time_ms: i64,
        /// The previous commit time.
        previous_ms: i64,
    },
    /// A commit states a wrong number of pages. Only happens with segments from other writers.
    #[error("transaction {txid} states {stated} pages but carries {found}")]
    PagesMiscounted {
        /// The transaction.
        txid: Txid,
        /// The stated number.
        stated: u32,
        /// The actual number.
        found: u32,
    },
    /// A transaction does not match the kind of its segment. Only happens with segments from other writers.
    #[error("transaction {txid} does not fit a segment of kind {kind:?}")]
    Kind {
        /// The transaction.
        txid: Txid,
        /// The segment's kind.
        kind: SegmentKind,
    },
}

/// Why bytes are not a valid segment. Get the segment from another source.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SegmentError {
    /// They do not begin with the magic bytes.
    #[error("not a segment: it does not begin with a segment's magic bytes")]
    NotASegment,
    /// The format is newer.
    #[error("segment format version {found} is not known to this program (it reads version 1): upgrade Seawall")]
    UnknownVersion {
        /// The version found.
        found: u16,
    },
    /// The header is intact, but invalid.
    #[error("the segment's header is invalid: {0}")]
    Header(#[from] InvalidHeader),
    /// A checksum or a length shows damage.
    #[error("the segment is damaged at byte {offset}: {what}")]
    Damaged {
        /// Where the damaged part begins.
        offset: u64,
        /// What is wrong.
        what: &'static str,
    },
    /// The bytes are intact, but their writer broke a rule of the format.
    #[error("the segment breaks the format's rules in the part at byte {offset}: {what}")]
    Inconsistent {
        /// Where the part begins.
        offset: u64,
        /// Which rule it breaks.
        what: &'static str,
    },
    /// The bytes are intact, but a transaction is invalid.
    #[error("the segment breaks the format's rules in the part at byte {offset}: {rule}")]
    Rule {
        /// Where the part begins.
        offset: u64,
        /// Which rule it breaks.
        rule: EncodeError,
    },
    /// The segment ends too early.
    #[error("the segment is cut off: it ends after {bytes} bytes")]
    Truncated {
        /// The number of bytes that there are.
        bytes: u64,
    },
    /// More bytes follow the segment.
    #[error("the segment is {bytes} bytes long, but more bytes follow")]
    TrailingBytes {
        /// The length of the segment in bytes.
        bytes: u64,
    },
}

/// Why segments cannot be joined or squashed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MergeError {
    /// No segments were given.
    #[error("no segments were given")]
    NoSegments,
    /// A segment is damaged.
    #[error("the segment of transaction {} (number {number} of those given): {cause}", after.next())]
    Segment {
        /// Its index, from 0.
        number: usize,
        /// The last transaction before it (0 if it is the first).
        after: Txid,
        /// What is wrong.
        cause: SegmentError,
    },
    /// A segment has only one page size.
    #[error("the page size changes from {} to {} bytes at transaction {first}: cut there", expected.bytes(), found.bytes())]
    PageSizeChanges {
        /// The page size of the segments before.
        expected: PageSize,
        /// The page size of the next segment.
        found: PageSize,
        /// The next segment's first transaction.
        first: Txid,
    },
    /// Transactions are missing or overlap.
    #[error("transaction {first} does not follow transaction {last}")]
    NotAdjacent {
        /// The last transaction before.
        last: Txid,
        /// The first transaction of the next segment.
        first: Txid,
    },
    /// The next segment continues another state.
    #[error("the state after transaction {txid} has checksum {expected}, but the next segment continues from {found}")]
    Checksum {
        /// The last transaction before.
        txid: Txid,
        /// The checksum after it.
        expected: Checksum,
        /// The checksum that the next segment continues from.
        found: Checksum,
    },
    /// Commit times never decrease.
    #[error("transaction {first} was committed before transaction {last}")]
    CommitTimeDecreases {
        /// The last transaction before.
        last: Txid,
        /// The first transaction of the next segment.
        first: Txid,
    },
    /// Joining keeps every transaction, but a squashed segment no longer has them.
    #[error(
        "the segment of transactions {first} to {last} is squashed: only segments with every transaction can be joined"
    )]
    Squashed {
        /// Its first transaction.
        first: Txid,
        /// Its last transaction.
        last: Txid,
    },
    /// The merged segment would be invalid.
    #[error(transparent)]
    Encode(#[from] EncodeError),
}
