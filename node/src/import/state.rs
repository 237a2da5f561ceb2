//! A state of the database, and how a file changes it.

use seawall_litestream::LtxHeader;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, Position, Txid};
use seawall_proto::state::{MisfitError, PageVector};

/// What an LTX file changes.
pub(super) struct Changes {
    pub(super) header: LtxHeader,
    /// The file's checksum.
    pub(super) digest: u64,
    /// The pages with their hashes, ascending.
    pub(super) pages: Vec<(PageNumber, Checksum)>,
}

/// A state, known by the hash of each page.
pub(super) struct State {
    pub(super) txid: Txid,
    /// When it was captured, in milliseconds since 1970.
    pub(super) time_ms: i64,
    pub(super) pages: PageVector,
}

impl State {
    /// The database's checksum.
    pub(super) fn checksum(&self) -> Checksum {
        self.pages.sum()
    }

    /// Its place in the history.
    pub(super) fn position(&self) -> Position {
        Position { txid: self.txid, checksum: self.checksum() }
    }

    /// The checksum that the changes lead to.
    ///
    /// # Errors
    /// [`MisfitError`] if pages are missing.
    pub(super) fn checksum_with(&self, changes: &Changes) -> Result<Checksum, MisfitError> {
        let pages = changes.pages.iter().copied();
        let LtxHeader { page_size, page_count, .. } = changes.header;
        if page_size == self.pages.page_size() {
            self.pages.sum_with(pages, page_count)
        } else {
            PageVector::<Checksum>::new(page_size).sum_with(pages, page_count)
        }
    }

    /// Applies changes for which [`State::checksum_with`] succeeded.
    ///
    /// # Errors
    /// The same as of that function.
    pub(super) fn apply(&mut self, changes: &Changes) -> Result<(), MisfitError> {
        let LtxHeader { page_size, page_count, last, time_ms, .. } = changes.header;
        if page_size != self.pages.page_size() {
            self.pages = PageVector::new(page_size);
        }
        changes.pages.iter().try_for_each(|(page, hash)| self.pages.put(*page, *hash))?;
        self.pages.commit(page_count)?;
        self.txid = last;
        // Clocks may go back, but the times of a history must not.
        self.time_ms = self.time_ms.max(time_ms);
        Ok(())
    }
}
