//! Finds backups that a database may have, although it has none under its name. It would otherwise begin a new history:
//! the application might start empty, and the old backups would silently grow stale.
//!
//! The places are a short, fixed list. Nothing is ever restored from them, because only people can tell whose they are.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use seawall_destination::Destination;
use seawall_host::{disk, time};
use seawall_litestream::Replica;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::GENERATIONS;
use seawall_server::node::Node;
use seawall_server::restore::{DestinationSource, Listing, RestoreSource, SearchScope};

use super::StartError;
use crate::config::{AgentConfig, DatabaseConfig};
use crate::location::{BackupLocation, Unanswered};

/// How long a start waits for destinations if no file depends on their answer.
const LOOK_TIMEOUT: Duration = Duration::from_secs(5);

/// What `location` has of a `database` whose file is missing, besides backups under its name, and what to do about
/// each. `others` are the databases on this machine.
///
/// # Errors
/// Why the location does not answer.
pub(super) async fn overlooked_backups(
    location: &BackupLocation,
    database: &DatabaseConfig,
    others: &[DatabaseConfig],
) -> Result<Vec<String>, Unanswered> {
    let BackupLocation::Destination(destination) = location else { return Ok(Vec::new()) };
    let (url, name) = (url_of(&**destination), &database.name);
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
    found.extend(under_another_name(destination, database, others).await?);
    Ok(found)
}

/// Refuses the listed databases that have a file, and would begin a new history next to their old one.
///
/// # Errors
/// Where that is, and what to do.
pub(crate) async fn refuse_renamed_files(node: &Node, agent: &AgentConfig) -> Result<(), StartError> {
    let mut unknown = Vec::new();
    for database in &agent.databases {
        if node.replica().database(&database.name).is_none() && disk::exists(&database.path).await.unwrap_or(false) {
            unknown.push(database.clone());
        }
    }
    refuse_renamed(node, &unknown, &agent.databases, false).await
}

/// The same for patterns that would find none of the databases with these `names`, which have histories.
pub(super) async fn refuse_renamed_patterns(
    node: &Node,
    agent: &AgentConfig,
    names: &[DatabaseName],
) -> Result<(), StartError> {
    let renamed = names.iter().flat_map(|name| agent.searches.iter().filter_map(|search| search.with_extension(name)));
    let renamed: Vec<DatabaseConfig> = renamed.map(|(path, name)| DatabaseConfig { path, name }).collect();
    refuse_renamed(node, &renamed, &agent.databases, node.replica().database_count() == 0).await
}

/// Looks at the destinations that answer in time: an outage must not prevent a start. If `may_have_more` databases,
/// the URLs are checked even if none is `unknown`.
async fn refuse_renamed(
    node: &Node,
    unknown: &[DatabaseConfig],
    others: &[DatabaseConfig],
    may_have_more: bool,
) -> Result<(), StartError> {
    let destinations = node.destinations().list();
    let looks = destinations.iter().map(|named| refuse_at(&named.destination, unknown, others, may_have_more));
    time::timeout(LOOK_TIMEOUT, try_join_all(looks)).await.map_or(Ok(()), |looked| looked.map(drop))
}

async fn refuse_at(
    destination: &Arc<dyn Destination>,
    unknown: &[DatabaseConfig],
    others: &[DatabaseConfig],
    may_have_more: bool,
) -> Result<(), StartError> {
    for database in unknown {
        let DatabaseConfig { path, name } = database;
        if listing_of(destination, name).await.is_ok_and(|own| own.newest.is_none())
            && let Ok(Some(found)) = under_another_name(destination, database, others).await
        {
            return Err(StartError(format!("{} would begin a new backup as `{name}`, but {found}", path.display())));
        }
    }
    if may_have_more && let Ok(Some(found)) = at_the_url_itself(&**destination, Path::new("FILE")).await {
        return Err(StartError(format!("the databases would begin new backups, but {found}")));
    }
    Ok(())
}

