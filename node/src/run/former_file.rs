//! Finds the file of a database that a pattern found. Pure.

use std::path::{Path, PathBuf};

use seawall_agent::Search;
use seawall_proto::database_name::DatabaseName;

/// Where `searches` would find a database of this name. `label` is that of an agent that has shipped it, `HOST:PATH`; it
/// tells what the name does not, such as the extension. Of several paths, only those that are most like it are left.
pub(super) fn paths_of(searches: &[Search], name: &DatabaseName, label: Option<&str>) -> Vec<PathBuf> {
    let former = label.and_then(|label| label.split_once(':')).map(|(_, path)| Path::new(path));
    let mut paths: Vec<PathBuf> = searches.iter().filter_map(|search| search.path_of(name, former)).collect();
    // The directories above may be called differently on this machine.
    let likeness = |path: &Path| {
        let theirs = former.into_iter().flat_map(|former| former.components().rev());
        path.components().rev().zip(theirs).take_while(|(ours, theirs)| ours == theirs).count()
    };
    let most = paths.iter().map(|path| likeness(path)).max();
    paths.retain(|path| Some(likeness(path)) == most);
    paths.dedup();
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(searches: &[(&str, &str, &str)], name: &str, label: Option<&str>) -> Vec<String> {
        let search = |(directory, pattern, name): &(&str, &str, &str)| {
            Search::new(directory.into(), pattern, (*name).to_owned()).unwrap()
        };
        let searches: Vec<Search> = searches.iter().map(search).collect();
        paths_of(&searches, &name.parse().unwrap(), label).iter().map(|path| path.display().to_string()).collect()
    }

    #[test]
    fn the_former_path_decides_between_patterns() {
        let both = [("/srv/a", "*.db", "{path}"), ("/srv/b", "*.db", "{path}")];
        assert_eq!(paths(&both, "y.db", None), ["/srv/a/y.db", "/srv/b/y.db"]);
        assert_eq!(paths(&both, "y.db", Some("old:/data/b/y.db")), ["/srv/b/y.db"]);
        assert_eq!(paths(&both, "y.db", Some("old:/data/c/y.db")).len(), 2);
    }

    #[test]
    fn the_former_path_has_the_extension_that_the_name_lacks() {
        let open = [("/srv", "**/*.{db,sqlite3}", "{stem}")];
        assert!(paths(&open, "eu/acme", None).is_empty());
        assert_eq!(paths(&open, "eu/acme", Some("old:/data/eu/acme.sqlite3")), ["/srv/eu/acme.sqlite3"]);
        assert!(paths(&open, "eu/acme", Some("old:/data/eu/acme.dat")).is_empty(), "the pattern never found it");
    }
}
