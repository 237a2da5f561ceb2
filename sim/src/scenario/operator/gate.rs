//! Holds a machine's creations back on their way to the destinations, as if it stood still just before it sent them.
//! Chance alone hardly ever stops a machine between two particular requests for long enough.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use seawall_destination::{ByteStream, Creation, Destination, DestinationError, ListedObject};
use seawall_host::time::{self, Instant};
use seawall_proto::object_name::GENERATIONS;

/// How long a creation may take to come.
const PATIENCE: Duration = Duration::from_secs(10);
/// How much later it may come for another destination.
const SPREAD: Duration = Duration::from_millis(300);
const POLL: Duration = Duration::from_millis(50);

/// What is held back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Held {
    /// Records of generations, after so many have passed to each destination.
    RecordsAfter(usize),
    /// Everything but records.
    Uploads,
}

/// The gate of one machine. It is open at first.
#[derive(Default)]
pub(super) struct Gate(Mutex<Option<Closed>>);

struct Closed {
    held: Held,
    /// How many records have come, by the destination's URL.
    records: BTreeMap<String, usize>,
    is_reached: bool,
}

impl Gate {
    /// Holds these creations back from now on.
    pub(super) fn close(&self, held: Held) {
        *self.0.lock() = Some(Closed { held, records: BTreeMap::new(), is_reached: false });
    }

    /// Lets everything pass.
    pub(super) fn open(&self) {
        *self.0.lock() = None;
    }

    /// Waits until something is held back, or is no longer likely to come.
    pub(super) async fn reached(&self) {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline && self.0.lock().as_ref().is_some_and(|closed| !closed.is_reached) {
            time::sleep(POLL).await;
        }
        time::sleep(SPREAD).await;
    }

    /// `destination` behind this gate.
    pub(super) fn before(self: &Arc<Self>, destination: Arc<dyn Destination>) -> Arc<dyn Destination> {
        Arc::new(Gated { gate: Arc::clone(self), destination })
    }

    async fn pass(&self, url: &str, name: &str) {
        let is_held = self.0.lock().as_mut().is_some_and(|closed| closed.holds(url, name));
        while is_held && self.0.lock().is_some() {
            time::sleep(POLL).await;
        }
    }
}

impl Closed {
    fn holds(&mut self, url: &str, name: &str) -> bool {
        let is_record = name.contains(GENERATIONS);
        let records = self.records.entry(url.to_owned()).or_default();
        *records += usize::from(is_record);
        let is_held = match self.held {
            Held::RecordsAfter(passed) => is_record && *records > passed,
            Held::Uploads => !is_record,
        };
        self.is_reached |= is_held;
        is_held
    }
}

struct Gated {
    gate: Arc<Gate>,
    destination: Arc<dyn Destination>,
}

#[async_trait]
impl Destination for Gated {
    fn url(&self) -> &str {
        self.destination.url()
    }

    async fn probe(&self) -> Result<(), DestinationError> {
        self.destination.probe().await
    }

    fn creates_conditionally(&self) -> bool {
        self.destination.creates_conditionally()
    }

    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<Creation, DestinationError> {
        self.gate.pass(self.url(), name).await;
        self.destination.create(name, parts).await
    }

    async fn create_streaming(
        &self,
        name: &str,
        size_hint: Option<u64>,
        content: ByteStream,
    ) -> Result<Creation, DestinationError> {
        self.gate.pass(self.url(), name).await;
        self.destination.create_streaming(name, size_hint, content).await
    }

    async fn read(&self, name: &str, offset: u64, length: u64) -> Result<Bytes, DestinationError> {
        self.destination.read(name, offset, length).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, DestinationError> {
        self.destination.list(prefix).await
    }

    async fn delete(&self, name: &str) -> Result<(), DestinationError> {
        self.destination.delete(name).await
    }
}
