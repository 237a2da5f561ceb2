//! How each move is made. They follow the guides, and tell the model what has happened.

use std::mem;

use anyhow::{Context, bail};

use super::{DAYS, Operator, expect_rows};
use crate::advice::options_to_keep_file;
use crate::operate::DATABASE;
use crate::operate::machine::{Machine, Start};
use crate::operate::model::Expected;
use crate::operate::patience::eventually;
use crate::operate::plan::{Choice, Move, Size};
use crate::operate::production::Production;

/// How many rows have no receipt yet when a machine goes.
const LAST_ROWS: usize = 2;

impl Operator {
    /// Makes a move. Afterwards, the application runs on the main machine.
    pub(super) fn make(&mut self, what: Move, choice: Choice) -> anyhow::Result<()> {
        match (what, self.site.size()) {
            (Move::Deploy, _) => self.replace_disk(Machine::stop, choice),
            (Move::LoseDisk, _) => self.replace_disk(Machine::kill, choice),
            (Move::Overlap, Size::One) => self.overlap(),
            (Move::Overlap, Size::Three) => self.overlap_in_cluster(),
            (Move::Crash, _) => self.crash(choice),
            (Move::LoseCluster, _) => self.lose_cluster(choice),
            (Move::Relocate, Size::One) => self.move_disk(),
            (Move::Relocate, Size::Three) => self.move_in_cluster(),
            (Move::OldDisk, _) => self.start_old_disk(),
            (Move::Console, _) => self.open_console(),
            (Move::RollBack, _) => {
                self.production.main.stop()?;
                self.roll_back(choice)
            }
            (Move::RollBackOnNewDisk, _) => {
                self.replace_main()?.stop()?;
                self.roll_back(choice)
            }
            (Move::Staging, _) => self.copy_to_staging(),
            (Move::StrayStaging, Size::One) => self.stray_staging(),
            (Move::StrayStaging, Size::Three) => self.stray_staging_beside_cluster(),
            (Move::ChangeEndpoint, _) => self.change_endpoint(),
            (Move::Remove, _) => self.remove(),
            (Move::DaysPass, _) => self.let_days_pass(),
        }
    }

    fn replace_disk(&mut self, end: fn(&mut Machine) -> anyhow::Result<()>, choice: Choice) -> anyhow::Result<()> {
        self.write(choice.below(LAST_ROWS + 1))?;
        end(&mut self.production.main)?;
        self.replace_main()?;
        self.production.main.start_application(&[])?;
        self.go_on_from_backup()
    }

    fn overlap(&mut self) -> anyhow::Result<()> {
        self.write(1)?;
        let mut old = self.replace_main()?;
        self.production.main.start_application(&[])?;
        self.go_on_from_backup()?;
        self.write_elsewhere(&old)?;
        old.get_no_receipt()?;
        old.stop()?;
        // Only the new machine's first commit leaves the old one's last rows behind.
        self.write(1)
    }

    fn overlap_in_cluster(&mut self) -> anyhow::Result<()> {
        self.production.rotate();
        self.production.main.stop()?;
        self.production.main.start_application(&["--take-over"])?;
        let mut old = self.production.others.pop().context("there are three machines")?;
        // Only a receipt shows that the new machine has the database.
        self.get_receipt()?;
        self.write_elsewhere(&old)?;
        old.get_no_receipt()?;
        retire(&mut old)?;
        self.production.others.push(old);
        Ok(())
    }

    fn crash(&mut self, choice: Choice) -> anyhow::Result<()> {
        self.write(LAST_ROWS)?;
        let production = &mut self.production;
        let count = production.others.len();
        match choice.below(count + 2) {
            other if other < count => {
                production.others[other].kill()?;
                production.others[other].start()
            }
            main if main == count => {
                production.main.kill()?;
                production.main.start_application(&[])
            }
            _ => {
                production.machines().try_for_each(Machine::kill)?;
                production.start()
            }
        }
    }

    fn lose_cluster(&mut self, choice: Choice) -> anyhow::Result<()> {
        self.write(choice.below(LAST_ROWS + 1))?;
        self.production.machines().try_for_each(Machine::kill)?;
        self.production = Production::new(&mut self.site, &self.backups)?;
        self.production.main.recover_cluster()?;
        self.production.start()?;
        self.go_on_from_backup()
    }

    fn move_disk(&mut self) -> anyhow::Result<()> {
        self.write(1)?;
        let mut old = self.replace_main()?;
        old.stop()?;
        self.production.main.take_disk(&old)?;
        self.production.main.start_application(&[])
    }

    fn move_in_cluster(&mut self) -> anyhow::Result<()> {
        self.write(1)?;
        retire(self.production.rotate())?;
        self.production.main.stop()?;
        self.production.main.start_application(&[])?;
        self.go_on_from_backup()
    }

    fn start_old_disk(&mut self) -> anyhow::Result<()> {
        let mut old = self.replace_main()?;
        old.stop()?;
        self.production.main.start_application(&[])?;
        self.go_on_from_backup()?;
        self.write(1)?;
        self.get_receipt()?;
        match old.try_application(&[])? {
            Start::Running => bail!("the application starts on an outdated disk"),
            Start::Refused(_) => Ok(()),
        }
    }

