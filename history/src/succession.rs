//! Whether a generation may write a database at a destination.

use seawall_proto::v1::generation as message;

use crate::generation::{Generation, Takeover};
use crate::record::{Record, RecordKind};
use crate::state::Ancestry;

/// The highest record of a database at a destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Highest {
    /// Its number.
    pub number: u64,
    /// `None` if it is damaged, or if Seawall did not write it.
    pub record: Option<Record>,
}

/// From which other clusters a generation may take over. It has a mandate only when it first looks at a destination:
/// otherwise, two clusters would take over from each other for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mandate {
    /// From none.
    None,
    /// From those with `takeover: auto`.
    Ordinary,
    /// From all: an operator gave `--take-over`.
    Forced,
}

impl From<message::Mandate> for Mandate {
    fn from(mandate: message::Mandate) -> Self {
        match mandate {
            message::Mandate::None => Self::None,
            message::Mandate::Ordinary => Self::Ordinary,
            message::Mandate::Forced => Self::Forced,
        }
    }
}

/// A generation that wants to write.
#[derive(Clone, Debug)]
pub struct Contender {
    /// Who it is.
    pub generation: Generation,
    /// That of its newest state; empty while the database is still being restored.
    pub ancestry: Ancestry,
    /// From whom it may take over.
    pub mandate: Mandate,
    /// The number of the last record that its cluster is known to have held there.
    pub last_held: Option<u64>,
}

/// What a contender may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// The highest record speaks for it.
    Holds,
    /// It may write a take, and that fences no other cluster.
    Take,
    /// It may write a take, which fences another cluster.
    TakeOver,
    /// Somebody else has the database.
    Refused,
}

/// Decides what `contender` may do at a destination with this `highest` record. The first row that applies decides.
///
/// | the highest record | right |
/// | --- | --- |
/// | there is none, or it is an end or a removal | take |
/// | is unreadable, and not above the last one that the cluster held | take |
/// | is unreadable | as if another cluster had written it, with `takeover: manual` |
/// | is the contender's, or a take of an earlier generation of its cluster | holds |
/// | is a start of such a generation, or has another `takeover` | take |
/// | is of a cluster that this one was recovered from | take over |
/// | is of a cluster that was recovered from this one | refused |
/// | is of an ancestor with `takeover: auto` | take over |
/// | anything else | take over with a mandate that is enough, otherwise refused |
///
/// A right is not enough: the contender's state must also have gone on from the destination's newest.
pub fn who_may_write(highest: Option<&Highest>, contender: &Contender) -> Right {
    let Some(Highest { number, record }) = highest else { return Right::Take };
    let own = &contender.generation;
    match record {
        Some(Record { kind: RecordKind::End | RecordKind::Removal, .. }) => Right::Take,
        None if contender.last_held >= Some(*number) => Right::Take,
        None => against_stranger(Takeover::Manual, contender.mandate),
        Some(Record { generation, kind, .. }) if own.succeeds(generation) => {
            let is_enough = generation.id == own.id || *kind == RecordKind::Take;
            if is_enough && generation.takeover == own.takeover { Right::Holds } else { Right::Take }
        }
        Some(Record { generation, .. }) if own.is_recovered_from(generation) => Right::TakeOver,
        Some(Record { generation, .. }) if generation.is_recovered_from(own) => Right::Refused,
        Some(Record { generation, .. }) => {
            let is_ancestor = generation.id != own.id && contender.ancestry.reach(generation.id).is_some();
            let mandate = contender.mandate.max(if is_ancestor { Mandate::Ordinary } else { Mandate::None });
            against_stranger(generation.takeover, mandate)
        }
    }
}

