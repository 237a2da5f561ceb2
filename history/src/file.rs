//! Which file may continue a history.

use seawall_proto::checksum::Checksum;

use crate::generation::{GenerationId, Writer};
use crate::note::Note;
use crate::state::State;

/// What is known about a database's file.
#[derive(Clone, Debug, Default)]
pub struct File {
    /// Its host and path.
    pub writer: Writer,
    /// Whether it has any tables.
    pub has_tables: bool,
    /// Its note, as far as that [counts](Note::about).
    pub note: Note,
    /// Whether its agent cannot change the note, so that the note's generation says nothing.
    pub is_note_stale: bool,
    /// The checksum of a commit of the cluster that its WAL has.
    pub wal_has: Option<Checksum>,
    /// The checksum of its content; `None` until somebody has read all of it.
    pub checksum: Option<Checksum>,
    /// Whether that is the checksum of some state of the history.
    pub is_known_state: bool,
    /// The generations that an operator has named with `--make-newest`.
    pub make_newest: Vec<GenerationId>,
}

/// The newest state of a history.
#[derive(Clone, Debug, Default)]
pub struct Newest {
    /// The state.
    pub state: State,
    /// Who has shipped it.
    pub writer: Writer,
    /// The generation that a cluster is in at that state. It may have no commits yet. `None` at a destination.
    pub current: Option<GenerationId>,
}

/// What becomes of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It has the newest state, or has gone on from there.
    Continue,
    /// An operator has chosen it. Its content is the next transaction.
    Chosen,
    /// It is the writer's own file. Its content is the next transaction, even if that undoes commits.
    Replace,
    /// It is not shipped until an operator chooses.
    Refuse,
}

