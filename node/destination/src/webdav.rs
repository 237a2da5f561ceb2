//! WebDAV: a directory of a web server, such as Nextcloud, Apache or `rclone serve webdav`.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::header::{CONTENT_LENGTH, RANGE};
use reqwest::{Method, RequestBuilder, Response};
use seawall_host::random;
use seawall_host::time::UnixMillis;
use serde::Deserialize;
use serde::de::IgnoredAny;
use url::Url;

use super::http_client::{HttpClient, NoAnswer, Sending};
use super::kind::Kind;
use super::parts::{self, Content};
use super::remote_store::{Answer, Page, RemoteStore, StoreDestination};
use super::settings::{CA_FILE, PASSWORD, Settings, TIMEOUT, decoded};
use super::temporary::{Abandoned, Temporary};
use super::{Creation, DestinationError, ListedObject, Secret};

/// Directories of web servers.
pub(super) const KIND: Kind = Kind {
    schemes: &["webdav", "webdavs"],
    form: "webdavs://[USER@]HOST[:PORT]/DIRECTORY",
    shows_user: true,
    options: &[PASSWORD, CA_FILE, TIMEOUT],
    open: |settings| Ok(Arc::new(StoreDestination::new(WebDav::read(settings)?))),
};

/// Where uploads are until they are complete.
const UPLOADS: &str = "@seawall-uploads/";
/// The age at which an upload counts as abandoned, in milliseconds.
const ABANDONED: i64 = 24 * 3600 * 1000;
/// The longest listing of one directory, in bytes.
const MAX_LISTING_BYTES: u64 = 64 << 20;
/// How deeply directories may be nested.
const MAX_DEPTH: usize = 64;
const PROPERTIES: &str =
    r#"<propfind xmlns="DAV:"><prop><getcontentlength/><getlastmodified/><resourcetype/></prop></propfind>"#;

/// Stores objects as files below a directory of a web server.
///
/// An object is uploaded under a temporary name and then moved to its own, which fails if the name is taken (RFC 4918,
/// section 9.9). So it is complete or does not exist. But not every server checks and moves in one step: with WsgiDAV,
/// two simultaneous moves may both succeed.
struct WebDav {
    shown: String,
    root: Url,
    user: Option<String>,
    password: Option<Secret>,
    http: HttpClient,
    abandoned: Abandoned<String>,
}

/// The answer to a PROPFIND (RFC 4918, section 14.16).
#[derive(Deserialize)]
struct Multistatus {
    #[serde(default, rename = "response")]
    entries: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    href: String,
    #[serde(default, rename = "propstat")]
    properties: Vec<Properties>,
}

#[derive(Deserialize)]
struct Properties {
    prop: Property,
}

#[derive(Deserialize)]
struct Property {
    getcontentlength: Option<String>,
    getlastmodified: Option<String>,
    resourcetype: Option<ResourceType>,
}

#[derive(Deserialize)]
struct ResourceType {
    collection: Option<IgnoredAny>,
}

impl WebDav {
    fn read(settings: &Settings<'_>) -> Result<Self, String> {
        let url = settings.url()?;
        let scheme = if url.scheme() == "webdavs" { "https" } else { "http" };
        let host = url.host_str().filter(|host| !host.is_empty()).ok_or("write webdavs://USER@HOST/DIRECTORY")?;
        let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
        let root = format!("{scheme}://{host}{port}{}/", url.path().trim_end_matches('/'));
        let variable = || settings.variable(&["SEAWALL_WEBDAV_PASSWORD"]).map(Secret::new);
        Ok(Self {
            shown: settings.shown(),
            root: Url::parse(&root).map_err(|error| error.to_string())?,
            user: Some(decoded(url.username())).filter(|user| !user.is_empty()),
            password: settings.secret(&PASSWORD).or_else(variable),
            http: HttpClient::new(settings.file(&CA_FILE), settings.timeout()?),
            abandoned: Abandoned::default(),
        })
    }

