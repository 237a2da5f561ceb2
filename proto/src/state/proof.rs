//! Proves that a segment leads from one database state to the next.

use super::page_vector::{MisfitError, PageRecord, PageVector};
use crate::checksum::Checksum;
use crate::position::{PageNumber, PageSize, Position, Txid};
use crate::segment::{SegmentHeader, Transaction};

/// Why a segment does not continue a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProofError {
    /// Transactions are missing in between.
    #[error("transactions {first} to {last} do not continue txid {at}")]
    Gap {
        /// The segment's first transaction.
        first: Txid,
        /// Its last.
        last: Txid,
        /// The state's txid.
        at: Txid,
    },
    /// It continues another state.
    #[error("it continues from checksum {before}, but txid {at} has {reached}")]
    OtherState {
        /// The checksum that it continues from.
        before: Checksum,
        /// The state's txid.
        at: Txid,
        /// The state's checksum.
        reached: Checksum,
    },
    /// It begins before the state, but has another page size.
    #[error("it has another page size than txid {at}, which it covers")]
    OtherPageSize {
        /// The state's txid.
        at: Txid,
    },
    /// A page or a commit came before the header.
    #[error("its content comes before its header")]
    NoHeader,
    /// A transaction does not fit the database before it.
    #[error("txid {txid}: {misfit}")]
    Misfit {
        /// The transaction.
        txid: Txid,
        /// What is wrong with its pages.
        misfit: MisfitError,
    },
    /// A transaction leads to another checksum than it states.
    #[error("txid {txid} gives checksum {found}, not {stated}")]
    Checksum {
        /// The transaction.
        txid: Txid,
        /// The actual checksum.
        found: Checksum,
        /// The stated checksum.
        stated: Checksum,
    },
}

/// A database state, identified by a record of each page, that segments advance.
///
/// Each segment must continue the state, and each transaction must lead to its stated checksum. Transactions that the
/// state already includes may be repeated. After an error, the pages may belong to no state at all, unless the error
/// came from [`StateProof::begin`] or [`StateProof::foresee`].
#[derive(Clone, Debug)]
pub struct StateProof<R = Checksum> {
    position: Position,
    commit_time_ms: i64,
    pages: Option<PageVector<R>>,
    /// Before this transaction, some pages may be newer than the state.
    exact_from: Txid,
    /// The page size of the current segment.
    incoming: Option<PageSize>,
}

impl<R: PageRecord> StateProof<R> {
    /// The empty database.
    pub const fn empty() -> Self {
        Self {
            position: Position { txid: Txid::NONE, checksum: Checksum::EMPTY },
            commit_time_ms: 0,
            pages: None,
            exact_from: Txid::NONE,
            incoming: None,
        }
    }

    /// The state at `position`, committed at `commit_time_ms` (milliseconds since 1970), with these `pages`.
    /// [`StateProof::is_consistent`] tells whether they match.
    pub fn at(position: Position, commit_time_ms: i64, pages: PageVector<R>) -> Self {
        Self { position, commit_time_ms, pages: Some(pages), ..Self::empty() }
    }

    /// The same, but some pages may already be newer, by transactions up to `txid`. Checksums are compared only from
    /// that one on.
    #[must_use]
    pub fn exact_from(self, txid: Txid) -> Self {
        Self { exact_from: txid, ..self }
    }

    /// The state.
    pub const fn position(&self) -> Position {
        self.position
    }

    /// The database's size in pages.
    pub fn page_count(&self) -> u32 {
        self.pages.as_ref().map_or(0, PageVector::page_count)
    }

    /// When the state was committed, in milliseconds since 1970; 0 for the empty database.
    pub const fn commit_time_ms(&self) -> i64 {
        self.commit_time_ms
    }

    /// The pages, including those of an open transaction. `None` before the first page.
    pub const fn pages(&self) -> Option<&PageVector<R>> {
        self.pages.as_ref()
    }

    /// Whether the pages match the state's checksum.
    pub fn is_consistent(&self) -> bool {
        self.checksum() == self.position.checksum
    }

