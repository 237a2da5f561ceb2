//! Positions, which identify exact states of a database.

use std::fmt;

use crate::checksum::Checksum;
use crate::v1;

/// The number of a transaction in a database's history. Txids only grow, but may skip numbers. 0 stands for "none yet",
/// the empty database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Txid(pub u64);

impl Txid {
    /// The empty database, before the first transaction.
    pub const NONE: Self = Self(0);

    /// The txid after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for Txid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Tells a database in a cluster from one of the same name that was removed, or that another cluster has. A later one
/// is greater: 42 bits are the time of its first claim, in milliseconds since 1970, and 22 are random.
///
/// Only nodes and agents know it. A database's history goes on across incarnations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u64);

impl Incarnation {
    const RANDOM_BITS: u32 = 22;

    /// An incarnation that begins at `time_ms`, milliseconds since 1970.
    pub fn new(time_ms: i64, random: u64) -> Self {
        const MAX_TIME: u64 = u64::MAX >> Incarnation::RANDOM_BITS;
        let time = u64::try_from(time_ms).unwrap_or_default().clamp(1, MAX_TIME);
        Self(time << Self::RANDOM_BITS | random & ((1 << Self::RANDOM_BITS) - 1))
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// The transactions from `first` to `last`, for people: `txid 3 to 5`, or `txid 3`.
pub fn show_txids(first: Txid, last: Txid) -> String {
    if first == last { format!("txid {first}") } else { format!("txid {first} to {last}") }
}

/// The writer's fencing token; it grows by one with each claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u64);

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Names one exact database state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Position {
    /// The last transaction it includes.
    pub txid: Txid,
    /// The checksum of the whole database after that transaction.
    pub checksum: Checksum,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.txid, self.checksum)
    }
}

impl From<&v1::Head> for Position {
    fn from(head: &v1::Head) -> Self {
        Self { txid: Txid(head.txid), checksum: Checksum(head.checksum) }
    }
}

impl From<v1::State> for Position {
    fn from(state: v1::State) -> Self {
        Self { txid: Txid(state.txid), checksum: Checksum(state.checksum) }
    }
}

impl From<Position> for v1::State {
    fn from(position: Position) -> Self {
        Self { txid: position.txid.0, checksum: position.checksum.0 }
    }
}

/// A page of a database, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PageNumber(pub u32);

/// The size of a page: a power of two from 512 to 65536 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PageSize(u32);

/// The number is not a page size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is not a page size: SQLite's are powers of two from 512 to 65536")]
pub struct InvalidPageSize(pub u32);

impl PageSize {
    /// The page size of `bytes` bytes.
    ///
    /// # Errors
    /// [`InvalidPageSize`] unless it is a power of two from 512 to 65536.
    pub const fn new(bytes: u32) -> Result<Self, InvalidPageSize> {
        if bytes.is_power_of_two() && bytes >= 512 && bytes <= 65536 {
            Ok(Self(bytes))
        } else {
            Err(InvalidPageSize(bytes))
        }
    }

    /// In bytes.
    pub const fn bytes(self) -> u32 {
        self.0
    }

    /// The page with byte 2^30, where SQLite keeps its locks. It is never shipped or hashed, and restored as zeros
    /// (SQLite file format, section 1.7).
    pub const fn lock_page(self) -> PageNumber {
        PageNumber(0x4000_0000 / self.0 + 1)
    }

    /// The offset of a page in the database file, in bytes.
    pub const fn offset_of(self, page: PageNumber) -> u64 {
        (page.0 as u64 - 1) * self.0 as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_page_holds_byte_two_to_the_thirty() {
        for shift in 9..=16 {
            let size = PageSize::new(1 << shift).unwrap();
            let start = size.offset_of(size.lock_page());
            assert!(start <= 1 << 30 && 1 << 30 < start + u64::from(size.bytes()));
        }
    }

    #[test]
    fn refuses_numbers_that_are_no_page_size() {
        for bytes in [0, 1, 256, 513, 4095, 65537, 131_072] {
            assert_eq!(PageSize::new(bytes), Err(InvalidPageSize(bytes)));
        }
    }
}
