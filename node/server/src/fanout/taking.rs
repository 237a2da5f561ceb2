//! Takes a database at a destination: looks, judges, writes a record, and looks again.

use seawall_destination::DestinationError;
use seawall_history::{Contender, Highest, Mandate, Record, RecordKind, Verdict, who_may_write};
use seawall_host::probe::sometimes;
use seawall_proto::object_name::{ObjectName, origin_name};
use seawall_proto::position::{Lineage, Txid};
use seawall_proto::v1;

use super::records::{Author, Records, Says};
use crate::restore::list_names;

/// How many records to try while other clusters are faster.
const ATTEMPTS: usize = 20;

/// How far to go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aim {
    /// Write a take only if another cluster has to be fenced. So an idle database costs no writes.
    Look,
    /// Hold a take, or a start that is there already.
    Take,
    /// Hold a start, because the newest state is about to change.
    Start,
}

/// A record that a generation holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Held {
    pub(super) number: u64,
    pub(super) is_start: bool,
}

/// How taking ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// The highest record is the contender's.
    Holds(Held),
    /// The same, but a copy of this machine held the record before, and may be finishing an upload.
    Moved(Held),
    /// Nobody else has the database, and the aim was only to look.
    Free,
    /// Somebody else has it, according to this record.
    Refused(Highest),
    /// The history has gone on without the contender's lineage.
    Superseded,
}

/// One attempt to take a database.
pub(super) struct Taking<'a> {
    pub(super) records: Records<'a>,
    pub(super) contender: Contender,
    /// As [`Record::holder`].
    pub(super) holder: String,
    /// The state that the lineage continues, if it was restored after a take.
    pub(super) restored: Option<v1::State>,
}

impl Taking<'_> {
    /// Goes as far towards `aim` as the records allow.
    ///
    /// # Errors
    /// The destination's.
    pub(super) async fn run(mut self, aim: Aim) -> Result<Standing, DestinationError> {
        let author = Author { generation: self.contender.generation, holder: self.holder.clone() };
        let mut has_moved = false;
        for _ in 0..ATTEMPTS {
            let highest = self.records.highest().await?;
            let verdict = who_may_write(highest.as_ref(), &self.contender);
            let record = highest.as_ref().and_then(|highest| highest.record.as_ref());
            if let Some(highest) = &highest {
                if verdict == Verdict::Refused {
                    return Ok(Standing::Refused(highest.clone()));
                } else if self.is_superseded(highest).await? {
                    self.records.give_back(&author).await?;
                    return Ok(Standing::Superseded);
                }
            }
            let is_start = record.is_some_and(|record| record.kind == RecordKind::Start);
            let says = match (verdict, aim) {
                (Verdict::Holds, Aim::Start) if !is_start => {
                    Says { kind: RecordKind::Start, started: self.contender.lineage }
                }
                (Verdict::Holds, _) => {
                    let held = Held { number: highest.map_or(0, |highest| highest.number), is_start };
                    return Ok(if has_moved { Standing::Moved(held) } else { Standing::Holds(held) });
                }
                (Verdict::Take, Aim::Look) => return Ok(Standing::Free),
                _ => Says { kind: RecordKind::Take, started: record.and_then(|record| record.started) },
            };
            if record.is_some_and(|record| record.kind == RecordKind::End) && self.contender.last_held.is_some() {
                sometimes("database taken back");
            }
            has_moved |=
                record.is_some_and(|it| it.kind != RecordKind::End && it.generation.is_copy_of(&author.generation));
            let number = self.records.number_after(highest.as_ref()).await?;
            self.records.create(number, &author, says).await?;
            // A restore has not read the newest state yet, so it may as well take over from whoever was faster.
            if self.contender.lineage.is_some() {
                self.contender.mandate = Mandate::None;
            }
        }
        Err(self.records.unavailable("other clusters keep taking over"))
    }

    /// Whether another lineage has started there, and has gone on without what the contender would upload.
    async fn is_superseded(&self, Highest { number, record }: &Highest) -> Result<bool, DestinationError> {
        let (Some(lineage), Some(Record { kind, generation, started: Some(started), .. })) =
            (self.contender.lineage, record)
        else {
            return Ok(false);
        };
        // Since such a take, nobody else has had a receipt.
        let is_unbroken = *kind == RecordKind::Take
            && self.contender.generation.descends_from(generation)
            && self.contender.last_held.map_or(self.restored.is_some(), |held| held == *number);
        if *started == lineage || is_unbroken {
            return Ok(false);
        }
        let names = list_names(self.records.destination, self.records.database).await?;
        let names: Vec<&str> = names.iter().map(|(name, _)| name.as_str()).collect();
        Ok(is_left_behind(&names, lineage, self.restored, *started))
    }
}

/// Whether the objects with these `names` have gone on without `lineage`, given that another one has `started` last.
/// `restored` is as in [`Taking`]. A lineage that began with a file of its own is judged when it is claimed.
fn is_left_behind(names: &[&str], lineage: Lineage, restored: Option<v1::State>, started: Lineage) -> bool {
    let last_of = |lineage: Lineage| {
        let objects = names.iter().filter_map(|name| name.parse::<ObjectName>().ok());
        objects.filter(|object| object.lineage == lineage).map(|object| object.last).max()
    };
    let Some(parent) = restored else { return names.contains(&origin_name(lineage).as_str()) };
    let is_beyond_parent = |last: Txid| started.0 != parent.lineage || last.0 > parent.txid;
    last_of(lineage) > Some(Txid(1)) || last_of(Lineage(parent.lineage)).is_some_and(is_beyond_parent)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: Lineage = Lineage(1);
    const OWN: Lineage = Lineage(2);
    const OTHER: Lineage = Lineage(3);
    const RESTORED: Option<v1::State> = Some(v1::State { lineage: 1, txid: 5, checksum: 0, fenced: true });

    fn object(lineage: Lineage, txid: u64) -> String {
        format!("@{lineage}/0/{txid:016x}-{txid:016x}-0000000000000001.seg")
    }

    #[test]
    fn a_restored_lineage_goes_on_only_while_its_parent_has_not() {
        let [restored, later, copy] = [object(PARENT, 5), object(PARENT, 6), object(OWN, 1)];
        assert!(!is_left_behind(&[&restored, &copy], OWN, RESTORED, PARENT));
        assert!(is_left_behind(&[&restored, &later, &copy], OWN, RESTORED, PARENT));
        assert!(is_left_behind(&[&restored, &copy], OWN, RESTORED, OTHER));
    }

    #[test]
    fn a_destination_that_missed_the_parent_is_continued_unless_another_lineage_came_later() {
        assert!(!is_left_behind(&[&object(OTHER, 9)], OWN, RESTORED, OTHER));
        assert!(is_left_behind(&[&object(OTHER, 9), &object(OWN, 2)], OWN, RESTORED, OTHER));
    }

    #[test]
    fn a_lineage_with_its_own_file_begins_only_once() {
        assert!(!is_left_behind(&[&object(OTHER, 9)], OWN, None, OTHER));
        assert!(is_left_behind(&[&object(OTHER, 9), &origin_name(OWN)], OWN, None, OTHER));
    }
}