    /// Whether the state includes this transaction.
    pub fn includes(&self, txid: Txid) -> bool {
        txid <= self.position.txid
    }

    /// Begins a segment with this header.
    ///
    /// # Errors
    /// It does not continue the state, which is unchanged.
    pub fn begin(&mut self, header: &SegmentHeader) -> Result<(), ProofError> {
        let Position { txid: at, checksum: reached } = self.position;
        let SegmentHeader { first, last, checksum_before: before, page_size, .. } = *header;
        if first > at.next() {
            return Err(ProofError::Gap { first, last, at });
        }
        if first == at.next() && before != reached {
            return Err(ProofError::OtherState { before, at, reached });
        }
        if first <= at && self.page_size() != Some(page_size) {
            return Err(ProofError::OtherPageSize { at });
        }
        self.incoming = Some(page_size);
        Ok(())
    }

    /// Adds a page of the next transaction, which the state must not include yet.
    ///
    /// # Errors
    /// [`ProofError::NoHeader`], [`ProofError::Misfit`].
    pub fn page(&mut self, page: PageNumber, record: R) -> Result<(), ProofError> {
        let txid = self.position.txid.next();
        self.open()?.put(page, record).map_err(|misfit| ProofError::Misfit { txid, misfit })
    }

    /// Ends a transaction, and advances the state to it unless the state already includes it.
    ///
    /// # Errors
    /// It does not lead to its stated checksum.
    pub fn commit(&mut self, transaction: &Transaction) -> Result<(), ProofError> {
        let Transaction { txid, page_count, commit_time_ms, checksum_after: stated, .. } = *transaction;
        if self.includes(txid) {
            return self.agrees(transaction);
        }
        self.open()?.commit(page_count).map_err(|misfit| ProofError::Misfit { txid, misfit })?;
        let found = self.checksum();
        if txid >= self.exact_from && found != stated {
            return Err(ProofError::Checksum { txid, found, stated });
        }
        self.position = Position { txid, checksum: stated };
        self.commit_time_ms = commit_time_ms;
        Ok(())
    }

    /// Checks whether `pages` (in ascending order, without duplicates) and the end of their `transaction` would lead to
    /// its stated checksum, without changing anything. There must be no open transaction.
    ///
    /// # Errors
    /// As [`StateProof::commit`].
    pub fn foresee(
        &self,
        pages: impl IntoIterator<Item = (PageNumber, Checksum)>,
        transaction: &Transaction,
    ) -> Result<(), ProofError> {
        let Transaction { txid, page_count, checksum_after: stated, .. } = *transaction;
        if self.includes(txid) {
            return self.agrees(transaction);
        }
        let incoming = self.incoming.ok_or(ProofError::NoHeader)?;
        let found = match &self.pages {
            Some(vector) if vector.page_size() == incoming => vector.sum_with(pages, page_count),
            _ => PageVector::<R>::new(incoming).sum_with(pages, page_count),
        };
        let found = found.map_err(|misfit| ProofError::Misfit { txid, misfit })?;
        if found == stated { Ok(()) } else { Err(ProofError::Checksum { txid, found, stated }) }
    }

    /// The page size; `None` before the first page.
    pub fn page_size(&self) -> Option<PageSize> {
        self.pages.as_ref().map(PageVector::page_size)
    }

    fn checksum(&self) -> Checksum {
        self.pages.as_ref().map_or(Checksum::EMPTY, PageVector::sum)
    }

    /// Compares a repeated transaction with the state, if it is the last one included.
    fn agrees(&self, transaction: &Transaction) -> Result<(), ProofError> {
        let Position { txid, checksum: found, .. } = self.position;
        let stated = transaction.checksum_after;
        if transaction.txid == txid && stated != found {
            return Err(ProofError::Checksum { txid, found, stated });
        }
        Ok(())
    }

