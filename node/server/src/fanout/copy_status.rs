//! Asks destinations whether a copy of a database is out of date, if no cluster can say so.

use std::time::Duration;

use futures::future::join_all;
use seawall_destination::{Destination, DestinationError, NamedDestination};
use seawall_host::probe::mutant;
use seawall_host::time::{self, Instant};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::handover::Handover;
use seawall_proto::position::Lineage;
use seawall_proto::v1;
use seawall_replica::state::{MAX_LABEL_BYTES, shorten};

use super::uploaded::{Uploaded, may_be_behind};
use super::visible::Visible;
use crate::restore::{When, label_of_handover};

/// How long the destinations have. One that is away must not keep commits from the cluster.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How much longer those that have answered may take to show their objects.
const STATE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long it may take to read who has a copy.
const LABEL_TIMEOUT: Duration = Duration::from_secs(1);

/// What destinations say about a copy of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyStatus {
    /// The history went on from it to another copy, whose agent has this label. The label is empty if it is not known,
    /// as at an encrypted destination whose key the copy lacks.
    Superseded(String),
    /// Nothing is known against it.
    Current,
    /// They do not answer in time.
    Unknown,
}

/// A file whose note says where it stands in a history: a cluster has followed it, or it was restored as the newest
/// state.
#[derive(Clone, Copy, Debug)]
pub struct NotedCopy<'a> {
    /// Its number. A restored file only has that of the one that it has replaced, if any.
    copy: u64,
    /// The lineage in which it was followed last, or from which it was restored.
    lineage: Lineage,
    claim: &'a v1::ClaimRequest,
    /// That of its lineage, if it is known without a destination.
    origin: Option<&'a v1::Origin>,
}

/// What one destination has of the lineage of a copy.
struct Answer<'a> {
    named: &'a NamedDestination,
    handovers: Vec<Handover>,
    /// `None` if only the handovers, which are few, were listed in time.
    visible: Option<Visible>,
    /// The label of the agent that has continued it in a later lineage, with another copy; empty if it is not known.
    continued_by: Option<String>,
}

impl<'a> NotedCopy<'a> {
    /// The copy that `claim` is about; `None` if it has no note, or if somebody has restored an earlier state to it.
    pub fn of(claim: &'a v1::ClaimRequest) -> Option<Self> {
        let restored = claim.noted.filter(|_| claim.is_restored_as_newest && !mutant("restored-file-trusted"));
        let lineage = claim.followed_in().or(restored.map(|state| Lineage(state.lineage)))?;
        Some(Self { copy: claim.file?.copy, lineage, claim, origin: None })
    }

    /// The same, if its lineage is known to have this `origin`.
    #[must_use]
    pub const fn with_origin(self, origin: &'a v1::Origin) -> Self {
        Self { origin: Some(origin), ..self }
    }

    /// What its claim says about it, for the destinations that answer too late.
    pub(crate) fn provenance(self) -> v1::Provenance {
        let v1::ClaimRequest { moved, checksum, new_lineage: is_chosen, .. } = *self.claim;
        let last_state = self.claim.last_state.as_ref().map(|state| v1::Head { wal: None, ..*state });
        let (lineage, is_restored) = (self.lineage.0, self.claim.is_restored_as_newest);
        v1::Provenance { lineage, copy: self.copy, moved, last_state, checksum, is_chosen, is_restored }
    }

    /// Asks `destinations` about it. This takes eight seconds at most.
    pub async fn status(self, destinations: &[NamedDestination], database: &DatabaseName) -> CopyStatus {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        // Wait for all: one that was behind may lack the handover back to this copy.
        let answers = join_all(destinations.iter().map(|named| self.ask(named, database, deadline))).await;
        let answers: Vec<Answer<'_>> = answers.into_iter().flatten().collect();
        if answers.is_empty() && !destinations.is_empty() {
            return CopyStatus::Unknown;
        }
        if let Some(label) = answers.iter().find_map(|answer| answer.continued_by.as_deref()) {
            return superseded(label);
        }
        let handovers: Vec<Handover> = answers.iter().flat_map(|answer| &answer.handovers).copied().collect();
        let visible: Vec<&Visible> = answers.iter().filter_map(|answer| answer.visible.as_ref()).collect();
        let origin = self.origin.or_else(|| visible.iter().find_map(|it| it.listing.origins.get(&self.lineage)));
        let last = handovers.iter().max();
        if self.claim.is_restored_as_newest || !Handover::is_given_up(&handovers, self.copy) {
            let may_be_behind = may_be_behind(&self.provenance(), last, origin);
            if !(may_be_behind && self.is_behind(&visible, deadline + STATE_TIMEOUT).await) {
                return if visible.len() == answers.len() { CopyStatus::Current } else { CopyStatus::Unknown };
            }
        }
        match last {
            Some(last) => superseded(&label_in(*last, &answers, database).await.unwrap_or_default()),
            None => superseded(origin.map_or("", |origin| &origin.agent_label)),
        }
    }

