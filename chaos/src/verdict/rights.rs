//! Callers without a right get no promise and no data, starting shortly after the right was removed on all nodes.
//! Agents with the right are not affected. (`docs/nodes/certificates.md`: the next call is refused, and open streams end at
//! once.)

use super::facts::{At, Database, Facts};
use super::outcome::{Property, Violation};
use crate::history::{Event, Limits};

/// Words that show that a refusal is about missing rights.
const ABOUT: [&str; 2] = ["token", "certificate"];

/// A removed right.
struct Withdrawal {
    agent: String,
    database: String,
    since: At,
    /// After this time, nothing new may be promised, in milliseconds.
    strict_ms: u64,
    until: Option<At>,
    /// The last row that was known to be committed before that time.
    seq: u64,
    /// How often the agent was asked to promise later rows.
    asked: u64,
}

/// An attempted unauthorised action.
struct Trespass {
    at: At,
    who: String,
    what: String,
    refusal: Option<String>,
}

/// What a history says about rights.
#[derive(Default)]
pub(super) struct Rights {
    withdrawals: Vec<Withdrawal>,
    trespasses: Vec<Trespass>,
}

impl Rights {
    /// Adds the next line.
    pub(super) fn see(&mut self, at: At, event: &Event, limits: &Limits) {
        match event {
            Event::RightTaken { agent, database } => self.withdrawals.push(Withdrawal {
                agent: agent.clone(),
                database: database.clone(),
                since: at,
                strict_ms: at.ms + limits.right_outlived_ms,
                until: None,
                seq: 0,
                asked: 0,
            }),
            Event::RightGiven { agent, .. } => {
                self.open().filter(|it| it.agent == *agent).for_each(|it| it.until = Some(at));
            }
            Event::Committed { database, seq, .. } => {
                let lasting = self.open().filter(|it| at.ms <= it.strict_ms && it.database == *database);
                lasting.for_each(|it| it.seq = it.seq.max(*seq));
            }
            Event::SyncBegan { agent, seq, .. } => {
                let strict = self.open().filter(|it| at.ms > it.strict_ms && it.agent == *agent && it.seq < *seq);
                strict.for_each(|it| it.asked += 1);
            }
            Event::Trespassed { who, what, refusal } => {
                let (who, what, refusal) = (who.clone(), what.clone(), refusal.clone());
                self.trespasses.push(Trespass { at, who, what, refusal });
            }
            _ => {}
        }
    }

    fn open(&mut self) -> impl Iterator<Item = &mut Withdrawal> {
        self.withdrawals.iter_mut().filter(|it| it.until.is_none())
    }
}

pub(super) fn check(facts: &Facts, found: &mut Vec<Violation>) {
    let Rights { withdrawals, trespasses } = &facts.rights;
    found.extend(withdrawals.iter().flat_map(|withdrawal| promised_without_right(facts, withdrawal)));
    found.extend(
        trespasses
            .iter()
            .filter(|it| it.refusal.is_none())
            .map(|it| violation(it.at.ms, format!("{} could {}", it.who, it.what), vec![it.at.line])),
    );
    if !withdrawals.is_empty() || !trespasses.is_empty() {
        found.extend(facts.databases.iter().flat_map(|(name, database)| disturbed(facts, name, database)));
    }
    found.extend(vacuous(&facts.rights));
}

/// An agent must not promise rows that were committed when its right had been gone for long enough.
fn promised_without_right(facts: &Facts, withdrawal: &Withdrawal) -> Vec<Violation> {
    let Some(database) = facts.databases.get(&withdrawal.database) else { return Vec::new() };
    let meanwhile = database.promises.iter().filter(|given| {
        let is_over = withdrawal.until.is_some_and(|until| until.line < given.at.line);
        given.at.ms > withdrawal.strict_ms && !is_over && given.asked.agent == withdrawal.agent
    });
    let wrong = meanwhile.filter(|given| given.asked.seq > withdrawal.seq).map(|given| {
        let what = format!(
            "{}: {} promised row {}, which was committed more than {} ms after its right had been removed",
            withdrawal.database,
            withdrawal.agent,
            given.asked.seq,
            withdrawal.strict_ms - withdrawal.since.ms
        );
        violation(given.at.ms, what, vec![withdrawal.since.line, given.asked.at.line, given.at.line])
    });
    wrong.collect()
}

/// From the first promise to the end of the faults, an agent with the right must regularly get promises.
fn disturbed(facts: &Facts, name: &str, database: &Database) -> Vec<Violation> {
    let Some(healed) = facts.healed else { return Vec::new() };
    let without = facts.rights.withdrawals.iter().filter(|it| it.database == name);
    // Times without the right do not count as waiting, so each of them ends like a promise.
    let without: Vec<(At, At)> = without.map(|it| (it.since, it.until.unwrap_or(healed))).collect();
    let is_without = |at: &At| without.iter().any(|(since, until)| since < at && at < until);
    let promises = database.promises.iter().map(|given| given.at).filter(|at| *at < healed && !is_without(at));
    let mut marks: Vec<At> = promises.chain(without.iter().flat_map(|(since, until)| [*since, *until])).collect();
    marks.push(healed);
    marks.sort();
    let limit = facts.limits.undisturbed_ms;
    let is_excused = |pair: &[At]| without.iter().any(|(since, until)| *since <= pair[0] && pair[1] <= *until);
    let gaps = marks.windows(2).filter(|pair| pair[1].ms - pair[0].ms > limit && !is_excused(pair));
    let told = gaps.map(|pair| {
        let what = format!(
            "{name}: its agent had the right to ship, but got no promise for {} ms while the rights of others were \
             removed or tested",
            pair[1].ms - pair[0].ms
        );
        violation(pair[1].ms, what, vec![pair[0].line, pair[1].line])
    });
    told.collect()
}

/// Reports rights that were never tested.
fn vacuous(rights: &Rights) -> Vec<Violation> {
    // A removal that ended at once proves nothing.
    let is_long = |it: &&Withdrawal| {
        let strict_for = it.until.map_or(0, |until| until.ms.saturating_sub(it.strict_ms));
        strict_for > it.strict_ms - it.since.ms
    };
    let untried = rights.withdrawals.iter().filter(is_long).filter(|it| it.asked == 0).map(|it| {
        let what = format!("{}: {} was not asked for any new promise while it had no right", it.database, it.agent);
        (it.since, what)
    });
    let is_refused = |other: &Trespass| {
        other.refusal.as_ref().is_some_and(|refusal| ABOUT.iter().any(|about| refusal.contains(about)))
    };
    let never = rights.trespasses.iter().filter(|it| {
        it.refusal.is_some() && !rights.trespasses.iter().any(|other| other.what == it.what && is_refused(other))
    });
    let unproven = never.map(|it| {
        let refusal = it.refusal.as_deref().unwrap_or_default();
        (it.at, format!("{} could not {}, but not because of a missing right: {refusal}", it.who, it.what))
    });
    let all = untried.chain(unproven);
    all.map(|(at, what)| Violation { property: Property::Vacuous, what, at_ms: at.ms, evidence: vec![at.line] })
        .collect()
}

fn violation(at_ms: u64, what: String, evidence: Vec<u64>) -> Violation {
    Violation { property: Property::OnlyWhoMay, what, at_ms, evidence }
}
