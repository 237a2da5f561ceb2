//! A copy that others read while it follows the source.

use std::io;
use std::path::{Path, PathBuf};

use seawall_history::Ancestry;
use seawall_host::time::UnixMillis;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{PageNumber, Position, Txid};
use seawall_proto::state::{PageVector, StateProof};

use super::super::apply::{Applier, ApplyError};
use super::super::error::RestoreError;
use super::super::plan::Plan;
use super::super::read_ahead::ReadAhead;
use super::super::search::Search;
use super::copy_file::{CopyFile, Found};
use super::notes::{Noted, Notes};

/// The copy at a path.
pub(super) struct LiveCopy<'a> {
    path: PathBuf,
    notes: &'a Notes,
    applier: Applier<CopyFile>,
    /// The state that readers see; `None` if it is not one of the source's.
    shown: Option<Noted>,
}

/// Finds the `noted` state that the pages in `found` have. Returns it with the hashes of the pages at the source.
fn prove(found: &Found, noted: &[Noted]) -> Option<(Noted, Vec<Checksum>)> {
    noted.iter().find_map(|noted| {
        let first_page = noted.first_page.to_source(&found.first_page)?;
        let mut hashes = found.hashes.clone();
        *hashes.first_mut()? = Checksum::of_page(PageNumber(1), &first_page);
        let sum = hashes.iter().fold(Checksum::EMPTY, |sum, hash| sum ^ *hash);
        (sum == noted.position.checksum && noted.position.txid > Txid::NONE).then_some((*noted, hashes))
    })
}

impl<'a> LiveCopy<'a> {
    /// Opens the copy at `path`, and reads all of it to see in which of the noted states it is.
    pub(super) async fn open(path: &Path, notes: &'a Notes) -> io::Result<Self> {
        let noted = notes.read().await?;
        let (mut file, found) = CopyFile::open(path).await?;
        let (shown, state) = match prove(&found, &noted) {
            Some((noted, hashes)) => {
                file.set_first_page(noted.first_page);
                let pages = PageVector::from_records(found.page_size, hashes);
                (Some(noted), StateProof::at(noted.position, noted.time.0, pages))
            }
            None => {
                let pages = PageVector::from_records(found.page_size, found.hashes);
                (None, StateProof::at(Position::default(), 0, pages))
            }
        };
        Ok(Self { path: path.to_owned(), notes, applier: Applier::at(state, file), shown })
    }

    /// The state that readers see; `None` if it is not one of the source's.
    pub(super) fn shown(&self) -> Option<Noted> {
        self.shown
    }

    pub(super) fn file(&mut self) -> &mut CopyFile {
        self.applier.file()
    }

    /// Closes the file, and discards what readers do not see yet.
    pub(super) async fn close(&mut self) {
        self.file().close().await;
    }

    /// The state to continue from; `None` if the whole copy must be replaced.
    fn reached(&mut self) -> Option<Position> {
        let is_known = self.shown.is_some() || self.file().is_replaced();
        Some(self.applier.position()).filter(|position| is_known && position.txid > Txid::NONE)
    }

    /// Whether it is on the way to a state that readers do not see yet. After a failure, it must then be reopened.
    pub(super) fn is_between(&mut self) -> bool {
        self.applier.is_torn() || self.file().is_replaced()
    }

    /// Brings the copy to the newest state that the source has. False if it has that already.
    pub(super) async fn catch_up(
        &mut self,
        search: &mut Search<'_>,
        ancestry: Option<&Ancestry>,
    ) -> Result<bool, RestoreError> {
        let before = self.shown.map(|shown| shown.position);
        let Some(mut plan) = search.begin_after(before, ancestry).await? else { return Ok(false) };
        while !self.carry_out(search, &plan).await? {
            if self.applier.is_torn() {
                self.close().await;
                *self = Self::open(&self.path, self.notes).await.map_err(RestoreError::Disk)?;
            }
            plan = search.plan(self.reached()).await?;
        }
        Ok(self.shown.map(|shown| shown.position) != before)
    }

    /// Carries out `plan`. False if an object was unusable, so that another plan is needed.
    async fn carry_out(&mut self, search: &mut Search<'_>, plan: &Plan) -> Result<bool, RestoreError> {
        let first = plan.steps.first().map_or(plan.target, |step| step.from);
        if self.reached().is_none_or(|reached| reached.txid != first) {
            self.start_over();
        }
        let failed = self.apply(search, plan).await;
        if failed.is_none() {
            search.confirm(self.applier.position())?;
        }
        // While the whole copy is replaced, intermediate states are older than what readers see.
        if failed.is_none() || !self.is_between() {
            self.show().await.map_err(RestoreError::Disk)?;
        }
        match failed {
            Some((object, error)) => search.blame(object, error).await.map(|()| false),
            None => Ok(true),
        }
    }

    /// Applies the objects of `plan`. Returns the one that failed, if any.
    async fn apply(&mut self, search: &Search<'_>, plan: &Plan) -> Option<(usize, ApplyError)> {
        let listed = &search.listing.objects;
        let objects = plan.steps.iter().map(|step| &listed[step.object]);
        let mut reading = ReadAhead::start(search.source, objects, search.options.read_limits());
        for (number, step) in plan.steps.iter().enumerate() {
            let applied = self.applier.apply(&listed[step.object], number, step.until, &mut reading, |_| {}).await;
            if let Err(error) = applied {
                return Some((step.object, error));
            }
        }
        None
    }

    fn start_over(&mut self) {
        let is_whole = !self.file().is_replaced();
        let before = self.applier.start_over();
        let held = before.pages().filter(|_| is_whole).map(|pages| pages.records().to_vec());
        self.file().replace(held.unwrap_or_default());
    }

    /// Makes the current state visible to readers.
    async fn show(&mut self) -> io::Result<()> {
        let (position, time) = (self.applier.position(), UnixMillis(self.applier.commit_time_ms()));
        let Some(first_page) = self.file().first_page().filter(|_| self.shown.is_none_or(|it| it.position != position))
        else {
            return Ok(());
        };
        let next = Noted { position, time, first_page };
        self.notes.write(self.shown, next).await?;
        self.file().commit().await?;
        self.shown = Some(next);
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "what is on the real disk is judged from outside")]
#[path = "copy_tests.rs"]
mod tests;
