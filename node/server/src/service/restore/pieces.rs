//! Groups segments of the log into objects, and cuts objects into messages.

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::v1;
use seawall_replica::state::SegmentRecord;
use tonic::Status;

use super::NODE;
use crate::restore::SourceObject;

/// Adjacent segments of the log are offered as one object up to this size, in bytes.
pub(super) const GROUP_BYTES: u64 = 8 << 20;
/// The largest piece of an object in one message, in bytes.
const PIECE_BYTES: usize = 512 << 10;

/// An object, in pieces of any size.
pub(super) type PieceStream = BoxStream<'static, Result<Bytes, Status>>;

/// Cuts records into runs that can be joined, and are not too large for memory.
pub(super) fn group(records: &[SegmentRecord]) -> Vec<&[SegmentRecord]> {
    let mut groups = Vec::new();
    let mut start = 0;
    let mut bytes = 0_u64;
    for (index, record) in records.iter().enumerate() {
        if index > start && (!records[index - 1].can_join(record) || bytes.saturating_add(record.bytes) > GROUP_BYTES) {
            groups.push(&records[start..index]);
            start = index;
            bytes = 0;
        }
        bytes = bytes.saturating_add(record.bytes);
    }
    if start < records.len() {
        groups.push(&records[start..]);
    }
    groups
}

/// Describes a run of records as an object. A segment that skips txids is a merged one.
pub(super) fn described(records: &[SegmentRecord]) -> SourceObject {
    let (first, last) = (&records[0], &records[records.len() - 1]);
    let level = if first.is_skip { Level::Two } else { Level::Log };
    let name = ObjectName { level, first: first.first, last: last.last, start: 0, checksum_after: last.checksum_after };
    own_object(name, records.iter().map(|record| record.bytes).sum(), last.commit_time_ms)
}

/// An object that this node has itself.
pub(super) fn own_object(name: ObjectName, size: u64, commit_time_ms: i64) -> SourceObject {
    SourceObject { origin: NODE.into(), route: 0, name, size, commit_time_ms: Some(commit_time_ms) }
}

/// Cuts pieces to the size of a message, and leaves out what was not requested.
pub(super) fn window(pieces: PieceStream, offset: u64, length: u64) -> BoxStream<'static, Result<v1::Chunk, Status>> {
    let end = if length == 0 { u64::MAX } else { offset.saturating_add(length) };
    let cut = pieces.scan(0_u64, move |at, piece| {
        let piece = match piece {
            Ok(piece) => piece,
            Err(error) => return futures::future::ready(Some(vec![Err(error)])),
        };
        let start = *at;
        *at += piece.len() as u64;
        if start >= end {
            return futures::future::ready(None);
        }
        let from = offset.saturating_sub(start).min(piece.len() as u64) as usize;
        let to = (end - start).min(piece.len() as u64) as usize;
        let mut wanted = piece.slice(from.min(to)..to);
        let mut chunks = Vec::new();
        while !wanted.is_empty() {
            let data = wanted.split_to(PIECE_BYTES.min(wanted.len()));
            chunks.push(Ok(v1::Chunk { data }));
        }
        futures::future::ready(Some(chunks))
    });
    cut.flat_map(stream::iter).boxed()
}

#[cfg(test)]
mod tests {
    use seawall_proto::checksum::Checksum;
    use seawall_proto::position::{Epoch, Incarnation, PageSize, Txid};

    use super::*;

    fn record(first: u64, last: u64, bytes: u64, page_size: u32) -> SegmentRecord {
        SegmentRecord {
            incarnation: Incarnation(1),
            epoch: Epoch(1),
            first: Txid(first),
            last: Txid(last),
            checksum_before: Checksum(first),
            checksum_after: Checksum(last),
            commit_time_ms: last as i64,
            page_size: PageSize::new(page_size).unwrap(),
            page_count: 1,
            bytes,
            is_skip: false,
            entries: Vec::new(),
        }
    }

    #[test]
    fn joins_what_is_adjacent_alike_and_small() {
        let records = [
            record(1, 3, 10, 4096),
            record(4, 4, 10, 4096),
            record(5, 9, 10, 512),
            record(11, 12, GROUP_BYTES, 512),
            record(13, 13, GROUP_BYTES + 1, 512),
            record(14, 14, 1, 512),
            SegmentRecord { is_skip: true, ..record(15, 90, 1, 512) },
            record(91, 91, 1, 512),
        ];
        let ranges: Vec<(u64, u64)> = group(&records)
            .into_iter()
            .map(described)
            .map(|object| (object.name.first.0, object.name.last.0))
            .collect();
        assert_eq!(ranges, [(1, 4), (5, 9), (11, 12), (13, 13), (14, 14), (15, 90), (91, 91)]);
        assert!(group(&[]).is_empty());
    }

    #[tokio::test]
    async fn gives_exactly_the_bytes_asked_for() {
        let bytes: Vec<u8> = (0..3_000_000_u32).map(|i| (i % 253) as u8).collect();
        for (offset, length) in
            [(0, 0), (5, 0), (0, 7), (999_999, 1_000_002), (2_999_999, 5), (3_000_000, 1), (9_000_000, 0)]
        {
            let pieces: Vec<_> = bytes.chunks(1_000_000).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
            let chunks: Vec<_> = window(stream::iter(pieces).boxed(), offset, length).collect().await;
            let chunks: Vec<Vec<u8>> = chunks.into_iter().map(|chunk| chunk.unwrap().data.to_vec()).collect();
            assert!(chunks.iter().all(|chunk| chunk.len() <= PIECE_BYTES));
            let from = (offset as usize).min(bytes.len());
            let to = if length == 0 { bytes.len() } else { (from + length as usize).min(bytes.len()) };
            assert!(chunks.concat() == bytes[from..to], "{offset} {length}");
        }
    }
}
