//! Promise 1: no acknowledged write is lost. A successful `seawall sync` promises that the state it names contains
//! everything that was committed before the sync began, and that this state and every later one can be restored from
//! then on.

use super::facts::{Database, Facts, Given, Restore};
use super::outcome::{Property, Violation};
use crate::history::Wanted;

/// A restore from any origin.
const ANY: &str = "any";

pub(super) fn check(facts: &Facts, found: &mut Vec<Violation>) {
    for (name, database) in &facts.databases {
        let check = Check { facts, name, database };
        found.extend(check.promises_go_forward());
        found.extend(check.receipts_are_kept());
        found.extend(database.restores.iter().flat_map(|restore| check.restored(restore)));
    }
}

struct Check<'a> {
    facts: &'a Facts,
    name: &'a str,
    database: &'a Database,
}

impl Check<'_> {
    /// Whatever was promised before a sync began must be covered by that sync's promise.
    fn promises_go_forward(&self) -> Vec<Violation> {
        let promises = &self.database.promises;
        let mut furthest: Vec<&Given> = Vec::with_capacity(promises.len());
        for given in promises {
            let before = furthest.last().copied().filter(|before| before.txid() >= given.txid());
            furthest.push(before.unwrap_or(given));
        }
        let behind = promises.iter().filter_map(|given| {
            let known = promises.partition_point(|earlier| earlier.at.line < given.asked.at.line);
            let earlier = *furthest.get(known.checked_sub(1)?)?;
            (earlier.txid() > given.txid()).then(|| {
                let what = format!(
                    "{}: a sync promised txid {}, but one that began later promised txid {}",
                    self.name,
                    earlier.txid(),
                    given.txid()
                );
                self.lost(given.at.ms, what, vec![earlier.at.line, given.asked.at.line, given.at.line])
            })
        });
        behind.collect()
    }

    /// A promise must name every destination that the sync waited for, at the promised state or later.
    fn receipts_are_kept(&self) -> Vec<Violation> {
        let mut found = Vec::new();
        for given in &self.database.promises {
            let waited_for = match (&given.asked.receipt[..], &self.facts.cast) {
                ("quorum", _) | ("all", None) => continue,
                ("all", Some(cast)) => cast.destinations.clone(),
                (destination, _) => vec![destination.to_owned()],
            };
            for destination in waited_for {
                let watermark = given.promise.destinations.get(&destination).copied();
                if watermark.is_none_or(|watermark| watermark < given.promise.position.txid) {
                    let at = watermark.map_or("not named".to_owned(), |watermark| format!("at txid {watermark}"));
                    let what =
                        format!("{}: a sync promised txid {}, but {destination} was {at}", self.name, given.txid());
                    found.push(self.lost(given.at.ms, what, vec![given.asked.at.line, given.at.line]));
                }
            }
        }
        found
    }

    fn restored(&self, restore: &Restore) -> Vec<Violation> {
        let before = self.database.promised_before(restore.at);
        match &restore.outcome {
            Ok(content) => {
                let restored = content.position.txid;
                let mut found = self.rows_are_there(restore, restored, content.seq);
                if restore.at_rest && restore.wanted == Wanted::default() {
                    found.extend(self.is_the_newest(restore, before, restored, (content.seq, content.chain)));
                }
                if let Some(ms) = restore.wanted.as_of_ms {
                    found.extend(self.is_of_its_time(restore, ms, restored, content.seq));
                }
                found
            }
            Err(message) if restore.at_rest => {
                self.should_have_been_given(restore, before, message).into_iter().collect()
            }
            // While faults act, a restore may fail. Lost data would show once the source is at rest.
            Err(_) => Vec::new(),
        }
    }

    /// A restored state must have every row that was committed before the syncs whose promises it includes.
    fn rows_are_there(&self, restore: &Restore, restored: u64, seq: u64) -> Vec<Violation> {
        // A later cluster may have given the txid of a lost state to another one.
        let is_comparable = |given: &&Given| restore.is_owed || given.cluster <= Some(restore.cluster);
        let promises = self.database.promises.iter().filter(is_comparable);
        let missing = promises
            .filter(|given| given.asked.seq > seq && given.txid() <= restored && self.includes(given, restored));
        // The promise with the most missing rows is enough.
        let worst = missing.max_by_key(|given| given.asked.seq);
        let violation = worst.map(|given| {
            let what = format!(
                "{}: txid {} was promised after row {} had been committed, but txid {} restored from {} ends with row {seq}",
                self.name,
                given.txid(),
                given.asked.seq,
                restored,
                restore.source
            );
            self.lost(restore.at.ms, what, vec![given.asked.at.line, given.at.line, restore.at.line])
        });
        violation.into_iter().collect()
    }

    /// Whether a later state of the same history must have the rows of a promise. It need not if the source may have
    /// lost them since.
    fn includes(&self, given: &Given, restored: u64) -> bool {
        let Some(life) = given.life else { return false };
        if given.txid() == restored || life == self.database.life() {
            return true;
        }
        // It cannot be in this life if a later state was promised in the same life.
        self.database.promises.iter().any(|other| other.life == Some(life) && other.txid() >= restored)
    }

    /// At rest, the newest state must be what the applications left, and must include all promises.
    fn is_the_newest(&self, restore: &Restore, before: &[Given], restored: u64, last: (u64, u64)) -> Vec<Violation> {
        let mut found = Vec::new();
        if let Some(given) = before.iter().max_by_key(|given| given.txid()).filter(|given| given.txid() > restored) {
            let (promised, newest) = (given.txid(), restored);
            let what = format!(
                "{}: txid {promised} was promised, but the newest from {} is txid {newest}",
                self.name, restore.source
            );
            found.push(self.lost(restore.at.ms, what, vec![given.at.line, restore.at.line]));
        }
        if let Some(rest) = restore.rest.filter(|rest| (rest.seq, rest.chain) != last) {
            let what = format!(
                "{}: the source ended with row {} (chain {}), but the newest from {} with row {} (chain {})",
                self.name, rest.seq, rest.chain, restore.source, last.0, last.1
            );
            found.push(self.lost(restore.at.ms, what, vec![rest.at.line, restore.at.line]));
        }
        found
    }

    /// The state as of some time must have everything that was promised by then, and must not belong to a later
    /// cluster.
    fn is_of_its_time(&self, restore: &Restore, ms: u64, restored: u64, seq: u64) -> Vec<Violation> {
        let mut found = Vec::new();
        let by_then = self.database.promised_before(restore.at).iter().filter(|given| given.at.ms <= ms);
        if let Some(given) = by_then.max_by_key(|given| given.txid()).filter(|given| given.txid() > restored) {
            let (promised, given_back) = (given.txid(), restored);
            let what = format!(
                "{}: txid {promised} was promised by {ms} ms, but a restore to that time returned txid {given_back}",
                self.name
            );
            found.push(self.lost(restore.at.ms, what, vec![given.at.line, restore.at.line]));
        }
        let lost_by_then = self.facts.losses_ms.partition_point(|loss| *loss < ms);
        if self.database.rows_at_losses.get(lost_by_then).is_some_and(|rows| seq > *rows) {
            let what = format!(
                "{}: a restore to {ms} ms returned txid {}, with row {seq}, which only a later cluster has had",
                self.name, restored
            );
            found.push(self.lost(restore.at.ms, what, vec![restore.at.line]));
        }
        found
    }

    fn should_have_been_given(&self, restore: &Restore, before: &[Given], message: &str) -> Option<Violation> {
        let newest = before.iter().max_by_key(|given| given.txid())?;
        let (given, what) = match restore.wanted {
            Wanted { as_of_ms: Some(ms), .. } => {
                let by_then = before.iter().filter(|given| given.at.ms <= ms);
                (by_then.max_by_key(|given| given.txid())?, format!("the state after {ms} ms"))
            }
            Wanted { txid: None, .. } => (newest, "the newest".to_owned()),
            Wanted { txid: Some(asked), .. } if restore.source == ANY => {
                let given = before.iter().filter(|given| given.txid() == asked).max_by_key(|given| given.at.ms)?;
                let age = restore.at.ms - given.at.ms;
                if newest.txid() != asked && self.facts.limits.history_kept_ms.is_some_and(|kept| age > kept) {
                    return None;
                }
                if newest.txid() != asked && self.may_be_spanned(before, given) {
                    return None;
                }
                (given, format!("txid {asked}"))
            }
            // A single origin may lack some of the older states.
            Wanted { txid: Some(_), .. } => return None,
        };
        let promised = given.txid();
        let what = format!(
            "{}: {what} cannot be restored from {}, although txid {promised} was promised: {message}",
            self.name, restore.source
        );
        Some(self.lost(restore.at.ms, what, vec![given.at.line, restore.at.line]))
    }

    /// Whether the state was promised after a recovery, and before any destination had caught up. A destination that was
    /// ahead of the recovered cluster gets such commits as one object (`docs/how-to/lose-a-majority.md`).
    fn may_be_spanned(&self, before: &[Given], given: &Given) -> bool {
        let Some(loss) = self.facts.losses_ms.iter().rfind(|loss| **loss < given.at.ms) else { return false };
        // The object that a receipt has waited for may end after the state that the receipt is about.
        let had_caught_up = |other: &Given| {
            other.promise.destinations.values().any(|watermark| (other.txid()..=given.txid()).contains(watermark))
        };
        !before.iter().any(|other| other.asked.at.ms > *loss && had_caught_up(other))
    }

    fn lost(&self, at_ms: u64, what: String, evidence: Vec<u64>) -> Violation {
        Violation { property: Property::NothingLost, what, at_ms, evidence }
    }
}
