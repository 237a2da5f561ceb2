//! When the rows that an application has were committed.

use std::collections::{BTreeMap, VecDeque};

use super::event::{Event, Recorded, Row};

/// For how long rows are remembered, in milliseconds: longer than the lag of any destination.
const KEPT_MS: u64 = 180_000;

/// The last rows that each application is known to have, oldest first, by database and application.
#[derive(Default)]
pub(super) struct Trails(BTreeMap<String, BTreeMap<String, VecDeque<Row>>>);

impl Trails {
    pub(super) fn see(&mut self, Recorded { at_ms, event }: &Recorded) {
        match event {
            // It goes on where it, or the application on another machine, has left off.
            Event::Resumed { application, database, seq, chain } => {
                let trails = self.0.entry(database.clone()).or_default();
                let inherited = trails.values().filter_map(|trail| {
                    let found = trail.iter().rposition(|row| (row.seq, row.chain) == (*seq, *chain))?;
                    Some(trail.range(..=found).copied().collect::<VecDeque<_>>())
                });
                let found = Row { seq: *seq, chain: *chain, committed_ms: *at_ms };
                let trail = inherited.max_by_key(VecDeque::len).unwrap_or_else(|| [found].into());
                trails.insert(application.clone(), trail);
            }
            Event::Committed { application, database, seq, chain, .. } => {
                // Without a trail, this was printed before the source fell back.
                let Some(trail) = self.0.get_mut(database).and_then(|trails| trails.get_mut(application)) else {
                    return;
                };
                trail.push_back(Row { seq: *seq, chain: *chain, committed_ms: *at_ms });
                while trail.get(1).is_some_and(|row| row.committed_ms + KEPT_MS < *at_ms) {
                    trail.pop_front();
                }
            }
            Event::SourceMayFallBack { database } => drop(self.0.remove(database)),
            _ => {}
        }
    }

    /// The last row that the application had committed by this time, and still has.
    pub(super) fn committed_by(&self, database: &str, application: &str, ms: u64) -> Option<Row> {
        let trail = self.0.get(database)?.get(application)?;
        trail.iter().rfind(|row| row.committed_ms <= ms && row.seq > 0).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn committed(application: &str, seq: u64, chain: u64) -> Event {
        Event::Committed { application: application.into(), database: "app".into(), seq, chain, took_us: 0 }
    }

    fn resumed(application: &str, seq: u64, chain: u64) -> Event {
        Event::Resumed { application: application.into(), database: "app".into(), seq, chain }
    }

    #[test]
    fn an_application_has_what_it_committed_or_found_until_the_source_falls_back() {
        let mut trails = Trails::default();
        let old = [resumed("old", 0, 1), committed("old", 1, 10), committed("old", 2, 20)];
        let events = old.into_iter().chain([resumed("new", 1, 10), committed("new", 2, 21)]);
        (0..).zip(events).for_each(|(at_ms, event)| trails.see(&Recorded { at_ms, event }));
        let chains = |trails: &Trails, ms| ["old", "new"].map(|name| Some(trails.committed_by("app", name, ms)?.chain));
        assert_eq!(chains(&trails, 0), [None, None]);
        assert_eq!(chains(&trails, 2), [Some(20), Some(10)]);
        assert_eq!(chains(&trails, 4), [Some(20), Some(21)]);

        let events =
            [Event::SourceMayFallBack { database: "app".into() }, committed("old", 3, 30), resumed("new", 1, 10)];
        (5..).zip(events).for_each(|(at_ms, event)| trails.see(&Recorded { at_ms, event }));
        assert_eq!(chains(&trails, 6), [None, None]);
        assert_eq!(chains(&trails, 7), [None, Some(10)]);
    }
}
