//! The destinations of a node, which can change while it runs.

use std::pin::pin;
use std::sync::Arc;

use parking_lot::Mutex;
use seawall_destination::{NameKey, NamedDestination};
use seawall_proto::v1;
use seawall_replica::state::DatabaseView;
use tokio::sync::Notify;

use super::CommittedLog;

/// The current destinations of a node. Clones share the list.
#[derive(Clone)]
pub struct Destinations {
    list: Arc<Mutex<Arc<[NamedDestination]>>>,
    replaced: Arc<Notify>,
    log: Arc<dyn CommittedLog>,
}

impl Destinations {
    pub(super) fn new(list: Vec<NamedDestination>, log: Arc<dyn CommittedLog>) -> Self {
        let destinations = Self { list: Arc::default(), replaced: Arc::default(), log };
        destinations.replace(list);
        destinations
    }

    /// All of them, in the order of the configuration.
    pub fn list(&self) -> Arc<[NamedDestination]> {
        Arc::clone(&self.list.lock())
    }

    /// Their names, in the same order.
    pub fn names(&self) -> Vec<String> {
        self.list().iter().map(|named| named.name.clone()).collect()
    }

    /// Replaces the list. The node then treats new, changed and missing destinations as after a restart. A destination
    /// is unchanged if its entry is a clone of the previous one: its uploads continue.
    pub fn replace(&self, list: Vec<NamedDestination>) {
        let before = self.list();
        if list.len() == before.len() && list.iter().zip(&*before).all(|(new, old)| is_same(new, old)) {
            return;
        }
        for encryption in list.iter().filter_map(|named| named.destination.encryption()) {
            let log = Arc::clone(&self.log);
            encryption.agree(Box::new(move |database| log.name_key(database).map(NameKey)));
        }
        *self.list.lock() = list.into();
        self.replaced.notify_waiters();
    }

    /// Completes once the list is no longer `known`.
    pub(crate) async fn replaced(&self, known: &Arc<[NamedDestination]>) {
        loop {
            let mut replaced = pin!(self.replaced.notified());
            replaced.as_mut().enable();
            if !Arc::ptr_eq(known, &self.list()) {
                return;
            }
            replaced.await;
        }
    }
}

/// Tells one URL or endpoint from another, as in
/// [`DestinationProgress::url_checksum`](seawall_proto::v1::DestinationProgress::url_checksum); never 0.
pub(super) fn url_checksum(destination: &NamedDestination) -> u32 {
    let parts = [destination.destination.url(), destination.destination.endpoint().unwrap_or_default()];
    crc32c::crc32c(parts.map(|part| part.trim_end_matches('/')).join(" ").as_bytes()).max(1)
}

/// What the cluster has agreed that `destination` has of a database; `None` if that is about another URL.
pub(crate) fn agreed_progress<'a>(
    view: &'a DatabaseView,
    destination: &NamedDestination,
) -> Option<&'a v1::DestinationProgress> {
    let progress = view.destinations.get(&destination.name)?;
    let is_same_url = [0, url_checksum(destination)].contains(&progress.url_checksum);
    is_same_url.then_some(progress)
}

/// Whether these are clones of each other.
pub(super) fn is_same(one: &NamedDestination, other: &NamedDestination) -> bool {
    one.name == other.name && Arc::ptr_eq(&one.destination, &other.destination)
}

#[cfg(test)]
mod tests {
    use seawall_destination::{DestinationConfig, DestinationOptions, Retention, VerificationOptions, Windows, open};

    use super::*;

    fn checksum(url: &str) -> u32 {
        let config = DestinationConfig {
            name: "a".to_owned(),
            url: url.to_owned(),
            windows: Windows::default(),
            retention: Retention::default(),
            verification: VerificationOptions::default(),
            options: DestinationOptions::default(),
            encrypt: None,
        };
        url_checksum(&open(&config, &|_| None).unwrap())
    }

    #[test]
    fn the_same_bucket_at_another_endpoint_is_another_place() {
        for bucket in ["s3://bucket", "gs://bucket"] {
            let [one, same, other] = ["one", "one/", "other"].map(|host| format!("{bucket}?endpoint=http://{host}"));
            assert_eq!(checksum(&one), checksum(&same));
            assert_ne!(checksum(&one), checksum(&other));
        }
    }
}
