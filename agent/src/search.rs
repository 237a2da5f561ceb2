//! Which files of a directory are databases to ship, and their names. Pure.

use std::path::{Path, PathBuf};

use globset::{GlobBuilder, GlobMatcher};
use seawall_proto::database_name::{DatabaseName, InvalidDatabaseName};

use crate::DatabaseConfig;

/// In a name: the file's path below the directory.
const PATH: &str = "{path}";
/// In a name: the same without what follows the last dot of the file's name.
const STEM: &str = "{stem}";

/// The databases of a directory, now and later.
#[derive(Clone, Debug)]
pub struct Search {
    directory: PathBuf,
    pattern: GlobMatcher,
    name: String,
    /// Claim them even while another agent is shipping them.
    pub take_over: bool,
}

/// A search that is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSearch {
    /// The pattern.
    #[error("{0}: use a pattern for paths in the directory, such as `*.db`, or `**/*.db` to include subdirectories")]
    Pattern(String),
    /// The name is the same for every file.
    #[error(
        "`{0}` would be the name of every database: add `{{path}}` (the file's path in the directory), or `{{stem}}` \
         (the same without `.db`)"
    )]
    SameName(String),
    /// The text of the name around the path.
    #[error(transparent)]
    Name(InvalidDatabaseName),
}

impl PartialEq for Search {
    fn eq(&self, other: &Self) -> bool {
        let settings = |it: &Self| (it.directory.clone(), it.pattern.glob().clone(), it.name.clone(), it.take_over);
        settings(self) == settings(other)
    }
}

impl Eq for Search {}

impl Search {
    /// Finds files below `directory` whose path from there matches `pattern`. In `name`, `{path}` stands for that path, and `{stem}`
    /// for the same without its extension.
    ///
    /// # Errors
    /// [`InvalidSearch`].
    pub fn new(directory: PathBuf, pattern: &str, name: String) -> Result<Self, InvalidSearch> {
        let glob = GlobBuilder::new(pattern).literal_separator(true).build();
        let pattern = glob.map_err(|error| InvalidSearch::Pattern(error.to_string()))?.compile_matcher();
        if !name.contains(PATH) && !name.contains(STEM) {
            return Err(InvalidSearch::SameName(name));
        }
        named(&name, "a").map_err(InvalidSearch::Name)?;
        Ok(Self { directory, pattern, name, take_over: false })
    }

    /// Where it searches.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Whether there may be databases in a subdirectory of the directory.
    pub(crate) fn goes_into(&self, subdirectory: &Path) -> bool {
        let Ok(below) = subdirectory.strip_prefix(&self.directory) else { return false };
        let pattern = self.pattern.glob().glob();
        pattern.contains("**") || below.components().count() <= pattern.matches('/').count()
    }

    /// Whether a database could have this name.
    pub fn may_find(&self, name: &DatabaseName) -> bool {
        let placeholder = if self.name.contains(PATH) { PATH } else { STEM };
        let Some((before, after)) = self.name.split_once(placeholder) else { return false };
        name.as_str().starts_with(before) && name.as_str().ends_with(after.rsplit('}').next().unwrap_or(after))
    }

    /// The file of a database with this name, if the name tells, or else the `former` path of that file.
    pub fn path_of(&self, name: &DatabaseName, former: Option<&Path>) -> Option<PathBuf> {
        let former_extension = || {
            let file = former?.file_name()?.to_str()?;
            Some(file.rfind('.').filter(|dot| *dot > 0).map_or("", |dot| &file[dot..]))
        };
        let ((before, after), extension) = match self.name.split_once(PATH) {
            Some(around) => (around, ""),
            None => (self.name.split_once(STEM)?, self.extension().or_else(former_extension)?),
        };
        let below = name.as_str().strip_prefix(before)?.strip_suffix(after)?;
        let path = self.directory.join(format!("{below}{extension}"));
        matches!(self.database(&path), Some(Ok(found)) if found.name == *name).then_some(path)
    }

    /// The file that had this `name` if names had no extension, and the name that it has now.
    pub fn with_extension(&self, name: &DatabaseName) -> Option<(PathBuf, DatabaseName)> {
        let path = Self { name: self.name.replace(PATH, STEM), ..self.clone() }.path_of(name, None)?;
        let found = self.database(&path)?.ok()?;
        (found.name != *name).then_some((path, found.name))
    }

    /// What the names of all files end with, from the last dot on; `None` if the pattern leaves that open.
    fn extension(&self) -> Option<&str> {
        let pattern = self.pattern.glob().glob();
        let extension = &pattern[pattern.rfind('.')?..];
        (!extension.contains(['*', '?', '[', ']', '{', '}', ',', '/', '\\'])).then_some(extension)
    }

    /// The database in the file at `path`, if it matches.
    ///
    /// # Errors
    /// If the file's path is not valid as the name of a database.
    pub(crate) fn database(&self, path: &Path) -> Option<Result<DatabaseConfig, InvalidDatabaseName>> {
        let below = path.strip_prefix(&self.directory).ok()?;
        if !self.pattern.is_match(below) {
            return None;
        }
        let name = named(&self.name, &below.to_string_lossy());
        Some(name.map(|name| DatabaseConfig { path: path.to_owned(), take_over: self.take_over, name }))
    }
}

/// Whether an agent with the `listed` databases and these searches ships the file at `path` as `name`.
pub(crate) fn covers(listed: &[DatabaseConfig], searches: &[Search], name: &DatabaseName, path: &Path) -> bool {
    if let Some(listed) = listed.iter().find(|listed| listed.path == path || listed.name == *name) {
        return listed.path == path && listed.name == *name;
    }
    let found = searches.iter().find_map(|search| search.database(path));
    matches!(found, Some(Ok(found)) if found.name == *name)
}

