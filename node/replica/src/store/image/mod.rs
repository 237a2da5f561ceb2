//! Images: a node's materialised copy of each database, with its page vector.
//!
//! The log is folded into them in the background. An image is always at exactly one position, whatever its files
//! contain after a crash: [`Image`] explains how.

mod common;
mod error;
mod files;
mod folding;
mod frozen;
#[expect(clippy::module_inception, reason = "the type is the folder's main one")]
mod image;
mod meta;
mod name;
mod page_entry;
mod reader;
mod shared;
mod snapshot;
mod status;
mod store;
#[cfg(test)]
mod tests;
mod working;

pub use error::ImageError;
pub use image::Image;
pub use reader::ImageReader;
pub use snapshot::SegmentStream;
pub use status::ImageStatus;
pub use store::{ImageManifest, ImageOptions, ImageStore};
