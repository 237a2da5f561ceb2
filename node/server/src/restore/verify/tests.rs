//! Verification of objects without a restore: which are damaged, which are missing, and which states are proven.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use seawall_proto::checksum::Checksum;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{PageNumber, PageSize, Txid};
use seawall_proto::segment::{SegmentEncoder, SegmentFooter, SegmentHeader, SegmentKind};
use testkit::history::History;

use crate::restore::memory_source::MemorySource;
use crate::restore::plan::{Goal, plan};
use crate::restore::{FaultCause, Finding, Reached, Report, RestoreSource, SearchScope, Silent, prove_chain, verify};

/// A source that has one object of each name, and reads parts of them, as a destination does.
fn destination(objects: impl IntoIterator<Item = (ObjectName, Bytes)>) -> MemorySource {
    let by_name: BTreeMap<String, _> = objects.into_iter().map(|object| (object.0.to_string(), object)).collect();
    MemorySource { reads_parts: true, ..MemorySource::of(by_name.into_values()) }
}

/// The bytes of the object with this name.
fn bytes_of<'a>(source: &'a mut MemorySource, name: &str) -> &'a mut Bytes {
    &mut source.objects.iter_mut().find(|(other, _)| other.to_string() == name).unwrap().1
}

fn run(source: &MemorySource, deep: bool) -> Report {
    seawall_host::real::install();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(verify(source, deep, 4, &Silent)).unwrap()
}

/// The names of the objects with findings.
fn names(findings: &[Finding]) -> Vec<&str> {
    findings.iter().map(|finding| finding.object.as_str()).collect()
}

fn all_kinds(history: &History) -> Vec<(ObjectName, Bytes)> {
    vec![
        history.log(1, 10),
        history.log(8, 14),
        history.log(15, 20),
        history.snapshot(12),
        history.snapshot(24),
        history.squashed(Level::One, 13, 22),
        history.squashed(Level::One, 23, 26),
        history.squashed(Level::Two, 13, 26),
        history.log(27, 30),
    ]
}

#[test]
fn every_state_of_a_sound_place_is_proven() {
    let source = destination(all_kinds(&History::random(30, 3)));
    let report = run(&source, true);
    assert!(report.is_sound() && report.unproven.is_empty(), "{report:?}");
    // 1 to 20, 22, 24, 26 to 30.
    assert_eq!(report.states, 27);
    let size: usize = source.objects.iter().map(|(_, bytes)| bytes.len()).sum();
    assert_eq!(report.bytes, size as u64);
    let report = run(&source, false);
    assert!(report.is_sound(), "{report:?}");
    assert_eq!(report.bytes, 9 * SegmentFooter::LEN as u64);
}

#[test]
fn a_generation_is_proven_from_the_state_that_it_continues() {
    let first = History::random(20, 3);
    let continued = |first: &History| {
        let mut next = first.continued(5, 15);
        (1..5).for_each(|fill| next.commit(&[1], first.states[15].page_count, fill));
        next
    };
    let next = continued(&first);
    let objects = [first.log(11, 15), next.log(16, 16), next.log(17, 19), first.snapshot(10), first.log(16, 20)];
    let report = run(&destination(objects.clone()), true);
    assert!(report.is_sound() && report.unproven.is_empty(), "{report:?}");
    // 10 to 19. The last object is left behind.
    assert_eq!((report.states, report.history.left_behind.len()), (10, 1));
    assert!(run(&destination(objects.clone()), false).is_sound());

    let report = run(&destination(objects.into_iter().take(3)), true);
    assert_eq!((report.damaged.len(), report.unproven.len()), (0, 3), "{report:?}");
    // It continues another state with that txid.
    let wrong = continued(&History::random(20, 4)).log(16, 16);
    let source = destination([first.log(1, 15), wrong.clone()]);
    for deep in [false, true] {
        assert_eq!(names(&run(&source, deep).damaged), [wrong.0.to_string()]);
    }
}

#[test]
fn each_damaged_object_is_named() {
    let history = History::random(30, 3);
    let whole = destination(all_kinds(&history));
    for name in &whole.objects.iter().map(|(name, _)| name.to_string()).collect::<Vec<_>>() {
        let mut source = whole.clone();
        let bytes = bytes_of(&mut source, name);
        let mut rotten = bytes.to_vec();
        rotten[bytes.len() / 3] ^= 4;
        *bytes = rotten.into();
        let report = run(&source, true);
        assert_eq!(names(&report.damaged), [name.as_str()], "{report:?}");
        let bytes = bytes_of(&mut source, name);
        *bytes = bytes.slice(..bytes.len() - 1);
        assert_eq!(names(&run(&source, true).damaged), [name.as_str()]);
        assert_eq!(names(&run(&source, false).damaged), [name.as_str()]);
        // The object contains a segment of another history.
        let (other, content) = history.log(3, 4);
        *bytes_of(&mut source, name) = content;
        assert_ne!(other.to_string(), *name);
        assert_eq!(names(&run(&source, true).damaged), [name.as_str()]);
        assert_eq!(names(&run(&source, false).damaged), [name.as_str()]);
    }
}

/// An intact, consistent segment with a page that does not match its own checksums.
fn lying(history: &History, txid: u64) -> (ObjectName, Bytes) {
    let (name, _) = history.log(txid, txid);
    let (before, state) = (&history.states[txid as usize - 1], &history.states[txid as usize]);
    let mut encoder = SegmentEncoder::new(SegmentHeader {
        page_size: PageSize::new(state.page_size).unwrap(),
        first: name.first,
        last: name.last,
        checksum_before: before.checksum(),
        kind: SegmentKind::Log,
    });
    for page in &state.written {
        encoder.page(PageNumber(*page), &state.pages[page]).unwrap();
    }
    encoder.page(PageNumber(1), &vec![0xaa; state.page_size as usize]).unwrap();
    encoder.commit(state.page_count, state.time, state.checksum()).unwrap();
    (name, encoder.finish().unwrap().0.concat().into())
}

