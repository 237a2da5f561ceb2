//! Takes databases over from other clusters, and notices when one of them has taken over from this one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use seawall_destination::{Destination, NamedDestination};
use seawall_history::{Contender, Highest, Mandate, RecordKind, Verdict, who_may_write};
use seawall_host::time::{self, Instant};
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Epoch, Lineage};

use super::copy_status::shown_label;
use super::destinations::Destinations;
use super::log::CommittedLog;
use super::options::FanoutOptions;
use super::records::{Author, Records};
use super::refusal;
use super::taking::{Aim, Standing, Taking};
use super::tenure::is_unchanged;
use crate::restore::{DestinationSource, RestoreSource, SearchScope, When, last_object};

/// How long a destination may take to list a database that another cluster has taken over.
const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a destination may take to show or store a record before a restore continues without it.
const TAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often to take a database again while another machine does the same.
const ROUNDS: usize = 20;
/// How many databases are given back at a time.
const GIVEN_BACK_AT_ONCE: usize = 16;

/// Tells the clusters that have written databases to the destinations so far that this cluster takes over.
#[derive(Clone)]
pub struct Successor {
    destinations: Destinations,
    log: Arc<dyn CommittedLog>,
    options: FanoutOptions,
    /// The databases that this process has taken over.
    taken: Arc<Mutex<BTreeSet<DatabaseName>>>,
    mandate: Mandate,
}

impl Successor {
    pub(super) fn new(options: &FanoutOptions, destinations: Destinations, log: Arc<dyn CommittedLog>) -> Self {
        Self { destinations, log, options: options.clone(), taken: Arc::default(), mandate: Mandate::Ordinary }
    }

    /// The same, but if it `is_forced`, it also takes over from a cluster with `takeover: manual`.
    #[must_use]
    pub fn forced(self, is_forced: bool) -> Self {
        Self { mandate: if is_forced { Mandate::Forced } else { Mandate::Ordinary }, ..self }
    }

    /// Checks that a database may be taken over at every destination that answers by `deadline`. This changes nothing.
    ///
    /// # Errors
    /// Who has the database, and what to do.
    pub async fn may_take_over(&self, database: &DatabaseName, deadline: Instant) -> Result<(), String> {
        let (destinations, contender) = (self.destinations.list(), self.contender());
        let refusal = async |named: &NamedDestination| {
            let records = Records { destination: &*named.destination, database };
            let highest = time::timeout_at(deadline, records.highest()).await.ok()?.ok()??;
            (who_may_write(Some(&highest), &contender) == Verdict::Refused).then(|| refusal::in_use(records, &highest))
        };
        if self.log.database(database).is_some() {
            return Ok(());
        }
        join_all(destinations.iter().map(refusal)).await.into_iter().flatten().next().map_or(Ok(()), Err)
    }

    /// Takes a database over. Call this before reading its newest state, which then includes everything that the
    /// previous cluster has reported as uploaded. `holder` tells people who took over.
    ///
    /// Returns whether this worked at every destination; `None` if there is nothing to take over, because this cluster
    /// already has the database.
    pub async fn take_over(&self, database: &DatabaseName, holder: &str) -> Option<bool> {
        let destinations = self.destinations.list();
        if destinations.is_empty() || self.log.database(database).is_some() {
            return None;
        }
        // The previous cluster has used them. Nobody would see a record in a directory that is not mounted.
        destinations.iter().for_each(|named| named.destination.mark_used());
        self.taken.lock().insert(database.clone());
        let mut before = None;
        // If two clusters take over at once, the same one must be the last at every destination.
        for _ in 0..ROUNDS {
            let taken = join_all(destinations.iter().map(|named| self.take_at(named, database, holder))).await;
            let Some(numbers) = taken.into_iter().collect::<Option<Vec<u64>>>() else { return Some(false) };
            if destinations.len() == 1 || before.replace(numbers.clone()) == Some(numbers) {
                return Some(true);
            }
        }
        Some(false)
    }

