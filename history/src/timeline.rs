//! Which objects at a destination belong to the history.

use std::collections::BTreeSet;

use seawall_proto::cluster_uuid::Uuid;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::Txid;
use seawall_proto::v1::generation_record as message;

use crate::generation::{GenerationId, Writer};
use crate::state::{Ancestry, State};

/// How many spans a timeline keeps at most. Names tell the order of earlier ones.
const MAX_SPANS: usize = 4096;

/// The objects that one generation has uploaded after one start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The number of the start, as in their names.
    pub start: u64,
    /// Whose start that was. If no record says so any more, its number stands in.
    pub generation: GenerationId,
    /// The txid that the next start has continued; `None` for the last span. Later objects are left behind.
    pub last: Option<Txid>,
    /// Host name and path, for people. Empty in old spans, and at encrypted destinations.
    pub holder: String,
}

/// Who has started last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Starter {
    /// What its transactions follow.
    pub ancestry: Ancestry,
    /// Who ships them.
    pub writer: Writer,
    /// Its cluster's uuid; zeros for an import.
    pub cluster: Uuid,
    /// Its cluster's name.
    pub cluster_name: String,
    /// A hash of the public keys that it encrypts for; 0 for plain text.
    pub recipients: u64,
}

/// The starts at a destination, in their order. Each record repeats it, so that only the highest is read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    spans: Vec<Span>,
    /// The objects of lower starts belong to a database that was removed.
    removed_below: u64,
    /// The state that the last start has continued.
    continued: Ancestry,
    starter: Starter,
    /// The first start since which objects have had the recipients of `starter`.
    recipients_since: u64,
}

/// What an object is to the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// It belongs to it.
    History,
    /// This generation uploaded it after the next one had taken over.
    LeftBehind(GenerationId),
    /// Its database was removed.
    Removed,
}

impl Timeline {
    /// The timeline after a removal, which has the record with this `number`.
    pub fn removed(number: u64) -> Self {
        Self { removed_below: number, ..Self::default() }
    }

    /// The spans, oldest first.
    pub fn spans(&self) -> &[Span] {
        &self.spans
    }

    /// Who has started last.
    pub const fn starter(&self) -> &Starter {
        &self.starter
    }

    /// Whether the objects of `start` and of all later ones are encrypted for these `recipients`, as in [`Starter`].
    pub fn has_recipients_since(&self, start: u64, recipients: u64) -> bool {
        self.starter.recipients == recipients && self.recipients_since <= start
    }

    /// Adds the starts that only `names` show: those before the first span, and those above the record `number` that
    /// this timeline is from. There are some if records were lost. Each span then ends where a later one begins.
    #[must_use]
    pub fn completed(mut self, number: u64, names: &[ObjectName]) -> Self {
        let first = self.spans.first().map_or(u64::MAX, |span| span.start);
        let is_unknown = |start: &u64| *start >= self.removed_below && (*start < first || *start > number);
        let unknown: BTreeSet<u64> = names.iter().map(|name| name.start).filter(is_unknown).collect();
        let Some(&highest) = unknown.last() else { return self };
        let span = |start| Span { start, generation: GenerationId(start), last: None, holder: String::new() };
        self.spans.extend(unknown.into_iter().map(span));
        self.spans.sort_by_key(|span| span.start);

        let mut later: Vec<&ObjectName> = names.iter().collect();
        later.sort_by_key(|name| name.start);
        let mut last = None;
        for span in self.spans.iter_mut().rev() {
            while let Some(name) = later.pop_if(|name| name.start > span.start) {
                let before = Txid(if name.level == Level::Log { name.first.0 } else { name.last.0 } - 1);
                last = Some(last.map_or(before, |last: Txid| last.min(before)));
            }
            span.last = span.last.or(last);
        }
        if self.spans.last().is_some_and(|span| span.start == highest) {
            self.continued = Ancestry::new(self.spans.iter().filter_map(|it| Some((it.generation, it.last?))));
            self.starter = Starter { ancestry: self.continued.clone(), ..Starter::default() };
        }
        self
    }

    /// The timeline for a generation that has taken over, and has then found the last span at txid `settled`. Nothing
    /// later has a receipt. So it is left behind, unless the generation's `own` state has it anyway.
    #[must_use]
    pub fn settled_at(mut self, settled: Txid, own: &Ancestry) -> Self {
        if let Some(span) = self.spans.last_mut() {
            span.last = Some(settled.max(own.reach(span.generation).unwrap_or_default()));
        }
        self
    }

