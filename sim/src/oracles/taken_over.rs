//! A machine that takes a database over goes on with everything that the one before was promised.
//!
//! Source: ADR 34, "either the old generation sees the new record, or the new one's listing sees the upload".

use seawall_proto::checksum::Checksum;

use crate::application::history::SourceHistory;

/// Checks the state that was restored against the receipts of the machine before: `promised` are the numbers of the
/// states of its `source` that those were asked for at.
///
/// # Errors
/// What does not hold, in words.
pub fn check(
    promised: impl IntoIterator<Item = usize>,
    restored: Checksum,
    source: &SourceHistory,
) -> Result<(), String> {
    match promised.into_iter().max() {
        Some(state) if !source.holds_at_or_after(restored, state) => {
            let numbers = source.find(restored);
            Err(format!(
                "state {state} of the source was promised, and the next machine goes on with state {numbers:?}"
            ))
        }
        _ => Ok(()),
    }
}

/// Whether a machine that was only promised what it `inherited` from the `earlier` source has lost nothing if the next
/// one goes on with `restored`. That may be a later state of the earlier machine, which kept writing.
pub fn continues_inherited(inherited: Checksum, restored: Checksum, earlier: &SourceHistory) -> bool {
    earlier.find(inherited).first().is_some_and(|state| earlier.holds_at_or_after(restored, *state))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracles::testing::{content, history};

    #[test]
    fn what_was_promised_before_or_after_the_next_machine_began_is_what_that_goes_on_with() {
        let source = history(&[1, 2, 3, 4]);
        let restored = content(3).checksum;
        assert_eq!(check([], restored, &source), Ok(()));
        assert_eq!(check([2, 1], restored, &source), Ok(()));
        assert!(check([1, 3], restored, &source).unwrap_err().contains("state 3 of the source was promised"));
        assert!(check([0], content(9).checksum, &source).is_err(), "a state that the source never had");
    }

    #[test]
    fn an_inherited_state_is_kept_in_later_states_of_its_source_only() {
        let continues =
            |restored| continues_inherited(content(2).checksum, content(restored).checksum, &history(&[1, 2, 3]));
        assert_eq!([1, 2, 3, 9].map(continues), [false, true, true, false]);
    }
}
