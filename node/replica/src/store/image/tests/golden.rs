//! Golden files of an image: its pages, its vector and its `meta`.

use testkit::golden::{Golden, make_newer};

use super::*;

const GOLDEN: Golden = Golden { home: env!("CARGO_MANIFEST_DIR"), name: "image-v1" };

fn root() -> tempfile::TempDir {
    seawall_host::real::install();
    tempfile::tempdir().unwrap()
}

/// The last state of the image, and the segments that lead there.
fn history() -> (Model, [Vec<Bytes>; 2]) {
    let mut model = Model::new();
    let second = Change { size: 3, writes: vec![(1, 5)], other_page_size: false };
    let segments = [model.segment(&[grow(4)]), model.segment(&[second])];
    (model, segments)
}

async fn write(root: &Path) {
    let image = open(root).await;
    for segment in history().1 {
        fold(&image, &segment).await.unwrap();
    }
    image.checkpoint().await.unwrap();
}

#[tokio::test]
#[ignore = "writes the golden files that are missing"]
async fn write_missing_files() {
    let root = root();
    write(root.path()).await;
    GOLDEN.keep_if_missing(root.path());
}

#[tokio::test]
async fn still_writes_the_same_bytes() {
    let root = root();
    write(root.path()).await;
    GOLDEN.assert_same(root.path());
}

#[tokio::test]
async fn reads_the_state_and_every_page() {
    let root = root();
    GOLDEN.copy_to(root.path());
    assert_is(&open(root.path()).await, &history().0).await;
}

#[tokio::test]
async fn refuses_a_newer_version_and_does_not_take_it_for_damage() {
    let root = root();
    GOLDEN.copy_to(root.path());
    make_newer(&directory(root.path()).join("meta"));
    let error = ImageStore::open(root.path().to_owned(), ImageOptions::default()).await.err().unwrap();
    assert!(error.to_string().contains("written by a newer version of Seawall"), "{error}");
}
