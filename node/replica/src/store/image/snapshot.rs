//! Segments built from an image.

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use seawall_host::probe::mutant;
use seawall_host::task;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, Position, Txid};
use seawall_proto::segment::{EncodeError, SegmentEncoder, SegmentHeader, SegmentKind};

use super::ImageError;
use super::reader::{Batch, ImageReader};

/// The bytes of an encoded segment, in order.
pub type SegmentStream = BoxStream<'static, Result<Bytes, ImageError>>;

struct Walk {
    reader: ImageReader,
    encoder: SegmentEncoder,
    next: Option<PageNumber>,
    after: Position,
    /// The XOR of the hashes of all pages so far; at the end, the checksum of the database.
    sum: Checksum,
}

/// The pages that changed after `after` as one squashed segment.
pub(super) fn stream(reader: ImageReader, after: Position) -> SegmentStream {
    let manifest = reader.manifest();
    let header = SegmentHeader {
        page_size: manifest.page_size,
        first: after.txid.next(),
        last: manifest.position.txid,
        checksum_before: after.checksum,
        kind: SegmentKind::Squashed,
    };
    if after.txid >= manifest.position.txid {
        let error = reader.segment_error(format!("{after} is not before {}", manifest.position));
        return stream::iter([Err(error)]).boxed();
    }
    let next = (manifest.page_count > 0).then_some(PageNumber(1));
    let walk = Walk { reader, encoder: SegmentEncoder::new(header), next, after, sum: Checksum::EMPTY };
    stream::try_unfold(Some(walk), |walk| async move {
        match walk {
            Some(walk) => walk.step().await.map(Some),
            None => Ok(None),
        }
    })
    .map_ok(|pieces| stream::iter(pieces.into_iter().map(Ok)))
    .try_flatten()
    .boxed()
}

enum Encoded {
    Pages(Box<SegmentEncoder>, Vec<Bytes>),
    Damaged(PageNumber),
}

impl Walk {
    async fn step(mut self) -> Result<(Vec<Bytes>, Option<Self>), ImageError> {
        let Some(from) = self.next else {
            let manifest = self.reader.manifest();
            self.reader.check_sum(self.sum, manifest.position.checksum).await?;
            let mut encoder = self.encoder;
            let beyond = u32::from(mutant("merged-keeps-a-page-beyond-the-size") && self.after.txid > Txid::NONE);
            let end = encoder
                .commit(manifest.page_count + beyond, manifest.commit_time_ms, manifest.position.checksum)
                .and_then(|()| encoder.finish());
            let (pieces, _) = end.map_err(|error| self.reader.segment_error(error))?;
            return Ok((pieces, None));
        };
        let skipped = u64::from(mutant("merged-from-the-wrong-state") && self.after.txid > Txid::NONE);
        let after = Txid(self.after.txid.0 + skipped);
        let Batch { pages, sum, next } = self.reader.read_batch(from, after).await?;
        let encoder = self.encoder;
        let encoded = task::blocking(move || encode(encoder, pages)).await;
        let encoded = encoded.map_err(|error| self.reader.segment_error(error))?;
        match encoded.map_err(|error| self.reader.segment_error(error))? {
            Encoded::Damaged(page) => {
                let reason = format!("page {} on disk does not match its hash", page.0);
                Err(self.reader.report_damage(reason).await)
            }
            Encoded::Pages(encoder, pieces) => {
                self.encoder = *encoder;
                self.next = next;
                self.sum ^= sum;
                Ok((pieces, Some(self)))
            }
        }
    }
}

fn encode(mut encoder: SegmentEncoder, pages: Vec<(PageNumber, Checksum, Bytes)>) -> Result<Encoded, EncodeError> {
    for (page, hash, bytes) in pages {
        if Checksum::of_page(page, &bytes) != hash {
            return Ok(Encoded::Damaged(page));
        }
        encoder.page(page, &bytes)?;
    }
    let pieces = encoder.take();
    Ok(Encoded::Pages(Box::new(encoder), pieces))
}
