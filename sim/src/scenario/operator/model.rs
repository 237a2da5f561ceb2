//! What restores must give. The model knows only rows, receipts and times, and nothing of how Seawall keeps them. Pure.

use std::fmt;
use std::time::Duration;

/// The content of a database: the numbers of its rows, in order. No number is written twice.
pub(super) type Rows = Vec<u32>;

/// What may be found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Expected {
    states: Vec<Rows>,
    may_be_nothing: bool,
}

impl Expected {
    const NOTHING: Self = Self { states: Vec::new(), may_be_nothing: true };

    /// These rows, and no others.
    pub(super) fn exactly(rows: Rows) -> Self {
        Self { states: vec![rows], may_be_nothing: false }
    }

    /// Whether this may be found. `None` is a restore that fails.
    pub(super) fn allows(&self, found: Option<&Rows>) -> bool {
        found.map_or(self.may_be_nothing, |rows| self.states.contains(rows))
    }
}

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let states = self.states.iter().map(|rows| format!("rows {rows:?}"));
        let options: Vec<String> = states.chain(self.may_be_nothing.then(|| "nothing".to_owned())).collect();
        f.write_str(&options.join(" or "))
    }
}

/// A time at which everything had a receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Moment {
    /// Since the world began.
    pub(super) time: Duration,
    /// The index of its state.
    state: usize,
    /// Whether it was only backed up to a store that is no longer used.
    is_elsewhere: bool,
}

/// The one history of a database.
#[derive(Debug)]
pub(super) struct Model {
    /// How long every state is kept, at least.
    retention: Duration,
    /// Every state that the history has had. The last is the present one.
    states: Vec<Rows>,
    /// The index of the last state with a receipt, unless the database has none.
    promised: Option<usize>,
    /// The index of the first state since the last removal.
    first: usize,
    moments: Vec<Moment>,
    last_row: u32,
}

impl Model {
    /// A database without rows or backups.
    pub(super) fn new(retention: Duration) -> Self {
        Self { retention, states: vec![Rows::new()], promised: None, first: 0, moments: Vec::new(), last_row: 0 }
    }

    /// What the application's file has.
    pub(super) fn file(&self) -> Rows {
        self.states.last().cloned().unwrap_or_default()
    }

    /// A row that is written to another copy. It never becomes part of the history by itself.
    pub(super) fn stray_row(&mut self) -> u32 {
        self.last_row += 1;
        self.last_row
    }

    /// The application commits one more row, which is returned.
    pub(super) fn write(&mut self) -> u32 {
        let (mut rows, row) = (self.file(), self.stray_row());
        rows.push(row);
        self.states.push(rows);
        row
    }

    /// The application goes on from these rows. A rollback is one more transaction, so earlier moments stay.
    pub(super) fn go_on_from(&mut self, rows: Rows) {
        self.states.push(rows);
    }

    /// All destinations are said to have the application's file.
    pub(super) fn promise(&mut self) {
        self.promised = Some(self.states.len() - 1);
    }

    /// The same, and nothing is committed around this `time`, which becomes a moment.
    pub(super) fn receipt(&mut self, time: Duration) {
        self.promise();
        self.moments.push(Moment { time, state: self.states.len() - 1, is_elsewhere: false });
    }

    /// The database and its backups are removed.
    pub(super) fn remove(&mut self) {
        (self.first, self.promised) = (self.states.len(), None);
        self.states.push(Rows::new());
    }

    /// Backups go to another store from now on, which has what the old one had when it was `copied`.
    pub(super) fn change_store(&mut self, copied: Duration) {
        self.moments.iter_mut().for_each(|moment| moment.is_elsewhere |= moment.time > copied);
    }

    /// All moments so far.
    pub(super) fn moments(&self) -> &[Moment] {
        &self.moments
    }

    /// What a plain restore must give, and so what an application must find on an empty disk: the last state with a
    /// receipt, or a later one.
    pub(super) fn newest(&self) -> Expected {
        let Some(promised) = self.promised else { return Expected::NOTHING };
        Expected { states: self.states[promised..].to_vec(), may_be_nothing: false }
    }

    /// What a restore with the time of `moment` must give `now`.
    pub(super) fn at(&self, moment: Moment, now: Duration) -> Expected {
        match self.kept(moment, now) {
            Some(rows) => Expected::exactly(rows),
            None if moment.state < self.first => Expected::NOTHING,
            // The last state before it that remains, if there is one.
            None => Expected { states: self.states[self.first..=moment.state].to_vec(), may_be_nothing: true },
        }
    }

    /// The rows of `moment`, if they must be restorable `now`.
    pub(super) fn kept(&self, moment: Moment, now: Duration) -> Option<Rows> {
        let is_kept = moment.state >= self.first && !moment.is_elsewhere && now < moment.time + self.retention;
        is_kept.then(|| self.states[moment.state].clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Rows 1 and 2, with receipts after 1 and 2 seconds. States are kept for 10.
    fn two_rows() -> Model {
        let mut model = Model::new(at(10));
        for second in [1, 2] {
            model.write();
            model.receipt(at(second));
        }
        model
    }

    /// What may be found of each moment after so many `seconds`.
    fn moments(model: &Model, seconds: u64) -> Vec<String> {
        model.moments().iter().map(|moment| model.at(*moment, at(seconds)).to_string()).collect()
    }

    #[test]
    fn only_rows_without_a_receipt_may_be_lost() {
        let mut model = two_rows();
        model.write();
        assert_eq!(model.newest().to_string(), "rows [1, 2] or rows [1, 2, 3]");
        assert!(!model.newest().allows(None) && !model.newest().allows(Some(&vec![1])));
    }

    #[test]
    fn a_rollback_with_a_receipt_is_the_newest_state_and_keeps_what_it_undid() {
        let mut model = two_rows();
        model.go_on_from(vec![1]);
        model.promise();
        assert_eq!(model.newest(), Expected::exactly(vec![1]));
        assert_eq!(moments(&model, 3), ["rows [1]", "rows [1, 2]"]);
    }

    #[test]
    fn a_moment_that_has_expired_or_was_not_copied_never_gives_a_later_state() {
        let mut model = two_rows();
        assert_eq!(moments(&model, 11), ["rows [] or rows [1] or nothing", "rows [1, 2]"]);
        model.change_store(at(1));
        assert_eq!(moments(&model, 3), ["rows [1]", "rows [] or rows [1] or rows [1, 2] or nothing"]);
    }

    #[test]
    fn nothing_is_left_of_a_removed_database() {
        let mut model = two_rows();
        model.remove();
        assert_eq!(model.newest(), Expected::NOTHING);
        model.write();
        model.receipt(at(3));
        assert_eq!(moments(&model, 4), ["nothing", "nothing", "rows [3]"]);
    }
}
