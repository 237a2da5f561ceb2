//! Why an operation on an image fails.

use std::io;

use seawall_proto::position::Txid;

/// Why an operation on an image failed. `image` is the name of its database.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// The disk returned an error.
    #[error("image of {image}: {source}")]
    Io {
        /// Which image.
        image: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Its pages or its vector are wrong. It is not read until it is rebuilt.
    #[error(
        "the image of {image} is quarantined: {reason}; it will be rebuilt from the log or from another node. If neither \
         has it, restart `seawall run`"
    )]
    Quarantined {
        /// Which image.
        image: String,
        /// What was found.
        reason: String,
    },
    /// A crash interrupted a fold, which was not repeated completely yet.
    #[error("the image of {image} is not yet consistent after a crash: folding from txid {folded} to {until}")]
    Recovering {
        /// Which image.
        image: String,
        /// Folded so far.
        folded: Txid,
        /// Consistent from here on.
        until: Txid,
    },
    /// The image did not reach a txid in time.
    #[error("the image of {image} is at txid {folded}, not yet at {wanted}; try again, or ask another node")]
    Behind {
        /// Which image.
        image: String,
        /// Folded so far.
        folded: Txid,
        /// What was asked for.
        wanted: Txid,
    },
    /// The state that was being read is gone: reading took longer than its limit, there was no disk space for the pages
    /// that were overwritten meanwhile, or the image was replaced.
    #[error("the state that was being read of the image of {image} is gone; start again")]
    ReaderExpired {
        /// Which image.
        image: String,
    },
    /// The segment is damaged, or does not continue the image.
    #[error("image of {image}: the segment is unusable: {cause}")]
    Segment {
        /// Which image.
        image: String,
        /// What is wrong with it.
        cause: String,
    },
    /// The log no longer has the transactions after the image.
    #[error("the image of {image} ends at txid {folded}, and the log no longer has the transactions up to {until}")]
    LogGone {
        /// Which image.
        image: String,
        /// Folded so far.
        folded: Txid,
        /// The log may continue after this txid.
        until: Txid,
    },
    /// It cannot be used, and no other node can send one now.
    #[error("{reason}, and no other node can send an image now: {cause}")]
    Lost {
        /// Why it cannot be used.
        reason: String,
        /// What the other nodes answered.
        cause: String,
    },
    /// The image holds nothing yet.
    #[error("the image of {image} is empty: nothing was captured yet")]
    Empty {
        /// Which image.
        image: String,
    },
}
