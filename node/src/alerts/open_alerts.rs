//! What a webhook was told, and what to tell it next.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use seawall_host::time::{Instant, UnixMillis};
use seawall_proto::v1::NotedAlert;

use super::problems::Problems;

/// How many parts of a problem are remembered. Once there are more, only reminders tell of others.
const MAX_PARTS: usize = 20;

/// What a webhook is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Alert {
    pub(super) status: AlertStatus,
    /// As [`Problem::about`](seawall_server::health::Problem::about).
    pub(super) about: String,
    pub(super) what: String,
    /// Why, and what to do; empty if the problem is over.
    pub(super) advice: String,
    pub(super) parts: BTreeSet<String>,
    /// When the problem began.
    pub(super) since: UnixMillis,
}

/// What is new about a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AlertStatus {
    /// It has begun, or become larger.
    Begun,
    /// It still lasts.
    Lasts,
    /// It is over.
    Over,
}

/// The problems that a webhook was told about, and not yet that they are over.
#[derive(Default)]
pub(super) struct OpenAlerts(BTreeMap<String, OpenAlert>);

struct OpenAlert {
    what: String,
    parts: BTreeSet<String>,
    since: UnixMillis,
    /// When it was told last.
    at: Instant,
}

impl OpenAlerts {
    /// The next alert, if there is any. `reminder_interval` is how often a problem that lasts is told again.
    pub(super) fn next(&self, problems: &Problems, reminder_interval: Option<Duration>, now: Instant) -> Option<Alert> {
        if let Some((about, open_alert)) = self.0.iter().find(|(about, _)| !problems.has(about)) {
            return Some(Alert {
                status: AlertStatus::Over,
                about: about.clone(),
                what: open_alert.what.clone(),
                advice: String::new(),
                parts: BTreeSet::new(),
                since: open_alert.since,
            });
        }
        problems.due().find_map(|due| {
            let status = match self.0.get(&due.problem.about) {
                None => AlertStatus::Begun,
                Some(open_alert) if open_alert.parts.len() < MAX_PARTS && !due.parts.is_subset(&open_alert.parts) => {
                    AlertStatus::Begun
                }
                Some(open_alert) if reminder_interval.is_some_and(|interval| now - open_alert.at >= interval) => {
                    AlertStatus::Lasts
                }
                Some(_) => return None,
            };
            Some(Alert {
                status,
                about: due.problem.about.clone(),
                what: due.problem.what.clone(),
                advice: due.problem.advice.clone(),
                parts: due.parts,
                since: due.since,
            })
        })
    }

    /// The webhook has taken `alert`.
    pub(super) fn record_sent(&mut self, alert: Alert, now: Instant) {
        let Alert { status, about, what, mut parts, since, .. } = alert;
        let before = self.0.remove(&about);
        if status != AlertStatus::Over {
            parts.extend(before.into_iter().flat_map(|open_alert| open_alert.parts));
            let parts = parts.into_iter().take(MAX_PARTS).collect();
            self.0.insert(about, OpenAlert { what, parts, since, at: now });
        }
    }

    /// Whether it believes that all is well.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Forgets all problems but the one that is about `about`.
    pub(super) fn keep_only(&mut self, about: &str) {
        self.0.retain(|known, _| known == about);
    }

    /// The same for the cluster to remember. `webhook` is the webhook's number there.
    pub(super) fn to_notes(&self, webhook: u64) -> impl Iterator<Item = NotedAlert> {
        self.0.iter().map(move |(about, open_alert)| NotedAlert {
            webhook,
            about: about.clone(),
            what: open_alert.what.clone(),
            parts: open_alert.parts.iter().cloned().collect(),
            since_ms: open_alert.since.0,
        })
    }

    /// Takes in what the cluster remembers.
    pub(super) fn recall(&mut self, noted: NotedAlert, now: Instant) {
        let NotedAlert { about, what, parts, since_ms, .. } = noted;
        let parts = parts.into_iter().collect();
        self.0.entry(about).or_insert(OpenAlert { what, parts, since: UnixMillis(since_ms), at: now });
    }
}

#[cfg(test)]
#[path = "open_alerts_tests.rs"]
mod tests;
