//! The first page of a copy that SQLite writes. Some numbers in its header are the copy's own; the rest is the
//! source's.

use std::ops::Range;

/// The database header (SQLite file format, section 1.3).
pub(super) const HEADER_BYTES: usize = 100;

/// Whether the database is in WAL mode: one byte for writers and one for readers.
const VERSIONS: Range<usize> = 18..20;
/// The file change counter. SQLite sets it whenever it writes the page.
const CHANGES: Range<usize> = 24..28;
/// How many pages are free.
const FREE_PAGES: Range<usize> = 36..40;
/// Tells connections that the schema has changed.
const SCHEMA_COOKIE: Range<usize> = 40..44;
/// Not 0 if auto-vacuum is on.
const AUTO_VACUUM: Range<usize> = 52..56;
/// Not 0 if that waits for `PRAGMA incremental_vacuum`.
const INCREMENTAL_VACUUM: Range<usize> = 64..68;
/// Which version of SQLite wrote last, and at which change. SQLite sets these, too.
const WRITER: Range<usize> = 92..100;

/// The header of the source's first page, of which the copy replaces some numbers with its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FirstPage {
    /// The source's header.
    pub(super) header: [u8; HEADER_BYTES],
    /// How far the copy's schema cookie is ahead of the source's.
    pub(super) ahead: u32,
}

impl FirstPage {
    /// From the source's first page `bytes`, for a copy whose schema cookie is this far `ahead`.
    pub(super) fn of(bytes: &[u8], ahead: u32) -> Option<Self> {
        Some(Self { header: *bytes.first_chunk()?, ahead })
    }

    /// Returns the copy's first page, made from the source's `bytes`.
    pub(super) fn to_copy(self, bytes: &[u8]) -> Vec<u8> {
        let mut page = bytes.to_vec();
        page[VERSIONS].fill(2);
        page[SCHEMA_COOKIE].copy_from_slice(&schema_cookie(bytes).wrapping_add(self.ahead).to_be_bytes());
        // Otherwise SQLite would vacuum the copy with the next commit, although the source's application has not done
        // so yet. With `auto_vacuum = FULL`, a source hardly ever has free pages.
        if page[AUTO_VACUUM] != [0; 4] && page[FREE_PAGES] != [0; 4] {
            page[INCREMENTAL_VACUUM].copy_from_slice(&1_u32.to_be_bytes());
        }
        page
    }

    /// Returns the source's first page, made from the copy's, `found`; `None` if `found` does not come from it.
    pub(super) fn to_source(self, found: &[u8]) -> Option<Vec<u8>> {
        let mut source = found.to_vec();
        source.get_mut(..HEADER_BYTES)?.copy_from_slice(&self.header);
        let mut expected = self.to_copy(&source);
        for range in [CHANGES, WRITER] {
            expected[range.clone()].copy_from_slice(&found[range]);
        }
        (expected == found).then_some(source)
    }
}

/// Whether the database with this first page vacuums only when it is told to.
pub(super) fn is_incremental(page: &[u8]) -> bool {
    page[INCREMENTAL_VACUUM] != [0; 4]
}

/// The schema cookie in a first page.
pub(super) fn schema_cookie(page: &[u8]) -> u32 {
    page[SCHEMA_COOKIE].iter().fold(0, |number, byte| number << 8 | u32::from(*byte))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_sources_page_comes_back_from_the_copys_and_from_no_other(
            source in proptest::collection::vec(any::<u8>(), 512), ahead: u32, counters: [u8; 12],
            at in 0..512_usize, other in 1..=255_u8
        ) {
            let first = FirstPage::of(&source, ahead).unwrap();
            let mut copy = first.to_copy(&source);
            copy[CHANGES].copy_from_slice(&counters[..4]);
            copy[WRITER].copy_from_slice(&counters[4..]);
            prop_assert_eq!(first.to_source(&copy), Some(source.clone()));
            prop_assert_eq!(schema_cookie(&copy), schema_cookie(&source).wrapping_add(ahead));
            if !CHANGES.contains(&at) && !WRITER.contains(&at) {
                copy[at] ^= other;
                prop_assert_ne!(first.to_source(&copy), Some(source));
            }
        }
    }
}