    /// Returns the number of the take.
    async fn take_at(&self, named: &NamedDestination, database: &DatabaseName, holder: &str) -> Option<u64> {
        let records = Records { destination: &*named.destination, database };
        let taking = Taking { records, contender: self.contender(), holder: holder.to_owned(), restored: None };
        let error = match time::timeout(TAKE_TIMEOUT, taking.run(Aim::Take)).await {
            Ok(Ok(Standing::Holds(held) | Standing::Moved(held))) => return Some(held.number),
            Ok(Ok(_)) => "another cluster has taken it meanwhile".to_owned(),
            Ok(Err(error)) => error.to_string(),
            Err(time::Elapsed) => format!("no answer within {TAKE_TIMEOUT:?}"),
        };
        tracing::warn!(
            %database, destination = named.name, error,
            "cannot take the database over there: a cluster that still writes it will not notice"
        );
        None
    }

    fn contender(&self) -> Contender {
        let generation = self.options.generation(&self.log.cluster_uuid(), Epoch::default());
        Contender { generation, lineage: None, mandate: self.mandate, last_held: None, has_held: false }
    }

    /// Gives back the databases that a single machine has taken over, but not changed, so that the machine before it
    /// may go on. Call this once nothing is uploaded any more.
    pub async fn give_back(&self) {
        if !self.options.is_single_machine() {
            return;
        }
        let mut names = self.taken.lock().clone();
        names.extend(self.log.databases());
        names.retain(|name| self.log.database(name).is_none_or(|view| is_unchanged(&view)));
        let (destinations, names) = (self.destinations.list(), Vec::from_iter(names));
        // Each destination by itself: one that hangs must not delay the others.
        let all: Vec<_> = destinations.iter().map(|named| self.give_back_at(named, &names)).collect();
        join_all(all).await;
    }

    async fn give_back_at(&self, named: &NamedDestination, names: &[DatabaseName]) {
        let author = Author { generation: self.contender().generation, holder: String::new() };
        for some in names.chunks(GIVEN_BACK_AT_ONCE) {
            let mut ends = Vec::new();
            for database in some {
                ends.push(Records { destination: &*named.destination, database }.give_back(&author));
            }
            for error in join_all(ends).await.into_iter().filter_map(Result::err) {
                tracing::warn!(%error, "cannot give a database back: restart the machine that had it before");
            }
        }
    }

    /// The label of the agent that has taken a database over from this cluster and written to it since, which may be
    /// empty; `None` if none has. Destinations have until `deadline` to show their highest record. If it is another
    /// cluster's, they get more time.
    ///
    /// # Errors
    /// Why a destination could not tell, if no other says that somebody has.
    pub async fn replaced_by(&self, database: &DatabaseName, deadline: Instant) -> Result<Option<String>, String> {
        let destinations = self.destinations.list();
        let looks = destinations.iter().map(|named| self.replaced_at(&named.destination, database, deadline));
        let (mut looks, mut answer) = (looks.collect::<FuturesUnordered<_>>(), Ok(None));
        while let Some(found) = looks.next().await {
            match found {
                Ok(Some(_)) => return found,
                Ok(None) => {}
                Err(_) => answer = found,
            }
        }
        answer
    }

    async fn replaced_at(
        &self,
        destination: &Arc<dyn Destination>,
        database: &DatabaseName,
        deadline: Instant,
    ) -> Result<Option<String>, String> {
        let (own, url) = (self.contender().generation, destination.url());
        let late = |time::Elapsed| format!("{url} does not answer in time");
        let records = Records { destination: &**destination, database };
        let highest = time::timeout_at(deadline, records.highest()).await.map_err(late)?;
        let highest = highest.map_err(|error| error.to_string())?;
        let (Some(Highest { record: Some(record), .. }), Some(view)) = (highest, self.log.database(database)) else {
            return Ok(None);
        };
        let is_own = record.kind != RecordKind::End && own.descends_from(&record.generation);
        if is_own || record.started == Some(Lineage(view.head.lineage)) {
            return Ok(None);
        }
        let (lineage, checksum) = (Lineage(view.head.lineage), Checksum(view.head.checksum));
        let source = DestinationSource::new(Arc::clone(destination), database.clone());
        let listing = time::timeout(LIST_TIMEOUT, source.list(SearchScope::Narrow)).await.map_err(late)?;
        let listing = listing.map_err(|error| error.to_string())?;
        let newest = listing.newest(When::Newest).and_then(|newest| last_object(&listing, newest));
        let is_other = newest.is_some_and(|it| it.name.lineage != lineage && it.name.checksum_after != checksum);
        Ok((is_other && listing.lineages().contains(&lineage)).then(|| shown_label(&record.holder)))
    }
}
