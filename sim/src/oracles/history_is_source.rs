//! Promise 2, "never a wrong database", for all txids at once, and "a database's history is one chain".
//!
//! Source: Seawall's design, promises 1 and 2: every captured commit, including resyncs, is a state in which the source
//! really was, and the cluster has these states in the source's order.

use seawall_proto::position::{Position, Txid};

use crate::application::history::SourceHistory;

/// Checks the cluster's history of a database, which must be sorted by txid.
///
/// Consecutive txids may have the same state. Txid 0, the empty database, is no state of the source.
///
/// # Errors
/// Describes the violation.
pub fn check(history: &[Position], source: &SourceHistory) -> Result<(), String> {
    let mut before: Option<&Position> = None;
    for position in history {
        if let Some(before) = before
            && before.txid >= position.txid
        {
            return Err(format!("{position} follows {before} in the cluster's history"));
        }
        before = Some(position);
    }
    let captured: Vec<&Position> = history.iter().filter(|position| position.txid > Txid::NONE).collect();
    source.is_subsequence(captured.iter().map(|position| position.checksum)).map_err(|place| {
        let position = captured[place];
        let numbers = source.find(position.checksum);
        let states = source.states().len();
        if numbers.is_empty() {
            format!("{position} is none of the source's {states} states")
        } else {
            let before = captured[place - 1];
            let earlier = source.find(before.checksum);
            format!("{position} is the source's state {numbers:?}, but follows {before}, its state {earlier:?}")
        }
    })
}

#[cfg(test)]
mod tests {
    use seawall_proto::checksum::Checksum;

    use super::*;
    use crate::oracles::testing::{history, position};

    #[test]
    fn takes_a_history_that_leaves_states_out() {
        let source = history(&[1, 2, 3, 2, 4]);
        let taken = [position(1, 1), position(2, 2), position(3, 2), position(9, 4)];
        assert_eq!(check(&taken, &source), Ok(()));
        let empty = Position { txid: Txid::NONE, checksum: Checksum::EMPTY };
        assert_eq!(check(&[empty, position(1, 3)], &source), Ok(()));
    }

    #[test]
    fn refuses_a_state_that_never_was() {
        let error = check(&[position(1, 1), position(2, 9)], &history(&[1, 2])).unwrap_err();
        assert!(error.contains("none of the source's 2 states"), "{error}");
    }

    #[test]
    fn refuses_states_in_another_order() {
        let error = check(&[position(1, 3), position(2, 1)], &history(&[1, 2, 3])).unwrap_err();
        assert!(error.contains("but follows"), "{error}");
    }

    #[test]
    fn refuses_a_history_that_is_not_in_order_itself() {
        let source = history(&[1, 1, 2]);
        assert!(check(&[position(2, 1), position(2, 1)], &source).is_err());
        assert!(check(&[position(3, 1), position(2, 2)], &source).is_err());
    }
}
