//! The files of a machine's disk by path, and which of them are open or locked.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use seawall_host::disk::{DirectoryEntry, OpenMode, Space};
use testkit::disk::{Attributes, FileSystem, InodeNumber, PAGE, ROOT, Refusal, Survival};

use super::faults::DiskFaults;
use crate::random::Random;

/// The default size of a disk, in bytes.
const DEFAULT_CAPACITY: u64 = 1 << 40;

/// How a machine dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The program is killed (`kill -9`). Everything it wrote stays, but its locks and open files are gone.
    Process,
    /// The machine loses power. Of the unsynced changes, only some survive.
    Power,
}

/// The files on a machine's disk, and which of them are open or locked.
pub(super) struct State {
    pub(super) files: FileSystem,
    locks: BTreeSet<InodeNumber>,
    /// The number of the machine's life. Files opened in an earlier life are invalid.
    pub(super) life: u64,
    pub(super) faults: DiskFaults,
    /// The files for which a write or sync has failed in this life.
    failed: BTreeSet<PathBuf>,
}

fn components(path: &Path) -> Vec<&OsStr> {
    let mut names = Vec::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => names.push(name),
            Component::ParentDir => _ = names.pop(),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    names
}

impl State {
    pub(super) fn new() -> Self {
        Self {
            files: FileSystem::new(DEFAULT_CAPACITY, ()),
            locks: BTreeSet::new(),
            life: 0,
            faults: DiskFaults::default(),
            failed: BTreeSet::new(),
        }
    }

    /// Ends the machine's life, so that its open files become invalid.
    fn end_life(&mut self) {
        self.life += 1;
        self.locks.clear();
        self.failed.clear();
    }

    /// Empties the disk.
    pub(super) fn wipe(&mut self) {
        self.end_life();
        self.files = FileSystem::new(self.files.capacity(), ());
    }

    /// The machine dies.
    pub(super) fn crash(&mut self, crash: Crash, random: &mut Random) {
        self.end_life();
        match crash {
            Crash::Process => self.files.lose_programs(),
            Crash::Power => _ = self.files.lose_power(Survival::draw(random), random),
        }
    }

    /// Records that a write or sync of a file failed.
    pub(super) fn note_failure(&mut self, number: InodeNumber) {
        let named = self.files().into_iter().filter(|(_, file)| *file == number);
        self.failed.extend(named.map(|(path, _)| path));
    }

    /// The files for which a write or sync has failed in this life.
    pub(super) fn failed(&self) -> &BTreeSet<PathBuf> {
        &self.failed
    }

    pub(super) fn set_capacity(&mut self, bytes: Option<u64>) {
        self.files.set_capacity(bytes.unwrap_or(DEFAULT_CAPACITY));
    }

    pub(super) fn space(&self) -> Space {
        Space { available: self.files.free_pages() * PAGE as u64, total: self.files.capacity() }
    }

    fn walk(&self, names: &[&OsStr]) -> Result<InodeNumber, Refusal> {
        names.iter().try_fold(ROOT, |at, name| self.files.lookup(at, name))
    }

    pub(super) fn find(&self, path: &Path) -> Result<InodeNumber, Refusal> {
        self.walk(&components(path))
    }

