//! Carries out steps, and compares what comes of them with the model.

mod moves;

use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, ensure};

use super::backups::Backups;
use super::calendar::Calendar;
use super::machine::Machine;
use super::model::{Expected, Model, Moment, Rows};
use super::patience::eventually;
use super::plan::{Move, Plan, Step};
use super::production::Production;
use super::rows;
use super::site::Site;

/// How many days pass at once.
const DAYS: u32 = 2;

/// Between two steps, the application runs, and all its rows have a receipt.
pub(super) struct Operator {
    model: Model,
    /// The time at the end of each step, beginning with the first start.
    moments: Vec<(SystemTime, Moment)>,
    production: Production,
    backups: Backups,
    calendar: Calendar,
    /// Last, because processes end with their hosts.
    site: Site,
}

impl Operator {
    /// Starts the application for the first time, and lets it write a row.
    pub(super) fn begin(plan: &Plan, directory: &Path, program: &Path) -> anyhow::Result<Self> {
        let calendar = Calendar::new(directory, DAYS * u32::try_from(plan.count(Move::DaysPass))?)?;
        let mut site = Site::new(plan.setup, directory, program, &calendar)?;
        let backups = site.store()?;
        let mut production = Production::new(&mut site, &backups)?;
        production.start()?;
        let mut operator = Self { model: Model::new(), moments: Vec::new(), production, backups, calendar, site };
        operator.write(1)?;
        operator.settle()?;
        Ok(operator)
    }

    /// Makes the move, lets the application write, and checks the newest state and an earlier one.
    pub(super) fn take(&mut self, step: Step) -> anyhow::Result<()> {
        self.make(step.what, step.choice)?;
        self.expect_file(Expected::exactly(self.model.file()))?;
        self.write(step.rows)?;
        self.settle()?;
        self.look_back(step.look_back.below(self.moments.len()))
    }

    /// Checks every moment, stops all machines, and checks the newest state once more.
    pub(super) fn finish(mut self) -> anyhow::Result<()> {
        (0..self.moments.len()).try_for_each(|number| self.look_back(number))?;
        self.production.stop()?;
        self.backups.check(None, &self.model.newest())
    }

    /// The application commits so many rows, one by one.
    fn write(&mut self, count: usize) -> anyhow::Result<()> {
        (0..count).try_for_each(|_| rows::write(&self.production.main.database(), self.model.write()))
    }

    /// Commits a row on a machine that is not production's main one. Returns the rows that it should have then.
    fn write_elsewhere(&mut self, machine: &Machine) -> anyhow::Result<Rows> {
        let row = self.model.stray_row();
        rows::write(&machine.database(), row)?;
        Ok([self.model.file(), vec![row]].concat())
    }

    /// Gets a receipt, and checks at once what it promises.
    fn get_receipt(&mut self) -> anyhow::Result<(SystemTime, Moment)> {
        self.production.main.get_receipt()?;
        let moment = (self.calendar.now(), self.model.receipt());
        self.backups.check(None, &self.model.newest())?;
        Ok(moment)
    }

    /// Ends a step.
    fn settle(&mut self) -> anyhow::Result<()> {
        let moment = self.get_receipt()?;
        self.moments.push(moment);
        self.production.wait_until_whole(&self.site)
    }

    /// Checks the moment at the end of the step with this number.
    fn look_back(&self, number: usize) -> anyhow::Result<()> {
        let (time, moment) = self.moments[number];
        let expected = self.model.at(moment);
        let check = || self.backups.check(Some(time), &expected);
        // Nothing tells when a deletion is done.
        let outcome = if expected == Expected::NOTHING { eventually(check) } else { check() };
        outcome.with_context(|| format!("looking back at step {number}"))
    }

    /// Checks the rows that the application finds, and returns them.
    fn expect_file(&self, expected: Expected) -> anyhow::Result<Rows> {
        expect_rows(&self.production.main, &expected)
    }
}

/// Checks the rows that an application on `machine` finds, and returns them.
fn expect_rows(machine: &Machine, expected: &Expected) -> anyhow::Result<Rows> {
    let (file, found) = (machine.database(), rows::read(&machine.database())?);
    let is_right = expected.allows(Some(&found));
    ensure!(is_right, "{} is wrong\nexpected: {expected}\nfound:    rows {found:?}", file.display());
    Ok(found)
}
