//! An old copy of a database on another host must not become its newest state. If two clusters ship the same database,
//! a restore must not return one history in place of the other (`docs/adr/0020-a-lineage-says-when-it-began.md`).

use super::facts::{Double, Facts, OldCopy};
use super::outcome::{Property, Violation};

/// Part of the refusal of an old copy.
const ABOUT: &str = "make it the newest state";

/// Part of the error of a restore that must name a lineage. It lists both.
const SIDE_BY_SIDE: &str = "last commit";

pub(super) fn check(facts: &Facts, found: &mut Vec<Violation>) {
    for copy in &facts.old_copies {
        let OldCopy { at, agent, database, refusal } = copy;
        let (property, what) = match refusal {
            None => (Property::OneHistory, format!("{database}: {agent} could ship an old copy")),
            Some(refusal) if refusal.contains(ABOUT) => continue,
            Some(refusal) => {
                let what = format!("{database}: {agent} was refused, but not because its copy is old: {refusal}");
                (Property::Vacuous, what)
            }
        };
        found.push(Violation { property, what, at_ms: at.ms, evidence: vec![at.line] });
    }
    for Double { at, place, refusal, problem } in &facts.doubles {
        let mut tell = |property, what| found.push(Violation { property, what, at_ms: at.ms, evidence: vec![at.line] });
        match refusal {
            None => tell(
                Property::OneHistory,
                format!("{place}: a restore that named neither history returned one of the two"),
            ),
            Some(refusal) if refusal.contains(SIDE_BY_SIDE) => {}
            Some(refusal) => tell(
                Property::Vacuous,
                format!("{place}: the restore failed, but did not ask which history is meant: {refusal}"),
            ),
        }
        if let Some(problem) = problem {
            tell(Property::OneHistory, format!("{place}: the other cluster's history is damaged: {problem}"));
        }
    }
}