/// Decides whether `file` may continue a history with this `newest` state. The first row that applies decides.
///
/// | the file | verdict |
/// | --- | --- |
/// | has the newest state's checksum, or its WAL has that commit | continue |
/// | has a note that includes the newest state; and was just restored, or its content is no earlier state | continue |
/// | was chosen over the newest state's generation: with `--make-newest`, or by a restore of an earlier state | chosen |
/// | has tables and the newest state's writer; and its note, if any, is of that generation or the current one, or includes the state | replace |
/// | anything else | refuse |
///
/// The table is closed. What it cannot tell is refused, and costs the operator one command. Without a history, any
/// file starts one. And `seawall run` restores a file that is missing or has no tables before anybody asks.
pub fn may_continue(file: &File, newest: &Newest) -> Verdict {
    let Newest { state, writer, current } = newest;
    let generation = state.generation();
    let has_it = state.checksum.is_some() && [file.checksum, file.wal_has].contains(&state.checksum);
    let is_noted = file.note.state.as_ref().is_some_and(|noted| noted.includes(state));
    let is_not_earlier = !file.is_known_state && (file.note.is_restored || file.checksum.is_some());
    let is_chosen = file.make_newest.contains(&generation) || file.note.chosen_over == Some(generation);
    let is_recent = |noted| noted == generation || Some(noted) == *current;
    let is_of_generation = file.is_note_stale || file.note.generation().is_none_or(is_recent);
    if has_it || is_noted && is_not_earlier {
        Verdict::Continue
    } else if is_chosen {
        Verdict::Chosen
    } else if file.has_tables && file.writer == *writer && (is_of_generation || is_noted) {
        Verdict::Replace
    } else {
        Verdict::Refuse
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::state;

    const WRITER: Writer = Writer(1);

    /// Generation 2 has continued txid 40 of generation 1, and has reached txid 50.
    fn newest() -> Newest {
        Newest { state: state(&[(1, 40), (2, 50)]), writer: WRITER, current: None }
    }

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Content {
        Unread,
        Newest,
        Earlier,
        Unknown,
    }

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Noted {
        Nothing,
        Newest,
        Later,
        Behind,
        EarlierGeneration,
        LeftBehind,
    }

    /// Every file that can be told from the others, with what it was made of.
    fn all() -> Vec<(Content, Noted, File)> {
        let contents = [Content::Unread, Content::Newest, Content::Earlier, Content::Unknown];
        let notes: [(Noted, &[(u64, u64)]); 6] = [
            (Noted::Nothing, &[]),
            (Noted::Newest, &[(1, 40), (2, 50)]),
            (Noted::Later, &[(1, 40), (2, 50), (3, 60)]),
            (Noted::Behind, &[(1, 40), (2, 45)]),
            (Noted::EarlierGeneration, &[(1, 40)]),
            (Noted::LeftBehind, &[(1, 70)]),
        ];
        let mut all = Vec::new();
        for (content, (noted, path)) in contents.into_iter().flat_map(|content| notes.map(|note| (content, note))) {
            for bits in 0..128 {
                let has = |bit: u32| bits >> bit & 1 == 1;
                let checksum = match content {
                    Content::Unread => None,
                    Content::Newest => newest().state.checksum,
                    Content::Earlier | Content::Unknown => Some(Checksum(7)),
                };
                let note = Note {
                    state: (noted != Noted::Nothing).then(|| state(path)),
                    is_restored: has(0),
                    chosen_over: Some(GenerationId(if has(1) { 2 } else { 1 })),
                    ..Note::default()
                };
                let file = File {
                    writer: if has(2) { WRITER } else { Writer(2) },
                    has_tables: has(3),
                    note,
                    is_note_stale: has(4),
                    wal_has: newest().state.checksum.filter(|_| has(5)),
                    checksum,
                    is_known_state: matches!(content, Content::Newest | Content::Earlier),
                    make_newest: vec![GenerationId(if has(6) { 2 } else { 1 })],
                };
                all.push((content, noted, file));
            }
        }
        all
    }

    fn is_chosen(file: &File) -> bool {
        file.make_newest == [GenerationId(2)] || file.note.chosen_over == Some(GenerationId(2))
    }

    #[test]
    fn commits_are_undone_only_by_an_operator_or_by_their_own_writer() {
        for (content, noted, file) in all() {
            let is_noted = matches!(noted, Noted::Newest | Noted::Later);
            let is_allowed = match may_continue(&file, &newest()) {
                Verdict::Continue => {
                    content == Content::Newest || file.wal_has.is_some() || is_noted && content != Content::Earlier
                }
                Verdict::Chosen => is_chosen(&file),
                Verdict::Replace => {
                    let is_of_other = matches!(noted, Noted::EarlierGeneration | Noted::LeftBehind);
                    file.writer == WRITER && file.has_tables && (!is_of_other || file.is_note_stale)
                }
                Verdict::Refuse => true,
            };
            assert!(is_allowed, "{content:?} {noted:?} {file:?}");
        }
    }

    #[test]
    fn a_file_that_has_gone_on_or_was_chosen_is_never_refused() {
        for (content, noted, file) in all() {
            let has_gone_on = matches!(noted, Noted::Newest | Noted::Later) && content == Content::Unknown;
            let is_own = file.writer == WRITER && file.has_tables && matches!(noted, Noted::Nothing | Noted::Behind);
            if content == Content::Newest || file.wal_has.is_some() || has_gone_on || is_own || is_chosen(&file) {
                assert_ne!(may_continue(&file, &newest()), Verdict::Refuse, "{content:?} {noted:?} {file:?}");
            }
        }
    }

    #[test]
    fn a_note_alone_speaks_only_for_a_file_that_was_just_restored() {
        let note = Note { state: Some(newest().state), ..Note::default() };
        let moved = File { has_tables: true, note, ..File::default() };
        assert_eq!(may_continue(&moved, &newest()), Verdict::Refuse);
        let restored = File { note: Note { is_restored: true, ..moved.note.clone() }, ..moved };
        assert_eq!(may_continue(&restored, &newest()), Verdict::Continue);
    }

    #[test]
    fn the_writers_file_is_its_own_in_a_generation_without_commits_too() {
        let note = Note { claimed_in: Some(GenerationId(3)), ..Note::default() };
        let file = File { writer: WRITER, has_tables: true, note, ..File::default() };
        let verdict = |current| may_continue(&file, &Newest { current: Some(GenerationId(current)), ..newest() });
        assert_eq!([verdict(3), verdict(4)], [Verdict::Replace, Verdict::Refuse]);
    }

    #[test]
    fn an_unknown_checksum_equals_no_other() {
        let newest = Newest { state: State { checksum: None, ..newest().state }, ..newest() };
        assert_eq!(may_continue(&File::default(), &newest), Verdict::Refuse);
    }
}
