//! Names of image directories: `<database>/@<incarnation>`, with `/` of a database's name written as `+`, so that each
//! database is one directory whatever its name holds.

use std::path::{Path, PathBuf};

use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Incarnation;

/// The directory of a database below `root`.
pub(super) fn database_directory(root: &Path, database: &DatabaseName) -> PathBuf {
    root.join(database.as_str().replace('/', "+"))
}

/// The directory of an incarnation below `root`.
pub(super) fn image_directory(root: &Path, database: &DatabaseName, incarnation: Incarnation) -> PathBuf {
    database_directory(root, database).join(format!("@{incarnation}"))
}

/// The database that has a directory with this name, if there can be one.
pub(super) fn parse_database(name: &str) -> Option<DatabaseName> {
    if name.contains('/') { None } else { name.replace('+', "/").parse().ok() }
}

/// The incarnation that has a directory with this name, if there can be one.
pub(super) fn parse_incarnation(name: &str) -> Option<Incarnation> {
    u64::from_str_radix(name.strip_prefix('@')?, 16).ok().map(Incarnation).filter(|it| name == format!("@{it}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_database_has_one_directory_that_reads_back() {
        let root = Path::new("/r");
        for name in ["app", "tenants/acme", "a/b/c", "..a/b..", "a.b-c_d"] {
            let database: DatabaseName = name.parse().unwrap();
            let directory = database_directory(root, &database);
            assert_eq!(directory.parent(), Some(root));
            assert_eq!(parse_database(directory.file_name().unwrap().to_str().unwrap()), Some(database));
        }
        for name in ["", "a++b", "+a", "a b", ".", "a/b", "@1"] {
            assert_eq!(parse_database(name), None, "{name:?}");
        }
    }

    #[test]
    fn only_the_spelling_written_is_an_incarnation() {
        assert_eq!(parse_incarnation("@12"), Some(Incarnation(0x12)));
        for name in ["12", "@", "@01", "@+1", "@1.old", "@-1"] {
            assert_eq!(parse_incarnation(name), None, "{name:?}");
        }
    }
}
