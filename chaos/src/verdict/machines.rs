//! Promise 1 where machines with `seawall run` come and go: whatever any of them was promised is in what the last one
//! left, in one line. Of two that write at the same time only one is promised anything
//! (`docs/adr/0034-one-history-for-each-database.md`).

use std::collections::BTreeMap;

use super::facts::{At, Cast, Facts, Restore};
use super::outcome::{Property, Violation};
use crate::history::Event;

/// The chain before the first row.
const FIRST_CHAIN: u64 = 1;

/// A row of the journal: its number and its chain, which depends on all rows before it.
type Row = (u64, u64);

/// A machine that was asked what is safe.
struct Asked {
    at: At,
    machine: String,
    /// The last row that its application had committed by then.
    row: Row,
}

/// What a history says of machines.
#[derive(Default)]
pub(super) struct Machines {
    /// The last row that the application on each has found or committed.
    last: BTreeMap<String, Row>,
    /// By the number of the sync.
    asked: BTreeMap<u64, Asked>,
    /// What was promised, with the line of the promise.
    promised: Vec<(At, Asked)>,
    /// The journal that the last machine left.
    rest: Option<(At, Vec<u64>)>,
}

impl Machines {
    /// Takes the next line in.
    pub(super) fn see(&mut self, at: At, event: &Event) {
        match event {
            Event::Resumed { application, seq, chain, .. } | Event::Committed { application, seq, chain, .. } => {
                self.last.insert(application.clone(), (*seq, *chain));
            }
            Event::SyncBegan { sync, agent, .. } => {
                if let Some(row) = self.last.get(agent) {
                    self.asked.insert(*sync, Asked { at, machine: agent.clone(), row: *row });
                }
            }
            Event::SyncPromised { sync, .. } => {
                self.promised.extend(self.asked.remove(sync).map(|asked| (at, asked)));
            }
            Event::SyncFailed { sync, .. } => _ = self.asked.remove(sync),
            Event::JournalAtRest { chains, .. } => self.rest = Some((at, chains.clone())),
            _ => {}
        }
    }
}

pub(super) fn check(facts: &Facts, found: &mut Vec<Violation>) {
    let machines = &facts.machines;
    // Without it the run proves nothing, which is said elsewhere.
    let Some((rest, chains)) = &machines.rest else { return };
    for (at, Asked { at: asked, machine, row: (seq, chain) }) in &machines.promised {
        let kept = chain_at(chains, *seq);
        if kept != Some(*chain) {
            let now = kept.map_or("no such row".to_owned(), |kept| format!("chain {kept} there"));
            let what = format!(
                "{machine} was promised row {seq} with chain {chain}, and the journal at the end, of {} rows, has {now}",
                chains.len()
            );
            let evidence = vec![asked.line, at.line, rest.line];
            found.push(Violation { property: Property::NothingLost, what, at_ms: at.ms, evidence });
        }
    }
    let last = (chains.len() as u64, chain_at(chains, chains.len() as u64));
    found.extend(at_rest(facts).filter_map(|restore| {
        let source = &restore.source;
        let (property, what) = match &restore.outcome {
            Err(message) => {
                (Property::NothingLost, format!("the newest state cannot be restored from {source}: {message}"))
            }
            Ok(content) if (content.seq, Some(content.chain)) != last => {
                let (seq, rows) = (content.seq, chains.len());
                (
                    Property::NothingLost,
                    format!("what {source} gives ends with row {seq}, and the journal with row {rows}"),
                )
            }
            Ok(content) => {
                let differs = || (content.equals_source == Some(false)).then(|| "it is not what was left".to_owned());
                (Property::NeverWrong, format!("restored from {source}: {}", content.problem.clone().or_else(differs)?))
            }
        };
        Some(Violation { property, what, at_ms: restore.at.ms, evidence: vec![rest.line, restore.at.line] })
    }));
}

/// What a run lacks that has put something to the test.
pub(super) fn lacks(facts: &Facts, cast: &Cast) -> Vec<String> {
    let machines = &facts.machines;
    let unasked = cast.destinations.iter().filter(|name| !at_rest(facts).any(|restore| restore.source == **name));
    let mut lacks: Vec<String> = unasked.map(|name| format!("nobody asked {name} for the newest at rest")).collect();
    let needed = [
        (facts.counts.faults == 0, "nothing happened to any machine"),
        (machines.promised.is_empty(), "nothing was promised"),
        (machines.rest.is_none(), "no machine left a journal"),
    ];
    lacks.extend(needed.into_iter().filter(|(is_lacking, _)| *is_lacking).map(|(_, what)| what.to_owned()));
    lacks
}

