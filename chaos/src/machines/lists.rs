//! Machines that keep a database together, and whose list changes while the application on the first one writes. Disks
//! are lost, too.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::mem;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IteratorRandom, SliceRandom};
use serde_json::Value;

use super::machine::Machine;
use crate::application::create_database;
use crate::finale::until;
use crate::history::Event;
use crate::play::Say;
use crate::service::Hold;
use crate::stage::{MACHINE_HOSTS, Stage};

/// The machine with the application.
const FIRST: usize = 0;

/// What it is asked for.
const RECEIPTS: &[&str] = &["quorum", "all"];

/// Fewer machines than this agree on nothing once a disk is lost.
const SAFE: usize = 3;

/// By this the machines know one another.
const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// How long the cluster may take to say who is a member.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a receipt may take while nothing is done to anybody.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(5);

/// Machines on a list.
pub(super) struct Lists<'a> {
    stage: &'a Stage,
    rng: StdRng,
    /// By host.
    machines: Vec<Option<Machine>>,
    /// The hosts of those that are on the list; nothing while the first is alone and needs none.
    listed: BTreeSet<usize>,
    /// How many machines there ever were: one with a new disk is a new one.
    begun: usize,
    steps: Hold,
}

impl<'a> Lists<'a> {
    /// Starts the first machine, alone, with the database.
    ///
    /// # Errors
    /// It cannot be started.
    pub(super) fn begin(stage: &'a Stage, rng: StdRng) -> anyhow::Result<Self> {
        let machines = (0..MACHINE_HOSTS).map(|_| None).collect();
        let mut lists = Self { stage, rng, machines, listed: BTreeSet::new(), begun: 0, steps: 0 };
        let first = lists.prepare(FIRST)?;
        create_database(&first.database())?;
        first.service.start()?;
        first.wait_for_application(stage);
        lists.machines[FIRST] = Some(first);
        Ok(lists)
    }

    /// Another list, a lost disk, or a machine that is killed.
    ///
    /// # Errors
    /// The harness itself fails at something.
    pub(super) fn step(&mut self, say: Say<'_>) -> anyhow::Result<()> {
        self.steps += 1;
        let fault = self.steps;
        let any = self.listed.iter().copied().choose(&mut self.rng).unwrap_or(FIRST);
        let draw = self.rng.random_range(0..10);
        let change = (draw < 4 || self.listed.len() < SAFE).then(|| self.another_list());
        let what = match (&change, draw) {
            (Some(list), _) => format!("list the machines on hosts {}", numbers(list)),
            (None, 4..6) => format!("lose the disk of host {}", FIRST + 1),
            (None, 6..8) => format!("lose the disk of host {}", any + 1),
            (None, _) => format!("kill the machine on host {}", any + 1),
        };
        say(&what);
        self.stage.recorder().record(Event::FaultBegan { fault, what });
        match (change, draw) {
            (Some(list), _) => self.change(list, fault)?,
            (None, 4..6) => self.lose_disk(FIRST)?,
            (None, 6..8) => self.lose_disk(any)?,
            (None, _) => {
                let machine = self.machine(any)?;
                machine.restart(fault)?;
                machine.wait_for_application(self.stage);
            }
        }
        self.wait_until_whole(Instant::now())?;
        self.leave_unlisted()?;
        self.stage.recorder().record(Event::FaultEnded { fault });
        thread::sleep(Duration::from_millis(self.rng.random_range(200..1500)));
        Ok(())
    }

    /// With all faults over, everything gets well; then the first machine ends. Answers that, and the others, which run
    /// on.
    ///
    /// # Errors
    /// The harness itself fails at something.
    pub(super) fn finish(mut self, say: Say<'_>) -> anyhow::Result<(Machine, Vec<Machine>)> {
        let (stage, healed) = (self.stage, Instant::now());
        stage.recorder().record(Event::Healed);
        say("waiting until everything is well");
        if self.listed.len() < SAFE {
            self.steps += 1;
            self.change((0..SAFE).collect(), self.steps)?;
        }
        self.wait_until_whole(healed)?;
        self.leave_unlisted()?;
        let first = self.machines[FIRST].take().context("the first machine always runs")?;
        until(stage, "everything at all destinations", healed, stage.scenario().recovery_limit, || {
            first.syncs.once("all", RECEIPT_TIMEOUT).map(drop).map_err(|error| error.to_string())
        });
        first.wait_until_green(stage, healed);
        first.service.stop();
        Ok((first, self.machines.into_iter().flatten().collect()))
    }

    /// A list that is not the present one.
    fn another_list(&mut self) -> BTreeSet<usize> {
        loop {
            let mut list: BTreeSet<usize> = (0..MACHINE_HOSTS).filter(|_| self.rng.random_bool(0.6)).collect();
            list.insert(FIRST);
            if list != self.listed {
                return list;
            }
        }
    }

