//! The log file after crashes and disk errors: every possible truncation, and every changed byte.
//!
//! A history of steps is carried out, each made durable before the next, and the file is recorded after each step. Then
//! the file is damaged. The log must open in the state after some step, but not in one older than what the file itself
//! shows to have been synced. Or it must refuse to open.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use seawall_host::disk;
use seawall_node::store::log::{LogEntry, LogFile, LogId, LogOptions, LogState, ReadLogError};
use tokio::sync::oneshot;

fn entry_of(term: u64, index: u64) -> LogEntry {
    let meta = Bytes::from(format!("m{term}-{index}"));
    let payload = Bytes::from(vec![(index * 7 + term) as u8; (index % 3 * 11) as usize]);
    LogEntry { id: LogId { term, node: 9, index }, meta, payload }
}

fn id_of(term: u64, index: u64) -> LogId {
    entry_of(term, index).id
}

async fn append(log: &LogFile, entries: Vec<LogEntry>) {
    let (sender, done) = oneshot::channel();
    log.append(entries, Box::new(move |outcome| sender.send(outcome).unwrap()));
    done.await.unwrap().unwrap();
}

/// Everything that can be read from a log file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Answers {
    vote: Option<Bytes>,
    cluster: [u8; 16],
    raft_id: u64,
    committed: Option<LogId>,
    purged: Option<LogId>,
    last: Option<LogId>,
    entries: Vec<LogEntry>,
}

async fn answers(log: &LogFile) -> Result<Answers, ReadLogError> {
    let LogState { identity, vote, committed, purged, last, .. } = log.state();
    let mut entries = log.entries(0..u64::MAX, usize::MAX).await?;
    while let Some(last) = entries.last().filter(|_| entries.len() < log.heads(0..u64::MAX).len()) {
        let next = last.id.index + 1;
        entries.extend(log.entries(next..u64::MAX, usize::MAX).await?);
    }
    let (cluster, raft_id) = (identity.cluster, identity.raft_id);
    Ok(Answers { vote, cluster, raft_id, committed, purged, last, entries })
}

/// What the log returned after a step, and the length of its newest piece at that time.
struct Step {
    answers: Answers,
    len: u64,
}

struct History {
    steps: Vec<Step>,
    /// The offset in the newest piece at which the batches of the history start.
    start: u64,
}

/// A directory in memory, if possible: these tests open and sync thousands of small logs.
fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

fn newest(dir: &Path) -> PathBuf {
    let mut names: Vec<PathBuf> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    names.sort();
    names.pop().unwrap()
}

/// Carries out the history on `log`. The newest piece must have space for all of it.
async fn carry_out(dir: &Path, log: &LogFile, from: u64) -> History {
    let len = || fs::metadata(newest(dir)).unwrap().len();
    let mut steps = vec![Step { answers: answers(log).await.unwrap(), len: len() }];
    let start = len();
    for step in 0..12 {
        match step {
            0 => log.save_vote(Bytes::from_static(b"first vote")).await.unwrap(),
            1 => append(log, vec![entry_of(1, from), entry_of(1, from + 1)]).await,
            2 => append(log, vec![entry_of(1, from + 2)]).await,
            3 => log.save_cluster([7; 16]).await.unwrap(),
            4 => append(log, (from + 3..from + 6).map(|index| entry_of(1, index)).collect()).await,
            5 => log.truncate_after(Some(id_of(1, from + 3))).await.unwrap(),
            6 => log.save_vote(Bytes::from_static(b"second vote")).await.unwrap(),
            7 => append(log, vec![entry_of(2, from + 4), entry_of(2, from + 5)]).await,
            8 => {
                log.save_committed(Some(id_of(2, from + 4)));
                log.purge(id_of(1, from + 1)).await.unwrap();
            }
            9 => append(log, vec![entry_of(2, from + 6)]).await,
            10 => append(log, vec![entry_of(2, from + 7), entry_of(2, from + 8)]).await,
            _ => {
                let entries = vec![entry_of(3, from + 9), entry_of(3, from + 10)];
                log.save_together(entries, Bytes::from_static(b"third vote"), [8; 16]).await.unwrap();
            }
        }
        steps.push(Step { answers: answers(log).await.unwrap(), len: len() });
    }
    assert!(steps.windows(2).all(|pair| pair[0].answers != pair[1].answers && pair[0].len < pair[1].len));
    History { steps, start }
}

