//! Refuses appends before a disk is full.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use seawall_host::probe::sometimes;
use seawall_host::task::{self, OwnedTask};
use seawall_host::time::{self, Instant};
use seawall_replica::consensus::ClusterSpace;
use seawall_replica::consensus::Replica;
use seawall_replica::space::{FreeSpace, Shortage, find_shortage};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How often to decide again without a request.
const INTERVAL: Duration = Duration::from_secs(1);
/// By then, the reports of free space include everything that was written before.
const TWO_REPORTS: Duration = Duration::from_secs(3);
const REPORT_POLL: Duration = Duration::from_millis(100);
/// Bytes that may be proposed and not yet applied, over all streams of a node.
pub const IN_FLIGHT: usize = 64 << 20;

/// Knows how much free space there is.
pub trait SpaceSource: Send + Sync + 'static {
    /// The free space, as far as this node knows it.
    fn space(&self) -> ClusterSpace;
    /// The number of databases, which share the space once it is short.
    fn databases(&self) -> u64;
}

impl SpaceSource for Replica {
    fn space(&self) -> ClusterSpace {
        Replica::space(self)
    }

    fn databases(&self) -> u64 {
        self.database_count()
    }
}

/// There is no room for an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoSpace {
    /// Who lacks space.
    pub shortage: Shortage,
    /// The least size of the transaction in bytes, if that is too large.
    pub transaction: Option<u64>,
    /// The database's share in bytes, if it would exceed that.
    pub share: Option<u64>,
}

/// How a part changes the size of its database.
#[derive(Clone, Copy, Debug, Default)]
pub struct Growth {
    /// The database's size before, in bytes.
    pub from: u64,
    /// Its size afterwards.
    pub to: u64,
}

/// The space that a transaction needs.
#[derive(Clone, Copy, Debug, Default)]
struct Need {
    bytes: u64,
    /// Bytes that become free again once it is in the image.
    returned: u64,
}

impl std::error::Error for NoSpace {}

impl std::fmt::Display for NoSpace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Shortage { is_leader, free_space } = self.shortage;
        if let Some(share) = self.share {
            write!(f, "the database would be larger than its share of {} MiB, as disk space is short: ", share >> 20)?;
        }
        if let Some(bytes) = self.transaction {
            write!(f, "a transaction of at least {} MiB is too large at present: ", bytes >> 20)?;
        }
        let (whose, which) = if is_leader {
            ("on the leader", "")
        } else {
            ("on so many nodes that no majority is left", " on the fullest")
        };
        write!(
            f,
            "disk nearly full {whose}: {} MiB left{which}, {} MiB must stay free; free some space, enlarge the disk or \
             raise `disk.budget`",
            free_space.free >> 20,
            free_space.reserve >> 20
        )
    }
}

/// Bytes that were admitted. They count as in flight until this is dropped.
#[derive(Debug)]
pub struct Admitted {
    _permit: Option<OwnedSemaphorePermit>,
    bytes: u64,
    written: Arc<AtomicU64>,
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.written.fetch_add(self.bytes, Ordering::Relaxed);
    }
}

/// Admits or refuses appends, by the free space of the leader and of a majority of the voters. Admitted bytes that a
/// voter may not have written yet when it reported its free space count as used there.
pub struct Admission {
    source: Arc<dyn SpaceSource>,
    most_in_flight: usize,
    in_flight: Arc<Semaphore>,
    /// Admitted bytes that are no longer in flight.
    written: Arc<AtomicU64>,
    state: Mutex<State>,
    watcher: Mutex<Option<OwnedTask>>,
}

#[derive(Default)]
struct State {
    /// Bytes admitted so far.
    admitted: u64,
    /// The last reports of this node (`None`) and of each other voter.
    reported: BTreeMap<Option<u64>, Reported>,
    shortage: Option<Shortage>,
}

/// What a report of free space certainly includes.
#[derive(Clone, Copy)]
struct Reported {
    number: u64,
    /// Bytes that were written before its author looked at the disk, which was after the previous report arrived.
    counted: u64,
    /// Bytes that were written when it arrived.
    written: u64,
}

impl State {
    /// Admitted bytes that may be missing from report `number` of this voter.
    fn since(&mut self, who: Option<u64>, number: u64, written: u64) -> u64 {
        let known = self.reported.entry(who).or_insert(Reported { number, counted: written, written });
        if known.number != number {
            *known = Reported { number, counted: known.written, written };
        }
        self.admitted - known.counted
    }

