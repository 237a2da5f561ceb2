//! A database's history has no gap, never branches, and contains no append of a fenced epoch.
//!
//! Source: Seawall's design, "checked appends": when an append is applied, its epoch is current, its first txid follows
//! the head, and its checksum before is the head's; and promise 3, "one writer".

use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Epoch, Txid};

/// A record of the position log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The epoch under which it was accepted.
    pub epoch: Epoch,
    /// Its first transaction.
    pub first: Txid,
    /// Its last transaction.
    pub last: Txid,
    /// The checksum before the first.
    pub before: Checksum,
    /// The checksum after the last.
    pub after: Checksum,
}

/// The end of a chain of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    /// The newest epoch in the chain.
    pub epoch: Epoch,
    /// The last transaction.
    pub txid: Txid,
    /// The checksum after it.
    pub checksum: Checksum,
}

/// Appends `link` to the chain that ends at `end`. Without an `end`, any link may start the chain.
///
/// # Errors
/// Describes why it does not fit.
pub fn check(end: Option<&End>, link: &Link) -> Result<End, String> {
    let Link { epoch, first, last, before, after } = *link;
    if first > last || first == Txid::NONE {
        return Err(format!("a record contains the transactions {first} to {last}"));
    }
    if let Some(end) = end {
        if first.0 != end.txid.0 + 1 {
            return Err(format!("transaction {first} follows {}", end.txid));
        }
        if before != end.checksum {
            return Err(format!(
                "transaction {first} starts from {before}, but {} ended with {}",
                end.txid, end.checksum
            ));
        }
        if epoch < end.epoch {
            return Err(format!("transaction {first} has epoch {epoch}, but follows one of epoch {}", end.epoch));
        }
    }
    Ok(End { epoch, txid: last, checksum: after })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(epoch: u64, first: u64, last: u64, before: u64, after: u64) -> Link {
        Link {
            epoch: Epoch(epoch),
            first: Txid(first),
            last: Txid(last),
            before: Checksum(before),
            after: Checksum(after),
        }
    }

    #[test]
    fn takes_what_fits() {
        let end = check(None, &link(1, 1, 3, 0, 7)).unwrap();
        let end = check(Some(&end), &link(1, 4, 4, 7, 8)).unwrap();
        assert!(check(Some(&end), &link(5, 5, 9, 8, 2)).is_ok());
    }

    #[test]
    fn refuses_gaps_branches_and_old_epochs() {
        let end = check(None, &link(2, 1, 3, 0, 7)).unwrap();
        for (bad, why) in [
            (link(2, 5, 6, 7, 8), "follows"),
            (link(2, 3, 6, 7, 8), "follows"),
            (link(2, 4, 6, 9, 8), "starts from"),
            (link(1, 4, 6, 7, 8), "epoch"),
            (link(2, 6, 4, 7, 8), "contains the transactions"),
        ] {
            let error = check(Some(&end), &bad).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
