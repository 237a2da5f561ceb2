//! Promise 1, "no acknowledged write is lost".
//!
//! Source: Seawall's design, promise 1, and the meaning of a receipt: when `sync` returns, everything that was
//! committed when it was called is on the disks of a majority of the nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Position, Txid};

use crate::application::history::SourceHistory;

/// A receipt that an application received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The name of the database.
    pub database: DatabaseName,
    /// The number of the source's newest state when the receipt was requested.
    pub state: usize,
    /// The position in the receipt.
    pub position: Position,
    /// When it was requested, in true virtual time.
    pub asked: Duration,
    /// When it arrived, in true virtual time.
    pub time: Duration,
}

/// Checks a new receipt: it must name a state of the source, at or after the one when it was requested.
///
/// # Errors
/// Describes the violation.
pub fn check_receipt(acknowledged: &Acknowledgement, source: &SourceHistory) -> Result<(), String> {
    let Acknowledgement { database, state, position, .. } = acknowledged;
    if source.holds_at_or_after(position.checksum, *state) {
        return Ok(());
    }
    let numbers = source.find(position.checksum);
    let newest = source.newest().map_or(0, |(number, _)| number);
    Err(format!(
        "a sync of `{database}`, requested at state {state} of the source (now {newest}), returned {position}, which \
         is the source's state {numbers:?}"
    ))
}

/// Checks the receipts of one database against what can be restored: the newest restorable state, and the known
/// checksums of txids.
///
/// # Errors
/// Describes the violation.
pub fn check<'a>(
    acknowledged: impl IntoIterator<Item = &'a Acknowledgement>,
    newest: &Position,
    checksums: &BTreeMap<Txid, Checksum>,
) -> Result<(), String> {
    for Acknowledgement { database, state, position, time, .. } in acknowledged {
        let said = format!("{position} of `{database}` (state {state}) was acknowledged at {time:?}");
        if newest.txid < position.txid {
            return Err(format!("{said}, but nothing newer than {newest} can be restored"));
        }
        let here = newest.txid == position.txid;
        let known = checksums.get(&position.txid).copied().or(here.then_some(newest.checksum));
        if let Some(checksum) = known.filter(|checksum| *checksum != position.checksum) {
            return Err(format!("{said}, but that transaction now has the checksum {checksum}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracles::testing::{content, history, position};

    fn acknowledged(state: usize, position: Position) -> Acknowledgement {
        let (asked, time) = (Duration::from_secs(2), Duration::from_secs(3));
        Acknowledgement { database: "app".parse().unwrap(), state, position, asked, time }
    }

    #[test]
    fn a_receipt_names_a_state_at_or_after_the_one_asked_for() {
        let source = history(&[1, 2, 3, 2]);
        assert_eq!(check_receipt(&acknowledged(1, position(5, 2)), &source), Ok(()));
        assert_eq!(check_receipt(&acknowledged(3, position(5, 2)), &source), Ok(()));
        assert!(check_receipt(&acknowledged(3, position(5, 3)), &source).is_err());
        assert!(check_receipt(&acknowledged(0, position(5, 9)), &source).is_err());
    }

    #[test]
    fn what_was_acknowledged_is_there() {
        let all = [acknowledged(0, position(1, 1)), acknowledged(2, position(3, 3))];
        let checksums = BTreeMap::from([(Txid(1), content(1).checksum)]);
        assert_eq!(check(&all, &position(3, 3), &checksums), Ok(()));
        assert_eq!(check(&all, &position(9, 4), &checksums), Ok(()));
    }

    #[test]
    fn an_older_newest_state_is_a_loss() {
        let all = [acknowledged(2, position(3, 3))];
        assert!(check(&all, &position(2, 2), &BTreeMap::new()).unwrap_err().contains("nothing newer"));
    }

    #[test]
    fn another_checksum_under_the_txid_is_a_loss() {
        let all = [acknowledged(2, position(3, 3))];
        assert!(check(&all, &position(3, 2), &BTreeMap::new()).unwrap_err().contains("now has the checksum"));
        let checksums = BTreeMap::from([(Txid(3), content(2).checksum)]);
        assert!(check(&all, &position(9, 9), &checksums).unwrap_err().contains("now has the checksum"));
    }
}
