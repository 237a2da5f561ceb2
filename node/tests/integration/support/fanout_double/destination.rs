//! A destination in memory that misbehaves on request.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future;
use parking_lot::Mutex;
use seawall_host::time::UnixMillis;
use seawall_node::destination::{
    ByteStream, Creation, Destination, DestinationError, ListedObject, NamedDestination, Retention,
    VerificationOptions, Windows,
};
use seawall_node::fanout::CommittedLog;

use super::TestLog;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behaviour {
    Works,
    /// Every creation fails.
    Fails,
    /// Creations succeed, but are reported as failed.
    FailsAfterwards,
    /// Creations never finish.
    Hangs,
    /// Deletions are refused.
    Locked,
    /// Reads are refused.
    Unreadable,
}

struct State {
    objects: BTreeMap<String, Bytes>,
    /// Whose time it has. Without one, it does not say when objects were stored.
    clock: Option<TestLog>,
    modified: BTreeMap<String, UnixMillis>,
    behaviour: Behaviour,
    /// The name or prefix of each request.
    requests: Vec<String>,
    streamed: u32,
}

#[derive(Clone)]
pub struct TestDestination(Arc<Mutex<State>>, &'static str);

impl TestDestination {
    pub fn new() -> Self {
        Self::at("test://")
    }

    /// The same with this URL.
    pub fn at(url: &'static str) -> Self {
        let (objects, modified, requests) = Default::default();
        let state = State { objects, clock: None, modified, behaviour: Behaviour::Works, requests, streamed: 0 };
        Self(Arc::new(Mutex::new(state)), url)
    }

    /// One that says when its objects were stored, by the time of this cluster.
    pub fn with_clock_of(log: &TestLog) -> Self {
        let destination = Self::new();
        destination.0.lock().clock = Some(log.clone());
        destination
    }

    pub fn behave(&self, behaviour: Behaviour) {
        self.0.lock().behaviour = behaviour;
    }

    /// The number of requests so far, without probes.
    pub fn requests(&self) -> u32 {
        self.requests_for("")
    }

    /// The same for names that begin with `prefix`.
    pub fn requests_for(&self, prefix: &str) -> u32 {
        self.0.lock().requests.iter().filter(|name| name.starts_with(prefix)).count().try_into().unwrap()
    }

    /// The number of objects that were created from streams.
    pub fn streamed(&self) -> u32 {
        self.0.lock().streamed
    }

    /// All segments at the destination, with their digests if they are encrypted.
    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        let all = self.0.lock().objects.clone().into_iter();
        all.filter(|(name, _)| name.contains(".seg")).collect()
    }

    /// Whether there is an object with `part` in its name, whatever it holds.
    pub fn has(&self, part: &str) -> bool {
        self.0.lock().objects.keys().any(|name| name.contains(part))
    }

    pub fn put(&self, name: &str, content: Bytes) {
        self.0.lock().objects.insert(name.to_owned(), content);
    }

    pub fn remove(&self, name: &str) {
        self.0.lock().objects.remove(name).unwrap();
    }

    /// A destination with small windows, and without merged objects and snapshots.
    pub fn named(&self, name: &str, upload_interval: std::time::Duration) -> NamedDestination {
        let windows = Windows {
            upload_interval,
            upload_bytes: 64 << 10,
            snapshot_min_bytes: 1 << 30,
            level_one_interval: std::time::Duration::ZERO,
            level_two_interval: std::time::Duration::ZERO,
            ..Windows::default()
        };
        NamedDestination {
            name: name.to_owned(),
            windows,
            retention: Retention::default(),
            verification: VerificationOptions::default(),
            destination: Arc::new(self.clone()),
        }
    }

    fn unavailable(action: &str) -> DestinationError {
        DestinationError::Unavailable {
            destination: "test://".to_owned(),
            action: action.to_owned(),
            cause: "the network is down".to_owned(),
        }
    }
}

#[async_trait]
impl Destination for TestDestination {
    fn url(&self) -> &str {
        self.1
    }

    async fn probe(&self) -> Result<(), DestinationError> {
        Ok(())
    }

    fn creates_conditionally(&self) -> bool {
        true
    }

    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<Creation, DestinationError> {
        let behaviour = self.0.lock().behaviour;
        self.0.lock().requests.push(name.to_owned());
        match behaviour {
            Behaviour::Hangs => future::pending().await,
            Behaviour::Fails => return Err(Self::unavailable("create")),
            Behaviour::Works | Behaviour::FailsAfterwards | Behaviour::Locked | Behaviour::Unreadable => {}
        }
        let mut state = self.0.lock();
        if state.objects.contains_key(name) {
            return Ok(Creation::AlreadyExists);
        }
        state.objects.insert(name.to_owned(), parts.concat().into());
        let now = state.clock.as_ref().and_then(TestLog::cluster_time);
        state.modified.extend(now.map(|now| (name.to_owned(), now)));
        if behaviour == Behaviour::FailsAfterwards {
            return Err(Self::unavailable("create"));
        }
        Ok(Creation::Created)
    }

    async fn create_streaming(
        &self,
        name: &str,
        _: Option<u64>,
        content: ByteStream,
    ) -> Result<Creation, DestinationError> {
        let pieces: Vec<_> = content.collect().await;
        let pieces: Result<Vec<Bytes>, _> = pieces.into_iter().collect();
        let pieces = pieces.map_err(|error| DestinationError::Source {
            destination: "test://".to_owned(),
            name: name.to_owned(),
            cause: error.to_string(),
        })?;
        self.0.lock().streamed += 1;
        self.create(name, pieces).await
    }

    async fn read(&self, name: &str, offset: u64, length: u64) -> Result<Bytes, DestinationError> {
        let mut state = self.0.lock();
        state.requests.push(name.to_owned());
        if state.behaviour == Behaviour::Unreadable {
            let (destination, action) = ("test://".to_owned(), format!("read {name}"));
            return Err(DestinationError::Refused { destination, action, cause: "access denied".to_owned() });
        }
        let found = state.objects.get(name).cloned();
        let missing = || DestinationError::NotFound { destination: "test://".to_owned(), name: name.to_owned() };
        let object = found.ok_or_else(missing)?;
        let end = object.len().min(usize::try_from(offset + length).unwrap());
        Ok(object.slice(end.min(offset as usize)..end))
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, DestinationError> {
        let mut state = self.0.lock();
        state.requests.push(prefix.to_owned());
        let objects = state.objects.iter().filter(|(name, _)| name.starts_with(prefix));
        let listed = objects.map(|(name, content)| ListedObject {
            name: name.clone(),
            size: content.len() as u64,
            modified: state.modified.get(name).copied(),
        });
        Ok(listed.collect())
    }

    async fn delete(&self, name: &str) -> Result<(), DestinationError> {
        let mut state = self.0.lock();
        state.requests.push(name.to_owned());
        if state.behaviour == Behaviour::Locked {
            return Err(DestinationError::Refused {
                destination: "test://".to_owned(),
                action: format!("delete {name}"),
                cause: "it is locked".to_owned(),
            });
        }
        state.objects.remove(name);
        Ok(())
    }
}
