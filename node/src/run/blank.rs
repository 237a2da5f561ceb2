//! Whether a database file has any content.

use std::io;
use std::path::{Path, PathBuf};

use seawall_host::disk::{File, OpenMode};
use seawall_host::{disk, local, task};

/// The headers of a database and of its first page, which is the root of the schema: SQLite's "Database File Format",
/// sections 1.3 and 1.6.
const HEADER_BYTES: usize = 108;

/// The file that `path` leads to, which may be missing.
pub(crate) async fn followed(path: &Path) -> PathBuf {
    let link = path.to_owned();
    task::blocking(move || local::place_of(&link)).await.unwrap_or_else(|_| path.to_owned())
}

/// Whether the database at `path` has no tables. Some programs create such a file although they only read: if Django's
/// `makemigrations` runs while an image is built, the image contains one.
pub(super) async fn is_blank(path: &Path) -> io::Result<bool> {
    // After a crash, the content may be in one of these. SQLite puts them next to the file that a link leads to.
    let path = followed(path).await;
    for suffix in ["-wal", "-journal"] {
        let mut beside = path.as_os_str().to_owned();
        beside.push(suffix);
        let beside = PathBuf::from(beside);
        if disk::exists(&beside).await? && !File::open(&beside, OpenMode::Read).await?.is_empty().await? {
            return Ok(false);
        }
    }
    let file = File::open(&path, OpenMode::Read).await?;
    Ok(has_no_tables(&file.read_at(0, HEADER_BYTES).await?, file.len().await?))
}

/// Whether a database file of `length` bytes that begins with `header` has an empty schema.
fn has_no_tables(header: &[u8], length: u64) -> bool {
    let number = |at: usize| header.get(at..at + 2).map(|bytes| u16::from_be_bytes([bytes[0], bytes[1]]));
    let page_size = number(16).map(|size| if size == 1 { 65536 } else { u64::from(size) });
    length == 0 || (page_size == Some(length) && number(103) == Some(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_database_of_one_page_without_tables_is_blank() {
        let header = |page_size: u16, tables: u16| {
            let mut header = [0; HEADER_BYTES];
            header[16..18].copy_from_slice(&page_size.to_be_bytes());
            header[103..105].copy_from_slice(&tables.to_be_bytes());
            header
        };
        assert!(has_no_tables(&[], 0));
        assert!(has_no_tables(&header(4096, 0), 4096));
        assert!(has_no_tables(&header(1, 0), 65536));
        assert!(!has_no_tables(&header(4096, 1), 4096));
        // What was dropped has left a page behind.
        assert!(!has_no_tables(&header(4096, 0), 8192));
        assert!(!has_no_tables(b"short", 5));
    }

    #[tokio::test]
    #[allow(clippy::disallowed_methods)]
    async fn a_database_whose_content_a_crash_left_next_to_it_is_not_blank() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        std::fs::write(path("app.db"), "").unwrap();
        std::os::unix::fs::symlink(path("app.db"), path("link.db")).unwrap();
        assert!(is_blank(&path("link.db")).await.unwrap());
        for beside in ["app.db-wal", "app.db-journal"] {
            std::fs::write(path(beside), "commits").unwrap();
            for database in ["app.db", "link.db"] {
                assert!(!is_blank(&path(database)).await.unwrap(), "{database} has {beside}");
            }
            std::fs::remove_file(path(beside)).unwrap();
        }
    }
}
