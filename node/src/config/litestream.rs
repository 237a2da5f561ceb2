//! Reads `litestream.yml`, so that nobody has to rewrite it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use seawall_destination::DestinationOptions;
use seawall_server::restore::{LocationUrl, SourceUrl};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};
use url::Url;

use super::document::{ConfigError, Document, Environment, Raw, line};
use super::expand::literal;

/// Stores whose URLs name the endpoint behind the bucket.
const S3_PROVIDERS: [&str; 4] = [".backblazeb2.com", ".digitaloceanspaces.com", ".filebase.com", ".scw.cloud"];

/// The settings of a `litestream.yml`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LitestreamConfig {
    /// The entries of `dbs`.
    pub(super) databases: Vec<LitestreamDatabase>,
    /// How often to take a snapshot.
    pub(super) snapshot_interval: Option<Duration>,
    /// How long to keep history.
    pub(super) retention: Option<Duration>,
    /// Keys that Seawall does not have, such as `dbs[0].meta-path`.
    pub(super) unsupported: Vec<String>,
}

/// One database with its replica, or a directory of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LitestreamDatabase {
    /// The SQLite file, or the directory.
    pub(super) path: PathBuf,
    /// Which files in the directory are databases, like `dbs.pattern` of an `agent.yml`; `None` for a single one.
    pub(super) pattern: Option<String>,
    /// Where the replica is, as the URL of a destination. The replicas of a directory's databases are below it, at the
    /// paths that the files have in the directory.
    pub(super) url: String,
    /// The options of the destination.
    pub(super) options: DestinationOptions,
    /// How often to upload changes.
    pub(super) upload_interval: Option<Duration>,
}

impl LitestreamConfig {
    /// Parses the text of the configuration file at `file`, whose directory relative paths start from. As in
    /// Litestream, `$VAR` and `${VAR}` stand for environment variables, and variables that are not set are empty.
    ///
    /// # Errors
    /// [`ConfigError`] with file, line and advice.
    pub(super) fn parse(file: &Path, text: &str, environment: Environment<'_>) -> Result<Self, ConfigError> {
        let reader = Reader { document: Document::new(file, environment), environment };
        let raw: RawFile = reader.document.parse(text)?;
        // Settings for all replicas are at the top level.
        let mut all: RawReplica = reader.document.parse(text)?;
        let unsupported = std::mem::take(&mut all.other).into_keys();
        let unsupported = unsupported.filter(|key| !matches!(key.as_str(), "dbs" | "snapshot"));
        let advise = |key: String| if key == "exec" { "exec (use `seawall run -- COMMAND`)".to_owned() } else { key };
        let mut unsupported: Vec<String> = unsupported.map(advise).collect();
        let snapshot = raw.snapshot.unwrap_or_default();
        unsupported.extend(snapshot.other.into_keys().map(|key| format!("snapshot.{key}")));
        let mut databases = Vec::new();
        for (index, entry) in raw.dbs.into_iter().enumerate() {
            unsupported.extend(entry.other.keys().map(|key| format!("dbs[{index}].{key}")));
            let replicas = entry.replica.iter().chain(entry.replicas.iter().flatten());
            unsupported
                .extend(replicas.flat_map(|it| it.other.keys()).map(|key| format!("dbs[{index}].replica.{key}")));
            databases.push(reader.database(&entry, &all)?);
        }
        Ok(Self {
            databases,
            snapshot_interval: reader.duration("snapshot.interval", snapshot.interval.as_ref())?,
            retention: reader.duration("snapshot.retention", snapshot.retention.as_ref())?,
            unsupported,
        })
    }