    /// Whether `generation` only stands in for a start whose record is lost.
    pub fn has_lost_start_of(&self, generation: GenerationId) -> bool {
        self.spans.iter().any(|span| span.generation == generation && span.start == generation.0)
    }

    /// Whether the objects of `start` belong to a database that was removed.
    pub const fn is_removed(&self, start: u64) -> bool {
        start < self.removed_below
    }

    /// Where the object with this `name` belongs.
    pub fn place(&self, name: &ObjectName) -> Place {
        if self.is_removed(name.start) {
            return Place::Removed;
        }
        match self.spans.binary_search_by_key(&name.start, |span| span.start).map(|index| &self.spans[index]) {
            Ok(span) if span.last.is_none_or(|last| name.last <= last) => Place::History,
            Ok(span) => Place::LeftBehind(span.generation),
            // It had no objects when its span was dropped.
            Err(_) => Place::LeftBehind(GenerationId(name.start)),
        }
    }

    /// The newest state at a destination with these `names`: the last one of the last span, or the state that this
    /// continues. `None` if no object belongs to the history.
    pub fn newest(&self, names: &[ObjectName]) -> Option<State> {
        let history = names.iter().filter(|name| self.place(name) == Place::History);
        let object = history.max_by_key(|name| (name.last, name.start))?;
        let ancestry = if object.last > self.continued.txid() {
            self.starter.ancestry.until(self.spans.last()?.generation, object.last)
        } else {
            self.continued.clone()
        };
        Some(State { checksum: (object.last == ancestry.txid()).then_some(object.checksum_after), ancestry })
    }

    /// The timeline once `starter` has begun `span`, and continues the newest state among `names`.
    #[must_use]
    pub fn started(mut self, span: Span, starter: Starter, names: &[ObjectName]) -> Self {
        self.continued = self.newest(names).unwrap_or_default().ancestry;
        if let Some(before) = self.spans.last_mut() {
            before.last = Some(self.continued.txid());
        }
        if starter.recipients != self.starter.recipients {
            self.recipients_since = span.start;
        }
        self.spans.push(span);

        // Recent spans stay without objects too: theirs may be on the way.
        let used: BTreeSet<u64> = names.iter().map(|name| name.start).collect();
        let recent = self.spans.split_off(self.spans.len().saturating_sub(Ancestry::MAX_GENERATIONS));
        self.spans.retain(|span| used.contains(&span.start));
        self.spans.iter_mut().for_each(|span| span.holder.clear());
        self.spans.extend(recent);
        self.spans.drain(..self.spans.len().saturating_sub(MAX_SPANS));
        Self { starter, ..self }
    }

    pub(crate) fn to_message(&self) -> message::Timeline {
        let span = |span: &Span| message::Span {
            start: span.start,
            generation: span.generation.0,
            last: span.last.map(|last| last.0),
            holder: span.holder.clone(),
        };
        let Starter { ancestry, writer, cluster, cluster_name, recipients } = &self.starter;
        message::Timeline {
            spans: self.spans.iter().map(span).collect(),
            removed_below: self.removed_below,
            continued: self.continued.to_message(),
            ancestry: ancestry.to_message(),
            writer: writer.0,
            cluster: cluster.to_vec().into(),
            cluster_name: cluster_name.clone(),
            recipients: *recipients,
            recipients_since: self.recipients_since,
        }
    }

