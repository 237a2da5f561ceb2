//! The golden file of the notes on a copy.

use testkit::golden::{Golden, make_newer};

use super::*;

const COPY: &str = "copy.db";
const GOLDEN: Golden = Golden { home: env!("CARGO_MANIFEST_DIR"), name: "notes-v1" };

fn directory() -> tempfile::TempDir {
    seawall_host::real::install();
    tempfile::tempdir().unwrap()
}

fn states() -> [Noted; 2] {
    [7, 9].map(|txid: u8| Noted {
        position: Position { txid: Txid(txid.into()), checksum: Checksum(!u64::from(txid)) },
        time: UnixMillis(1_700_000_000_000 + i64::from(txid)),
        first_page: FirstPage { header: std::array::from_fn(|at| at as u8 + txid), ahead: u32::from(txid) + 100 },
    })
}

async fn open(directory: &Path) -> Notes {
    Notes::open(&directory.join(COPY)).await.unwrap()
}

async fn write(directory: &Path) {
    let [from, to] = states();
    open(directory).await.write(Some(from), to).await.unwrap();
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
async fn reads_both_states() {
    let directory = directory();
    GOLDEN.copy_to(directory.path());
    assert_eq!(open(directory.path()).await.read().await.unwrap(), states());
}

#[tokio::test]
async fn refuses_a_newer_version() {
    let directory = directory();
    GOLDEN.copy_to(directory.path());
    make_newer(&Notes::path(&directory.path().join(COPY)));
    let error = open(directory.path()).await.read().await.unwrap_err();
    assert!(error.to_string().contains("written by a newer version of Seawall"), "{error}");
}
