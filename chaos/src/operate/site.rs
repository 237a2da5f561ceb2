//! Provides machines and stores.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::DATABASE;
use super::backups::Backups;
use super::calendar::Calendar;
use super::machine::Machine;
use super::plan::{Setup, Size, Store};
use crate::machines::keys_of;
use crate::net::{Host, Network};
use crate::tool::Tool;

/// How many hosts production has. A single machine uses one after the other.
pub(super) const SEATS: usize = 3;

/// The hosts. The first are production's. Stores take turns, because the old one runs until the new one is in use.
const HOSTS: [&str; 6] = ["seat-1", "seat-2", "seat-3", "guest", "store-1", "store-2"];
const GUEST: usize = SEATS;
const FIRST_STORE: usize = GUEST + 1;

/// The hosts and files of one sequence.
pub(super) struct Site {
    setup: Setup,
    directory: PathBuf,
    network: Network,
    tool: Tool,
    machines: usize,
    stores: usize,
}

impl Site {
    /// A site with its files in `directory`. Its hosts have networks and names of their own, if this machine allows it.
    pub(super) fn new(setup: Setup, directory: &Path, program: &Path, calendar: &Calendar) -> anyhow::Result<Self> {
        let names = HOSTS.map(str::to_owned);
        let network = match Network::obstacle() {
            None => Network::of_namespaces(&names, 0),
            Some(_) => Network::of_loopback(&names, std::process::id().to_le_bytes()[0]),
        };
        let network = network.context("cannot create the hosts")?;
        let tool = Tool::new(program.to_owned(), calendar.environment());
        Ok(Self { setup, directory: directory.to_owned(), network, tool, machines: 0, stores: 0 })
    }

    /// How many machines production has.
    pub(super) fn size(&self) -> Size {
        self.setup.size
    }

    /// An empty store for production.
    pub(super) fn store(&mut self) -> anyhow::Result<Backups> {
        self.stores += 1;
        let directory = self.directory.join(format!("store-{}", self.stores));
        Backups::start(self.setup, self.host(FIRST_STORE + self.stores % 2), directory, &self.tool)
    }

    /// An empty directory for the backups of a guest.
    pub(super) fn guest_store(&self) -> anyhow::Result<Backups> {
        let directory = self.directory.join(format!("store-after-machine-{}", self.machines));
        Backups::start(Setup { store: Store::Directory, ..self.setup }, self.host(GUEST), directory, &self.tool)
    }

    /// A machine of production with an empty disk, at the address of `seat`.
    pub(super) fn member(&mut self, seat: usize, backups: &Backups) -> anyhow::Result<Machine> {
        let mut machine = self.machine(seat)?;
        machine.configure(DATABASE, backups, &self.membership())?;
        Ok(machine)
    }

    /// A single machine with an empty disk, outside production.
    pub(super) fn guest(&mut self, backups: &Backups) -> anyhow::Result<Machine> {
        let mut machine = self.machine(GUEST)?;
        machine.configure(DATABASE, backups, "")?;
        Ok(machine)
    }

    /// The keys of a `seawall.yml` that make a machine one of production's.
    pub(super) fn membership(&self) -> String {
        match self.setup.size {
            Size::One => String::new(),
            Size::Three => keys_of(self.addresses()),
        }
    }

    /// The addresses of production's seats, with their ports.
    pub(super) fn addresses(&self) -> BTreeSet<String> {
        (0..SEATS).map(|seat| format!("{}:7400", self.host(seat).address())).collect()
    }

    fn host(&self, index: usize) -> &Host {
        &self.network.hosts()[index]
    }

    fn machine(&mut self, host: usize) -> anyhow::Result<Machine> {
        self.machines += 1;
        let (name, host) = (format!("machine-{}", self.machines), self.host(host));
        if self.network.router().is_some() {
            self.network.name_machine(host, name.clone())?;
        }
        let tool = self.tool.clone().with([("SEAWALL_MACHINE".into(), host.address().to_string().into())]);
        let disk = self.directory.join(&name);
        Ok(Machine::new(name, host, disk, &tool)?)
    }
}
