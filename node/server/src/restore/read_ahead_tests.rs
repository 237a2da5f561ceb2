use proptest::prelude::*;
use seawall_proto::checksum::Checksum;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{PageNumber, PageSize, Txid};
use seawall_proto::segment::{SegmentEncoder, SegmentHeader, SegmentKind};

use super::super::memory_source::MemorySource;
use super::super::source::SearchScope;
use super::*;

/// A source of these objects, which gives them part by part or as streams.
fn source(objects: Vec<Bytes>, streamed: bool) -> MemorySource {
    let objects = objects.into_iter().enumerate().map(|(number, bytes)| (name(number), bytes));
    MemorySource { reads_parts: !streamed, ..MemorySource::of(objects) }
}

fn name(number: usize) -> ObjectName {
    let txid = Txid(number as u64 + 1);
    let checksum_after = Checksum::EMPTY;
    ObjectName { level: Level::Log, first: txid, last: txid, checksum_after, start: 2 }
}

fn segment(number: usize, pages: u32) -> Bytes {
    let txid = name(number).first;
    let mut encoder = SegmentEncoder::new(SegmentHeader {
        page_size: PageSize::new(512).unwrap(),
        first: txid,
        last: txid,
        checksum_before: Checksum::EMPTY,
        kind: SegmentKind::Log,
    });
    for page in 1..=pages {
        let bytes: Vec<u8> = (0..512_u32).map(|at| ((at * page * (number as u32 + 3)) >> 3) as u8).collect();
        encoder.page(PageNumber(page), &bytes).unwrap();
    }
    encoder.commit(pages, 0, Checksum::EMPTY).unwrap();
    encoder.finish().unwrap().0.concat().into()
}

fn events(bytes: &Bytes) -> Vec<SegmentEvent> {
    let mut decoder = SegmentDecoder::new();
    decoder.push(bytes.clone());
    std::iter::from_fn(|| decoder.next().unwrap()).collect()
}

async fn read_all(memory: &MemorySource, limits: ReadLimits) -> (Vec<Vec<SegmentEvent>>, Option<Broken>, usize) {
    let described = memory.listed(SearchScope::Narrow);
    let mut reading = ReadAhead::start(memory, described.iter(), limits);
    let mut found = Vec::new();
    let mut read = 0;
    for object in 0..memory.objects.len() {
        found.push(Vec::new());
        loop {
            let batch = reading.next(object).await.expect("an object ends before its content does");
            assert_eq!(batch.object, object);
            read += batch.read;
            found.last_mut().unwrap().extend(batch.events);
            match batch.end {
                None => {}
                Some(Ok(())) => break,
                Some(Err(broken)) => return (found, Some(broken), read),
            }
        }
    }
    (found, None, read)
}

