//! Mistakes that leave an application without a backup while it goes on writing. Each is made on machines of its own,
//! with a database of its own, and all at the same time, because the stated lag has to pass.

use std::fs;
use std::panic::resume_unwind;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context;
use rusqlite::Connection;

use super::lists::keys_of;
use super::machine::{Machine, Role};
use super::views::Views;
use crate::application::create_database;
use crate::finale::until;
use crate::history::{Event, Promise};
use crate::play::Say;
use crate::process::Ending;
use crate::stage::Stage;
use crate::tool::NOT_SAFE;
use crate::watch::Stopper;

/// The first port for `/safe`. Machines share hosts, so each mistake has its own.
const HTTP_PORT: u16 = 7480;

/// How long a receipt may take while nothing is done to anybody.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(5);

/// One mistake.
struct Mistake<'a> {
    stage: &'a Stage,
    number: u16,
    /// For how long it lasts.
    span: Duration,
}

/// Makes all mistakes for as long as `span`. Answers the machine that is left with the scenario's database.
///
/// # Errors
/// The harness itself fails at something.
pub(super) fn play(stage: &Stage, span: Duration, say: Say<'_>) -> anyhow::Result<Machine> {
    say("making mistakes");
    let mistake = |number| Mistake { stage, number, span };
    let last = thread::scope(|scope| {
        let others = [Mistake::take_over, Mistake::forget_wal, Mistake::list_absent, Mistake::forget_destination];
        let others: Vec<_> =
            (1..).zip(others).map(|(number, make)| scope.spawn(move || make(&mistake(number)))).collect();
        let last = mistake(5).fence();
        others.into_iter().try_for_each(|other| other.join().unwrap_or_else(|panic| resume_unwind(panic)))?;
        last
    })?;
    say("waiting until the last machine is well");
    let healed = Instant::now();
    stage.recorder().record(Event::Healed);
    until(stage, "everything at all destinations", healed, stage.scenario().recovery_limit, || {
        last.syncs.once("all", RECEIPT_TIMEOUT).map(drop).map_err(|error| error.to_string())
    });
    last.wait_until_green(stage, healed);
    last.service.stop();
    Ok(last)
}

