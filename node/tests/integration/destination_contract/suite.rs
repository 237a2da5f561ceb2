//! What every kind of destination must do.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt, future, stream};
use seawall_host::real::free_port;
use seawall_node::destination::{ByteStream, Creation, Destination, DestinationError, ListedObject};
use testkit::random::Random;

use super::proxy::{Fault, Proxy};

/// Names that are difficult for stores, URLs and file systems.
const ODD_NAMES: &[&str] = &[
    "odd/with space",
    "odd/plus+and&amp=equals",
    "odd/percent%20%2F%",
    "odd/question?hash#semicolon;",
    "odd/quote'\"`$(x)",
    "odd/umlaut-ä-日本-🦀",
    "odd/e\u{301}-decomposed",
    "odd/.hidden",
    "odd/.database.tmp/object",
    "odd/brackets[1]{2}<3>",
    "odd/tilde~*!@^|,:",
    "odd/UPPER",
    "odd/upper",
];

pub fn parts(texts: &[&'static str]) -> Vec<Bytes> {
    texts.iter().map(|text| Bytes::from_static(text.as_bytes())).collect()
}

/// `length` bytes without short repetitions, in pieces of an odd size.
pub fn large(length: usize) -> Vec<Bytes> {
    let mut bytes = vec![0; length];
    Random::new(1).fill(&mut bytes);
    let bytes = Bytes::from(bytes);
    (0..length).step_by(700_001).map(|at| bytes.slice(at..length.min(at + 700_001))).collect()
}

pub fn stream_of(pieces: Vec<Bytes>) -> ByteStream {
    stream::iter(pieces.into_iter().map(Ok)).boxed()
}

async fn names(destination: &dyn Destination, prefix: &str) -> Vec<String> {
    destination.list(prefix).await.unwrap().into_iter().map(|object| object.name).collect()
}

/// Checks the whole contract.
pub async fn keeps_the_contract(destination: Arc<dyn Destination>) {
    keeps_what_it_can(&*destination).await;
    takes_odd_names(&*destination).await;
    assert!(destination.creates_conditionally());
}

/// Checks the part of the contract that even limited servers can keep.
pub async fn keeps_what_it_can(destination: &dyn Destination) {
    serves_one_writer(destination).await;
    if destination.creates_conditionally() {
        one_of_many_creators_wins(destination, 1000).await;
        one_of_many_creators_wins(destination, 9_000_000).await;
    }
}

/// Checks the part of the contract that does not depend on simultaneous requests.
pub async fn serves_one_writer(destination: &dyn Destination) {
    destination.probe().await.unwrap();
    assert_eq!(destination.list("").await.unwrap(), [], "a probe must leave nothing behind");
    creates_reads_lists_and_deletes(destination).await;
    streams_objects(destination).await;
}

async fn creates_reads_lists_and_deletes(destination: &dyn Destination) {
    // Creation never overwrites.
    let name = "app/@0/0000000000000001-0000000000000002-00000002-00000000000000ff.seg";
    assert_eq!(destination.create(name, parts(&["ab", "", "cde"])).await.unwrap(), Creation::Created);
    assert_eq!(destination.create(name, parts(&["other"])).await.unwrap(), Creation::AlreadyExists);
    assert_eq!(destination.read(name, 0, 100).await.unwrap(), "abcde");

    // Ranges end where the object ends.
    assert_eq!(destination.read(name, 1, 3).await.unwrap(), "bcd");
    assert_eq!(destination.read(name, 4, 10).await.unwrap(), "e");
    assert_eq!(destination.read(name, 5, 10).await.unwrap(), "");
    assert_eq!(destination.read(name, 99, 10).await.unwrap(), "");
    assert_eq!(destination.read(name, 2, 0).await.unwrap(), "");
    let missing = destination.read("app/@0/none.seg", 0, 10).await;
    assert!(matches!(missing, Err(DestinationError::NotFound { .. })), "{missing:?}");

    // Listings are filtered by prefix, complete, and sorted.
    for name in ["app/@0/more/b", "app/sub/@0/c", "apple/@0/d", "app/@2/e", "app/@0/f"] {
        assert_eq!(destination.create(name, parts(&["x"])).await.unwrap(), Creation::Created);
    }
    assert_eq!(names(destination, "app/@0/").await, [name, "app/@0/f", "app/@0/more/b"]);
    assert_eq!(names(destination, "app/@").await, [name, "app/@0/f", "app/@0/more/b", "app/@2/e"]);
    assert_eq!(names(destination, "app/@0/mo").await, ["app/@0/more/b"]);
    assert_eq!(names(destination, "none/").await, Vec::<String>::new());
    assert_eq!(names(destination, "").await.len(), 6);
    let sized = destination.list("app/@0/0").await.unwrap();
    let [ListedObject { name: listed, size: 5, modified: Some(modified) }] = &sized[..] else { panic!("{sized:?}") };
    assert_eq!(listed, name);
    // Wrong units or time zones are off by more.
    let age = seawall_host::time::UnixMillis::now().0 - modified.0;
    assert!(age.abs() < 1_800_000, "{age} ms");

    // Deletion is idempotent.
    destination.delete("app/@2/e").await.unwrap();
    destination.delete("app/@2/e").await.unwrap();
    assert_eq!(names(destination, "app/@2/").await, Vec::<String>::new());

    // An object may be empty.
    assert_eq!(destination.create("empty/a", Vec::new()).await.unwrap(), Creation::Created);
    assert_eq!(destination.create_streaming("empty/b", None, stream_of(vec![])).await.unwrap(), Creation::Created);
    assert_eq!(destination.create("empty/a", parts(&["x"])).await.unwrap(), Creation::AlreadyExists);
    assert_eq!(destination.read("empty/a", 0, 10).await.unwrap(), "");
    let listed = destination.list("empty/").await.unwrap();
    assert_eq!(listed.iter().map(|object| object.size).collect::<Vec<_>>(), [0, 0]);
}

/// Creates objects with difficult names.
pub async fn takes_odd_names(destination: &dyn Destination) {
    for name in ODD_NAMES {
        let content = vec![Bytes::copy_from_slice(name.as_bytes())];
        let created = destination.create(name, content).await;
        assert!(matches!(created, Ok(Creation::Created)), "{name}: {created:?}");
    }
    for name in ODD_NAMES {
        assert_eq!(destination.read(name, 0, 100).await.unwrap(), name.as_bytes(), "{name}");
        assert_eq!(names(destination, name).await, [*name]);
    }
    let mut expected = ODD_NAMES.to_vec();
    expected.sort_unstable();
    assert_eq!(names(destination, "odd/").await, expected);
    for name in ODD_NAMES {
        destination.delete(name).await.unwrap();
    }
    assert_eq!(names(destination, "odd/").await, Vec::<String>::new());
}

async fn streams_objects(destination: &dyn Destination) {
    let short = stream_of(parts(&["one", "two"]));
    assert_eq!(destination.create_streaming("streams/short", None, short).await.unwrap(), Creation::Created);
    assert_eq!(destination.read("streams/short", 0, 9).await.unwrap(), "onetwo");

    // The second length is a multiple of the part size of every kind.
    for (name, length) in [("streams/long", 40_000_123), ("streams/round", 32 << 20)] {
        let pieces = large(length);
        let hint = Some(length as u64);
        let created = destination.create_streaming(name, hint, stream_of(pieces.clone())).await;
        assert_eq!(created.unwrap(), Creation::Created);
        let read = destination.read(name, 0, u64::MAX).await.unwrap();
        assert!(read == pieces.concat(), "{} bytes", read.len());
        let middle = destination.read(name, 15_999_999, 3_000_000).await.unwrap();
        assert!(middle == read.slice(15_999_999..18_999_999));
        let again = destination.create_streaming(name, hint, stream_of(large(20_000_000))).await;
        assert_eq!(again.unwrap(), Creation::AlreadyExists);
        assert_eq!(destination.read(name, 0, 100).await.unwrap(), read.slice(..100));
    }
    // An object can also be created from many parts at once.
    assert_eq!(destination.create("streams/parts", large(20_000_000)).await.unwrap(), Creation::Created);
    assert_eq!(destination.list("streams/p").await.unwrap()[0].size, 20_000_000);

    // If the source of an upload fails, no object is created.
    for produced in [3, 20_000_000] {
        let pieces = large(produced).into_iter().map(Ok).chain([Err(io::Error::other("the image is damaged"))]);
        let failed =
            destination.create_streaming("streams/broken", None, stream::iter(pieces.collect::<Vec<_>>()).boxed());
        let error = failed.await.unwrap_err();
        assert!(matches!(&error, DestinationError::Source { cause, .. } if cause == "the image is damaged"), "{error}");
    }
    let absent = destination.read("streams/broken", 0, 1).await;
    assert!(matches!(absent, Err(DestinationError::NotFound { .. })), "{absent:?}");
    assert_eq!(names(destination, "streams/").await.len(), 4);
}

async fn one_of_many_creators_wins(destination: &dyn Destination, length: usize) {
    let name = format!("race/{length}");
    let name = &name;
    let writers = if length > 1_000_000 { 4 } else { 16 };
    let creations = (0..writers).map(|writer: u8| async move {
        let content = stream_of(vec![Bytes::from(vec![writer; length])]);
        (writer, destination.create_streaming(name, None, content).await)
    });
    let outcomes = future::join_all(creations).await;
    let winners: Vec<u8> = outcomes
        .iter()
        .filter(|(_, outcome)| matches!(outcome, Ok(Creation::Created)))
        .map(|(writer, _)| *writer)
        .collect();
    assert_eq!(winners.len(), 1, "{outcomes:?}");
    let content = destination.read(name, 0, u64::MAX).await.unwrap();
    assert!(content.len() == length && content.iter().all(|byte| *byte == winners[0]));
}

/// Lists more objects than the store returns in one page.
pub async fn lists_more_than_one_page(destination: &dyn Destination, count: usize) {
    let names: Vec<String> = (0..count).map(|number| format!("pages/{number:04}")).collect();
    stream::iter(&names)
        .map(|name| async move {
            // A busy server may close a connection just before it is used. This is retried, as for uploads.
            let mut created = destination.create(name, Vec::new()).await;
            let mut retries = 0;
            while retries < 5 && matches!(created, Err(DestinationError::Unavailable { .. })) {
                created = destination.create(name, Vec::new()).await;
                retries += 1;
            }
            let created = created.unwrap();
            // A request that was reported as failed may have succeeded.
            assert!(created == Creation::Created || retries > 0, "{name}: {created:?}");
        })
        .buffer_unordered(32)
        .collect::<()>()
        .await;
    let listed = destination.list("pages/").await.unwrap();
    assert!(listed.iter().map(|object| &object.name).eq(&names), "{} of {}", listed.len(), names.len());
}

/// Checks how a destination handles network faults. `open` returns one at this address, which abandons requests that
/// make no progress for this time.
pub async fn endures_its_network(server: SocketAddr, open: impl Fn(SocketAddr, Duration) -> Arc<dyn Destination>) {
    nobody_listens(&open).await;
    nobody_answers(server, &open).await;
    an_upload_is_interrupted(server, &open).await;
    a_host_is_slow(server, &open).await;
}

async fn nobody_listens(open: &impl Fn(SocketAddr, Duration) -> Arc<dyn Destination>) {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let destination = open(address, Duration::from_secs(10));
    for error in errors_of(&*destination).await {
        assert!(matches!(error, DestinationError::Unavailable { .. }), "{error:?}");
        let text = error.to_string();
        let says = [destination.url(), &address.to_string(), "cannot be reached"];
        assert!(says.iter().all(|part| text.contains(part)), "{says:?}: {text}");
    }
}

async fn nobody_answers(server: SocketAddr, open: &impl Fn(SocketAddr, Duration) -> Arc<dyn Destination>) {
    let proxy = Proxy::start(server, Fault::Silence).await;
    let destination = open(proxy.address, Duration::from_millis(300));
    let begun = Instant::now();
    for error in errors_of(&*destination).await {
        assert!(matches!(error, DestinationError::Unavailable { .. }), "{error:?}");
        assert!(error.to_string().contains("in time"), "{error}");
    }
    assert!(begun.elapsed() < Duration::from_secs(20), "{:?}", begun.elapsed());
}

async fn errors_of(destination: &dyn Destination) -> Vec<DestinationError> {
    vec![
        destination.create("app/a", parts(&["x"])).await.unwrap_err(),
        destination.read("app/a", 0, 1).await.unwrap_err(),
        destination.list("app/").await.unwrap_err(),
        destination.delete("app/a").await.unwrap_err(),
        destination.probe().await.unwrap_err(),
    ]
}

async fn an_upload_is_interrupted(server: SocketAddr, open: &impl Fn(SocketAddr, Duration) -> Arc<dyn Destination>) {
    let proxy = Proxy::start(server, Fault::None).await;
    let destination = open(proxy.address, Duration::from_secs(5));
    destination.create("interrupted/before", parts(&["x"])).await.unwrap();
    proxy.set(Fault::BreakAfter(19_000_000));
    let content = large(30_000_000);
    let failed = destination.create_streaming("interrupted/a", None, stream_of(content.clone())).await;
    let error = failed.unwrap_err();
    assert!(matches!(error, DestinationError::Unavailable { .. }), "{error:?}");
    proxy.set(Fault::None);
    assert_eq!(names(&*destination, "interrupted/").await, ["interrupted/before"]);
    let absent = destination.read("interrupted/a", 0, 1).await;
    assert!(matches!(absent, Err(DestinationError::NotFound { .. })), "{absent:?}");
    let again = destination.create_streaming("interrupted/a", None, stream_of(content.clone())).await;
    assert_eq!(again.unwrap(), Creation::Created);
    assert!(destination.read("interrupted/a", 0, u64::MAX).await.unwrap() == content.concat());
    assert_eq!(names(&*destination, "interrupted/").await.len(), 2);
}

async fn a_host_is_slow(server: SocketAddr, open: &impl Fn(SocketAddr, Duration) -> Arc<dyn Destination>) {
    let proxy = Proxy::start(server, Fault::Slow(1_500_000)).await;
    let destination = open(proxy.address, Duration::from_secs(5));
    // Each part takes longer than this time, but makes progress, so it must not be abandoned.
    let content = large(20_000_000);
    let created = destination.create_streaming("slow/a", None, stream_of(content.clone())).await;
    assert_eq!(created.unwrap(), Creation::Created);
    assert!(destination.read("slow/a", 0, u64::MAX).await.unwrap() == content.concat());
}

/// Fills the small disk of a destination. The error must say so, no partial object may remain, and uploads must work
/// again once there is space.
pub async fn endures_a_full_disk(destination: &dyn Destination, says: &str) {
    destination.create("full/small", parts(&["x"])).await.unwrap();
    let error = destination.create_streaming("full/large", None, stream_of(large(30_000_000))).await.unwrap_err();
    assert!(matches!(error, DestinationError::Unavailable { .. }), "{error:?}");
    let text = error.to_string();
    assert!(text.contains(says) && text.contains("full/large"), "{text}");
    assert_eq!(names(destination, "full/").await, ["full/small"]);
    assert_eq!(destination.read("full/small", 0, 9).await.unwrap(), "x");
    destination.delete("full/small").await.unwrap();
    assert_eq!(destination.create("full/again", parts(&["y"])).await.unwrap(), Creation::Created);
}
