use std::path::Path;

use bytes::Bytes;
use proptest::prelude::*;
use seawall_proto::object_name::{Level, ObjectName};
use testkit::history::History;

use super::super::memory_source::MemorySource;
use super::super::options::{RestoreOptions, When};
use super::super::outcome::Silent;
use super::*;

/// A source that goes away when an object is read that reaches this txid.
fn failing_from(txid: u64, objects: &[(ObjectName, Bytes)]) -> MemorySource {
    let fails_at = objects.iter().filter(|(name, _)| name.last.0 >= txid).map(|(name, _)| (*name, 0)).collect();
    MemorySource { fails_at, ..MemorySource::of(objects.to_vec()) }
}

/// What a run does when it fails.
enum Leaves {
    Checkpoint,
    /// What it wrote, and the checkpoint that was there before: it was killed.
    Pages,
}

/// Restores. Returns the result and the file, or `None` if that failed.
async fn attempt(source: &MemorySource, output: &Path, when: When, leaves: Leaves) -> Option<(Restored, Vec<u8>)> {
    let options = RestoreOptions { when, ..RestoreOptions::new(output) };
    let mut search = Search::new(source, &Silent, &options);
    assert!(search.begin().await.unwrap());
    let plan = search.plan(None).await.unwrap();
    let (target, file) = Target::prepare(output, false).await.unwrap();
    let mut assembly = Assembly::new(&mut search, &target, file);
    match assembly.run(plan).await {
        Ok(restored) => {
            let bytes = std::fs::read(target.temporary()).unwrap();
            assert!(!target.state().exists());
            target.publish().await.unwrap();
            Some((restored, bytes))
        }
        Err(error) => {
            assert!(error.is_transient(), "{error}");
            match leaves {
                Leaves::Checkpoint => assembly.checkpoints.save(&mut assembly.applier).await.unwrap(),
                Leaves::Pages => drop(assembly.applier.checkpoint().await.unwrap()),
            }
            None
        }
    }
}

