//! Encrypted destinations.

use std::sync::Arc;

use bytes::Bytes;
use seawall_node::destination::{
    Creation, Destination, DestinationError, EncryptedDestination, FileDestination, NameKey, Sealed,
};

use super::suite::{keeps_the_contract, large, lists_more_than_one_page, parts};
use crate::support::encryption::{BothEnds, reader, writer};
use crate::support::fanout_double::TestDestination;

const NAME: &str = "app/@0/0000000000000001-0000000000000002-00000002-00000000000000ff.seg";

fn unpaced(_: u64) -> futures::future::BoxFuture<'static, ()> {
    Box::pin(async {})
}

#[tokio::test]
async fn encrypted_directories_keep_the_contract() {
    seawall_host::real::install();
    let directory = tempfile::tempdir().unwrap();
    let destination = Arc::new(BothEnds::new(Arc::new(FileDestination::new(directory.path()))));
    keeps_the_contract(Arc::clone(&destination) as _).await;
    lists_more_than_one_page(&*destination, 200).await;
}

#[tokio::test]
async fn every_part_of_a_large_object_can_be_read() {
    seawall_host::real::install();
    let destination = BothEnds::new(Arc::new(TestDestination::new()));
    let content = large(300_000);
    let whole = content.concat();
    destination.create(NAME, content).await.unwrap();
    let edges = [0, 1, 65_535, 65_536, 65_537, 131_072, 299_999, 300_000, 300_001];
    for (offset, end) in edges.iter().flat_map(|from| edges.iter().map(move |to| (*from, *to))) {
        let length = if end > offset { end - offset } else { 7 };
        let read = destination.read(NAME, offset as u64, length as u64).await.unwrap();
        assert!(read == whole[offset.min(300_000)..(offset + length).min(300_000)], "{length} from {offset}");
    }
}

#[tokio::test]
async fn digests_tell_damage_without_an_identity_and_what_was_cut_off_is_replaced() {
    seawall_host::real::install();
    let store = TestDestination::new();
    let node = writer(Arc::new(store.clone()));
    assert!(matches!(node.create(NAME, parts(&["x"])).await, Err(DestinationError::Unavailable { .. })), "no key yet");
    assert_eq!(store.objects().len(), 0);
    node.agree(Box::new(|_| Some(NameKey([7; 16]))));
    assert_eq!(node.create(NAME, parts(&["content"])).await.unwrap(), Creation::Created);
    assert_eq!(node.verify(NAME, &unpaced).await.unwrap(), Sealed::Whole);
    let refused = node.read(NAME, 0, 10).await.unwrap_err();
    assert!(matches!(refused, DestinationError::Refused { .. }), "{refused}");

    let objects = store.objects();
    let [object, digest] = objects.keys().collect::<Vec<_>>()[..] else { panic!("{objects:?}") };
    assert_eq!(format!("{object}.sha256"), *digest);
    for byte in 0..objects[object].len() {
        let mut damaged = objects[object].to_vec();
        damaged[byte] ^= 1;
        store.put(object, damaged.into());
        assert!(matches!(node.verify(NAME, &unpaced).await.unwrap(), Sealed::Damaged(_)), "{byte}");
    }

    // A node died between creating the object and its digest. Nothing depends on the object yet, and the next attempt
    // creates both.
    store.remove(digest);
    assert!(matches!(node.create(NAME, parts(&["content"])).await, Err(DestinationError::Unavailable { .. })));
    assert_eq!(node.create(NAME, parts(&["content"])).await.unwrap(), Creation::Created);
    assert_eq!(node.verify(NAME, &unpaced).await.unwrap(), Sealed::Whole);
    // The same if the object was lost, but not its digest.
    store.remove(object);
    assert!(matches!(node.verify(NAME, &unpaced).await, Err(DestinationError::NotFound { .. })));
    assert_eq!(node.create(NAME, parts(&["content"])).await.unwrap(), Creation::Created);
    assert_eq!(node.verify(NAME, &unpaced).await.unwrap(), Sealed::Whole);
}

#[tokio::test]
async fn what_was_plain_before_stays_readable_and_who_does_not_encrypt_writes_nothing_beside() {
    seawall_host::real::install();
    let store = TestDestination::new();
    let plain = NAME.replace("0000000000000001-0000000000000002", "0000000000000003-0000000000000004");
    store.put(&plain, Bytes::from_static(b"from before"));
    let both = BothEnds::new(Arc::new(store.clone()));
    both.create(NAME, parts(&["content"])).await.unwrap();
    let listed: Vec<String> = both.list("app/@").await.unwrap().into_iter().map(|object| object.name).collect();
    assert_eq!(listed, [NAME, &plain]);
    assert_eq!(both.read(&plain, 0, 100).await.unwrap(), "from before");
    let node = writer(Arc::new(store.clone()));
    node.agree(Box::new(|_| Some(NameKey([7; 16]))));
    assert_eq!(node.verify(&plain, &unpaced).await.unwrap(), Sealed::Plain);
    assert_eq!(reader(Arc::new(store.clone())).read(&plain, 0, 4).await.unwrap(), "from");
    let stranger = EncryptedDestination::to_read(Arc::new(store), None);
    let refused = stranger.list("app/@").await.unwrap_err().to_string();
    assert!(refused.contains("--identity FILE") && refused.contains("`encrypt`"), "{refused}");
}
