//! The SOURCE of a restore, as it is written on the command line.

use std::path::PathBuf;
use std::str::FromStr;

use seawall_host::net::Address;
use seawall_proto::database_name::DatabaseName;

/// Where databases are to be restored from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocationUrl {
    /// `seawall://HOST:PORT,HOST:PORT`: nodes, any of which will do.
    Cluster(Vec<Address>),
    /// The URL of a destination.
    Destination(String),
}

/// Where a database is to be restored from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceUrl {
    /// The cluster or destination. At a destination, only the last part of the path names the database; everything
    /// before it belongs to the destination's root.
    pub location: LocationUrl,
    /// The database.
    pub database: DatabaseName,
}

/// A text that names no source.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0}; write seawall://HOST:PORT,…/DATABASE, or a destination's URL followed by the database, such as \
    file:///backups/app or s3://bucket/prefix/app"
)]
pub struct InvalidSource(String);

/// A text that names no place.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}; write seawall://HOST:PORT,… or a destination's URL, such as file:///backups or s3://bucket/prefix")]
pub struct InvalidLocation(String);

impl FromStr for LocationUrl {
    type Err = InvalidLocation;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let Parts { scheme, path, query } = take_apart(text).map_err(InvalidLocation)?;
        if scheme != "seawall" {
            return Ok(Self::Destination(format!("{scheme}://{path}{query}")));
        }
        match split_nodes(&path) {
            Some((_, database)) => Err(InvalidLocation(format!(
                "`{text}` names a database, but this needs the whole cluster: leave out /{database}"
            ))),
            None => parse_nodes(&path).map(Self::Cluster).map_err(InvalidLocation),
        }
    }
}

impl FromStr for SourceUrl {
    type Err = InvalidSource;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let Parts { scheme, path, query } = take_apart(text).map_err(InvalidSource)?;
        let none = || InvalidSource(format!("`{}` names no database", text.trim_end_matches('/')));
        let split = if scheme == "seawall" { split_nodes(&path) } else { path.rsplit_once('/') };
        let (root, database) = split.filter(|(_, database)| !database.is_empty()).ok_or_else(none)?;
        let database = database.parse().map_err(|error| InvalidSource(format!("{error}")))?;
        let location = match scheme {
            "seawall" => LocationUrl::Cluster(parse_nodes(root).map_err(InvalidSource)?),
            "file" if root.is_empty() => LocationUrl::Destination("file:///".to_owned()),
            _ => LocationUrl::Destination(format!("{scheme}://{root}{query}")),
        };
        Ok(Self { location, database })
    }
}

/// A URL in parts.
struct Parts<'a> {
    scheme: &'a str,
    /// What follows, without slashes at its end; absolute for a directory.
    path: String,
    /// With its question mark; empty if there is none.
    query: String,
}

fn take_apart(text: &str) -> Result<Parts<'_>, String> {
    let (scheme, rest) = text.split_once("://").ok_or_else(|| format!("`{text}` is not a URL"))?;
    // File names may contain question marks.
    let (path, query) = match rest.split_once('?') {
        Some((rest, query)) if scheme != "file" => (rest, format!("?{query}")),
        _ => (rest, String::new()),
    };
    if scheme != "file" {
        return Ok(Parts { scheme, path: path.trim_end_matches('/').to_owned(), query });
    }
    if path.is_empty() {
        return Err(format!("`{text}` names no directory"));
    }
    // Relative to the working directory; the components drop `.` and doubled slashes.
    let path = std::path::absolute(path).map_err(|error| error.to_string())?;
    let path: PathBuf = path.components().collect();
    let path = path.to_str().ok_or("the path is not UTF-8")?;
    Ok(Parts { scheme, path: path.to_owned(), query })
}

/// Splits what follows `seawall://` into the nodes and the database. The path of a socket has slashes of its own.
fn split_nodes(path: &str) -> Option<(&str, &str)> {
    let slash = if path.starts_with("unix:/") { path.find(".sock/")? + ".sock".len() } else { path.find('/')? };
    Some((&path[..slash], &path[slash + 1..]))
}

fn parse_nodes(text: &str) -> Result<Vec<Address>, String> {
    text.split(',').map(|node| node.parse().map_err(|error| format!("{error}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takes_clusters_and_destinations() {
        let nodes = LocationUrl::Cluster(vec!["a:1".parse().unwrap(), "[::1]:2".parse().unwrap()]);
        let cluster = "seawall://a:1,[::1]:2/tenants/acme".parse::<SourceUrl>().unwrap();
        assert_eq!(cluster, SourceUrl { location: nodes.clone(), database: "tenants/acme".parse().unwrap() });
        assert_eq!("seawall://a:1,[::1]:2/".parse(), Ok(nodes));
        for (text, expected) in [
            ("file:///backups/app", "file:///backups"),
            ("file:///backups/./x//app/", "file:///backups/x"),
            ("file:///app", "file:///"),
            ("s3://bucket/app", "s3://bucket"),
            ("s3://bucket/a/b/app/", "s3://bucket/a/b"),
            ("s3://bucket/a/app?endpoint=http://x/y", "s3://bucket/a?endpoint=http://x/y"),
        ] {
            let location = LocationUrl::Destination(expected.to_owned());
            assert_eq!(expected.parse(), Ok(location.clone()), "{text}");
            assert_eq!(text.parse(), Ok(SourceUrl { location, database: "app".parse().unwrap() }), "{text}");
        }
        let here = std::path::absolute("backups").unwrap();
        let location = LocationUrl::Destination(format!("file://{}", here.display()));
        assert_eq!("file://backups/".parse(), Ok(location.clone()));
        let found = "file://backups/app".parse::<SourceUrl>().unwrap();
        assert_eq!(found, SourceUrl { location, database: "app".parse().unwrap() });
    }

    #[test]
    fn takes_the_socket_of_a_single_machine() {
        let location = LocationUrl::Cluster(vec!["unix:/srv/node.sock".parse().unwrap()]);
        assert_eq!("seawall://unix:/srv/node.sock".parse(), Ok(location.clone()));
        let found = "seawall://unix:/srv/node.sock/tenants/acme".parse::<SourceUrl>().unwrap();
        assert_eq!(found, SourceUrl { location, database: "tenants/acme".parse().unwrap() });
    }

    #[test]
    fn refuses_the_rest_with_an_example() {
        for text in ["", "app", "/backups/app", "seawall://a:1", "seawall://a/app", "seawall://a:1/", "s3://bucket"] {
            let error = text.parse::<SourceUrl>().unwrap_err();
            assert!(error.to_string().contains("file:///backups/app"), "{text}: {error}");
        }
        assert!("s3://bucket/@1".parse::<SourceUrl>().is_err());
        for text in ["", "app", "/backups", "file://", "seawall://a", "seawall://a:1/app"] {
            let error = text.parse::<LocationUrl>().unwrap_err();
            assert!(error.to_string().contains("file:///backups or"), "{text}: {error}");
        }
    }
}
