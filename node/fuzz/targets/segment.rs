//! A segment: from an agent, another node or a destination.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, Txid};
use seawall_proto::segment::{SegmentDecoder, SegmentEvent, SegmentIndex, concat, squash};
use seawall_proto::state::StateProof;

fuzz_target!(|data: &[u8]| {
    let bytes = Bytes::copy_from_slice(data);
    decode(&bytes);
    if let Ok(index) = SegmentIndex::parse(data) {
        for page in [1, 2, index.summary().page_count, u32::MAX] {
            for txid in [Txid(1), index.summary().header.last, Txid(u64::MAX)] {
                let Some(location) = index.locate(PageNumber(page), txid) else { continue };
                let start = usize::try_from(location.frame.offset).unwrap_or(usize::MAX);
                let end = start.saturating_add(location.frame.len as usize);
                if let Some(frame) = data.get(start..end) {
                    let _ = index.page(&location, &Bytes::copy_from_slice(frame));
                }
            }
        }
    }
    let _ = concat([vec![bytes.clone()]]);
    let _ = squash([vec![bytes]]);
});

/// As whoever restores reads it: in pieces, with every state proven.
fn decode(bytes: &Bytes) {
    let mut decoder = SegmentDecoder::new();
    let mut proof = None;
    for piece in bytes.chunks(300) {
        decoder.push(bytes.slice_ref(piece));
        while let Ok(Some(event)) = decoder.next() {
            match event {
                SegmentEvent::Header(header) => {
                    let state = proof.insert(StateProof::<Checksum>::empty());
                    if state.begin(&header).is_err() {
                        return;
                    }
                }
                SegmentEvent::Page { page, bytes, .. } => {
                    let hash = Checksum::of_page(page, &bytes);
                    let taken = proof.as_mut().map(|proof| proof.page(page, hash));
                    if !matches!(taken, Some(Ok(()))) {
                        return;
                    }
                }
                SegmentEvent::Commit(transaction) => {
                    let _ = proof.as_mut().map(|proof| proof.commit(&transaction));
                }
                SegmentEvent::End(_) => {}
            }
        }
    }
    let _ = decoder.finish();
}