    /// The equivalent `seawall.yml`, as JSON.
    ///
    /// # Errors
    /// Why there is none, for people: Seawall would store these databases elsewhere.
    pub(super) fn as_seawall(&self) -> Result<Value, String> {
        let mut location: Option<(String, &LitestreamDatabase)> = None;
        let mut databases = Vec::new();
        for database in &self.databases {
            let path = literal(&database.path.to_string_lossy());
            let (root, entry) = match (&database.pattern, database.url.parse()) {
                (Some(pattern), _) => (database.url.clone(), json!({ "dir": path, "pattern": literal(pattern) })),
                (None, Ok(SourceUrl { location: LocationUrl::Destination(root), database })) => {
                    (root, json!({ "path": path, "name": database.as_str() }))
                }
                (None, _) => (database.url.clone(), json!({ "path": path })),
            };
            databases.push(entry);
            let (first, like) = location.get_or_insert_with(|| (root.clone(), database));
            if *first != root || like.options != database.options {
                return Err(format!(
                    "{} and {} have different destinations, {first} and {root}: run `seawall run` once for each \
                     destination",
                    like.path.display(),
                    database.path.display()
                ));
            }
        }
        let Some((root, like)) = location else { return Err("`dbs` lists no database".to_owned()) };
        let mut destination = Map::from_iter([("url".to_owned(), literal(&root).into())]);
        let options =
            like.options.keys().filter_map(|key| Some((key.to_owned(), literal(like.options.get(key)?).into())));
        destination.extend(options);
        let times = [
            ("upload-interval", like.upload_interval),
            ("snapshot-interval", self.snapshot_interval),
            ("retention", self.retention),
        ];
        let text = |time| humantime::format_duration(time).to_string();
        destination.extend(times.into_iter().filter_map(|(key, time)| Some((key.to_owned(), text(time?).into()))));
        Ok(json!({ "databases": databases, "destinations": [destination] }))
    }
}

struct Reader<'a> {
    document: Document<'a>,
    environment: Environment<'a>,
}

impl Reader<'_> {
    fn database(&self, entry: &RawDatabase, all: &RawReplica) -> Result<LitestreamDatabase, ConfigError> {
        let RawDatabase { path, dir, pattern, recursive, replica, replicas, .. } = entry;
        let named = path.as_ref().or(dir.as_ref());
        let at = named.map_or(1, line);
        let (path, pattern) = match (self.text(path.as_ref()), self.text(dir.as_ref()), self.text(pattern.as_ref())) {
            (Some(path), None, _) => (path, None),
            (None, Some(dir), Some(pattern)) => {
                let is_recursive = self.text(recursive.as_ref()).as_deref() == Some("true");
                (dir, Some(format!("{}{pattern}", if is_recursive { "**/" } else { "" })))
            }
            _ => return Err(self.document.at(at, "dbs: use either `path`, or `dir` and `pattern`")),
        };
        let mut replicas = replica.iter().chain(replicas.iter().flatten());
        let (Some(replica), None) = (replicas.next(), replicas.next()) else {
            return Err(self.document.at(at, "dbs: each database needs one `replica`, as in Litestream 0.5"));
        };
        let settings = Settings { reader: self, replica, all };
        let (url, options) =
            settings.location().map_err(|problem| self.document.at(at, format!("replica: {problem}")))?;
        let interval = replica.sync_interval.as_ref().or(all.sync_interval.as_ref());
        let upload_interval = self.duration("sync-interval", interval)?;
        Ok(LitestreamDatabase { path: self.path(&path), pattern, url, options, upload_interval })
    }

    /// The text of a value; `None` if it is empty.
    fn text(&self, raw: Option<&Raw>) -> Option<String> {
        raw.map(|raw| expand(&raw.value, self.environment)).filter(|text| !text.is_empty())
    }

    fn duration(&self, key: &str, raw: Option<&Raw>) -> Result<Option<Duration>, ConfigError> {
        let (Some(raw), Some(text)) = (raw, self.text(raw)) else { return Ok(None) };
        let parsed = humantime::parse_duration(&text);
        parsed.map(Some).map_err(|error| {
            self.document
                .at(line(raw), format!("{key}: `{text}` is not a time span ({error}): use 10s or 1h30m, for example"))
        })
    }

    /// A path, with `~` expanded to the user's home directory.
    fn path(&self, text: &str) -> PathBuf {
        let home = text.strip_prefix("~/").and_then(|rest| Some(Path::new(&(self.environment)("HOME")?).join(rest)));
        self.document.absolute(home.as_deref().unwrap_or(Path::new(text)))
    }
}

/// The settings of a replica, and those that all replicas share.
struct Settings<'a> {
    reader: &'a Reader<'a>,
    replica: &'a RawReplica,
    all: &'a RawReplica,
}

