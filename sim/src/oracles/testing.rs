//! Artificial databases for the tests of oracles.

use std::time::Duration;

use seawall_proto::position::{PageSize, Position, Txid};

use crate::application::history::{Content, SourceHistory};

/// The page size of these databases.
pub(crate) const PAGE_SIZE: PageSize = match PageSize::new(512) {
    Ok(size) => size,
    Err(_) => unreachable!(),
};

/// A database of two pages that are filled with `tag`.
pub(crate) fn image(tag: u8) -> Vec<u8> {
    vec![tag; 1024]
}

/// The [`Content`] of [`image`].
pub(crate) fn content(tag: u8) -> Content {
    Content::of_image(&image(tag), PAGE_SIZE)
}

/// A source whose states were [`image`] of each tag in turn.
pub(crate) fn history(tags: &[u8]) -> SourceHistory {
    let mut history = SourceHistory::new();
    for (at, tag) in tags.iter().enumerate() {
        history.record(Duration::from_secs(at as u64), content(*tag));
    }
    history
}

/// A position whose state is [`image`] of `tag`.
pub(crate) fn position(txid: u64, tag: u8) -> Position {
    Position { txid: Txid(txid), checksum: content(tag).checksum }
}