fn run<T>(future: impl Future<Output = T>) -> T {
    seawall_host::real::install();
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn the_same_content_comes_whatever_the_parts(
        pages in prop::collection::vec(1..40_u32, 1..6),
        streamed: bool,
        part_bytes in 1..5000_u64,
        parts in 1..9_usize,
    ) {
        let objects: Vec<Bytes> = pages.iter().enumerate().map(|(number, pages)| segment(number, *pages)).collect();
        let memory = source(objects, streamed);
        let (found, broken, read) = run(read_all(&memory, ReadLimits { parts, part_bytes }));
        prop_assert!(broken.is_none(), "{broken:?}");
        prop_assert!(found == memory.objects.iter().map(|(_, bytes)| events(bytes)).collect::<Vec<_>>());
        prop_assert_eq!(read, memory.objects.iter().map(|(_, bytes)| bytes.len()).sum::<usize>());
        prop_assert!(memory.reads.lock().most_parts <= parts);
    }

    #[test]
    fn a_failure_ends_it_with_an_error_behind_what_is_right(
        pages in prop::collection::vec(1..40_u32, 1..6),
        streamed: bool,
        damaged: bool,
        part_bytes in 1..5000_u64,
        parts in 1..9_usize,
        object: prop::sample::Index,
        at: prop::sample::Index,
    ) {
        let objects: Vec<Bytes> = pages.iter().enumerate().map(|(number, pages)| segment(number, *pages)).collect();
        let object = object.index(objects.len());
        let at = at.index(objects[object].len());
        let right: Vec<_> = objects.iter().map(events).collect();
        let mut memory = source(objects, streamed);
        if damaged {
            let mut bytes = memory.objects[object].1.to_vec();
            bytes[at] ^= 1;
            memory.objects[object].1 = bytes.into();
        } else {
            memory.fails_at = vec![(name(object), at)];
        }
        let (found, broken, _) = run(read_all(&memory, ReadLimits { parts, part_bytes }));
        let broken = broken.expect("the failure went unnoticed");
        prop_assert_eq!(matches!(broken, Broken::Source(_)), !damaged);
        prop_assert_eq!(found.len(), object + 1);
        for (found, right) in found.iter().zip(&right) {
            prop_assert!(right.starts_with(found));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn the_objects_behind_a_failed_one_come_whole(
        pages in prop::collection::vec(1..40_u32, 2..6),
        streamed: bool,
        damaged: bool,
        part_bytes in 1..5000_u64,
        parts in 1..9_usize,
        object: prop::sample::Index,
        at: prop::sample::Index,
    ) {
        let objects: Vec<Bytes> = pages.iter().enumerate().map(|(number, pages)| segment(number, *pages)).collect();
        let object = object.index(objects.len() - 1);
        let at = at.index(objects[object].len());
        let right: Vec<_> = objects.iter().map(events).collect();
        let mut memory = source(objects, streamed);
        if damaged {
            let mut bytes = memory.objects[object].1.to_vec();
            bytes[at] ^= 1;
            memory.objects[object].1 = bytes.into();
        } else {
            memory.fails_at = vec![(name(object), at)];
        }
        let found = run(async {
            let described = memory.listed(SearchScope::Narrow);
            let mut reading = ReadAhead::start(&memory, described.iter(), ReadLimits { parts, part_bytes });
            let mut found: Vec<Vec<SegmentEvent>> = vec![Vec::new(); right.len()];
            let mut ends = vec![None; right.len()];
            while let Some(batch) = reading.next(0).await {
                assert!(ends[batch.object].is_none(), "something comes behind the end of an object");
                found[batch.object].extend(batch.events);
                ends[batch.object] = batch.end.map(|end| end.is_ok());
            }
            let expected: Vec<_> = (0..right.len()).map(|number| Some(number != object)).collect();
            assert_eq!(ends, expected);
            found
        });
        for (number, (found, right)) in found.iter().zip(&right).enumerate() {
            prop_assert!(if number == object { right.starts_with(found) } else { found == right }, "object {number}");
        }
    }
}

#[test]
fn what_is_left_of_an_object_is_skipped() {
    let objects: Vec<Bytes> = (0..3).map(|number| segment(number, 50)).collect();
    let memory = source(objects, false);
    run(async {
        let described = memory.listed(SearchScope::Narrow);
        let limits = ReadLimits { parts: 2, part_bytes: 1000 };
        let mut reading = ReadAhead::start(&memory, described.iter(), limits);
        assert_eq!(reading.next(0).await.unwrap().object, 0);
        assert_eq!(reading.next(2).await.unwrap().object, 2);
    });
}

#[test]
fn no_more_is_read_than_there_is_room_for() {
    let memory = source(vec![segment(0, 2000)], false);
    run(async {
        let described = memory.listed(SearchScope::Narrow);
        let reading = ReadAhead::start(&memory, described.iter(), ReadLimits { parts: 3, part_bytes: 10_000 });
        for _ in 0..1000 {
            tokio::task::yield_now().await;
        }
        let most = memory.reads.lock().most_parts;
        assert!((1..=3).contains(&most), "{most}");
        drop(reading);
    });
}