fn at_rest(facts: &Facts) -> impl Iterator<Item = &Restore> {
    facts.databases.values().flat_map(|database| &database.restores).filter(|restore| restore.at_rest)
}

/// The chain of a row, by the chains of all; row 0 is the beginning.
fn chain_at(chains: &[u64], seq: u64) -> Option<u64> {
    let Some(index) = seq.checked_sub(1) else { return Some(FIRST_CHAIN) };
    chains.get(usize::try_from(index).ok()?).copied()
}

#[cfg(test)]
mod tests {
    use super::super::{Judge, Verdict};
    use super::*;
    use crate::history::{Limits, Position, Promise, Recorded, RestoredContent, Wanted};

    fn database() -> String {
        "app".to_owned()
    }

    fn committed(machine: &str, seq: u64, chain: u64) -> Event {
        Event::Committed { application: machine.to_owned(), database: database(), seq, chain, took_us: 1 }
    }

    fn asked(sync: u64, machine: &str) -> Event {
        Event::SyncBegan { sync, agent: machine.to_owned(), database: database(), receipt: "all".to_owned(), seq: 0 }
    }

    fn position() -> Position {
        Position { txid: 1, checksum: "1".to_owned() }
    }

    fn promised(sync: u64) -> Event {
        Event::SyncPromised { sync, promise: Promise { position: position(), epoch: 1, destinations: BTreeMap::new() } }
    }

    fn restored(seq: u64, chain: u64, equals_source: bool) -> Event {
        let content =
            RestoredContent { position: position(), seq, chain, problem: None, equals_source: Some(equals_source) };
        let (source, wanted) = ("s3".to_owned(), Wanted::default());
        Event::Restored { database: database(), source, wanted, at_rest: true, content }
    }

    /// The old machine is promised its second row; the new one goes on behind that, while the old one commits another
    /// third row. These events follow, and then the end.
    fn judged(after: Vec<Event>) -> Verdict {
        let began = Event::Began {
            scenario: "test".to_owned(),
            seed: 1,
            network: "none".to_owned(),
            nodes: Vec::new(),
            destinations: vec!["s3".to_owned()],
            databases: vec![database()],
            version: "0".to_owned(),
            limits: Limits { commits_at_least: 1, ends_green: false, ..Limits::default() },
        };
        let mut events = vec![
            began,
            Event::FaultBegan { fault: 1, what: "deploy".to_owned() },
            committed("old", 1, 10),
            committed("old", 2, 20),
            asked(1, "old"),
            Event::Resumed { application: "new".to_owned(), database: database(), seq: 2, chain: 20 },
            committed("old", 3, 31),
            promised(1),
            Event::Healed,
            committed("new", 3, 30),
            asked(2, "new"),
            promised(2),
        ];
        events.extend(after);
        events.push(Event::Ended);
        let mut judge = Judge::default();
        (0..).zip(events).for_each(|(at_ms, event)| judge.see(&Recorded { at_ms, event }));
        judge.verdict()
    }

    fn journal() -> Event {
        Event::JournalAtRest { database: database(), chains: vec![10, 20, 30] }
    }

    fn violated(after: Vec<Event>) -> Vec<Property> {
        judged(after).violations.into_iter().map(|violation| violation.property).collect()
    }

    #[test]
    fn what_was_promised_to_anybody_is_in_one_line() {
        let verdict = judged(vec![journal(), restored(3, 30, true)]);
        assert!(verdict.passed, "{verdict}");
        // The old machine is promised what the new one never read.
        let verdict = judged(vec![asked(3, "old"), promised(3), journal(), restored(3, 30, true)]);
        assert_eq!(verdict.violations.len(), 1, "{verdict}");
        assert_eq!(verdict.violations[0].property, Property::NothingLost);
        assert_eq!(verdict.violations[0].evidence, [13, 14, 15]);
    }

    #[test]
    fn every_destination_gives_back_what_was_left() {
        assert_eq!(violated(vec![journal(), restored(2, 20, false)]), [Property::NothingLost]);
        assert_eq!(violated(vec![journal(), restored(3, 30, false)]), [Property::NeverWrong]);
        let (source, wanted, message) =
            ("s3".to_owned(), Wanted::default(), "no state includes all the others".to_owned());
        let failed = Event::RestoreFailed { database: database(), source, wanted, at_rest: true, message };
        assert_eq!(violated(vec![journal(), failed]), [Property::NothingLost]);
        assert_eq!(violated(vec![journal()]), [Property::Vacuous]);
        assert_eq!(violated(vec![restored(3, 30, true)]), [Property::Vacuous]);
    }
}
