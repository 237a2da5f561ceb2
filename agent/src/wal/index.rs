//! The wal-index, SQLite's `-shm` file: what is committed, and the locks that coordinate connections.
//!
//! Format and locks: SQLite's "WAL-mode File Format", sections 2.1 to 2.3. It is read and locked as any connection does,
//! without opening the database.

use std::io;
use std::path::Path;

use seawall_host::local::Identity;
use seawall_host::shared_file::SharedFile;

use super::checksum::{ByteOrder, RunningChecksum};

/// The committed content of a WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The last committed frame, from 1; 0 if there is none.
    pub max_frame: u32,
    /// The size of the database in pages.
    pub page_count: u32,
    /// The running checksum at `max_frame`.
    pub frame_checksum: [u32; 2],
    /// Both salts, as the eight bytes in the WAL's header.
    pub salts: [u8; 8],
}

/// The header of a wal-index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexHeader {
    /// What is committed.
    pub snapshot: Snapshot,
    /// How many frames have been copied into the database file.
    pub backfilled: u32,
    /// How many a checkpoint has begun to copy; more than `backfilled` until it ends, and if it failed.
    pub attempted: u32,
    /// How far the readers of each lock read the WAL.
    marks: [u32; READERS as usize],
}

const HEADER_BYTES: usize = 136;
const VERSION: u32 = 3_007_000;
/// Bytes of one of the two copies of the header proper, and of what its checksum covers.
const COPY_BYTES: usize = 48;
const SUMMED_BYTES: usize = 40;
const MARKS_AT: u64 = 100;

/// The offsets of the locks.
const WRITE: u64 = 120;
const CHECKPOINT: u64 = 121;
const READ: u64 = 123;
const READERS: u64 = 5;
/// Every connection has a shared lock on this byte ("dead man's switch").
const IN_USE: u64 = 128;
/// The mark of a reader that reads nothing of the WAL.
const NOT_USED: u32 = u32::MAX;

/// Page numbers of frames in the first block of the index, and in each other.
const FIRST_BLOCK_FRAMES: u32 = 4062;
const BLOCK_FRAMES: u32 = 4096;
const BLOCK_BYTES: u64 = 32768;

fn word(bytes: &[u8], at: usize) -> u32 {
    bytes[at..].first_chunk().map_or(0, |chunk| u32::from_ne_bytes(*chunk))
}

impl IndexHeader {
    /// Reads a header; `None` while it is being written, or before it ever was.
    fn parse(bytes: &[u8; HEADER_BYTES]) -> Option<Self> {
        let (first, second) = (&bytes[..COPY_BYTES], &bytes[COPY_BYTES..2 * COPY_BYTES]);
        let mut checksum = RunningChecksum { order: ByteOrder::of_machine(), sums: [0, 0] };
        checksum.update(&first[..SUMMED_BYTES]);
        let is_whole = first == second
            && first[12] == 1
            && word(first, 0) == VERSION
            && checksum.sums == [word(first, SUMMED_BYTES), word(first, SUMMED_BYTES + 4)];
        if !is_whole {
            return None;
        }
        let mut salts = [0; 8];
        salts.copy_from_slice(&first[32..40]);
        let snapshot = Snapshot {
            max_frame: word(first, 16),
            page_count: word(first, 20),
            frame_checksum: [word(first, 24), word(first, 28)],
            salts,
        };
        let mut marks = [0; READERS as usize];
        for (number, mark) in marks.iter_mut().enumerate() {
            *mark = word(bytes, MARKS_AT as usize + 4 * number);
        }
        Some(Self { snapshot, backfilled: word(bytes, 96), attempted: word(bytes, 128), marks })
    }

    /// Whether the reader at `lock` keeps checkpoints from copying everything.
    pub const fn holds_checkpoints(&self, lock: ReadLock) -> bool {
        self.marks[lock.0 as usize] != NOT_USED
    }

    /// Whether everything committed is in the database file.
    pub const fn is_backfilled(&self) -> bool {
        self.backfilled == self.snapshot.max_frame
    }
}

/// The `-shm` of a database.
#[derive(Debug)]
pub struct WalIndex {
    file: SharedFile,
    identity: Identity,
}

/// A lock on one of the places for readers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLock(u64);

impl ReadLock {
    /// The lock of readers that only read the database file: while they read, nothing is copied into it from the WAL.
    pub const DATABASE: Self = Self(0);
}