    /// Who lacks space for that `need`.
    fn judge(&mut self, space: &ClusterSpace, written: u64, need: Need) -> Option<Shortage> {
        self.reported.retain(|who, _| who.is_none_or(|id| space.others.contains_key(&id)));
        let mut rest = |who, free_space: FreeSpace, number| {
            let since = self.since(who, number, written);
            let wanted = need.bytes.saturating_sub(need.returned.min(free_space.lendable()));
            FreeSpace { free: free_space.free.saturating_sub(since).saturating_sub(wanted), ..free_space }
        };
        let own = rest(None, space.own.value.free_space(), space.own.number);
        let others = space.others.iter().map(|(id, report)| report.map(|it| rest(Some(*id), it.value, it.number)));
        let others: Vec<Option<FreeSpace>> = others.collect();
        find_shortage(own, &others, self.shortage.is_some())
    }
}

impl Admission {
    /// Starts to decide by what `source` knows. At most `most_in_flight` bytes may be in flight.
    pub fn start(source: Arc<dyn SpaceSource>, most_in_flight: usize) -> Arc<Self> {
        let admission = Arc::new(Self {
            source,
            most_in_flight: most_in_flight.max(1),
            in_flight: Arc::new(Semaphore::new(most_in_flight.max(1))),
            written: Arc::default(),
            state: Mutex::default(),
            watcher: Mutex::new(None),
        });
        admission.decide();
        let weak = Arc::downgrade(&admission);
        *admission.watcher.lock() = Some(task::spawn_owned(watch(weak)));
        admission
    }

    /// Why appends are refused, if they are.
    pub fn refuses(&self) -> Option<NoSpace> {
        self.state.lock().shortage.map(|shortage| NoSpace { shortage, transaction: None, share: None })
    }

    /// Admits `bytes` of payload, after waiting until they are within the limit of bytes in flight. `transaction` says
    /// how many more are known to follow. The growth of the database counts, too, because pages that compress to
    /// nothing still take space. An append that shrinks the database by more than it sends is admitted even when space
    /// is short.
    ///
    /// # Errors
    /// [`NoSpace`].
    pub async fn admit(&self, bytes: usize, growth: Growth, transaction: Option<u64>) -> Result<Admitted, NoSpace> {
        self.admit_needing(bytes, growth, transaction, 0).await
    }

    /// The same for a later part of a transaction, of which `arrived` bytes are in the log already.
    ///
    /// A refusal wastes all of them. So it waits for new reports first: the last ones may count those bytes twice.
    ///
    /// A new database is in the log and in its image for a moment, and may borrow from the reserve for that. Otherwise,
    /// a database that has grown on a disk would not fit on an empty one of the same size.
    ///
    /// # Errors
    /// [`NoSpace`].
    pub async fn admit_later_part(&self, bytes: usize, growth: Growth, arrived: u64) -> Result<Admitted, NoSpace> {
        let returned = if growth.from == 0 { arrived } else { 0 };
        let deadline = Instant::now() + TWO_REPORTS;
        loop {
            match self.admit_needing(bytes, growth, None, returned).await {
                Err(_) if Instant::now() < deadline => time::sleep(REPORT_POLL).await,
                decided => return decided,
            }
        }
    }

    async fn admit_needing(
        &self,
        bytes: usize,
        growth: Growth,
        transaction: Option<u64>,
        returned: u64,
    ) -> Result<Admitted, NoSpace> {
        let count = bytes.clamp(1, self.most_in_flight);
        let permits = u32::try_from(count).unwrap_or(u32::MAX);
        // The semaphore is never closed.
        let permit = Arc::clone(&self.in_flight).acquire_many_owned(permits).await.ok();
        let space = self.decide();
        let mut state = self.state.lock();
        let bytes = bytes as u64;
        let makes_room = growth.from.saturating_sub(growth.to) > bytes && space.own.value.has_space_for_copies(bytes);
        if let Some(shortage) = state.shortage.filter(|_| !makes_room) {
            if !shortage.is_leader {
                sometimes("append refused because no majority has room");
            }
            return Err(NoSpace { shortage, transaction: None, share: None });
        }
        let grows_by = growth.to.saturating_sub(growth.from);
        let wanted = transaction.unwrap_or(0).max(grows_by);
        if wanted > 0 {
            let own = space.own.value;
            let need = Need { bytes: wanted, returned };
            if let Some(shortage) = state.judge(&space, self.written.load(Ordering::Relaxed), need) {
                // Report the space as it is without that transaction.
                let others = space.others.values().flatten().map(|report| report.value);
                let fullest = others.min_by_key(|free_space| free_space.free.saturating_sub(free_space.reserve));
                let free_space =
                    if shortage.is_leader { own.free_space() } else { fullest.unwrap_or(shortage.free_space) };
                return Err(NoSpace {
                    shortage: Shortage { free_space, ..shortage },
                    transaction: Some(wanted),
                    share: None,
                });
            }
            if grows_by > 0 && !own.has_plenty() {
                let share = own.budget / self.source.databases().max(1);
                if growth.to > share {
                    let shortage = Shortage { is_leader: true, free_space: own.free_space() };
                    return Err(NoSpace { shortage, transaction: None, share: Some(share) });
                }
            }
        }
        let bytes = bytes.saturating_add(grows_by);
        state.admitted = state.admitted.saturating_add(bytes);
        Ok(Admitted { _permit: permit, bytes, written: Arc::clone(&self.written) })
    }

