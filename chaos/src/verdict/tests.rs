//! A good history must pass, and must fail after a single violation has been planted in it.

use proptest::prelude::*;

use super::plants::{PLANTS, fail, is_asked_for_by_txid, newest};
use super::testing::{Step, history, position};
use super::{Judge, Property, Verdict};
use crate::history::{Event, Recorded, Wanted};

fn judged(history: &[Recorded]) -> Verdict {
    let mut judge = Judge::default();
    history.iter().for_each(|recorded| judge.see(recorded));
    judge.verdict()
}

fn steps() -> Vec<Step> {
    use Step::{Claim, Commit, Fault, LoseCluster, PowerCut, Refused, Replace, Restore, Sync, Withdrawal};
    let told = |application| Commit { application, is_told: true };
    let untold = Commit { application: 1, is_told: false };
    vec![
        told(0),
        Fault,
        Replace,
        Sync { all: false },
        Claim,
        untold,
        told(0),
        Sync { all: true },
        Restore { promise: 1 },
        told(0),
        Sync { all: false },
        LoseCluster,
    ]
    .into_iter()
    .chain([told(1), told(0), PowerCut { rows: 2 }, Refused, told(1), Sync { all: false }, Restore { promise: 3 }])
    .chain([Withdrawal])
    .collect()
}

#[test]
fn a_good_history_passes() {
    let verdict = judged(&history(&steps()));
    assert!(verdict.passed, "{verdict}");
    assert_eq!((verdict.counts.promises, verdict.counts.refusals, verdict.counts.fall_backs), (7, 2, 1));
    assert!(verdict.to_string().starts_with("PASSED\nseen: 12 commits, 7 promises"), "{verdict}");
    assert_eq!(verdict.counts.longest_recovery.as_ref().unwrap().what, "a leader");
}

#[test]
fn each_planted_violation_is_found() {
    for (name, property, plant) in PLANTS {
        let mut history = history(&steps());
        plant(&mut history);
        let verdict = judged(&history);
        assert!(verdict.violations.iter().any(|violation| violation.property == *property), "{name}: {verdict}");
        let lines = history.len() as u64;
        assert!(
            verdict.violations.iter().flat_map(|violation| &violation.evidence).all(|line| (1..=lines).contains(line))
        );
    }
}

#[test]
fn what_destinations_had_of_a_lost_cluster_is_owed_and_nothing_else() {
    let as_of = |recorded: &&mut Recorded| {
        matches!(recorded.event, Event::Restored { wanted: Wanted { as_of_ms: Some(_), .. }, .. })
    };
    let broken = |change: fn(&mut Event)| {
        let mut history = history(&steps());
        change(&mut history.iter_mut().find(as_of).unwrap().event);
        judged(&history).violations.first().map(|violation| violation.property)
    };
    assert_eq!(broken(|_| {}), None);
    let lost = broken(|event| {
        let Event::Restored { database, source, wanted, .. } = event.clone() else { unreachable!() };
        *event = Event::RestoreFailed { database, source, wanted, at_rest: true, message: "gone".into() };
    });
    assert_eq!(lost, Some(Property::NothingLost));
    // Too early, and with a row of the next cluster.
    for (txid, seq) in [(1, 0), (9, 7)] {
        let mut history = history(&steps());
        let Event::Restored { content, .. } = &mut history.iter_mut().find(as_of).unwrap().event else {
            unreachable!()
        };
        (content.position, content.seq) = (position(txid), seq);
        let verdict = judged(&history);
        assert!(verdict.violations.iter().any(|violation| violation.what.contains("a restore to")), "{verdict}");
    }
}

#[test]
fn a_violation_is_shown_with_its_lines() {
    let mut history = history(&[]);
    newest(&mut history, |content| content.problem = Some("row 8 of the journal follows row 6".into()));
    let verdict = judged(&history);
    let line = history
        .iter()
        .rposition(|recorded| matches!(recorded.event, Event::Restored { wanted, .. } if wanted == Wanted::default()))
        .unwrap()
        + 1;
    let shown = verdict.to_string();
    let expected = format!(
        "FAILED: 1 violation\n  a restore returned wrong data:\n    0.{:03} s: app: txid 4 from any: row 8 of the \
         journal follows row 6 (line {line})\n",
        (line - 1) * 10
    );
    assert!(shown.starts_with(&expected), "{shown}");
}

#[test]
fn nothing_at_all_is_no_success() {
    let verdict = judged(&[]);
    assert!(!verdict.passed);
    assert!(verdict.violations.iter().all(|violation| violation.property == Property::Vacuous));
}

#[test]
fn history_that_is_kept_no_longer_may_be_gone_and_the_newest_may_not() {
    for (is_newest, passes) in [(false, true), (true, false)] {
        let mut history = history(&steps());
        let Event::Began { limits, .. } = &mut history[0].event else { panic!("the first event is `Began`") };
        limits.history_kept_ms = Some(1);
        let first = history.iter().position(is_asked_for_by_txid).unwrap();
        let until = if is_newest { history.len() } else { first + 1 };
        fail(&mut history[..until], true);
        assert_eq!(judged(&history).passed, passes);
    }
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..2usize, prop::bool::weighted(0.8)).prop_map(|(application, is_told)| Step::Commit { application, is_told }),
        3 => any::<bool>().prop_map(|all| Step::Sync { all }),
        1 => Just(Step::Refused),
        1 => (0..4usize).prop_map(|rows| Step::PowerCut { rows }),
        1 => Just(Step::Claim),
        2 => (0..50usize).prop_map(|promise| Step::Restore { promise }),
        1 => Just(Step::Fault),
        1 => Just(Step::Withdrawal),
        1 => Just(Step::Replace),
        1 => Just(Step::LoseCluster),
    ]
}

proptest! {
    #[test]
    fn good_histories_pass(steps in prop::collection::vec(step(), 0..60)) {
        let verdict = judged(&history(&steps));
        prop_assert!(verdict.passed, "{}", verdict);
    }

    #[test]
    fn a_broken_history_never_passes(steps in prop::collection::vec(step(), 0..60), plant in 0..PLANTS.len()) {
        let (name, _, plant) = PLANTS[plant];
        let mut history = history(&steps);
        plant(&mut history);
        prop_assert!(!judged(&history).passed, "{}", name);
    }

    #[test]
    fn a_history_is_read_as_it_was_written(steps in prop::collection::vec(step(), 0..20)) {
        for recorded in history(&steps) {
            let line = serde_json::to_string(&recorded).unwrap();
            prop_assert_eq!(serde_json::from_str::<Recorded>(&line).unwrap(), recorded);
        }
    }
}
