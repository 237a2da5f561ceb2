//! How an application uses a database, drawn once for each database.

use std::time::Duration;

use super::sqlite::CheckpointMode;
use crate::random::Random;

/// An action of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Changes a few rows.
    Update,
    /// Adds a few rows.
    Insert,
    /// Adds many rows in one transaction.
    BulkInsert,
    /// Deletes a few rows.
    Delete,
    /// Deletes most rows.
    Clear,
    /// Changes every row but that of `Load`. Only floods do this; it is never drawn as a single action.
    Rewrite,
    /// Replaces one row with this many bytes, in one large transaction. It is never drawn either.
    Load(u32),
    /// Rebuilds the database without free pages.
    Vacuum,
    /// Removes free pages at the end of the file (in incremental mode).
    IncrementalVacuum,
    /// Changes rows, rolls back to a savepoint, and changes others.
    Savepoints,
    /// Changes rows, and rolls back.
    Rollback,
    /// Keeps a transaction open while other connections work.
    LongTransaction,
    /// Creates or drops a table.
    Schema,
    /// Makes the application itself run a checkpoint.
    Checkpoint(CheckpointMode),
}

/// The `auto_vacuum` mode of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum AutoVacuum {
    /// Free pages stay in the file.
    None = 0,
    /// The file shrinks with every commit.
    Full = 1,
    /// The file shrinks on request.
    Incremental = 2,
}

/// How a database is created and used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The page size in bytes.
    pub page_size: u32,
    /// The `auto_vacuum` mode.
    pub auto_vacuum: AutoVacuum,
    /// Whether commits survive a power failure, as with `synchronous=FULL` but not with `NORMAL`.
    pub syncs_commits: bool,
    /// The length of the WAL, in frames, at which a commit triggers a checkpoint.
    pub autocheckpoint: u32,
    /// The cache size of a connection, in pages. If a transaction needs more, it writes frames to the WAL before the
    /// commit.
    pub cache_pages: u32,
    /// Above this size, the application deletes instead of inserting.
    pub target_pages: u32,
    /// The mean pause between two transactions of a writer.
    pub pause: Duration,
    /// The number of connections that write; 0 if programs open the database only for a moment.
    pub writers: u32,
    /// The number of connections that now and then read for a long time.
    pub readers: u32,
    /// Whether writers once change all rows many times in succession, almost without pauses.
    pub floods: bool,
    /// The actions of a writer, with their weights.
    pub actions: Vec<(Action, u32)>,
}

impl Profile {
    /// Draws a profile. `disruptive` applications also run checkpoints and VACUUM, and change their schema.
    pub fn draw(random: &mut Random, disruptive: bool) -> Self {
        let page_size = [512, 1024, 4096][random.index(3)];
        let large = random.chance(0.1);
        let target_pages = if large { random.range(150..300) } else { random.range(12..60) } as u32;
        // Commits to large databases cost more real time.
        let pause = if large { 200..500 } else { 50..300 };
        let mut weights = |base: &[(Action, u32)]| -> Vec<(Action, u32)> {
            base.iter().map(|(action, weight)| (*action, random.below(u64::from(*weight) + 1) as u32)).collect()
        };
        let mut actions = vec![(Action::Update, 2)];
        actions.extend(weights(&[
            (Action::Update, 40),
            (Action::Insert, 20),
            (Action::BulkInsert, 6),
            (Action::Delete, 12),
            (Action::Clear, 3),
            (Action::Savepoints, 6),
            (Action::Rollback, 4),
            (Action::LongTransaction, 4),
            (Action::IncrementalVacuum, 3),
        ]));
        if disruptive {
            let checkpoints = CheckpointMode::ALL.map(|mode| (Action::Checkpoint(mode), 3));
            actions.extend(weights(&checkpoints));
            actions.extend(weights(&[(Action::Vacuum, 2), (Action::Schema, 3)]));
        }
        let floods = !large && random.chance(0.2);
        // The effect of a flood on the WAL is visible only without long-running readers.
        let readers = if floods { 0 } else { random.below(3) as u32 };
        // With smaller pages, the same changes produce more frames.
        let page_size = if floods { 512 } else { page_size };
        Self {
            page_size,
            auto_vacuum: [AutoVacuum::None, AutoVacuum::Full, AutoVacuum::Incremental][random.index(3)],
            syncs_commits: random.chance(0.5),
            autocheckpoint: [1000, 1000, 100, 20, 0][random.index(if floods { 4 } else { 5 })],
            cache_pages: [2000, 2000, 5][random.index(3)],
            target_pages,
            pause: random.duration(Duration::from_millis(pause.start)..Duration::from_millis(pause.end)),
            writers: if random.chance(0.25) { 2 } else { 1 },
            readers,
            floods,
            actions,
        }
    }

    /// Draws the profile of a small database that programs open only for a moment, if at all.
    pub fn draw_idle(random: &mut Random) -> Self {
        let target_pages = random.range(4..16) as u32;
        Self { target_pages, writers: 0, readers: 0, floods: false, ..Self::draw(random, false) }
    }

    /// Whether programs open the database only for a moment.
    pub fn is_idle(&self) -> bool {
        self.writers == 0
    }

    /// Draws the next action of a writer.
    pub fn choose(&self, random: &mut Random) -> Action {
        let total: u32 = self.actions.iter().map(|(_, weight)| weight).sum();
        let mut at = random.below(u64::from(total)) as u32;
        for (action, weight) in &self.actions {
            match at.checked_sub(*weight) {
                Some(rest) => at = rest,
                None => return *action,
            }
        }
        Action::Update
    }

    /// Draws the pause before a writer's next transaction. Sometimes there is none, so that commits come in bursts, and
    /// sometimes it is long enough for everything to come to rest.
    pub fn draw_pause(&self, random: &mut Random) -> Duration {
        match random.below(20) {
            0..=5 => random.duration(Duration::ZERO..self.pause / 20),
            6..=18 => random.duration(self.pause / 5..self.pause * 2),
            _ => random.duration(self.pause * 2..self.pause * 10),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Stream;

    #[test]
    fn applications_differ_and_only_disruptive_ones_disturb() {
        let mut random = Stream::Application.of(1);
        let profiles: Vec<Profile> = (0..50).map(|_| Profile::draw(&mut random, false)).collect();
        let disturbs = |profile: &Profile| {
            profile
                .actions
                .iter()
                .any(|(action, _)| matches!(action, Action::Checkpoint(_) | Action::Vacuum | Action::Schema))
        };
        assert!(!profiles.iter().any(disturbs));
        assert!(disturbs(&Profile::draw(&mut random, true)));
        for size in [512, 1024, 4096] {
            assert!(profiles.iter().any(|profile| profile.page_size == size));
        }
    }

    #[test]
    fn what_weighs_nothing_is_never_chosen() {
        let mut random = Stream::Application.of(2);
        let mut profile = Profile::draw(&mut random, false);
        profile.actions = vec![(Action::Clear, 0), (Action::Insert, 1), (Action::Delete, 0), (Action::Update, 2)];
        let chosen: Vec<Action> = (0..200).map(|_| profile.choose(&mut random)).collect();
        assert!(chosen.contains(&Action::Insert) && chosen.contains(&Action::Update));
        assert!(chosen.iter().all(|action| matches!(action, Action::Insert | Action::Update)));
    }
}
