//! What restores must give. The model knows only rows, receipts and days, and nothing of how Seawall keeps them.

use std::fmt;

/// For how many days every transaction is kept.
pub(super) const RETENTION_DAYS: u32 = 3;

/// After how many days a moment must be gone. Beyond the retention, a later snapshot has to be taken, and the grace
/// period has to end. Each of these may wait for the next day on which the machines run.
const GONE_DAYS: u32 = RETENTION_DAYS + 11;

/// The content of a database: the numbers of its rows, in order. No number is written twice.
pub(super) type Rows = Vec<u32>;

/// What may be found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Expected {
    states: Vec<Rows>,
    may_be_nothing: bool,
}

impl Expected {
    /// There must be nothing to restore.
    pub(super) const NOTHING: Self = Self { states: Vec::new(), may_be_nothing: true };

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
    /// The index of its state.
    state: usize,
    day: u32,
    /// How many stores had been left before.
    store: u32,
}

/// The one history of a database.
#[derive(Debug)]
pub(super) struct Model {
    /// Every state that the application's file has had. The last is the present one.
    states: Vec<Rows>,
    /// The index of the last state with a receipt, unless the database has none.
    promised: Option<usize>,
    /// The index of the first state since the last removal.
    first: usize,
    last_row: u32,
    day: u32,
    store: u32,
}

impl Model {
    /// A database without rows or backups.
    pub(super) fn new() -> Self {
        Self { states: vec![Rows::new()], promised: None, first: 0, last_row: 0, day: 0, store: 0 }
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

    /// The application gets a receipt for its file.
    pub(super) fn receipt(&mut self) -> Moment {
        let state = self.states.len() - 1;
        self.promised = Some(state);
        Moment { state, day: self.day, store: self.store }
    }

    /// The database and its backups are removed.
    pub(super) fn remove(&mut self) {
        (self.first, self.promised) = (self.states.len(), None);
        self.states.push(Rows::new());
    }

    /// Backups go to an empty store from now on, and restores read that one.
    pub(super) fn change_store(&mut self) {
        self.store += 1;
    }

    /// Days pass.
    pub(super) fn pass(&mut self, days: u32) {
        self.day += days;
    }

    /// What a plain restore must give, and so what an application must find on an empty disk: the last state with a
    /// receipt, or a later one.
    pub(super) fn newest(&self) -> Expected {
        let Some(promised) = self.promised else { return Expected::NOTHING };
        Expected { states: self.states[promised..].to_vec(), may_be_nothing: false }
    }

    /// What a restore with the timestamp of `moment` must give.
    pub(super) fn at(&self, moment: Moment) -> Expected {
        if moment.state < self.first || self.day - moment.day >= GONE_DAYS {
            return Expected::NOTHING;
        }
        match self.kept(moment) {
            Some(rows) => Expected::exactly(rows),
            // The last state before it that remains, if there is one.
            None => Expected { states: self.states[self.first..=moment.state].to_vec(), may_be_nothing: true },
        }
    }

    /// The rows of `moment`, if they must still be restorable.
    pub(super) fn kept(&self, moment: Moment) -> Option<Rows> {
        let is_kept =
            moment.state >= self.first && moment.store == self.store && self.day - moment.day < RETENTION_DAYS;
        is_kept.then(|| self.states[moment.state].clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rows 1 and 2, and the moment after each.
    fn two_rows() -> (Model, [Moment; 2]) {
        let mut model = Model::new();
        let moments = [(); 2].map(|()| {
            model.write();
            model.receipt()
        });
        (model, moments)
    }

    #[test]
    fn only_rows_without_a_receipt_may_be_lost_and_only_from_the_end() {
        let (mut model, _) = two_rows();
        model.write();
        model.write();
        for rows in [vec![1, 2], vec![1, 2, 3], vec![1, 2, 3, 4]] {
            assert!(model.newest().allows(Some(&rows)));
        }
        for found in [None, Some(vec![1]), Some(vec![1, 2, 4])] {
            assert!(!model.newest().allows(found.as_ref()));
        }
    }

    #[test]
    fn what_was_lost_or_written_elsewhere_never_comes_back() {
        let (mut model, _) = two_rows();
        model.write();
        model.go_on_from(vec![1, 2]);
        model.stray_row();
        model.write();
        model.receipt();
        assert_eq!(model.newest(), Expected::exactly(vec![1, 2, 5]));
    }

    #[test]
    fn a_rollback_with_a_receipt_is_the_newest_state_and_keeps_what_it_undid() {
        let (mut model, [first, second]) = two_rows();
        model.go_on_from(model.kept(first).unwrap());
        model.receipt();
        assert_eq!(model.newest(), Expected::exactly(vec![1]));
        assert_eq!(model.at(second), Expected::exactly(vec![1, 2]));
    }

    #[test]
    fn a_moment_is_kept_then_may_expire_and_then_must() {
        let (mut model, [first, _]) = two_rows();
        model.pass(RETENTION_DAYS - 1);
        assert_eq!(model.at(first), Expected::exactly(vec![1]));
        model.pass(1);
        assert_eq!(model.at(first).to_string(), "rows [] or rows [1] or nothing");
        model.pass(GONE_DAYS - RETENTION_DAYS);
        assert_eq!(model.at(first), Expected::NOTHING);
        assert_eq!(model.newest(), Expected::exactly(vec![1, 2]));
    }

    #[test]
    fn a_new_store_may_lack_a_moment_but_never_gives_a_later_state_for_it() {
        let (mut model, [first, _]) = two_rows();
        model.change_store();
        assert!(model.at(first).allows(None));
        assert!(!model.at(first).allows(Some(&vec![1, 2])));
        let later = model.receipt();
        assert_eq!(model.at(later), Expected::exactly(vec![1, 2]));
    }

    #[test]
    fn nothing_is_left_of_a_removed_database() {
        let (mut model, [_, second]) = two_rows();
        model.remove();
        assert_eq!(model.newest(), Expected::NOTHING);
        model.write();
        model.receipt();
        assert_eq!((model.newest(), model.at(second)), (Expected::exactly(vec![3]), Expected::NOTHING));
    }
}
