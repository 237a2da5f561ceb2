//! Machines that are deployed one after another, each with an empty disk, as containers are. The new one begins while
//! the one before still writes, hangs, or dies.

use std::fmt;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};

use super::machine::Machine;
use crate::application::create_database;
use crate::destination::{Kind, ProxyMode};
use crate::finale::until;
use crate::history::Event;
use crate::play::Say;
use crate::stage::{Destination, MACHINE_HOSTS, Stage};

/// What machines are asked for: only what is at the destinations outlasts them.
const RECEIPTS: &[&str] = &["all"];

/// How many may write at once after a deploy.
const MAX_RUNNING: usize = 2;

/// How long a receipt may take while nothing is done to anybody.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(5);

/// A machine says this of the one that has taken over from it.
const REPLACED: &str = " took over ";

/// What happens to the machine that has written until then when the next one begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    /// It writes on.
    Writes,
    /// It hangs (SIGSTOP) until the next one writes, and writes on then.
    Hangs,
    /// It is killed, and starts again with its disk.
    Restarts,
    /// It is told to end, and its disk is gone after that.
    Ends,
    /// It is killed, and its disk is gone.
    Dies,
}

/// How a deploy goes.
#[derive(Clone, Copy, Debug)]
struct Deploy {
    fate: Fate,
    /// Two machines begin at once.
    is_double: bool,
    /// The new machine is killed this long after its start, and another one takes its place.
    fails_after: Option<Duration>,
    /// A destination is away for so long, from before the start on.
    outage: Option<Duration>,
    /// The new machine is killed once it writes, and starts again with its disk.
    restarts: bool,
    /// Some destination is away while both write.
    is_place_away: bool,
    /// For so long both write.
    overlap: Duration,
}

/// A destination and what it is.
type Place<'a> = (Kind, &'a Destination);

/// Deploys of a database.
pub(super) struct Deploys<'a> {
    stage: &'a Stage,
    rng: StdRng,
    /// The machines that run, in the order in which they began.
    running: Vec<Machine>,
    /// How many ever did.
    begun: usize,
    deploys: u32,
    /// The last deploy started two machines at once, so either may have taken over from the other.
    was_double: bool,
}

impl<'a> Deploys<'a> {
    /// Starts the first machine, which brings the database.
    ///
    /// # Errors
    /// It cannot be started.
    pub(super) fn begin(stage: &'a Stage, rng: StdRng) -> anyhow::Result<Self> {
        let mut deploys = Self { stage, rng, running: Vec::new(), begun: 0, deploys: 0, was_double: false };
        let first = deploys.prepare()?;
        create_database(&first.database())?;
        first.service.start()?;
        first.wait_for_application(stage);
        deploys.wait_for_receipt(&first, Instant::now());
        deploys.running.push(first);
        Ok(deploys)
    }

    /// One deploy, with whatever happens meanwhile.
    ///
    /// # Errors
    /// The harness itself fails at something.
    pub(super) fn deploy(&mut self, say: Say<'_>) -> anyhow::Result<()> {
        self.deploys += 1;
        let (stage, fault, deploy) = (self.stage, self.deploys, Deploy::draw(&mut self.rng, self.was_double));
        self.was_double = deploy.is_double;
        let old = self.running.last().context("the last machine always stays")?;
        let what = format!("deploy: {} {deploy}", old.service.name());
        say(&what);
        stage.recorder().record(Event::FaultBegan { fault, what });
        match deploy.fate {
            Fate::Writes => {}
            Fate::Hangs => old.service.pause(fault),
            Fate::Restarts => old.restart(fault)?,
            Fate::Ends => old.service.stop(),
            Fate::Dies => old.service.kill(fault),
        }
        if matches!(deploy.fate, Fate::Ends | Fate::Dies) {
            self.running.pop().map_or(Ok(()), Machine::lose)?;
        }

        let places = self.places();
        let away = deploy.outage.and_then(|outage| Some((*places.choose(&mut self.rng)?, outage)));
        if let Some((place, _)) = away {
            set_away(place, true)?;
        }
        for _ in 0..=u8::from(deploy.is_double) {
            self.start()?;
        }
        if let Some(after) = deploy.fails_after {
            thread::sleep(after);
            self.running.pop().map_or(Ok(()), Machine::lose)?;
            self.start()?;
        }
        if let Some((place, outage)) = away {
            thread::sleep(outage);
            set_away(place, false)?;
        }
        self.running.iter().for_each(|machine| machine.wait_for_application(stage));

        for machine in &self.running {
            machine.service.release(fault)?;
        }
        let away = self.places().choose(&mut self.rng).copied().filter(|_| deploy.is_place_away);
        if let Some(place) = away {
            set_away(place, true)?;
        }
        if let Some(new) = self.running.last().filter(|_| deploy.restarts) {
            new.restart(fault)?;
            new.wait_for_application(stage);
        }
        thread::sleep(deploy.overlap);
        if let Some(place) = away {
            set_away(place, false)?;
        }
        while self.running.len() > MAX_RUNNING {
            let oldest = self.running.remove(0);
            if self.rng.random_bool(0.5) {
                oldest.service.stop();
            }
            oldest.lose()?;
        }
        stage.recorder().record(Event::FaultEnded { fault });
        Ok(())
    }