    /// The URL of an object. For a directory, `name` ends in a slash.
    fn url_of(&self, name: &str) -> Url {
        let mut url = self.root.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(name.split('/'));
        }
        url
    }

    /// Sends a request. The statuses in `fine` count as success, too.
    async fn ask(
        &self,
        (action, name): (&str, &str),
        (method, url): (&[u8], Url),
        fine: &[u16],
        sending: Option<&Sending>,
        fill: impl FnOnce(RequestBuilder) -> RequestBuilder,
    ) -> Result<Response, DestinationError> {
        let method = Method::from_bytes(method).unwrap_or_default();
        let request =
            self.http.request(method.clone(), url).await.map_err(|cause| self.refused(action, name, cause))?;
        let mut request = fill(request);
        if let Some(user) = &self.user {
            request = request.basic_auth(user, self.password.as_ref().map(Secret::reveal));
        }
        let none = AtomicU64::new(0);
        let response = self.http.send(request, sending.map_or(&none, |sending| &sending.sent)).await;
        let response = response.map_err(|why| self.unavailable(action, name, why))?;
        let status = response.status();
        let answer = |advice: &str| format!("it answered with status {status}{advice}");
        match status.as_u16() {
            // The answer lists what failed, unless a listing was requested.
            207 if method.as_str() != "PROPFIND" => Err(self.unavailable(action, name, answer(": part of it failed"))),
            status if fine.contains(&status) || (200..300).contains(&status) => Ok(response),
            404 => Err(DestinationError::NotFound { destination: self.shown.clone(), name: name.to_owned() }),
            401 | 403 => {
                Err(self.refused(action, name, answer(": check user and password, and whether they may write there")))
            }
            411 | 413 => {
                Err(self.refused(action, name, answer(": allow large uploads, and uploads of unknown length")))
            }
            // Some servers answer 405 whenever an upload fails.
            405 if method == Method::PUT => Err(self.unavailable(action, name, answer(""))),
            300..=399 | 405 | 501 => {
                Err(self.refused(action, name, answer(": there is no WebDAV here; correct the url")))
            }
            507 => Err(self.unavailable(action, name, answer(": make room there"))),
            _ => Err(self.unavailable(action, name, answer(""))),
        }
    }

    /// Creates the directory of an object and its parents.
    async fn create_directories(&self, name: &str) -> Result<(), DestinationError> {
        let what = ("create the directory of", name);
        let whole = self.url_of(name);
        // The directory itself first: usually it exists (405), or its parents do.
        for (end, _) in whole.path().rmatch_indices('/').take(1).chain(whole.path().match_indices('/').skip(1)) {
            let mut url = whole.clone();
            url.set_path(&whole.path()[..=end]);
            // We may have no permission for the upper ones.
            let made = self.ask(what, (b"MKCOL", url), &[405, 409], None, |r| r).await;
            if !whole.path()[end + 1..].contains('/') && made?.status() != 409 {
                break;
            }
        }
        Ok(())
    }

    /// Uploads an object, and gives it its name if that is free.
    async fn create(&self, name: &str, length: Option<u64>, content: Content) -> Result<Creation, DestinationError> {
        let abandoned = std::mem::take(&mut *self.abandoned.lock());
        for upload in abandoned {
            // It may not exist. If it cannot be deleted now, the probe of a node that starts a day later deletes it.
            let _ = self.remove(&upload).await;
        }
        let path = format!("{UPLOADS}{}-{:016x}", UnixMillis::now().0, random::u64());
        self.create_directories(&path).await?;
        let mut upload = Temporary::new(path, &self.abandoned);
        let sending = Sending::default();
        let body = sending.body(content);
        let fill = |request: RequestBuilder| match length {
            Some(length) => request.header(CONTENT_LENGTH, length).body(body),
            None => request.body(body),
        };
        let sent = self.ask(("create", name), (b"PUT", self.url_of(&upload.path)), &[], Some(&sending), fill).await;
        sending.broken().map_or(sent, Err)?;
        if length.is_none() {
            self.check_length(name, &upload.path, sending.sent.load(Ordering::Relaxed)).await?;
        }
        let created = self.publish(name, &upload.path, &sending).await?;
        upload.removed = created == Creation::Created || self.remove(&upload.path).await.is_ok();
        Ok(created)
    }

    /// Some servers store nothing if they are not told the length of a body in advance.
    async fn check_length(&self, name: &str, upload: &str, sent: u64) -> Result<(), DestinationError> {
        let found = self.entries(UPLOADS).await?.into_iter().find(|(path, _)| path == upload);
        match found.and_then(|(_, file)| Some(file?.size)) {
            Some(length) if length != sent => {
                let cause = format!("it stored only {length} of {sent} bytes: allow uploads of unknown length");
                Err(self.refused("create", name, cause))
            }
            _ => Ok(()),
        }
    }

    /// Moves an upload to its final name. Some servers copy the bytes for that, which takes longer for longer objects.
    async fn publish(&self, name: &str, upload: &str, sent: &Sending) -> Result<Creation, DestinationError> {
        let to = self.url_of(name);
        let mut destination = to.as_str();
        let mut fine = vec![400, 403, 409, 412, 502];
        loop {
            let fill = |request: RequestBuilder| request.header("Destination", destination).header("Overwrite", "F");
            let moved = self.ask(("create", name), (b"MOVE", self.url_of(upload)), &fine, Some(sent), fill).await?;
            match moved.status().as_u16() {
                412 => return Ok(Creation::AlreadyExists),
                // 409, or 403 from Go's library: its directory may be missing.
                status @ (403 | 409) => {
                    self.create_directories(name).await?;
                    fine.retain(|fine| *fine != status);
                }
                // Behind a proxy, the server may have another name for itself.
                400 | 502 => {
                    destination = to.path();
                    fine.retain(|fine| ![400, 502].contains(fine));
                }
                _ => return Ok(Creation::Created),
            }
        }
    }

    /// The entries of a directory, by their names below the root: files with their sizes, directories without.
    async fn entries(&self, directory: &str) -> Result<Vec<(String, Option<ListedObject>)>, DestinationError> {
        let fill = |request: RequestBuilder| request.header("Depth", "1").body(PROPERTIES);
        let request = (&b"PROPFIND"[..], self.url_of(directory));
        let response = self.ask(("list", directory), request, &[404], None, fill).await?;
        if response.status() == 404 {
            return Ok(Vec::new());
        }
        let body = self.http.body(response, MAX_LISTING_BYTES).await;
        let body = body.map_err(|why| self.unavailable("list", directory, why))?;
        let listing: Multistatus = quick_xml::de::from_reader(&*body)
            .map_err(|error| self.unavailable("list", directory, format!("it did not return a listing ({error})")))?;
        let root = decoded(self.root.path());
        let mut lists_itself = false;
        let found = listing.entries.into_iter().filter_map(|entry| {
            let path = decoded(self.root.join(entry.href.trim()).ok()?.path());
            let name = format!("{path}/").strip_prefix(&root)?.trim_end_matches('/').to_owned();
            lists_itself |= name == directory.trim_end_matches('/');
            name.strip_prefix(directory).filter(|inside| !inside.is_empty() && !inside.contains('/'))?;
            let is_directory =
                |found: &Properties| found.prop.resourcetype.as_ref().is_some_and(|kind| kind.collection.is_some());
            let length =
                entry.properties.iter().find_map(|found| found.prop.getcontentlength.as_ref()?.trim().parse().ok());
            let is_file = !entry.properties.iter().any(is_directory);
            let modified = entry.properties.iter().find_map(|found| {
                UnixMillis::of(httpdate::parse_http_date(found.prop.getlastmodified.as_ref()?.trim()).ok()?)
            });
            let file = is_file.then(|| ListedObject { name: name.clone(), size: length.unwrap_or(0), modified });
            Some((name, file))
        });
        let found = found.collect();
        if lists_itself {
            return Ok(found);
        }
        let cause =
            "it listed another directory than the requested one: use the path that the server itself uses in the url";
        Err(self.refused("list", directory, cause))
    }
}

