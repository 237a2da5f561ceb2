//! What the operator is going to do. The seed alone decides it.

use std::fmt;

use clap::ValueEnum;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::destination::Kind;

/// Where the backups go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Store {
    Directory,
    S3,
}

impl Store {
    /// The kind of its destinations.
    pub(crate) fn kind(self) -> Kind {
        match self {
            Self::Directory => Kind::Directory,
            Self::S3 => Kind::S3,
        }
    }
}

/// How many machines production has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Size {
    #[value(name = "1")]
    One,
    #[value(name = "3")]
    Three,
}

/// What stays the same during a sequence. It is shown as the arguments that choose it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Setup {
    pub(crate) store: Store,
    pub(crate) is_encrypted: bool,
    pub(crate) size: Size,
}

impl Setup {
    /// Every combination.
    pub(crate) fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for size in [Size::One, Size::Three] {
            for store in [Store::Directory, Store::S3] {
                all.extend([false, true].map(|is_encrypted| Self { store, is_encrypted, size }));
            }
        }
        all
    }
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--machines {} --store {} --encrypted {}", name(&self.size), name(&self.store), self.is_encrypted)
    }
}

/// Something that an operator does, or that happens to one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Move {
    /// The application's machine stops, and starts with an empty disk.
    Deploy,
    /// The application starts on another machine while the old one still writes.
    Overlap,
    /// A machine is killed, or all are. They start again with their disks.
    Crash,
    /// The application's machine is killed, and starts with an empty disk.
    LoseDisk,
    /// Three machines lose their disks at once, and the cluster is recovered from the destination.
    LoseCluster,
    /// The application stops, and goes on elsewhere. A single machine takes its disk along.
    #[value(name = "move")]
    Relocate,
    /// A single machine is replaced, and later starts again with its outdated disk.
    OldDisk,
    /// Somebody runs production's command on an empty disk, only reads, and leaves.
    Console,
    /// An earlier state is restored over the database, and the application goes on from it.
    RollBack,
    /// The same on an empty disk.
    RollBackOnNewDisk,
    /// A copy of the database runs as staging, with a destination of its own.
    Staging,
    /// Staging runs with production's destination by mistake, and writes. The operator keeps production's rows.
    StrayStaging,
    /// The destination keeps its name, but leads to an empty store.
    ChangeEndpoint,
    /// The database is removed with its backups. Then the application begins a new one of the same name.
    Remove,
    /// Everything is off for two days. Only with a directory, because the S3 server's clock cannot be set.
    DaysPass,
}

impl Move {
    fn is_possible(self, setup: Setup) -> bool {
        match self {
            Self::LoseCluster => setup.size == Size::Three,
            Self::OldDisk => setup.size == Size::One,
            Self::DaysPass => setup.store == Store::Directory,
            _ => true,
        }
    }
}

impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&name(self))
    }
}

/// What the command line calls it.
fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// A move, and what the application does afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) what: Move,
    /// How many rows the application writes before it asks for a receipt. It may be idle.
    pub(super) rows: usize,
    /// Decides what the move leaves open, such as the machine or the moment.
    pub(super) choice: Choice,
    /// Decides which earlier moment is restored afterwards.
    pub(super) look_back: Choice,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, then {} {}", self.what, self.rows, if self.rows == 1 { "row" } else { "rows" })
    }
}

/// A random choice that is made before the options are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Choice(u16);

impl Choice {
    /// A number below `count`, which must not be 0.
    pub(super) fn below(self, count: usize) -> usize {
        usize::from(self.0) % count
    }
}

/// A sequence of steps in one set-up.
pub(crate) struct Plan {
    pub(super) setup: Setup,
    pub(super) steps: Vec<Step>,
}

impl Plan {
    /// Draws `count` steps from those `moves` that are possible in `setup`; `None` if none is. A shorter plan with the
    /// same seed is the beginning of a longer one.
    pub(crate) fn draw(setup: Setup, moves: &[Move], seed: u64, count: usize) -> Option<Self> {
        let moves: Vec<Move> = moves.iter().copied().filter(|it| it.is_possible(setup)).collect();
        let number = Setup::all().iter().position(|other| *other == setup)?;
        let mut rng = StdRng::seed_from_u64(seed ^ ((number as u64) << 56));
        let step = |_| {
            let what = *moves.choose(&mut rng)?;
            // History expires only while the database changes.
            let fewest = usize::from(what == Move::DaysPass);
            let rows = rng.random_range(fewest..=2);
            Some(Step { what, rows, choice: Choice(rng.random()), look_back: Choice(rng.random()) })
        };
        Some(Self { setup, steps: (0..count).map(step).collect::<Option<_>>()? })
    }

    /// How often it has this move.
    pub(super) fn count(&self, what: Move) -> usize {
        self.steps.iter().filter(|step| step.what == what).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SINGLE: Setup = Setup { store: Store::S3, is_encrypted: false, size: Size::One };

    #[test]
    fn a_shorter_plan_is_the_beginning_of_a_longer_one() {
        let draw = |seed, count| Plan::draw(SINGLE, Move::value_variants(), seed, count).unwrap().steps;
        assert_eq!(draw(7, 5), draw(7, 50)[..5]);
        assert_ne!(draw(7, 5), draw(8, 5));
    }

    #[test]
    fn has_only_moves_that_are_chosen_and_possible() {
        let plan = Plan::draw(SINGLE, &[Move::Crash, Move::LoseCluster, Move::DaysPass], 1, 20).unwrap();
        assert_eq!(plan.count(Move::Crash), 20);
        assert!(Plan::draw(SINGLE, &[Move::LoseCluster], 1, 20).is_none());
    }
}