    /// `None` if it contradicts itself. Its texts are safe to show in a terminal.
    pub(crate) fn from_message(message: &message::Timeline) -> Option<Self> {
        let span = |span: &message::Span| Span {
            start: span.start,
            generation: GenerationId(span.generation),
            last: span.last.map(Txid),
            holder: span.holder.replace(char::is_control, " "),
        };
        let starter = Starter {
            ancestry: Ancestry::from(&message.ancestry[..]),
            writer: Writer(message.writer),
            cluster: message.cluster[..].try_into().ok()?,
            cluster_name: message.cluster_name.replace(char::is_control, " "),
            recipients: message.recipients,
        };
        message.spans.is_sorted_by(|one, next| one.start < next.start).then(|| Self {
            spans: message.spans.iter().map(span).collect(),
            removed_below: message.removed_below,
            continued: Ancestry::from(&message.continued[..]),
            starter,
            recipients_since: message.recipients_since,
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use seawall_proto::checksum::Checksum;

    use super::*;
    use crate::state::tests::ancestry;

    fn log(start: u64, first: u64, last: u64) -> ObjectName {
        let (first, checksum_after) = (Txid(first), Checksum(1000 * start + last));
        ObjectName { level: Level::Log, first, last: Txid(last), start, checksum_after }
    }

    /// The generation has ten times the number of its start.
    fn start(timeline: Timeline, start: u64, follows: &[(u64, u64)], names: &[ObjectName]) -> Timeline {
        let span = Span { start, generation: GenerationId(10 * start), last: None, holder: "host:/app.db".to_owned() };
        timeline.started(span, Starter { ancestry: ancestry(follows), ..Starter::default() }, names)
    }

    /// Start 4 has continued txid 40 of start 2.
    pub(crate) fn deployed() -> Timeline {
        start(start(Timeline::default(), 2, &[], &[]), 4, &[(20, 40)], &[log(2, 1, 40)])
    }

    #[test]
    fn what_the_old_generation_uploads_after_a_start_is_left_behind() {
        let (timeline, names) = (deployed(), [log(2, 1, 40), log(2, 41, 45), log(4, 41, 42)]);
        let places = [Place::History, Place::LeftBehind(GenerationId(20)), Place::History];
        assert_eq!(names.map(|name| timeline.place(&name)), places);
        let newest = |names| timeline.newest(names).unwrap();
        assert_eq!(newest(&names[..2]), State { ancestry: ancestry(&[(20, 40)]), checksum: Some(Checksum(2040)) });
        assert_eq!(newest(&names).ancestry, ancestry(&[(20, 40), (40, 42)]));
        assert_eq!(timeline.newest(&names[1..2]), None);
    }

    #[test]
    fn a_lost_object_does_not_make_an_earlier_state_the_newest() {
        let newest = deployed().newest(&[log(2, 1, 30)]).unwrap();
        assert_eq!((newest.txid(), newest.checksum), (Txid(40), None));
    }

    #[test]
    fn a_generation_that_has_taken_over_ignores_what_never_had_a_receipt() {
        let (timeline, names) =
            (start(Timeline::default(), 2, &[], &[]), [log(2, 1, 40), log(2, 41, 42), log(2, 43, 44)]);
        let newest = |own| timeline.clone().settled_at(Txid(40), &ancestry(own)).newest(&names).unwrap().txid();
        assert_eq!(timeline.newest(&names).unwrap().txid(), Txid(44));
        assert_eq!([newest(&[]), newest(&[(20, 40)]), newest(&[(20, 42)])], [40, 40, 42].map(Txid));
    }

    #[test]
    fn names_alone_tell_the_order_if_records_are_lost() {
        let names = [log(2, 1, 40), log(2, 41, 45), log(4, 41, 42)];
        let timeline = Timeline::default().completed(0, &names);
        assert_eq!(timeline.place(&names[1]), Place::LeftBehind(GenerationId(2)));
        assert_eq!(timeline.newest(&names).unwrap().ancestry, ancestry(&[(2, 40), (4, 42)]));
        assert_eq!(deployed().completed(4, &names), deployed());
    }

    #[test]
    fn a_removal_ends_the_history() {
        let (old, new) = (log(4, 1, 50), log(7, 1, 3));
        let removed = Timeline::removed(5).completed(5, &[old]);
        assert_eq!((removed.place(&old), removed.newest(&[old])), (Place::Removed, None));
        let again = start(removed, 7, &[], &[old]).completed(7, &[old, new]);
        assert_eq!(again.newest(&[old, new]).unwrap().ancestry, ancestry(&[(70, 3)]));
    }

    #[test]
    fn old_spans_stay_only_while_they_have_objects() {
        let names = [log(2, 1, 40)];
        let timeline = (5..200).fold(deployed(), |timeline, number| start(timeline, number, &[(20, 40)], &names));
        assert_eq!(timeline.spans().len(), 1 + Ancestry::MAX_GENERATIONS);
        assert_eq!(timeline.place(&names[0]), Place::History);
        assert!(matches!(timeline.completed(199, &[log(4, 41, 42)]).place(&log(4, 41, 42)), Place::LeftBehind(_)));
    }
}
