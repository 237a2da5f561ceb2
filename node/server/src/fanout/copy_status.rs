//! Asks destinations whether a copy of a database is out of date, if no cluster can say so.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use seawall_destination::{Destination, NamedDestination};
use seawall_host::probe::mutant;
use seawall_host::time::{self, Instant};
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::handover::Handover;
use seawall_proto::position::Lineage;
use seawall_proto::v1;
use seawall_replica::state::{MAX_LABEL_BYTES, shorten};

use super::newer_state::readable;
use super::uploaded::Uploaded;
use crate::restore::{RestoreSource, SearchScope, When, competing_lineages};

/// How long the destinations have. One that is away must not keep commits from the cluster.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it may take to read who has a copy.
const LABEL_TIMEOUT: Duration = Duration::from_secs(1);

/// What destinations say about a copy of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyStatus {
    /// The history went on from it to another copy, whose agent has this label. The label is empty if it is not known,
    /// as at an encrypted destination.
    Superseded(String),
    /// Nothing is known against it.
    Current,
    /// None of them answers.
    Unknown,
}

/// A file that a cluster has followed.
#[derive(Clone, Copy, Debug)]
pub struct FollowedCopy<'a> {
    /// Its number.
    pub(crate) copy: u64,
    /// The lineage in which it was followed last.
    pub(crate) lineage: Lineage,
    claim: &'a v1::ClaimRequest,
}

impl<'a> FollowedCopy<'a> {
    /// The copy that `claim` is about; `None` if no cluster has followed it, or if something was restored to it since. A
    /// restore notes its txid, and keeps the number of the file that it replaces.
    pub fn of(claim: &'a v1::ClaimRequest) -> Option<Self> {
        let copy = claim.file?.copy;
        let state = claim.noted.filter(|state| state.txid == 0 && copy != 0)?;
        Some(Self { copy, lineage: Lineage(state.lineage), claim })
    }

    /// Asks `destinations` about it. This takes six seconds at most.
    pub async fn status(self, destinations: &[NamedDestination], database: &DatabaseName) -> CopyStatus {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let ask = async |named: &NamedDestination| {
            let destination = &named.destination;
            let handovers = time::timeout_at(deadline, self.handovers(&**destination, database));
            let continued = time::timeout_at(deadline, self.continued_by(named, database));
            let (handovers, continued) = join(handovers, continued).await;
            Some((Arc::clone(destination), handovers.ok()??, continued.ok().flatten()))
        };
        // Wait for all: one that was behind may lack the handover back to this copy.
        let (answers, is_behind) =
            join(join_all(destinations.iter().map(ask)), self.is_behind(destinations, database, deadline)).await;
        let answers: Vec<_> = answers.into_iter().flatten().collect();
        if answers.is_empty() && !destinations.is_empty() {
            return CopyStatus::Unknown;
        }
        if let Some(label) = answers.iter().find_map(|(.., continued)| continued.as_deref()) {
            return superseded(label);
        }
        let all: Vec<Handover> = answers.iter().flat_map(|(_, handovers, _)| handovers).copied().collect();
        let Some(last) = Handover::superseding(&all, self.copy) else {
            return if is_behind { superseded("") } else { CopyStatus::Current };
        };
        let mut label = None;
        if let Some((destination, ..)) = answers.iter().find(|(_, handovers, _)| handovers.contains(&last)) {
            let name = format!("{database}/{last}");
            label = time::timeout(LABEL_TIMEOUT, destination.read(&name, 0, MAX_LABEL_BYTES as u64)).await.ok();
        }
        superseded(&String::from_utf8_lossy(&label.and_then(Result::ok).unwrap_or_default()))
    }

    /// Whether it is a duplicate or a snapshot, and the original has gone on since.
    async fn is_behind(self, destinations: &[NamedDestination], database: &DatabaseName, deadline: Instant) -> bool {
        let Some(moved) = self.claim.moved.filter(|_| !mutant("stale-copy-followed-after-loss")) else { return false };
        let ask = |named| time::timeout_at(deadline, Uploaded::at(named, database, self.lineage));
        let answers = join_all(destinations.iter().map(ask)).await;
        let uploaded = answers.into_iter().filter_map(|answer| answer.ok().flatten()).reduce(Uploaded::merge);
        uploaded.is_some_and(|uploaded| uploaded.is_ahead_of(moved, self.claim.checksum.map(Checksum)))
    }

    /// The handovers in its lineage; `None` if they cannot be listed.
    async fn handovers(self, destination: &dyn Destination, database: &DatabaseName) -> Option<Vec<Handover>> {
        let listed = destination.list(&format!("{database}/{}", Handover::prefix(self.lineage))).await.ok()?;
        let names = listed.iter().filter_map(|object| object.name.strip_prefix(&format!("{database}/")));
        Some(names.filter_map(|name| name.parse().ok()).collect())
    }

    /// The label of the agent that began the newest lineage there with another copy, if that continues this one's, and
    /// is what a restore would choose.
    ///
    /// That copy has the same number if it was made with `cp -a` while there was no cluster. Then only its place tells it
    /// from this very file, whose note a rollback or a power cut may have taken back.
    async fn continued_by(self, named: &NamedDestination, database: &DatabaseName) -> Option<String> {
        let source = readable(named, database).filter(|_| !mutant("later-lineages-ignored"))?;
        let listing = source.list(SearchScope::Narrow).await.ok()?;
        let newest = listing.newest(When::Newest).filter(|newest| *newest != self.lineage)?;
        let origin = listing.origins.get(&newest).filter(|origin| origin.copy != 0)?;
        let is_here = origin.agent_label == shown_label(&self.claim.agent_label) && self.claim.moved.is_none();
        let is_other = origin.copy != self.copy || !is_here && !mutant("duplicate-followed-after-loss");
        let is_later = listing.line_of(newest).contains(&self.lineage);
        (is_other && is_later && competing_lineages(&source, &listing, When::Newest).await.is_empty())
            .then(|| origin.agent_label.clone())
    }
}

fn superseded(label: &str) -> CopyStatus {
    CopyStatus::Superseded(shown_label(label))
}

/// An agent's label as the cluster keeps it: short, and safe to show in a terminal.
pub(crate) fn shown_label(label: &str) -> String {
    shorten(label, MAX_LABEL_BYTES).replace(char::is_control, " ")
}
