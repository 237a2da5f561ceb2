//! Whether a generation may write a database at a destination.

use seawall_proto::position::Lineage;

use crate::generation::{Generation, Takeover};
use crate::record::{Record, RecordKind};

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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mandate {
    /// From none.
    None,
    /// From those with `takeover: auto`.
    Ordinary,
    /// From all: an operator gave `--take-over`.
    Forced,
}

/// A generation that wants to write.
#[derive(Clone, Copy, Debug)]
pub struct Contender {
    /// Who it is.
    pub generation: Generation,
    /// The lineage that it would upload; `None` while the database is still being restored.
    pub lineage: Option<Lineage>,
    /// From whom it may take over.
    pub mandate: Mandate,
    /// The number of the last record that its cluster is known to have held there.
    pub last_held: Option<u64>,
    /// Whether this very process has held a record there.
    pub has_held: bool,
}

/// What a contender may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The highest record is its own.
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
/// | the highest record | verdict |
/// | --- | --- |
/// | there is none, or it is an end | take |
/// | is unreadable, and not above the last one that the cluster held | take |
/// | is unreadable | as if another cluster had written it, with `takeover: manual` |
/// | is the contender's | holds; but take if it started an earlier database of that name |
/// | is of a copy of this machine, which came after this process | refused |
/// | is of an ancestor | take |
/// | is of a cluster that was recovered from this one | refused |
/// | is of another cluster | take over with a mandate that is enough, otherwise refused |
pub fn who_may_write(highest: Option<&Highest>, contender: &Contender) -> Verdict {
    let Some(Highest { number, record }) = highest else { return Verdict::Take };
    let own = &contender.generation;
    match record {
        Some(Record { kind: RecordKind::End, .. }) => Verdict::Take,
        None if contender.last_held >= Some(*number) => Verdict::Take,
        None => against_stranger(Takeover::Manual, contender.mandate),
        Some(Record { generation, kind, started, .. }) if generation == own => {
            if *kind == RecordKind::Take || *started == contender.lineage { Verdict::Holds } else { Verdict::Take }
        }
        Some(Record { generation, .. }) if generation.is_copy_of(own) && contender.has_held => Verdict::Refused,
        Some(Record { generation, .. }) if own.descends_from(generation) => Verdict::Take,
        Some(Record { generation, .. }) if generation.descends_from(own) => Verdict::Refused,
        Some(Record { generation, .. }) => against_stranger(generation.takeover, contender.mandate),
    }
}

const fn against_stranger(takeover: Takeover, mandate: Mandate) -> Verdict {
    match (takeover, mandate) {
        (_, Mandate::Forced) | (Takeover::Auto, Mandate::Ordinary) => Verdict::TakeOver,
        (_, Mandate::None) | (Takeover::Manual, Mandate::Ordinary) => Verdict::Refused,
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::cluster_uuid::{Uuid, begun_by, recovered_by};
    use seawall_proto::position::Epoch;

    use super::*;

    const NUMBER: u64 = 4;
    const LINEAGE: Option<Lineage> = Some(Lineage(1));

    /// A cluster, the one that was recovered from it, and a stranger.
    fn clusters() -> [Uuid; 3] {
        let first = begun_by(1, [1; 6]);
        [first, recovered_by(2, first).unwrap(), begun_by(3, [3; 6])]
    }

    fn generations() -> Vec<Generation> {
        let mut all = Vec::new();
        for cluster in clusters() {
            for takeover in [Takeover::Auto, Takeover::Manual] {
                for (place, forced_in) in [(1, Epoch(0)), (2, Epoch(0)), (1, Epoch(5))] {
                    all.push(Generation { cluster, place, takeover, forced_in });
                }
            }
        }
        all
    }

    fn contenders() -> Vec<Contender> {
        let mut all = Vec::new();
        for generation in generations() {
            for mandate in [Mandate::None, Mandate::Ordinary, Mandate::Forced] {
                for (last_held, has_held) in [(None, false), (Some(2), false), (Some(NUMBER), true), (Some(9), true)] {
                    all.push(Contender { generation, lineage: LINEAGE, mandate, last_held, has_held });
                }
            }
        }
        all
    }

    fn verdict(kind: RecordKind, generation: Generation, contender: &Contender) -> Verdict {
        let record = Record { kind, generation, started: LINEAGE, holder: String::new(), time_ms: 0 };
        who_may_write(Some(&Highest { number: NUMBER, record: Some(record) }), contender)
    }

    /// Calls `check` for each holder of the highest record, and each contender.
    fn for_all(check: impl Fn(Generation, &Contender, Verdict)) {
        for holder in generations() {
            for contender in contenders() {
                for kind in [RecordKind::Take, RecordKind::Start] {
                    check(holder, &contender, verdict(kind, holder, &contender));
                }
            }
        }
    }

    #[test]
    fn only_its_writer_holds_a_record() {
        for_all(|holder, contender, verdict| assert_eq!(verdict == Verdict::Holds, holder == contender.generation));
    }

    #[test]
    fn a_stranger_needs_a_mandate_and_against_manual_an_operator() {
        let stranger = clusters()[2];
        for_all(|holder, contender, verdict| {
            if (holder.cluster == stranger) != (contender.generation.cluster == stranger) {
                let is_routine = contender.mandate == Mandate::Ordinary && holder.takeover == Takeover::Auto;
                let may = is_routine || contender.mandate == Mandate::Forced;
                assert_eq!(verdict, if may { Verdict::TakeOver } else { Verdict::Refused });
            }
        });
    }

    #[test]
    fn a_recovered_cluster_always_wins_over_the_nodes_that_it_gave_up() {
        let [lost, recovered, _] = clusters();
        for_all(|holder, contender, verdict| match [holder.cluster, contender.generation.cluster] {
            pair if pair == [lost, recovered] => assert_eq!(verdict, Verdict::Take),
            pair if pair == [recovered, lost] => assert_eq!(verdict, Verdict::Refused),
            _ => {}
        });
    }

    #[test]
    fn a_machine_follows_itself_but_does_not_fight_its_copy() {
        for_all(|holder, contender, verdict| {
            let own = contender.generation;
            if holder.cluster == own.cluster && holder != own {
                let is_displaced = holder.place != own.place && contender.has_held;
                assert_eq!(verdict, if is_displaced { Verdict::Refused } else { Verdict::Take });
            }
        });
    }

    #[test]
    fn anybody_may_take_what_nobody_holds() {
        for contender in contenders() {
            assert_eq!(who_may_write(None, &contender), Verdict::Take);
            for holder in generations() {
                assert_eq!(verdict(RecordKind::End, holder, &contender), Verdict::Take);
            }
        }
    }

    #[test]
    fn an_unreadable_record_needs_an_operator_unless_it_is_the_clusters_own() {
        for contender in contenders() {
            let expected = match (contender.last_held, contender.mandate) {
                (Some(NUMBER..), _) => Verdict::Take,
                (_, Mandate::Forced) => Verdict::TakeOver,
                _ => Verdict::Refused,
            };
            assert_eq!(who_may_write(Some(&Highest { number: NUMBER, record: None }), &contender), expected);
        }
    }

    #[test]
    fn a_database_that_was_removed_and_comes_again_starts_again() {
        let contender = Contender { lineage: Some(Lineage(2)), ..contenders()[0] };
        assert_eq!(verdict(RecordKind::Start, contender.generation, &contender), Verdict::Take);
    }
}