impl WalIndex {
    /// Opens the wal-index at `path`.
    ///
    /// # Errors
    /// Whatever `open` gives.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = SharedFile::open_writable(path)?;
        Ok(Self { identity: file.stat()?.identity, file })
    }

    /// Which file this is.
    pub const fn identity(&self) -> Identity {
        self.identity
    }

    /// Its header; `None` while it is being written.
    ///
    /// # Errors
    /// The operating system's.
    pub fn header(&self) -> io::Result<Option<IndexHeader>> {
        let mut bytes = [0; HEADER_BYTES];
        let read = self.file.read_at(&mut bytes, 0)?;
        Ok(if read == HEADER_BYTES { IndexHeader::parse(&bytes) } else { None })
    }

    /// The pages in the frames from `first` to `last`.
    ///
    /// # Errors
    /// The operating system's; `UnexpectedEof` if the index is shorter.
    pub fn pages(&self, first: u32, last: u32) -> io::Result<Vec<u32>> {
        let mut pages = Vec::with_capacity(last.saturating_sub(first) as usize + 1);
        let mut next = first.max(1);
        while next <= last {
            let (offset, left) = match next.checked_sub(FIRST_BLOCK_FRAMES + 1) {
                None => (HEADER_BYTES as u64 + 4 * u64::from(next - 1), FIRST_BLOCK_FRAMES + 1 - next),
                Some(later) => {
                    let (block, within) = (1 + later / BLOCK_FRAMES, later % BLOCK_FRAMES);
                    (u64::from(block) * BLOCK_BYTES + 4 * u64::from(within), BLOCK_FRAMES - within)
                }
            };
            let count = left.min(last - next + 1);
            let mut bytes = vec![0; 4 * count as usize];
            if self.file.read_at(&mut bytes, offset)? < bytes.len() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            pages.extend(bytes.as_chunks().0.iter().map(|page| u32::from_ne_bytes(*page)));
            next += count;
        }
        Ok(pages)
    }

    /// Whether any connection has the database open.
    ///
    /// # Errors
    /// The operating system's.
    pub fn is_in_use(&self) -> io::Result<bool> {
        self.file.is_locked(IN_USE..IN_USE + 1)
    }

    /// Counts as a connection from now on, so that the next one does not build the index anew. Only while a connection
    /// has it open: otherwise it may be out of date. False if it is being built.
    ///
    /// # Errors
    /// The operating system's.
    pub fn keep_in_use(&self) -> io::Result<bool> {
        self.file.lock_shared(IN_USE)
    }

    /// Deletes it, if it is at `path`. Only while no connection has it open.
    ///
    /// # Errors
    /// The operating system's.
    pub fn delete(&self, path: &Path) -> io::Result<()> {
        self.file.take_away(path, None)
    }

    /// Whether a checkpoint is running.
    ///
    /// # Errors
    /// The operating system's.
    pub fn is_checkpointing(&self) -> io::Result<bool> {
        self.file.is_locked(CHECKPOINT..CHECKPOINT + 1)
    }

    /// Whether a checkpoint is running that keeps writers out, and so may be waiting for readers.
    ///
    /// # Errors
    /// The operating system's.
    pub fn is_checkpointing_alone(&self) -> io::Result<bool> {
        Ok(self.file.is_locked(CHECKPOINT..CHECKPOINT + 1)? && self.file.is_locked(WRITE..WRITE + 1)?)
    }

    /// Takes a place among the readers that keeps the WAL from restarting, and nothing else: its mark says that it reads
    /// nothing of the WAL, so checkpoints copy everything. `None` if no place is free, apart from the one that is
    /// already `held`.
    ///
    /// # Errors
    /// The operating system's.
    pub fn keep_from_restarting(&self, held: Option<ReadLock>) -> io::Result<Option<ReadLock>> {
        for lock in Self::places().filter(|lock| Some(*lock) != held) {
            if self.mark(lock, NOT_USED)? {
                return Ok(Some(lock));
            }
            // Without write permission, a place that already has the mark is enough.
            if !self.file.is_writable() && self.lock_shared(lock)? {
                if self.header()?.is_some_and(|header| !header.holds_checkpoints(lock)) {
                    return Ok(Some(lock));
                }
                self.unlock(lock)?;
            }
        }
        Ok(None)
    }

    /// Takes a place that other readers may have, too. It keeps the WAL from restarting, but checkpoints copy nothing
    /// beyond its mark. `None` if all places are being marked at this moment.
    ///
    /// # Errors
    /// The operating system's.
    pub fn join_readers(&self) -> io::Result<Option<ReadLock>> {
        for lock in Self::places() {
            if self.lock_shared(lock)? {
                return Ok(Some(lock));
            }
        }
        Ok(None)
    }

    /// The places to choose from. The first one is what every reader can fall back on.
    fn places() -> impl Iterator<Item = ReadLock> {
        (2..READERS).rev().map(ReadLock)
    }

    /// Makes checkpoints copy nothing beyond frame `backfilled`, or, with `None`, everything again. An application
    /// tries a checkpoint at each commit while its WAL is long; this way it finds nothing to do. False if that is not
    /// possible now.
    ///
    /// # Errors
    /// The operating system's.
    pub fn hold_checkpoints(&self, lock: ReadLock, backfilled: Option<u32>) -> io::Result<bool> {
        self.mark(lock, backfilled.unwrap_or(NOT_USED))
    }

    fn mark(&self, lock: ReadLock, mark: u32) -> io::Result<bool> {
        if !self.file.lock_exclusive(READ + lock.0)? {
            return Ok(false);
        }
        self.file.write_at(&mark.to_ne_bytes(), MARKS_AT + 4 * lock.0)?;
        self.file.lock_shared(READ + lock.0)
    }

    /// Takes a place among the readers; false if a checkpoint uses it.
    ///
    /// # Errors
    /// The operating system's.
    pub fn lock_shared(&self, lock: ReadLock) -> io::Result<bool> {
        self.file.lock_shared(READ + lock.0)
    }

    /// Leaves a place among the readers.
    ///
    /// # Errors
    /// The operating system's.
    pub fn unlock(&self, lock: ReadLock) -> io::Result<()> {
        self.file.unlock(READ + lock.0)
    }

    /// Does `job` while no connection can write to the database; `None` if one does.
    ///
    /// # Errors
    /// The operating system's, or the job's.
    pub fn without_writers<T>(&self, job: impl FnOnce() -> io::Result<T>) -> io::Result<Option<T>> {
        if !self.file.lock_exclusive(WRITE)? {
            return Ok(None);
        }
        let done = job();
        self.file.unlock(WRITE)?;
        done.map(Some)
    }
}