impl Settings<'_> {
    fn get(&self, setting: fn(&RawReplica) -> &Option<Raw>) -> Option<String> {
        let text = |raw: &RawReplica| self.reader.text(setting(raw).as_ref());
        text(self.replica).or_else(|| text(self.all))
    }

    fn need(&self, key: &str, setting: fn(&RawReplica) -> &Option<Raw>) -> Result<String, String> {
        self.get(setting).ok_or_else(|| format!("`{key}` is missing"))
    }

    /// The location of the replica, as a destination's URL and options; or what is wrong.
    fn location(&self) -> Result<(String, DestinationOptions), String> {
        let url = self.get(|it| &it.url);
        let scheme = url.as_deref().and_then(|url| url.split_once("://")).map(|(scheme, _)| scheme.to_owned());
        let kind = scheme.or_else(|| self.get(|it| &it.kind)).unwrap_or_else(|| "file".to_owned());
        let path = self.get(|it| &it.path).unwrap_or_default();
        let below = |root: String| format!("{root}/{}", path.trim_matches('/')).trim_end_matches('/').to_owned();
        let mut options = Vec::new();
        let url = match (kind.as_str(), url) {
            ("file", url) => {
                let path = url.map_or(path, |url| url["file://".len()..].to_owned());
                if path.is_empty() {
                    return Err("`path` is missing".to_owned());
                }
                format!("file://{}", self.reader.path(&path).display())
            }
            ("s3", url) => {
                options.extend([
                    ("region", self.get(|it| &it.region)),
                    ("endpoint", self.get(|it| &it.endpoint).map(with_scheme)),
                    ("path-style", self.get(|it| &it.force_path_style)),
                    ("access-key-id", self.get(|it| &it.access_key_id)),
                    ("secret-access-key", self.get(|it| &it.secret_access_key)),
                    ("sse-customer-key", self.get(|it| &it.sse_customer_key)),
                    ("sse-kms-key-id", self.get(|it| &it.sse_kms_key_id)),
                ]);
                match url {
                    Some(url) => s3_url(&url, &mut options)?,
                    None => below(format!("s3://{}", self.need("bucket", |it| &it.bucket)?)),
                }
            }
            ("gs", Some(url)) => url,
            ("gs", None) => below(format!("gs://{}", self.need("bucket", |it| &it.bucket)?)),
            ("abs", url) => {
                options.extend([
                    ("endpoint", self.get(|it| &it.endpoint).map(with_scheme)),
                    ("account-key", self.get(|it| &it.account_key)),
                    ("sas-token", self.get(|it| &it.sas_token)),
                ]);
                let account = self.get(|it| &it.account_name).map(|name| format!("{name}@")).unwrap_or_default();
                match url {
                    Some(url) if url.contains('@') => url,
                    Some(url) => url.replacen("://", &format!("://{account}"), 1),
                    None => below(format!("abs://{account}{}", self.need("bucket", |it| &it.bucket)?)),
                }
            }
            ("sftp", url) => {
                let key_file = self.get(|it| &it.key_path).map(|path| self.reader.path(&path).display().to_string());
                let password = self.get(|it| &it.password);
                options.extend([
                    ("key-file", key_file),
                    ("password", password),
                    ("host-key", self.get(|it| &it.host_key)),
                ]);
                match url {
                    Some(url) => without_password(&url, &mut options)?,
                    None => {
                        let (user, host) = (self.need("user", |it| &it.user)?, self.need("host", |it| &it.host)?);
                        below(format!("sftp://{user}@{host}"))
                    }
                }
            }
            ("webdav" | "webdavs", url) => {
                options.push(("password", self.get(|it| &it.webdav_password)));
                match url {
                    Some(url) => without_password(&url, &mut options)?,
                    None => {
                        let address = self.need("webdav-url", |it| &it.webdav_url)?;
                        let user =
                            self.get(|it| &it.webdav_username).map(|user| format!("{user}@")).unwrap_or_default();
                        let address = address.replacen("https://", &format!("webdavs://{user}"), 1);
                        below(
                            address
                                .replacen("http://", &format!("webdav://{user}"), 1)
                                .trim_end_matches('/')
                                .to_owned(),
                        )
                    }
                }
            }
            (other, _) => return Err(format!("Seawall does not support the type `{other}`")),
        };
        let given = options.into_iter().filter_map(|(key, value)| Some((key, value?)));
        Ok((url, given.fold(DestinationOptions::default(), |options, (key, value)| options.with(key, value))))
    }
}

