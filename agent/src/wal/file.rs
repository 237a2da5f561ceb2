//! The WAL file, read next to SQLite.

use std::io;
use std::path::Path;
use std::sync::Arc;

use seawall_host::local::Stat;
use seawall_host::shared_file::SharedFile;
use seawall_proto::position::PageSize;

use super::format::{FRAME_HEADER_BYTES, FrameHeader, HEADER_BYTES, InvalidHeader, WalHeader, frame_offset};

/// A WAL, open for reading. It can still be read after SQLite has deleted it.
#[derive(Clone, Debug)]
pub struct WalFile {
    file: Arc<SharedFile>,
}

impl WalFile {
    /// Opens the WAL at `path`.
    ///
    /// # Errors
    /// Whatever `open` gives.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { file: Arc::new(SharedFile::open(path)?) })
    }

    /// What the file is now.
    ///
    /// # Errors
    /// Whatever `fstat` gives.
    pub fn stat(&self) -> io::Result<Stat> {
        self.file.stat()
    }

    /// How many bytes it takes on disk.
    ///
    /// # Errors
    /// Whatever `fstat` gives.
    pub fn disk_bytes(&self) -> io::Result<u64> {
        self.file.disk_bytes()
    }

    /// The header in the file now.
    ///
    /// # Errors
    /// The operating system's; inside, why the bytes are not a header.
    pub fn header(&self) -> io::Result<Result<WalHeader, InvalidHeader>> {
        let mut bytes = [0; HEADER_BYTES];
        let read = self.file.read_at(&mut bytes, 0)?;
        Ok(WalHeader::parse(&bytes[..read]))
    }

    /// The bytes of the header of frame `number` (from 1); `None` if the file ends before.
    ///
    /// # Errors
    /// The operating system's.
    pub fn frame_header_bytes(&self, page_size: PageSize, number: u32) -> io::Result<Option<[u8; FRAME_HEADER_BYTES]>> {
        let mut bytes = [0; FRAME_HEADER_BYTES];
        let read = self.file.read_at(&mut bytes, frame_offset(page_size, number))?;
        Ok((read == FRAME_HEADER_BYTES).then_some(bytes))
    }

    /// The header of frame `number` (from 1); `None` if the file ends before.
    ///
    /// # Errors
    /// The operating system's.
    pub fn frame_header(&self, page_size: PageSize, number: u32) -> io::Result<Option<FrameHeader>> {
        Ok(self.frame_header_bytes(page_size, number)?.map(|bytes| FrameHeader::parse(&bytes)))
    }

    /// Reads frames from number `first` on into `buffer`, whose length is a whole number of frames; returns how many
    /// whole frames were read.
    ///
    /// # Errors
    /// The operating system's.
    pub fn read_frames(&self, page_size: PageSize, first: u32, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, frame_offset(page_size, first))?;
        Ok(read / (FRAME_HEADER_BYTES + page_size.bytes() as usize))
    }

    /// Reads the page in frame `number` into `buffer`, which is a page long; false if the file ends before.
    ///
    /// # Errors
    /// The operating system's.
    pub fn read_page(&self, page_size: PageSize, number: u32, buffer: &mut [u8]) -> io::Result<bool> {
        let offset = frame_offset(page_size, number) + FRAME_HEADER_BYTES as u64;
        Ok(self.file.read_at(buffer, offset)? == buffer.len())
    }

    /// Truncates the file, which must be at `path`, after frame `last`, but to no fewer than `least` bytes; returns
    /// whether it was longer. Only while nothing can write to it.
    ///
    /// # Errors
    /// The operating system's.
    pub fn cut_after(&self, page_size: PageSize, last: u32, least: u64, path: &Path) -> io::Result<bool> {
        let wanted = frame_offset(page_size, last.saturating_add(1)).max(least);
        let file = SharedFile::open_writable(path)?;
        let stat = file.stat()?;
        if stat.len <= wanted || stat.identity != self.stat()?.identity || !file.is_writable() {
            return Ok(false);
        }
        file.truncate(wanted).map(|()| true)
    }
}
