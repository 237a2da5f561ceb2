//! Skips txids that a destination has already used, so that no txid names two states.

use bytes::Bytes;
use seawall_host::time::UnixMillis;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Epoch, InvalidPageSize, Lineage, PageSize, Txid};
use seawall_proto::segment::{EncodeError, SegmentEncoder, SegmentHeader, SegmentKind};
use seawall_proto::v1;
use seawall_proto::v1::command::Command;

/// The longest skip. At 10 000 commits a second, a node would have to be away for three years to miss that many.
/// Without a limit, one forged object could use up all txids of a database.
const MAX_SKIP: u64 = 1 << 40;

/// Why txids cannot be skipped.
#[derive(Debug, thiserror::Error)]
pub enum SkipError {
    /// No cluster has come that far.
    #[error("txid {0} is too far ahead to be real: find out who stored the object with that txid, and move it away")]
    TooFar(Txid),
    /// The state has no pages of a valid size.
    #[error(transparent)]
    PageSize(#[from] InvalidPageSize),
    /// The segment cannot be encoded.
    #[error(transparent)]
    Encode(#[from] EncodeError),
}

/// The append that gives the newest state of `database` the txid after `used`, without changing a page. `None` if the
/// database is past `used` already.
///
/// The commit time is `now`: commit times never decrease, and whatever a destination has under the skipped txids was
/// committed earlier.
pub(super) fn skip_past(
    name: &DatabaseName,
    database: (&v1::Head, Epoch),
    used: Txid,
    now: UnixMillis,
) -> Result<Option<(v1::Command, Bytes)>, SkipError> {
    let (head, epoch) = database;
    let (first, last) = match used.0.checked_sub(head.txid) {
        None => return Ok(None),
        Some(..MAX_SKIP) => (Txid(head.txid).next(), used.next()),
        Some(_) => return Err(SkipError::TooFar(used)),
    };
    let commit_time_ms = now.0.max(head.commit_time_ms);
    let checksum = Checksum(head.checksum);
    let mut encoder = SegmentEncoder::new(SegmentHeader {
        page_size: PageSize::new(head.page_size)?,
        lineage: Lineage(head.lineage),
        first,
        last,
        checksum_before: checksum,
        // A single txid leaves nothing out.
        kind: if first == last { SegmentKind::Log } else { SegmentKind::Squashed },
    });
    encoder.commit(head.page_count, commit_time_ms, checksum)?;
    let payload = Bytes::from(encoder.finish()?.0.concat());
    let part = v1::SegmentPart {
        first: first.0,
        last: last.0,
        checksum_before: head.checksum,
        checksum_after: head.checksum,
        page_count: head.page_count,
        commit_time_ms,
        // The agent continues from the same place.
        wal: head.wal.clone(),
        page_size: head.page_size,
        part: 0,
        is_last: true,
        resync: false,
        payload: Bytes::new(),
    };
    let append = v1::AppendCommand {
        database: name.to_string(),
        lineage: head.lineage,
        epoch: epoch.0,
        part: Some(part),
        payload_len: u32::try_from(payload.len()).unwrap_or(u32::MAX),
        stream: 0,
        time_ms: 0,
    };
    Ok(Some((v1::Command { command: Some(Command::Append(append)) }, payload)))
}

#[cfg(test)]
mod tests {
    use seawall_proto::segment::SegmentIndex;

    use super::*;

    fn skip_from_seven_past(used: u64) -> Result<Option<(v1::Command, Bytes)>, SkipError> {
        let head =
            v1::Head { lineage: 1, txid: 7, checksum: 99, page_size: 4096, page_count: 3, ..v1::Head::default() };
        skip_past(&"app".parse().unwrap(), (&head, Epoch(3)), Txid(used), UnixMillis(0))
    }

    #[test]
    fn a_skip_of_any_length_is_one_small_segment_that_changes_nothing() {
        for used in [7, 8, 1_000_000, 6 + MAX_SKIP] {
            let (command, payload) = skip_from_seven_past(used).unwrap().unwrap();
            let Some(Command::Append(v1::AppendCommand { part: Some(part), .. })) = command.command else { panic!() };
            let summary = *SegmentIndex::parse(&payload).unwrap().summary();
            assert_eq!((part.first, part.last), (8, used + 1));
            assert_eq!((summary.header.first.0, summary.header.last.0), (8, used + 1));
            assert_eq!((summary.checksum_after.0, summary.pages, summary.transactions), (99, 0, 1));
            assert!(payload.len() < 300, "{}", payload.len());
        }
    }

    #[test]
    fn txids_that_are_behind_need_no_skip_and_absurd_ones_get_none() {
        assert!(skip_from_seven_past(6).unwrap().is_none());
        for used in [7 + MAX_SKIP, u64::MAX] {
            assert!(matches!(skip_from_seven_past(used), Err(SkipError::TooFar(_))), "{used}");
        }
    }
}
