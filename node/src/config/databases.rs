//! The databases in `agent.yml` and `seawall.yml`: their files and their names.

use std::borrow::Cow;
use std::fmt;
use std::path::{Path, PathBuf};

use schemars::{JsonSchema, Schema, SchemaGenerator};
use seawall_agent::{InvalidSearch, Search};
use seawall_proto::database_name::DatabaseName;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::Spanned;

use super::document::{ConfigError, Document, line};
use super::written::Written;

/// What makes a path a pattern.
const SPECIAL: &[char] = &['*', '?', '[', '{'];

/// One database that an agent captures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseConfig {
    /// The SQLite file.
    pub path: PathBuf,
    /// The name in the cluster.
    pub name: DatabaseName,
}

/// The databases that are listed one by one, and the searches for others, from the entries under `key`.
pub(super) fn parse_databases(
    document: &Document<'_>,
    key: &str,
    raw: &[Spanned<RawDatabases>],
) -> Result<(Vec<DatabaseConfig>, Vec<Search>), ConfigError> {
    let (mut databases, mut searches): (Vec<DatabaseConfig>, Vec<Search>) = (Vec::new(), Vec::new());
    for entry in raw {
        let at = entry.referenced.line();
        let one = match &entry.value {
            RawDatabases::Files(text) => {
                let text = Spanned::new(text.clone(), entry.referenced, entry.defined);
                files(document, key, at, &document.path(key, &text)?)?
            }
            RawDatabases::Keys(keys) => keys.parse(document, key, at)?,
        };
        let database = match one {
            Files::One(database) => database,
            Files::Many(search) => {
                searches.push(search);
                continue;
            }
        };
        if let Some(other) = databases.iter().find(|other| other.path == database.path) {
            let problem = format!("{key}: {} is already listed as `{}`", database.path.display(), other.name);
            return Err(document.at(at, problem));
        }
        if databases.iter().any(|other| other.name == database.name) {
            let problem = format!(
                "{key}: the name `{}` is used twice: rename one of them, such as {{ path: {}, name: other }}",
                database.name,
                database.path.display()
            );
            return Err(document.at(at, problem));
        }
        databases.push(database);
    }
    if databases.is_empty() && searches.is_empty() {
        return Err(document.at(1, format!("{key}: list at least one database, such as [ app.db ]")));
    }
    Ok((databases, searches))
}

/// What an entry refers to.
enum Files {
    One(DatabaseConfig),
    Many(Search),
}

/// The databases that an absolute path or pattern refers to, named after their files.
fn files(document: &Document<'_>, key: &str, at: u64, path: &Path) -> Result<Files, ConfigError> {
    let text = path.to_string_lossy();
    let Some(special) = text.find(SPECIAL) else {
        return Ok(Files::One(named_as_file(document, key, at, path)?));
    };
    let slash = text[..special].rfind('/').unwrap_or_default();
    let directory = if slash == 0 { "/" } else { &text[..slash] };
    let search = Search::new(directory.into(), &text[slash + 1..], "{path}".to_owned());
    search.map(Files::Many).map_err(|error| document.at(at, format!("{key}: {error}")))
}

fn named_as_file(document: &Document<'_>, key: &str, at: u64, path: &Path) -> Result<DatabaseConfig, ConfigError> {
    let name = path.file_name().unwrap_or_default().to_string_lossy().parse();
    let name = name.map_err(|error| {
        document.at(at, format!("{key}: {error}; or give it a name: {{ path: {}, name: app }}", path.display()))
    })?;
    Ok(DatabaseConfig { path: path.to_owned(), name })
}

// ---- the format of the list

/// An entry: a path or pattern alone, or with keys.
pub(super) enum RawDatabases {
    Files(String),
    Keys(Box<RawDatabase>),
}

impl<'de> Deserialize<'de> for RawDatabases {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;

        impl<'de> Visitor<'de> for Reader {
            type Value = RawDatabases;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a database: the path of its file, or `path` and `name`")
            }

            fn visit_str<E: Error>(self, files: &str) -> Result<RawDatabases, E> {
                Ok(RawDatabases::Files(files.to_owned()))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<RawDatabases, A::Error> {
                RawDatabase::deserialize(MapAccessDeserializer::new(map)).map(|keys| RawDatabases::Keys(Box::new(keys)))
            }
        }

        deserializer.deserialize_any(Reader)
    }
}

impl JsonSchema for RawDatabases {
    fn schema_name() -> Cow<'static, str> {
        "database".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = RawDatabase::json_schema(generator);
        schema.insert("type".to_owned(), vec!["object", "string"].into());
        schema
    }
}

/// Each entry is a path, a pattern such as `/srv/**/*.db`, or has these keys.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawDatabase {
    /// The SQLite file. Default: none; required without `dir`.
    path: Option<Written<PathBuf>>,
    /// A directory to search, without following symbolic links. Default: none; required without `path`.
    dir: Option<Written<PathBuf>>,
    /// `*.db`, or `**/*.db` to include subdirectories. Default: none; required with `dir`.
    pattern: Option<Written<String>>,
    /// Up to 200 letters, digits, `.`, `_`, `-`, in parts joined by `/`. With `dir`, `{path}` is the file's relative
    /// path, and `{stem}` that path without the extension. Default: the file's name; with `dir`, `{path}`.
    name: Option<Written<String>>,
}

impl RawDatabase {
    fn parse(&self, document: &Document<'_>, key: &str, at: u64) -> Result<Files, ConfigError> {
        let Self { path, dir, pattern, name } = self;
        let incomplete = |problem: &str| Err(document.at(at, format!("{key}: {problem}")));
        match (path, dir, pattern, name) {
            (Some(path), None, None, name) => {
                let path = document.path(&format!("{key}.path"), path)?;
                let Some(name) = name else { return Ok(Files::One(named_as_file(document, key, at, &path)?)) };
                Ok(Files::One(DatabaseConfig { path, name: document.value(&format!("{key}.name"), name)? }))
            }
            (None, Some(dir), Some(pattern), name) => {
                let name_text = match name {
                    Some(name) => document.value(&format!("{key}.name"), name)?,
                    None => "{path}".to_owned(),
                };
                let pattern_text: String = document.value(&format!("{key}.pattern"), pattern)?;
                let search = Search::new(document.path(&format!("{key}.dir"), dir)?, &pattern_text, name_text);
                search.map(Files::Many).map_err(|error| match (&error, name) {
                    (InvalidSearch::Pattern(_), _) | (_, None) => {
                        document.at(line(pattern), format!("{key}.pattern: {error}"))
                    }
                    (_, Some(name)) => document.at(line(name), format!("{key}.name: {error}")),
                })
            }
            (Some(_), Some(_), ..) => {
                incomplete("`path` and `dir` cannot be combined: use `path` for one database, `dir` for many")
            }
            (Some(_), None, Some(_), _) => {
                incomplete("`pattern` cannot be combined with `path`: replace `path` with `dir`, or remove `pattern`")
            }
            (None, Some(_), None, _) => {
                incomplete("`pattern` is missing: say which files in `dir` are databases, such as `**/*.db`")
            }
            (None, None, ..) => incomplete("`path` is missing: set it, or `dir` and `pattern` for many databases"),
        }
    }
}
