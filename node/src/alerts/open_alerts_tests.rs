use seawall_server::health::{Problem, Verdict};

use super::*;

const AFTER: Duration = Duration::from_secs(120);
const DAY: Duration = Duration::from_secs(24 * 3600);
const NOTHING: [(AlertStatus, String); 0] = [];

fn at(seconds: u64) -> Instant {
    Instant::from_nanos(seconds * 1_000_000_000)
}

fn problem(about: &str, parts: &[&str]) -> Problem {
    let parts = parts.iter().map(|part| (*part).to_owned()).collect();
    Problem { parts, ..Problem::new(Verdict::NotSafe, about, &format!("{about} is broken"), "mend it") }
}

/// A node with one webhook.
struct Node {
    problems: Problems,
    open_alerts: OpenAlerts,
}

impl Node {
    fn new() -> Self {
        Self { problems: Problems::new(AFTER), open_alerts: OpenAlerts::default() }
    }

    /// Takes over from another one.
    fn after(other: &Self, seconds: u64) -> Self {
        let mut node = Self::new();
        for noted in other.open_alerts.to_notes(7) {
            node.problems.recall(&noted, at(seconds));
            node.open_alerts.recall(noted, at(seconds));
        }
        node
    }

    /// What it tells when it finds these problems, if the webhook can be reached.
    fn look(&mut self, seconds: u64, problems: &[Problem]) -> Vec<(AlertStatus, String)> {
        self.find(seconds, problems);
        let mut open_alerts = Vec::new();
        while let Some(alert) = self.open_alerts.next(&self.problems, Some(DAY), at(seconds)) {
            open_alerts.push((alert.status, alert.about.clone()));
            self.open_alerts.record_sent(alert, at(seconds));
        }
        open_alerts
    }

    fn find(&mut self, seconds: u64, problems: &[Problem]) {
        self.problems.update(problems.to_vec(), at(seconds), UnixMillis(seconds as i64 * 1000));
    }
}

fn status(status: AlertStatus, about: &str) -> Vec<(AlertStatus, String)> {
    vec![(status, about.to_owned())]
}

#[test]
fn a_problem_is_told_once_it_lasts_then_daily_and_when_it_is_over() {
    let (mut node, disk) = (Node::new(), [problem("disk/1", &[""])]);
    for seconds in [0, 60, 119] {
        assert_eq!(node.look(seconds, &disk), NOTHING);
    }
    assert_eq!(node.look(120, &disk), status(AlertStatus::Begun, "disk/1"));
    assert_eq!(node.look(1000, &disk), NOTHING);
    assert_eq!(node.look(120 + 24 * 3600, &disk), status(AlertStatus::Lasts, "disk/1"));
    let gone = 121 + 24 * 3600;
    assert_eq!(node.look(gone, &[]), NOTHING);
    assert_eq!(node.look(gone + 120, &[]), status(AlertStatus::Over, "disk/1"));
    assert_eq!(node.look(gone + 121, &[]), NOTHING);
}

#[test]
fn a_restart_is_no_alert_and_neither_is_a_short_recovery() {
    let (mut node, silent) = (Node::new(), [problem("node/2", &[""])]);
    for seconds in [0, 90] {
        assert_eq!(node.look(seconds, &silent), NOTHING);
    }
    for seconds in [100, 121, 300] {
        assert_eq!(node.look(seconds, &[]), NOTHING, "it was away for 90 seconds");
    }
    assert_eq!([node.look(400, &silent), node.look(520, &silent)].concat(), status(AlertStatus::Begun, "node/2"));
    assert_eq!([node.look(530, &[]), node.look(600, &silent), node.look(700, &silent)].concat(), NOTHING);
}

#[test]
fn another_database_with_the_same_problem_is_news() {
    let mut node = Node::new();
    let gone = |databases: &[&str]| [problem("agents-gone", databases)];
    node.look(0, &gone(&["a"]));
    assert_eq!(node.look(120, &gone(&["a"])), status(AlertStatus::Begun, "agents-gone"));
    assert_eq!(node.look(200, &gone(&["a", "b"])), NOTHING, "perhaps it only restarts");
    assert_eq!(node.look(320, &gone(&["a", "b"])), status(AlertStatus::Begun, "agents-gone"));
    assert_eq!(node.look(500, &gone(&["b"])), NOTHING);

    let all: Vec<String> = (0..1000).map(|number| number.to_string()).collect();
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    node.look(1000, &gone(&all));
    assert_eq!(node.look(1120, &gone(&all)), status(AlertStatus::Begun, "agents-gone"));
    assert_eq!(node.look(1130, &gone(&all)), NOTHING);
    assert_eq!(node.open_alerts.to_notes(7).map(|noted| noted.parts.len()).collect::<Vec<_>>(), [MAX_PARTS]);
}

#[test]
fn another_leader_repeats_nothing_and_says_what_is_over() {
    let (disk, node) = (problem("disk/1", &[""]), problem("node/2", &[""]));
    let mut first = Node::new();
    first.look(0, &[disk.clone(), node.clone()]);
    assert_eq!(first.look(120, &[disk.clone(), node.clone()]).len(), 2);
    let mut second = Node::after(&first, 200);
    // The other node is back. A new leader waits as long as any other before it believes that.
    for seconds in [200, 319] {
        assert_eq!(second.look(seconds, std::slice::from_ref(&disk)), NOTHING);
    }
    assert_eq!(second.look(320, std::slice::from_ref(&disk)), status(AlertStatus::Over, "node/2"));
    assert_eq!(second.look(1000, &[disk]), NOTHING);
}

#[test]
fn a_webhook_that_was_away_learns_what_is_true_now() {
    let mut node = Node::new();
    let (disk, silent) = (problem("disk/1", &[""]), problem("node/2", &[""]));
    for seconds in [0, 120, 240] {
        node.find(seconds, &[disk.clone(), silent.clone()]);
    }
    for seconds in [300, 420] {
        node.find(seconds, std::slice::from_ref(&disk));
    }
    assert_eq!(node.look(430, &[disk]), status(AlertStatus::Begun, "disk/1"));
}
