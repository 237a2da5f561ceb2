//! A destination outside the cluster, which outlives every node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use seawall_destination::{Destination, ListedObject, NamedDestination, Retention, VerificationOptions, Windows};
use seawall_proto::object_name::GENERATIONS;
use xxhash_rust::xxh3::xxh3_64;

use crate::random::Stream;
use crate::world::{self, Machine};

use super::client::SimDestination;
use super::exchange::{Arrival, Failure};
use super::faults::BucketFaults;
use super::journal::{Change, JournalEntry};
use super::plan::{self, Draws, Kind, Plan};
use super::store::{Store, Stored};
use super::{FORGOTTEN, STALE_LISTING};

/// The server side of a destination: an object store that belongs to no machine of the world. Nodes use it through
/// [`Bucket::destination`]. Oracles read it directly, without latency or faults.
#[derive(Debug)]
pub struct Bucket {
    name: String,
    url: String,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    faults: BucketFaults,
    store: Store,
    /// When the current burst of 429s and 503s ends.
    throttled_until: Duration,
    requests: u64,
}

impl Bucket {
    /// An empty destination without faults. `name` is its name in configurations.
    pub fn new(name: &str) -> Arc<Self> {
        Arc::new(Self { name: name.to_owned(), url: format!("sim://{name}"), state: Mutex::default() })
    }

    /// Its name in configurations.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its URL, for messages.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// A client for one life of one node.
    pub fn destination(self: &Arc<Self>) -> Arc<dyn Destination> {
        Arc::new(SimDestination::new(Arc::clone(self)))
    }

    /// The same client, as the parts of a node need it.
    pub fn named(
        self: &Arc<Self>,
        windows: &Windows,
        retention: &Retention,
        verification: &VerificationOptions,
    ) -> NamedDestination {
        NamedDestination {
            name: self.name.clone(),
            windows: windows.clone(),
            retention: retention.clone(),
            verification: verification.clone(),
            destination: self.destination(),
        }
    }

    /// The current faults.
    pub fn faults(&self) -> BucketFaults {
        self.state().faults.clone()
    }

    /// Changes the faults.
    pub fn change_faults(&self, change: impl FnOnce(&mut BucketFaults)) {
        change(&mut self.state().faults);
    }

    /// Ends all faults, including a current burst; see [`BucketFaults::healed`]. Lost and corrupted objects stay as
    /// they are.
    pub fn heal(&self) {
        let mut state = self.state();
        state.faults = state.faults.healed();
        state.throttled_until = Duration::ZERO;
    }

    /// The actual content of the object `name`.
    pub fn peek(&self, name: &str) -> Option<Bytes> {
        self.state().store.get(name)
    }

    /// The names of all objects, in order.
    pub fn names(&self) -> Vec<String> {
        self.state().store.names()
    }

    /// The objects whose names start with `prefix`, ordered by name.
    pub fn objects_below(&self, prefix: &str) -> Vec<ListedObject> {
        self.state().store.list(prefix)
    }

    /// The number of objects.
    pub fn objects(&self) -> usize {
        self.state().store.len()
    }

    /// The size of all objects in bytes.
    pub fn bytes(&self) -> u64 {
        self.state().store.bytes()
    }

    /// The number of requests sent to it, including those that never arrived.
    pub fn requests(&self) -> u64 {
        self.state().requests
    }

    /// All changes to objects, in order.
    pub fn journal(&self) -> Vec<JournalEntry> {
        self.journal_since(0)
    }

    /// The same, without the first `seen` entries.
    pub fn journal_since(&self, seen: usize) -> Vec<JournalEntry> {
        self.state().store.journal().get(seen..).unwrap_or_default().to_vec()
    }

    /// The names of objects that it acknowledged and lost, unless they were created again or deleted since.
    pub fn forgotten(&self) -> Vec<String> {
        self.state().store.forgotten().iter().cloned().collect()
    }

    /// The names of objects whose content is not what was uploaded.
    pub fn corrupted(&self) -> Vec<String> {
        self.state().store.corrupted().iter().cloned().collect()
    }

    /// Whether it has ever lost or damaged an object whose name starts with `prefix`.
    pub fn has_damaged(&self, prefix: &str) -> bool {
        let is_damage = |change| matches!(change, Change::Forgotten { .. } | Change::Corrupted { .. });
        self.state().store.journal().iter().any(|entry| is_damage(entry.change) && entry.name.starts_with(prefix))
    }

    /// A destination without faults that has the current objects whose names start with `prefix`.
    pub fn copy_of(&self, prefix: &str) -> Arc<Self> {
        let copy = Self::new(&self.name);
        copy.state().store = self.state().store.copy_of(prefix);
        copy
    }

    /// A destination without faults that has the same name and objects, but another `url`.
    pub fn copy_at(&self, url: &str) -> Arc<Self> {
        let state = State { store: self.state().store.copy_of(""), ..State::default() };
        Arc::new(Self { name: self.name.clone(), url: url.to_owned(), state: Mutex::new(state) })
    }

    /// Flips a random bit of a random intact object. Returns the object's name, or `None` if there is none.
    ///
    /// It spares the records of generations: a damaged one may stop uploads until an operator takes over.
    pub fn corrupt_one(&self) -> Option<String> {
        let world = world::current();
        let mut state = self.state();
        let whole = |name: &String| !state.store.corrupted().contains(name) && !name.contains(GENERATIONS);
        let candidates: Vec<_> = state.store.list("").into_iter().filter(|object| object.size > 0).collect();
        let candidates: Vec<_> = candidates.into_iter().map(|object| object.name).filter(whole).collect();
        let (name, bit) = world.draw(Stream::Destination, |random| (random.pick(&candidates).cloned(), random.u64()));
        let name = name?;
        state.store.corrupt(world.time(), &name, bit);
        drop(state);
        self.tell("corrupted at place", &name);
        Some(name)
    }

