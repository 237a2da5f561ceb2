//! Takes databases over from other clusters, and gives them back.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use seawall_destination::NamedDestination;
use seawall_history::{Ancestry, Contender, Mandate, Right, who_may_write};
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Txid;
use seawall_proto::v1;

use super::destinations::agreed_progress;
use super::taking::{Aim, Standing, Taking, give_back};
use super::{CommittedLog, Destinations, FanoutOptions, refusal};
use crate::backup::{Backup, Records};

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
            (who_may_write(Some(&highest), &contender) == Right::Refused).then(|| refusal::in_use(records, &highest))
        };
        if self.log.database(database).is_some() {
            return Ok(());
        }
        join_all(destinations.iter().map(refusal)).await.into_iter().flatten().next().map_or(Ok(()), Err)
    }

    /// Takes a database over. Call this before reading its newest state, which then includes everything that the
    /// previous cluster has reported as uploaded. `holder` tells people who took over.
    ///
    /// False if there is nothing to take over, because this cluster already has the database.
    pub async fn take_over(&self, database: &DatabaseName, holder: &str) -> bool {
        let destinations = self.destinations.list();
        if destinations.is_empty() || self.log.database(database).is_some() {
            return false;
        }
        // The previous cluster has used them. Nobody would see a record in a directory that is not mounted.
        destinations.iter().for_each(|named| named.destination.mark_used());
        self.taken.lock().insert(database.clone());
        let mut before = None;
        // If two clusters take over at once, the same one must be the last at every destination.
        for _ in 0..ROUNDS {
            let taken = join_all(destinations.iter().map(|named| self.take_at(named, database, holder))).await;
            let Some(numbers) = taken.into_iter().collect::<Option<Vec<u64>>>() else { break };
            if destinations.len() == 1 || before.replace(numbers.clone()) == Some(numbers) {
                break;
            }
        }
        true
    }

    /// Returns the number of the take.
    async fn take_at(&self, named: &NamedDestination, database: &DatabaseName, holder: &str) -> Option<u64> {
        let records = Records { destination: &*named.destination, database };
        let taking = Taking { records, contender: self.contender(), holder, watermark: Txid::NONE, log: None };
        let error = match time::timeout(TAKE_TIMEOUT, taking.run(Aim::Take)).await {
            Ok(Ok((Standing::Holds(held), _))) => return Some(held.number),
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
        let generation = self.options.generation(&*self.log, &v1::Generation::default());
        Contender { generation, ancestry: Ancestry::default(), mandate: self.mandate, last_held: None }
    }

    /// Gives back the databases that a single machine has taken over, but not changed, so that the machine before it
    /// may go on. Call this once nothing is uploaded any more.
    pub async fn give_back(&self) {
        if !self.options.is_single_machine {
            return;
        }
        let destinations = self.destinations.list();
        // Each destination by itself: one that hangs must not delay the others.
        let all: Vec<_> = destinations.iter().map(|named| self.give_back_at(named)).collect();
        join_all(all).await;
    }

    async fn give_back_at(&self, named: &NamedDestination) {
        let look = |name: &DatabaseName| agreed_progress(&self.log.database(name)?, named)?.look.clone();
        let mut names = self.taken.lock().clone();
        names.extend(self.log.databases().into_iter().filter(|name| look(name).is_some_and(|look| look.record > 0)));
        names.retain(|name| look(name).is_none_or(|look| look.start == 0));
        let end = async |database: DatabaseName| {
            let records = Records { destination: &*named.destination, database: &database };
            let backup = Backup { highest: records.highest().await?, ..Backup::default() };
            give_back(records, self.contender().generation, &backup).await
        };
        for some in Vec::from_iter(names).chunks(GIVEN_BACK_AT_ONCE) {
            let ends: Vec<_> = some.iter().cloned().map(end).collect();
            for error in join_all(ends).await.into_iter().filter_map(Result::err) {
                tracing::warn!(%error, "cannot give a database back: restart the machine that had it before");
            }
        }
    }
}