    /// Decides whether to admit appends, and returns the free space that this is based on.
    fn decide(&self) -> ClusterSpace {
        let space = self.source.space();
        let mut state = self.state.lock();
        let shortage = state.judge(&space, self.written.load(Ordering::Relaxed), Need::default());
        let before = std::mem::replace(&mut state.shortage, shortage);
        drop(state);
        if before.is_some() != shortage.is_some() {
            metrics::gauge!("seawall_appends_refused_for_space").set(f64::from(u8::from(shortage.is_some())));
        }
        match (before, shortage) {
            (None, Some(shortage)) => {
                tracing::error!("appends are refused: {}", NoSpace { shortage, transaction: None, share: None });
            }
            (Some(_), None) => tracing::info!("there is disk space again: accepting appends"),
            _ => {}
        }
        space
    }
}

async fn watch(admission: Weak<Admission>) {
    loop {
        time::sleep_until(time::next_tick(INTERVAL)).await;
        let Some(admission) = admission.upgrade() else { return };
        admission.decide();
    }
}

#[cfg(test)]
mod tests {
    use seawall_replica::consensus::Report;
    use seawall_replica::space::NodeSpace;

    use super::*;

    struct TestSpace(Mutex<ClusterSpace>);

    impl SpaceSource for TestSpace {
        fn space(&self) -> ClusterSpace {
            self.0.lock().clone()
        }

        fn databases(&self) -> u64 {
            4
        }
    }

    fn space(free: u64, reserve: u64, others: &[Option<u64>]) -> ClusterSpace {
        let own = NodeSpace { used: 0, budget: u64::MAX, free, available: free, reserve, destination_limit: 0 };
        let free_space = |free| Report { value: FreeSpace { free, reserve, destination_limit: 0 }, number: 0 };
        let others = (1..).zip(others).map(|(id, free)| (id, free.map(free_space))).collect();
        ClusterSpace { own: Report { value: own, number: 0 }, others }
    }

    fn start(space: ClusterSpace, in_flight: usize) -> (Arc<TestSpace>, Arc<Admission>) {
        seawall_host::real::install();
        let source = Arc::new(TestSpace(Mutex::new(space)));
        (Arc::clone(&source), Admission::start(source, in_flight))
    }

    #[tokio::test]
    async fn lets_in_no_more_than_the_limit_at_once() {
        let (_, admission) = start(space(1000, 0, &[]), 100);
        let first = admission.admit(60, Growth::default(), None).await.unwrap();
        let second = {
            let admission = Arc::clone(&admission);
            task::spawn(async move { admission.admit(60, Growth::default(), None).await.is_ok() })
        };
        let second = time::timeout(Duration::from_millis(50), second).await;
        assert!(second.is_err(), "60 of 100 bytes are in flight");
        drop(first);
        // The one that waited may be through already; there is room for both now.
        assert!(
            time::timeout(Duration::from_secs(5), admission.admit(40, Growth::default(), None)).await.unwrap().is_ok()
        );
    }

    #[tokio::test]
    async fn refuses_when_the_leader_or_a_majority_lacks_space_and_says_whose() {
        let (_, admission) = start(space(5 << 20, 8 << 20, &[]), 100);
        let refused = admission.admit(1, Growth::default(), None).await.unwrap_err();
        assert!(refused.to_string().starts_with("disk nearly full on the leader: 5 MiB left, 8 MiB must"), "{refused}");
        let (_, admission) = start(space(90 << 20, 8 << 20, &[Some(1 << 20), Some(2 << 20)]), 100);
        let refused = admission.admit(1, Growth::default(), None).await.unwrap_err();
        assert!(refused.to_string().contains("no majority is left: 1 MiB left on the fullest"), "{refused}");
        let (_, admission) = start(space(90 << 20, 8 << 20, &[Some(1 << 20), Some(20 << 20)]), 100);
        assert!(admission.admit(1, Growth::default(), None).await.is_ok());
    }