    fn open_console(&mut self) -> anyhow::Result<()> {
        let mut console = self.site.guest(&self.backups)?;
        match (console.try_application(&[])?, self.site.size()) {
            (Start::Running, _) => _ = expect_rows(&console, &self.model.newest())?,
            (Start::Refused(said), Size::One) => bail!("the console does not start: {said}"),
            // Nobody takes over from three machines unasked.
            (Start::Refused(_), Size::Three) => {}
        }
        console.stop()
    }

    /// The main machine is off.
    fn roll_back(&mut self, choice: Choice) -> anyhow::Result<()> {
        let kept = self.moments.iter().filter_map(|&(time, moment)| Some((time, self.model.kept(moment)?)));
        let mut kept: Vec<_> = kept.collect();
        // A state with the present rows is no way back, unless there is no other.
        if kept.iter().any(|(_, rows)| *rows != self.model.file()) {
            kept.retain(|(_, rows)| *rows != self.model.file());
        }
        let (time, rows) = kept.swap_remove(choice.below(kept.len()));
        let file = self.production.main.database();
        self.backups.restore(Some(time), &file).context("the earlier state is not restored")?;
        self.model.go_on_from(rows);
        self.production.main.start_application(&[])
    }

    fn copy_to_staging(&mut self) -> anyhow::Result<()> {
        let backups = self.site.guest_store()?;
        let mut staging = self.site.guest(&backups)?;
        self.backups.restore(None, &staging.database()).context("production is not restored for staging")?;
        staging.start_application(&[])?;
        let rows = self.write_elsewhere(&staging)?;
        staging.get_receipt()?;
        backups.check(None, &Expected::exactly(rows)).context("at staging's destination")?;
        staging.stop()
    }

    /// Staging takes over from a single machine. Then production is refused, and told how to keep its file.
    fn stray_staging(&mut self) -> anyhow::Result<()> {
        let mut staging = self.site.guest(&self.backups)?;
        staging.start_application(&[])?;
        let rows = self.write_elsewhere(&staging)?;
        staging.get_receipt()?;
        self.write(1)?;
        self.production.main.get_no_receipt()?;
        self.backups.check(None, &Expected::exactly(rows)).context("after staging's receipt")?;
        staging.stop()?;
        let main = &mut self.production.main;
        main.stop()?;
        let Start::Refused(said) = main.try_application(&[])? else {
            bail!("the application starts on a file that lacks rows with a receipt");
        };
        let options = options_to_keep_file(&said)
            .with_context(|| format!("the refusal has no command to keep the file: {said}"))?;
        main.start_application(&options.iter().map(String::as_str).collect::<Vec<_>>()).context("as it was advised")
    }

    /// Three machines keep their database, whether staging's application starts or not.
    fn stray_staging_beside_cluster(&mut self) -> anyhow::Result<()> {
        let mut staging = self.site.guest(&self.backups)?;
        if let Start::Running = staging.try_application(&[])? {
            self.write_elsewhere(&staging)?;
            staging.get_no_receipt()?;
        }
        staging.stop()
    }

    fn change_endpoint(&mut self) -> anyhow::Result<()> {
        let backups = self.site.store()?;
        let _old = mem::replace(&mut self.backups, backups);
        self.production.stop()?;
        self.configure(DATABASE)?;
        self.model.change_store();
        self.production.start()
    }

    fn remove(&mut self) -> anyhow::Result<()> {
        self.production.stop()?;
        // A configuration must list some database.
        self.configure("other")?;
        self.production.machines().try_for_each(Machine::start)?;
        let remove = ["databases", "remove", DATABASE, "--after=0s", "--at-destinations"];
        eventually(|| Ok(self.production.main.tell(&remove)?)).context("the database is not removed")?;
        self.model.remove();
        eventually(|| self.backups.check(None, &self.model.newest())).context("after the removal")?;
        self.production.stop()?;
        self.production.main.delete_database()?;
        self.configure(DATABASE)?;
        self.production.start()?;
        self.write(1)
    }

    fn let_days_pass(&mut self) -> anyhow::Result<()> {
        self.production.stop()?;
        self.calendar.pass(DAYS, self.backups.directory())?;
        self.model.pass(DAYS);
        self.production.start()
    }

    fn replace_main(&mut self) -> anyhow::Result<Machine> {
        self.production.replace_main(&mut self.site, &self.backups)
    }

    /// The application has started without its file, so it may lack the rows that had no receipt.
    fn go_on_from_backup(&mut self) -> anyhow::Result<()> {
        let rows = self.expect_file(self.model.newest())?;
        self.model.go_on_from(rows);
        Ok(())
    }

    /// Lets all machines back up this database to the present store.
    fn configure(&mut self, database: &str) -> anyhow::Result<()> {
        let membership = self.site.membership();
        Ok(self
            .production
            .machines()
            .try_for_each(|machine| machine.configure(database, &self.backups, &membership))?)
    }
}

/// One of three machines goes on without the application, and without its outdated file.
fn retire(machine: &mut Machine) -> anyhow::Result<()> {
    machine.stop()?;
    machine.delete_database()?;
    machine.start()
}
