//! Promise 4, "green means safe".
//!
//! Source: Seawall's design, promise 4: while any view of Seawall's health is green, every database that the
//! configuration names or matches can be restored from every destination, up to the stated lag.

use std::time::Duration;

use seawall_proto::checksum::Checksum;

use crate::application::history::SourceHistory;

/// The number of the state that `source` had `lag` before the time `asked`; `None` if it did not exist yet.
pub fn due(source: &SourceHistory, asked: Duration, lag: Duration) -> Option<usize> {
    let then = asked.checked_sub(lag)?;
    source.states().partition_point(|state| state.time <= then).checked_sub(1)
}

/// Checks that what was `restored` while health was green has the state `due` of `source`. Any later state has it, also
/// one to which a power failure or an operator has taken the source back.
///
/// # Errors
/// What does not hold, in words.
pub fn check(due: usize, restored: Checksum, source: &SourceHistory) -> Result<(), String> {
    if source.holds_at_or_after(restored, due) {
        return Ok(());
    }
    let name = |number: usize| format!("state {number} of {:?}", source.states()[number].time);
    let given = source.find(restored).last().map_or_else(|| "a state that it never had".to_owned(), |last| name(*last));
    Err(format!("the application had committed {}, but a restore gives {given}", name(due)))
}

/// Whether `restored` has the state `due` of `source` because it is a state of a `copy` that was made later.
pub fn is_inherited(due: usize, restored: Checksum, source: &SourceHistory, copy: &SourceHistory) -> bool {
    let is_late_enough = copy.states().first().is_some_and(|first| check(due, first.content.checksum, source).is_ok());
    is_late_enough && !copy.find(restored).is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracles::testing::{content, history};

    #[test]
    fn what_was_committed_the_lag_ago_is_due() {
        let due = |asked| due(&history(&[1, 2, 3]), Duration::from_millis(asked), Duration::from_secs(20));
        assert_eq!([19_999, 20_000, 21_999, 22_000, 90_000].map(due), [None, Some(0), Some(1), Some(2), Some(2)]);
    }

    #[test]
    fn refuses_an_older_state_and_a_foreign_one() {
        let check = |restored| check(1, content(restored).checksum, &history(&[1, 2, 3]));
        assert_eq!([2, 3].map(check), [Ok(()), Ok(())]);
        assert!(check(1).unwrap_err().contains("committed state 1 of 1s, but a restore gives state 0"));
        assert!(check(9).unwrap_err().contains("never had"));
    }

    #[test]
    fn a_source_that_was_taken_back_is_restored_as_it_is_now() {
        let source = history(&[1, 2, 3, 1]);
        assert_eq!(check(2, content(1).checksum, &source), Ok(()));
        assert!(check(3, content(3).checksum, &source).is_err());
    }

    #[test]
    fn a_copy_has_only_what_was_committed_before_it_was_made() {
        let (source, copy) = (history(&[1, 2, 3]), history(&[2, 7]));
        let has = |(due, restored)| is_inherited(due, content(restored).checksum, &source, &copy);
        assert_eq!([(0, 7), (1, 7), (2, 7), (1, 9)].map(has), [true, true, false, false]);
    }
}
