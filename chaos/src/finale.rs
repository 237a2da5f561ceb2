//! The end of a run, after all faults. Everything must recover within a limit, and then everything promised must be
//! restorable from every origin.

use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::history::{Event, Wanted};
use crate::journal::{self, SourceCopy};
use crate::play::Say;
use crate::restoration::Restore;
use crate::stage::Stage;
use crate::watch::{HealthWatch, Syncs};

/// The pause between two checks of something that should recover.
const PERIOD: Duration = Duration::from_millis(300);

/// How long the cluster may take to report its members.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of parallel restores.
const RESTORES: usize = 2;

/// Waits until the operator's work is done, the cluster has a leader, and every database is at all destinations.
/// Applications keep running meanwhile.
pub(crate) fn recover(stage: &Stage, syncs: &[Syncs], is_work_done: &dyn Fn() -> bool, say: Say<'_>) {
    let healed = Instant::now();
    let limit = stage.scenario().recovery_limit;
    stage.recorder().record(Event::Healed);
    let left = || limit.saturating_sub(healed.elapsed()).max(Duration::from_secs(1));
    if !is_work_done() {
        say("waiting for the operator to finish");
        until(stage, "the operator's current task", healed, limit, || {
            if is_work_done() { Ok(()) } else { Err("it is not finished".to_owned()) }
        });
    }
    say("waiting for a leader that reaches all nodes");
    until(stage, "a leader that reaches all nodes", healed, limit, || stage.whole_cluster());
    for sync in syncs {
        say(&format!("waiting until {} is at all destinations", sync.database));
        let what = format!("{} at all destinations", sync.database);
        until(stage, &what, healed, limit, || {
            sync.once("all", left()).map(|_promise| ()).map_err(|error| error.to_string())
        });
    }
}

/// Asks every node that should be a member for the cluster's members.
pub(crate) fn ask_for_members(stage: &Stage) {
    for node in stage.members() {
        let through = node.service.name().to_owned();
        let status = stage.tool().status(stage.operator(), &node.address(), MEMBERS_TIMEOUT);
        stage.recorder().record(match status {
            Ok(status) => {
                let named = |votes: bool| {
                    let nodes = status.get("nodes").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
                    let nodes = nodes.iter().filter(|node| (node["role"] != "learner") == votes);
                    nodes.map(|node| format!("node-{}", node["id"])).collect()
                };
                Event::MembersSeen { through, voters: named(true), learners: named(false) }
            }
            Err(error) => Event::Noted { what: format!("{through} does not report the members: {error}") },
        });
    }
}

/// Waits until health is green, and puts that to the test.
pub(crate) fn wait_until_green(stage: &Stage, health: &HealthWatch) {
    let Some(node) = stage.members().next().filter(|_| stage.scenario().ends_green()) else { return };
    let (question, limit) = (stage.question(node), stage.scenario().recovery_limit);
    until(stage, "green health", Instant::now(), limit, || health.ask_and_test(&question));
}

/// Repeats `attempt` until it succeeds, and records how long that took, or the last state if it did not succeed in
/// time.
pub(crate) fn until(
    stage: &Stage,
    what: &str,
    began: Instant,
    limit: Duration,
    mut attempt: impl FnMut() -> Result<(), String>,
) {
    let what = what.to_owned();
    let after_ms = || u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let outcome = loop {
        match attempt() {
            Ok(()) => break Event::Recovered { what, after_ms: after_ms() },
            Err(state) if began.elapsed() >= limit => break Event::Stuck { what, state, after_ms: after_ms() },
            Err(_) => thread::sleep(PERIOD),
        }
    };
    stage.recorder().record(outcome);
}

/// Runs after the applications have stopped. Restores the newest state from each node and each destination. From any
/// origin, restores the promised states (at most `most` of each database, evenly spread), and the state at each loss of
/// a majority.
pub(crate) fn restore(stage: &Stage, most: usize, say: Say<'_>) -> anyhow::Result<()> {
    let scratch = stage.scratch();
    let (mut work, mut copies) = (Vec::new(), Vec::new());
    // If clocks are stepped, commit times say nothing.
    let losses_ms = if stage.scenario().stepped_clocks { Vec::new() } else { stage.recorder().losses_ms() };
    for agent in stage.agents() {
        let copy = SourceCopy::new(&agent.path, scratch)?;
        let journal = journal::inspect(copy.path())?;
        stage.recorder().source_at_rest(&agent.database, &journal)?;
        for (origin, source) in stage.sources(&agent.database) {
            let copy = Some(copy.path().to_owned());
            let (database, wanted) = (agent.database.clone(), Wanted::default());
            work.push(Restore { database, origin, source, wanted, at_rest: true, copy });
        }
        let before_losses = losses_ms.iter().map(|ms| Wanted { as_of_ms: Some(*ms), ..Wanted::default() });
        let states = spread(&stage.recorder().promised(&agent.database), most);
        for wanted in states.into_iter().chain(before_losses) {
            let (origin, source) = ("any".to_owned(), stage.any_source(&agent.database));
            work.push(Restore { database: agent.database.clone(), origin, source, wanted, at_rest: true, copy: None });
        }
        copies.push(copy);
    }
    let next = AtomicUsize::new(0);
    let carry_out = || {
        while let Some(restore) = work.get(next.fetch_add(1, Ordering::Relaxed)) {
            say(&format!("restoring: {} of {}", next.load(Ordering::Relaxed).min(work.len()), work.len()));
            restore.carry_out(stage)?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..RESTORES).map(|_| scope.spawn(carry_out)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// At most `most` of these, evenly spread, including the first and the last.
fn spread<T: Copy>(states: &[T], most: usize) -> Vec<T> {
    if states.len() <= most {
        return states.to_vec();
    }
    let last = states.len() - 1;
    (0..most).map(|index| states[index * last / (most - 1).max(1)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spreads_over_all_and_keeps_both_ends() {
        let states: Vec<u64> = (1..=100).collect();
        assert_eq!(spread(&states, 200), states);
        let some = spread(&states, 10);
        assert_eq!((some.len(), some[0], some[9]), (10, 1, 100));
        assert!(some.is_sorted_by(|a, b| a < b));
    }
}
