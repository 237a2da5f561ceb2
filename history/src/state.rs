//! States of a database, and what led to them.

use seawall_proto::checksum::Checksum;
use seawall_proto::position::Txid;
use seawall_proto::v1;

use crate::generation::GenerationId;

/// The generations that led to a state, oldest first, each with the last txid that the state has of it. The last one
/// committed the state itself. An empty ancestry is that of the empty database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ancestry(Vec<(GenerationId, Txid)>);

impl Ancestry {
    /// How many generations it remembers.
    pub const MAX_GENERATIONS: usize = 32;

    /// An ancestry of these generations. If one is listed twice, its higher txid counts.
    pub fn new(generations: impl IntoIterator<Item = (GenerationId, Txid)>) -> Self {
        let mut all: Vec<_> = generations.into_iter().filter(|(_, txid)| *txid > Txid::NONE).collect();
        all.sort_by_key(|(_, txid)| *txid);
        let mut kept: Vec<(GenerationId, Txid)> = Vec::new();
        for (generation, txid) in all.into_iter().rev() {
            if kept.len() < Self::MAX_GENERATIONS && kept.iter().all(|(known, _)| *known != generation) {
                kept.push((generation, txid));
            }
        }
        kept.reverse();
        Self(kept)
    }

    /// That of the transaction `txid` in a cluster's `generation`.
    pub fn of(generation: &v1::Generation, txid: Txid) -> Self {
        Self::from(&generation.ancestry[..]).until(GenerationId(generation.id), txid)
    }

    /// The txid of its state.
    pub fn txid(&self) -> Txid {
        self.0.last().map_or(Txid::NONE, |(_, txid)| *txid)
    }

    /// The generation that committed its state.
    pub fn generation(&self) -> Option<GenerationId> {
        self.0.last().map(|(generation, _)| *generation)
    }

    /// The last txid that it has of `generation`.
    pub fn reach(&self, generation: GenerationId) -> Option<Txid> {
        self.0.iter().find(|(known, _)| *known == generation).map(|(_, txid)| *txid)
    }

    /// Its generations with their last txids, oldest first.
    pub fn generations(&self) -> &[(GenerationId, Txid)] {
        &self.0
    }

    /// Whether its state is that of `other`, or has gone on from there.
    pub fn covers(&self, other: &Self) -> bool {
        other.0.last().is_none_or(|(generation, txid)| self.reach(*generation) >= Some(*txid))
    }

    /// Whether it has all that `other` has, of every generation.
    pub fn has_all_of(&self, other: &Self) -> bool {
        other.0.iter().all(|(generation, txid)| self.reach(*generation) >= Some(*txid))
    }

    /// The last txid that both have in common.
    pub fn shared_with(&self, other: &Self) -> Txid {
        let shared = self.0.iter().filter_map(|(generation, txid)| Some(other.reach(*generation)?.min(*txid)));
        shared.max().unwrap_or_default()
    }

    /// That of the earlier state `txid`.
    #[must_use]
    pub fn cut(&self, txid: Txid) -> Self {
        let before = self.0.iter().copied().take_while(|(_, last)| *last < txid);
        let own = self.0.iter().find(|(_, last)| *last >= txid).map(|(generation, _)| (*generation, txid));
        Self::new(before.chain(own))
    }

    /// That of the state `txid`, if `generation` goes on from here.
    #[must_use]
    pub fn until(&self, generation: GenerationId, txid: Txid) -> Self {
        if txid <= self.txid() { self.cut(txid) } else { Self::new(self.0.iter().copied().chain([(generation, txid)])) }
    }

    /// What both have. A transaction that follows this replaces both states.
    #[must_use]
    pub fn joined(&self, other: &Self) -> Self {
        Self::new(self.0.iter().chain(&other.0).copied())
    }

    /// As it is sent and stored.
    pub fn to_message(&self) -> Vec<v1::Ancestor> {
        self.0.iter().map(|(generation, txid)| v1::Ancestor { generation: generation.0, txid: txid.0 }).collect()
    }
}

impl From<&[v1::Ancestor]> for Ancestry {
    fn from(message: &[v1::Ancestor]) -> Self {
        Self::new(message.iter().map(|it| (GenerationId(it.generation), Txid(it.txid))))
    }
}

/// A state of a database, and what led to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// What led to it.
    pub ancestry: Ancestry,
    /// The checksum of its content; `None` if that is not known.
    pub checksum: Option<Checksum>,
}

impl State {
    /// Its txid.
    pub fn txid(&self) -> Txid {
        self.ancestry.txid()
    }

    /// The generation that committed it.
    pub fn generation(&self) -> GenerationId {
        self.ancestry.generation().unwrap_or_default()
    }

    /// Whether nothing of `other` is lost by going on from this state: it has gone on from there, or has the same
    /// content.
    pub fn includes(&self, other: &Self) -> bool {
        self.ancestry.covers(&other.ancestry) || self.checksum.is_some() && self.checksum == other.checksum
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// An ancestry of generations and txids, given as numbers.
    pub(crate) fn ancestry(generations: &[(u64, u64)]) -> Ancestry {
        Ancestry::new(generations.iter().map(|(generation, txid)| (GenerationId(*generation), Txid(*txid))))
    }

    /// A state whose content is that of no other.
    pub(crate) fn state(generations: &[(u64, u64)]) -> State {
        let checksum = generations.last().map(|(generation, txid)| Checksum(1000 * generation + txid));
        State { ancestry: ancestry(generations), checksum }
    }

    #[test]
    fn a_state_covers_only_what_it_has_of_each_generation() {
        let state = ancestry(&[(1, 40), (2, 50)]);
        for covered in [&[][..], &[(1, 7)], &[(1, 40)], &[(1, 40), (2, 41)], &[(1, 40), (2, 50)]] {
            assert!(state.covers(&ancestry(covered)), "{covered:?}");
        }
        for other in [&[(1, 41)][..], &[(1, 40), (2, 51)], &[(1, 40), (3, 41)]] {
            assert!(!state.covers(&ancestry(other)), "{other:?}");
        }
        assert_eq!(state.shared_with(&ancestry(&[(1, 45), (3, 60)])), Txid(40));
    }

    #[test]
    fn an_earlier_state_belongs_to_the_generation_that_committed_it() {
        let state = ancestry(&[(1, 40), (2, 50)]);
        assert_eq!(state.cut(Txid(41)), ancestry(&[(1, 40), (2, 41)]));
        assert_eq!(state.cut(Txid(40)), ancestry(&[(1, 40)]));
        assert_eq!(state.until(GenerationId(3), Txid(50)), state, "a generation without commits adds nothing");
        assert_eq!(state.until(GenerationId(3), Txid(51)), ancestry(&[(1, 40), (2, 50), (3, 51)]));
    }

    #[test]
    fn only_the_last_generations_are_remembered() {
        let long = (1..=100).fold(Ancestry::default(), |before, it| before.until(GenerationId(it), Txid(it)));
        assert_eq!(long.generations().len(), Ancestry::MAX_GENERATIONS);
        assert!(long.covers(&ancestry(&[(69, 69)])) && !long.covers(&ancestry(&[(68, 68)])));
    }

    #[test]
    fn a_generation_never_takes_the_name_of_an_ancestor() {
        let first = GenerationId::begun_by(7, b"cluster", &Ancestry::default());
        assert_ne!(GenerationId::begun_by(7, b"cluster", &Ancestry::new([(first, Txid(1))])), first);
        assert_ne!(GenerationId::begun_by(7, b"recovered", &Ancestry::default()), first);
        assert_eq!(first.to_string().parse(), Ok(first));
    }
}
