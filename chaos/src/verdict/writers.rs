//! Promise 3: one writer. An append of an older epoch that is ordered after a newer claim is never acknowledged.
//!
//! A fenced agent that has not noticed yet may still promise what it shipped earlier, because that is safe.

use std::collections::BTreeMap;

use super::facts::{Claim, Facts, Given};
use super::outcome::{Property, Violation};

pub(super) fn check(facts: &Facts, found: &mut Vec<Violation>) {
    for (name, database) in &facts.databases {
        // Each cluster counts its own epochs.
        for cluster in 0..=database.cluster() {
            let promises: Vec<&Given> =
                database.promises.iter().filter(|given| given.cluster == Some(cluster)).collect();
            let claims = database.claims.iter().filter(|claim| claim.cluster == cluster);
            found.extend(older_beyond_newer(name, &promises));
            found.extend(shared_epochs(name, &promises));
            found.extend(claims.flat_map(|claim| beyond_a_claim(name, &promises, claim)));
        }
    }
}

/// No older epoch may promise more than a newer one, in whatever order the promises were received, because the newer
/// epoch started where the older one ended.
fn older_beyond_newer(name: &str, promises: &[&Given]) -> Vec<Violation> {
    // The latest and the earliest promised state of each epoch.
    let mut epochs: BTreeMap<u64, (&Given, &Given)> = BTreeMap::new();
    for &given in promises {
        let (furthest, nearest) = epochs.entry(given.promise.epoch).or_insert((given, given));
        let there = given.txid();
        if there > furthest.txid() {
            *furthest = given;
        }
        if there < nearest.txid() {
            *nearest = given;
        }
    }
    let mut found = Vec::new();
    let mut before: Option<&Given> = None;
    for (furthest, nearest) in epochs.into_values() {
        if let Some(older) = before.filter(|older| older.txid() > nearest.txid()) {
            let what = format!(
                "{name}: txid {} was promised under epoch {}, but txid {} under epoch {}",
                older.txid(),
                older.promise.epoch,
                nearest.txid(),
                nearest.promise.epoch
            );
            found.push(violation(older.at.ms.max(nearest.at.ms), what, vec![older.at.line, nearest.at.line]));
        }
        let further = before.filter(|older| older.txid() > furthest.txid());
        before = Some(further.unwrap_or(furthest));
    }
    found
}

/// No older epoch may promise anything after the head at which a newer claim was granted.
fn beyond_a_claim(name: &str, promises: &[&Given], claim: &Claim) -> Option<Violation> {
    let of_older = promises.iter().filter(|given| given.promise.epoch < claim.epoch);
    let furthest = of_older.max_by_key(|given| given.txid())?;
    (furthest.txid() > claim.head).then(|| {
        let what = format!(
            "{name}: {} was granted epoch {} at txid {}, but txid {} was promised under epoch {}",
            claim.agent,
            claim.epoch,
            claim.head,
            furthest.txid(),
            furthest.promise.epoch
        );
        violation(furthest.at.ms, what, vec![furthest.at.line, claim.at.line])
    })
}

/// An epoch belongs to one agent.
fn shared_epochs(name: &str, promises: &[&Given]) -> Vec<Violation> {
    let mut owners: BTreeMap<u64, &Given> = BTreeMap::new();
    let mut found = Vec::new();
    for &given in promises {
        let epoch = given.promise.epoch;
        let first = owners.entry(epoch).or_insert(given);
        if first.asked.agent != given.asked.agent {
            let what =
                format!("{name}: {} and {} both promised under epoch {epoch}", first.asked.agent, given.asked.agent);
            found.push(violation(given.at.ms, what, vec![first.at.line, given.at.line]));
        }
    }
    found
}

fn violation(at_ms: u64, what: String, evidence: Vec<u64>) -> Violation {
    Violation { property: Property::OneWriter, what, at_ms, evidence }
}