    #[tokio::test]
    async fn a_transaction_that_found_no_space_is_refused_at_its_first_part() {
        for others in [&[][..], &[Some(20 << 20), Some(18 << 20)][..]] {
            let own = if others.is_empty() { 20 << 20 } else { 900 << 20 };
            let (_, admission) = start(space(own, 8 << 20, others), IN_FLIGHT);
            let refused = admission.admit(1, Growth::default(), Some(13 << 20)).await.unwrap_err().to_string();
            assert!(refused.starts_with("a transaction of at least 13 MiB is too large at present: "), "{refused}");
            let free = if others.is_empty() { "20 MiB left, 8 MiB" } else { "18 MiB left on the fullest, 8 MiB" };
            assert!(refused.contains(free), "{refused}");
            assert!(admission.admit(1, Growth::default(), Some(11 << 20)).await.is_ok());
            assert!(admission.admit(1, Growth::default(), None).await.is_ok());
            assert!(admission.refuses().is_none(), "everybody else is let in");
        }
    }

    #[tokio::test]
    async fn what_was_let_in_is_not_free_until_a_report_must_have_seen_it() {
        let part = 512 << 10;
        for others in [&[][..], &[Some(12 << 20)][..]] {
            let own = if others.is_empty() { 12 << 20 } else { 900 << 20 };
            let (source, admission) = start(space(own, 8 << 20, others), IN_FLIGHT);
            let mut admitted = Vec::new();
            while let Ok(one) = admission.admit(part, Growth::default(), None).await {
                admitted.push(one);
            }
            assert_eq!(admitted.len() * part, (4 << 20) + part, "the last one goes into the reserve");
            let report = || {
                source.0.lock().own.number += 1;
                source.0.lock().others.values_mut().flatten().for_each(|report| report.number += 1);
                admission.decide();
            };
            for _ in 0..5 {
                report();
                assert!(admission.admit(part, Growth::default(), None).await.is_err(), "all of it is still on its way");
            }
            admitted.clear();
            report();
            assert!(
                admission.admit(part, Growth::default(), None).await.is_err(),
                "whoever says this may have looked before"
            );
            report();
            assert!(admission.admit(part, Growth::default(), None).await.is_ok());
        }
    }

    #[tokio::test]
    async fn pages_that_compress_to_nothing_take_the_room_of_nobody_else() {
        let (_, admission) = start(space(300 << 20, 75 << 20, &[]), IN_FLIGHT);
        let grown = |from: u64, to: u64| Growth { from: from << 20, to: to << 20 };
        let refused = admission.admit(1, grown(1, 400), None).await.unwrap_err().to_string();
        assert!(refused.starts_with("a transaction of at least 399 MiB is too large at present"), "{refused}");
        assert!(admission.admit(1, grown(1, 1), None).await.is_ok());
        assert!(admission.admit(1, grown(1, 200), None).await.is_ok());
        assert!(admission.admit(1, grown(1, 200), None).await.is_err(), "the first one's pages count");
    }

    #[tokio::test]
    async fn only_a_new_database_borrows_from_the_reserve_and_only_what_its_log_gives_back() {
        let fits = async |from: u64, grows_by: u64, arrived: u64| {
            let (_, admission) = start(space(100 << 20, 40 << 20, &[]), IN_FLIGHT);
            let growth = Growth { from: from << 20, to: (from + grows_by) << 20 };
            admission.admit_later_part(1, growth, arrived << 20).await.is_ok()
        };
        let cases = [fits(0, 90, 90), fits(0, 91, 91), fits(0, 70, 10), fits(0, 71, 10), fits(1, 61, 61)];
        assert_eq!(futures::future::join_all(cases).await, [true, false, true, false, false]);
    }

    #[tokio::test]
    async fn when_space_is_short_each_database_has_its_share_and_may_always_shrink() {
        let budget = |mut space: ClusterSpace| {
            space.own.value.budget = 400 << 20;
            space
        };
        let grown = |from: u64, to: u64| Growth { from: from << 20, to: to << 20 };
        let (_, admission) = start(budget(space(140 << 20, 75 << 20, &[])), IN_FLIGHT);
        let refused = admission.admit(1, grown(100, 101), None).await.unwrap_err().to_string();
        assert!(refused.starts_with("the database would be larger than its share of 100 MiB"), "{refused}");
        assert!(admission.admit(1, grown(99, 100), None).await.is_ok());
        assert!(admission.admit(1, grown(300, 300), None).await.is_ok(), "it does not grow");
        let (_, admission) = start(budget(space(60 << 20, 75 << 20, &[])), IN_FLIGHT);
        assert!(admission.admit(1 << 20, grown(300, 300), None).await.is_err());
        assert!(admission.admit(1 << 20, grown(300, 200), None).await.is_ok());
        assert!(admission.admit(3 << 20, grown(300, 298), None).await.is_err(), "it takes more than it gives");
    }
}
