//! The machines that run the application and keep its database.

use std::mem;

use anyhow::{Context, ensure};

use super::backups::Backups;
use super::machine::Machine;
use super::patience::{LIMIT, eventually};
use super::plan::Size;
use super::site::{SEATS, Site};
use crate::machines::are_members;

/// One machine, or three.
pub(super) struct Production {
    /// The machine of the application.
    pub(super) main: Machine,
    /// The machines of the following seats, in their order.
    pub(super) others: Vec<Machine>,
    /// The seat of the main one.
    seat: usize,
}

impl Production {
    /// Machines with empty disks. They do not run yet.
    pub(super) fn new(site: &mut Site, backups: &Backups) -> anyhow::Result<Self> {
        let main = site.member(0, backups)?;
        let count = if site.size() == Size::Three { SEATS } else { 1 };
        let others = (1..count).map(|seat| site.member(seat, backups)).collect::<anyhow::Result<_>>()?;
        Ok(Self { main, others, seat: 0 })
    }

    /// All machines, the main one first.
    pub(super) fn machines(&mut self) -> impl Iterator<Item = &mut Machine> {
        std::iter::once(&mut self.main).chain(&mut self.others)
    }

    /// Starts all machines, and the application.
    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        self.others.iter_mut().try_for_each(Machine::start)?;
        self.main.start_application(&[])
    }

    /// Stops all machines. The main one is first, because it needs the others for its last commits.
    pub(super) fn stop(&mut self) -> anyhow::Result<()> {
        self.machines().try_for_each(Machine::stop)
    }

    /// Makes a machine with an empty disk the main one, and returns the old one. Among three, it takes the old one's
    /// address, so that must be off.
    pub(super) fn replace_main(&mut self, site: &mut Site, backups: &Backups) -> anyhow::Result<Machine> {
        if self.others.is_empty() {
            self.seat = (self.seat + 1) % SEATS;
        }
        Ok(mem::replace(&mut self.main, site.member(self.seat, backups)?))
    }

    /// Makes the next of three machines the main one, and returns the old one, which is now the last of the others.
    pub(super) fn rotate(&mut self) -> &mut Machine {
        self.seat = (self.seat + 1) % SEATS;
        mem::swap(&mut self.main, &mut self.others[0]);
        self.others.rotate_left(1);
        &mut self.others[SEATS - 2]
    }

    /// Waits until each of three machines votes and has everything, as the guides ask before the next change.
    pub(super) fn wait_until_whole(&self, site: &Site) -> anyhow::Result<()> {
        if self.others.is_empty() {
            return Ok(());
        }
        let addresses = site.addresses();
        eventually(|| {
            let status = self.main.status()?;
            ensure!(are_members(&status, &addresses), "the nodes are {}", status["nodes"]);
            Ok(())
        })
        .with_context(|| format!("the three machines are not whole within {LIMIT:?}"))
    }
}
