//! Which state is the newest.

use crate::state::State;

/// No state includes all the others. These are the indexes of those that no other one includes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diverged(pub Vec<usize>);

/// The index of the newest of `states`: the one that includes all the others. Of two that include each other, it is the
/// one with the higher txid, and then the first. `None` if there are none.
///
/// # Errors
/// [`Diverged`] if there is no such state. Only an operator can choose then.
pub fn newest(states: &[&State]) -> Result<Option<usize>, Diverged> {
    let is_older = |index: usize, than: usize| {
        let (state, other) = (states[index], states[than]);
        other.includes(state) && (!state.includes(other) || (state.txid(), than) < (other.txid(), index))
    };
    let all = 0..states.len();
    let latest: Vec<usize> = all.clone().filter(|index| !all.clone().any(|other| is_older(*index, other))).collect();
    match latest[..] {
        [] if states.is_empty() => Ok(None),
        [only] => Ok(Some(only)),
        // Forged states may form a circle.
        [] => Err(Diverged(all.collect())),
        _ => Err(Diverged(latest)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::state;

    /// Every state of three generations with two txids each. The second and the third both continue txid 1 of the
    /// first.
    fn tree() -> Vec<State> {
        let paths: [&[(u64, u64)]; 6] =
            [&[(1, 1)], &[(1, 2)], &[(1, 1), (2, 2)], &[(1, 1), (2, 3)], &[(1, 1), (3, 2)], &[(1, 1), (3, 3)]];
        paths.map(state).to_vec()
    }

    /// Whether the state with the first index in [`tree`] is on the way to the second.
    fn is_on_the_way(earlier: usize, later: usize) -> bool {
        earlier == later || earlier == 0 || [(2, 3), (4, 5)].contains(&(earlier, later))
    }

    #[test]
    fn among_any_three_states_the_newest_is_the_one_that_all_lead_to() {
        let tree = tree();
        for picked in (0..216).map(|number| [number / 36, number / 6 % 6, number % 6]) {
            let expected = picked.iter().position(|later| picked.iter().all(|it| is_on_the_way(*it, *later)));
            assert_eq!(newest(&picked.map(|it| &tree[it])).ok(), expected.map(Some), "{picked:?}");
        }
        assert_eq!(newest(&[]), Ok(None));
    }

    #[test]
    fn states_that_have_diverged_are_named_without_their_ancestors() {
        let tree = tree();
        assert_eq!(newest(&[&tree[3], &tree[0], &tree[2], &tree[4]]), Err(Diverged(vec![0, 3])));
    }

    #[test]
    fn of_equal_contents_the_higher_txid_is_the_newest() {
        let original = state(&[(1, 5)]);
        let rolled_back = State { checksum: original.checksum, ..state(&[(1, 9), (2, 10)]) };
        assert_eq!(newest(&[&original, &rolled_back]), Ok(Some(1)));
        assert_eq!(newest(&[&rolled_back, &original]), Ok(Some(0)));
    }
}