#[async_trait]
impl RemoteStore for WebDav {
    fn url(&self) -> &str {
        &self.shown
    }

    fn timeout(&self) -> Duration {
        self.http.timeout
    }

    async fn exists(&self, name: &str) -> Result<bool, DestinationError> {
        let answer = self.ask(("look for", name), (b"HEAD", self.url_of(name)), &[404], None, |r| r).await?;
        Ok(answer.status() != 404)
    }

    async fn put(&self, name: &str, parts: Vec<Bytes>, _conditional: bool) -> Result<Creation, DestinationError> {
        let length = parts::length(&parts);
        let parts = stream::iter(parts.into_iter().map(Ok)).boxed();
        self.create(name, Some(length), Content::new(parts, Some(length), &self.shown, name)).await
    }

    async fn try_put(&self, name: &str) -> Result<Creation, DestinationError> {
        for (upload, _) in self.entries(UPLOADS).await? {
            let begun = upload.strip_prefix(UPLOADS).and_then(|rest| rest.split_once('-')?.0.parse().ok());
            if begun.is_some_and(|begun: i64| UnixMillis::now().0.saturating_sub(begun) > ABANDONED) {
                // This fails if the file is locked. It does no harm, but takes space.
                let _ = self.remove(&upload).await;
            }
        }
        self.put(name, Vec::new(), true).await
    }

