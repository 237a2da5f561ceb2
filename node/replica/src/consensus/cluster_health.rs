//! Decides what the log says about the cluster: who leads, which nodes do not answer, and whether a majority is left.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_host::log_line::{LogLine, in_words};
use seawall_host::time::Instant;

use super::types::Member;
use crate::membership::{majority, no_majority};

/// How long a node must be silent before the log says so. An election takes less time.
const SILENT: Duration = Duration::from_secs(3);
/// How often the log repeats that there is no majority.
const REMINDER_INTERVAL: Duration = Duration::from_mins(10);

/// What this node has logged about the others.
#[derive(Default)]
pub(super) struct ClusterHealth {
    /// The others, by Raft id.
    others: BTreeMap<u64, Other>,
    /// The Raft id and the term of the last leader.
    leader: Option<(u64, u64)>,
    outage: Option<Outage>,
}

struct Other {
    answered: Instant,
    /// Whether the log says that it is silent.
    is_silent: bool,
}

/// A time without a majority.
struct Outage {
    since: Instant,
    logged: Instant,
}

/// What a node sees of the cluster.
pub(super) struct ClusterObservation {
    /// The other voters, by Raft id.
    pub(super) others: BTreeMap<u64, OtherNode>,
    /// Whether it votes itself.
    pub(super) votes: bool,
    /// The leader that it hears, or itself, and the term.
    pub(super) leader: Option<(u64, Member, u64)>,
}

/// Another voter.
pub(super) struct OtherNode {
    pub(super) member: Member,
    /// Why it did not answer just now; `None` if it did.
    pub(super) silence: Option<String>,
}

impl ClusterHealth {
    /// What is new at `now`.
    pub(super) fn look(&mut self, observation: &ClusterObservation, now: Instant) -> Vec<LogLine> {
        let mut lines = Vec::new();
        self.others.retain(|id, _| observation.others.contains_key(id));
        for (id, OtherNode { member, silence }) in &observation.others {
            let other = self.others.entry(*id).or_insert(Other { answered: now, is_silent: false });
            match silence {
                None => {
                    if std::mem::take(&mut other.is_silent) {
                        lines.push(LogLine::Info(format!(
                            "{member} answers again, after {}",
                            in_words(now - other.answered)
                        )));
                    }
                    other.answered = now;
                }
                Some(cause) if !other.is_silent && now - other.answered >= SILENT => {
                    other.is_silent = true;
                    let advice = "start it again, or check its network";
                    lines.push(LogLine::Warn(format!("{member} does not answer ({cause}): {advice}")));
                }
                Some(_) => {}
            }
        }
        lines.extend(self.check_majority(observation, now));
        if let Some((id, member, term)) = &observation.leader
            && self.outage.is_none()
            && !self.others.is_empty()
            && self.leader.replace((*id, *term)) != Some((*id, *term))
        {
            lines.push(LogLine::Info(if member.name().is_machine() {
                format!("the machines work together, and {member} coordinates them")
            } else {
                format!("{member} leads, in term {term}")
            }));
        }
        lines
    }

    fn check_majority(&mut self, observation: &ClusterObservation, now: Instant) -> Option<LogLine> {
        let count = observation.others.len() + usize::from(observation.votes);
        let is_silent = |id: &u64| self.others.get(id).is_some_and(|other| other.is_silent);
        let silent = observation.others.iter().filter(|(id, _)| is_silent(id));
        let silent: Vec<_> = silent.map(|(_, other)| other.member.name()).collect();
        if count - silent.len() >= majority(count) || count == 0 {
            let outage = self.outage.take()?;
            let lasted = in_words(now - outage.since);
            return Some(LogLine::Info(format!("a majority answers again, after {lasted}")));
        }
        let problem = no_majority(count, &silent);
        // Whoever leads afterwards is news.
        self.leader = None;
        match &mut self.outage {
            None => {
                self.outage = Some(Outage { since: now, logged: now });
                Some(LogLine::Error(problem))
            }
            Some(outage) if now - outage.logged >= REMINDER_INTERVAL => {
                outage.logged = now;
                Some(LogLine::Error(format!("still, after {}: {problem}", in_words(now - outage.since))))
            }
            Some(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64) -> Member {
        Member { configured_id: id, address: format!("h{id}:7400"), witness: false }
    }

    /// What node 1 of three sees while these others are silent and this node leads.
    fn observation(silent: &[u64], leader: u64, term: u64) -> ClusterObservation {
        let other = |id: u64| {
            let silence = silent.contains(&id).then(|| "connection refused".to_owned());
            (id, OtherNode { member: member(id), silence })
        };
        ClusterObservation {
            others: [2, 3].map(other).into(),
            votes: true,
            leader: Some((leader, member(leader), term)),
        }
    }

    /// What the log says while this is seen, second by second from `seconds` on.
    fn log_lines(health: &mut ClusterHealth, seen: &ClusterObservation, seconds: std::ops::Range<u64>) -> Vec<LogLine> {
        seconds.flat_map(|second| health.look(seen, Instant::from_nanos(second * 1_000_000_000))).collect()
    }

    #[test]
    fn each_leader_and_each_silent_node_is_told_once() {
        let mut health = ClusterHealth::default();
        let leads = |id, term| LogLine::Info(format!("node {id} at h{id}:7400 leads, in term {term}"));
        assert_eq!(log_lines(&mut health, &observation(&[], 2, 5), 0..60), [leads(2, 5)]);
        assert!(log_lines(&mut health, &observation(&[2], 2, 5), 60..62).is_empty(), "it may only be slow");
        let silent = "node 2 at h2:7400 does not answer (connection refused): start it again, or check its network";
        assert_eq!(
            log_lines(&mut health, &observation(&[2], 3, 6), 62..9000),
            [LogLine::Warn(silent.to_owned()), leads(3, 6)],
        );
        let back = LogLine::Info("node 2 at h2:7400 answers again, after 2 hours".to_owned());
        assert_eq!(log_lines(&mut health, &observation(&[], 3, 6), 9000..9100), [back]);
    }

    #[test]
    fn a_lost_majority_is_an_error_at_once_and_again_every_ten_minutes() {
        let mut health = ClusterHealth::default();
        log_lines(&mut health, &observation(&[], 1, 5), 0..10);
        let lines = log_lines(&mut health, &observation(&[2, 3], 1, 5), 10..620);
        let [LogLine::Warn(_), LogLine::Warn(_), LogLine::Error(first), LogLine::Error(again)] = &lines[..] else {
            panic!("{lines:?}")
        };
        assert!(first.starts_with("no majority: 1 of 3 nodes answer") && first.contains("node 2 or 3"), "{first}");
        assert!(again.starts_with("still, after 10 minutes: no majority"), "{again}");
        let lines = log_lines(&mut health, &observation(&[3], 1, 6), 620..700);
        let [LogLine::Info(node), LogLine::Info(majority), LogLine::Info(leader)] = &lines[..] else {
            panic!("{lines:?}")
        };
        assert!(
            node.contains("node 2 at h2:7400 answers again") && majority.contains("answers again, after 10 minutes")
        );
        assert_eq!(leader, "node 1 at h1:7400 leads, in term 6");
    }

    #[test]
    fn a_node_alone_has_nothing_to_tell() {
        let alone = ClusterObservation { others: BTreeMap::new(), ..observation(&[], 1, 1) };
        assert!(log_lines(&mut ClusterHealth::default(), &alone, 0..9).is_empty());
    }
}