/// A copy of the directory `from` in which the newest piece has these contents.
fn copy_with(from: &Path, contents: &[u8]) -> tempfile::TempDir {
    let dir = scratch();
    let newest = newest(from);
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        if entry.path() != newest {
            fs::hard_link(entry.path(), dir.path().join(entry.file_name())).unwrap();
        }
    }
    fs::write(dir.path().join(newest.file_name().unwrap()), contents).unwrap();
    dir
}

/// Opens the log file, and reads all of it.
async fn read(dir: &Path, options: LogOptions) -> Result<(LogFile, Answers), String> {
    let path = dir.to_owned();
    let reading = disk::together(async move {
        let log = LogFile::open(&path, options).await.map_err(|error| error.to_string())?;
        let found = answers(&log).await.map_err(|error| error.to_string())?;
        Ok((log, found))
    });
    reading.await
}

/// Opens the log file. Sometimes, it also checks that the log can be written and read again afterwards.
async fn open(dir: &Path, options: LogOptions, at: usize) -> Result<Answers, String> {
    let (log, found) = read(dir, options).await?;
    if !at.is_multiple_of(8) {
        return Ok(found);
    }
    let next = found.last.map_or(0, |last| last.index + 1);
    append(&log, vec![entry_of(9, next)]).await;
    drop(log);
    let log = LogFile::open(dir, options).await.unwrap();
    let mut expected = found.clone();
    expected.last = Some(id_of(9, next));
    expected.entries.push(entry_of(9, next));
    assert_eq!(answers(&log).await.unwrap(), expected);
    Ok(found)
}

const LARGE: LogOptions = LogOptions { piece_bytes: 1 << 20, cache_bytes: 0, zeros_ahead: 0 };

/// A log file whose newest piece contains a history, with or without older pieces.
async fn prepare(with_older_pieces: bool) -> (tempfile::TempDir, History) {
    seawall_host::real::install();
    let dir = scratch();
    let mut from = 0;
    if with_older_pieces {
        let log =
            LogFile::open(dir.path(), LogOptions { piece_bytes: 1500, cache_bytes: 0, zeros_ahead: 0 }).await.unwrap();
        while fs::read_dir(dir.path()).unwrap().count() < 4 {
            append(&log, vec![entry_of(1, from)]).await;
            log.save_vote(Bytes::from(format!("vote {from}"))).await.unwrap();
            from += 1;
        }
    }
    let log = LogFile::open(dir.path(), LARGE).await.unwrap();
    let history = carry_out(dir.path(), &log, from).await;
    (dir, history)
}

#[tokio::test]
async fn every_cut_opens_to_all_that_was_acknowledged_before_it() {
    for with_older_pieces in [false, true] {
        let (dir, history) = prepare(with_older_pieces).await;
        let whole = fs::read(newest(dir.path())).unwrap();
        for cut in history.start as usize..=whole.len() {
            let copy = copy_with(dir.path(), &whole[..cut]);
            let found = open(copy.path(), LARGE, cut).await.unwrap();
            let expected = history.steps.iter().rev().find(|step| step.len <= cut as u64).unwrap();
            assert_eq!(found, expected.answers, "cut at {cut}");
        }
    }
}

