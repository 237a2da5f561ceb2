//! Golden files: what a version of a stored format looks like, so that no change of it goes unnoticed.
#![allow(clippy::disallowed_methods, reason = "the files are real ones")]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// A folder with the golden files of one format.
pub struct Golden {
    /// The folder of the crate: `env!("CARGO_MANIFEST_DIR")`.
    pub home: &'static str,
    /// The name of the folder, in the crate's `tests/golden`.
    pub name: &'static str,
}

impl Golden {
    /// The content of each file, by its path below the folder.
    pub fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        files_in(&self.folder())
    }

    /// Copies the files to `directory`, where a test may change them.
    pub fn copy_to(&self, directory: &Path) {
        write(directory, &self.files());
    }

    /// Makes the files in `directory` the golden ones, unless there are some already.
    pub fn keep_if_missing(&self, directory: &Path) {
        if !self.folder().exists() {
            write(&self.folder(), &files_in(directory));
        }
    }

    /// Checks that `directory` has the same files, with the same bytes.
    pub fn assert_same(&self, directory: &Path) {
        let (found, golden) = (files_in(directory), self.files());
        assert_eq!(Vec::from_iter(found.keys()), Vec::from_iter(golden.keys()));
        for (name, content) in &golden {
            assert!(found[name] == *content, "{} has changed: this needs a new version of the format", name.display());
        }
    }

    fn folder(&self) -> PathBuf {
        Path::new(self.home).join("tests/golden").join(self.name)
    }
}

/// Gives the file at `path` the next version. It has that in its eighth byte, and ends with a CRC32C.
pub fn make_newer(path: &Path) {
    let mut content = fs::read(path).unwrap();
    content.truncate(content.len() - 4);
    content[7] += 1;
    content.extend(b"something new");
    content.extend(crc32c::crc32c(&content).to_le_bytes());
    fs::write(path, content).unwrap();
}

/// The content of each file below `root`, by its path from there.
pub fn files_in(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let (mut files, mut left) = (BTreeMap::new(), vec![root.to_owned()]);
    while let Some(path) = left.pop() {
        if path.is_dir() {
            left.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else {
            let content = fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            files.insert(path.strip_prefix(root).unwrap().to_owned(), content);
        }
    }
    files
}

fn write(root: &Path, files: &BTreeMap<PathBuf, Vec<u8>>) {
    for (name, content) in files {
        let path = root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
}
