//! What would be lost with the members that leave, because no destination has it yet.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use seawall_host::time::Instant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid, show_txids};

use super::goal::Goal;

/// How long an operation waits for the same transactions. If they have not arrived by then, it also waits for the newer
/// ones, which have become many.
const NOTED_FOR: Duration = Duration::from_secs(30);

/// Transactions of a database that no destination has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exposed {
    /// The database.
    pub database: DatabaseName,
    /// Their incarnation.
    pub incarnation: Incarnation,
    /// The newest transaction that a destination has.
    pub stored: Txid,
    /// The newest of all.
    pub head: Txid,
}

impl fmt::Display for Exposed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.database, show_txids(self.stored.next(), self.head))
    }
}

/// What was acknowledged when each operation began to pursue a goal.
///
/// An operation waits until a destination has that. It cannot wait for everything: while an application writes, its
/// newest commits are always on their way. The operation that follows the lists of machines has several goals.
#[derive(Default)]
pub struct AwaitedUploads(BTreeMap<(u64, Goal), Noted>);

struct Noted {
    at: Instant,
    heads: BTreeMap<DatabaseName, (Incarnation, Txid)>,
}

impl AwaitedUploads {
    /// Those of `exposed` for which `operation` waits at `now`, before it takes a step towards `goal`.
    pub fn of(&mut self, operation: u64, goal: &Goal, mut exposed: Vec<Exposed>, now: Instant) -> Vec<Exposed> {
        self.0.retain(|_, noted| now - noted.at < NOTED_FOR);
        let noted = self.0.entry((operation, goal.clone())).or_insert_with(|| {
            let heads = exposed.iter().map(|one| (one.database.clone(), (one.incarnation, one.head)));
            Noted { at: now, heads: heads.collect() }
        });
        exposed.retain(|one| {
            let head = noted.heads.get(&one.database);
            head.is_some_and(|(incarnation, head)| *incarnation == one.incarnation && *head > one.stored)
        });
        exposed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOAL: Goal = Goal::Remove { id: 3 };

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    fn exposed(stored: u64, head: u64) -> Vec<Exposed> {
        let (stored, head) = (Txid(stored), Txid(head));
        vec![Exposed { database: "app".parse().unwrap(), incarnation: Incarnation(1), stored, head }]
    }

    #[test]
    fn an_operation_awaits_the_uploads_that_were_pending_when_it_began() {
        let mut awaited = AwaitedUploads::default();
        assert_eq!(awaited.of(1, &GOAL, exposed(5, 9), at(0)), exposed(5, 9));
        assert_eq!(awaited.of(1, &GOAL, exposed(8, 14), at(1)), exposed(8, 14));
        // The application keeps writing.
        assert_eq!(awaited.of(1, &GOAL, exposed(9, 19), at(2)), []);
        assert_eq!(awaited.of(2, &GOAL, exposed(9, 19), at(2)), exposed(9, 19), "another operation");
        let other = Goal::Remove { id: 4 };
        assert_eq!(awaited.of(1, &other, exposed(9, 19), at(2)), exposed(9, 19), "another node is removed");
        assert_eq!(exposed(9, 19)[0].to_string(), "app: txid 10 to 19");
        assert_eq!(exposed(2, 3)[0].to_string(), "app: txid 3");
    }

    #[test]
    fn newer_transactions_are_awaited_too_once_there_are_many() {
        let mut awaited = AwaitedUploads::default();
        assert_eq!(awaited.of(1, &GOAL, exposed(5, 9), at(0)), exposed(5, 9));
        assert_eq!(awaited.of(1, &GOAL, exposed(9, 5000), at(30)), exposed(9, 5000));
        assert_eq!(awaited.of(1, &GOAL, exposed(5000, 5001), at(33)), []);
        // Nothing was missing at first.
        assert_eq!(awaited.of(3, &GOAL, Vec::new(), at(40)), []);
        assert_eq!(awaited.of(3, &GOAL, exposed(5001, 5002), at(43)), []);
    }
}
