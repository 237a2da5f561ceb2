//! Real files. Each call is one job on tokio's blocking threads, unless it is made on one of them.

use std::cell::Cell;
use std::fs;
use std::future::pending;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::runtime::Handle;

use crate::disk::{DirectoryEntry, Disk, LockGuard, OpenMode, RawFile, Space};
use crate::local::NO_LINK;

#[derive(Debug)]
pub(super) struct RealDisk;

/// Parts smaller than this are combined into one write, in bytes.
const GATHER_LIMIT: usize = 64 << 10;

thread_local! {
    /// Whether this thread may block.
    static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };
}

fn job<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> BoxFuture<'static, io::Result<T>> {
    async move {
        if MAY_BLOCK.get() {
            return work();
        }
        match super::blocking::spawn(work).await {
            Ok(outcome) => outcome,
            // The runtime is shutting down, and this task with it. That is not a disk error.
            Err(error) if error.is_cancelled() => pending().await,
            Err(error) => Err(io::Error::other(error)),
        }
    }
    .boxed()
}

/// Unlocks a file when it is dropped. Closing it is not enough: a child that another thread is starting shares the lock
/// until it runs its program.
struct LockedFile(fs::File);

impl Drop for LockedFile {
    fn drop(&mut self) {
        let _ = rustix::fs::flock(&self.0, rustix::fs::FlockOperation::Unlock);
    }
}

impl Disk for RealDisk {
    fn open(&self, path: PathBuf, mode: OpenMode) -> BoxFuture<'static, io::Result<Arc<dyn RawFile>>> {
        job(move || {
            let mut options = fs::OpenOptions::new();
            options.read(true);
            if mode != OpenMode::Read {
                options.custom_flags(NO_LINK);
            }
            match mode {
                OpenMode::Read => {}
                OpenMode::ReadWrite => _ = options.write(true),
                OpenMode::OpenOrCreate => _ = options.write(true).create(true).truncate(false),
                OpenMode::CreateNew => _ = options.write(true).create_new(true),
            }
            let file = options.open(path)?;
            Ok(Arc::new(RealFile(Arc::new(file))) as Arc<dyn RawFile>)
        })
    }

    fn rename(&self, from: PathBuf, to: PathBuf) -> BoxFuture<'static, io::Result<()>> {
        job(move || fs::rename(from, to))
    }

    fn hard_link(&self, from: PathBuf, to: PathBuf) -> BoxFuture<'static, io::Result<()>> {
        job(move || fs::hard_link(from, to))
    }

    fn remove_file(&self, path: PathBuf) -> BoxFuture<'static, io::Result<()>> {
        job(move || fs::remove_file(path))
    }

    fn remove_directory(&self, path: PathBuf) -> BoxFuture<'static, io::Result<()>> {
        job(move || fs::remove_dir_all(path))
    }

    fn create_directories(&self, path: PathBuf) -> BoxFuture<'static, io::Result<()>> {
        job(move || fs::create_dir_all(path))
    }

    fn sync_directory(&self, path: PathBuf) -> BoxFuture<'static, io::Result<()>> {
        job(move || fs::File::open(path)?.sync_all())
    }

    fn list(&self, path: PathBuf) -> BoxFuture<'static, io::Result<Vec<DirectoryEntry>>> {
        job(move || {
            let mut entries = Vec::new();
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                let metadata = match entry.metadata() {
                    Ok(metadata) => metadata,
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    Err(error) => return Err(error),
                };
                let is_directory = metadata.is_dir();
                let len = if is_directory { 0 } else { metadata.len() };
                entries.push(DirectoryEntry {
                    name: entry.file_name().to_string_lossy().into_owned(),
                    len,
                    is_directory,
                    modified: metadata.modified().ok().and_then(crate::time::UnixMillis::of),
                });
            }
            entries.sort();
            Ok(entries)
        })
    }

    fn exists(&self, path: PathBuf) -> BoxFuture<'static, io::Result<bool>> {
        job(move || path.try_exists())
    }

    fn space(&self, path: PathBuf) -> BoxFuture<'static, io::Result<Space>> {
        job(move || {
            let stat = rustix::fs::statvfs(&path)?;
            Ok(Space { available: stat.f_bavail * stat.f_frsize, total: stat.f_blocks * stat.f_frsize })
        })
    }

    fn lock(&self, path: PathBuf) -> BoxFuture<'static, io::Result<LockGuard>> {
        job(move || {
            let mut options = fs::OpenOptions::new();
            let file = options.create(true).truncate(false).write(true).custom_flags(NO_LINK).open(path)?;
            rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive)?;
            Ok(LockGuard::new(Box::new(LockedFile(file))))
        })
    }

    fn run(&self, work: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        async move {
            let runtime = Handle::current();
            let running = super::blocking::spawn(move || {
                MAY_BLOCK.set(true);
                let outcome = catch_unwind(AssertUnwindSafe(|| runtime.block_on(work)));
                MAY_BLOCK.set(false);
                outcome
            });
            match running.await {
                Ok(Ok(())) => {}
                Ok(Err(panic)) => resume_unwind(panic),
                // The runtime is shutting down, and this task with it.
                Err(_) => pending().await,
            }
        }
        .boxed()
    }
}