    /// `None` if the destination does not list its handovers by `deadline`.
    async fn ask<'n>(
        self,
        named: &'n NamedDestination,
        database: &DatabaseName,
        deadline: Instant,
    ) -> Option<Answer<'n>> {
        let handovers = handovers_in(&*named.destination, database, self.lineage);
        let handovers = time::timeout_at(deadline, handovers).await.ok()?.ok()?;
        let deadline = deadline + STATE_TIMEOUT;
        let visible = time::timeout_at(deadline, Visible::at(named, database)).await.ok().and_then(Result::ok);
        let continued_by = match &visible {
            Some(visible) => self.continued_by(visible, deadline).await,
            None => None,
        };
        Some(Answer { named, handovers, visible, continued_by })
    }

    /// Whether these destinations have a later state than this copy.
    async fn is_behind(self, visible: &[&Visible], deadline: Instant) -> bool {
        let states = join_all(visible.iter().map(|visible| Uploaded::at(visible, self.lineage, deadline))).await;
        let uploaded = states.into_iter().flatten().reduce(Uploaded::merge);
        uploaded.is_some_and(|it| it.is_ahead_of(&self.provenance())) && !mutant("stale-copy-followed-after-loss")
    }

    /// The label of the agent that began the newest lineage there with another copy, if that continues this one's, and
    /// is what a restore would choose.
    ///
    /// That copy has the same number if it was made with `cp -a` while there was no cluster. Then only its place tells it
    /// from this very file, whose note a rollback or a power cut may have taken back.
    async fn continued_by(self, visible: &Visible, deadline: Instant) -> Option<String> {
        let listing = &visible.listing;
        let newest =
            listing.newest(When::Newest).filter(|it| *it != self.lineage && !mutant("later-lineages-ignored"))?;
        if visible.is_opaque {
            // Without origins, any later lineage may continue this one.
            return (newest > self.lineage).then(String::new);
        }
        let origin = listing.origins.get(&newest).filter(|origin| origin.copy != 0)?;
        let is_here = origin.agent_label == shown_label(&self.claim.agent_label) && self.claim.moved.is_none();
        let is_other = self.claim.is_restored_as_newest
            || origin.copy != self.copy
            || !is_here && !mutant("duplicate-followed-after-loss");
        // The origins in between may be unreadable, but only a lineage of the same descent has this copy's key.
        let is_later = listing.line_of(newest).contains(&self.lineage) || visible.is_encrypted && newest > self.lineage;
        let has_fork = async || time::timeout_at(deadline, visible.has_fork()).await.unwrap_or(false);
        (is_other && is_later && !has_fork().await).then(|| origin.agent_label.clone())
    }
}

/// The last state that `file` is known to share with a destination, if that has a later one of its lineage. This is the
/// judgement of [`NotedCopy::status`], for a destination that answers after the claim.
///
/// # Errors
/// The destination cannot be listed.
pub(super) async fn last_shared_state(
    named: &NamedDestination,
    database: &DatabaseName,
    file: &v1::Provenance,
) -> Result<Option<v1::State>, DestinationError> {
    let lineage = Lineage(file.lineage);
    let handovers = handovers_in(&*named.destination, database, lineage).await?;
    let visible = Visible::at(named, database).await?;
    if !may_be_behind(file, handovers.iter().max(), visible.listing.origins.get(&lineage)) {
        return Ok(None);
    }
    let uploaded = Uploaded::at(&visible, lineage, Instant::now() + ANSWER_TIMEOUT).await;
    Ok(uploaded.and_then(|uploaded| uploaded.shared_with(file)))
}

async fn handovers_in(
    destination: &dyn Destination,
    database: &DatabaseName,
    lineage: Lineage,
) -> Result<Vec<Handover>, DestinationError> {
    let listed = destination.list(&format!("{database}/{}", Handover::prefix(lineage))).await?;
    let names = listed.iter().filter_map(|object| object.name.strip_prefix(&format!("{database}/")));
    Ok(names.filter_map(|name| name.parse().ok()).collect())
}

/// The label of the agent that `handover` leads to.
async fn label_in(handover: Handover, answers: &[Answer<'_>], database: &DatabaseName) -> Option<String> {
    let destination = &answers.iter().find(|answer| answer.handovers.contains(&handover))?.named.destination;
    time::timeout(LABEL_TIMEOUT, label_of_handover(&**destination, database, handover)).await.ok()?
}

fn superseded(label: &str) -> CopyStatus {
    CopyStatus::Superseded(shown_label(label))
}

/// An agent's label as the cluster keeps it: short, and safe to show in a terminal.
pub(crate) fn shown_label(label: &str) -> String {
    shorten(label, MAX_LABEL_BYTES).replace(char::is_control, " ")
}
