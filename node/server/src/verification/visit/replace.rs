//! Replaces what a verification finds lost or damaged.

use std::time::Duration;

use seawall_host::time;
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::Txid;
use seawall_replica::state::SegmentRecord;

use super::super::expected::{Expected, Hole};
use super::super::proof::ProveError;
use super::super::repairer::{Kind, Put, ReplaceError, snapshot_name};
use super::super::sources::{Source, fill, sources};
use super::{VerifyError, Visit};
use crate::backup::Backup;
use crate::restore::SourceObject;

/// Records to read from the position log at a time.
const RECORDS: usize = 5_000;
/// Another destination that has not listed its objects after this long is not used as a source.
const LIST_TIMEOUT: Duration = Duration::from_secs(60);

impl Visit<'_> {
    /// What the other destinations list.
    async fn others(&mut self) -> Vec<(usize, Vec<ObjectName>)> {
        if let Some(others) = &self.others {
            return others.clone();
        }
        let mut others = Vec::new();
        for (number, paced) in self.context.destinations.iter().enumerate() {
            // Encrypted objects cannot be copied elsewhere.
            if number == self.number || paced.named.destination.encryption().is_some() {
                continue;
            }
            let listed = self.context.backup(number, self.database);
            match time::timeout(LIST_TIMEOUT, listed).await {
                Ok(Ok(listed)) => others.push((number, self.shared_with(&listed))),
                Ok(Err(error)) => tracing::warn!(%error, "cannot use another destination for repairs"),
                Err(_) => tracing::warn!(
                    destination = paced.named.name,
                    "listing this destination took too long: repairing without it"
                ),
            }
        }
        self.others = Some(others.clone());
        others
    }

    /// The names of the objects of another destination's `backup` that are of the cluster's own history.
    fn shared_with(&self, backup: &Backup) -> Vec<ObjectName> {
        let own = self.context.replica.database(self.database).map(|view| view.state().ancestry).unwrap_or_default();
        let shared = own.shared_with(&backup.newest().unwrap_or_default().ancestry);
        backup.history().map(|segment| segment.name).filter(|name| name.last <= shared).collect()
    }

    /// The records whose segments are in this node's log file, beginning with the one that contains `first`.
    fn held_records(&self, first: Txid) -> Vec<SegmentRecord> {
        let (replica, incarnation) = (&self.context.replica, self.repairer.incarnation);
        let after = replica.held_after(self.database, incarnation).max(Txid(first.0.saturating_sub(1)));
        replica.segments(self.database, incarnation, after, RECORDS)
    }

    /// Fills as much of a hole as possible. Returns what is left of it.
    pub(super) async fn fill(&mut self, hole: Hole) -> Result<Vec<Hole>, VerifyError> {
        let (incarnation, Some(start)) = (self.repairer.incarnation, self.start) else { return Ok(vec![hole]) };
        let mut unfilled = Vec::new();
        let mut next = hole.first;
        while next <= hole.last {
            let known = self.context.replica.segments(self.database, incarnation, Txid(next.0.saturating_sub(1)), 1);
            // The cluster has never had the skipped txids.
            if let Some(skip) = known.first().filter(|record| record.first <= next && record.is_skip) {
                next = skip.last.next();
                continue;
            }
            let records = self.held_records(next);
            // If there are more records than these, nothing is known about what follows them.
            let seen = if records.len() < RECORDS { None } else { records.last().map(|record| record.last) };
            let part = Hole { first: next, last: seen.map_or(hole.last, |seen| seen.min(hole.last)) };
            let others = self.others().await;
            let filling = fill(part, &records, &others);
            unfilled.extend(filling.unfilled);
            for source in filling.objects {
                match self.put(&source, start, Kind::Lost).await? {
                    Ok(()) => {}
                    Err(cause) => self.findings.problem(format!("cannot replace lost transactions yet: {cause}")),
                }
            }
            next = part.last.next();
        }
        self.list().await?;
        Ok(unfilled)
    }

    /// Replaces an object. The inner `Err` says why that was not possible.
    async fn put(&mut self, source: &Source, start: u64, kind: Kind) -> Result<Result<(), String>, VerifyError> {
        let name = match self.repairer.put(source, start, kind).await {
            Ok(Put::Replaced(name)) => {
                let from = match source {
                    Source::Log(_) => "the log",
                    Source::Image(_) => "the image",
                    Source::Destination(number, _) => &self.context.destinations[*number].named.name,
                };
                self.findings.healed(&name, kind, from);
                name
            }
            Ok(Put::WasThere(name)) => name,
            Err(ReplaceError::NotLeader) => return Err(VerifyError::NotLeader),
            Err(ReplaceError::Source(cause) | ReplaceError::Destination(cause)) => return Ok(Err(cause)),
        };
        self.bad.remove(&name.to_string());
        Ok(Ok(()))
    }

    pub(super) async fn replace_newest_snapshot(&mut self) -> Result<(), VerifyError> {
        let Expected { snapshot, .. } = self.expected;
        let image = self.repairer.image_position();
        let mut found: Vec<Source> = Vec::new();
        found.extend(image.filter(|at| at.txid == snapshot).map(|at| Source::Image(snapshot_name(at))));
        let is_it = |name: &&ObjectName| name.level == Level::Snapshot && name.last == snapshot;
        let others = self.others().await;
        for (number, names) in &others {
            found.extend(names.iter().filter(is_it).map(|name| Source::Destination(*number, *name)));
        }
        for source in found {
            if let Some(start) = self.start
                && self.put(&source, start, Kind::Lost).await?.is_ok()
            {
                return self.list().await;
            }
        }
        self.findings.problem(format!("the snapshot at txid {snapshot} is lost: requested a new one"));
        self.wants_snapshot = true;
        Ok(())
    }

    /// Reads a single object that seemed damaged, and replaces it if it is. Returns whether it was.
    pub(super) async fn judge(&mut self, index: usize, cause: &str) -> Result<bool, VerifyError> {
        let SourceObject { name, size, .. } = self.objects[index].clone();
        match self.repairer.prove_object(&name, size).await {
            Ok(()) => return Ok(false),
            Err(ProveError::Unread(error)) if error.kind() == std::io::ErrorKind::NotFound => {
                self.list().await?;
                return Ok(false);
            }
            Err(ProveError::Unread(error)) => return Err(VerifyError::Destination(error.to_string())),
            Err(ProveError::Damaged(_)) => {}
        }
        self.findings.damaged(&name, cause);
        if let Err(cause) = self.replace(&name, Kind::Damaged).await? {
            self.findings.problem(format!("{name} is damaged and could not be replaced: {cause}"));
            self.bad.insert(name.to_string());
        }
        Ok(true)
    }

    /// Replaces an object from the first source that proves to have it.
    pub(super) async fn replace(&mut self, name: &ObjectName, kind: Kind) -> Result<Result<(), String>, VerifyError> {
        if !self.replaced.insert(name.to_string()) {
            return Ok(Err("it was replaced just now, and is damaged again".to_owned()));
        }
        // Later segments may be missing in the log. Reading them will show that.
        let before = Txid(name.first.0.saturating_sub(1));
        let records = match name.level {
            Level::Log => self.context.replica.segments(self.database, self.repairer.incarnation, before, RECORDS),
            _ => Vec::new(),
        };
        let others = self.others().await;
        let mut causes = Vec::new();
        for source in sources(name, &records, self.repairer.image_position(), &others) {
            match self.put(&source, name.start, kind).await? {
                Ok(()) => {
                    self.list().await?;
                    return Ok(Ok(()));
                }
                Err(cause) => causes.push(cause),
            }
        }
        let none = "neither the nodes nor another destination has it";
        Ok(Err(if causes.is_empty() { none.to_owned() } else { causes.join(", ") }))
    }
}