    /// The directory that contains `path`, and the name in it.
    fn place<'a>(&self, path: &'a Path) -> io::Result<(InodeNumber, &'a OsStr)> {
        let mut names = components(path);
        let last = names.pop().ok_or(io::ErrorKind::InvalidInput)?;
        let directory = self.walk(&names)?;
        if self.files.is_directory(directory) { Ok((directory, last)) } else { Err(Refusal::NotADirectory.into()) }
    }

    /// The length of a file in bytes.
    pub(super) fn len(&self, number: InodeNumber) -> io::Result<u64> {
        Ok(self.files.attributes(number)?.len)
    }

    /// Writes `parts` one after another. If the disk is full, it still writes what fits.
    pub(super) fn write(&mut self, number: InodeNumber, mut offset: u64, parts: &[Bytes]) -> io::Result<()> {
        for part in parts {
            let written = self.files.write(number, offset, part)?;
            if written < part.len() {
                return Err(Refusal::Full.into());
            }
            offset += written as u64;
        }
        Ok(())
    }

    pub(super) fn open(&mut self, path: &Path, mode: OpenMode) -> io::Result<InodeNumber> {
        let (directory, name) = self.place(path)?;
        let number = match (self.files.lookup(directory, name), mode) {
            (Ok(_), OpenMode::CreateNew) => return Err(Refusal::Exists.into()),
            (Err(Refusal::NotFound), OpenMode::OpenOrCreate | OpenMode::CreateNew) => {
                self.files.create_file(directory, name, ())?
            }
            (found, _) => found?,
        };
        self.files.open(number)?;
        Ok(number)
    }

    pub(super) fn close(&mut self, number: InodeNumber, life: u64) {
        if life == self.life {
            self.files.close(number);
        }
    }

    /// Locks the file at `path`, and creates it if necessary.
    pub(super) fn lock(&mut self, path: &Path) -> io::Result<InodeNumber> {
        let number = self.open(path, OpenMode::OpenOrCreate)?;
        if !self.locks.insert(number) {
            self.files.close(number);
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(number)
    }

    pub(super) fn unlock(&mut self, number: InodeNumber, life: u64) {
        if life == self.life {
            self.locks.remove(&number);
            self.files.close(number);
        }
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        Ok(self.files.rename(self.place(from)?, self.place(to)?)?)
    }

    pub(super) fn hard_link(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let (number, (directory, name)) = (self.find(from)?, self.place(to)?);
        Ok(self.files.link(number, directory, name)?)
    }

    pub(super) fn remove_file(&mut self, path: &Path) -> io::Result<()> {
        let (directory, name) = self.place(path)?;
        Ok(self.files.unlink(directory, name)?)
    }

    /// Removes a directory with its contents.
    pub(super) fn remove_directory(&mut self, path: &Path) -> io::Result<()> {
        let (directory, name) = self.place(path)?;
        Ok(self.remove_tree(directory, name)?)
    }

    /// Removes the contents first, each as a separate change.
    fn remove_tree(&mut self, directory: InodeNumber, name: &OsStr) -> Result<(), Refusal> {
        let number = self.files.lookup(directory, name)?;
        for (name, inside) in self.files.list(number)? {
            if self.files.is_directory(inside) {
                self.remove_tree(number, &name)?;
            } else {
                self.files.unlink(number, &name)?;
            }
        }
        self.files.remove_directory(directory, name)
    }

    pub(super) fn create_directories(&mut self, path: &Path) -> io::Result<()> {
        let mut at = ROOT;
        for name in components(path) {
            at = match self.files.lookup(at, name) {
                Err(Refusal::NotFound) => self.files.create_directory(at, name, ())?,
                found => found?,
            };
        }
        if self.files.is_directory(at) { Ok(()) } else { Err(Refusal::NotADirectory.into()) }
    }

    /// Like [`State::create_directories`], but durable.
    pub(super) fn prepare_directories(&mut self, path: &Path) -> io::Result<()> {
        self.create_directories(path)?;
        path.ancestors().try_for_each(|ancestor| self.sync_directory(ancestor))
    }

    pub(super) fn sync_directory(&mut self, path: &Path) -> io::Result<()> {
        Ok(self.files.sync_directory(self.find(path)?)?)
    }

    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let entry = |(name, number): (Arc<OsStr>, InodeNumber)| {
            let Attributes { len, is_directory, .. } = self.files.attributes(number)?;
            Ok(DirectoryEntry { name: name.to_string_lossy().into_owned(), len, is_directory, modified: None })
        };
        self.files.list(self.find(path)?)?.into_iter().map(entry).collect()
    }

    pub(super) fn exists(&self, path: &Path) -> io::Result<bool> {
        match self.find(path) {
            Err(Refusal::NotFound) => Ok(false),
            found => Ok(found.map(|_| true)?),
        }
    }

    /// All files, ordered by path.
    pub(super) fn files(&self) -> Vec<(PathBuf, InodeNumber)> {
        let mut files = Vec::new();
        self.collect_files(ROOT, Path::new("/"), &mut files);
        files
    }

    fn collect_files(&self, directory: InodeNumber, path: &Path, files: &mut Vec<(PathBuf, InodeNumber)>) {
        for (name, number) in self.files.list(directory).unwrap_or_default() {
            let path = path.join(&*name);
            if self.files.is_directory(number) {
                self.collect_files(number, &path, files);
            } else {
                files.push((path, number));
            }
        }
    }
}