    /// With all faults over, one more machine takes over, and the others have to know that. Then all end; answers the
    /// last one.
    ///
    /// # Errors
    /// The harness itself fails at something.
    pub(super) fn finish(mut self, say: Say<'_>) -> anyhow::Result<Machine> {
        let (stage, healed) = (self.stage, Instant::now());
        stage.recorder().record(Event::Healed);
        say("the last machine takes over");
        self.start()?;
        let last = self.running.pop().context("it was started")?;
        last.wait_for_application(stage);
        self.wait_for_receipt(&last, healed);
        last.wait_until_green(stage, healed);
        for old in &self.running {
            let what = format!("{}, which was replaced, knows that", old.service.name());
            until(stage, &what, healed, stage.scenario().recovery_limit, || {
                match old.syncs.once("all", RECEIPT_TIMEOUT) {
                    Err(error) if error.to_string().contains(REPLACED) => Ok(()),
                    Err(error) => Err(error.to_string()),
                    Ok(_) => Err("it gets receipts".to_owned()),
                }
            });
        }
        for old in self.running {
            old.service.stop();
            old.lose()?;
        }
        last.service.stop();
        Ok(last)
    }

    /// Starts another machine with an empty disk.
    fn start(&mut self) -> anyhow::Result<()> {
        let machine = self.prepare()?;
        machine.service.start()?;
        self.running.push(machine);
        Ok(())
    }

    fn prepare(&mut self) -> anyhow::Result<Machine> {
        self.begun += 1;
        let host = self.stage.machine_host(self.begun % MACHINE_HOSTS + 1)?;
        Machine::prepare(self.stage, format!("machine-{}", self.begun), host, RECEIPTS)
    }

    fn wait_for_receipt(&self, machine: &Machine, since: Instant) {
        let what = format!("{} at all destinations", machine.service.name());
        until(self.stage, &what, since, self.stage.scenario().recovery_limit, || {
            machine.syncs.once("all", RECEIPT_TIMEOUT).map(drop).map_err(|error| error.to_string())
        });
    }

    fn places(&self) -> Vec<Place<'a>> {
        let plans = self.stage.scenario().destinations.iter();
        plans.map(|plan| plan.kind).zip(self.stage.destinations()).collect()
    }
}

/// Takes a destination away, or brings it back: from then on it does whatever it is asked.
fn set_away((kind, destination): Place<'_>, is_away: bool) -> io::Result<()> {
    match (kind, is_away) {
        // One that was killed takes a while until it can be written to.
        (Kind::S3, true) => destination.set_proxy(ProxyMode::Unavailable),
        (Kind::S3, false) => destination.set_proxy(ProxyMode::Pass),
        (_, true) => destination.kill(),
        (_, false) => destination.start_again(),
    }
}

impl Deploy {
    /// One of two machines that began at once is never restarted: if it was replaced, it rightly refuses to start.
    fn draw(rng: &mut impl Rng, after_double: bool) -> Self {
        let fates = [Fate::Writes, Fate::Hangs, Fate::Restarts, Fate::Ends, Fate::Dies];
        let fate = fates[rng.random_range(0..fates.len())];
        let [fails_after, outage, overlap] =
            [0..2500, 300..3000, 800..2500].map(|range| Duration::from_millis(rng.random_range(range)));
        let [is_double, fails, has_outage, restarts, is_place_away] =
            [0.2, 0.25, 0.3, 0.2, 0.3].map(|chance| rng.random_bool(chance));
        Self {
            fate: if after_double && fate == Fate::Restarts { Fate::Writes } else { fate },
            is_double,
            fails_after: fails.then_some(fails_after),
            outage: has_outage.then_some(outage),
            restarts: restarts && !is_double,
            is_place_away,
            overlap,
        }
    }
}

impl fmt::Display for Deploy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fate = match self.fate {
            Fate::Writes => "writes on",
            Fate::Hangs => "hangs",
            Fate::Restarts => "is restarted",
            Fate::Ends => "ends",
            Fate::Dies => "is killed",
        };
        f.write_str(fate)?;
        let more = [
            (self.is_double, "two machines begin at once"),
            (self.fails_after.is_some(), "the first attempt is killed"),
            (self.outage.is_some(), "a destination is away at first"),
            (self.restarts, "the new machine is restarted"),
            (self.is_place_away, "a destination is away later"),
        ];
        more.iter().filter(|(happens, _)| *happens).try_for_each(|(_, what)| write!(f, ", {what}"))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng;

    use super::*;

    #[test]
    fn everything_happens_in_some_deploy() {
        let mut rng = StdRng::seed_from_u64(1);
        let deploys: Vec<Deploy> = (0..100).map(|_| Deploy::draw(&mut rng, false)).collect();
        assert_eq!(deploys.iter().map(|deploy| deploy.fate).collect::<BTreeSet<_>>().len(), 5);
        let said: String = deploys.iter().map(|deploy| format!("{deploy}\n")).collect();
        for what in ["two machines", "attempt is killed", "away at first", "new machine is", "away later"] {
            assert!(said.contains(what), "{what}");
        }
    }
}
