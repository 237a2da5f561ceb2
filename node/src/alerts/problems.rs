//! Which problems there are, and which of them have lasted long enough to be told.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use seawall_host::time::{Instant, UnixMillis};
use seawall_proto::v1::NotedAlert;
use seawall_server::health::{Problem, Verdict};

/// The problems that were found lately.
pub(super) struct Problems {
    /// How long a part of a problem must last to count, and for how long it must be gone to be over.
    after: Duration,
    found: BTreeMap<String, Lasting>,
}

struct Lasting {
    /// As it was found last.
    problem: Problem,
    since: UnixMillis,
    parts: BTreeMap<String, Seen>,
}

struct Seen {
    first: Instant,
    last: Instant,
}

/// A problem that has lasted long enough to be told.
pub(super) struct Due<'a> {
    pub(super) problem: &'a Problem,
    pub(super) since: UnixMillis,
    /// The parts that have lasted long enough.
    pub(super) parts: BTreeSet<String>,
}

impl Problems {
    pub(super) fn new(after: Duration) -> Self {
        Self { after, found: BTreeMap::new() }
    }

    /// Takes in all problems that there are now; `clock` is the wall clock.
    pub(super) fn update(&mut self, problems: Vec<Problem>, now: Instant, clock: UnixMillis) {
        for problem in problems {
            let lasting = self.found.entry(problem.about.clone()).or_insert_with(|| Lasting {
                problem: problem.clone(),
                since: problem.since.unwrap_or(clock),
                parts: BTreeMap::new(),
            });
            for part in &problem.parts {
                lasting.parts.entry(part.clone()).or_insert(Seen { first: now, last: now }).last = now;
            }
            lasting.problem = problem;
        }
        let after = self.after;
        self.found.retain(|_, lasting| {
            lasting.parts.retain(|_, seen| now - seen.last < after);
            !lasting.parts.is_empty()
        });
    }

    /// Takes in a problem that another leader told, or this node before it was restarted. It may be over by now.
    pub(super) fn recall(&mut self, noted: &NotedAlert, now: Instant) {
        let NotedAlert { about, what, parts, since_ms, .. } = noted.clone();
        let seen = parts.iter().map(|part| (part.clone(), Seen { first: now, last: now })).collect();
        let problem = Problem { parts, ..Problem::new(Verdict::NotSafe, &about, &what, "") };
        self.found.entry(about).or_insert(Lasting { problem, since: UnixMillis(since_ms), parts: seen });
    }

    /// Forgets all problems but the one that is about `about`.
    pub(super) fn keep_only(&mut self, about: &str) {
        self.found.retain(|known, _| known == about);
    }

    /// Whether such a problem was found lately.
    pub(super) fn has(&self, about: &str) -> bool {
        self.found.contains_key(about)
    }

    /// The problems that have lasted long enough to be told.
    pub(super) fn due(&self) -> impl Iterator<Item = Due<'_>> {
        let after = self.after;
        self.found.values().filter_map(move |lasting| {
            let due = lasting.parts.iter().filter(|(_, seen)| seen.last - seen.first >= after);
            let parts: BTreeSet<String> = due.map(|(part, _)| part.clone()).collect();
            (!parts.is_empty()).then_some(Due { problem: &lasting.problem, since: lasting.since, parts })
        })
    }
}
