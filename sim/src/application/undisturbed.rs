//! An application is not affected by the agent: its WAL becomes short again, and nothing locks its database.
//!
//! Source: Seawall's guarantees, "The application is left alone".

use super::profile::{Action, Profile};

/// Below this many frames, the agent leaves checkpoints to the application. By default, SQLite does not checkpoint a
/// shorter WAL either.
const SHORT: u32 = 1_000;
/// The size of the largest transactions, in frames.
const LARGEST: u32 = 1_000;

/// Checks the length of a database's WAL in bytes. An agent may let it grow by `limit` while it cannot ship.
///
/// # Errors
/// If it is too long.
pub(super) fn check_wal(profile: &Profile, bytes: u64, limit: u64) -> Result<(), String> {
    if profile.readers > 0 || profile.autocheckpoint == 0 {
        // It would grow without an agent too.
        return Ok(());
    }
    let frames = u64::from(3 * profile.autocheckpoint.max(SHORT) + LARGEST);
    let most = frames * u64::from(profile.page_size + 24) + limit;
    if bytes > most {
        return Err(format!("its WAL has grown to {bytes} bytes, but the limit is {most}"));
    }
    Ok(())
}

/// Checks a case in which a writer found the database locked.
///
/// # Errors
/// If the application itself cannot have locked it.
pub(super) fn check_locked(profile: &Profile, action: Action) -> Result<(), String> {
    // Readers can block these.
    let is_exclusive = matches!(action, Action::Checkpoint(_) | Action::Vacuum);
    if profile.writers > 1 || (is_exclusive && profile.readers > 0) {
        return Ok(());
    }
    Err(format!("{action:?} has to wait for a lock that the application does not hold"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::application::sqlite::CheckpointMode;
    use crate::random::Stream;

    fn profile(writers: u32, readers: u32) -> Profile {
        let drawn = Profile::draw(&mut Stream::Application.of(1), false);
        Profile { page_size: 1000, autocheckpoint: 100, writers, readers, ..drawn }
    }

    #[test]
    fn a_wal_may_be_as_long_as_by_itself_and_as_the_limit_allows() {
        let most = 4_000 * 1_024 + 5;
        assert!(check_wal(&profile(1, 0), most, 5).is_ok());
        assert!(check_wal(&profile(1, 0), most + 1, 5).is_err());
        assert!(check_wal(&profile(1, 1), most + 1, 5).is_ok());
        assert!(check_wal(&Profile { autocheckpoint: 0, ..profile(1, 0) }, most + 1, 5).is_ok());
    }

    #[test]
    fn only_its_own_connections_may_lock_a_database() {
        let checkpoint = Action::Checkpoint(CheckpointMode::Full);
        assert!(check_locked(&profile(1, 2), Action::Update).is_err());
        assert!(check_locked(&profile(2, 0), Action::Update).is_ok());
        assert!(check_locked(&profile(1, 0), checkpoint).is_err());
        assert!(check_locked(&profile(1, 2), checkpoint).is_ok());
    }
}