type Options = Vec<(&'static str, Option<String>)>;

/// Sets an option that has no value yet.
fn complete(options: &mut Options, key: &'static str, value: String) {
    match options.iter_mut().find(|(known, _)| *known == key) {
        Some((_, known)) => _ = known.get_or_insert(value),
        None => options.push((key, Some(value))),
    }
}

/// The URL of a bucket. Its query parameters, and an endpoint in its host, are moved to `options`.
fn s3_url(text: &str, options: &mut Options) -> Result<String, String> {
    let url = Url::parse(text).map_err(|error| format!("`url`: {error}"))?;
    for (key, value) in url.query_pairs() {
        match &*key {
            "endpoint" => complete(options, "endpoint", with_scheme(value.into_owned())),
            "region" => complete(options, "region", value.into_owned()),
            "forcePathStyle" => complete(options, "path-style", value.into_owned()),
            other => return Err(format!("`url`: Seawall does not support the parameter `{other}`")),
        }
    }
    let host = url.host_str().unwrap_or_default();
    let provider = host.split_once('.').filter(|_| S3_PROVIDERS.iter().any(|provider| host.ends_with(provider)));
    let bucket = match provider {
        Some((bucket, endpoint)) => {
            complete(options, "endpoint", format!("https://{endpoint}"));
            bucket
        }
        None => host,
    };
    Ok(format!("s3://{bucket}{}", url.path()).trim_end_matches('/').to_owned())
}

/// A URL whose password is moved to `options`.
fn without_password(text: &str, options: &mut Options) -> Result<String, String> {
    let mut url = Url::parse(text).map_err(|error| format!("`url`: {error}"))?;
    if let Some(password) = url.password().map(str::to_owned) {
        complete(options, "password", password);
        url.set_password(None).map_err(|()| "`url`: a URL of this kind cannot have a password".to_owned())?;
    }
    Ok(url.into())
}

/// An endpoint as a URL: Litestream also accepts the host alone.
fn with_scheme(endpoint: String) -> String {
    if endpoint.contains("://") {
        return endpoint;
    }
    let is_here = ["localhost", "127."].iter().any(|here| endpoint.starts_with(here));
    format!("{}://{endpoint}", if is_here { "http" } else { "https" })
}

/// Replaces `$VAR` and `${VAR}` like Go's `os.Expand`.
fn expand(text: &str, environment: Environment<'_>) -> String {
    let mut parts = text.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = match part.strip_prefix('{').and_then(|part| part.split_once('}')) {
            Some(braced) => braced,
            None => part.split_at(part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(part.len())),
        };
        expanded.push_str(&environment(name).unwrap_or_default());
        expanded.push_str(rest);
    }
    expanded
}

// ---- the format of the file

#[derive(Deserialize)]
struct RawFile {
    #[serde(default)]
    dbs: Vec<RawDatabase>,
    snapshot: Option<RawSnapshot>,
}

#[derive(Default, Deserialize)]
struct RawSnapshot {
    interval: Option<Raw>,
    retention: Option<Raw>,
    #[serde(flatten)]
    other: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
struct RawDatabase {
    path: Option<Raw>,
    dir: Option<Raw>,
    pattern: Option<Raw>,
    recursive: Option<Raw>,
    replica: Option<RawReplica>,
    replicas: Option<Vec<RawReplica>>,
    #[serde(flatten)]
    other: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct RawReplica {
    #[serde(rename = "type")]
    kind: Option<Raw>,
    path: Option<Raw>,
    url: Option<Raw>,
    sync_interval: Option<Raw>,
    bucket: Option<Raw>,
    region: Option<Raw>,
    endpoint: Option<Raw>,
    force_path_style: Option<Raw>,
    access_key_id: Option<Raw>,
    secret_access_key: Option<Raw>,
    sse_customer_key: Option<Raw>,
    sse_kms_key_id: Option<Raw>,
    account_name: Option<Raw>,
    account_key: Option<Raw>,
    sas_token: Option<Raw>,
    host: Option<Raw>,
    user: Option<Raw>,
    password: Option<Raw>,
    key_path: Option<Raw>,
    host_key: Option<Raw>,
    webdav_url: Option<Raw>,
    webdav_username: Option<Raw>,
    webdav_password: Option<Raw>,
    #[serde(flatten)]
    other: BTreeMap<String, IgnoredAny>,
}

#[cfg(test)]
#[path = "litestream_tests.rs"]
mod tests;
