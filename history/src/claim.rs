//! What follows from a claim: whether the file is shipped, and after which txid.

use seawall_proto::checksum::Checksum;
use seawall_proto::position::Txid;

use crate::file::{File, Newest, Verdict, may_continue};
use crate::newest::{Diverged, newest};
use crate::state::{Ancestry, State};

/// The most txids that are skipped at once. At 10 000 commits a second, that is three years. Without a limit, one
/// forged object could use up all txids of a database.
const MAX_SKIP: u64 = 1 << 40;

/// The newest states that a leader knows of.
#[derive(Clone, Copy, Debug)]
pub struct Known<'a> {
    /// The cluster's own, if it has one.
    pub cluster: Option<&'a Newest>,
    /// Whether that is the newest for certain. A destination that disagrees then cannot keep a file out.
    pub is_certain: bool,
    /// Those at the destinations that were asked.
    pub destinations: &'a [Newest],
}

/// A claim that may be granted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// What the next transaction follows. If the cluster's own state lacks any of that, the cluster skips its txids.
    pub ancestry: Ancestry,
    /// The checksum at the end of `ancestry`, if the file may be exactly that state.
    pub unchanged: Option<Checksum>,
    /// The txid of a newest state that the file replaces without an operator.
    pub replaces: Option<Txid>,
}

/// Why a claim is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The file does not continue these states. `None` is the cluster's, and a number is the index of a destination.
    Other(Vec<Option<usize>>),
    /// No history has come as far as this txid.
    TooFar(Txid),
}

/// Judges `file` by the newest state. If the known states have diverged, it has to pass each of them.
///
/// # Errors
/// [`Refusal`].
pub fn judge_claim(file: &File, known: Known<'_>) -> Result<Claim, Refusal> {
    let heeds = |(_, it): &(usize, &Newest)| !known.is_certain || may_continue(file, it) != Verdict::Refuse;
    let destinations = known.destinations.iter().enumerate().filter(heeds).map(|(index, it)| (Some(index), it));
    let sources: Vec<(Option<usize>, &Newest)> =
        known.cluster.map(|it| (None, it)).into_iter().chain(destinations).collect();
    let latest = match newest(&sources.iter().map(|(_, it)| &it.state).collect::<Vec<_>>()) {
        Ok(only) => Vec::from_iter(only),
        Err(Diverged(several)) => several,
    };
    let judged = |verdict: Verdict| {
        latest.iter().map(|index| sources[*index]).filter(move |(_, it)| may_continue(file, it) == verdict)
    };
    let refused: Vec<Option<usize>> = judged(Verdict::Refuse).map(|(source, _)| source).collect();
    if !refused.is_empty() {
        return Err(Refusal::Other(refused));
    }

    // The note first: its checksum is true even where those of an encrypted destination mean nothing.
    let states: Vec<&State> = file.note.state.iter().chain(sources.iter().map(|(_, it)| &it.state)).collect();
    let ancestry = states.iter().fold(Ancestry::default(), |all, state| all.joined(&state.ancestry));
    let own = known.cluster.map_or(Txid::NONE, |it| it.state.txid());
    if ancestry.txid().0 - own.0 > MAX_SKIP {
        return Err(Refusal::TooFar(ancestry.txid()));
    }
    let last = states.iter().find(|state| states.iter().all(|other| state.ancestry.covers(&other.ancestry)));
    let replaces = judged(Verdict::Replace).map(|(_, it)| it.state.txid()).max();
    Ok(Claim { ancestry, unchanged: last.and_then(|last| last.checksum), replaces })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generation::{GenerationId, Writer};
    use crate::note::Note;
    use crate::state::tests::{ancestry, state};

    fn at(generations: &[(u64, u64)]) -> Newest {
        Newest { state: state(generations), writer: Writer(1), current: None }
    }

    fn restored(generations: &[(u64, u64)]) -> File {
        let note = Note { state: Some(state(generations)), is_restored: true, ..Note::default() };
        File { note, ..File::default() }
    }

    fn uncertain<'a>(cluster: Option<&'a Newest>, destinations: &'a [Newest]) -> Known<'a> {
        Known { cluster, is_certain: false, destinations }
    }

    #[test]
    fn a_history_goes_on_in_a_new_cluster_and_in_a_new_bucket() {
        let file = restored(&[(1, 40)]);
        let expected = Claim { ancestry: ancestry(&[(1, 40)]), unchanged: state(&[(1, 40)]).checksum, replaces: None };
        assert_eq!(judge_claim(&file, uncertain(None, &[at(&[(1, 30)]), at(&[(1, 40)])])), Ok(expected.clone()));
        assert_eq!(judge_claim(&file, uncertain(None, &[])), Ok(expected));
    }

    #[test]
    fn a_cluster_that_may_lag_does_not_overrule_a_destination() {
        let (file, cluster, destinations) = (restored(&[(1, 40)]), at(&[(1, 40)]), [at(&[(1, 40), (2, 41)])]);
        let known = uncertain(Some(&cluster), &destinations);
        assert_eq!(judge_claim(&file, known), Err(Refusal::Other(vec![Some(0)])));
        assert_eq!(judge_claim(&file, Known { is_certain: true, ..known }).unwrap().ancestry, ancestry(&[(1, 40)]));
    }

    #[test]
    fn a_chosen_file_follows_both_sides_with_a_transaction_of_its_own() {
        let (cluster, destinations) = (at(&[(1, 45)]), [at(&[(1, 40), (2, 42)])]);
        let file = File { make_newest: vec![GenerationId(2)], ..restored(&[(1, 45)]) };
        let claim = judge_claim(&file, uncertain(Some(&cluster), &destinations)).unwrap();
        assert_eq!((claim.ancestry, claim.unchanged), (ancestry(&[(2, 42), (1, 45)]), None));
    }

    #[test]
    fn a_forged_txid_is_not_skipped() {
        let far = MAX_SKIP + 1;
        assert_eq!(judge_claim(&restored(&[(1, far)]), uncertain(None, &[])), Err(Refusal::TooFar(Txid(far))));
    }
}