    /// Changes the list on all machines, and then starts `seawall run` again on one after another.
    fn change(&mut self, list: BTreeSet<usize>, fault: Hold) -> anyhow::Result<()> {
        let before = mem::replace(&mut self.listed, list);
        let keys = self.keys()?;
        for machine in self.machines.iter().flatten() {
            machine.configure(self.stage, &keys)?;
        }
        let mut hosts: Vec<usize> = before.union(&self.listed).copied().collect();
        hosts.shuffle(&mut self.rng);
        for host in hosts {
            match &self.machines[host] {
                Some(machine) => {
                    machine.service.terminate(fault);
                    machine.service.release(fault)?;
                    machine.wait_for_application(self.stage);
                }
                None => self.start(host)?,
            }
        }
        Ok(())
    }

    /// A machine is gone with its disk, and soon begins again with an empty one.
    fn lose_disk(&mut self, host: usize) -> anyhow::Result<()> {
        self.machines[host].take().map_or(Ok(()), Machine::lose)?;
        thread::sleep(Duration::from_millis(self.rng.random_range(0..2000)));
        self.start(host)
    }

    fn start(&mut self, host: usize) -> anyhow::Result<()> {
        let machine = self.prepare(host)?;
        machine.configure(self.stage, &self.keys()?)?;
        machine.service.start()?;
        machine.wait_for_application(self.stage);
        self.machines[host] = Some(machine);
        Ok(())
    }

    fn prepare(&mut self, host: usize) -> anyhow::Result<Machine> {
        self.begun += 1;
        let receipts: &[&str] = if host == FIRST { RECEIPTS } else { &[] };
        let name = format!("machine-{}", self.begun);
        Machine::prepare(self.stage, name, self.stage.machine_host(host + 1)?, receipts)
    }

    /// Waits until those on the list, and nobody else, vote, and each has everything.
    fn wait_until_whole(&self, since: Instant) -> anyhow::Result<()> {
        let first = self.machine(FIRST)?;
        let expected = self.addresses()?;
        let limit = self.stage.scenario().recovery_limit;
        until(self.stage, "the machines on the list", since, limit, || {
            let tool = self.stage.tool().clone().within(first.disk().to_owned());
            let arguments: [OsString; 3] = ["status", "--details", "--json"].map(Into::into);
            let status =
                tool.ask_status(first.service.host(), &arguments, STATUS_TIMEOUT).map_err(|error| error.to_string())?;
            if are_members(&status, &expected) { Ok(()) } else { Err(status.to_string()) }
        });
        Ok(())
    }

    /// Machines that are no members any more are switched off, and their disks are wiped.
    fn leave_unlisted(&mut self) -> anyhow::Result<()> {
        for (host, machine) in self.machines.iter_mut().enumerate() {
            if !self.listed.contains(&host) {
                machine.take().map_or(Ok(()), Machine::lose)?;
            }
        }
        Ok(())
    }

    /// What `seawall.yml` says of the machines.
    fn keys(&self) -> anyhow::Result<String> {
        self.addresses().map(keys_of)
    }

    /// Where those on the list listen.
    fn addresses(&self) -> anyhow::Result<BTreeSet<String>> {
        let address = |host: &usize| -> anyhow::Result<String> {
            Ok(format!("{}:7400", self.stage.machine_host(host + 1)?.address()))
        };
        self.listed.iter().map(address).collect()
    }

    fn machine(&self, host: usize) -> anyhow::Result<&Machine> {
        self.machines[host].as_ref().with_context(|| format!("nothing runs on host {}", host + 1))
    }
}

/// What `seawall.yml` says of the machines with these addresses.
pub(crate) fn keys_of(addresses: BTreeSet<String>) -> String {
    format!("machines: [ \"{}\" ]\nsecret: {SECRET}\n", Vec::from_iter(addresses).join("\", \""))
}

/// Whether exactly these vote by what `seawall status` says, and all of them answer and have everything.
pub(crate) fn are_members(status: &Value, expected: &BTreeSet<String>) -> bool {
    let nodes = status["nodes"].as_array().map_or(&[][..], Vec::as_slice);
    let is_ready = |node: &Value| {
        let missing = node["holdings"]["missing"].as_array();
        node["role"] != "learner" && node["reachable"] == true && missing.is_some_and(Vec::is_empty)
    };
    let addresses: BTreeSet<String> =
        nodes.iter().filter_map(|node| Some(node["address"].as_str()?.to_owned())).collect();
    addresses == *expected && nodes.iter().all(is_ready)
}

/// Hosts as their names have them.
fn numbers(hosts: &BTreeSet<usize>) -> String {
    hosts.iter().map(|host| (host + 1).to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(address: &str, role: &str, missing: &[&str]) -> Value {
        json!({ "address": address, "role": role, "reachable": true, "holdings": { "missing": missing } })
    }

    #[test]
    fn members_are_those_that_vote_and_have_everything() {
        let expected: BTreeSet<String> = ["a:7400", "b:7400"].map(str::to_owned).into();
        let is_whole =
            |other: Value| are_members(&json!({ "nodes": [node("a:7400", "leader", &[]), other] }), &expected);
        assert!(is_whole(node("b:7400", "follower", &[])));
        assert!(!is_whole(node("b:7400", "learner", &[])));
        assert!(!is_whole(node("b:7400", "follower", &["app: its image is at txid 3"])));
        assert!(!is_whole(node("c:7400", "follower", &[])));
        assert!(!are_members(&json!({ "nodes": [node("a:7400", "leader", &[])] }), &expected));
    }
}
