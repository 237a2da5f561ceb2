//! Proves the bytes of one object.

use std::io;

use bytes::Bytes;
use futures::StreamExt;
use seawall_destination::ByteStream;
use seawall_host::probe::mutant;
use seawall_proto::checksum::Checksum;
use seawall_proto::object_name::ObjectName;
use seawall_proto::segment::{SegmentDecoder, SegmentHeader, SegmentSummary};

/// What an object should contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Claim {
    /// The object's name.
    pub(super) name: ObjectName,
    /// The checksum that it continues, where the position log knows it.
    pub(super) before: Option<Checksum>,
    /// The checksum after its last transaction, where the position log knows it.
    pub(super) after: Option<Checksum>,
}

impl Claim {
    /// Compares what the name says with what the cluster knows.
    ///
    /// # Errors
    /// [`ProveError::Damaged`] if it is the name of another state.
    pub(super) fn check_name(&self) -> Result<(), ProveError> {
        let ObjectName { last, checksum_after, .. } = self.name;
        let Some(after) = self.after.filter(|after| *after != checksum_after) else { return Ok(()) };
        let cause = format!("its name says checksum {checksum_after} after txid {last}, but the cluster has {after}");
        Err(ProveError::Damaged(cause))
    }
}

/// Why bytes do not match a claim, or could not be checked.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProveError {
    /// They could not be read, or not to their end.
    #[error(transparent)]
    Unread(#[from] io::Error),
    /// They do not match.
    #[error("{0}")]
    Damaged(String),
}

/// Reads `content` to its end and proves that it matches `claim`. Returns its pieces if they have at most `kept_bytes`;
/// otherwise `None`, and they have to be read again.
pub(super) async fn prove(
    mut content: ByteStream,
    claim: &Claim,
    kept_bytes: u64,
) -> Result<Option<Vec<Bytes>>, ProveError> {
    let mut decoder = SegmentDecoder::new();
    let mut kept = Some(Vec::new());
    let mut read = 0;
    while let Some(piece) = content.next().await {
        let piece = piece?;
        read += piece.len() as u64;
        if read > kept_bytes {
            kept = None;
        }
        if let Some(kept) = &mut kept {
            kept.push(piece.clone());
        }
        if !piece.is_empty() {
            decoder.push(piece);
        }
        while decoder.next().map_err(|error| ProveError::Damaged(error.to_string()))?.is_some() {}
    }
    let summary = decoder.finish().map_err(|error| ProveError::Damaged(error.to_string()))?;
    contradiction(&summary, claim).map_or(Ok(kept), |cause| Err(ProveError::Damaged(cause)))
}

/// Like [`prove`], for an object that will replace another one.
pub(super) async fn prove_replacement(
    mut content: ByteStream,
    claim: &Claim,
    kept_bytes: u64,
) -> Result<Option<Vec<Bytes>>, ProveError> {
    if mutant("healing-from-a-damaged-source") {
        let mut kept = Vec::new();
        while let Some(piece) = content.next().await {
            kept.push(piece?);
        }
        return Ok(Some(kept));
    }
    prove(content, claim, kept_bytes).await
}