#[test]
fn pages_that_do_not_give_the_stated_checksum_are_found_by_reading_them() {
    let history = History::random(12, 5);
    let source = destination([
        history.log(1, 5),
        lying(&history, 6),
        history.log(7, 9),
        history.snapshot(10),
        history.log(11, 12),
    ]);
    let report = run(&source, true);
    assert_eq!(names(&report.damaged), [history.log(6, 6).0.to_string()], "{report:?}");
    // It is intact, but its predecessor is not, so its states cannot be proven.
    assert_eq!(names(&report.unproven), [history.log(7, 9).0.to_string()]);
    assert_eq!(report.states, 8);
}

#[test]
fn objects_that_contradict_each_other_are_found_by_their_ends() {
    let (history, other) = (History::random(12, 5), History::random(12, 6));
    let report = run(&destination([history.log(1, 6), other.log(7, 12)]), false);
    assert_eq!(report.damaged.len(), 1, "{report:?}");
    assert!(report.damaged[0].cause.contains("txid 6"), "{report:?}");
}

#[test]
fn a_newest_state_that_nothing_leads_to_is_told() {
    let history = History::random(12, 5);
    let mut source = destination([history.log(1, 10)]);
    source.head = Some(history.position(12));
    for deep in [false, true] {
        let report = run(&source, deep);
        assert_eq!(report.unreachable, Some(Txid(12)));
        assert!(!report.is_sound());
    }
    source.head = Some(history.position(10));
    assert!(run(&source, true).is_sound());
    // Without a cluster, the names of the objects say which state is the newest.
    let report = run(&destination([history.log(1, 4), history.log(6, 12)]), false);
    assert_eq!(report.unreachable, Some(Txid(12)));
}

/// Goes to `txid` like a restore. Returns the result, or which object is at fault.
fn arrive(source: &MemorySource, txid: u64, known: Option<Checksum>) -> Result<Reached, String> {
    seawall_host::real::install();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let objects = source.list(SearchScope::Wide).await.unwrap().objects;
        let plan = plan(&objects, |_| true, None, Goal::Exactly(Txid(txid))).unwrap();
        let known = move |at: Txid| known.filter(|_| at == Txid(txid));
        match prove_chain(source, &objects, &plan, &known).await {
            Ok(reached) => Ok(reached),
            Err(fault) => {
                assert!(matches!(fault.cause, FaultCause::Damaged(_)), "{fault:?}");
                Err(objects[fault.object].name.to_string())
            }
        }
    })
}

#[test]
fn a_chain_breaks_at_the_damaged_object_and_at_what_the_cluster_knows_better() {
    let history = History::random(20, 5);
    let whole = destination([history.log(1, 9), history.snapshot(7), history.log(10, 20)]);
    let reached = arrive(&whole, 15, Some(history.position(15).checksum)).unwrap();
    assert_eq!((reached.position, reached.whole.len()), (history.position(15), 3));
    let last = history.log(10, 20).0.to_string();
    assert_eq!(arrive(&whole, 15, Some(history.position(14).checksum)), Err(last.clone()));
    for name in &whole.objects.iter().map(|(name, _)| name.to_string()).collect::<Vec<_>>() {
        let mut source = whole.clone();
        let bytes = bytes_of(&mut source, name);
        let mut rotten = bytes.to_vec();
        rotten[bytes.len() / 2] ^= 16;
        *bytes = rotten.into();
        assert_eq!(arrive(&source, 15, None), Err(name.clone()));
    }
    // The segment itself is intact. Only its pages reveal the error.
    let lies = destination([history.log(1, 5), lying(&history, 6), history.log(7, 9)]);
    assert_eq!(arrive(&lies, 8, None), Err(history.log(6, 6).0.to_string()));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    /// Whatever objects exist, the verification must prove exactly the states that can be restored, and must not report
    /// a correct object as damaged.
    #[test]
    fn proves_what_can_be_restored(
        seed: u64,
        kinds in prop::collection::vec((0..4_u8, 1..25_u64, 0..8_u64), 1..12),
        page_size_changes: bool,
    ) {
        let mut history = History::random(12, seed);
        if page_size_changes {
            history.change_page_size(1024, 9);
        } else {
            let all: Vec<u32> = (1..=40).collect();
            history.commit(&all, 40, 3);
        }
        for txid in 0..20_u32 {
            let count = history.states.last().unwrap().page_count;
            let written: Vec<u32> = (txid % count + 1..=count.min(txid % count + 2)).collect();
            history.commit(&written, count, txid as u8);
        }
        let objects = kinds.into_iter().filter_map(|(kind, first, length)| {
            let last = first + length;
            let one_size = history.states[first as usize].page_size == history.states[last as usize].page_size
                && history.states[first as usize - 1].page_size == history.states[last as usize].page_size;
            match kind {
                3 => Some(history.snapshot(last)),
                _ if !one_size => None,
                0 => Some(history.squashed(Level::One, first, last)),
                _ => Some(history.log(first, last)),
            }
        });
        let mut objects: Vec<_> = objects.collect();
        objects.push(history.log(1, 4));
        let source = destination(objects);
        let report = run(&source, true);
        prop_assert!(report.damaged.is_empty(), "{:?}", report.damaged);
        let states: u64 = report.history.runs.iter().map(|timed| timed.run.states).sum();
        prop_assert_eq!(report.states, states);
        for timed in &report.history.runs {
            let last = timed.run.last.0;
            prop_assert_eq!(arrive(&source, last, None).unwrap().position, history.position(last));
        }
    }
}