    async fn upload(&self, name: &str, content: Content, _conditional: bool) -> Result<Creation, DestinationError> {
        self.create(name, None, content).await
    }

    async fn get(&self, name: &str, range: Range<u64>) -> Result<Option<Answer<'_>>, DestinationError> {
        let fill = |request: RequestBuilder| request.header(RANGE, format!("bytes={}-{}", range.start, range.end - 1));
        let response = self.ask(("read", name), (b"GET", self.url_of(name)), &[416], None, fill).await?;
        if response.status() == 416 {
            return Ok(None);
        }
        if range.start > 0 && response.status() != 206 {
            return Err(self.unavailable("read", name, "it returned the whole object instead of a range"));
        }
        let (name, pieces) = (name.to_owned(), response.bytes_stream());
        Ok(Some(pieces.map(move |piece| piece.map_err(|e| self.unavailable("read", &name, NoAnswer::from(e)))).boxed()))
    }

    async fn page(&self, prefix: &str, _token: Option<&str>) -> Result<Page, DestinationError> {
        // Many servers refuse to list subdirectories too.
        let mut directories = vec![prefix.rsplit_once('/').map_or_else(String::new, |(above, _)| format!("{above}/"))];
        let mut objects = Vec::new();
        while let Some(directory) = directories.pop() {
            if directory.matches('/').count() > MAX_DEPTH {
                return Err(self.unavailable("list", prefix, "its directories are nested too deeply"));
            }
            let entries = self.entries(&directory).await?.into_iter();
            for (name, file) in entries.filter(|(name, _)| name.starts_with(prefix)) {
                match file {
                    Some(object) => objects.push(object),
                    None if UPLOADS.trim_end_matches('/') == name => {}
                    None => directories.push(format!("{name}/")),
                }
            }
        }
        Ok(Page { objects, next: None })
    }

    async fn remove(&self, name: &str) -> Result<(), DestinationError> {
        self.ask(("delete", name), (b"DELETE", self.url_of(name)), &[], None, |r| r).await.map(drop)
    }
}