struct RealFile(Arc<fs::File>);

fn write_parts(file: &fs::File, mut offset: u64, parts: &[Bytes]) -> io::Result<()> {
    let bytes: usize = parts.iter().map(Bytes::len).sum();
    let mut gathered: Vec<u8> = Vec::with_capacity(bytes.min(GATHER_LIMIT));
    for part in parts {
        if part.len() >= GATHER_LIMIT || gathered.len() + part.len() > GATHER_LIMIT {
            file.write_all_at(&gathered, offset)?;
            offset += gathered.len() as u64;
            gathered.clear();
        }
        if part.len() >= GATHER_LIMIT {
            file.write_all_at(part, offset)?;
            offset += part.len() as u64;
        } else {
            gathered.extend_from_slice(part);
        }
    }
    file.write_all_at(&gathered, offset)
}

impl RawFile for RealFile {
    fn read_at(&self, offset: u64, len: usize) -> BoxFuture<'static, io::Result<Bytes>> {
        let file = Arc::clone(&self.0);
        job(move || {
            let mut buffer = vec![0; len];
            let mut filled = 0;
            while filled < len {
                match file.read_at(&mut buffer[filled..], offset + filled as u64) {
                    Ok(0) => break,
                    Ok(count) => filled += count,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
            buffer.truncate(filled);
            Ok(buffer.into())
        })
    }

    fn write_at(&self, offset: u64, parts: Vec<Bytes>) -> BoxFuture<'static, io::Result<()>> {
        let file = Arc::clone(&self.0);
        job(move || write_parts(&file, offset, &parts))
    }

    fn write_scattered(&self, runs: Vec<(u64, Vec<Bytes>)>) -> BoxFuture<'static, io::Result<()>> {
        let file = Arc::clone(&self.0);
        job(move || runs.iter().try_for_each(|(offset, parts)| write_parts(&file, *offset, parts)))
    }

    fn write_and_sync(&self, offset: u64, parts: Vec<Bytes>) -> BoxFuture<'static, io::Result<()>> {
        let file = Arc::clone(&self.0);
        job(move || {
            write_parts(&file, offset, &parts)?;
            file.sync_data()
        })
    }

    fn sync(&self) -> BoxFuture<'static, io::Result<()>> {
        let file = Arc::clone(&self.0);
        job(move || file.sync_data())
    }

    fn set_len(&self, len: u64) -> BoxFuture<'static, io::Result<()>> {
        let file = Arc::clone(&self.0);
        job(move || file.set_len(len))
    }

    fn len(&self) -> BoxFuture<'static, io::Result<u64>> {
        let file = Arc::clone(&self.0);
        job(move || Ok(file.metadata()?.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk;

    /// Cuts `data` into parts of the given sizes, the rest last.
    fn split(data: &[u8], sizes: &[usize]) -> Vec<Bytes> {
        let mut rest = data;
        let mut parts = Vec::new();
        for &size in sizes {
            let (part, tail) = rest.split_at(size.min(rest.len()));
            parts.push(Bytes::copy_from_slice(part));
            rest = tail;
        }
        parts.push(Bytes::copy_from_slice(rest));
        parts
    }

    #[tokio::test]
    async fn calls_that_are_made_together_share_a_thread() {
        crate::real::install();
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_owned();
        let work = async move {
            let mut threads = Vec::new();
            for name in ["a", "b"] {
                let file = disk::File::open(&path.join(name), OpenMode::CreateNew).await.unwrap();
                file.write_and_sync(0, vec![Bytes::from_static(b"some")]).await.unwrap();
                threads.push(std::thread::current().id());
            }
            (disk::list(&path).await.unwrap().len(), threads)
        };
        let (count, threads) = disk::together(work).await;
        assert!(count == 2 && threads[0] == threads[1] && threads[0] != std::thread::current().id());
        assert!(!tokio::task::spawn_blocking(|| MAY_BLOCK.get()).await.unwrap(), "the thread may do other work now");
    }

    #[test]
    fn writes_parts_of_any_size_in_order() {
        let data: Vec<u8> = (0..400_000_u32).map(|i| (i % 251) as u8).collect();
        for sizes in [&[][..], &[1, 2, 3], &[GATHER_LIMIT, 5, GATHER_LIMIT - 1, 1, 1], &[0, 100_000, 7, 0, 100_000]] {
            let file = tempfile::tempfile().unwrap();
            write_parts(&file, 10, &split(&data, sizes)).unwrap();
            let mut read = vec![0; data.len()];
            file.read_exact_at(&mut read, 10).unwrap();
            assert!(read == data, "{sizes:?}");
        }
    }
}
