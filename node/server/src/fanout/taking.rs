//! Takes a database at a destination: lists, judges, writes a record, and lists and judges again.

use seawall_destination::{Destination, DestinationError};
use seawall_history::{
    Contender, Generation, Highest, Mandate, Record, RecordKind, Right, Span, Starter, State, Timeline, Writer,
    who_may_write,
};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::time::UnixMillis;
use seawall_proto::position::{Incarnation, Txid};
use seawall_replica::state::DatabaseView;

use super::CommittedLog;
use crate::backup::{Backup, Records};

/// How many records to try while other clusters are faster.
pub(super) const ATTEMPTS: usize = 20;

/// How far to go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aim {
    /// Write a take only if another cluster has to be fenced. So an idle database costs no writes.
    Look,
    /// Hold a take.
    Take,
    /// Hold a start, because something is about to be uploaded.
    Start,
}

/// A record that speaks for a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Held {
    pub(super) number: u64,
    /// Who wrote it: the generation, or an earlier one of its cluster.
    pub(super) author: Generation,
    pub(super) is_start: bool,
}

/// How taking ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// The highest record speaks for the contender.
    Holds(Held),
    /// Nobody else has the database, and the aim was only to look.
    Free,
    /// Somebody else has it, according to this record.
    InUse(Highest),
    /// The destination has this newest state, and the cluster's own has not gone on from there.
    Diverged(State),
}

/// One attempt to take a database.
pub(super) struct Taking<'a> {
    pub(super) records: Records<'a>,
    pub(super) contender: Contender,
    /// The host and the path of the database.
    pub(super) holder: &'a str,
    /// How far the cluster's own uploads have come there.
    pub(super) watermark: Txid,
    /// Has the state that would be uploaded; `None` while the database is being restored.
    pub(super) log: Option<&'a dyn CommittedLog>,
}

impl Taking<'_> {
    /// Goes as far towards `aim` as the destination allows. Returns what that has in the end, too.
    ///
    /// # Errors
    /// The destination's.
    pub(super) async fn run(mut self, aim: Aim) -> Result<(Standing, Backup), DestinationError> {
        let (Records { destination, database }, generation) = (self.records, self.contender.generation);
        for _ in 0..ATTEMPTS {
            let backup = Backup::read(destination, database).await?;
            // After the listing: whatever that shows of this cluster's commits is in the view.
            let view = self.log.and_then(|log| log.database(database));
            let own = view.as_ref().map(|view| view.state().ancestry).unwrap_or_default();
            let (as_recorded, backup) = (backup.timeline.clone(), backup.seen_by(&generation.cluster, &own));
            let right = who_may_write(backup.highest.as_ref(), &self.contender);
            // If an unreadable record is in the way, nobody can tell whose the newest state is.
            let is_told = right != Right::Refused || backup.record().is_some();
            if let Some(newest) = self.diverged(&backup, view.as_ref())?.filter(|_| is_told) {
                give_back(self.records, generation, &backup).await?;
                return Ok((Standing::Diverged(newest), backup));
            } else if let (Right::Refused, Some(highest)) = (right, &backup.highest) {
                return Ok((Standing::InUse(highest.clone()), backup));
            }

            let number = self.records.number_after(backup.last_number() + u64::from(mutant("record-numbers-skip")))?;
            let settled = backup.own_take(&generation.cluster).and_then(|take| take.settled);
            let take =
                Record { settled, holder: self.shown_holder(), ..record(RecordKind::Take, generation, as_recorded) };
            let next = match (held(&backup).filter(|_| right == Right::Holds), aim, view) {
                (Some(Held { is_start: false, .. }), Aim::Start, Some(view)) => {
                    let timeline = self.started(number, &backup, &view);
                    Record { kind: RecordKind::Start, settled: None, timeline, ..take }
                }
                (Some(Held { is_start: false, .. }), ..) if settled.is_none() => {
                    Record { settled: Some(backup.newest().map_or(Txid::NONE, |newest| newest.txid())), ..take }
                }
                (Some(held), ..) => return Ok((Standing::Holds(held), backup)),
                (None, Aim::Look, _) if right == Right::Take => return Ok((Standing::Free, backup)),
                (None, ..) => take,
            };
            if backup.record().is_some_and(|it| it.kind == RecordKind::End) && self.contender.last_held.is_some() {
                sometimes("database taken back");
            }
            self.records.create(number, &next).await?;
            if next.kind == RecordKind::Start && mutant("start-not-listed") {
                return Ok((Standing::Holds(Held { number, author: generation, is_start: true }), backup));
            }
            // A restore has not read the newest state yet, so it may as well take over from whoever was faster.
            if self.log.is_some() {
                self.contender.mandate = Mandate::None;
            }
        }
        Err(self.records.unavailable("other clusters keep taking over"))
    }

    /// The newest state of `backup`, unless the cluster, which has this `view`, has gone on from there.
    fn diverged(&self, backup: &Backup, view: Option<&DatabaseView>) -> Result<Option<State>, DestinationError> {
        let (Some(log), database) = (self.log, self.records.database) else { return Ok(None) };
        let view = view.filter(|view| !view.awaits_agent() && view.generation.id == self.contender.generation.id.0);
        let view = view.ok_or_else(|| self.records.unavailable("it was claimed again meanwhile"))?;
        let Some(newest) = backup.newest() else { return Ok(None) };
        if log.being_deleted(database).is_some_and(|removed| removed.ancestry().covers(&newest.ancestry)) {
            return Err(self.records.unavailable("the backups of a removed database of that name are being deleted"));
        }
        // Without records, nothing says whose a state is. But the cluster knows which txids it has uploaded there.
        let is_own = backup.timeline.has_lost_start_of(newest.generation()) && newest.txid() <= self.watermark;
        let has_gone_on = has_gone_on_from(log, self.records, view, &newest, is_own);
        Ok((!has_gone_on && !mutant("diverged-state-continued")).then_some(newest))
    }

    /// The timeline with the start `number`.
    fn started(&self, number: u64, backup: &Backup, view: &DatabaseView) -> Timeline {
        let generation = self.contender.generation;
        let span = Span { start: number, generation: generation.id, last: None, holder: self.shown_holder() };
        let starter = Starter {
            ancestry: view.generation.ancestry[..].into(),
            writer: Writer::of(&view.agent_label),
            cluster: generation.cluster,
            cluster_name: view.generation.cluster_name.clone(),
            recipients: recipients_of(self.records.destination),
        };
        backup.timeline.clone().started(span, starter, &backup.names())
    }

    /// Records are never encrypted.
    fn shown_holder(&self) -> String {
        if self.records.destination.encryption().is_some() { String::new() } else { self.holder.to_owned() }
    }
}