#[tokio::test]
async fn every_cut_below_the_first_acknowledgement_opens_to_a_new_log_or_the_one_before() {
    for with_older_pieces in [false, true] {
        let (dir, history) = prepare(with_older_pieces).await;
        let whole = fs::read(newest(dir.path())).unwrap();
        for cut in 0..history.start as usize {
            let copy = copy_with(dir.path(), &whole[..cut]);
            let found = open(copy.path(), LARGE, cut).await.unwrap();
            if with_older_pieces {
                // The last of the older steps may have written to the newest piece.
                let known = &history.steps[0].answers;
                let count = known.entries.len();
                let votes = [count - 1, count - 2].map(|index| Some(Bytes::from(format!("vote {index}"))));
                assert!(found.raft_id == known.raft_id && votes.contains(&found.vote), "cut at {cut}");
                assert!(known.entries.starts_with(&found.entries), "cut at {cut}");
                assert!(found.entries.len() + 1 >= known.entries.len(), "cut at {cut}");
            } else {
                assert!(found.entries.is_empty() && found.vote.is_none(), "cut at {cut}");
            }
        }
    }
}

/// Checks the effect of a changed byte at `at`. The last batch may be taken for a torn write. Any other change must be
/// refused, either at start-up or, in a payload, when the payload is read. Returns false if it was a payload that is
/// never read, because its entry was purged or truncated.
fn check_changed(history: &History, at: u64, outcome: Result<Answers, String>) -> bool {
    let [.., before, last] = &history.steps[..] else { panic!("no steps") };
    match outcome {
        Ok(found) if at < before.len => {
            assert_eq!(found, last.answers, "a change at {at}, below {}, was not refused", before.len);
            false
        }
        Ok(found) => {
            assert_eq!(found, before.answers, "a change at {at}, below {}", last.len);
            true
        }
        Err(text) => {
            assert!(at < before.len, "a change at {at}, in the last batch, was refused: {text}");
            assert!(text.contains("damaged") && text.contains("offset"), "{text}");
            false
        }
    }
}

#[tokio::test]
async fn every_changed_byte_is_refused_or_cut_off_with_the_last_batch() {
    for with_older_pieces in [false, true] {
        let (dir, history) = prepare(with_older_pieces).await;
        let whole = fs::read(newest(dir.path())).unwrap();
        let mut repaired = 0;
        for at in 0..whole.len() {
            for change in [1 << (at % 8), 0xff] {
                let mut contents = whole.clone();
                contents[at] ^= change;
                let copy = copy_with(dir.path(), &contents);
                repaired += u64::from(check_changed(&history, at as u64, open(copy.path(), LARGE, at).await));
            }
        }
        let [.., before, last] = &history.steps[..] else { panic!("no steps") };
        assert_eq!(repaired, 2 * (last.len - before.len));
    }
}

#[tokio::test]
async fn small_batches_overwrite_zeros_that_neither_a_crash_nor_a_close_leaves_in_the_way() {
    seawall_host::real::install();
    let options = LogOptions { piece_bytes: 24 << 10, cache_bytes: 0, zeros_ahead: 16 << 10 };
    let dir = scratch();
    let log = LogFile::open(dir.path(), options).await.unwrap();
    let mut lengths = Vec::new();
    for index in 0..200 {
        append(&log, vec![entry_of(1, index)]).await;
        let contents = fs::read(newest(dir.path())).unwrap();
        lengths.push(contents.len());
        if index % 7 == 0 {
            let crashed = copy_with(dir.path(), &contents);
            assert_eq!(open(crashed.path(), options, 0).await.unwrap(), answers(&log).await.unwrap());
        }
    }
    lengths.dedup();
    assert!(lengths.len() < 20 && fs::read_dir(dir.path()).unwrap().count() > 1, "{lengths:?}");
    log.close().await.unwrap();
    assert!(LogFile::open(dir.path(), options).await.unwrap().state().was_clean);
}

