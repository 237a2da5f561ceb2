//! The audit log: who did what to databases and to the cluster, and who tried to.
//!
//! Its lines are `tracing` events with the target `audit`. Whatever callers choose is in separate fields, which every
//! log format escapes. Tokens appear by name, never by value.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use seawall_host::net::{Client, Connection};
use seawall_host::time::Instant;

/// Repetitions within this time are counted, and reported with the next line.
const REPEAT_INTERVAL: Duration = Duration::from_mins(10);
/// Number of events and callers to remember. Refusals of others are not logged, so that nobody can fill the disk with
/// them.
const MAX_REMEMBERED: usize = 256;

/// Who did something, according to the certificate and token.
#[derive(Clone, Debug, Default)]
pub(super) struct Actor {
    /// The token's name.
    pub(super) token: Option<String>,
    /// The first name of the certificate.
    pub(super) certificate: Option<String>,
    pub(super) address: Option<IpAddr>,
}

impl Actor {
    /// Whoever is at the other end of `connection`.
    pub(super) fn at(connection: Option<&Connection>) -> Self {
        let certificate = connection.and_then(Connection::certificate);
        Self {
            token: None,
            certificate: certificate.and_then(|certificate| certificate.uris.first().cloned()),
            address: connection.and_then(Connection::address),
        }
    }
}

/// What somebody did, or was refused.
#[derive(Clone, Copy, Debug)]
pub(super) struct AuditEvent<'a> {
    pub(super) event: &'static str,
    pub(super) database: Option<&'a str>,
    pub(super) details: &'a str,
}

/// Writes the lines, and remembers them for a while to detect repetitions.
#[derive(Debug, Default)]
pub(super) struct AuditLog(Mutex<BTreeMap<(Client, String), LastLogged>>);

#[derive(Debug)]
struct LastLogged {
    at: Instant,
    suppressed: u64,
}

/// What to do with an event that may be a repetition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LogDecision {
    /// Log it, with the number of repetitions that were not logged.
    Write { suppressed: u64 },
    /// Only count it, because it was logged recently.
    Counted,
    /// There is no room to remember it.
    NoRoom,
}

impl AuditLog {
    /// Logs that somebody did this.
    pub(super) fn done(&self, actor: &Actor, audit_event: AuditEvent<'_>) {
        write(actor, audit_event, "done", 0);
    }

    /// Logs something that takes many calls, with one line for all of them.
    pub(super) fn done_in_parts(&self, client: Client, actor: &Actor, audit_event: AuditEvent<'_>) {
        let key = format!("{} {:?} {}", audit_event.event, audit_event.database, audit_event.details);
        if self.turn(client, key) != LogDecision::Counted {
            write(actor, audit_event, "done", 0);
        }
    }

    /// Logs that somebody was refused this; `details` say why.
    pub(super) fn refused(&self, client: Client, actor: &Actor, audit_event: AuditEvent<'_>) {
        if let LogDecision::Write { suppressed } = self.turn(client, format!("{} refused", audit_event.event)) {
            write(actor, audit_event, "refused", suppressed);
        }
    }

    fn turn(&self, client: Client, what: String) -> LogDecision {
        let key = (client, what);
        let mut all = self.0.lock();
        if let Some(last) = all.get_mut(&key) {
            if last.at.elapsed() < REPEAT_INTERVAL {
                last.suppressed += 1;
                return LogDecision::Counted;
            }
            last.at = Instant::now();
            return LogDecision::Write { suppressed: std::mem::take(&mut last.suppressed) };
        }
        if all.len() >= MAX_REMEMBERED {
            all.retain(|_, last| last.at.elapsed() < REPEAT_INTERVAL);
        }
        if all.len() >= MAX_REMEMBERED {
            return LogDecision::NoRoom;
        }
        all.insert(key, LastLogged { at: Instant::now(), suppressed: 0 });
        LogDecision::Write { suppressed: 0 }
    }
}

fn write(actor: &Actor, audit_event: AuditEvent<'_>, result: &str, suppressed: u64) {
    let AuditEvent { event, database, details } = audit_event;
    tracing::info!(
        target: "audit",
        event,
        result,
        database,
        token = actor.token.as_deref(),
        certificate = actor.certificate.as_deref(),
        address = actor.address.map(|address| address.to_string()),
        details,
        suppressed = (suppressed > 0).then_some(suppressed),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_is_told_once_and_what_many_are_refused_is_bounded() {
        seawall_host::real::install();
        let log = AuditLog::default();
        let turn = |client, what: &str| log.turn(Client::Key(client), what.to_owned());
        let first = LogDecision::Write { suppressed: 0 };
        assert_eq!((turn(1, "claim"), turn(1, "claim")), (first, LogDecision::Counted));
        assert_eq!((turn(2, "claim"), turn(1, "restore")), (first, first));
        let strangers = (3..10_000).filter(|client| turn(*client, "claim") != LogDecision::NoRoom);
        assert_eq!(strangers.count(), MAX_REMEMBERED - 3);
        assert_eq!(log.0.lock()[&(Client::Key(1), "claim".to_owned())].suppressed, 1);
    }
}
