//! Judges whether a history is one that Seawall may have. Each property is checked in a separate file, from plain
//! facts, and names the promise of the design behind it. `docs/chaos.md` says how to read the verdict.

mod copies;
mod facts;
mod health;
mod machines;
mod membership;
mod outcome;
#[cfg(test)]
mod plants;
mod processes;
mod promises;
mod recovery;
mod resources;
mod rights;
mod source;
mod states;
mod substance;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod writers;

use facts::Facts;
pub use outcome::{CommitTimes, Counts, Property, Recovery, Verdict, Violation};

use crate::history::Recorded;

/// Reads a history line by line, and judges it by the limits in its first event.
#[derive(Default)]
pub struct Judge {
    facts: Facts,
}

impl Judge {
    /// Adds the next line.
    pub fn see(&mut self, recorded: &Recorded) {
        self.facts.see(recorded);
    }

    /// The verdict on the whole history.
    pub fn verdict(self) -> Verdict {
        let facts = self.facts;
        let mut found = Vec::new();
        if facts.has_no_nodes() {
            machines::check(&facts, &mut found);
        } else {
            promises::check(&facts, &mut found);
            states::check(&facts, &mut found);
            writers::check(&facts, &mut found);
        }
        copies::check(&facts, &mut found);
        health::check(&facts, &mut found);
        rights::check(&facts, &mut found);
        recovery::check(&facts, &mut found);
        membership::check(&facts, &mut found);
        let lives_asked_for_growth = resources::check(&facts, &mut found);
        processes::check(&facts, &mut found);
        substance::check(&facts, &mut found);
        let longest = facts.recovered.iter().map(|(_, recovery)| recovery).max_by_key(|recovery| recovery.after_ms);
        let lives = facts.lives.len() as u64;
        let longest_recovery = longest.cloned();
        let commit_times = CommitTimes::of(facts.commit_times_us);
        Verdict::new(found, Counts { commit_times, lives, lives_asked_for_growth, longest_recovery, ..facts.counts })
    }
}
