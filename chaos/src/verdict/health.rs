//! Promise 4: green means safe. Whenever health was green, a restore from each destination has what each application
//! had committed the stated lag earlier. And a machine that is known to be unprotected is green in no view.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::{At, Facts};
use super::outcome::{Property, Violation};
use crate::history::{Event, Found, Row};

/// A machine that must not be green.
struct Unprotected {
    since: At,
    why: String,
    /// Whether `seawall status` has answered meanwhile.
    has_answered: bool,
}

/// What a history says of health.
#[derive(Default)]
pub(super) struct Health {
    /// The lines of green answers, by the time of their question.
    greens: BTreeMap<u64, u64>,
    unprotected: BTreeMap<String, Unprotected>,
    faults: BTreeSet<u32>,
    last_fault_ended_ms: Option<u64>,
    found: Vec<Violation>,
}

impl Health {
    /// Takes the next line in.
    pub(super) fn see(&mut self, at: At, event: &Event) {
        match event {
            Event::FaultBegan { fault, .. } => _ = self.faults.insert(*fault),
            Event::FaultEnded { fault } => {
                self.faults.remove(fault);
                self.last_fault_ended_ms = Some(at.ms);
            }
            Event::Unprotected { machine, why } => {
                let unprotected = Unprotected { since: at, why: why.clone(), has_answered: false };
                self.unprotected.insert(machine.clone(), unprotected);
            }
            Event::Mended { machine } => {
                let mended = self.unprotected.remove(machine);
                self.found.extend(mended.and_then(|mended| unheard(machine, &mended)));
            }
            Event::HealthSeen { through, view, asked_ms, is_green, said, exit_code } => {
                if *is_green {
                    self.greens.insert(*asked_ms, at.line);
                }
                if let Some(code) = exit_code.filter(|code| (*code == 0) != *is_green) {
                    self.wrong(at, format!("{view} of {through} exited with {code}, but said: {said}"), None);
                }
                let known = self.unprotected.get_mut(through).filter(|known| known.since.ms <= *asked_ms);
                let Some(known) = known else { return };
                known.has_answered |= exit_code.is_some();
                if *is_green {
                    let (what, line) =
                        (format!("{through} was green by {view}, although {}", known.why), known.since.line);
                    self.wrong(at, format!("{what}: {said}"), Some(line));
                }
            }
            Event::GreenTested { green_ms, lag_ms, application, source, owed, found } => {
                let Some(lack) = self.lack(*green_ms, owed, found) else { return };
                let what = format!(
                    "health was green at {green_ms} ms, with a lag of {lag_ms} ms. {application} had committed row {} by \
                     {} ms, but the restore from {source} {lack}",
                    owed.seq, owed.committed_ms
                );
                self.wrong(at, what, self.greens.get(green_ms).copied());
            }
            _ => {}
        }
    }

    /// What is wrong with a restore that must have this row.
    fn lack(&self, green_ms: u64, owed: &Row, found: &Found) -> Option<String> {
        let is_disturbed = !self.faults.is_empty() || self.last_fault_ended_ms.is_some_and(|ended| ended >= green_ms);
        match found {
            Found::Journal { chain: Some(chain), .. } if *chain == owed.chain => None,
            Found::Journal { chain: Some(_), .. } => Some("has another row there".to_owned()),
            Found::Journal { chain: None, rows } => Some(format!("ends with row {rows}")),
            // A fault may have kept the restore from the destination.
            Found::Nothing { .. } if is_disturbed => None,
            Found::Nothing { message } => Some(format!("failed: {message}")),
        }
    }

    fn wrong(&mut self, at: At, what: String, earlier_line: Option<u64>) {
        let evidence = earlier_line.into_iter().chain([at.line]).collect();
        self.found.push(Violation { property: Property::GreenMeansSafe, what, at_ms: at.ms, evidence });
    }
}

pub(super) fn check(facts: &Facts, found: &mut Vec<Violation>) {
    let health = &facts.health;
    found.extend(health.found.iter().cloned());
    found.extend(health.unprotected.iter().filter_map(|(machine, known)| unheard(machine, known)));
    let never_green = |healed: &At| facts.limits.ends_green && health.greens.range(healed.ms..).next().is_none();
    if let Some(healed) = facts.healed.filter(never_green) {
        found.push(vacuous(healed, "health was never green after the faults were over".to_owned()));
    }
}

/// A machine that says nothing is not green, but that proves nothing.
fn unheard(machine: &str, known: &Unprotected) -> Option<Violation> {
    (!known.has_answered).then(|| vacuous(known.since, format!("{machine} gave no status while {}", known.why)))
}

fn vacuous(at: At, what: String) -> Violation {
    Violation { property: Property::Vacuous, what, at_ms: at.ms, evidence: vec![at.line] }
}