/// Where `destination` has backups that `database` had under another name, and what to do.
async fn under_another_name(
    destination: &Arc<dyn Destination>,
    DatabaseConfig { path, name }: &DatabaseConfig,
    others: &[DatabaseConfig],
) -> Result<Option<String>, Unanswered> {
    let url = url_of(&**destination);
    for other in other_names(path, name) {
        if others.iter().any(|database| database.name == other) {
            continue;
        }
        let listing = listing_of(destination, &other).await?;
        // An encrypted destination does not say which file that was.
        if listing.newest.is_some() && (listing.writer.is_empty() || has_file_name(&listing.writer, path)) {
            return Ok(Some(format!(
                "{url}/{other} has backups of a file of that name. To continue them, call the database `{other}` and \
                 not `{name}`: list it as `{}`, or give that URL on the command line. If it is another database, \
                 choose any other name",
                entry(path, other.as_str())
            )));
        }
    }
    at_the_url_itself(&**destination, path).await
}

/// What to do if the URL of `destination` is that of a database, as on the command line. Its file may be at `path`.
async fn at_the_url_itself(destination: &dyn Destination, path: &Path) -> Result<Option<String>, Unanswered> {
    let url = url_of(destination);
    let records = destination.as_stored().unwrap_or(destination).list(GENERATIONS).await?;
    Ok(url.rsplit_once('/').filter(|_| !records.is_empty()).map(|(parent, name)| {
        format!(
            "{url} has the backups of a database called `{name}`. To continue them, shorten the destination to \
             `{parent}`, and list the database as `{}`. If it is another database, choose another URL",
            entry(path, name)
        )
    }))
}

async fn listing_of(destination: &Arc<dyn Destination>, name: &DatabaseName) -> Result<Listing, Unanswered> {
    Ok(DestinationSource::new(Arc::clone(destination), name.clone()).list(SearchScope::Narrow).await?)
}

fn url_of(destination: &dyn Destination) -> &str {
    destination.url().trim_end_matches('/')
}

/// An entry for `databases` in `seawall.yml`.
fn entry(path: &Path, name: &str) -> String {
    format!("{{ path: {}, name: {name} }}", serde_json::Value::from(path.to_string_lossy()))
}

/// Whether a `writer`, a host and a path, has a file that is called like the one at `path`.
pub(super) fn has_file_name(writer: &str, path: &Path) -> bool {
    Path::new(writer).file_name() == path.file_name()
}

/// The other obvious names of a database. One that is called after its file may have had the extension, or not. And
/// the last part of a destination's URL becomes the name if that URL is given on the command line.
fn other_names(path: &Path, name: &DatabaseName) -> Vec<DatabaseName> {
    let [Some(long), Some(short)] = [path.file_name(), path.file_stem()].map(|part| part?.to_str()) else {
        return Vec::new();
    };
    let (directory, last) = name.as_str().split_at(name.as_str().rfind('/').map_or(0, |slash| slash + 1));
    let other = [(long, short), (short, long)].into_iter().find(|(one, _)| *one == last);
    let other = other.map(|(_, other)| format!("{directory}{other}"));
    let below = (last != long).then(|| format!("{name}/{long}"));
    other.into_iter().chain(below).filter_map(|other| other.parse().ok()).filter(|other| other != name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_may_have_been_called_after_its_file_with_or_without_the_extension() {
        let others = |path: &str, name: &str| {
            other_names(Path::new(path), &name.parse().unwrap()).iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(others("/srv/app.db", "app.db"), ["app"]);
        assert_eq!(others("/srv/eu/app.db", "eu/app.db"), ["eu/app"]);
        assert_eq!(others("/srv/app.db", "app"), ["app.db", "app/app.db"]);
        assert_eq!(others("/srv/app.db", "shop"), ["shop/app.db"]);
        assert!(others("/srv/app", "app").is_empty());
    }
}
