//! Golden files of the log file: sealed pieces and an open one, with every kind of record.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use seawall_host::disk;
use testkit::golden::Golden;
use tokio::sync::oneshot;

use super::index::{IndexSummary, PieceIndex};
use super::marks::{FORMAT, Marks};
use super::record::{BATCH_HEADER, BatchBuilder, BatchHeader, Kind, Record, decode_records};
use super::{LogEntry, LogFile, LogId, LogOptions};

const OPTIONS: LogOptions = LogOptions { piece_bytes: 1024, cache_bytes: 0, zeros_ahead: 0 };
const VOTE: Bytes = Bytes::from_static(b"a vote");
const GOLDEN: Golden = Golden { home: env!("CARGO_MANIFEST_DIR"), name: "log-v1" };

fn directory() -> tempfile::TempDir {
    seawall_host::real::install();
    tempfile::tempdir().unwrap()
}

fn entry(term: u64, index: u64) -> LogEntry {
    let (meta, payload) = (format!("meta of {term} {index}"), vec![index as u8; index as usize % 3 * 100]);
    LogEntry { id: LogId { term, node: 9, index }, meta: meta.into(), payload: payload.into() }
}

async fn append(log: &LogFile, entry: LogEntry) {
    let (sender, done) = oneshot::channel();
    log.append(vec![entry], Box::new(move |outcome| sender.send(outcome).unwrap()));
    done.await.unwrap().unwrap();
}

async fn write(directory: &Path) {
    let log = LogFile::open(directory, OPTIONS).await.unwrap();
    log.save_cluster([3; 16]).await.unwrap();
    log.save_vote(VOTE).await.unwrap();
    for index in 0..8 {
        append(&log, entry(1, index)).await;
    }
    log.truncate_after(Some(entry(1, 5).id)).await.unwrap();
    append(&log, entry(2, 6)).await;
    log.save_committed(Some(entry(1, 4).id));
    log.purge(entry(1, 1).id).await.unwrap();
    log.close().await.unwrap();
    drop(log);
    LogFile::open(directory, OPTIONS).await.unwrap().close().await.unwrap();
}

/// Decodes each record of a piece, and encodes it again after a `change`.
fn rewrite(piece: &Bytes, mut change: impl FnMut(u64, Record) -> Record) -> Vec<u8> {
    let mut written = Vec::new();
    while written.len() < piece.len() {
        let header = BatchHeader::decode(&piece[written.len()..]).unwrap();
        let records = piece.slice(written.len() + BATCH_HEADER..).slice(..header.length as usize);
        let mut batch = BatchBuilder::new(header.salt, header.piece, header.offset);
        for head in decode_records(&header, &records).unwrap().heads {
            let payload = piece.slice(head.payload.offset as usize..head.payload.end() as usize);
            batch.push(&change(header.salt, Record { kind: head.kind, id: head.id, meta: head.meta, payload }));
        }
        written.extend(batch.finish().concat());
    }
    written
}

#[tokio::test]
#[ignore = "writes the golden files that are missing"]
async fn write_missing_files() {
    let directory = directory();
    write(directory.path()).await;
    GOLDEN.keep_if_missing(directory.path());
}

#[tokio::test]
async fn reads_the_entries_and_the_state() {
    let directory = directory();
    GOLDEN.copy_to(directory.path());
    let log = LogFile::open(directory.path(), OPTIONS).await.unwrap();
    let state = log.state();
    assert_eq!((state.identity.cluster, state.vote, state.was_clean), ([3; 16], Some(VOTE), true));
    let ids = [entry(1, 1), entry(1, 4), entry(2, 6)].map(|entry| Some(entry.id));
    assert_eq!([state.purged, state.committed, state.last], ids);
    let expected: Vec<LogEntry> = (2..6).map(|index| entry(1, index)).chain([entry(2, 6)]).collect();
    assert_eq!(log.entries(2..u64::MAX, usize::MAX).await.unwrap(), expected);
}

// A new piece has a random salt, so this writes the golden ones again.
#[test]
fn still_writes_the_same_bytes() {
    let mut kinds = BTreeSet::new();
    for (name, piece) in GOLDEN.files() {
        let piece = Bytes::from(piece);
        let written = rewrite(&piece, |salt, record| {
            kinds.insert(record.kind as u8);
            match record.kind {
                Kind::Opening | Kind::Closing => {
                    Record { meta: Marks::decode(record.meta).unwrap().encode(), ..record }
                }
                Kind::Index => {
                    let summary = IndexSummary::decode(record.meta).unwrap();
                    PieceIndex::decode(&summary, salt, &record.payload).unwrap().encode(salt)
                }
                _ => record,
            }
        });
        assert!(written == piece, "{} has changed", name.display());
    }
    assert_eq!(kinds, (Kind::Opening as u8..=Kind::Seal as u8).collect());
}

#[tokio::test]
async fn refuses_a_newer_version() {
    let directory = directory();
    GOLDEN.copy_to(directory.path());
    let (name, newest) = GOLDEN.files().pop_last().unwrap();
    let newer = rewrite(&newest.into(), |_, record| match record.kind {
        Kind::Opening => Record { meta: [&(FORMAT + 1).to_le_bytes(), &record.meta[4..]].concat().into(), ..record },
        _ => record,
    });
    disk::replace_file(&directory.path().join(name), newer.into()).await.unwrap();
    let error = LogFile::open(directory.path(), OPTIONS).await.err().unwrap();
    assert!(error.to_string().contains("written by a newer version of Seawall"), "{error}");
}
