//! Sizes of the log file.

/// Sizes of the log file.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// A piece is sealed once it has this many bytes.
    pub piece_bytes: u64,
    /// How many bytes of written payloads stay in memory.
    pub cache_bytes: usize,
    /// How many zeros follow a small batch that makes a piece longer. The next batches overwrite them, so their syncs
    /// need not record a new length, which is another write to the disk.
    pub zeros_ahead: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { piece_bytes: 64 << 20, cache_bytes: 32 << 20, zeros_ahead: 256 << 10 }
    }
}