/// The name for the file at `path` below the directory.
fn named(template: &str, path: &str) -> Result<DatabaseName, InvalidDatabaseName> {
    let file = path.rfind('/').map_or(0, |slash| slash + 1);
    let stem = path[file..].rfind('.').filter(|dot| *dot > 0).map_or(path, |dot| &path[..file + dot]);
    template.replace(PATH, path).replace(STEM, stem).parse()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(pattern: &str, name: &str, path: &str) -> Option<String> {
        let search = Search::new("/srv/tenants".into(), pattern, name.to_owned()).unwrap();
        let database = search.database(Path::new(path))?;
        Some(database.map_or_else(|error| error.to_string(), |database| database.name.to_string()))
    }

    #[test]
    fn a_pattern_is_for_paths_below_the_directory() {
        let name = |pattern, path| found(pattern, "tenants/{path}", path);
        assert_eq!(name("**/*.db", "/srv/tenants/acme.db").unwrap(), "tenants/acme.db");
        assert_eq!(name("**/*.db", "/srv/tenants/eu/acme.db").unwrap(), "tenants/eu/acme.db");
        assert_eq!(name("*.db", "/srv/tenants/eu/acme.db"), None);
        assert_eq!(name("**/*.db", "/srv/tenants/acme.db-wal"), None);
        assert_eq!(name("**/*.db", "/srv/other/acme.db"), None);
        assert_eq!(name("*.{db,sqlite3}", "/srv/tenants/a.sqlite3").unwrap(), "tenants/a.sqlite3");
    }

    #[test]
    fn only_subdirectories_that_the_pattern_reaches_are_searched() {
        let goes = |pattern, path| {
            Search::new("/srv".into(), pattern, "{path}".to_owned()).unwrap().goes_into(Path::new(path))
        };
        assert!(goes("*.db", "/srv") && !goes("*.db", "/srv/a") && !goes("**", "/other"));
        assert!(goes("*/*.db", "/srv/a") && !goes("*/*.db", "/srv/a/b"));
        assert!(goes("**/*.db", "/srv/a/b/c"));
    }

    #[test]
    fn a_name_may_leave_out_the_extension() {
        let name = |path| found("**", "t/{stem}", path).unwrap();
        assert_eq!(name("/srv/tenants/eu.west/acme.db"), "t/eu.west/acme");
        assert_eq!(name("/srv/tenants/eu.west/acme"), "t/eu.west/acme");
        assert_eq!(name("/srv/tenants/.hidden"), "t/.hidden");
        assert!(name("/srv/tenants/Acme Inc.db").contains("`t/Acme Inc` is not a database name"));
    }

    #[test]
    fn what_cannot_be_meant_is_refused() {
        let error = |pattern, name: &str| Search::new("/srv".into(), pattern, name.to_owned()).unwrap_err().to_string();
        assert!(error("[", "{path}").contains("`*.db`"));
        assert!(error("*", "tenants").contains("{path}"));
        assert!(error("*", "ten ants/{path}").contains("not a database name"));
    }

    #[test]
    fn it_is_known_which_names_could_be_found() {
        let search = Search::new("/srv".into(), "*.db", "tenants/{path}".to_owned()).unwrap();
        assert!(search.may_find(&"tenants/acme.db".parse().unwrap()));
        assert!(!search.may_find(&"shop".parse().unwrap()));
    }

    #[test]
    fn a_database_stays_if_both_its_file_and_its_name_do() {
        let listed = |path: &str, name: &str| DatabaseConfig {
            path: path.into(),
            name: name.parse().unwrap(),
            take_over: false,
        };
        let search = || vec![Search::new("/srv".into(), "*.db", "{stem}".to_owned()).unwrap()];
        let covers = |listed: &[DatabaseConfig], searches: &[Search]| {
            covers(listed, searches, &"app".parse().unwrap(), Path::new("/srv/app.db"))
        };
        assert!(covers(&[listed("/srv/app.db", "app")], &[]));
        assert!(covers(&[listed("/srv/other.db", "other")], &search()));
        assert!(!covers(&[listed("/srv/app.db", "shop")], &search()), "it has another name");
        assert!(!covers(&[listed("/srv/new.db", "app")], &search()), "the name is for another file");
        assert!(!covers(&[], &[]));
    }

    #[test]
    fn a_name_may_say_which_file_it_was() {
        let within = |pattern: &str, name: &str, template: &str| {
            let search = Search::new("/srv".into(), pattern, template.to_owned()).unwrap();
            search.path_of(&name.parse().unwrap(), None)
        };
        let path = |name, template| within("**/*.db", name, template);
        assert_eq!(path("tenants/eu/acme.db", "tenants/{path}"), Some("/srv/eu/acme.db".into()));
        assert_eq!(path("tenants/acme", "tenants/{path}"), None);
        assert_eq!(path("shop.db", "tenants/{path}"), None);
        assert_eq!(path("acme", "{stem}"), Some("/srv/acme.db".into()));
        assert_eq!(path("t/eu/acme.eu", "t/{stem}"), Some("/srv/eu/acme.eu.db".into()));
        assert_eq!(within("*", "acme", "{stem}"), None, "it may have had any extension");
        assert_eq!(within("*.{db,sqlite3}", "acme", "{stem}"), None);
    }
}
