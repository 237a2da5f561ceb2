//! Which generation a replica becomes, and what the destination already has of it.

use seawall_history::{Ancestry, GenerationId};
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::Txid;
use seawall_server::backup::Backup;

use super::state::State;

/// How the holder of an import begins. The URL of its replica follows.
const HOLDER: &str = "Litestream at ";

/// The generation that a replica becomes at its destination.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) generation: GenerationId,
    /// Where it comes from, for people.
    pub(super) holder: String,
    /// Its objects that are there.
    known: Vec<ObjectName>,
}

impl Target {
    /// The generation of a replica at `source` whose oldest state is `first`.
    ///
    /// Continues an earlier import if that has the state, or if it came from the same place and ended before it.
    /// Without an earlier one, the id is derived from the state: the same replica is the same generation at every
    /// destination.
    ///
    /// # Errors
    /// The last txid of an earlier import that the replica does not continue.
    pub(super) fn choose(backup: &Backup, source: &str, first: &State) -> Result<Self, Txid> {
        let holder = format!("{HOLDER}{source}");
        let derived = GenerationId::begun_by(first.checksum().0, &first.time_ms.to_le_bytes(), &Ancestry::default());
        let imports: Vec<_> = backup.timeline.spans().iter().filter(|span| span.holder.starts_with(HOLDER)).collect();
        let import_of = |name: &ObjectName| imports.iter().find(|span| span.start == name.start);
        let known: Vec<_> = backup.history().map(|it| it.name).filter(|name| import_of(name).is_some()).collect();
        let last = known.iter().max_by_key(|name| name.last);
        let Some((imported, earlier)) = last.and_then(|last| Some((last.last, import_of(last)?))) else {
            return Ok(Self { generation: derived, holder, known });
        };
        // An interrupted import already has the id, but not the snapshot of its oldest state.
        let is_same = earlier.generation == derived || known.iter().any(|name| name.position() == first.position());
        if is_same || earlier.holder == holder && imported < first.txid {
            Ok(Self { generation: earlier.generation, holder, known })
        } else {
            Err(imported)
        }
    }

    /// Whether the destination has the object, or the transaction in it as part of another one.
    pub(super) fn has(&self, object: &ObjectName) -> bool {
        let holds =
            |known: &ObjectName| known.level == Level::Log && known.first <= object.first && object.last <= known.last;
        self.known.iter().any(|known| known.has_content_of(object) || object.level == Level::Log && holds(known))
    }

    /// Whether the destination has another state at this txid than the one to which `object` leads.
    pub(super) fn contradicts(&self, object: &ObjectName) -> Option<Txid> {
        let differs = |known: &&ObjectName| known.last == object.last && known.checksum_after != object.checksum_after;
        self.known.iter().find(differs).map(|known| known.last)
    }
}

#[cfg(test)]
mod tests {
    use seawall_history::{Span, Starter, Timeline};
    use seawall_proto::checksum::Checksum;
    use seawall_proto::position::PageSize;
    use seawall_proto::state::PageVector;
    use seawall_server::backup::Listed;

    use super::*;

    const SOURCE: &str = "s3://bucket/app";
    const START: u64 = 2;

    fn state(txid: u64, checksum: u64) -> State {
        let pages = PageVector::from_records(PageSize::new(512).unwrap(), vec![Checksum(checksum)]);
        State { txid: Txid(txid), time_ms: 1_800_000_000_000 + txid as i64, pages }
    }

    fn first_import() -> Target {
        Target::choose(&Backup::default(), SOURCE, &state(5, 50)).unwrap()
    }

    /// What is there once the first import has an object that ends at each of the states.
    fn with(states: &[State]) -> Backup {
        let Target { generation, holder, .. } = first_import();
        let span = Span { start: START, generation, last: None, holder };
        let segment = |state: &State| {
            let (last, checksum_after) = (state.txid, state.checksum());
            let name = ObjectName { level: Level::One, first: Txid(last.0 - 1), last, start: START, checksum_after };
            Listed { name, size: 1, modified: None }
        };
        let timeline = Timeline::default().started(span, Starter::default(), &[]);
        Backup { timeline, segments: states.iter().map(segment).collect(), ..Backup::default() }
    }

    fn generation(there: &Backup, source: &str, first: &State) -> Result<GenerationId, Txid> {
        Target::choose(there, source, first).map(|target| target.generation)
    }

    #[test]
    fn the_same_history_is_the_same_generation() {
        let (same, there) = (Ok(first_import().generation), with(&[state(5, 50), state(7, 70)]));
        assert_eq!(generation(&Backup::default(), "file:///elsewhere", &state(5, 50)), same);
        assert_ne!(generation(&Backup::default(), SOURCE, &state(5, 51)), same);
        assert_eq!(generation(&there, "file:///moved", &state(7, 70)), same, "the former oldest state has expired");
        assert_eq!(generation(&there, SOURCE, &state(9, 90)), same, "everything has");
        assert_eq!(generation(&with(&[state(7, 70)]), SOURCE, &state(5, 50)), same, "it was interrupted");
    }

    #[test]
    fn another_replica_or_one_that_began_anew_is_refused() {
        let there = with(&[state(7, 70)]);
        assert_eq!(generation(&there, "file:///other", &state(9, 90)), Err(Txid(7)));
        assert_eq!(generation(&there, SOURCE, &state(2, 20)), Err(Txid(7)));
        assert!(generation(&with(&[]), SOURCE, &state(2, 20)).is_ok(), "nothing was imported");
    }

    #[test]
    fn knows_what_is_there_and_what_contradicts_it() {
        let mut there = with(&[state(7, 70)]);
        let merged = there.segments[0].name;
        let joined =
            ObjectName { level: Level::Log, first: Txid(8), last: Txid(12), checksum_after: Checksum(1), ..merged };
        there.segments.push(Listed { name: joined, size: 1, modified: None });
        let target = Target::choose(&there, SOURCE, &state(7, 70)).unwrap();
        let single = ObjectName { first: Txid(9), last: Txid(9), checksum_after: Checksum(2), ..joined };
        assert!(target.has(&ObjectName { start: 0, ..merged }) && target.has(&single));
        assert!(
            !target.has(&ObjectName { first: Txid(7), ..merged })
                && !target.has(&ObjectName { last: Txid(13), ..joined })
        );
        assert_eq!(target.contradicts(&ObjectName { checksum_after: Checksum(3), ..merged }), Some(Txid(7)));
        assert_eq!(target.contradicts(&single), None);
    }
}