#[tokio::test]
async fn zeros_in_place_of_written_blocks_are_refused_or_cut_off_with_the_last_batch() {
    let (dir, history) = prepare(false).await;
    let whole = fs::read(newest(dir.path())).unwrap();
    for from in (0..whole.len()).step_by(13) {
        let mut to_end = whole.clone();
        to_end[from..].fill(0);
        let copy = copy_with(dir.path(), &to_end);
        // Nothing after the damage shows how much was synced, so any state of the history is acceptable.
        match open(copy.path(), LARGE, from).await {
            Ok(found) => assert!(history.steps.iter().any(|step| step.answers == found), "zeros from {from}"),
            Err(text) => assert!(from < 193 && text.contains("damaged"), "zeros from {from}: {text}"),
        }
        let mut hole = whole.clone();
        hole[from..whole.len().min(from + 60)].fill(0);
        let copy = copy_with(dir.path(), &hole);
        let later_batch = history.steps.iter().rev().skip(1).any(|step| step.len as usize >= from + 60);
        match open(copy.path(), LARGE, from).await {
            Ok(found) if later_batch && hole != whole => {
                assert_eq!(Some(&found), history.steps.last().map(|step| &step.answers), "zeros at {from}");
            }
            Ok(found) => assert!(history.steps.iter().any(|step| step.answers == found), "zeros at {from}"),
            Err(text) => assert!(text.contains("damaged"), "zeros at {from}: {text}"),
        }
    }
}

#[tokio::test]
async fn after_a_clean_close_every_changed_byte_before_the_closing_mark_is_refused() {
    let (dir, history) = prepare(false).await;
    let log = LogFile::open(dir.path(), LARGE).await.unwrap();
    let closing = fs::metadata(newest(dir.path())).unwrap().len();
    log.close().await.unwrap();
    let whole = fs::read(newest(dir.path())).unwrap();
    for at in 0..closing as usize {
        let mut contents = whole.clone();
        contents[at] ^= 0x10;
        let copy = copy_with(dir.path(), &contents);
        match open(copy.path(), LARGE, 1).await {
            Ok(found) => assert_eq!(found, history.steps.last().unwrap().answers, "a change at {at}"),
            Err(refused) => assert!(refused.contains("damaged"), "{refused}"),
        }
    }
    for cut in closing as usize..whole.len() {
        let copy = copy_with(dir.path(), &whole[..cut]);
        let log = LogFile::open(copy.path(), LARGE).await.unwrap();
        assert!(!log.state().was_clean);
        assert_eq!(answers(&log).await.unwrap(), history.steps.last().unwrap().answers);
    }
}

#[tokio::test]
async fn every_changed_byte_of_a_sealed_piece_is_refused_or_does_no_harm() {
    seawall_host::real::install();
    let options = LogOptions { piece_bytes: 500, cache_bytes: 0, zeros_ahead: 0 };
    let dir = scratch();
    let log = LogFile::open(dir.path(), options).await.unwrap();
    append(&log, vec![entry_of(1, 0), entry_of(1, 1)]).await;
    let mut index = 2;
    while fs::read_dir(dir.path()).unwrap().count() < 3 {
        append(&log, vec![entry_of(2, index)]).await;
        log.truncate_after(Some(id_of(2, index))).await.unwrap();
        index += 1;
    }
    let known = answers(&log).await.unwrap();
    drop(log);
    let mut names: Vec<PathBuf> = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
    names.sort();
    let (mut refused, mut harmless) = (0, 0);
    for name in &names[..2] {
        let whole = fs::read(name).unwrap();
        for at in 0..whole.len() {
            let mut contents = whole.clone();
            contents[at] ^= 1 << (at % 8);
            fs::write(name, &contents).unwrap();
            match read(dir.path(), options).await {
                Ok((_, found)) => {
                    assert_eq!(found, known, "byte {at} of {}", name.display());
                    harmless += 1;
                }
                Err(error) => {
                    assert!(error.contains("damaged"), "{error}");
                    refused += 1;
                }
            }
        }
        for cut in (0..whole.len()).step_by(5) {
            fs::write(name, &whole[..cut]).unwrap();
            assert!(LogFile::open(dir.path(), options).await.is_err(), "cut at {cut}");
        }
        fs::write(name, &whole).unwrap();
    }
    assert!(refused > 0 && harmless > 0, "{refused} refused, {harmless} harmless");
}
