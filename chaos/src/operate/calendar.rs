//! Lets days pass. The programs' clock begins in the past, and moves towards the present.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use crate::stage::Clock;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The time that the programs see.
pub(super) struct Calendar {
    /// `None` if no days are going to pass.
    clock: Option<Clock>,
    days_left: u32,
}

impl Calendar {
    /// A calendar on which so many `days` can pass. It keeps a file in `directory`.
    pub(super) fn new(directory: &Path, days: u32) -> io::Result<Self> {
        let clock = (days > 0).then(|| Clock::new(directory.join("clock"))).transpose()?;
        let calendar = Self { clock, days_left: days };
        calendar.set_clock()?;
        Ok(calendar)
    }

    /// The environment variables of a program that sees this time. It sees the times of files as they are.
    pub(super) fn environment(&self) -> Vec<(OsString, OsString)> {
        let of = |clock: &Clock| clock.environment().into_iter().chain([("NO_FAKE_STAT".into(), "1".into())]);
        self.clock.iter().flat_map(of).collect()
    }

    /// The present time of the programs.
    pub(super) fn now(&self) -> SystemTime {
        SystemTime::now() - self.lag()
    }

    /// Lets `days` pass while nothing runs. What was written below `store` until now gets the programs' time, so that
    /// it ages with them.
    pub(super) fn pass(&mut self, days: u32, store: &Path) -> io::Result<()> {
        self.backdate(store)?;
        self.days_left -= days;
        self.set_clock()
    }

    fn lag(&self) -> Duration {
        DAY * self.days_left
    }

    fn set_clock(&self) -> io::Result<()> {
        let seconds = i32::try_from(self.lag().as_secs()).map_err(io::Error::other)?;
        self.clock.iter().try_for_each(|clock| clock.step(-seconds))
    }

    fn backdate(&self, path: &Path) -> io::Result<()> {
        if path.is_dir() {
            return fs::read_dir(path)?.try_for_each(|entry| self.backdate(&entry?.path()));
        }
        let file = File::open(path)?;
        let modified = file.metadata()?.modified()?;
        if modified > self.now() { file.set_modified(modified - self.lag()) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::tests::has_what_it_needs;

    #[test]
    fn a_file_is_as_old_as_the_days_that_have_passed_since_it_was_written() {
        if !has_what_it_needs(Clock::missing()) {
            return;
        }
        let (home, store) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mut calendar = Calendar::new(home.path(), 10).unwrap();
        let files = ["old", "young"].map(|name| store.path().join(name));
        for file in &files {
            fs::write(file, "").unwrap();
            calendar.pass(2, store.path()).unwrap();
        }
        let age = |file| calendar.now().duration_since(fs::metadata(file).unwrap().modified().unwrap()).unwrap();
        assert_eq!(files.map(|file| age(file).as_secs() / DAY.as_secs()), [4, 2]);
    }
}
