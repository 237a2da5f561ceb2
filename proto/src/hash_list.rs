//! Lists of page hashes at a destination: `<database>/@hashes/<txid>-<start>-<checksum>-<page size>`.
//!
//! A list has the hash of each page of one state, from page 1 on, as 8 bytes (little-endian); the lock page has 0. Their
//! XOR is the checksum in the name, which proves the list. Another cluster reads it to learn which pages differ from its
//! own, without reading the pages.

use std::fmt;
use std::str::FromStr;

use crate::checksum::Checksum;
use crate::position::{PageSize, Position, Txid};

/// The length of a hash, in bytes.
pub const HASH_BYTES: u64 = 8;

/// The name of a list, below its database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashListName {
    /// The state of the pages.
    pub state: Position,
    /// As in [`ObjectName`](crate::object_name::ObjectName).
    pub start: u64,
    /// The size of the pages.
    pub page_size: PageSize,
}

/// The text is not the name of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a list of page hashes: expected @hashes/TXID-START-CHECKSUM-PAGESIZE")]
pub struct InvalidHashListName;

/// The prefix of the lists, below their database.
pub const HASH_LISTS: &str = "@hashes/";

/// The hashes in the bytes of a list. Bytes after the last whole hash are ignored.
pub fn read_hashes(bytes: &[u8]) -> impl Iterator<Item = Checksum> {
    let (hashes, _) = bytes.as_chunks::<8>();
    hashes.iter().map(|hash| Checksum(u64::from_le_bytes(*hash)))
}

impl fmt::Display for HashListName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { txid, checksum } = self.state;
        write!(f, "{HASH_LISTS}{:016x}-{:08x}-{checksum}-{}", txid.0, self.start, self.page_size.bytes())
    }
}

impl FromStr for HashListName {
    type Err = InvalidHashListName;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let mut parts = text.strip_prefix(HASH_LISTS)?.split('-');
            let mut hex = || u64::from_str_radix(parts.next()?, 16).ok();
            let (txid, start, checksum) = (Txid(hex()?), hex()?, Checksum(hex()?));
            let page_size = PageSize::new(parts.next()?.parse().ok()?).ok()?;
            let name = Self { state: Position { txid, checksum }, start, page_size };
            // Accept only the exact spelling that this module writes.
            (name.to_string() == text).then_some(name)
        };
        parse().ok_or(InvalidHashListName)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn names_read_back(start: u64, txid: u64, checksum: u64, size in 9..17_u32) {
            let state = Position { txid: Txid(txid), checksum: Checksum(checksum) };
            let name = HashListName { state, start, page_size: PageSize::new(1 << size).unwrap() };
            prop_assert_eq!(name.to_string().parse(), Ok(name));
            prop_assert!(name.to_string().starts_with(HASH_LISTS));
            prop_assert!(name.to_string().parse::<crate::object_name::ObjectName>().is_err());
        }

        #[test]
        fn any_text_parses_or_is_refused(text in ".{0,80}") {
            if let Ok(name) = text.parse::<HashListName>() {
                prop_assert_eq!(name.to_string(), text);
            }
        }
    }

    #[test]
    fn a_cut_hash_is_left_out() {
        let bytes = [1_u64, 2].map(u64::to_le_bytes).concat();
        assert_eq!(read_hashes(&bytes).collect::<Vec<_>>(), [Checksum(1), Checksum(2)]);
        assert_eq!(read_hashes(&bytes[..15]).collect::<Vec<_>>(), [Checksum(1)]);
    }
}