    /// The pages. If their size changes, the database starts empty.
    fn open(&mut self) -> Result<&mut PageVector<R>, ProofError> {
        let incoming = self.incoming.ok_or(ProofError::NoHeader)?;
        let kept = self.pages.take().filter(|pages| pages.page_size() == incoming);
        Ok(self.pages.insert(kept.unwrap_or_else(|| PageVector::new(incoming))))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::segment::SegmentKind;

    fn header(state: &StateProof, page_size: u32, last: u64) -> SegmentHeader {
        let Position { txid, checksum } = state.position();
        let page_size = PageSize::new(page_size).unwrap();
        let (first, last) = (txid.next(), Txid(last));
        SegmentHeader { page_size, first, last, checksum_before: checksum, kind: SegmentKind::Log }
    }

    fn transaction(txid: u64, page_count: u32, pages: &BTreeMap<PageNumber, Checksum>, checksum: u64) -> Transaction {
        let (txid, pages, checksum_after) = (Txid(txid), pages.len() as u32, Checksum(checksum));
        Transaction { txid, page_count, commit_time_ms: 7, checksum_after, pages, resync: false }
    }

    proptest! {
        /// Compares it with a plain map. Some transactions state a wrong checksum.
        #[test]
        fn goes_on_along_what_is_true_and_along_nothing_else(
            transactions in proptest::collection::vec(
                (proptest::collection::btree_map((1..12_u32).prop_map(PageNumber), (1..u64::MAX).prop_map(Checksum), 0..12),
                 0..12_u32, any::<bool>(), any::<bool>()),
                1..12),
        ) {
            let mut state = StateProof::empty();
            let (mut model, mut size) = (BTreeMap::new(), 512);
            for (mut pages, page_count, lies, other_size) in transactions {
                let txid = state.position().txid.0 + 1;
                if other_size {
                    size = if size == 512 { 1024 } else { 512 };
                }
                pages.retain(|page, _| page.0 <= page_count);
                let mut next = if other_size { BTreeMap::new() } else { model.clone() };
                next.extend(pages.clone());
                next.retain(|page: &PageNumber, _| page.0 <= page_count);
                let sum = next.values().fold(0, |sum, hash: &Checksum| sum ^ hash.0);
                let transaction = transaction(txid, page_count, &pages, if lies { sum ^ 1 } else { sum });
                state.begin(&header(&state, size, txid)).unwrap();
                let before = state.clone();
                let foreseen = state.foresee(pages.clone(), &transaction);
                pages.iter().for_each(|(page, hash)| state.page(*page, *hash).unwrap());
                let committed = state.commit(&transaction);
                prop_assert_eq!(foreseen, committed);
                prop_assert_eq!(committed.is_ok(), !lies && next.len() == page_count as usize);
                if committed.is_ok() {
                    prop_assert!(state.is_consistent() && state.page_count() == page_count);
                    prop_assert_eq!(state.commit(&transaction), Ok(()), "it may come again");
                    model = next;
                } else {
                    state = before;
                    size = state.page_size().map_or(512, PageSize::bytes);
                }
            }
        }
    }

    #[test]
    fn refuses_segments_that_do_not_continue_it() {
        let page_size = PageSize::new(512).unwrap();
        let position = Position { txid: Txid(5), checksum: Checksum(9) };
        let mut state = StateProof::at(position, 7, PageVector::from_records(page_size, vec![Checksum(9)]));
        let good = header(&state, 512, 8);
        assert_eq!(state.begin(&good), Ok(()));
        let copy = state.clone();
        let refused = |header| copy.clone().begin(&header).unwrap_err();
        assert!(matches!(refused(SegmentHeader { first: Txid(7), ..good }), ProofError::Gap { .. }));
        assert!(matches!(
            refused(SegmentHeader { checksum_before: Checksum(1), ..good }),
            ProofError::OtherState { .. }
        ));
        let earlier = SegmentHeader { first: Txid(4), checksum_before: Checksum(1), ..good };
        assert_eq!(state.begin(&earlier), Ok(()), "what it includes may come again");
        let other = SegmentHeader { page_size: PageSize::new(1024).unwrap(), ..earlier };
        assert!(matches!(refused(other), ProofError::OtherPageSize { .. }));
        let last = transaction(5, 1, &BTreeMap::new(), 1);
        assert!(matches!(state.commit(&last), Err(ProofError::Checksum { .. })), "but not say otherwise");
    }
}
