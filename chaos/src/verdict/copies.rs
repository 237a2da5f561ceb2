//! An old copy of a database on another host must not become its newest state, whichever cluster it is offered to
//! (`docs/adr/0034-one-history-for-each-database.md`).

use super::facts::{Facts, OldCopy};
use super::outcome::{Property, Violation};
use crate::advice::KEEPING;

pub(super) fn check(facts: &Facts, found: &mut Vec<Violation>) {
    for copy in &facts.old_copies {
        let OldCopy { at, agent, database, refusal } = copy;
        let (property, what) = match refusal {
            None => (Property::OneHistory, format!("{database}: {agent} could ship an old copy")),
            Some(refusal) if refusal.contains(KEEPING) => continue,
            Some(refusal) => {
                let what = format!("{database}: {agent} was refused, but not because its copy is old: {refusal}");
                (Property::Vacuous, what)
            }
        };
        found.push(Violation { property, what, at_ms: at.ms, evidence: vec![at.line] });
    }
}