/// How `summary` contradicts `claim`, for people.
fn contradiction(summary: &SegmentSummary, claim: &Claim) -> Option<String> {
    if let Err(mismatch) = claim.name.check(summary) {
        return Some(mismatch.to_string());
    }
    let (SegmentHeader { last, checksum_before, .. }, checksum_after) = (summary.header, summary.checksum_after);
    let differs = |known: Option<Checksum>, has: Checksum| known.filter(|known| *known != has);
    if let Some(before) = differs(claim.before, checksum_before) {
        return Some(format!("it continues checksum {checksum_before}, but the cluster has {before} there"));
    }
    let after = differs(claim.after, checksum_after)?;
    Some(format!("it has checksum {checksum_after} after txid {last}, but the cluster has {after}"))
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use seawall_proto::object_name::Level;
    use seawall_proto::position::{PageNumber, PageSize, Txid};
    use seawall_proto::segment::{SegmentEncoder, SegmentKind};

    use super::*;

    /// The object of two transactions on the empty database.
    fn object(kind: SegmentKind, level: Level) -> (Claim, Vec<u8>) {
        let (first, last) = (Txid(1), Txid(2));
        let page_size = PageSize::new(512).unwrap();
        let checksum_before = Checksum::EMPTY;
        let header = SegmentHeader { page_size, first, last, checksum_before, kind };
        let mut encoder = SegmentEncoder::new(header);
        let (old, new) = ([1; 512], [2; 512]);
        let after = |page: &[u8]| Checksum::of_page(PageNumber(1), page);
        if kind != SegmentKind::Squashed {
            encoder.page(PageNumber(1), &old).unwrap();
            encoder.commit(1, 5, after(&old)).unwrap();
        }
        encoder.page(PageNumber(1), &new).unwrap();
        encoder.commit(1, 6, after(&new)).unwrap();
        let name = ObjectName { level, first, last, checksum_after: after(&new), start: 2 };
        let claim = Claim { name, before: Some(checksum_before), after: Some(after(&new)) };
        (claim, encoder.finish().unwrap().0.concat())
    }

    async fn proven(content: &[u8], claim: &Claim, kept_bytes: u64) -> Result<Option<Vec<Bytes>>, ProveError> {
        let pieces: Vec<io::Result<Bytes>> =
            content.chunks(100).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
        prove(stream::iter(pieces).boxed(), claim, kept_bytes).await
    }

    #[tokio::test]
    async fn what_is_whole_is_given_back_unless_it_is_too_large_to_be_kept() {
        let (claim, content) = object(SegmentKind::Log, Level::Log);
        let kept = proven(&content, &claim, content.len() as u64).await.unwrap().unwrap();
        assert_eq!(kept.concat(), content);
        assert!(proven(&content, &claim, content.len() as u64 - 1).await.unwrap().is_none());
    }

    #[tokio::test]
    async fn every_turned_bit_and_every_cut_is_found() {
        let (claim, content) = object(SegmentKind::Log, Level::Log);
        for byte in 0..content.len() {
            let mut damaged = content.clone();
            damaged[byte] ^= 0x10;
            assert!(matches!(proven(&damaged, &claim, 0).await, Err(ProveError::Damaged(_))), "{byte}");
            assert!(matches!(proven(&content[..byte], &claim, 0).await, Err(ProveError::Damaged(_))), "{byte}");
        }
    }

    #[tokio::test]
    async fn a_read_that_fails_says_nothing_of_the_object() {
        let (claim, content) = object(SegmentKind::Log, Level::Log);
        let cut = [Ok(Bytes::copy_from_slice(&content[..50])), Err(io::Error::other("connection reset"))];
        let found = prove(stream::iter(cut).boxed(), &claim, 0).await;
        assert!(matches!(found, Err(ProveError::Unread(_))));
    }

    #[tokio::test]
    async fn whole_content_under_another_name_or_of_another_history_is_found() {
        let (claim, content) = object(SegmentKind::Log, Level::Log);
        let name = claim.name;
        let claims = [
            Claim { name: ObjectName { first: Txid(2), ..name }, ..claim },
            Claim { name: ObjectName { checksum_after: Checksum(1), ..name }, ..claim },
            Claim { name: ObjectName { level: Level::One, ..name }, ..claim },
            Claim { name: ObjectName { level: Level::Snapshot, ..name }, ..claim },
            Claim { before: Some(Checksum(3)), ..claim },
            Claim { after: Some(Checksum(4)), ..claim },
        ];
        for claim in claims {
            assert!(matches!(proven(&content, &claim, 0).await, Err(ProveError::Damaged(_))), "{claim:?}");
        }
        let (snapshot, content) = object(SegmentKind::Squashed, Level::Snapshot);
        assert!(proven(&content, &snapshot, 0).await.is_ok());
        let as_log = Claim { name: ObjectName { level: Level::Log, ..snapshot.name }, ..snapshot };
        assert!(matches!(proven(&content, &as_log, 0).await, Err(ProveError::Damaged(_))));
    }
}
