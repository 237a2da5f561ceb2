//! Which cluster an agent ships to, where its nodes are, and which of them leads: first from the configuration, then
//! from the cluster itself.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use seawall_host::net::Address;
use seawall_host::time::Instant;
use seawall_proto::cluster_uuid;
use seawall_proto::v1::{AttendResponse, GetClusterTimeResponse};
use tokio::sync::Notify;

use crate::which_cluster::{Verdict, WhichCluster};

/// Longer lists of nodes are truncated.
const MAX_NODES: usize = 100;
/// How long an agent waits for silent nodes before it ships to a cluster that does not have them as members.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// The nodes that an agent may call. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Roster {
    listed: Arc<[Address]>,
    /// Whether the cluster adapts its members to the list, rather than the other way round.
    is_followed: bool,
    /// The members that the cluster sent last; none before that.
    members: Arc<Mutex<Vec<Address>>>,
    choice: Arc<Mutex<Choice>>,
    /// The last message of each node that the agent attends.
    words: Arc<Mutex<BTreeMap<Address, AttendResponse>>>,
    /// Whether any node has sent a message yet.
    is_attended: Arc<AtomicBool>,
    changed: Arc<Notify>,
}

/// Which cluster it is.
#[derive(Debug, Default)]
struct Choice {
    /// Its uuid; empty until it is known.
    cluster: Bytes,
    /// It was chosen because other nodes did not answer. They are called again.
    is_provisional: bool,
    answers: WhichCluster,
    /// Since when it has been in doubt.
    doubtful: Option<Instant>,
}

impl Roster {
    /// The nodes of the configuration.
    pub(crate) fn new(listed: Vec<Address>) -> Self {
        let listed = listed.into();
        Self {
            listed,
            is_followed: false,
            members: Arc::default(),
            choice: Arc::default(),
            words: Arc::default(),
            is_attended: Arc::default(),
            changed: Arc::default(),
        }
    }

    /// Says whether the cluster adapts its members to the list, as it does to `machines`. If so, a difference between
    /// them passes by itself.
    pub(crate) fn followed(self, is_followed: bool) -> Self {
        Self { is_followed, ..self }
    }

    /// A node that the agent attends has said which node leads, or stopped answering.
    pub(crate) fn update(&self, node: &Address, word: Option<AttendResponse>) {
        self.is_attended.fetch_or(word.is_some(), Ordering::Relaxed);
        match word {
            Some(word) => self.words.lock().insert(node.clone(), word),
            None => self.words.lock().remove(node),
        };
        self.changed.notify_waiters();
    }

    /// The newest term that a node has mentioned; `None` if there is none.
    pub(crate) fn term(&self) -> Option<u64> {
        Some(self.newest(&self.words.lock())?.term)
    }

    /// Whether no node names a leader any more, or the named leader is silent itself: the others may not have noticed
    /// yet. A node that was restarted even names the leader that it had before.
    pub(crate) fn is_leaderless(&self) -> bool {
        let words = self.words.lock();
        let leader = self.newest(&words).and_then(|word| word.leader_address.parse::<Address>().ok());
        self.is_attended.load(Ordering::Relaxed) && !leader.is_some_and(|leader| words.contains_key(&leader))
    }