    /// Loses a random object. Returns its name, or `None` if there is none.
    pub fn lose_one(&self) -> Option<String> {
        let world = world::current();
        let mut state = self.state();
        let names = state.store.names();
        let name = world.draw(Stream::Destination, |random| random.pick(&names).cloned())?;
        state.store.lose(world.time(), &name);
        drop(state);
        self.tell("forgotten by place", &name);
        Some(name)
    }

    /// Loses the objects with `part` in their names, as to a lifecycle rule.
    pub fn expire(&self, part: &str) {
        let (now, mut state) = (world::current().time(), self.state());
        for name in state.store.names().into_iter().filter(|name| name.contains(part)) {
            state.store.lose(now, &name);
        }
    }

    /// Flips a random bit of the object `name`, if it exists and is intact. Returns whether it did.
    pub fn corrupt(&self, name: &str) -> bool {
        let world = world::current();
        let bit = world.draw(Stream::Destination, |random| random.u64());
        let mut state = self.state();
        let is_damaged = !state.store.corrupted().contains(name) && state.store.corrupt(world.time(), name, bit);
        drop(state);
        if is_damaged {
            self.tell("corrupted at place", name);
        }
        is_damaged
    }

    /// The names of all objects that were ever created, in order.
    pub fn created(&self) -> BTreeSet<String> {
        let journal = self.journal();
        let created = journal.into_iter().filter(|entry| matches!(entry.change, Change::Created { .. }));
        created.map(|entry| entry.name).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Adds an event about the object `name` to the world's trace.
    fn tell(&self, event: &'static str, name: &str) {
        world::current().event(event, xxh3_64(name.as_bytes()), || format!("{} {name}", self.url));
    }
}

/// What requests do when they arrive.
impl Bucket {
    /// Draws what happens to a request that is sent now.
    pub(super) fn plan(&self, kind: Kind) -> Plan {
        let world = world::current();
        let draws = world.draw(Stream::Destination, Draws::draw);
        let mut state = self.state();
        let State { faults, throttled_until, requests, .. } = &mut *state;
        *requests += 1;
        plan::plan(faults, kind, world.time(), throttled_until, &draws)
    }

    pub(super) fn is_gone(&self) -> bool {
        self.state().faults.gone
    }

    /// Whether a request in progress is still allowed, and there is space for `bytes` more.
    pub(super) fn admits(&self, bytes: u64) -> Result<(), Failure> {
        let state = self.state();
        if state.faults.refuses {
            return Err(Failure::refused());
        }
        let full = |capacity| state.store.bytes().saturating_add(bytes) > capacity;
        if bytes > 0 && state.faults.capacity.is_some_and(full) {
            return Err(Failure::unavailable("507: it is full"));
        }
        Ok(())
    }

    pub(super) fn creates_conditionally(&self) -> bool {
        !self.state().faults.unconditional
    }

    pub(super) fn creation_begins(&self, name: &str) {
        self.state().store.creation_begins(name);
    }

    pub(super) fn creation_ends(&self, name: &str) {
        self.state().store.creation_ends(name);
    }

    /// Creates an object according to `plan`.
    pub(super) fn create(self: &Arc<Self>, name: &str, content: Bytes, plan: &Plan, arrival: Arrival) -> Stored {
        let mut state = self.state();
        let conditional = !state.faults.unconditional;
        if conditional && plan.conflicts && state.store.creations_under_way(name) > 1 {
            return Stored::Existed;
        }
        let stored = state.store.create((arrival.at, arrival.by), name, content, conditional);
        drop(state);
        if let Stored::New(generation) = stored {
            self.tell("created at place", name);
            if let Some(after) = plan.forgotten_after {
                self.forget(name, generation, after);
            }
        }
        stored
    }

    /// Loses an object after some time.
    fn forget(self: &Arc<Self>, name: &str, generation: u64, after: Duration) {
        let (bucket, name) = (Arc::clone(self), name.to_owned());
        let forget = move || {
            let world = world::current();
            if bucket.state().store.forget(world.time(), &name, generation) {
                bucket.tell("forgotten by place", &name);
                world.reached(FORGOTTEN);
            }
        };
        if after.is_zero() {
            return forget();
        }
        world::current().spawn_on(Machine::SIMULATOR, async move {
            seawall_host::time::sleep(after).await;
            forget();
        });
    }

    pub(super) fn delete(&self, name: &str, arrival: Arrival) {
        self.state().store.delete((arrival.at, arrival.by), name);
        self.tell("deleted at place", name);
    }

    pub(super) fn read(&self, name: &str, offset: u64, length: u64) -> Option<Bytes> {
        self.state().store.read(name, offset, length)
    }

    pub(super) fn holds(&self, name: &str) -> bool {
        self.state().store.get(name).is_some()
    }

    /// Lists objects according to `plan`, which may ask for an old listing.
    pub(super) fn list(&self, prefix: &str, plan: &Plan, arrival: Arrival) -> Vec<ListedObject> {
        let state = self.state();
        let present = state.store.list(prefix);
        if plan.staleness.is_zero() {
            return present;
        }
        let past = state.store.list_as_of(prefix, arrival.at.saturating_sub(plan.staleness));
        if past != present {
            world::current().reached(STALE_LISTING);
        }
        past
    }
}