/// Whether `newest` is in the cluster's log or ancestry. The log knows better: nodes may have been reset, and have
/// given the txids of their generation to other states. `is_own` says that the cluster has uploaded that state itself.
fn has_gone_on_from(
    log: &dyn CommittedLog,
    records: Records<'_>,
    view: &DatabaseView,
    newest: &State,
    is_own: bool,
) -> bool {
    let logged = log.segment_with(records.database, Incarnation(view.head.incarnation), newest.txid());
    match logged {
        Some(record) if (record.last, Some(record.checksum_after)) == (newest.txid(), newest.checksum) => true,
        Some(_) if newest.generation().0 == view.generation.id && newest.checksum.is_some() => false,
        None if is_own => true,
        _ => view.state().ancestry.covers(&newest.ancestry),
    }
}

/// A hash of the public keys that new objects at `destination` are encrypted for; 0 for plain text.
pub fn recipients_of(destination: &dyn Destination) -> u64 {
    let keys = destination.encryption().map(|encrypted| encrypted.recipients()).unwrap_or_default();
    keys.iter().fold(0, |all, key| all ^ xxhash_rust::xxh3::xxh3_64(key.as_bytes()))
}

/// A record without a holder.
pub(super) fn record(kind: RecordKind, generation: Generation, timeline: Timeline) -> Record {
    Record { kind, generation, settled: None, timeline, holder: String::new(), time_ms: UnixMillis::now().0 }
}

fn held(backup: &Backup) -> Option<Held> {
    let (number, record) = (backup.highest.as_ref()?.number, backup.record()?);
    Some(Held { number, author: record.generation, is_start: record.kind == RecordKind::Start })
}

/// Ends the take of the cluster of `generation`, if that is the highest record of `backup`. The generation that it
/// fenced may then go on.
///
/// # Errors
/// The destination's.
pub(super) async fn give_back(
    records: Records<'_>,
    generation: Generation,
    backup: &Backup,
) -> Result<(), DestinationError> {
    let Some((take, highest)) = backup.own_take(&generation.cluster).zip(backup.highest.as_ref()) else {
        return Ok(());
    };
    sometimes("database given back");
    records
        .create(records.number_after(highest.number)?, &record(RecordKind::End, generation, take.timeline.clone()))
        .await
}

#[cfg(test)]
#[path = "taking_tests.rs"]
mod tests;