const fn against_stranger(takeover: Takeover, mandate: Mandate) -> Right {
    match (takeover, mandate) {
        (_, Mandate::Forced) | (Takeover::Auto, Mandate::Ordinary) => Right::TakeOver,
        (_, Mandate::None) | (Takeover::Manual, Mandate::Ordinary) => Right::Refused,
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::cluster_uuid::{begun_by, recovered_by};

    use super::*;
    use crate::generation::GenerationId;
    use crate::state::tests::ancestry;
    use crate::timeline::Timeline;

    const NUMBER: u64 = 4;

    /// Two generations each of a cluster, of the one that was recovered from it, and of a stranger, with both settings.
    /// Each continues those with lower ids.
    fn contenders(mandate: Mandate) -> Vec<Contender> {
        let first = begun_by(1, [1; 6]);
        let clusters = [first, recovered_by(2, first).unwrap(), begun_by(3, [3; 6])];
        let contender = |(id, takeover): (u64, Takeover)| {
            let cluster = clusters[usize::try_from((id - 1) / 2).unwrap()];
            let generation = Generation { id: GenerationId(id), cluster, index: id, takeover };
            let ancestry = ancestry(&(1..=id).map(|id| (id, id)).collect::<Vec<_>>());
            Contender { generation, ancestry, mandate, last_held: None }
        };
        (1..=6).flat_map(|id| [(id, Takeover::Auto), (id, Takeover::Manual)]).map(contender).collect()
    }

    fn right(contender: &Contender, kind: RecordKind, author: &Contender) -> Right {
        let (generation, timeline) = (author.generation, Timeline::default());
        let record = Record { kind, generation, settled: None, timeline, holder: String::new(), time_ms: 0 };
        who_may_write(Some(&Highest { number: NUMBER, record: Some(record) }), contender)
    }

    fn pairs(mandate: Mandate) -> Vec<(Contender, Contender)> {
        let all = contenders(mandate);
        all.iter().flat_map(|one| all.iter().map(|other| (one.clone(), other.clone()))).collect()
    }

    #[test]
    fn without_a_mandate_two_generations_never_take_from_each_other() {
        for (one, other) in pairs(Mandate::None) {
            for kind in [RecordKind::Take, RecordKind::Start] {
                let is_either_refused =
                    [right(&one, kind, &other), right(&other, kind, &one)].contains(&Right::Refused);
                assert_eq!(is_either_refused, one.generation.id != other.generation.id, "{one:?} {other:?}");
            }
        }
    }

    #[test]
    fn only_its_own_start_lets_a_generation_upload() {
        for (one, other) in pairs(Mandate::Forced) {
            assert_eq!(right(&one, RecordKind::Start, &other) == Right::Holds, one.generation == other.generation);
        }
    }

    #[test]
    fn a_stranger_needs_an_operator_to_take_from_a_manual_cluster() {
        for mandate in [Mandate::None, Mandate::Ordinary, Mandate::Forced] {
            let all = contenders(mandate);
            let (auto, manual, mut stranger) = (&all[0], &all[1], all[8].clone());
            assert_eq!(right(&stranger, RecordKind::Start, manual) == Right::TakeOver, mandate == Mandate::Forced);
            assert_eq!(right(&stranger, RecordKind::Start, auto), Right::TakeOver, "an ancestor");
            stranger.ancestry = Ancestry::default();
            assert_eq!(right(&stranger, RecordKind::Start, auto) == Right::TakeOver, mandate != Mandate::None);
        }
    }

    #[test]
    fn nodes_that_a_recovery_gave_up_stay_out_whatever_their_mandate() {
        let (old, recovered) = (&contenders(Mandate::Forced)[2], &contenders(Mandate::None)[5]);
        assert_eq!(right(old, RecordKind::Take, recovered), Right::Refused);
        assert_eq!(right(recovered, RecordKind::Start, old), Right::TakeOver);
    }

    #[test]
    fn anybody_may_take_a_database_that_nobody_has() {
        for (one, other) in pairs(Mandate::None) {
            assert_eq!(who_may_write(None, &one), Right::Take);
            assert_eq!([RecordKind::End, RecordKind::Removal].map(|kind| right(&one, kind, &other)), [Right::Take; 2]);
        }
    }

    #[test]
    fn an_unreadable_record_needs_an_operator_unless_it_was_the_clusters_own() {
        let highest = Highest { number: NUMBER, record: None };
        let right = |mandate, last_held| {
            who_may_write(Some(&highest), &Contender { last_held, ..contenders(mandate).swap_remove(0) })
        };
        assert_eq!(right(Mandate::Ordinary, Some(NUMBER - 1)), Right::Refused);
        assert_eq!(right(Mandate::None, Some(NUMBER)), Right::Take);
        assert_eq!(right(Mandate::Forced, None), Right::TakeOver);
    }
}
