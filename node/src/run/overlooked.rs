//! Finds backups that a missing database may have, although a restore sees none. The application would otherwise start
//! with an empty database, as if this were its first start.

use std::path::Path;

use seawall_litestream::Replica;
use seawall_proto::database_name::DatabaseName;
use seawall_server::restore::SearchScope;

use crate::location::{BackupLocation, Unanswered};

/// What `location` has of the database at `path` besides backups called `name`, and what to do about each. `is_taken`
/// says whether another database on this machine has a name.
///
/// # Errors
/// Why the location does not answer.
pub(super) async fn overlooked_backups(
    location: &BackupLocation,
    (path, name): (&Path, &DatabaseName),
    is_taken: impl Fn(&DatabaseName) -> bool,
) -> Result<Vec<String>, Unanswered> {
    let BackupLocation::Destination(destination) = location else { return Ok(Vec::new()) };
    let url = destination.url().trim_end_matches('/');
    let mut found = Vec::new();

    let prefix = format!("{name}/");
    let listed = destination.list(&prefix).await?;
    let files = listed.iter().filter_map(|object| Some((object.name.strip_prefix(&prefix)?.to_owned(), object.size)));
    if Replica::of(files).is_ok() {
        found.push(format!(
            "{url}/{name} has a replica of Litestream. Stop Litestream, import the replica, and start again: seawall \
             import {url}/{name} {url}/{name}"
        ));
    }

    if let Some(other) = other_name(path, name).filter(|other| !is_taken(other)) {
        let listing = location.source(&other).list(SearchScope::Narrow).await?;
        // An encrypted destination does not say which file that was.
        if listing.newest.is_some() && (listing.writer.is_empty() || has_file_name(&listing.writer, path)) {
            found.push(format!(
                "{url}/{other} has backups of a file of that name. To continue with them, call the database `{other}` \
                 and not `{name}`. If it is another database, choose any other name"
            ));
        }
    }
    Ok(found)
}

/// Whether a `writer`, a host and a path, has a file that is called like the one at `path`.
pub(super) fn has_file_name(writer: &str, path: &Path) -> bool {
    Path::new(writer).file_name() == path.file_name()
}

/// The other obvious name of a database that is called after its file: with the extension, or without it.
fn other_name(path: &Path, name: &DatabaseName) -> Option<DatabaseName> {
    let (long, short) = (path.file_name()?.to_str()?, path.file_stem()?.to_str()?);
    let other = [(long, short), (short, long)].into_iter().find(|(one, _)| *one == name.as_str())?.1;
    other.parse().ok().filter(|other| other != name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_may_have_been_called_after_its_file_with_or_without_the_extension() {
        let other = |path: &str, name: &str| other_name(Path::new(path), &name.parse().unwrap());
        assert_eq!(other("/srv/app.db", "app.db").unwrap().as_str(), "app");
        assert_eq!(other("/srv/app.db", "app").unwrap().as_str(), "app.db");
        assert_eq!(other("/srv/app.db", "shop"), None);
        assert_eq!(other("/srv/app", "app"), None);
    }
}