    fn newest<'a>(&self, words: &'a BTreeMap<Address, AttendResponse>) -> Option<&'a AttendResponse> {
        let heard = words.values().filter(|word| self.is_of(&word.cluster));
        heard.max_by_key(|word| (word.term, !word.leader_address.is_empty()))
    }

    /// Completes once `look` finds something in what is known about the cluster.
    pub(crate) async fn when<T>(&self, mut look: impl FnMut(&Self) -> Option<T>) -> T {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if let Some(found) = look(self) {
                return found;
            }
            changed.await;
        }
    }

    /// Completes once the leader of this term, or of a newer one, is known.
    pub(crate) async fn leader_since(&self, term: u64) -> Address {
        let look = |roster: &Self| {
            let words = roster.words.lock();
            roster.newest(&words).filter(|word| word.term >= term)?.leader_address.parse().ok()
        };
        self.when(look).await
    }

    /// Whether it is known which cluster this is, at least for now.
    pub(crate) fn knows_cluster(&self) -> bool {
        !self.choice.lock().cluster.is_empty()
    }

    /// Whether nodes name their cluster, but it is not known yet which one is meant. Until then, no leader counts.
    pub(crate) fn is_unidentified(&self) -> bool {
        !self.knows_cluster() && self.words.lock().values().any(|word| !word.cluster.is_empty())
    }

    /// Whether another cluster may turn out to be the right one.
    pub(crate) fn is_provisional(&self) -> bool {
        self.choice.lock().is_provisional
    }

    /// Whether a node that claims to belong to `cluster` belongs to this one. Nodes that do not say are accepted: they
    /// belong to none yet, or have an older version.
    pub(crate) fn is_of(&self, cluster: &Bytes) -> bool {
        cluster.is_empty() || *cluster == self.choice.lock().cluster
    }

    /// A node says that it belongs to `cluster`. If that was recovered from this one, it is the right cluster from now
    /// on.
    pub(crate) fn follow(&self, cluster: &Bytes) {
        let mut choice = self.choice.lock();
        if cluster_uuid::continues(cluster, &choice.cluster) {
            tracing::warn!("the cluster was recovered: shipping again what it lacks");
            choice.cluster.clone_from(cluster);
            choice.is_provisional = false;
        }
    }

    /// Evaluates which cluster the nodes belong to, by `now`. Once that is clear, it does not change while this program
    /// runs, because no other cluster has what was acknowledged.
    pub(crate) fn identify(&self, answers: Vec<(Address, GetClusterTimeResponse)>, now: Instant) -> Verdict {
        let mut choice = self.choice.lock();
        if !choice.cluster.is_empty() && !choice.is_provisional {
            return Verdict::One(choice.cluster.clone());
        }
        choice.answers.record(answers, now);
        let verdict = choice.answers.judge(&self.listed);
        if let Verdict::One(cluster) = &verdict {
            choice.cluster.clone_from(cluster);
            choice.is_provisional = false;
            self.changed.notify_waiters();
            return verdict;
        }
        if choice.is_provisional {
            return Verdict::One(choice.cluster.clone());
        }
        let Verdict::Doubtful(cluster, silent) = verdict else {
            choice.doubtful = None;
            return verdict;
        };
        if now - *choice.doubtful.get_or_insert(now) < SILENCE_TIMEOUT {
            return Verdict::Doubtful(cluster, silent);
        }
        tracing::warn!(
            silent,
            "shipping to a cluster without these nodes, because they do not answer: remove them from the agent's \
             configuration if they are gone for good"
        );
        choice.cluster.clone_from(&cluster);
        choice.is_provisional = true;
        self.changed.notify_waiters();
        Verdict::One(cluster)
    }

    /// The nodes in the order in which to ask them: members on the list, other members, the rest of the list.
    pub(crate) fn addresses(&self) -> Vec<Address> {
        let members = self.members.lock();
        let (known, others): (Vec<_>, Vec<_>) =
            self.listed.iter().cloned().partition(|listed| members.is_empty() || members.contains(listed));
        let new = members.iter().filter(|member| !self.listed.contains(member)).cloned();
        known.into_iter().chain(new).chain(others).collect()
    }

    /// The cluster's members, as it has sent them; ignored if empty.
    pub(crate) fn set_members(&self, nodes: &[String]) {
        let reported: Vec<Address> = nodes.iter().take(MAX_NODES).filter_map(|node| node.parse().ok()).collect();
        if reported.is_empty() {
            return;
        }
        let mut members = self.members.lock();
        if *members == reported {
            return;
        }
        if let Some((unlisted, gone)) = self.outdated(&reported) {
            tracing::info!(
                unlisted,
                gone,
                "the cluster's members differ from the agent's configuration: shipping to the members; update the \
                 configuration before the next start"
            );
        }
        *members = reported;
        self.changed.notify_waiters();
    }

    /// The members that the list lacks, and the listed nodes that are not members; `None` if it needs no update.
    fn outdated(&self, reported: &[Address]) -> Option<(String, String)> {
        let shown = |nodes: Vec<&Address>| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let unlisted = shown(reported.iter().filter(|node| !self.listed.contains(node)).collect());
        let gone = shown(self.listed.iter().filter(|node| !reported.contains(node)).collect());
        let differs = !unlisted.is_empty() || !gone.is_empty();
        (differs && !self.is_followed).then_some((unlisted, gone))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn parse(address: &str) -> Address {
        address.parse().unwrap()
    }

    fn addresses(roster: &Roster) -> Vec<String> {
        roster.addresses().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn members_are_asked_first_and_the_rest_of_the_list_last() {
        let roster = Roster::new(vec![parse("a:1"), parse("b:1"), parse("c:1")]);
        assert_eq!(addresses(&roster), ["a:1", "b:1", "c:1"]);
        roster.set_members(&["b:1".to_owned(), "d:1".to_owned(), "c:1".to_owned(), "nonsense".to_owned()]);
        assert_eq!(addresses(&roster), ["b:1", "c:1", "d:1", "a:1"]);
        roster.clone().set_members(&[]);
        assert_eq!(addresses(&roster), ["b:1", "c:1", "d:1", "a:1"]);
        roster.set_members(&["d:1".to_owned()]);
        assert_eq!(addresses(&roster), ["d:1", "a:1", "b:1", "c:1"]);
    }

    #[tokio::test]
    async fn who_leads_in_the_newest_term_does() {
        let (roster, [a, b]) = (Roster::new(vec![parse("a:1"), parse("b:1")]), [parse("a:1"), parse("b:1")]);
        let word = |term, leader: &str| {
            Some(AttendResponse { leader_address: leader.to_owned(), term, ..AttendResponse::default() })
        };
        assert!(roster.term().is_none() && !roster.is_leaderless(), "nodes may be too old to tell");
        roster.update(&a, word(5, ""));
        assert!(roster.is_leaderless());
        assert!(roster.leader_since(5).now_or_never().is_none(), "there is no leader yet");
        roster.update(&b, word(5, "a:1"));
        assert_eq!(roster.leader_since(5).await, a);
        roster.update(&a, None);
        assert!(roster.is_leaderless(), "the named leader does not answer anyone");
        roster.update(&a, word(5, "a:1"));
        // The old leader has not heard of it.
        let (found, ()) = tokio::join!(roster.leader_since(6), async { roster.update(&b, word(6, "b:1")) });
        assert_eq!(found, b);
        roster.update(&a, Some(AttendResponse { cluster: Bytes::from_static(b"another"), ..word(7, "c:1").unwrap() }));
        assert!(roster.term() == Some(6) && !roster.is_leaderless());
        roster.update(&a, word(7, "moved:1"));
        assert!(roster.is_leaderless(), "the named leader is not even known here");
        roster.update(&a, None);
        roster.update(&b, None);
        assert!(roster.term().is_none() && roster.is_leaderless());
    }

    #[tokio::test]
    async fn a_leader_counts_as_soon_as_its_cluster_is_known() {
        let (roster, node) = (Roster::new(vec![parse("a:1")]), parse("a:1"));
        let cluster = Bytes::from_static(b"one");
        let leader_address = node.to_string();
        let word = AttendResponse { leader_address, cluster: cluster.clone(), ..AttendResponse::default() };
        roster.update(&node, Some(word));
        assert!(roster.is_unidentified() && roster.is_leaderless());
        let answer = GetClusterTimeResponse { cluster, ..GetClusterTimeResponse::default() };
        let identify = async { roster.identify(vec![(node.clone(), answer)], Instant::from_nanos(0)) };
        assert_eq!(tokio::join!(roster.leader_since(0), identify).0, node);
        assert!(!roster.is_unidentified() && !roster.is_leaderless());
    }

    #[test]
    fn the_first_cluster_stays_the_one() {
        let roster = Roster::new(vec![parse("a:1")]);
        let says = |cluster: &Bytes| {
            let answer = GetClusterTimeResponse { cluster: cluster.clone(), ..Default::default() };
            roster.identify(vec![(parse("a:1"), answer)], Instant::from_nanos(0))
        };
        let (none, one, other) = (Bytes::new(), Bytes::from_static(b"one"), Bytes::from_static(b"other"));
        assert_eq!(says(&none), Verdict::Unknown);
        assert!(roster.is_of(&none) && !roster.is_of(&one) && !roster.knows_cluster());
        for cluster in [&one, &other] {
            assert_eq!(says(cluster), Verdict::One(one.clone()));
        }
        assert!(roster.knows_cluster() && roster.is_of(&one) && roster.is_of(&none) && !roster.clone().is_of(&other));
    }

    #[test]
    fn a_recovered_cluster_takes_the_place_of_the_one_before() {
        let roster = Roster::new(vec![parse("a:1"), parse("b:1")]);
        let uuid = |uuid: [u8; 16]| Bytes::copy_from_slice(&uuid);
        let before = cluster_uuid::begun_by(2, [7; 6]);
        let (after, stray) = (cluster_uuid::recovered_by(1, before).unwrap(), cluster_uuid::begun_by(1, [8; 6]));
        let (before, after, stray) = (uuid(before), uuid(after), uuid(stray));
        let nodes = vec!["a:1".to_owned(), "b:1".to_owned()];
        let answer = GetClusterTimeResponse { cluster: before.clone(), nodes, ..Default::default() };
        roster.identify(vec![(parse("b:1"), answer)], Instant::from_nanos(0));
        for (cluster, expected) in [(&stray, &before), (&after, &after), (&before, &after)] {
            roster.follow(cluster);
            assert!(roster.is_of(expected) && (cluster == expected || !roster.is_of(cluster)));
        }
    }

    #[test]
    fn a_provisional_cluster_gives_way_to_the_real_one() {
        let roster = Roster::new(vec![parse("a:1"), parse("b:1")]);
        let says = |node: &str, cluster: &'static str, nodes: &[&str], seconds| {
            let nodes = nodes.iter().map(|&node| node.to_owned()).collect();
            let cluster = Bytes::from_static(cluster.as_bytes());
            let answer = GetClusterTimeResponse { cluster, nodes, ..Default::default() };
            roster.identify(vec![(parse(node), answer)], Instant::from_nanos(0) + Duration::from_secs(seconds))
        };
        let one = |cluster: &'static str| Verdict::One(Bytes::from_static(cluster.as_bytes()));
        let silent = |seconds| says("a:1", "own", &["a:1"], seconds);
        assert!(matches!(silent(0), Verdict::Doubtful(..)));
        assert!(matches!(silent(29), Verdict::Doubtful(..)));
        assert!(!roster.knows_cluster());
        assert_eq!(silent(30), one("own"));
        assert!(roster.knows_cluster() && roster.is_provisional());
        // A cluster that does not list the first node is no better.
        assert_eq!(says("b:1", "stray", &["b:1"], 60), one("own"));
        assert_eq!(says("b:1", "real", &["a:1", "b:1"], 90), one("real"));
        assert!(!roster.is_provisional());
        assert_eq!(silent(200), one("real"));
    }

    #[test]
    fn a_list_that_the_cluster_follows_is_never_outdated() {
        let roster = Roster::new(vec![parse("a:1"), parse("b:1")]);
        assert_eq!(roster.outdated(&[parse("b:1"), parse("a:1")]), None);
        let members = [parse("a:1"), parse("c:1")];
        assert_eq!(roster.outdated(&members), Some(("c:1".to_owned(), "b:1".to_owned())));
        assert_eq!(roster.followed(true).outdated(&members), None);
    }
}