fn run<T>(future: impl Future<Output = T>) -> T {
    seawall_host::real::install();
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

fn objects(history: &History, cuts: &[u64]) -> Vec<(ObjectName, Bytes)> {
    let mut objects = vec![history.snapshot(5)];
    let mut first = 6;
    for cut in cuts {
        let last = (first + cut).min(30);
        if first <= last {
            // Merged objects leave out unchanged pages, so a page that is owed may never arrive.
            objects.push(if cut % 3 == 0 {
                history.squashed(Level::One, first, last)
            } else {
                history.log(first, last)
            });
            first = last + 1;
        }
    }
    if first <= 30 {
        objects.push(history.log(first, 30));
    }
    objects.push(history.log(1, 30));
    objects
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn whatever_was_interrupted_where_the_state_is_exact(
        seed: u64,
        cuts in prop::collection::vec(0..9_u64, 0..8),
        first_fails in 6..31_u64,
        second_fails in 6..31_u64,
        target in prop::option::of(5..31_u64),
        other_database: bool,
        rot in prop::option::of(any::<prop::sample::Index>()),
    ) {
        let history = History::random(30, seed);
        let directory = tempfile::tempdir().unwrap();
        let output = directory.path().join("restored.db");
        // The last object, of everything, is for earlier states only: it makes none of the failures pass.
        let all = objects(&history, &cuts);
        let failing = |fails_from| failing_from(fails_from, &all[..all.len() - 1]);
        let (restored, bytes, expected) = run(async {
            let first = attempt(&failing(first_fails), &output, When::Newest, Leaves::Checkpoint).await;
            assert!(first.is_none());
            let second = attempt(&failing(second_fails), &output, When::Newest, Leaves::Pages).await;
            assert!(second.is_none());
            if let Some(rot) = rot {
                let path = directory.path().join(".restored.db.restore");
                let mut bytes = std::fs::read(&path).unwrap();
                if !bytes.is_empty() {
                    let at = rot.index(bytes.len());
                    bytes[at] ^= 1;
                    std::fs::write(&path, bytes).unwrap();
                }
            }
            let other = History::random(30, seed.wrapping_add(1));
            let wanted = if other_database { &other } else { &history };
            let txid = target.unwrap_or(30);
            let source = MemorySource::of(objects(wanted, &cuts));
            let when = target.map_or(When::Newest, |txid| When::Txid(Txid(txid)));
            let (restored, bytes) = attempt(&source, &output, when, Leaves::Checkpoint).await.unwrap();
            (restored, bytes, (wanted.position(txid), wanted.states[txid as usize].file()))
        });
        prop_assert_eq!(restored.position, expected.0);
        prop_assert!(bytes == expected.1);
        let names: Vec<_> = std::fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        prop_assert_eq!(names, ["restored.db"]);
    }
}

#[test]
fn what_was_proven_is_not_read_again() {
    let history = History::random(30, 7);
    let directory = tempfile::tempdir().unwrap();
    let output = directory.path().join("restored.db");
    let objects = vec![history.snapshot(10), history.log(11, 20), history.log(21, 30)];
    run(async {
        let failing = failing_from(21, &objects);
        assert!(attempt(&failing, &output, When::Newest, Leaves::Checkpoint).await.is_none());
        let (mut rest, state) = (objects.clone(), directory.path().join(".restored.db.restore-state"));
        assert!(state.exists());
        // What is not needed any more may be broken.
        rest[1].1 = Bytes::from_static(b"nonsense");
        let source = MemorySource::of(rest);
        let (restored, bytes) = attempt(&source, &output, When::Newest, Leaves::Checkpoint).await.unwrap();
        assert_eq!(restored.position, history.position(30));
        assert!(bytes == history.states[30].file());
    });
}

#[test]
fn a_generation_that_continues_another_one_is_restored_and_resumed() {
    let first = History::random(20, 7);
    let mut next = first.continued(5, 18);
    let pages = first.states[18].page_count;
    next.commit(&[1], pages, 8);
    next.commit(&[1, pages + 1], pages + 1, 9);
    let directory = tempfile::tempdir().unwrap();
    let output = directory.path().join("restored.db");
    let mut objects = vec![
        first.snapshot(10),
        first.log(11, 18),
        first.log(19, 20),
        next.squashed(Level::One, 19, 19),
        next.log(20, 20),
    ];
    run(async {
        let failing = failing_from(20, &objects);
        assert!(attempt(&failing, &output, When::Newest, Leaves::Checkpoint).await.is_none());
        // What was restored already may be broken.
        objects[0].1 = Bytes::from_static(b"nonsense");
        let source = MemorySource::of(objects);
        let (restored, bytes) = attempt(&source, &output, When::Newest, Leaves::Checkpoint).await.unwrap();
        assert_eq!(restored.position, next.position(20));
        assert!(bytes == next.states[20].file());
    });
}

#[test]
fn of_two_states_with_one_txid_the_one_that_was_continued_is_restored() {
    let common = History::random(10, 7);
    let both = [1, 2].map(|fill| {
        let mut history = common.continued(common.start, 10);
        for page in [1, 2] {
            history.commit(&[page], common.states[10].page_count, fill);
        }
        history
    });
    for continued in &both {
        let directory = tempfile::tempdir().unwrap();
        let objects = vec![common.log(1, 10), both[0].log(11, 11), both[1].log(11, 11), continued.log(12, 12)];
        let source = MemorySource::of(objects);
        let output = directory.path().join("restored.db");
        let (restored, bytes) = run(attempt(&source, &output, When::Newest, Leaves::Checkpoint)).unwrap();
        assert_eq!(restored.position, continued.position(12));
        assert!(bytes == continued.states[12].file());
    }
}

#[test]
fn two_restores_to_one_file_keep_out_of_each_others_way() {
    let directory = tempfile::tempdir().unwrap();
    let output = directory.path().join("restored.db");
    run(async {
        let held = Target::prepare(&output, false).await.unwrap();
        let refused = Target::prepare(&output, false).await.err().unwrap();
        assert!(refused.to_string().contains("another restore"), "{refused}");
        held.0.discard().await;
        Target::prepare(&output, false).await.unwrap().0.discard().await;
    });
}
