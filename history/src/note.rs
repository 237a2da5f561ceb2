//! What a database's file says about itself, in an extended attribute.

use prost::Message;
use seawall_proto::checksum::Checksum;
use seawall_proto::v1;

use crate::generation::GenerationId;
use crate::state::{Ancestry, State};

/// Tells a file from its copies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Inode {
    /// Its number.
    pub number: u64,
    /// When the file was created, in nanoseconds since 1970; 0 if the kernel does not say. A new file often gets the
    /// number of a deleted one.
    pub created_ns: u64,
}

/// A file's note. The default is that of a file without one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Note {
    /// The last acknowledged state that the file has had on its disk.
    pub state: Option<State>,
    /// A restore has written that state, and nothing was shipped from the file since.
    pub is_restored: bool,
    /// That restore was of an earlier state, while this generation had the newest.
    pub chosen_over: Option<GenerationId>,
    /// The generation in which an agent last claimed the file; `None` after a restore.
    pub claimed_in: Option<GenerationId>,
    /// The file that an agent is shipping. `None` after a restore and after a clean stop: a copy is complete then.
    pub inode: Option<Inode>,
    /// The key of the database's names at encrypted destinations.
    pub key: Option<v1::DatabaseKey>,
}

impl Note {
    /// The note of a file to which `state` was restored, while `newest` was the newest one.
    pub fn restored(state: State, newest: &State, key: Option<v1::DatabaseKey>) -> Self {
        let chosen_over = (!state.ancestry.covers(&newest.ancestry)).then(|| newest.generation());
        Self { state: Some(state), is_restored: true, chosen_over, key, ..Self::default() }
    }

    /// What it says about the file with this `inode`. A copy of a file that was in use may lack what the note has.
    #[must_use]
    pub fn about(self, inode: Inode) -> Self {
        let is_own = |noted: Inode| {
            let times = [noted.created_ns, inode.created_ns];
            noted.number == inode.number && (times[0] == times[1] || times.contains(&0))
        };
        if self.inode.is_none_or(is_own) {
            return self;
        }
        Self { claimed_in: self.generation(), key: self.key, ..Self::default() }
    }

    /// The generation that the file was last seen in.
    pub fn generation(&self) -> Option<GenerationId> {
        self.claimed_in.or_else(|| self.state.as_ref().map(State::generation))
    }

    /// Whether `other` is of the same file, in the same generation.
    pub fn is_claimed_like(&self, other: &Self) -> bool {
        (self.claimed_in, self.inode) == (other.claimed_in, other.inode)
    }

    /// The note in the value of the attribute [`FILE_NOTE`](seawall_proto::FILE_NOTE); an empty one if it is invalid.
    pub fn from_attribute(value: Option<Vec<u8>>) -> Self {
        value.and_then(|value| v1::FileNote::decode(&*value).ok()).as_ref().map(Self::from).unwrap_or_default()
    }

    /// The value of that attribute.
    pub fn to_attribute(&self) -> Vec<u8> {
        v1::FileNote::from(self).encode_to_vec()
    }
}

impl From<&v1::FileNote> for Note {
    fn from(message: &v1::FileNote) -> Self {
        let state =
            State { ancestry: Ancestry::from(&message.ancestry[..]), checksum: Some(Checksum(message.checksum)) };
        let generation = |id| (id != 0).then_some(GenerationId(id));
        Self {
            state: state.ancestry.generation().map(|_| state),
            is_restored: message.is_restored,
            chosen_over: generation(message.chosen_over),
            claimed_in: generation(message.claimed_in),
            inode: message.inode.map(|inode| Inode { number: inode.number, created_ns: inode.created_ns }),
            key: message.key,
        }
    }
}

impl From<&Note> for v1::FileNote {
    fn from(note: &Note) -> Self {
        let state = note.state.clone().unwrap_or_default();
        Self {
            ancestry: state.ancestry.to_message(),
            checksum: state.checksum.unwrap_or_default().0,
            is_restored: note.is_restored,
            chosen_over: note.chosen_over.unwrap_or_default().0,
            claimed_in: note.claimed_in.unwrap_or_default().0,
            inode: note.inode.map(|Inode { number, created_ns }| v1::file_note::Inode { number, created_ns }),
            key: note.key,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::state;

    /// Files keep their notes across upgrades, so these bytes never change.
    const GOLDEN: &[u8] = include_bytes!("../golden/v1/file.note");

    #[test]
    fn the_stored_format_stays_the_same() {
        let note = Note {
            state: Some(state(&[(1, 40), (2, 50)])),
            is_restored: true,
            chosen_over: Some(GenerationId(3)),
            claimed_in: Some(GenerationId(4)),
            inode: Some(Inode { number: 7, created_ns: 1_700_000_000_000_000_000 }),
            key: Some(v1::DatabaseKey { high: 5, low: 6 }),
        };
        assert_eq!(Note::from_attribute(Some(GOLDEN.to_vec())), note);
        assert_eq!(note.to_attribute(), GOLDEN);
    }

    #[test]
    fn an_invalid_note_is_as_good_as_none() {
        for value in [None, Some(Vec::new()), Some(GOLDEN[..GOLDEN.len() - 1].to_vec())] {
            assert_eq!(Note::from_attribute(value), Note::default());
        }
    }

    #[test]
    fn a_copy_of_a_file_in_use_only_keeps_its_generation() {
        let own = Inode { number: 7, created_ns: 100 };
        let at_rest = Note { state: Some(state(&[(1, 40)])), claimed_in: Some(GenerationId(2)), ..Note::default() };
        let in_use = Note { inode: Some(own), ..at_rest.clone() };
        assert_eq!(in_use.clone().about(own), in_use);
        assert_eq!(in_use.clone().about(Inode { created_ns: 0, ..own }), in_use);
        for copy in [Inode { number: 8, ..own }, Inode { created_ns: 200, ..own }] {
            assert_eq!(at_rest.clone().about(copy), at_rest);
            assert_eq!(in_use.clone().about(copy), Note { claimed_in: Some(GenerationId(2)), ..Note::default() });
        }
        assert_eq!(Note::from_attribute(Some(in_use.to_attribute())), in_use);
    }

    #[test]
    fn only_a_restore_of_an_earlier_state_is_a_choice() {
        let newest = state(&[(1, 40), (2, 50)]);
        assert_eq!(Note::restored(newest.clone(), &newest, None).chosen_over, None);
        assert_eq!(Note::restored(state(&[(1, 30)]), &newest, None).chosen_over, Some(GenerationId(2)));
    }
}
