//! Why the log file cannot be opened, or an entry cannot be read.

use std::path::PathBuf;
use std::{fmt, io};

use super::entry::LogId;

/// Why the log file cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenLogError {
    /// An I/O error.
    #[error("cannot open the log file: {0}")]
    Io(#[from] io::Error),
    /// Bytes that had been synced have changed.
    #[error(
        "{path} is damaged at offset {offset}: {what}. These bytes had been synced and may have been acknowledged, so \
         the node does not continue without them. Do not delete single files: check the disk, move the node's whole \
         data directory away, and start the node with an empty one, which is then filled from the other nodes",
        path = path.display()
    )]
    Damaged {
        /// The piece.
        path: PathBuf,
        /// Where in it, in bytes.
        offset: u64,
        /// What is wrong there.
        what: String,
    },
    /// A piece between others is missing.
    #[error(
        "{path} is missing from the log file. Restore it, or move the node's whole data directory away and start the \
         node with an empty one, which is then filled from the other nodes",
        path = path.display()
    )]
    MissingPiece {
        /// The piece.
        path: PathBuf,
    },
    /// A newer program wrote it.
    #[error("{path} was written by a newer version of Seawall, in format {found}: upgrade this program, which knows format \
         {known}", path = path.display())]
    Format {
        /// The piece.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest known one.
        known: u32,
    },
}

/// Why an entry cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadLogError {
    /// An I/O error.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The disk does not return what was synced. Another node may have it.
    #[error(transparent)]
    Damaged(Box<DamagedPayload>),
}

/// An entry whose payload is damaged on the disk, and what is known of the payload.
#[derive(Debug)]
pub struct DamagedPayload {
    /// The entry.
    pub id: LogId,
    /// Bytes of its payload.
    pub len: u32,
    /// CRC32C of its payload.
    pub crc: u32,
    /// The piece with the payload.
    pub path: PathBuf,
    /// Where in it, in bytes.
    pub offset: u64,
    /// The I/O error; `None` if the disk returned other bytes.
    pub cause: Option<io::Error>,
}

impl DamagedPayload {
    /// Whether `payload` is what was written.
    pub fn is_repaired_by(&self, payload: &[u8]) -> bool {
        payload.len() == self.len as usize && crc32c::crc32c(payload) == self.crc
    }
}

impl fmt::Display for DamagedPayload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, offset, path, .. } = self;
        write!(f, "the payload of entry {id} at offset {offset} of {} is damaged: ", path.display())?;
        match &self.cause {
            Some(error) => write!(f, "{error}"),
            None => f.write_str("what the disk returns is not what was synced"),
        }
    }
}

impl std::error::Error for DamagedPayload {}
