//! Reads a piece batch by batch.

use std::io;

use seawall_host::disk::File;

use super::entry::LogId;
use super::record::{
    BATCH_HEADER, BatchHeader, BatchRecords, Kind, MAGIC, PAYLOAD_DAMAGED, PayloadLocation, decode_records,
};

/// How many bytes are searched at a time.
const WINDOW: usize = 1 << 20;

/// A batch that was read.
pub(super) struct Batch {
    pub(super) header: BatchHeader,
    pub(super) records: BatchRecords,
}

impl Batch {
    /// Where the next batch begins.
    pub(super) fn end(&self) -> u64 {
        self.header.offset + BATCH_HEADER as u64 + self.header.length
    }

    /// What is wrong with its payloads, if anything.
    pub(super) fn damage(&self) -> Option<&'static str> {
        (self.records.damaged > 0).then_some(PAYLOAD_DAMAGED)
    }
}

/// Reads the batch at offset `at` of a piece of `len` bytes. The inner error says what is wrong with the batch.
pub(super) async fn read_batch(
    file: &File,
    number: u64,
    salt: Option<u64>,
    at: u64,
    len: u64,
) -> io::Result<Result<Batch, &'static str>> {
    let header = BatchHeader::decode(&file.read_at(at, BATCH_HEADER).await?);
    let Some(header) = header.filter(|header| is_at(header, number, salt, at)) else {
        return Ok(Err("there is no valid batch"));
    };
    let start = at + BATCH_HEADER as u64;
    if header.length > len.saturating_sub(start) {
        return Ok(Err("a batch is truncated"));
    }
    let bytes = file.read_exact_at(start, header.length as usize).await?;
    Ok(decode_records(&header, &bytes).map(|records| Batch { header, records }))
}

/// Searches all batches of a piece of `len` bytes for an entry. Returns its id, and where its payload is. This does not
/// need the piece's index.
pub(super) async fn find_entry(
    file: &File,
    number: u64,
    salt: u64,
    len: u64,
    index: u64,
) -> io::Result<Option<(LogId, PayloadLocation)>> {
    let (mut at, mut found) = (0, None);
    while at < len {
        match read_batch(file, number, Some(salt), at, len).await? {
            Ok(batch) => {
                for head in &batch.records.heads {
                    if let (Kind::Entry, Some(id)) = (head.kind, head.id)
                        && id.index == index
                    {
                        // A later entry has replaced one that was truncated.
                        found = Some((id, head.payload));
                    }
                }
                at = batch.end();
            }
            Err(_) => match find_batch(file, number, Some(salt), at + 1, len).await? {
                Some(next) => at = next,
                None => break,
            },
        }
    }
    Ok(found)
}

fn is_at(header: &BatchHeader, number: u64, salt: Option<u64>, at: u64) -> bool {
    header.piece == number && header.offset == at && salt.is_none_or(|salt| salt == header.salt)
}

/// The offset of the first valid batch header from `from` on.
pub(super) async fn find_batch(
    file: &File,
    number: u64,
    salt: Option<u64>,
    from: u64,
    len: u64,
) -> io::Result<Option<u64>> {
    let mut at = from;
    while at < len {
        let bytes = file.read_at(at, WINDOW + BATCH_HEADER).await?;
        for start in 0..bytes.len().min(WINDOW) {
            if !bytes[start..].starts_with(&MAGIC) {
                continue;
            }
            let offset = at + start as u64;
            if BatchHeader::decode(&bytes[start..]).is_some_and(|header| is_at(&header, number, salt, offset)) {
                return Ok(Some(offset));
            }
        }
        at += WINDOW as u64;
    }
    Ok(None)
}

/// Whether a piece of `len` bytes has only zeros from `from` on.
pub(super) async fn is_blank(file: &File, from: u64, len: u64) -> io::Result<bool> {
    for at in (from..len).step_by(WINDOW) {
        if file.read_at(at, WINDOW).await?.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
    }
    Ok(true)
}
