//! The golden file of a checkpoint.

use testkit::golden::{Golden, make_newer};
use testkit::history::History;

use super::super::memory_source::MemorySource;
use super::super::run::tests::Warnings;
use super::super::{RestoreOptions, restore};
use super::*;

const FILE: &str = "checkpoint";
const GOLDEN: Golden = Golden { home: env!("CARGO_MANIFEST_DIR"), name: "checkpoint-v1" };

fn directory() -> tempfile::TempDir {
    seawall_host::real::install();
    tempfile::tempdir().unwrap()
}

fn checkpoint() -> Checkpoint {
    Checkpoint {
        position: Position { txid: Txid(7), checksum: Checksum(0x0123_4567_89ab_cdef) },
        time: UnixMillis(1_700_000_000_000),
        page_size: PageSize::new(4096).unwrap(),
        hashes: [0x0123_4567_0000_0000, 0, 0x89ab_cdef].map(Checksum).into(),
    }
}

async fn write(directory: &Path) {
    checkpoint().save(&directory.join(FILE)).await.unwrap();
}

#[tokio::test]
#[ignore = "writes the golden files that are missing"]
async fn write_missing_files() {
    let directory = directory();
    write(directory.path()).await;
    GOLDEN.keep_if_missing(directory.path());
}

#[tokio::test]
async fn still_writes_the_same_bytes() {
    let directory = directory();
    write(directory.path()).await;
    GOLDEN.assert_same(directory.path());
}

#[tokio::test]
async fn reads_the_state_and_its_hashes() {
    let directory = directory();
    GOLDEN.copy_to(directory.path());
    assert_eq!(Checkpoint::load(&directory.path().join(FILE)).await, Some(checkpoint()));
}

#[tokio::test]
async fn a_restore_refuses_a_newer_version_unless_it_starts_over() {
    let directory = directory();
    let path = directory.path().join(".app.db.restore-state");
    checkpoint().save(&path).await.unwrap();
    make_newer(&path);
    let (source, warnings) = (MemorySource::of([History::random(2, 1).log(1, 2)]), Warnings::default());
    let options = RestoreOptions::new(directory.path().join("app.db"));
    let error = restore(&source, &options, &warnings).await.unwrap_err();
    assert!(error.to_string().contains("written by a newer version of Seawall"), "{error}");
    assert!(disk::exists(&path).await.unwrap());
    restore(&source, &RestoreOptions { resume: false, ..options }, &warnings).await.unwrap();
}
