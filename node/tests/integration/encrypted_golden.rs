//! Golden files of an encrypted destination: the objects, their names and their digests.

use std::path::Path;
use std::sync::Arc;

use seawall_node::destination::{Destination, EncryptedDestination, FileDestination, NameKey, Sealed};
use testkit::golden::{Golden, files_in};

use crate::support::encryption::{reader, writer};

/// Only a private key opens this.
const SEGMENT: &str = "app/@0/0000000000000001-000000000000000a-00000007-00000000000000ff.seg";
/// The key of the names opens this too.
const HASHES: &str = "app/@hashes/000000000000000a-00000007-00000000000000ff-4096";
const GOLDEN: Golden = Golden { home: env!("CARGO_MANIFEST_DIR"), name: "encrypted-v1" };

fn directory() -> tempfile::TempDir {
    seawall_host::real::install();
    tempfile::tempdir().unwrap()
}

/// The segment has two chunks.
fn objects() -> [(&'static str, Vec<u8>); 2] {
    [(SEGMENT, (0..65_600_u32).map(|at| (at % 251) as u8).collect()), (HASHES, b"some hashes".to_vec())]
}

fn store(directory: &Path) -> Arc<dyn Destination> {
    Arc::new(FileDestination::new(directory))
}

fn node(directory: &Path) -> EncryptedDestination {
    writer(store(directory)).with_key(NameKey([7; 16]))
}

async fn write(directory: &Path) {
    for (name, content) in objects() {
        node(directory).create(name, vec![content.into()]).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "writes the golden files that are missing"]
async fn write_missing_files() {
    let directory = directory();
    write(directory.path()).await;
    GOLDEN.keep_if_missing(directory.path());
}

#[tokio::test]
async fn reads_the_names_and_the_content() {
    let directory = directory();
    GOLDEN.copy_to(directory.path());
    let (reader, node) = (reader(store(directory.path())), node(directory.path()));
    for destination in [&reader, &node] {
        let listed = destination.list("app/").await.unwrap().into_iter().map(|object| (object.name, object.size));
        let expected = objects().map(|(name, content)| (name.to_owned(), content.len() as u64));
        assert_eq!(Vec::from_iter(listed), expected);
    }
    for (name, content) in objects() {
        assert!(reader.read(name, 0, 1 << 20).await.unwrap() == content, "{name}");
        assert_eq!(node.verify(name, &|_| Box::pin(async {})).await.unwrap(), Sealed::Whole);
    }
    assert_eq!(node.read(HASHES, 0, 1 << 20).await.unwrap(), objects()[1].1);
    assert!(node.read(SEGMENT, 0, 1 << 20).await.is_err());
}

// Each object has a random key, so its bytes differ.
#[tokio::test]
async fn still_writes_the_same_names_and_sizes() {
    let directory = directory();
    write(directory.path()).await;
    let [written, golden] = [files_in(directory.path()), GOLDEN.files()]
        .map(|files| files.into_iter().map(|(name, content)| (name, content.len())).collect::<Vec<_>>());
    assert_eq!(written, golden);
}

#[tokio::test]
async fn refuses_a_newer_version() {
    let directory = directory();
    for (name, mut content) in GOLDEN.files() {
        if content.starts_with(b"age-encryption.org/v1") {
            content[20] = b'2';
        }
        store(directory.path()).create(name.to_str().unwrap(), vec![content.into()]).await.unwrap();
    }
    let error = reader(store(directory.path())).list("app/").await.unwrap_err();
    assert!(error.to_string().contains("written by a newer version of Seawall"), "{error}");
}
