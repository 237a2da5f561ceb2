//! Violations to plant in a good history.

use super::Property;
use super::testing::{APPLICATIONS, DATABASE, checksum};
use crate::history::{Event, Found, Promise, Recorded, RestoredContent, Wanted};

/// A planted violation: its name, the property that it violates, and the change to the history.
pub(super) type Plant = (&'static str, Property, fn(&mut Vec<Recorded>));

/// Changes the last event for which `change` returns true.
fn last(history: &mut [Recorded], mut change: impl FnMut(&mut Event) -> bool) {
    history.iter_mut().rev().any(|recorded| change(&mut recorded.event));
}

pub(super) fn newest(history: &mut [Recorded], change: impl Fn(&mut RestoredContent)) {
    last(history, |event| match event {
        Event::Restored { wanted, at_rest: true, content, .. } if *wanted == Wanted::default() => {
            change(content);
            true
        }
        _ => false,
    });
}

fn promise(history: &mut [Recorded], change: impl Fn(&mut Promise)) {
    last(history, |event| match event {
        Event::SyncPromised { promise, .. } => {
            change(promise);
            true
        }
        _ => false,
    });
}

/// Replaces the last restore at rest by a failed one. `is_named` says whether its txid was requested.
pub(super) fn fail(history: &mut [Recorded], is_named: bool) {
    last(history, |event| match event {
        Event::Restored { database, source, wanted, at_rest: true, .. } if wanted.txid.is_some() == is_named => {
            let (database, source, wanted) = (database.clone(), source.clone(), *wanted);
            *event = Event::RestoreFailed { database, source, wanted, at_rest: true, message: "gone".into() };
            true
        }
        _ => false,
    });
}

pub(super) fn is_asked_for_by_txid(recorded: &Recorded) -> bool {
    matches!(recorded.event, Event::Restored { wanted: Wanted { txid: Some(_), .. }, at_rest: true, .. })
}

fn insert_before_the_healing(history: &mut Vec<Recorded>, event: Event) {
    let healed = history.iter().position(|recorded| recorded.event == Event::Healed).unwrap();
    let at_ms = history[healed].at_ms;
    history.insert(healed, Recorded { at_ms, event });
}

fn trespass(history: &mut Vec<Recorded>, refusal: Option<&str>) {
    let (who, what, refusal) = ("somebody".to_owned(), "read it all".to_owned(), refusal.map(str::to_owned));
    insert_before_the_healing(history, Event::Trespassed { who, what, refusal });
}

fn offer(history: &mut Vec<Recorded>, refusal: Option<&str>) {
    let (agent, database, refusal) = ("agent-x".to_owned(), DATABASE.to_owned(), refusal.map(str::to_owned));
    insert_before_the_healing(history, Event::OldCopyOffered { agent, database, refusal });
}

/// Changes what the last restore after a green answer has found.
fn green(history: &mut [Recorded], instead: &Found) {
    last(history, |event| match event {
        Event::GreenTested { found, .. } => {
            *found = instead.clone();
            true
        }
        _ => false,
    });
}

fn unprotected(history: &mut Vec<Recorded>, machine: &str) {
    insert_before_the_healing(history, Event::Unprotected { machine: machine.into(), why: "it is fenced".into() });
}

/// A task that changes no members.
fn operation(operation: u32) -> Event {
    Event::OperationBegan { operation, what: "transfer leadership".into(), joins: None, leaves: None }
}

fn application() -> (String, String) {
    (APPLICATIONS[0].into(), DATABASE.into())
}

pub(super) const PLANTS: &[Plant] = &[
    ("a promised state lacks a committed row", Property::NothingLost, |history| {
        last(history, |event| match event {
            Event::SyncBegan { seq, .. } => {
                *seq += 1;
                true
            }
            _ => false,
        });
    }),
    ("the newest is older than a promise", Property::NothingLost, |history| {
        newest(history, |content| {
            content.position.txid -= 1;
            content.position.checksum = checksum(content.position.txid);
        });
    }),
    ("the newest lacks the last row", Property::NothingLost, |history| newest(history, |content| content.seq -= 1)),
    ("a promised txid is missing", Property::NothingLost, |history| fail(history, true)),
    ("the newest state is missing", Property::NothingLost, |history| fail(history, false)),
    ("a later promise covers less", Property::NothingLost, |history| {
        promise(history, |promise| promise.position.txid = 1)
    }),
    ("a destination was not waited for", Property::NothingLost, |history| {
        promise(history, |promise| promise.destinations.clear());
    }),
    ("a destination is behind its receipt", Property::NothingLost, |history| {
        promise(history, |promise| *promise.destinations.get_mut("s3").unwrap() -= 1);
    }),
    ("a restored file is damaged", Property::NeverWrong, |history| {
        newest(history, |content| content.problem = Some("a gap".into()))
    }),
    ("a page differs", Property::NeverWrong, |history| newest(history, |content| content.equals_source = Some(false))),
    ("another chain", Property::NeverWrong, |history| newest(history, |content| content.chain += 1)),
    ("a row that never existed", Property::NeverWrong, |history| newest(history, |content| content.seq += 1000)),
    ("another checksum", Property::NeverWrong, |history| {
        newest(history, |content| content.position.checksum = checksum(0))
    }),
    ("another txid than requested", Property::NeverWrong, |history| {
        last(history, |event| match event {
            Event::Restored { wanted: Wanted { txid: Some(txid), .. }, .. } => {
                *txid += 1;
                true
            }
            _ => false,
        });
    }),
    ("a later state with fewer rows", Property::NeverWrong, |history| {
        last(history, |event| match event {
            Event::Restored { wanted, content, .. } if *wanted == Wanted::default() => {
                (content.position.txid, content.position.checksum) = (9999, checksum(9999));
                (content.seq, content.chain) = (0, 1);
                true
            }
            _ => false,
        });
    }),
    ("green while a destination is behind", Property::GreenMeansSafe, |history| {
        green(history, &Found::Journal { rows: 0, chain: None });
    }),
    ("green while a destination has another history", Property::GreenMeansSafe, |history| {
        green(history, &Found::Journal { rows: 1000, chain: Some(u64::MAX) });
    }),
    ("green while nothing can be restored", Property::GreenMeansSafe, |history| {
        green(history, &Found::Nothing { message: "there is no such database".into() });
    }),
    ("green while a machine is unprotected", Property::GreenMeansSafe, |history| unprotected(history, "node-2")),
    ("the exit code of status disagrees", Property::GreenMeansSafe, |history| {
        last(history, |event| match event {
            Event::HealthSeen { is_green, .. } => {
                *is_green = false;
                true
            }
            _ => false,
        });
    }),
    ("an unprotected machine never answers", Property::Vacuous, |history| unprotected(history, "node-9")),
    ("never green after the faults", Property::Vacuous, |history| {
        let seen = history.iter().rposition(|recorded| matches!(recorded.event, Event::HealthSeen { .. })).unwrap();
        history.remove(seen);
    }),
    ("an older epoch promises", Property::OneWriter, |history| promise(history, |promise| promise.epoch = 0)),
    ("no claim was logged", Property::Vacuous, |history| {
        history.retain(|recorded| !matches!(recorded.event, Event::Claimed { .. }));
    }),
    ("no txid is restored at rest", Property::Vacuous, |history| {
        history.retain(|recorded| !is_asked_for_by_txid(recorded));
    }),
    ("an older epoch promises beyond a newer claim", Property::OneWriter, |history| {
        let (agent, database) = ("agent-y".to_owned(), DATABASE.to_owned());
        let logged_ms = history[history.len() - 1].at_ms;
        let claimed = Event::Claimed { agent, database, epoch: 1000, logged_ms, txid: 1 };
        insert_before_the_healing(history, claimed);
    }),
    ("two agents share an epoch", Property::OneWriter, |history| {
        promise(history, |promise| promise.epoch = 1);
        last(history, |event| match event {
            Event::SyncBegan { agent, .. } => {
                *agent = "agent-x".into();
                true
            }
            _ => false,
        });
    }),
    ("an old copy becomes the newest", Property::OneHistory, |history| offer(history, None)),
    ("an old copy is refused for another reason", Property::Vacuous, |history| offer(history, Some("no node answers"))),
    ("a row is lost in the source", Property::LeftAlone, |history| {
        let (application, database) = application();
        let healed = history.iter().position(|recorded| recorded.event == Event::Healed).unwrap();
        let at_ms = history[healed].at_ms;
        let seq = 100_000;
        let event = Event::Committed {
            application: application.clone(),
            database: database.clone(),
            seq,
            chain: 7,
            took_us: 0,
        };
        insert_before_the_healing(history, event);
        let event = Event::Resumed { application, database, seq: 0, chain: 1 };
        history.insert(healed + 1, Recorded { at_ms, event });
    }),
    ("a row is reported with two chains", Property::LeftAlone, |history| {
        let (application, database) = application();
        for chain in [7, 8] {
            let (application, database) = (application.clone(), database.clone());
            insert_before_the_healing(
                history,
                Event::Committed { application, database, seq: 1_000_000, chain, took_us: 0 },
            );
        }
    }),
    ("rows are promised without a right", Property::OnlyWhoMay, |history| {
        let asked = history.iter().rev().find_map(|recorded| match &recorded.event {
            Event::SyncBegan { agent, .. } => Some(agent.clone()),
            _ => None,
        });
        let event = Event::RightTaken { agent: asked.unwrap(), database: DATABASE.into() };
        insert_before_the_healing(history, event);
    }),
    ("an unauthorised action succeeds", Property::OnlyWhoMay, |history| trespass(history, None)),
    ("an authorised agent is delayed", Property::OnlyWhoMay, |history| {
        trespass(history, Some("this token is not listed"));
        let healed = history.iter().position(|recorded| recorded.event == Event::Healed).unwrap();
        history[healed..].iter_mut().for_each(|recorded| recorded.at_ms += 30_000);
    }),
    ("an attempt is refused for another reason", Property::Vacuous, |history| {
        trespass(history, Some("no node answers"))
    }),
    ("no promise is requested without a right", Property::Vacuous, |history| {
        let (agent, database) = ("agent-x".to_owned(), DATABASE.to_owned());
        insert_before_the_healing(history, Event::RightTaken { agent: agent.clone(), database: database.clone() });
        let at_ms = history[history.len() - 1].at_ms;
        let given = Recorded { at_ms, event: Event::RightGiven { agent, database } };
        history.insert(history.len() - 1, given);
    }),
    ("stuck", Property::Recovery, |history| {
        let event = Event::Stuck { what: "a leader".into(), state: "none".into(), after_ms: 9 };
        insert_before_the_healing(history, event);
    }),
    ("a recovery takes too long", Property::Recovery, |history| {
        last(history, |event| match event {
            Event::Recovered { after_ms, .. } => {
                *after_ms = 120_001;
                true
            }
            _ => false,
        });
    }),
    ("no promise after the faults", Property::Recovery, |history| {
        let promised =
            history.iter().rposition(|recorded| matches!(recorded.event, Event::SyncPromised { .. })).unwrap();
        history.remove(promised);
    }),
    ("an operation never finishes", Property::Membership, |history| {
        let done = history.iter().rposition(|recorded| matches!(recorded.event, Event::OperationDone { .. }));
        match done {
            Some(done) => drop(history.remove(done)),
            None => insert_before_the_healing(history, operation(1)),
        }
    }),
    ("an operation finishes too late", Property::Membership, |history| {
        let last = history.len() - 1;
        let at_ms = history[last].at_ms + 200_000;
        insert_before_the_healing(history, operation(1000));
        history.insert(last + 1, Recorded { at_ms, event: Event::OperationDone { operation: 1000, said: Vec::new() } });
        history[last + 2].at_ms = at_ms;
    }),
    ("a removed node is a member", Property::Membership, |history| {
        last(history, |event| match event {
            Event::MembersSeen { voters, .. } => {
                voters.push("node-9".into());
                true
            }
            _ => false,
        });
    }),
    ("a node never got its vote", Property::Membership, |history| {
        last(history, |event| match event {
            Event::MembersSeen { voters, learners, .. } => {
                learners.extend(voters.pop());
                true
            }
            _ => false,
        });
    }),
    ("a member does not report the members", Property::Membership, |history| {
        let seen = history.iter().position(|recorded| matches!(recorded.event, Event::MembersSeen { .. })).unwrap();
        history.remove(seen);
    }),
    ("an application is blocked for too long", Property::LeftAlone, |history| {
        let line = "OperationalError: database is locked".to_owned();
        let event = Event::Disturbed { application: "one".into(), database: "app".into(), line };
        insert_before_the_healing(history, event);
    }),
    ("a process uses too much", Property::Resources, |history| {
        last(history, |event| match event {
            Event::Sampled { descriptors, .. } => {
                *descriptors = 5000;
                true
            }
            _ => false,
        });
    }),
    ("a process ends by itself", Property::Processes, |history| {
        let event = Event::EndedByItself { process: "node-1".into(), ending: "signal 6".into() };
        insert_before_the_healing(history, event);
    }),
    ("a process panics", Property::Processes, |history| {
        insert_before_the_healing(history, Event::Complained { process: "node-1".into(), line: "panicked at".into() });
    }),
    ("no end", Property::Vacuous, |history| drop(history.pop())),
    ("no start", Property::Vacuous, |history| drop(history.remove(0))),
    ("no end of the faults", Property::Vacuous, |history| history.retain(|recorded| recorded.event != Event::Healed)),
    ("the newest state is not restored from a node", Property::Vacuous, |history| {
        let seen = |recorded: &Recorded| match &recorded.event {
            Event::MembersSeen { through, .. } => Some(through.clone()),
            _ => None,
        };
        let node = history.iter().find_map(seen).unwrap();
        history.retain(
            |recorded| !matches!(&recorded.event, Event::Restored { source, at_rest: true, .. } if *source == node),
        );
    }),
    ("no promise", Property::Vacuous, |history| {
        history.retain(|recorded| !matches!(recorded.event, Event::SyncPromised { .. }));
    }),
    ("no commit", Property::Vacuous, |history| {
        history.retain(|recorded| !matches!(recorded.event, Event::Committed { .. }));
    }),
    ("no restore", Property::Vacuous, |history| {
        history.retain(|recorded| !matches!(recorded.event, Event::Restored { .. }));
    }),
    ("no rest", Property::Vacuous, |history| {
        history.retain(|recorded| !matches!(recorded.event, Event::SourceAtRest { .. }));
    }),
];