impl Mistake<'_> {
    /// A standby starts the application too, with `--take-over`, while another machine still writes the database.
    fn take_over(&self) -> anyhow::Result<()> {
        let (stage, database) = (self.stage, "taken");
        let keys = keys_of([1, 2].map(|host| self.address(host)).into_iter().collect::<Result<_, _>>()?);
        let writers = ["live", "repaired"];
        let role = Role { database, writers: &writers, receipts: &[], takes_over: false };
        let live = Machine::in_role(stage, "live", stage.machine_host(1)?, role)?;
        let standby = Machine::in_role(stage, "repaired", stage.machine_host(2)?, Role { writers: &[], ..role })?;
        create_database(&live.database())?;
        self.watching(&live, |views| {
            let others = keys.clone() + &views.alerts()?;
            live.configure(stage, &(keys.clone() + &views.keys()?))?;
            standby.configure(stage, &others)?;
            standby.service.start()?;
            self.start_well(&live, views)?;
            // The standby would be refused if there were a commit between its restore and its claim.
            let lull = Connection::open(live.database())?;
            lull.execute_batch("BEGIN IMMEDIATE")?;
            wait_for_receipt(stage, &live, Instant::now());
            standby.service.stop();
            let repaired =
                Machine::in_role(stage, "repaired", stage.machine_host(2)?, Role { takes_over: true, ..role })?;
            repaired.configure(stage, &others)?;
            repaired.service.start()?;
            repaired.wait_for_application(stage);
            wait_for_receipt(stage, &repaired, Instant::now());
            drop(lull);
            self.outlive(&live, "another of its machines has taken over");
            // The new one is switched off first: once the old one is gone, nobody knows of its file.
            drop(repaired);
            Ok(())
        })
    }

    /// A single machine with an empty disk takes over, while the one before goes on. Answers the new one.
    fn fence(&self) -> anyhow::Result<Machine> {
        let stage = self.stage;
        let old = Machine::prepare(stage, "fenced".to_owned(), stage.machine_host(3)?, &["all"])?;
        let new = Machine::prepare(stage, "successor".to_owned(), stage.machine_host(4)?, &["all"])?;
        create_database(&old.database())?;
        self.watching(&old, |views| {
            old.configure(stage, &views.keys()?)?;
            self.start_well(&old, views)?;
            new.service.start()?;
            new.wait_for_application(stage);
            self.outlive(&old, "another machine has taken over");
            self.stop_unprotected(&old);
            Ok(())
        })?;
        Ok(new)
    }

    /// The application's database is not in WAL mode, while another one is safe. Later, that is mended.
    fn forget_wal(&self) -> anyhow::Result<()> {
        let machine = self.single("without-wal", 1)?;
        set_journal_mode(&machine.database(), "DELETE")?;
        create_database(&machine.disk().join("idle.db"))?;
        self.watching(&machine, |views| {
            let databases = format!("{}, {{ path: idle.db, name: idle }}", machine.database_entry());
            let destinations = self.stage.destination_sections();
            let text = format!("databases: [ {databases} ]\ndestinations:\n{destinations}{}", views.keys()?);
            fs::write(machine.configuration(), format!("turn-on-wal: false\n{text}"))?;
            self.start_unprotected(&machine, "its database is not in WAL mode")?;
            self.stop_unprotected(&machine);
            set_journal_mode(&machine.database(), "WAL")?;
            self.stage.recorder().record(Event::Mended { machine: machine.service.name().to_owned() });
            self.start_well(&machine, views)
        })
    }

    /// A machine that was alone gets a list of three, one of which never answers.
    fn list_absent(&self) -> anyhow::Result<()> {
        let (stage, machine) = (self.stage, self.single("deserted", 3)?);
        self.watching(&machine, |views| {
            machine.configure(stage, &views.keys()?)?;
            self.start_well(&machine, views)?;
            machine.service.stop();
            let keys =
                keys_of([self.address(3)?, self.address(4)?, format!("{}:7400", stage.operator().address())].into());
            machine.configure(stage, &(keys.clone() + &views.keys()?))?;
            // Without it nothing would be shipped, which is a problem by itself.
            let role = Role { database: &machine.syncs.database, writers: &[], receipts: &[], takes_over: false };
            let second = Machine::in_role(stage, "companion", stage.machine_host(4)?, role)?;
            second.configure(stage, &(keys + &views.alerts()?))?;
            second.service.start()?;
            self.start_unprotected(&machine, "a machine on its list never answered")
        })
    }

    /// There is no destination.
    fn forget_destination(&self) -> anyhow::Result<()> {
        let machine = self.single("without-destination", 2)?;
        self.watching(&machine, |views| {
            fs::write(
                machine.configuration(),
                format!("databases: [ {} ]\n{}", machine.database_entry(), views.keys()?),
            )?;
            self.start_unprotected(&machine, "it has no destination")?;
            let (asked_ms, answer) = (self.stage.recorder().elapsed_ms(), receipt(&machine));
            machine.saw("sync --receipt all", asked_ms, answer.is_ok(), format!("{answer:?}"));
            self.stop_unprotected(&machine);
            Ok(())
        })
    }

    /// A machine on this host, with a database of the same name.
    fn single(&self, name: &str, host: usize) -> anyhow::Result<Machine> {
        let role = Role { database: name, writers: &[name], receipts: &[], takes_over: false };
        let machine = Machine::in_role(self.stage, name, self.stage.machine_host(host)?, role)?;
        create_database(&machine.database())?;
        Ok(machine)
    }

    /// Does `work` while the other views of the machine's health are watched.
    fn watching(&self, machine: &Machine, work: impl FnOnce(&Views<'_>) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let (views, over) = (Views::new(self.stage, machine, HTTP_PORT + self.number)?, Stopper::default());
        thread::scope(|scope| {
            let _guard = over.guard();
            scope.spawn(|| views.watch(&over));
            work(&views)
        })
    }

    /// Starts a machine, which must become green in all views.
    fn start_well(&self, machine: &Machine, views: &Views<'_>) -> anyhow::Result<()> {
        let (stage, began) = (self.stage, Instant::now());
        machine.service.start()?;
        machine.wait_for_application(stage);
        // Green allows for a lag, but the next machine must find something to restore.
        wait_for_receipt(stage, machine, began);
        let what = format!("all views of {}", machine.service.name());
        until(stage, &what, began, stage.scenario().recovery_limit, || views.are_green());
        machine.wait_until_green(stage, began);
        Ok(())
    }

    /// Starts a machine that must never be green, and lets it run.
    fn start_unprotected(&self, machine: &Machine, why: &str) -> anyhow::Result<()> {
        self.record(machine, why);
        self.declare_unprotected(machine, why);
        machine.service.start()?;
        thread::sleep(self.span);
        machine.service.supervise().context("it cannot be started again")
    }

    /// Lets a machine that was replaced write on.
    fn outlive(&self, old: &Machine, why: &str) {
        self.record(old, why);
        thread::sleep(self.span);
        // The answers are in the history. Only restores can refute the first.
        let _ = old.ask_and_test();
        self.declare_unprotected(old, why);
        let _ = old.ask_and_test();
    }

    /// The exit code of `seawall run` is one more view.
    fn stop_unprotected(&self, machine: &Machine) {
        let asked_ms = self.stage.recorder().elapsed_ms();
        let ending = machine.service.stop_and_tell();
        let is_green = ending != Some(Ending::Code(NOT_SAFE));
        machine.saw("the end of `seawall run`", asked_ms, is_green, format!("{ending:?}"));
    }

    /// A mistake strikes once: it keeps no restore from a destination.
    fn record(&self, machine: &Machine, why: &str) {
        let (fault, what) = (self.number.into(), format!("{}: {why}", machine.service.name()));
        self.stage.recorder().record(Event::FaultBegan { fault, what });
        self.stage.recorder().record(Event::FaultEnded { fault });
    }

    fn declare_unprotected(&self, machine: &Machine, why: &str) {
        let (machine, why) = (machine.service.name().to_owned(), why.to_owned());
        self.stage.recorder().record(Event::Unprotected { machine, why });
    }

    fn address(&self, host: usize) -> anyhow::Result<String> {
        Ok(format!("{}:7400", self.stage.machine_host(host)?.address()))
    }
}

/// Waits until the destinations have everything of a machine.
fn wait_for_receipt(stage: &Stage, machine: &Machine, since: Instant) {
    let what = format!("{} at all destinations", machine.service.name());
    until(stage, &what, since, stage.scenario().recovery_limit, || receipt(machine).map(drop));
}

/// Asks for a receipt that the history does not know, because it only follows the promises of one database.
fn receipt(Machine { syncs, .. }: &Machine) -> Result<Promise, String> {
    let answer = syncs.tool.sync(&syncs.host, &syncs.socket, &syncs.database, "all", RECEIPT_TIMEOUT);
    answer.map_err(|error| error.to_string())
}

fn set_journal_mode(database: &Path, mode: &str) -> rusqlite::Result<()> {
    Connection::open(database)?.pragma_update(None, "journal_mode", mode)
}
